-- Installed with a server's first cooperative guard. Writers cannot read fence.protected, so this procedure tells them,
-- in @fence_cooperative, whether a database has one.
CREATE DEFINER='fence_owner'@'localhost' PROCEDURE fence.is_cooperative(p_schema VARCHAR(64) CHARACTER SET utf8mb4)
  READS SQL DATA SQL SECURITY DEFINER
BEGIN
  SELECT COUNT(*) INTO @fence_cooperative FROM fence.protected
   WHERE table_schema = p_schema COLLATE utf8mb4_bin AND table_name = '(cooperative)';
END;
