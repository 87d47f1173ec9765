-- Triggers that protect the guard's own tables. Every function that another role can cause to run pins search_path.

-- Stops even a superuser from lowering a mark by accident. A reset that this transaction has recorded is no
-- accident. Placeholders and the marks of the conformance check can be deleted. So can a mark below the minimum, but
-- only by a prune, here or on a publisher, because a live lease may need it.
CREATE OR REPLACE FUNCTION fence._never_lower() RETURNS trigger
LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp AS $$
BEGIN
  IF TG_RELID = 'fence.settings'::regclass THEN
    -- Waits for first claims, see fence._lock_least. It is here so that a replicated raise waits too.
    IF TG_OP = 'UPDATE' AND NEW.least > OLD.least THEN LOCK TABLE fence.settings IN EXCLUSIVE MODE; END IF;
    IF TG_OP = 'UPDATE' AND NEW.least >= OLD.least THEN RETURN NEW; END IF;
  ELSIF TG_OP = 'UPDATE' AND NEW.token >= OLD.token AND NEW.resource = OLD.resource THEN
    RETURN NEW;
  ELSIF TG_OP = 'DELETE' AND (OLD.token = 1 AND OLD.raised_by = '' OR OLD.resource ~ '^fence-verify(/|$)') THEN
    RETURN OLD;
  ELSIF TG_OP = 'DELETE' AND (current_setting('fence.pruning', true) = 'on' OR NOT fence._local_write()) THEN
    IF OLD.token < (SELECT s.least FROM fence.settings s) THEN RETURN OLD; END IF;
  END IF;
  -- An error would stop logical replication, so keep the higher mark silently.
  IF TG_LEVEL = 'ROW' AND EXISTS (SELECT FROM pg_stat_get_subscription(NULL) WHERE pid = pg_backend_pid()) THEN
    RETURN NULL;
  END IF;
  IF TG_OP = 'UPDATE' AND (SELECT pg_has_role(relowner, 'USAGE') FROM pg_class WHERE oid = TG_RELID) THEN
    IF EXISTS (SELECT FROM fence.resets r WHERE r.xid = pg_current_xact_id() AND r.at >= now()) THEN RETURN NEW; END IF;
  END IF;
  RAISE 'fence tampering: a mark cannot be lowered, renamed or deleted'
    USING ERRCODE = 'TF006', SCHEMA = 'fence', TABLE = 'fence.high_water',
    HINT = 'To repair a mark that is too high, run "highwater fence reset TARGET --from-authority". '
      'To remove old marks, run "highwater fence prune TARGET".';
END $$;

-- The condition of fence_flush. From PostgreSQL 16, logical replication applies rows as the table's owner in a
-- restricted operation, where queuing a deferred trigger is an error. It resends whatever a crash loses.
CREATE OR REPLACE FUNCTION fence._local_write() RETURNS boolean LANGUAGE plpgsql AS $$
BEGIN
  IF pg_catalog.current_setting('session_replication_role') OPERATOR(pg_catalog.<>) 'replica' THEN RETURN true; END IF;
  RETURN NOT EXISTS (SELECT FROM pg_catalog.pg_stat_get_subscription(NULL)
                      WHERE pid OPERATOR(pg_catalog.=) pg_catalog.pg_backend_pid());
END $$;

-- Makes a transaction that raised a mark wait for fsync, so that a crash cannot undo the raise. It runs at commit,
-- because the transaction can turn synchronous_commit off at any time.
CREATE OR REPLACE FUNCTION fence._flush() RETURNS trigger
LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp AS $$
BEGIN
  IF current_setting('synchronous_commit') = 'off' THEN
    IF TG_RELID = 'fence.high_water'::regclass THEN
      IF NEW.raised_by = '' THEN RETURN NULL; END IF;   -- a placeholder
    END IF;
    PERFORM set_config('synchronous_commit', 'local', true);
  END IF;
  RETURN NULL;
END $$;

-- Keeps members of pg_write_all_data out.
CREATE OR REPLACE FUNCTION fence._only_ours() RETURNS trigger
LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp AS $$
BEGIN
  IF current_user = 'fence_owner' THEN RETURN NULL; END IF;
  IF NOT (SELECT pg_has_role(relowner, 'USAGE') FROM pg_class WHERE oid = TG_RELID) THEN
    RAISE 'fence tampering: only the guard writes %', TG_RELID::regclass
      USING ERRCODE = 'TF006', SCHEMA = 'fence', TABLE = TG_RELID::regclass::text;
  END IF;
  RETURN NULL;
END $$;

