-- Exemptions and maintenance. Version 1 of the guard has none of these objects.

-- The exemptions of each table, as JSON. Verify reads them to know which triggers to expect.
-- maintained_by names the procedure that its maintainers may call. column_order lists the
-- table's columns at installation: lower case, in hex, with * before those in --columns.
CREATE TABLE IF NOT EXISTS fence.exemptions (
  table_schema  VARCHAR(64) NOT NULL,
  table_name    VARCHAR(64) NOT NULL,
  exemptions    TEXT        NOT NULL,
  maintained_by VARCHAR(64) NOT NULL,
  column_order  MEDIUMBLOB  NOT NULL,
  PRIMARY KEY (table_schema, table_name)
) ENGINE=InnoDB PARTITION BY KEY (table_name) PARTITIONS 1;

-- One row for each call of fence.maintenance and each table that it covered. The row is also
-- what authorizes the writes: anyone can set a session variable, but only a maintainer can
-- add a row for its own connection.
CREATE TABLE IF NOT EXISTS fence.maintenance_log (
  id           VARBINARY(36)   NOT NULL,
  table_schema VARBINARY(256)  NOT NULL,
  table_name   VARBINARY(256)  NOT NULL,
  session      BIGINT UNSIGNED NOT NULL,
  role         VARCHAR(400)    NOT NULL,
  at           TIMESTAMP(6)    NOT NULL DEFAULT CURRENT_TIMESTAMP(6),
  reason       VARCHAR(1000)   NOT NULL,
  PRIMARY KEY (id, table_schema, table_name)
) ENGINE=InnoDB PARTITION BY KEY (id) PARTITIONS 1;

-- Whether a row may be inserted under --allow-insert: with a valid claim, or if its resource
-- has no mark. Otherwise it leaves the mark in @fence_marked_token, for the error of fence.check_row.
--
-- The first claim must wait for such an insert, or the row could appear after the holder has
-- read. READ COMMITTED has no gap locks, so reading the missing mark would lock nothing.
-- Instead a placeholder (xa = -1) is inserted and deleted again. That locks this one key
-- until the transaction ends, at every isolation level and after XA PREPARE.
CREATE DEFINER='fence_owner'@'localhost' PROCEDURE fence.may_insert(
  p_resource VARCHAR(520) CHARACTER SET utf8mb4, OUT p_allowed BOOLEAN) MODIFIES SQL DATA SQL SECURITY DEFINER
BEGIN
  DECLARE v_resource VARBINARY(2080) DEFAULT p_resource;
  BEGIN
    DECLARE EXIT HANDLER FOR SQLSTATE 'TF001', SQLSTATE 'TF002' SET p_allowed = FALSE;
    CALL fence.check_row(p_resource);
    SET p_allowed = TRUE;
  END;
  IF NOT p_allowed AND LENGTH(v_resource) BETWEEN 1 AND 512 THEN
    INSERT INTO fence.high_water PARTITION (p0) (resource, token, xa) VALUES (v_resource, 1, -1)
      ON DUPLICATE KEY UPDATE xa = xa;
    SELECT xa = -1, IF(xa = -1, NULL, resource), token INTO p_allowed, @fence_marked, @fence_marked_token
      FROM fence.high_water PARTITION (p0) WHERE resource = v_resource FOR UPDATE;
    IF p_allowed THEN
      DELETE FROM fence.high_water PARTITION (p0) WHERE resource = v_resource;
    END IF;
  END IF;
END;

-- Sets @fence_moved to a column in --columns that may have been replaced, or to NULL. Triggers
-- find columns by name, and a column has no other identity than its place. After "rename it, then
-- add another under its name", the name appears later than that place. v_place counts places as
-- they were at installation, so that changes to other columns do not matter.
--
-- information_schema is slow, so the result is kept for the statement, at most for 0.1 seconds.
CREATE DEFINER='fence_owner'@'localhost' PROCEDURE fence.find_moved(
  p_schema VARCHAR(64) CHARACTER SET utf8mb4, p_table VARCHAR(64) CHARACTER SET utf8mb4)
  READS SQL DATA SQL SECURITY DEFINER
