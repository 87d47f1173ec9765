-- Finding the transactions that have claimed a resource. The lock on its mark does not lead to them: the row can be
-- uncommitted, or locked by a subtransaction or by several transactions, and it hides an uncommitted token. So each
-- claim is announced, in a way that other sessions see at once and that ends with the claim.
--
-- A transaction's first 15 claims are announced by three shared advisory locks each:
--   fence._token_key(token)             reveals the token
--   fence._lock_key(resource, token)    confirms it for the resource
--   fence._lock_key('', token)          confirms it for whoever asks about every resource
--
-- More would fill the server's lock table. Further claims insert a row into fence.bulk_claims and delete it again.
-- Until their transaction ends, inserting an overlapping row waits, which fence._has_bulk_claim detects.

-- Seed 0 is a resource's queue. Seeds -1 and -2 are for locks that are named after a transaction.
CREATE OR REPLACE FUNCTION fence._lock_key(p_name text, p_seed bigint) RETURNS bigint LANGUAGE sql IMMUTABLE AS
$$ SELECT hashtextextended(p_name COLLATE "C", p_seed) $$;

-- Far from the small numbers that applications lock.
CREATE OR REPLACE FUNCTION fence._token_key(p_token bigint) RETURNS bigint LANGUAGE sql IMMUTABLE AS
$$ SELECT 7378000000000000000 + p_token $$;

-- A row of fence.bulk_claims: x is a hash of transaction and resource, and y covers the tokens. Both fit a float8
-- exactly. So the index can test the hash for equality and the token for order, without an extension. It is slow for
-- boxes that have no area.
CREATE OR REPLACE FUNCTION fence._span(p_xid xid, p_resource text, p_from bigint, p_to bigint) RETURNS box
LANGUAGE sql STABLE AS $$
  SELECT box(point(fence._lock_key(p_resource, p_xid::text::bigint) >> 12, p_from),
             point((fence._lock_key(p_resource, p_xid::text::bigint) >> 12) + 0.5::float8, p_to + 0.5::float8))
$$;

-- A sequential scan, planned while the table is empty, would read every dead row for every claim.
CREATE OR REPLACE FUNCTION fence._announce_bulk(p_resource text, p_token bigint) RETURNS boolean
LANGUAGE plpgsql SET enable_seqscan = off SET jit = off AS $$
DECLARE v_row tid;
BEGIN
  INSERT INTO fence.bulk_claims VALUES (fence._span(pg_current_xact_id()::xid, p_resource, p_token, p_token))
  RETURNING ctid INTO v_row;
  DELETE FROM fence.bulk_claims WHERE ctid = v_row;
  -- Whoever asks about every resource needs only the lowest token.
  IF p_token >= nullif(current_setting('fence.lowest', true), '')::bigint THEN RETURN true; END IF;
  PERFORM set_config('fence.lowest', p_token::text, true), pg_try_advisory_xact_lock_shared(1717921379, -3);
  RETURN fence._announce_bulk('', p_token);
END $$;

-- Whether a transaction has a row in fence.bulk_claims for the resource and a token in the range. Null if unknown.
CREATE OR REPLACE FUNCTION fence._has_bulk_claim(p_xid xid, p_resource text, p_from bigint, p_to bigint)
RETURNS boolean LANGUAGE plpgsql SET lock_timeout = '1s' AS $$
DECLARE v_context text;
BEGIN
  -- One probe of a transaction at a time, or it could mistake another probe's row for a claim.
  PERFORM pg_advisory_xact_lock(fence._lock_key(p_xid::text, -2));
  PERFORM set_config('lock_timeout', '5ms', true);
  INSERT INTO fence.bulk_claims VALUES (fence._span(p_xid, coalesce(p_resource, ''), p_from, p_to))
  ON CONFLICT DO NOTHING;
  RAISE SQLSTATE 'TF000';   -- removes the row and releases the lock
EXCEPTION WHEN SQLSTATE 'TF000' THEN RETURN false;
WHEN lock_not_available THEN
  -- Only a wait for a row names one, as (block,offset), whatever the server's language.
  GET STACKED DIAGNOSTICS v_context = PG_EXCEPTION_CONTEXT;
  RETURN CASE WHEN split_part(v_context, chr(10), 1) ~ '[(][0-9]+, ?[0-9]+[)]' THEN true END;
END $$;

-- The other transactions whose claim of the resource has a lower token. For a null resource, those with any such
-- claim. A prepared transaction has no pid. An open claim is never below the mark, so a stale token finds none.
CREATE OR REPLACE FUNCTION fence._older(p_resource text, p_token bigint)
RETURNS TABLE (pid int, xid xid, maintenance boolean)
LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp AS $$
DECLARE
  v_database oid := (SELECT d.oid FROM pg_database d WHERE d.datname = current_database());
  v_tokens   bigint[];
  t record;
BEGIN
  FOR t IN
    SELECT l.pid,
           (array_agg(l.transactionid ORDER BY age(l.transactionid) DESC)
              FILTER (WHERE l.locktype = 'transactionid' AND l.mode = 'ExclusiveLock'))[1] AS xid,
           array_agg(l.classid::bigint << 32 | l.objid::bigint)
              FILTER (WHERE l.locktype = 'advisory' AND l.objsubid = 1 AND l.mode = 'ShareLock') AS keys,
           bool_or(l.locktype = 'advisory' AND (l.classid, l.objid, l.objsubid) = (1717921379, (-3)::oid, 2)) AS bulk,
           bool_or(l.relation = 'fence.maintenance_log'::regclass AND l.mode = 'RowExclusiveLock') AS maintenance
      FROM pg_locks l
     WHERE l.granted AND l.pid IS DISTINCT FROM pg_backend_pid() AND coalesce(l.database, v_database) = v_database
     GROUP BY l.pid, l.virtualtransaction
  LOOP
    CONTINUE WHEN t.xid IS NULL OR t.keys IS NULL AND NOT t.bulk;
    v_tokens := ARRAY(
      SELECT c.token FROM (SELECT greatest(k, 0) - fence._token_key(0) FROM unnest(t.keys) k) c (token)
       WHERE c.token > 0 AND fence._lock_key(coalesce(p_resource, ''), c.token) = ANY (t.keys));
    CONTINUE WHEN (p_token > ANY (v_tokens)
      OR t.bulk AND fence._has_bulk_claim(t.xid, p_resource, 0, p_token - 1)) IS NOT TRUE;
    -- It may have claimed the resource again with a newer token.
    CONTINUE WHEN (p_resource IS NOT NULL AND (p_token <= ANY (v_tokens)
      OR t.bulk AND fence._has_bulk_claim(t.xid, p_resource, p_token, 999999999999999))) IS NOT FALSE;
    pid := t.pid; xid := t.xid; maintenance := t.maintenance IS TRUE;
    RETURN NEXT;
  END LOOP;
END $$;
