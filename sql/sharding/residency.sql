-- Distributed tables: rules that keep the rows of a key at certain shard groups.

CREATE FUNCTION pgquorum_internal.may_hold(group_name text, chunk_id integer) RETURNS boolean
LANGUAGE sql SET search_path = pg_catalog, pg_temp
AS $$ SELECT NOT EXISTS (SELECT FROM pgquorum_internal.shard_residency WHERE chunk = chunk_id AND group_name <> ALL (groups)) $$;

-- Raises unless one of the groups may hold the chunk.
CREATE FUNCTION pgquorum_internal.check_residency(chunk_id integer, candidates text[]) RETURNS void
LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp AS $$
BEGIN
  IF NOT EXISTS (SELECT FROM unnest(candidates) name WHERE pgquorum_internal.may_hold(name, chunk_id)) THEN
    RAISE check_violation USING MESSAGE = format('chunk %s may not reside at %s', chunk_id, array_to_string(candidates, ' or ')),
      DETAIL = (SELECT string_agg(format('Key %L of %s must stay at %s.', key, relid::regclass, array_to_string(groups, ' or ')), ' ')
                FROM (SELECT * FROM pgquorum_internal.shard_residency WHERE chunk = chunk_id LIMIT 10) rules),
      HINT = 'Change the rules with system.set_residency(). Keys that share a chunk need a common group.';
  END IF;
END
$$;

-- Raises if a rewrite would take rows out of the chunks of their rules. A rollback would leave them in the WAL, so it runs first.
CREATE FUNCTION pgquorum_internal.check_residency_kept(target regclass) RETURNS void
LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp SET datestyle = 'ISO, YMD' SET timezone = UTC AS $$
BEGIN
  IF EXISTS (SELECT FROM pgquorum_internal.shard_residency
             WHERE relid IN (SELECT target UNION SELECT pg_partition_ancestors(target)) AND (chunk <> system.chunk_of(relid, key) OR EXISTS (
       SELECT FROM pg_class c JOIN pg_am m ON m.oid = relam WHERE target IN (c.oid, relrewrite) AND relkind = 'r' AND amname <> 'distributed'
         AND EXISTS (SELECT FROM pgquorum_internal.shard_table t WHERE t.relid = target AND definition IS NOT NULL)))) THEN
    RAISE check_violation USING MESSAGE = format('this change would break the residency rules of table %s', target),
      HINT = 'Remove them first: system.set_residency(relation, key, NULL).';
  END IF;
END
$$;

CREATE FUNCTION system.set_residency(relation regclass, key text, shard_groups text[]) RETURNS void SECURITY DEFINER
LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp SET datestyle = 'ISO, YMD' SET timezone = UTC AS $$
DECLARE
  chunk_id integer;
  allowed text[];
BEGIN
  IF key IS NULL OR shard_groups = '{}' THEN
    RAISE invalid_parameter_value USING MESSAGE = 'a residency rule needs a key and at least one shard group';
  END IF;
  PERFORM pgquorum_internal.lock_layout();
  chunk_id := system.chunk_of(relation, key);
  DELETE FROM pgquorum_internal.shard_residency r WHERE relid = relation AND r.key = set_residency.key;
  IF shard_groups IS NULL AND NOT FOUND THEN
    RAISE undefined_object USING MESSAGE = format('key %L of %s has no residency rule', key, relation), HINT = 'See system.residency.';
  ELSIF shard_groups IS NOT NULL THEN
    allowed := ARRAY(SELECT DISTINCT pgquorum_internal.group_of_node(unnest(shard_groups)) ORDER BY 1);
    INSERT INTO pgquorum_internal.shard_residency VALUES (relation, key, chunk_id, allowed);
    PERFORM pgquorum_internal.check_residency(chunk_id, allowed);
    IF EXISTS (SELECT FROM pgquorum_internal.shard_move WHERE chunk = chunk_id AND status IN ('pending', 'moving')) THEN
      RAISE object_in_use USING MESSAGE = format('chunk %s is moving', chunk_id),
        HINT = 'Wait for system.rebalancing_status, or call system.cancel_rebalancing().';
    ELSIF EXISTS (SELECT FROM system.residency r WHERE r.table_name = relation AND r.key = set_residency.key AND NOT satisfied) THEN
      RAISE WARNING 'the rows of key % are at another shard group', quote_literal(key) USING HINT = 'system.rebalance_data() moves them.';
    END IF;
  END IF;
  PERFORM pgquorum_internal.audit_shard_command('set_residency', relation::text, 'relation=' || relation::text,
                                                'shard_groups=' || allowed::text);
END
$$;
COMMENT ON FUNCTION system.set_residency(regclass, text, text[]) IS
  'allows only these shard groups for the rows with this value of the distribution key; NULL removes the rule';

CREATE VIEW system.residency AS
SELECT relid::regclass AS table_name, CASE WHEN pg_catalog.pg_has_role('pgquorum_admin', 'USAGE') THEN r.key END AS key,
       groups AS allowed_groups, chunk AS chunk_id, name AS shard_group,
       name = ANY (groups) AND NOT EXISTS (SELECT FROM pgquorum_internal.shard_move m
                                           WHERE m.chunk = r.chunk AND staged AND target <> ALL (groups)) AS satisfied
FROM pgquorum_internal.shard_residency r JOIN pgquorum_internal.shard_chunk USING (chunk)
JOIN pgquorum_internal.shard_group ON id = group_id;
COMMENT ON VIEW system.residency IS 'the residency rules of this database, and where their rows are';
COMMENT ON COLUMN system.residency.key IS 'a value of the distribution key; for pgquorum_admin';
COMMENT ON COLUMN system.residency.satisfied IS 'no other group has the chunk, or a copy from an unfinished move';

REVOKE ALL ON FUNCTION pgquorum_internal.may_hold, pgquorum_internal.check_residency, pgquorum_internal.check_residency_kept FROM PUBLIC;
REVOKE ALL ON FUNCTION system.set_residency(regclass, text, text[]) FROM PUBLIC;
GRANT EXECUTE ON FUNCTION system.set_residency(regclass, text, text[]) TO pgquorum_admin;
REVOKE ALL ON system.residency FROM PUBLIC;
GRANT SELECT ON system.residency TO pgquorum_monitor;
