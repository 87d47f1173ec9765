-- Generating a table's trigger functions from its resource expression and options.

-- Signatures before version 8.
DROP FUNCTION IF EXISTS fence._guard_source(fence.protected, text, text), fence._compile(fence.protected);

-- The expression of a probe view, with every identifier quoted: PL/pgSQL reserves extra words, such as "loop".
CREATE OR REPLACE FUNCTION fence._select_list(p_view regclass) RETURNS text
LANGUAGE sql STABLE SET quote_all_identifiers = on SET datestyle = ISO SET intervalstyle = postgres AS
$$ SELECT regexp_replace(pg_get_viewdef(p_view), '^\s*SELECT\s+(.*) AS "fence_resource"\s+FROM .*$', '\1') $$;

-- Columns whose type belongs to a role other than p_owner or a superuser. That role can add casts and checks at
-- any time, which would run as the guard.
CREATE OR REPLACE FUNCTION fence._untrusted_columns(p_rel oid, p_owner oid) RETURNS TABLE (name name, why text)
LANGUAGE sql STABLE AS $$
  WITH RECURSIVE reads (name, type) AS (
    SELECT attname, atttypid FROM pg_attribute WHERE attrelid = p_rel AND attnum > 0
    UNION SELECT c.name, u.type FROM reads c JOIN pg_type t ON t.oid = c.type
      LEFT JOIN pg_range g ON g.rngtypid = t.oid, unnest(ARRAY[t.typbasetype, t.typelem, g.rngsubtype]) u (type)
     WHERE u.type <> 0)
  SELECT c.name, min(format('it reads %I, whose type %s belongs to %s', c.name, t.oid::regtype, t.typowner::regrole))
    FROM reads c JOIN pg_type t ON t.oid = c.type JOIN pg_roles o ON o.oid = t.typowner
   WHERE NOT o.rolsuper AND o.oid <> p_owner GROUP BY c.name
$$;

-- How to put a column into a name although its type has no immutable cast to text. Null if there is no such column.
CREATE OR REPLACE FUNCTION fence._immutable_hint(p_tab regclass, p_columns text[]) RETURNS text
LANGUAGE sql STABLE AS $$
  SELECT string_agg(format('The text of a %s depends on settings. In place of %I, write: %s',
           a.atttypid::regtype, a.attname, format(h.how, a.attname)), ' ' ORDER BY a.attnum)
    FROM pg_attribute a JOIN pg_type t ON t.oid = a.atttypid, LATERAL (SELECT CASE
      WHEN b.type = 'date'::regtype THEN 'extract(year FROM %1$I)::int::text'
        || ' || ''-'' || lpad(extract(month FROM %1$I)::int::text, 2, ''0'')'
        || ' || ''-'' || lpad(extract(day FROM %1$I)::int::text, 2, ''0'')'
      WHEN b.type = ANY ('{timestamp,interval}'::regtype[]) THEN 'floor(extract(epoch FROM %I))::bigint::text'
      WHEN b.type = 'timestamptz'::regtype THEN 'floor(extract(epoch FROM %I AT TIME ZONE ''UTC''))::bigint::text'
      END FROM (SELECT coalesce(nullif(t.typbasetype, 0), t.oid)) b (type)) h (how)
   WHERE a.attrelid = p_tab AND a.attname = ANY (p_columns) AND h.how IS NOT NULL
$$;

-- Validates a resource expression without running it. Returns it over the rows fence_old and fence_new, and the
-- columns that it reads. Views reveal its dependencies; an index proves that it is immutable and reads one row.
CREATE OR REPLACE FUNCTION fence._parse(p_tab regclass, p_resource text, p_owner oid,
  OUT old_name text, OUT new_name text, OUT columns text[]) LANGUAGE plpgsql AS $$
DECLARE
  v_view  text := E'CREATE TEMPORARY VIEW %s AS SELECT ((\n%s\n)::pg_catalog.text) AS fence_resource '
                  'FROM pg_temp.fence_new %s, (SELECT) AS nothing';
  v_rules oid[];
  v_why   text;
  r       record;
