-- The procedures that the triggers of guarded tables call.

-- What the triggers ask for a column of the name that is empty or 0 in a new row: a number
-- that AUTO_INCREMENT gives is known after the change only. The table's column with such
-- numbers is looked up once in a session.
CREATE DEFINER='fence_owner'@'localhost' PROCEDURE fence.check_number(p_schema VARCHAR(64) CHARACTER SET utf8mb4, p_table VARCHAR(64) CHARACTER SET utf8mb4, p_column VARCHAR(64) CHARACTER SET utf8mb4) READS SQL DATA SQL SECURITY DEFINER
BEGIN
  IF NOT @fence_table <=> CONCAT(p_schema, '.', p_table) THEN
    SELECT CONCAT(p_schema, '.', p_table), MAX(COLUMN_NAME) INTO @fence_table, @fence_numbered
      FROM information_schema.COLUMNS WHERE TABLE_SCHEMA = p_schema AND TABLE_NAME = p_table AND EXTRA LIKE '%auto_increment%';
  END IF;
  IF LOWER(@fence_numbered) = LOWER(p_column) THEN
    CALL fence.refuse(2, 'fence unclaimed: the row must be given its number, by which the resource is named');
  END IF;
END;

-- What the triggers ask for a column of the name that is NULL: where it must not be, IGNORE
-- and a lax sql_mode store another value, which is known after the change only. The columns
-- that may be NULL are kept, so that many rows without a value cost one look.
CREATE DEFINER='fence_owner'@'localhost' PROCEDURE fence.check_null(p_schema VARCHAR(64) CHARACTER SET utf8mb4, p_table VARCHAR(64) CHARACTER SET utf8mb4, p_column VARCHAR(64) CHARACTER SET utf8mb4) READS SQL DATA SQL SECURITY DEFINER
BEGIN
  DECLARE v_column VARCHAR(2000) DEFAULT CONCAT(',', HEX(CONCAT(p_schema, '.', p_table, '.', p_column)), ',');
  IF NOT IFNULL(LOCATE(v_column, @fence_nullable), 0) THEN
    IF EXISTS (SELECT * FROM information_schema.COLUMNS WHERE TABLE_SCHEMA = p_schema AND TABLE_NAME = p_table AND COLUMN_NAME = p_column AND IS_NULLABLE = 'NO') THEN
      CALL fence.refuse(2, 'fence unclaimed: a column by which the resource is named must not be NULL');
    END IF;
    SELECT CONCAT(IF(LENGTH(@fence_nullable) < 10000, @fence_nullable, ''), v_column) INTO @fence_nullable;
  END IF;
END;

