-- The checks that the triggers of a guarded table run.

-- Whether logical replication is applying this write, which the publisher has checked. Writes that local triggers
-- add to it do not count.
CREATE OR REPLACE FUNCTION fence._applied(p_rel oid) RETURNS boolean LANGUAGE sql STABLE AS $$
  SELECT pg_trigger_depth() = 1 AND EXISTS (SELECT FROM pg_stat_get_subscription(NULL) WHERE pid = pg_backend_pid())
    AND EXISTS (SELECT FROM pg_subscription_rel
                 WHERE srrelid = p_rel OR srrelid IN (SELECT relid FROM pg_partition_ancestors(p_rel)))
$$;

-- Requires a claim of this transaction that equals the resource's mark. It never raises a mark, so a forged claim
-- cannot revive a stale token, and there is no lock to upgrade. Triggers of version 2 call it too. admit.sql
-- explains the settings.
CREATE OR REPLACE FUNCTION fence._check(p_resource text, p_rel oid, p_report boolean) RETURNS boolean
LANGUAGE plpgsql SET enable_seqscan = off SET jit = off AS $$
DECLARE
  v_claims jsonb := nullif(current_setting(fence._slot(p_resource), true), '')::jsonb;
  v_token  bigint := CASE WHEN v_claims ->> 'x' = pg_current_xact_id()::text THEN v_claims -> 'c' ->> p_resource END;
  v_mark   bigint;
  v_facts  text;
  v_hint   text;
BEGIN
  IF v_token IS NOT NULL THEN
    SELECT h.token INTO v_mark FROM fence.high_water h WHERE h.resource = p_resource COLLATE "C" FOR SHARE;
    IF v_token = v_mark THEN RETURN true; END IF;
  END IF;
  IF fence._applied(p_rel) OR fence._in_maintenance(p_rel) THEN RETURN true; END IF;
  IF p_report THEN RETURN fence._count(p_rel, CASE WHEN v_token < v_mark THEN 'TF001' ELSE 'TF002' END); END IF;
  IF v_token < v_mark THEN RETURN fence._stale(p_resource, v_token, v_mark, p_rel::regclass::text); END IF;

  IF p_resource IS NULL THEN
    RETURN fence._raise('TF002', 'fence unclaimed: the row has no resource name',
      'The resource expression must not be null. '
      || fence._owner_hint('reinstall the guard if a column that it reads has changed type'),
      tab => p_rel::regclass::text);
  ELSIF has_function_privilege(fence._caller(), 'fence.enter(text,bigint,text)', 'EXECUTE') THEN
    v_hint := concat('Call fence.enter(resource, token) first, in the same transaction.',
      CASE WHEN fence._maintains(p_rel) THEN ' For a bulk change, run SELECT fence.maintenance(''reason'').' END);
  ELSIF fence._maintains(p_rel) THEN
    v_hint := fence._maintenance_hint(p_rel);
  ELSE
    v_hint := fence._owner_hint(format('reinstall the guard with %I among its writers', fence._caller()))
      || ' Then call fence.enter(resource, token) before the write.';
  END IF;
  IF v_token IS NOT NULL THEN
    v_facts := format(' token=%s high_water=%s', v_token, v_mark);
  ELSE
    SELECT h.token INTO v_mark FROM fence.high_water h, fence.protected p
     WHERE h.resource = p_resource COLLATE "C" AND p.rel = p_rel::regclass AND p.allow_insert;
    IF FOUND THEN
      v_facts := format(': the name has a mark, high_water=%s', v_mark);
      v_hint := v_hint || ' Once a name has a mark, even an INSERT needs a token: marks outlive rows.';
    END IF;
  END IF;
  RETURN fence._raise('TF002', format('fence unclaimed%s resource=%s', v_facts, p_resource),
    v_hint, p_resource, v_token, v_mark, p_rel::regclass::text);
END $$;

-- Whether the session presented a token for the resource. It spares holders the lookup in fence._unclaimed.
CREATE OR REPLACE FUNCTION fence._presented(p_resource text) RETURNS boolean LANGUAGE sql STABLE AS
$$ SELECT nullif(current_setting(fence._slot(p_resource), true), '')::jsonb -> 'c' -> p_resource IS NOT NULL $$;

