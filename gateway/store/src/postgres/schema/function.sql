-- Writes each row that still has its old version (0: no row), and returns the others.
CREATE OR REPLACE FUNCTION oncegate_write_1(
  not_before bigint, not_after bigint, new_version bigint, own_namespace text,
  keys uuid[], old_versions bigint[], sweep_minutes integer[], kinds "char"[],
  have_markers boolean[], names bytea[], new_values bytea[], labels bytea[]
) RETURNS TABLE (key uuid, version bigint, value bytea, label bytea, number integer)
LANGUAGE plpgsql
SET plan_cache_mode = force_generic_plan
SET enable_hashjoin = off SET enable_mergejoin = off
AS $$
#variable_conflict use_column
DECLARE
  clock bigint := extract(epoch FROM clock_timestamp()) * 1000000;
  inserted integer := 0;
  updated integer := 0;
BEGIN
  IF clock BETWEEN not_before AND not_after AND 0 = ANY (old_versions) THEN
    INSERT INTO oncegate_store
      (version, sweep_minute, kind, has_marker, key, namespace, name, value, label)
    SELECT new_version, w.sweep_minute, w.kind, w.has_marker, w.key, own_namespace,
      w.name, w.value, w.label
    FROM (SELECT unnest(keys) AS key, unnest(old_versions) AS old_version,
      unnest(sweep_minutes) AS sweep_minute, unnest(kinds) AS kind, unnest(have_markers) AS has_marker,
      unnest(names) AS name, unnest(new_values) AS value, unnest(labels) AS label) w
    WHERE w.old_version = 0
    ON CONFLICT (key) DO NOTHING;
    GET DIAGNOSTICS inserted = ROW_COUNT;
  END IF;
  IF clock BETWEEN not_before AND not_after AND 0 <> ANY (old_versions) THEN
    UPDATE oncegate_store s
    SET version = new_version, sweep_minute = w.sweep_minute, kind = w.kind,
      has_marker = w.has_marker, value = w.value, label = w.label
    FROM (SELECT unnest(keys) AS key, unnest(old_versions) AS old_version,
      unnest(sweep_minutes) AS sweep_minute, unnest(kinds) AS kind,
      unnest(have_markers) AS has_marker, unnest(new_values) AS value, unnest(labels) AS label) w
    -- With "s.key = w.key", a plan that was made for a few rows reads the whole table, also after it has grown.
    WHERE w.old_version <> 0 AND s.key = ANY (ARRAY[w.key]) AND s.version = w.old_version;
    GET DIAGNOSTICS updated = ROW_COUNT;
  END IF;
  IF inserted + updated < cardinality(keys) THEN
    RETURN QUERY SELECT s.key, s.version,
      CASE WHEN s.version <> new_version THEN s.value END, s.label, 0
    FROM oncegate_store s WHERE s.key = ANY (keys);
  END IF;
  clock := extract(epoch FROM clock_timestamp()) * 1000000;
  IF inserted + updated > 0 AND clock > not_after THEN
    RAISE query_canceled USING MESSAGE = 'the write took too long';
  END IF;
  -- The last row has no key. It carries the clock, and the number of written rows.
  key := NULL; version := clock; value := NULL; label := NULL; number := inserted + updated;
  RETURN NEXT;
END
$$;
