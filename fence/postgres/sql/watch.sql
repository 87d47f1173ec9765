-- Noticing a lost guard. Without event triggers, nothing keeps a migration from dropping or replacing a guarded table.

-- A resource belongs to the tables that have its longest prefix, and to those that have none. This refuses it if one of
-- them enforces, and lacks a trigger or is gone; alarm.sql has the exception.
--
-- Otherwise it adds the resource's scope to the session's setting fence.checked: the shortest beginning of its name that
-- decides which tables it belongs to. Each scope follows its period, so fence._claim skips this until that has ended.
-- The newline lets a scope be one name alone. Each step of the search is one lookup in the index fence.protected_prefix,
-- so tables with other prefixes cost nothing.
CREATE OR REPLACE FUNCTION fence._check_tables(p_resource text, p_token bigint, p_period text) RETURNS void
LANGUAGE plpgsql SET enable_seqscan = off SET jit = off SET plan_cache_mode = force_generic_plan AS $$
DECLARE
  v_name   text COLLATE "C" := p_resource || chr(10);
  v_scope  text COLLATE "C" := '';
  v_prefix text COLLATE "C" := '';
  v_next   text COLLATE "C";
  v_passed text[];
  r        record;
BEGIN
  LOOP
    SELECT /* prefix.sql */ INTO v_next FROM fence.protected
     WHERE rel = root AND /* prefix.sql */ >= v_scope AND /* prefix.sql */ > v_prefix ORDER BY 1 LIMIT 1;
    EXIT WHEN starts_with(v_next, v_scope) IS NOT TRUE;
    IF starts_with(v_name, v_next) THEN
      v_prefix := v_next;
      v_scope := v_next;
    ELSE
      v_scope := left(v_name, length(v_scope) + 1);
    END IF;
  END LOOP;
  -- Each new connection would pay for planning the long query below, so a short query first looks for missing triggers.
  PERFORM FROM fence.protected p, LATERAL (SELECT /* successor.sql */ OFFSET 0) t (oid)
   WHERE p.rel = p.root AND /* prefix.sql */ IN ('', v_prefix) AND p.mode = 'enforce' AND /* unguarded.sql */ LIMIT 1;
  IF FOUND THEN
    SELECT p.relname, t.oid IS NULL AS gone INTO r FROM fence.protected p, LATERAL (SELECT /* successor.sql */ OFFSET 0) t (oid)
     WHERE p.rel = p.root AND /* prefix.sql */ IN ('', v_prefix) AND /* alarm.sql */ LIMIT 1;
    IF r.gone THEN
      PERFORM fence._raise('TF005', format('fence refused: the guarded table %s is gone; if it was dropped on purpose, '
          'run highwater fence uninstall --table %1$s', r.relname),
        'If it was renamed and rebuilt, first run highwater fence install under its new name.', p_resource, p_token,
        tab => r.relname);
    ELSIF FOUND THEN
      PERFORM fence._raise('TF005', format('fence refused: the guarded table %s has lost its triggers; '
          'run highwater fence install again with --table %1$s', r.relname),
        'highwater fence status shows the whole command.', p_resource, p_token, tab => r.relname);
    END IF;
  END IF;
  v_passed := nullif(current_setting('fence.checked', true), '');
  IF starts_with(v_passed[1], p_period) IS NOT TRUE THEN v_passed := '{}'; END IF;
  v_next := set_config('fence.checked', (v_passed || (p_period || v_scope))::text, false);
END $$;
