-- An upgrade locks both the table and fence.settings, which a first claim shares. A writer that writes and then claims
-- takes them in that order, and one that claims first takes them in the other, so waiting for either while holding the
-- other can deadlock. This waits for the table, and takes the settings only if they are free.
--
-- Otherwise it releases the table. Install then upgrades in a transaction of its own. A printed script cannot, and
-- continues in the other order: ownership.sql locks the settings, and fence.protect the table. So a script first
-- polls for a second, because a committing writer can release the table before the settings. Waiting in the lock's queue
-- instead would let the deadlock detector abort a writer that claims first.
DO $$
DECLARE
  tab   regclass := nullif(current_setting('fence.table'), '')::oid;
  alone boolean := current_setting('fence.upgrades_alone', true) = 'on';
  have  int;
BEGIN
  IF NOT EXISTS (SELECT FROM pg_class c JOIN pg_namespace n ON n.oid = c.relnamespace
                  WHERE n.nspname = 'fence' AND c.relname = 'settings' AND pg_has_role(n.nspowner, 'USAGE')
                    AND current_setting('fence.there')::boolean)
      OR NOT EXISTS (SELECT FROM pg_class WHERE oid = tab AND relkind IN ('r', 'p') AND pg_has_role(relowner, 'USAGE'))
  THEN
    RETURN;   -- there is nothing to upgrade, or a later step says what is wrong
  END IF;
  EXECUTE 'SELECT version FROM fence.settings' INTO have;
  IF (have < 10) IS NOT TRUE THEN RETURN; END IF;
  BEGIN
    EXECUTE format('LOCK TABLE %s IN SHARE ROW EXCLUSIVE MODE', tab);
    FOR attempt IN 1..CASE WHEN alone THEN 1 ELSE 100 END LOOP
      BEGIN
        -- Versions before 5 get new columns.
        EXECUTE format('LOCK TABLE fence.settings IN %s EXCLUSIVE MODE NOWAIT', CASE WHEN have < 5 THEN 'ACCESS' END);
        RETURN;
      EXCEPTION WHEN lock_not_available THEN PERFORM pg_sleep(0.01);
      END;
    END LOOP;
    RAISE 'fence: first claims are in progress' USING ERRCODE = 'TF000';
  EXCEPTION WHEN SQLSTATE 'TF000' THEN
    IF alone THEN RAISE; END IF;
  END;
END $$;