-- For --allow-insert: whether the resource has no mark. If so, no other transaction can give it one until this one
-- ends, so the first holder sees every row that was inserted without a token.
--
-- There is no row to lock, and advisory locks would overflow the lock table in a bulk load. Instead this inserts a
-- placeholder mark and deletes it again. Its entry in the unique index blocks a first claim until this transaction
-- ends. The insert in turn waits for a first claim that is open, and detects a mark newer than the snapshot.
--
-- A sequential scan, planned while there are few marks, would read every dead placeholder for every row.
CREATE OR REPLACE FUNCTION fence._unclaimed(p_resource text, p_report boolean) RETURNS boolean
LANGUAGE plpgsql SET enable_seqscan = off SET jit = off AS $$
DECLARE
  v_slot text;
  v_held text;
  v_row  tid;
BEGIN
  IF p_resource IS NULL OR octet_length(p_resource) NOT BETWEEN 1 AND 512 THEN RETURN false; END IF;
  IF EXISTS (SELECT FROM fence.high_water h WHERE h.resource = p_resource COLLATE "C") THEN RETURN false; END IF;
  IF p_report THEN RETURN true; END IF;   -- report mode never waits

  -- A cache of recent placeholders: one per row would take quadratic time for a resource with many rows.
  v_slot := fence._slot(p_resource) || '_inserted';
  v_held := coalesce(current_setting(v_slot, true), '');
  IF strpos(v_held, chr(1) || p_resource || chr(2)) > 0 THEN RETURN true; END IF;

  IF NOT EXISTS (SELECT FROM fence.settings WHERE one) THEN PERFORM fence._forgot(); END IF;
  INSERT INTO fence.high_water (resource, token, raised_by) VALUES (p_resource, 1, '')
  ON CONFLICT (resource) DO NOTHING RETURNING ctid INTO v_row;
  IF NOT FOUND THEN RETURN false; END IF;
  DELETE FROM fence.high_water WHERE ctid = v_row;
  v_held := set_config(v_slot, chr(1) || p_resource || chr(2) || left(v_held, 1000), true);
  RETURN true;
END $$;

-- For --columns: fails if a listed name no longer belongs to the column that had it at installation, when the table's
-- OID was p_oid. It runs as the writer, in the WHEN clause of fence_update. IMMUTABLE makes the server evaluate it
-- once per statement instead of once per row; WHEN clauses are not cached across statements.
CREATE OR REPLACE FUNCTION fence._same_columns(p_rel regclass, p_oid oid, p_names text[], p_attnums int2[])
RETURNS boolean LANGUAGE plpgsql IMMUTABLE SET search_path = pg_catalog, pg_temp AS $$
BEGIN
  FOR i IN 1 .. cardinality(p_names) LOOP
    IF p_rel = p_oid THEN   -- unlike a query, this sees DDL that is newer than the snapshot
      CONTINUE WHEN p_names[i] =
        (pg_identify_object_as_address('pg_class'::regclass, p_rel, p_attnums[i])).object_names[3];
    ELSE   -- restored from a dump, which closes the gaps left by dropped columns
      CONTINUE WHEN EXISTS (
        SELECT FROM pg_attribute WHERE attrelid = p_rel AND attname = p_names[i]::name AND attnum <= p_attnums[i]);
    END IF;
    RAISE 'fence refused: guarded column % of % was dropped or renamed', quote_ident(p_names[i]), p_rel
      USING ERRCODE = 'TF006', HINT = 'Have the guard reinstalled with the current names in --columns.';
  END LOOP;
  RETURN true;
END $$;

-- The operations that need a token, which the first line of the table's trigger function records. A column of
-- fence.protected would make an upgrade lock that table against its readers, who could then deadlock with it.
CREATE OR REPLACE FUNCTION fence._operations(p fence.protected) RETURNS text[] LANGUAGE sql IMMUTABLE AS
$$ SELECT coalesce(/* operations.sql */, '{insert,update,delete}') $$;

CREATE OR REPLACE FUNCTION fence._no_truncate() RETURNS trigger
LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp AS $$
DECLARE v_table fence.protected;
BEGIN
  IF fence._applied(TG_RELID) OR fence._in_maintenance(TG_RELID) THEN RETURN NULL; END IF;
  SELECT * INTO v_table FROM fence.protected p WHERE p.rel = TG_RELID::regclass FOR SHARE;
  IF 'delete' <> ALL (fence._operations(v_table)) THEN RETURN NULL; END IF;
  IF v_table.mode = 'report' THEN
    PERFORM fence._count(TG_RELID, 'TF005');
  ELSE
    PERFORM fence._raise('TF005', format('fence refused: TRUNCATE of %s touches every resource', TG_RELID::regclass),
      fence._maintenance_hint(TG_RELID), tab => TG_RELID::regclass::text);
  END IF;
  RETURN NULL;
END $$;