BEGIN
  DECLARE v_statement VARBINARY(600) DEFAULT CONCAT(NOW(6), p_schema, '.', p_table);
  IF NOT (@fence_moved_for <=> v_statement AND SYSDATE(6) < @fence_moved_until) THEN
    BEGIN
      DECLARE v_order MEDIUMBLOB;
      DECLARE v_name, v_moved VARCHAR(64) CHARACTER SET utf8mb4;
      DECLARE v_place, v_listed, v_other INT DEFAULT 0;
      DECLARE v_columns CURSOR FOR
        SELECT COLUMN_NAME, FIND_IN_SET(CONCAT('*', HEX(LOWER(COLUMN_NAME))), v_order),
               FIND_IN_SET(HEX(LOWER(COLUMN_NAME)), v_order)
          FROM information_schema.COLUMNS WHERE TABLE_SCHEMA = p_schema AND TABLE_NAME = p_table
         ORDER BY ORDINAL_POSITION;
      DECLARE EXIT HANDLER FOR NOT FOUND
        SELECT v_moved, v_statement, SYSDATE(6) + INTERVAL 100000 MICROSECOND
          INTO @fence_moved, @fence_moved_for, @fence_moved_until;
      SELECT column_order INTO v_order FROM fence.exemptions PARTITION (p0)
       WHERE table_schema = p_schema AND table_name = p_table;
      OPEN v_columns;
      LOOP
        FETCH v_columns INTO v_name, v_listed, v_other;
        IF v_listed BETWEEN 1 AND v_place THEN
          SET v_moved = v_name;
        END IF;
        SET v_place = IF(v_listed + v_other > 0, v_listed + v_other, v_place + 1);
      END LOOP;
    END;
  END IF;
END;

-- Starts maintenance of the tables that share one list of maintainers. They reach it only through
-- their own procedure fence.maintain_*, so the server's privileges, roles included, decide who may.
-- Maintenance is never evicted, so the transaction withdraws the claims that it has announced.
CREATE DEFINER='fence_owner'@'localhost' PROCEDURE fence.begin_maintenance(
  p_procedure VARBINARY(64), p_reason TEXT CHARACTER SET utf8mb4) MODIFIES SQL DATA SQL SECURITY DEFINER
BEGIN
  DECLARE v_number, v_xa BIGINT;
  IF p_reason IS NULL OR LENGTH(TRIM(p_reason)) = 0 OR CHAR_LENGTH(p_reason) > 1000 THEN
    CALL fence.refuse(4, 'fence unacceptable reason: must be 1 to 1000 characters long');
  END IF;
  CALL fence.current_transaction(v_number, v_xa);
  IF v_number IS NULL AND @@autocommit THEN
    CALL fence.refuse(5, 'fence refused: call fence.maintenance after START TRANSACTION');
  END IF;
  INSERT INTO fence.maintenance_log PARTITION (p0) (id, table_schema, table_name, session, role, at, reason)
    SELECT @fence_maintenance, table_schema, table_name, CONNECTION_ID(), USER(), SYSDATE(6), p_reason
      FROM fence.exemptions PARTITION (p0) WHERE maintained_by = p_procedure;
  IF ROW_COUNT() > 0 THEN
    CALL fence.withdraw(@fence_announced);
    SELECT SYSDATE(6), '', FALSE INTO @fence_maintenance_at, @fence_announced, @fence_evictable;
  END IF;
END;

-- Steps through the procedures fence.maintain_*, which MySQL's information_schema hides from a
-- caller whose privilege comes from a role. After the last it records the transaction number:
-- with autocommit off, any earlier step can change that number.
CREATE DEFINER='fence_owner'@'localhost' PROCEDURE fence.next_maintainers(INOUT p_name VARCHAR(64))
  READS SQL DATA SQL SECURITY DEFINER
BEGIN
  DECLARE v_number, v_xa BIGINT;
  SELECT MIN(maintained_by) INTO p_name FROM fence.exemptions PARTITION (p0)
   WHERE maintained_by > p_name AND maintained_by REGEXP '^maintain_[0-9a-f]+$';
  IF p_name IS NULL THEN
    CALL fence.current_transaction(v_number, v_xa);
    SELECT v_number INTO @fence_maintenance_number;
  END IF;
END;

-- Starts maintenance of every table that the caller maintains, until the transaction ends.
-- It skips the procedures that the caller may not call (1370) or that are missing (1305).
CREATE DEFINER='fence_owner'@'localhost' PROCEDURE fence.maintenance(p_reason TEXT CHARACTER SET utf8mb4)
  MODIFIES SQL DATA SQL SECURITY INVOKER
