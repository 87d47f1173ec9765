-- The guard's database, account and tables.
--
-- In all of these files a blank line separates statements, and comment lines are removed
-- before they run. Existing tables are kept; triggers and procedures are replaced if they
-- differ. Verify compares their text, messages included, so changing it requires a new version.

CREATE DATABASE IF NOT EXISTS fence CHARACTER SET utf8mb4 COLLATE utf8mb4_bin;

-- Nobody can connect as the account that all of this runs as.
-- MySQL requires another privilege for CREATE USER IF NOT EXISTS once the account is a definer.
SELECT IF(COUNT(*), 'DO 0', 'CREATE USER fence_owner@localhost ACCOUNT LOCK') INTO @fence_account
  FROM mysql.user WHERE User = 'fence_owner' AND Host = 'localhost';

PREPARE fence_account FROM @fence_account;

EXECUTE fence_account;

ALTER USER 'fence_owner'@'localhost' ACCOUNT LOCK;

GRANT SELECT, INSERT, UPDATE, DELETE, EXECUTE, TRIGGER ON fence.* TO 'fence_owner'@'localhost';

GRANT SELECT ON /*M! fence.* */ /*!80000 performance_schema.events_transactions_current */ TO 'fence_owner'@'localhost';

-- What decides is read with PARTITION (p0), which no temporary table can have: one
-- of these names, made by a writer, would stand before the guard's own.
--
-- least is the mark of every name that has none of its own.
CREATE TABLE IF NOT EXISTS fence.settings (
  one          TINYINT NOT NULL PRIMARY KEY CHECK (one = 1),
  version      INT     NOT NULL,
  lock_timeout INT     NOT NULL,
  least        BIGINT  NOT NULL DEFAULT 0 CHECK (least BETWEEN 0 AND 999999999999999)
) ENGINE=InnoDB PARTITION BY KEY (one) PARTITIONS 1;

-- Has a row from when an installation finds traces of a guard without its marks, until all marks are raised.
CREATE TABLE IF NOT EXISTS fence.lost (
  one TINYINT      NOT NULL PRIMARY KEY,
  at  TIMESTAMP(6) NOT NULL DEFAULT CURRENT_TIMESTAMP(6)
) ENGINE=InnoDB;

SELECT IF(EXISTS (SELECT 1 FROM fence.settings)
      AND EXISTS (SELECT 1 FROM information_schema.TABLES WHERE TABLE_SCHEMA = 'fence' AND TABLE_NAME = 'high_water'),
    FALSE, EXISTS ({leftovers}) OR EXISTS ({had_cooperative})) INTO @fence_lost;

INSERT IGNORE INTO fence.lost (one) SELECT 1 FROM DUAL WHERE @fence_lost;

-- The marks. Only a prune removes one, after raising least above it.
-- Names are bytes: the collations of text fold case, or the spaces at the end. xa
-- is only there to be changed, as is said at fence.admit.
CREATE TABLE IF NOT EXISTS fence.high_water (
  resource  VARBINARY(512) NOT NULL PRIMARY KEY CHECK (LENGTH(resource) > 0),
  token     BIGINT         NOT NULL CHECK (token BETWEEN 1 AND 999999999999999),
  holder    VARBINARY(256),
  raised_at TIMESTAMP(6)   NOT NULL DEFAULT CURRENT_TIMESTAMP(6),
  raised_by VARCHAR(400)   NOT NULL DEFAULT '',
  xa        BIGINT         NOT NULL DEFAULT 0
) ENGINE=InnoDB PARTITION BY KEY (resource) PARTITIONS 1;

-- What is guarded, with the expression as it was given.
CREATE TABLE IF NOT EXISTS fence.protected (
  table_schema VARCHAR(64) NOT NULL,
  table_name   VARCHAR(64) NOT NULL,
  resource     TEXT        NOT NULL,
  PRIMARY KEY (table_schema, table_name)
) ENGINE=InnoDB;

-- What report mode has let pass, in statements. Each connection counts in a row of its
-- own, so that none waits for another; slot is its number, modulo 10000.
CREATE TABLE IF NOT EXISTS fence.report (
  table_schema VARCHAR(64)  NOT NULL,
  table_name   VARCHAR(64)  NOT NULL,
  account      VARCHAR(400) NOT NULL,
  code         CHAR(5)      NOT NULL,
  slot         INT          NOT NULL,
  statements   BIGINT       NOT NULL DEFAULT 1,
  first_at     TIMESTAMP(6) NOT NULL DEFAULT CURRENT_TIMESTAMP(6),
  last_at      TIMESTAMP(6) NOT NULL DEFAULT CURRENT_TIMESTAMP(6),
  PRIMARY KEY (table_schema, table_name, account, code, slot)
) ENGINE=InnoDB;

