-- Ending the session of a stalled holder. See announce.sql for how it is found.

-- token and role are the successor's. A session that is slow to roll back can have several rows.
CREATE TABLE IF NOT EXISTS fence.evictions (
  id       VARBINARY(36)   NOT NULL PRIMARY KEY,
  at       TIMESTAMP(6)    NOT NULL DEFAULT CURRENT_TIMESTAMP(6),
  resource VARBINARY(512)  NOT NULL,
  token    BIGINT          NOT NULL,
  role     VARCHAR(400)    NOT NULL,
  session  BIGINT UNSIGNED NOT NULL
) ENGINE=InnoDB;

-- Finds the next session after p_slot (first -1) whose open transaction has announced a lower token for the
-- resource, or NULL. Like fence.admit, it never reads without a lock.
--
-- The announcement is looked up again after the slot, in case a new transaction has locked it meanwhile. A free
-- slot stays locked until the caller's transaction ends, so its owner moves to another.
--
-- It finds none on a MariaDB Galera node, where KILL would commit the first part of the caller's transaction.
CREATE DEFINER='fence_owner'@'localhost' PROCEDURE fence.blocker(p_resource VARBINARY(512), p_token BIGINT,
  INOUT p_slot INT, OUT p_session BIGINT UNSIGNED) READS SQL DATA SQL SECURITY DEFINER
BEGIN
  DECLARE v_hash VARBINARY(40) DEFAULT LEFT(SHA2(p_resource, 256), 40);
  DECLARE v_own, v_lower VARBINARY(64);
  DECLARE v_session BIGINT UNSIGNED;
  DECLARE v_off, v_length, v_digits, v_free INT;
  SELECT COUNT(*) INTO v_off FROM fence.no_evict PARTITION (p0) LOCK IN SHARE MODE;
  /*M! SELECT v_off + COUNT(*) INTO v_off FROM information_schema.GLOBAL_VARIABLES
        WHERE VARIABLE_NAME = 'WSREP_ON' AND VARIABLE_VALUE = 'ON'; */
  WHILE NOT v_off AND p_session IS NULL AND p_slot < 4095 DO
    SET p_slot = p_slot + 1, v_session = IS_USED_LOCK(CONCAT('fence', LPAD(p_slot, 4, '0'), v_hash));
    IF v_session <> CONNECTION_ID() THEN
      SET v_own = CONCAT('fence', LPAD(p_slot, 4, '0'), v_hash, LPAD(p_token, 15, '0')), v_length = 52, v_lower = NULL;
      WHILE v_length <= 64 AND IS_USED_LOCK(LEFT(v_own, v_length)) <=> v_session DO
        SET v_length = v_length + 4;
      END WHILE;
      SET v_digits = IF(v_length > 64, 0, IF(v_length = 52, SUBSTRING(v_own, 50, 3), SUBSTRING(v_own, v_length - 3,
        4)));
      WHILE v_digits > 0 AND NOT IS_USED_LOCK(IFNULL(v_lower, 'fence')) <=> v_session DO
        SET v_digits = v_digits - 1,
            v_lower = CONCAT(LEFT(v_own, GREATEST(49, v_length - 4)), LPAD(v_digits, IF(v_length = 52, 3, 4), '0'));
      END WHILE;
      IF v_lower IS NOT NULL THEN
        SELECT COUNT(*) INTO v_free FROM fence.slots WHERE slot = p_slot
           /*M! LOCK IN SHARE MODE */ /*!80000 FOR SHARE */ SKIP LOCKED;
        IF NOT v_free AND IS_USED_LOCK(v_lower) = v_session AND IS_USED_LOCK(LEFT(v_own, 9)) = v_session THEN
          SET p_session = v_session;
        END IF;
      END IF;
    END IF;
  END WHILE;
END;

CREATE DEFINER='fence_owner'@'localhost' PROCEDURE fence.count_eviction(p_resource VARBINARY(512), p_token BIGINT,
  p_session BIGINT UNSIGNED) MODIFIES SQL DATA SQL SECURITY DEFINER
BEGIN
  INSERT INTO fence.evictions (id, resource, token, role, session) VALUES (UUID(), p_resource, p_token, USER(),
    p_session);
END;

-- Ends the sessions that fence.blocker finds, as far as the caller's own privileges allow (1095), unless they
-- have just ended (1094).
--
-- A session that is committing is spared: ending its wait for a semi-synchronous replica rolls nothing back, and
-- exposes a commit that a failover can lose. A caller without PROCESS cannot see what another user's session does, and
-- spares it if commits can wait like that. Percona XtraDB Cluster is treated as Galera is in fence.blocker.
CREATE DEFINER='fence_owner'@'localhost' PROCEDURE fence.evict(p_resource VARBINARY(512), p_token BIGINT,
  OUT p_evicted BOOLEAN) MODIFIES SQL DATA SQL SECURITY INVOKER