BEGIN
  DECLARE v_name VARCHAR(64) DEFAULT '';
  SELECT UUID(), p_reason, NULL, NULL
    INTO @fence_maintenance, @fence_reason, @fence_maintenance_at, @fence_maintenance_checked;
  CALL fence.next_maintainers(v_name);
  WHILE v_name IS NOT NULL DO
    BEGIN
      DECLARE EXIT HANDLER FOR 1370, 1305 BEGIN END;
      SELECT CONCAT('CALL fence.', v_name, '(@fence_reason)') INTO @fence_call;
      PREPARE fence_call FROM @fence_call;
      EXECUTE fence_call;
      DEALLOCATE PREPARE fence_call;
    END;
    CALL fence.next_maintainers(v_name);
  END WHILE;
  IF @fence_maintenance_at IS NULL THEN
    SIGNAL SQLSTATE 'TF005' SET MYSQL_ERRNO = 30405, MESSAGE_TEXT = 'fence refused: the account is not a maintainer';
  END IF;
END;

-- Recreating a procedure drops its grants. Restore those of the other tables' maintainers.
SELECT IFNULL(CONCAT('GRANT EXECUTE ON PROCEDURE fence.maintenance TO ',
         GROUP_CONCAT(DISTINCT CONCAT(QUOTE(User), IF(Host = '', '', CONCAT('@', QUOTE(Host)))))), 'DO 0')
  INTO @fence_grant FROM mysql.procs_priv WHERE Db = 'fence' AND LEFT(Routine_name, 9) = 'maintain_';

PREPARE fence_grant FROM @fence_grant;

EXECUTE fence_grant;

SELECT REPLACE(@fence_grant, 'fence.maintenance', 'fence.next_maintainers') INTO @fence_grant;

PREPARE fence_grant FROM @fence_grant;

EXECUTE fence_grant;

-- Whether this transaction has started maintenance of a table. As in fence.check_row, the
-- transaction number is read once per statement and every ten milliseconds, because it is slow.
CREATE DEFINER='fence_owner'@'localhost' PROCEDURE fence.in_maintenance(
  p_schema VARCHAR(64) CHARACTER SET utf8mb4, p_table VARCHAR(64) CHARACTER SET utf8mb4,
  OUT p_active BOOLEAN) READS SQL DATA SQL SECURITY DEFINER
BEGIN
  DECLARE v_number, v_xa BIGINT;
  DECLARE v_id VARBINARY(36) DEFAULT @fence_maintenance;
  SET p_active = TRUE;
  IF NOT (@fence_maintenance_checked <=> CONCAT(NOW(6)) AND SYSDATE(6) < @fence_maintenance_until) THEN
    CALL fence.current_transaction(v_number, v_xa);
    IF v_number = @fence_maintenance_number THEN
      SELECT IF(@fence_maintenance_at < NOW(6) AND NOW(6) < SYSDATE(6), CONCAT(NOW(6)), NULL),
             SYSDATE(6) + INTERVAL 10000 MICROSECOND
        INTO @fence_maintenance_checked, @fence_maintenance_until;
    ELSE
      SELECT NULL, FALSE INTO @fence_maintenance, p_active;
    END IF;
  END IF;
  IF p_active THEN
    SELECT COUNT(*) INTO p_active FROM fence.maintenance_log PARTITION (p0)
     WHERE id = v_id AND table_schema = CAST(p_schema AS BINARY) AND table_name = CAST(p_table AS BINARY)
       AND session = CONNECTION_ID() AND role = USER();
  END IF;
END;

-- Registers a table, unless it cannot be guarded; see unfit.sql. The expression of a table
-- that is already registered is updated later, after its triggers.
CREATE DEFINER='fence_owner'@'localhost' PROCEDURE fence.protect(
  p_schema VARCHAR(64) CHARACTER SET utf8mb4, p_table VARCHAR(64) CHARACTER SET utf8mb4,
  p_resource TEXT CHARACTER SET utf8mb4, p_columns TEXT CHARACTER SET utf8mb4) MODIFIES SQL DATA SQL SECURITY INVOKER
BEGIN
  DECLARE v_why TEXT CHARACTER SET utf8mb4 DEFAULT (
{unfit});
  IF v_why IS NOT NULL THEN
    CALL fence.refuse(5, CONCAT('fence refused: ', p_table, ' cannot be guarded: ', v_why));
  END IF;
  INSERT INTO fence.protected (table_schema, table_name, resource) VALUES (p_schema, p_table, p_resource)
    ON DUPLICATE KEY UPDATE table_name = VALUES(table_name);
END;
