-- The permissions that follow from the registry. The role name 'public' stands for every role.

-- The roles that own, or have a write grant on, a table, its partitions or their columns.
CREATE OR REPLACE FUNCTION fence._granted(p_tab regclass) RETURNS text[] LANGUAGE sql STABLE AS $$
  WITH rels AS (SELECT p_tab::oid AS oid UNION SELECT relid FROM pg_partition_tree(p_tab)),
  acls AS (
    SELECT coalesce(c.relacl, acldefault('r', c.relowner)) AS acl FROM pg_class c JOIN rels USING (oid)
    UNION ALL SELECT a.attacl FROM pg_attribute a JOIN rels ON a.attrelid = rels.oid WHERE a.attacl IS NOT NULL)
  SELECT coalesce(array_agg(DISTINCT role ORDER BY role), '{}') FROM (
    SELECT CASE WHEN x.grantee = 0 THEN 'public' ELSE r.rolname::text END AS role
    FROM acls, aclexplode(acls.acl) x LEFT JOIN pg_roles r ON r.oid = x.grantee
    WHERE x.privilege_type IN ('INSERT', 'UPDATE', 'DELETE', 'TRUNCATE')
    UNION SELECT r.rolname::text FROM pg_class c JOIN rels USING (oid) JOIN pg_roles r ON r.oid = c.relowner) w
  WHERE role IS NOT NULL
$$;

-- The grantees of an ACL other than p_but, as a list for GRANT or REVOKE; null if there are none.
CREATE OR REPLACE FUNCTION fence._others(p_acl aclitem[], p_but oid[]) RETURNS text LANGUAGE sql STABLE AS $$
  SELECT string_agg(DISTINCT CASE grantee WHEN 0 THEN 'PUBLIC' ELSE grantee::regrole::text END, ', ')
    FROM aclexplode(p_acl) WHERE grantee <> ALL (p_but)
$$;

-- The roles that wrote to or owned a table when its guard was removed. They keep their grants, so that their applications
-- and backups continue. A redundant grant on a column records them: it follows a rename, and ends with the other grants.
CREATE OR REPLACE FUNCTION fence._retained() RETURNS oid[] LANGUAGE sql STABLE AS $$
  SELECT ARRAY(SELECT x.grantee FROM pg_attribute, aclexplode(attacl) x
                WHERE attrelid = 'fence.high_water'::regclass AND attname = 'raised_by')
$$;

CREATE OR REPLACE FUNCTION fence._retain(p_roles text[]) RETURNS void LANGUAGE plpgsql AS $$
DECLARE v_role text;
BEGIN
  FOR v_role IN
    SELECT coalesce(r.rolname, 'public') FROM pg_class c, aclexplode(c.relacl) x LEFT JOIN pg_roles r ON r.oid = x.grantee
     WHERE c.oid = 'fence.high_water'::regclass AND x.privilege_type = 'SELECT' AND x.grantee <> c.relowner
  LOOP
    IF v_role = ANY (p_roles) THEN EXECUTE format('GRANT SELECT (raised_by) ON fence.high_water TO %I', v_role); END IF;
  END LOOP;
END $$;

-- The writers of the cooperative guard, which a grant on another column records in the same way.
CREATE OR REPLACE FUNCTION fence._cooperative_writers() RETURNS text[] LANGUAGE sql STABLE AS $$
  SELECT ARRAY(SELECT CASE grantee WHEN 0 THEN 'public' ELSE pg_get_userbyid(grantee)::text END FROM (
    SELECT x.grantee FROM pg_attribute, aclexplode(attacl) x
     WHERE attrelid = 'fence.high_water'::regclass AND attname = 'holder'
    INTERSECT SELECT x.grantee FROM pg_proc f, aclexplode(f.proacl) x
     WHERE f.oid = 'fence.enter(text,bigint,text)'::regprocedure) w
    WHERE to_regclass('fence.cooperative') IS NOT NULL)
