-- Fails every claim while an enforcing table exists without its triggers, as it does after a
-- migration has rebuilt it. These objects are no part of the guard's version: earlier releases
-- ignore them, and their installations drop the trigger.

-- at is the row of sqlite_master in which a trigger of the table was last seen, so that a claim
-- need not search the schema. It is null if the table is gone, and 0 if only its triggers are.
CREATE TABLE fence_watched (
  name TEXT NOT NULL PRIMARY KEY COLLATE NOCASE,
  at   INTEGER
) WITHOUT ROWID;

-- A message cannot name the table. FAIL keeps the update, from which the helpers read the name.
-- An earlier release uninstalls a table without deleting its row here, hence fence_protected.
CREATE TRIGGER fence_watch_claim BEFORE INSERT ON fence_claim BEGIN
  UPDATE fence_watched SET at = (SELECT max(CASE WHEN s.type = 'table' THEN 0 WHEN s.type = 'trigger' AND instr(s.sql, 'fence_high_water') THEN s.rowid END)
      FROM fence_protected AS p CROSS JOIN sqlite_master AS s WHERE p.name = fence_watched.name AND p.name = s.tbl_name)
   WHERE NOT EXISTS (SELECT 1 FROM sqlite_master AS s WHERE s.rowid = at AND s.type = 'trigger' AND fence_watched.name = s.tbl_name AND instr(s.sql, 'fence_high_water'));
  SELECT RAISE(FAIL, 'TF005 fence refused: a guarded table has lost its triggers; run highwater fence install for it again, as highwater fence status shows') FROM fence_watched WHERE at = 0;
END;
