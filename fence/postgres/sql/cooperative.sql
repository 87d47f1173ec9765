-- The cooperative guard: marks and writers without a guarded table.
--
-- The empty view fence.cooperative records it, and fence.cooperative_no_evict its option. Any role can find a view in
-- the catalog, without a lock. It also keeps releases that do not know it from dropping the schema with the marks.

CREATE OR REPLACE FUNCTION fence._set_flag(p_name text, p_on boolean) RETURNS void LANGUAGE plpgsql AS $$
DECLARE
  v_view   text := format('fence.%I', p_name);
  v_others text;
BEGIN
  IF NOT p_on THEN
    EXECUTE 'DROP VIEW IF EXISTS ' || v_view;
  ELSIF to_regclass(v_view) IS NULL THEN
    EXECUTE format('CREATE VIEW %1$s AS SELECT true AS flag WHERE false; ALTER VIEW %1$s OWNER TO %2$s',
      v_view, (SELECT nspowner::regrole FROM pg_namespace WHERE nspname = 'fence'));
    SELECT fence._others(relacl, ARRAY[relowner]) INTO v_others FROM pg_class WHERE oid = to_regclass(v_view);
    IF v_others IS NOT NULL THEN   -- from ALTER DEFAULT PRIVILEGES
      EXECUTE format('REVOKE ALL ON %s FROM %s CASCADE', v_view, v_others);
    END IF;
  END IF;
END $$;

-- Adds writers, and keeps the earlier ones: several applications can each install the guard in one database.
-- p_evict is as in fence.protect.
CREATE OR REPLACE FUNCTION fence._install_cooperative(p_writers text[], p_evict boolean) RETURNS void
LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp SET jit = off AS $$
DECLARE v_role text;
BEGIN
  PERFORM fence._set_flag('cooperative', true), fence._set_flag('cooperative_no_evict', p_evict IS FALSE);
  FOR v_role IN SELECT unnest(p_writers) LOOP
    IF v_role <> 'public' AND to_regrole(quote_ident(v_role)) IS NULL THEN
      RAISE 'fence: writer role "%" does not exist', v_role USING ERRCODE = '42704';
    END IF;
    -- See fence._cooperative_writers and fence._retained.
    EXECUTE format('GRANT EXECUTE ON FUNCTION fence.enter TO %1$I; '
      'GRANT SELECT (holder, raised_by) ON fence.high_water TO %1$I', v_role);
  END LOOP;
  PERFORM fence._grant_writers('{}');
  PERFORM fence._warn_of_revoked();
  IF p_evict THEN UPDATE fence.settings SET no_evict = false WHERE no_evict; END IF;
END $$;

-- Keeps the marks and the grants, as fence.unprotect does.
CREATE OR REPLACE FUNCTION fence.uninstall_cooperative() RETURNS void
LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp SET client_min_messages = warning AS $$
BEGIN
  PERFORM fence._retain(fence._cooperative_owners());
  PERFORM fence._set_flag('cooperative', false), fence._set_flag('cooperative_no_evict', false);
END $$;
