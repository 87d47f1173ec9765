-- Whether the marks of row "s" of fence.settings were lost. truncated.sql alone is also true once every mark has risen
-- after pg_upgrade or a parallel restore. Those give the table its file before they add its primary key.
(to_jsonb(s) @> '{"lost": true}' OR /* truncated.sql */ AND NOT EXISTS (
  SELECT FROM pg_class marks JOIN pg_class toast ON toast.oid = marks.reltoastrelid
    JOIN pg_constraint k ON k.conrelid = marks.oid AND k.contype = 'p'
   WHERE marks.oid = 'fence.high_water'::regclass AND age(k.xmin) BETWEEN 0 AND age(toast.xmin)))
