-- One row for each exemption of a guarded table. kind is 'column' (value is a guarded
-- column), 'operation' (value is a guarded operation), 'insert', or 'maintainer' (value is a role).
-- The triggers do not depend on the first three: Verify reads them to know which triggers to expect.
CREATE TABLE fence_exemptions (
  name  TEXT NOT NULL COLLATE NOCASE,
  kind  TEXT NOT NULL,
  value TEXT NOT NULL
);
