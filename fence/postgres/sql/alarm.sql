-- Whether p, a row of fence.protected, stops its jobs. t.oid is the result of successor.sql.
--
-- A table that was dropped with its schema does not, because the tables of other tenants' schemas have its prefix.
-- Renaming the schema or moving the table, and then rebuilding the table, also frees both names. But that leaves a
-- newer table of the same name that is not registered. So does a tenant whose guard is yet to be installed, but that
-- tenant's schema is newer too, and the other tenants have guarded tables of the name.
(p.mode = 'enforce' AND /* unguarded.sql */ AND (t.oid IS NOT NULL
  OR EXISTS (SELECT FROM pg_namespace n WHERE n.nspname = (parse_ident(p.relname))[1]::name)
  OR (SELECT bool_or(NOT guarded AND newer AND (in_older_schema OR NOT any_guarded)) FROM (
        SELECT q.rel IS NOT NULL, c.oid > p.rel::oid, c.relnamespace < p.rel::oid, count(q.rel) OVER () > 0
          FROM pg_class c LEFT JOIN fence.protected q ON q.rel = c.oid
         WHERE c.relname = (parse_ident(p.relname))[2]::name AND c.relkind IN ('r', 'p') AND c.relpersistence <> 't'
      ) namesakes (guarded, newer, in_older_schema, any_guarded))))
