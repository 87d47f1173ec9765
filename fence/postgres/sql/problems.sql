-- Comparing guarded tables with the registry.

-- The triggers that a registered table must have, with the SQL that creates each and what is wrong with it, if
-- anything. Row triggers fire AFTER, to see the row as other triggers and generated columns left it.
CREATE OR REPLACE FUNCTION fence._expected_triggers(p fence.protected)
RETURNS TABLE (name text, definition text, defect text, enabled boolean) LANGUAGE sql STABLE AS $$
  SELECT w.name,
    format('CREATE TRIGGER %s %s ON %s FOR EACH %s %s EXECUTE FUNCTION %s()',
      w.name, w.events, p.rel, w.level,
      format('WHEN (fence._same_columns(%1$L, %1$L, %2$L, %3$L) AND ',
        p.root::oid, p.guarded_columns, p.guarded_attnums) || w.filter || '(OLD, NEW))', w.fn),
    CASE WHEN t.oid IS NULL THEN 'is missing'
         WHEN t.tgfoid IS DISTINCT FROM to_regprocedure(w.fn || '()') THEN 'calls another function'
         WHEN t.tgtype <> w.tgtype OR t.tgdeferrable OR cardinality(t.tgattr::int2[]) > 0
           OR CASE WHEN w.filter IS NULL THEN t.tgqual IS NOT NULL
                   ELSE pg_get_triggerdef(t.oid) NOT LIKE '% WHEN ((fence._same_columns(%) AND ' || w.filter || '(%' END
           THEN 'does not fire on every write' END,
    t.tgenabled = 'A'
  FROM (
    SELECT 1 + sum(o.type_bit), 'AFTER ' || string_agg(upper(o.name), ' OR ')
      FROM (VALUES ('insert', 4), ('update', 16), ('delete', 8)) o (name, type_bit)
     WHERE o.name = ANY (fence._operations(p)) AND (o.name <> 'update' OR p.guarded_columns IS NULL)
  ) r (tgtype, events) CROSS JOIN LATERAL (VALUES
    (r.events IS NOT NULL,          'fence_row', r.tgtype, r.events, 'ROW', p.fn, NULL),
    (p.guarded_columns IS NOT NULL, 'fence_update',   17, 'AFTER UPDATE', 'ROW', p.fn, p.fn || '_changed'),
    (true,                          'fence_truncate', 34, 'BEFORE TRUNCATE', 'STATEMENT', 'fence._no_truncate', NULL)
  ) w (applies, name, tgtype, events, level, fn, filter)
  LEFT JOIN pg_trigger t ON t.tgrelid = p.rel AND t.tgname = w.name WHERE w.applies
$$;

-- The first problem of each of the given tables; of all tables for null.
CREATE OR REPLACE FUNCTION fence._problems(p_rels oid[]) RETURNS TABLE (relation text, problem text)
LANGUAGE sql STABLE SET search_path = pg_catalog, pg_temp SET quote_all_identifiers = off SET jit = off AS $$
  WITH checked (relation, problem) AS MATERIALIZED (
    SELECT p.relname, CASE
      WHEN fence._name(p.rel) IS NULL THEN 'the table was dropped'
      WHEN fence._unfit(p.rel) IS NOT NULL THEN 'the table ' || fence._unfit(p.rel)
      WHEN fence._name(p.rel) <> p.relname THEN 'the table was renamed or moved'
      WHEN p.root <> p.rel AND NOT EXISTS (SELECT FROM pg_partition_ancestors(p.rel) a WHERE a.relid = p.root)
        THEN 'the partition was detached'
      WHEN p.root = p.rel AND EXISTS (SELECT FROM pg_inherits WHERE inhrelid = p.rel)
        THEN 'the table inherits from another table'
      WHEN (SELECT prosrc FROM pg_proc WHERE oid = to_regprocedure(p.fn || '()')) <> p.source
        OR (SELECT prosrc FROM pg_proc WHERE oid = to_regprocedure(p.fn || '_changed(anyelement,anyelement)'))
           <> fence._filter_source(p.columns || p.guarded_columns)
        THEN 'a trigger function was changed'
      WHEN array_position(fence._attnums(p.rel, p.columns), NULL) > 0
        THEN 'a column of the resource expression was dropped or renamed'
      WHEN EXISTS (SELECT FROM unnest(p.columns, p.types) c (name, type)
                     JOIN pg_attribute a ON a.attrelid = p.rel AND a.attname = c.name
                    WHERE c.type NOT IN (fence._type(a), a.atttypid::regtype::text))
        THEN 'a column of the resource expression changed type or collation'
      -- Restoring a dump renumbers columns, so positions may fall once the table has another OID.
      WHEN EXISTS (SELECT FROM unnest(fence._attnums(p.root, p.guarded_columns), p.guarded_attnums) c (attnum, was)
                    WHERE c.attnum IS NULL OR c.attnum > c.was)
        OR strpos(p.source, format('%L::regclass', p.rel::oid)) > 0 AND p.rel = p.root
           AND fence._attnums(p.rel, p.guarded_columns) <> p.guarded_attnums
        THEN 'a guarded column was dropped or renamed'
      ELSE (SELECT min(format('trigger %s %s', t.name, coalesce(t.defect, 'is not ENABLE ALWAYS')))
              FROM fence._expected_triggers(p) t WHERE t.defect IS NOT NULL OR NOT t.enabled)
    END
    FROM fence.protected p WHERE p_rels IS NULL OR p.rel = ANY (p_rels)
    UNION ALL
    SELECT fence._name(i.inhrelid),
           coalesce('the table ' || fence._unfit(i.inhrelid), 'the partition or child table is not guarded')
      FROM pg_inherits i JOIN fence.protected p ON p.rel = i.inhparent
     WHERE NOT EXISTS (SELECT FROM fence.protected q WHERE q.rel = i.inhrelid)
       AND (p_rels IS NULL OR i.inhrelid = ANY (p_rels))
  ) SELECT * FROM checked WHERE problem IS NOT NULL
$$;

CREATE OR REPLACE FUNCTION fence.verify() RETURNS TABLE (relation text, problem text) LANGUAGE sql STABLE AS
$$ SELECT * FROM fence._problems(NULL) $$;

-- Waits for running DDL on a table, without blocking writers, and reports whether its guard then has a problem.
CREATE OR REPLACE FUNCTION fence._needs_repair(p_tab regclass) RETURNS boolean
LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp AS $$
BEGIN
  EXECUTE format('LOCK TABLE %s IN ROW EXCLUSIVE MODE', p_tab);
  RETURN NOT EXISTS (SELECT FROM fence.protected WHERE rel = p_tab)
    OR EXISTS (SELECT FROM fence._problems(ARRAY(SELECT fence._tree(p_tab)::oid)));
END $$;
