-- Whether t.oid, which can be null, lacks a working trigger that p was installed with.
(SELECT count(*) FROM pg_trigger g WHERE g.tgrelid = t.oid AND g.tgenabled IN ('A', 'O')
    AND g.tgname IN ('fence_row', 'fence_update', 'fence_truncate')) < coalesce(cardinality(p.triggers), 1)