BEGIN
  DECLARE v_slot INT DEFAULT -1;
  DECLARE v_session BIGINT UNSIGNED;
  DECLARE v_semisync, v_cluster, v_spared INT;
  SET p_evicted = FALSE;
  SELECT COUNT(IF(VARIABLE_VALUE = 'ON', 1, NULL)), COUNT(IF(VARIABLE_NAME = 'pxc_strict_mode', 1, NULL))
    INTO v_semisync, v_cluster
    FROM /*M! information_schema.GLOBAL_VARIABLES */ /*!80000 performance_schema.global_variables */
   WHERE VARIABLE_NAME IN ('rpl_semi_sync_master_enabled', 'rpl_semi_sync_source_enabled', 'pxc_strict_mode');
  CALL fence.blocker(p_resource, p_token, v_slot, v_session);
  WHILE v_session IS NOT NULL AND NOT v_cluster DO
    BEGIN
      DECLARE EXIT HANDLER FOR 1094, 1095 BEGIN END;
      SELECT IFNULL(MAX({committing}), v_semisync) INTO v_spared
        FROM information_schema.PROCESSLIST WHERE ID = v_session;
      IF NOT v_spared THEN
        KILL CONNECTION v_session;
        CALL fence.count_eviction(p_resource, p_token, v_session);
        SET p_evicted = TRUE;
      END IF;
    END;
    CALL fence.blocker(p_resource, p_token, v_slot, v_session);
  END WHILE;
END;

-- fence.enter, which evicts older tokens after a grace period of 2 seconds. After an eviction it looks again a
-- second later, because a waiting transaction of the same holder can take the evicted one's place. It then also
-- waits up to 2 seconds past the lock timeout, for the rollback.
--
-- With innodb_rollback_on_timeout the caller's transaction is gone, so only its next one can succeed.
CREATE DEFINER='fence_owner'@'localhost' PROCEDURE fence.take_over(p_resource VARCHAR(520) CHARACTER SET utf8mb4,
  p_token VARCHAR(64) CHARACTER SET utf8mb4, p_holder VARCHAR(260) CHARACTER SET utf8mb4)
  MODIFIES SQL DATA SQL SECURITY INVOKER
BEGIN
  DECLARE v_wait INT DEFAULT LEAST(2, {lock_timeout});
  DECLARE v_waited INT DEFAULT 0;
  DECLARE v_limit INT DEFAULT {lock_timeout};
  DECLARE v_evicted BOOLEAN;
  DECLARE v_busy VARCHAR(128) CHARACTER SET utf8mb4;
  attempts: LOOP
    BEGIN
      DECLARE EXIT HANDLER FOR 1205 SET v_waited = v_waited + v_wait;
      /*M! DO @fence_wait := v_wait; */ /*!80000 SET @fence_wait = v_wait; */
      CALL fence.enter(p_resource, p_token, p_holder);
      LEAVE attempts;
    END;
    CALL fence.evict(p_resource, p_token, v_evicted);
    SET v_limit = IF(v_evicted, {lock_timeout} + 2, v_limit), v_wait = IF(v_evicted, 1, v_limit - v_waited);
    IF v_waited >= v_limit OR @@innodb_rollback_on_timeout THEN
      SET v_busy = LEFT(CONCAT('fence busy token=', p_token, ' resource=', p_resource), 128);
      SIGNAL SQLSTATE 'HY000' SET MYSQL_ERRNO = 1205, MESSAGE_TEXT = v_busy;
    END IF;
  END LOOP;
END;

-- Recreating a procedure drops its grants. Whoever may call fence.enter gets them; see claims.sql.
SELECT IFNULL(CONCAT('GRANT EXECUTE ON PROCEDURE fence.blocker TO ', @fence_writers), 'DO 0') INTO @fence_grant;

PREPARE fence_grant FROM @fence_grant;

EXECUTE fence_grant;

SELECT IFNULL(CONCAT('GRANT EXECUTE ON PROCEDURE fence.count_eviction TO ', @fence_writers), 'DO 0') INTO @fence_grant;

PREPARE fence_grant FROM @fence_grant;

EXECUTE fence_grant;

SELECT IFNULL(CONCAT('GRANT EXECUTE ON PROCEDURE fence.evict TO ', @fence_writers), 'DO 0') INTO @fence_grant;

PREPARE fence_grant FROM @fence_grant;

EXECUTE fence_grant;

SELECT IFNULL(CONCAT('GRANT EXECUTE ON PROCEDURE fence.take_over TO ', @fence_writers), 'DO 0') INTO @fence_grant;

PREPARE fence_grant FROM @fence_grant;

EXECUTE fence_grant;
