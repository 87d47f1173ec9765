-- The table that p, a row of fence.protected, stands for now, or null if it is gone: an unregistered one that has
-- taken its name, or else its own under any name. Unlike to_regclass, this reads from the same snapshot as p.
coalesce((SELECT c.oid FROM pg_class c
           WHERE c.relname = (parse_ident(p.relname))[2]::name AND c.relkind IN ('r', 'p')
             AND c.relnamespace = (SELECT n.oid FROM pg_namespace n WHERE n.nspname = (parse_ident(p.relname))[1]::name)
             AND (SELECT q.rel FROM fence.protected q WHERE q.rel = c.oid) IS NULL),
         (SELECT c.oid FROM pg_class c WHERE c.oid = p.rel))