BEGIN
  IF strpos(p_resource, ';') > 0 THEN RAISE 'it contains a semicolon; write chr(59) instead'; END IF;
  EXECUTE format('CREATE TEMPORARY TABLE fence_new (LIKE %s) ON COMMIT DROP', p_tab);
  -- Merely parsing a literal of such a type runs its checks.
  FOR r IN SELECT * FROM fence._untrusted_columns(to_regclass('pg_temp.fence_new'), p_owner) LOOP
    EXECUTE format('ALTER TABLE pg_temp.fence_new DROP COLUMN %I', r.name);
  END LOOP;
  EXECUTE format(v_view, 'fence_probe_o', p_resource, 'AS fence_old');
  EXECUTE format(v_view, 'fence_probe_n', p_resource, '');
  old_name := fence._select_list('pg_temp.fence_probe_o');
  new_name := fence._select_list('pg_temp.fence_probe_n');
  v_rules := ARRAY(SELECT oid FROM pg_rewrite
                    WHERE ev_class IN ('pg_temp.fence_probe_o'::regclass, 'pg_temp.fence_probe_n'::regclass));
  SELECT min(fence._foreign('pg_rewrite', u.oid)) INTO v_why FROM unnest(v_rules) u (oid);
  IF v_why IS NOT NULL THEN RAISE 'it needs the %, which is not built in', v_why; END IF;
  SELECT array_agg(a.attname::text ORDER BY a.attnum) INTO columns FROM pg_attribute a
   WHERE a.attrelid = 'pg_temp.fence_new'::regclass AND a.attnum > 0 AND a.attnum IN (
     SELECT refobjsubid FROM pg_depend
      WHERE classid = 'pg_rewrite'::regclass AND objid = ANY (v_rules) AND refobjid = a.attrelid);
  EXECUTE format('CREATE INDEX ON pg_temp.fence_new ((%s))', new_name);
  columns := coalesce(columns, '{}');   -- a constant: one lease guards the whole table
  IF EXISTS (SELECT FROM pg_attribute WHERE attrelid = p_tab AND attname = ANY (columns) AND attgenerated = 'v') THEN
    RAISE 'it reads a virtual generated column, which triggers cannot see';
  END IF;
  DROP TABLE pg_temp.fence_new CASCADE;
EXCEPTION WHEN transaction_rollback OR lock_not_available THEN RAISE;
WHEN OTHERS THEN
  SELECT * INTO r FROM fence._untrusted_columns(p_tab, p_owner) c
   WHERE SQLSTATE = '42703' AND strpos(SQLERRM, '"' || c.name || '"') + strpos(SQLERRM, '.' || c.name || ' ') > 0;
  RAISE 'fence: invalid resource expression for %: %', p_tab, coalesce(r.why, SQLERRM) USING ERRCODE = 'TF005',
    HINT = CASE WHEN r.name IS NULL
      THEN coalesce(CASE WHEN SQLSTATE = '42P17' THEN fence._immutable_hint(p_tab, columns) END,
           'Use an immutable expression over one row, such as ''invoices/'' || id for a text, integer or uuid column. '
           'To use your own functions, put them in a stored generated column.')
      ELSE format('Read a text copy of the column instead (convert an enum with CASE): '
           'ALTER TABLE %s ADD fence_key text GENERATED ALWAYS AS (%I::text) STORED', p_tab, r.name) END;
END $$;

-- SQL that compares columns of two rows with record_ne or record_image_ne. Both treat nulls as equal. The latter
-- compares stored bytes, so it works for every type and ignores case-insensitive collations.
CREATE OR REPLACE FUNCTION fence._compare(p_with text, p_old text, p_new text, p_columns text[]) RETURNS text
LANGUAGE sql STABLE SET quote_all_identifiers = on AS $$
  SELECT format('pg_catalog.%s(ROW(%s), ROW(%s))', p_with,
           string_agg(format('%s.%I', p_old, c), ', '), string_agg(format('%s.%I', p_new, c), ', '))
    FROM unnest(p_columns) c
$$;

-- The body of the function in the WHEN clause of fence_update. The server inlines it, so an UPDATE of other columns
-- queues no trigger. Naming the columns in WHEN itself would forbid ALTER COLUMN TYPE, and DROP COLUMN CASCADE
-- would silently drop the trigger. This way a missing column makes every UPDATE fail.
CREATE OR REPLACE FUNCTION fence._filter_source(p_columns text[]) RETURNS text LANGUAGE sql STABLE AS
$$ SELECT 'SELECT ' || fence._compare('record_image_ne', '$1', '$2', p_columns) $$;

-- The body of a table's row trigger function. rows.go extracts the first assignment to fence_is from it.
CREATE OR REPLACE FUNCTION fence._guard_source(p fence.protected, p_old text, p_new text, p_operations text[])
RETURNS text LANGUAGE plpgsql AS $$
DECLARE
  -- A regclass constant ties a cached expression to the table, so open sessions reparse it after ALTER COLUMN TYPE.
  -- The planner removes the CASE.
  v_tied    text := format('CASE WHEN %L::regclass IS NOT NULL THEN %%s END', p.root::oid);
  v_report  text := p.mode = 'report';
  v_typed   text;
  v_changed text;
