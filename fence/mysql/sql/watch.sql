-- Fails a token's first claim while an enforcing table exists without its triggers, as it does after an online
-- schema change has swapped a copy in. These objects are no part of the guard's version: earlier releases ignore them.

-- The enforcing tables. Every resource name of a table begins with its prefix, which can be empty.
CREATE TABLE IF NOT EXISTS fence.watched (
  table_schema VARCHAR(64)     NOT NULL,
  table_name   VARCHAR(64)     NOT NULL,
  prefix       VARBINARY(2048) NOT NULL,
  PRIMARY KEY (table_schema, table_name)
) ENGINE=InnoDB;

-- Refuses a resource that can name a row of such a table. Applications with other prefixes keep working.
--
-- On MySQL, reading information_schema fixes the transaction's snapshot, which a claim must not do. So there the helpers
-- call it, just before they commit. Its variables have that schema's character set, so that indexes can be used.
-- There fence.watched must be read in that snapshot too, or a table that was guarded since would seem to lack triggers.
-- MariaDB's information_schema is always current, and its claim must take no snapshot, so it uses a locking read.
--
-- A locking read of all of fence.watched would make every installation on the server wait for this
-- transaction. So the tables are taken from the grants of fence_owner, which stay with a table's name.
--
-- MariaDB omits a table that DDL has locked (1684), which then proves nothing.
CREATE DEFINER='fence_owner'@'localhost' PROCEDURE fence.check_triggers(p_resource VARBINARY(512))
  READS SQL DATA SQL SECURITY DEFINER
BEGIN
  DECLARE v_schema, v_table VARCHAR(64) CHARACTER SET utf8mb3 COLLATE utf8mb3_bin;
  DECLARE v_count INT;
  DECLARE v_tables CURSOR FOR SELECT TABLE_SCHEMA, TABLE_NAME FROM information_schema.TABLE_PRIVILEGES
    WHERE GRANTEE = CONCAT(QUOTE('fence_owner'), '@', QUOTE('localhost')) AND PRIVILEGE_TYPE = 'TRIGGER';
  DECLARE EXIT HANDLER FOR NOT FOUND BEGIN END;
  OPEN v_tables;
  LOOP
    FETCH v_tables INTO v_schema, v_table;
    BEGIN
      DECLARE EXIT HANDLER FOR 1684 BEGIN END;
      SELECT COUNT(*) INTO v_count FROM information_schema.TRIGGERS
       WHERE EVENT_OBJECT_SCHEMA = v_schema AND EVENT_OBJECT_TABLE = v_table
         AND LEFT(TRIGGER_NAME, 5) = 'fence' AND TRIGGER_NAME NOT REGEXP '^fence_trace_[0-9]+$';
      IF v_count = 0 THEN
        SELECT COUNT(*) INTO v_count FROM information_schema.TABLES
         WHERE TABLE_SCHEMA = v_schema AND TABLE_NAME = v_table AND TABLE_TYPE <> 'VIEW';
        IF v_count > 0 THEN
          SELECT COUNT(*) INTO v_count FROM fence.watched
           WHERE table_schema = v_schema AND table_name = v_table AND LEFT(p_resource, LENGTH(prefix)) = prefix
            /*M! LOCK IN SHARE MODE */;
        END IF;
        IF v_count > 0 THEN
          CALL fence.refuse(5,
            CONCAT('fence refused: triggers are lost; run highwater fence install again with --table ', v_schema, '.', v_table));
        END IF;
      END IF;
    END;
  END LOOP;
END;

-- These two have the names of procedures, because earlier releases report any other name as an unexpected trigger.
-- @fence_evictable is set by fence.enter, so they skip a raise. xa is -1 in a placeholder. See fence.check_row for USER().
CREATE DEFINER='fence_owner'@'localhost' TRIGGER fence.admit AFTER INSERT ON fence.high_water FOR EACH ROW
BEGIN
  /*M! IF NEW.xa <> -1 AND @fence_evictable IS NOT NULL AND USER() NOT IN ('<replication_slave>@', '') THEN
    CALL fence.check_triggers(NEW.resource);
  END IF; */
END;

CREATE DEFINER='fence_owner'@'localhost' TRIGGER fence.enter AFTER UPDATE ON fence.high_water FOR EACH ROW
BEGIN
  /*M! IF NEW.token > OLD.token AND @fence_evictable IS NOT NULL AND USER() NOT IN ('<replication_slave>@', '') THEN
    CALL fence.check_triggers(NEW.resource);
  END IF; */
END;
