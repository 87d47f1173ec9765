-- Detecting a snapshot that predates a takeover.
--
-- REPEATABLE READ and SERIALIZABLE take their snapshot before fence.enter runs. If the snapshot shows the token as the
-- mark, it includes every older write, because the raise waited for them. Otherwise an older token may have committed
-- since. It only locked the mark, so the server reports no conflict, and these functions look for its traces.

-- The lowest ID of a transaction that has committed, in any database, but is not in the snapshot. Null if none has.
CREATE OR REPLACE FUNCTION fence._first_unseen_commit() RETURNS xid8 LANGUAGE plpgsql AS $$
DECLARE v_xid xid8;
BEGIN
  SELECT x INTO v_xid FROM pg_snapshot_xip(pg_current_snapshot()) x WHERE pg_xact_status(x) = 'committed' ORDER BY x;
  IF FOUND THEN RETURN v_xid; END IF;
  v_xid := pg_snapshot_xmax(pg_current_snapshot());
  WHILE pg_xact_status(v_xid) IS DISTINCT FROM 'committed' LOOP
    v_xid := (v_xid::text::bigint + 1)::text::xid8;
  END LOOP;
  RETURN v_xid;
EXCEPTION WHEN invalid_parameter_value THEN RETURN NULL;   -- that ID has not been assigned yet
END $$;

-- Whether the snapshot may miss a transaction that had locked a mark. p_xmax is the row's xmax before this transaction
-- locked it: the last locker, or a multixact of lockers. SQL cannot tell which, so both readings are tried. A locker
-- that replaced a missed one is itself not in the snapshot. Snapshots omit subtransactions, whose IDs follow their
-- parent's, so every locker from the first unseen commit on counts.
CREATE OR REPLACE FUNCTION fence._missed_locker(p_xmax xid) RETURNS boolean LANGUAGE plpgsql AS $$
DECLARE
  v_first   xid8 := fence._first_unseen_commit();
  v_lockers xid[] := ARRAY[p_xmax];
BEGIN
  IF v_first IS NULL OR p_xmax = '0' THEN RETURN false; END IF;
  BEGIN
    v_lockers := v_lockers || ARRAY(SELECT m.xid FROM pg_get_multixact_members(p_xmax) m);
  EXCEPTION WHEN internal_error THEN NULL;   -- there is no such multixact
  END;
  RETURN EXISTS (
    SELECT FROM unnest(v_lockers) l
     WHERE l <> pg_current_xact_id()::xid
       AND (age(l) <= greatest(age(v_first::xid), age(pg_snapshot_xmax(pg_current_snapshot())::xid))
         OR l IN (SELECT x::xid FROM pg_snapshot_xip(pg_current_snapshot()) x)));
END $$;

-- A successor holds this advisory lock from before it reads the xmax of a mark with that token.
CREATE OR REPLACE FUNCTION fence._takeover_key(p_resource text, p_mark bigint) RETURNS bigint LANGUAGE sql IMMUTABLE AS
$$ SELECT fence._lock_key(p_resource, -2 - p_mark) $$;

-- Fails a claim that has locked the mark without queueing, if a successor may already have read the mark's xmax. It
-- could otherwise commit unnoticed before the successor locks the mark. The advisory lock is only tested, within one
-- expression, which cannot be interrupted. A repeated claim has held the mark since before.
CREATE OR REPLACE FUNCTION fence._yield(p_resource text, p_token bigint) RETURNS boolean LANGUAGE plpgsql AS $$
DECLARE v_key bigint := fence._takeover_key(p_resource, p_token);
BEGIN
  IF (CASE WHEN pg_try_advisory_lock_shared(v_key) THEN pg_advisory_unlock_shared(v_key) END) THEN RETURN true; END IF;
  IF fence._presented(p_resource) THEN RETURN true; END IF;
  RETURN fence._raise('55P03', format('fence busy token=%s resource=%s', p_token, p_resource),
    'Retry with the same token. A newer token is taking over.', p_resource, p_token);
END $$;

-- Whether the snapshot may miss a row that was inserted without a token, before this transaction gave the resource its
-- first mark. The placeholder of fence._unclaimed is invisible, but its index entry stays while a snapshot can miss it,
-- and the statistics count the entries that a scan visits. The new mark accounts for one.
CREATE OR REPLACE FUNCTION fence._missed_insert(p_resource text) RETURNS boolean
LANGUAGE plpgsql SET enable_seqscan = off SET jit = off AS $$
DECLARE v_expected bigint := pg_stat_get_xact_tuples_returned('fence.high_water_pkey'::regclass) + 1;
BEGIN
  IF NOT EXISTS (SELECT FROM fence.protected WHERE allow_insert) THEN RETURN false; END IF;
  IF strpos(current_setting(fence._slot(p_resource) || '_inserted', true), chr(1) || p_resource || chr(2)) > 0 THEN
    v_expected := v_expected + 1;   -- this transaction's own placeholder
  END IF;
  PERFORM count(*) FROM fence.high_water h WHERE h.resource = p_resource COLLATE "C";
  RETURN pg_stat_get_xact_tuples_returned('fence.high_water_pkey'::regclass) <> v_expected
    AND fence._first_unseen_commit() IS NOT NULL;
END $$;