BEGIN
  -- The expression must never meet other types, whose casts could be the table owner's code.
  SELECT string_agg(format('pg_typeof(fence_new."%s")', replace(a.attname, '"', '""')) || CASE
           WHEN fence._type(a) = 'any integer' THEN ' = ANY (''{int2,int4,int8}''::regtype[])'
           WHEN t.typnamespace = 'pg_catalog'::regnamespace THEN format(' = %L::regtype', t.oid::regtype)
           ELSE format('::text = %L', t.oid::regtype) END, ' AND ')
    INTO v_typed FROM pg_attribute a JOIN pg_type t ON t.oid = a.atttypid
   WHERE a.attrelid = p.root AND a.attname = ANY (p.columns);
  -- A client may write 1.50 back as 1.5, which is the same value in different bytes.
  SELECT string_agg(fence._compare(how, 'fence_old', 'fence_new', names), ' OR ') INTO v_changed FROM (
    SELECT CASE WHEN atttypid = ANY ('{numeric,_numeric,jsonb}'::regtype[]) THEN 'record_ne' ELSE 'record_image_ne' END,
           array_agg(attname::text)
      FROM pg_attribute WHERE attrelid = p.root AND attname = ANY (p.guarded_columns) GROUP BY 1) c (how, names);
  -- The marker is a literal, because migration tools drop lines that begin a comment.
  RETURN chr(10) || '-- made by fence.protect version 3'
    || coalesce(' for ' || array_to_string(p_operations, ','), '') || format($body$
DECLARE
  fence_old ALIAS FOR OLD;
  fence_new ALIAS FOR NEW;
  fence_was text COLLATE "C";
  fence_is  text COLLATE "C";
  fence_ok  boolean;
BEGIN
  IF NOT (%4$s) THEN
    fence_ok := fence._check(NULL, TG_RELID, %3$s);
  ELSIF TG_OP = 'UPDATE' THEN
    fence_was := %1$s;
    fence_is := %2$s;
    IF fence_is IS DISTINCT FROM fence_was THEN
      fence_ok := fence._check(fence_was, TG_RELID, %3$s);
      fence_ok := fence._check(fence_is, TG_RELID, %3$s);
    ELSIF (%5$s) THEN
      fence_ok := fence._check(fence_is, TG_RELID, %3$s);
    END IF;
  ELSIF TG_OP = 'INSERT' THEN
    fence_is := %2$s;
    IF %6$s AND NOT fence._presented(fence_is) THEN
      IF fence._unclaimed(fence_is, %3$s) THEN RETURN NULL; END IF;
    END IF;
    fence_ok := fence._check(fence_is, TG_RELID, %3$s);
  ELSE
    fence_was := %1$s;
    fence_ok := fence._check(fence_was, TG_RELID, %3$s);
  END IF;
  RETURN NULL;
END $body$, format(v_tied, p_old), format(v_tied, p_new), v_report,
    format(v_tied, coalesce(v_typed, 'true')), format(v_tied, coalesce(v_changed, 'true')), p.allow_insert::text);
END $$;

-- The SET clauses of a row trigger function. Even immutable expressions depend on settings, and a row must have the
-- same name for every writer. Each clause costs time on every row, so the usual 'prefix/' || id gets only two.
CREATE OR REPLACE FUNCTION fence._guard_settings(p fence.protected, p_expr text) RETURNS text LANGUAGE sql STABLE AS $$
  SELECT concat_ws(' ', 'SET search_path = pg_catalog, pg_temp SET quote_all_identifiers = off',
    CASE WHEN p_expr !~ '^(''[^''\\]*''|"fence_new"\."\w+"|::"text"|\|\||[() ])+$' OR EXISTS (
        SELECT FROM pg_attribute WHERE attrelid = p.root AND attname = ANY (p.columns)
           AND atttypid <> ALL ('{int2,int4,int8,text,varchar,uuid}'::regtype[]))
      THEN 'SET standard_conforming_strings = on SET bytea_output = hex SET extra_float_digits = 1' END,
    CASE WHEN p_expr ~* 'zone|\mage\M|xml'   -- these read a file on every call
      THEN 'SET timezone = UTC SET timezone_abbreviations FROM CURRENT SET xmlbinary = base64' END)
$$;

-- Creates a table's functions, and returns its registry row with columns, types and source filled in.
CREATE OR REPLACE FUNCTION fence._compile(p fence.protected, p_operations text[]) RETURNS fence.protected
LANGUAGE plpgsql AS $$
DECLARE
  v_owner regrole := (SELECT proowner FROM pg_proc WHERE oid = 'fence.enter(text,bigint,text)'::regprocedure);
  v_expr  record := fence._parse(p.root, p.resource, v_owner);
BEGIN
  p.columns := v_expr.columns;
  p.types := ARRAY(SELECT fence._type(a) FROM pg_attribute a
                    WHERE a.attrelid = p.root AND a.attname = ANY (p.columns) ORDER BY a.attnum);
  p.source := fence._guard_source(p, v_expr.old_name, v_expr.new_name, p_operations);
  EXECUTE format('CREATE OR REPLACE FUNCTION %s() RETURNS trigger LANGUAGE plpgsql SECURITY DEFINER %s AS %L',
    p.fn, fence._guard_settings(p, v_expr.new_name), p.source);
  EXECUTE format('ALTER FUNCTION %s() OWNER TO %s', p.fn, v_owner);
  IF p.guarded_columns IS NOT NULL THEN   -- the filter runs as the writer, and reads only its arguments
    EXECUTE format('CREATE OR REPLACE FUNCTION %1$s(anyelement, anyelement) RETURNS boolean LANGUAGE sql AS %2$L; '
      'ALTER FUNCTION %1$s OWNER TO %3$s; GRANT EXECUTE ON FUNCTION %1$s TO PUBLIC',
      p.fn || '_changed', fence._filter_source(p.columns || p.guarded_columns),
      (SELECT nspowner::regrole FROM pg_namespace WHERE nspname = 'fence'));
  END IF;
  RETURN p;
END $$;