$$;

-- A cooperative guard stands for the whole database, so these are the roles whose pg_dump it must not break: the owners
-- of the database and of its tables, and the writers, which may create their tables later.
CREATE OR REPLACE FUNCTION fence._cooperative_owners() RETURNS text[] LANGUAGE sql STABLE AS $$
  SELECT ARRAY(SELECT rolname::text FROM pg_roles
    WHERE to_regclass('fence.cooperative') IS NOT NULL AND NOT rolsuper
      AND (rolname = ANY (fence._cooperative_writers()) OR oid IN (
        SELECT datdba FROM pg_database WHERE datname = current_database()
        UNION SELECT relowner FROM pg_class WHERE relkind IN ('r', 'p') AND relpersistence <> 't')))
$$;

-- Updates the grants of writers, table owners and maintainers. p_dropped are the previous writers of the table
-- that changed.
CREATE OR REPLACE FUNCTION fence._grant_writers(p_dropped text[]) RETURNS void LANGUAGE plpgsql AS $$
DECLARE
  v_enter   text := 'fence.enter(text, bigint, text), fence.enter_many(jsonb, text), '
                    'fence._claim, fence._evicts, fence._older, fence._count_eviction, '
                    'fence._owner_sees_commit';
  v_tables  text := 'fence.settings, fence.protected, fence.protecting, fence.report, fence.report_queue, '
                    'fence.maintenance_log, fence.resets, fence.bulk_claims, fence.evictions';
  v_writers text[] := ARRAY(SELECT DISTINCT unnest(writers) FROM fence.protected) || fence._cooperative_writers();
  v_owners  text[] := ARRAY(SELECT DISTINCT pg_get_userbyid(c.relowner)::text
                              FROM fence.protected p JOIN pg_class c ON c.oid = p.rel) || fence._cooperative_owners();
  -- Roles that an administrator has let read the guard's tables, as for change data capture. Their access is kept.
  v_readers oid[] := ARRAY(
    SELECT x.grantee FROM pg_namespace, aclexplode(nspacl) x WHERE nspname = 'fence' AND x.grantee <> 0
    INTERSECT SELECT x.grantee FROM pg_class, aclexplode(relacl) x WHERE relnamespace = 'fence'::regnamespace
    EXCEPT SELECT x.grantee FROM pg_proc f, aclexplode(f.proacl) x
            WHERE f.oid = 'fence.enter(text,bigint,text)'::regprocedure
    EXCEPT SELECT x.grantee FROM pg_attribute, aclexplode(attacl) x WHERE attrelid = 'fence.settings'::regclass);
  v_role    text;
  v_guard   record;
  v_retained boolean;
