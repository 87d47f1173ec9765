-- The guard's errors. The SQL standard leaves SQLSTATE classes from I to Z to implementations.
--   TF001 stale token                       TF002 no admitted claim of the resource
--   TF003 same token, different holder      TF004 invalid token, resource or holder
--   TF005 operation that cannot be fenced   TF006 tampering
-- A timeout is 55P03 and an outdated snapshot 40001, as the server reports them.

CREATE OR REPLACE FUNCTION fence._raise(code text, message text, hint text,
  resource text DEFAULT NULL, token bigint DEFAULT NULL, high_water bigint DEFAULT NULL, tab text DEFAULT NULL)
RETURNS boolean LANGUAGE plpgsql AS $$
BEGIN
  RAISE EXCEPTION USING ERRCODE = code, MESSAGE = message, HINT = hint, SCHEMA = 'fence', TABLE = coalesce(tab, ''),
    DETAIL = json_build_object('resource', resource, 'token', token, 'high_water', high_water)::text;
END $$;

-- Programs parse this message.
CREATE OR REPLACE FUNCTION fence._stale(p_resource text, p_token bigint, p_mark bigint, p_tab text)
RETURNS boolean LANGUAGE sql AS $$
  SELECT fence._raise('TF001', format('fence stale token=%s high_water=%s resource=%s', p_token, p_mark, p_resource),
    'Stop using this token: a later holder or "fence raise" has superseded it. If new leases are rejected too, '
    'this cluster never issued the mark: it came from another cluster, a copied database or a mistaken raise, or '
    'the token is from "highwater dev", which stays below real clusters, and with --data-dir counts from 1. '
    'Then see what "highwater fence reset TARGET --from-authority" would repair.',
    p_resource, p_token, p_mark, p_tab)
$$;

CREATE OR REPLACE FUNCTION fence._outdated(p_resource text, p_token bigint, p_mark bigint)
RETURNS boolean LANGUAGE sql AS $$
  SELECT fence._raise('40001', format('fence outdated snapshot token=%s resource=%s', p_token, p_resource),
    'This transaction''s snapshot may miss a write from before its claim. Roll back, seal by calling fence.enter in a '
    'READ COMMITTED transaction of its own, then retry.', p_resource, p_token, p_mark)
$$;

CREATE OR REPLACE FUNCTION fence._bad_token(p_resource text, p_given text, p_token bigint)
RETURNS boolean LANGUAGE sql AS $$
  SELECT fence._raise('TF004',
    format('fence unacceptable token=%s resource=%s: must be an integer from 1 to 999999999999999',
      p_given, p_resource),
    'Use the token of the lease.', p_resource, p_token)
$$;

-- A copy made by pg_dump --schema-only has no marks, and must not admit tokens as if none had been seen.
CREATE OR REPLACE FUNCTION fence._forgot() RETURNS void LANGUAGE plpgsql AS $$
BEGIN
  RAISE 'fence refused: the guard was copied here without its data, or is newer than this transaction'
    USING ERRCODE = 'TF005',
    HINT = 'Retry in a new transaction. If that fails, run "highwater fence install" for each table, '
      'then "highwater fence raise TARGET --from-authority".';
END $$;

-- The role that the session acts as. current_user would be the owner of a SECURITY DEFINER function.
CREATE OR REPLACE FUNCTION fence._caller() RETURNS name LANGUAGE sql STABLE AS
$$ SELECT coalesce(nullif(current_setting('role'), 'none')::name, session_user) $$;

-- A hint for an action that only the guard's owner can take, worded for the role that receives it.
CREATE OR REPLACE FUNCTION fence._owner_hint(p_action text) RETURNS text LANGUAGE sql STABLE AS $$
  SELECT CASE WHEN pg_has_role(fence._caller(), r.oid, 'USAGE') THEN 'You can '
              WHEN r.rolsuper THEN 'Ask a superuser to '
              ELSE format('Ask role %I to ', r.rolname) END || p_action || '.'
    FROM pg_namespace n JOIN pg_roles r ON r.oid = n.nspowner WHERE n.nspname = 'fence'
$$;