-- Merges replicated rows into a subscriber's own guard. It must not fail: that would stop the subscription.
CREATE OR REPLACE FUNCTION fence._known() RETURNS trigger
LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp AS $$
BEGIN
  IF NOT EXISTS (SELECT FROM pg_stat_get_subscription(NULL) WHERE pid = pg_backend_pid()) THEN
    RETURN coalesce(NEW, OLD);
  END IF;
  IF TG_RELID = 'fence.high_water'::regclass THEN
    IF NEW.raised_by = '' THEN RETURN NULL; END IF;   -- a placeholder
    UPDATE fence.high_water h
       SET token = NEW.token, holder = NEW.holder, raised_at = NEW.raised_at, raised_by = NEW.raised_by
     WHERE h.resource = NEW.resource AND h.token < NEW.token;
    IF NOT EXISTS (SELECT FROM fence.high_water h WHERE h.resource = NEW.resource) THEN
      IF NEW.token < (SELECT s.least FROM fence.settings s) THEN
        NEW.token := (SELECT s.least FROM fence.settings s);
        NEW.holder := NULL;
      END IF;
      RETURN NEW;
    END IF;
  ELSIF TG_RELID = 'fence.protected'::regclass THEN
    -- The table may be guarded on the publisher only.
    IF TG_OP = 'INSERT' AND NOT EXISTS (SELECT FROM fence.protected p WHERE p.rel = NEW.rel) AND EXISTS (
        SELECT FROM pg_trigger t
         WHERE t.tgrelid = NEW.rel AND t.tgfoid = to_regprocedure(NEW.fn || '()')) THEN
      RETURN NEW;
    END IF;
  ELSIF TG_RELID = 'fence.settings'::regclass THEN
    UPDATE fence.settings s SET least = NEW.least WHERE s.least < NEW.least;
    IF NOT EXISTS (SELECT FROM fence.settings) THEN RETURN NEW; END IF;
  ELSIF TG_RELID = 'fence.protecting'::regclass THEN
    IF NOT EXISTS (SELECT FROM fence.protecting p WHERE p.xid = NEW.xid) THEN RETURN NEW; END IF;
  END IF;
  RETURN NULL;   -- each database keeps its own report counts, and its own logs of maintenance and resets
END $$;

-- Creates or repairs the triggers, and drops any other that calls a function of the guard.
DO $$
DECLARE r record;
BEGIN
  FOR r IN
    WITH wanted AS (
      SELECT name, 'fence.' || rel AS rel,
             format('CREATE %sTRIGGER %s %s ON fence.%s %sFOR EACH %s %sEXECUTE FUNCTION fence.%s()',
               CASE WHEN name IN ('fence_flush', 'fence_settle') THEN 'CONSTRAINT ' END, name, events, rel,
               CASE WHEN name IN ('fence_flush', 'fence_settle') THEN 'DEFERRABLE INITIALLY DEFERRED ' END, level,
               CASE name WHEN 'fence_flush' THEN 'WHEN (fence._local_write()) ' END, fn) AS def
        FROM (VALUES
          ('fence_known', '_known', 'ROW', 'BEFORE INSERT', '{high_water,settings,protecting}'),
          ('fence_known', '_known', 'ROW', 'BEFORE INSERT OR DELETE OR UPDATE',
            '{protected,report,report_queue,maintenance_log,resets}'),
          ('fence_never_lower', '_never_lower', 'ROW', 'BEFORE DELETE OR UPDATE', '{high_water,settings}'),
          ('fence_never_empty', '_never_lower', 'STATEMENT', 'BEFORE TRUNCATE', '{high_water,settings}'),
          ('fence_flush', '_flush', 'ROW', 'AFTER INSERT OR UPDATE OF token', '{high_water}'),
          ('fence_flush', '_flush', 'ROW', 'AFTER UPDATE', '{settings}'),
          ('fence_settle', '_settle_partitions', 'ROW', 'AFTER INSERT', '{maintenance_log}'),
          ('fence_only_ours', '_only_ours', 'STATEMENT', 'BEFORE INSERT', '{bulk_claims}'),
          ('fence_only_ours', '_only_ours', 'STATEMENT', 'BEFORE INSERT OR DELETE OR UPDATE OR TRUNCATE',
            '{high_water,settings,protected,protecting,report,report_queue,maintenance_log,resets}')
        ) v (name, fn, level, events, rels), unnest(rels::text[]) rel
    ), present AS (
      SELECT t.* FROM pg_trigger t JOIN pg_class c ON c.oid = t.tgrelid JOIN pg_proc f ON f.oid = t.tgfoid
       WHERE c.relnamespace = 'fence'::regnamespace AND f.pronamespace = c.relnamespace AND NOT t.tgisinternal
    )
    SELECT coalesce(w.name, t.tgname) AS name, coalesce(w.rel, t.tgrelid::regclass::text) AS rel, w.def
      FROM wanted w FULL JOIN present t ON t.tgrelid = w.rel::regclass::oid AND t.tgname = w.name::name
     WHERE (t.tgenabled = CASE w.name WHEN 'fence_known' THEN 'R' ELSE 'A' END AND pg_get_triggerdef(t.oid) = w.def)
           IS NOT TRUE
  LOOP
    EXECUTE format('DROP TRIGGER IF EXISTS %I ON %s', r.name, r.rel);
    CONTINUE WHEN r.def IS NULL;
    EXECUTE r.def;
    EXECUTE format('ALTER TABLE %s ENABLE %s TRIGGER %I',
      r.rel, CASE r.name WHEN 'fence_known' THEN 'REPLICA' ELSE 'ALWAYS' END, r.name);
  END LOOP;
END $$;
