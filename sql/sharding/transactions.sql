-- Distributed tables: transactions over several groups.

CREATE FUNCTION pgquorum_internal.prepared_branches()
RETURNS TABLE (transaction_id text, shard_group text, prepared_at timestamptz, state text) SECURITY DEFINER
LANGUAGE sql SET search_path = pg_catalog, pg_temp AS $$
  SELECT part[5], name, prepared::timestamptz,
         CASE WHEN commits THEN 'committing' WHEN NOT commits THEN 'aborting'
              WHEN part[3] <> own ->> 'id' OR ('x' || lpad(part[4], 16, '0'))::bit(64)::bigint < (own ->> 'lossless_since')::bigint
              THEN 'undecided' ELSE 'prepared' END
  FROM pgquorum_internal.shard_group,
       jsonb_each_text(CASE WHEN pgquorum_internal.group_status(id) IN ('available', 'resolving') THEN pgquorum_internal.at_group(id,
         'SELECT jsonb_object_agg(gid, prepared) FROM pg_prepared_xacts '
         'JOIN string_to_table(pgquorum_internal.shard_branches(), '' '') gid USING (gid)', false)::jsonb END) AS branch (gid, prepared),
       CAST(CASE WHEN gid IS NOT NULL THEN pgquorum_internal.coordinator_state() END AS jsonb) own, string_to_array(gid, '-') part
  LEFT JOIN pgquorum_internal.shard_decision ON to_hex(transaction) = part[5]
$$;

CREATE VIEW system.distributed_transactions AS SELECT transaction_id, shard_group, prepared_at, state FROM pgquorum_internal.prepared_branches();
COMMENT ON VIEW system.distributed_transactions IS 'on the primary: the prepared parts of transactions at the shard groups that answer';
COMMENT ON COLUMN system.distributed_transactions.state IS
  'prepared, committing or aborting; undecided if its decision may have been lost, so that it waits for system.resolve_transaction()';

CREATE FUNCTION system.resolve_transaction(id text, outcome text) RETURNS void SECURITY DEFINER
LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp AS $$
BEGIN
  IF outcome IS NULL OR outcome NOT IN ('commit', 'rollback') THEN
    RAISE invalid_parameter_value USING MESSAGE = format('unknown outcome "%s"', outcome), HINT = 'Use commit or rollback.';
  ELSIF NOT EXISTS (SELECT FROM system.distributed_transactions WHERE transaction_id = id AND state = 'undecided') THEN
    RAISE undefined_object USING MESSAGE = format('there is no undecided transaction "%s"', id), HINT = 'See system.distributed_transactions.';
  END IF;
  INSERT INTO pgquorum_internal.shard_decision
  VALUES (('x' || lpad(id, 16, '0'))::bit(64)::bigint, (SELECT bit_or(1::bigint << g.id) FROM pgquorum_internal.shard_group g), outcome = 'commit');
  PERFORM pgquorum_internal.audit_shard_command('resolve_transaction', id, 'id=' || id, 'outcome=' || outcome);
END
$$;
COMMENT ON FUNCTION system.resolve_transaction(text, text) IS 'decides an undecided distributed transaction: commit or rollback';

-- Joins the groups' pairs of waiter and holder with this server's own, for sharding/deadlocks.h.
CREATE FUNCTION pgquorum_internal.wait_edges(remote_pairs integer[]) RETURNS text
LANGUAGE sql SET search_path = pg_catalog, pg_temp AS $$
  WITH sessions AS (SELECT pid, wait_event_type, (extract(epoch FROM xact_start - '2000-01-01 UTC') * 1e6)::bigint::text || ' ' || pid::text AS name
                    FROM pg_stat_activity WHERE xact_start IS NOT NULL)
  SELECT string_agg(concat_ws(' ', w.name, h.name, remote), ' ')
  FROM (SELECT remote_pairs[i][1], remote_pairs[i][2], 1 FROM generate_subscripts(remote_pairs, 1) i
        UNION ALL SELECT pid, unnest(pg_blocking_pids(pid)), 0 FROM sessions WHERE wait_event_type = 'Lock') AS edges (waiter, holder, remote)
  JOIN sessions w ON w.pid = waiter JOIN sessions h ON h.pid = holder
$$;

-- A table of the user's that this transaction has used at the coordinator, or NULL.
CREATE FUNCTION pgquorum_internal.used_ordinary_table() RETURNS oid
LANGUAGE sql SET search_path = pg_catalog, pg_temp AS $$
  SELECT c.oid FROM pg_locks JOIN pg_class c ON c.oid = relation
  WHERE pid = pg_backend_pid() AND mode <> 'SIReadLock' AND relation >= 16384 AND relkind = 'r' AND relpersistence <> 't'
    AND relnamespace NOT IN ('system'::regnamespace, 'pgquorum_internal'::regnamespace)
    AND c.oid NOT IN (SELECT relid FROM pgquorum_internal.shard_table)
$$;

REVOKE ALL ON FUNCTION pgquorum_internal.prepared_branches, pgquorum_internal.wait_edges, pgquorum_internal.used_ordinary_table,
  pgquorum_internal.mark_restore_point FROM PUBLIC;
GRANT EXECUTE ON FUNCTION pgquorum_internal.prepared_branches TO pgquorum_monitor;
REVOKE ALL ON FUNCTION system.resolve_transaction(text, text) FROM PUBLIC;
GRANT EXECUTE ON FUNCTION system.resolve_transaction(text, text) TO pgquorum_admin;
REVOKE ALL ON system.distributed_transactions FROM PUBLIC;
GRANT SELECT ON system.distributed_transactions TO pgquorum_monitor;