-- The tables that were installed with --no-evict. Marks are shared, so one row turns eviction off for all.
CREATE TABLE IF NOT EXISTS fence.no_evict (
  table_schema VARCHAR(64) NOT NULL,
  table_name   VARCHAR(64) NOT NULL,
  PRIMARY KEY (table_schema, table_name)
) ENGINE=InnoDB PARTITION BY KEY (table_name) PARTITIONS 1;

-- An upgrade from a version without eviction leaves it off, because the writers may not survive one. The row without
-- a name records that, until an installation with --evict.
INSERT IGNORE INTO fence.no_evict SELECT '', '' FROM fence.settings WHERE version < 3;

-- One row for each run of highwater fence reset.
CREATE TABLE IF NOT EXISTS fence.resets (
  id        BIGINT       NOT NULL AUTO_INCREMENT PRIMARY KEY,
  at        TIMESTAMP(6) NOT NULL DEFAULT CURRENT_TIMESTAMP(6),
  role      VARCHAR(400) NOT NULL,
  authority TEXT         NOT NULL,
  token     BIGINT       NOT NULL,
  marks     BIGINT       NOT NULL,
  highest   BIGINT       NOT NULL
) ENGINE=InnoDB;

-- Even an administrator does not lower a mark by mistake. A reset sets @fence_reset to the new mark. That gives
-- a writer nothing: it cannot update these tables, and no procedure lowers a mark.
CREATE DEFINER='fence_owner'@'localhost' TRIGGER fence.settings_update BEFORE UPDATE ON fence.settings FOR EACH ROW
BEGIN
  IF NEW.version < OLD.version THEN
    SIGNAL SQLSTATE 'TF006' SET MYSQL_ERRNO = 30406, MESSAGE_TEXT = 'fence tampering: the installed guard is a later version';
  ELSEIF NEW.least < OLD.least AND NOT NEW.least <=> @fence_reset THEN
    SIGNAL SQLSTATE 'TF006' SET MYSQL_ERRNO = 30406,
      MESSAGE_TEXT = 'fence tampering: the least mark is never lowered, except by highwater fence reset';
  END IF;
END;

CREATE DEFINER='fence_owner'@'localhost' TRIGGER fence.settings_delete BEFORE DELETE ON fence.settings FOR EACH ROW
BEGIN
  SIGNAL SQLSTATE 'TF006' SET MYSQL_ERRNO = 30406, MESSAGE_TEXT = 'fence tampering: the settings are never deleted';
END;

CREATE DEFINER='fence_owner'@'localhost' TRIGGER fence.high_water_update BEFORE UPDATE ON fence.high_water FOR EACH ROW
BEGIN
  IF NEW.token < OLD.token AND NOT NEW.token <=> @fence_reset OR NEW.resource <> OLD.resource THEN
    SIGNAL SQLSTATE 'TF006' SET MYSQL_ERRNO = 30406,
      MESSAGE_TEXT = 'fence tampering: a mark is never lowered or renamed; to repair one, use highwater fence reset';
  ELSEIF NEW.token = OLD.token AND OLD.holder IS NOT NULL AND NOT NEW.holder <=> OLD.holder THEN
    SIGNAL SQLSTATE 'TF006' SET MYSQL_ERRNO = 30406, MESSAGE_TEXT = 'fence tampering: the holder of a token stays';
  END IF;
END;

-- The exceptions are the conformance check's marks, and the placeholders of fence.may_insert and of a prune.
CREATE DEFINER='fence_owner'@'localhost' TRIGGER fence.high_water_delete BEFORE DELETE ON fence.high_water FOR EACH ROW
BEGIN
  IF OLD.resource <> 'fence-verify' AND LEFT(OLD.resource, 13) <> 'fence-verify/' AND OLD.xa <> -1 THEN
    SIGNAL SQLSTATE 'TF006' SET MYSQL_ERRNO = 30406, MESSAGE_TEXT = 'fence tampering: a mark is never deleted';
  END IF;
END;

-- Written only to be changed: that waits for all who have made a mark and are not done.
INSERT INTO fence.settings (one, version, lock_timeout)
  SELECT 1, {version}, {lock_timeout} FROM DUAL WHERE NOT EXISTS (SELECT 1 FROM fence.settings WHERE version = {version} AND lock_timeout = {lock_timeout})
  ON DUPLICATE KEY UPDATE version = {version}, lock_timeout = {lock_timeout};