-- What the triggers ask for each name that a row had or has: a claim of this
-- transaction that equals the mark. It never raises a mark, so there is nothing to
-- gain by forging a claim, and no lock to upgrade. It reads the newest mark, in a
-- transaction with an older snapshot as well, and keeps it locked.
--
-- To read the transaction's number takes long: it is read once for each statement,
-- which is known by its time. A session can stop its clock: so it is read for each row
-- if that time is not between the call of fence.enter and now, and else again after ten
-- milliseconds. Who writes the variables by hand, or does so at the right moment, can use
-- a claim that was left: as much as one that makes up the mark's token.
--
-- The two statements on high_water have two names for it: the locks of both would be
-- exclusive otherwise.
--
-- What a replica applies was checked where it was written. Its thread has a name that
-- no client has, for a client has a host: MariaDB's one without, MySQL's none.
CREATE DEFINER='fence_owner'@'localhost' PROCEDURE fence.check_row(p_resource VARCHAR(520) CHARACTER SET utf8mb4) MODIFIES SQL DATA SQL SECURITY DEFINER
BEGIN
  DECLARE v_claim VARBINARY(1100) DEFAULT CONCAT(';', HEX(p_resource), '=');
  DECLARE v_at INT DEFAULT IFNULL(LOCATE(v_claim, @fence_claims), 0);
  DECLARE v_number BIGINT;
  DECLARE v_xa BIGINT;
  DECLARE v_token BIGINT;
  DECLARE v_mark BIGINT;
  DECLARE v_why VARCHAR(100) DEFAULT '';
  IF p_resource IS NULL THEN
    CALL fence.refuse(2, 'fence unclaimed: the row has no resource name');
  END IF;
  IF v_at > 0 AND NOT (@fence_checked <=> CONCAT(NOW(6)) AND SYSDATE(6) < @fence_checked_until) THEN
    CALL fence.current_transaction(v_number, v_xa);
    IF v_number = SUBSTRING_INDEX(@fence_claims, ';', 1) THEN
      SELECT IF(@fence_entered < NOW(6) AND NOW(6) < SYSDATE(6), CONCAT(NOW(6)), NULL), SYSDATE(6) + INTERVAL 10000 MICROSECOND, v_xa > 0
        INTO @fence_checked, @fence_checked_until, @fence_xa;
    ELSE
      SET v_at = 0;
    END IF;
  END IF;
  IF v_at = 0 THEN
    IF USER() NOT IN ('<replication_slave>@', '') THEN
      IF @fence_marked = CAST(p_resource AS BINARY) THEN
        SELECT CONCAT(': the name has a mark, high_water=', @fence_marked_token), NULL INTO v_why, @fence_marked;
      END IF;
      CALL fence.refuse(2, CONCAT('fence unclaimed', v_why, ' resource=', p_resource));
    END IF;
  ELSE
    IF @fence_xa THEN
      UPDATE fence.high_water PARTITION (p0) AS changed SET xa = xa + 1 WHERE resource = CAST(p_resource AS BINARY);
    END IF;
    SELECT token INTO v_mark FROM fence.high_water PARTITION (p0) WHERE resource = CAST(p_resource AS BINARY) LOCK IN SHARE MODE;
    SET v_token = SUBSTRING_INDEX(SUBSTRING(@fence_claims, v_at + LENGTH(v_claim), 16), ';', 1);
    IF v_token < v_mark THEN
      CALL fence.refuse(1, CONCAT('fence stale token=', v_token, ' high_water=', v_mark, ' resource=', p_resource));
    ELSEIF NOT v_token <=> v_mark THEN
      CALL fence.refuse(2, CONCAT('fence unclaimed token=', v_token, ' high_water=', IFNULL(v_mark, 0), ' resource=', p_resource));
    END IF;
  END IF;
END;

-- What the triggers ask in report mode: it counts where check_row refuses, each
-- statement once for a table and a reason.
CREATE DEFINER='fence_owner'@'localhost' PROCEDURE fence.report_row(p_resource VARCHAR(520) CHARACTER SET utf8mb4, p_schema VARCHAR(64) CHARACTER SET utf8mb4, p_table VARCHAR(64) CHARACTER SET utf8mb4) MODIFIES SQL DATA SQL SECURITY DEFINER
BEGIN
  DECLARE v_code CHAR(5);
  DECLARE v_this TEXT CHARACTER SET utf8mb4;
  BEGIN
    DECLARE EXIT HANDLER FOR SQLSTATE 'TF001' SET v_code = 'TF001';
    DECLARE EXIT HANDLER FOR SQLSTATE 'TF002' SET v_code = 'TF002';
    CALL fence.check_row(p_resource);
  END;
  IF v_code IS NOT NULL THEN
    SET v_this = CONCAT_WS(' ', NOW(6), v_code, p_schema, p_table);
    IF NOT v_this <=> @fence_reported THEN
      INSERT INTO fence.report (table_schema, table_name, account, code, slot) VALUES (p_schema, p_table, USER(), v_code, CONNECTION_ID() MOD 10000)
        ON DUPLICATE KEY UPDATE statements = statements + 1, last_at = CURRENT_TIMESTAMP(6);
      SELECT v_this INTO @fence_reported;
    END IF;
  END IF;
END;
