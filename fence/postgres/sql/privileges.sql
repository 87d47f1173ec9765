-- Every privilege in the guard's schema, and each maintainer's table, as a JSON array.
SELECT coalesce(jsonb_agg(held), '[]') FROM (
  SELECT x.grantee AS role, x.privilege_type AS privilege, o.name AS object FROM (
    SELECT 'schema fence', coalesce(nspacl, acldefault('n', nspowner)) FROM pg_namespace WHERE nspname = 'fence'
    UNION ALL SELECT 'fence.' || relname, relacl FROM pg_class WHERE relnamespace = 'fence'::regnamespace
    UNION ALL SELECT 'fence.' || proname, coalesce(proacl, acldefault('f', proowner)) FROM pg_proc
               WHERE pronamespace = 'fence'::regnamespace) o (name, acl), aclexplode(o.acl) x
  UNION SELECT m.oid, 'maintenance', p.root::text
          FROM fence.protected p JOIN pg_roles m ON m.rolname = ANY (p.maintainers)) held
