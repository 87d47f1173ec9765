-- How a transaction makes its claims known to other sessions, so that a newer token can find it.
--
-- InnoDB shows who holds a lock only to accounts with PROCESS, and only while another session waits. A
-- transaction therefore announces each claim with named locks (GET_LOCK), which anyone can look up. Named locks
-- outlive the transaction, so they count only while it also locks its session's row in fence.slots:
--
--   fence0007                 the session owns slot 7
--   fence0007HASH             it has claimed the resource with this SHA-256 (160 bits)
--   fence0007HASH000          and its token, padded to 15 digits, begins with 000; likewise for 7, 11 and 15 digits
--
-- Names cannot be listed. The prefixes let fence.blocker compare tokens with at most 10,000 lookups.
-- @fence_announced concatenates the longest name of each claim, which has 64 characters.

-- Not partitioned, which is faster. A session that hides it behind a temporary table gains nothing: it can only
-- escape eviction, or KILL sessions that it may end anyway.
CREATE TABLE IF NOT EXISTS fence.slots (slot INT NOT NULL PRIMARY KEY) ENGINE=InnoDB;

-- Counted first, because inserting over the row of an open transaction would wait for it.
SELECT COUNT(*) INTO @fence_slots FROM fence.slots;

INSERT IGNORE INTO fence.slots
  WITH RECURSIVE s (n) AS (SELECT 0 UNION ALL SELECT n + 1 FROM s WHERE n < 63)
  SELECT 64 * a.n + b.n FROM s AS a, s AS b WHERE @fence_slots < 4096;

-- Releases the named locks of a list of claims.
CREATE DEFINER='fence_owner'@'localhost' PROCEDURE fence.withdraw(p_names LONGBLOB) SQL SECURITY DEFINER
BEGIN
  DECLARE v_at INT DEFAULT LENGTH(p_names) - 63;
  DECLARE v_name VARBINARY(64);
  WHILE v_at > 0 DO
    SET v_name = SUBSTRING(p_names, v_at, 64), v_at = v_at - 64;
    DO RELEASE_LOCK(LEFT(v_name, 49)), RELEASE_LOCK(LEFT(v_name, 52)), RELEASE_LOCK(LEFT(v_name, 56)),
       RELEASE_LOCK(LEFT(v_name, 60)), RELEASE_LOCK(v_name);
  END WHILE;
END;

-- Gives the session another slot and locks its row. @fence_slot is NULL if none was free, if eviction is off, or if
-- the server refuses named locks, as Percona XtraDB Cluster (1105) and some Galera versions (1235) do. A session
-- without a slot announces nothing.
CREATE DEFINER='fence_owner'@'localhost' PROCEDURE fence.take_slot() READS SQL DATA SQL SECURITY DEFINER
BEGIN
  DECLARE v_try, v_locked, v_off INT DEFAULT 0;
  DECLARE v_slot INT;
  DECLARE v_name VARBINARY(9);
  DECLARE EXIT HANDLER FOR 1105, 1235 SET @fence_slot = NULL, @fence_announced = '';
  CALL fence.withdraw(@fence_announced);
  IF @fence_slot IS NOT NULL THEN
    DO RELEASE_LOCK(@fence_slot);
  END IF;
  SELECT COUNT(*) INTO v_off FROM fence.no_evict PARTITION (p0) LOCK IN SHARE MODE;
  WHILE NOT v_off AND NOT v_locked AND v_try < 64 DO
    SET v_slot = (CONNECTION_ID() + 61 * v_try) MOD 4096, v_name = CONCAT('fence', LPAD(v_slot, 4, '0')),
      v_try = v_try + 1;
    IF GET_LOCK(v_name, 0) THEN
      SELECT COUNT(*) INTO v_locked FROM fence.slots WHERE slot = v_slot FOR UPDATE SKIP LOCKED;
      IF NOT v_locked THEN
        DO RELEASE_LOCK(v_name);
      END IF;
    END IF;
  END WHILE;
  SET @fence_slot = IF(v_locked, v_name, NULL), @fence_announced = '';
END;

-- Announces that the transaction locks a resource's mark, and that tokens above p_token may evict it. Of several
-- tokens for one resource, the highest counts.
--
-- @fence_first is set until a transaction's first announcement. What an earlier transaction announced is
-- withdrawn before the slot is locked, or it would be taken for this one's. A repeated claim is kept, to save time.
CREATE DEFINER='fence_owner'@'localhost' PROCEDURE fence.announce(p_resource VARBINARY(512), p_token BIGINT)
  READS SQL DATA SQL SECURITY DEFINER
BEGIN
  DECLARE v_name VARBINARY(64) DEFAULT CONCAT(@fence_slot, LEFT(SHA2(p_resource, 256), 40), LPAD(p_token, 15, '0'));
  DECLARE v_slot INT DEFAULT SUBSTRING(@fence_slot, 6);
  DECLARE v_locked, v_at INT DEFAULT 0;
  IF @fence_first AND @fence_announced <> v_name THEN
    CALL fence.withdraw(@fence_announced);
    SET @fence_announced = '';
  END IF;
  SET @fence_first = FALSE;
  IF @fence_slot IS NOT NULL AND IS_USED_LOCK(@fence_slot) = CONNECTION_ID() THEN
    SELECT COUNT(*) INTO v_locked FROM fence.slots WHERE slot = v_slot FOR UPDATE SKIP LOCKED;
  END IF;
  IF NOT v_locked THEN
    CALL fence.take_slot();
    SET v_name = CONCAT(@fence_slot, LEFT(SHA2(p_resource, 256), 40), LPAD(p_token, 15, '0'));
  END IF;
  IF @fence_announced <> v_name THEN
    SET v_at = LOCATE(LEFT(v_name, 49), @fence_announced);
    IF v_at > 0 AND SUBSTRING(@fence_announced, v_at, 64) < v_name THEN
      CALL fence.withdraw(SUBSTRING(@fence_announced, v_at, 64));
      SET @fence_announced = INSERT(@fence_announced, v_at, 64, ''), v_at = 0;
    END IF;
    IF v_at = 0 THEN
      SET @fence_announced = CONCAT(@fence_announced, v_name);
      DO GET_LOCK(v_name, 0), GET_LOCK(LEFT(v_name, 60), 0), GET_LOCK(LEFT(v_name, 56), 0),
         GET_LOCK(LEFT(v_name, 52), 0), GET_LOCK(LEFT(v_name, 49), 0);
    END IF;
  END IF;
END;
