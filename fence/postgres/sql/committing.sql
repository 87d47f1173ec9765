-- Whether the session in row "a" of pg_stat_activity is committing.
(lower(a.wait_event) IN ('syncrep', 'walsync', 'walwrite')
  OR a.state = 'active' AND a.query ~* '^[[:space:]]*(commit|end)([[:space:];]|$)') IS TRUE
