CREATE TABLE oncegate_store (
  version bigint NOT NULL,
  sweep_minute integer NOT NULL,
  kind "char" NOT NULL,
  has_marker boolean NOT NULL,
  key uuid PRIMARY KEY,
  namespace text NOT NULL,
  name bytea NOT NULL,
  value bytea,
  label bytea NOT NULL
) WITH (vacuum_truncate = false, autovacuum_vacuum_scale_factor = 0.05,
  toast.vacuum_truncate = false, toast.autovacuum_vacuum_scale_factor = 0.05);
-- Without statistics, ANALYZE copies no answers or labels to pg_statistic.
ALTER TABLE oncegate_store ALTER value SET STORAGE EXTERNAL,
  ALTER name SET STATISTICS 0, ALTER value SET STATISTICS 0, ALTER label SET STATISTICS 0;
CREATE INDEX oncegate_store_kind ON oncegate_store (kind, sweep_minute);
