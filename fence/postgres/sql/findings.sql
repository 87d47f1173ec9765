-- The findings of Verify: effect, subject, text, kind. Read-only, and valid for every released version of the schema.
-- Below, the effects 'warning' and 'report-mode' stand for findings of those kinds, which the caller completes.
WITH guard AS (
  -- The role that the guard runs as.
  SELECT f.proowner AS owner, r.rolname, r.rolsuper, r.rolcanlogin
      FROM pg_proc f JOIN pg_roles r ON r.oid = f.proowner
      WHERE f.oid = to_regprocedure('fence.enter(text,bigint,text)')
), cooperative AS (
  SELECT to_regclass('fence.cooperative') IS NOT NULL AND NOT EXISTS (SELECT FROM fence.protected) AS alone
), events AS (
  -- An event trigger does not count if a less privileged role owns its function.
  SELECT e.name, t.evtenabled FROM (VALUES
    ('fence_start', 'fence._start_guard()'), ('fence_ddl', 'fence._ddl_guard()'),
        ('fence_drop', 'fence._ddl_guard()'), ('fence_rewrite', 'fence._rewrite_guard()')) e (name, fn)
  LEFT JOIN (pg_event_trigger t JOIN pg_proc f ON f.oid = t.evtfoid JOIN pg_roles r ON r.oid = f.proowner
      AND (r.rolsuper OR r.oid = t.evtowner))
    ON t.evtname = e.name AND t.evtfoid = to_regprocedure(e.fn)
), defended AS (
  SELECT NOT EXISTS (SELECT FROM events WHERE evtenabled IS DISTINCT FROM 'A')
      AND current_setting('event_triggers', true) IS DISTINCT FROM 'off' AS yes
), rels AS (
  SELECT p.rel, p.root, p.relname, p.mode, p.writers, c.relowner, c.relnamespace
      FROM fence.protected p JOIN pg_class c ON c.oid = p.rel
), ours AS (
  SELECT 'fence.' || rel AS rel, name, why FROM (VALUES
    ('fence_never_lower', 'a mark can be lowered', '{high_water,settings}'),
    ('fence_never_empty', 'a mark can be lowered', '{high_water,settings}'),
    ('fence_flush', 'a crash can lose a mark', '{high_water,settings}'),
    ('fence_only_ours', 'other roles can write the table',
      '{high_water,settings,protected,protecting,report,report_queue,maintenance_log,bulk_claims,resets}')
  ) v (name, why, rels), unnest(rels::text[]) rel
  WHERE (SELECT version FROM fence.settings)
    >= CASE WHEN rel = 'maintenance_log' THEN 3 WHEN rel IN ('bulk_claims', 'resets') THEN 4 ELSE 0 END
), people AS (
  SELECT oid, rolname, rolcanlogin, rolcreaterole FROM pg_roles WHERE NOT rolsuper
)
-- Control characters in names could forge report lines.
SELECT replace(effect, 'warning', 'note'), regexp_replace(subject, '[\x01-\x1f\x7f]', '?', 'g'),
    regexp_replace(text, '[\x01-\x1f\x7f]', '?', 'g'), CASE WHEN effect IN ('warning', 'report-mode') THEN effect ELSE '' END FROM (
  SELECT 1 AS n, 'broken' AS effect, relation AS subject, problem AS text FROM fence.verify()
  UNION ALL
  SELECT 1, 'broken', 'guard', 'no table is guarded'
   WHERE NOT EXISTS (SELECT FROM fence.protected WHERE rel = root) AND NOT (SELECT alone FROM cooperative)
  UNION ALL
  SELECT 1, 'broken', 'guard', 'the marks were lost, so stale tokens are accepted; '
      'keep writers stopped and run highwater fence raise TARGET --from-authority'
    FROM fence.settings s WHERE /* lost.sql */
  UNION ALL
  SELECT 1, 'report-mode', relname, '' FROM rels WHERE rel = root AND mode = 'report'
  UNION ALL
  SELECT DISTINCT 1, 'broken', t.tgrelid::regclass::text,
      'has a guard trigger but is not registered: reinstall its guard'
    FROM pg_trigger t JOIN pg_proc f ON f.oid = t.tgfoid
   WHERE t.tgname IN ('fence_row', 'fence_update') AND f.pronamespace = 'fence'::regnamespace
       AND f.proname LIKE 'guard\_%' AND NOT EXISTS (SELECT FROM fence.protected p WHERE p.rel = t.tgrelid)
  UNION ALL
  SELECT 1, 'broken', w.rel, format('the trigger %s is missing or not ENABLE ALWAYS: %s', w.name, w.why)
    FROM ours w WHERE NOT EXISTS (SELECT FROM pg_trigger t
        WHERE t.tgrelid = to_regclass(w.rel) AND t.tgname = w.name AND t.tgenabled = 'A')
  UNION ALL
  SELECT 1, 'broken', 'fence.high_water', 'is UNLOGGED: a crash deletes the marks' FROM pg_class
      WHERE oid = 'fence.high_water'::regclass AND relpersistence <> 'p'
  UNION ALL
  SELECT 2, 'weakens', c.oid::regclass::text, 'has a trigger, rule or policy that is not the guard''s: drop it'
    FROM pg_class c WHERE c.relnamespace = 'fence'::regnamespace AND c.relkind = 'r'
     AND (c.relrowsecurity OR EXISTS (SELECT FROM pg_rewrite WHERE ev_class = c.oid)
         OR EXISTS (SELECT FROM pg_trigger t
         WHERE t.tgrelid = c.oid AND NOT t.tgisinternal AND t.tgname NOT IN ('fence_known', 'fence_settle')
         AND ('fence.' || c.relname, t.tgname::text) NOT IN (SELECT rel, name FROM ours)))
  UNION ALL
  -- Version 2 signed its triggers with this checksum.
  SELECT 2, CASE WHEN source ~ 'fence.protect 86c8383b7ba62e3ff2398eca7122e5e6' THEN 'note' ELSE 'weakens' END,
      relname, 'its guard was made by another version: reinstall it with the same options to upgrade'
    FROM fence.protected WHERE rel = root AND source !~ 'made by fence.protect version 3'
  UNION ALL
  SELECT 2, 'note', 'guard',
      format('the event trigger %s is %s; only a superuser can install it', name,
      CASE WHEN evtenabled IS NULL THEN 'missing' ELSE 'not ENABLE ALWAYS' END)
    FROM events WHERE evtenabled IS DISTINCT FROM 'A' AND NOT (SELECT alone FROM cooperative)
  UNION ALL
  SELECT 2, 'note', 'guard', 'the setting event_triggers is off' WHERE current_setting('event_triggers', true) = 'off'
  UNION ALL
  SELECT DISTINCT 2, 'weakens', x.relname,
      format('%s %I can disable the guard, because there are no event triggers', x.what, r.rolname)
    FROM (SELECT relname, relowner AS role, 'its owner' AS what FROM rels
          UNION ALL SELECT relname, s.nspowner, 'the owner of its schema'
              FROM rels JOIN pg_namespace s ON s.oid = rels.relnamespace) x
    JOIN people r ON r.oid = x.role
   WHERE NOT (SELECT yes FROM defended)
       AND (r.rolcanlogin OR EXISTS (SELECT FROM pg_auth_members m WHERE m.roleid = r.oid)
       OR r.rolname = 'pg_database_owner')
  UNION ALL
  SELECT 2, 'weakens', rels.relname,
      format('%I has the TRIGGER permission and can replace the guard: revoke it', r.rolname)
    FROM rels, people r
   WHERE NOT (SELECT yes FROM defended) AND r.rolcanlogin AND NOT pg_has_role(r.oid, rels.relowner, 'USAGE')
       AND has_table_privilege(r.oid, rels.rel, 'TRIGGER')
  UNION ALL
  SELECT DISTINCT 2, 'weakens', r.rolname, 'owns the event trigger functions, so it can act as any role that runs DDL'
    FROM events JOIN pg_event_trigger t ON t.evtname = events.name JOIN pg_proc f ON f.oid = t.evtfoid
        JOIN people r ON r.oid = f.proowner
  UNION ALL
  SELECT 2, 'weakens', r.rolname, format('can act as %I, which owns the functions that every writer runs', g.rolname)
    FROM guard g JOIN people r ON pg_has_role(r.oid, g.owner, 'MEMBER') AND (r.oid <> g.owner OR g.rolcanlogin)
        AND r.rolcanlogin
   WHERE NOT g.rolsuper
  UNION ALL
  SELECT 2, 'weakens', r.rolname, format('has CREATEROLE, which before PostgreSQL 16 lets it join %I', g.rolname)
    FROM guard g JOIN people r ON r.rolcreaterole AND r.rolcanlogin AND r.oid <> g.owner
   WHERE NOT g.rolsuper AND current_setting('server_version_num')::int < 160000
  UNION ALL
  SELECT 2, 'note', g.rolname, 'is a superuser and runs the guard''s functions: reinstall to move them to fence_owner'
    FROM guard g WHERE g.rolsuper
  UNION ALL
  SELECT 2, 'weakens', r.rolname, format('may write %s', c.oid::regclass)
    FROM pg_class c, people r, guard g
   WHERE c.relnamespace = 'fence'::regnamespace AND c.relkind = 'r' AND r.rolcanlogin
       AND NOT pg_has_role(r.oid, g.owner, 'MEMBER')
     AND has_table_privilege(r.oid, c.oid, 'INSERT, UPDATE, DELETE, TRUNCATE, TRIGGER')
  UNION ALL
  SELECT 2, 'weakens', r.rolname, format('is a member of %s and can %s', f.rolname, x.may)
    FROM (VALUES ('pg_write_server_files', 'access the server''s files'),
        ('pg_execute_server_program', 'access the server''s files'),
      ('pg_create_subscription', 'apply unchecked rows')) x (name, may) JOIN pg_roles f ON f.rolname = x.name, people r
   WHERE r.rolcanlogin AND pg_has_role(r.oid, f.oid, 'MEMBER')
  UNION ALL
  SELECT 3, 'warning', 'guard', 'eviction is off, because the guard was upgraded from before v0.3.0; '
      'upgrade its writers, then run highwater fence install with --evict'
    FROM fence.settings s WHERE to_jsonb(s) @> '{"no_evict": true}'
  UNION ALL
  -- The trigger function contains the OID that the table had at installation.
  SELECT 3, 'warning', relname, 'was restored from a dump, with marks as old as the dump: '
      'reinstall its guard, and run highwater fence raise TARGET --from-authority'
    FROM fence.protected
   WHERE rel = root AND source ~ 'fence.protect version 3' AND strpos(source, format('%L::regclass', rel::oid)) = 0
  UNION ALL
  SELECT 3, 'warning', names[1], format('shares its resource names with %s%s; '
      'if their rows are unrelated, as for tenants, give each table its own prefix in --resource',
      array_to_string(names[2:10], ', '), ' and ' || nullif(greatest(cardinality(names) - 10, 0), 0) || ' more')
    FROM (SELECT array_agg(relname ORDER BY relname) AS names FROM fence.protected WHERE rel = root
           GROUP BY regexp_replace(resource, '(''[^'']*'')|::text|[\s"()]', '\1', 'g') HAVING count(*) > 1) shared
  UNION ALL
  SELECT 3, 'warning', relname, 'pg_restore --clean can duplicate its rows, because inserts need no token: '
      'add --single-transaction'
    FROM fence.protected p
   WHERE rel = root AND (to_jsonb(p) @> '{"allow_insert": true}' OR 'insert' <> ALL (/* operations.sql */))
  UNION ALL
  SELECT 3, 'note', x.relname, format('%s has a write grant but is not a writer, so it cannot present tokens', x.role)
    FROM (SELECT rels.relname, rels.writers, unnest(fence._granted(rels.rel)) AS role FROM rels WHERE rel = root) x
   WHERE x.role <> ALL (x.writers) AND 'public' <> ALL (x.writers)
     AND NOT EXISTS (SELECT FROM pg_roles r
         WHERE r.rolname = x.role AND has_function_privilege(r.oid, 'fence.enter(text,bigint,text)', 'EXECUTE'))
  UNION ALL
  -- From version 4, fence.enter runs as its caller, who needs more than the one grant.
  SELECT 3, 'warning', r.rolname, 'was granted fence.enter by hand, which is not enough to present tokens: '
      'reinstall and list it and the other writers with --writer'
    FROM people r WHERE has_function_privilege(r.oid, 'fence.enter(text,bigint,text)', 'EXECUTE')
        AND NOT has_function_privilege(r.oid, to_regprocedure('fence._claim(text,bigint,text,boolean)'), 'EXECUTE')
  UNION ALL
  SELECT 3, 'note', r.rolname, 'is a member of pg_write_all_data but not a writer, so it cannot present tokens'
    FROM people r WHERE r.rolcanlogin AND pg_has_role(r.oid, to_regrole('pg_write_all_data'), 'USAGE')
        AND NOT has_function_privilege(r.oid, 'fence.enter(text,bigint,text)', 'EXECUTE')
  UNION ALL
  SELECT 3, 'note', 'superusers', 'can disable any guard: ' || string_agg(quote_ident(rolname), ', ' ORDER BY rolname)
    FROM pg_roles r WHERE rolcanlogin
        AND EXISTS (SELECT FROM pg_roles s WHERE s.rolsuper AND pg_has_role(r.oid, s.oid, 'MEMBER'))
  UNION ALL
  SELECT 3, 'note', p.pubname,
      'publishes the guard''s list of tables: subscribers need the schema fence and each new partition first'
    FROM pg_publication_tables p WHERE p.schemaname = 'fence' AND p.tablename = 'protected'
  UNION ALL
  SELECT 3, 'note', s.subname, 'rows that this subscription applies are checked only on the publisher'
    FROM pg_subscription s WHERE s.subdbid = (SELECT oid FROM pg_database WHERE datname = current_database())
  UNION ALL
  SELECT 3, 'note', 'server', 'is a standby: its marks can be behind the primary''s' WHERE pg_is_in_recovery()
  UNION ALL
  SELECT 3, 'note', 'server', 'fsync is off: a machine crash can lose or corrupt marks and data'
      WHERE current_setting('fsync') = 'off'
  UNION ALL
  SELECT 3, 'note', 'database',
      format('the encoding is %s, which cannot represent every lease name', getdatabaseencoding())
      WHERE getdatabaseencoding() <> 'UTF8'
) f WHERE text IS NOT NULL ORDER BY n, effect, subject, text
