-- Whether p, a row of fence.protected, stops its jobs. t.oid is the result of successor.sql.
--
-- A tenant's table that was dropped with its schema does not: that is, if a guarded table in another schema has the same
-- name and prefix. But a table that was moved and rebuilt leaves the same gap, and an unregistered table of its name that
-- is newer. Only an empty table in a newer schema passes for a new tenant's, whose guard is yet to be installed.
--
-- A restore leaves a dropped table's OID meaningless, but creates the table's function before any table.
(p.mode = 'enforce' AND /* unguarded.sql */ AND (t.oid IS NOT NULL
  OR EXISTS (SELECT FROM pg_namespace n WHERE n.nspname = (parse_ident(p.relname))[1]::name)
  OR (SELECT bool_or(other_tenant) AND NOT bool_or(may_be_rebuilt) FROM (
        SELECT q.rel IS NOT NULL AND /* prefix.sql */ = (SELECT /* prefix.sql */ FROM (SELECT p.resource) own),
          CASE WHEN q.rel IS NOT NULL OR c.oid < least(p.rel::oid, to_regprocedure(p.fn || '()')::oid) THEN false
               WHEN c.oid > p.rel::oid AND c.relnamespace < p.rel::oid THEN true
               ELSE pg_relation_size(c.oid) > 0
                 OR EXISTS (SELECT FROM pg_partition_tree(c.oid) part WHERE pg_relation_size(part.relid) > 0) END
          FROM pg_class c LEFT JOIN fence.protected q ON q.rel = c.oid
         WHERE c.relname = (parse_ident(p.relname))[2]::name AND c.relkind IN ('r', 'p') AND c.relpersistence <> 't'
      ) namesakes (other_tenant, may_be_rebuilt)) IS NOT TRUE))
