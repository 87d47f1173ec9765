-- Why a table cannot be guarded, or NULL. The column list holds the quoted names of the guarded
-- columns, and is empty if all are guarded.
SELECT CASE
    WHEN NOT EXISTS (SELECT 1 FROM information_schema.TABLES
                      WHERE TABLE_SCHEMA = p_schema AND CAST(TABLE_NAME AS BINARY) = p_table)
      THEN 'there is no such table'
    WHEN LOWER(p_schema) IN ('fence', 'mysql', 'sys', 'information_schema', 'performance_schema')
      THEN 'it belongs to the system or to the guard'
    WHEN EXISTS (SELECT 1 FROM information_schema.TABLES
                  WHERE TABLE_SCHEMA = p_schema AND TABLE_NAME = p_table AND TABLE_TYPE <> 'BASE TABLE')
      THEN 'it is not an ordinary table (views and system versioning are unsupported)'
    WHEN NOT EXISTS (SELECT 1 FROM information_schema.TABLES
                      WHERE TABLE_SCHEMA = p_schema AND TABLE_NAME = p_table AND ENGINE = 'InnoDB')
      THEN 'its engine must be InnoDB'
    {server}
    ELSE COALESCE(
      (SELECT CONCAT('its column ', MIN(COLUMN_NAME), ' is generated, which the columns option does not support')
         FROM information_schema.COLUMNS
        WHERE TABLE_SCHEMA = p_schema AND TABLE_NAME = p_table AND LENGTH(GENERATION_EXPRESSION) > 0
          AND LOCATE(HEX(LOWER(CONCAT('`', REPLACE(COLUMN_NAME, '`', '``'), '`'))), HEX(LOWER(p_columns)))),
      (SELECT CONCAT('its foreign key ', MIN(CONSTRAINT_NAME), ' changes guarded data without firing triggers')
         FROM information_schema.REFERENTIAL_CONSTRAINTS WHERE CONSTRAINT_SCHEMA = p_schema AND TABLE_NAME = p_table
          AND (UPDATE_RULE NOT IN ({harmless_on_update}) OR DELETE_RULE NOT IN ({harmless_on_delete}))
          AND (p_columns = '' OR {deletes_guarded_rows} OR HEX(CONSTRAINT_NAME) IN (
            SELECT HEX(CONSTRAINT_NAME) FROM information_schema.KEY_COLUMN_USAGE
             WHERE TABLE_SCHEMA = p_schema AND TABLE_NAME = p_table AND REFERENCED_TABLE_NAME IS NOT NULL
               AND LOCATE(HEX(LOWER(CONCAT('`', REPLACE(COLUMN_NAME, '`', '``'), '`'))), HEX(LOWER(p_columns)))))))
  END
