-- Naming the roles that lose a privilege. The privileges are compared before and after a change, so that no REVOKE can
-- be overlooked. An installation starts to watch earlier, in tables.sql.

CREATE OR REPLACE FUNCTION fence._privileges() RETURNS jsonb LANGUAGE sql AS $$ /* privileges.sql */ $$;

CREATE OR REPLACE FUNCTION fence._watch_privileges() RETURNS text LANGUAGE sql AS $$
  SELECT set_config('fence.privileges',
    coalesce(nullif(current_setting('fence.privileges', true), ''), fence._privileges()::text), true)
$$;

-- Raises a warning for each loss. The setting fence.revoked lists them too, for a caller that receives no warnings.
CREATE OR REPLACE FUNCTION fence._warn_of_revoked() RETURNS void LANGUAGE plpgsql AS $$
DECLARE
  v_all  jsonb := '[]';
  v_loss record;
BEGIN
  FOR v_loss IN
    WITH remaining AS (SELECT * FROM jsonb_to_recordset(fence._privileges()) a (role oid, privilege text, object text)),
    lost AS (
      SELECT coalesce(r.rolname::text, 'public') AS subject, b.privilege || ' on ' || b.object AS what, CASE
        WHEN b.privilege = 'maintenance' THEN
          format('is no longer a maintainer of %s, so it cannot run maintenance on that table', b.object)
        WHEN b.object = 'fence.enter' THEN 'is no longer a writer, so it cannot present tokens; '
          'if it still writes, reinstall and list it and the other writers with --writer'
        WHEN b.object = 'fence.settings' AND b.privilege = 'SELECT' THEN
          'can no longer read the guard''s tables, so it cannot dump the whole database; '
          'if it must, grant it USAGE on the schema fence and SELECT on that schema''s tables' END AS effect
        FROM jsonb_to_recordset(current_setting('fence.privileges')::jsonb) b (role oid, privilege text, object text)
        LEFT JOIN pg_roles r ON r.oid = b.role
       WHERE (b.role = 0 OR NOT r.rolsuper AND r.rolname <> 'fence_owner')
         AND (b.privilege = 'maintenance' OR b.object IN (SELECT object FROM remaining))   -- an upgrade drops functions
         AND NOT EXISTS (SELECT FROM remaining a
                          WHERE a.role IN (b.role, 0) AND a.privilege = b.privilege AND a.object = b.object))
    SELECT subject, effect AS text FROM lost WHERE effect IS NOT NULL
    UNION ALL
    SELECT subject, format('has lost %s%s, so its statements that need such a privilege fail',
        array_to_string((array_agg(what ORDER BY what))[1:3], ', '),
        ' and ' || nullif(greatest(count(*) - 3, 0), 0) || ' more')
      FROM lost GROUP BY subject HAVING count(effect) = 0
    ORDER BY 1, 2
  LOOP
    RAISE WARNING 'fence: role % %', quote_ident(v_loss.subject), v_loss.text;
    v_all := v_all || to_jsonb(v_loss);
  END LOOP;
  PERFORM set_config('fence.privileges', '', true), set_config('fence.revoked', v_all::text, true);
END $$;
