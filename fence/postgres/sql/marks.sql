-- Changing marks without a claim.

CREATE OR REPLACE FUNCTION fence._raise_marks(p_resource text, p_token bigint) RETURNS bigint LANGUAGE plpgsql AS $$
DECLARE v_n bigint;
BEGIN
  IF p_resource IS NULL THEN
    LOCK TABLE fence.settings IN EXCLUSIVE MODE;   -- two raises that left this to the trigger could deadlock
    UPDATE fence.settings s SET least = greatest(s.least, p_token), lost = false
     WHERE s.least < p_token OR s.lost OR /* truncated.sql */;
    UPDATE fence.high_water h
       SET token = p_token, holder = NULL, raised_at = clock_timestamp(), raised_by = session_user
     WHERE h.token < p_token;
  ELSE
    SELECT h.token INTO v_n FROM fence.high_water h WHERE h.resource = p_resource COLLATE "C";
    IF v_n >= p_token THEN RETURN 0; END IF;
    PERFORM pg_advisory_xact_lock(fence._lock_key(p_resource, 0));   -- the queue of fence._admit
    -- A mark can be below the minimum. The locks keep a prune from adding or removing it after this read.
    PERFORM FROM fence.settings FOR SHARE;
    SELECT h.token INTO v_n FROM fence.high_water h WHERE h.resource = p_resource COLLATE "C" FOR NO KEY UPDATE;
    INSERT INTO fence.high_water AS h (resource, token)
    SELECT p_resource, p_token FROM fence.settings s WHERE s.least <= p_token OR v_n IS NOT NULL
    ON CONFLICT ON CONSTRAINT high_water_pkey DO UPDATE
      SET token = excluded.token, holder = NULL, raised_at = clock_timestamp(), raised_by = session_user
      WHERE h.token < excluded.token;
  END IF;
  GET DIAGNOSTICS v_n = ROW_COUNT;
  RETURN v_n;
END $$;

-- Raises one mark or, for a null resource, every mark and fence.settings.least. Returns the number of marks raised.
-- A raised mark has no holder until its token is first claimed.
CREATE OR REPLACE FUNCTION fence.raise(resource text, token bigint) RETURNS bigint
LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp AS $$
BEGIN
  IF token IS NULL OR token < 1 OR token > 999999999999999 THEN
    PERFORM fence._bad_token(resource, token::text, token);
  END IF;
  IF NOT EXISTS (SELECT FROM fence.settings) THEN PERFORM fence._forgot(); END IF;
  -- An older snapshot could miss a mark.
  IF resource IS NULL AND current_setting('transaction_isolation') <> 'read committed' THEN
    RAISE 'fence refused: raising all marks requires a READ COMMITTED transaction'
      USING ERRCODE = 'TF005', HINT = 'Start it with BEGIN ISOLATION LEVEL READ COMMITTED.';
  END IF;
  RETURN fence._contend(ARRAY[resource], ARRAY[token], NULL, true);
END $$;

-- Lowers each listed mark to p_to if it still has the listed token, and returns those that did. The name '' stands for
-- fence.settings.least. The record comes first, because it is what fence._never_lower accepts as permission.
CREATE OR REPLACE FUNCTION fence._reset(p_resources text[], p_tokens bigint[], p_to bigint, p_authority text)
RETURNS TABLE (name text, was bigint) LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp AS $$
DECLARE
  v_names  text[];
  v_tokens bigint[];
BEGIN
  WITH listed AS (SELECT * FROM unnest(p_resources, p_tokens) u (resource, token) WHERE u.token > p_to),
  minimum AS (
    SELECT '' AS resource, s.least AS token FROM fence.settings s
     WHERE s.least IN (SELECT l.token FROM listed l WHERE l.resource = '') FOR NO KEY UPDATE),
  marks AS (
    SELECT h.resource, h.token FROM fence.high_water h
     WHERE (h.resource, h.token) IN (SELECT l.resource COLLATE "C", l.token FROM listed l)
     ORDER BY h.resource FOR NO KEY UPDATE)
  SELECT array_agg(m.resource), array_agg(m.token) INTO v_names, v_tokens
    FROM (TABLE minimum UNION ALL TABLE marks) m;
  IF v_names IS NULL THEN RETURN; END IF;
  INSERT INTO fence.resets
  SELECT pg_current_xact_id(), clock_timestamp(), session_user, p_authority, p_to, count(*), max(t)
    FROM unnest(v_tokens) t;
  UPDATE fence.settings SET least = p_to WHERE '' = ANY (v_names);
  UPDATE fence.high_water h SET token = p_to, holder = NULL, raised_at = clock_timestamp(), raised_by = session_user
   WHERE h.resource IN (SELECT unnest(v_names) COLLATE "C");
  RETURN QUERY SELECT * FROM unnest(v_names, v_tokens);
END $$;
