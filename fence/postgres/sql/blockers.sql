-- The transactions that can keep a newer token waiting, oldest first: session, role, resource, age in seconds, and
-- the command that ends it. Read-only, and valid for every released version of the schema.
WITH locks AS MATERIALIZED (
  SELECT * FROM pg_locks
   WHERE pid IS DISTINCT FROM pg_backend_pid()
     AND (database IS NULL OR database = (SELECT oid FROM pg_database WHERE datname = current_database()))
), open AS (
  SELECT pid, array_agg(transactionid) FILTER (WHERE mode = 'ExclusiveLock') AS xids, bool_or(NOT granted) AS waits,
         array_agg(classid::bigint << 32 | objid::bigint) FILTER (WHERE locktype = 'advisory' AND objsubid = 1) AS keys
    FROM locks GROUP BY pid, virtualtransaction
  HAVING bool_or(relation = 'fence.high_water'::regclass AND granted AND mode <> 'AccessShareLock')
), patience AS (
  -- The grace period, or the lock timeout if that is shorter.
  SELECT least(interval '2s', min(substring(c FROM '^lock_timeout=(.*)')::interval)) AS length
    FROM pg_proc, unnest(proconfig) c WHERE oid = to_regprocedure('fence.enter(text,bigint,text)')
), listed AS (
  SELECT o.pid, o.keys, x.gid, coalesce(a.usename, x.owner, '') AS role, /* committing.sql */ AS committing,
         clock_timestamp() - coalesce(a.xact_start, x.prepared) AS age
    FROM open o LEFT JOIN pg_stat_activity a ON a.pid = o.pid
    LEFT JOIN pg_prepared_xacts x ON o.pid IS NULL AND x.transaction = ANY (o.xids)
   WHERE (a.usename IS NOT NULL OR x.gid IS NOT NULL)
     -- Only pg_monitor sees the age of another role's transaction.
     AND (NOT o.waits AND (clock_timestamp() - a.xact_start >= (TABLE patience)) IS NOT FALSE
       OR o.pid IN (SELECT unnest(pg_blocking_pids(w.pid)) FROM open w WHERE w.waits))
   ORDER BY age DESC NULLS LAST, o.pid LIMIT 20
)
SELECT coalesce(l.gid, l.pid::text), l.role::text,
       -- See announce.sql. A resource's first mark is not visible yet.
       coalesce((SELECT h.resource FROM unnest(l.keys) k, fence.high_water h
                  WHERE k BETWEEN 7378000000000000001 AND 7378999999999999999
                    AND hashtextextended(h.resource, greatest(k, 0) - 7378000000000000000) = ANY (l.keys) LIMIT 1), ''),
       coalesce(floor(extract(epoch FROM l.age)), 0)::bigint,
       CASE WHEN l.committing THEN '(do not end it: it is committing, and may be waiting for a standby)'
            WHEN l.gid IS NULL THEN format('SELECT pg_terminate_backend(%s)', l.pid)
            ELSE format('ROLLBACK PREPARED %L', l.gid) END
  FROM listed l
