-- Ownership and fixed grants. After a superuser's installation, the functions that writers reach run as fence_owner,
-- which cannot log in and can only use the guard's tables. The rest belongs to the bootstrap superuser, which is
-- never dropped: the event triggers need its permissions to guard other roles' partitions.
DO $$
DECLARE
  super boolean := (SELECT rolsuper FROM pg_roles WHERE rolname = current_user);
  first name := coalesce((SELECT rolname FROM pg_roles WHERE oid = 10 AND rolsuper), current_user);
  -- Objects that an upgrade adds must belong to the same role as the older ones, whichever member installs.
  owner name := CASE WHEN super THEN first
                     ELSE (SELECT pg_get_userbyid(nspowner) FROM pg_namespace WHERE nspname = 'fence') END;
  r record;
BEGIN
  IF super THEN EXECUTE format('ALTER SCHEMA fence OWNER TO %I', owner); END IF;
  FOR r IN SELECT oid::regclass AS rel FROM pg_class
            WHERE relnamespace = 'fence'::regnamespace AND relkind IN ('r', 'S', 'v')
              AND pg_get_userbyid(relowner) <> owner LOOP
    EXECUTE format('ALTER TABLE %s OWNER TO %I', r.rel, owner);
  END LOOP;
  IF super THEN
    -- FOR SHARE requires UPDATE on some column. fence._never_lower limits DELETE on the marks.
    GRANT SELECT, UPDATE (one) ON fence.settings TO fence_owner;
    GRANT SELECT, UPDATE (root) ON fence.protected TO fence_owner;
    GRANT SELECT, INSERT, UPDATE (tables) ON fence.maintenance_log TO fence_owner;
    GRANT SELECT, INSERT, UPDATE, DELETE ON fence.high_water, fence.report, fence.report_queue TO fence_owner;
    GRANT SELECT, INSERT, DELETE ON fence.bulk_claims TO fence_owner;
    GRANT UPDATE ON SEQUENCE fence.evictions TO fence_owner;
    -- To see the type of its own backend. On newer servers, even a redundant GRANT locks the role in all databases.
    IF NOT pg_has_role('fence_owner', 'pg_read_all_stats', 'USAGE') THEN GRANT pg_read_all_stats TO fence_owner; END IF;
  END IF;

  -- Undo ALTER DEFAULT PRIVILEGES, except for reading. fence._grant_writers keeps that for a role that may use the
  -- schema, such as one for backups, and revokes the rest.
  FOR r IN SELECT oid::regclass AS rel,
                  fence._others(relacl, ARRAY[relowner, coalesce(to_regrole('fence_owner'), relowner)]) AS others
             FROM pg_class WHERE relnamespace = 'fence'::regnamespace AND relkind IN ('r', 'v') LOOP
    CONTINUE WHEN r.others IS NULL;
    EXECUTE format('REVOKE INSERT, UPDATE, DELETE, TRUNCATE, REFERENCES, TRIGGER ON %s FROM %s CASCADE',
      r.rel, r.others);
  END LOOP;
  FOR r IN SELECT oid::regprocedure AS fn, proname,
                  prosecdef AND prorettype <> 'event_trigger'::regtype OR proname IN ('enter', 'enter_many')
                    AS for_writers,
                  fence._others(coalesce(proacl, acldefault('f', proowner)), ARRAY[proowner]) AS others
             FROM pg_proc WHERE pronamespace = 'fence'::regnamespace LOOP
    IF r.others IS NOT NULL AND r.proname NOT LIKE 'guard\_%' AND r.proname NOT IN ('enter', 'enter_many') THEN
      EXECUTE format('REVOKE ALL ON FUNCTION %s FROM %s CASCADE', r.fn, r.others);
    END IF;
    EXECUTE format('ALTER FUNCTION %s OWNER TO %I',
      r.fn, CASE WHEN super AND r.for_writers THEN 'fence_owner' ELSE owner END);
    IF super AND NOT r.for_writers THEN EXECUTE format('GRANT EXECUTE ON FUNCTION %s TO fence_owner', r.fn); END IF;
  END LOOP;

  GRANT SELECT ON ALL TABLES IN SCHEMA fence TO pg_monitor;
  -- pg_dump also reads this counter, so any role that may read the schema's tables needs it.
  GRANT SELECT ON fence.evictions TO pg_monitor, PUBLIC;
  GRANT EXECUTE ON FUNCTION fence.verify, fence._problems, fence._expected_triggers, fence._unfit, fence._name,
    fence._type, fence._attnums, fence._filter_source, fence._compare, fence._granted, fence._operations TO pg_monitor;
  -- A partition's owner may create its truncate trigger. fence.maintenance checks its caller itself.
  GRANT EXECUTE ON FUNCTION fence._no_truncate, fence._same_columns, fence.maintenance TO PUBLIC;
  -- fence.enter calls these as the writer. They can do nothing that their caller cannot.
  GRANT EXECUTE ON FUNCTION fence._contend, fence._evict, fence._busy, fence._lock_key, fence._raise,
    fence._bad_token, fence._outdated, fence._committing, fence._sees_commit TO PUBLIC;
  IF NOT EXISTS (SELECT FROM fence.protected) AND 0::oid <> ALL (fence._retained()) THEN
    REVOKE ALL ON FUNCTION fence.enter(text, bigint, text), fence.enter_many(jsonb, text) FROM PUBLIC;
  END IF;
END $$;

-- First claims of earlier versions share the row's lock, so overlapping ones would starve the UPDATE below, without
-- any one wait reaching lock_timeout. A table's lock has a queue.
DO $$
BEGIN
  IF EXISTS (SELECT FROM fence.settings WHERE version <> 10) THEN LOCK TABLE fence.settings IN EXCLUSIVE MODE; END IF;
END $$;

-- Last, because it queues a deferred trigger, and a table with one pending cannot be altered.
UPDATE fence.settings s
   SET version = 10, lost = current_setting('fence.lost')::boolean OR /* lost.sql */,
       no_evict = no_evict OR version < 4
 WHERE version <> 10 OR current_setting('fence.lost')::boolean;
