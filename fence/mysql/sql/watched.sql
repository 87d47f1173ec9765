-- The tables of the check for lost triggers, see watch.sql.

-- The enforcing tables, which keeps the mode of one that has no triggers. Nothing reads prefix, but v0.18.0 writes it.
CREATE TABLE IF NOT EXISTS fence.watched (
  table_schema VARCHAR(64)     NOT NULL,
  table_name   VARCHAR(64)     NOT NULL,
  prefix       VARBINARY(2048) NOT NULL,
  PRIMARY KEY (table_schema, table_name)
) ENGINE=InnoDB;

-- The tables that are checked, in either mode. Every resource name of a table begins with its prefix, which can be empty.
-- MariaDB finds a minimum in one lookup only if the column is as wide as the variables of fence.check_tables.
CREATE TABLE IF NOT EXISTS fence.prefixes (
  table_schema VARCHAR(64)    NOT NULL,
  table_name   VARCHAR(64)    NOT NULL,
  prefix       VARBINARY(513) NOT NULL,
  PRIMARY KEY (table_schema, table_name),
  KEY in_database (table_schema, prefix),
  KEY on_server (prefix, table_schema)
) ENGINE=InnoDB;
