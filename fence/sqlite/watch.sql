-- Fails every claim while an enforcing table exists without its triggers, as it does after a
-- migration has rebuilt it. These objects are no part of the guard's version: earlier releases
-- ignore them, and their installations drop the triggers.

-- witness is the name of the table's last trigger, and at the row of sqlite_master in which that
-- was last seen, so that a claim need not search the schema. It is null if the table is gone.
CREATE TABLE fence_watched (
  name    TEXT NOT NULL PRIMARY KEY COLLATE NOCASE,
  witness TEXT NOT NULL,
  at      INTEGER
);

-- Most blocks compile this anew, which costs more than to run it: measure any further subquery.
-- A trigger's row follows its table's, so the search reaches the table only if it has none.
CREATE TRIGGER fence_watch_claim BEFORE INSERT ON fence_claim BEGIN
  UPDATE fence_watched SET at = (
      SELECT CASE type WHEN 'table' THEN RAISE(ABORT, 'TF005 fence refused: a guarded table has lost its triggers; run highwater fence install for it again, as highwater fence status shows') ELSE rowid END
        FROM sqlite_master WHERE fence_watched.name = tbl_name AND (type = 'table' OR instr(sql, 'fence_high_water')) ORDER BY rowid DESC)
   WHERE witness IS NOT (SELECT name FROM sqlite_master WHERE rowid = at AND fence_watched.name = tbl_name);
END;

-- For an earlier release that uninstalls a table. The helpers know the guard's triggers by the
-- word fence_claim, hence its name.
CREATE TRIGGER fence_claim_unwatch AFTER DELETE ON fence_protected BEGIN
  DELETE FROM fence_watched WHERE name = OLD.name;
END;
