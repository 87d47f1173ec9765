-- Report mode: counting the transactions that enforcement would have rejected.

CREATE OR REPLACE FUNCTION fence._fold() RETURNS void LANGUAGE plpgsql AS $$
BEGIN
  IF pg_try_advisory_xact_lock(1717921379, -1) THEN
    WITH gone AS (DELETE FROM fence.report_queue RETURNING *)
    INSERT INTO fence.report AS r
    SELECT rel, role, code, count(*), min(at), max(at) FROM gone GROUP BY 1, 2, 3 ORDER BY 1, 2, 3
    ON CONFLICT (rel, role, code) DO UPDATE SET transactions = r.transactions + excluded.transactions,
      first_at = least(r.first_at, excluded.first_at), last_at = greatest(r.last_at, excluded.last_at);
  END IF;
EXCEPTION WHEN serialization_failure THEN NULL;   -- another transaction has folded since the snapshot
END $$;

-- Counts a transaction once per table and code. Every 256th folds the queue, except under SERIALIZABLE, where reading
-- the queue could abort other writers.
CREATE OR REPLACE FUNCTION fence._count(p_rel oid, p_code text) RETURNS boolean LANGUAGE plpgsql AS $$
DECLARE
  v_xid  text := pg_current_xact_id()::text;
  v_seen text := coalesce(current_setting('fence.reported', true), '');
  v_this text := format('/%s:%s', p_rel, p_code);
BEGIN
  IF split_part(v_seen, '/', 1) IS DISTINCT FROM v_xid THEN v_seen := v_xid; END IF;
  IF strpos(v_seen || '/', v_this || '/') > 0 THEN RETURN true; END IF;
  PERFORM set_config('fence.reported', v_seen || v_this, true);
  INSERT INTO fence.report_queue VALUES (
    coalesce((SELECT root::text FROM fence.protected WHERE rel = p_rel::regclass), p_rel::regclass::text),
    fence._caller(), p_code, clock_timestamp());
  IF v_xid::numeric % 256 = 0 AND current_setting('transaction_isolation') <> 'serializable' THEN
    PERFORM fence._fold();
  END IF;
  RETURN true;
END $$;
