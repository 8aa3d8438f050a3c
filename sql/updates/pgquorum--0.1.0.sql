\echo Use "CREATE EXTENSION pgquorum" to load this file. \quit

-- 00_schemas.sql
-- The extension's own tables are ordinary ones, whatever the user's default is.
SET LOCAL default_table_access_method = heap;

CREATE SCHEMA system;
CREATE SCHEMA pgquorum_internal;
COMMENT ON SCHEMA system IS 'pgquorum: documented views and administration functions';
COMMENT ON SCHEMA pgquorum_internal IS 'pgquorum: plumbing without promises';
REVOKE ALL ON SCHEMA pgquorum_internal FROM PUBLIC;

-- Roles are the server's, not the database's: another database may have created them already.
DO $$
BEGIN
  IF NOT EXISTS (SELECT FROM pg_catalog.pg_roles WHERE rolname = 'pgquorum_monitor') THEN
    CREATE ROLE pgquorum_monitor NOLOGIN;
  END IF;
  IF NOT EXISTS (SELECT FROM pg_catalog.pg_roles WHERE rolname = 'pgquorum_admin') THEN
    CREATE ROLE pgquorum_admin NOLOGIN IN ROLE pgquorum_monitor;
  END IF;
END
$$;
GRANT USAGE ON SCHEMA system TO PUBLIC;

-- 01_version.sql
CREATE FUNCTION system.version() RETURNS text
LANGUAGE c STABLE STRICT PARALLEL SAFE
AS 'MODULE_PATHNAME', 'pgquorum_version';
COMMENT ON FUNCTION system.version() IS 'version of the loaded pgquorum library';

-- 10_cluster.sql
-- What this node knows of its cluster. The functions read shared memory, so everything here works on
-- standbys too, and without a connection to another node. NULL means: not known.

CREATE FUNCTION pgquorum_internal.members(
  OUT node_id text, OUT raft_node_id bigint, OUT role text, OUT status text, OUT health_score bigint,
  OUT reason text, OUT host text, OUT port bigint, OUT raft_host text, OUT raft_port bigint,
  OUT priority bigint, OUT raft_voter boolean, OUT data_voter boolean, OUT synchronous boolean,
  OUT streaming boolean, OUT connected boolean, OUT is_self boolean, OUT timeline bigint,
  OUT boot_id text, OUT flush_lsn pg_lsn, OUT replay_lsn pg_lsn, OUT pledged_epoch bigint,
  OUT lag_bytes bigint, OUT lag_us bigint, OUT started_at timestamptz, OUT last_seen timestamptz,
  OUT application_name text, OUT pending_restart boolean)
RETURNS SETOF record LANGUAGE c VOLATILE STRICT PARALLEL RESTRICTED AS 'MODULE_PATHNAME', 'pgquorum_members';
COMMENT ON FUNCTION pgquorum_internal.members() IS 'members of the cluster as this node sees them; one row for a server without a cluster';

CREATE FUNCTION pgquorum_internal.raft(
  OUT node_id text, OUT role text, OUT term bigint, OUT leader text, OUT leader_id bigint, OUT voted_for bigint,
  OUT commit_index bigint, OUT applied_index bigint, OUT first_index bigint, OUT last_index bigint,
  OUT snapshot_index bigint, OUT log_bytes bigint, OUT voters bigint, OUT learners bigint,
  OUT membership_changing boolean, OUT elections_started bigint, OUT leader_changes bigint,
  OUT proposals_pending bigint, OUT proposals_failed bigint, OUT commit_latency_p50_us bigint,
  OUT commit_latency_p99_us bigint, OUT fsync_latency_p50_us bigint, OUT fsync_latency_p99_us bigint,
  OUT election_timeout_ms bigint, OUT election_timeout_max_ms bigint, OUT heartbeat_interval_ms bigint,
  OUT max_entries_per_append bigint, OUT published_at timestamptz, OUT worker_alive boolean)
RETURNS SETOF record LANGUAGE c VOLATILE STRICT PARALLEL RESTRICTED AS 'MODULE_PATHNAME', 'pgquorum_raft';
COMMENT ON FUNCTION pgquorum_internal.raft() IS 'Raft as this node''s consensus worker published it last';

CREATE FUNCTION pgquorum_internal.gate(
  OUT gate_open boolean, OUT admits text, OUT lease_remaining_ms bigint, OUT epoch bigint,
  OUT generation text, OUT phase text, OUT primary_node_id text, OUT rule_version bigint,
  OUT required_acks bigint, OUT synchronous_acks bigint, OUT commits_in_flight bigint,
  OUT commits_checked bigint, OUT commits_refused bigint, OUT writes_refused bigint,
  OUT answers_dropped bigint, OUT synchronous_commit_raised bigint, OUT synchronous_commit_lowered bigint,
  OUT connections_refused bigint, OUT lease_renewals bigint, OUT lease_lapses bigint)
RETURNS SETOF record LANGUAGE c VOLATILE STRICT PARALLEL RESTRICTED AS 'MODULE_PATHNAME', 'pgquorum_gate';
COMMENT ON FUNCTION pgquorum_internal.gate() IS 'the write gate of this node; no row on a standalone server';

CREATE FUNCTION pgquorum_internal.node(
  OUT node_id text, OUT cluster_name text, OUT cluster_id text, OUT raft_node_id bigint, OUT mode text,
  OUT closed_reason text, OUT boot_id text, OUT boot_count bigint, OUT started_at timestamptz,
  OUT last_repair text, OUT state_directory text, OUT worker_pid bigint, OUT agent_state text,
  OUT coordinator_state text, OUT failover_paused boolean)
RETURNS SETOF record LANGUAGE c VOLATILE STRICT PARALLEL RESTRICTED AS 'MODULE_PATHNAME', 'pgquorum_node';
COMMENT ON FUNCTION pgquorum_internal.node() IS 'identity and life of this node';

CREATE FUNCTION pgquorum_internal.history(
  OUT epoch bigint, OUT generation text, OUT kind text, OUT outcome text, OUT old_primary text,
  OUT new_primary text, OUT timeline bigint, OUT detected_at timestamptz, OUT started_at timestamptz,
  OUT appointed_at timestamptz, OUT finished_at timestamptz, OUT reason text)
RETURNS SETOF record LANGUAGE c VOLATILE STRICT PARALLEL RESTRICTED AS 'MODULE_PATHNAME', 'pgquorum_history';
COMMENT ON FUNCTION pgquorum_internal.history() IS 'changes of the primary, newest first, from the cluster''s log';

CREATE VIEW system.cluster_health AS
SELECT node_id, role, health_score::integer, status,
       date_trunc('second', clock_timestamp() - started_at) AS uptime,
       timeline, replay_lsn AS lsn, lag_bytes, round(lag_us / 1000.0, 3) AS lag_ms,
       priority::integer, host, port::integer, last_seen, reason, is_self, pending_restart
FROM pgquorum_internal.members();
COMMENT ON VIEW system.cluster_health IS 'one row for each node: its role, and whether it can do its work';
COMMENT ON COLUMN system.cluster_health.node_id IS 'name of the node; NULL on a server that is no member of a cluster';
COMMENT ON COLUMN system.cluster_health.role IS 'primary, standby, witness or observer';
COMMENT ON COLUMN system.cluster_health.health_score IS '0 to 100';
COMMENT ON COLUMN system.cluster_health.status IS 'healthy, degraded, failed, unknown or fenced; healthy for a standby means streaming on the current timeline and at most two seconds behind';
COMMENT ON COLUMN system.cluster_health.uptime IS 'since the start of the server';
COMMENT ON COLUMN system.cluster_health.timeline IS 'timeline that the node is on';
COMMENT ON COLUMN system.cluster_health.lsn IS 'end of the WAL that the node wrote (primary) or replayed (standby)';
COMMENT ON COLUMN system.cluster_health.lag_bytes IS 'WAL of the primary that is not on the node''s disk yet';
COMMENT ON COLUMN system.cluster_health.lag_ms IS 'age of what was replayed last while something is outstanding';
COMMENT ON COLUMN system.cluster_health.priority IS 'higher is preferred as primary, 0 is never one by itself';
COMMENT ON COLUMN system.cluster_health.last_seen IS 'time of the last report that reached this node';
COMMENT ON COLUMN system.cluster_health.reason IS 'why the status is not healthy';
COMMENT ON COLUMN system.cluster_health.is_self IS 'true for the node that answers';
COMMENT ON COLUMN system.cluster_health.pending_restart IS 'a parameter was changed that is in force only after a restart of the node''s server';

CREATE VIEW system.cluster_members AS
SELECT node_id, raft_node_id, role, host, port::integer, raft_host, raft_port::integer, raft_voter, data_voter,
       synchronous, connected, priority::integer, pledged_epoch, boot_id, application_name, is_self
FROM pgquorum_internal.members()
WHERE node_id IS NOT NULL;
COMMENT ON VIEW system.cluster_members IS 'members of the cluster, their addresses and what they vote on; empty on a standalone server';
COMMENT ON COLUMN system.cluster_members.raft_voter IS 'counts for the majority of the cluster''s log';
COMMENT ON COLUMN system.cluster_members.data_voter IS 'counts in the rule of the present primary: may acknowledge commits';
COMMENT ON COLUMN system.cluster_members.synchronous IS 'named in the primary''s synchronous_standby_names';
COMMENT ON COLUMN system.cluster_members.pledged_epoch IS 'highest epoch the node has durably promised to follow';

CREATE VIEW system.raft_status AS SELECT * FROM pgquorum_internal.raft();
COMMENT ON VIEW system.raft_status IS 'consensus on this node: role, term, log positions, latencies; empty on a standalone server';

CREATE VIEW system.write_gate AS SELECT * FROM pgquorum_internal.gate();
COMMENT ON VIEW system.write_gate IS 'whether this node may commit now, under which epoch, lease and rule; empty on a standalone server';

CREATE VIEW system.node_status AS SELECT * FROM pgquorum_internal.node();
COMMENT ON VIEW system.node_status IS 'identity of this node and what its failover agent is doing';

CREATE VIEW system.failover_history AS
SELECT epoch, kind, outcome, old_primary, new_primary, timeline, detected_at, started_at, appointed_at,
       finished_at, round(extract(epoch FROM finished_at - coalesce(detected_at, started_at)) * 1000) AS duration_ms,
       reason, generation
FROM pgquorum_internal.history();
COMMENT ON VIEW system.failover_history IS 'changes of the primary, newest first; the same on every node';
COMMENT ON COLUMN system.failover_history.detected_at IS 'estimate of when the old primary was last known to work';
COMMENT ON COLUMN system.failover_history.started_at IS 'the old primary was revoked';
COMMENT ON COLUMN system.failover_history.finished_at IS 'the new primary had its barrier behind it, or a later epoch superseded it';
COMMENT ON COLUMN system.failover_history.duration_ms IS 'from detected_at, or started_at where that is not known, to finished_at';

GRANT pg_monitor TO pgquorum_monitor;
REVOKE ALL ON FUNCTION pgquorum_internal.members(), pgquorum_internal.raft(), pgquorum_internal.gate(),
  pgquorum_internal.node(), pgquorum_internal.history() FROM PUBLIC;
GRANT EXECUTE ON FUNCTION pgquorum_internal.members(), pgquorum_internal.raft(), pgquorum_internal.gate(),
  pgquorum_internal.node(), pgquorum_internal.history() TO pgquorum_monitor;
REVOKE ALL ON system.cluster_health, system.cluster_members, system.raft_status, system.write_gate,
  system.node_status, system.failover_history FROM PUBLIC;
GRANT SELECT ON system.cluster_health, system.cluster_members, system.raft_status, system.write_gate,
  system.node_status, system.failover_history TO pgquorum_monitor;

-- 12_raft_metrics.sql
-- What the Raft library of this node counts and measures, since its consensus worker started. The functions
-- read shared memory: no row before the worker has published anything, NULL when it does not answer.

CREATE FUNCTION pgquorum_internal.raft_metrics(
  OUT metric text, OUT kind text, OUT value bigint, OUT meaning text)
RETURNS SETOF record LANGUAGE c VOLATILE STRICT PARALLEL RESTRICTED AS 'MODULE_PATHNAME', 'pgquorum_raft_metrics';
COMMENT ON FUNCTION pgquorum_internal.raft_metrics() IS 'counters, positions and queue depths of Raft on this node';

CREATE FUNCTION pgquorum_internal.raft_histograms(
  OUT histogram text, OUT unit text, OUT count bigint, OUT sum bigint, OUT p50 bigint, OUT p90 bigint,
  OUT p99 bigint, OUT p999 bigint, OUT max bigint, OUT meaning text)
RETURNS SETOF record LANGUAGE c VOLATILE STRICT PARALLEL RESTRICTED AS 'MODULE_PATHNAME', 'pgquorum_raft_histograms';
COMMENT ON FUNCTION pgquorum_internal.raft_histograms() IS 'measurements of Raft on this node, summed up';

CREATE FUNCTION pgquorum_internal.raft_histogram_buckets(
  OUT histogram text, OUT unit text, OUT less_than bigint, OUT count bigint)
RETURNS SETOF record LANGUAGE c VOLATILE STRICT PARALLEL RESTRICTED AS 'MODULE_PATHNAME', 'pgquorum_raft_histogram_buckets';
COMMENT ON FUNCTION pgquorum_internal.raft_histogram_buckets() IS 'measurements of Raft on this node, by powers of two';

CREATE FUNCTION pgquorum_internal.raft_peers(
  OUT node_id text, OUT raft_node_id bigint, OUT state text, OUT active boolean, OUT match_index bigint,
  OUT next_index bigint, OUT inflight_messages bigint, OUT inflight_bytes bigint)
RETURNS SETOF record LANGUAGE c VOLATILE STRICT PARALLEL RESTRICTED AS 'MODULE_PATHNAME', 'pgquorum_raft_peers';
COMMENT ON FUNCTION pgquorum_internal.raft_peers() IS 'how far the Raft leader has brought each follower; no row elsewhere';

CREATE VIEW system.raft_metrics AS SELECT * FROM pgquorum_internal.raft_metrics();
COMMENT ON VIEW system.raft_metrics IS 'counters, positions and queue depths of Raft on this node, one row for each; empty on a standalone server';
COMMENT ON COLUMN system.raft_metrics.kind IS 'gauge, or counter: it only grows, from 0 at the start of the consensus worker';
COMMENT ON COLUMN system.raft_metrics.value IS 'NULL when the consensus worker does not answer';

CREATE VIEW system.raft_histograms AS SELECT * FROM pgquorum_internal.raft_histograms();
COMMENT ON VIEW system.raft_histograms IS 'latencies and batch sizes of Raft on this node since its consensus worker started; empty on a standalone server';
COMMENT ON COLUMN system.raft_histograms.unit IS 'us (microseconds) or batches';
COMMENT ON COLUMN system.raft_histograms.p50 IS 'upper bound of the median, at most an eighth too high; NULL as long as nothing was measured';
COMMENT ON COLUMN system.raft_histograms.p999 IS '999 of 1000 values are at most this';

CREATE VIEW system.raft_histogram_buckets AS SELECT * FROM pgquorum_internal.raft_histogram_buckets();
COMMENT ON VIEW system.raft_histogram_buckets IS 'how many values of each histogram are below each power of two, for monitoring systems that sum histograms up; empty on a standalone server';
COMMENT ON COLUMN system.raft_histogram_buckets.less_than IS 'NULL: no bound, all values';
COMMENT ON COLUMN system.raft_histogram_buckets.count IS 'values below the bound, those of smaller bounds included';

CREATE VIEW system.raft_peers AS SELECT * FROM pgquorum_internal.raft_peers();
COMMENT ON VIEW system.raft_peers IS 'one row for each follower, on the Raft leader only: how far it has come and what is on its way to it';
COMMENT ON COLUMN system.raft_peers.state IS 'probe (where the logs agree is unknown), replicate or snapshot';
COMMENT ON COLUMN system.raft_peers.active IS 'it was heard within the last election timeout';
COMMENT ON COLUMN system.raft_peers.match_index IS 'its log is durable and equal to the leader''s up to here';
COMMENT ON COLUMN system.raft_peers.inflight_messages IS 'appends sent to it and not answered';

REVOKE ALL ON FUNCTION pgquorum_internal.raft_metrics(), pgquorum_internal.raft_histograms(),
  pgquorum_internal.raft_histogram_buckets(), pgquorum_internal.raft_peers() FROM PUBLIC;
GRANT EXECUTE ON FUNCTION pgquorum_internal.raft_metrics(), pgquorum_internal.raft_histograms(),
  pgquorum_internal.raft_histogram_buckets(), pgquorum_internal.raft_peers() TO pgquorum_monitor;
REVOKE ALL ON system.raft_metrics, system.raft_histograms, system.raft_histogram_buckets, system.raft_peers FROM PUBLIC;
GRANT SELECT ON system.raft_metrics, system.raft_histograms, system.raft_histogram_buckets, system.raft_peers
  TO pgquorum_monitor;

-- 15_failover_states.sql
-- The failover agent's state table: what docs/reference/agent.md shows, out of the library that runs.
CREATE FUNCTION pgquorum_internal.failover_states(
  OUT "position" integer, OUT from_state text, OUT condition text, OUT to_state text, OUT why text)
RETURNS SETOF record LANGUAGE c STABLE STRICT PARALLEL SAFE AS 'MODULE_PATHNAME', 'pgquorum_failover_states';
COMMENT ON FUNCTION pgquorum_internal.failover_states() IS 'rows of the failover agent''s state table, in the order in which they are tried';

CREATE VIEW system.failover_states AS SELECT * FROM pgquorum_internal.failover_states();
COMMENT ON VIEW system.failover_states IS 'the failover agent''s state table: the first row whose condition holds is taken, those of any state first';

REVOKE ALL ON FUNCTION pgquorum_internal.failover_states() FROM PUBLIC;
GRANT EXECUTE ON FUNCTION pgquorum_internal.failover_states() TO pgquorum_monitor;
REVOKE ALL ON system.failover_states FROM PUBLIC;
GRANT SELECT ON system.failover_states TO pgquorum_monitor;

-- 20_verbs.sql
-- Actions on the cluster. Each works on every member, standbys included.

CREATE FUNCTION system.failover(target text DEFAULT NULL, timeout interval DEFAULT '60 seconds')
RETURNS text LANGUAGE c VOLATILE PARALLEL UNSAFE AS 'MODULE_PATHNAME', 'pgquorum_failover';
COMMENT ON FUNCTION system.failover(text, interval) IS
  'planned switchover to the target, or to the best node: refused with a reason when it is not safe; returns when the new primary serves';

CREATE FUNCTION system.force_failover(target text DEFAULT NULL, accept_loss boolean DEFAULT false,
                                      timeout interval DEFAULT '60 seconds')
RETURNS text LANGUAGE c VOLATILE PARALLEL UNSAFE AS 'MODULE_PATHNAME', 'pgquorum_force_failover';
COMMENT ON FUNCTION system.force_failover(text, boolean, interval) IS
  'failover without the checks of health and lag; with accept_loss also without a full quorum, which may lose acknowledged commits';

CREATE FUNCTION system.create_join_token(ttl interval DEFAULT '1 hour')
RETURNS text LANGUAGE c VOLATILE PARALLEL UNSAFE AS 'MODULE_PATHNAME', 'pgquorum_create_join_token';
COMMENT ON FUNCTION system.create_join_token(interval) IS 'a token with which one node may join the cluster once';

CREATE FUNCTION system.remove_member(node text, timeout interval DEFAULT '60 seconds')
RETURNS void LANGUAGE c VOLATILE PARALLEL UNSAFE AS 'MODULE_PATHNAME', 'pgquorum_remove_member';
COMMENT ON FUNCTION system.remove_member(text, interval) IS
  'takes a node out of the cluster for good; refused for the primary';

CREATE FUNCTION system.restart_node(node text, timeout interval DEFAULT '60 seconds')
RETURNS void LANGUAGE c VOLATILE PARALLEL UNSAFE AS 'MODULE_PATHNAME', 'pgquorum_restart_node';
COMMENT ON FUNCTION system.restart_node(text, interval) IS
  'restarts the server of a standby, a witness or an observer, and returns when it is up again; refused where writes would stop';

CREATE FUNCTION system.set_priority(node text, priority integer)
RETURNS void LANGUAGE c VOLATILE PARALLEL UNSAFE AS 'MODULE_PATHNAME', 'pgquorum_set_priority';
COMMENT ON FUNCTION system.set_priority(text, integer) IS
  'priority of a node as primary, 0 to 100: higher is preferred, 0 is never chosen by itself';

CREATE FUNCTION system.pause_failover()
RETURNS void LANGUAGE c VOLATILE PARALLEL UNSAFE AS 'MODULE_PATHNAME', 'pgquorum_pause_failover';
COMMENT ON FUNCTION system.pause_failover() IS 'no automatic failover until system.resume_failover(); planned ones still work';

CREATE FUNCTION system.resume_failover()
RETURNS void LANGUAGE c VOLATILE PARALLEL UNSAFE AS 'MODULE_PATHNAME', 'pgquorum_resume_failover';
COMMENT ON FUNCTION system.resume_failover() IS 'ends system.pause_failover()';

REVOKE ALL ON FUNCTION system.failover(text, interval), system.force_failover(text, boolean, interval),
  system.create_join_token(interval), system.remove_member(text, interval), system.set_priority(text, integer),
  system.restart_node(text, interval), system.pause_failover(), system.resume_failover() FROM PUBLIC;
GRANT EXECUTE ON FUNCTION system.failover(text, interval), system.force_failover(text, boolean, interval),
  system.create_join_token(interval), system.remove_member(text, interval), system.set_priority(text, integer),
  system.restart_node(text, interval), system.pause_failover(), system.resume_failover() TO pgquorum_admin;

-- 30_settings.sql
-- Settings of the cluster: ALTER SYSTEM SET changes them on every node at once, on whichever member it runs.

CREATE FUNCTION pgquorum_internal.settings(
  OUT name text, OUT value text, OUT unit text, OUT default_value text, OUT allowed text)
RETURNS SETOF record LANGUAGE c VOLATILE STRICT PARALLEL RESTRICTED AS 'MODULE_PATHNAME', 'pgquorum_settings';
COMMENT ON FUNCTION pgquorum_internal.settings() IS 'settings of the cluster as this node has applied them';

CREATE VIEW system.cluster_settings AS
SELECT name, value, unit, default_value, value <> default_value AS changed, allowed
FROM pgquorum_internal.settings();
COMMENT ON VIEW system.cluster_settings IS 'settings of the cluster, the same on every node; empty on a standalone server';
COMMENT ON COLUMN system.cluster_settings.value IS 'in the unit of the next column';
COMMENT ON COLUMN system.cluster_settings.unit IS 'ms or B (bytes); NULL for numbers and words';
COMMENT ON COLUMN system.cluster_settings.allowed IS 'range, or the words that may be set';

REVOKE ALL ON FUNCTION pgquorum_internal.settings() FROM PUBLIC;
GRANT EXECUTE ON FUNCTION pgquorum_internal.settings() TO pgquorum_monitor;
REVOKE ALL ON system.cluster_settings FROM PUBLIC;
GRANT SELECT ON system.cluster_settings TO pgquorum_monitor;

-- 40_fusion.sql
CREATE FUNCTION pgquorum_internal.fusion_table_handler(internal) RETURNS table_am_handler
LANGUAGE c STRICT AS 'MODULE_PATHNAME', 'pgquorum_fusion_table_handler';
COMMENT ON FUNCTION pgquorum_internal.fusion_table_handler(internal) IS 'the functions of the table access method fusion';
REVOKE ALL ON FUNCTION pgquorum_internal.fusion_table_handler(internal) FROM PUBLIC;

CREATE ACCESS METHOD fusion TYPE TABLE HANDLER pgquorum_internal.fusion_table_handler;
COMMENT ON ACCESS METHOD fusion IS 'tables in pgquorum.fusion_storage';

CREATE FUNCTION pgquorum_internal.fusion_index_handler(internal) RETURNS index_am_handler
LANGUAGE c STRICT AS 'MODULE_PATHNAME', 'pgquorum_fusion_index_handler';
COMMENT ON FUNCTION pgquorum_internal.fusion_index_handler(internal) IS 'the functions of the index access method fusion_btree';
REVOKE ALL ON FUNCTION pgquorum_internal.fusion_index_handler(internal) FROM PUBLIC;

CREATE ACCESS METHOD fusion_btree TYPE INDEX HANDLER pgquorum_internal.fusion_index_handler;
COMMENT ON ACCESS METHOD fusion_btree IS 'indexes of fusion tables';

CREATE FUNCTION system.fusion_table_size(regclass) RETURNS bigint
LANGUAGE c STRICT AS 'MODULE_PATHNAME', 'pgquorum_fusion_table_size';
COMMENT ON FUNCTION system.fusion_table_size(regclass) IS 'bytes of a fusion table with its large values, or of one of its indexes; NULL for other relations. pg_relation_size knows nothing of them';
REVOKE ALL ON FUNCTION system.fusion_table_size(regclass) FROM PUBLIC;
GRANT EXECUTE ON FUNCTION system.fusion_table_size(regclass) TO pgquorum_monitor;

CREATE FUNCTION system.fusion_indexes_size(regclass) RETURNS bigint LANGUAGE sql STABLE STRICT
SET search_path = pg_catalog AS 'SELECT sum(system.fusion_table_size(indexrelid))::bigint FROM pg_index WHERE indrelid = $1';
COMMENT ON FUNCTION system.fusion_indexes_size(regclass) IS 'bytes of all indexes of a fusion table; NULL when it has none';
REVOKE ALL ON FUNCTION system.fusion_indexes_size(regclass) FROM PUBLIC;
GRANT EXECUTE ON FUNCTION system.fusion_indexes_size(regclass) TO pgquorum_monitor;

CREATE FUNCTION pgquorum_internal.fusion_storage(
  OUT directory text, OUT state text, OUT reason text, OUT processes integer, OUT opened_at timestamptz,
  OUT recovery_us bigint, OUT recovery_records bigint, OUT recovery_changes bigint, OUT recovery_bytes bigint,
  OUT recovery_torn_pages integer, OUT recovery_committed bigint, OUT recovery_aborted bigint)
RETURNS SETOF record LANGUAGE c STABLE STRICT AS 'MODULE_PATHNAME', 'pgquorum_fusion_storage';
COMMENT ON FUNCTION pgquorum_internal.fusion_storage() IS 'row of system.fusion_storage';

CREATE FUNCTION pgquorum_internal.fusion_cache(
  OUT pages bigint, OUT used bigint, OUT dirty bigint, OUT pinned bigint, OUT hits bigint, OUT misses bigint,
  OUT evictions bigint, OUT written bigint, OUT written_by_backends bigint, OUT write_batches bigint,
  OUT grants bigint, OUT grants_returned bigint, OUT grants_refused bigint, OUT read_ahead bigint)
RETURNS SETOF record LANGUAGE c STABLE STRICT AS 'MODULE_PATHNAME', 'pgquorum_fusion_cache';
COMMENT ON FUNCTION pgquorum_internal.fusion_cache() IS 'row of system.fusion_cache';

CREATE FUNCTION pgquorum_internal.fusion_redo(
  OUT thread bigint, OUT inserted_to bigint, OUT durable_to bigint, OUT records bigint, OUT flushes bigint,
  OUT flushes_shared bigint, OUT buffer_full bigint)
RETURNS SETOF record LANGUAGE c STABLE STRICT AS 'MODULE_PATHNAME', 'pgquorum_fusion_redo';
COMMENT ON FUNCTION pgquorum_internal.fusion_redo() IS 'row of system.fusion_redo';

CREATE FUNCTION pgquorum_internal.fusion_checkpoint(
  OUT redo_from bigint, OUT redo_bytes bigint, OUT checkpoints bigint, OUT last_at timestamptz)
RETURNS SETOF record LANGUAGE c STABLE STRICT AS 'MODULE_PATHNAME', 'pgquorum_fusion_checkpoint';
COMMENT ON FUNCTION pgquorum_internal.fusion_checkpoint() IS 'row of system.fusion_checkpoint';

CREATE FUNCTION pgquorum_internal.fusion_transactions(
  OUT next_transaction bigint, OUT last_commit_number bigint, OUT oldest_snapshot bigint, OUT oldest_open_transaction bigint)
RETURNS SETOF record LANGUAGE c STABLE STRICT AS 'MODULE_PATHNAME', 'pgquorum_fusion_transactions';
COMMENT ON FUNCTION pgquorum_internal.fusion_transactions() IS 'row of system.fusion_transactions';

CREATE FUNCTION pgquorum_internal.fusion_instances(
  OUT instance integer, OUT host text, OUT state text, OUT this_server boolean, OUT renewals bigint, OUT renewed_at timestamptz)
RETURNS SETOF record LANGUAGE c VOLATILE STRICT AS 'MODULE_PATHNAME', 'pgquorum_fusion_instances';
COMMENT ON FUNCTION pgquorum_internal.fusion_instances() IS 'rows of system.fusion_instances';

CREATE FUNCTION pgquorum_internal.fusion_recovery_progress(
  OUT phase text, OUT redo_bytes bigint, OUT redo_bytes_total bigint, OUT pages_written bigint)
RETURNS SETOF record LANGUAGE c VOLATILE STRICT AS 'MODULE_PATHNAME', 'pgquorum_fusion_recovery_progress';
COMMENT ON FUNCTION pgquorum_internal.fusion_recovery_progress() IS 'row of system.fusion_recovery_progress';

CREATE VIEW system.fusion_storage AS SELECT * FROM pgquorum_internal.fusion_storage();
COMMENT ON VIEW system.fusion_storage IS 'the storage of fusion tables: whether it is open, why not, and what its recovery did; no row without pgquorum.fusion_storage';
CREATE VIEW system.fusion_cache AS SELECT * FROM pgquorum_internal.fusion_cache();
COMMENT ON VIEW system.fusion_cache IS 'pages of fusion tables in shared memory, counted since the storage was opened; no row while it is not open';
CREATE VIEW system.fusion_redo AS SELECT * FROM pgquorum_internal.fusion_redo();
COMMENT ON VIEW system.fusion_redo IS 'the redo of fusion tables; positions are bytes in the thread';
CREATE VIEW system.fusion_checkpoint AS SELECT * FROM pgquorum_internal.fusion_checkpoint();
COMMENT ON VIEW system.fusion_checkpoint IS 'where a recovery of the fusion storage would begin now, and how much redo it would read';
CREATE VIEW system.fusion_transactions AS SELECT * FROM pgquorum_internal.fusion_transactions();
COMMENT ON VIEW system.fusion_transactions IS 'numbers of fusion transactions; vacuum removes what commits up to oldest_snapshot have removed';
CREATE VIEW system.fusion_instances AS SELECT * FROM pgquorum_internal.fusion_instances();
COMMENT ON VIEW system.fusion_instances IS 'who uses the storage of fusion tables, as the storage itself says: votes that their servers renew once a second';
CREATE VIEW system.fusion_recovery_progress AS SELECT * FROM pgquorum_internal.fusion_recovery_progress();
COMMENT ON VIEW system.fusion_recovery_progress IS 'how far the recovery of the fusion storage is; the redo is read twice, and its size is 0 before it was read once; no row when none runs';

DO $$
DECLARE name text;
BEGIN
  FOREACH name IN ARRAY ARRAY['storage', 'recovery_progress', 'instances', 'cache', 'redo', 'checkpoint', 'transactions'] LOOP
    EXECUTE format('REVOKE ALL ON FUNCTION pgquorum_internal.fusion_%s() FROM PUBLIC', name);
    EXECUTE format('GRANT EXECUTE ON FUNCTION pgquorum_internal.fusion_%s() TO pgquorum_monitor', name);
    EXECUTE format('REVOKE ALL ON system.fusion_%s FROM PUBLIC', name);
    EXECUTE format('GRANT SELECT ON system.fusion_%s TO pgquorum_monitor', name);
  END LOOP;
END $$;

-- 41_fusion_check.sql
CREATE FUNCTION system.fusion_check(remove_leaked boolean DEFAULT false, OUT relation text, OUT problem text)
RETURNS SETOF record LANGUAGE c VOLATILE STRICT AS 'MODULE_PATHNAME', 'pgquorum_fusion_check';
COMMENT ON FUNCTION system.fusion_check(boolean) IS 'what is wrong with the fusion tables of this database: pages and large values of tables, pages of indexes, indexes against their tables, segments of no relation; waits for writers, table by table';
REVOKE ALL ON FUNCTION system.fusion_check(boolean) FROM PUBLIC;

-- 42_fusion_backup.sql
CREATE FUNCTION system.fusion_backup(directory text, OUT "position" pg_lsn, OUT bytes bigint, OUT pages bigint)
RETURNS SETOF record LANGUAGE c VOLATILE STRICT AS 'MODULE_PATHNAME', 'pgquorum_fusion_backup';
COMMENT ON FUNCTION system.fusion_backup(text) IS 'copies data directory and fusion storage, as they are at one moment, into a new or empty directory of the server; sessions go on meanwhile. position: that moment; pages: of fusion tables, each verified';
REVOKE ALL ON FUNCTION system.fusion_backup(text) FROM PUBLIC;

CREATE FUNCTION pgquorum_internal.fusion_backup_progress(
  OUT pid integer, OUT phase text, OUT started_at timestamptz, OUT data_bytes bigint, OUT data_bytes_total bigint,
  OUT storage_bytes bigint, OUT storage_bytes_total bigint, OUT pages_verified bigint, OUT redo_bytes bigint)
RETURNS SETOF record LANGUAGE c VOLATILE STRICT AS 'MODULE_PATHNAME', 'pgquorum_fusion_backup_progress';
COMMENT ON FUNCTION pgquorum_internal.fusion_backup_progress() IS 'row of system.fusion_backup_progress';
REVOKE ALL ON FUNCTION pgquorum_internal.fusion_backup_progress() FROM PUBLIC;
GRANT EXECUTE ON FUNCTION pgquorum_internal.fusion_backup_progress() TO pgquorum_monitor;
CREATE VIEW system.fusion_backup_progress AS SELECT * FROM pgquorum_internal.fusion_backup_progress();
COMMENT ON VIEW system.fusion_backup_progress IS 'the call of system.fusion_backup() that is running, and how far it is; no row when there is none';
REVOKE ALL ON system.fusion_backup_progress FROM PUBLIC;
GRANT SELECT ON system.fusion_backup_progress TO pgquorum_monitor;

-- 45_replication.sql
-- Multi-master: catalogue of a site. One group in a database; its tables, its peers, what is kept beside rows.

CREATE TABLE pgquorum_internal.replication_group (
  name text PRIMARY KEY,
  conflict_strategy text NOT NULL,
  primary_site integer,
  conflict_function text,
  inserts text,
  deletions text,
  write_quorum integer NOT NULL DEFAULT 1,
  read_quorum integer NOT NULL DEFAULT 1,
  site_id integer NOT NULL CHECK (site_id BETWEEN 1 AND 65535),
  created_at timestamptz NOT NULL DEFAULT now(),
  deletions_forgotten_before timestamptz, -- the stable line: every site has applied all that is older
  writers_before integer[], -- the sites that there have been until then
  takes_writes boolean NOT NULL DEFAULT true, -- false: it was a standby, and not all others have connected yet
  -- The sites that this one is a physical copy of, the oldest first, and the first transaction id here that is no longer theirs.
  forebears integer[] NOT NULL DEFAULT '{}',
  forebear_ends xid8[] NOT NULL DEFAULT '{}',
  only_one boolean NOT NULL DEFAULT true UNIQUE CHECK (only_one)
);
CREATE FUNCTION pgquorum_internal.catalogue_has_changed() RETURNS trigger
LANGUAGE c VOLATILE PARALLEL UNSAFE AS '$libdir/pgquorum_replication', 'pgquorum_catalogue_has_changed';
COMMENT ON FUNCTION pgquorum_internal.catalogue_has_changed() IS 'sessions that remember the table read it anew once this transaction commits';
REVOKE ALL ON FUNCTION pgquorum_internal.catalogue_has_changed() FROM PUBLIC;
CREATE TRIGGER has_changed AFTER INSERT OR UPDATE OR DELETE ON pgquorum_internal.replication_group
FOR EACH ROW EXECUTE FUNCTION pgquorum_internal.catalogue_has_changed();
ALTER TABLE pgquorum_internal.replication_group ENABLE ALWAYS TRIGGER has_changed;
CREATE TABLE pgquorum_internal.replication_site (
  site_id integer PRIMARY KEY CHECK (site_id BETWEEN 1 AND 65535),
  conninfo text NOT NULL,
  has_slot boolean NOT NULL DEFAULT false,
  copy_pending boolean NOT NULL DEFAULT false,
  copied_lsn pg_lsn,
  primaries jsonb,
  own_primary integer,
  parent_conninfo text,
  joined_at timestamptz NOT NULL DEFAULT now()
);
COMMENT ON COLUMN pgquorum_internal.replication_site.has_slot IS 'this site has made its replication slot there';
COMMENT ON COLUMN pgquorum_internal.replication_site.copy_pending IS 'this site lacks rows that were there before: it has joined through that one, or one of the two has failed over';
COMMENT ON COLUMN pgquorum_internal.replication_site.copied_lsn IS 'position of that site up to which its rows have been copied';
COMMENT ON COLUMN pgquorum_internal.replication_site.primaries IS 'the servers that have been its primary, as far as this site has followed them';
COMMENT ON COLUMN pgquorum_internal.replication_site.own_primary IS 'the primary of this site that has acknowledged to it last (site_primary.number); NULL: the first';
COMMENT ON COLUMN pgquorum_internal.replication_site.parent_conninfo IS 'of a site that began as a standby of this one: how it reaches this one';
CREATE TABLE pgquorum_internal.replicated_table (
  relation oid PRIMARY KEY,
  conflict_strategy text,
  primary_site integer,
  conflict_function text,
  column_level boolean NOT NULL DEFAULT false,
  key_updates boolean NOT NULL DEFAULT false,
  inserts text,
  deletions text,
  added_at timestamptz NOT NULL DEFAULT now()
);
-- The stamp of a tombstone is the commit timestamp of the transaction that wrote it.
CREATE TABLE pgquorum_internal.tombstone (
  relation oid,
  key bytea,
  PRIMARY KEY (relation, key)
);
CREATE TABLE pgquorum_internal.replication_conflict (
  id bigint GENERATED ALWAYS AS IDENTITY PRIMARY KEY,
  detected_at timestamptz NOT NULL DEFAULT clock_timestamp(),
  table_name text NOT NULL, kind text NOT NULL, outcome text NOT NULL, operation text NOT NULL,
  local_site_id integer, local_time timestamptz, remote_site_id integer NOT NULL, remote_time timestamptz NOT NULL,
  local_row json, remote_row json, strategy text NOT NULL
);
CREATE TABLE pgquorum_internal.dead_letter (
  id bigint GENERATED ALWAYS AS IDENTITY PRIMARY KEY,
  failed_at timestamptz NOT NULL DEFAULT clock_timestamp(),
  table_name text NOT NULL, operation text NOT NULL,
  remote_site_id integer NOT NULL, remote_time timestamptz NOT NULL, remote_row json,
  row_key text NOT NULL, change bytea NOT NULL, -- as it came: what is tried again
  retry_requested boolean NOT NULL DEFAULT false, attempts integer NOT NULL DEFAULT 1,
  sqlstate text NOT NULL, message text NOT NULL, detail text
);
-- What the workers say of themselves, once a second; worth nothing after a crash.
CREATE UNLOGGED TABLE pgquorum_internal.replication_activity (
  site_id integer PRIMARY KEY,
  state text NOT NULL, last_error text,
  transactions bigint NOT NULL, row_changes bigint NOT NULL, conflicts bigint NOT NULL, repeats bigint NOT NULL,
  pid integer NOT NULL, reported_at timestamptz NOT NULL,
  clock_ahead_ms bigint
);

CREATE FUNCTION pgquorum_internal.ask_site(conninfo text, statement text) RETURNS text
LANGUAGE c VOLATILE STRICT PARALLEL UNSAFE AS '$libdir/pgquorum_replication', 'pgquorum_ask_site';
COMMENT ON FUNCTION pgquorum_internal.ask_site(text, text) IS 'first value of a statement that another site runs';

CREATE FUNCTION pgquorum_internal.replication_guard() RETURNS trigger
LANGUAGE c AS '$libdir/pgquorum_replication', 'pgquorum_replication_guard';
COMMENT ON FUNCTION pgquorum_internal.replication_guard() IS 'trigger of replicated tables: tombstones, keys, order of time';

CREATE FUNCTION pgquorum_internal.stamp_of(writer xid, OUT "time" bigint, OUT site integer)
LANGUAGE c STABLE STRICT PARALLEL UNSAFE AS '$libdir/pgquorum_replication', 'pgquorum_stamp_of';
COMMENT ON FUNCTION pgquorum_internal.stamp_of(xid) IS
  'when and at which site the rows of a transaction here were written; microseconds since 2000, 0: nobody knows any more';

-- ---- a site ----------------------------------------------------------------------------------------------

CREATE FUNCTION pgquorum_internal.check_replication_server() RETURNS void
LANGUAGE plpgsql STABLE SET search_path = pg_catalog AS $$
BEGIN
  IF NOT (SELECT rolsuper FROM pg_roles WHERE rolname = current_user) THEN
    RAISE EXCEPTION 'only a superuser may set up replication between sites' USING ERRCODE = '42501';
  END IF;
  IF pg_is_in_recovery() THEN
    RAISE EXCEPTION 'this server is a standby' USING ERRCODE = '25006', HINT = 'Ask the site''s primary.';
  END IF;
  PERFORM pgquorum_internal.check_replication_settings();
END
$$;

CREATE FUNCTION pgquorum_internal.check_replication_settings() RETURNS void
LANGUAGE plpgsql STABLE SET search_path = pg_catalog AS $$
DECLARE
  databases text := current_setting('pgquorum.replication_databases');
BEGIN
  IF current_setting('wal_level') <> 'logical' THEN
    RAISE EXCEPTION 'wal_level is not logical' USING ERRCODE = '55000',
      HINT = 'Set wal_level = logical and restart the server.';
  END IF;
  IF current_setting('track_commit_timestamp') <> 'on' THEN
    RAISE EXCEPTION 'track_commit_timestamp is off' USING ERRCODE = '55000',
      DETAIL = 'Conflicts are decided by the times at which rows were committed.',
      HINT = 'Set track_commit_timestamp = on and restart the server.';
  END IF;
  IF current_database() NOT IN (SELECT btrim(d) FROM string_to_table(databases, ',') d) THEN
    RAISE EXCEPTION 'no replication worker runs for database "%"', current_database() USING ERRCODE = '55000',
      DETAIL = format('pgquorum.replication_databases is "%s".', databases),
      HINT = 'Name the database in pgquorum.replication_databases and restart the server.';
  END IF;
END
$$;

CREATE FUNCTION pgquorum_internal.own_group(group_name text) RETURNS pgquorum_internal.replication_group
LANGUAGE plpgsql STABLE SET search_path = pg_catalog AS $$
DECLARE
  g pgquorum_internal.replication_group;
BEGIN
  SELECT * INTO g FROM pgquorum_internal.replication_group WHERE name = group_name;
  IF NOT FOUND THEN
    RAISE EXCEPTION 'this database is in no replication group "%"', coalesce(group_name, 'NULL')
      USING ERRCODE = '42704', HINT = 'system.replication_groups shows the group that it is in.';
  END IF;
  PERFORM pgquorum_internal.require_own_identity();
  RETURN g;
END
$$;

-- A name that says which database of which running server this is. Physical copies share their system identifier.
CREATE FUNCTION pgquorum_internal.database_identity() RETURNS text
LANGUAGE sql STABLE SET search_path = pg_catalog
AS $$
  SELECT concat_ws('/', system_identifier, extract(epoch FROM pg_postmaster_start_time()), d.oid)
  FROM pg_control_system(), pg_database d WHERE d.datname = current_database()
$$;

CREATE FUNCTION pgquorum_internal.check_group_free() RETURNS void
LANGUAGE plpgsql STABLE SET search_path = pg_catalog AS $$
DECLARE
  existing text := (SELECT name FROM pgquorum_internal.replication_group);
  prefix text := (SELECT format('^pgquorum_%s_', oid) FROM pg_database WHERE datname = current_database());
BEGIN
  -- An origin's old position would make a new group skip changes.
  IF existing IS NULL AND (EXISTS (SELECT FROM pg_replication_origin WHERE roname ~ prefix)
                           OR EXISTS (SELECT FROM pg_replication_slots WHERE slot_name ~ prefix)) THEN
    RAISE EXCEPTION 'what is left of this database''s former group is still being taken away' USING ERRCODE = '55000',
      HINT = 'Try again in a second.';
  END IF;
  IF existing IS NOT NULL THEN
    RAISE EXCEPTION 'this database is already in replication group "%"', existing
      USING ERRCODE = '42710', DETAIL = 'A database is in one group at most.';
  END IF;
END
$$;

CREATE FUNCTION system.create_replication_group(name text, conflict_strategy text DEFAULT 'last_writer_wins',
  primary_site integer DEFAULT NULL, write_quorum integer DEFAULT 1, read_quorum integer DEFAULT 1,
  conflict_function regproc DEFAULT NULL, inserts text DEFAULT NULL, deletions text DEFAULT NULL)
RETURNS integer LANGUAGE plpgsql VOLATILE PARALLEL UNSAFE SET search_path = pg_catalog AS $$
DECLARE
  own_id integer := pgquorum_internal.first_site_id();
  rules record := pgquorum_internal.declared_rules(conflict_strategy, primary_site, false, conflict_function, false, inserts, deletions);
BEGIN
  PERFORM pgquorum_internal.check_strategy(rules, false);
  PERFORM pgquorum_internal.check_quorum('write_quorum', write_quorum), pgquorum_internal.check_quorum('read_quorum', read_quorum);
  PERFORM pgquorum_internal.check_replication_server();
  IF name IS NULL OR name !~ '^[a-z][a-z0-9_]{0,31}$' THEN
    RAISE EXCEPTION 'invalid name of a replication group: "%"', coalesce(name, 'NULL')
      USING ERRCODE = '22023', HINT = 'Use up to 32 lower-case letters, digits and underscores, a letter first.';
  END IF;
  PERFORM pgquorum_internal.check_group_free();
  INSERT INTO pgquorum_internal.replication_group (name, conflict_strategy, primary_site, write_quorum, read_quorum, conflict_function,
                                                   inserts, deletions, site_id)
  VALUES ($1, rules.strategy, $3, $4, $5, rules.conflict_function, rules.inserts, rules.deletions, own_id);
  PERFORM pgquorum_internal.take_site_id(own_id);
  RETURN own_id;
END
$$;
COMMENT ON FUNCTION system.create_replication_group(text, text, integer, integer, integer, regproc, text, text) IS
  'makes this database the first site of a group of writable sites; returns its site id. primary_site: for strategy primary; conflict_function: for strategy custom; inserts, deletions: strategies of their own for these conflicts';

-- ---- joining ---------------------------------------------------------------------------------------------

CREATE FUNCTION pgquorum_internal.add_site(group_name text, id integer, site_conninfo text) RETURNS text
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog AS $$
BEGIN
  PERFORM pgquorum_internal.own_group(group_name);
  INSERT INTO pgquorum_internal.replication_site (site_id, conninfo) VALUES (id, site_conninfo);
  RETURN 'added';
END
$$;

-- Taken back when a join fails half-way: only a site that nothing was exchanged with.
CREATE FUNCTION pgquorum_internal.forget_site(id integer) RETURNS text
LANGUAGE sql VOLATILE SET search_path = pg_catalog
AS $$ DELETE FROM pgquorum_internal.replication_site WHERE site_id = id AND NOT has_slot; SELECT 'forgotten'; $$;

-- Runs at the member that a new site joins through. Tells it what it needs to know.
CREATE FUNCTION pgquorum_internal.admit_site(group_name text, encoding text, identity text, site_conninfo text)
RETURNS json LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog AS $$
DECLARE
  g pgquorum_internal.replication_group := pgquorum_internal.own_group(group_name);
  id integer;
  tables json;
  until timestamptz := clock_timestamp() + '15 seconds';
BEGIN
  -- A new site often follows the removal of a lost one, whose last changes take a moment. Not under the lock: they need it.
  WHILE EXISTS (SELECT FROM system.replication_lost_sites) AND clock_timestamp() < until LOOP
    PERFORM pg_sleep(0.05);
  END LOOP;
  LOCK TABLE pgquorum_internal.replication_site IN SHARE ROW EXCLUSIVE MODE;
  tables := pgquorum_internal.tables_for_joiner();
  IF encoding <> getdatabaseencoding() THEN
    RAISE EXCEPTION 'the databases have different encodings' USING ERRCODE = '22023',
      DETAIL = format('%s there, %s here.', encoding, getdatabaseencoding());
  END IF;
  IF pgquorum_internal.ask_site(site_conninfo, 'SELECT pgquorum_internal.database_identity()') <> identity THEN
    RAISE EXCEPTION 'the new site is not at the address under which the others would look for it'
      USING ERRCODE = '22023', HINT = 'Give system.join_replication_group() own_conninfo: how others reach the new site.';
  END IF;
  id := pgquorum_internal.next_site_id();
  INSERT INTO pgquorum_internal.replication_site (site_id, conninfo) VALUES (id, site_conninfo);
  RETURN json_build_object('site_id', id, 'conflict_strategy', g.conflict_strategy, 'primary_site', g.primary_site,
    'conflict_function', g.conflict_function, 'inserts', g.inserts, 'deletions', g.deletions, 'write_quorum', g.write_quorum, 'through', g.site_id, 'tables', tables,
    'rules', pgquorum_internal.group_rules(), 'line', g.deletions_forgotten_before, 'writers', g.writers_before::text,
    'departed', (SELECT coalesce(json_agg(d.site_id), '[]'::json) FROM pgquorum_internal.departed_site d), 'sites',
    (SELECT coalesce(json_agg(json_build_object('site_id', s.site_id, 'conninfo', s.conninfo)), '[]'::json)
     FROM pgquorum_internal.replication_site s WHERE s.site_id <> id));
END
$$;

-- Of another site as a user gives it: its database has the name of this one unless it says otherwise.
CREATE FUNCTION pgquorum_internal.site_conninfo(conninfo text) RETURNS text
LANGUAGE plpgsql STABLE SET search_path = pg_catalog AS $$
BEGIN
  IF conninfo IS NULL OR conninfo ~ '^postgres(ql)?://' THEN
    RAISE EXCEPTION 'the connection string must consist of keywords and values' USING ERRCODE = '22023',
      HINT = 'For example: host=site2 port=5432 user=postgres dbname=app';
  END IF;
  RETURN format('dbname=''%s'' ', replace(replace(current_database(), '\', '\\'), '''', '\''')) || conninfo;
END
$$;

-- Unless it is given: the same credentials, another place. What stands last in a connection string counts.
CREATE FUNCTION pgquorum_internal.own_conninfo(conninfo text, given text) RETURNS text
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog AS $$
DECLARE
  address text;
BEGIN
  IF given IS NOT NULL THEN
    RETURN pgquorum_internal.site_conninfo(given);
  END IF;
  address := pgquorum_internal.ask_site(conninfo, 'SELECT pg_catalog.host(pg_catalog.inet_client_addr())');
  IF address IS NULL THEN  -- through a socket of this machine
    address := split_part(current_setting('unix_socket_directories'), ',', 1);
    address := coalesce(nullif(address, ''), 'localhost');
  END IF;
  RETURN conninfo || format(' hostaddr='''' host=%s port=%s dbname=''%s''', address, current_setting('port'),
                            replace(replace(current_database(), '\', '\\'), '''', '\'''));
END
$$;

CREATE FUNCTION system.join_replication_group(name text, conninfo text, own_conninfo text DEFAULT NULL)
RETURNS integer LANGUAGE plpgsql VOLATILE PARALLEL UNSAFE SET search_path = pg_catalog AS $$
DECLARE
  member text;
  own text;
  answer json;
  other record;
  told text[] := '{}';
  place text;
BEGIN
  PERFORM pgquorum_internal.check_replication_server();
  PERFORM pgquorum_internal.check_group_free();
  member := pgquorum_internal.site_conninfo(conninfo);
  own := pgquorum_internal.own_conninfo(member, own_conninfo);
  IF pgquorum_internal.ask_site(member, 'SELECT pgquorum_internal.database_identity()')
     = pgquorum_internal.database_identity() THEN
    RAISE EXCEPTION 'the connection string leads to this database itself' USING ERRCODE = '22023';
  END IF;
  answer := pgquorum_internal.ask_site(member, format('SELECT pgquorum_internal.admit_site(%L, %L, %L, %L)',
    name, getdatabaseencoding(), pgquorum_internal.database_identity(), own))::json;
  told := ARRAY[member];
  BEGIN
    FOR other IN SELECT * FROM json_to_recordset(answer -> 'sites') AS s(site_id integer, conninfo text) LOOP
      PERFORM pgquorum_internal.ask_site(other.conninfo,
        format('SELECT pgquorum_internal.add_site(%L, %s, %L)', name, answer ->> 'site_id', own));
      told := told || other.conninfo;
      INSERT INTO pgquorum_internal.replication_site (site_id, conninfo) VALUES (other.site_id, other.conninfo);
    END LOOP;
    INSERT INTO pgquorum_internal.replication_site (site_id, conninfo, copy_pending)
    VALUES ((answer ->> 'through')::integer, member, json_array_length(answer -> 'tables') > 0);
    INSERT INTO pgquorum_internal.departed_site (site_id) SELECT d::integer FROM json_array_elements_text(answer -> 'departed') d;
    INSERT INTO pgquorum_internal.replication_group (name, deletions_forgotten_before, writers_before, conflict_strategy, primary_site,
                                                     write_quorum, site_id, conflict_function, inserts, deletions)
    VALUES ($1, (answer ->> 'line')::timestamptz, (answer ->> 'writers')::integer[],
            answer ->> 'conflict_strategy', (answer ->> 'primary_site')::integer, (answer ->> 'write_quorum')::integer,
            (answer ->> 'site_id')::integer, answer ->> 'conflict_function', answer ->> 'inserts', answer ->> 'deletions');
    PERFORM pgquorum_internal.take_site_id((answer ->> 'site_id')::integer);
    PERFORM pgquorum_internal.check_former_folding((answer #> '{rules,folding}')::jsonb);
    PERFORM pgquorum_internal.take_group_rules($1, (answer ->> 'site_id')::integer, (answer -> 'rules')::jsonb);
    PERFORM pgquorum_internal.register_joining(t.schema, t.name, t.rules::pgquorum_internal.table_rules, t.signature, t.floors)
    FROM json_to_recordset(answer -> 'tables') AS t(schema text, name text, rules text, signature text, floors jsonb);
  EXCEPTION WHEN OTHERS THEN
    FOREACH place IN ARRAY told LOOP
      PERFORM pgquorum_internal.ask_site(place, format('SELECT pgquorum_internal.forget_site(%s)', answer ->> 'site_id'));
    END LOOP;
    RAISE;
  END;
  RETURN (answer ->> 'site_id')::integer;
END
$$;
COMMENT ON FUNCTION system.join_replication_group(text, text, text) IS
  'makes this database a site of the group that another one is in, and tells all sites; returns its site id';

-- 45_row_state.sql
-- Multi-master: what is kept beside rows whose state is more than two stamps (bgworkers/replication/core/conflict/kept.h),
-- and the rules of a table as its guard trigger carries them.

CREATE TABLE pgquorum_internal.row_state (
  relation oid,
  key bytea,
  writer xid NOT NULL,
  state bytea NOT NULL,
  settled boolean NOT NULL,
  PRIMARY KEY (relation, key)
);
COMMENT ON COLUMN pgquorum_internal.row_state.writer IS 'transaction that wrote the row that this is about; 0: there was none';
COMMENT ON COLUMN pgquorum_internal.row_state.settled IS 'holds nothing that could still be forgotten';

-- Rows that are not in their table because of others (sql/install/55_replication_references.sql). What is known of them is in
-- row_state, for no row.
CREATE TABLE pgquorum_internal.displaced_row (
  relation oid,
  key bytea,
  site_id integer NOT NULL, written_at timestamptz NOT NULL, -- of the write that would be shown; 0: older than replication
  reason text NOT NULL,
  row_value json NOT NULL,
  displaced_at timestamptz NOT NULL DEFAULT clock_timestamp(),
  PRIMARY KEY (relation, key)
);
CREATE INDEX ON pgquorum_internal.displaced_row (written_at, site_id);

CREATE VIEW system.displaced_rows AS
SELECT relation::regclass::text AS table_name, site_id, written_at, reason, displaced_at,
       CASE WHEN pg_catalog.pg_has_role('pgquorum_admin', 'USAGE') THEN row_value END AS row_value
FROM pgquorum_internal.displaced_row;
COMMENT ON VIEW system.displaced_rows IS
  'rows of replicated tables that are in none of the sites'' tables, as others stand in their way; they return by themselves when these do not any more';
COMMENT ON COLUMN system.displaced_rows.site_id IS 'who wrote the row last';
COMMENT ON COLUMN system.displaced_rows.reason IS 'the unique index or foreign key that it would violate';
COMMENT ON COLUMN system.displaced_rows.row_value IS 'the row. For pgquorum_admin';
REVOKE ALL ON system.displaced_rows FROM PUBLIC;
GRANT SELECT ON system.displaced_rows TO pgquorum_monitor;

-- The type that values of a column have: a domain is looked through.
CREATE FUNCTION pgquorum_internal.base_type(type oid) RETURNS oid
LANGUAGE sql STABLE STRICT SET search_path = pg_catalog AS $$
  WITH RECURSIVE t AS (
    SELECT oid, typbasetype FROM pg_type WHERE oid = type
    UNION ALL SELECT b.oid, b.typbasetype FROM t JOIN pg_type b ON b.oid = t.typbasetype)
  SELECT oid FROM t WHERE typbasetype = 0
$$;

CREATE FUNCTION pgquorum_internal.has_merging_columns(relation regclass) RETURNS boolean
LANGUAGE sql STABLE SET search_path = pg_catalog AS $$
  SELECT EXISTS (SELECT FROM pg_attribute a JOIN pg_type t ON t.oid = a.atttypid
                 WHERE a.attrelid = relation AND a.attnum > 0 AND NOT a.attisdropped
                   AND t.typnamespace::regnamespace::text = 'crdt')
$$;

-- How the conflicts of a table are decided. Without a strategy: as the group says.
CREATE TYPE pgquorum_internal.table_rules AS (strategy text, primary_site integer, column_level boolean, conflict_function text,
  key_updates boolean, deletions text, inserts text);

-- As the functions of schema system are told them. last_writer_wins goes by two names.
CREATE FUNCTION pgquorum_internal.declared_rules(strategy text, primary_site integer, column_level boolean, conflict_function regproc,
  key_updates boolean, inserts text, deletions text) RETURNS pgquorum_internal.table_rules
LANGUAGE sql STABLE SET search_path = pg_catalog AS $$
  SELECT ROW(replace(strategy, 'last_write_wins', 'last_writer_wins'), primary_site, coalesce(column_level, false),
             pgquorum_internal.qualified_name(conflict_function), coalesce(key_updates, false),
             replace(deletions, 'last_write_wins', 'last_writer_wins'),
             replace(inserts, 'last_write_wins', 'last_writer_wins'))::pgquorum_internal.table_rules
$$;

CREATE FUNCTION pgquorum_internal.rules_of(r pgquorum_internal.replicated_table) RETURNS pgquorum_internal.table_rules
LANGUAGE sql IMMUTABLE AS $$ SELECT r.conflict_strategy, r.primary_site, r.column_level, r.conflict_function, r.key_updates, r.deletions, r.inserts $$;

CREATE FUNCTION pgquorum_internal.effective_rules(declared pgquorum_internal.table_rules) RETURNS pgquorum_internal.table_rules
LANGUAGE sql STABLE SET search_path = pg_catalog AS $$
  SELECT CASE WHEN declared.strategy IS NULL
              THEN ROW(conflict_strategy, coalesce(declared.primary_site, primary_site), declared.column_level,
                       coalesce(declared.conflict_function, conflict_function), declared.key_updates,
                       coalesce(declared.deletions, deletions), coalesce(declared.inserts, inserts))::pgquorum_internal.table_rules
              ELSE declared END
  FROM pgquorum_internal.replication_group
$$;

-- What fits together. `merging`: the table has columns of replicated types.
CREATE FUNCTION pgquorum_internal.check_strategy(r pgquorum_internal.table_rules, merging boolean)
RETURNS void LANGUAGE plpgsql STABLE SET search_path = pg_catalog AS $$
DECLARE
  by_kind text[] := array_remove(ARRAY[r.inserts, r.deletions], NULL);
  used text[] := r.strategy || by_kind;
  by_stamp boolean := r.strategy IN ('last_writer_wins', 'error', 'skip');
BEGIN
  IF r.strategy IS NULL OR r.strategy NOT IN ('last_writer_wins', 'first_write_wins', 'primary', 'custom', 'vector_clock',
                                              'multi_value', 'error', 'skip') THEN
    RAISE EXCEPTION 'unknown conflict strategy "%"', coalesce(r.strategy, 'NULL')
      USING ERRCODE = '22023', HINT = 'There are last_writer_wins, first_write_wins, primary, custom, vector_clock, multi_value, error and skip.';
  ELSIF 'primary' = ANY (used) AND r.primary_site IS NULL THEN
    RAISE EXCEPTION 'strategy primary needs a site' USING ERRCODE = '22023', HINT = 'Give primary_site: the number of the site whose writes win.';
  ELSIF 'primary' <> ALL (used) AND r.primary_site IS NOT NULL THEN
    RAISE EXCEPTION 'strategy % has no primary site', r.strategy USING ERRCODE = '22023';
  ELSIF r.primary_site NOT BETWEEN 1 AND 65535 THEN
    RAISE EXCEPTION 'there is no site %', r.primary_site USING ERRCODE = '22023';
  ELSIF r.strategy = 'custom' AND r.conflict_function IS NULL THEN
    RAISE EXCEPTION 'strategy custom needs a function' USING ERRCODE = '22023',
      HINT = 'Give conflict_function: the function that decides between two versions of a row, at every site.';
  ELSIF r.strategy <> 'custom' AND r.conflict_function IS NOT NULL THEN
    RAISE EXCEPTION 'strategy % has no function', r.strategy USING ERRCODE = '22023', HINT = 'Use strategy custom.';
  ELSIF r.strategy IN ('custom', 'multi_value') AND r.column_level THEN
    RAISE EXCEPTION 'strategy % decides about whole rows', r.strategy USING ERRCODE = '22023', HINT = 'Use it without column_level.';
  ELSIF r.deletions NOT IN ('win', 'lose', 'last_writer_wins', 'first_write_wins', 'primary', 'error', 'skip') THEN
    RAISE EXCEPTION 'no strategy for deletions: "%"', r.deletions USING ERRCODE = '22023',
      HINT = 'They win or lose, or go by last_writer_wins, first_write_wins, primary, error or skip; NULL: like all conflicts.';
  ELSIF r.inserts NOT IN ('last_writer_wins', 'first_write_wins', 'primary', 'error', 'skip') THEN
    RAISE EXCEPTION 'no strategy for inserts: "%"', r.inserts USING ERRCODE = '22023',
      HINT = 'They go by last_writer_wins, first_write_wins, primary, error or skip; NULL: like all conflicts.';
  ELSIF r.strategy = 'multi_value' AND by_kind <> '{}' THEN
    RAISE EXCEPTION 'strategy multi_value keeps what met, of whatever kind' USING ERRCODE = '22023', HINT = 'Use it without inserts and deletions.';
  ELSIF by_stamp AND NOT by_kind <@ ARRAY['last_writer_wins', 'error', 'skip'] THEN
    RAISE EXCEPTION 'strategy % has only last_writer_wins, error and skip for inserts and deletions', r.strategy USING ERRCODE = '22023',
      DETAIL = 'It looks at nothing but the times of the last writes.',
      HINT = 'Use vector_clock, which shows the later write as last_writer_wins does, primary, first_write_wins or custom.';
  ELSIF NOT by_stamp AND by_kind && ARRAY['error', 'skip'] THEN
    RAISE EXCEPTION 'strategy % has no error and skip for inserts and deletions', r.strategy USING ERRCODE = '22023',
      HINT = 'Use last_writer_wins for the other conflicts.';
  ELSIF used && ARRAY['error', 'skip'] AND r.key_updates THEN
    RAISE EXCEPTION 'strategies error and skip decide about single keys' USING ERRCODE = '22023', HINT = 'Use them without key_updates.';
  ELSIF used && ARRAY['error', 'skip'] AND (r.column_level OR merging) THEN
    RAISE EXCEPTION 'strategies error and skip decide about whole rows, and leave sites different'
      USING ERRCODE = '22023', HINT = 'Use another strategy for tables with column-level merging or columns of replicated types.';
  END IF;
END
$$;

CREATE FUNCTION pgquorum_internal.qualified_name(f regproc) RETURNS text
LANGUAGE sql STABLE STRICT SET search_path = pg_catalog
AS $$ SELECT format('%I.%I', n.nspname, p.proname) FROM pg_proc p JOIN pg_namespace n ON n.oid = p.pronamespace WHERE p.oid = f $$;

-- Of strategy custom, as this site has it: raises when it cannot decide about rows of the table.
CREATE FUNCTION pgquorum_internal.check_conflict_function(relation regclass, function_name text) RETURNS void
LANGUAGE plpgsql STABLE SET search_path = pg_catalog AS $$
DECLARE
  row_type text := (SELECT format_type(reltype, NULL) FROM pg_class WHERE oid = relation);
  signature text := '%1$s(%2$s, %2$s, %2$s, integer, timestamptz, integer, timestamptz)';
  found oid := coalesce(to_regprocedure(format(signature, function_name, row_type)),
                        to_regprocedure(format(signature, function_name, 'anyelement')));
  wanted text := format('CREATE FUNCTION %1$s(base %2$s, older %2$s, newer %2$s, older_site integer, older_time timestamptz,'
                        ' newer_site integer, newer_time timestamptz) RETURNS %2$s IMMUTABLE …, at every site.', function_name, row_type);
  p pg_proc;
BEGIN
  SELECT * INTO p FROM pg_proc WHERE oid = found;
  IF found IS NULL OR p.prorettype NOT IN ('anyelement'::regtype, (SELECT reltype FROM pg_class WHERE oid = relation)) THEN
    RAISE EXCEPTION 'function % cannot decide about rows of table "%"', function_name, relation USING ERRCODE = '42883',
      DETAIL = format('There is none with such arguments and such a result at site %s.',
                      (SELECT g.site_id FROM pgquorum_internal.replication_group g)), HINT = wanted;
  ELSIF p.provolatile <> 'i' OR p.proisstrict THEN
    RAISE EXCEPTION 'function % cannot decide about rows of table "%"', function_name, relation USING ERRCODE = '22023',
      DETAIL = CASE WHEN p.proisstrict THEN 'It is strict; a row that was deleted is null.'
                    ELSE 'It is not immutable: sites might decide differently.' END, HINT = wanted;
  END IF;
END
$$;

-- What the guard of a table is told, as arguments of its trigger. Without any: last_writer_wins of plain columns.
CREATE FUNCTION pgquorum_internal.guard_arguments(relation regclass, declared pgquorum_internal.table_rules) RETURNS text
LANGUAGE plpgsql STABLE SET search_path = pg_catalog AS $$
DECLARE
  r pgquorum_internal.table_rules := pgquorum_internal.effective_rules(declared);
BEGIN
  IF array_remove(ARRAY[r.strategy, r.inserts, r.deletions], NULL) <@ ARRAY['last_writer_wins'] AND NOT r.column_level AND NOT pgquorum_internal.has_merging_columns(relation) THEN
    RETURN CASE WHEN r.key_updates THEN '''key_updates''' ELSE '' END;
  END IF;
  RETURN (SELECT string_agg(quote_literal(a), ', ') FROM unnest(ARRAY[
    'site=' || (SELECT g.site_id FROM pgquorum_internal.replication_group g),
    'strategy=' || r.strategy,
    'primary=' || r.primary_site, 'inserts=' || r.inserts,
    CASE WHEN r.strategy = 'custom' THEN 'function=' || r.conflict_function END,
    CASE WHEN r.column_level THEN 'column_level' END, CASE WHEN r.key_updates THEN 'key_updates' END,
    'deletions=' || r.deletions]) a WHERE a IS NOT NULL);
END
$$;

-- Sessions that begin from now on write replicated values under this site's number.
CREATE FUNCTION pgquorum_internal.take_site_id(id integer) RETURNS void
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog AS $$
BEGIN
  EXECUTE format('ALTER DATABASE %I SET pgquorum.crdt_site_id = %s', current_database(), id);
  PERFORM set_config('pgquorum.crdt_site_id', id::text, false);
END
$$;

-- ---- versions that nobody has decided about ------------------------------------------------------------------

CREATE FUNCTION system.row_versions(table_name regclass, OUT key jsonb, OUT site_id integer, OUT written_at timestamptz,
  OUT shown boolean, OUT deleted boolean, OUT row_value json) RETURNS SETOF record
LANGUAGE c VOLATILE STRICT PARALLEL UNSAFE AS '$libdir/pgquorum_replication', 'pgquorum_row_versions';
COMMENT ON FUNCTION system.row_versions(regclass) IS
  'rows of which several versions are kept, that sites wrote without knowing of each other''s; the next write of such a row replaces all of them';

CREATE FUNCTION system.choose_row_version(table_name regclass, key jsonb, site_id integer) RETURNS void
LANGUAGE plpgsql VOLATILE PARALLEL UNSAFE SET search_path = pg_catalog AS $$
DECLARE
  v record;
  chosen jsonb;
  shown boolean;
  condition text := (SELECT string_agg(format('%I = %L', k, choose_row_version.key ->> k), ' AND ')
                     FROM jsonb_object_keys(choose_row_version.key) k);
  columns text := (SELECT string_agg(quote_ident(a.attname), ', ' ORDER BY a.attnum)
                   FROM pg_attribute a JOIN pg_type t ON t.oid = a.atttypid
                   WHERE a.attrelid = table_name AND a.attnum > 0 AND NOT a.attisdropped AND a.attgenerated = ''
                     AND t.typnamespace::regnamespace::text <> 'crdt');
BEGIN
  SELECT * INTO v FROM system.row_versions(table_name) r
  WHERE r.key = choose_row_version.key AND r.site_id = choose_row_version.site_id;
  IF NOT FOUND THEN
    RAISE EXCEPTION 'there is no such version of a row of table "%"', coalesce(table_name::text, 'NULL') USING ERRCODE = '42704',
      HINT = 'system.row_versions() shows those that there are.';
  END IF;
  IF v.deleted THEN
    EXECUTE format('DELETE FROM %s WHERE %s', table_name, condition);
    RETURN;
  END IF;
  -- What merges stays as it is; its json is no state.
  chosen := v.row_value::jsonb - ARRAY(SELECT a.attname::text FROM pg_attribute a JOIN pg_type t ON t.oid = a.atttypid
                                       WHERE a.attrelid = table_name AND t.typnamespace::regnamespace::text = 'crdt');
  EXECUTE format('SELECT EXISTS (SELECT FROM %s WHERE %s)', table_name, condition) INTO shown;
  IF shown THEN
    -- Columns that only defaults may be assigned to stay; there is always one that can be: a key stays the same by it.
    columns := (SELECT string_agg(c, ', ') FROM unnest(string_to_array(columns, ', ')) c
                WHERE NOT EXISTS (SELECT FROM pg_attribute WHERE attrelid = table_name AND quote_ident(attname) = c AND attidentity = 'a'));
    EXECUTE format('UPDATE %1$s SET (%2$s) = (SELECT %2$s FROM jsonb_populate_record(NULL::%1$s, $1)) WHERE %3$s',
                   table_name, columns, condition) USING chosen;
  ELSE
    EXECUTE format('INSERT INTO %1$s (%2$s) OVERRIDING SYSTEM VALUE SELECT %2$s FROM jsonb_populate_record(NULL::%1$s, $1)',
                   table_name, columns) USING chosen;
  END IF;
END
$$;
COMMENT ON FUNCTION system.choose_row_version(regclass, jsonb, integer) IS
  'makes a row, at every site, what it is in the version of one of them; for key and sites see system.row_versions()';

-- ---- for sites that join, and for what is over ---------------------------------------------------------------

CREATE FUNCTION pgquorum_internal.row_knowledge(relation oid, place tid) RETURNS bytea
LANGUAGE c STABLE STRICT PARALLEL UNSAFE AS '$libdir/pgquorum_replication', 'pgquorum_row_knowledge';
CREATE FUNCTION pgquorum_internal.kept_knowledge(relation oid, key bytea) RETURNS bytea
LANGUAGE c STABLE STRICT PARALLEL UNSAFE AS '$libdir/pgquorum_replication', 'pgquorum_kept_knowledge';
CREATE FUNCTION pgquorum_internal.shrink_state(relation oid, key bytea, forgettable timestamptz) RETURNS boolean
LANGUAGE c VOLATILE STRICT PARALLEL UNSAFE AS '$libdir/pgquorum_replication', 'pgquorum_shrink_state';
CREATE FUNCTION pgquorum_internal.reshape_states(relation regclass) RETURNS void
LANGUAGE c VOLATILE STRICT PARALLEL UNSAFE AS '$libdir/pgquorum_replication', 'pgquorum_reshape_states';

-- The table's own rights decide what they show and write.
GRANT EXECUTE ON FUNCTION system.row_versions(regclass), system.choose_row_version(regclass, jsonb, integer) TO PUBLIC;
REVOKE ALL ON FUNCTION pgquorum_internal.declared_rules(text, integer, boolean, regproc, boolean, text, text), pgquorum_internal.base_type(oid), pgquorum_internal.has_merging_columns(regclass),
  pgquorum_internal.rules_of(pgquorum_internal.replicated_table), pgquorum_internal.effective_rules(pgquorum_internal.table_rules), pgquorum_internal.qualified_name(regproc),
  pgquorum_internal.check_conflict_function(regclass, text),
  pgquorum_internal.guard_arguments(regclass, pgquorum_internal.table_rules), pgquorum_internal.take_site_id(integer),
  pgquorum_internal.check_strategy(pgquorum_internal.table_rules, boolean), pgquorum_internal.row_knowledge(oid, tid),
  pgquorum_internal.kept_knowledge(oid, bytea), pgquorum_internal.shrink_state(oid, bytea, timestamptz),
  pgquorum_internal.reshape_states(regclass) FROM PUBLIC;

-- 45_transport.sql
-- Multi-master: how changes come from this site to others. Their workers call these.

CREATE FUNCTION pgquorum_internal.peer_position(site_id integer, is_new boolean) RETURNS pg_lsn
LANGUAGE c VOLATILE STRICT PARALLEL UNSAFE AS '$libdir/pgquorum_replication', 'pgquorum_peer_position';
COMMENT ON FUNCTION pgquorum_internal.peer_position(integer, boolean) IS
  'position from which on this site keeps its changes for another one; makes one for a new site; null: nothing is kept';

CREATE PROCEDURE pgquorum_internal.send_changes(record_version integer, own_site_id integer, site_id integer, from_lsn pg_lsn)
LANGUAGE c AS '$libdir/pgquorum_replication', 'pgquorum_send_changes';
COMMENT ON PROCEDURE pgquorum_internal.send_changes(integer, integer, integer, pg_lsn) IS
  'sends this site''s changes to another one, as long as it listens';

CREATE FUNCTION pgquorum_internal.senders(OUT pid integer, OUT relation oid, OUT sent bigint, OUT received bigint,
  OUT durable bigint, OUT sent_bytes bigint, OUT received_us bigint, OUT durable_us bigint, OUT applied_us bigint) RETURNS SETOF record
LANGUAGE c VOLATILE PARALLEL RESTRICTED AS '$libdir/pgquorum_replication', 'pgquorum_senders';
COMMENT ON FUNCTION pgquorum_internal.senders() IS 'what the processes that send changes say of themselves; a lag of -1 is not known';
-- A standby has none: an unlogged table cannot even be named there, but where the statement is planned when it runs.
CREATE FUNCTION pgquorum_internal.reported_activity() RETURNS SETOF pgquorum_internal.replication_activity
LANGUAGE plpgsql STABLE SECURITY DEFINER SET search_path = pg_catalog AS $$
BEGIN
  IF NOT pg_is_in_recovery() THEN
    RETURN QUERY SELECT * FROM pgquorum_internal.replication_activity;
  END IF;
END
$$;
COMMENT ON FUNCTION pgquorum_internal.reported_activity() IS 'what the workers that apply changes said last';

CREATE FUNCTION pgquorum_internal.spool_state(OUT decoded_lsn pg_lsn, OUT spooled_bytes bigint, OUT write_delay_ms integer)
LANGUAGE c VOLATILE PARALLEL SAFE AS '$libdir/pgquorum_replication', 'pgquorum_spool_state';
COMMENT ON FUNCTION pgquorum_internal.spool_state() IS 'what the process that decodes changes says of itself';

CREATE VIEW system.replication_spool AS
SELECT * FROM pgquorum_internal.spool_state() WHERE decoded_lsn IS NOT NULL;
COMMENT ON VIEW system.replication_spool IS 'changes of this site that are kept for the others; no row: nothing is captured';
COMMENT ON COLUMN system.replication_spool.decoded_lsn IS 'position up to which changes can be sent';
COMMENT ON COLUMN system.replication_spool.spooled_bytes IS 'on disk, compressed; pgquorum.replication_spool_size is the most';
COMMENT ON COLUMN system.replication_spool.write_delay_ms IS
  'how long each commit of replicated rows waits, as connected sites take changes too slowly; 0: not at all';
GRANT SELECT ON system.replication_spool TO pgquorum_monitor;

REVOKE ALL ON FUNCTION pgquorum_internal.peer_position(integer, boolean), pgquorum_internal.senders(), pgquorum_internal.reported_activity(),
  pgquorum_internal.spool_state() FROM PUBLIC;
GRANT EXECUTE ON FUNCTION pgquorum_internal.senders(), pgquorum_internal.reported_activity(), pgquorum_internal.spool_state() TO pgquorum_monitor;
REVOKE ALL ON PROCEDURE pgquorum_internal.send_changes(integer, integer, integer, pg_lsn) FROM PUBLIC;

-- 46_replicated_tables.sql
-- Multi-master: tables of a group.

-- A table and, if it is partitioned, its partitions at all levels.
CREATE FUNCTION pgquorum_internal.parts_of(relation regclass) RETURNS SETOF regclass
LANGUAGE sql STABLE SET search_path = pg_catalog
AS $$ SELECT relation UNION SELECT relid FROM pg_partition_tree(relation) $$;

-- What stands in the way of replicating a table, or one of its partitions.
CREATE FUNCTION pgquorum_internal.check_part(relation regclass, OUT problem text, OUT advice text)
LANGUAGE plpgsql STABLE SET search_path = pg_catalog AS $$
DECLARE
  c pg_class;
  pkey pg_index;
  late name := (SELECT tgname FROM pg_trigger WHERE tgrelid = relation AND tgtype & 3 = 3 -- BEFORE, FOR EACH ROW
                AND tgname > 'zz_pgquorum_guard' LIMIT 1);
BEGIN
  SELECT * INTO c FROM pg_class WHERE oid = relation;
  SELECT * INTO pkey FROM pg_index WHERE indrelid = relation AND indisprimary AND indisvalid;
  IF c.relkind NOT IN ('r', 'p') OR c.relpersistence <> 'p'
     OR EXISTS (SELECT FROM pg_inherits JOIN pg_class h ON h.oid = inhrelid
                WHERE relation IN (inhrelid, inhparent) AND NOT h.relispartition) THEN
    problem := 'Only ordinary and partitioned tables can be replicated: no view, no parent or child, not temporary, not unlogged.';
  ELSIF c.relnamespace::regnamespace::text IN ('pg_catalog', 'information_schema', 'system', 'pgquorum_internal') THEN
    problem := 'It belongs to the system.';
  ELSIF pkey IS NULL THEN
    problem := 'It has no primary key, so that its rows cannot be told apart at other sites.';
    advice := format('ALTER TABLE %s ADD PRIMARY KEY (…);', relation);
  ELSIF NOT pkey.indimmediate THEN
    problem := 'Its primary key is deferrable.';
  ELSIF EXISTS (SELECT FROM pg_index WHERE indrelid = relation AND (indisexclusion OR indisunique AND NOT indimmediate)) THEN
    problem := 'It has an exclusion constraint or a deferrable unique one.';
    advice := 'Use a unique constraint that is not deferrable.';
  ELSIF c.relispartition AND EXISTS (SELECT FROM pg_constraint WHERE contype = 'f' AND conrelid = relation AND conparentid = 0) THEN
    problem := 'It is a partition with a foreign key of its own.';
    advice := 'Declare the foreign key for the partitioned table.';
  ELSIF EXISTS (SELECT FROM pg_attribute WHERE attrelid = relation AND attgenerated <> ''
                AND attnum = ANY ((pkey.indkey::smallint[])[0:pkey.indnkeyatts - 1])) THEN
    problem := 'A column of its primary key is generated.';
  ELSIF EXISTS (SELECT FROM pg_attribute a JOIN pg_type t ON t.oid = a.atttypid
                JOIN pg_type b ON b.oid = pgquorum_internal.base_type(t.oid)
                WHERE a.attrelid = relation AND a.attnum > 0 AND NOT a.attisdropped AND b.oid <> t.oid
                  AND b.typnamespace::regnamespace::text = 'crdt') THEN
    problem := 'It has a column of a domain over a replicated type; what a merge makes might not satisfy the domain.';
    advice := 'Use the type itself, and a CHECK of the table if need be.';
  ELSIF EXISTS (SELECT FROM unnest(pkey.indclass::oid[], pkey.indcollation::oid[]) AS k(class, coll)
                JOIN pg_opclass o ON o.oid = k.class
                LEFT JOIN pg_amproc p ON p.amprocfamily = o.opcfamily AND p.amproclefttype = o.opcintype
                  AND p.amprocrighttype = o.opcintype AND p.amprocnum = 4
                LEFT JOIN pg_collation l ON l.oid = k.coll
                WHERE p.oid IS NULL OR NOT coalesce(l.collisdeterministic, true)) THEN
    problem := 'Equal values of its key can be written differently (numeric, floating point, case-insensitive text).';
    advice := 'Use a key of integers, text, uuid, dates or times.';
  ELSIF late IS NOT NULL THEN
    problem := format('Its trigger "%s" could change or skip a row after the guard has noted it: triggers fire in the order of their names.', late);
    advice := 'Give it a name that sorts before "zz_pgquorum", byte by byte.';
  ELSE
    problem := pgquorum_internal.sequence_problem(relation);
  END IF;
END
$$;

CREATE FUNCTION pgquorum_internal.require_fit(part regclass) RETURNS void
LANGUAGE plpgsql STABLE SET search_path = pg_catalog AS $$
DECLARE
  unfit record := pgquorum_internal.check_part(part);
BEGIN
  IF unfit.problem IS NOT NULL THEN
    RAISE EXCEPTION 'table "%" cannot be replicated', part
      USING ERRCODE = '55000', DETAIL = unfit.problem, HINT = coalesce(unfit.advice, 'docs/multi-master.md says which tables can be.');
  END IF;
END
$$;

-- What makes a table fit, or why it does not; the answer is what must be the same at every site. How it is partitioned need not be.
CREATE FUNCTION pgquorum_internal.table_signature(relation regclass) RETURNS text
LANGUAGE plpgsql STABLE SET search_path = pg_catalog AS $$
BEGIN
  IF (SELECT relispartition FROM pg_class WHERE oid = relation) THEN
    RAISE EXCEPTION 'table "%" cannot be replicated', relation
      USING ERRCODE = '55000', DETAIL = 'It is a partition.', HINT = 'Add the partitioned table; its partitions come with it.';
  END IF;
  PERFORM pgquorum_internal.require_fit(p) FROM (SELECT p FROM pgquorum_internal.parts_of(relation) p ORDER BY p <> relation, p) parts;
  RETURN (SELECT string_agg(format('%I %s%s%s%s', attname, format_type(atttypid, atttypmod),
                                   CASE WHEN attnotnull THEN ' NOT NULL' ELSE '' END,
                                   CASE WHEN attnum = ANY ((i.indkey::smallint[])[0:i.indnkeyatts - 1]) THEN ' KEY' ELSE '' END,
                                   CASE WHEN attgenerated <> '' THEN ' GENERATED ' || pg_get_expr(d.adbin, d.adrelid) ELSE '' END), ', ' ORDER BY attname)
          FROM pg_attribute JOIN pg_index i ON i.indrelid = attrelid AND i.indisprimary
               LEFT JOIN pg_attrdef d ON d.adrelid = attrelid AND d.adnum = attnum
          WHERE attrelid = relation AND attnum > 0 AND NOT attisdropped)
         || coalesce((SELECT string_agg(', ' || d, '' ORDER BY d)
                      FROM (SELECT 'UNIQUE ' || regexp_replace(pg_get_indexdef(indexrelid), '^.*? USING \w+ ', '') AS d
                            FROM pg_index WHERE indrelid = relation AND indisunique AND NOT indisprimary
                            UNION ALL SELECT pg_get_constraintdef(oid) FROM pg_constraint
                                      WHERE conrelid = relation AND contype = 'f' AND conparentid = 0) c), '');
END
$$;

-- ---- the guard -------------------------------------------------------------------------------------------

-- Of a table or partition: what rows need to be told apart in the log, and the trigger that partitions do not inherit.
CREATE FUNCTION pgquorum_internal.prepare_part(part regclass) RETURNS void
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog AS $$
BEGIN
  -- In this order: the second fires adopt_partitions(), which must find nothing to do.
  EXECUTE format('CREATE TRIGGER zz_pgquorum_guard_truncate BEFORE TRUNCATE ON %s'
                 ' EXECUTE FUNCTION pgquorum_internal.replication_guard()', part);
  EXECUTE format('ALTER TABLE %s REPLICA IDENTITY FULL', part);
END
$$;

CREATE FUNCTION pgquorum_internal.put_row_guard(target regclass, arguments text) RETURNS void
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog AS $$
BEGIN
  EXECUTE format('CREATE OR REPLACE TRIGGER zz_pgquorum_guard BEFORE INSERT OR UPDATE OR DELETE ON %s'
                 ' FOR EACH ROW EXECUTE FUNCTION pgquorum_internal.replication_guard(%s)', target, arguments);
END
$$;

-- A partition that is made or attached later; rows that it brings along would be at this site only.
-- Other children, and parents, are refused.
CREATE FUNCTION pgquorum_internal.adopt_partitions() RETURNS event_trigger
LANGUAGE plpgsql VOLATILE SECURITY DEFINER SET search_path = pg_catalog AS $$
DECLARE
  part regclass;
  rows boolean;
BEGIN
  PERFORM pgquorum_internal.require_fit(r.relation)
  FROM pg_event_trigger_ddl_commands() d JOIN pg_inherits i ON i.inhrelid = d.objid JOIN pg_class c ON c.oid = d.objid AND NOT c.relispartition
       JOIN pgquorum_internal.replicated_table r ON r.relation IN (i.inhrelid, i.inhparent);
  PERFORM pgquorum_internal.table_signature(c.oid) FROM pgquorum_internal.replicated_table r JOIN pg_class c ON c.oid = r.relation AND c.relispartition;
  FOR part IN SELECT p FROM pgquorum_internal.replicated_table r JOIN pg_class c ON c.oid = r.relation AND c.relkind = 'p',
                            LATERAL pgquorum_internal.parts_of(r.relation) p
              WHERE NOT EXISTS (SELECT FROM pg_trigger WHERE tgrelid = p AND tgname = 'zz_pgquorum_guard_truncate') LOOP
    PERFORM pgquorum_internal.require_fit(part);
    EXECUTE format('SELECT EXISTS (SELECT FROM %s)', part) INTO rows;
    IF rows THEN
      RAISE EXCEPTION 'table "%" has rows and cannot become a partition of a replicated table', part USING ERRCODE = '55000',
        DETAIL = 'The other sites would not be sent them.', HINT = 'Attach it empty, and insert the rows.';
    END IF;
    PERFORM pgquorum_internal.prepare_part(part);
  END LOOP;
END
$$;
CREATE EVENT TRIGGER pgquorum_partitions ON ddl_command_end WHEN TAG IN ('CREATE TABLE', 'CREATE FOREIGN TABLE', 'CREATE SCHEMA', 'ALTER TABLE')
  EXECUTE FUNCTION pgquorum_internal.adopt_partitions();

-- Writes rows once more as they are. No column may be named that only defaults can be assigned to; a table may have no other.
CREATE FUNCTION pgquorum_internal.touch_rows(target regclass, condition text) RETURNS bigint
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog AS $$
DECLARE
  touched record;
  rows bigint;
BEGIN
  SELECT a.attname AS name, a.attidentity = 'a' AS always INTO touched
  FROM pg_attribute a LEFT JOIN pg_index i ON i.indrelid = a.attrelid AND i.indisprimary AND a.attnum = ANY (i.indkey::smallint[])
  WHERE a.attrelid = target AND a.attnum > 0 AND NOT a.attisdropped AND a.attgenerated = ''
  ORDER BY a.attidentity = 'a', i.indrelid IS NULL, a.attnum LIMIT 1;
  IF touched.always THEN
    EXECUTE format('ALTER TABLE %s ALTER %I SET GENERATED BY DEFAULT', target, touched.name);
  END IF;
  EXECUTE format('UPDATE %s SET %I = %2$I WHERE %s', target, touched.name, condition);
  GET DIAGNOSTICS rows = ROW_COUNT;
  IF touched.always THEN
    EXECUTE format('ALTER TABLE %s ALTER %I SET GENERATED ALWAYS', target, touched.name);
  END IF;
  RETURN rows;
END
$$;

-- A change that is made before the slot of a peer exists would never reach it. NULL: all have one.
CREATE FUNCTION pgquorum_internal.site_without_place() RETURNS integer
LANGUAGE sql VOLATILE SET search_path = pg_catalog AS $$
  SELECT min(site_id) FROM pgquorum_internal.replication_site s
  WHERE NOT EXISTS (SELECT FROM pg_replication_slots WHERE slot_name = pgquorum_internal.slot_name(s.site_id) AND confirmed_flush_lsn IS NOT NULL)
$$;

CREATE FUNCTION pgquorum_internal.await_peers() RETURNS void
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog AS $$
DECLARE
  until timestamptz := clock_timestamp() + interval '30 seconds';
  missing integer;
BEGIN
  LOOP
    missing := pgquorum_internal.site_without_place();
    EXIT WHEN missing IS NULL;
    IF clock_timestamp() > until THEN
      RAISE EXCEPTION 'site % is not connected to site %', missing,
        (SELECT g.site_id FROM pgquorum_internal.replication_group g)
        USING ERRCODE = '08006', HINT = 'system.replication_peers of that site says why.';
    END IF;
    PERFORM pg_sleep(0.05);
  END LOOP;
END
$$;

CREATE FUNCTION pgquorum_internal.find_table(schema_name text, table_name text) RETURNS regclass
LANGUAGE plpgsql STABLE SET search_path = pg_catalog AS $$
DECLARE
  found regclass := to_regclass(format('%I.%I', schema_name, table_name));
BEGIN
  IF found IS NULL THEN
    RAISE EXCEPTION 'table "%.%" does not exist at site %', schema_name, table_name,
      (SELECT g.site_id FROM pgquorum_internal.replication_group g)
      USING ERRCODE = '42P01', HINT = 'Create it at every site, with the same columns.';
  END IF;
  RETURN found;
END
$$;

-- At a peer, before anything is done.
CREATE FUNCTION pgquorum_internal.check_table(group_name text, schema_name text, table_name text, signature text,
  conflict_function text) RETURNS text LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog AS $$
DECLARE
  g pgquorum_internal.replication_group := pgquorum_internal.own_group(group_name);
  relation regclass := pgquorum_internal.find_table(schema_name, table_name);
  mine text := pgquorum_internal.table_signature(relation);
BEGIN
  IF mine <> signature THEN
    RAISE EXCEPTION 'table "%" is defined differently at site %', relation, g.site_id
      USING ERRCODE = '42P16', DETAIL = format('There: %s. Here: %s.', mine, signature);
  END IF;
  IF conflict_function IS NOT NULL THEN
    PERFORM pgquorum_internal.check_conflict_function(relation, conflict_function);
  END IF;
  PERFORM pgquorum_internal.await_peers();
  RETURN 'fits';
END
$$;

-- Its guard, and whatever else it needs here.
CREATE FUNCTION pgquorum_internal.equip_table(target regclass, rules pgquorum_internal.table_rules, floors jsonb) RETURNS void
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog AS $$
DECLARE
  arguments text := pgquorum_internal.guard_arguments(target, rules);
BEGIN
  PERFORM pgquorum_internal.drop_guard(target); -- of the site whose dump made the table
  PERFORM pgquorum_internal.check_references(target, arguments);
  PERFORM pgquorum_internal.prepare_part(p) FROM pgquorum_internal.parts_of(target) p;
  PERFORM pgquorum_internal.put_row_guard(target, arguments);
  IF pgquorum_internal.has_merging_columns(target) THEN
    EXECUTE format('CREATE TRIGGER zz_pgquorum_assign BEFORE UPDATE ON %s FOR EACH ROW EXECUTE FUNCTION crdt.assign()', target);
  END IF;
  PERFORM pgquorum_internal.spread_sequences(target, floors);
  INSERT INTO pgquorum_internal.replicated_table (relation, conflict_strategy, primary_site, column_level, conflict_function, key_updates,
                                                  inserts, deletions)
  VALUES (target, rules.strategy, rules.primary_site, rules.column_level, rules.conflict_function, rules.key_updates, rules.inserts, rules.deletions);
END
$$;

CREATE FUNCTION pgquorum_internal.register_table(schema_name text, table_name text, rules pgquorum_internal.table_rules,
  must_be_empty boolean, floors jsonb DEFAULT '{}')
RETURNS text LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog AS $$
DECLARE
  target regclass := pgquorum_internal.find_table(schema_name, table_name);
  rows boolean;
BEGIN
  IF EXISTS (SELECT FROM pgquorum_internal.replicated_table r WHERE r.relation = target) THEN
    RETURN 'registered before';
  END IF;
  EXECUTE format('LOCK TABLE %s IN SHARE ROW EXCLUSIVE MODE', target);
  EXECUTE format('SELECT EXISTS (SELECT FROM %s)', target) INTO rows;
  IF must_be_empty AND rows THEN
    RAISE EXCEPTION 'table "%" is not empty at site %', target,
      (SELECT g.site_id FROM pgquorum_internal.replication_group g)
      USING ERRCODE = '55000', HINT = 'Only the site at which the table is added may have rows; they are sent to the others.';
  END IF;
  PERFORM pgquorum_internal.equip_table(target, rules, floors);
  RETURN 'registered';
END
$$;

CREATE FUNCTION system.add_replicated_table(group_name text, table_name regclass, conflict_strategy text DEFAULT NULL,
  column_level boolean DEFAULT false, primary_site integer DEFAULT NULL, conflict_function regproc DEFAULT NULL,
  key_updates boolean DEFAULT false, deletions text DEFAULT NULL, inserts text DEFAULT NULL)
RETURNS void LANGUAGE plpgsql VOLATILE PARALLEL UNSAFE SET search_path = pg_catalog AS $$
DECLARE
  declared pgquorum_internal.table_rules := pgquorum_internal.declared_rules(conflict_strategy, primary_site, column_level,
                                                                             conflict_function, key_updates, inserts, deletions);
  rules pgquorum_internal.table_rules;
  schema_name text;
  name text;
  signature text;
  floors jsonb;
BEGIN
  PERFORM pgquorum_internal.own_group(group_name), pgquorum_internal.check_replication_server();
  rules := pgquorum_internal.effective_rules(declared);
  PERFORM pgquorum_internal.check_strategy(rules, pgquorum_internal.has_merging_columns(table_name));
  SELECT n.nspname, c.relname INTO schema_name, name
  FROM pg_class c JOIN pg_namespace n ON n.oid = c.relnamespace WHERE c.oid = table_name;
  signature := pgquorum_internal.table_signature(table_name);
  PERFORM pgquorum_internal.check_references(table_name, pgquorum_internal.guard_arguments(table_name, rules));
  IF rules.conflict_function IS NOT NULL THEN
    PERFORM pgquorum_internal.check_conflict_function(table_name, rules.conflict_function);
  END IF;
  IF EXISTS (SELECT FROM pgquorum_internal.replicated_table WHERE relation = table_name) THEN
    RAISE EXCEPTION 'table "%" is already replicated', table_name USING ERRCODE = '42710';
  END IF;
  -- Before this transaction has an id: the slots of peers wait for transactions that have one.
  PERFORM pgquorum_internal.await_peers();
  PERFORM pgquorum_internal.ask_others(
    format('SELECT pgquorum_internal.check_table(%L, %L, %L, %L, %L)', group_name, schema_name, name, signature, rules.conflict_function));
  -- From here on nobody takes a value of them until this ends: the others start above what has been given.
  PERFORM pgquorum_internal.spread_sequences(table_name, '{}');
  floors := pgquorum_internal.sequence_floors(table_name);
  PERFORM pgquorum_internal.ask_others(
    format('SELECT pgquorum_internal.register_table(%L, %L, %L, true, %L)', schema_name, name, declared, floors));
  PERFORM pgquorum_internal.register_table(schema_name, name, declared, false);
  -- Rows that are here already become changes, and reach the others as such.
  PERFORM pgquorum_internal.touch_rows(table_name, 'true');
END
$$;
COMMENT ON FUNCTION system.add_replicated_table(text, regclass, text, boolean, integer, regproc, boolean, text, text) IS
  'makes a table of the same definition replicated at every site; rows that this site has are sent to the others, where it must be empty';

-- ---- what can be seen ------------------------------------------------------------------------------------

CREATE VIEW system.replication_groups AS
SELECT g.name, g.site_id, g.conflict_strategy, g.primary_site,
       (SELECT count(*) + 1 FROM pgquorum_internal.replication_site) AS sites,
       (SELECT count(*) FROM pgquorum_internal.replicated_table) AS tables,
       g.created_at, g.deletions_forgotten_before, g.write_quorum, g.conflict_function, g.read_quorum,
       g.inserts, g.deletions
FROM pgquorum_internal.replication_group g;
COMMENT ON VIEW system.replication_groups IS 'the multi-master group that this database is a site of';
COMMENT ON COLUMN system.replication_groups.site_id IS 'this site';
COMMENT ON COLUMN system.replication_groups.primary_site IS 'strategy primary: the site whose writes win';
COMMENT ON COLUMN system.replication_groups.conflict_function IS 'strategy custom: what decides';
COMMENT ON COLUMN system.replication_groups.inserts IS 'strategy for rows of one key that were inserted separately; NULL: conflict_strategy';
COMMENT ON COLUMN system.replication_groups.deletions IS 'strategy for deletions and writes that had not seen them; NULL: conflict_strategy';
COMMENT ON COLUMN system.replication_groups.sites IS 'this one included';
COMMENT ON COLUMN system.replication_groups.write_quorum IS
  'sites that must have applied a transaction when its commit returns; pgquorum.write_quorum may ask for another number';
COMMENT ON COLUMN system.replication_groups.read_quorum IS 'sites that a read at level global has heard from, this one included';
COMMENT ON COLUMN system.replication_groups.deletions_forgotten_before IS
  'deletions that are older are remembered no more: all sites have passed them';

CREATE VIEW system.replicated_tables AS
SELECT t.relation::regclass::text AS table_name, coalesce(t.conflict_strategy, g.conflict_strategy) AS conflict_strategy,
       t.column_level, coalesce(t.primary_site, CASE WHEN t.conflict_strategy IS NULL THEN g.primary_site END) AS primary_site,
       EXISTS (SELECT FROM pg_catalog.pg_trigger tr WHERE tr.tgrelid = t.relation AND tr.tgname = 'zz_pgquorum_guard'
               AND tr.tgenabled <> 'D') AS captured,
       (SELECT count(*) FROM pgquorum_internal.tombstone d WHERE d.relation = t.relation)
       + (SELECT count(*) FROM pgquorum_internal.row_state s WHERE s.relation = t.relation AND s.writer = '0') AS tombstones,
       t.added_at, coalesce(t.conflict_function, CASE WHEN t.conflict_strategy IS NULL THEN g.conflict_function END) AS conflict_function,
       t.key_updates, coalesce(t.deletions, CASE WHEN t.conflict_strategy IS NULL THEN g.deletions END) AS deletions,
       coalesce(t.inserts, CASE WHEN t.conflict_strategy IS NULL THEN g.inserts END) AS inserts
FROM pgquorum_internal.replicated_table t CROSS JOIN pgquorum_internal.replication_group g;
COMMENT ON VIEW system.replicated_tables IS 'tables that this site exchanges with the others';
COMMENT ON COLUMN system.replicated_tables.column_level IS 'columns that were changed at different sites are merged into one row';
COMMENT ON COLUMN system.replicated_tables.primary_site IS 'strategy primary: the site whose writes win';
COMMENT ON COLUMN system.replicated_tables.conflict_function IS 'strategy custom: what decides';
COMMENT ON COLUMN system.replicated_tables.key_updates IS 'the key of a row may be changed: for other sites it is deleted and inserted';
COMMENT ON COLUMN system.replicated_tables.deletions IS 'strategy for deletions and writes that had not seen them; NULL: conflict_strategy';
COMMENT ON COLUMN system.replicated_tables.inserts IS 'strategy for rows of one key that were inserted separately; NULL: conflict_strategy';
COMMENT ON COLUMN system.replicated_tables.captured IS 'false when somebody has removed or disabled the trigger: writes at this site then stay here';
COMMENT ON COLUMN system.replicated_tables.tombstones IS 'deleted keys that are remembered';

-- The server shows origins to superusers only, also through a view.
CREATE FUNCTION pgquorum_internal.applied_of(site integer) RETURNS pg_lsn
LANGUAGE plpgsql VOLATILE SECURITY DEFINER SET search_path = pg_catalog AS $$
BEGIN
  RETURN (SELECT remote_lsn FROM pg_replication_origin_status WHERE external_id = pgquorum_internal.slot_name(site));
END
$$;
REVOKE ALL ON FUNCTION pgquorum_internal.applied_of(integer) FROM PUBLIC;
GRANT EXECUTE ON FUNCTION pgquorum_internal.applied_of(integer) TO pgquorum_monitor;

CREATE VIEW system.replication_peers AS
SELECT s.site_id, CASE WHEN NOT pg_catalog.pg_is_in_recovery() THEN coalesce(a.state, 'starting') END AS state, a.last_error, a.transactions, a.row_changes, a.conflicts, a.repeats,
       (SELECT count(*) FROM pgquorum_internal.dead_letter d WHERE d.remote_site_id = s.site_id) AS dead_letters,
       pgquorum_internal.applied_of(s.site_id) AS applied_lsn, a.reported_at,
       coalesce(sl.active, false) AS sending, coalesce(sl.wal_status = 'lost', false) AS parked,
       '0/0'::pg_lsn + w.sent AS sent_lsn, '0/0'::pg_lsn + w.received AS received_lsn,
       '0/0'::pg_lsn + w.durable AS durable_lsn, acknowledged_lsn,
       CASE WHEN NOT pg_catalog.pg_is_in_recovery()
            THEN pg_catalog.pg_wal_lsn_diff(pg_catalog.pg_current_wal_lsn(), acknowledged_lsn)::bigint END AS unacknowledged_bytes,
       w.sent_bytes, round(nullif(w.applied_us, -1) / 1000.0, 3) AS send_lag_ms, a.clock_ahead_ms,
       round(nullif(w.received_us, -1) / 1000.0, 3) AS received_lag_ms, round(nullif(w.durable_us, -1) / 1000.0, 3) AS durable_lag_ms
FROM pgquorum_internal.replication_site s
     CROSS JOIN LATERAL (SELECT oid FROM pg_catalog.pg_database WHERE datname = pg_catalog.current_database()) db
     LEFT JOIN pgquorum_internal.reported_activity() a USING (site_id)
     LEFT JOIN pg_catalog.pg_replication_slots sl ON sl.slot_name = pg_catalog.format('pgquorum_%s_%s', db.oid, s.site_id)
     CROSS JOIN LATERAL (SELECT nullif(sl.confirmed_flush_lsn, '0/1')) k(acknowledged_lsn)  -- kNothingApplied
     LEFT JOIN pgquorum_internal.senders() w ON w.pid = sl.active_pid;
COMMENT ON VIEW system.replication_peers IS 'one row for each other site: what comes from it, and what it has of ours';
COMMENT ON COLUMN system.replication_peers.state IS
  'starting, connecting, streaming, copying (this site joins, or that one has failed over, and its rows are taken), parked (its clock is ahead of ours), clock ahead (by more than pgquorum.replication_clock_limit: its changes are not taken), retrying (a transaction failed), slot lost (it no longer keeps what this site lacks) or diverged (its new primary lacks what this site has); NULL on a standby';
COMMENT ON COLUMN system.replication_peers.last_error IS 'why it is not streaming';
COMMENT ON COLUMN system.replication_peers.transactions IS 'applied here since the worker started';
COMMENT ON COLUMN system.replication_peers.row_changes IS 'in these transactions';
COMMENT ON COLUMN system.replication_peers.conflicts IS 'met since the worker started; system.replication_totals counts all';
COMMENT ON COLUMN system.replication_peers.repeats IS
  'transactions that were rolled back and applied again since the worker started, as others were in their way or an error came';
COMMENT ON COLUMN system.replication_peers.dead_letters IS 'of that site, not discarded';
COMMENT ON COLUMN system.replication_peers.applied_lsn IS 'position of that site up to which its changes are applied here';
COMMENT ON COLUMN system.replication_peers.reported_at IS 'when the worker last said so; it does when something changes';
COMMENT ON COLUMN system.replication_peers.sending IS 'that site is connected and receives';
COMMENT ON COLUMN system.replication_peers.parked IS
  'that site held back more changes than there is room for (pgquorum.replication_spool_size): nothing is kept for it any more until it calls system.resume_replication_site()';
COMMENT ON COLUMN system.replication_peers.sent_lsn IS 'position here up to which changes were sent to that site';
COMMENT ON COLUMN system.replication_peers.received_lsn IS 'position here up to which that site had received changes when it last said so';
COMMENT ON COLUMN system.replication_peers.durable_lsn IS 'position here up to which that site had them on disk, applied or not';
COMMENT ON COLUMN system.replication_peers.acknowledged_lsn IS 'position here up to which that site has applied durably; NULL until it has said so, as while it copies this site''s rows';
COMMENT ON COLUMN system.replication_peers.unacknowledged_bytes IS 'WAL written here since';
COMMENT ON COLUMN system.replication_peers.sent_bytes IS 'on the wire, since that site connected';
COMMENT ON COLUMN system.replication_peers.send_lag_ms IS 'from when a change was sent to its acknowledgement as applied durably; the newest that was measured, or as long as one has waited since';
COMMENT ON COLUMN system.replication_peers.received_lag_ms IS 'the same until that site said that it has received it';
COMMENT ON COLUMN system.replication_peers.durable_lag_ms IS 'the same until that site said that it has it on disk';
COMMENT ON COLUMN system.replication_peers.clock_ahead_ms IS
  'that site''s clock less this one''s when it last differed by another 100 ms; less what a message takes';

CREATE VIEW system.replication_conflicts AS
SELECT id, detected_at, table_name, kind, operation, outcome, local_site_id, local_time, remote_site_id, remote_time,
       CASE WHEN strategy IN ('error', 'skip') THEN NULL WHEN outcome = 'applied' THEN remote_site_id
            WHEN outcome = 'skipped' THEN local_site_id END AS winner_site_id,
       CASE WHEN kind IN ('update_deleted', 'delete_updated') AND deletions IN ('win', 'lose') THEN 'deletions ' || deletions
            WHEN kind = 'insert_insert' AND inserts IS NOT NULL AND strategy = 'first_write_wins' THEN 'the row that was inserted first wins'
            WHEN kind = 'insert_insert' AND inserts IS NOT NULL AND strategy = 'last_writer_wins' THEN 'the row that was inserted last wins'
            WHEN strategy = 'custom' THEN 'the conflict function has decided'
            WHEN outcome = 'kept_both' THEN 'the later write is shown, the others are kept'
            WHEN outcome = 'merged' THEN 'each column shows the write that wins it'
            WHEN strategy IN ('error', 'skip') THEN 'strategy ' || strategy || ': the row stays'
            WHEN strategy = 'primary' THEN 'the primary site''s write wins, without one the later'
            WHEN local_time = remote_time THEN
              CASE strategy WHEN 'first_write_wins' THEN 'written at the same time: the lower site wins'
                            ELSE 'written at the same time: the higher site wins' END
            WHEN strategy = 'first_write_wins' THEN 'the earlier write wins'
            ELSE 'the later write wins' END AS reason,
       CASE WHEN pg_catalog.pg_has_role('pgquorum_admin', 'USAGE') THEN local_row END AS local_row,
       CASE WHEN pg_catalog.pg_has_role('pgquorum_admin', 'USAGE') THEN remote_row END AS remote_row
FROM pgquorum_internal.replication_conflict
     LEFT JOIN (SELECT r.relation, coalesce(r.deletions, CASE WHEN r.conflict_strategy IS NULL THEN g.deletions END) AS deletions,
                       coalesce(r.inserts, CASE WHEN r.conflict_strategy IS NULL THEN g.inserts END) AS inserts
                FROM pgquorum_internal.replicated_table r CROSS JOIN pgquorum_internal.replication_group g) t
     ON t.relation = pg_catalog.to_regclass(table_name);
COMMENT ON VIEW system.replication_conflicts IS
  'changes of other sites that met a write which their writers had not seen; each site logs those that it met';
COMMENT ON COLUMN system.replication_conflicts.kind IS
  'insert_insert, update_update, update_deleted (a change meets a deletion) or delete_updated (a deletion meets a change)';
COMMENT ON COLUMN system.replication_conflicts.operation IS 'what the other site did: insert, update or delete';
COMMENT ON COLUMN system.replication_conflicts.outcome IS
  'applied: the other site''s write stands; skipped: the one that was here; merged: the row is made of both; kept_both: all versions are kept (system.row_versions()); dead_letter: the one that was here, and the other is kept aside';
COMMENT ON COLUMN system.replication_conflicts.winner_site_id IS 'NULL when the row is made of both, and when sites are left different';
COMMENT ON COLUMN system.replication_conflicts.local_site_id IS 'who had written what was here';
COMMENT ON COLUMN system.replication_conflicts.local_row IS 'the row as it was here; NULL when it was deleted, and for who is not in pgquorum_admin';
COMMENT ON COLUMN system.replication_conflicts.remote_row IS 'the row as it came; of a deletion its key. For pgquorum_admin';

CREATE VIEW system.replication_dead_letters AS
SELECT id, failed_at, table_name, operation, remote_site_id, remote_time,
       CASE WHEN pg_catalog.pg_has_role('pgquorum_admin', 'USAGE') THEN remote_row END AS remote_row,
       sqlstate, message, CASE WHEN pg_catalog.pg_has_role('pgquorum_admin', 'USAGE') THEN detail END AS detail,
       attempts, retry_requested
FROM pgquorum_internal.dead_letter;
COMMENT ON VIEW system.replication_dead_letters IS
  'rows of other sites that could not be applied here; the rest of their transactions was. Until they are mended this site differs';
COMMENT ON COLUMN system.replication_dead_letters.attempts IS 'how often it has failed; message and failed_at are of the last time';
COMMENT ON COLUMN system.replication_dead_letters.retry_requested IS 'it will be tried again in a moment';
COMMENT ON COLUMN system.replication_dead_letters.remote_row IS 'the row as it came; of a deletion its key. For pgquorum_admin';

CREATE FUNCTION system.discard_dead_letter(id bigint) RETURNS void
LANGUAGE plpgsql VOLATILE PARALLEL UNSAFE SECURITY DEFINER SET search_path = pg_catalog AS $$
BEGIN
  DELETE FROM pgquorum_internal.dead_letter d WHERE d.id = discard_dead_letter.id;
  IF NOT FOUND THEN
    RAISE EXCEPTION 'there is no dead letter %', coalesce(id::text, 'NULL') USING ERRCODE = '42704';
  END IF;
END
$$;
COMMENT ON FUNCTION system.discard_dead_letter(bigint) IS 'removes a dead letter, once its row has been mended by hand or given up';

REVOKE ALL ON FUNCTION system.create_replication_group(text, text, integer, integer, integer, regproc, text, text), system.join_replication_group(text, text, text),
  system.add_replicated_table(text, regclass, text, boolean, integer, regproc, boolean, text, text), system.discard_dead_letter(bigint) FROM PUBLIC;
GRANT EXECUTE ON FUNCTION system.discard_dead_letter(bigint) TO pgquorum_admin;
REVOKE ALL ON system.replication_groups, system.replicated_tables, system.replication_peers,
  system.replication_conflicts, system.replication_dead_letters FROM PUBLIC;
GRANT SELECT ON system.replication_groups, system.replicated_tables, system.replication_peers,
  system.replication_conflicts, system.replication_dead_letters TO pgquorum_monitor;
-- Not replication_guard(): who makes a partition needs the right to the triggers that it inherits. Nobody else can name it.
REVOKE ALL ON FUNCTION pgquorum_internal.ask_site(text, text), pgquorum_internal.require_fit(regclass),
  pgquorum_internal.check_replication_server(), pgquorum_internal.check_replication_settings(), pgquorum_internal.own_group(text),
  pgquorum_internal.database_identity(), pgquorum_internal.check_group_free(),
  pgquorum_internal.add_site(text, integer, text), pgquorum_internal.forget_site(integer),
  pgquorum_internal.admit_site(text, text, text, text), pgquorum_internal.own_conninfo(text, text), pgquorum_internal.site_conninfo(text),
  pgquorum_internal.table_signature(regclass), pgquorum_internal.await_peers(), pgquorum_internal.parts_of(regclass),
  pgquorum_internal.site_without_place(), pgquorum_internal.stamp_of(xid),
  pgquorum_internal.check_part(regclass), pgquorum_internal.prepare_part(regclass), pgquorum_internal.put_row_guard(regclass, text),
  pgquorum_internal.adopt_partitions(), pgquorum_internal.touch_rows(regclass, text),
  pgquorum_internal.find_table(text, text), pgquorum_internal.check_table(text, text, text, text, text),
  pgquorum_internal.equip_table(regclass, pgquorum_internal.table_rules, jsonb),
  pgquorum_internal.register_table(text, text, pgquorum_internal.table_rules, boolean, jsonb) FROM PUBLIC;

-- 47_replication_sequences.sql
-- Multi-master: sequences of replicated tables give each site values of its own, with no change to the application.
--
-- A sequence counts in steps of 16, and each site starts at its own place: the remainder tells who gave a value. A site that
-- joins gets a number whose remainder no living site has, and starts above everything that its table holds.

CREATE TABLE pgquorum_internal.replicated_sequence (
  sequence oid PRIMARY KEY,
  own_increment bigint NOT NULL, -- what it had before, and will have again
  own_start bigint NOT NULL
);

CREATE FUNCTION pgquorum_internal.sequence_step() RETURNS integer LANGUAGE sql IMMUTABLE AS 'SELECT 16';

-- Of identity and serial columns, and of defaults that call nextval().
CREATE FUNCTION pgquorum_internal.sequences_of(target regclass, OUT sequence regclass, OUT column_name name) RETURNS SETOF record
LANGUAGE sql STABLE SET search_path = pg_catalog AS $$
  SELECT DISTINCT ON (s.oid) s.oid::regclass, a.attname
  FROM pg_attribute a
       LEFT JOIN pg_attrdef f ON f.adrelid = a.attrelid AND f.adnum = a.attnum
       JOIN pg_depend d ON d.classid = 'pg_class'::regclass AND d.deptype IN ('a', 'i') AND d.refclassid = 'pg_class'::regclass
                           AND d.refobjid = a.attrelid AND d.refobjsubid = a.attnum
                        OR d.classid = 'pg_attrdef'::regclass AND d.objid = f.oid AND d.refclassid = 'pg_class'::regclass
       JOIN pg_class s ON s.relkind = 'S' AND s.oid = CASE WHEN d.classid = 'pg_class'::regclass THEN d.objid ELSE d.refobjid END
  WHERE a.attrelid = target AND a.attnum > 0 AND NOT a.attisdropped
  ORDER BY s.oid, a.attnum
$$;

-- Why a sequence cannot be spread, or NULL.
CREATE FUNCTION pgquorum_internal.sequence_problem(target regclass) RETURNS text
LANGUAGE sql STABLE SET search_path = pg_catalog AS $$
  SELECT format('Its sequence %s %s.', s.sequence, CASE WHEN q.seqcycle THEN 'starts again when it has reached its end'
                                                        ELSE 'counts downwards' END)
  FROM pgquorum_internal.sequences_of(target) s JOIN pg_sequence q ON q.seqrelid = s.sequence
  WHERE q.seqcycle OR q.seqincrement < 0 LIMIT 1
$$;

-- By column: the lowest value that neither the sequence has given here nor a row holds.
CREATE FUNCTION pgquorum_internal.sequence_floors(target regclass) RETURNS jsonb
LANGUAGE plpgsql STABLE SET search_path = pg_catalog AS $$
DECLARE
  s record;
  next bigint;
  highest bigint;
  floors jsonb := '{}';
BEGIN
  FOR s IN SELECT o.*, a.atttypid IN ('smallint'::regtype, 'integer'::regtype, 'bigint'::regtype) AS counts
           FROM pgquorum_internal.sequences_of(target) o JOIN pg_attribute a ON a.attrelid = target AND a.attname = o.column_name LOOP
    EXECUTE format('SELECT last_value + is_called::integer FROM %s', s.sequence) INTO next;
    IF s.counts THEN
      EXECUTE format('SELECT max(%I) FROM %s', s.column_name, target) INTO highest;
    END IF;
    floors := floors || jsonb_build_object(s.column_name, greatest(next, highest + 1));
  END LOOP;
  RETURN floors;
END
$$;

-- The first value from `floor` on that is this site's.
CREATE FUNCTION pgquorum_internal.own_value(floor bigint) RETURNS bigint
LANGUAGE sql STABLE SET search_path = pg_catalog AS $$
  SELECT floor + mod(mod(g.site_id - floor, step) + step, step)
  FROM pgquorum_internal.replication_group g, pgquorum_internal.sequence_step() step
$$;

-- `floors`: of the site that adds the table, or through which this one joins.
CREATE FUNCTION pgquorum_internal.spread_sequences(target regclass, floors jsonb) RETURNS void
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog AS $$
DECLARE
  s record;
  own jsonb := pgquorum_internal.sequence_floors(target);
  first bigint;
BEGIN
  FOR s IN SELECT o.*, q.* FROM pgquorum_internal.sequences_of(target) o JOIN pg_sequence q ON q.seqrelid = o.sequence
           WHERE NOT EXISTS (SELECT FROM pgquorum_internal.replicated_sequence r WHERE r.sequence = o.sequence) LOOP
    first := pgquorum_internal.own_value(greatest((own ->> s.column_name)::bigint, (floors ->> s.column_name)::bigint));
    IF first > s.seqmax THEN
      RAISE EXCEPTION 'sequence % has no values left for this site', s.sequence USING ERRCODE = '55000',
        DETAIL = format('It ends at %s; each site takes every %sth value.', s.seqmax, pgquorum_internal.sequence_step());
    END IF;
    EXECUTE format('ALTER SEQUENCE %s INCREMENT BY %s START WITH %s', s.sequence, pgquorum_internal.sequence_step(),
                   pgquorum_internal.own_value(s.seqstart));
    PERFORM setval(s.sequence, first, false);
    INSERT INTO pgquorum_internal.replicated_sequence VALUES (s.sequence, s.seqincrement, s.seqstart);
  END LOOP;
END
$$;

-- Of a table that is no longer replicated; a sequence that another one uses as well stays as it is. NULL: all.
CREATE FUNCTION pgquorum_internal.restore_sequences(target regclass) RETURNS void
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog AS $$
DECLARE
  s record;
BEGIN
  FOR s IN DELETE FROM pgquorum_internal.replicated_sequence r
           WHERE r.sequence IN (SELECT o.sequence FROM pgquorum_internal.sequences_of(target) o)
             AND NOT EXISTS (SELECT FROM pgquorum_internal.replicated_table t, pgquorum_internal.sequences_of(t.relation) other
                             WHERE other.sequence = r.sequence AND t.relation <> target)
              OR target IS NULL AND EXISTS (SELECT FROM pg_sequence WHERE seqrelid = r.sequence)
           RETURNING r.sequence::regclass AS name, r.own_increment, r.own_start LOOP
    EXECUTE format('ALTER SEQUENCE %s INCREMENT BY %s START WITH %s', s.name, s.own_increment, s.own_start);
  END LOOP;
END
$$;

-- For a site that joins: never given before, and no living site has its remainder.
CREATE FUNCTION pgquorum_internal.next_site_id() RETURNS integer
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog AS $$
DECLARE
  living integer[] := pgquorum_internal.all_sites();
  highest integer := (SELECT max(id) FROM (SELECT unnest(living) UNION ALL SELECT site_id FROM pgquorum_internal.departed_site) s(id));
  step integer := pgquorum_internal.sequence_step();
  found integer := (SELECT min(i) FROM generate_series(highest + 1, highest + step) i
                    WHERE NOT EXISTS (SELECT FROM unnest(living) l WHERE (i - l) % step = 0));
BEGIN
  IF found IS NULL THEN
    RAISE EXCEPTION 'a replication group has % sites at most', step USING ERRCODE = '54000',
      DETAIL = 'The sequences of its tables have no place for another one.';
  END IF;
  RETURN found;
END
$$;

REVOKE ALL ON FUNCTION pgquorum_internal.sequence_step(), pgquorum_internal.sequences_of(regclass),
  pgquorum_internal.sequence_problem(regclass), pgquorum_internal.sequence_floors(regclass), pgquorum_internal.own_value(bigint),
  pgquorum_internal.spread_sequences(regclass, jsonb), pgquorum_internal.restore_sequences(regclass),
  pgquorum_internal.next_site_id() FROM PUBLIC;

-- 47_replication_verify.sql
-- Multi-master: whether the sites have the same rows, and making a row equal again.
--
-- The asking site walks through each table in ranges of its key. All sites add up the hashes of a range's rows at the
-- same time; a range that differs is cut into parts until few rows are left, which are compared one by one. What still
-- differs is looked at again once everything that was committed before the first look has been applied everywhere: a row
-- that has changed meanwhile is asked about once more, one that has not is different.

CREATE TABLE pgquorum_internal.replication_verification (
  id bigint GENERATED ALWAYS AS IDENTITY PRIMARY KEY,
  started_at timestamptz NOT NULL, finished_at timestamptz NOT NULL,
  tables integer NOT NULL, row_count bigint NOT NULL, differing_rows bigint NOT NULL, complete boolean NOT NULL
);
-- What one site has of a row that is not the same everywhere.
CREATE TYPE pgquorum_internal.row_difference AS (
  table_name text, key jsonb, site_id integer, row_hash bigint, written_at timestamptz, settled boolean
);
CREATE TABLE pgquorum_internal.replication_difference (
  verification bigint NOT NULL REFERENCES pgquorum_internal.replication_verification ON DELETE CASCADE,
  difference pgquorum_internal.row_difference NOT NULL
);
CREATE INDEX ON pgquorum_internal.replication_difference (verification);

CREATE FUNCTION pgquorum_internal.send_to_sites(conninfo text[], statement text[]) RETURNS void
LANGUAGE c VOLATILE STRICT PARALLEL UNSAFE AS '$libdir/pgquorum_replication', 'pgquorum_send_to_sites';
COMMENT ON FUNCTION pgquorum_internal.send_to_sites(text[], text[]) IS
  'starts a statement at each of several sites; the links stay open until the transaction ends';
CREATE FUNCTION pgquorum_internal.answers_of_sites() RETURNS text[]
LANGUAGE c VOLATILE PARALLEL UNSAFE AS '$libdir/pgquorum_replication', 'pgquorum_answers_of_sites';
COMMENT ON FUNCTION pgquorum_internal.answers_of_sites() IS 'first values of the statements that were sent';
CREATE FUNCTION pgquorum_internal.wal_barrier() RETURNS pg_lsn
LANGUAGE c VOLATILE PARALLEL UNSAFE AS '$libdir/pgquorum_replication', 'pgquorum_wal_barrier';
COMMENT ON FUNCTION pgquorum_internal.wal_barrier() IS 'a position behind every write that can be seen, on disk';
CREATE FUNCTION pgquorum_internal.report_verification(relation oid, tables bigint, tables_done bigint, row_count bigint,
  rows_done bigint, differing bigint) RETURNS void
LANGUAGE c VOLATILE STRICT PARALLEL UNSAFE AS '$libdir/pgquorum_replication', 'pgquorum_report_verification';
CREATE FUNCTION pgquorum_internal.verifications_under_way(OUT pid integer, OUT relation oid, OUT tables bigint,
  OUT tables_done bigint, OUT row_count bigint, OUT rows_done bigint, OUT differing bigint) RETURNS SETOF record
LANGUAGE c VOLATILE PARALLEL RESTRICTED AS '$libdir/pgquorum_replication', 'pgquorum_verifications_under_way';

-- ---- all sites at once -----------------------------------------------------------------------------------

-- This site first, then the others by number.
CREATE FUNCTION pgquorum_internal.all_sites() RETURNS integer[]
LANGUAGE sql STABLE SET search_path = pg_catalog AS $$
  SELECT (SELECT site_id FROM pgquorum_internal.replication_group)
         || (SELECT coalesce(array_agg(site_id ORDER BY site_id), '{}') FROM pgquorum_internal.replication_site)
$$;

-- The first value of a statement at every site, in that order. They work at the same time.
CREATE FUNCTION pgquorum_internal.ask_all_sites(statement text) RETURNS text[]
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog SET timezone = 'UTC' SET datestyle = 'ISO'
SET intervalstyle = 'postgres' SET extra_float_digits = 3 SET bytea_output = 'hex' AS $$
DECLARE
  own text;
BEGIN
  PERFORM pgquorum_internal.send_to_sites(coalesce(array_agg(conninfo ORDER BY site_id), '{}'),
                                          coalesce(array_agg(statement), '{}'))
  FROM pgquorum_internal.replication_site;
  EXECUTE statement INTO own;
  RETURN own || pgquorum_internal.answers_of_sites();
END
$$;

CREATE FUNCTION pgquorum_internal.slot_name(site integer) RETURNS text
LANGUAGE sql STABLE SET search_path = pg_catalog
AS $$ SELECT format('pgquorum_%s_%s', oid, site) FROM pg_database WHERE datname = current_database() $$;

-- Whether all other sites have applied what can be seen here now, or one of them.
CREATE FUNCTION pgquorum_internal.others_have_applied(patience interval, only_site integer DEFAULT NULL) RETURNS boolean
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog AS $$
DECLARE
  position pg_lsn := pgquorum_internal.wal_barrier();
  until timestamptz := clock_timestamp() + patience;
BEGIN
  WHILE EXISTS (SELECT FROM pgquorum_internal.replication_site s
                LEFT JOIN pg_replication_slots r ON r.slot_name = pgquorum_internal.slot_name(s.site_id)
                WHERE (only_site IS NULL OR s.site_id = only_site)
                  AND (r.confirmed_flush_lsn IS NULL OR r.confirmed_flush_lsn < position)) LOOP
    IF clock_timestamp() > until THEN
      RETURN false;
    END IF;
    PERFORM pg_sleep(0.01);
  END LOOP;
  RETURN true;
END
$$;

-- Whether what could be seen at any site when this began has been applied at every other; what a lost site had sent, too.
CREATE FUNCTION pgquorum_internal.all_have_applied(patience interval) RETURNS boolean
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog AS $$
BEGIN
  RETURN (SELECT bool_and(a::boolean) AND NOT EXISTS (SELECT FROM pgquorum_internal.departed_site WHERE awaited_site_ids <> '{}')
          FROM unnest(pgquorum_internal.ask_all_sites(format('SELECT pgquorum_internal.others_have_applied(%L)', patience))) a);
END
$$;

-- ---- a table in words of SQL -----------------------------------------------------------------------------

CREATE TYPE pgquorum_internal.verified_table AS (
  name text,       -- qualified
  key text,        -- its columns, for comparison with a literal
  key_values text, -- their values as an array of text
  hash text        -- of a row, the same wherever the row is
);

-- Of the primary key, in its order.
CREATE FUNCTION pgquorum_internal.key_columns(relation regclass, OUT n bigint, OUT name name) RETURNS SETOF record
LANGUAGE sql STABLE SET search_path = pg_catalog AS $$
  SELECT i.n, a.attname
  FROM pg_index x, unnest(x.indkey::smallint[]) WITH ORDINALITY i(attnum, n)
       JOIN pg_attribute a ON a.attrelid = relation AND a.attnum = i.attnum
  WHERE x.indrelid = relation AND x.indisprimary AND i.n <= x.indnkeyatts
  ORDER BY i.n
$$;

-- An expression for 64 bits of a value that mean the same at every server; `seed` tells columns apart. The server's own hash
-- serves where it tells all values of a type apart: that of numeric leaves out the sign, and others are of numbers of this
-- server's catalogue. Else the text stands for the value.
CREATE FUNCTION pgquorum_internal.value_hash(name name, type regtype, seed bigint) RETURNS text
LANGUAGE sql IMMUTABLE SET search_path = pg_catalog AS $$
  SELECT format('coalesce(' || CASE
    WHEN type = ANY ('{int2,int4,int8}'::regtype[]) THEN 'hashint4extended(%2$s, %1$I)'
    WHEN type = ANY ('{bool,uuid,bytea,date,time,timestamp,timestamptz,float4,float8}'::regtype[])
      THEN 'hashint4extended(%2$s, hash_record_extended(ROW(%1$I), %2$s))'
    ELSE 'hashtextextended(%1$I::text COLLATE "C", %2$s)' END || ', hashint4extended(-%2$s, 0))', name, seed)
$$;

-- Hashes of rows are added up, so those of the columns are mixed once more: two rows that trade a value must show.
CREATE FUNCTION pgquorum_internal.verified_table(relation regclass) RETURNS pgquorum_internal.verified_table
LANGUAGE sql STABLE SET search_path = pg_catalog AS $$
  SELECT n.nspname || '.' || c.name, k.list, k.texts, h.expression
  FROM (SELECT quote_ident(relname) AS name, relnamespace FROM pg_class WHERE oid = relation) c
       JOIN (SELECT oid, quote_ident(nspname) AS nspname FROM pg_namespace) n ON n.oid = c.relnamespace,
       LATERAL (SELECT string_agg(quote_ident(kc.name), ', ' ORDER BY kc.n) AS list,
                       format('ARRAY[%s]', string_agg(quote_ident(kc.name) || '::text', ', ' ORDER BY kc.n)) AS texts
                FROM pgquorum_internal.key_columns(relation) kc) k,
       LATERAL (SELECT format('hashint4extended(0, %s)', string_agg(a.hash, ' # ')) AS expression
                FROM (SELECT pgquorum_internal.value_hash(attname, atttypid, row_number() OVER (ORDER BY attname)) AS hash
                      FROM pg_attribute WHERE attrelid = relation AND attnum > 0 AND NOT attisdropped) a) h
$$;

CREATE FUNCTION pgquorum_internal.key_literal(key jsonb) RETURNS text
LANGUAGE sql IMMUTABLE STRICT SET search_path = pg_catalog
AS $$ SELECT format('(%s)', string_agg(quote_literal(v), ', ' ORDER BY n)) FROM jsonb_array_elements_text(key) WITH ORDINALITY e(v, n) $$;

-- Keys are arrays of texts; a bound that is null is none. The lower one does not belong to the range.
CREATE FUNCTION pgquorum_internal.key_range(t pgquorum_internal.verified_table, lower jsonb, upper jsonb) RETURNS text
LANGUAGE sql IMMUTABLE SET search_path = pg_catalog AS $$
  SELECT coalesce('(' || t.key || ') > ' || pgquorum_internal.key_literal(lower), 'true') || ' AND '
         || coalesce('(' || t.key || ') <= ' || pgquorum_internal.key_literal(upper), 'true')
$$;

-- ---- ranges ----------------------------------------------------------------------------------------------

-- Of each site: number of rows, sum of their hashes.
CREATE FUNCTION pgquorum_internal.hash_range(t pgquorum_internal.verified_table, lower jsonb, upper jsonb) RETURNS text[]
LANGUAGE sql VOLATILE SET search_path = pg_catalog AS $$
  SELECT pgquorum_internal.ask_all_sites(format('SELECT count(*) || '' '' || coalesce(sum(%s), 0) FROM %s WHERE %s',
    t.hash, t.name, pgquorum_internal.key_range(t, lower, upper)))
$$;

-- Rows of this site in a range that all sites add up at once: long enough that asking costs little.
CREATE FUNCTION pgquorum_internal.range_rows() RETURNS integer LANGUAGE sql IMMUTABLE AS 'SELECT 65536';

CREATE FUNCTION pgquorum_internal.all_equal(answers text[]) RETURNS boolean
LANGUAGE sql IMMUTABLE SET search_path = pg_catalog
AS $$ SELECT count(DISTINCT a) = 1 FROM unnest(answers) a $$;

-- Keys whose rows are not the same everywhere, in a range that is not. At most `most` of them.
CREATE FUNCTION pgquorum_internal.differing_keys(t pgquorum_internal.verified_table, lower jsonb, upper jsonb, most bigint)
RETURNS SETOF jsonb LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog AS $$
DECLARE
  pending jsonb[] := ARRAY[jsonb_build_array(lower, upper)];
  range jsonb;
  answers text[];
  most_rows bigint;
  found bigint := 0;
  cuts jsonb;
BEGIN
  WHILE cardinality(pending) > 0 AND found < most LOOP
    range := pending[cardinality(pending)];
    pending := trim_array(pending, 1);
    answers := pgquorum_internal.hash_range(t, nullif(range -> 0, 'null'), nullif(range -> 1, 'null'));
    CONTINUE WHEN pgquorum_internal.all_equal(answers);
    most_rows := (SELECT max(split_part(a, ' ', 1)::bigint) FROM unnest(answers) a);
    IF most_rows <= 128 THEN
      RETURN QUERY
        WITH rows AS (
          SELECT r -> 0 AS key, r ->> 1 AS hash
          FROM unnest(pgquorum_internal.ask_all_sites(format(
                 'SELECT coalesce(json_agg(json_build_array(%s, %s)), ''[]'') FROM %s WHERE %s', t.key_values, t.hash, t.name,
                 pgquorum_internal.key_range(t, nullif(range -> 0, 'null'), nullif(range -> 1, 'null'))))) a,
               jsonb_array_elements(a::jsonb) r)
        SELECT key FROM rows GROUP BY key HAVING count(*) < cardinality(answers) OR count(DISTINCT hash) > 1 LIMIT most - found;
      GET DIAGNOSTICS most_rows = ROW_COUNT;
      found := found + most_rows;
    ELSE
      -- Every site says where it would cut; the one that has most rows is heard.
      SELECT c::jsonb INTO cuts
      FROM unnest(answers, pgquorum_internal.ask_all_sites(format(
             'SELECT json_agg(k) FROM (SELECT %s AS k, row_number() OVER (ORDER BY %s) AS n, count(*) OVER () AS rows FROM %s'
             ' WHERE %s) r WHERE n %% (rows / 16 + 1) = 0', t.key_values, t.key, t.name,
             pgquorum_internal.key_range(t, nullif(range -> 0, 'null'), nullif(range -> 1, 'null'))))) u(a, c)
      ORDER BY split_part(a, ' ', 1)::bigint DESC LIMIT 1;
      cuts := jsonb_build_array(range -> 0) || cuts || jsonb_build_array(range -> 1);
      FOR i IN REVERSE jsonb_array_length(cuts) - 2 .. 0 LOOP
        pending := pending || jsonb_build_array(cuts -> i, cuts -> (i + 1));
      END LOOP;
    END IF;
  END LOOP;
END
$$;

-- ---- rows ------------------------------------------------------------------------------------------------

-- What each site has of some rows: [key, hash, time of the write] of those that are there.
CREATE FUNCTION pgquorum_internal.read_rows(t pgquorum_internal.verified_table, keys jsonb[]) RETURNS text[]
LANGUAGE sql VOLATILE SET search_path = pg_catalog AS $$
  SELECT pgquorum_internal.ask_all_sites(format(
    'SELECT coalesce(json_agg(json_build_array(%s, (%s)::text, pg_xact_commit_timestamp(xmin))), ''[]'') FROM %s WHERE (%s) IN (%s)',
    t.key_values, t.hash, t.name, t.key,
    (SELECT string_agg(pgquorum_internal.key_literal(k), ', ') FROM unnest(keys) k)))
$$;

CREATE FUNCTION pgquorum_internal.named_key(relation regclass, key jsonb) RETURNS jsonb
LANGUAGE sql STABLE SET search_path = pg_catalog AS $$
  SELECT jsonb_object_agg(k.name, key -> (k.n - 1)::integer) FROM pgquorum_internal.key_columns(relation) k
$$;

-- Those of `keys` that differ, with what each site has.
CREATE FUNCTION pgquorum_internal.settle_differences(relation regclass, t pgquorum_internal.verified_table,
  keys jsonb[], patience interval)
RETURNS SETOF pgquorum_internal.row_difference LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog AS $$
DECLARE
  sites integer[] := pgquorum_internal.all_sites();
  before text[] := pgquorum_internal.read_rows(t, keys);
  after text[];
  open jsonb[] := keys;
  settled boolean;
  passed boolean;
  k jsonb;
BEGIN
  FOR attempt IN 1 .. 5 LOOP
    passed := pgquorum_internal.all_have_applied(patience);
    after := pgquorum_internal.read_rows(t, open);
    FOREACH k IN ARRAY open LOOP
      WITH latest AS (SELECT s, r FROM unnest(sites, after) u(s, a)
                   LEFT JOIN LATERAL (SELECT r FROM jsonb_array_elements(u.a::jsonb) r WHERE r -> 0 = k) e ON true),
           earlier AS (SELECT s, r FROM unnest(sites, before) u(s, a)
                    LEFT JOIN LATERAL (SELECT r FROM jsonb_array_elements(u.a::jsonb) r WHERE r -> 0 = k) e ON true)
      SELECT CASE WHEN count(DISTINCT coalesce(latest.r ->> 1, 'none')) = 1 THEN NULL
                  ELSE passed AND bool_and(latest.r IS NOT DISTINCT FROM earlier.r) END
      INTO settled FROM latest JOIN earlier USING (s);
      IF settled IS NULL THEN
        open := array_remove(open, k);
      ELSIF settled OR attempt = 5 OR NOT passed THEN
        RETURN QUERY
        SELECT relation::text, pgquorum_internal.named_key(relation, k), u.s, (r ->> 1)::bigint, (r ->> 2)::timestamptz, settled
        FROM unnest(sites, after) u(s, a)
             LEFT JOIN LATERAL (SELECT r FROM jsonb_array_elements(u.a::jsonb) r WHERE r -> 0 = k) e ON true;
        open := array_remove(open, k);
      END IF;
    END LOOP;
    EXIT WHEN cardinality(open) = 0;
    before := after;
  END LOOP;
END
$$;

-- ---- what an administrator calls -------------------------------------------------------------------------

CREATE TYPE pgquorum_internal.table_verdict AS (row_count bigint, complete boolean, found pgquorum_internal.row_difference[]);

CREATE FUNCTION pgquorum_internal.verify_table(target regclass, nth integer, tables integer, most bigint, patience interval)
RETURNS pgquorum_internal.table_verdict LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog AS $$
DECLARE
  t pgquorum_internal.verified_table := pgquorum_internal.verified_table(target);
  lower jsonb;
  upper jsonb;
  keys jsonb[] := '{}';
  answers text[];
  estimate bigint := (SELECT greatest(reltuples, 0)::bigint FROM pg_class WHERE oid = target);
  done bigint := 0;
  found pgquorum_internal.row_difference[] := '{}';
BEGIN
  LOOP
    PERFORM pgquorum_internal.report_verification(target, tables, nth - 1, greatest(estimate, done), done, cardinality(keys));
    -- Rows that are passed over cost no more than their entries in the index.
    EXECUTE format('SELECT to_jsonb(%s) FROM (SELECT %s FROM %s WHERE %s ORDER BY %s OFFSET %s LIMIT 1) k', t.key_values, t.key,
                   t.name, pgquorum_internal.key_range(t, lower, NULL), t.key, pgquorum_internal.range_rows() - 1) INTO upper;
    answers := pgquorum_internal.hash_range(t, lower, upper);
    done := done + split_part(answers[1], ' ', 1)::bigint;
    IF NOT pgquorum_internal.all_equal(answers) AND cardinality(keys) < most THEN
      keys := keys || ARRAY(SELECT pgquorum_internal.differing_keys(t, lower, upper, most - cardinality(keys)));
    END IF;
    EXIT WHEN upper IS NULL;
    lower := upper;
  END LOOP;
  FOR i IN 0 .. (cardinality(keys) + 499) / 500 - 1 LOOP
    found := found || ARRAY(SELECT d FROM pgquorum_internal.settle_differences(
                              target, t, keys[i * 500 + 1 : i * 500 + 500], patience) d);
  END LOOP;
  RETURN (done, cardinality(keys) < most, found);
END
$$;

-- Writes nothing before its end: a transaction without an id holds up no slot.
CREATE FUNCTION system.verify_convergence(group_name text, table_name regclass DEFAULT NULL,
  max_differences integer DEFAULT 1000, patience interval DEFAULT '30 seconds')
RETURNS TABLE (differing_table text, key jsonb, site_id integer, row_hash bigint, written_at timestamptz, settled boolean)
LANGUAGE plpgsql VOLATILE PARALLEL UNSAFE SECURITY DEFINER SET search_path = pg_catalog AS $$
#variable_conflict use_column
DECLARE
  started timestamptz := clock_timestamp();
  run bigint;
  targets regclass[];
  verdict pgquorum_internal.table_verdict;
  rows bigint := 0;
  complete boolean := true;
  found pgquorum_internal.row_difference[] := '{}';
BEGIN
  PERFORM pgquorum_internal.own_group(group_name);
  IF current_setting('transaction_isolation') <> 'read committed' THEN
    RAISE EXCEPTION 'convergence can be verified at isolation level read committed only' USING ERRCODE = '25001';
  END IF;
  IF coalesce(max_differences, 0) < 1 THEN
    RAISE EXCEPTION 'max_differences must be positive' USING ERRCODE = '22023';
  END IF;
  targets := ARRAY(SELECT relation FROM pgquorum_internal.replicated_table r
                   WHERE verify_convergence.table_name IS NULL OR r.relation = verify_convergence.table_name ORDER BY 1);
  IF verify_convergence.table_name IS NOT NULL AND targets = '{}' THEN
    RAISE EXCEPTION 'table "%" is not replicated', verify_convergence.table_name USING ERRCODE = '42704';
  END IF;
  FOR i IN 1 .. cardinality(targets) LOOP
    verdict := pgquorum_internal.verify_table(targets[i], i, cardinality(targets), max_differences, patience);
    found := found || verdict.found;
    rows := rows + verdict.row_count;
    complete := complete AND verdict.complete;
    IF NOT verdict.complete THEN
      RAISE WARNING 'table "%" may differ in more rows than are shown', targets[i]
        USING HINT = 'max_differences bounds the rows of a table that are looked at one by one.';
    END IF;
  END LOOP;
  DELETE FROM pgquorum_internal.replication_verification WHERE started_at < started - interval '30 days';
  INSERT INTO pgquorum_internal.replication_verification (started_at, finished_at, tables, row_count, differing_rows, complete)
  VALUES (started, clock_timestamp(), cardinality(targets), rows,
          (SELECT count(DISTINCT (d.table_name, d.key)) FROM unnest(found) d), complete)
  RETURNING id INTO run;
  INSERT INTO pgquorum_internal.replication_difference SELECT run, d FROM unnest(found) d;
  RETURN QUERY SELECT * FROM unnest(found) ORDER BY 1, 2, 3;
END
$$;
COMMENT ON FUNCTION system.verify_convergence(text, regclass, integer, interval) IS
  'compares the tables of all sites while they are written; a row for each site of each key that differs, none when all are equal';

-- ---- what can be seen ------------------------------------------------------------------------------------

CREATE VIEW system.replication_verifications AS
SELECT id, started_at, finished_at, tables, row_count, differing_rows, complete
FROM pgquorum_internal.replication_verification;
COMMENT ON VIEW system.replication_verifications IS 'comparisons of this site with the others in the last 30 days that ended';
COMMENT ON COLUMN system.replication_verifications.row_count IS 'rows of this site that were compared';
COMMENT ON COLUMN system.replication_verifications.complete IS 'false when there may be more rows that differ';

CREATE VIEW system.replication_differences AS
SELECT d.verification, (d.difference).table_name, (d.difference).key, (d.difference).site_id, (d.difference).row_hash,
       (d.difference).written_at, (d.difference).settled
FROM pgquorum_internal.replication_difference d
WHERE d.verification = (SELECT max(id) FROM pgquorum_internal.replication_verification);
COMMENT ON VIEW system.replication_differences IS 'what the newest comparison found: what each site has of each row that differs';
COMMENT ON COLUMN system.replication_differences.verification IS 'id in system.replication_verifications';
COMMENT ON COLUMN system.replication_differences.row_hash IS 'NULL: that site has no such row';
COMMENT ON COLUMN system.replication_differences.written_at IS 'stamp of the row there';
COMMENT ON COLUMN system.replication_differences.settled IS
  'true: all sites had applied everything, and it differs; false: it kept changing, or a site did not catch up in time';

CREATE VIEW system.replication_verification_progress AS
SELECT pid, relation::regclass::text AS table_name, tables, tables_done, row_count AS rows_expected, rows_done,
       differing AS candidates
FROM pgquorum_internal.verifications_under_way();
COMMENT ON VIEW system.replication_verification_progress IS 'comparisons that this site is making now';
COMMENT ON COLUMN system.replication_verification_progress.rows_expected IS 'of this table, by the planner''s estimate';
COMMENT ON COLUMN system.replication_verification_progress.candidates IS
  'rows of this table that were seen to differ; changes under way are sorted out at its end';

REVOKE ALL ON FUNCTION system.verify_convergence(text, regclass, integer, interval) FROM PUBLIC;
GRANT EXECUTE ON FUNCTION system.verify_convergence(text, regclass, integer, interval) TO pgquorum_admin;
REVOKE ALL ON system.replication_verifications, system.replication_differences, system.replication_verification_progress FROM PUBLIC;
GRANT SELECT ON system.replication_verifications, system.replication_verification_progress TO pgquorum_monitor;
GRANT SELECT ON system.replication_differences TO pgquorum_admin;
REVOKE ALL ON FUNCTION pgquorum_internal.send_to_sites(text[], text[]), pgquorum_internal.answers_of_sites(),
  pgquorum_internal.wal_barrier(), pgquorum_internal.report_verification(oid, bigint, bigint, bigint, bigint, bigint),
  pgquorum_internal.verifications_under_way(), pgquorum_internal.all_sites(), pgquorum_internal.ask_all_sites(text),
  pgquorum_internal.slot_name(integer), pgquorum_internal.others_have_applied(interval, integer),
  pgquorum_internal.all_have_applied(interval), pgquorum_internal.key_columns(regclass), pgquorum_internal.verified_table(regclass),
  pgquorum_internal.value_hash(name, regtype, bigint),
  pgquorum_internal.key_literal(jsonb), pgquorum_internal.key_range(pgquorum_internal.verified_table, jsonb, jsonb),
  pgquorum_internal.hash_range(pgquorum_internal.verified_table, jsonb, jsonb), pgquorum_internal.all_equal(text[]), pgquorum_internal.range_rows(),
  pgquorum_internal.differing_keys(pgquorum_internal.verified_table, jsonb, jsonb, bigint),
  pgquorum_internal.read_rows(pgquorum_internal.verified_table, jsonb[]), pgquorum_internal.named_key(regclass, jsonb),
  pgquorum_internal.settle_differences(regclass, pgquorum_internal.verified_table, jsonb[], interval),
  pgquorum_internal.verify_table(regclass, integer, integer, bigint, interval) FROM PUBLIC;
GRANT EXECUTE ON FUNCTION pgquorum_internal.verifications_under_way() TO pgquorum_monitor;

-- 48_replication_repair.sql
-- Multi-master: a row becomes at every site what it is at one of them, by an ordinary write.

CREATE FUNCTION pgquorum_internal.ask_site_number(site integer, statement text) RETURNS text
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog AS $$
DECLARE
  answer text;
BEGIN
  IF site = (SELECT site_id FROM pgquorum_internal.replication_group) THEN
    EXECUTE statement INTO answer;
    RETURN answer;
  END IF;
  RETURN pgquorum_internal.ask_site((SELECT conninfo FROM pgquorum_internal.replication_site WHERE site_id = site), statement);
END
$$;

-- The row with that key, given as an object of its columns' values.
CREATE FUNCTION pgquorum_internal.key_condition(target regclass, key jsonb) RETURNS text
LANGUAGE sql STABLE SET search_path = pg_catalog AS $$
  SELECT string_agg(format('%I = %L', k.name, key ->> k.name), ' AND ') FROM pgquorum_internal.key_columns(target) k
$$;

CREATE FUNCTION pgquorum_internal.write_row_again(group_name text, schema_name text, table_name text, key jsonb, asker integer)
RETURNS text LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog SET pgquorum.overrule_conflicts = on AS $$
DECLARE
  target regclass := pgquorum_internal.find_table(schema_name, table_name);
BEGIN
  PERFORM pgquorum_internal.asked_by(group_name, asker);
  RETURN CASE pgquorum_internal.touch_rows(target, pgquorum_internal.key_condition(target, key)) WHEN 0 THEN 'none' ELSE 'written' END;
END
$$;

CREATE FUNCTION pgquorum_internal.delete_row(group_name text, schema_name text, table_name text, key jsonb, asker integer)
RETURNS text LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog SET pgquorum.overrule_conflicts = on AS $$
DECLARE
  target regclass := pgquorum_internal.find_table(schema_name, table_name);
  rows bigint;
BEGIN
  PERFORM pgquorum_internal.asked_by(group_name, asker);
  EXECUTE format('DELETE FROM %s WHERE %s', target, pgquorum_internal.key_condition(target, key));
  GET DIAGNOSTICS rows = ROW_COUNT;
  RETURN CASE rows WHEN 0 THEN 'none' ELSE 'deleted' END;
END
$$;

CREATE FUNCTION system.repair_row(group_name text, table_name regclass, key jsonb, source_site_id integer)
RETURNS text LANGUAGE plpgsql VOLATILE PARALLEL UNSAFE SET search_path = pg_catalog AS $$
DECLARE
  g pgquorum_internal.replication_group := pgquorum_internal.own_group(group_name);
  sites integer[] := pgquorum_internal.all_sites();
  relation text[];
  missing text;
  call text;
  answers text[];
BEGIN
  SELECT ARRAY[n.nspname, c.relname] INTO relation
  FROM pg_class c JOIN pg_namespace n ON n.oid = c.relnamespace
       JOIN pgquorum_internal.replicated_table r ON r.relation = c.oid WHERE c.oid = table_name;
  IF relation IS NULL THEN
    RAISE EXCEPTION 'table "%" is not replicated', coalesce(table_name::text, 'NULL') USING ERRCODE = '42704';
  END IF;
  IF source_site_id IS NULL OR source_site_id <> ALL (sites) THEN
    RAISE EXCEPTION 'there is no site %', coalesce(source_site_id::text, 'NULL') USING ERRCODE = '42704';
  END IF;
  SELECT k.name INTO missing FROM pgquorum_internal.key_columns(table_name) k WHERE key ->> k.name IS NULL;
  IF missing IS NOT NULL OR key IS NULL THEN
    RAISE EXCEPTION 'the key has no value for column "%"', missing USING ERRCODE = '22023',
      HINT = 'For example: ''{"id": 1}''.';
  END IF;
  call := format('(%L, %L, %L, %L, %s)', group_name, relation[1], relation[2], key, g.site_id);
  answers := ARRAY[pgquorum_internal.ask_site_number(source_site_id, 'SELECT pgquorum_internal.write_row_again' || call)];
  IF answers = ARRAY['written'] THEN
    RETURN 'written again';
  END IF;
  -- It is not there: it shall be nowhere. Whoever has it deletes it.
  FOR i IN 1 .. cardinality(sites) LOOP
    CONTINUE WHEN sites[i] = source_site_id;
    answers := answers || pgquorum_internal.ask_site_number(sites[i], 'SELECT pgquorum_internal.delete_row' || call);
  END LOOP;
  IF 'deleted' = ANY (answers) THEN
    RETURN 'deleted';
  END IF;
  RETURN 'there is no such row';
END
$$;
COMMENT ON FUNCTION system.repair_row(text, regclass, jsonb, integer) IS
  'makes a row at every site what it is at one of them, by a write that is newer than all others; a row that is not there is deleted';

REVOKE ALL ON FUNCTION system.repair_row(text, regclass, jsonb, integer) FROM PUBLIC;
REVOKE ALL ON FUNCTION pgquorum_internal.ask_site_number(integer, text), pgquorum_internal.key_condition(regclass, jsonb),
  pgquorum_internal.write_row_again(text, text, text, jsonb, integer), pgquorum_internal.delete_row(text, text, text, jsonb, integer) FROM PUBLIC;

-- 49_replication_leave.sql
-- Multi-master: a table that is no longer replicated, a site that leaves, a site that is lost.
--
-- Slots and origins are taken away by the manager of the database (manager_release.cpp) once the catalogue no longer names
-- their site: whatever ends half-way here leaves no slot that keeps WAL for ever.

-- Numbers are never given again: rows and origins that bear them stay.
CREATE TABLE pgquorum_internal.departed_site (
  site_id integer PRIMARY KEY,
  departed_at timestamptz NOT NULL DEFAULT now(),
  until_lsn pg_lsn,
  keeper_site_id integer,
  awaited_site_ids integer[] NOT NULL DEFAULT '{}',
  followed uuid,
  parted boolean NOT NULL DEFAULT false
);
COMMENT ON COLUMN pgquorum_internal.departed_site.until_lsn IS 'position of that site up to which its changes are still to be applied here';
COMMENT ON COLUMN pgquorum_internal.departed_site.keeper_site_id IS 'the site that had received most of them';
COMMENT ON COLUMN pgquorum_internal.departed_site.followed IS 'the server that was its primary when this site last heard of it (site_primary.id)';
COMMENT ON COLUMN pgquorum_internal.departed_site.parted IS 'other sites followed another one, or a site was copying rows: when all have applied what they have, they exchange their rows';
COMMENT ON COLUMN pgquorum_internal.departed_site.awaited_site_ids IS
  'sites that may still lack some: what was received of that site is kept for them';

CREATE FUNCTION pgquorum_internal.require_superuser() RETURNS void
LANGUAGE plpgsql STABLE SET search_path = pg_catalog AS $$
BEGIN
  IF NOT (SELECT rolsuper FROM pg_roles WHERE rolname = current_user) THEN
    RAISE EXCEPTION 'only a superuser may change a replication group' USING ERRCODE = '42501';
  END IF;
END
$$;

-- A site that was removed and does not know it yet asks for nothing.
CREATE FUNCTION pgquorum_internal.asked_by(group_name text, site integer) RETURNS void
LANGUAGE plpgsql STABLE SET search_path = pg_catalog AS $$
DECLARE
  g pgquorum_internal.replication_group := pgquorum_internal.own_group(group_name);
BEGIN
  IF pg_is_in_recovery() THEN
    RAISE EXCEPTION 'a site of the group is still a standby' USING ERRCODE = '55000', HINT = 'Wait until it is promoted, or remove it.';
  END IF;
  IF site IS DISTINCT FROM g.site_id AND NOT EXISTS (SELECT FROM pgquorum_internal.replication_site s WHERE s.site_id = site) THEN
    RAISE EXCEPTION 'site % is not in replication group "%" any more', site, group_name USING ERRCODE = '55000',
      HINT = 'Run system.leave_replication_group() with force => true there.';
  END IF;
END
$$;

-- ---- a table -------------------------------------------------------------------------------------------------

CREATE FUNCTION pgquorum_internal.drop_guard(target regclass) RETURNS void
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog AS $$
DECLARE
  part regclass;
  name text;
BEGIN
  FOR part IN SELECT p FROM pgquorum_internal.parts_of(target) p LOOP
    FOR name IN SELECT tgname FROM pg_trigger WHERE tgrelid = part AND tgname ~ '^zz_pgquorum_' AND tgparentid = 0 LOOP
      EXECUTE format('DROP TRIGGER %I ON %s', name, part);
    END LOOP;
    EXECUTE format('ALTER TABLE %s REPLICA IDENTITY DEFAULT', part);
  END LOOP;
END
$$;

-- From here on this site's writes stay here; what others have sent is still taken.
CREATE FUNCTION pgquorum_internal.stop_capture(group_name text, asker integer, schema_name text, table_name text) RETURNS text
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog SET client_min_messages = 'warning' AS $$
BEGIN
  PERFORM pgquorum_internal.asked_by(group_name, asker);
  EXECUTE format('ALTER TABLE %s DISABLE TRIGGER zz_pgquorum_guard', pgquorum_internal.find_table(schema_name, table_name));
  RETURN 'stopped';
END
$$;

-- The table itself may be gone.
CREATE FUNCTION pgquorum_internal.forget_relation(target oid) RETURNS void
LANGUAGE sql VOLATILE SET search_path = pg_catalog AS $$
  DELETE FROM pgquorum_internal.replicated_table WHERE relation = target;
  DELETE FROM pgquorum_internal.tombstone WHERE relation = target;
  DELETE FROM pgquorum_internal.row_state WHERE relation = target;
  DELETE FROM pgquorum_internal.displaced_row WHERE relation = target;
$$;

CREATE FUNCTION pgquorum_internal.forget_table(group_name text, asker integer, schema_name text, table_name text) RETURNS text
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog AS $$
DECLARE
  target oid := pgquorum_internal.find_table(schema_name, table_name);
BEGIN
  PERFORM pgquorum_internal.asked_by(group_name, asker);
  -- So that adopt_partitions() leaves it alone; what is kept beside rows goes once no worker can write any.
  DELETE FROM pgquorum_internal.replicated_table WHERE relation = target;
  PERFORM pgquorum_internal.drop_guard(target), pgquorum_internal.restore_sequences(target);
  PERFORM pgquorum_internal.forget_relation(target);
  RETURN 'forgotten';
END
$$;

CREATE FUNCTION pgquorum_internal.ask_others(statement text) RETURNS void
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog AS $$
DECLARE
  other record;
BEGIN
  FOR other IN SELECT conninfo FROM pgquorum_internal.replication_site ORDER BY site_id LOOP
    PERFORM pgquorum_internal.ask_site(other.conninfo, statement);
  END LOOP;
END
$$;

CREATE FUNCTION pgquorum_internal.await_others(what text) RETURNS void
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog AS $$
BEGIN
  IF NOT pgquorum_internal.others_have_applied('30 seconds') THEN
    RAISE EXCEPTION 'not all sites have applied what was written at site %',
      (SELECT site_id FROM pgquorum_internal.replication_group)
      USING ERRCODE = '55000', DETAIL = what, HINT = 'system.replication_peers says which one does not acknowledge.';
  END IF;
END
$$;

CREATE FUNCTION system.remove_replicated_table(group_name text, table_name regclass) RETURNS void
LANGUAGE plpgsql VOLATILE PARALLEL UNSAFE SET search_path = pg_catalog SET client_min_messages = 'warning' AS $$
DECLARE
  relation text;
  g pgquorum_internal.replication_group;
BEGIN
  PERFORM pgquorum_internal.require_superuser();
  g := pgquorum_internal.own_group(group_name);
  SELECT format('(%L, %s, %L, %L)', group_name, g.site_id, n.nspname, c.relname) INTO relation
  FROM pg_class c JOIN pg_namespace n ON n.oid = c.relnamespace
       JOIN pgquorum_internal.replicated_table r ON r.relation = c.oid WHERE c.oid = table_name;
  IF relation IS NULL THEN
    RAISE EXCEPTION 'table "%" is not replicated', coalesce(table_name::text, 'NULL') USING ERRCODE = '42704';
  END IF;
  PERFORM pgquorum_internal.ask_others(format('SELECT pgquorum_internal.asked_by(%L, %s)', group_name, g.site_id));
  IF EXISTS (SELECT FROM pgquorum_internal.displaced_row d WHERE d.relation = table_name) THEN
    RAISE EXCEPTION 'rows of table "%" are displaced by others', table_name USING ERRCODE = '55000',
      DETAIL = 'They are in no site''s table and would be lost.',
      HINT = 'system.displaced_rows shows them and what stands in their way. Change that, or insert their keys anew.';
  END IF;
  IF NOT pgquorum_internal.all_have_applied('30 seconds') THEN
    RAISE EXCEPTION 'not all sites have applied what was written to the table' USING ERRCODE = '55000',
      DETAIL = 'Nothing was changed.', HINT = 'Ask again when system.replication_peers shows that all sites stream.';
  END IF;
  -- The others stop, what they had sent arrives here; then this site stops, and what it had sent arrives there.
  PERFORM pgquorum_internal.ask_others('SELECT pgquorum_internal.stop_capture' || relation);
  IF NOT pgquorum_internal.all_have_applied('30 seconds') THEN
    RAISE EXCEPTION 'not all sites have applied what was written to the table' USING ERRCODE = '55000',
      DETAIL = 'The others capture no changes of it any more.',
      HINT = 'Ask again when system.replication_peers shows that all sites stream.';
  END IF;
  EXECUTE format('LOCK TABLE %s IN SHARE ROW EXCLUSIVE MODE', table_name);
  PERFORM pgquorum_internal.await_others('The others capture no changes of the table any more; ask again.');
  PERFORM pgquorum_internal.ask_others('SELECT pgquorum_internal.forget_table' || relation);
  EXECUTE 'SELECT pgquorum_internal.forget_table' || relation;
END
$$;
COMMENT ON FUNCTION system.remove_replicated_table(text, regclass) IS
  'makes a table each site''s own again, at every site, with the same rows; every site has to be reachable';

-- ---- a site --------------------------------------------------------------------------------------------------

CREATE FUNCTION pgquorum_internal.site_has_left(group_name text, asker integer, id integer) RETURNS text
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog AS $$
BEGIN
  PERFORM pgquorum_internal.asked_by(group_name, asker);
  -- First, so that no worker begins for it (apply_connect.cpp).
  DELETE FROM pgquorum_internal.replication_site WHERE site_id = id;
  PERFORM pg_terminate_backend(a.pid, 5000) FROM pgquorum_internal.replication_activity a WHERE a.site_id = id;
  DELETE FROM pgquorum_internal.replication_activity WHERE site_id = id;
  INSERT INTO pgquorum_internal.departed_site (site_id) VALUES (id) ON CONFLICT DO NOTHING;
  UPDATE pgquorum_internal.departed_site SET awaited_site_ids = array_remove(awaited_site_ids, id);
  RETURN 'noted';
END
$$;

CREATE FUNCTION system.leave_replication_group(group_name text, force boolean DEFAULT false) RETURNS void
LANGUAGE plpgsql VOLATILE PARALLEL UNSAFE SET search_path = pg_catalog SET client_min_messages = 'warning' AS $$
DECLARE
  g pgquorum_internal.replication_group;
  target regclass;
BEGIN
  PERFORM pgquorum_internal.require_superuser();
  g := pgquorum_internal.own_group(group_name);
  FOR target IN SELECT relation FROM pgquorum_internal.replicated_table ORDER BY 1 LOOP
    EXECUTE format('LOCK TABLE %s IN SHARE ROW EXCLUSIVE MODE', target);
  END LOOP;
  IF NOT coalesce(force, false) THEN
    PERFORM pgquorum_internal.await_others('Nothing was changed. With force => true this site leaves, and they may miss it.');
    PERFORM pgquorum_internal.ask_others(format('SELECT pgquorum_internal.asked_by(%L, %s)', group_name, g.site_id));
    PERFORM pgquorum_internal.ask_others(format('SELECT pgquorum_internal.site_has_left(%L, %s, %s)', group_name, g.site_id, g.site_id));
  END IF;
  FOR target IN DELETE FROM pgquorum_internal.replicated_table RETURNING relation LOOP
    PERFORM pgquorum_internal.drop_guard(target), pgquorum_internal.restore_sequences(target);
  END LOOP;
  DELETE FROM pgquorum_internal.tombstone;
  DELETE FROM pgquorum_internal.row_state;
  DELETE FROM pgquorum_internal.displaced_row;
  DELETE FROM pgquorum_internal.replication_activity;
  DELETE FROM pgquorum_internal.replication_site;
  DELETE FROM pgquorum_internal.departed_site;
  DELETE FROM pgquorum_internal.site_region;
  DELETE FROM pgquorum_internal.ddl_history;
  DELETE FROM pgquorum_internal.replication_group;
END
$$;
COMMENT ON FUNCTION system.leave_replication_group(text, boolean) IS
  'takes this site out of its group once the others have its writes; its tables stay as they are. Forced: without asking the others';

CREATE FUNCTION system.remove_replication_site(group_name text, site_id integer, force boolean DEFAULT false) RETURNS void
LANGUAGE plpgsql VOLATILE PARALLEL UNSAFE SET search_path = pg_catalog AS $$
#variable_conflict use_column
DECLARE
  lost pgquorum_internal.replication_site;
  other record;
  g pgquorum_internal.replication_group;
  answers boolean := true;
BEGIN
  PERFORM pgquorum_internal.require_superuser();
  g := pgquorum_internal.own_group(group_name);
  SELECT * INTO lost FROM pgquorum_internal.replication_site s WHERE s.site_id = remove_replication_site.site_id;
  IF NOT FOUND THEN
    RAISE EXCEPTION 'there is no other site %', coalesce(remove_replication_site.site_id::text, 'NULL') USING ERRCODE = '42704',
      HINT = 'system.replication_peers shows them. A site leaves by itself with system.leave_replication_group().';
  END IF;
  IF NOT coalesce(force, false) THEN
    BEGIN
      PERFORM pgquorum_internal.ask_site(lost.conninfo, 'SELECT 1');
    EXCEPTION WHEN connection_failure THEN
      answers := false;
    END;
    IF answers THEN
      RAISE EXCEPTION 'site % is not lost: it answers', lost.site_id USING ERRCODE = '55000',
        HINT = 'Run system.leave_replication_group() there. With force => true it is removed all the same.';
    END IF;
  END IF;
  FOREACH answers IN ARRAY ARRAY[false, true] LOOP  -- all can be asked, then all are told
    FOR other IN SELECT s.conninfo FROM pgquorum_internal.replication_site s WHERE s.site_id <> lost.site_id LOOP
      PERFORM pgquorum_internal.ask_site(other.conninfo, CASE WHEN answers
        THEN format('SELECT pgquorum_internal.site_is_lost(%L, %s, %s)', group_name, g.site_id, lost.site_id)
        ELSE format('SELECT pgquorum_internal.asked_by(%L, %s)', group_name, g.site_id) END);
    END LOOP;
  END LOOP;
  PERFORM pgquorum_internal.site_is_lost(group_name, g.site_id, lost.site_id);
  PERFORM pgquorum_internal.complete_survivors(d.site_id) FROM pgquorum_internal.departed_site d WHERE d.awaited_site_ids <> '{}';
END
$$;
COMMENT ON FUNCTION system.remove_replication_site(text, integer, boolean) IS
  'takes a site that is lost out of the group, at all others; refused while it answers, unless forced';

REVOKE ALL ON FUNCTION system.remove_replicated_table(text, regclass), system.leave_replication_group(text, boolean),
  system.remove_replication_site(text, integer, boolean) FROM PUBLIC;
REVOKE ALL ON FUNCTION pgquorum_internal.require_superuser(), pgquorum_internal.drop_guard(regclass),
  pgquorum_internal.stop_capture(text, integer, text, text), pgquorum_internal.forget_table(text, integer, text, text),
  pgquorum_internal.forget_relation(oid), pgquorum_internal.ask_others(text), pgquorum_internal.await_others(text),
  pgquorum_internal.site_has_left(text, integer, integer),
  pgquorum_internal.asked_by(text, integer) FROM PUBLIC;

-- 50_crdt_types.sql
-- Replicated data types: the types, their casts, and what all of them have.
-- The operators are in pg_catalog, so that they are found whatever the search path is.
CREATE SCHEMA crdt;
COMMENT ON SCHEMA crdt IS 'pgquorum: replicated data types';
GRANT USAGE ON SCHEMA crdt TO PUBLIC;

DO $$
DECLARE
  t text;
  op text;
  name text;
BEGIN
  FOREACH t IN ARRAY ARRAY['lww_register', 'g_counter', 'pn_counter', 'g_set', 'two_p_set', 'or_set', 'mv_register'] LOOP
    EXECUTE format('CREATE TYPE crdt.%I', t);
    EXECUTE format($f$CREATE FUNCTION crdt.%1$s_in(cstring) RETURNS crdt.%1$I
      LANGUAGE c IMMUTABLE STRICT PARALLEL SAFE AS 'MODULE_PATHNAME', 'pgquorum_%1$s_in'$f$, t);
    EXECUTE format($f$CREATE FUNCTION crdt.%1$s_out(crdt.%1$I) RETURNS cstring
      LANGUAGE c IMMUTABLE STRICT PARALLEL SAFE AS 'MODULE_PATHNAME', 'pgquorum_crdt_out'$f$, t);
    EXECUTE format($f$CREATE FUNCTION crdt.%1$s_recv(internal) RETURNS crdt.%1$I
      LANGUAGE c IMMUTABLE STRICT PARALLEL SAFE AS 'MODULE_PATHNAME', 'pgquorum_%1$s_recv'$f$, t);
    EXECUTE format($f$CREATE FUNCTION crdt.%1$s_send(crdt.%1$I) RETURNS bytea
      LANGUAGE c IMMUTABLE STRICT PARALLEL SAFE AS 'MODULE_PATHNAME', 'pgquorum_crdt_send'$f$, t);
    EXECUTE format('CREATE TYPE crdt.%1$I (INPUT = crdt.%1$s_in, OUTPUT = crdt.%1$s_out, RECEIVE = crdt.%1$s_recv, '
      'SEND = crdt.%1$s_send, INTERNALLENGTH = VARIABLE, ALIGNMENT = int4, STORAGE = extended)', t);

    EXECUTE format($f$CREATE FUNCTION crdt.merge(crdt.%1$I, crdt.%1$I) RETURNS crdt.%1$I
      LANGUAGE c IMMUTABLE STRICT PARALLEL SAFE AS 'MODULE_PATHNAME', 'pgquorum_crdt_merge'$f$, t);
    EXECUTE format('COMMENT ON FUNCTION crdt.merge(crdt.%1$I, crdt.%1$I) IS %2$L', t,
      'what a site holds that has seen both');
    EXECUTE format('CREATE AGGREGATE crdt.merge(crdt.%1$I) (SFUNC = crdt.merge, STYPE = crdt.%1$I, '
      'COMBINEFUNC = crdt.merge, PARALLEL = SAFE)', t);
    EXECUTE format('COMMENT ON AGGREGATE crdt.merge(crdt.%1$I) IS %2$L', t, 'what a site holds that has seen all');
    EXECUTE format($f$CREATE FUNCTION crdt.assign(crdt.%1$I, crdt.%1$I) RETURNS crdt.%1$I
      LANGUAGE c VOLATILE STRICT PARALLEL SAFE AS 'MODULE_PATHNAME', 'pgquorum_crdt_assign'$f$, t);
    EXECUTE format('COMMENT ON FUNCTION crdt.assign(crdt.%1$I, crdt.%1$I) IS %2$L', t,
      'the first value, changed so that it shows what the second shows; the second if it is a later state of the first');

    EXECUTE format($f$CREATE FUNCTION crdt.shown(crdt.%1$I) RETURNS json
      LANGUAGE c IMMUTABLE STRICT PARALLEL SAFE AS 'MODULE_PATHNAME', 'pgquorum_crdt_json'$f$, t);
    EXECUTE format('COMMENT ON FUNCTION crdt.shown(crdt.%1$I) IS %2$L', t, 'what the value shows, as json');
    EXECUTE format('CREATE CAST (crdt.%1$I AS json) WITH FUNCTION crdt.shown(crdt.%1$I)', t);
    EXECUTE format('CREATE FUNCTION crdt.state(crdt.%1$I) RETURNS jsonb LANGUAGE sql IMMUTABLE STRICT PARALLEL SAFE '
      'RETURN crdt.%1$s_out($1)::text::jsonb', t);
    EXECUTE format('COMMENT ON FUNCTION crdt.state(crdt.%1$I) IS %2$L', t, 'the whole state of the value, as jsonb');

    -- Order and equality are those of what is shown.
    FOR op, name IN VALUES ('=', 'eq'), ('<>', 'ne'), ('<', 'lt'), ('<=', 'le'), ('>', 'gt'), ('>=', 'ge') LOOP
      EXECUTE format($f$CREATE FUNCTION crdt.%2$s(crdt.%1$I, crdt.%1$I) RETURNS boolean
        LANGUAGE c IMMUTABLE STRICT PARALLEL SAFE AS 'MODULE_PATHNAME', 'pgquorum_crdt_%2$s'$f$, t, name);
    END LOOP;
    EXECUTE format('CREATE OPERATOR pg_catalog.= (FUNCTION = crdt.eq, LEFTARG = crdt.%1$I, RIGHTARG = crdt.%1$I, '
      'COMMUTATOR = OPERATOR(pg_catalog.=), NEGATOR = OPERATOR(pg_catalog.<>), RESTRICT = eqsel, JOIN = eqjoinsel, '
      'HASHES, MERGES)', t);
    EXECUTE format('CREATE OPERATOR pg_catalog.<> (FUNCTION = crdt.ne, LEFTARG = crdt.%1$I, RIGHTARG = crdt.%1$I, '
      'COMMUTATOR = OPERATOR(pg_catalog.<>), NEGATOR = OPERATOR(pg_catalog.=), RESTRICT = neqsel, JOIN = neqjoinsel)', t);
    EXECUTE format('CREATE OPERATOR pg_catalog.< (FUNCTION = crdt.lt, LEFTARG = crdt.%1$I, RIGHTARG = crdt.%1$I, '
      'COMMUTATOR = OPERATOR(pg_catalog.>), NEGATOR = OPERATOR(pg_catalog.>=), RESTRICT = scalarltsel, JOIN = scalarltjoinsel)', t);
    EXECUTE format('CREATE OPERATOR pg_catalog.<= (FUNCTION = crdt.le, LEFTARG = crdt.%1$I, RIGHTARG = crdt.%1$I, '
      'COMMUTATOR = OPERATOR(pg_catalog.>=), NEGATOR = OPERATOR(pg_catalog.>), RESTRICT = scalarlesel, JOIN = scalarlejoinsel)', t);
    EXECUTE format('CREATE OPERATOR pg_catalog.> (FUNCTION = crdt.gt, LEFTARG = crdt.%1$I, RIGHTARG = crdt.%1$I, '
      'COMMUTATOR = OPERATOR(pg_catalog.<), NEGATOR = OPERATOR(pg_catalog.<=), RESTRICT = scalargtsel, JOIN = scalargtjoinsel)', t);
    EXECUTE format('CREATE OPERATOR pg_catalog.>= (FUNCTION = crdt.ge, LEFTARG = crdt.%1$I, RIGHTARG = crdt.%1$I, '
      'COMMUTATOR = OPERATOR(pg_catalog.<=), NEGATOR = OPERATOR(pg_catalog.<), RESTRICT = scalargesel, JOIN = scalargejoinsel)', t);
    EXECUTE format($f$CREATE FUNCTION crdt.compare(crdt.%1$I, crdt.%1$I) RETURNS integer
      LANGUAGE c IMMUTABLE STRICT PARALLEL SAFE AS 'MODULE_PATHNAME', 'pgquorum_crdt_cmp'$f$, t);
    EXECUTE format($f$CREATE FUNCTION crdt.hash(crdt.%1$I) RETURNS integer
      LANGUAGE c IMMUTABLE STRICT PARALLEL SAFE AS 'MODULE_PATHNAME', 'pgquorum_crdt_hash'$f$, t);
    EXECUTE format($f$CREATE FUNCTION crdt.hash(crdt.%1$I, bigint) RETURNS bigint
      LANGUAGE c IMMUTABLE STRICT PARALLEL SAFE AS 'MODULE_PATHNAME', 'pgquorum_crdt_hash_extended'$f$, t);
    EXECUTE format('CREATE OPERATOR CLASS crdt.%1$s_ops DEFAULT FOR TYPE crdt.%1$I USING btree AS '
      'OPERATOR 1 pg_catalog.<, OPERATOR 2 pg_catalog.<=, OPERATOR 3 pg_catalog.=, OPERATOR 4 pg_catalog.>=, '
      'OPERATOR 5 pg_catalog.>, FUNCTION 1 crdt.compare(crdt.%1$I, crdt.%1$I)', t);
    EXECUTE format('CREATE OPERATOR CLASS crdt.%1$s_ops DEFAULT FOR TYPE crdt.%1$I USING hash AS '
      'OPERATOR 1 pg_catalog.=, FUNCTION 1 crdt.hash(crdt.%1$I), FUNCTION 2 crdt.hash(crdt.%1$I, bigint)', t);
  END LOOP;
END
$$;

CREATE FUNCTION crdt.assign() RETURNS trigger LANGUAGE c AS 'MODULE_PATHNAME', 'pgquorum_crdt_assign_trigger';
COMMENT ON FUNCTION crdt.assign() IS
  'trigger BEFORE UPDATE FOR EACH ROW: a plain value that is assigned to a replicated column becomes a change of it';

CREATE FUNCTION crdt.origin() RETURNS text LANGUAGE c STABLE STRICT PARALLEL SAFE AS 'MODULE_PATHNAME', 'pgquorum_crdt_origin';
COMMENT ON FUNCTION crdt.origin() IS 'site and incarnation under which this session writes replicated values';

-- 51_crdt_operators.sql
-- Replicated data types: what single ones can do.

-- ---- counters --------------------------------------------------------------------------------------------
DO $$
DECLARE
  t text;
  op text;
  name text;
BEGIN
  FOREACH t IN ARRAY ARRAY['g_counter', 'pn_counter'] LOOP
    EXECUTE format($f$CREATE FUNCTION crdt.value(crdt.%1$I) RETURNS bigint
      LANGUAGE c IMMUTABLE STRICT PARALLEL SAFE AS 'MODULE_PATHNAME', 'pgquorum_counter_value'$f$, t);
    EXECUTE format('COMMENT ON FUNCTION crdt.value(crdt.%1$I) IS %2$L', t, 'the number that the counter shows');
    EXECUTE format('CREATE CAST (crdt.%1$I AS bigint) WITH FUNCTION crdt.value(crdt.%1$I) AS ASSIGNMENT', t);
    EXECUTE format($f$CREATE FUNCTION crdt.%1$s(bigint) RETURNS crdt.%1$I
      LANGUAGE c VOLATILE STRICT PARALLEL SAFE AS 'MODULE_PATHNAME', 'pgquorum_%1$s_of'$f$, t);
    EXECUTE format('COMMENT ON FUNCTION crdt.%1$s(bigint) IS %2$L', t, 'a new counter that shows the number');
    EXECUTE format('CREATE CAST (bigint AS crdt.%1$I) WITH FUNCTION crdt.%1$s(bigint) AS ASSIGNMENT', t);
    EXECUTE format('CREATE FUNCTION crdt.%1$s(integer) RETURNS crdt.%1$I LANGUAGE sql VOLATILE STRICT PARALLEL SAFE '
      'RETURN crdt.%1$s($1::bigint)', t);
    EXECUTE format('COMMENT ON FUNCTION crdt.%1$s(integer) IS %2$L', t, 'a new counter that shows the number');
    EXECUTE format('CREATE CAST (integer AS crdt.%1$I) WITH FUNCTION crdt.%1$s(integer) AS ASSIGNMENT', t);
    EXECUTE format($f$CREATE FUNCTION crdt.add(crdt.%1$I, bigint) RETURNS crdt.%1$I
      LANGUAGE c VOLATILE PARALLEL SAFE AS 'MODULE_PATHNAME', 'pgquorum_counter_add'$f$, t);
    EXECUTE format('CREATE OPERATOR pg_catalog.+ (FUNCTION = crdt.add, LEFTARG = crdt.%1$I, RIGHTARG = bigint)', t);
    EXECUTE format('COMMENT ON OPERATOR pg_catalog.+ (crdt.%1$I, bigint) IS %2$L', t, 'count up');
    EXECUTE format($f$CREATE FUNCTION crdt.sum_up(numeric, crdt.%1$I) RETURNS numeric
      LANGUAGE c IMMUTABLE PARALLEL SAFE AS 'MODULE_PATHNAME', 'pgquorum_counter_sum'$f$, t);
    EXECUTE format('CREATE AGGREGATE pg_catalog.sum(crdt.%1$I) (SFUNC = crdt.sum_up, STYPE = numeric, '
      'COMBINEFUNC = numeric_add, PARALLEL = SAFE)', t);
    EXECUTE format('COMMENT ON AGGREGATE pg_catalog.sum(crdt.%1$I) IS %2$L', t, 'sum of what the counters show');
    FOR op, name IN VALUES ('min', '<'), ('max', '>') LOOP
      EXECUTE format('CREATE FUNCTION crdt.%2$s_of(crdt.%1$I, crdt.%1$I) RETURNS crdt.%1$I LANGUAGE sql IMMUTABLE STRICT PARALLEL SAFE '
        'RETURN CASE WHEN $1 OPERATOR(pg_catalog.%3$s) $2 THEN $1 ELSE $2 END', t, op, name);
      EXECUTE format('CREATE AGGREGATE pg_catalog.%2$s(crdt.%1$I) (SFUNC = crdt.%2$s_of, STYPE = crdt.%1$I, SORTOP = OPERATOR(pg_catalog.%3$s), '
        'COMBINEFUNC = crdt.%2$s_of, PARALLEL = SAFE)', t, op, name);
      EXECUTE format('COMMENT ON AGGREGATE pg_catalog.%2$s(crdt.%1$I) IS %3$L', t, op, 'of what the counters show');
    END LOOP;
    FOR op, name IN VALUES ('=', 'eq'), ('<>', 'ne'), ('<', 'lt'), ('<=', 'le'), ('>', 'gt'), ('>=', 'ge') LOOP
      EXECUTE format($f$CREATE FUNCTION crdt.%2$s(crdt.%1$I, bigint) RETURNS boolean
        LANGUAGE c IMMUTABLE STRICT PARALLEL SAFE AS 'MODULE_PATHNAME', 'pgquorum_counter_number_%2$s'$f$, t, name);
      EXECUTE format('CREATE OPERATOR pg_catalog.%2$s (FUNCTION = crdt.%3$s, LEFTARG = crdt.%1$I, RIGHTARG = bigint)',
        t, op, name);
    END LOOP;
    EXECUTE format($f$CREATE FUNCTION crdt.compare(crdt.%1$I, bigint) RETURNS integer
      LANGUAGE c IMMUTABLE STRICT PARALLEL SAFE AS 'MODULE_PATHNAME', 'pgquorum_counter_number_cmp'$f$, t);
    EXECUTE format('ALTER OPERATOR FAMILY crdt.%1$s_ops USING btree ADD '
      'OPERATOR 1 pg_catalog.< (crdt.%1$I, bigint), OPERATOR 2 pg_catalog.<= (crdt.%1$I, bigint), '
      'OPERATOR 3 pg_catalog.= (crdt.%1$I, bigint), OPERATOR 4 pg_catalog.>= (crdt.%1$I, bigint), '
      'OPERATOR 5 pg_catalog.> (crdt.%1$I, bigint), FUNCTION 1 (crdt.%1$I, bigint) crdt.compare(crdt.%1$I, bigint)', t);
  END LOOP;
END
$$;

CREATE FUNCTION crdt.subtract(crdt.pn_counter, bigint) RETURNS crdt.pn_counter
LANGUAGE c VOLATILE PARALLEL SAFE AS 'MODULE_PATHNAME', 'pgquorum_counter_subtract';
CREATE OPERATOR pg_catalog.- (FUNCTION = crdt.subtract, LEFTARG = crdt.pn_counter, RIGHTARG = bigint);
COMMENT ON OPERATOR pg_catalog.- (crdt.pn_counter, bigint) IS 'count down';
CREATE FUNCTION crdt.reset(crdt.pn_counter) RETURNS crdt.pn_counter
LANGUAGE c IMMUTABLE STRICT PARALLEL SAFE AS 'MODULE_PATHNAME', 'pgquorum_counter_reset';
COMMENT ON FUNCTION crdt.reset(crdt.pn_counter) IS 'back to zero; what other sites count meanwhile is kept';

-- ---- sets ------------------------------------------------------------------------------------------------
DO $$
DECLARE
  t text;
BEGIN
  FOREACH t IN ARRAY ARRAY['g_set', 'two_p_set', 'or_set'] LOOP
    EXECUTE format($f$CREATE FUNCTION crdt.elements(crdt.%1$I) RETURNS text[]
      LANGUAGE c IMMUTABLE STRICT PARALLEL SAFE AS 'MODULE_PATHNAME', 'pgquorum_crdt_texts'$f$, t);
    EXECUTE format('COMMENT ON FUNCTION crdt.elements(crdt.%1$I) IS %2$L', t, 'the elements, sorted by bytes');
    EXECUTE format('CREATE CAST (crdt.%1$I AS text[]) WITH FUNCTION crdt.elements(crdt.%1$I) AS ASSIGNMENT', t);
    EXECUTE format($f$CREATE FUNCTION crdt.%1$s(text[]) RETURNS crdt.%1$I
      LANGUAGE c VOLATILE STRICT PARALLEL SAFE AS 'MODULE_PATHNAME', 'pgquorum_%1$s_of'$f$, t);
    EXECUTE format('COMMENT ON FUNCTION crdt.%1$s(text[]) IS %2$L', t, 'a new set of these elements');
    EXECUTE format('CREATE CAST (text[] AS crdt.%1$I) WITH FUNCTION crdt.%1$s(text[]) AS ASSIGNMENT', t);
    EXECUTE format($f$CREATE FUNCTION crdt.count(crdt.%1$I) RETURNS bigint
      LANGUAGE c IMMUTABLE STRICT PARALLEL SAFE AS 'MODULE_PATHNAME', 'pgquorum_crdt_count'$f$, t);
    EXECUTE format('COMMENT ON FUNCTION crdt.count(crdt.%1$I) IS %2$L', t, 'how many elements the set has');
    EXECUTE format($f$CREATE FUNCTION crdt.add(crdt.%1$I, text) RETURNS crdt.%1$I
      LANGUAGE c VOLATILE PARALLEL SAFE AS 'MODULE_PATHNAME', 'pgquorum_set_add'$f$, t);
    EXECUTE format($f$CREATE FUNCTION crdt.add(crdt.%1$I, text[]) RETURNS crdt.%1$I
      LANGUAGE c VOLATILE PARALLEL SAFE AS 'MODULE_PATHNAME', 'pgquorum_set_add_all'$f$, t);
    EXECUTE format('CREATE OPERATOR pg_catalog.+ (FUNCTION = crdt.add, LEFTARG = crdt.%1$I, RIGHTARG = text)', t);
    EXECUTE format('CREATE OPERATOR pg_catalog.+ (FUNCTION = crdt.add, LEFTARG = crdt.%1$I, RIGHTARG = text[])', t);
    EXECUTE format('COMMENT ON OPERATOR pg_catalog.+ (crdt.%1$I, text) IS %2$L', t, 'add an element');
    EXECUTE format('COMMENT ON OPERATOR pg_catalog.+ (crdt.%1$I, text[]) IS %2$L', t, 'add elements');
    EXECUTE format($f$CREATE FUNCTION crdt.contains(crdt.%1$I, text) RETURNS boolean
      LANGUAGE c IMMUTABLE STRICT PARALLEL SAFE AS 'MODULE_PATHNAME', 'pgquorum_set_contains'$f$, t);
    EXECUTE format($f$CREATE FUNCTION crdt.contains(crdt.%1$I, text[]) RETURNS boolean
      LANGUAGE c IMMUTABLE STRICT PARALLEL SAFE AS 'MODULE_PATHNAME', 'pgquorum_set_contains_all'$f$, t);
    EXECUTE format($f$CREATE FUNCTION crdt.overlaps(crdt.%1$I, text[]) RETURNS boolean
      LANGUAGE c IMMUTABLE STRICT PARALLEL SAFE AS 'MODULE_PATHNAME', 'pgquorum_set_overlaps'$f$, t);
    EXECUTE format('CREATE OPERATOR pg_catalog.@> (FUNCTION = crdt.contains, LEFTARG = crdt.%1$I, RIGHTARG = text, '
      'RESTRICT = contsel, JOIN = contjoinsel)', t);
    EXECUTE format('CREATE OPERATOR pg_catalog.@> (FUNCTION = crdt.contains, LEFTARG = crdt.%1$I, RIGHTARG = text[], '
      'RESTRICT = contsel, JOIN = contjoinsel)', t);
    EXECUTE format('CREATE OPERATOR pg_catalog.&& (FUNCTION = crdt.overlaps, LEFTARG = crdt.%1$I, RIGHTARG = text[], '
      'RESTRICT = contsel, JOIN = contjoinsel)', t);
    EXECUTE format('COMMENT ON OPERATOR pg_catalog.@> (crdt.%1$I, text) IS %2$L', t, 'contains the element');
    EXECUTE format('COMMENT ON OPERATOR pg_catalog.@> (crdt.%1$I, text[]) IS %2$L', t, 'contains all of the elements');
    EXECUTE format('COMMENT ON OPERATOR pg_catalog.&& (crdt.%1$I, text[]) IS %2$L', t, 'contains one of the elements');
    EXECUTE format($f$CREATE FUNCTION crdt.gin_keys(crdt.%1$I, internal, internal) RETURNS internal
      LANGUAGE c IMMUTABLE STRICT PARALLEL SAFE AS 'MODULE_PATHNAME', 'pgquorum_set_gin_keys'$f$, t);
    EXECUTE format($f$CREATE FUNCTION crdt.gin_wanted(crdt.%1$I, internal, smallint, internal, internal, internal, internal) RETURNS internal
      LANGUAGE c IMMUTABLE STRICT PARALLEL SAFE AS 'MODULE_PATHNAME', 'pgquorum_set_gin_wanted'$f$, t);
    EXECUTE format($f$CREATE FUNCTION crdt.gin_matches(internal, smallint, crdt.%1$I, integer, internal, internal, internal, internal) RETURNS boolean
      LANGUAGE c IMMUTABLE STRICT PARALLEL SAFE AS 'MODULE_PATHNAME', 'pgquorum_set_gin_matches'$f$, t);
    EXECUTE format('CREATE OPERATOR CLASS crdt.%1$s_ops DEFAULT FOR TYPE crdt.%1$I USING gin AS '
      'OPERATOR 1 pg_catalog.@> (crdt.%1$I, text), OPERATOR 2 pg_catalog.@> (crdt.%1$I, text[]), '
      'OPERATOR 3 pg_catalog.&& (crdt.%1$I, text[]), FUNCTION 1 bttext_pattern_cmp(text, text), '
      'FUNCTION 2 crdt.gin_keys(crdt.%1$I, internal, internal), '
      'FUNCTION 3 crdt.gin_wanted(crdt.%1$I, internal, smallint, internal, internal, internal, internal), '
      'FUNCTION 4 crdt.gin_matches(internal, smallint, crdt.%1$I, integer, internal, internal, internal, internal), '
      'STORAGE text', t);
    IF t <> 'g_set' THEN
      EXECUTE format($f$CREATE FUNCTION crdt.remove(crdt.%1$I, text) RETURNS crdt.%1$I
        LANGUAGE c IMMUTABLE STRICT PARALLEL SAFE AS 'MODULE_PATHNAME', 'pgquorum_set_remove'$f$, t);
      EXECUTE format($f$CREATE FUNCTION crdt.remove(crdt.%1$I, text[]) RETURNS crdt.%1$I
        LANGUAGE c IMMUTABLE STRICT PARALLEL SAFE AS 'MODULE_PATHNAME', 'pgquorum_set_remove_all'$f$, t);
      EXECUTE format('CREATE OPERATOR pg_catalog.- (FUNCTION = crdt.remove, LEFTARG = crdt.%1$I, RIGHTARG = text)', t);
      EXECUTE format('CREATE OPERATOR pg_catalog.- (FUNCTION = crdt.remove, LEFTARG = crdt.%1$I, RIGHTARG = text[])', t);
      EXECUTE format('COMMENT ON OPERATOR pg_catalog.- (crdt.%1$I, text) IS %2$L', t, 'remove an element');
      EXECUTE format('COMMENT ON OPERATOR pg_catalog.- (crdt.%1$I, text[]) IS %2$L', t, 'remove elements');
    END IF;
  END LOOP;
END
$$;

-- ---- registers -------------------------------------------------------------------------------------------
DO $$
DECLARE
  t text;
BEGIN
  FOREACH t IN ARRAY ARRAY['lww_register', 'mv_register'] LOOP
    EXECUTE format($f$CREATE FUNCTION crdt.%1$s(text) RETURNS crdt.%1$I
      LANGUAGE c VOLATILE STRICT PARALLEL SAFE AS 'MODULE_PATHNAME', 'pgquorum_%1$s_of'$f$, t);
    EXECUTE format('COMMENT ON FUNCTION crdt.%1$s(text) IS %2$L', t, 'a new register with this value');
    EXECUTE format('CREATE CAST (text AS crdt.%1$I) WITH FUNCTION crdt.%1$s(text) AS ASSIGNMENT', t);
    EXECUTE format($f$CREATE FUNCTION crdt.set(crdt.%1$I, text) RETURNS crdt.%1$I
      LANGUAGE c VOLATILE PARALLEL SAFE AS 'MODULE_PATHNAME', 'pgquorum_register_set'$f$, t);
    EXECUTE format('COMMENT ON FUNCTION crdt.set(crdt.%1$I, text) IS %2$L', t,
      'the register with a new value, which may be null');
  END LOOP;
END
$$;
CREATE FUNCTION crdt.value(crdt.lww_register) RETURNS text
LANGUAGE c IMMUTABLE STRICT PARALLEL SAFE AS 'MODULE_PATHNAME', 'pgquorum_lww_register_text';
COMMENT ON FUNCTION crdt.value(crdt.lww_register) IS 'the value that was assigned last';
CREATE CAST (crdt.lww_register AS text) WITH FUNCTION crdt.value(crdt.lww_register) AS ASSIGNMENT;
CREATE FUNCTION crdt.values(crdt.mv_register) RETURNS text[]
LANGUAGE c IMMUTABLE STRICT PARALLEL SAFE AS 'MODULE_PATHNAME', 'pgquorum_crdt_texts';
COMMENT ON FUNCTION crdt.values(crdt.mv_register) IS 'the values that were assigned without knowledge of each other';
CREATE CAST (crdt.mv_register AS text[]) WITH FUNCTION crdt.values(crdt.mv_register) AS ASSIGNMENT;
CREATE FUNCTION crdt.count(crdt.mv_register) RETURNS bigint
LANGUAGE c IMMUTABLE STRICT PARALLEL SAFE AS 'MODULE_PATHNAME', 'pgquorum_crdt_count';
COMMENT ON FUNCTION crdt.count(crdt.mv_register) IS 'how many values the register has; more than one is a conflict';

-- 52_replication_upkeep.sql
-- Multi-master: dead letters that are tried again, deletions that are forgotten, comparisons by the clock.

-- ---- dead letters ------------------------------------------------------------------------------------------

-- The worker of the letter's site applies it with the stamp that it came with, in a transaction that removes the letter.
CREATE FUNCTION system.retry_dead_letter(id bigint) RETURNS void
LANGUAGE plpgsql VOLATILE PARALLEL UNSAFE SECURITY DEFINER SET search_path = pg_catalog AS $$
DECLARE
  letter pgquorum_internal.dead_letter;
BEGIN
  SELECT * INTO letter FROM pgquorum_internal.dead_letter d WHERE d.id = retry_dead_letter.id;
  IF NOT FOUND THEN
    RAISE EXCEPTION 'there is no dead letter %', coalesce(id::text, 'NULL') USING ERRCODE = '42704';
  END IF;
  IF NOT EXISTS (SELECT FROM pgquorum_internal.replication_site s WHERE s.site_id = letter.remote_site_id) THEN
    RAISE EXCEPTION 'site %, from which dead letter % came, has left the group', letter.remote_site_id, id USING ERRCODE = '55000',
      HINT = 'Mend the row by hand or with system.repair_row(), and discard the letter.';
  END IF;
  UPDATE pgquorum_internal.dead_letter d SET retry_requested = true WHERE d.id = letter.id;
END
$$;
COMMENT ON FUNCTION system.retry_dead_letter(bigint) IS
  'has a row that could not be applied tried again, within about a second; the letter goes, or says why it failed once more';

-- ---- deletions ---------------------------------------------------------------------------------------------

CREATE FUNCTION pgquorum_internal.clock_and_transaction() RETURNS text
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog AS $$
DECLARE
  clock timestamptz := clock_timestamp();
BEGIN
  -- Whoever has or takes an older stamp has an older transaction id.
  RETURN json_build_object('clock', clock, 'transaction', pg_current_xact_id()::text);
END
$$;

CREATE FUNCTION pgquorum_internal.older_transactions_ended(transaction xid8, patience interval) RETURNS boolean
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog AS $$
DECLARE
  until timestamptz := clock_timestamp() + patience;
BEGIN
  WHILE pg_snapshot_xmin(pg_current_snapshot()) < transaction LOOP
    IF clock_timestamp() > until THEN
      RETURN false;
    END IF;
    PERFORM pg_sleep(0.05);
  END LOOP;
  RETURN true;
END
$$;

-- What is kept beside rows, up to `line`. So many at a time: users who write them wait until this ends.
CREATE FUNCTION pgquorum_internal.forget_states(line timestamptz) RETURNS bigint
LANGUAGE sql VOLATILE SET search_path = pg_catalog AS $$
  SELECT count(*) FILTER (WHERE pgquorum_internal.shrink_state(s.relation, s.key, line))
  FROM (SELECT relation, key FROM pgquorum_internal.row_state t
        WHERE NOT settled AND coalesce(pg_xact_commit_timestamp(xmin), '-infinity') < line
          AND NOT EXISTS (SELECT FROM pgquorum_internal.displaced_row d WHERE d.relation = t.relation AND d.key = t.key)
          AND NOT EXISTS (SELECT FROM pgquorum_internal.dead_letter d WHERE to_regclass(d.table_name) = t.relation) LIMIT 10000) s
$$;

-- `earlier`: the line before, up to which writers have known everything since.
CREATE FUNCTION pgquorum_internal.forget_tombstones(line timestamptz, earlier timestamptz) RETURNS text
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog AS $$
DECLARE
  rows bigint;
BEGIN
  IF EXISTS (SELECT FROM pgquorum_internal.replication_site WHERE copy_pending) THEN
    RETURN 0;  -- rows from before these deletions may still be copied
  END IF;
  -- A time that the server has forgotten is older than all that it knows.
  -- A dead letter is a change that may still come, and so may a displaced row.
  -- Writers may wait for this, so it waits for none.
  DELETE FROM pgquorum_internal.tombstone WHERE ctid IN (
    SELECT ctid FROM pgquorum_internal.tombstone t WHERE coalesce(pg_xact_commit_timestamp(xmin), '-infinity') < line
      AND NOT EXISTS (SELECT FROM pgquorum_internal.displaced_row d WHERE d.relation = t.relation AND d.key = t.key)
      AND NOT EXISTS (SELECT FROM pgquorum_internal.dead_letter d WHERE to_regclass(d.table_name) = t.relation)
    FOR UPDATE SKIP LOCKED);
  GET DIAGNOSTICS rows = ROW_COUNT;
  UPDATE pgquorum_internal.replication_group SET deletions_forgotten_before = line,
    writers_before = pgquorum_internal.all_sites() || ARRAY(SELECT site_id FROM pgquorum_internal.departed_site);
  RETURN rows + CASE WHEN earlier IS NULL THEN 0 ELSE pgquorum_internal.forget_states(earlier) END;
END
$$;

-- A tombstone is for changes that are older than it and come later. None will come to any site that is older than `line`:
-- at each site all transactions that can bear such a stamp have ended, and after that all others have applied all of them.
-- NULL: a site did not get there in time, nothing was forgotten.
-- Where it matters who had seen what, a later change may come from a writer who had not seen the deletion. So what is kept
-- beside rows goes one round later: whoever had not seen the first line has ended before the second, and has been heard.
CREATE FUNCTION pgquorum_internal.collect_tombstones(patience interval DEFAULT '10 seconds') RETURNS bigint
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog AS $$
DECLARE
  started text[] := pgquorum_internal.ask_all_sites('SELECT pgquorum_internal.clock_and_transaction()');
  line timestamptz := (SELECT min((s::json ->> 'clock')::timestamptz) FROM unnest(started) s);
  statements text[] := ARRAY(SELECT format('SELECT pgquorum_internal.older_transactions_ended(%L, %L)', s::json ->> 'transaction', patience)
                             FROM unnest(started) WITH ORDINALITY u(s, n) ORDER BY n);
  earlier timestamptz := (SELECT deletions_forgotten_before FROM pgquorum_internal.replication_group);
  own boolean;
BEGIN
  PERFORM pgquorum_internal.send_to_sites(ARRAY(SELECT conninfo FROM pgquorum_internal.replication_site ORDER BY site_id),
                                          statements[2:]);
  EXECUTE statements[1] INTO own;
  IF false = ANY (own || pgquorum_internal.answers_of_sites()::boolean[])
     OR NOT pgquorum_internal.all_have_applied(patience) THEN
    RETURN NULL;
  END IF;
  RETURN (SELECT sum(a::bigint)
          FROM unnest(pgquorum_internal.ask_all_sites(format('SELECT pgquorum_internal.forget_tombstones(%L, %L)', line, earlier))) a);
END
$$;

-- ---- clocks ------------------------------------------------------------------------------------------------

-- Of two sites nobody knows which one is right.
CREATE FUNCTION pgquorum_internal.clock_is_ahead() RETURNS boolean
LANGUAGE sql STABLE SET search_path = pg_catalog AS $$
  SELECT 2 * count(*) FILTER (WHERE a.state <> 'connecting'
                              AND a.clock_ahead_ms < - (SELECT setting::integer FROM pg_settings WHERE name = 'pgquorum.replication_clock_limit'))
         > count(*) + 1
  FROM pgquorum_internal.replication_site LEFT JOIN pgquorum_internal.replication_activity a USING (site_id)
$$;
COMMENT ON FUNCTION pgquorum_internal.clock_is_ahead() IS 'whether this site''s clock is too far ahead of the clocks of most of the group';

-- ---- by the clock ------------------------------------------------------------------------------------------

-- What the housekeeper of a group runs when the setting of the same name says that it is time. True: there was as much as
-- one round takes on (forget_states), and the next must not wait, or what is kept could grow faster than it goes.
CREATE FUNCTION pgquorum_internal.keep_up(task text) RETURNS boolean
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog AS $$
DECLARE
  forgotten bigint;
BEGIN
  IF task = 'tombstones' THEN
    forgotten := pgquorum_internal.collect_tombstones();
    PERFORM pgquorum_internal.fold_departed_sites();
  ELSIF task = 'verify' THEN
    PERFORM system.verify_convergence((SELECT name FROM pgquorum_internal.replication_group));
  END IF;
  RETURN coalesce(forgotten >= 10000, false);
END
$$;

REVOKE ALL ON FUNCTION system.retry_dead_letter(bigint) FROM PUBLIC;
GRANT EXECUTE ON FUNCTION system.retry_dead_letter(bigint) TO pgquorum_admin;
REVOKE ALL ON FUNCTION pgquorum_internal.clock_is_ahead(), pgquorum_internal.clock_and_transaction(), pgquorum_internal.older_transactions_ended(xid8, interval),
  pgquorum_internal.forget_states(timestamptz), pgquorum_internal.forget_tombstones(timestamptz, timestamptz), pgquorum_internal.collect_tombstones(interval),
  pgquorum_internal.keep_up(text) FROM PUBLIC;

-- 53_replication_join.sql
-- Multi-master: joining a group that has tables with rows, while everybody writes.
--
-- A joining site registers the group's tables, empty and closed to its own users, and its workers make their slots and take
-- what is written from now on. The worker of the site through which it joined then takes what was there before, each row and
-- each deletion with its stamp (bgworkers/replication/server/apply_copy.cpp), and opens the tables.

CREATE FUNCTION pgquorum_internal.refuse_while_joining() RETURNS trigger
LANGUAGE plpgsql SET search_path = pg_catalog AS $$
BEGIN
  RAISE EXCEPTION 'replicated table "%" is not complete at this site yet', TG_RELID::regclass USING ERRCODE = '55000',
    DETAIL = 'The site is joining the group and copies existing rows.', HINT = 'Wait until system.replication_peers shows no state "copying".';
END
$$;

-- At the member that a new site joins through: the tables that it will be given.
CREATE FUNCTION pgquorum_internal.tables_for_joiner() RETURNS json
LANGUAGE plpgsql STABLE SET search_path = pg_catalog AS $$
DECLARE
  child integer := (SELECT min(site_id) FROM pgquorum_internal.replication_site WHERE parent_conninfo IS NOT NULL AND NOT has_slot);
BEGIN
  IF EXISTS (SELECT FROM pgquorum_internal.replication_site WHERE copy_pending) OR NOT (SELECT takes_writes FROM pgquorum_internal.replication_group) THEN
    RAISE EXCEPTION 'site % is still joining itself', (SELECT site_id FROM pgquorum_internal.replication_group)
      USING ERRCODE = '55000', HINT = 'Join through another site, or wait.';
  END IF;
  IF child IS NOT NULL THEN
    RAISE EXCEPTION 'a standby is still to become site %', child USING ERRCODE = '55000',
      HINT = 'Wait. If its promotion was broken off, system.remove_replication_site() takes that site away.';
  END IF;
  IF EXISTS (SELECT FROM pgquorum_internal.departed_site WHERE awaited_site_ids <> '{}') THEN
    RAISE EXCEPTION 'the last changes of a lost site are not at all others yet' USING ERRCODE = '55000',
      DETAIL = 'A joining site would not be given them.', HINT = 'Wait until system.replication_lost_sites is empty.';
  END IF;
  IF EXISTS (SELECT FROM pgquorum_internal.dead_letter WHERE pgquorum_internal.waits_for_others(sqlstate)) THEN
    RAISE EXCEPTION 'site % has rows aside that wait for others', (SELECT site_id FROM pgquorum_internal.replication_group)
      USING ERRCODE = '55000', DETAIL = 'A joining site would not be given them.',
      HINT = 'system.replication_dead_letters shows them. Join through a site that has none.';
  END IF;
  RETURN (SELECT coalesce(json_agg(json_build_object('schema', n.nspname, 'name', c.relname, 'rules', pgquorum_internal.rules_of(r)::text,
                                                     'signature', pgquorum_internal.table_signature(c.oid),
                                                     'floors', pgquorum_internal.sequence_floors(c.oid))), '[]'::json)
          FROM pgquorum_internal.replicated_table r JOIN pg_class c ON c.oid = r.relation
               JOIN pg_namespace n ON n.oid = c.relnamespace);
END
$$;

-- At the new site.
CREATE FUNCTION pgquorum_internal.register_joining(schema_name text, table_name text, rules pgquorum_internal.table_rules,
  signature text, floors jsonb) RETURNS void
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog AS $$
DECLARE
  target regclass := pgquorum_internal.find_table(schema_name, table_name);
  mine text := pgquorum_internal.table_signature(target);
  rows boolean;
  part regclass;
BEGIN
  IF mine <> signature THEN
    RAISE EXCEPTION 'table "%" is defined differently at this site', target
      USING ERRCODE = '42P16', DETAIL = format('There: %s. Here: %s.', signature, mine);
  END IF;
  EXECUTE format('LOCK TABLE %s IN SHARE ROW EXCLUSIVE MODE', target);
  EXECUTE format('SELECT EXISTS (SELECT FROM %s)', target) INTO rows;
  IF rows THEN
    RAISE EXCEPTION 'table "%" is not empty at the joining site', target
      USING ERRCODE = '55000', HINT = 'It is given the rows of the others.';
  END IF;
  IF (pgquorum_internal.effective_rules(rules)).strategy = 'custom' THEN
    PERFORM pgquorum_internal.check_conflict_function(target, (pgquorum_internal.effective_rules(rules)).conflict_function);
  END IF;
  PERFORM pgquorum_internal.equip_table(target, rules, floors);
  EXECUTE format('ALTER TABLE %s DISABLE TRIGGER zz_pgquorum_guard', target);
  FOR part IN SELECT p FROM pgquorum_internal.parts_of(target) p LOOP
    EXECUTE format('CREATE TRIGGER zz_pgquorum_joining BEFORE INSERT OR UPDATE OR DELETE ON %s'
                   ' FOR EACH STATEMENT EXECUTE FUNCTION pgquorum_internal.refuse_while_joining()', part);
  END LOOP;
END
$$;

-- All rows of that site are here. When no others are awaited, tables that were closed become like those of the others.
CREATE FUNCTION pgquorum_internal.finish_copy(id integer) RETURNS void
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog AS $$
DECLARE
  target regclass;
BEGIN
  LOCK TABLE pgquorum_internal.replication_site IN SHARE ROW EXCLUSIVE MODE;
  UPDATE pgquorum_internal.replication_site SET copy_pending = false WHERE site_id = id;
  IF EXISTS (SELECT FROM pgquorum_internal.replication_site WHERE copy_pending) THEN
    RETURN;
  END IF;
  FOR target IN SELECT tgrelid FROM pg_trigger WHERE tgname = 'zz_pgquorum_joining' LOOP
    EXECUTE format('ALTER TABLE %s ENABLE TRIGGER zz_pgquorum_guard', target);
    EXECUTE format('DROP TRIGGER zz_pgquorum_joining ON %s', target);
  END LOOP;
END
$$;

REVOKE ALL ON FUNCTION pgquorum_internal.refuse_while_joining(), pgquorum_internal.tables_for_joiner(),
  pgquorum_internal.register_joining(text, text, pgquorum_internal.table_rules, text, jsonb), pgquorum_internal.finish_copy(integer) FROM PUBLIC;

-- 54_replication_quorum.sql
-- Multi-master: commits that other sites have applied, reads that have seen other sites' commits.

-- Where each site is; sites without a row are nowhere in particular.
CREATE TABLE pgquorum_internal.site_region (
  site_id integer PRIMARY KEY,
  region text NOT NULL
);

-- ---- what all sites know alike -------------------------------------------------------------------------------

CREATE FUNCTION pgquorum_internal.check_quorum(name text, value integer) RETURNS void
LANGUAGE plpgsql STABLE SET search_path = pg_catalog AS $$
BEGIN
  IF value IS NULL OR value NOT BETWEEN 1 AND pgquorum_internal.sequence_step() THEN
    RAISE EXCEPTION '% must be between 1 and %', name, pgquorum_internal.sequence_step() USING ERRCODE = '22023',
      DETAIL = CASE name WHEN 'write_quorum' THEN 'It is the number of sites that have applied a transaction when its commit returns, this one included.'
                         ELSE 'It is the number of sites that a read at level global has heard from, this one included.' END;
  END IF;
END
$$;

CREATE FUNCTION pgquorum_internal.group_rules() RETURNS jsonb
LANGUAGE sql STABLE SET search_path = pg_catalog AS $$
  SELECT jsonb_build_object('write_quorum', write_quorum, 'read_quorum', read_quorum, 'folding', pgquorum_internal.folding_list(),
    'regions', (SELECT coalesce(jsonb_object_agg(r.site_id, r.region), '{}') FROM pgquorum_internal.site_region r))
  FROM pgquorum_internal.replication_group
$$;

CREATE FUNCTION pgquorum_internal.take_group_rules(group_name text, asker integer, rules jsonb) RETURNS text
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog AS $$
BEGIN
  PERFORM pgquorum_internal.asked_by(group_name, asker);
  UPDATE pgquorum_internal.replication_group
  SET write_quorum = (rules ->> 'write_quorum')::integer, read_quorum = (rules ->> 'read_quorum')::integer;
  PERFORM pgquorum_internal.take_folding(rules -> 'folding', 0);
  DELETE FROM pgquorum_internal.site_region;
  INSERT INTO pgquorum_internal.site_region SELECT key::integer, value FROM jsonb_each_text(rules -> 'regions');
  RETURN 'taken';
END
$$;

-- Changes some of them at every site.
CREATE FUNCTION pgquorum_internal.agree_on_rules(g pgquorum_internal.replication_group, changed jsonb) RETURNS void
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog AS $$
DECLARE
  call text := format('SELECT pgquorum_internal.take_group_rules(%L, %s, %L)', g.name, g.site_id,
                      pgquorum_internal.group_rules() || changed);
BEGIN
  PERFORM pgquorum_internal.ask_others(format('SELECT pgquorum_internal.asked_by(%L, %s)', g.name, g.site_id));
  PERFORM pgquorum_internal.ask_others(call);
  EXECUTE call;
END
$$;

CREATE FUNCTION pgquorum_internal.set_quorum(group_name text, name text, value integer) RETURNS void
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog AS $$
DECLARE
  g pgquorum_internal.replication_group;
  sites integer := cardinality(pgquorum_internal.all_sites());
BEGIN
  PERFORM pgquorum_internal.require_superuser();
  g := pgquorum_internal.own_group(group_name);
  PERFORM pgquorum_internal.check_quorum(name, value);
  IF value > sites THEN
    RAISE EXCEPTION 'the group has % sites', sites USING ERRCODE = '22023', DETAIL = format('No larger %s can be reached.', name);
  END IF;
  PERFORM pgquorum_internal.agree_on_rules(g, jsonb_build_object(name, value));
END
$$;

CREATE FUNCTION system.set_write_quorum(group_name text, write_quorum integer) RETURNS void
LANGUAGE sql VOLATILE PARALLEL UNSAFE SET search_path = pg_catalog
AS $$ SELECT pgquorum_internal.set_quorum(group_name, 'write_quorum', write_quorum) $$;
COMMENT ON FUNCTION system.set_write_quorum(text, integer) IS
  'sites that must have applied a transaction when its commit returns, the committing one included; at every site, all reachable';

CREATE FUNCTION system.set_read_quorum(group_name text, read_quorum integer) RETURNS void
LANGUAGE sql VOLATILE PARALLEL UNSAFE SET search_path = pg_catalog
AS $$ SELECT pgquorum_internal.set_quorum(group_name, 'read_quorum', read_quorum) $$;
COMMENT ON FUNCTION system.set_read_quorum(text, integer) IS
  'sites that a read at level global must have heard from, this one included; at every site, all reachable';

-- ---- reads ---------------------------------------------------------------------------------------------------

CREATE FUNCTION pgquorum_internal.last_replicated_commit() RETURNS pg_lsn
LANGUAGE c VOLATILE PARALLEL RESTRICTED AS '$libdir/pgquorum_replication', 'pgquorum_last_replicated_commit';
COMMENT ON FUNCTION pgquorum_internal.last_replicated_commit() IS 'where this session''s newest commit of replicated rows ends';

CREATE FUNCTION pgquorum_internal.refuse_old_snapshot() RETURNS void
LANGUAGE plpgsql STABLE SET search_path = pg_catalog AS $$
BEGIN
  IF current_setting('transaction_isolation') <> 'read committed' THEN
    RAISE EXCEPTION 'other sites can be awaited at isolation level read committed only' USING ERRCODE = '25001',
      DETAIL = 'What arrives is not seen by a transaction that has its snapshot.', HINT = 'Wait before the transaction begins.';
  END IF;
END
$$;

CREATE FUNCTION system.consistency_token() RETURNS text
LANGUAGE sql VOLATILE PARALLEL RESTRICTED SECURITY DEFINER SET search_path = pg_catalog AS $$
  SELECT site_id || ':' || pgquorum_internal.last_replicated_commit() FROM pgquorum_internal.replication_group
$$;
COMMENT ON FUNCTION system.consistency_token() IS
  'names this session''s newest commit of replicated rows, for system.await_token() at another site; NULL: there was none';

CREATE FUNCTION system.await_token(token text, patience interval DEFAULT '10 seconds') RETURNS void
LANGUAGE plpgsql VOLATILE PARALLEL UNSAFE SECURITY DEFINER SET search_path = pg_catalog AS $$
DECLARE
  until timestamptz := clock_timestamp() + patience;
  parts text[] := regexp_match(token, '^([0-9]{1,5}):([0-9A-F]{1,8}/[0-9A-F]{1,8})$');
  own integer := (SELECT g.site_id FROM pgquorum_internal.replication_group g);
  site integer := parts[1]::integer;
BEGIN
  PERFORM pgquorum_internal.refuse_old_snapshot();
  IF token IS NULL THEN
    RETURN;  -- of a session that has written nothing
  END IF;
  IF site IS NULL THEN
    RAISE EXCEPTION 'invalid consistency token: "%"', token USING ERRCODE = '22023', HINT = 'system.consistency_token() makes them.';
  END IF;
  IF site IS DISTINCT FROM own AND NOT EXISTS (SELECT FROM pgquorum_internal.replication_site s WHERE s.site_id = site) THEN
    RAISE EXCEPTION 'there is no site %', site USING ERRCODE = '42704';
  END IF;
  WHILE site <> own AND coalesce(pg_replication_origin_progress(pgquorum_internal.slot_name(site), false) < parts[2]::pg_lsn, true) LOOP
    IF clock_timestamp() > until THEN
      RAISE EXCEPTION 'this site has not applied in time what the token names' USING ERRCODE = '55000',
        HINT = 'system.replication_peers shows what keeps it. Wait longer, or read at the site that wrote.';
    END IF;
    PERFORM pg_sleep(0.002);
  END LOOP;
  PERFORM pgquorum_internal.await_visible_commits(until);
END
$$;
COMMENT ON FUNCTION system.await_token(text, interval) IS
  'returns when this site has applied what the token names: what follows reads it';

CREATE FUNCTION system.await_all_sites(patience interval DEFAULT '10 seconds') RETURNS void
LANGUAGE plpgsql VOLATILE PARALLEL UNSAFE SECURITY DEFINER SET search_path = pg_catalog AS $$
DECLARE
  g pgquorum_internal.replication_group;
BEGIN
  PERFORM pgquorum_internal.refuse_old_snapshot();
  SELECT * INTO g FROM pgquorum_internal.replication_group;
  PERFORM pgquorum_internal.send_to_sites(coalesce(array_agg(conninfo ORDER BY site_id), '{}'),
    coalesce(array_agg(format('SELECT pgquorum_internal.others_have_applied(%L, %s)', patience, g.site_id)), '{}'))
  FROM pgquorum_internal.replication_site;
  IF 'f' = ANY (pgquorum_internal.answers_of_sites()) THEN
    RAISE EXCEPTION 'this site has not applied in time what the others had committed' USING ERRCODE = '55000',
      HINT = 'system.replication_peers shows what keeps it.';
  END IF;
END
$$;
COMMENT ON FUNCTION system.await_all_sites(interval) IS
  'returns when this site has applied everything that was committed at any site when it was called; all have to be reachable';

REVOKE ALL ON FUNCTION system.set_write_quorum(text, integer), system.set_read_quorum(text, integer),
  pgquorum_internal.check_quorum(text, integer), pgquorum_internal.group_rules(),
  pgquorum_internal.take_group_rules(text, integer, jsonb),
  pgquorum_internal.agree_on_rules(pgquorum_internal.replication_group, jsonb),
  pgquorum_internal.set_quorum(text, text, integer), pgquorum_internal.last_replicated_commit(),
  pgquorum_internal.refuse_old_snapshot(), system.consistency_token(), system.await_token(text, interval),
  system.await_all_sites(interval) FROM PUBLIC;
GRANT EXECUTE ON FUNCTION system.consistency_token(), system.await_token(text, interval), system.await_all_sites(interval)
  TO pgquorum_monitor;

-- 55_replication_references.sql
-- Multi-master: foreign keys of what is applied. The server's own triggers for them do not fire there.
--
-- A row is checked once its whole transaction is there. Where it does not go with others, the transaction is applied row by row,
-- and some leave their tables, the same ones at every site: of rows with one unique value the older, and rows without the row
-- that they refer to. What is known of them stays in row_state, for no row, and they return when the reason has gone
-- (bgworkers/replication/core/conflict/constraints.h).

-- The values of some columns as conditions, or NULL when one of them is null: such a row refers to nothing.
CREATE FUNCTION pgquorum_internal.reference_condition(target oid, columns smallint[], source oid, source_columns smallint[], r json)
RETURNS text LANGUAGE sql STABLE SET search_path = pg_catalog AS $$
  SELECT CASE WHEN bool_or(r ->> s.attname IS NULL) THEN NULL
              ELSE string_agg(format('t.%I = %L', a.attname, r ->> s.attname), ' AND ') END
  FROM unnest(columns, source_columns) AS c(a, s)
       JOIN pg_attribute a ON a.attrelid = target AND a.attnum = c.a
       JOIN pg_attribute s ON s.attrelid = source AND s.attnum = c.s
$$;

-- Raises 23503 when the row, which is there now, refers to one that is not.
CREATE FUNCTION pgquorum_internal.check_parents(child oid, r json) RETURNS void
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog AS $$
DECLARE
  c pg_constraint;
  condition text;
  found_there boolean;
BEGIN
  FOR c IN SELECT * FROM pg_constraint WHERE conrelid = child AND contype = 'f' AND conparentid = 0 LOOP
    condition := pgquorum_internal.reference_condition(c.confrelid, c.confkey, child, c.conkey, r);
    CONTINUE WHEN condition IS NULL;
    EXECUTE format('SELECT true FROM %s t WHERE %s FOR KEY SHARE', c.confrelid::regclass, condition) INTO found_there;
    IF found_there IS NULL THEN
      RAISE EXCEPTION 'a row of table "%" violates foreign key constraint "%" at this site', child::regclass, c.conname
        USING ERRCODE = '23503', DETAIL = format('Table %s has no row with %s.', c.confrelid::regclass, replace(condition, 't.', ''));
    END IF;
  END LOOP;
END
$$;

-- Rows that refer to values which a row had that has gone.
CREATE FUNCTION pgquorum_internal.orphans_of(parent oid, r json, OUT child oid, OUT place tid, OUT reason text) RETURNS SETOF record
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog AS $$
DECLARE
  c pg_constraint;
  here text;
  there text;
  found_there boolean;
BEGIN
  FOR c IN SELECT * FROM pg_constraint WHERE confrelid = parent AND contype = 'f' AND conparentid = 0 LOOP
    here := pgquorum_internal.reference_condition(parent, c.confkey, parent, c.confkey, orphans_of.r);
    there := pgquorum_internal.reference_condition(c.conrelid, c.conkey, parent, c.confkey, orphans_of.r);
    CONTINUE WHEN here IS NULL;
    -- Most updates leave the values: the table that refers to them may have no index to look them up.
    EXECUTE format('SELECT true FROM %s t WHERE %s', parent::regclass, here) INTO found_there;
    CONTINUE WHEN found_there;
    RETURN QUERY EXECUTE format('SELECT t.tableoid, t.ctid, %L::text FROM %s t WHERE %s FOR UPDATE',
      format('foreign key constraint "%s": table %s has no row with %s', c.conname, parent::regclass, replace(here, 't.', '')),
      c.conrelid::regclass, there);
  END LOOP;
END
$$;

-- Raises 23503 when there are such rows.
CREATE FUNCTION pgquorum_internal.check_children(parent oid, r json) RETURNS void
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog AS $$
DECLARE
  o record;
BEGIN
  FOR o IN SELECT * FROM pgquorum_internal.orphans_of(parent, r) LIMIT 1 LOOP
    RAISE EXCEPTION 'rows of table "%" refer to a row of table "%" that would be gone at this site', o.child::regclass, parent::regclass
      USING ERRCODE = '23503', DETAIL = o.reason;
  END LOOP;
END
$$;

-- Rows of all replicated tables that refer to one which is not there.
CREATE FUNCTION pgquorum_internal.all_orphans(OUT child oid, OUT place tid, OUT reason text) RETURNS SETOF record
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog AS $$
DECLARE
  c record;
BEGIN
  FOR c IN SELECT k.conname, k.conrelid, k.confrelid, string_agg(format('p.%I = t.%I', a.attname, s.attname), ' AND ') AS refers,
                  string_agg(format('t.%I IS NOT NULL', s.attname), ' AND ') AS full_reference
           FROM pg_constraint k JOIN pgquorum_internal.replicated_table r ON r.relation = k.conrelid
                CROSS JOIN unnest(k.conkey, k.confkey) AS n(s, a)
                JOIN pg_attribute s ON s.attrelid = k.conrelid AND s.attnum = n.s
                JOIN pg_attribute a ON a.attrelid = k.confrelid AND a.attnum = n.a
           WHERE k.contype = 'f' AND k.conparentid = 0 GROUP BY k.oid, k.conname, k.conrelid, k.confrelid LOOP
    RETURN QUERY EXECUTE format('SELECT t.tableoid, t.ctid, %L::text FROM %s t WHERE %s AND NOT EXISTS (SELECT FROM %s p WHERE %s)',
      format('foreign key constraint "%s"', c.conname), c.conrelid::regclass, c.full_reference, c.confrelid::regclass, c.refers);
  END LOOP;
END
$$;

-- Dead letters that go by themselves when their reason does.
CREATE FUNCTION pgquorum_internal.waits_for_others(sqlstate text) RETURNS boolean
LANGUAGE sql IMMUTABLE SET search_path = pg_catalog
AS $$ SELECT sqlstate IN ('23503', '23505') $$;

-- What a table with constraints between rows must be like, when it is added.
CREATE FUNCTION pgquorum_internal.check_references(target regclass, arguments text) RETURNS void
LANGUAGE plpgsql STABLE SET search_path = pg_catalog AS $$
DECLARE
  parent regclass := (SELECT c.confrelid FROM pg_constraint c
                      WHERE c.conrelid = target AND c.contype = 'f' AND c.conparentid = 0 AND c.confrelid <> target
                        AND NOT EXISTS (SELECT FROM pgquorum_internal.replicated_table r WHERE r.relation = c.confrelid) LIMIT 1);
BEGIN
  IF parent IS NOT NULL THEN
    RAISE EXCEPTION 'table "%" refers to table "%", which is not replicated', target, parent USING ERRCODE = '55000',
      DETAIL = 'Rows that other sites insert would refer to nothing here.', HINT = format('Add table %s first.', parent);
  END IF;
  IF arguments ~ 'key_updates' AND (SELECT relkind = 'p' FROM pg_class WHERE oid = target) THEN
    RAISE EXCEPTION 'keys of rows of partitioned table "%" cannot be changed', target USING ERRCODE = '0A000',
      HINT = 'Add it without key_updates.';
  END IF;
  IF arguments ~ '=(error|skip)' AND (EXISTS (SELECT FROM pg_constraint WHERE contype = 'f' AND target IN (conrelid, confrelid))
                                              OR EXISTS (SELECT FROM pg_index WHERE indrelid = target AND indisunique AND NOT indisprimary)) THEN
    RAISE EXCEPTION 'table "%" cannot be replicated in this way', target USING ERRCODE = '0A000',
      DETAIL = 'Strategies error and skip leave sites different: unique keys beside the primary key and foreign keys could not be kept alike.',
      HINT = 'Drop the constraint, or choose another strategy.';
  END IF;
END
$$;

REVOKE ALL ON FUNCTION pgquorum_internal.reference_condition(oid, smallint[], oid, smallint[], json),
  pgquorum_internal.check_parents(oid, json), pgquorum_internal.orphans_of(oid, json), pgquorum_internal.check_children(oid, json), pgquorum_internal.all_orphans(),
  pgquorum_internal.waits_for_others(text), pgquorum_internal.check_references(regclass, text) FROM PUBLIC;

-- 56_publications.sql
-- Publications for subscribers that are no sites: PostgreSQL's own subscriptions.
--
-- What a publication of the server's can do is one. Everything else (transformations, operations of each table, filters and
-- column lists that the replica identity does not allow) is done by the decoder pgquorum_publication, from a view for each table
-- that says what is sent. The server's publication is there as well, as subscribers ask for it, and sends nothing.

-- What keyed hashes are made with. Decoders read it as of their position in the log, as they read the server's catalogue.
CREATE TABLE pgquorum_internal.published_key (
  publication oid NOT NULL,
  key bytea NOT NULL
) WITH (user_catalog_table = true);
CREATE TABLE pgquorum_internal.publication (
  name name PRIMARY KEY,
  plugin text NOT NULL,
  tables jsonb NOT NULL,   -- as they were asked for, with the table's oid as "relation"
  created_at timestamptz NOT NULL DEFAULT now()
);

CREATE FUNCTION pgquorum_internal.keyed_hash(value text, publication oid) RETURNS text
LANGUAGE c IMMUTABLE STRICT PARALLEL SAFE AS '$libdir/pgquorum_publication', 'pgquorum_keyed_hash';
COMMENT ON FUNCTION pgquorum_internal.keyed_hash(text, oid) IS 'HMAC-SHA256 with a publication''s key, which never changes';

CREATE FUNCTION pgquorum_internal.check_published_view(view regclass, allowed regprocedure) RETURNS void
LANGUAGE c VOLATILE STRICT PARALLEL UNSAFE AS '$libdir/pgquorum_publication', 'pgquorum_check_published_view';
COMMENT ON FUNCTION pgquorum_internal.check_published_view(regclass, regprocedure) IS 'refuses what a decoder cannot evaluate';

-- ---- what is asked for -------------------------------------------------------------------------------------

-- Columns that a condition looks at; NULL: a publication of the server's cannot have such a filter.
CREATE FUNCTION pgquorum_internal.columns_of_condition(relation regclass, condition text) RETURNS smallint[]
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog, public SET client_min_messages = 'error' AS $$
DECLARE
  columns smallint[];
BEGIN
  EXECUTE format('CREATE PUBLICATION pgquorum_probe FOR TABLE %s WHERE (%s) WITH (publish = ''insert'', publish_via_partition_root = true)', relation, condition);
  SELECT coalesce(array_agg(DISTINCT d.refobjsubid), '{}') INTO columns
  FROM pg_publication p JOIN pg_publication_rel r ON r.prpubid = p.oid
       JOIN pg_depend d ON d.classid = 'pg_publication_rel'::regclass AND d.objid = r.oid
                        AND d.refclassid = 'pg_class'::regclass AND d.refobjsubid > 0
  WHERE p.pubname = 'pgquorum_probe';
  DROP PUBLICATION pgquorum_probe;
  RETURN columns;
EXCEPTION WHEN feature_not_supported THEN
  RETURN NULL;
END
$$;

-- One table of a publication, complete and checked: relation, columns, key, row_filter, transformations, operations.
CREATE FUNCTION pgquorum_internal.published_table(wanted jsonb) RETURNS jsonb
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog, public AS $$
DECLARE
  target regclass;
  columns text[];
  operations text[];
  key text[];
  unknown text;
  masks jsonb;
BEGIN
  IF jsonb_typeof(wanted) <> 'object' OR wanted ->> 'table' IS NULL THEN
    RAISE EXCEPTION 'a published table is an object with "table"' USING ERRCODE = '22023',
      HINT = 'For example: [{"table": "users", "columns": ["id", "email"], "row_filter": "active", "operations": ["insert", "update"]}]';
  END IF;
  SELECT k INTO unknown FROM jsonb_object_keys(wanted) k
  WHERE k NOT IN ('table', 'columns', 'row_filter', 'transformations', 'operations') LIMIT 1;
  IF unknown IS NOT NULL THEN
    RAISE EXCEPTION 'unknown property "%" of a published table', unknown USING ERRCODE = '22023',
      HINT = 'There are table, columns, row_filter, transformations and operations.';
  END IF;
  target := (wanted ->> 'table')::regclass;
  IF NOT EXISTS (SELECT FROM pg_class c WHERE c.oid = target AND relkind IN ('r', 'p') AND relpersistence = 'p'
                 AND relnamespace::regnamespace::text NOT IN ('pg_catalog', 'information_schema', 'system', 'pgquorum_internal')) THEN
    RAISE EXCEPTION 'table "%" cannot be published', target USING ERRCODE = '42809',
      DETAIL = 'Only ordinary and partitioned tables can be: not temporary, not unlogged, not of the system.';
  END IF;
  columns := coalesce(ARRAY(SELECT jsonb_array_elements_text(nullif(wanted -> 'columns', 'null'))), '{}');
  IF columns = '{}' THEN
    columns := ARRAY(SELECT attname FROM pg_attribute WHERE attrelid = target AND attnum > 0 AND NOT attisdropped AND attgenerated = ''
                     ORDER BY attnum);
  END IF;
  SELECT c INTO unknown FROM unnest(columns) c
  WHERE NOT EXISTS (SELECT FROM pg_attribute WHERE attrelid = target AND attname = c AND attnum > 0 AND NOT attisdropped) LIMIT 1;
  IF unknown IS NOT NULL THEN
    RAISE EXCEPTION 'column "%" of table "%" does not exist', unknown, target USING ERRCODE = '42703';
  END IF;
  operations := ARRAY(SELECT DISTINCT jsonb_array_elements_text(coalesce(nullif(wanted -> 'operations', 'null'),
                                                                         '["insert", "update", "delete", "truncate"]')) ORDER BY 1);
  SELECT o INTO unknown FROM unnest(operations) o WHERE o NOT IN ('insert', 'update', 'delete', 'truncate') LIMIT 1;
  IF unknown IS NOT NULL OR operations = '{}' THEN
    RAISE EXCEPTION 'invalid operation to publish: "%"', coalesce(unknown, '') USING ERRCODE = '22023',
      HINT = 'There are insert, update, delete and truncate.';
  END IF;
  key := ARRAY(SELECT a.attname FROM pg_index i JOIN pg_attribute a ON a.attrelid = target AND a.attnum = ANY (i.indkey::smallint[])
               WHERE i.indrelid = target AND i.indisprimary ORDER BY a.attnum);
  IF operations && '{update,delete}' AND (key = '{}' OR NOT key <@ columns) THEN
    RAISE EXCEPTION 'updates and deletions of table "%" cannot be published', target USING ERRCODE = '55000',
      DETAIL = CASE WHEN key = '{}' THEN 'It has no primary key by which subscribers find the row.'
                    ELSE 'The columns of its primary key are not all published.' END,
      HINT = 'Publish the key, or inserts only: "operations": ["insert"].';
  END IF;
  masks := coalesce(nullif(wanted -> 'transformations', 'null'), '{}');
  SELECT k INTO unknown FROM jsonb_object_keys(masks) k WHERE k <> ALL (columns) LIMIT 1;
  IF unknown IS NOT NULL THEN
    RAISE EXCEPTION 'column "%" is transformed and not published', unknown USING ERRCODE = '22023';
  END IF;
  RETURN jsonb_build_object('relation', target::oid, 'columns', columns, 'all_columns', coalesce(wanted -> 'columns', 'null') = 'null',
    'key', CASE WHEN key <@ columns THEN key ELSE '{}' END, 'row_filter', wanted ->> 'row_filter', 'transformations', masks,
    'operations', operations);
END
$$;

-- ---- transformations ---------------------------------------------------------------------------------------

-- The expression that is sent in place of a column.
CREATE FUNCTION pgquorum_internal.transformed(publication oid, target regclass, name text, is_key boolean, rule jsonb) RETURNS text
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog AS $$
DECLARE
  type text;
  kind text;
  hash text := format('pgquorum_internal.keyed_hash(%I::text, %s)', name, publication);
  is_text boolean;
  expression text;
BEGIN
  SELECT format_type(atttypid, atttypmod), typcategory = 'S' INTO type, is_text
  FROM pg_attribute JOIN pg_type t ON t.oid = atttypid WHERE attrelid = target AND attname = name;
  IF rule IS NULL THEN
    RETURN quote_ident(name);
  END IF;
  kind := CASE jsonb_typeof(rule) WHEN 'string' THEN rule #>> '{}' WHEN 'object' THEN rule ->> 'mask' END;
  IF is_key AND kind IS DISTINCT FROM 'hash' THEN
    RAISE EXCEPTION 'column "%" belongs to the primary key and can be masked by a hash only', name USING ERRCODE = '22023',
      DETAIL = 'Subscribers find rows by it, so different values must stay different.';
  END IF;
  expression := CASE
    WHEN kind = 'hash' AND type IN ('text', 'character varying') THEN hash
    WHEN kind = 'hash' AND is_text AND substring(type FROM '\((\d+)\)')::integer >= 32
      THEN format('left(%s, %s)::%s', hash, substring(type FROM '\((\d+)\)'), type)
    WHEN kind = 'hash' AND type = 'uuid' THEN format('left(%s, 32)::uuid', hash)
    WHEN kind = 'hash' AND type = 'bytea' THEN format('decode(%s, ''hex'')', hash)
    WHEN kind = 'hash' AND type = 'bigint' THEN format('(''x'' || left(%s, 16))::bit(64)::bigint', hash)
    WHEN kind = 'null' THEN format('NULL::%s', type)
    WHEN kind = 'constant' AND rule ? 'value' THEN format('%L::%s', rule ->> 'value', type)
    WHEN kind = 'partial' AND is_text AND coalesce(rule ->> 'keep', '4') ~ '^\d{1,4}$' THEN
      format('(CASE WHEN length(%1$I) > %2$s THEN repeat(''*'', length(%1$I) - %2$s) || right(%1$I, %2$s)'
             ' ELSE repeat(''*'', length(%1$I)) END)::%3$s', name, coalesce(rule ->> 'keep', '4'), type)
    WHEN kind = 'expression' AND rule ->> 'value' IS NOT NULL THEN format('(%s)::%s', rule ->> 'value', type)
  END;
  IF expression IS NULL THEN
    RAISE EXCEPTION 'invalid transformation of column "%" of type %: %', name, type, rule USING ERRCODE = '22023',
      HINT = 'There are "hash" (text of at least 32 characters, uuid, bytea, bigint), "null", {"mask": "partial", "keep": 4} (text),'
             ' {"mask": "constant", "value": …} and {"mask": "expression", "value": "…"}.';
  END IF;
  RETURN expression;
END
$$;

-- The view that the decoder follows. Its first column says which operations are sent and which columns are the key.
CREATE FUNCTION pgquorum_internal.make_published_view(publication oid, t jsonb) RETURNS void
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog, public AS $$
DECLARE
  target regclass := (t ->> 'relation')::oid;
  list text;
  keys text;
  name text := format('pgquorum_internal.published_%s_%s', publication, target::oid);
BEGIN
  SELECT string_agg(pgquorum_internal.transformed(publication, target, c, t -> 'key' ? c, t -> 'transformations' -> c) || ' AS ' || quote_ident(c),
                    ', ' ORDER BY n),
         string_agg(CASE WHEN t -> 'key' ? c THEN '1' ELSE '0' END, '' ORDER BY n)
  INTO list, keys FROM jsonb_array_elements_text(t -> 'columns') WITH ORDINALITY e(c, n);
  EXECUTE format('CREATE VIEW %s AS SELECT %L::text AS "operations and key", %s FROM %s%s', name, (SELECT string_agg(left(o, 1), '') FROM jsonb_array_elements_text(t -> 'operations') o) || '/' || keys,
    list, target, ' WHERE (' || (t ->> 'row_filter') || ')');
  PERFORM pgquorum_internal.check_published_view(name::regclass, 'pgquorum_internal.keyed_hash(text, oid)'::regprocedure);
END
$$;

-- ---- publications ------------------------------------------------------------------------------------------

CREATE FUNCTION pgquorum_internal.require_publisher() RETURNS void
LANGUAGE plpgsql STABLE SET search_path = pg_catalog AS $$
BEGIN
  IF NOT (SELECT rolsuper FROM pg_roles WHERE rolname = current_user) THEN
    RAISE EXCEPTION 'only a superuser may change a publication of this kind' USING ERRCODE = '42501';
  END IF;
END
$$;

-- Whether a publication of the server's can do it: the same operations everywhere, no transformation, and where updates or
-- deletions are sent, a filter that looks at the replica identity only and columns that contain it.
CREATE FUNCTION pgquorum_internal.is_plain(t jsonb) RETURNS boolean
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog AS $$
DECLARE
  target regclass := (t ->> 'relation')::oid;
  identity smallint[] := ARRAY(SELECT attnum FROM pg_attribute JOIN pg_class c ON c.oid = attrelid
    WHERE attrelid = target AND attnum > 0 AND NOT attisdropped
      AND (relreplident = 'f' OR attnum = ANY (ARRAY(SELECT unnest(i.indkey::smallint[]) FROM pg_index i WHERE i.indrelid = target
           AND CASE relreplident WHEN 'd' THEN i.indisprimary WHEN 'i' THEN i.indisreplident ELSE false END))));
  looks_at smallint[] := CASE WHEN t ->> 'row_filter' IS NULL THEN '{}'
    ELSE pgquorum_internal.columns_of_condition(target, t ->> 'row_filter') END;
BEGIN
  RETURN t -> 'transformations' = '{}' AND looks_at IS NOT NULL
    AND (NOT t -> 'operations' ?| '{update,delete}' OR
         looks_at <@ identity AND identity <> '{}' AND ((t ->> 'all_columns')::boolean OR identity <@ ARRAY(
           SELECT attnum FROM pg_attribute WHERE attrelid = target AND t -> 'columns' ? attname::text)));
END
$$;

-- What stands behind FOR TABLE. The filter of a table that the decoder sends lets no row through, and looks at a column outside
-- the key where there is one: so the server refuses updates that are not logged in full.
CREATE FUNCTION pgquorum_internal.table_clause(t jsonb, plain boolean) RETURNS text
LANGUAGE sql STABLE SET search_path = pg_catalog AS $$
  SELECT (t ->> 'relation')::oid::regclass
    || CASE WHEN NOT plain OR (t ->> 'all_columns')::boolean THEN ''
            ELSE (SELECT format(' (%s)', string_agg(quote_ident(c), ', ')) FROM jsonb_array_elements_text(t -> 'columns') c) END
    || CASE WHEN plain THEN coalesce(' WHERE (' || (t ->> 'row_filter') || ')', '')
            ELSE format(' WHERE (false%s)', (SELECT format(' AND %I IS NULL', attname) FROM pg_attribute JOIN pg_type y ON y.oid = atttypid
              WHERE attrelid = (t ->> 'relation')::oid AND attnum > 0 AND NOT attisdropped AND attgenerated = ''
                AND y.oid < 16384 AND NOT t -> 'key' ? attname::text ORDER BY attnum LIMIT 1)) END
$$;

CREATE FUNCTION pgquorum_internal.set_publication(publication text, tables jsonb, exists_before boolean) RETURNS text
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog, public AS $$
DECLARE
  checked jsonb;
  part regclass;
  plain boolean := true;
  operations text;
  id oid;
  plugin text;
  readers oid[];
BEGIN
  PERFORM pgquorum_internal.require_publisher();
  IF jsonb_typeof(tables) IS DISTINCT FROM 'array' OR jsonb_array_length(tables) = 0 THEN
    RAISE EXCEPTION 'a publication needs an array of at least one table' USING ERRCODE = '22023';
  END IF;
  SELECT jsonb_agg(pgquorum_internal.published_table(e) ORDER BY n) INTO checked FROM jsonb_array_elements(tables) WITH ORDINALITY a(e, n);
  IF (SELECT count(DISTINCT e ->> 'relation') FROM jsonb_array_elements(checked) e) < jsonb_array_length(checked) THEN
    RAISE EXCEPTION 'a table stands in the publication twice' USING ERRCODE = '42710';
  END IF;
  plain := (SELECT count(DISTINCT e -> 'operations') = 1 AND bool_and(pgquorum_internal.is_plain(e)) FROM jsonb_array_elements(checked) e);
  plugin := CASE WHEN plain THEN 'pgoutput' ELSE 'pgquorum_publication' END;
  IF exists_before AND plugin <> (SELECT p.plugin FROM pgquorum_internal.publication p WHERE p.name = publication) THEN
    RAISE EXCEPTION 'publication "%" would have to be subscribed to in another way', publication USING ERRCODE = '55000',
      DETAIL = format('Its slots would need the plugin %s.', plugin), HINT = 'Create another publication, and subscribe to that.';
  END IF;
  SELECT string_agg(DISTINCT o, ', ') INTO operations
  FROM jsonb_array_elements(checked) e, jsonb_array_elements_text(e -> 'operations') o WHERE plain OR o <> 'truncate';
  IF NOT plain AND operations ~ 'update|delete' THEN
    FOR part IN SELECT c.oid FROM jsonb_array_elements(checked) e, pgquorum_internal.parts_of((e ->> 'relation')::oid) p
                                  JOIN pg_class c ON c.oid = p AND c.relreplident <> 'f' LOOP
      EXECUTE format('ALTER TABLE %s REPLICA IDENTITY FULL', part);
    END LOOP;
  END IF;
  EXECUTE format(CASE WHEN exists_before THEN 'ALTER PUBLICATION %I SET TABLE %s' ELSE 'CREATE PUBLICATION %I FOR TABLE %s WITH (publish_via_partition_root = true)' END, publication,
    (SELECT string_agg(pgquorum_internal.table_clause(e, plain), ', ' ORDER BY n) FROM jsonb_array_elements(checked) WITH ORDINALITY a(e, n)));
  EXECUTE format('ALTER PUBLICATION %I SET (publish = %L, publish_via_partition_root = true)', publication, coalesce(operations, ''));
  id := (SELECT oid FROM pg_publication WHERE pubname = publication);
  IF NOT plain THEN
    readers := pgquorum_internal.drop_published_views(id);
    INSERT INTO pgquorum_internal.published_key SELECT id, sha256(uuid_send(gen_random_uuid()) || uuid_send(gen_random_uuid()))
    WHERE NOT exists_before;
    PERFORM pgquorum_internal.make_published_view(id, e) FROM jsonb_array_elements(checked) e;
    PERFORM pgquorum_internal.let_read(id, r::regrole) FROM unnest(readers) r;
  END IF;
  INSERT INTO pgquorum_internal.publication AS p (name, plugin, tables) VALUES (publication, plugin, checked)
  ON CONFLICT (name) DO UPDATE SET tables = excluded.tables, plugin = excluded.plugin;
  RETURN plugin;
END
$$;

CREATE FUNCTION pgquorum_internal.published_views(publication oid) RETURNS SETOF regclass
LANGUAGE sql STABLE SET search_path = pg_catalog AS $$
  SELECT oid::regclass FROM pg_class WHERE relnamespace = 'pgquorum_internal'::regnamespace AND relkind = 'v'
    AND relname ~ format('^published_%s_[0-9]+$', publication)
$$;

CREATE FUNCTION pgquorum_internal.let_read(publication oid, reader regrole) RETURNS void
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog AS $$
DECLARE
  v regclass;
BEGIN
  FOR v IN SELECT pgquorum_internal.published_views(publication) LOOP
    EXECUTE format('GRANT SELECT ON %s TO %s', v, reader);
  END LOOP;
END
$$;

-- Returns who had been allowed to subscribe.
CREATE FUNCTION pgquorum_internal.drop_published_views(publication oid) RETURNS oid[]
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog AS $$
DECLARE
  v regclass;
  readers oid[];
BEGIN
  readers := ARRAY(SELECT DISTINCT a.grantee FROM pgquorum_internal.published_views(publication) p JOIN pg_class c ON c.oid = p,
                                                  LATERAL aclexplode(c.relacl) a WHERE a.grantee NOT IN (0, c.relowner));
  FOR v IN SELECT pgquorum_internal.published_views(publication) LOOP
    EXECUTE format('DROP VIEW %s', v);
  END LOOP;
  RETURN readers;
END
$$;

CREATE FUNCTION pgquorum_internal.own_publication(publication text) RETURNS pgquorum_internal.publication
LANGUAGE plpgsql STABLE SET search_path = pg_catalog AS $$
DECLARE
  p pgquorum_internal.publication;
BEGIN
  SELECT * INTO p FROM pgquorum_internal.publication o WHERE o.name = publication AND EXISTS (SELECT FROM pg_publication WHERE pubname = o.name);
  IF NOT FOUND THEN
    RAISE EXCEPTION 'there is no publication "%" that system.create_publication() has made', coalesce(publication, 'NULL')
      USING ERRCODE = '42704', HINT = 'system.publications shows them.';
  END IF;
  RETURN p;
END
$$;

CREATE FUNCTION system.create_publication(name text, tables jsonb) RETURNS text
LANGUAGE plpgsql VOLATILE PARALLEL UNSAFE SET search_path = pg_catalog, public AS $$
BEGIN
  PERFORM pgquorum_internal.require_publisher();
  IF EXISTS (SELECT FROM pg_publication WHERE pubname = name) THEN
    RAISE EXCEPTION 'publication "%" already exists', name USING ERRCODE = '42710';
  END IF;
  RETURN pgquorum_internal.set_publication(name, tables, false);
END
$$;
COMMENT ON FUNCTION system.create_publication(text, jsonb) IS
  'publishes tables for PostgreSQL''s own subscribers, with columns, row_filter, transformations and operations of each; returns the plugin that their slots need';

CREATE FUNCTION system.alter_publication(name text, tables jsonb) RETURNS void
LANGUAGE plpgsql VOLATILE PARALLEL UNSAFE SET search_path = pg_catalog, public AS $$
BEGIN
  PERFORM pgquorum_internal.require_publisher(), pgquorum_internal.own_publication(name);
  PERFORM pgquorum_internal.set_publication(name, tables, true);
END
$$;
COMMENT ON FUNCTION system.alter_publication(text, jsonb) IS
  'replaces all tables of a publication; rows that are written from now on are sent as they say now';

CREATE FUNCTION system.drop_publication(name text) RETURNS void
LANGUAGE plpgsql VOLATILE PARALLEL UNSAFE SET search_path = pg_catalog AS $$
DECLARE
  id oid;
BEGIN
  PERFORM pgquorum_internal.require_publisher(), pgquorum_internal.own_publication(name);
  id := (SELECT oid FROM pg_publication WHERE pubname = name);
  PERFORM pgquorum_internal.drop_published_views(id);
  DELETE FROM pgquorum_internal.published_key WHERE publication = id;
  DELETE FROM pgquorum_internal.publication p WHERE p.name = drop_publication.name;
  EXECUTE format('DROP PUBLICATION %I', name);
END
$$;
COMMENT ON FUNCTION system.drop_publication(text) IS 'removes a publication; subscriptions to it stop, and drop their slots when they are dropped';

CREATE VIEW system.publications AS
SELECT p.name, (t ->> 'relation')::oid::regclass::text AS table_name,
       ARRAY(SELECT pg_catalog.jsonb_array_elements_text(t -> 'columns')) AS columns, t ->> 'row_filter' AS row_filter,
       t -> 'transformations' AS transformations, ARRAY(SELECT pg_catalog.jsonb_array_elements_text(t -> 'operations')) AS operations, p.plugin
FROM pgquorum_internal.publication p, LATERAL pg_catalog.jsonb_array_elements(p.tables) t
WHERE EXISTS (SELECT FROM pg_catalog.pg_publication WHERE pubname = p.name);
COMMENT ON VIEW system.publications IS 'tables that are published for subscribers that are no sites, by system.create_publication()';
COMMENT ON COLUMN system.publications.transformations IS 'of each column that is sent differently';
COMMENT ON COLUMN system.publications.plugin IS
  'pgoutput: an ordinary CREATE SUBSCRIPTION; pgquorum_publication: with a slot of system.create_publication_slot()';

REVOKE ALL ON system.publications FROM PUBLIC;
GRANT SELECT ON system.publications TO pgquorum_monitor;
REVOKE ALL ON FUNCTION system.create_publication(text, jsonb), system.alter_publication(text, jsonb), system.drop_publication(text)
  FROM PUBLIC;
REVOKE ALL ON FUNCTION pgquorum_internal.keyed_hash(text, oid), pgquorum_internal.columns_of_condition(regclass, text),
  pgquorum_internal.check_published_view(regclass, regprocedure), pgquorum_internal.published_table(jsonb),
  pgquorum_internal.transformed(oid, regclass, text, boolean, jsonb), pgquorum_internal.make_published_view(oid, jsonb),
  pgquorum_internal.require_publisher(), pgquorum_internal.is_plain(jsonb), pgquorum_internal.table_clause(jsonb, boolean),
  pgquorum_internal.set_publication(text, jsonb, boolean), pgquorum_internal.published_views(oid),
  pgquorum_internal.let_read(oid, regrole), pgquorum_internal.drop_published_views(oid),
  pgquorum_internal.own_publication(text) FROM PUBLIC;

-- 56_replication_survivors.sql
-- Multi-master: what a lost site had sent to some of the others only. Each site keeps what it has received of another one until
-- all have it (bgworkers/replication/server/received.h). When one is lost, whoever has received most of it is the *keeper*, and
-- the others take from there what they lack, as the transactions that they were, while everybody goes on writing.

CREATE FUNCTION pgquorum_internal.received_of(site integer, newest boolean) RETURNS pg_lsn
LANGUAGE c VOLATILE STRICT PARALLEL UNSAFE AS '$libdir/pgquorum_replication', 'pgquorum_received_of';
COMMENT ON FUNCTION pgquorum_internal.received_of(integer, boolean) IS
  'up to which position this site has another one''s changes; or from which on it could give them to others, null: it cannot';

CREATE PROCEDURE pgquorum_internal.forward_changes(record_version integer, lost_site_id integer, site_id integer, from_lsn pg_lsn)
LANGUAGE c AS '$libdir/pgquorum_replication', 'pgquorum_forward_changes';
COMMENT ON PROCEDURE pgquorum_internal.forward_changes(integer, integer, integer, pg_lsn) IS
  'sends what this site has received of a lost one, as long as the other listens';

-- Until there is a plan nobody gives back what it has received.
CREATE FUNCTION pgquorum_internal.site_is_lost(group_name text, asker integer, id integer) RETURNS text
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog AS $$
DECLARE
  last uuid := (SELECT (primaries -> -1 ->> 'id')::uuid FROM pgquorum_internal.replication_site WHERE site_id = id);
  copying boolean := EXISTS (SELECT FROM pgquorum_internal.replication_site WHERE copy_pending);
BEGIN
  PERFORM pgquorum_internal.site_has_left(group_name, asker, id);
  UPDATE pgquorum_internal.departed_site SET awaited_site_ids = pgquorum_internal.all_sites(), followed = coalesce(last, followed),
    parted = parted OR copying
  WHERE site_id = id;
  RETURN 'noted';
END
$$;

-- The manager of the database starts a worker for it.
CREATE FUNCTION pgquorum_internal.complete(lost integer, keeper integer, until pg_lsn) RETURNS text
LANGUAGE sql VOLATILE SET search_path = pg_catalog AS $$
  UPDATE pgquorum_internal.departed_site SET until_lsn = until, keeper_site_id = keeper
  WHERE site_id = lost AND (SELECT site_id FROM pgquorum_internal.replication_group) = ANY (awaited_site_ids);
  SELECT 'planned';
$$;

-- Sites that followed different servers of it have changes of both, under the same positions; one that was copying rows lacks
-- what lies before its positions. Each applies its own.
CREATE FUNCTION pgquorum_internal.complete_apart(lost integer) RETURNS text
LANGUAGE sql VOLATILE SET search_path = pg_catalog AS $$
  UPDATE pgquorum_internal.departed_site SET until_lsn = pgquorum_internal.received_of(lost, true), keeper_site_id = NULL, parted = true
  WHERE site_id = lost AND (SELECT site_id FROM pgquorum_internal.replication_group) = ANY (awaited_site_ids);
  SELECT 'planned';
$$;

CREATE FUNCTION pgquorum_internal.has_completed(lost integer, site integer) RETURNS text
LANGUAGE sql VOLATILE SET search_path = pg_catalog AS $$
  UPDATE pgquorum_internal.departed_site SET awaited_site_ids = array_remove(awaited_site_ids, site),
    until_lsn = CASE WHEN site = (SELECT site_id FROM pgquorum_internal.replication_group) THEN NULL ELSE until_lsn END
  WHERE site_id = lost;
  UPDATE pgquorum_internal.replication_site SET copy_pending = true
  WHERE EXISTS (SELECT FROM pgquorum_internal.departed_site WHERE site_id = lost AND parted AND awaited_site_ids = '{}');
  -- A copy that is under way has begun too early.
  SELECT pg_terminate_backend(a.pid) FROM pgquorum_internal.replication_activity a JOIN pg_stat_activity p USING (pid)
  WHERE p.backend_type = 'pgquorum replication' AND a.pid <> pg_backend_pid()
    AND EXISTS (SELECT FROM pgquorum_internal.departed_site WHERE site_id = lost AND parted AND awaited_site_ids = '{}');
  UPDATE pgquorum_internal.departed_site SET parted = false WHERE site_id = lost AND awaited_site_ids = '{}';
  SELECT 'noted';
$$;

CREATE FUNCTION pgquorum_internal.complete_survivors(lost integer) RETURNS void
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog AS $$
DECLARE
  sites integer[] := pgquorum_internal.all_sites();
  received pg_lsn[] := pgquorum_internal.ask_all_sites(format('SELECT pgquorum_internal.received_of(%s, true)::text', lost))::pg_lsn[];
  most pg_lsn := (SELECT max(r) FROM unnest(received) r);
  followed text[] := pgquorum_internal.ask_all_sites(format('SELECT followed::text FROM pgquorum_internal.departed_site WHERE site_id = %s', lost));
  parted boolean[] := pgquorum_internal.ask_all_sites(format('SELECT parted::text FROM pgquorum_internal.departed_site WHERE site_id = %s', lost));
BEGIN
  IF true = ANY (parted) OR (SELECT count(DISTINCT f) > 1 FROM unnest(followed) f) THEN
    PERFORM pgquorum_internal.ask_all_sites(format('SELECT pgquorum_internal.complete_apart(%s)', lost));
  ELSIF most > '0/0' THEN
    PERFORM pgquorum_internal.ask_all_sites(format('SELECT pgquorum_internal.complete(%s, %s, %L)', lost,
                                                   sites[array_position(received, most)], most));
    RETURN;
  END IF;
  -- Who has nothing of it and is to get nothing needs no worker.
  PERFORM pgquorum_internal.ask_all_sites(format('SELECT pgquorum_internal.has_completed(%s, %s)', lost, sites[i]))
  FROM generate_subscripts(received, 1) i WHERE received[i] = '0/0';
END
$$;

-- The keeper no longer has all that this site lacks. It gives its rows, with their times, as to a site that joins
-- (53_replication_join.sql).
CREATE FUNCTION pgquorum_internal.copy_instead(lost integer) RETURNS void
LANGUAGE sql VOLATILE SET search_path = pg_catalog AS $$
  UPDATE pgquorum_internal.replication_site SET copy_pending = true
  WHERE site_id = (SELECT keeper_site_id FROM pgquorum_internal.departed_site d WHERE d.site_id = lost)
$$;

CREATE VIEW system.replication_lost_sites AS
SELECT d.site_id, d.departed_at AS removed_at, d.until_lsn, pgquorum_internal.applied_of(d.site_id) AS applied_lsn, d.keeper_site_id, d.awaited_site_ids
FROM pgquorum_internal.departed_site d
WHERE d.awaited_site_ids <> '{}';
COMMENT ON VIEW system.replication_lost_sites IS
  'sites that were removed because they are lost, and whose last changes are not at all others yet';
COMMENT ON COLUMN system.replication_lost_sites.until_lsn IS 'position of that site up to which somebody has its changes; NULL: this site has applied them';
COMMENT ON COLUMN system.replication_lost_sites.applied_lsn IS 'the same up to which they are applied here';
COMMENT ON COLUMN system.replication_lost_sites.keeper_site_id IS 'the site that had received most of them, and gives them to the others';
COMMENT ON COLUMN system.replication_lost_sites.awaited_site_ids IS 'sites that have not applied all of them yet';
GRANT SELECT ON system.replication_lost_sites TO pgquorum_monitor;

REVOKE ALL ON FUNCTION pgquorum_internal.received_of(integer, boolean), pgquorum_internal.site_is_lost(text, integer, integer),
  pgquorum_internal.complete(integer, integer, pg_lsn), pgquorum_internal.complete_apart(integer), pgquorum_internal.has_completed(integer, integer),
  pgquorum_internal.complete_survivors(integer), pgquorum_internal.copy_instead(integer) FROM PUBLIC;
REVOKE ALL ON PROCEDURE pgquorum_internal.forward_changes(integer, integer, integer, pg_lsn) FROM PUBLIC;

-- 57_publication_subscribers.sql
-- Publications: who subscribes, and the rows that exist already.

-- Called by the decoder. The role that subscribes is the session's.
CREATE FUNCTION pgquorum_internal.check_subscriber(publication text) RETURNS void
LANGUAGE plpgsql STABLE SET search_path = pg_catalog AS $$
DECLARE
  p pgquorum_internal.publication := pgquorum_internal.own_publication(publication);
BEGIN
  IF p.plugin <> 'pgquorum_publication' THEN
    RAISE EXCEPTION 'publication "%" is served by the plugin %', publication, p.plugin USING ERRCODE = '55000',
      HINT = 'CREATE SUBSCRIPTION makes the right slot by itself.';
  END IF;
  IF EXISTS (SELECT FROM pgquorum_internal.published_views((SELECT oid FROM pg_publication WHERE pubname = publication)) v
             WHERE NOT has_table_privilege(session_user, v, 'SELECT')) THEN
    RAISE EXCEPTION 'role "%" may not subscribe to publication "%"', session_user, publication USING ERRCODE = '42501',
      HINT = 'system.grant_publication() allows it.';
  END IF;
END
$$;

CREATE FUNCTION system.grant_publication(publication text, subscriber regrole) RETURNS void
LANGUAGE plpgsql VOLATILE PARALLEL UNSAFE SET search_path = pg_catalog AS $$
DECLARE
  p pgquorum_internal.publication;
BEGIN
  PERFORM pgquorum_internal.require_publisher();
  p := pgquorum_internal.own_publication(publication);
  IF p.plugin <> 'pgquorum_publication' THEN
    RAISE EXCEPTION 'publication "%" is PostgreSQL''s own and has no rights', publication USING ERRCODE = '55000',
      HINT = 'Every role with REPLICATION may subscribe; for the initial copy, GRANT SELECT on its tables.';
  END IF;
  IF NOT EXISTS (SELECT FROM pg_roles WHERE oid = subscriber AND rolreplication AND rolcanlogin AND NOT rolsuper) THEN
    RAISE EXCEPTION 'role "%" cannot be a subscriber', subscriber USING ERRCODE = '55000',
      DETAIL = 'It needs LOGIN and REPLICATION, and must not be a superuser, who sees everything.';
  END IF;
  PERFORM pgquorum_internal.let_read((SELECT oid FROM pg_publication WHERE pubname = publication), subscriber);
  -- Other decoders would show the role every row of every table as it is. Servers before 15.19 have no such limit.
  IF current_setting('output_plugin_libraries', true) IS NOT NULL THEN
    EXECUTE format('ALTER ROLE %s SET output_plugin_libraries = pgquorum_publication', subscriber);
  END IF;
END
$$;
COMMENT ON FUNCTION system.grant_publication(text, regrole) IS
  'lets a role subscribe to a publication with transformations, and from now on to such ones only';

CREATE FUNCTION system.create_publication_slot(publication text, slot_name text) RETURNS pg_lsn
LANGUAGE plpgsql VOLATILE PARALLEL UNSAFE SET search_path = pg_catalog AS $$
DECLARE
  p pgquorum_internal.publication;
BEGIN
  PERFORM pgquorum_internal.require_publisher();
  p := pgquorum_internal.own_publication(publication);
  IF p.plugin <> 'pgquorum_publication' THEN
    RAISE EXCEPTION 'subscriptions to publication "%" make their slots themselves', publication USING ERRCODE = '55000',
      HINT = 'Run CREATE SUBSCRIPTION at the subscriber.';
  END IF;
  IF current_setting('output_plugin_libraries', true) IS NOT NULL THEN
    SET LOCAL output_plugin_libraries = pgquorum_publication;
  END IF;
  RETURN (SELECT lsn FROM pg_create_logical_replication_slot(slot_name, 'pgquorum_publication'));
END
$$;
COMMENT ON FUNCTION system.create_publication_slot(text, text) IS
  'makes the slot for a subscription to a publication with transformations: CREATE SUBSCRIPTION … WITH (create_slot = false, slot_name = …, copy_data = false)';

CREATE FUNCTION pgquorum_internal.publish_row(slot name, relation oid, published record) RETURNS void
LANGUAGE c VOLATILE STRICT PARALLEL UNSAFE AS '$libdir/pgquorum_publication', 'pgquorum_publish_row';
COMMENT ON FUNCTION pgquorum_internal.publish_row(name, oid, record) IS 'sends an existing row to the subscriber behind a slot';

-- Rows of a range of the key, to the log. Returns where the next one begins; NULL: there is none.
CREATE FUNCTION pgquorum_internal.send_published_rows(slot_name text, target oid, lower jsonb) RETURNS jsonb
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog AS $$
DECLARE
  t pgquorum_internal.verified_table := pgquorum_internal.verified_table(target);
  upper jsonb;
BEGIN
  IF t.key IS NULL THEN
    RAISE EXCEPTION 'rows of table "%" cannot be sent once more', target::regclass USING ERRCODE = '55000',
      DETAIL = 'It has no primary key by which subscribers would know them.';
  END IF;
  EXECUTE format('SELECT to_jsonb(%s) FROM %s WHERE %s ORDER BY %s OFFSET 999 LIMIT 1', t.key_values, t.name,
                 pgquorum_internal.key_range(t, lower, NULL), t.key) INTO upper;
  -- Locked until this commits: what is sent is the newest version then.
  EXECUTE format('WITH locked AS MATERIALIZED (SELECT "pgquorum row" AS r FROM %s "pgquorum row" WHERE %s FOR SHARE)'
                 ' SELECT count(pgquorum_internal.publish_row(%L, %s, r)) FROM locked', t.name,
                 pgquorum_internal.key_range(t, lower, upper), slot_name, target) INTO t.hash;
  RETURN upper;
END
$$;

CREATE FUNCTION pgquorum_internal.tables_to_send(publication text, slot_name text) RETURNS oid[]
LANGUAGE plpgsql STABLE SET search_path = pg_catalog AS $$
DECLARE
  p pgquorum_internal.publication;
BEGIN
  PERFORM pgquorum_internal.require_publisher();
  p := pgquorum_internal.own_publication(publication);
  IF NOT EXISTS (SELECT FROM pg_replication_slots s WHERE s.slot_name = tables_to_send.slot_name AND plugin = 'pgquorum_publication'
                 AND database = current_database()) THEN
    RAISE EXCEPTION 'there is no replication slot "%" for publications in this database', slot_name USING ERRCODE = '42704',
      HINT = 'system.create_publication_slot() makes one.';
  END IF;
  RETURN ARRAY(SELECT (t ->> 'relation')::oid FROM jsonb_array_elements(p.tables) t);
END
$$;

CREATE PROCEDURE system.copy_publication(publication text, slot_name text) LANGUAGE plpgsql AS $$
DECLARE
  targets oid[] := pgquorum_internal.tables_to_send(publication, slot_name);
  target oid;
  lower jsonb;
BEGIN
  FOREACH target IN ARRAY targets LOOP
    lower := NULL;
    LOOP
      lower := pgquorum_internal.send_published_rows(slot_name, target, lower);
      COMMIT;
      EXIT WHEN lower IS NULL;
    END LOOP;
  END LOOP;
END
$$;
COMMENT ON PROCEDURE system.copy_publication(text, text) IS
  'sends all existing rows to the subscriber behind a slot, while tables are written; may be repeated';

REVOKE ALL ON FUNCTION system.grant_publication(text, regrole), system.create_publication_slot(text, text) FROM PUBLIC;
REVOKE ALL ON PROCEDURE system.copy_publication(text, text) FROM PUBLIC;
REVOKE ALL ON FUNCTION pgquorum_internal.check_subscriber(text), pgquorum_internal.publish_row(name, oid, record),
  pgquorum_internal.send_published_rows(text, oid, jsonb), pgquorum_internal.tables_to_send(text, text) FROM PUBLIC;

-- 58_replicated_ddl.sql
-- Multi-master: definitions change at all sites, or at none.
--
-- The statement runs at every other site in a transaction of its own (a branch), then here. Branches are prepared before this
-- transaction commits and end as it does; until then they hold the lock that the statement has taken. So at each site rows in
-- the new form come after the change. Rows in the old form may still be under way: receivers know the names that columns had.

CREATE TABLE pgquorum_internal.ddl_history (
  epoch bigint NOT NULL,        -- grows from change to change of the group
  statement_number integer NOT NULL, -- in its transaction
  site_id integer NOT NULL,     -- where it was run by a user
  transaction xid8 NOT NULL,    -- there
  table_name text,
  statement text NOT NULL,
  run_at timestamptz NOT NULL DEFAULT now(),
  PRIMARY KEY (epoch, statement_number)
);
-- Of the newest change; when the next begins, all rows written before have arrived everywhere.
CREATE TABLE pgquorum_internal.former_column (
  relation oid,
  name name,
  now_named name, -- NULL: dropped
  PRIMARY KEY (relation, name)
);

CREATE FUNCTION pgquorum_internal.open_branches(conninfo text[], names text[]) RETURNS void
LANGUAGE c VOLATILE STRICT PARALLEL UNSAFE AS '$libdir/pgquorum_replication', 'pgquorum_open_branches';
COMMENT ON FUNCTION pgquorum_internal.open_branches(text[], text[]) IS 'begins transactions at other sites that end as this one does';
CREATE FUNCTION pgquorum_internal.has_branches() RETURNS boolean
LANGUAGE c VOLATILE PARALLEL UNSAFE AS '$libdir/pgquorum_replication', 'pgquorum_has_branches';
CREATE FUNCTION pgquorum_internal.run_in_branches(statement text, first integer DEFAULT NULL, only_reads boolean DEFAULT false) RETURNS text[]
LANGUAGE c VOLATILE PARALLEL UNSAFE AS '$libdir/pgquorum_replication', 'pgquorum_run_in_branches';
COMMENT ON FUNCTION pgquorum_internal.run_in_branches(text, integer, boolean) IS 'first values of a statement in the first branches, or in all';

CREATE FUNCTION pgquorum_internal.run_as(role name, statement text) RETURNS void
LANGUAGE c VOLATILE STRICT PARALLEL UNSAFE AS '$libdir/pgquorum_replication', 'pgquorum_run_as';
COMMENT ON FUNCTION pgquorum_internal.run_as(name, text) IS 'runs a statement with the rights of a role, and no way back to others';

-- ---- at each site --------------------------------------------------------------------------------------------

CREATE FUNCTION pgquorum_internal.require_prepared() RETURNS void
LANGUAGE plpgsql STABLE SET search_path = pg_catalog AS $$
BEGIN
  IF current_setting('max_prepared_transactions')::integer = 0 THEN
    RAISE EXCEPTION 'site % cannot prepare transactions', (SELECT site_id FROM pgquorum_internal.replication_group) USING ERRCODE = '55000',
      HINT = 'Set max_prepared_transactions to 2 or more at every site and restart the servers.';
  END IF;
END
$$;

CREATE FUNCTION pgquorum_internal.ready_for_ddl(group_name text, asker integer) RETURNS bigint
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog AS $$
DECLARE
  own integer := (SELECT site_id FROM pgquorum_internal.replication_group);
BEGIN
  PERFORM pgquorum_internal.asked_by(group_name, asker);
  PERFORM pgquorum_internal.require_prepared();
  IF EXISTS (SELECT FROM pgquorum_internal.replication_site WHERE copy_pending) THEN
    RAISE EXCEPTION 'site % is joining the group', own USING ERRCODE = '55000', HINT = 'Wait until it has all rows.';
  END IF;
  RETURN (SELECT coalesce(max(epoch), 0) FROM pgquorum_internal.ddl_history);
END
$$;

-- One change of the group at a time: whoever has the turn at the site with the lowest number.
CREATE FUNCTION pgquorum_internal.take_ddl_turn() RETURNS text
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog SET lock_timeout = '30s' AS $$
BEGIN
  LOCK TABLE pgquorum_internal.ddl_history IN EXCLUSIVE MODE;
  RETURN 'taken';
END
$$;

CREATE FUNCTION pgquorum_internal.merging_columns(target regclass) RETURNS jsonb
LANGUAGE sql STABLE SET search_path = pg_catalog AS $$
  SELECT coalesce(jsonb_agg(a.attnum ORDER BY a.attnum), '[]') FROM pg_attribute a JOIN pg_type t ON t.oid = a.atttypid
  WHERE a.attrelid = target AND a.attnum > 0 AND NOT a.attisdropped AND t.typnamespace::regnamespace::text = 'crdt'
$$;

-- As number 0: the files that hold its rows. With others, all rows have been written anew. As -1: columns of replicated types.
CREATE FUNCTION pgquorum_internal.columns_by_number(target regclass) RETURNS jsonb
LANGUAGE sql STABLE SET search_path = pg_catalog AS $$
  SELECT coalesce(jsonb_object_agg(attnum, attname), '{}')
         || jsonb_build_object(0, (SELECT string_agg(pg_relation_filenode(p)::text, ' ' ORDER BY p) FROM pgquorum_internal.parts_of(target) p),
                               -1, pgquorum_internal.merging_columns(target))
  FROM pg_attribute WHERE attrelid = target AND attnum > 0 AND NOT attisdropped
$$;

-- Whether the table may stay replicated with its new definition, and the form that rows have now: the same at every site.
CREATE FUNCTION pgquorum_internal.check_definition(target regclass, before jsonb) RETURNS text
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog SET timezone = 'UTC' SET datestyle = 'ISO' SET intervalstyle = 'postgres' AS $$
DECLARE
  leaf regclass := coalesce((SELECT relid FROM pg_partition_tree(target) WHERE isleaf ORDER BY relid LIMIT 1), target);
  problem text;
  added text;
BEGIN
  SELECT format('Column "%s" is new and has a default that is computed for each row, and other sites would compute others.', a.attname)
  INTO problem
  FROM pg_attribute a LEFT JOIN pg_attribute l ON l.attrelid = leaf AND l.attname = a.attname
  WHERE a.attrelid = target AND a.attnum > 0 AND NOT a.attisdropped AND NOT before ? a.attnum::text
    AND (a.attidentity <> '' OR a.atthasdef AND a.attgenerated = '' AND NOT l.atthasmissing) LIMIT 1;
  IF problem IS NULL AND pgquorum_internal.merging_columns(target) <> before -> '-1' THEN
    problem := 'Columns of replicated types come and go with their table.';
  ELSIF problem IS NULL AND pgquorum_internal.columns_by_number(target) -> '0' <> before -> '0' THEN
    problem := 'All of its rows would be written anew, which would end what is known of their writes.';
  ELSIF problem IS NULL AND EXISTS (SELECT FROM pgquorum_internal.sequences_of(target) s
                                    WHERE NOT EXISTS (SELECT FROM pgquorum_internal.replicated_sequence r WHERE r.sequence = s.sequence)) THEN
    problem := 'It gets a sequence that gives all sites the same values.';
  ELSIF problem IS NULL THEN
    SELECT format('Another column was named "%s" in this transaction.', f.name) INTO problem
    FROM pgquorum_internal.former_column f JOIN pg_attribute a ON a.attrelid = target AND a.attname = f.name AND NOT a.attisdropped
    WHERE f.relation = target LIMIT 1;
  END IF;
  IF problem IS NOT NULL THEN
    RAISE EXCEPTION 'the definition of replicated table "%" cannot be changed in this way', target USING ERRCODE = '0A000', DETAIL = problem,
      HINT = 'Add a column without its default, set that afterwards and update the rows; for other changes take the table out of the group and add it again.';
  END IF;
  PERFORM pgquorum_internal.check_references(target, '');
  SELECT string_agg(format('%s = %s', attname, attmissingval::text), ', ' ORDER BY attname) INTO added
  FROM pg_attribute WHERE attrelid = leaf AND atthasmissing AND NOT before ? attnum::text;
  RETURN pgquorum_internal.table_signature(target) || coalesce('; rows so far have ' || added, '');
END
$$;

CREATE FUNCTION pgquorum_internal.note_ddl(change jsonb, target regclass, before jsonb) RETURNS text
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog AS $$
BEGIN
  INSERT INTO pgquorum_internal.ddl_history (epoch, statement_number, site_id, transaction, table_name, statement)
  VALUES ((change ->> 'epoch')::bigint, (change ->> 'number')::integer, (change ->> 'site')::integer,
          (change ->> 'transaction')::xid8, target::text, change ->> 'statement');
  IF target IS NULL THEN
    RETURN '';
  END IF;
  INSERT INTO pgquorum_internal.former_column (relation, name, now_named)
  SELECT target, b.value, CASE WHEN NOT a.attisdropped THEN a.attname END
  FROM jsonb_each_text(before) b JOIN pg_attribute a ON a.attrelid = target AND a.attnum > 0 AND a.attnum = b.key::smallint
  WHERE a.attisdropped OR a.attname <> b.value;
  IF before - '0' <> pgquorum_internal.columns_by_number(target) - '0' THEN
    PERFORM pgquorum_internal.reshape_states(target);
  END IF;
  RETURN pgquorum_internal.check_definition(target, before);
END
$$;

-- In a branch. The statement finds what it found where it was written: role, search_path, forms of dates. No operator is looked
-- for while that path is set.
CREATE FUNCTION pgquorum_internal.run_ddl(change jsonb) RETURNS text LANGUAGE plpgsql VOLATILE AS $$
DECLARE
  target regclass := CASE WHEN change ->> 'table' IS NOT NULL
                          THEN pgquorum_internal.find_table(change ->> 'schema', change ->> 'table') END;
  before jsonb := pgquorum_internal.columns_by_number(target);
  statement text := change ->> 'statement';
  owner name := change ->> 'role';
BEGIN
  PERFORM set_config(s.key, s.value, true) FROM jsonb_each_text(change -> 'settings') s ORDER BY s.key = 'search_path';
  PERFORM pg_catalog.set_config('pgquorum.replicate_ddl', 'off', true), pg_catalog.set_config('lock_timeout', '30s', true);
  PERFORM pgquorum_internal.run_as(owner, statement);
  PERFORM pg_catalog.set_config('search_path', 'pg_catalog', true);
  RETURN pgquorum_internal.note_ddl(change, target, before);
END
$$;

CREATE FUNCTION pgquorum_internal.forget_former_columns() RETURNS text
LANGUAGE sql VOLATILE SET search_path = pg_catalog AS $$ DELETE FROM pgquorum_internal.former_column; SELECT 'forgotten'; $$;

-- ---- where a user has run it ---------------------------------------------------------------------------------

-- A transaction has one at each other site. No site comes or goes before it has ended.
CREATE FUNCTION pgquorum_internal.open_branches_once(g pgquorum_internal.replication_group) RETURNS void
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog AS $$
BEGIN
  IF NOT pgquorum_internal.has_branches() THEN
    LOCK TABLE pgquorum_internal.replication_site IN SHARE MODE;
    PERFORM pgquorum_internal.open_branches(coalesce(array_agg(conninfo ORDER BY site_id), '{}'), coalesce(array_agg(
      format('pgquorum branch %s %s %s %s', g.site_id, pg_current_xact_id(), site_id, gen_random_uuid()) ORDER BY site_id), '{}'))
    FROM pgquorum_internal.replication_site;
  END IF;
END
$$;

-- Its locks count for all sites.
CREATE FUNCTION pgquorum_internal.first_site() RETURNS integer
LANGUAGE sql STABLE SET search_path = pg_catalog AS $$ SELECT min(s) FROM unnest(pgquorum_internal.all_sites()) s $$;

-- While a site goes, some may still take it for the first.
CREATE FUNCTION pgquorum_internal.check_first_site(expected integer) RETURNS void
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog AS $$
BEGIN
  IF pgquorum_internal.first_site() IS DISTINCT FROM expected THEN
    RAISE EXCEPTION 'a site is leaving the group' USING ERRCODE = '40001', HINT = 'Try the transaction again.';
  END IF;
END
$$;

-- What a call does there lasts as long as this transaction.
CREATE FUNCTION pgquorum_internal.call_at_first_site(g pgquorum_internal.replication_group, call text) RETURNS void
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog AS $$
BEGIN
  IF g.site_id = pgquorum_internal.first_site() THEN
    EXECUTE 'SELECT ' || call;
  ELSE
    PERFORM pgquorum_internal.run_in_branches(format('SELECT %s FROM pgquorum_internal.require_prepared()', call), 1);
  END IF;
END
$$;

-- For the first change of a transaction. Returns its epoch.
CREATE FUNCTION pgquorum_internal.begin_ddl_transaction(g pgquorum_internal.replication_group) RETURNS bigint
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog AS $$
DECLARE
  ready text := format('SELECT pgquorum_internal.ready_for_ddl(%L, %s)', g.name, g.site_id);
  own bigint;
  epochs text[];
BEGIN
  PERFORM pgquorum_internal.open_branches_once(g);
  PERFORM pgquorum_internal.call_at_first_site(g, 'pgquorum_internal.take_ddl_turn()');
  EXECUTE ready INTO own;
  epochs := own::text || pgquorum_internal.run_in_branches(ready);
  IF NOT pgquorum_internal.all_have_applied('30 seconds') THEN
    RAISE EXCEPTION 'not all sites have applied what was written before' USING ERRCODE = '55000', DETAIL = 'Nothing was changed.',
      HINT = 'Try again when system.replication_peers shows that all sites stream.';
  END IF;
  PERFORM pgquorum_internal.forget_former_columns(), pgquorum_internal.run_in_branches('SELECT pgquorum_internal.forget_former_columns()');
  RETURN 1 + (SELECT max(e::bigint) FROM unnest(epochs) e);
END
$$;

-- Before the statement runs here. Returns what end_ddl() needs; NULL: no other site is concerned.
CREATE FUNCTION pgquorum_internal.begin_ddl(target oid, statement text, role text, search_path text) RETURNS text
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog AS $$
DECLARE
  g pgquorum_internal.replication_group;
  change jsonb;
  own_id xid8 := pg_current_xact_id();
  timeout text := current_setting('lock_timeout');
  current_epoch bigint;
BEGIN
  SELECT * INTO g FROM pgquorum_internal.replication_group;
  IF NOT EXISTS (SELECT FROM pgquorum_internal.replication_site) THEN
    RETURN NULL;
  END IF;
  current_epoch := coalesce((SELECT epoch FROM pgquorum_internal.ddl_history WHERE site_id = g.site_id AND transaction = own_id LIMIT 1),
                            pgquorum_internal.begin_ddl_transaction(g));
  change := jsonb_build_object('epoch', current_epoch, 'site', g.site_id, 'transaction', own_id::text, 'statement', statement, 'role', role,
    'settings', jsonb_build_object('search_path', search_path, 'timezone', current_setting('timezone'),
                                   'datestyle', current_setting('datestyle'), 'intervalstyle', current_setting('intervalstyle')),
    'number', (SELECT 1 + count(*) FROM pgquorum_internal.ddl_history WHERE epoch = current_epoch))
    || coalesce((SELECT jsonb_build_object('schema', n.nspname, 'table', c.relname)
                 FROM pg_class c JOIN pg_namespace n ON n.oid = c.relnamespace WHERE c.oid = target), '{}');
  -- The table is locked at the other sites from here on: this one does not wait for its lock for ever either.
  IF timeout = '0' THEN
    PERFORM set_config('lock_timeout', '30s', true);
  END IF;
  RETURN jsonb_build_object('change', change, 'relation', target, 'before', pgquorum_internal.columns_by_number(target),
    'lock_timeout', timeout, 'others', pgquorum_internal.run_in_branches(format('SELECT pgquorum_internal.run_ddl(%L)', change)));
END
$$;

CREATE FUNCTION pgquorum_internal.end_ddl(begun jsonb) RETURNS void
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog AS $$
DECLARE
  mine text := pgquorum_internal.note_ddl(begun -> 'change', (begun ->> 'relation')::oid, begun -> 'before');
  other text := (SELECT o FROM jsonb_array_elements_text(begun -> 'others') o WHERE o <> mine LIMIT 1);
BEGIN
  PERFORM set_config('lock_timeout', begun ->> 'lock_timeout', true);
  IF other IS NOT NULL THEN
    RAISE EXCEPTION 'the statement would make table "%" differ between sites', (begun ->> 'relation')::oid::regclass USING ERRCODE = '0A000',
      DETAIL = format('There: %s. Here: %s.', other, mine),
      HINT = 'Use defaults that are the same everywhere: no times, no random values.';
  END IF;
END
$$;

CREATE FUNCTION system.replicate_ddl(statement text) RETURNS void LANGUAGE plpgsql VOLATILE PARALLEL UNSAFE AS $$
DECLARE
  begun jsonb;
  before text := pg_catalog.current_setting('pgquorum.replicate_ddl');
BEGIN
  PERFORM pgquorum_internal.require_superuser();
  begun := pgquorum_internal.begin_ddl(NULL, statement, current_user, pg_catalog.current_setting('search_path'));
  PERFORM pg_catalog.set_config('pgquorum.replicate_ddl', 'off', true);
  EXECUTE statement;
  PERFORM pg_catalog.set_config('pgquorum.replicate_ddl', before, true);
  IF begun IS NOT NULL THEN
    PERFORM pgquorum_internal.end_ddl(begun);
  END IF;
END
$$;
COMMENT ON FUNCTION system.replicate_ddl(text) IS
  'runs a statement at all sites of the group or, when it fails at one, at none: new tables, types, functions, rights';

-- ---- branches that nobody has ended --------------------------------------------------------------------------

-- What has become of a transaction of another site; NULL: it cannot be known now.
CREATE FUNCTION pgquorum_internal.outcome_of(site integer, transaction xid8) RETURNS boolean
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog AS $$
DECLARE
  place text := (SELECT conninfo FROM pgquorum_internal.replication_site WHERE site_id = site);
  other record;
  seen text := format('SELECT EXISTS (SELECT FROM pgquorum_internal.ddl_history WHERE site_id = %s AND transaction = %L)', site, transaction);
  all_answered boolean := true;
BEGIN
  BEGIN
    IF place IS NOT NULL THEN
      RETURN CASE pgquorum_internal.ask_site(place, format('SELECT pg_xact_status(%L)', transaction))
             WHEN 'committed' THEN true WHEN 'aborted' THEN false END;
    END IF;
  EXCEPTION WHEN connection_failure THEN NULL;
  END;
  -- Somebody who has committed it knows. If nobody has and the site is gone for good, nobody will.
  FOR other IN SELECT conninfo FROM pgquorum_internal.replication_site WHERE site_id <> site LOOP
    BEGIN
      IF pgquorum_internal.ask_site(other.conninfo, seen)::boolean THEN
        RETURN true;
      END IF;
    EXCEPTION WHEN connection_failure THEN
      all_answered := false;
    END;
  END LOOP;
  RETURN CASE WHEN place IS NULL AND all_answered THEN false END;
END
$$;

CREATE FUNCTION pgquorum_internal.ended_branches() RETURNS TABLE (gid text, committed boolean)
LANGUAGE sql VOLATILE SET search_path = pg_catalog AS $$
  SELECT gid, committed
  FROM (SELECT p.gid, regexp_match(p.gid, '^pgquorum branch (\d+) (\d+) ') AS m FROM pg_prepared_xacts p
        WHERE p.database = current_database() AND p.gid ~ '^pgquorum branch ' AND p.prepared < clock_timestamp() - interval '2 seconds'
        OFFSET 0) b,
       LATERAL pgquorum_internal.outcome_of(m[1]::integer, m[2]::xid8) committed
  WHERE committed IS NOT NULL
$$;

CREATE VIEW system.ddl_history AS
SELECT epoch, site_id, table_name, statement, run_at FROM pgquorum_internal.ddl_history ORDER BY epoch, statement_number;
COMMENT ON VIEW system.ddl_history IS 'definitions that were changed at all sites of the group';
COMMENT ON COLUMN system.ddl_history.epoch IS 'grows from transaction to transaction, the same at every site';
COMMENT ON COLUMN system.ddl_history.site_id IS 'where a user has run it';

REVOKE ALL ON system.ddl_history FROM PUBLIC;
GRANT SELECT ON system.ddl_history TO pgquorum_monitor;
REVOKE ALL ON FUNCTION system.replicate_ddl(text), pgquorum_internal.open_branches(text[], text[]), pgquorum_internal.has_branches(),
  pgquorum_internal.run_in_branches(text, integer, boolean), pgquorum_internal.run_as(name, text), pgquorum_internal.ready_for_ddl(text, integer), pgquorum_internal.take_ddl_turn(),
  pgquorum_internal.columns_by_number(regclass), pgquorum_internal.merging_columns(regclass),
  pgquorum_internal.check_definition(regclass, jsonb),
  pgquorum_internal.note_ddl(jsonb, regclass, jsonb), pgquorum_internal.run_ddl(jsonb), pgquorum_internal.forget_former_columns(),
  pgquorum_internal.open_branches_once(pgquorum_internal.replication_group), pgquorum_internal.require_prepared(),
  pgquorum_internal.first_site(), pgquorum_internal.check_first_site(integer),
  pgquorum_internal.call_at_first_site(pgquorum_internal.replication_group, text),
  pgquorum_internal.begin_ddl_transaction(pgquorum_internal.replication_group), pgquorum_internal.begin_ddl(oid, text, text, text),
  pgquorum_internal.end_ddl(jsonb), pgquorum_internal.outcome_of(integer, xid8),
  pgquorum_internal.ended_branches() FROM PUBLIC;

-- 58_replicated_ddl_refusals.sql
-- Multi-master: what would take a table out of its group at one site, unnoticed. Event triggers see it by its effect, whichever
-- statement it comes of: a schema that is dropped takes its tables along, a type its columns.

-- False in a branch, where the same happens at every site, and for who has said that it is for this site alone.
CREATE FUNCTION pgquorum_internal.sites_would_differ() RETURNS boolean
LANGUAGE sql STABLE SET search_path = pg_catalog
AS $$ SELECT EXISTS (SELECT FROM pgquorum_internal.replication_site) AND current_setting('pgquorum.replicate_ddl', true) = 'on' $$;

-- One of the replicated tables of a schema, which then keeps its name (extension/hooks/replicated_ddl.cpp).
CREATE FUNCTION pgquorum_internal.replicated_in(schema oid) RETURNS oid
LANGUAGE sql STABLE SET search_path = pg_catalog
AS $$ SELECT min(c.oid) FROM pgquorum_internal.replicated_table r JOIN pg_class c ON c.oid = r.relation WHERE c.relnamespace = schema $$;

CREATE FUNCTION pgquorum_internal.watch_drops() RETURNS event_trigger
LANGUAGE plpgsql VOLATILE SECURITY DEFINER SET search_path = pg_catalog AS $$
DECLARE
  gone record;
BEGIN
  -- ALTER TABLE drops its columns at all sites.
  FOR gone IN SELECT d.objid, d.objsubid, d.object_identity FROM pg_event_trigger_dropped_objects() d
                     JOIN pgquorum_internal.replicated_table r ON d.classid = 'pg_class'::regclass AND r.relation = d.objid
              WHERE d.objsubid = 0 OR TG_TAG <> 'ALTER TABLE' LOOP
    IF pgquorum_internal.sites_would_differ() THEN
      RAISE EXCEPTION 'cannot drop % at one site: it is % replicated table', gone.object_identity, CASE gone.objsubid WHEN 0 THEN 'a' ELSE 'a column of a' END
        USING ERRCODE = '2BP01', HINT = 'Take the table out of the group with system.remove_replicated_table() first.';
    ELSIF gone.objsubid = 0 THEN
      PERFORM pgquorum_internal.forget_relation(gone.objid);
      DELETE FROM pgquorum_internal.replicated_sequence s WHERE NOT EXISTS (SELECT FROM pg_sequence WHERE seqrelid = s.sequence);
    END IF;
  END LOOP;
END
$$;
CREATE EVENT TRIGGER pgquorum_drops ON sql_drop EXECUTE FUNCTION pgquorum_internal.watch_drops();

-- VACUUM FULL and CLUSTER do not come here, and keep the writers of rows.
CREATE FUNCTION pgquorum_internal.watch_rewrites() RETURNS event_trigger
LANGUAGE plpgsql VOLATILE SECURITY DEFINER SET search_path = pg_catalog AS $$
DECLARE
  target regclass := pg_event_trigger_table_rewrite_oid();
BEGIN
  IF EXISTS (SELECT FROM pg_trigger WHERE tgrelid = target AND tgname = 'zz_pgquorum_guard') AND pgquorum_internal.sites_would_differ() THEN
    RAISE EXCEPTION 'the definition of replicated table "%" cannot be changed in this way', target USING ERRCODE = '0A000',
      DETAIL = 'All of its rows would be written anew, which would end what is known of their writes.',
      HINT = 'Take the table out of the group with system.remove_replicated_table() first.';
  END IF;
END
$$;
CREATE EVENT TRIGGER pgquorum_rewrites ON table_rewrite EXECUTE FUNCTION pgquorum_internal.watch_rewrites();

-- A guard is ours, as its name makes a table a replicated one; it fires last, and for what users write alone.
CREATE FUNCTION pgquorum_internal.watch_guards() RETURNS event_trigger
LANGUAGE plpgsql VOLATILE SECURITY DEFINER SET search_path = pg_catalog AS $$
BEGIN
  IF EXISTS (SELECT FROM pg_event_trigger_ddl_commands() c JOIN pg_trigger t ON c.classid = 'pg_trigger'::regclass AND t.oid = c.objid
             WHERE t.tgname = 'zz_pgquorum_guard' AND t.tgfoid <> 'pgquorum_internal.replication_guard()'::regprocedure) THEN
    RAISE EXCEPTION 'trigger name "zz_pgquorum_guard" is reserved' USING ERRCODE = '42939',
      HINT = 'system.add_replicated_table() makes this trigger.';
  END IF;
  IF EXISTS (SELECT FROM pg_event_trigger_ddl_commands() c JOIN pg_trigger t ON c.classid = 'pg_class'::regclass AND t.tgrelid = c.objid
             WHERE t.tgname ~ '^zz_pgquorum_' AND t.tgenabled IN ('A', 'R')) THEN
    RAISE EXCEPTION 'triggers of pgquorum do not fire for what other sites have written' USING ERRCODE = '0A000',
      HINT = 'Leave those whose names begin with zz_pgquorum_ as they are.';
  END IF;
  PERFORM pgquorum_internal.require_fit(t.tgrelid)
  FROM pg_event_trigger_ddl_commands() c JOIN pg_trigger t ON c.classid = 'pg_trigger'::regclass AND t.oid = c.objid
       JOIN pg_trigger guard ON guard.tgrelid = t.tgrelid AND guard.tgname = 'zz_pgquorum_guard'
  WHERE t.tgname > guard.tgname AND t.tgfoid <> guard.tgfoid;
END
$$;
CREATE EVENT TRIGGER pgquorum_guards ON ddl_command_end WHEN TAG IN ('CREATE TRIGGER', 'ALTER TRIGGER', 'ALTER TABLE', 'CREATE SCHEMA')
  EXECUTE FUNCTION pgquorum_internal.watch_guards();

REVOKE ALL ON FUNCTION pgquorum_internal.sites_would_differ(), pgquorum_internal.watch_drops(), pgquorum_internal.watch_rewrites(),
  pgquorum_internal.watch_guards(), pgquorum_internal.replicated_in(oid) FROM PUBLIC;

-- 59_replication_reads.sql
-- Multi-master: levels at which a session reads, and transactions of which one runs at a time in the whole group.

CREATE FUNCTION system.set_site_region(group_name text, site_id integer, region text) RETURNS void
LANGUAGE plpgsql VOLATILE PARALLEL UNSAFE SET search_path = pg_catalog AS $$
DECLARE
  g pgquorum_internal.replication_group;
  regions jsonb;
BEGIN
  PERFORM pgquorum_internal.require_superuser();
  g := pgquorum_internal.own_group(group_name);
  IF set_site_region.site_id <> ALL (pgquorum_internal.all_sites()) OR set_site_region.site_id IS NULL THEN
    RAISE EXCEPTION 'there is no site %', coalesce(set_site_region.site_id::text, 'NULL') USING ERRCODE = '42704';
  END IF;
  regions := (pgquorum_internal.group_rules() -> 'regions') - set_site_region.site_id::text;
  IF region IS NOT NULL THEN
    regions := regions || jsonb_build_object(set_site_region.site_id, region);
  END IF;
  PERFORM pgquorum_internal.agree_on_rules(g, jsonb_build_object('regions', regions));
END
$$;
COMMENT ON FUNCTION system.set_site_region(text, integer, text) IS
  'says where a site is, for reads at level regional; NULL: nowhere in particular. At every site, all reachable';

-- Numbers of the other sites that a list of numbers and regions names.
CREATE FUNCTION pgquorum_internal.named_sites(names text) RETURNS text
LANGUAGE plpgsql STABLE SET search_path = pg_catalog AS $$
DECLARE
  wanted text;
  found integer[] := '{}';
  known integer[] := pgquorum_internal.all_sites();
BEGIN
  FOR wanted IN SELECT btrim(n) FROM string_to_table(names, ',') n LOOP
    found := found || ARRAY(SELECT s FROM unnest(known) s WHERE s::text = wanted
                            UNION SELECT site_id FROM pgquorum_internal.site_region WHERE region = wanted);
    IF NOT EXISTS (SELECT FROM unnest(known) s LEFT JOIN pgquorum_internal.site_region r ON r.site_id = s WHERE wanted IN (s::text, r.region)) THEN
      RAISE EXCEPTION 'the group has no site and no region "%"', wanted USING ERRCODE = '42704',
        HINT = 'pgquorum.write_sites names them; system.replication_regions shows them.';
    END IF;
  END LOOP;
  RETURN (SELECT string_agg(DISTINCT s::text, ' ') FROM unnest(found) s WHERE s = ANY (known[2:]));
END
$$;

-- ---- reads ---------------------------------------------------------------------------------------------------

-- At a site that another one hears from: what this one has applied of each other, once the asker has what was committed here.
CREATE FUNCTION pgquorum_internal.tell_watermarks(asker integer, patience interval) RETURNS text
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog AS $$
DECLARE
  -- Before the wait: whoever reads a commit here that came from elsewhere must find it there.
  marks jsonb := (SELECT coalesce(jsonb_object_agg(site_id, pg_replication_origin_progress(pgquorum_internal.slot_name(site_id), false)), '{}')
                  FROM pgquorum_internal.replication_site WHERE site_id <> asker
                    AND EXISTS (SELECT FROM pg_replication_origin WHERE roname = pgquorum_internal.slot_name(site_id)));
BEGIN
  RETURN CASE WHEN pgquorum_internal.others_have_applied(patience, asker) THEN marks END;
END
$$;

-- A worker's position is written a moment before what it has committed can be seen; at a site that joins, long before the
-- rows that lie before it are copied.
CREATE FUNCTION pgquorum_internal.await_visible_commits(until timestamptz) RETURNS void
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog AS $$
DECLARE
  under_way text[];
BEGIN
  WHILE EXISTS (SELECT FROM pgquorum_internal.replication_site WHERE copy_pending)
        AND EXISTS (SELECT FROM pg_trigger WHERE tgname = 'zz_pgquorum_joining') LOOP
    IF clock_timestamp() > until THEN
      RAISE EXCEPTION 'this site is still copying the rows of the group' USING ERRCODE = '55000', HINT = 'Read at another site.';
    END IF;
    PERFORM pg_sleep(0.01);
  END LOOP;
  PERFORM pg_stat_clear_snapshot();
  under_way := ARRAY(SELECT pid || ' ' || backend_xid FROM pg_stat_activity
                     WHERE backend_type ~ '^pgquorum replication' AND datname = current_database() AND backend_xid IS NOT NULL);
  WHILE under_way <> '{}' AND EXISTS (SELECT FROM pg_stat_get_activity(NULL) WHERE pid || ' ' || backend_xid = ANY (under_way)) LOOP
    IF clock_timestamp() > until THEN
      RAISE EXCEPTION 'this site is still applying a transaction of another' USING ERRCODE = '55000', HINT = 'Wait longer.';
    END IF;
    PERFORM pg_sleep(0.001), pg_stat_clear_snapshot();
  END LOOP;
END
$$;

-- Returns when this site has applied what `wanted` of `sites` had, or had applied, when they were asked.
CREATE FUNCTION pgquorum_internal.hear_from(sites integer[], wanted integer, patience interval) RETURNS void
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog AS $$
DECLARE
  until timestamptz := clock_timestamp() + patience;
  own integer := (SELECT site_id FROM pgquorum_internal.replication_group);
  other record;
  heard integer := 0;
  spare integer; -- sites that need not answer
  answer jsonb;
  behind integer;
  marks jsonb[] := '{}';
BEGIN
  SELECT count(*) - wanted INTO spare FROM pgquorum_internal.replication_site s WHERE s.site_id = ANY (sites);
  -- Who has most of what was written here is the most likely to have most of the others'.
  FOR other IN SELECT s.conninfo FROM pgquorum_internal.replication_site s
                      LEFT JOIN pg_replication_slots r ON r.slot_name = pgquorum_internal.slot_name(s.site_id)
               WHERE s.site_id = ANY (sites) ORDER BY r.active DESC NULLS LAST, r.confirmed_flush_lsn DESC NULLS LAST LOOP
    EXIT WHEN heard = wanted;
    BEGIN
      answer := pgquorum_internal.ask_site(other.conninfo,
        format('SELECT pgquorum_internal.tell_watermarks(%s, %L)', own, (until - clock_timestamp()) / (greatest(spare, 0) + 1)));
    EXCEPTION WHEN connection_failure THEN
      answer := NULL;
    END;
    IF answer IS NOT NULL THEN
      heard := heard + 1;
      marks := marks || answer;
    ELSE
      spare := spare - 1;
    END IF;
  END LOOP;
  IF heard < wanted THEN
    RAISE EXCEPTION 'this site has heard from % of % other sites in time', heard, wanted USING ERRCODE = '55000',
      HINT = 'system.replication_peers shows what keeps them. Wait longer, or read at another level.';
  END IF;
  LOOP
    SELECT m.key INTO behind FROM unnest(marks) u(a), jsonb_each_text(u.a) m
    WHERE m.value IS NOT NULL AND m.key::integer <> own
      AND coalesce(pg_replication_origin_progress(pgquorum_internal.slot_name(m.key::integer), false), '0/0') < m.value::pg_lsn LIMIT 1;
    EXIT WHEN behind IS NULL;
    IF clock_timestamp() > until THEN
      RAISE EXCEPTION 'this site has not applied what another one has of site %', behind USING ERRCODE = '55000',
        HINT = 'system.replication_peers shows what keeps it.';
    END IF;
    PERFORM pg_sleep(0.002);
  END LOOP;
  PERFORM pgquorum_internal.await_visible_commits(until);
END
$$;

CREATE FUNCTION system.begin_read(level text DEFAULT NULL, token text DEFAULT NULL, patience interval DEFAULT NULL) RETURNS void
LANGUAGE plpgsql VOLATILE PARALLEL UNSAFE SECURITY DEFINER SET search_path = pg_catalog AS $$
DECLARE
  g pgquorum_internal.replication_group;
  asked text := coalesce(level, current_setting('pgquorum.read_level'));
  time_left interval := coalesce(patience, current_setting('pgquorum.read_timeout')::interval);
  near integer[];
BEGIN
  IF asked NOT IN ('local', 'regional', 'global', 'session_consistent', 'strong') THEN
    RAISE EXCEPTION 'there is no read level "%"', asked USING ERRCODE = '22023',
      HINT = 'There are local, regional, global, session_consistent and strong.';
  END IF;
  IF token IS NOT NULL AND asked <> 'session_consistent' THEN
    RAISE EXCEPTION 'a token belongs to level session_consistent' USING ERRCODE = '22023';
  END IF;
  SELECT * INTO g FROM pgquorum_internal.replication_group;
  IF asked = 'local' OR NOT FOUND THEN
    RETURN;
  END IF;
  PERFORM pgquorum_internal.refuse_old_snapshot();
  CASE asked
    WHEN 'session_consistent' THEN
      PERFORM system.await_token(coalesce(token, nullif(current_setting('pgquorum.read_token'), '')), time_left);
    WHEN 'regional' THEN
      near := ARRAY(SELECT r.site_id FROM pgquorum_internal.site_region r JOIN pgquorum_internal.site_region o ON o.region = r.region
                    WHERE o.site_id = g.site_id AND r.site_id <> g.site_id);
      IF NOT EXISTS (SELECT FROM pgquorum_internal.site_region WHERE site_id = g.site_id) THEN
        RAISE EXCEPTION 'nobody has said in which region site % is', g.site_id USING ERRCODE = '55000', HINT = 'system.set_site_region() says it.';
      END IF;
      PERFORM pgquorum_internal.hear_from(near, cardinality(near), time_left);
    WHEN 'global' THEN
      PERFORM pgquorum_internal.hear_from(pgquorum_internal.all_sites(), g.read_quorum - 1, time_left);
    WHEN 'strong' THEN
      PERFORM system.await_all_sites(time_left);
  END CASE;
END
$$;
COMMENT ON FUNCTION system.begin_read(text, text, interval) IS
  'returns when what follows in this session reads at a level: local, regional, global, session_consistent (with a token) or strong; by default as pgquorum.read_level, read_token and read_timeout say';

-- ---- one at a time in the group ------------------------------------------------------------------------------

CREATE FUNCTION pgquorum_internal.take_scope(scope text, patience interval) RETURNS text
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog AS $$
DECLARE
  before text := current_setting('lock_timeout');
BEGIN
  PERFORM set_config('lock_timeout', greatest(1, (extract(epoch FROM patience) * 1000)::integer)::text, true);
  PERFORM pg_advisory_xact_lock(hashtextextended('pgquorum strong ' || scope, 0));
  PERFORM set_config('lock_timeout', before, true);
  RETURN 'taken';
END
$$;

-- The lock is in a branch at the site with the lowest number: it is durable there before this transaction commits, and free
-- once it has. Who takes it next waits until everything that was committed anywhere is here.
CREATE FUNCTION system.begin_strong(scope text DEFAULT '', patience interval DEFAULT '10 seconds') RETURNS void
LANGUAGE plpgsql VOLATILE PARALLEL UNSAFE SECURITY DEFINER SET search_path = pg_catalog AS $$
DECLARE
  g pgquorum_internal.replication_group;
  applied text[];
BEGIN
  IF scope IS NULL OR patience IS NULL THEN
    RAISE EXCEPTION 'scope and patience must not be null' USING ERRCODE = '22004';
  END IF;
  PERFORM pgquorum_internal.refuse_old_snapshot();
  SELECT * INTO g FROM pgquorum_internal.replication_group;
  IF NOT EXISTS (SELECT FROM pgquorum_internal.replication_site) THEN
    PERFORM pgquorum_internal.take_scope(scope, patience);
    RETURN;
  END IF;
  PERFORM pgquorum_internal.open_branches_once(g);
  PERFORM pgquorum_internal.call_at_first_site(g, format('pgquorum_internal.take_scope(%L, %L)', scope, patience));
  applied := pgquorum_internal.run_in_branches(
    format('SELECT pgquorum_internal.others_have_applied(%L, %s) FROM pgquorum_internal.check_first_site(%s)',
           patience, g.site_id, pgquorum_internal.first_site()), only_reads => true);
  IF 'f' = ANY (applied) THEN
    RAISE EXCEPTION 'this site has not applied in time what the others had committed' USING ERRCODE = '55000',
      HINT = 'system.replication_peers shows what keeps it.';
  END IF;
END
$$;
COMMENT ON FUNCTION system.begin_strong(text, interval) IS
  'for the first statement of a transaction: from here to its end no other one that names the same scope runs at any site, and it reads what they have written';

CREATE VIEW system.replication_regions AS
SELECT s.site_id, r.region
FROM (SELECT site_id FROM pgquorum_internal.replication_group UNION ALL SELECT site_id FROM pgquorum_internal.replication_site) s
     LEFT JOIN pgquorum_internal.site_region r USING (site_id);
COMMENT ON VIEW system.replication_regions IS 'where the sites of the group are, for reads at level regional';

REVOKE ALL ON system.replication_regions FROM PUBLIC;
GRANT SELECT ON system.replication_regions TO pgquorum_monitor;
REVOKE ALL ON FUNCTION system.set_site_region(text, integer, text), pgquorum_internal.named_sites(text), system.begin_read(text, text, interval),
  system.begin_strong(text, interval), pgquorum_internal.tell_watermarks(integer, interval), pgquorum_internal.await_visible_commits(timestamptz),
  pgquorum_internal.hear_from(integer[], integer, interval), pgquorum_internal.take_scope(text, interval) FROM PUBLIC;
GRANT EXECUTE ON FUNCTION system.begin_read(text, text, interval), system.begin_strong(text, interval) TO pgquorum_monitor;

-- 60_replication_eager.sql
-- Multi-master: eager transactions. Before one commits, all sites are asked whether they have a version of a row that it has
-- written and had not seen.
--
-- Rows are locked among eager transactions at the site with the lowest number, in a branch: it is prepared before the commit and
-- ends after it. So of two that write one row the second asks when the first can be seen, and is told.

CREATE FUNCTION pgquorum_internal.key_bytes(relation regclass, key text[]) RETURNS bytea
LANGUAGE c STABLE STRICT PARALLEL SAFE AS '$libdir/pgquorum_replication', 'pgquorum_key_bytes';
COMMENT ON FUNCTION pgquorum_internal.key_bytes(regclass, text[]) IS 'the key of a row as pgquorum_internal.tombstone has it';

CREATE FUNCTION pgquorum_internal.lock_rows(rows jsonb) RETURNS text
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog AS $$
DECLARE
  before text := current_setting('lock_timeout');
  lock bigint;
BEGIN
  PERFORM set_config('lock_timeout', '10s', true);
  -- In one order, so that no two wait for each other.
  FOR lock IN SELECT DISTINCT hashtextextended('pgquorum row ' || (r ->> 'table') || (r ->> 'key'), 0) FROM jsonb_array_elements(rows) r ORDER BY 1 LOOP
    PERFORM pg_advisory_xact_lock(lock);
  END LOOP;
  PERFORM set_config('lock_timeout', before, true);
  RETURN 'locked';
END
$$;

-- A row of which this site has another version than the writer has overwritten, and a newer one; NULL: there is none.
CREATE FUNCTION pgquorum_internal.newer_row(rows jsonb) RETURNS text
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog AS $$
DECLARE
  r record;
  t pgquorum_internal.verified_table;
  writer record;
  writers xid[];
  stable_line bigint := (SELECT coalesce(extract(epoch FROM deletions_forgotten_before - '2000-01-01 00:00:00+00') * 1000000, 0)
                         FROM pgquorum_internal.replication_group);
BEGIN
  FOR r IN SELECT e ->> 'table' AS name, e -> 'key' AS key, (e ->> 'time')::bigint AS time, (e ->> 'site')::integer AS site
           FROM jsonb_array_elements(rows) e LOOP
    t := pgquorum_internal.verified_table(r.name::regclass);
    EXECUTE format('SELECT array_agg(xmin) FROM %s WHERE (%s) = %s', t.name, t.key, pgquorum_internal.key_literal(r.key)) INTO writers;
    writers := writers || ARRAY(SELECT xmin FROM pgquorum_internal.tombstone d WHERE d.relation = r.name::regclass
                                AND d.key = pgquorum_internal.key_bytes(r.name::regclass, ARRAY(SELECT jsonb_array_elements_text(r.key))));
    FOR writer IN SELECT s.* FROM unnest(writers) w, LATERAL pgquorum_internal.stamp_of(w) s
                  WHERE s.time > 0 AND (r.time > 0 OR s.time >= stable_line) LOOP  -- the writer has it, and has forgotten its time
      IF (writer.time, writer.site) > (r.time, r.site) THEN
        RETURN format('%s %s', r.name, r.key);
      END IF;
    END LOOP;
  END LOOP;
  RETURN NULL;
END
$$;

-- Called when the transaction commits. Returns how many other sites there are.
CREATE FUNCTION pgquorum_internal.agree_on_rows(written jsonb) RETURNS integer
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog AS $$
DECLARE
  g pgquorum_internal.replication_group;
  rows jsonb;
  newer text;
BEGIN
  SELECT * INTO g FROM pgquorum_internal.replication_group;
  IF NOT EXISTS (SELECT FROM pgquorum_internal.replication_site) THEN
    RETURN 0;
  END IF;
  -- Site 0 is this one.
  SELECT jsonb_agg(CASE WHEN r -> 'site' = '0' THEN r || jsonb_build_object('site', g.site_id) ELSE r END) INTO rows
  FROM jsonb_array_elements(written) r;
  PERFORM pgquorum_internal.open_branches_once(g);
  PERFORM pgquorum_internal.call_at_first_site(g, format('pgquorum_internal.lock_rows(%L)', rows));
  SELECT n INTO newer
  FROM unnest(pgquorum_internal.run_in_branches(format('SELECT pgquorum_internal.newer_row(%L) FROM pgquorum_internal.check_first_site(%s)',
                                                       rows, pgquorum_internal.first_site()), only_reads => true)) n
  WHERE n IS NOT NULL LIMIT 1;
  IF newer IS NOT NULL THEN
    RAISE EXCEPTION 'could not commit because another site has written the same row' USING ERRCODE = '40001',
      DETAIL = format('There is a newer version of %s, which this transaction has not seen.', newer), HINT = 'Try the transaction again.';
  END IF;
  RETURN (SELECT count(*) FROM pgquorum_internal.replication_site);
END
$$;

REVOKE ALL ON FUNCTION pgquorum_internal.key_bytes(regclass, text[]), pgquorum_internal.lock_rows(jsonb),
  pgquorum_internal.newer_row(jsonb), pgquorum_internal.agree_on_rows(jsonb) FROM PUBLIC;

-- 61_replication_alerts.sql
-- Multi-master: what needs somebody's attention, and what was done, in one place each.

CREATE VIEW system.replication_alerts AS
SELECT a.severity, a.alert, a.site_id, a.table_name, a.message
FROM (
  SELECT 'critical' AS severity, 'missed changes' AS alert, site_id, NULL::text AS table_name,
         'that site no longer keeps changes that this one lacks: system.resume_replication_site() takes its rows anew' AS message
  FROM system.replication_peers WHERE state = 'slot lost'
  UNION ALL
  SELECT 'critical', 'diverged', site_id, NULL,
         'that site has failed over to a server that lacks changes which are here: remove it, and let it join again'
  FROM system.replication_peers WHERE state = 'diverged'
  UNION ALL
  SELECT 'critical', 'parked', site_id, NULL, 'that site was away for too long: nothing is kept for it any more; there, system.resume_replication_site() takes the rows of this site anew'
  FROM system.replication_peers WHERE parked
  UNION ALL
  SELECT 'critical', 'clock', site_id, NULL, 'the times at which that site writes are too far ahead of this site''s clock, and its changes are not taken: set the clocks right'
  FROM system.replication_peers WHERE state = 'clock ahead'
  UNION ALL
  SELECT 'warning', 'clock', p.site_id, NULL,
         pg_catalog.format('that site''s clock is %s ms %s this one''s: set the clocks right', abs(p.clock_ahead_ms), CASE WHEN p.clock_ahead_ms > 0 THEN 'ahead of' ELSE 'behind' END)
  FROM system.replication_peers p
  WHERE p.state <> 'clock ahead'
    AND abs(p.clock_ahead_ms) > (SELECT s.setting::integer FROM pg_catalog.pg_settings s WHERE s.name = 'pgquorum.replication_clock_limit')
  UNION ALL
  SELECT 'critical', 'rows put aside', d.remote_site_id, d.table_name,
         pg_catalog.format('%s rows of that site could not be applied: system.replication_dead_letters', count(*))
  FROM pgquorum_internal.dead_letter d GROUP BY d.remote_site_id, d.table_name
  UNION ALL
  SELECT 'critical', 'not captured', NULL, t.table_name, 'writes of the table stay at this site: its trigger is disabled or gone'
  FROM system.replicated_tables t WHERE NOT t.captured AND NOT EXISTS (SELECT FROM system.replication_peers WHERE state = 'copying')
  UNION ALL
  SELECT 'critical', 'rows differ', NULL, (d.difference).table_name,
         pg_catalog.format('%s rows are not the same at all sites: system.replication_differences', count(DISTINCT (d.difference).key))
  FROM pgquorum_internal.replication_difference d
  WHERE d.verification = (SELECT max(id) FROM pgquorum_internal.replication_verification) AND (d.difference).settled
  GROUP BY (d.difference).table_name
  UNION ALL
  SELECT 'warning', 'rows displaced', NULL, r.table_name, pg_catalog.format('%s rows are kept out by others: system.displaced_rows', count(*))
  FROM system.displaced_rows r GROUP BY r.table_name
  UNION ALL
  SELECT 'warning', 'nothing comes', p.site_id, NULL, pg_catalog.concat_ws(': ', 'changes of that site are not applied here, ' || p.state, p.last_error)
  FROM system.replication_peers p WHERE p.state NOT IN ('streaming', 'copying', 'slot lost', 'clock ahead', 'diverged')
  UNION ALL
  SELECT 'warning', 'nothing goes', p.site_id, NULL, 'that site is not connected, and its changes are kept here'
  FROM system.replication_peers p WHERE NOT p.sending AND NOT p.parked AND NOT pg_catalog.pg_is_in_recovery()
  UNION ALL
  SELECT 'warning', 'lag', p.site_id, NULL, pg_catalog.format('that site applies changes %s ms after they are committed here', p.send_lag_ms)
  FROM system.replication_peers p
  WHERE p.sending AND p.send_lag_ms > (SELECT s.setting::integer FROM pg_catalog.pg_settings s WHERE s.name = 'pgquorum.replication_lag_limit')
  UNION ALL
  SELECT 'warning', 'in doubt', pg_catalog.substring(x.gid, 'branch (\d+) ')::integer, NULL,
         'a transaction of that site holds locks here until it says how it has ended'
  FROM pg_catalog.pg_prepared_xacts x
  WHERE x.database = pg_catalog.current_database() AND x.gid ~ '^pgquorum branch ' AND x.prepared < pg_catalog.clock_timestamp() - interval '10 seconds'
) a
ORDER BY a.severity, a.alert, a.site_id, a.table_name;
COMMENT ON VIEW system.replication_alerts IS 'what is wrong with this site''s part of its multi-master group, as far as it knows; no row: nothing';
COMMENT ON COLUMN system.replication_alerts.severity IS 'critical: rows differ or will; warning: it may pass by itself';
COMMENT ON COLUMN system.replication_alerts.alert IS
  'missed changes, diverged, parked, clock (pgquorum.replication_clock_limit), rows put aside, not captured, rows differ, rows displaced, nothing comes, nothing goes, lag (pgquorum.replication_lag_limit) or in doubt';
COMMENT ON COLUMN system.replication_alerts.site_id IS 'the other site that it is about';

CREATE FUNCTION pgquorum_internal.quorum_writes(applied boolean) RETURNS bigint
LANGUAGE c VOLATILE STRICT PARALLEL SAFE AS '$libdir/pgquorum_replication', 'pgquorum_quorum_writes';
COMMENT ON FUNCTION pgquorum_internal.quorum_writes(boolean) IS 'commits that have waited for other sites, and had them or not';

-- What has left the bounded log of conflicts, so that their totals never fall.
CREATE TABLE pgquorum_internal.forgotten_conflicts (strategy text PRIMARY KEY, conflicts bigint NOT NULL);

CREATE FUNCTION pgquorum_internal.forget_conflicts() RETURNS void
LANGUAGE sql VOLATILE SET search_path = pg_catalog AS $$
  WITH old AS (
    DELETE FROM pgquorum_internal.replication_conflict
    WHERE id BETWEEN (SELECT min(id) FROM pgquorum_internal.replication_conflict)
                 AND (SELECT least(min(id) + 100000, max(id) - current_setting('pgquorum.replication_conflicts_kept')::integer)
                      FROM pgquorum_internal.replication_conflict)
    RETURNING strategy)
  INSERT INTO pgquorum_internal.forgotten_conflicts AS f SELECT strategy, count(*) FROM old GROUP BY strategy
  ON CONFLICT (strategy) DO UPDATE SET conflicts = f.conflicts + EXCLUDED.conflicts
$$;
COMMENT ON FUNCTION pgquorum_internal.forget_conflicts() IS 'removes the oldest beyond pgquorum.replication_conflicts_kept, a part at each call';
REVOKE ALL ON FUNCTION pgquorum_internal.forget_conflicts() FROM PUBLIC;

CREATE VIEW system.replication_totals AS
SELECT a.transactions, a.row_changes, c.conflicts + f.conflicts AS conflicts, c.settled + f.settled AS conflicts_settled,
       pgquorum_internal.quorum_writes(true) AS quorum_writes, pgquorum_internal.quorum_writes(false) AS quorum_writes_missed,
       f.conflicts AS conflicts_forgotten
FROM (SELECT CASE WHEN NOT pg_catalog.pg_is_in_recovery() THEN coalesce(sum(transactions), 0)::bigint END AS transactions,
             CASE WHEN NOT pg_catalog.pg_is_in_recovery() THEN coalesce(sum(row_changes), 0)::bigint END AS row_changes
      FROM pgquorum_internal.reported_activity()) a,
     (SELECT count(*) AS conflicts, count(*) FILTER (WHERE strategy NOT IN ('error', 'skip')) AS settled
      FROM pgquorum_internal.replication_conflict) c,
     (SELECT coalesce(sum(conflicts), 0)::bigint AS conflicts,
             coalesce(sum(conflicts) FILTER (WHERE strategy NOT IN ('error', 'skip')), 0)::bigint AS settled
      FROM pgquorum_internal.forgotten_conflicts) f
WHERE EXISTS (SELECT FROM pgquorum_internal.replication_group);
COMMENT ON VIEW system.replication_totals IS 'what this site has done as a member of its multi-master group';
COMMENT ON COLUMN system.replication_totals.transactions IS 'of other sites, applied here since the workers started; NULL on a standby';
COMMENT ON COLUMN system.replication_totals.row_changes IS 'in these transactions';
COMMENT ON COLUMN system.replication_totals.conflicts IS 'that have met here';
COMMENT ON COLUMN system.replication_totals.conflicts_forgotten IS
  'of these, no longer in system.replication_conflicts (pgquorum.replication_conflicts_kept)';
COMMENT ON COLUMN system.replication_totals.conflicts_settled IS 'those after which all sites have the same row';
COMMENT ON COLUMN system.replication_totals.quorum_writes IS
  'commits here that enough other sites had applied in time, since the server''s start';
COMMENT ON COLUMN system.replication_totals.quorum_writes_missed IS 'commits here that waited in vain (RX215)';

REVOKE ALL ON system.replication_alerts, system.replication_totals FROM PUBLIC;
REVOKE ALL ON FUNCTION pgquorum_internal.quorum_writes(boolean) FROM PUBLIC;
GRANT EXECUTE ON FUNCTION pgquorum_internal.quorum_writes(boolean) TO pgquorum_monitor;
GRANT SELECT ON system.replication_alerts, system.replication_totals TO pgquorum_monitor;

-- 62_replication_folding.sql
-- Multi-master: replicated values have a part for each site that ever wrote them. Of sites that have left for good these parts are
-- folded into one, by the rules of bgworkers/replication/core/crdt/types.h: all sites fold the same ones in the same order, and
-- none begins before all know that it may.

-- Stays when this database leaves its group: values keep their generation.
CREATE TABLE pgquorum_internal.folded_site (
  generation integer PRIMARY KEY CHECK (generation > 0),
  site_id integer NOT NULL,
  incarnation integer NOT NULL,
  in_use boolean NOT NULL DEFAULT false,
  agreed_at timestamptz NOT NULL DEFAULT now(),
  UNIQUE (site_id, incarnation)
);
COMMENT ON COLUMN pgquorum_internal.folded_site.in_use IS 'all sites know it: values are folded when they are next written';

-- A dump has values of the generation that it says.
SELECT pg_catalog.pg_extension_config_dump('pgquorum_internal.folded_site', '');

CREATE TRIGGER has_changed AFTER INSERT OR UPDATE OR DELETE ON pgquorum_internal.folded_site
FOR EACH ROW EXECUTE FUNCTION pgquorum_internal.catalogue_has_changed();
ALTER TABLE pgquorum_internal.folded_site ENABLE ALWAYS TRIGGER has_changed;

CREATE FUNCTION pgquorum_internal.folding_list() RETURNS jsonb
LANGUAGE sql STABLE SET search_path = pg_catalog
AS $$ SELECT coalesce(jsonb_agg(jsonb_build_array(site_id, incarnation) ORDER BY generation), '[]') FROM pgquorum_internal.folded_site $$;

-- A site has departed for this one when nothing of it can come any more. NULL: this site is joining, and may be given older values.
CREATE FUNCTION pgquorum_internal.folding_state() RETURNS jsonb
LANGUAGE sql STABLE SET search_path = pg_catalog AS $$
  SELECT jsonb_build_object('list', pgquorum_internal.folding_list(), 'gone',
    (SELECT coalesce(jsonb_agg(d.site_id), '[]') FROM pgquorum_internal.departed_site d
     WHERE d.awaited_site_ids = '{}' AND d.until_lsn IS NULL
       AND NOT EXISTS (SELECT FROM pgquorum_internal.dead_letter l WHERE l.remote_site_id = d.site_id)))
  FROM pgquorum_internal.replication_group
  WHERE NOT EXISTS (SELECT FROM pgquorum_internal.replication_site WHERE copy_pending)
$$;

-- `used`: so many of them are known to all.
CREATE FUNCTION pgquorum_internal.take_folding(list jsonb, used integer) RETURNS text
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog AS $$
BEGIN
  IF EXISTS (SELECT FROM jsonb_array_elements(list) WITH ORDINALITY l(origin, n) JOIN pgquorum_internal.folded_site f ON f.generation = n
             WHERE jsonb_build_array(f.site_id, f.incarnation) <> origin) THEN
    RAISE EXCEPTION 'replicated values of this database have folded other sites' USING ERRCODE = '55000',
      DETAIL = 'It was in another group before, in which they had left.', HINT = 'Use a new database.';
  END IF;
  INSERT INTO pgquorum_internal.folded_site (generation, site_id, incarnation)
  SELECT n, (origin ->> 0)::integer, (origin ->> 1)::integer FROM jsonb_array_elements(list) WITH ORDINALITY l(origin, n)
  WHERE NOT EXISTS (SELECT FROM pgquorum_internal.folded_site f WHERE f.generation = n);
  UPDATE pgquorum_internal.folded_site SET in_use = true, agreed_at = now() WHERE generation <= used AND NOT in_use;
  RETURN 'taken';
END
$$;

-- At another site.
CREATE FUNCTION pgquorum_internal.agree_to_folding(group_name text, asker integer, list jsonb, used integer) RETURNS text
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog AS $$
BEGIN
  PERFORM pgquorum_internal.asked_by(group_name, asker);
  IF asker <> (SELECT min(s) FROM unnest(pgquorum_internal.all_sites()) s) THEN
    RAISE EXCEPTION 'site % does not decide which sites are folded', asker USING ERRCODE = '55000', DETAIL = 'The one with the lowest number does.';
  END IF;
  RETURN pgquorum_internal.take_folding(list, used);
END
$$;

-- A step a round: sites that have left are named to all, and in the next round, when all have said that they know, put to use.
-- How many are in use; NULL: this site does not decide, or somebody is joining.
CREATE FUNCTION pgquorum_internal.fold_departed_sites() RETURNS integer
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog AS $$
DECLARE
  g pgquorum_internal.replication_group;
  states jsonb[];
  list jsonb;
  used integer;
BEGIN
  SELECT * INTO g FROM pgquorum_internal.replication_group;
  IF g.site_id IS DISTINCT FROM (SELECT min(s) FROM unnest(pgquorum_internal.all_sites()) s) THEN
    RETURN NULL;
  END IF;
  states := pgquorum_internal.ask_all_sites('SELECT pgquorum_internal.folding_state()')::jsonb[];
  IF array_position(states, NULL) IS NOT NULL THEN
    RETURN NULL;
  END IF;
  -- Whoever decided before may have told some only.
  list := (SELECT s -> 'list' FROM unnest(states) s ORDER BY jsonb_array_length(s -> 'list') DESC LIMIT 1);
  used := (SELECT min(jsonb_array_length(s -> 'list')) FROM unnest(states) s);
  list := list || (SELECT coalesce(jsonb_agg(jsonb_build_array(d.site_id, 1) ORDER BY d.site_id), '[]')
                   FROM pgquorum_internal.departed_site d
                   WHERE NOT list @> jsonb_build_array(jsonb_build_array(d.site_id, 1))
                     AND NOT EXISTS (SELECT FROM unnest(states) s WHERE NOT s -> 'gone' @> to_jsonb(d.site_id)));
  PERFORM pgquorum_internal.ask_all_sites(format('SELECT pgquorum_internal.agree_to_folding(%L, %s, %L, %s)', g.name, g.site_id, list, used));
  RETURN used;
END
$$;

-- At a site that joins: what it has folded in a former group must be the beginning of what this one has.
CREATE FUNCTION pgquorum_internal.check_former_folding(list jsonb) RETURNS void
LANGUAGE plpgsql STABLE SET search_path = pg_catalog AS $$
BEGIN
  IF (SELECT count(*) FROM pgquorum_internal.folded_site) > jsonb_array_length(list) THEN
    RAISE EXCEPTION 'replicated values of this database have folded other sites' USING ERRCODE = '55000',
      DETAIL = 'It was in another group before, in which they had left.', HINT = 'Use a new database.';
  END IF;
END
$$;

-- Of a former group of this database: its numbers name what values have folded.
CREATE FUNCTION pgquorum_internal.first_site_id() RETURNS integer
LANGUAGE sql STABLE SET search_path = pg_catalog
AS $$ SELECT coalesce(max(site_id), 0) + 1 FROM pgquorum_internal.folded_site $$;

CREATE VIEW system.replication_departed_sites AS
SELECT d.site_id, d.departed_at,
       CASE WHEN f.in_use THEN 'folded' WHEN f.generation IS NOT NULL THEN 'agreed' WHEN d.awaited_site_ids <> '{}' THEN 'awaited' ELSE 'kept' END AS state,
       CASE WHEN f.in_use THEN f.agreed_at END AS folded_since
FROM pgquorum_internal.departed_site d
     LEFT JOIN pgquorum_internal.folded_site f ON f.site_id = d.site_id AND f.incarnation = 1;
COMMENT ON VIEW system.replication_departed_sites IS 'sites that have left the group for good, and what becomes of their part of replicated values';
COMMENT ON COLUMN system.replication_departed_sites.state IS
  'awaited: some sites lack changes of it; kept: values have a part of it; agreed: not all sites are known to know that it is folded; folded: it goes from each value that is written';
REVOKE ALL ON system.replication_departed_sites FROM PUBLIC;
GRANT SELECT ON system.replication_departed_sites TO pgquorum_monitor;

REVOKE ALL ON FUNCTION pgquorum_internal.folding_list(), pgquorum_internal.folding_state(),
  pgquorum_internal.take_folding(jsonb, integer), pgquorum_internal.agree_to_folding(text, integer, jsonb, integer),
  pgquorum_internal.fold_departed_sites(), pgquorum_internal.first_site_id(), pgquorum_internal.check_former_folding(jsonb) FROM PUBLIC;

-- 63_replication_failover.sql
-- Multi-master: a site that is a primary with standbys, after its failover. The new primary has the rows, their times and how far
-- the others had been applied, as all of that is in the log; what it has not is the places of those who take its changes.
--
-- Each primary writes into the log that it is one, before it sends anything. So every server of a site knows the primaries that it
-- has followed, and no others. Another site remembers what it was told: where the two lists part, the servers have parted.

CREATE TABLE pgquorum_internal.site_primary (
  number integer GENERATED ALWAYS AS IDENTITY PRIMARY KEY,
  id uuid NOT NULL DEFAULT gen_random_uuid(), -- two standbys may begin the same timeline
  timeline integer NOT NULL,
  since_lsn pg_lsn NOT NULL
);
COMMENT ON TABLE pgquorum_internal.site_primary IS 'the primaries that this site has had, as far as this server has followed them';
COMMENT ON COLUMN pgquorum_internal.site_primary.since_lsn IS 'where it went on with what the one before had written';

-- NULL: that timeline does not lead here.
CREATE FUNCTION pgquorum_internal.timeline_end(id integer) RETURNS pg_lsn
LANGUAGE sql VOLATILE SET search_path = pg_catalog AS $$
  SELECT split_part(line, E'\t', 2)::pg_lsn
  FROM string_to_table(pg_read_file(format('pg_wal/%s.history', left(pg_walfile_name(pg_current_wal_lsn()), 8)), 0, 1000000, true), E'\n') line
  WHERE split_part(line, E'\t', 1) = id::text
$$;

-- What an earlier time as a primary has left is dropped: a standby does not keep what decoding needs from there on.
CREATE FUNCTION pgquorum_internal.note_primary() RETURNS void
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog AS $$
DECLARE
  own integer := ('x' || left(pg_walfile_name(pg_current_wal_lsn()), 8))::bit(32)::integer;
  newest pgquorum_internal.site_primary;
BEGIN
  IF own = (SELECT timeline FROM pgquorum_internal.site_primary ORDER BY number DESC LIMIT 1) THEN
    RETURN;
  END IF;
  PERFORM pgquorum_internal.require_own_identity();
  LOCK TABLE pgquorum_internal.site_primary IN SHARE ROW EXCLUSIVE MODE;
  SELECT * INTO newest FROM pgquorum_internal.site_primary ORDER BY number DESC LIMIT 1;
  IF newest.timeline IS DISTINCT FROM own THEN
    IF newest.timeline IS NOT NULL THEN
      PERFORM pg_drop_replication_slot(slot_name) FROM pg_replication_slots
      WHERE plugin = 'pgquorum_replication' AND database = current_database();
    END IF;
    PERFORM set_config('synchronous_commit', 'local', true); -- nothing is sent that standbys have not got
    INSERT INTO pgquorum_internal.site_primary (timeline, since_lsn)
    VALUES (own, coalesce(pgquorum_internal.timeline_end(newest.timeline), '0/0'));
  END IF;
END
$$;
COMMENT ON FUNCTION pgquorum_internal.note_primary() IS 'writes down that this server is the site''s primary, once after each failover';

CREATE FUNCTION pgquorum_internal.known_primaries() RETURNS jsonb
LANGUAGE sql STABLE SET search_path = pg_catalog
AS $$ SELECT jsonb_agg(jsonb_build_object('id', id, 'since', since_lsn) ORDER BY number) FROM pgquorum_internal.site_primary $$;

-- For another site.
CREATE FUNCTION pgquorum_internal.site_primaries() RETURNS jsonb
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog AS $$
BEGIN
  PERFORM pgquorum_internal.note_primary();
  RETURN jsonb_build_object('end', pg_current_wal_insert_lsn(), 'primaries', pgquorum_internal.known_primaries());
END
$$;

-- NULL: the primary of another site is the one that it was. 'anew': it has all that this site has of it, and its rows are to be
-- taken anew. Anything else says what it lacks.
CREATE FUNCTION pgquorum_internal.follow_primary(id integer, told jsonb) RETURNS text
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog AS $$
DECLARE
  other pgquorum_internal.replication_site;
  now jsonb := told -> 'primaries';
  common integer := 0;
  had pg_lsn;
  parted pg_lsn;
BEGIN
  SELECT * INTO other FROM pgquorum_internal.replication_site s WHERE s.site_id = follow_primary.id FOR UPDATE;
  IF other.primaries IS NULL THEN
    UPDATE pgquorum_internal.replication_site s SET primaries = now WHERE s.site_id = other.site_id;
    RETURN NULL;
  END IF;
  WHILE other.primaries -> common ->> 'id' = now -> common ->> 'id' LOOP
    common := common + 1;
  END LOOP;
  had := greatest(pgquorum_internal.received_of(other.site_id, true), other.copied_lsn);
  parted := least((other.primaries -> common ->> 'since')::pg_lsn, (now -> common ->> 'since')::pg_lsn);
  IF common = 0 OR had > parted THEN
    RETURN format('It is here up to %s. That server has what was written up to %s.', had, coalesce(parted, '0/0'));
  ELSIF had > (told ->> 'end')::pg_lsn THEN
    RETURN 'The end of that server''s log is gone: it was restored, or its disk has lost it.';
  ELSIF other.primaries = now THEN
    RETURN NULL;
  END IF;
  UPDATE pgquorum_internal.replication_site s SET primaries = now, has_slot = false, copy_pending = true WHERE s.site_id = other.site_id;
  RETURN 'anew';
END
$$;

CREATE FUNCTION pgquorum_internal.peer_relies_on(site_id integer) RETURNS pg_lsn
LANGUAGE c VOLATILE STRICT PARALLEL UNSAFE AS '$libdir/pgquorum_replication', 'pgquorum_peer_relies_on';
COMMENT ON FUNCTION pgquorum_internal.peer_relies_on(integer) IS
  'how much of its own log another site needs to have what it has acknowledged; NULL: not known since this server''s start';

-- What an earlier primary of this site has acknowledged does not come again. Where this one may lack it, it takes the rows.
CREATE FUNCTION pgquorum_internal.inherit_acknowledgements(id integer, relied_on pg_lsn) RETURNS void
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog AS $$
DECLARE
  last integer := (SELECT own_primary FROM pgquorum_internal.replication_site WHERE site_id = id);
  own integer;
  parted pg_lsn;
BEGIN
  SELECT max(number), min(since_lsn) INTO own, parted FROM pgquorum_internal.site_primary
  WHERE number > coalesce(last, (SELECT min(number) FROM pgquorum_internal.site_primary));
  IF own IS NOT NULL THEN
    UPDATE pgquorum_internal.replication_site SET own_primary = own, copy_pending = copy_pending OR relied_on <= parted IS NOT TRUE
    WHERE site_id = id;
  END IF;
END
$$;

-- Behind all that the transaction sees, once a failover cannot take it away any more.
CREATE FUNCTION pgquorum_internal.snapshot_end() RETURNS pg_lsn
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog AS $$
DECLARE
  position pg_lsn := pgquorum_internal.wal_barrier();
BEGIN
  WHILE current_setting('synchronous_standby_names') <> ''
        AND NOT coalesce((SELECT decoded_lsn >= position FROM pgquorum_internal.spool_state()), false) LOOP
    PERFORM pg_sleep(0.05);
  END LOOP;
  RETURN position;
END
$$;

-- At another site: so that a place can be made anew.
CREATE FUNCTION pgquorum_internal.forget_parked(group_name text, asker integer) RETURNS text
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog AS $$
BEGIN
  PERFORM pgquorum_internal.asked_by(group_name, asker);
  PERFORM pg_drop_replication_slot(slot_name) FROM pg_replication_slots
  WHERE slot_name = pgquorum_internal.slot_name(asker) AND wal_status = 'lost';
  RETURN 'forgotten';
END
$$;

CREATE FUNCTION system.resume_replication_site(group_name text, site_id integer) RETURNS void
LANGUAGE plpgsql VOLATILE PARALLEL UNSAFE SET search_path = pg_catalog AS $$
#variable_conflict use_column
DECLARE
  other pgquorum_internal.replication_site;
  g pgquorum_internal.replication_group;
  told jsonb;
  lacks text;
BEGIN
  PERFORM pgquorum_internal.require_superuser();
  g := pgquorum_internal.own_group(group_name);
  SELECT * INTO other FROM pgquorum_internal.replication_site s WHERE s.site_id = resume_replication_site.site_id FOR UPDATE;
  IF NOT FOUND THEN
    RAISE EXCEPTION 'there is no other site %', coalesce(resume_replication_site.site_id::text, 'NULL') USING ERRCODE = '42704',
      HINT = 'system.replication_peers shows them.';
  END IF;
  told := pgquorum_internal.ask_site(other.conninfo, 'SELECT pgquorum_internal.site_primaries()::text')::jsonb;
  IF NOT other.has_slot
     OR (other.primaries = told -> 'primaries'
         AND pgquorum_internal.ask_site(other.conninfo, format('SELECT pgquorum_internal.peer_position(%s, false)::text', g.site_id)) IS NOT NULL) THEN
    RAISE EXCEPTION 'nothing is missing from site %', other.site_id USING ERRCODE = '55000', HINT = 'system.replication_peers shows what it does.';
  END IF;
  lacks := pgquorum_internal.follow_primary(other.site_id, told);
  IF lacks <> 'anew' THEN
    RAISE EXCEPTION 'this site has changes of site % that its primary has not', other.site_id USING ERRCODE = '55000', DETAIL = lacks,
      HINT = 'Remove that site, and let it join again. Synchronous standbys inside of a site avoid this.';
  ELSIF lacks IS NULL THEN
    PERFORM pgquorum_internal.ask_site(other.conninfo, format('SELECT pgquorum_internal.forget_parked(%L, %s)', group_name, g.site_id));
    UPDATE pgquorum_internal.replication_site s SET has_slot = false, copy_pending = true WHERE s.site_id = other.site_id;
  END IF;
  PERFORM pg_terminate_backend(a.pid) FROM pgquorum_internal.replication_activity a WHERE a.site_id = other.site_id;
END
$$;
COMMENT ON FUNCTION system.resume_replication_site(text, integer) IS
  'for a site that keeps nothing for this one any more: takes its rows as they are now, with their times, and then its changes again';

REVOKE ALL ON FUNCTION system.resume_replication_site(text, integer), pgquorum_internal.timeline_end(integer), pgquorum_internal.note_primary(),
  pgquorum_internal.known_primaries(), pgquorum_internal.site_primaries(), pgquorum_internal.follow_primary(integer, jsonb), pgquorum_internal.snapshot_end(),
  pgquorum_internal.peer_relies_on(integer), pgquorum_internal.inherit_acknowledgements(integer, pg_lsn),
  pgquorum_internal.forget_parked(text, integer) FROM PUBLIC;

-- 64_replication_promotion.sql
-- Multi-master: a site that joins by a physical copy. It begins as a standby of a member, its *parent*, and is promoted when it has
-- everything that the others do not keep for it (docs/design/0029). The parent leads, by short statements: one that waited at the
-- standby would hold up the replay that it waits for.

CREATE FUNCTION pgquorum_internal.require_own_identity() RETURNS void
LANGUAGE c VOLATILE PARALLEL UNSAFE AS '$libdir/pgquorum_replication', 'pgquorum_require_own_identity';
COMMENT ON FUNCTION pgquorum_internal.require_own_identity() IS 'raises while this server is promoted to be a new site and still has the number of its parent';

-- ---- at the standby ------------------------------------------------------------------------------------------

-- The sites of other databases would be there twice.
CREATE FUNCTION pgquorum_internal.require_only_site() RETURNS void
LANGUAGE plpgsql STABLE SET search_path = pg_catalog AS $$
BEGIN
  IF btrim(current_setting('pgquorum.replication_databases')) <> current_database() THEN
    RAISE EXCEPTION 'a site can be copied physically only if it is the one site of its server' USING ERRCODE = '0A000',
      DETAIL = format('pgquorum.replication_databases is "%s".', current_setting('pgquorum.replication_databases')),
      HINT = 'system.join_replication_group() copies the rows of one database.';
  END IF;
END
$$;

-- Whatever would go wrong once it is promoted. Returns its database_identity().
CREATE FUNCTION pgquorum_internal.check_standby(system_id bigint, parent integer) RETURNS text
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog AS $$
BEGIN
  IF NOT pg_is_in_recovery() OR system_id <> (SELECT system_identifier FROM pg_control_system())
     OR parent IS DISTINCT FROM (SELECT site_id FROM pgquorum_internal.replication_group) THEN
    RAISE EXCEPTION 'the server is no standby of site %', parent USING ERRCODE = '55000',
      HINT = 'Make one with pg_basebackup --write-recovery-conf, and start it.';
  END IF;
  PERFORM pgquorum_internal.check_replication_settings(), pgquorum_internal.require_only_site();
  IF EXISTS (SELECT FROM pgquorum_internal.gate()) THEN
    RAISE EXCEPTION 'the standby is a node of a cluster' USING ERRCODE = '55000',
      DETAIL = 'Only its cluster promotes it.', HINT = 'Make a standby with pg_basebackup.';
  ELSIF current_setting('synchronous_standby_names') <> '' AND NOT EXISTS (SELECT FROM pg_stat_replication) THEN
    RAISE EXCEPTION 'the standby would wait for synchronous standbys of its own, and has none' USING ERRCODE = '55000',
      HINT = 'Set synchronous_standby_names to nothing there.';
  ELSIF current_setting('max_logical_replication_workers') <> '0' AND EXISTS (SELECT FROM pg_subscription WHERE subenabled) THEN
    RAISE EXCEPTION 'the standby would take the changes of its primary''s subscriptions' USING ERRCODE = '55000',
      HINT = 'Start it with max_logical_replication_workers = 0, and disable the subscriptions there once it is a site.';
  ELSIF current_setting('max_replication_slots')::integer - (SELECT count(*) FROM pg_replication_slots)
        <= cardinality(pgquorum_internal.all_sites()) THEN
    RAISE EXCEPTION 'the standby has too few free replication slots' USING ERRCODE = '53400',
      DETAIL = 'A site needs one, and one for each other site.', HINT = 'Raise max_replication_slots there.';
  END IF;
  RETURN pgquorum_internal.database_identity();
END
$$;

-- The slot is the mark (bgworkers/replication/server/promoted_standby.h). From here on the server needs nobody to go on.
CREATE FUNCTION pgquorum_internal.leave_parent(id integer) RETURNS text
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog AS $$
BEGIN
  IF NOT pg_is_in_recovery() OR NOT EXISTS (SELECT FROM pgquorum_internal.replication_site WHERE site_id = id AND parent_conninfo IS NOT NULL) THEN
    RAISE EXCEPTION 'the server has stopped following the site that it was copied from' USING ERRCODE = '55000';
  END IF;
  PERFORM pg_create_physical_replication_slot(format('pgquorum_becomes_%s_%s', oid, id)) FROM pg_database WHERE datname = current_database();
  PERFORM pg_promote(wait => false);
  RETURN 'promoted';
END
$$;

-- ---- at the new site, by its manager -------------------------------------------------------------------------

-- Guards carry the number of their site, and sequences count from its place.
CREATE FUNCTION pgquorum_internal.renumber_tables() RETURNS void
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog AS $$
DECLARE
  t record;
BEGIN
  PERFORM pgquorum_internal.restore_sequences(NULL);
  FOR t IN SELECT r.relation::regclass, pgquorum_internal.rules_of(r) AS rules FROM pgquorum_internal.replicated_table r ORDER BY 1 LOOP
    PERFORM pgquorum_internal.put_row_guard(t.relation, pgquorum_internal.guard_arguments(t.relation, t.rules)),
            pgquorum_internal.spread_sequences(t.relation, '{}');
  END LOOP;
END
$$;

-- The parent becomes a peer like the others, applied up to where the two logs part. Of the others the origins say it already.
CREATE FUNCTION pgquorum_internal.become_site(id integer) RETURNS void
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog AS $$
DECLARE
  parent integer := (SELECT site_id FROM pgquorum_internal.replication_group);
  origin text := pgquorum_internal.slot_name(parent);
  own pgquorum_internal.site_primary;
BEGIN
  UPDATE pgquorum_internal.replication_site
  SET site_id = parent, conninfo = parent_conninfo, has_slot = true, primaries = pgquorum_internal.known_primaries() WHERE site_id = id;
  UPDATE pgquorum_internal.replication_site SET own_primary = NULL, parent_conninfo = NULL;
  UPDATE pgquorum_internal.replication_group
  SET site_id = id, created_at = now(), takes_writes = false, forebears = forebears || parent, forebear_ends = forebear_ends || pg_current_xact_id();
  PERFORM pgquorum_internal.note_primary();
  SELECT * INTO own FROM pgquorum_internal.site_primary ORDER BY number DESC LIMIT 1;
  DELETE FROM pgquorum_internal.site_primary WHERE number < own.number;
  IF pg_replication_origin_oid(origin) IS NULL THEN
    PERFORM pg_replication_origin_create(origin);
  END IF;
  PERFORM pg_replication_origin_advance(origin, own.since_lsn);
  PERFORM pgquorum_internal.take_site_id(id), pgquorum_internal.renumber_tables();
  -- What the parent has met and compared. Its dead letters stay: these rows are missing here as well.
  DELETE FROM pgquorum_internal.replication_conflict;
  DELETE FROM pgquorum_internal.forgotten_conflicts;
  DELETE FROM pgquorum_internal.replication_verification;
END
$$;

CREATE FUNCTION pgquorum_internal.open_when_heard() RETURNS void
LANGUAGE sql VOLATILE SET search_path = pg_catalog
AS $$ UPDATE pgquorum_internal.replication_group SET takes_writes = true WHERE NOT takes_writes AND pgquorum_internal.site_without_place() IS NULL $$;

-- ---- at the parent -------------------------------------------------------------------------------------------

-- Asked by the standby: so it is committed at once, and reaches the standby in the log.
CREATE FUNCTION pgquorum_internal.admit_standby(group_name text, identity text, standby text, own text) RETURNS integer
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog AS $$
DECLARE
  id integer := pgquorum_internal.admit_site(group_name, getdatabaseencoding(), identity, standby) ->> 'site_id';
BEGIN
  UPDATE pgquorum_internal.replication_site SET parent_conninfo = own WHERE site_id = id;
  PERFORM pgquorum_internal.note_primary();
  RETURN id;
END
$$;

-- The first value of a statement that the server at `through` has another one run.
CREATE FUNCTION pgquorum_internal.ask_through(through text, conninfo text, statement text) RETURNS text
LANGUAGE sql VOLATILE SET search_path = pg_catalog
AS $$ SELECT pgquorum_internal.ask_site(through, format('SELECT pgquorum_internal.ask_site(%L, %L)', conninfo, statement)) $$;

-- Whether a condition has come to hold at another server in time.
CREATE FUNCTION pgquorum_internal.comes_true(conninfo text, condition text, until timestamptz) RETURNS boolean
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog AS $$
BEGIN
  WHILE pgquorum_internal.ask_site(conninfo, 'SELECT ' || condition)::boolean IS NOT TRUE LOOP
    IF clock_timestamp() > until THEN
      RETURN false;
    END IF;
    PERFORM pg_sleep(0.05);
  END LOOP;
  RETURN true;
END
$$;

-- Every link that the new site will need, before anything is changed. `identity`: the standby's.
CREATE FUNCTION pgquorum_internal.check_links(standby text, identity text, own text) RETURNS void
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog AS $$
DECLARE
  who text := 'SELECT pgquorum_internal.database_identity()';
  other record;
BEGIN
  IF pgquorum_internal.ask_through(standby, own, who) <> pgquorum_internal.database_identity() THEN
    RAISE EXCEPTION 'this site is not at the address under which the new one would look for it' USING ERRCODE = '22023',
      HINT = 'Give own_conninfo: how the standby reaches this site.';
  END IF;
  FOR other IN SELECT site_id, conninfo FROM pgquorum_internal.replication_site WHERE has_slot LOOP
    PERFORM pgquorum_internal.ask_through(standby, other.conninfo, who);
    IF pgquorum_internal.ask_through(other.conninfo, standby, who) <> identity THEN
      RAISE EXCEPTION 'site % finds another server at the address of the standby', other.site_id USING ERRCODE = '22023';
    END IF;
  END LOOP;
END
$$;

-- Every site keeps its changes for the new one from now on, and the standby has all from before.
CREATE FUNCTION pgquorum_internal.catch_standby_up(g pgquorum_internal.replication_group, id integer, until timestamptz) RETURNS void
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog AS $$
DECLARE
  standby text := (SELECT conninfo FROM pgquorum_internal.replication_site WHERE site_id = id);
  other record;
  place text := format('SELECT pgquorum_internal.peer_position(%s, true)', id);
  kept text := format('SELECT pgquorum_internal.peer_position(%s, false)', id);
BEGIN
  PERFORM pgquorum_internal.ask_site(conninfo, format('SELECT pgquorum_internal.add_site(%L, %s, %L)', g.name, id, standby))
  FROM pgquorum_internal.replication_site WHERE site_id <> id;
  EXECUTE place;
  FOR other IN SELECT site_id, conninfo FROM pgquorum_internal.replication_site WHERE site_id <> id LOOP
    PERFORM pgquorum_internal.ask_site(other.conninfo, place);
    IF NOT pgquorum_internal.comes_true(other.conninfo,
         format('pgquorum_internal.others_have_applied(%L, %s)', until - clock_timestamp(), g.site_id), until) THEN
      RAISE EXCEPTION 'this site has not applied in time what site % has written', other.site_id USING ERRCODE = '55000',
        HINT = 'system.replication_peers shows what keeps it.';
    END IF;
  END LOOP;
  -- A definition that is prepared here comes in no stream. No further one can be: it would need the new site.
  WHILE EXISTS (SELECT FROM pg_prepared_xacts WHERE database = current_database() AND gid ~ '^pgquorum branch ') LOOP
    IF clock_timestamp() > until THEN
      RAISE EXCEPTION 'a transaction of another site is in doubt here' USING ERRCODE = '55000', HINT = 'system.replication_alerts shows it.';
    END IF;
    PERFORM pg_sleep(0.05);
  END LOOP;
  IF NOT pgquorum_internal.comes_true(standby, format('pg_catalog.pg_last_wal_replay_lsn() >= %L', pgquorum_internal.wal_barrier()), until) THEN
    RAISE EXCEPTION 'the standby has not replayed the log of this site in time' USING ERRCODE = '55000',
      HINT = 'pg_stat_replication shows how far it is. Ask again, or with more patience.';
  END IF;
  IF true = ANY (SELECT pgquorum_internal.ask_site(conninfo, kept) IS NULL FROM pgquorum_internal.replication_site WHERE site_id <> id)
     OR pgquorum_internal.peer_position(id, false) IS NULL THEN
    RAISE EXCEPTION 'a site no longer keeps its changes for the new one' USING ERRCODE = '55000',
      DETAIL = 'It has failed over, or had no room for them.', HINT = 'Ask again.';
  END IF;
END
$$;

-- After a failure. This site comes last: as long as it knows the new one, system.remove_replication_site() can do the rest.
CREATE FUNCTION pgquorum_internal.forget_standby(group_name text, id integer, standby text, own text) RETURNS void
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog AS $$
DECLARE
  forget text := format('SELECT pgquorum_internal.forget_site(%s)', id);
BEGIN
  PERFORM pgquorum_internal.ask_site(conninfo, forget) FROM pgquorum_internal.replication_site WHERE site_id <> id;
  PERFORM pgquorum_internal.ask_through(standby, own, forget);
EXCEPTION WHEN connection_failure THEN
  RAISE WARNING 'the group still waits for site %', id USING DETAIL = SQLERRM,
    HINT = format('Run system.remove_replication_site(%L, %s, force => true) here.', group_name, id);
END
$$;

-- Nothing is taken back from here on: a standby that has not answered may be promoted all the same.
CREATE FUNCTION pgquorum_internal.release_standby(standby text, id integer, until timestamptz) RETURNS void
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog AS $$
DECLARE
  done boolean := false;
  why text := 'It does once all other sites have connected to it.';
BEGIN
  BEGIN
    PERFORM pgquorum_internal.ask_site(standby, format('SELECT pgquorum_internal.leave_parent(%s)', id));
    done := pgquorum_internal.comes_true(standby, format('site_id = %s AND takes_writes FROM pgquorum_internal.replication_group', id), until);
  EXCEPTION WHEN connection_failure OR operator_intervention THEN
    why := SQLERRM;
  END;
  IF NOT done THEN
    RAISE EXCEPTION 'site % is in the group, and does not take writes yet', id USING ERRCODE = '55000', DETAIL = why,
      HINT = 'If it was promoted, it goes on by itself; system.replication_peers shows what keeps it. If it is still a standby, remove that site and ask again.';
  END IF;
END
$$;

CREATE FUNCTION system.promote_standby_to_site(group_name text, conninfo text, own_conninfo text DEFAULT NULL,
  patience interval DEFAULT '5 minutes')
RETURNS integer LANGUAGE plpgsql VOLATILE PARALLEL UNSAFE SET search_path = pg_catalog AS $$
DECLARE
  until timestamptz := clock_timestamp() + patience;
  g pgquorum_internal.replication_group;
  standby text;
  own text;
  identity text;
  id integer;
BEGIN
  PERFORM pgquorum_internal.check_replication_server(), pgquorum_internal.require_only_site(), pgquorum_internal.refuse_old_snapshot();
  IF patience IS NULL THEN
    RAISE EXCEPTION 'patience must not be null' USING ERRCODE = '22004';
  END IF;
  g := pgquorum_internal.own_group(group_name);
  standby := pgquorum_internal.site_conninfo(conninfo);
  identity := pgquorum_internal.ask_site(standby,
    format('SELECT pgquorum_internal.check_standby(%s, %s)', (SELECT system_identifier FROM pg_control_system()), g.site_id));
  own := pgquorum_internal.own_conninfo(standby, own_conninfo);
  PERFORM pgquorum_internal.check_links(standby, identity, own);
  id := pgquorum_internal.ask_through(standby, own, format('SELECT pgquorum_internal.admit_standby(%L, %L, %L, %L)', group_name, identity, standby, own));
  BEGIN
    PERFORM pgquorum_internal.catch_standby_up(g, id, until);
  EXCEPTION WHEN OTHERS OR query_canceled THEN
    PERFORM pgquorum_internal.forget_standby(group_name, id, standby, own);
    RAISE;
  END;
  PERFORM pgquorum_internal.release_standby(standby, id, until);
  RETURN id;
END
$$;
COMMENT ON FUNCTION system.promote_standby_to_site(text, text, text, interval) IS
  'makes a standby of this site a further site of the group, while everybody writes; returns its site id when it takes writes';

REVOKE ALL ON FUNCTION system.promote_standby_to_site(text, text, text, interval), pgquorum_internal.require_own_identity(),
  pgquorum_internal.require_only_site(), pgquorum_internal.check_standby(bigint, integer), pgquorum_internal.leave_parent(integer),
  pgquorum_internal.renumber_tables(), pgquorum_internal.become_site(integer), pgquorum_internal.open_when_heard(),
  pgquorum_internal.admit_standby(text, text, text, text), pgquorum_internal.ask_through(text, text, text),
  pgquorum_internal.comes_true(text, text, timestamptz), pgquorum_internal.catch_standby_up(pgquorum_internal.replication_group, integer, timestamptz),
  pgquorum_internal.release_standby(text, integer, timestamptz), pgquorum_internal.check_links(text, text, text),
  pgquorum_internal.forget_standby(text, integer, text, text) FROM PUBLIC;

-- 65_replication_stats.sql
-- Everybody who takes changes of this server, in one view: standbys, and other sites.

-- On the primary the walsenders say most; elsewhere the members' own reports are all there is. Servers that
-- stream without being members are shown as well.
CREATE VIEW system.replication_stats AS
SELECT coalesce(m.node_id, r.application_name) AS node_id,
       coalesce(r.state, CASE WHEN m.streaming THEN 'streaming' WHEN NOT m.streaming THEN 'disconnected' END) AS state,
       m.synchronous, r.sync_state, r.sent_lsn, r.write_lsn, coalesce(r.flush_lsn, m.flush_lsn) AS flush_lsn,
       coalesce(r.replay_lsn, m.replay_lsn) AS replay_lsn, m.lag_bytes, round(m.lag_us / 1000.0, 3) AS lag_ms,
       round(extract(epoch FROM r.write_lag) * 1000, 3) AS write_lag_ms,
       round(extract(epoch FROM r.flush_lag) * 1000, 3) AS flush_lag_ms,
       round(extract(epoch FROM r.replay_lag) * 1000, 3) AS replay_lag_ms,
       m.timeline, coalesce(r.reply_time, m.last_seen) AS last_seen, NULL::integer AS site_id
FROM (SELECT * FROM pgquorum_internal.members() WHERE node_id IS NOT NULL AND role IN ('standby', 'observer')) m
     FULL JOIN pg_catalog.pg_stat_replication r ON r.application_name = m.application_name
UNION ALL
SELECT 'site ' || site_id, CASE WHEN parked THEN 'parked' WHEN sending THEN 'streaming' ELSE 'disconnected' END, NULL, NULL,
       sent_lsn, received_lsn, durable_lsn, acknowledged_lsn, unacknowledged_bytes, send_lag_ms, received_lag_ms, durable_lag_ms, send_lag_ms,
       NULL, NULL, site_id
FROM system.replication_peers WHERE NOT pg_catalog.pg_is_in_recovery();
COMMENT ON VIEW system.replication_stats IS
  'one row for each standby, and on a primary for each other site of its multi-master group: how far it has received, flushed and replayed';
COMMENT ON COLUMN system.replication_stats.synchronous IS 'named in the primary''s synchronous_standby_names';
COMMENT ON COLUMN system.replication_stats.sync_state IS 'as in pg_stat_replication; NULL on a standby';
COMMENT ON COLUMN system.replication_stats.site_id IS 'of another site; NULL for a standby';

REVOKE ALL ON system.replication_stats FROM PUBLIC;
GRANT SELECT ON system.replication_stats TO pgquorum_monitor;