BEGIN
  -- A table's owner needs EXECUTE on its trigger function to add partitions. Nobody else may attach it to a table.
  FOR v_guard IN
    SELECT g.fn, array_to_string(g.owners::regrole[], ', ') AS owners,
           fence._others(coalesce(f.proacl, acldefault('f', f.proowner)), f.proowner || g.owners) AS others
      FROM (SELECT p.fn, array_agg(DISTINCT c.relowner) AS owners
              FROM fence.protected p JOIN pg_class c ON c.oid = p.rel GROUP BY p.fn) g
      JOIN pg_proc f ON f.oid = to_regprocedure(g.fn || '()')
  LOOP
    IF v_guard.others IS NOT NULL THEN
      EXECUTE format('REVOKE ALL ON FUNCTION %s() FROM %s CASCADE', v_guard.fn, v_guard.others);
    END IF;
    EXECUTE format('GRANT EXECUTE ON FUNCTION %s() TO %s', v_guard.fn, v_guard.owners);
  END LOOP;

  FOR v_role, v_retained IN
    SELECT DISTINCT CASE WHEN x.grantee = 0 THEN 'public' ELSE pg_get_userbyid(x.grantee) END,
           x.grantee = ANY (fence._retained())
      FROM pg_proc f, aclexplode(coalesce(f.proacl, acldefault('f', f.proowner))) x
     WHERE f.oid = 'fence.enter(text,bigint,text)'::regprocedure AND x.grantee <> f.proowner
  LOOP
    -- An unlisted role that can write a guarded table may be a writer that was renamed.
    IF v_role <> ALL (v_writers) AND (v_role = ANY (p_dropped) OR NOT v_retained AND NOT EXISTS (
        SELECT FROM fence.protected p WHERE p.rel = p.root AND v_role = ANY (fence._granted(p.rel)))) THEN
      EXECUTE format('REVOKE EXECUTE ON FUNCTION %s FROM %I CASCADE', v_enter, v_role);
      EXECUTE format('REVOKE SELECT ON fence.high_water FROM %I CASCADE', v_role);
    END IF;
  END LOOP;
  FOREACH v_role IN ARRAY v_writers LOOP
    IF v_role = 'public' OR to_regrole(quote_ident(v_role)) IS NOT NULL THEN
      EXECUTE format('GRANT EXECUTE ON FUNCTION %s TO %I', v_enter, v_role);
      EXECUTE format('GRANT SELECT ON fence.high_water TO %I', v_role);
    END IF;
  END LOOP;

  -- A renamed writer is in no list, but also needs the functions that fence.enter calls.
  SELECT fence._others(proacl, ARRAY[proowner]) INTO v_role
    FROM pg_proc WHERE oid = 'fence.enter(text,bigint,text)'::regprocedure;
  IF v_role IS NOT NULL THEN EXECUTE format('GRANT EXECUTE ON FUNCTION %s TO %s', v_enter, v_role); END IF;

  v_readers := v_readers || fence._retained();

  -- Table owners read the guard's tables for pg_dump. A former owner that kept the grant could not be dropped.
  -- The redundant grant on a column tells an owner's grants from a reader's.
  FOR v_role IN
    SELECT r.rolname FROM pg_class c, aclexplode(c.relacl) x JOIN pg_roles r ON r.oid = x.grantee
     WHERE c.oid = 'fence.settings'::regclass AND x.grantee <> c.relowner
       AND r.rolname NOT IN ('fence_owner', 'pg_monitor') AND r.rolname <> ALL (v_owners) AND r.oid <> ALL (v_readers)
  LOOP
    EXECUTE format('REVOKE SELECT ON %s FROM %I CASCADE', v_tables, v_role);
    IF v_role <> ALL (v_writers) THEN
      EXECUTE format('REVOKE SELECT ON fence.high_water FROM %I CASCADE', v_role);
    END IF;
  END LOOP;
  FOREACH v_role IN ARRAY v_owners LOOP
    EXECUTE format('GRANT SELECT ON %s, fence.high_water TO %I', v_tables, v_role);
    EXECUTE format('GRANT SELECT (one) ON fence.settings TO %I', v_role);
  END LOOP;

  -- No other role may use the schema, because a dependent object would block uninstalling. No role may create in
  -- it, whatever ALTER DEFAULT PRIVILEGES granted.
  SELECT fence._others(nspacl, ARRAY[nspowner]) INTO v_role FROM pg_namespace WHERE nspname = 'fence';
  IF v_role IS NOT NULL THEN EXECUTE 'REVOKE ALL ON SCHEMA fence FROM ' || v_role || ' CASCADE'; END IF;
  EXECUTE concat_ws(', ', 'GRANT USAGE ON SCHEMA fence TO pg_monitor',
    (SELECT fence._others(proacl, '{}') FROM pg_proc WHERE oid = 'fence.enter(text,bigint,text)'::regprocedure),
    (SELECT string_agg(quote_ident(rolname), ', ') FROM pg_roles
      WHERE rolname = ANY (v_owners) OR oid = ANY (v_readers)
         OR rolname IN (SELECT unnest(maintainers) FROM fence.protected)));
END $$;
