-- Waiting for older tokens, and evicting their sessions.
--
-- The functions that wait run as their caller, so pg_terminate_backend checks the caller's own privileges. Late
-- writes are stopped by the lock on the mark alone: nothing here admits a token.

CREATE OR REPLACE FUNCTION fence._evicts() RETURNS boolean
LANGUAGE sql STABLE SECURITY DEFINER SET search_path = pg_catalog, pg_temp AS $$
  SELECT NOT EXISTS (SELECT FROM fence.protected WHERE NOT evict UNION ALL SELECT FROM fence.settings WHERE no_evict)
     AND to_regclass('fence.cooperative_no_evict') IS NULL
$$;

-- Whether a session is committing; null if the caller may not see that. Ending a session that waits for a synchronous
-- standby rolls nothing back: it exposes a commit that a failover can lose.
CREATE OR REPLACE FUNCTION fence._sees_commit(p_pid int) RETURNS boolean
LANGUAGE sql SET search_path = pg_catalog, pg_temp AS $$
  SELECT pg_stat_clear_snapshot();
  SELECT /* committing.sql */ FROM pg_stat_get_activity(p_pid) a WHERE a.query <> '<insufficient privilege>'
$$;

CREATE OR REPLACE FUNCTION fence._owner_sees_commit(p_pid int) RETURNS boolean
LANGUAGE sql SECURITY DEFINER SET search_path = pg_catalog, pg_temp AS $$ SELECT fence._sees_commit(p_pid) $$;

-- Null if neither the caller nor the guard's owner can tell, and commits can wait for a standby.
CREATE OR REPLACE FUNCTION fence._committing(p_pid int) RETURNS boolean
LANGUAGE sql SET search_path = pg_catalog, pg_temp AS $$
  SELECT coalesce(fence._sees_commit(p_pid), fence._owner_sees_commit(p_pid),
                  CASE WHEN current_setting('synchronous_standby_names') = '' THEN false END)
$$;

-- A sequence keeps the count even if the successor rolls back. nextval logs 32 values ahead, which a crash would add
-- to the count; setval logs the exact one. Aborting the subtransaction releases the lock.
CREATE OR REPLACE FUNCTION fence._count_eviction() RETURNS void
LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp SET lock_timeout = 0 AS $$
BEGIN
  PERFORM pg_advisory_xact_lock(1717921379, -4);
  PERFORM setval('fence.evictions', nextval('fence.evictions'));
  RAISE SQLSTATE 'TF000';
EXCEPTION WHEN SQLSTATE 'TF000' THEN NULL;
END $$;

-- Ends the session that runs a transaction. Returns false if the transaction is over or committing, or if the caller
-- may not end it.
CREATE OR REPLACE FUNCTION fence._evict(p_xid xid, p_resource text, p_token bigint) RETURNS boolean
LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp AS $$
DECLARE v_pid int;
BEGIN
  -- Another successor has just ended and counted it.
  IF NOT pg_try_advisory_xact_lock(fence._lock_key(p_xid::text, -1)) THEN RETURN true; END IF;
  -- Look up and signal in one statement: the session may have moved on to another transaction, or another client.
  SELECT l.pid INTO v_pid FROM pg_locks l
   WHERE CASE WHEN l.transactionid = p_xid AND l.mode = 'ExclusiveLock' AND l.granted
              THEN CASE WHEN NOT fence._committing(l.pid) THEN pg_terminate_backend(l.pid) END END;
  IF NOT FOUND THEN RAISE SQLSTATE 'TF000'; END IF;   -- releases the lock
  PERFORM fence._count_eviction();
  RAISE LOG 'fence evicted session % for token=% resource=%', v_pid, p_token, coalesce(p_resource, '(all)');
  RETURN true;
EXCEPTION WHEN insufficient_privilege OR SQLSTATE 'TF000' THEN RETURN false;
END $$;

