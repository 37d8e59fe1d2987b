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
-- Supabase can grant each new table to the roles of its Data API, which would let anybody read the responses.
DO $$ DECLARE api_role name; BEGIN
  FOR api_role IN SELECT rolname FROM pg_roles WHERE rolname IN ('anon', 'authenticated') AND rolname <> current_user LOOP
    EXECUTE format('REVOKE ALL ON oncegate_store FROM %I', api_role);
  END LOOP;
END $$;
