-- The scratch tables of the conformance check.
CREATE SCHEMA fence_verify;
CREATE TABLE fence_verify.probe (resource text COLLATE "C", n bigint, value text NOT NULL, PRIMARY KEY (resource, n));
CREATE TABLE fence_verify.exempt (LIKE fence_verify.probe INCLUDING ALL, note text);
CREATE VIEW fence_verify.view AS SELECT resource, value FROM fence_verify.probe p
  WHERE n = (SELECT max(n) FROM fence_verify.probe q WHERE q.resource = p.resource);
CREATE FUNCTION fence_verify.save(r text, v text) RETURNS void LANGUAGE sql AS $$
  UPDATE fence_verify.probe SET value = v
   WHERE resource = r AND n = (SELECT max(n) FROM fence_verify.probe WHERE resource = r)
$$;

-- Undo ALTER DEFAULT PRIVILEGES: code that another role added here would run as the checking role.
DO $$
DECLARE other text;
BEGIN
  FOR other IN
    SELECT DISTINCT CASE grantee WHEN 0 THEN 'PUBLIC' ELSE grantee::regrole::text END FROM (
      SELECT nspacl, nspowner FROM pg_namespace WHERE nspname = 'fence_verify'
      UNION ALL SELECT relacl, relowner FROM pg_class WHERE relnamespace = 'fence_verify'::regnamespace
    ) o (acl, owner), aclexplode(acl) WHERE grantee <> owner
  LOOP
    EXECUTE format('REVOKE ALL ON SCHEMA fence_verify FROM %s CASCADE', other);
    EXECUTE format('REVOKE ALL ON ALL TABLES IN SCHEMA fence_verify FROM %s CASCADE', other);
  END LOOP;
END $$;

-- Under a cooperative guard alone, the scratch table has no triggers, like the application's tables.
SELECT fence.protect('fence_verify.probe', 'resource')
 WHERE to_regclass('fence.cooperative') IS NULL OR EXISTS (SELECT FROM fence.protected);