CREATE OR REPLACE FUNCTION fence._busy(p_resource text, p_token bigint) RETURNS boolean
LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp AS $$
DECLARE v_who text;
BEGIN
  BEGIN
    SELECT string_agg(CASE
      WHEN x.gid IS NOT NULL THEN
        format('A prepared transaction has an older token; role %I or a superuser can run ROLLBACK PREPARED %L.',
               x.owner, x.gid)
      WHEN c.committing THEN
        format('Session %s has an older token and is committing. Do not end it; check the synchronous standbys.', o.pid)
      WHEN c.committing IS NULL THEN
        format('Session %s of role %I has an older token, and may be committing: that takes pg_read_all_stats to see.',
               o.pid, coalesce(a.usename, '?'))
      ELSE format('Session %s of role %I has an older token; that role or a superuser can run '
                  'SELECT pg_terminate_backend(%1$s).', o.pid, coalesce(a.usename, '?')) END, ' ') INTO v_who
      FROM (SELECT * FROM fence._older(p_resource, p_token) LIMIT 3) o
      LEFT JOIN pg_stat_activity a ON a.pid = o.pid LEFT JOIN pg_prepared_xacts x ON x.transaction = o.xid,
      fence._committing(coalesce(o.pid, 0)) c (committing);
  EXCEPTION WHEN insufficient_privilege THEN NULL;   -- a hardened server can hide its sessions and locks
  END;
  RETURN fence._raise('55P03', format('fence busy token=%s resource=%s', p_token, coalesce(p_resource, '(all)')),
    'Retry with the same token. ' || coalesce(v_who,
      'Another transaction has locked the mark; "highwater fence status" lists those that stay open.'),
    p_resource, p_token);
END $$;

-- Claims the resources or, with p_raise, raises the mark of one and returns the number of marks raised. It waits up
-- to lock_timeout, in slices, because a session cannot act while it waits. After each slice it evicts the older
-- claims of the contended resource that have had their grace period. Times are in milliseconds.
CREATE OR REPLACE FUNCTION fence._contend(p_resources text[], p_tokens bigint[], p_holder text, p_raise boolean)
RETURNS bigint LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp SET jit = off AS $$
DECLARE
  v_grace   float8 := 2000;
  v_setting text := current_setting('lock_timeout');
  v_timeout float8 := coalesce(nullif(extract(epoch FROM v_setting::interval), 0)::float8 * 1000, 'Infinity');
  v_limit   float8 := v_timeout;
  v_evicts  boolean := fence._evicts();
  v_slice   float8 := CASE WHEN v_evicts THEN v_grace ELSE v_timeout END;
  v_waited  float8 := 0;
  v_for     text COLLATE "C";   -- the resource that the last slice waited for
  v_since   float8 := 0;        -- v_waited when that wait began
  v_ended   xid[] := '{}';
  v_raised  bigint;
  c record;
  s record;
BEGIN
  LOOP
    v_slice := ceil(least(v_slice, v_limit - v_waited, 2147483647));
    BEGIN
      PERFORM set_config('lock_timeout', v_slice::int::text, true);
      FOR c IN SELECT * FROM unnest(p_resources, p_tokens) u (resource, token) LOOP
        IF p_raise THEN v_raised := fence._raise_marks(c.resource, c.token);
        ELSE PERFORM fence._claim(c.resource, c.token, p_holder, true);
        END IF;
      END LOOP;
      EXIT;
    EXCEPTION WHEN lock_not_available THEN NULL;
    END;
    IF c.resource IS DISTINCT FROM v_for THEN v_for := c.resource; v_since := v_waited; END IF;
    v_waited := v_waited + v_slice;
    v_slice := 2 * v_slice;
    IF NOT v_evicts THEN PERFORM fence._busy(c.resource, c.token); END IF;
    PERFORM pg_stat_clear_snapshot();
    -- A transaction's age counts as grace too, or a short lock_timeout would never evict. Raising every mark goes by
    -- age where it is visible, because most transactions of older tokens are not what it waits for.
    FOR s IN SELECT o.xid, a.xact_start <= clock_timestamp() - v_grace * interval '1ms' AS aged
               FROM fence._older(c.resource, c.token) o LEFT JOIN pg_stat_activity a ON a.pid = o.pid
              WHERE o.pid IS NOT NULL AND NOT o.maintenance AND o.xid <> ALL (v_ended) LOOP
      CONTINUE WHEN (s.aged OR v_waited - v_since >= v_grace AND (s.aged IS NULL OR c.resource IS NOT NULL))
        IS NOT TRUE;
      CONTINUE WHEN NOT fence._evict(s.xid, c.resource, c.token);
      v_ended := v_ended || s.xid;
      -- Give the session time to exit, and look again soon: others of its token may have been queued behind this one.
      v_limit := least(greatest(v_limit, v_waited + v_grace), v_timeout + 5 * v_grace);
      v_slice := 250;
    END LOOP;
    IF v_waited >= v_limit THEN PERFORM fence._busy(c.resource, c.token); END IF;
  END LOOP;
  PERFORM set_config('lock_timeout', v_setting, true);
  -- fence._admit reports this only for a wait within the last slice.
  IF v_waited > 0 AND NOT p_raise AND current_setting('transaction_isolation') IN ('repeatable read', 'serializable')
  THEN
    PERFORM fence._outdated(c.resource, c.token, NULL);
  END IF;
  RETURN v_raised;
END $$;
