\echo Use "CREATE EXTENSION pgquorum" to load this file. \quit

-- sql/cluster/schemas.sql
-- The extension's own tables are ordinary ones, whatever the user's default is.
SET LOCAL default_table_access_method = heap;

DO $$
DECLARE
  taken name;
BEGIN
  SELECT n.nspname INTO taken FROM pg_catalog.pg_namespace n
  WHERE n.nspname IN ('system', 'crdt', 'pgquorum_internal')
    AND NOT EXISTS (SELECT FROM pg_catalog.pg_depend d JOIN pg_catalog.pg_extension e ON e.oid = d.refobjid AND e.extname = 'pgquorum'
                    WHERE d.classid = 'pg_catalog.pg_namespace'::pg_catalog.regclass AND d.objid = n.oid AND d.deptype = 'e');
  IF FOUND THEN
    RAISE EXCEPTION 'schema "%" already exists', taken USING ERRCODE = '42P06',
      DETAIL = 'pgquorum creates the schemas system, crdt and pgquorum_internal, and does not share them.',
      HINT = pg_catalog.format('Rename it with ALTER SCHEMA %1$I RENAME TO app_%1$s, or create the extension in another database.', taken);
  END IF;
END
$$;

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
DO $$
BEGIN
  IF NOT EXISTS (SELECT FROM pg_catalog.pg_roles WHERE rolname = 'pgquorum_operator') THEN
    CREATE ROLE pgquorum_operator NOLOGIN IN ROLE pgquorum_monitor ROLE pgquorum_admin;
  END IF;
END
$$;
GRANT USAGE ON SCHEMA system TO PUBLIC;

-- sql/cluster/version.sql
CREATE FUNCTION system.version() RETURNS text
LANGUAGE c STABLE STRICT PARALLEL SAFE
AS 'MODULE_PATHNAME', 'pgquorum_version';
COMMENT ON FUNCTION system.version() IS 'version of the loaded pgquorum library';

CREATE FUNCTION system.configuration_files(OUT setting text, OUT path text, OUT content bytea) RETURNS SETOF record
LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp SET standard_conforming_strings = on
AS $$
DECLARE
  paths text[];
  done int;
  pattern text;
  reference text[];
  target text;
BEGIN
  FOREACH setting IN ARRAY ARRAY['config_file', 'hba_file', 'ident_file'] LOOP
    -- Both give the directive and the name of another file, on lines that are no comment.
    pattern := CASE setting
      WHEN 'config_file' THEN '^[ \t]*(include_dir|include_if_exists|include)[ \t=]*(''(?:[^'']|'''')*''|[^\s#]+)'
      ELSE '(?<!#.*)(?<![^\s,])(@)([^\s,#]+)|'
           '^[ \t]*(include_dir|include_if_exists|include)[ \t]+(?:"([^"]*)"|([^\s#"]+))[ \t\r]*(?:#.*)?$' END;
    paths := ARRAY[current_setting(setting)];
    done := 0;
    WHILE done < cardinality(paths) LOOP
      done := done + 1;
      path := paths[done];
      IF done > 1000 THEN
        RAISE 'too many configuration files' USING ERRCODE = 'program_limit_exceeded', HINT = 'Check whether a file includes itself.';
      END IF;
      CONTINUE WHEN (pg_stat_file(path, true)).isdir IS DISTINCT FROM false;
      content := pg_read_binary_file(path);
      RETURN NEXT;
      -- Escaped, as comments may be in any encoding.
      FOR reference IN SELECT array_remove(regexp_matches(encode(content, 'escape'), pattern, 'gin'), NULL) LOOP
        target := replace(regexp_replace(reference[2], '^''|''$', '', 'g'), '''''', '''');
        target := convert_from(decode(target, 'escape'), getdatabaseencoding());
        IF NOT starts_with(target, '/') THEN
          target := regexp_replace(path, '[^/]*$', '') || target;
        END IF;
        IF lower(reference[1]) = 'include_dir' THEN
          paths := paths || ARRAY(SELECT target || '/' || f FROM pg_ls_dir(target, true, false) f WHERE f ~ '^[^.].*\.conf$');
        ELSIF target <> ALL (paths) THEN
          paths := paths || target;
        END IF;
      END LOOP;
    END LOOP;
  END LOOP;
END
$$;
COMMENT ON FUNCTION system.configuration_files() IS
  'this node''s postgresql.conf, pg_hba.conf and pg_ident.conf, each followed by the files it includes; a joining node copies them';
REVOKE ALL ON FUNCTION system.configuration_files() FROM PUBLIC;

-- The command line grants both when it sets a cluster up. This is for one that 0.1.0 set up.
DO $$
BEGIN
  IF pg_catalog.current_database() = 'postgres' AND pg_catalog.to_regrole('pgquorum_replicator') IS NOT NULL THEN
    GRANT EXECUTE ON FUNCTION system.configuration_files() TO pgquorum_replicator;
    GRANT CONNECT ON DATABASE postgres TO pgquorum_replicator;
  END IF;
END
$$;

-- sql/cluster/compat.sql
-- How the catalogs of PostgreSQL 15 to 18 differ. Decided when called: pg_upgrade carries these functions to a newer server.

-- From PostgreSQL 16 on, membership alone gives neither the role's privileges nor SET ROLE.
CREATE FUNCTION pgquorum_internal.session_may_act_as(role oid) RETURNS boolean
LANGUAGE plpgsql STABLE SET search_path = pg_catalog, pg_temp AS $$
BEGIN
  RETURN pg_has_role(session_user, role, CASE WHEN current_setting('server_version_num')::int < 160000 THEN 'MEMBER' ELSE 'SET' END);
END
$$;

-- Not the copy that a partition has, and not one that is NOT ENFORCED, which is never validated.
CREATE FUNCTION pgquorum_internal.is_enforced_foreign_key(c pg_catalog.pg_constraint) RETURNS boolean
LANGUAGE plpgsql STABLE SET search_path = pg_catalog, pg_temp AS $$
BEGIN
  RETURN c.contype = 'f' AND c.conparentid = 0 AND (c.convalidated OR to_jsonb(c) ->> 'conenforced' IS DISTINCT FROM 'false');
END
$$;

-- sql/cluster/exact_text.sql
-- The text in which a value travels to another server (pgcommon/exact_text.h). Tables' owners run it when their rows are copied.
CREATE FUNCTION pgquorum_internal.exact_text(value anyelement) RETURNS text
LANGUAGE c STABLE STRICT PARALLEL SAFE AS 'MODULE_PATHNAME', 'pgquorum_exact_text';
COMMENT ON FUNCTION pgquorum_internal.exact_text(anyelement) IS 'text from which the same value can be read again';

-- sql/cluster/cluster.sql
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

CREATE FUNCTION pgquorum_internal.node_stats(
  OUT node_id text, OUT role text, OUT status text, OUT is_leader boolean, OUT is_self boolean,
  OUT health_score bigint, OUT cpu_health bigint, OUT memory_health bigint, OUT disk_health bigint,
  OUT network_health bigint, OUT replication_health bigint,
  OUT cpu_permille bigint, OUT memory_used_bytes bigint, OUT memory_limit_bytes bigint,
  OUT disk_used_bytes bigint, OUT disk_total_bytes bigint, OUT disk_read_bytes_per_second bigint,
  OUT disk_written_bytes_per_second bigint, OUT network_received_bytes_per_second bigint,
  OUT network_sent_bytes_per_second bigint,
  OUT queries_per_minute bigint, OUT query_p50_us bigint, OUT query_p95_us bigint, OUT query_p99_us bigint,
  OUT connections bigint, OUT max_connections bigint,
  OUT wal_bytes_per_second bigint, OUT replay_bytes_per_second bigint, OUT staleness_ms bigint,
  OUT apply_delay_ms bigint, OUT replay_lag_bytes bigint)
RETURNS SETOF record LANGUAGE c VOLATILE STRICT PARALLEL RESTRICTED AS 'MODULE_PATHNAME', 'pgquorum_node_stats';
COMMENT ON FUNCTION pgquorum_internal.node_stats() IS 'what each member has measured, and the parts of its health score';
REVOKE ALL ON FUNCTION pgquorum_internal.node_stats() FROM PUBLIC;
GRANT EXECUTE ON FUNCTION pgquorum_internal.node_stats() TO pgquorum_monitor;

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
COMMENT ON COLUMN system.cluster_health.health_score IS '0 to 100, from CPU, memory, disk, network and replication; system.node_stats shows the parts';
COMMENT ON COLUMN system.cluster_health.status IS 'healthy, degraded, failed, unknown, fenced or drained; a healthy standby streams on the current timeline, is at most two seconds behind, and has no setting that would block its promotion';
COMMENT ON COLUMN system.cluster_health.uptime IS 'since the start of the server';
COMMENT ON COLUMN system.cluster_health.timeline IS 'timeline that the node is on';
COMMENT ON COLUMN system.cluster_health.lsn IS 'end of the WAL that the node wrote (primary) or replayed (standby)';
COMMENT ON COLUMN system.cluster_health.lag_bytes IS 'WAL of the primary that is not on the node''s disk yet';
COMMENT ON COLUMN system.cluster_health.lag_ms IS 'age of what was replayed last while something is outstanding';
COMMENT ON COLUMN system.cluster_health.priority IS 'higher is preferred as primary, 0 only if no other can lead';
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
       reason, generation,
       CASE outcome WHEN 'succeeded' THEN true WHEN 'abandoned' THEN false END AS success,
       CASE kind WHEN 'failover' THEN 'automatic' WHEN 'switchover' THEN 'manual' WHEN 'forced failover' THEN 'manual' END AS triggered_by,
       round(extract(epoch FROM started_at - detected_at) * 1000) AS detection_ms,
       round(extract(epoch FROM appointed_at - started_at) * 1000) AS election_ms,
       round(extract(epoch FROM finished_at - appointed_at) * 1000) AS promotion_ms
FROM pgquorum_internal.history();
COMMENT ON VIEW system.failover_history IS 'changes of the primary, newest first; the same on every node';
COMMENT ON COLUMN system.failover_history.detected_at IS 'estimate of when the old primary was last known to work';
COMMENT ON COLUMN system.failover_history.started_at IS 'the old primary was revoked';
COMMENT ON COLUMN system.failover_history.finished_at IS 'the new primary had its barrier behind it, or a later epoch superseded it';
COMMENT ON COLUMN system.failover_history.duration_ms IS 'from detected_at, or started_at where that is not known, to finished_at';
COMMENT ON COLUMN system.failover_history.success IS 'NULL while it runs';
COMMENT ON COLUMN system.failover_history.triggered_by IS 'automatic or manual; NULL if the primary stayed the same';
COMMENT ON COLUMN system.failover_history.detection_ms IS 'how long the old primary was unreachable, or closed for a switchover, before it was revoked';
COMMENT ON COLUMN system.failover_history.election_ms IS 'from the revocation to the appointment of the new primary';
COMMENT ON COLUMN system.failover_history.promotion_ms IS 'from the appointment until the new primary served';

CREATE FUNCTION pgquorum_internal.promotability(OUT node_id text, OUT promotable boolean, OUT reason text, OUT priority integer)
RETURNS SETOF record LANGUAGE c VOLATILE STRICT PARALLEL RESTRICTED AS 'MODULE_PATHNAME', 'pgquorum_view';
COMMENT ON FUNCTION pgquorum_internal.promotability() IS 'whether each member could become the primary, by its last report';
REVOKE ALL ON FUNCTION pgquorum_internal.promotability() FROM PUBLIC;
GRANT EXECUTE ON FUNCTION pgquorum_internal.promotability() TO pgquorum_monitor;

CREATE VIEW system.promotability AS SELECT * FROM pgquorum_internal.promotability();
COMMENT ON VIEW system.promotability IS 'for each node, whether it could become the primary now, and why not; empty on a standalone server';
COMMENT ON COLUMN system.promotability.reason IS 'why it could not; NULL if it could';
COMMENT ON COLUMN system.promotability.priority IS 'higher is preferred among promotable nodes';
REVOKE ALL ON system.promotability FROM PUBLIC;
GRANT SELECT ON system.promotability TO pgquorum_monitor;

GRANT pg_monitor TO pgquorum_monitor;
REVOKE ALL ON FUNCTION pgquorum_internal.members(), pgquorum_internal.raft(), pgquorum_internal.gate(),
  pgquorum_internal.node(), pgquorum_internal.history() FROM PUBLIC;
GRANT EXECUTE ON FUNCTION pgquorum_internal.members(), pgquorum_internal.raft(), pgquorum_internal.gate(),
  pgquorum_internal.node(), pgquorum_internal.history() TO pgquorum_monitor;
REVOKE ALL ON system.cluster_health, system.cluster_members, system.raft_status, system.write_gate,
  system.node_status, system.failover_history FROM PUBLIC;
GRANT SELECT ON system.cluster_health, system.cluster_members, system.raft_status, system.write_gate,
  system.node_status, system.failover_history TO pgquorum_monitor;

-- sql/cluster/raft_metrics.sql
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

-- sql/cluster/failover_states.sql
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

-- sql/cluster/verbs.sql
-- Actions on the cluster. Each works on every member, standbys included.

CREATE FUNCTION system.failover(target text DEFAULT NULL, timeout interval DEFAULT '60 seconds',
                                dry_run boolean DEFAULT false)
RETURNS text LANGUAGE plpgsql VOLATILE PARALLEL UNSAFE SECURITY DEFINER SET search_path = pg_catalog, pg_temp AS $$
BEGIN
  IF NOT dry_run THEN
    RETURN pgquorum_internal.failover(target, timeout);
  END IF;
  RETURN pgquorum_internal.failover(target, timeout, dry_run);
END
$$;
COMMENT ON FUNCTION system.failover(text, interval, boolean) IS
  'planned switchover to the target, or to the best node: refused with a reason when it is not safe; returns when the new primary serves or, called on the primary, when the switchover is committed';

CREATE FUNCTION system.force_failover(target text DEFAULT NULL, accept_loss boolean DEFAULT false, timeout interval DEFAULT '60 seconds',
                                      dry_run boolean DEFAULT false)
RETURNS text LANGUAGE plpgsql VOLATILE PARALLEL UNSAFE SECURITY DEFINER SET search_path = pg_catalog, pg_temp AS $$
BEGIN
  IF NOT dry_run THEN
    RETURN pgquorum_internal.force_failover(target, accept_loss, timeout);
  END IF;
  RETURN pgquorum_internal.force_failover(target, accept_loss, timeout, dry_run);
END
$$;
COMMENT ON FUNCTION system.force_failover(text, boolean, interval, boolean) IS
  'failover without the checks of health and lag; with accept_loss also without a full quorum, which may lose acknowledged commits';

CREATE FUNCTION system.create_join_token(ttl interval DEFAULT '1 hour')
RETURNS text LANGUAGE c VOLATILE PARALLEL UNSAFE AS 'MODULE_PATHNAME', 'pgquorum_create_join_token';
COMMENT ON FUNCTION system.create_join_token(interval) IS 'a token with which one node may join the cluster once';

CREATE FUNCTION system.create_join_token(ttl interval, uses integer)
RETURNS text LANGUAGE c VOLATILE PARALLEL UNSAFE AS 'MODULE_PATHNAME', 'pgquorum_create_join_token';
COMMENT ON FUNCTION system.create_join_token(interval, integer) IS 'a token with which up to 16 nodes may join the cluster';
REVOKE ALL ON FUNCTION system.create_join_token(interval, integer) FROM PUBLIC;
GRANT EXECUTE ON FUNCTION system.create_join_token(interval, integer) TO pgquorum_admin;

CREATE FUNCTION system.remove_member(node text, timeout interval DEFAULT '60 seconds',
                                     dry_run boolean DEFAULT false)
RETURNS void LANGUAGE plpgsql VOLATILE PARALLEL UNSAFE SECURITY DEFINER SET search_path = pg_catalog, pg_temp AS $$
BEGIN
  IF NOT dry_run THEN
    PERFORM pgquorum_internal.remove_member(node, timeout);
  ELSE
    RAISE NOTICE '%', pgquorum_internal.remove_member(node, timeout, dry_run);
  END IF;
END
$$;
COMMENT ON FUNCTION system.remove_member(text, interval, boolean) IS
  'takes a node out of the cluster for good; refused for the primary';

CREATE FUNCTION system.restart_node(node text, timeout interval DEFAULT '60 seconds',
                                    dry_run boolean DEFAULT false)
RETURNS void LANGUAGE plpgsql VOLATILE PARALLEL UNSAFE SECURITY DEFINER SET search_path = pg_catalog, pg_temp AS $$
BEGIN
  IF NOT dry_run THEN
    PERFORM pgquorum_internal.restart_node(node, timeout);
  ELSE
    RAISE NOTICE '%', pgquorum_internal.restart_node(node, timeout, dry_run);
  END IF;
END
$$;
COMMENT ON FUNCTION system.restart_node(text, interval, boolean) IS
  'restarts the server of a standby, a witness or an observer, and returns when it is up again; refused where writes would stop';

CREATE FUNCTION system.set_priority(node text, priority integer)
RETURNS void LANGUAGE c VOLATILE PARALLEL UNSAFE AS 'MODULE_PATHNAME', 'pgquorum_set_priority';
COMMENT ON FUNCTION system.set_priority(text, integer) IS
  'priority of a node as primary, 0 to 100: higher is preferred, 0 only if no other can lead';

CREATE FUNCTION system.pause_failover()
RETURNS void LANGUAGE c VOLATILE PARALLEL UNSAFE AS 'MODULE_PATHNAME', 'pgquorum_pause_failover';
COMMENT ON FUNCTION system.pause_failover() IS 'no automatic failover until system.resume_failover(); planned ones still work';

CREATE FUNCTION system.resume_failover()
RETURNS void LANGUAGE c VOLATILE PARALLEL UNSAFE AS 'MODULE_PATHNAME', 'pgquorum_resume_failover';
COMMENT ON FUNCTION system.resume_failover() IS 'ends system.pause_failover()';

REVOKE ALL ON FUNCTION system.failover(text, interval, boolean), system.force_failover(text, boolean, interval, boolean),
  system.create_join_token(interval), system.remove_member(text, interval, boolean), system.set_priority(text, integer),
  system.restart_node(text, interval, boolean), system.pause_failover(), system.resume_failover() FROM PUBLIC;
GRANT EXECUTE ON FUNCTION system.failover(text, interval, boolean), system.restart_node(text, interval, boolean),
  system.pause_failover(), system.resume_failover() TO pgquorum_operator;
GRANT EXECUTE ON FUNCTION system.force_failover(text, boolean, interval, boolean), system.create_join_token(interval),
  system.remove_member(text, interval, boolean), system.set_priority(text, integer) TO pgquorum_admin;

-- The commands of release 0.1.0 that have since got the argument dry_run. A standby may run these definitions on
-- the library of that release, whose functions would ignore the argument and act. So the function in schema system
-- chooses between the released C function and one for the dry run, which that library does not have.

CREATE FUNCTION pgquorum_internal.failover(target text DEFAULT NULL, timeout interval DEFAULT '60 seconds')
RETURNS text LANGUAGE c VOLATILE PARALLEL UNSAFE AS 'MODULE_PATHNAME', 'pgquorum_failover';
COMMENT ON FUNCTION pgquorum_internal.failover(text, interval) IS 'carries out system.failover()';
CREATE FUNCTION pgquorum_internal.failover(target text, timeout interval, dry_run boolean)
RETURNS text LANGUAGE c VOLATILE PARALLEL UNSAFE AS 'MODULE_PATHNAME', 'pgquorum_command';
COMMENT ON FUNCTION pgquorum_internal.failover(text, interval, boolean) IS 'the dry run of system.failover()';
REVOKE ALL ON FUNCTION pgquorum_internal.failover(text, interval),
  pgquorum_internal.failover(text, interval, boolean) FROM PUBLIC;

CREATE FUNCTION pgquorum_internal.force_failover(target text DEFAULT NULL, accept_loss boolean DEFAULT false,
    timeout interval DEFAULT '60 seconds')
RETURNS text LANGUAGE c VOLATILE PARALLEL UNSAFE AS 'MODULE_PATHNAME', 'pgquorum_force_failover';
COMMENT ON FUNCTION pgquorum_internal.force_failover(text, boolean, interval) IS 'carries out system.force_failover()';
CREATE FUNCTION pgquorum_internal.force_failover(target text, accept_loss boolean, timeout interval, dry_run boolean)
RETURNS text LANGUAGE c VOLATILE PARALLEL UNSAFE AS 'MODULE_PATHNAME', 'pgquorum_command';
COMMENT ON FUNCTION pgquorum_internal.force_failover(text, boolean, interval, boolean) IS 'the dry run of system.force_failover()';
REVOKE ALL ON FUNCTION pgquorum_internal.force_failover(text, boolean, interval),
  pgquorum_internal.force_failover(text, boolean, interval, boolean) FROM PUBLIC;

CREATE FUNCTION pgquorum_internal.remove_member(node text, timeout interval DEFAULT '60 seconds')
RETURNS void LANGUAGE c VOLATILE PARALLEL UNSAFE AS 'MODULE_PATHNAME', 'pgquorum_remove_member';
COMMENT ON FUNCTION pgquorum_internal.remove_member(text, interval) IS 'carries out system.remove_member()';
CREATE FUNCTION pgquorum_internal.remove_member(node text, timeout interval, dry_run boolean)
RETURNS text LANGUAGE c VOLATILE PARALLEL UNSAFE AS 'MODULE_PATHNAME', 'pgquorum_command';
COMMENT ON FUNCTION pgquorum_internal.remove_member(text, interval, boolean) IS 'the dry run of system.remove_member()';
REVOKE ALL ON FUNCTION pgquorum_internal.remove_member(text, interval),
  pgquorum_internal.remove_member(text, interval, boolean) FROM PUBLIC;

CREATE FUNCTION pgquorum_internal.restart_node(node text, timeout interval DEFAULT '60 seconds')
RETURNS void LANGUAGE c VOLATILE PARALLEL UNSAFE AS 'MODULE_PATHNAME', 'pgquorum_restart_node';
COMMENT ON FUNCTION pgquorum_internal.restart_node(text, interval) IS 'carries out system.restart_node()';
CREATE FUNCTION pgquorum_internal.restart_node(node text, timeout interval, dry_run boolean)
RETURNS text LANGUAGE c VOLATILE PARALLEL UNSAFE AS 'MODULE_PATHNAME', 'pgquorum_command';
COMMENT ON FUNCTION pgquorum_internal.restart_node(text, interval, boolean) IS 'the dry run of system.restart_node()';
REVOKE ALL ON FUNCTION pgquorum_internal.restart_node(text, interval),
  pgquorum_internal.restart_node(text, interval, boolean) FROM PUBLIC;

-- sql/cluster/settings.sql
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

-- PostgreSQL's own parameters, for all data nodes at once.

CREATE FUNCTION system.set_parameter(name text, value text)
RETURNS void LANGUAGE c VOLATILE PARALLEL UNSAFE AS 'MODULE_PATHNAME', 'pgquorum_set_parameter';
COMMENT ON FUNCTION system.set_parameter(text, text) IS 'sets a PostgreSQL parameter on every data node and reloads their configuration';

CREATE FUNCTION system.reset_parameter(name text)
RETURNS void LANGUAGE c VOLATILE PARALLEL UNSAFE AS 'MODULE_PATHNAME', 'pgquorum_reset_parameter';
COMMENT ON FUNCTION system.reset_parameter(text) IS 'removes a value of system.set_parameter(), so that each node''s own configuration applies';

CREATE FUNCTION system.allow_lower_limits(node text)
RETURNS void LANGUAGE c VOLATILE PARALLEL UNSAFE AS 'MODULE_PATHNAME', 'pgquorum_command';
COMMENT ON FUNCTION system.allow_lower_limits(text) IS
  'lets the next start of a standby use max_connections and its like below the primary''s values, for a switchover to it';

REVOKE ALL ON FUNCTION system.set_parameter(text, text), system.reset_parameter(text),
  system.allow_lower_limits(text) FROM PUBLIC;
GRANT EXECUTE ON FUNCTION system.set_parameter(text, text), system.reset_parameter(text),
  system.allow_lower_limits(text) TO pgquorum_admin;

CREATE FUNCTION pgquorum_internal.parameters(
  OUT node_id text, OUT name text, OUT cluster_value text, OUT configured_value text, OUT setting text,
  OUT pending_restart boolean, OUT problem text)
RETURNS SETOF record LANGUAGE c VOLATILE STRICT PARALLEL RESTRICTED AS 'MODULE_PATHNAME', 'pgquorum_view';
COMMENT ON FUNCTION pgquorum_internal.parameters() IS 'parameters of the data nodes, by their last reports';

CREATE VIEW system.cluster_parameters AS
SELECT p.node_id, p.name, p.cluster_value, p.configured_value, p.setting, s.unit, p.pending_restart, p.problem
FROM pgquorum_internal.parameters() p LEFT JOIN pg_catalog.pg_settings s ON lower(s.name COLLATE "C") = p.name;
COMMENT ON VIEW system.cluster_parameters IS
  'for each data node: the parameters of system.set_parameter(), those that wait for a restart, and the five that a standby needs at least as high as the primary';
COMMENT ON COLUMN system.cluster_parameters.cluster_value IS 'as given to system.set_parameter(); NULL if it is not set for the cluster';
COMMENT ON COLUMN system.cluster_parameters.configured_value IS 'what the node''s configuration asks for';
COMMENT ON COLUMN system.cluster_parameters.setting IS 'in force on the node, in the unit of the next column; NULL if the node does not answer';
COMMENT ON COLUMN system.cluster_parameters.pending_restart IS 'the configured value comes into force only with a restart';
COMMENT ON COLUMN system.cluster_parameters.problem IS 'why the cluster''s value does not apply on this node';

REVOKE ALL ON FUNCTION pgquorum_internal.parameters() FROM PUBLIC;
GRANT EXECUTE ON FUNCTION pgquorum_internal.parameters() TO pgquorum_monitor;
REVOKE ALL ON system.cluster_parameters FROM PUBLIC;
GRANT SELECT ON system.cluster_parameters TO pgquorum_monitor;

-- Every setting of pgquorum, as it is in force on this node.

CREATE FUNCTION pgquorum_internal.settings_in_effect(
  OUT name text, OUT setting text, OUT unit text, OUT source text, OUT default_value text, OUT allowed text,
  OUT aliases text[], OUT description text)
RETURNS SETOF record LANGUAGE c VOLATILE STRICT PARALLEL RESTRICTED AS 'MODULE_PATHNAME', 'pgquorum_view';
COMMENT ON FUNCTION pgquorum_internal.settings_in_effect() IS 'settings of the cluster, with this node''s values for those that are not set';

CREATE VIEW system.settings AS
WITH shared AS (SELECT * FROM pgquorum_internal.settings_in_effect())
SELECT name, setting, unit, 'cluster' AS scope, source, false AS pending_restart, default_value, allowed, aliases, description
FROM shared
UNION ALL
SELECT s.name, s.setting, s.unit,
       CASE WHEN s.name IN ('pgquorum.wal_sender_buffer_size', 'pgquorum.wal_stream_compression', 'wal_compression') THEN 'cluster'
            WHEN s.context IN ('user', 'superuser') THEN 'session' ELSE 'node' END AS scope,
       CASE WHEN s.source = 'configuration file' AND p.name IS NOT NULL THEN 'cluster'
            WHEN EXISTS (SELECT FROM shared c WHERE c.source = 'cluster' AND substr(s.name, 10) = ANY (c.aliases)) THEN 'cluster'
            ELSE s.source END AS source,
       s.pending_restart, s.boot_val,
       coalesce(array_to_string(s.enumvals, ', '), s.min_val || ' to ' || s.max_val,
                CASE s.vartype WHEN 'bool' THEN 'on, off' ELSE 'any text' END) AS allowed,
       '{}'::text[] AS aliases, s.short_desc
FROM pg_catalog.pg_settings s
LEFT JOIN pgquorum_internal.parameters() p
  ON p.name = s.name AND p.node_id = current_setting('node_id', true) AND p.cluster_value IS NOT NULL AND p.problem IS NULL
WHERE (s.name LIKE 'pgquorum.%' AND s.name NOT IN (SELECT c.name FROM shared c)) OR s.name = 'wal_compression';
COMMENT ON VIEW system.settings IS 'every setting of pgquorum as it is in force on this node, and where its value comes from';
COMMENT ON COLUMN system.settings.setting IS 'in the unit of the next column; ******** for a secret';
COMMENT ON COLUMN system.settings.scope IS 'what ALTER SYSTEM or SET changes: cluster, node or session';
COMMENT ON COLUMN system.settings.source IS 'cluster, default, the setting that decides while this one is not set, or a source of pg_settings';
COMMENT ON COLUMN system.settings.pending_restart IS 'this node has read another value, which needs a restart';
COMMENT ON COLUMN system.settings.aliases IS 'other names of a cluster setting';

REVOKE ALL ON FUNCTION pgquorum_internal.settings_in_effect() FROM PUBLIC;
GRANT EXECUTE ON FUNCTION pgquorum_internal.settings_in_effect() TO pgquorum_monitor;
REVOKE ALL ON system.settings FROM PUBLIC;
GRANT SELECT ON system.settings TO pgquorum_monitor;

CREATE FUNCTION pgquorum_internal.send_buffers(OUT pid integer, OUT buffer_bytes bigint, OUT wal_bytes bigint, OUT sent_bytes bigint)
RETURNS SETOF record LANGUAGE c VOLATILE STRICT PARALLEL RESTRICTED AS 'MODULE_PATHNAME', 'pgquorum_send_buffers';
COMMENT ON FUNCTION pgquorum_internal.send_buffers() IS 'send buffer sizes that the WAL senders of this node have set';

CREATE VIEW system.wal_sender_buffers AS
SELECT r.pid, r.application_name, b.buffer_bytes, b.wal_bytes, b.sent_bytes
FROM pg_catalog.pg_stat_replication r LEFT JOIN pgquorum_internal.send_buffers() b USING (pid);
COMMENT ON VIEW system.wal_sender_buffers IS 'the effect of wal_sender_buffer_size and wal_stream_compression on each WAL sender of this node';
COMMENT ON COLUMN system.wal_sender_buffers.buffer_bytes IS 'size of the socket''s send buffer; NULL while the kernel tunes it';
COMMENT ON COLUMN system.wal_sender_buffers.wal_bytes IS 'of this connection''s messages with WAL; NULL if its client cannot decompress';
COMMENT ON COLUMN system.wal_sender_buffers.sent_bytes IS 'what compression has left of them';

REVOKE ALL ON FUNCTION pgquorum_internal.send_buffers() FROM PUBLIC;
GRANT EXECUTE ON FUNCTION pgquorum_internal.send_buffers() TO pgquorum_monitor;
REVOKE ALL ON system.wal_sender_buffers FROM PUBLIC;
GRANT SELECT ON system.wal_sender_buffers TO pgquorum_monitor;

-- sql/cluster/upgrade.sql
-- For pgquorum cluster upgrade.

-- Writes the cluster's state, with its secrets, into this node's state directory.
CREATE FUNCTION pgquorum_internal.export_state()
RETURNS void LANGUAGE c VOLATILE PARALLEL UNSAFE AS 'MODULE_PATHNAME', 'pgquorum_command';

-- Returns when the new cluster has the old one's settings.
CREATE FUNCTION pgquorum_internal.await_inheritance()
RETURNS void LANGUAGE c VOLATILE PARALLEL UNSAFE AS 'MODULE_PATHNAME', 'pgquorum_command';

REVOKE ALL ON FUNCTION pgquorum_internal.export_state(), pgquorum_internal.await_inheritance() FROM PUBLIC;

-- sql/fusion/fusion.sql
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
COMMENT ON FUNCTION system.fusion_table_size(regclass) IS
  'size in bytes of a fusion table with its large values, or of one of its indexes; NULL for other relations';
REVOKE ALL ON FUNCTION system.fusion_table_size(regclass) FROM PUBLIC;
GRANT EXECUTE ON FUNCTION system.fusion_table_size(regclass) TO pgquorum_monitor;

CREATE FUNCTION system.fusion_indexes_size(regclass) RETURNS bigint LANGUAGE sql STABLE STRICT
SET search_path = pg_catalog, pg_temp AS 'SELECT sum(system.fusion_table_size(indexrelid))::bigint FROM pg_index WHERE indrelid = $1';
COMMENT ON FUNCTION system.fusion_indexes_size(regclass) IS 'bytes of all indexes of a fusion table; NULL when it has none';
REVOKE ALL ON FUNCTION system.fusion_indexes_size(regclass) FROM PUBLIC;
GRANT EXECUTE ON FUNCTION system.fusion_indexes_size(regclass) TO pgquorum_monitor;
-- Like pg_relation_size, these need no privilege on the table.
GRANT EXECUTE ON FUNCTION system.fusion_table_size(regclass) TO PUBLIC;
GRANT EXECUTE ON FUNCTION system.fusion_indexes_size(regclass) TO PUBLIC;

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
COMMENT ON VIEW system.fusion_transactions IS
  'fusion transaction counters; vacuum removes row versions deleted by commits up to oldest_snapshot';
CREATE VIEW system.fusion_instances AS SELECT * FROM pgquorum_internal.fusion_instances();
COMMENT ON VIEW system.fusion_instances IS
  'servers using the fusion storage, according to the votes that they renew in it once a second';
CREATE VIEW system.fusion_recovery_progress AS SELECT * FROM pgquorum_internal.fusion_recovery_progress();
COMMENT ON VIEW system.fusion_recovery_progress IS
  'progress of fusion storage recovery; the redo is read twice, and its size is 0 during the first pass; no row outside recovery';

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

-- sql/fusion/fusion_check.sql
CREATE FUNCTION system.fusion_check(remove_leaked boolean DEFAULT false, OUT relation text, OUT problem text)
RETURNS SETOF record LANGUAGE c VOLATILE STRICT AS 'MODULE_PATHNAME', 'pgquorum_fusion_check';
COMMENT ON FUNCTION system.fusion_check(boolean) IS
  'checks the fusion tables of this database for corruption: table pages, large values, index pages, indexes against their '
  'tables, and orphaned segments; waits for writers, table by table';
REVOKE ALL ON FUNCTION system.fusion_check(boolean) FROM PUBLIC;

-- sql/fusion/fusion_backup.sql
CREATE FUNCTION system.fusion_backup(directory text, OUT "position" pg_lsn, OUT bytes bigint, OUT pages bigint)
RETURNS SETOF record LANGUAGE c VOLATILE STRICT AS 'MODULE_PATHNAME', 'pgquorum_fusion_backup';
COMMENT ON FUNCTION system.fusion_backup(text) IS
  'copies a consistent snapshot of the data directory and fusion storage into a new or empty directory on the server, while '
  'sessions continue. position: the snapshot position; pages: fusion table pages, each verified';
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

-- sql/replication/replication.sql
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
COMMENT ON FUNCTION pgquorum_internal.catalogue_has_changed() IS
  'invalidates cached information about the table in all sessions when this transaction commits';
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
  joined_at timestamptz NOT NULL DEFAULT now(),
  is_outdated boolean NOT NULL DEFAULT false, -- it has the SQL objects of release 0.2.0 or older
  server_id text, -- the site_server_id() that was last found at its address
  followed_start uuid -- the start of its server from which changes came last (site_start.id)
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
  added_at timestamptz NOT NULL DEFAULT now(),
  requires_key boolean NOT NULL DEFAULT true -- for sites of release 0.2.0; false: they accept it without a primary key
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
COMMENT ON FUNCTION pgquorum_internal.replication_guard() IS
  'capture trigger of replicated tables: maintains tombstones, checks keys and timestamp order';

CREATE FUNCTION pgquorum_internal.stamp_of(writer xid, OUT "time" bigint, OUT site integer)
LANGUAGE c STABLE STRICT PARALLEL UNSAFE AS '$libdir/pgquorum_replication', 'pgquorum_stamp_of';
COMMENT ON FUNCTION pgquorum_internal.stamp_of(xid) IS
  'when and at which site the rows of a transaction here were written; microseconds since 2000, 0: nobody knows any more';

-- ---- a site ----------------------------------------------------------------------------------------------

CREATE FUNCTION pgquorum_internal.check_replication_server() RETURNS void
LANGUAGE plpgsql STABLE SET search_path = pg_catalog, pg_temp AS $$
BEGIN
  IF NOT (SELECT rolsuper FROM pg_roles WHERE rolname = current_user) THEN
    RAISE EXCEPTION 'only a superuser may set up replication between sites' USING ERRCODE = '42501';
  END IF;
  IF pg_is_in_recovery() THEN
    RAISE EXCEPTION 'this server is a standby' USING ERRCODE = '25006', HINT = 'Connect to the site''s primary.';
  END IF;
  PERFORM pgquorum_internal.check_replication_settings();
END
$$;

CREATE FUNCTION pgquorum_internal.check_replication_settings() RETURNS void
LANGUAGE plpgsql STABLE SET search_path = pg_catalog, pg_temp AS $$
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
LANGUAGE plpgsql STABLE SET search_path = pg_catalog, pg_temp AS $$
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
LANGUAGE sql STABLE SET search_path = pg_catalog, pg_temp
AS $$
  SELECT concat_ws('/', system_identifier, extract(epoch FROM pg_postmaster_start_time()), d.oid)
  FROM pg_control_system(), pg_database d WHERE d.datname = current_database()
$$;

CREATE FUNCTION pgquorum_internal.check_group_free() RETURNS void
LANGUAGE plpgsql STABLE SET search_path = pg_catalog, pg_temp AS $$
DECLARE
  existing text := (SELECT name FROM pgquorum_internal.replication_group);
  prefix text := (SELECT format('^pgquorum_%s_', oid) FROM pg_database WHERE datname = current_database());
BEGIN
  -- An origin's old position would make a new group skip changes.
  IF existing IS NULL AND (EXISTS (SELECT FROM pg_replication_origin WHERE roname ~ prefix)
                           OR EXISTS (SELECT FROM pg_replication_slots WHERE slot_name ~ prefix)) THEN
    RAISE EXCEPTION 'slots or origins of the previous group are still being dropped' USING ERRCODE = '55000',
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
RETURNS integer LANGUAGE plpgsql VOLATILE PARALLEL UNSAFE SET search_path = pg_catalog, pg_temp AS $$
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
  LOCK TABLE pgquorum_internal.replication_group IN SHARE ROW EXCLUSIVE MODE;  -- waits for schema changes (event_triggers.sql)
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
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog, pg_temp AS $$
BEGIN
  PERFORM pgquorum_internal.own_group(group_name);
  PERFORM pgquorum_internal.forget_earlier_join(site_conninfo);
  INSERT INTO pgquorum_internal.replication_site (site_id, conninfo) VALUES (id, site_conninfo);
  RETURN 'added';
END
$$;

-- Taken back when a join fails half-way: only a site that nothing was exchanged with.
CREATE FUNCTION pgquorum_internal.forget_site(id integer) RETURNS text
LANGUAGE sql VOLATILE SET search_path = pg_catalog, pg_temp
AS $$ DELETE FROM pgquorum_internal.replication_site WHERE site_id = id AND NOT has_slot; SELECT 'forgotten'; $$;

-- Runs at the member that a new site joins through. Tells it what it needs to know.
CREATE FUNCTION pgquorum_internal.admit_site(group_name text, encoding text, identity text, site_conninfo text)
RETURNS json LANGUAGE plpgsql VOLATILE SECURITY DEFINER SET search_path = pg_catalog, pg_temp AS $$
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
  LOCK TABLE pgquorum_internal.membership_lock IN ROW EXCLUSIVE MODE;
  LOCK TABLE pgquorum_internal.replication_site IN SHARE ROW EXCLUSIVE MODE;
  tables := pgquorum_internal.tables_for_joiner();
  IF encoding <> getdatabaseencoding() THEN
    RAISE EXCEPTION 'the databases have different encodings' USING ERRCODE = '22023',
      DETAIL = format('%s there, %s here.', encoding, getdatabaseencoding());
  END IF;
  IF pgquorum_internal.ask_site(site_conninfo, 'SELECT pgquorum_internal.database_identity()') <> identity THEN
    RAISE EXCEPTION 'the new site is not reachable at the address that the other sites would use'
      USING ERRCODE = '22023', HINT = 'Give system.join_replication_group() own_conninfo: how others reach the new site.';
  END IF;
  PERFORM pgquorum_internal.forget_earlier_join(site_conninfo);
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

CREATE FUNCTION pgquorum_internal.quote_conninfo(value text) RETURNS text
LANGUAGE sql IMMUTABLE STRICT SET search_path = pg_catalog, pg_temp
AS $$ SELECT '''' || regexp_replace(value, E'([\\\\''])', E'\\\\\\1', 'g') || '''' $$;
REVOKE ALL ON FUNCTION pgquorum_internal.quote_conninfo(text) FROM PUBLIC;

-- Of another site as a user gives it: its database has the name of this one unless it says otherwise.
CREATE FUNCTION pgquorum_internal.site_conninfo(conninfo text) RETURNS text
LANGUAGE plpgsql STABLE SET search_path = pg_catalog, pg_temp AS $$
BEGIN
  IF conninfo IS NULL THEN
    RAISE EXCEPTION 'the connection string must not be null' USING ERRCODE = '22023',
      HINT = 'For example: host=site2 port=5432 user=postgres dbname=app';
  ELSIF conninfo ~ '^postgres(ql)?://' THEN
    conninfo := pgquorum_internal.uri_as_keywords(conninfo);
  END IF;
  RETURN format('dbname=%s ', pgquorum_internal.quote_conninfo(current_database())) || conninfo;
END
$$;

-- Unless it is given: the same credentials, another place. What stands last in a connection string counts.
CREATE FUNCTION pgquorum_internal.own_conninfo(conninfo text, given text) RETURNS text
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog, pg_temp AS $$
DECLARE
  address text;
BEGIN
  IF given IS NOT NULL THEN
    RETURN pgquorum_internal.site_conninfo(given);
  END IF;
  address := pgquorum_internal.ask_site(conninfo, 'SELECT pg_catalog.host(pg_catalog.inet_client_addr())');
  IF address IS NULL THEN  -- through a socket of this machine
    -- The first item of the list, which is in double quotes or ends at a comma.
    address := btrim(current_setting('unix_socket_directories'));
    address := coalesce(replace(substring(address FROM '^"((?:[^"]|"")*)"'), '""', '"'), btrim(split_part(address, ',', 1)));
    address := coalesce(nullif(address, ''), 'localhost');
  END IF;
  RETURN conninfo || format(' hostaddr='''' host=%s port=%s dbname=%s', pgquorum_internal.quote_conninfo(address),
                            current_setting('port'), pgquorum_internal.quote_conninfo(current_database()));
END
$$;

CREATE FUNCTION system.join_replication_group(name text, conninfo text, own_conninfo text DEFAULT NULL, copy_schema boolean DEFAULT false)
RETURNS integer LANGUAGE plpgsql VOLATILE PARALLEL UNSAFE SET search_path = pg_catalog, pg_temp AS $$
DECLARE
  member text;
  own text;
  answer json;
  other record;
  told text[] := '{}';
  contents jsonb;
BEGIN
  PERFORM pgquorum_internal.hide_statement();
  PERFORM pgquorum_internal.check_replication_server();
  LOCK TABLE pgquorum_internal.replication_group IN SHARE ROW EXCLUSIVE MODE;  -- also tells join_has_failed() that it goes on
  PERFORM pgquorum_internal.check_group_free();
  IF copy_schema THEN
    PERFORM pgquorum_internal.require_empty_database();
  END IF;
  member := pgquorum_internal.site_conninfo(conninfo);
  own := pgquorum_internal.own_conninfo(member, own_conninfo);
  IF pgquorum_internal.ask_site(member, 'SELECT pgquorum_internal.database_identity()')
     = pgquorum_internal.database_identity() THEN
    RAISE EXCEPTION 'the connection string leads to this database itself' USING ERRCODE = '22023';
  END IF;
  answer := pgquorum_internal.ask_site_privately(member, format('SELECT pgquorum_internal.admit_site(%L, %L, %L, $1)',
    name, getdatabaseencoding(), pgquorum_internal.database_identity()), own)::json;
  told := ARRAY[member];
  BEGIN
    FOR other IN SELECT * FROM json_to_recordset(answer -> 'sites') AS s(site_id integer, conninfo text) LOOP
      PERFORM pgquorum_internal.ask_site_privately(other.conninfo,
        format('SELECT pgquorum_internal.add_site(%L, %s, $1)', name, answer ->> 'site_id'), own);
      told := told || other.conninfo;
      INSERT INTO pgquorum_internal.replication_site (site_id, conninfo) VALUES (other.site_id, other.conninfo);
    END LOOP;
    contents := pgquorum_internal.contents_of_group(name, member, answer::jsonb);
    IF copy_schema THEN
      PERFORM pgquorum_internal.copy_schema(member);
    END IF;
    INSERT INTO pgquorum_internal.replication_site (site_id, conninfo, copy_pending)
    VALUES ((answer ->> 'through')::integer, member, contents -> 'tables' <> '[]');
    INSERT INTO pgquorum_internal.departed_site (site_id) SELECT d::integer FROM json_array_elements_text(answer -> 'departed') d;
    INSERT INTO pgquorum_internal.replication_group (name, deletions_forgotten_before, writers_before, conflict_strategy, primary_site,
                                                     write_quorum, site_id, conflict_function, inserts, deletions)
    VALUES ($1, (answer ->> 'line')::timestamptz, (answer ->> 'writers')::integer[],
            answer ->> 'conflict_strategy', (answer ->> 'primary_site')::integer, (answer ->> 'write_quorum')::integer,
            (answer ->> 'site_id')::integer, answer ->> 'conflict_function', answer ->> 'inserts', answer ->> 'deletions');
    PERFORM pgquorum_internal.take_site_id((answer ->> 'site_id')::integer);
    PERFORM pgquorum_internal.check_former_folding((answer #> '{rules,folding}')::jsonb);
    PERFORM pgquorum_internal.take_group_rules($1, (answer ->> 'site_id')::integer, (answer -> 'rules')::jsonb);
    PERFORM pgquorum_internal.take_contents(contents);
  EXCEPTION WHEN OTHERS OR query_canceled THEN
    PERFORM pgquorum_internal.withdraw_join(place, (answer ->> 'site_id')::integer) FROM unnest(told) place;
    RAISE;
  END;
  RETURN (answer ->> 'site_id')::integer;
END
$$;
COMMENT ON FUNCTION system.join_replication_group(text, text, text, boolean) IS
  'makes this database a site of the group that another one is in, and tells all sites; returns its site id. copy_schema: first creates the objects of that database in this empty one';

-- sql/replication/site_passwords.sql
-- Multi-master: the connection strings of sites may contain passwords, which must reach no server log and no reader.

-- pg_read_all_data reads every table, including pg_statistic and TOAST tables, but does not bypass row-level security.
ALTER TABLE pgquorum_internal.replication_site ENABLE ROW LEVEL SECURITY,
  ALTER conninfo SET STATISTICS 0, ALTER parent_conninfo SET STATISTICS 0,
  ALTER conninfo SET STORAGE MAIN, ALTER parent_conninfo SET STORAGE MAIN;

CREATE FUNCTION pgquorum_internal.ask_site_privately(conninfo text, statement text, VARIADIC parameters text[]) RETURNS text
LANGUAGE c VOLATILE STRICT PARALLEL UNSAFE AS '$libdir/pgquorum_replication', 'pgquorum_ask_site';
COMMENT ON FUNCTION pgquorum_internal.ask_site_privately(text, text, text[]) IS 'ask_site() with parameters that the other site does not log';

-- Keeps the caller's statement, and the values in it, out of the server log for the rest of the transaction, as far as it is not
-- there yet. Only a superuser can.
CREATE FUNCTION pgquorum_internal.hide_statement() RETURNS void
LANGUAGE sql VOLATILE SET search_path = pg_catalog, pg_temp AS $$
  SELECT count(set_config(name, value, true))
  FROM (VALUES ('log_min_error_statement', 'panic'), ('debug_print_parse', 'off'), ('debug_print_plan', 'off'),
               ('debug_print_rewritten', 'off')) s(name, value)
  WHERE (SELECT rolsuper FROM pg_roles WHERE rolname = current_user)
$$;

-- For the history of schema changes. Quoting has too many forms to find a password's end, so the rest of the statement goes.
CREATE FUNCTION pgquorum_internal.without_password(statement text) RETURNS text
LANGUAGE plpgsql IMMUTABLE SET search_path = pg_catalog, pg_temp AS $$
BEGIN
  RETURN regexp_replace(statement, '\m(password)(\s*(=|(e|u&)?''|\$|/\*|--)).*', '\1 (omitted)', 'i');
END
$$;

REVOKE ALL ON FUNCTION pgquorum_internal.ask_site_privately(text, text, text[]), pgquorum_internal.hide_statement(),
  pgquorum_internal.without_password(text) FROM PUBLIC;

-- sql/replication/table_owner.sql
-- Statements on users' tables run as the table's owner, in a security-restricted operation: even planning one can call the
-- owner's functions. A statement is given as the text before and after the table's name. If partitions have other owners, it
-- runs once for each partition, so callers must be able to combine several results.
--
-- The statement's functions, operators and types are resolved on the caller's search path, pg_catalog. Only the owner's code that
-- it reaches gets the owner's path.

CREATE FUNCTION pgquorum_internal.query_as_owner(target regclass, head text, tail text) RETURNS SETOF text
LANGUAGE c VOLATILE STRICT PARALLEL UNSAFE AS '$libdir/pgquorum_replication', 'pgquorum_query_as_owner';
COMMENT ON FUNCTION pgquorum_internal.query_as_owner(regclass, text, text) IS 'first column of a query that the table''s owner runs';

CREATE FUNCTION pgquorum_internal.write_as_owner(target regclass, head text, tail text) RETURNS bigint
LANGUAGE c VOLATILE STRICT PARALLEL UNSAFE AS '$libdir/pgquorum_replication', 'pgquorum_write_as_owner';
COMMENT ON FUNCTION pgquorum_internal.write_as_owner(regclass, text, text) IS 'number of rows changed by a statement that the table''s owner runs';

CREATE FUNCTION pgquorum_internal.plan_as_owner(target regclass, head text, tail text) RETURNS SETOF text
LANGUAGE c VOLATILE STRICT PARALLEL UNSAFE AS '$libdir/pgquorum_replication', 'pgquorum_plan_as_owner';
COMMENT ON FUNCTION pgquorum_internal.plan_as_owner(regclass, text, text) IS
  'names of open cursors for a query that the table''s owner plans and the caller runs; it must not compute with the table''s columns';

CREATE FUNCTION pgquorum_internal.has_rows(target regclass) RETURNS boolean
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog, pg_temp AS $$
BEGIN
  RETURN EXISTS (SELECT FROM pgquorum_internal.query_as_owner(target, 'SELECT 1 FROM', 'LIMIT 1'));
END
$$;

-- The value of `aggregate` over the rows r of query_as_owner() at every site, in the order of all_sites(). A site that still has
-- the functions of release 0.1.0 runs the query itself.
CREATE FUNCTION pgquorum_internal.ask_all_owners(aggregate text, table_name text, head text, tail text) RETURNS text[]
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog, pg_temp SET timezone = 'UTC' SET datestyle = 'ISO'
SET intervalstyle = 'postgres' SET extra_float_digits = 3 SET bytea_output = 'hex' AS $$
DECLARE
  statements text[];
  own text;
BEGIN
  SELECT array_agg(format(CASE WHEN found_there IS NULL THEN 'SELECT %s FROM (%3$s %2$s %4$s) q(r)'
                               ELSE 'SELECT %s FROM pgquorum_internal.query_as_owner(%L, %L, %L) r' END,
                          aggregate, table_name, head, tail) ORDER BY n)
  INTO statements
  FROM unnest(pgquorum_internal.ask_all_sites('SELECT to_regproc(''pgquorum_internal.query_as_owner'')')) WITH ORDINALITY s(found_there, n);
  PERFORM pgquorum_internal.send_to_sites(ARRAY(SELECT conninfo FROM pgquorum_internal.replication_site ORDER BY site_id), statements[2:]);
  EXECUTE statements[1] INTO own;
  RETURN own || pgquorum_internal.answers_of_sites();
END
$$;

REVOKE ALL ON FUNCTION pgquorum_internal.query_as_owner(regclass, text, text), pgquorum_internal.write_as_owner(regclass, text, text),
  pgquorum_internal.plan_as_owner(regclass, text, text), pgquorum_internal.has_rows(regclass),
  pgquorum_internal.ask_all_owners(text, text, text, text) FROM PUBLIC;

-- sql/replication/row_state.sql
-- Multi-master: what is kept beside rows whose state is more than two stamps (multimaster/conflict/kept.h),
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

-- Rows that are not in their table because of others (sql/replication/replication_references.sql). What is known of them is in
-- row_state, for no row.
CREATE TABLE pgquorum_internal.displaced_row (
  relation oid,
  key bytea,
  site_id integer NOT NULL, written_at timestamptz NOT NULL, -- of the write that would be shown; 0: older than replication
  reason text NOT NULL,
  row_value json NOT NULL,
  displaced_at timestamptz NOT NULL DEFAULT clock_timestamp(),
  column_names text[], texts text[], -- only of a row without a key, which has no row_state
  PRIMARY KEY (relation, key)
);
CREATE INDEX ON pgquorum_internal.displaced_row (written_at, site_id);

CREATE VIEW system.displaced_rows AS
SELECT relation::regclass::text AS table_name, site_id, written_at, reason, displaced_at,
       CASE WHEN pg_catalog.pg_has_role('pgquorum_admin', 'USAGE') THEN row_value END AS row_value
FROM pgquorum_internal.displaced_row;
COMMENT ON VIEW system.displaced_rows IS
  'rows of replicated tables that are withheld at all sites because they would violate a constraint; they return automatically '
  'once the conflict is gone';
COMMENT ON COLUMN system.displaced_rows.site_id IS 'site that last wrote the row';
COMMENT ON COLUMN system.displaced_rows.reason IS 'the unique index or foreign key that it would violate';
COMMENT ON COLUMN system.displaced_rows.row_value IS 'the row; visible to pgquorum_admin';
REVOKE ALL ON system.displaced_rows FROM PUBLIC;
GRANT SELECT ON system.displaced_rows TO pgquorum_monitor;

-- The type that values of a column have: a domain is looked through.
CREATE FUNCTION pgquorum_internal.base_type(type oid) RETURNS oid
LANGUAGE plpgsql STABLE STRICT SET search_path = pg_catalog, pg_temp AS $$
DECLARE
  base oid := (SELECT typbasetype FROM pg_type WHERE oid = type);
BEGIN
  RETURN CASE WHEN base = 0 THEN type ELSE pgquorum_internal.base_type(base) END;
END
$$;

CREATE FUNCTION pgquorum_internal.has_merging_columns(relation regclass) RETURNS boolean
LANGUAGE plpgsql STABLE SET search_path = pg_catalog, pg_temp AS $$
BEGIN
  RETURN pgquorum_internal.merging_columns(relation) <> '[]';
END
$$;

-- How the conflicts of a table are decided. Without a strategy: as the group says.
CREATE TYPE pgquorum_internal.table_rules AS (strategy text, primary_site integer, column_level boolean, conflict_function text,
  key_updates boolean, deletions text, inserts text);

-- As the functions of schema system are told them. last_writer_wins goes by two names.
CREATE FUNCTION pgquorum_internal.declared_rules(strategy text, primary_site integer, column_level boolean, conflict_function regproc,
  key_updates boolean, inserts text, deletions text) RETURNS pgquorum_internal.table_rules
LANGUAGE plpgsql STABLE SET search_path = pg_catalog, pg_temp AS $$
BEGIN
  RETURN ROW(replace(strategy, 'last_write_wins', 'last_writer_wins'), primary_site, coalesce(column_level, false),
             pgquorum_internal.qualified_name(conflict_function), coalesce(key_updates, false),
             replace(deletions, 'last_write_wins', 'last_writer_wins'),
             replace(inserts, 'last_write_wins', 'last_writer_wins'))::pgquorum_internal.table_rules;
END
$$;

CREATE FUNCTION pgquorum_internal.rules_of(r pgquorum_internal.replicated_table) RETURNS pgquorum_internal.table_rules
LANGUAGE sql IMMUTABLE AS $$ SELECT r.conflict_strategy, r.primary_site, r.column_level, r.conflict_function, r.key_updates, r.deletions, r.inserts $$;

CREATE FUNCTION pgquorum_internal.effective_rules(declared pgquorum_internal.table_rules) RETURNS pgquorum_internal.table_rules
LANGUAGE plpgsql STABLE SET search_path = pg_catalog, pg_temp AS $$
BEGIN
  RETURN (SELECT CASE WHEN declared.strategy IS NULL
                      THEN ROW(conflict_strategy, coalesce(declared.primary_site, primary_site), declared.column_level,
                               coalesce(declared.conflict_function, conflict_function), declared.key_updates,
                               coalesce(declared.deletions, deletions), coalesce(declared.inserts, inserts))::pgquorum_internal.table_rules
                      ELSE declared END
          FROM pgquorum_internal.replication_group);
END
$$;

-- What fits together. `merging`: the table has columns of replicated types.
CREATE FUNCTION pgquorum_internal.check_strategy(r pgquorum_internal.table_rules, merging boolean)
RETURNS void LANGUAGE plpgsql STABLE SET search_path = pg_catalog, pg_temp AS $$
DECLARE
  by_kind text[] := array_remove(ARRAY[r.inserts, r.deletions], NULL);
  used text[] := r.strategy || by_kind;
  by_stamp boolean := r.strategy IN ('last_writer_wins', 'error', 'skip');
BEGIN
  IF r.strategy IS NULL OR r.strategy NOT IN ('last_writer_wins', 'first_write_wins', 'primary', 'custom', 'vector_clock',
                                              'multi_value', 'error', 'skip') THEN
    RAISE EXCEPTION 'unknown conflict strategy "%"', coalesce(r.strategy, 'NULL')
      USING ERRCODE = '22023',
      HINT = 'Valid strategies are last_writer_wins, first_write_wins, primary, custom, vector_clock, multi_value, error and skip.';
  ELSIF 'primary' = ANY (used) AND r.primary_site IS NULL THEN
    RAISE EXCEPTION 'strategy primary needs a site' USING ERRCODE = '22023', HINT = 'Give primary_site: the number of the site whose writes win.';
  ELSIF 'primary' <> ALL (used) AND r.primary_site IS NOT NULL THEN
    RAISE EXCEPTION 'strategy % does not accept a primary site', r.strategy USING ERRCODE = '22023';
  ELSIF r.primary_site NOT BETWEEN 1 AND 65535 THEN
    RAISE EXCEPTION 'there is no site %', r.primary_site USING ERRCODE = '22023';
  ELSIF r.strategy = 'custom' AND r.conflict_function IS NULL THEN
    RAISE EXCEPTION 'strategy custom needs a function' USING ERRCODE = '22023',
      HINT = 'Give conflict_function: the function that decides between two versions of a row, at every site.';
  ELSIF r.strategy <> 'custom' AND r.conflict_function IS NOT NULL THEN
    RAISE EXCEPTION 'strategy % does not accept a conflict function', r.strategy
      USING ERRCODE = '22023', HINT = 'Use strategy custom.';
  ELSIF r.strategy IN ('custom', 'multi_value') AND r.column_level THEN
    RAISE EXCEPTION 'strategy % applies to whole rows', r.strategy USING ERRCODE = '22023', HINT = 'Use it without column_level.';
  ELSIF r.deletions NOT IN ('win', 'lose', 'last_writer_wins', 'first_write_wins', 'primary', 'error', 'skip') THEN
    RAISE EXCEPTION 'invalid conflict strategy for deletions: "%"', r.deletions USING ERRCODE = '22023',
      HINT = 'Valid values are win, lose, last_writer_wins, first_write_wins, primary, error and skip; NULL uses the general '
             'conflict strategy.';
  ELSIF r.inserts NOT IN ('last_writer_wins', 'first_write_wins', 'primary', 'error', 'skip') THEN
    RAISE EXCEPTION 'invalid conflict strategy for inserts: "%"', r.inserts USING ERRCODE = '22023',
      HINT = 'Valid values are last_writer_wins, first_write_wins, primary, error and skip; NULL uses the general conflict '
             'strategy.';
  ELSIF r.strategy = 'multi_value' AND by_kind <> '{}' THEN
    RAISE EXCEPTION 'strategy multi_value keeps all versions for every kind of conflict'
      USING ERRCODE = '22023', HINT = 'Use it without inserts and deletions.';
  ELSIF by_stamp AND NOT by_kind <@ ARRAY['last_writer_wins', 'error', 'skip'] THEN
    RAISE EXCEPTION 'strategy % supports only last_writer_wins, error and skip for inserts and deletions', r.strategy
      USING ERRCODE = '22023',
      DETAIL = 'It compares only the commit timestamps of the last writes.',
      HINT = 'Use vector_clock, which shows the later write as last_writer_wins does, primary, first_write_wins or custom.';
  ELSIF NOT by_stamp AND by_kind && ARRAY['error', 'skip'] THEN
    RAISE EXCEPTION 'strategy % does not support error and skip for inserts and deletions', r.strategy USING ERRCODE = '22023',
      HINT = 'Use last_writer_wins for the other conflicts.';
  ELSIF used && ARRAY['error', 'skip'] AND r.key_updates THEN
    RAISE EXCEPTION 'strategies error and skip do not support key updates'
      USING ERRCODE = '22023', HINT = 'Use them without key_updates.';
  ELSIF used && ARRAY['error', 'skip'] AND (r.column_level OR merging) THEN
    RAISE EXCEPTION 'strategies error and skip apply to whole rows, and leave sites different'
      USING ERRCODE = '22023', HINT = 'Use another strategy for tables with column-level merging, counters or columns of replicated types.';
  END IF;
END
$$;

CREATE FUNCTION pgquorum_internal.qualified_name(f regproc) RETURNS text
LANGUAGE plpgsql STABLE STRICT SET search_path = pg_catalog, pg_temp AS $$
BEGIN
  RETURN (SELECT format('%I.%I', n.nspname, p.proname) FROM pg_proc p JOIN pg_namespace n ON n.oid = p.pronamespace WHERE p.oid = f);
END
$$;

-- Of strategy custom, as this site has it: raises when it cannot decide about rows of the table.
CREATE FUNCTION pgquorum_internal.check_conflict_function(relation regclass, function_name text) RETURNS void
LANGUAGE plpgsql STABLE SET search_path = pg_catalog, pg_temp AS $$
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
    RAISE EXCEPTION 'function % cannot resolve conflicts of table "%"', function_name, relation USING ERRCODE = '42883',
      DETAIL = format('No function with the required argument and result types exists at site %s.',
                      (SELECT g.site_id FROM pgquorum_internal.replication_group g)), HINT = wanted;
  ELSIF p.provolatile <> 'i' OR p.proisstrict THEN
    RAISE EXCEPTION 'function % cannot resolve conflicts of table "%"', function_name, relation USING ERRCODE = '22023',
      DETAIL = CASE WHEN p.proisstrict THEN 'It is strict; a row that was deleted is null.'
                    ELSE 'It is not immutable: sites might decide differently.' END, HINT = wanted;
  END IF;
END
$$;

-- What the guard of a table is told, as arguments of its trigger. Without any: last_writer_wins of plain columns.
CREATE FUNCTION pgquorum_internal.guard_arguments(relation regclass, declared pgquorum_internal.table_rules) RETURNS text
LANGUAGE plpgsql STABLE SET search_path = pg_catalog, pg_temp AS $$
DECLARE
  r pgquorum_internal.table_rules := pgquorum_internal.effective_rules(declared);
  has_counters boolean := pgquorum_internal.check_counters(relation, r);
BEGIN
  IF array_remove(ARRAY[r.strategy, r.inserts, r.deletions], NULL) <@ ARRAY['last_writer_wins'] AND NOT r.column_level
     AND NOT has_counters AND NOT pgquorum_internal.has_merging_columns(relation) THEN
    RETURN CASE WHEN r.key_updates THEN '''key_updates''' ELSE '' END;
  END IF;
  RETURN (SELECT string_agg(quote_literal(a), ', ') FROM unnest(ARRAY[
    'site=' || (SELECT g.site_id::text FROM pgquorum_internal.replication_group g),
    'strategy=' || r.strategy,
    'primary=' || r.primary_site::text, 'inserts=' || r.inserts,
    CASE WHEN r.strategy = 'custom' THEN 'function=' || r.conflict_function END,
    CASE WHEN r.column_level THEN 'column_level' END, CASE WHEN r.key_updates THEN 'key_updates' END,
    'deletions=' || r.deletions]) a WHERE a IS NOT NULL);
END
$$;

-- Sessions that begin from now on write replicated values under this site's number.
CREATE FUNCTION pgquorum_internal.take_site_id(id integer) RETURNS void
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog, pg_temp AS $$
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
  'rows with several concurrent versions from different sites; the next write of such a row replaces all of them';

CREATE FUNCTION system.choose_row_version(table_name regclass, key jsonb, site_id integer) RETURNS void
LANGUAGE plpgsql VOLATILE PARALLEL UNSAFE SET search_path = pg_catalog, pg_temp AS $$
DECLARE
  v record;
  chosen jsonb;
  shown boolean;
  condition text := (SELECT string_agg(format('%I = %L', k, choose_row_version.key ->> k), ' AND ')
                     FROM jsonb_object_keys(choose_row_version.key) k);
  columns text;
  own_rows text := (SELECT CASE WHEN relkind = 'p' THEN '' ELSE 'ONLY ' END || table_name::text FROM pg_class WHERE oid = table_name);
BEGIN
  SELECT * INTO v FROM system.row_versions(table_name) r
  WHERE r.key = choose_row_version.key AND r.site_id = choose_row_version.site_id;
  IF NOT FOUND THEN
    RAISE EXCEPTION 'there is no such version of a row of table "%"', coalesce(table_name::text, 'NULL') USING ERRCODE = '42704',
      HINT = 'system.row_versions() shows those that there are.';
  END IF;
  IF v.deleted THEN
    EXECUTE format('DELETE FROM %s WHERE %s', own_rows, condition);
    RETURN;
  END IF;
  -- What merges stays as it is; its json is no state.
  chosen := v.row_value::jsonb - ARRAY(SELECT a.attname::text FROM pg_attribute a JOIN pg_type t ON t.oid = a.atttypid
                                       WHERE a.attrelid = table_name AND t.typnamespace = 'crdt'::regnamespace);
  EXECUTE format('SELECT EXISTS (SELECT FROM %s WHERE %s)', own_rows, condition) INTO shown;
  -- Columns that only defaults may be assigned to stay; there is always one that can be: a key stays the same by it.
  SELECT string_agg(quote_ident(a.attname), ', ' ORDER BY a.attnum) INTO columns
  FROM pg_attribute a JOIN pg_type t ON t.oid = a.atttypid
  WHERE a.attrelid = table_name AND a.attnum > 0 AND NOT a.attisdropped AND a.attgenerated = ''
    AND t.typnamespace <> 'crdt'::regnamespace AND NOT (shown AND a.attidentity = 'a');
  IF shown THEN
    EXECUTE format('UPDATE %4$s SET (%2$s) = (SELECT %2$s FROM jsonb_populate_record(NULL::%1$s, $1)) WHERE %3$s',
                   table_name, columns, condition, own_rows) USING chosen;
  ELSE
    EXECUTE format('INSERT INTO %1$s (%2$s) OVERRIDING SYSTEM VALUE SELECT %2$s FROM jsonb_populate_record(NULL::%1$s, $1)',
                   table_name, columns) USING chosen;
  END IF;
END
$$;
COMMENT ON FUNCTION system.choose_row_version(regclass, jsonb, integer) IS
  'sets a row at every site to the version written by one site; for key and sites see system.row_versions()';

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

-- sql/replication/table_keys.sql
-- Multi-master: what identifies the rows of a table, and when a table without a primary key can be updated (docs/design/0032).

CREATE FUNCTION pgquorum_internal.key_index(target regclass) RETURNS oid
LANGUAGE c STABLE STRICT PARALLEL UNSAFE AS '$libdir/pgquorum_replication', 'pgquorum_key_index';
COMMENT ON FUNCTION pgquorum_internal.key_index(regclass) IS
  'the primary key, or else the unique index over NOT NULL columns that every site chooses; NULL: the table has no key';

CREATE FUNCTION pgquorum_internal.has_key(target regclass) RETURNS boolean
LANGUAGE plpgsql STABLE SET search_path = pg_catalog, pg_temp AS $$
BEGIN
  RETURN pgquorum_internal.key_index(target) IS NOT NULL;
END
$$;

CREATE FUNCTION pgquorum_internal.has_primary_key(target regclass) RETURNS boolean
LANGUAGE plpgsql STABLE SET search_path = pg_catalog, pg_temp AS $$
BEGIN
  RETURN EXISTS (SELECT FROM pg_index WHERE indrelid = target AND indisprimary);
END
$$;

-- Whether a table can be updated and deleted from while it has no primary key. Release 0.2.0 cannot apply such changes, so a table
-- gets its row once all sites are newer. No older site can join from then on (describe_table).
CREATE TABLE pgquorum_internal.changeable_table (
  relation oid PRIMARY KEY,
  changeable boolean NOT NULL -- false: it was added as insert-only
);

-- Asks the other sites only as long as no table is changeable.
CREATE FUNCTION pgquorum_internal.allow_changes(target oid) RETURNS void
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog, pg_temp AS $$
BEGIN
  IF EXISTS (SELECT FROM pgquorum_internal.changeable_table WHERE relation = target) THEN
    RETURN;
  END IF;
  IF NOT EXISTS (SELECT FROM pgquorum_internal.changeable_table WHERE changeable) THEN
    IF NOT pgquorum_internal.all_sites_are_current() THEN
      RETURN;
    END IF;
  END IF;
  INSERT INTO pgquorum_internal.changeable_table VALUES (target, true) ON CONFLICT DO NOTHING;
END
$$;

-- When a table is added or altered, so that its first update needs no other site.
CREATE FUNCTION pgquorum_internal.try_allow_changes(target oid) RETURNS void
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog, pg_temp AS $$
BEGIN
  IF NOT pgquorum_internal.has_primary_key(target) THEN
    BEGIN
      PERFORM pgquorum_internal.allow_changes(target);
    EXCEPTION WHEN connection_failure THEN
      NULL;  -- that update asks again
    END;
  END IF;
END
$$;

-- For the capture trigger.
CREATE FUNCTION pgquorum_internal.require_changeable(target regclass) RETURNS void
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog, pg_temp AS $$
DECLARE
  allowed boolean;
BEGIN
  PERFORM pgquorum_internal.allow_changes(target);
  allowed := (SELECT changeable FROM pgquorum_internal.changeable_table WHERE relation = target);
  IF allowed IS NOT TRUE THEN
    RAISE EXCEPTION 'cannot update or delete rows of insert-only table "%"', target USING ERRCODE = '0A000',
      DETAIL = CASE WHEN NOT allowed THEN 'It was added with insert_only => true, and has no primary key.'
                    ELSE 'It has no primary key, and a site of the group still has the functions of an older release.' END,
      HINT = CASE WHEN NOT allowed THEN 'Add a primary key to the table.' ELSE 'Run ALTER EXTENSION pgquorum UPDATE at every site.' END;
  END IF;
END
$$;

REVOKE ALL ON FUNCTION pgquorum_internal.key_index(regclass), pgquorum_internal.has_key(regclass), pgquorum_internal.has_primary_key(regclass),
  pgquorum_internal.allow_changes(oid), pgquorum_internal.try_allow_changes(oid), pgquorum_internal.require_changeable(regclass) FROM PUBLIC;

-- sql/replication/transport.sql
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
COMMENT ON FUNCTION pgquorum_internal.senders() IS 'status reported by the sender processes; a lag of -1 is unknown';

CREATE FUNCTION pgquorum_internal.stream_stall(stage text, site_id integer) RETURNS text
LANGUAGE c VOLATILE STRICT PARALLEL SAFE AS '$libdir/pgquorum_replication', 'pgquorum_stream_stall';
COMMENT ON FUNCTION pgquorum_internal.stream_stall(text, integer) IS 'why stage decode (site 0), send or apply stands still; NULL: it does not';

CREATE FUNCTION pgquorum_internal.outbound_stall(site_id integer) RETURNS text
LANGUAGE sql VOLATILE SECURITY DEFINER SET search_path = pg_catalog, pg_temp
AS $$ SELECT coalesce(pgquorum_internal.stream_stall('decode', 0), pgquorum_internal.stream_stall('send', site_id)) $$;

-- Who holds the locks that an apply worker or its parallel workers wait for, as the end of a sentence.
CREATE FUNCTION pgquorum_internal.blockers_of(worker integer) RETURNS text
LANGUAGE sql VOLATILE SET search_path = pg_catalog, pg_temp AS $$
  SELECT ': it waits for a lock of ' || string_agg(DISTINCT CASE b WHEN 0 THEN 'a prepared transaction' ELSE 'process ' || b::text END, ', ')
  FROM pg_stat_activity a, unnest(pg_blocking_pids(a.pid)) b
  WHERE a.pid = worker OR a.backend_type = 'pgquorum replication applier' AND a.datname = current_database()
$$;

-- A standby has none: an unlogged table cannot even be named there, but where the statement is planned when it runs.
CREATE FUNCTION pgquorum_internal.reported_activity() RETURNS SETOF pgquorum_internal.replication_activity
LANGUAGE plpgsql STABLE SECURITY DEFINER SET search_path = pg_catalog, pg_temp AS $$
DECLARE
  a pgquorum_internal.replication_activity;
  stall text;
BEGIN
  IF pg_is_in_recovery() THEN
    RETURN;
  END IF;
  FOR a IN SELECT * FROM pgquorum_internal.replication_activity LOOP
    stall := pgquorum_internal.stream_stall('apply', a.site_id);
    IF stall IS NOT NULL AND (a.state = 'streaming' OR a.state = 'connecting' AND a.last_error IS NULL) THEN
      a.state := replace(a.state, 'streaming', 'stalled');
      a.last_error := concat(stall, pgquorum_internal.blockers_of(a.pid));
    END IF;
    RETURN NEXT a;
  END LOOP;
END
$$;
COMMENT ON FUNCTION pgquorum_internal.reported_activity() IS 'last status reported by the apply workers, unless they have stalled since';

CREATE FUNCTION pgquorum_internal.spool_state(OUT decoded_lsn pg_lsn, OUT spooled_bytes bigint, OUT write_delay_ms integer)
LANGUAGE c VOLATILE PARALLEL SAFE AS '$libdir/pgquorum_replication', 'pgquorum_spool_state';
COMMENT ON FUNCTION pgquorum_internal.spool_state() IS 'status reported by the decoder process';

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
REVOKE ALL ON FUNCTION pgquorum_internal.stream_stall(text, integer), pgquorum_internal.outbound_stall(integer),
  pgquorum_internal.blockers_of(integer) FROM PUBLIC;
GRANT EXECUTE ON FUNCTION pgquorum_internal.outbound_stall(integer) TO pgquorum_monitor;
REVOKE ALL ON PROCEDURE pgquorum_internal.send_changes(integer, integer, integer, pg_lsn) FROM PUBLIC;

-- The server shows origins to superusers only, also through a view.
CREATE FUNCTION pgquorum_internal.applied_of(site integer) RETURNS pg_lsn
LANGUAGE plpgsql VOLATILE SECURITY DEFINER SET search_path = pg_catalog, pg_temp AS $$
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
COMMENT ON VIEW system.replication_peers IS 'one row for each other site: replication status in both directions';
COMMENT ON COLUMN system.replication_peers.state IS
  'starting, connecting, streaming, stalled (no progress for 5 s, or a process has exited), copying (this site joins, or that one has failed over, and its rows are taken), parked (its clock is ahead of ours), clock ahead (by more than pgquorum.replication_clock_limit: its changes are not taken), retrying (a transaction failed), slot lost (it no longer keeps what this site lacks) or diverged (its new primary lacks what this site has); NULL on a standby';
COMMENT ON COLUMN system.replication_peers.last_error IS 'why it is not streaming';
COMMENT ON COLUMN system.replication_peers.transactions IS 'applied here since the worker started';
COMMENT ON COLUMN system.replication_peers.row_changes IS 'in these transactions';
COMMENT ON COLUMN system.replication_peers.conflicts IS 'since the worker started; system.replication_totals counts all';
COMMENT ON COLUMN system.replication_peers.repeats IS
  'transactions rolled back and retried since the worker started, because of lock conflicts or errors';
COMMENT ON COLUMN system.replication_peers.dead_letters IS 'dead letters from that site that have not been discarded';
COMMENT ON COLUMN system.replication_peers.applied_lsn IS 'position of that site up to which its changes are applied here';
COMMENT ON COLUMN system.replication_peers.reported_at IS 'time of the worker''s last report; it reports on every change';
COMMENT ON COLUMN system.replication_peers.sending IS 'that site is connected and receives';
COMMENT ON COLUMN system.replication_peers.parked IS
  'unapplied changes for that site exceeded pgquorum.replication_spool_size: none are retained for it until it calls '
  'system.resume_replication_site()';
COMMENT ON COLUMN system.replication_peers.sent_lsn IS 'position here up to which changes were sent to that site';
COMMENT ON COLUMN system.replication_peers.received_lsn IS 'local position up to which that site last reported receiving changes';
COMMENT ON COLUMN system.replication_peers.durable_lsn IS
  'local position up to which that site has flushed changes to disk, applied or not';
COMMENT ON COLUMN system.replication_peers.acknowledged_lsn IS 'position here up to which that site has applied durably; NULL until it has said so, as while it copies this site''s rows';
COMMENT ON COLUMN system.replication_peers.unacknowledged_bytes IS 'WAL written here since';
COMMENT ON COLUMN system.replication_peers.sent_bytes IS 'on the wire, since that site connected';
COMMENT ON COLUMN system.replication_peers.send_lag_ms IS
  'time from sending a change until it is acknowledged as durably applied: the latest measurement, or the current wait if longer';
COMMENT ON COLUMN system.replication_peers.received_lag_ms IS 'time from sending a change until that site reported receiving it';
COMMENT ON COLUMN system.replication_peers.durable_lag_ms IS 'time from sending a change until that site reported it flushed';
COMMENT ON COLUMN system.replication_peers.clock_ahead_ms IS
  'that site''s clock minus this one''s, minus the message delay; updated when it changes by 100 ms';
REVOKE ALL ON system.replication_peers FROM PUBLIC;
GRANT SELECT ON system.replication_peers TO pgquorum_monitor;

-- sql/replication/replicated_tables.sql
-- Multi-master: tables of a group.

-- A table and then, if it is partitioned, its partitions at all levels.
CREATE FUNCTION pgquorum_internal.parts_of(relation regclass) RETURNS SETOF regclass
LANGUAGE c STABLE STRICT PARALLEL UNSAFE ROWS 1 AS '$libdir/pgquorum_replication', 'pgquorum_parts_of';
-- By their numbers.
CREATE FUNCTION pgquorum_internal.column_names(target regclass) RETURNS jsonb
LANGUAGE c STABLE STRICT PARALLEL UNSAFE AS '$libdir/pgquorum_replication', 'pgquorum_column_names';
-- Whether a column has a type that is not PostgreSQL's own.
CREATE FUNCTION pgquorum_internal.has_custom_types(target regclass) RETURNS boolean
LANGUAGE c STABLE STRICT PARALLEL UNSAFE AS '$libdir/pgquorum_replication', 'pgquorum_has_custom_types';
CREATE FUNCTION pgquorum_internal.has_checks(target regclass) RETURNS boolean
LANGUAGE c STABLE STRICT PARALLEL UNSAFE AS '$libdir/pgquorum_replication', 'pgquorum_has_checks';
-- Whether equal keys of such an index have equal bytes.
CREATE FUNCTION pgquorum_internal.has_canonical_bytes(classes oidvector, collations oidvector) RETURNS boolean
LANGUAGE c STABLE STRICT PARALLEL UNSAFE AS '$libdir/pgquorum_replication', 'pgquorum_has_canonical_bytes';
REVOKE ALL ON FUNCTION pgquorum_internal.column_names(regclass), pgquorum_internal.has_custom_types(regclass), pgquorum_internal.has_checks(regclass),
  pgquorum_internal.has_canonical_bytes(oidvector, oidvector) FROM PUBLIC;

-- What stands in the way of replicating a table, or one of its partitions.
CREATE FUNCTION pgquorum_internal.check_part(relation regclass, OUT problem text, OUT advice text)
LANGUAGE plpgsql STABLE SET search_path = pg_catalog, pg_temp AS $$
DECLARE
  c pg_class;
  pkey pg_index;
  late name := (SELECT tgname FROM pg_trigger WHERE tgrelid = relation AND tgtype & 3 = 3 -- BEFORE, FOR EACH ROW
                AND tgname > 'zz_pgquorum_guard' LIMIT 1);
  publication oid := (SELECT prpubid FROM pg_publication_rel WHERE prrelid = relation AND prattrs IS NOT NULL
                      AND (SELECT pubupdate OR pubdelete FROM pg_publication WHERE oid = prpubid) LIMIT 1);
  has_other_owner boolean;
  may_have_null_keys boolean;
  has_crdt_domain boolean;
BEGIN
  SELECT * INTO c FROM pg_class WHERE oid = relation;
  SELECT * INTO pkey FROM pg_index WHERE indrelid = relation AND indisprimary AND indisvalid;
  -- Most tables need none of these queries.
  IF pkey.indexrelid IS NULL THEN
    has_other_owner := c.relispartition AND NOT pgquorum_internal.has_key(relation)
      AND EXISTS (SELECT FROM pg_class WHERE oid = pg_partition_root(relation) AND NOT pg_has_role(c.relowner, relowner, 'USAGE'));
    may_have_null_keys := EXISTS (SELECT FROM pg_constraint k JOIN pg_index i ON i.indexrelid = pgquorum_internal.key_index(relation)
      WHERE k.conrelid = relation AND k.contype = 'n' AND NOT k.convalidated AND k.conkey && (i.indkey::smallint[])[0:i.indnkeyatts - 1]);
  END IF;
  IF pgquorum_internal.has_custom_types(relation) THEN
    has_crdt_domain := EXISTS (SELECT FROM pg_attribute a WHERE a.attrelid = relation AND a.attnum > 0 AND NOT a.attisdropped
      AND (SELECT (SELECT b.typnamespace FROM pg_type b WHERE b.oid = pgquorum_internal.base_type(t.oid))
           FROM pg_type t WHERE t.oid = a.atttypid AND t.typtype = 'd') = 'crdt'::regnamespace);
  END IF;
  IF c.relkind NOT IN ('r', 'p') OR c.relpersistence <> 'p' THEN
    problem := 'Only ordinary and partitioned tables can be replicated: no view, not temporary, not unlogged.';
  ELSIF c.relnamespace::regnamespace::text IN ('pg_catalog', 'information_schema', 'system', 'pgquorum_internal') THEN
    problem := 'It belongs to the system.';
  ELSIF c.relam = (SELECT oid FROM pg_am WHERE amname = 'fusion') THEN
    problem := 'It is a fusion table. Its changes are not in WAL, so they would not reach the other sites. A new table needs USING heap.';
    advice := format('ALTER TABLE %s SET ACCESS METHOD heap;', relation);
  ELSIF publication IS NOT NULL THEN
    problem := format('Publication "%s" has a list of its columns. PostgreSQL would refuse its updates and deletes, as a replicated table '
                      'has REPLICA IDENTITY FULL.', (SELECT pubname FROM pg_publication WHERE oid = publication));
    advice := 'Drop the publication, add the table, and create the publication again with system.create_publication().';
  ELSIF has_other_owner THEN
    problem := 'It is a partition without a primary key, and has another owner than the partitioned table.';
    advice := 'Add a primary key, or give the table and its partitions one owner.';
  ELSIF may_have_null_keys THEN
    problem := 'A unique index would be its key, but a NOT NULL constraint of its columns is not valid.';
    advice := 'Fill the column first, and add the constraint without NOT VALID.';
  ELSIF NOT pkey.indimmediate THEN
    problem := 'Its primary key is deferrable.';
  ELSIF EXISTS (SELECT FROM pg_index WHERE indrelid = relation AND (indisexclusion OR indisunique AND NOT indimmediate)) THEN
    problem := 'It has an exclusion constraint or a deferrable unique one.';
    advice := 'Use a unique constraint that is not deferrable.';
  ELSIF EXISTS (SELECT FROM pg_attribute WHERE attrelid = relation AND attgenerated <> ''
                AND attnum = ANY ((pkey.indkey::smallint[])[0:pkey.indnkeyatts - 1])) THEN
    problem := 'A column of its primary key is generated.';
  ELSIF has_crdt_domain THEN
    problem := 'It has a column of a domain over a replicated type; what a merge makes might not satisfy the domain.';
    advice := 'Use the type itself, and a CHECK of the table if need be.';
  ELSIF NOT pgquorum_internal.has_canonical_bytes(pkey.indclass, pkey.indcollation) THEN
    problem := 'The type or collation of its key does not guarantee that equal values have equal bytes, by which row metadata is found.';
    advice := 'Use a key of integers, numeric, text, citext, uuid, enums, dates or times, and a unique constraint for the present one.';
  ELSIF late IS NOT NULL THEN
    problem := format('Its trigger "%s" could change or skip a row after the capture trigger has recorded it: triggers '
                      'fire in name order.', late);
    advice := 'Give it a name that sorts before "zz_pgquorum", byte by byte.';
  ELSE
    problem := pgquorum_internal.sequence_problem(relation);
  END IF;
END
$$;

CREATE FUNCTION pgquorum_internal.require_fit(part regclass) RETURNS void
LANGUAGE plpgsql STABLE SET search_path = pg_catalog, pg_temp AS $$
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
-- Without a primary key, the unique indexes and NOT NULL columns in it decide which key the table has.
CREATE FUNCTION pgquorum_internal.table_signature(relation regclass) RETURNS text
LANGUAGE plpgsql STABLE SET search_path = pg_catalog, pg_temp SET quote_all_identifiers = off AS $$
DECLARE
  key smallint[] := (SELECT (indkey::smallint[])[0:indnkeyatts - 1] FROM pg_index WHERE indrelid = relation AND indisprimary);
  rules text[];
  counter name;
BEGIN
  IF (SELECT relispartition FROM pg_class WHERE oid = relation) THEN
    RAISE EXCEPTION 'table "%" cannot be replicated', relation
      USING ERRCODE = '55000', DETAIL = 'It is a partition.', HINT = 'Add the partitioned table; its partitions come with it.';
  END IF;
  PERFORM pgquorum_internal.require_fit(p) FROM pgquorum_internal.parts_of(relation) p;
  IF pg_partition_root(relation) IS NOT NULL THEN
    rules := ARRAY(SELECT format('%s OF PARTITION %s', pg_get_constraintdef(oid), relid)
                   FROM pg_partition_tree(relation) JOIN pg_constraint ON conrelid = relid WHERE level > 0 AND contype = 'f' AND conparentid = 0);
  END IF;
  IF pgquorum_internal.has_custom_types(relation) THEN  -- citext folds case by the database's locale
    rules := rules || ARRAY(SELECT DISTINCT format('LOCALE %s', coalesce(to_jsonb(b) ->> 'daticulocale', to_jsonb(b) ->> 'datlocale', b.datctype))
                            FROM pg_index x JOIN pg_opclass o ON o.oid = ANY (x.indclass::oid[]) AND o.opcname = 'citext_ops'
                                 JOIN pg_database b ON b.datname = current_database()
                            WHERE x.indexrelid = pgquorum_internal.key_index(relation));
  END IF;
  FOREACH counter IN ARRAY pgquorum_internal.counter_columns(relation) LOOP
    rules := rules || format('COUNTER %I', counter);
  END LOOP;
  RETURN nullif(array_to_string(ARRAY(
    SELECT format('%I %s%s%s%s', attname, format_type(atttypid, atttypmod), CASE WHEN attnotnull THEN ' NOT NULL' END,
                  CASE WHEN attnum = ANY (key) THEN ' KEY' END,
                  CASE WHEN attgenerated <> ''
                       THEN ' GENERATED ' || (SELECT pg_get_expr(adbin, adrelid) FROM pg_attrdef WHERE adrelid = attrelid AND adnum = attnum) END)
    FROM pg_attribute WHERE attrelid = relation AND attnum > 0 AND NOT attisdropped ORDER BY attname), ', '), '')
    || array_to_string(''::text || ARRAY(
      SELECT d FROM (SELECT 'UNIQUE ' || regexp_replace(pg_get_indexdef(indexrelid), '^.*? USING \w+ ', '')
                     FROM pg_index WHERE indrelid = relation AND indisunique AND indisready AND NOT indisprimary
                     UNION ALL SELECT format('INHERITS %s', inhparent::regclass) FROM pg_inherits WHERE inhrelid = relation
                     UNION ALL SELECT pg_get_constraintdef(oid) FROM pg_constraint WHERE conrelid = relation AND contype = 'f' AND conparentid = 0
                     UNION ALL SELECT unnest(rules)) c(d) ORDER BY d COLLATE "C"), ', ');
END
$$;

-- ALTER TABLE on a parent changes its children. So all sites must share it.
CREATE FUNCTION pgquorum_internal.check_inheritance(target regclass) RETURNS void
LANGUAGE plpgsql STABLE SET search_path = pg_catalog, pg_temp AS $$
DECLARE
  parent regclass;
BEGIN
  FOR parent IN SELECT inhparent FROM pg_inherits WHERE inhrelid = target LOOP
    IF NOT EXISTS (SELECT FROM pgquorum_internal.replicated_table WHERE relation = parent) AND NOT pgquorum_internal.is_shared_unlogged(parent) THEN
      RAISE EXCEPTION 'table "%" inherits from table "%", which is not replicated', target, parent USING ERRCODE = '55000',
        DETAIL = 'A change of its parent would change it at one site only.', HINT = format('Add table %s first, or in the same transaction.', parent);
    END IF;
  END LOOP;
END
$$;

-- ---- the guard -------------------------------------------------------------------------------------------

-- Of a table or partition: what rows need to be told apart in the log, and the trigger that partitions do not inherit.
CREATE FUNCTION pgquorum_internal.prepare_part(part regclass) RETURNS void
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog, pg_temp SET pgquorum.replicate_ddl = off AS $$
BEGIN
  -- In this order: the second fires adopt_partitions(), which must find nothing to do.
  EXECUTE format('CREATE TRIGGER zz_pgquorum_guard_truncate BEFORE TRUNCATE ON %s'
                 ' EXECUTE FUNCTION pgquorum_internal.replication_guard()', part);
  EXECUTE format('ALTER TABLE %s REPLICA IDENTITY FULL', part);
END
$$;

CREATE FUNCTION pgquorum_internal.put_row_guard(target regclass, arguments text) RETURNS void
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog, pg_temp SET pgquorum.replicate_ddl = off AS $$
BEGIN
  EXECUTE format('CREATE OR REPLACE TRIGGER zz_pgquorum_guard BEFORE INSERT OR UPDATE OR DELETE ON %s'
                 ' FOR EACH ROW EXECUTE FUNCTION pgquorum_internal.replication_guard(%s)', target, arguments);
END
$$;

-- A partition that is made or attached later; rows that it brings along would be at this site only.
CREATE FUNCTION pgquorum_internal.adopt_new_partitions(root regclass) RETURNS void
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog, pg_temp AS $$
DECLARE
  is_replicated boolean := EXISTS (SELECT FROM pgquorum_internal.replicated_table WHERE relation = root);
  part regclass;
BEGIN
  -- Not parts_of(), which would lock the partitions of a table that is not replicated.
  FOR part IN WITH RECURSIVE below(id) AS (SELECT root::oid UNION ALL
                                           SELECT unnest(ARRAY(SELECT inhrelid FROM pg_inherits WHERE inhparent = id)) FROM below)
              SELECT id FROM below LOOP
    IF part <> root AND EXISTS (SELECT FROM pgquorum_internal.replicated_table WHERE relation = part) THEN
      PERFORM pgquorum_internal.table_signature(part);  -- raises
    END IF;
    CONTINUE WHEN NOT is_replicated OR EXISTS (SELECT FROM pg_trigger WHERE tgrelid = part AND tgname = 'zz_pgquorum_guard_truncate');
    PERFORM pgquorum_internal.require_fit(part);
    IF pgquorum_internal.has_rows(part) THEN
      RAISE EXCEPTION 'table "%" has rows and cannot become a partition of a replicated table', part USING ERRCODE = '55000',
        DETAIL = 'The other sites would not be sent them.', HINT = 'Attach it empty, and insert the rows.';
    END IF;
    PERFORM pgquorum_internal.prepare_part(part);
  END LOOP;
END
$$;

-- Follows what a statement has done to the tables that it names: their partitions, parents, persistence and primary key.
CREATE FUNCTION pgquorum_internal.adopt_partitions() RETURNS event_trigger
LANGUAGE plpgsql VOLATILE SECURITY DEFINER SET search_path = pg_catalog, pg_temp
SET plan_cache_mode = force_generic_plan SET enable_seqscan = off SET jit = off AS $$
DECLARE
  named oid;
  root oid;
  c pg_class;
BEGIN
  IF NOT EXISTS (SELECT FROM pgquorum_internal.replicated_table) THEN
    RETURN;
  END IF;
  -- The extension's own statements, which may find a table half prepared.
  IF current_setting('session_replication_role') = 'replica' AND current_setting('pgquorum.replicate_ddl', true) IS DISTINCT FROM 'on' THEN
    RETURN;
  END IF;
  FOR named IN SELECT DISTINCT objid FROM pg_event_trigger_ddl_commands() WHERE classid = 'pg_class'::regclass LOOP
    SELECT * INTO c FROM pg_class WHERE oid = named AND relkind IN ('r', 'p', 'f');
    CONTINUE WHEN NOT FOUND;
    root := coalesce(pg_partition_root(named), named);
    IF c.relkind = 'p' OR c.relispartition THEN
      PERFORM pgquorum_internal.adopt_new_partitions(root);
    END IF;
    CONTINUE WHEN NOT EXISTS (SELECT FROM pgquorum_internal.replicated_table WHERE relation = root);
    IF c.relpersistence = 'u' AND pgquorum_internal.is_shared_unlogged(named) THEN
      PERFORM pgquorum_internal.release_unlogged(named);
    ELSIF c.relpersistence <> 'p' OR c.relam = (SELECT oid FROM pg_am WHERE amname = 'fusion') THEN
      PERFORM pgquorum_internal.require_fit(named);
    ELSIF named = root THEN
      PERFORM pgquorum_internal.check_inheritance(root), pgquorum_internal.try_allow_changes(root);
    END IF;
  END LOOP;
END
$$;
CREATE EVENT TRIGGER pgquorum_partitions ON ddl_command_end WHEN TAG IN ('CREATE TABLE', 'CREATE FOREIGN TABLE', 'CREATE SCHEMA', 'ALTER TABLE')
  EXECUTE FUNCTION pgquorum_internal.adopt_partitions();
ALTER EVENT TRIGGER pgquorum_partitions ENABLE ALWAYS;

-- Writes rows once more as they are. No column may be named that only defaults can be assigned to; a table may have no other.
CREATE FUNCTION pgquorum_internal.touch_rows(target regclass, condition text) RETURNS bigint
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog, pg_temp SET pgquorum.replicate_ddl = off AS $$
DECLARE
  touched record;
  rows bigint;
BEGIN
  SELECT a.attname AS name, a.attidentity = 'a' AS always INTO touched
  FROM pg_attribute a LEFT JOIN pg_index i ON i.indexrelid = pgquorum_internal.key_index(target) AND a.attnum = ANY (i.indkey::smallint[])
  WHERE a.attrelid = target AND a.attnum > 0 AND NOT a.attisdropped AND a.attgenerated = ''
  ORDER BY a.attidentity = 'a', i.indrelid IS NULL, a.attnum LIMIT 1;
  IF touched.always THEN
    EXECUTE format('ALTER TABLE %s ALTER %I SET GENERATED BY DEFAULT', target, touched.name);
  END IF;
  rows := pgquorum_internal.write_as_owner(target, 'UPDATE', format('SET %I = %1$I WHERE %2$s', touched.name, condition));
  IF touched.always THEN
    EXECUTE format('ALTER TABLE %s ALTER %I SET GENERATED ALWAYS', target, touched.name);
  END IF;
  RETURN rows;
END
$$;

-- A change that is made before the slot of a peer exists would never reach it. NULL: all have one.
CREATE FUNCTION pgquorum_internal.site_without_place() RETURNS integer
LANGUAGE sql VOLATILE SET search_path = pg_catalog, pg_temp AS $$
  SELECT min(site_id) FROM pgquorum_internal.replication_site s
  WHERE NOT EXISTS (SELECT FROM pg_replication_slots WHERE slot_name = pgquorum_internal.slot_name(s.site_id) AND confirmed_flush_lsn IS NOT NULL)
$$;

CREATE FUNCTION pgquorum_internal.await_peers() RETURNS void
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog, pg_temp AS $$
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
LANGUAGE plpgsql STABLE SET search_path = pg_catalog, pg_temp AS $$
DECLARE
  found regclass := to_regclass(format('%I.%I', schema_name, table_name));
BEGIN
  IF found IS NULL THEN
    RAISE EXCEPTION 'table "%.%" does not exist at site %', schema_name, table_name,
      (SELECT g.site_id FROM pgquorum_internal.replication_group g)
      USING ERRCODE = '42P01', HINT = 'Create it at every site, with the same columns.';
  END IF;
  RETURN pgquorum_internal.check_site_access(found);
END
$$;

-- A site with the functions of release 0.1.0 calls this and register_table() when it adds a table.
CREATE FUNCTION pgquorum_internal.check_table(group_name text, schema_name text, table_name text, signature text,
  conflict_function text) RETURNS text LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog, pg_temp AS $$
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

-- Its guard, and whatever else it needs here. The application's event triggers do not fire.
CREATE FUNCTION pgquorum_internal.equip_table(target regclass, rules pgquorum_internal.table_rules, floors jsonb) RETURNS void
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog, pg_temp SET pgquorum.replicate_ddl = off SET session_replication_role = replica AS $$
DECLARE
  arguments text := pgquorum_internal.guard_arguments(target, rules);
BEGIN
  PERFORM pgquorum_internal.drop_guard(target)  -- of the site whose dump made the table
  WHERE EXISTS (SELECT FROM pgquorum_internal.parts_of(target) p JOIN pg_trigger ON tgrelid = p WHERE tgname ~ '^zz_pgquorum_');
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
RETURNS text LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog, pg_temp AS $$
DECLARE
  target regclass := pgquorum_internal.find_table(schema_name, table_name);
BEGIN
  IF EXISTS (SELECT FROM pgquorum_internal.replicated_table r WHERE r.relation = target) THEN
    RETURN 'registered before';
  END IF;
  EXECUTE format('LOCK TABLE %s IN SHARE ROW EXCLUSIVE MODE', target);
  IF must_be_empty AND pgquorum_internal.has_rows(target) THEN
    RAISE EXCEPTION 'table "%" is not empty at site %', target,
      (SELECT g.site_id FROM pgquorum_internal.replication_group g)
      USING ERRCODE = '55000', HINT = 'Only the site at which the table is added may have rows; they are sent to the others.';
  END IF;
  PERFORM pgquorum_internal.check_references(target, pgquorum_internal.guard_arguments(target, rules));
  PERFORM pgquorum_internal.equip_table(target, rules, floors);
  RETURN 'registered';
END
$$;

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
COMMENT ON COLUMN system.replication_groups.conflict_function IS 'strategy custom: the conflict function';
COMMENT ON COLUMN system.replication_groups.inserts IS 'strategy for rows of one key that were inserted separately; NULL: conflict_strategy';
COMMENT ON COLUMN system.replication_groups.deletions IS 'strategy for deletions against concurrent writes; NULL: conflict_strategy';
COMMENT ON COLUMN system.replication_groups.sites IS 'this one included';
COMMENT ON COLUMN system.replication_groups.write_quorum IS
  'sites that must have applied a transaction when its commit returns; pgquorum.write_quorum may ask for another number';
COMMENT ON COLUMN system.replication_groups.read_quorum IS 'sites that a read at level global consults, including this one';
COMMENT ON COLUMN system.replication_groups.deletions_forgotten_before IS
  'older tombstones are removed: all sites have applied those deletions';

CREATE VIEW system.replicated_tables AS
SELECT t.relation::regclass::text AS table_name, coalesce(t.conflict_strategy, g.conflict_strategy) AS conflict_strategy,
       t.column_level, coalesce(t.primary_site, CASE WHEN t.conflict_strategy IS NULL THEN g.primary_site END) AS primary_site,
       EXISTS (SELECT FROM pg_catalog.pg_trigger tr WHERE tr.tgrelid = t.relation AND tr.tgname = 'zz_pgquorum_guard'
               AND tr.tgenabled <> 'D') AS captured,
       (SELECT count(*) FROM pgquorum_internal.tombstone d WHERE d.relation = t.relation)
       + (SELECT count(*) FROM pgquorum_internal.row_state s WHERE s.relation = t.relation AND s.writer = '0') AS tombstones,
       t.added_at, coalesce(t.conflict_function, CASE WHEN t.conflict_strategy IS NULL THEN g.conflict_function END) AS conflict_function,
       t.key_updates, coalesce(t.deletions, CASE WHEN t.conflict_strategy IS NULL THEN g.deletions END) AS deletions,
       coalesce(t.inserts, CASE WHEN t.conflict_strategy IS NULL THEN g.inserts END) AS inserts,
       NOT EXISTS (SELECT FROM pg_catalog.pg_index i WHERE i.indrelid = t.relation AND i.indisprimary)
       AND NOT EXISTS (SELECT FROM pgquorum_internal.changeable_table c WHERE c.relation = t.relation AND c.changeable) AS insert_only
FROM pgquorum_internal.replicated_table t CROSS JOIN pgquorum_internal.replication_group g;
COMMENT ON VIEW system.replicated_tables IS 'tables that this site exchanges with the others';
COMMENT ON COLUMN system.replicated_tables.column_level IS 'columns that were changed at different sites are merged into one row';
COMMENT ON COLUMN system.replicated_tables.primary_site IS 'strategy primary: the site whose writes win';
COMMENT ON COLUMN system.replicated_tables.conflict_function IS 'strategy custom: the conflict function';
COMMENT ON COLUMN system.replicated_tables.key_updates IS 'the key of a row may be changed: for other sites it is deleted and inserted';
COMMENT ON COLUMN system.replicated_tables.deletions IS 'strategy for deletions against concurrent writes; NULL: conflict_strategy';
COMMENT ON COLUMN system.replicated_tables.inserts IS 'strategy for rows of one key that were inserted separately; NULL: conflict_strategy';
COMMENT ON COLUMN system.replicated_tables.captured IS 'false when somebody has removed or disabled the trigger: writes at this site then stay here';
COMMENT ON COLUMN system.replicated_tables.insert_only IS
  'its rows cannot be updated or deleted: it has no primary key, and was added as insert-only or a site has an older release';
COMMENT ON COLUMN system.replicated_tables.tombstones IS 'number of tombstones';

CREATE VIEW system.replication_conflicts AS
SELECT id, detected_at, table_name, kind, operation, outcome, local_site_id, local_time, remote_site_id, remote_time,
       CASE WHEN strategy IN ('error', 'skip') THEN NULL WHEN outcome = 'applied' THEN remote_site_id
            WHEN outcome = 'skipped' THEN local_site_id END AS winner_site_id,
       CASE WHEN kind IN ('update_deleted', 'delete_updated') AND deletions IN ('win', 'lose') THEN 'deletions ' || deletions
            WHEN kind = 'delete_displaced' THEN 'a displaced row is deleted with its rival or its parent'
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
  'conflicts between changes from other sites and concurrent writes; each site logs those that it detects';
COMMENT ON COLUMN system.replication_conflicts.kind IS
  'insert_insert, update_update, update_deleted (a change meets a deletion), delete_updated (a deletion meets a change) or '
  'delete_displaced (this site has deleted a displaced row)';
COMMENT ON COLUMN system.replication_conflicts.operation IS 'what the other site did: insert, update or delete';
COMMENT ON COLUMN system.replication_conflicts.outcome IS
  'applied: the remote write won; skipped: the local row won; merged: the row combines both; kept_both: all versions are kept '
  '(system.row_versions()); dead_letter: the local row stays and the remote one becomes a dead letter';
COMMENT ON COLUMN system.replication_conflicts.winner_site_id IS 'NULL when the row is made of both, and when sites are left different';
COMMENT ON COLUMN system.replication_conflicts.local_site_id IS 'site that wrote the local row';
COMMENT ON COLUMN system.replication_conflicts.local_row IS
  'the local row; NULL if it was deleted, and for roles outside pgquorum_admin';
COMMENT ON COLUMN system.replication_conflicts.remote_row IS 'the received row, or a deletion''s key; for pgquorum_admin';

CREATE VIEW system.replication_dead_letters AS
SELECT id, failed_at, table_name, operation, remote_site_id, remote_time,
       CASE WHEN pg_catalog.pg_has_role('pgquorum_admin', 'USAGE') THEN remote_row END AS remote_row,
       sqlstate, message, CASE WHEN pg_catalog.pg_has_role('pgquorum_admin', 'USAGE') THEN detail END AS detail,
       attempts, retry_requested
FROM pgquorum_internal.dead_letter;
COMMENT ON VIEW system.replication_dead_letters IS
  'rows from other sites that could not be applied here; the rest of each transaction was applied. This site differs until they '
  'are resolved';
COMMENT ON COLUMN system.replication_dead_letters.attempts IS 'how often it has failed; message and failed_at are of the last time';
COMMENT ON COLUMN system.replication_dead_letters.retry_requested IS 'it will be tried again in a moment';
COMMENT ON COLUMN system.replication_dead_letters.remote_row IS 'the received row, or a deletion''s key; for pgquorum_admin';

CREATE FUNCTION system.discard_dead_letter(id bigint) RETURNS void
LANGUAGE plpgsql VOLATILE PARALLEL UNSAFE SECURITY DEFINER SET search_path = pg_catalog, pg_temp AS $$
BEGIN
  DELETE FROM pgquorum_internal.dead_letter d WHERE d.id = discard_dead_letter.id;
  IF NOT FOUND THEN
    RAISE EXCEPTION 'there is no dead letter %', coalesce(id::text, 'NULL') USING ERRCODE = '42704';
  END IF;
END
$$;
COMMENT ON FUNCTION system.discard_dead_letter(bigint) IS
  'removes a dead letter whose row was repaired manually or is no longer needed';

REVOKE ALL ON FUNCTION system.create_replication_group(text, text, integer, integer, integer, regproc, text, text), system.join_replication_group(text, text, text, boolean),
  system.discard_dead_letter(bigint) FROM PUBLIC;
GRANT EXECUTE ON FUNCTION system.discard_dead_letter(bigint) TO pgquorum_admin;
REVOKE ALL ON system.replication_groups, system.replicated_tables,
  system.replication_conflicts, system.replication_dead_letters FROM PUBLIC;
GRANT SELECT ON system.replication_groups, system.replicated_tables,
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
  pgquorum_internal.check_inheritance(regclass), pgquorum_internal.adopt_new_partitions(regclass), pgquorum_internal.adopt_partitions(),
  pgquorum_internal.touch_rows(regclass, text),
  pgquorum_internal.find_table(text, text), pgquorum_internal.check_table(text, text, text, text, text),
  pgquorum_internal.equip_table(regclass, pgquorum_internal.table_rules, jsonb),
  pgquorum_internal.register_table(text, text, pgquorum_internal.table_rules, boolean, jsonb) FROM PUBLIC;

-- sql/replication/replication_sequences.sql
-- Multi-master: sequences give each site values of its own, with no change to the application.
--
-- A sequence's values are cut into blocks as long as its increment, and each site takes every 16th block. A site that joins gets
-- a number whose remainder no living site has, and starts above everything that its table holds. See docs/design/0034.

CREATE TABLE pgquorum_internal.replicated_sequence (
  sequence oid PRIMARY KEY,
  own_increment bigint NOT NULL, -- what it had before, and will have again
  own_start bigint NOT NULL,
  -- Equal at all sites. A site's values are phase + block * (site ID + 16 * n). Release 0.1.0 knows only blocks of 1.
  block bigint NOT NULL DEFAULT 1,
  phase bigint NOT NULL DEFAULT 0,
  -- The site that last seeded the sequence, and the value below which all others give none (sequence_seeds.sql).
  reserved_for integer,
  reserved_below bigint,
  is_open boolean NOT NULL DEFAULT false
);

-- Calls of setval() that a site has not been told of (sequence_setval.sql). Each replaces the lower ones that it can lock.
CREATE TABLE pgquorum_internal.pending_setval (
  site_id integer NOT NULL,
  sequence oid NOT NULL,
  floor bigint NOT NULL
);
CREATE INDEX pending_setval_site ON pgquorum_internal.pending_setval (site_id, sequence);

CREATE FUNCTION pgquorum_internal.sequence_step() RETURNS integer LANGUAGE sql IMMUTABLE AS 'SELECT 16';

-- Of identity and serial columns, and of defaults that call nextval().
CREATE FUNCTION pgquorum_internal.sequences_of(target regclass, OUT sequence regclass, OUT column_name name) RETURNS SETOF record
LANGUAGE c STABLE STRICT PARALLEL UNSAFE ROWS 1 AS '$libdir/pgquorum_replication', 'pgquorum_sequences_of';

-- The other way round.
CREATE FUNCTION pgquorum_internal.sequence_columns(seq regclass, OUT relation oid, OUT column_name name) RETURNS SETOF record
LANGUAGE plpgsql STABLE SET search_path = pg_catalog, pg_temp AS $$
BEGIN
  RETURN QUERY
  SELECT u.relation, (SELECT attname FROM pg_attribute WHERE attrelid = u.relation AND attnum = u.attnum)
  FROM (SELECT refobjid, refobjsubid FROM pg_depend
        WHERE classid = 'pg_class'::regclass AND objid = seq AND refclassid = 'pg_class'::regclass AND deptype IN ('a', 'i')
        UNION
        SELECT f.adrelid, f.adnum FROM pg_depend d, LATERAL (SELECT adrelid, adnum FROM pg_attrdef WHERE oid = d.objid OFFSET 0) f
        WHERE d.refclassid = 'pg_class'::regclass AND d.refobjid = seq AND d.classid = 'pg_attrdef'::regclass) u(relation, attnum);
END
$$;

-- How sites name a sequence to each other: by a column of a replicated table if it has one, as its own name may differ.
CREATE FUNCTION pgquorum_internal.sequence_key(seq regclass) RETURNS text
LANGUAGE plpgsql STABLE SET search_path = pg_catalog, pg_temp AS $$
BEGIN
  RETURN coalesce((SELECT ARRAY[c.relation::regclass::text, c.column_name] FROM pgquorum_internal.sequence_columns(seq) c
                   WHERE EXISTS (SELECT FROM pgquorum_internal.replicated_table t WHERE t.relation = c.relation OFFSET 0) ORDER BY 1 LIMIT 1),
                  '{NULL, NULL}') || seq::text;
END
$$;

-- NULL if no such sequence is replicated here.
CREATE FUNCTION pgquorum_internal.find_sequence(key text) RETURNS regclass
LANGUAGE plpgsql STABLE SET search_path = pg_catalog, pg_temp AS $$
DECLARE
  parts text[] := key;
  named oid := to_regclass(parts[3]);
  -- A column can own one sequence and call another, and sequences_of() has one column for each.
  candidates oid[] := ARRAY(SELECT sequence FROM pgquorum_internal.sequences_of(to_regclass(parts[1])) WHERE column_name = parts[2]);
  seq oid := CASE WHEN cardinality(candidates) = 1 THEN candidates[1] ELSE named END;
BEGIN
  RETURN (SELECT sequence FROM pgquorum_internal.replicated_sequence WHERE sequence = seq);
END
$$;

-- It ascends, and does not cycle or only at an end that is out of reach.
CREATE FUNCTION pgquorum_internal.gives_ids(q pg_catalog.pg_sequence) RETURNS boolean
LANGUAGE plpgsql IMMUTABLE SET search_path = pg_catalog, pg_temp AS $$
BEGIN
  RETURN q.seqincrement > 0 AND (NOT q.seqcycle OR q.seqmax >= 1::bigint << 62);
END
$$;

-- Why a sequence cannot be spread, or NULL.
CREATE FUNCTION pgquorum_internal.sequence_problem(target regclass) RETURNS text
LANGUAGE plpgsql STABLE SET search_path = pg_catalog, pg_temp AS $$
BEGIN
  RETURN (SELECT format('Its sequence %s %s.', s.sequence, CASE WHEN q.seqincrement > 0 THEN 'starts again when it has reached its end'
                                                                ELSE 'counts downwards' END)
          FROM pgquorum_internal.sequences_of(target) s JOIN pg_sequence q ON q.seqrelid = s.sequence
          WHERE NOT pgquorum_internal.gives_ids(q) LIMIT 1);
END
$$;

-- ---- one sequence --------------------------------------------------------------------------------------------

-- Stops nextval() of other transactions until this one ends.
CREATE FUNCTION pgquorum_internal.lock_sequence(seq regclass) RETURNS void
LANGUAGE c VOLATILE STRICT PARALLEL UNSAFE AS '$libdir/pgquorum_replication', 'pgquorum_lock_sequence';
-- ALTER SEQUENCE, without event triggers and at this site only.
CREATE FUNCTION pgquorum_internal.alter_sequence(seq regclass, increment bigint, start bigint, restart bigint) RETURNS void
LANGUAGE c VOLATILE STRICT PARALLEL UNSAFE AS '$libdir/pgquorum_replication', 'pgquorum_alter_sequence';
-- Records first_unused(), if the sequence is still in the given state.
CREATE FUNCTION pgquorum_internal.mark_sequence(seq regclass, last_value bigint, is_called boolean, unused bigint) RETURNS void
LANGUAGE c VOLATILE STRICT PARALLEL UNSAFE AS '$libdir/pgquorum_replication', 'pgquorum_mark_sequence';
-- Makes a spread sequence give no value below `floor`. It never moves back, and needs no lock against nextval().
CREATE FUNCTION pgquorum_internal.advance_sequence(seq regclass, floor bigint) RETURNS void
LANGUAGE c VOLATILE STRICT PARALLEL UNSAFE AS '$libdir/pgquorum_replication', 'pgquorum_advance_sequence';

-- The first value from `floor` on that is this site's; NULL outside a group.
CREATE FUNCTION pgquorum_internal.own_value(layout pgquorum_internal.replicated_sequence, floor numeric) RETURNS numeric
LANGUAGE plpgsql STABLE SET search_path = pg_catalog, pg_temp AS $$
DECLARE
  site integer := (SELECT site_id FROM pgquorum_internal.replication_group);
  step numeric := layout.block::numeric * pgquorum_internal.sequence_step();
  lowest numeric := greatest(floor, CASE WHEN layout.reserved_for <> site THEN layout.reserved_below END);
BEGIN
  RETURN lowest + mod(mod(layout.phase + layout.block::numeric * site - lowest, step) + step, step);
END
$$;

-- The lowest value whose block has not been given here.
CREATE FUNCTION pgquorum_internal.sequence_position(seq regclass, block bigint) RETURNS numeric
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog, pg_temp AS $$
DECLARE
  lowest numeric;
BEGIN
  EXECUTE format('SELECT last_value::numeric + is_called::integer * $1 FROM %s', seq) INTO lowest USING block;
  RETURN lowest;
END
$$;

-- The same, but before it was rounded up to one of this site's (pgcommon/sequence_state.h).
CREATE FUNCTION pgquorum_internal.first_unused(seq regclass, block bigint) RETURNS numeric
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog, pg_temp AS $$
DECLARE
  lowest numeric;
BEGIN
  EXECUTE format('SELECT last_value::numeric + CASE WHEN log_cnt < 0 THEN is_called::integer * $2 + log_cnt + 1 ELSE is_called::integer * $1 END FROM %s',
                 seq) INTO lowest USING block, (SELECT seqincrement FROM pg_sequence WHERE seqrelid = seq);
  RETURN lowest;
END
$$;

-- For a caller that has locked the sequence. NULL unless it is spread; 40001 if the transaction's snapshot shows an earlier layout.
CREATE FUNCTION pgquorum_internal.current_layout(seq regclass) RETURNS pgquorum_internal.replicated_sequence
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog, pg_temp AS $$
BEGIN
  IF current_setting('transaction_isolation') <> 'read committed' THEN
    PERFORM FROM pgquorum_internal.replicated_sequence WHERE sequence = seq FOR SHARE;
  END IF;
  RETURN (SELECT r FROM pgquorum_internal.replicated_sequence r, pgquorum_internal.replication_group WHERE r.sequence = seq AND NOT r.is_open);
END
$$;

-- The layout that another site has sent, or else the recorded one, or else the one that the sequence's definition calls for.
CREATE FUNCTION pgquorum_internal.sequence_layout(seq regclass, sent jsonb) RETURNS pgquorum_internal.replicated_sequence
LANGUAGE plpgsql STABLE SET search_path = pg_catalog, pg_temp AS $$
BEGIN
  RETURN (SELECT jsonb_populate_record(
            coalesce((SELECT r FROM pgquorum_internal.replicated_sequence r WHERE r.sequence = seq),
                     ROW(seq, seqincrement, seqstart, seqincrement, mod(seqstart, seqincrement), NULL, NULL, false)::pgquorum_internal.replicated_sequence),
            coalesce(sent, '{}') - 'sequence')
          FROM pg_sequence WHERE seqrelid = seq);
END
$$;

-- Whether the sequence gives only values of this site, also after a RESTART.
CREATE FUNCTION pgquorum_internal.sequence_is_aligned(layout pgquorum_internal.replicated_sequence) RETURNS boolean
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog, pg_temp AS $$
BEGIN
  RETURN (SELECT seqincrement = layout.block::numeric * pgquorum_internal.sequence_step()
                 AND seqstart = pgquorum_internal.own_value(layout, seqstart) AND last = pgquorum_internal.own_value(layout, last)
          FROM pg_sequence, pgquorum_internal.sequence_position(layout.sequence, 0) last WHERE seqrelid = layout.sequence);
END
$$;

-- Makes the sequence follow the layout from `floor` on, unless it does. It never moves back.
CREATE FUNCTION pgquorum_internal.align_sequence(layout pgquorum_internal.replicated_sequence, floor numeric) RETURNS void
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog, pg_temp AS $$
DECLARE
  seq regclass := layout.sequence;
  step numeric := layout.block::numeric * pgquorum_internal.sequence_step();
  highest bigint := (SELECT seqmax FROM pg_sequence WHERE seqrelid = seq);
  start numeric := pgquorum_internal.own_value(layout, greatest(layout.own_start, (SELECT seqmin FROM pg_sequence WHERE seqrelid = seq)));
  next numeric;
  unused numeric;
BEGIN
  IF layout IN (SELECT r FROM pgquorum_internal.replicated_sequence r WHERE r.sequence = seq) THEN
    IF layout.is_open THEN
      PERFORM pgquorum_internal.advance_sequence(seq, least(floor, highest)::bigint) WHERE floor IS NOT NULL;
      RETURN;
    ELSIF pgquorum_internal.sequence_is_aligned(layout)
          AND (pgquorum_internal.own_value(layout, pgquorum_internal.sequence_position(seq, layout.block)) < floor) IS NOT TRUE THEN
      RETURN;
    END IF;
  END IF;
  PERFORM pgquorum_internal.lock_sequence(seq);
  unused := pgquorum_internal.first_unused(seq, layout.block);
  next := pgquorum_internal.own_value(layout, greatest(pgquorum_internal.sequence_position(seq, layout.block), floor));
  IF greatest(start, next) > highest THEN
    RAISE EXCEPTION 'sequence % has no values left for this site', seq USING ERRCODE = '55000',
      DETAIL = format('It ends at %s; each site takes every %sth value.', highest, step), HINT = 'Raise its MAXVALUE.';
  END IF;
  PERFORM pgquorum_internal.alter_sequence(seq, step::bigint, start::bigint, next::bigint);
  PERFORM pgquorum_internal.mark_sequence(seq, next::bigint, false, least(unused, next)::bigint);
  DELETE FROM pgquorum_internal.replicated_sequence r WHERE r.sequence = seq;
  INSERT INTO pgquorum_internal.replicated_sequence SELECT layout.*;
END
$$;

-- For a sequence that is new or was altered; returns its next value here. After a change of the increment, every site must call
-- it again with the greatest result as `floor`. NULL: that is not needed. A sequence that cycles or descends gives no IDs and is
-- left alone, and close_sequences() sees to one that is new or has a reserve.
CREATE FUNCTION pgquorum_internal.spread_sequence(seq regclass, floor bigint DEFAULT NULL) RETURNS bigint
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog, pg_temp AS $$
DECLARE
  layout pgquorum_internal.replicated_sequence := pgquorum_internal.sequence_layout(seq, NULL);
  known boolean := EXISTS (SELECT FROM pgquorum_internal.replicated_sequence r WHERE r.sequence = seq);
  defined pg_sequence := (SELECT q FROM pg_sequence q WHERE seqrelid = seq);
  used numeric;
BEGIN
  IF NOT EXISTS (SELECT FROM pgquorum_internal.replication_group) OR NOT known AND NOT pgquorum_internal.gives_ids(defined) THEN
    RETURN NULL;
  ELSIF NOT pgquorum_internal.gives_ids(defined) THEN
    RAISE EXCEPTION 'replicated sequence % cannot cycle or descend', seq USING ERRCODE = '0A000',
      DETAIL = 'It would give values that other sites give too.', HINT = 'Create another sequence.';
  END IF;
  IF NOT layout.is_open THEN
    IF floor IS NULL AND pgquorum_internal.open_if_new(seq) THEN
      RETURN NULL;
    END IF;
  ELSIF floor IS NULL THEN
    RETURN NULL;
  ELSE  -- by an earlier release's schema change
    layout := pgquorum_internal.closing_layout(layout);
    known := false;
  END IF;
  IF known AND defined.seqstart <> pgquorum_internal.own_value(layout, defined.seqstart) THEN
    layout.own_start := defined.seqstart;
  END IF;
  IF known AND defined.seqincrement <> layout.block::numeric * pgquorum_internal.sequence_step() THEN
    used := pgquorum_internal.sequence_position(seq, layout.block);
    layout.own_increment := defined.seqincrement;
    layout.block := defined.seqincrement;
    layout.phase := mod(layout.phase, layout.block);
  END IF;
  PERFORM pgquorum_internal.align_sequence(layout, greatest(floor, used));
  PERFORM pgquorum_internal.advance_sequence(seq, used::bigint) WHERE used IS NOT NULL;
  RETURN CASE WHEN layout.reserved_below IS NULL
              THEN least(pgquorum_internal.own_value(layout, pgquorum_internal.sequence_position(seq, layout.block)), defined.seqmax) END;
END
$$;

-- ---- the sequences of a table --------------------------------------------------------------------------------

-- NULL if the table is empty, or the column holds no integers.
CREATE FUNCTION pgquorum_internal.highest_value(target regclass, column_name name) RETURNS bigint
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog, pg_temp AS $$
BEGIN
  IF (SELECT pgquorum_internal.base_type(atttypid) IN ('smallint'::regtype, 'integer'::regtype, 'bigint'::regtype)
      FROM pg_attribute WHERE attrelid = target AND attname = column_name) THEN
    RETURN (SELECT max(m::bigint) FROM pgquorum_internal.query_as_owner(target, format('SELECT max(%I) FROM', column_name), '') m);
  END IF;
  RETURN NULL;
END
$$;

CREATE FUNCTION pgquorum_internal.floor_key(seq regclass, column_name name) RETURNS text
LANGUAGE sql STABLE SET search_path = pg_catalog, pg_temp AS $$ SELECT ARRAY[column_name, relname]::text FROM pg_class WHERE oid = seq $$;

-- By column: the lowest value that neither the sequence has given here nor a row holds. Under the empty key, which release 0.1.0
-- ignores: the layouts. A column may have several sequences, so both are also given by column and sequence name.
CREATE FUNCTION pgquorum_internal.sequence_floors(target regclass) RETURNS jsonb
LANGUAGE sql VOLATILE SET search_path = pg_catalog, pg_temp AS $$
  SELECT pgquorum_internal.close_sequences(ARRAY(SELECT sequence FROM pgquorum_internal.sequences_of(target)));
  SELECT coalesce(jsonb_object_agg(key, greatest(pgquorum_internal.sequence_position(s.sequence, l.block), l.reserved_below,
                                                 pgquorum_internal.highest_value(target, s.column_name)::numeric + l.block)), '{}')
         || jsonb_build_object('', jsonb_object_agg(key, to_jsonb(l)))
  FROM pgquorum_internal.sequences_of(target) s, pgquorum_internal.sequence_layout(s.sequence, NULL) l,
       unnest(ARRAY[s.column_name::text, pgquorum_internal.floor_key(s.sequence, s.column_name)]) key
$$;

-- `floors`: of the site that adds the table, or through which this one joins.
CREATE FUNCTION pgquorum_internal.spread_sequences(target regclass, floors jsonb) RETURNS void
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog, pg_temp AS $$
DECLARE
  s record;
  key text;
  layout pgquorum_internal.replicated_sequence;
BEGIN
  FOR s IN SELECT *, pgquorum_internal.highest_value(target, column_name) AS highest FROM pgquorum_internal.sequences_of(target) LOOP
    CONTINUE WHEN CASE WHEN floors = '{}' AND s.highest IS NULL THEN pgquorum_internal.open_if_new(s.sequence) END;
    key := coalesce((SELECT k FROM pgquorum_internal.floor_key(s.sequence, s.column_name) k WHERE floors ? k), s.column_name);
    layout := pgquorum_internal.sequence_layout(s.sequence, CASE WHEN floors = '{}' OR floors ? '' THEN floors -> '' -> key
                                                                 ELSE '{"block": 1, "phase": 0}' END);
    PERFORM pgquorum_internal.align_sequence(layout, greatest(s.highest::numeric + layout.block, (floors ->> key)::numeric));
    PERFORM pgquorum_internal.advance_sequence(s.sequence, s.highest + layout.block) WHERE s.highest IS NOT NULL;
  END LOOP;
END
$$;

-- Of a table that is no longer replicated; a sequence that another one uses as well stays as it is. It continues above the rows
-- of all sites. NULL: this site has a new ID, and all sequences move to its values.
CREATE FUNCTION pgquorum_internal.restore_sequences(target regclass) RETURNS void
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog, pg_temp SET pgquorum.replicate_ddl = off AS $$
DECLARE
  s record;
  highest bigint;
BEGIN
  PERFORM pgquorum_internal.align_sequence(r, NULL)
  FROM pgquorum_internal.replicated_sequence r JOIN pg_sequence ON seqrelid = r.sequence WHERE target IS NULL;
  FOR s IN DELETE FROM pgquorum_internal.replicated_sequence r USING pgquorum_internal.sequences_of(target) o, pg_sequence q
           WHERE r.sequence = o.sequence AND q.seqrelid = r.sequence
             AND NOT EXISTS (SELECT FROM pgquorum_internal.sequence_columns(r.sequence) other
                             JOIN pgquorum_internal.replicated_table t ON t.relation = other.relation WHERE t.relation <> target)
           RETURNING o.sequence, o.column_name, r.own_increment, greatest(r.own_start, q.seqmin) AS start, q.seqmax LOOP
    EXECUTE format('ALTER SEQUENCE %s INCREMENT BY %s START WITH %s', s.sequence, s.own_increment, s.start);
    highest := pgquorum_internal.highest_value(target, s.column_name);
    IF highest BETWEEN pgquorum_internal.sequence_position(s.sequence, 0) AND s.seqmax THEN
      PERFORM setval(s.sequence, highest);
    END IF;
  END LOOP;
END
$$;

-- ---- sequences without a column ------------------------------------------------------------------------------

-- Applications take IDs from them, and nothing says for which table. Those of unlogged tables, of views, and of single
-- partitions of a replicated table count too.
CREATE FUNCTION pgquorum_internal.standalone_sequences(schema_name text) RETURNS SETOF pg_class
LANGUAGE plpgsql STABLE SET search_path = pg_catalog, pg_temp AS $$
BEGIN
  RETURN QUERY
  SELECT c.* FROM pg_class c JOIN pg_sequence q ON q.seqrelid = c.oid JOIN pg_namespace n ON n.oid = c.relnamespace
  WHERE n.nspname = schema_name AND pgquorum_internal.gives_ids(q)
    AND NOT EXISTS (SELECT FROM pg_depend WHERE classid = 'pg_class'::regclass AND objid = c.oid AND deptype = 'e')
    AND NOT EXISTS (SELECT FROM pgquorum_internal.sequence_columns(c.oid) u JOIN pg_class t ON t.oid = u.relation
                    WHERE t.relkind IN ('r', 'p') AND t.relpersistence <> 't'
                      AND t.oid NOT IN (SELECT relation FROM pgquorum_internal.unlogged_table)
                      AND NOT (t.relispartition AND pg_partition_root(t.oid) IN (SELECT relation FROM pgquorum_internal.replicated_table)))
  ORDER BY c.relname;
END
$$;

-- By name: layout and floor of those that are spread.
CREATE FUNCTION pgquorum_internal.schema_sequence_floors(schema_name text) RETURNS jsonb
LANGUAGE sql VOLATILE SET search_path = pg_catalog, pg_temp AS $$
  SELECT pgquorum_internal.close_sequences(ARRAY(SELECT oid FROM pgquorum_internal.standalone_sequences(schema_name)));
  SELECT coalesce(jsonb_object_agg(s.relname, to_jsonb(r) || jsonb_build_object(
           'floor', greatest(pgquorum_internal.sequence_position(s.oid, r.block), r.reserved_below))), '{}')
  FROM pgquorum_internal.standalone_sequences(schema_name) s JOIN pgquorum_internal.replicated_sequence r ON r.sequence = s.oid
$$;

-- For a schema with replicated tables. `floors`: the result at the site that adds one, or through which this one joins.
CREATE FUNCTION pgquorum_internal.spread_schema_sequences(schema_name text, floors jsonb) RETURNS jsonb
LANGUAGE sql VOLATILE SET search_path = pg_catalog, pg_temp AS $$
  SELECT pgquorum_internal.align_sequence(pgquorum_internal.sequence_layout(s.oid, sent), (sent ->> 'floor')::numeric)
  FROM pgquorum_internal.standalone_sequences(schema_name) s, LATERAL (SELECT floors -> s.relname::text) f(sent);
  SELECT pgquorum_internal.schema_sequence_floors(schema_name);
$$;

-- ---- what users do to them -----------------------------------------------------------------------------------

CREATE FUNCTION pgquorum_internal.watch_sequences() RETURNS event_trigger
LANGUAGE plpgsql VOLATILE SECURITY DEFINER SET search_path = pg_catalog, pg_temp
SET plan_cache_mode = force_generic_plan SET enable_seqscan = off SET jit = off AS $$
DECLARE
  s record;
BEGIN
  IF NOT EXISTS (SELECT FROM pg_event_trigger_ddl_commands() WHERE object_type = 'sequence') THEN
    RETURN;
  END IF;
  FOR s IN SELECT r.sequence::regclass, NOT r.is_open AND q.seqincrement > 0
                  AND q.seqincrement::numeric NOT IN (r.block, r.block::numeric * pgquorum_internal.sequence_step()) AS resized
           FROM pgquorum_internal.replicated_sequence r JOIN pg_sequence q ON q.seqrelid = r.sequence
           WHERE r.sequence = ANY (ARRAY(SELECT objid FROM pg_event_trigger_ddl_commands() WHERE classid = 'pg_class'::regclass)) LOOP
    IF s.resized AND pgquorum_internal.sites_would_differ() AND NOT pgquorum_internal.has_branches() THEN
      RAISE EXCEPTION 'the increment of replicated sequence % cannot be changed at one site', s.sequence USING ERRCODE = '0A000',
        DETAIL = 'Its values would overlap with those of other sites.', HINT = 'Run the statement with system.replicate_ddl().';
    END IF;
    PERFORM pgquorum_internal.spread_sequence(s.sequence);
    IF NOT EXISTS (SELECT FROM pgquorum_internal.replication_group) THEN  -- the site has left its group
      DELETE FROM pgquorum_internal.replicated_sequence r USING pg_sequence q
      WHERE r.sequence = s.sequence AND q.seqrelid = r.sequence AND q.seqincrement <> r.block::numeric * pgquorum_internal.sequence_step();
    END IF;
  END LOOP;
END
$$;
CREATE EVENT TRIGGER pgquorum_sequences ON ddl_command_end WHEN TAG IN ('ALTER SEQUENCE', 'ALTER TABLE')
  EXECUTE FUNCTION pgquorum_internal.watch_sequences();
ALTER EVENT TRIGGER pgquorum_sequences ENABLE ALWAYS;

-- What setval() stores in place of `value` (extension/replication/own_setval.cpp). It rejects a value out of bounds itself.
-- Where this site has no value left, that is its last one.
CREATE FUNCTION pgquorum_internal.rounded_for_setval(seq oid, value bigint) RETURNS bigint
LANGUAGE sql STABLE SET search_path = pg_catalog, pg_temp AS $$
  SELECT coalesce((SELECT (own - CASE WHEN own > q.seqmax THEN q.seqincrement ELSE 0 END)::bigint
                   FROM pgquorum_internal.replicated_sequence r JOIN pg_sequence q ON q.seqrelid = r.sequence,
                        pgquorum_internal.own_value(r, value) own
                   WHERE r.sequence = seq AND NOT r.is_open AND value BETWEEN q.seqmin AND q.seqmax), value)
$$;

CREATE FUNCTION pgquorum_internal.setval(regclass, bigint) RETURNS bigint
LANGUAGE c VOLATILE STRICT PARALLEL UNSAFE AS 'MODULE_PATHNAME', 'pgquorum_setval';
COMMENT ON FUNCTION pgquorum_internal.setval(regclass, bigint) IS 'takes the place of pg_catalog.setval() in plans';
CREATE FUNCTION pgquorum_internal.setval(regclass, bigint, boolean) RETURNS bigint
LANGUAGE c VOLATILE STRICT PARALLEL UNSAFE AS 'MODULE_PATHNAME', 'pgquorum_setval';
COMMENT ON FUNCTION pgquorum_internal.setval(regclass, bigint, boolean) IS 'takes the place of pg_catalog.setval() in plans';
GRANT EXECUTE ON FUNCTION pgquorum_internal.setval(regclass, bigint), pgquorum_internal.setval(regclass, bigint, boolean) TO PUBLIC;

-- Those that were moved in a way that nothing intercepts. Monitoring does not wait for a lock.
CREATE FUNCTION pgquorum_internal.misaligned_sequences() RETURNS SETOF regclass
LANGUAGE sql VOLATILE SECURITY DEFINER SET search_path = pg_catalog, pg_temp AS $$
  SELECT (r).sequence::regclass
  FROM (SELECT r FROM pgquorum_internal.replicated_sequence r JOIN pg_sequence q ON q.seqrelid = r.sequence
        WHERE NOT pg_is_in_recovery() AND NOT r.is_open
          AND r.sequence NOT IN (SELECT relation FROM pg_locks WHERE locktype = 'relation' AND mode = 'AccessExclusiveLock') OFFSET 0) s
  -- draw_reserved() passes through other values under this lock.
  WHERE CASE WHEN NOT pgquorum_internal.sequence_is_aligned(r) THEN
          CASE WHEN NOT EXISTS (SELECT FROM pg_locks WHERE relation = (r).sequence AND mode = 'ShareRowExclusiveLock' AND granted OFFSET 0)
               THEN NOT pgquorum_internal.sequence_is_aligned(r) END END
$$;

-- ---- site IDs ------------------------------------------------------------------------------------------------

-- For a site that joins: never given before, and no living site has its remainder.
CREATE FUNCTION pgquorum_internal.next_site_id() RETURNS integer
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog, pg_temp AS $$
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
  pgquorum_internal.sequence_problem(regclass), pgquorum_internal.sequence_floors(regclass),
  pgquorum_internal.spread_sequences(regclass, jsonb), pgquorum_internal.restore_sequences(regclass),
  pgquorum_internal.next_site_id(), pgquorum_internal.own_value(pgquorum_internal.replicated_sequence, numeric),
  pgquorum_internal.sequence_position(regclass, bigint), pgquorum_internal.sequence_layout(regclass, jsonb),
  pgquorum_internal.sequence_is_aligned(pgquorum_internal.replicated_sequence),
  pgquorum_internal.align_sequence(pgquorum_internal.replicated_sequence, numeric), pgquorum_internal.spread_sequence(regclass, bigint),
  pgquorum_internal.highest_value(regclass, name), pgquorum_internal.standalone_sequences(text),
  pgquorum_internal.schema_sequence_floors(text), pgquorum_internal.spread_schema_sequences(text, jsonb),
  pgquorum_internal.watch_sequences(), pgquorum_internal.rounded_for_setval(oid, bigint), pgquorum_internal.misaligned_sequences() FROM PUBLIC;
REVOKE ALL ON FUNCTION pgquorum_internal.sequence_columns(regclass), pgquorum_internal.lock_sequence(regclass),
  pgquorum_internal.mark_sequence(regclass, bigint, boolean, bigint), pgquorum_internal.advance_sequence(regclass, bigint),
  pgquorum_internal.alter_sequence(regclass, bigint, bigint, bigint), pgquorum_internal.first_unused(regclass, bigint),
  pgquorum_internal.current_layout(regclass), pgquorum_internal.gives_ids(pg_catalog.pg_sequence),
  pgquorum_internal.sequence_key(regclass), pgquorum_internal.find_sequence(text), pgquorum_internal.floor_key(regclass, name) FROM PUBLIC;
GRANT EXECUTE ON FUNCTION pgquorum_internal.misaligned_sequences() TO pgquorum_monitor;

-- sql/replication/replication_verify.sql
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
LANGUAGE plpgsql STABLE SET search_path = pg_catalog, pg_temp AS $$
BEGIN
  RETURN (SELECT (SELECT site_id FROM pgquorum_internal.replication_group)
                 || (SELECT coalesce(array_agg(site_id ORDER BY site_id), '{}') FROM pgquorum_internal.replication_site));
END
$$;

-- The first value of a statement at every site, in that order. They work at the same time.
CREATE FUNCTION pgquorum_internal.ask_all_sites(statement text) RETURNS text[]
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog, pg_temp SET timezone = 'UTC' SET datestyle = 'ISO'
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
LANGUAGE sql STABLE SET search_path = pg_catalog, pg_temp
AS $$ SELECT format('pgquorum_%s_%s', oid, site) FROM pg_database WHERE datname = current_database() $$;

-- Whether all other sites have applied what can be seen here now, or one of them.
CREATE FUNCTION pgquorum_internal.others_have_applied(patience interval, only_site integer DEFAULT NULL) RETURNS boolean
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog, pg_temp AS $$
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
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog, pg_temp AS $$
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

-- Of the key, in its order.
CREATE FUNCTION pgquorum_internal.key_columns(relation regclass, OUT n bigint, OUT name name) RETURNS SETOF record
LANGUAGE sql STABLE SET search_path = pg_catalog, pg_temp AS $$
  SELECT i.n, a.attname
  FROM pg_index x, unnest(x.indkey::smallint[]) WITH ORDINALITY i(attnum, n)
       JOIN pg_attribute a ON a.attrelid = relation AND a.attnum = i.attnum
  WHERE x.indexrelid = pgquorum_internal.key_index(relation) AND i.n <= x.indnkeyatts
  ORDER BY i.n
$$;

-- An expression for 64 bits of a value that mean the same at every server; `seed` tells columns apart. The server's own hash
-- serves where it tells all values of a type apart: that of numeric leaves out the sign, and others are of numbers of this
-- server's catalogue. Else the text stands for the value.
CREATE FUNCTION pgquorum_internal.value_hash(name name, type regtype, seed bigint) RETURNS text
LANGUAGE sql IMMUTABLE SET search_path = pg_catalog, pg_temp AS $$
  SELECT format('coalesce(' || CASE
    WHEN type = ANY ('{int2,int4,int8}'::regtype[]) THEN 'hashint4extended(%2$s, %1$I)'
    WHEN type = ANY ('{bool,uuid,bytea,date,time,timestamp,timestamptz,float4,float8}'::regtype[])
      THEN 'hashint4extended(%2$s, hash_record_extended(ROW(%1$I), %2$s))'
    ELSE 'hashtextextended(%1$I::text COLLATE "C", %2$s)' END || ', hashint4extended(-%2$s, 0))', name, seed)
$$;

-- Hashes of rows are added up, so those of the columns are mixed once more: two rows that trade a value must show. All names are
-- quoted, as another site's major version may have more keywords.
CREATE FUNCTION pgquorum_internal.verified_table(relation regclass) RETURNS pgquorum_internal.verified_table
LANGUAGE sql STABLE SET search_path = pg_catalog, pg_temp SET quote_all_identifiers = on AS $$
  SELECT n.nspname || '.' || c.name, k.list, k.texts, h.expression
  FROM (SELECT quote_ident(relname) AS name, relnamespace FROM pg_class WHERE oid = relation) c
       JOIN (SELECT oid, quote_ident(nspname) AS nspname FROM pg_namespace) n ON n.oid = c.relnamespace,
       LATERAL (SELECT string_agg(quote_ident(kc.name) || CASE WHEN t.typnamespace = 'pg_catalog'::regnamespace OR t.typtype = 'e'
                                                               THEN '' ELSE '::text' END, ', ' ORDER BY kc.n) AS list,
                       format('ARRAY[%s]', string_agg(quote_ident(kc.name) || '::text', ', ' ORDER BY kc.n)) AS texts
                -- The operators of a type such as citext are not on the search path, so it is compared and sorted as text.
                FROM pgquorum_internal.key_columns(relation) kc JOIN pg_attribute ON attrelid = relation AND attname = kc.name
                     JOIN pg_type t ON t.oid = pgquorum_internal.base_type(atttypid)) k,
       LATERAL (SELECT format('hashint4extended(0, %s)', coalesce(string_agg(a.hash, ' # '), '0')) AS expression
                FROM (SELECT pgquorum_internal.value_hash(attname, atttypid, row_number() OVER (ORDER BY attname)) AS hash
                      FROM pg_attribute WHERE attrelid = relation AND attnum > 0 AND NOT attisdropped) a) h
$$;

CREATE FUNCTION pgquorum_internal.key_literal(key jsonb) RETURNS text
LANGUAGE sql IMMUTABLE STRICT SET search_path = pg_catalog, pg_temp
AS $$ SELECT format('(%s)', string_agg(quote_literal(v), ', ' ORDER BY n)) FROM jsonb_array_elements_text(key) WITH ORDINALITY e(v, n) $$;

-- Keys are arrays of texts; a bound that is null is none. The lower one does not belong to the range.
CREATE FUNCTION pgquorum_internal.key_range(t pgquorum_internal.verified_table, lower jsonb, upper jsonb) RETURNS text
LANGUAGE sql IMMUTABLE SET search_path = pg_catalog, pg_temp AS $$
  SELECT coalesce('(' || t.key || ') > ' || pgquorum_internal.key_literal(lower), 'true') || ' AND '
         || coalesce('(' || t.key || ') <= ' || pgquorum_internal.key_literal(upper), 'true')
$$;

-- ---- ranges ----------------------------------------------------------------------------------------------

-- Of each site: number of rows, sum of their hashes.
CREATE FUNCTION pgquorum_internal.hash_range(t pgquorum_internal.verified_table, lower jsonb, upper jsonb) RETURNS text[]
LANGUAGE sql VOLATILE SET search_path = pg_catalog, pg_temp AS $$
  SELECT pgquorum_internal.ask_all_owners(
    'coalesce(sum(split_part(r, '' '', 1)::bigint)::text || '' '' || sum(split_part(r, '' '', 2)::numeric)::text, ''0 0'')', t.name,
    format('SELECT count(*)::text || '' '' || coalesce(sum(%s), 0)::text FROM', t.hash), 'WHERE ' || pgquorum_internal.key_range(t, lower, upper))
$$;

-- Rows of this site in a range that all sites add up at once: long enough that asking costs little.
CREATE FUNCTION pgquorum_internal.range_rows() RETURNS integer LANGUAGE sql IMMUTABLE AS 'SELECT 65536';

-- The key of the row that comes `rows` after `lower`, in the table or in one of its partitions; NULL: there are fewer.
CREATE FUNCTION pgquorum_internal.range_end(target regclass, t pgquorum_internal.verified_table, lower jsonb, rows integer) RETURNS jsonb
LANGUAGE sql VOLATILE SET search_path = pg_catalog, pg_temp AS $$
  SELECT k::jsonb FROM pgquorum_internal.query_as_owner(target, format('SELECT to_jsonb(%s) FROM (SELECT %s FROM', t.key_values, t.key),
    format('WHERE %s ORDER BY %s OFFSET %s LIMIT 1) k', pgquorum_internal.key_range(t, lower, NULL), t.key, rows - 1)) k LIMIT 1
$$;
REVOKE ALL ON FUNCTION pgquorum_internal.range_end(regclass, pgquorum_internal.verified_table, jsonb, integer) FROM PUBLIC;

CREATE FUNCTION pgquorum_internal.all_equal(answers text[]) RETURNS boolean
LANGUAGE sql IMMUTABLE SET search_path = pg_catalog, pg_temp
AS $$ SELECT count(DISTINCT a) = 1 FROM unnest(answers) a $$;

-- Keys whose rows are not the same everywhere, in a range that is not. At most `most` of them.
CREATE FUNCTION pgquorum_internal.differing_keys(t pgquorum_internal.verified_table, lower jsonb, upper jsonb, most bigint)
RETURNS SETOF jsonb LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog, pg_temp AS $$
DECLARE
  pending jsonb[] := ARRAY[jsonb_build_array(lower, upper)];
  range jsonb;
  answers text[];
  most_rows bigint;
  found bigint := 0;
  cuts jsonb;
  condition text;
BEGIN
  WHILE cardinality(pending) > 0 AND found < most LOOP
    range := pending[cardinality(pending)];
    pending := trim_array(pending, 1);
    answers := pgquorum_internal.hash_range(t, nullif(range -> 0, 'null'), nullif(range -> 1, 'null'));
    CONTINUE WHEN pgquorum_internal.all_equal(answers);
    most_rows := (SELECT max(split_part(a, ' ', 1)::bigint) FROM unnest(answers) a);
    condition := 'WHERE ' || pgquorum_internal.key_range(t, nullif(range -> 0, 'null'), nullif(range -> 1, 'null'));
    cuts := NULL;
    IF most_rows > 128 THEN
      -- Every site says where it would cut; the one that has most rows is heard.
      SELECT c::jsonb INTO cuts
      FROM unnest(answers, pgquorum_internal.ask_all_owners('(array_agg(r ORDER BY json_array_length(r::json) DESC NULLS LAST))[1]', t.name,
             format('SELECT json_agg(k) FROM (SELECT %s AS k, row_number() OVER (ORDER BY %s) AS n, count(*) OVER () AS rows FROM',
                    t.key_values, t.key), condition || ') r WHERE n % (rows / 16 + 1) = 0')) u(a, c)
      ORDER BY split_part(a, ' ', 1)::bigint DESC LIMIT 1;
    END IF;
    IF coalesce(jsonb_array_length(cuts), 0) < 2 THEN
      RETURN QUERY
        WITH rows AS (
          SELECT r -> 0 AS key, r ->> 1 AS hash
          FROM unnest(pgquorum_internal.ask_all_owners('coalesce(json_agg(r::json), ''[]'')', t.name,
                        format('SELECT json_build_array(%s, %s) FROM', t.key_values, t.hash), condition)) a,
               jsonb_array_elements(a::jsonb) r)
        SELECT key FROM rows GROUP BY key HAVING count(*) < cardinality(answers) OR count(DISTINCT hash) > 1 LIMIT most - found;
      GET DIAGNOSTICS most_rows = ROW_COUNT;
      found := found + most_rows;
    ELSE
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
LANGUAGE sql VOLATILE SET search_path = pg_catalog, pg_temp AS $$
  SELECT pgquorum_internal.ask_all_owners('coalesce(json_agg(r::json), ''[]'')', t.name,
    format('SELECT json_build_array(%s, (%s)::text, pg_xact_commit_timestamp(xmin)) FROM', t.key_values, t.hash),
    format('WHERE (%s) IN (%s)', t.key, (SELECT string_agg(pgquorum_internal.key_literal(k), ', ') FROM unnest(keys) k)))
$$;

CREATE FUNCTION pgquorum_internal.named_key(relation regclass, key jsonb) RETURNS jsonb
LANGUAGE sql STABLE SET search_path = pg_catalog, pg_temp AS $$
  SELECT jsonb_object_agg(k.name, key -> (k.n - 1)::integer) FROM pgquorum_internal.key_columns(relation) k
$$;

-- Those of `keys` that differ, with what each site has.
CREATE FUNCTION pgquorum_internal.settle_differences(relation regclass, t pgquorum_internal.verified_table,
  keys jsonb[], patience interval)
RETURNS SETOF pgquorum_internal.row_difference LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog, pg_temp AS $$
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
RETURNS pgquorum_internal.table_verdict LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog, pg_temp AS $$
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
    upper := pgquorum_internal.range_end(target, t, lower, pgquorum_internal.range_rows());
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
LANGUAGE plpgsql VOLATILE PARALLEL UNSAFE SECURITY DEFINER SET search_path = pg_catalog, pg_temp AS $$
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
    verdict := CASE WHEN pgquorum_internal.has_key(targets[i])
                    THEN pgquorum_internal.verify_table(targets[i], i, cardinality(targets), max_differences, patience)
                    ELSE pgquorum_internal.verify_keyless(targets[i], patience) END;
    found := found || verdict.found;
    rows := rows + verdict.row_count;
    complete := complete AND verdict.complete;
    IF NOT verdict.complete THEN
      RAISE WARNING 'table "%" may differ in more rows than are shown', targets[i]
        USING HINT = 'max_differences bounds the rows of a table that are looked at one by one.';
    END IF;
  END LOOP;
  PERFORM pgquorum_internal.compare_schemas(false) WHERE verify_convergence.table_name IS NULL;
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
COMMENT ON COLUMN system.replication_differences.written_at IS 'commit timestamp of the row at that site';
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

-- sql/replication/replication_repair.sql
-- Multi-master: a row becomes at every site what it is at one of them, by an ordinary write.

CREATE FUNCTION pgquorum_internal.ask_site_number(site integer, statement text) RETURNS text
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog, pg_temp AS $$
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
LANGUAGE sql STABLE SET search_path = pg_catalog, pg_temp AS $$
  SELECT string_agg(pgquorum_internal.comparison(quote_ident(k.name), p.amopopr, quote_nullable(key ->> k.name)), ' AND ')
  FROM pgquorum_internal.key_columns(target) k JOIN pg_index i ON i.indexrelid = pgquorum_internal.key_index(target)
       JOIN pg_opclass c ON c.oid = i.indclass[k.n - 1]
       JOIN pg_amop p ON (p.amopfamily, p.amoplefttype, p.amoprighttype) = (c.opcfamily, c.opcintype, c.opcintype) AND p.amopstrategy = 3 -- equal
$$;

CREATE FUNCTION pgquorum_internal.write_row_again(group_name text, schema_name text, table_name text, key jsonb, asker integer)
RETURNS text LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog, pg_temp SET pgquorum.overrule_conflicts = on AS $$
DECLARE
  target regclass := pgquorum_internal.find_table(schema_name, table_name);
BEGIN
  PERFORM pgquorum_internal.asked_by(group_name, asker);
  RETURN CASE pgquorum_internal.touch_rows(target, pgquorum_internal.key_condition(target, key)) WHEN 0 THEN 'none' ELSE 'written' END;
END
$$;

CREATE FUNCTION pgquorum_internal.delete_row(group_name text, schema_name text, table_name text, key jsonb, asker integer)
RETURNS text LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog, pg_temp SET pgquorum.overrule_conflicts = on AS $$
DECLARE
  target regclass := pgquorum_internal.find_table(schema_name, table_name);
  rows bigint;
BEGIN
  PERFORM pgquorum_internal.asked_by(group_name, asker);
  rows := pgquorum_internal.write_as_owner(target, 'DELETE FROM', 'WHERE ' || pgquorum_internal.key_condition(target, key));
  RETURN CASE rows WHEN 0 THEN 'none' ELSE 'deleted' END;
END
$$;

CREATE FUNCTION system.repair_row(group_name text, table_name regclass, key jsonb, source_site_id integer)
RETURNS text LANGUAGE plpgsql VOLATILE PARALLEL UNSAFE SET search_path = pg_catalog, pg_temp AS $$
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
  IF NOT pgquorum_internal.has_key(table_name) THEN
    RAISE EXCEPTION 'rows of table "%" cannot be repaired, as it has no key', table_name USING ERRCODE = '0A000',
      HINT = 'Remove the table from the group, empty it at all sites but one, and add it again there.';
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
  'copies a row from one site to all sites, as a write newer than all others; if the row is absent there, deletes it everywhere';

REVOKE ALL ON FUNCTION system.repair_row(text, regclass, jsonb, integer) FROM PUBLIC;
REVOKE ALL ON FUNCTION pgquorum_internal.ask_site_number(integer, text), pgquorum_internal.key_condition(regclass, jsonb),
  pgquorum_internal.write_row_again(text, text, text, jsonb, integer), pgquorum_internal.delete_row(text, text, text, jsonb, integer) FROM PUBLIC;

-- sql/replication/replication_leave.sql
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
LANGUAGE plpgsql STABLE SET search_path = pg_catalog, pg_temp AS $$
BEGIN
  IF NOT (SELECT rolsuper FROM pg_roles WHERE rolname = current_user) THEN
    RAISE EXCEPTION 'only a superuser may change a replication group' USING ERRCODE = '42501';
  ELSIF pg_is_in_recovery() THEN  -- it would fail only after it has told the other sites
    RAISE EXCEPTION 'this server is a standby' USING ERRCODE = '25006', HINT = 'Connect to the site''s primary.';
  END IF;
END
$$;

-- A site that was removed and does not know it yet asks for nothing.
CREATE FUNCTION pgquorum_internal.asked_by(group_name text, site integer) RETURNS void
LANGUAGE plpgsql STABLE SET search_path = pg_catalog, pg_temp AS $$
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
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog, pg_temp SET pgquorum.replicate_ddl = off AS $$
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
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog, pg_temp SET client_min_messages = 'warning'
SET pgquorum.replicate_ddl = off AS $$
BEGIN
  PERFORM pgquorum_internal.asked_by(group_name, asker);
  EXECUTE format('ALTER TABLE %s DISABLE TRIGGER zz_pgquorum_guard', pgquorum_internal.find_table(schema_name, table_name));
  RETURN 'stopped';
END
$$;

-- The table itself may be gone.
CREATE FUNCTION pgquorum_internal.forget_relation(target oid) RETURNS void
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog, pg_temp AS $$
BEGIN
  DELETE FROM pgquorum_internal.replicated_table WHERE relation = target;
  DELETE FROM pgquorum_internal.pending_copy WHERE relation = target;
  DELETE FROM pgquorum_internal.copied_transaction WHERE relation = target;
  DELETE FROM pgquorum_internal.changeable_table WHERE relation = target;
  DELETE FROM pgquorum_internal.row_history WHERE relation = target;
  DELETE FROM pgquorum_internal.tombstone WHERE relation = target;
  DELETE FROM pgquorum_internal.row_state WHERE relation = target;
  DELETE FROM pgquorum_internal.displaced_row WHERE relation = target;
  DELETE FROM pgquorum_internal.changed_parent WHERE relation = target;
  PERFORM pgquorum_internal.forget_dead_letters(oid::regclass::text) FROM pg_class WHERE oid = target;
END
$$;

CREATE FUNCTION pgquorum_internal.forget_table(group_name text, asker integer, schema_name text, table_name text) RETURNS text
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog, pg_temp SET pgquorum.replicate_ddl = off AS $$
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
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog, pg_temp AS $$
DECLARE
  other record;
BEGIN
  FOR other IN SELECT conninfo FROM pgquorum_internal.replication_site ORDER BY site_id LOOP
    PERFORM pgquorum_internal.ask_site(other.conninfo, statement);
  END LOOP;
END
$$;

CREATE FUNCTION pgquorum_internal.await_others(what text) RETURNS void
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog, pg_temp AS $$
BEGIN
  IF NOT pgquorum_internal.others_have_applied('30 seconds') THEN
    RAISE EXCEPTION 'not all sites have applied what was written at site %',
      (SELECT site_id FROM pgquorum_internal.replication_group)
      USING ERRCODE = '55000', DETAIL = what, HINT = 'system.replication_peers says which one does not acknowledge.';
  END IF;
END
$$;

CREATE FUNCTION system.remove_replicated_table(group_name text, table_name regclass) RETURNS void
LANGUAGE plpgsql VOLATILE PARALLEL UNSAFE SET search_path = pg_catalog, pg_temp SET client_min_messages = 'warning'
SET pgquorum.replicate_ddl = off AS $$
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
    RAISE EXCEPTION 'table "%" has displaced rows', table_name USING ERRCODE = '55000',
      DETAIL = 'They are in no site''s table and would be lost.',
      HINT = 'system.displaced_rows shows them and the constraints that they violate. Resolve the conflicts, or insert their '
             'keys again.';
  END IF;
  IF NOT pgquorum_internal.all_have_applied('30 seconds') THEN
    RAISE EXCEPTION 'not all sites have applied what was written to the table' USING ERRCODE = '55000',
      DETAIL = 'Nothing was changed.', HINT = 'Retry when system.replication_peers shows that all sites are streaming.';
  END IF;
  -- The others stop, what they had sent arrives here; then this site stops, and what it had sent arrives there.
  PERFORM pgquorum_internal.ask_others('SELECT pgquorum_internal.stop_capture' || relation);
  IF NOT pgquorum_internal.all_have_applied('30 seconds') THEN
    RAISE EXCEPTION 'not all sites have applied what was written to the table' USING ERRCODE = '55000',
      DETAIL = 'The other sites no longer capture its changes.',
      HINT = 'Retry when system.replication_peers shows that all sites are streaming.';
  END IF;
  EXECUTE format('LOCK TABLE %s IN SHARE ROW EXCLUSIVE MODE', table_name);
  PERFORM pgquorum_internal.await_others('The other sites no longer capture changes of the table; retry the call.');
  PERFORM pgquorum_internal.ask_others('SELECT pgquorum_internal.forget_table' || relation);
  EXECUTE 'SELECT pgquorum_internal.forget_table' || relation;
END
$$;
COMMENT ON FUNCTION system.remove_replicated_table(text, regclass) IS
  'stops replicating a table at every site, leaving the same rows at each; every site must be reachable';

-- ---- a site --------------------------------------------------------------------------------------------------

CREATE FUNCTION pgquorum_internal.site_has_left(group_name text, asker integer, id integer) RETURNS text
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog, pg_temp AS $$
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
LANGUAGE plpgsql VOLATILE PARALLEL UNSAFE SET search_path = pg_catalog, pg_temp SET client_min_messages = 'warning'
SET pgquorum.replicate_ddl = off AS $$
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
  DELETE FROM pgquorum_internal.replicated_schema;
  DELETE FROM pgquorum_internal.replicates_new_schemas;
  DELETE FROM pgquorum_internal.schema_comparison;
  DELETE FROM pgquorum_internal.comparison_obstacle;
  DELETE FROM pgquorum_internal.pending_copy;
  DELETE FROM pgquorum_internal.copied_transaction;
  DELETE FROM pgquorum_internal.changeable_table;
  DELETE FROM pgquorum_internal.unlogged_table;
  DELETE FROM pgquorum_internal.row_history;
  DELETE FROM pgquorum_internal.tombstone;
  DELETE FROM pgquorum_internal.row_state;
  DELETE FROM pgquorum_internal.displaced_row;
  DELETE FROM pgquorum_internal.changed_parent;
  DELETE FROM pgquorum_internal.restricted_reference;
  DELETE FROM pgquorum_internal.updated_value;
  DELETE FROM pgquorum_internal.replication_activity;
  DELETE FROM pgquorum_internal.replication_site;
  DELETE FROM pgquorum_internal.departed_site;
  DELETE FROM pgquorum_internal.site_region;
  DELETE FROM pgquorum_internal.site_zone;
  DELETE FROM pgquorum_internal.ddl_history;
  DELETE FROM pgquorum_internal.replication_group;
END
$$;
COMMENT ON FUNCTION system.leave_replication_group(text, boolean) IS
  'takes this site out of its group once the others have its writes; its tables stay as they are. Forced: without asking the others';

CREATE FUNCTION system.remove_replication_site(group_name text, site_id integer, force boolean DEFAULT false) RETURNS void
LANGUAGE plpgsql VOLATILE PARALLEL UNSAFE SET search_path = pg_catalog, pg_temp AS $$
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
      PERFORM pgquorum_internal.probe_site(lost.conninfo, 'SELECT 1');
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

-- sql/crdt/crdt_types.sql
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

-- sql/crdt/crdt_operators.sql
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

-- ---- plain values, with the types that drivers give them -------------------------------------------------
DO $$
DECLARE
  t text;
  source text;
  plain text;
BEGIN
  FOR t, source, plain IN
    SELECT * FROM unnest('{g_counter, pn_counter}'::text[]), (VALUES ('smallint', 'bigint'), ('numeric', 'bigint')) v
    UNION ALL SELECT *, 'varchar[]', 'text[]' FROM unnest('{g_set, two_p_set, or_set}'::text[]) LOOP
    EXECUTE format('CREATE FUNCTION crdt.to_%1$s(%2$s) RETURNS crdt.%1$I LANGUAGE sql VOLATILE STRICT PARALLEL SAFE '
      'RETURN crdt.%1$s($1::%3$s)', t, source, plain);
    EXECUTE format('COMMENT ON FUNCTION crdt.to_%s(%s) IS %L', t, source, 'implements the cast from ' || source);
    EXECUTE format('CREATE CAST (%2$s AS crdt.%1$I) WITH FUNCTION crdt.to_%1$s(%2$s) AS ASSIGNMENT', t, source);
    -- A plain value is written as this site's.
    EXECUTE format('ALTER FUNCTION crdt.%s_in(cstring) STABLE', t);
  END LOOP;
END
$$;
-- Through the input function, because drivers also send a whole state as varchar.
CREATE CAST (varchar AS crdt.lww_register) WITH INOUT AS ASSIGNMENT;
CREATE CAST (varchar AS crdt.mv_register) WITH INOUT AS ASSIGNMENT;
ALTER FUNCTION crdt.lww_register_in(cstring) STABLE;
ALTER FUNCTION crdt.mv_register_in(cstring) STABLE;
CREATE FUNCTION crdt.eq(crdt.lww_register, text) RETURNS boolean LANGUAGE sql IMMUTABLE PARALLEL SAFE RETURN crdt.value($1) = $2;
CREATE OPERATOR pg_catalog.= (FUNCTION = crdt.eq, LEFTARG = crdt.lww_register, RIGHTARG = text);
COMMENT ON OPERATOR pg_catalog.= (crdt.lww_register, text) IS 'has the value';
CREATE FUNCTION crdt.ne(crdt.lww_register, text) RETURNS boolean LANGUAGE sql IMMUTABLE PARALLEL SAFE RETURN crdt.value($1) <> $2;
CREATE OPERATOR pg_catalog.<> (FUNCTION = crdt.ne, LEFTARG = crdt.lww_register, RIGHTARG = text);
COMMENT ON OPERATOR pg_catalog.<> (crdt.lww_register, text) IS 'has another value';

-- ---- ordinary columns that merge as counters -------------------------------------------------------------
DO $$
DECLARE
  t text;
BEGIN
  FOREACH t IN ARRAY ARRAY['smallint', 'integer', 'bigint', 'numeric'] LOOP
    EXECUTE format('CREATE FUNCTION crdt.is_counter(%s) RETURNS boolean LANGUAGE sql IMMUTABLE PARALLEL SAFE RETURN %s', t,
      CASE t WHEN 'numeric' THEN '$1 <> ALL (''{NaN, Infinity, -Infinity}''::numeric[])' ELSE 'true' END);
    EXECUTE format('COMMENT ON FUNCTION crdt.is_counter(%s) IS %L', t,
      'as CHECK (crdt.is_counter(column)): concurrent changes of the column at several sites add up');
  END LOOP;
END
$$;

-- sql/replication/replication_upkeep.sql
-- Multi-master: dead letters that are tried again, deletions that are forgotten, comparisons by the clock.

-- ---- dead letters ------------------------------------------------------------------------------------------

-- The worker of the letter's site applies it with the stamp that it came with, in a transaction that removes the letter.
CREATE FUNCTION system.retry_dead_letter(id bigint) RETURNS void
LANGUAGE plpgsql VOLATILE PARALLEL UNSAFE SECURITY DEFINER SET search_path = pg_catalog, pg_temp AS $$
DECLARE
  letter pgquorum_internal.dead_letter;
BEGIN
  SELECT * INTO letter FROM pgquorum_internal.dead_letter d WHERE d.id = retry_dead_letter.id;
  IF NOT FOUND THEN
    RAISE EXCEPTION 'there is no dead letter %', coalesce(id::text, 'NULL') USING ERRCODE = '42704';
  END IF;
  IF NOT EXISTS (SELECT FROM pgquorum_internal.replication_site s WHERE s.site_id = letter.remote_site_id) THEN
    RAISE EXCEPTION 'site %, from which dead letter % came, has left the group', letter.remote_site_id, id USING ERRCODE = '55000',
      HINT = 'Repair the row manually or with system.repair_row(), and discard the dead letter.';
  END IF;
  UPDATE pgquorum_internal.dead_letter d SET retry_requested = true WHERE d.id = letter.id;
END
$$;
COMMENT ON FUNCTION system.retry_dead_letter(bigint) IS
  'retries a dead letter within about a second; it is removed on success, or updated with the new error';

-- ---- deletions ---------------------------------------------------------------------------------------------

CREATE FUNCTION pgquorum_internal.clock_and_transaction() RETURNS text
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog, pg_temp AS $$
DECLARE
  clock timestamptz := clock_timestamp();
BEGIN
  -- Whoever has or takes an older stamp has an older transaction id.
  RETURN json_build_object('clock', clock, 'transaction', pg_current_xact_id()::text);
END
$$;

CREATE FUNCTION pgquorum_internal.older_transactions_ended(transaction xid8, patience interval) RETURNS boolean
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog, pg_temp AS $$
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
LANGUAGE sql VOLATILE SET search_path = pg_catalog, pg_temp AS $$
  SELECT count(*) FILTER (WHERE pgquorum_internal.shrink_state(s.relation, s.key, line))
  FROM (SELECT relation, key FROM pgquorum_internal.row_state t
        WHERE NOT settled AND coalesce(pg_xact_commit_timestamp(xmin), '-infinity') < line
          AND NOT EXISTS (SELECT FROM pgquorum_internal.displaced_row d WHERE d.relation = t.relation AND d.key = t.key)
          AND NOT EXISTS (SELECT FROM pgquorum_internal.adjusted_row a WHERE a.relation = t.relation AND a.key = t.key)
          AND NOT EXISTS (SELECT FROM pgquorum_internal.dead_letter d WHERE to_regclass(d.table_name) = t.relation) LIMIT 10000) s
$$;

-- `earlier`: the line before, up to which writers have known everything since.
CREATE FUNCTION pgquorum_internal.forget_tombstones(line timestamptz, earlier timestamptz) RETURNS text
LANGUAGE plpgsql VOLATILE SECURITY DEFINER SET search_path = pg_catalog, pg_temp AS $$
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
  DELETE FROM pgquorum_internal.updated_value WHERE coalesce(pg_xact_commit_timestamp(xmin), '-infinity') < earlier;
  -- All sites have heard from this start since that line.
  DELETE FROM pgquorum_internal.site_start
  WHERE since_lsn < (SELECT since_lsn FROM pgquorum_internal.site_start WHERE started_at = pg_postmaster_start_time() AND started_at < earlier);
  DELETE FROM pgquorum_internal.copied_transaction WHERE commit_time < extract(epoch FROM line - '2000-01-01 00:00:00+00') * 1000000;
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
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog, pg_temp AS $$
DECLARE
  kept text[] := pgquorum_internal.histories_to_keep();
  started text[] := pgquorum_internal.ask_all_sites('SELECT pgquorum_internal.clock_and_transaction()');
  line timestamptz := (SELECT min((s::json ->> 'clock')::timestamptz) FROM unnest(started) s);
  statements text[] := ARRAY(SELECT format('SELECT pgquorum_internal.older_transactions_ended(%L, %L)', s::json ->> 'transaction', patience)
                             FROM unnest(started) WITH ORDINALITY u(s, n) ORDER BY n);
  earlier timestamptz := (SELECT deletions_forgotten_before FROM pgquorum_internal.replication_group);
  own boolean;
  forgotten bigint;
BEGIN
  PERFORM pgquorum_internal.send_to_sites(ARRAY(SELECT conninfo FROM pgquorum_internal.replication_site ORDER BY site_id),
                                          statements[2:]);
  EXECUTE statements[1] INTO own;
  IF false = ANY (own || pgquorum_internal.answers_of_sites()::boolean[])
     OR NOT pgquorum_internal.all_have_applied(patience) THEN
    RETURN NULL;
  END IF;
  PERFORM pgquorum_internal.ask_all_sites(format('SELECT pgquorum_internal.forget_history(%L, %L)', earlier,
                                                 kept || pgquorum_internal.histories_to_keep())) WHERE kept IS NOT NULL;
  SELECT sum(a::bigint) INTO forgotten
  FROM unnest(pgquorum_internal.ask_all_sites(format('SELECT pgquorum_internal.forget_tombstones(%L, %L)', line, earlier))) a;
  PERFORM pgquorum_internal.finish_cascades(line);
  RETURN forgotten;
END
$$;

-- ---- clocks ------------------------------------------------------------------------------------------------

-- Of two sites nobody knows which one is right.
CREATE FUNCTION pgquorum_internal.clock_is_ahead() RETURNS boolean
LANGUAGE plpgsql STABLE SET search_path = pg_catalog, pg_temp AS $$
BEGIN
  RETURN (SELECT 2 * count(*) FILTER (WHERE a.state <> 'connecting'
                   AND a.clock_ahead_ms * interval '1 ms' < -current_setting('pgquorum.replication_clock_limit')::interval) > count(*) + 1
          FROM pgquorum_internal.replication_site LEFT JOIN pgquorum_internal.replication_activity a USING (site_id));
END
$$;
COMMENT ON FUNCTION pgquorum_internal.clock_is_ahead() IS 'whether this site''s clock is too far ahead of the clocks of most of the group';

-- ---- by the clock ------------------------------------------------------------------------------------------

-- What the housekeeper of a group runs when the setting of the same name says that it is time. True: there was as much as
-- one round takes on (forget_states), and the next must not wait, or what is kept could grow faster than it goes.
CREATE FUNCTION pgquorum_internal.keep_up(task text) RETURNS boolean
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog, pg_temp AS $$
DECLARE
  forgotten bigint;
BEGIN
  IF task = 'tombstones' THEN
    forgotten := pgquorum_internal.collect_tombstones();
    PERFORM pgquorum_internal.fold_departed_sites();
  ELSIF task = 'schemas' THEN
    BEGIN
      PERFORM pgquorum_internal.compare_schemas(true);
    EXCEPTION WHEN OTHERS THEN
      PERFORM pgquorum_internal.report_comparison_obstacle(SQLERRM);
    END;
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

-- sql/replication/replication_join.sql
-- Multi-master: joining a group that has tables with rows, while everybody writes.
--
-- A joining site registers the group's tables, empty and closed to its own users, and its workers make their slots and take
-- what is written from now on. The worker of the site through which it joined then takes what was there before, each row and
-- each deletion with its stamp (bgworkers/replication/apply/apply_copy.cpp), and opens the tables.

CREATE FUNCTION pgquorum_internal.refuse_while_joining() RETURNS trigger
LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp AS $$
BEGIN
  RAISE EXCEPTION 'replicated table "%" is not complete at this site yet', TG_RELID::regclass USING ERRCODE = '55000',
    DETAIL = 'The site is joining the group and copies existing rows.', HINT = 'Wait until system.replication_peers shows no state "copying".';
END
$$;

CREATE FUNCTION pgquorum_internal.is_joining() RETURNS boolean
LANGUAGE sql STABLE SET search_path = pg_catalog, pg_temp
AS $$ SELECT EXISTS (SELECT FROM pg_trigger WHERE tgname = 'zz_pgquorum_joining') $$;

-- At the member that a new site joins through: the tables that it will be given.
CREATE FUNCTION pgquorum_internal.tables_for_joiner() RETURNS json
LANGUAGE plpgsql STABLE SET search_path = pg_catalog, pg_temp AS $$
DECLARE
  child integer := (SELECT min(site_id) FROM pgquorum_internal.replication_site WHERE parent_conninfo IS NOT NULL AND NOT has_slot);
BEGIN
  IF EXISTS (SELECT FROM pgquorum_internal.replication_site WHERE copy_pending) OR NOT (SELECT takes_writes FROM pgquorum_internal.replication_group) THEN
    RAISE EXCEPTION 'site % is still joining itself', (SELECT site_id FROM pgquorum_internal.replication_group)
      USING ERRCODE = '55000', HINT = 'Join through another site, or wait.';
  END IF;
  IF child IS NOT NULL THEN
    RAISE EXCEPTION 'a standby is still being promoted to site %', child USING ERRCODE = '55000',
      HINT = 'Wait for the promotion. If it was interrupted, remove that site with system.remove_replication_site().';
  END IF;
  IF EXISTS (SELECT FROM pgquorum_internal.departed_site WHERE awaited_site_ids <> '{}') THEN
    RAISE EXCEPTION 'the last changes of a lost site have not reached all other sites yet' USING ERRCODE = '55000',
      DETAIL = 'A joining site would not be given them.', HINT = 'Wait until system.replication_lost_sites is empty.';
  END IF;
  IF EXISTS (SELECT FROM pgquorum_internal.dead_letter WHERE pgquorum_internal.waits_for_others(sqlstate)) THEN
    RAISE EXCEPTION 'site % has dead letters that are waiting for other rows',
      (SELECT site_id FROM pgquorum_internal.replication_group)
      USING ERRCODE = '55000', DETAIL = 'A joining site would not be given them.',
      HINT = 'system.replication_dead_letters shows them. Join through a site that has none.';
  END IF;
  RETURN (SELECT coalesce(json_agg(pgquorum_internal.describe_table(r) ORDER BY r.added_at, r.relation), '[]'::json)
          FROM pgquorum_internal.replicated_table r JOIN pg_class c ON c.oid = r.relation);
END
$$;

-- At the new site.
CREATE FUNCTION pgquorum_internal.register_joining(described jsonb) RETURNS void
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog, pg_temp SET pgquorum.replicate_ddl = off SET session_replication_role = replica AS $$
DECLARE
  target regclass := pgquorum_internal.enroll_described(described);
  part regclass;
BEGIN
  EXECUTE format('ALTER TABLE %s DISABLE TRIGGER zz_pgquorum_guard', target);
  FOR part IN SELECT p FROM pgquorum_internal.parts_of(target) p LOOP
    EXECUTE format('CREATE TRIGGER zz_pgquorum_joining BEFORE INSERT OR UPDATE OR DELETE ON %s'
                   ' FOR EACH STATEMENT EXECUTE FUNCTION pgquorum_internal.refuse_while_joining()', part);
  END LOOP;
END
$$;

-- Fills the materialized views that are filled at that site, as a restore does. A dump creates each after those that it reads.
-- One that fails stays unreadable, and does not hold up the join.
CREATE FUNCTION pgquorum_internal.refresh_copied_views(id integer) RETURNS void
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog, pg_temp AS $$
DECLARE
  filled text[];
  view record;
BEGIN
  FOR view IN SELECT c.oid::regclass AS name, pg_get_userbyid(relowner) AS owner, ARRAY[nspname, relname]::text AS key
              FROM pg_class c JOIN pg_namespace n ON n.oid = relnamespace WHERE NOT relispopulated ORDER BY c.oid LOOP
    filled := coalesce(filled, (SELECT pgquorum_internal.ask_site(conninfo,
      'SELECT ARRAY(SELECT ARRAY[schemaname, matviewname]::text FROM pg_catalog.pg_matviews WHERE ispopulated)')::text[]
      FROM pgquorum_internal.replication_site WHERE site_id = id));
    BEGIN
      PERFORM pgquorum_internal.run_dumped(view.owner, format('REFRESH MATERIALIZED VIEW %s', view.name)) WHERE view.key = ANY (filled);
    EXCEPTION WHEN OTHERS THEN
      RAISE WARNING 'could not refresh materialized view %', view.name USING ERRCODE = SQLSTATE, DETAIL = SQLERRM,
        HINT = 'Reading it at this site fails until you run REFRESH MATERIALIZED VIEW.';
    END;
  END LOOP;
END
$$;

-- All rows of that site are here. When no others are awaited, tables that were closed become like those of the others.
CREATE FUNCTION pgquorum_internal.finish_copy(id integer) RETURNS void
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog, pg_temp SET pgquorum.replicate_ddl = off AS $$
DECLARE
  target regclass;
BEGIN
  PERFORM pgquorum_internal.finish_added_tables(id);
  LOCK TABLE pgquorum_internal.replication_site IN SHARE ROW EXCLUSIVE MODE;
  UPDATE pgquorum_internal.replication_site SET copy_pending = false WHERE site_id = id;
  IF EXISTS (SELECT FROM pgquorum_internal.replication_site WHERE copy_pending) THEN
    RETURN;
  END IF;
  PERFORM pgquorum_internal.refresh_copied_views(id) WHERE pgquorum_internal.is_joining();
  FOR target IN SELECT tgrelid FROM pg_trigger WHERE tgname = 'zz_pgquorum_joining' LOOP
    EXECUTE format('ALTER TABLE %s ENABLE TRIGGER zz_pgquorum_guard', target);
    EXECUTE format('DROP TRIGGER zz_pgquorum_joining ON %s', target);
  END LOOP;
END
$$;

REVOKE ALL ON FUNCTION pgquorum_internal.refuse_while_joining(), pgquorum_internal.tables_for_joiner(),
  pgquorum_internal.register_joining(jsonb), pgquorum_internal.finish_copy(integer) FROM PUBLIC;
REVOKE ALL ON FUNCTION pgquorum_internal.is_joining(), pgquorum_internal.refresh_copied_views(integer) FROM PUBLIC;

-- sql/replication/replication_quorum.sql
-- Multi-master: commits that other sites have applied, reads that have seen other sites' commits.

-- Where each site is; sites without a row are nowhere in particular.
CREATE TABLE pgquorum_internal.site_region (
  site_id integer PRIMARY KEY,
  region text NOT NULL
);

CREATE TABLE pgquorum_internal.site_zone (
  site_id integer PRIMARY KEY,
  zone text NOT NULL
);

-- ---- what all sites know alike -------------------------------------------------------------------------------

CREATE FUNCTION pgquorum_internal.check_quorum(name text, value integer) RETURNS void
LANGUAGE plpgsql STABLE SET search_path = pg_catalog, pg_temp AS $$
BEGIN
  IF value IS NULL OR value NOT BETWEEN 1 AND pgquorum_internal.sequence_step() THEN
    RAISE EXCEPTION '% must be between 1 and %', name, pgquorum_internal.sequence_step() USING ERRCODE = '22023',
      DETAIL = CASE name WHEN 'write_quorum' THEN 'It is the number of sites that have applied a transaction when its commit returns, this one included.'
                         ELSE 'It is the number of sites that a read at level global has heard from, this one included.' END;
  END IF;
END
$$;

CREATE FUNCTION pgquorum_internal.group_rules() RETURNS jsonb
LANGUAGE sql STABLE SET search_path = pg_catalog, pg_temp AS $$
  SELECT jsonb_build_object('write_quorum', write_quorum, 'read_quorum', read_quorum, 'folding', pgquorum_internal.folding_list(),
    'regions', (SELECT coalesce(jsonb_object_agg(r.site_id, r.region), '{}') FROM pgquorum_internal.site_region r),
    'zones', (SELECT coalesce(jsonb_object_agg(z.site_id, z.zone), '{}') FROM pgquorum_internal.site_zone z))
  FROM pgquorum_internal.replication_group
$$;

CREATE FUNCTION pgquorum_internal.take_group_rules(group_name text, asker integer, rules jsonb) RETURNS text
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog, pg_temp AS $$
BEGIN
  PERFORM pgquorum_internal.asked_by(group_name, asker);
  UPDATE pgquorum_internal.replication_group
  SET write_quorum = (rules ->> 'write_quorum')::integer, read_quorum = (rules ->> 'read_quorum')::integer;
  PERFORM pgquorum_internal.take_folding(rules -> 'folding', 0);
  DELETE FROM pgquorum_internal.site_region;
  INSERT INTO pgquorum_internal.site_region SELECT key::integer, value FROM jsonb_each_text(rules -> 'regions');
  DELETE FROM pgquorum_internal.site_zone WHERE rules ? 'zones';  -- release 0.1.0 sends none
  INSERT INTO pgquorum_internal.site_zone SELECT key::integer, value FROM jsonb_each_text(rules -> 'zones');
  RETURN 'taken';
END
$$;

-- Changes some of them at every site.
CREATE FUNCTION pgquorum_internal.agree_on_rules(g pgquorum_internal.replication_group, changed jsonb) RETURNS void
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog, pg_temp AS $$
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
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog, pg_temp AS $$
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
LANGUAGE sql VOLATILE PARALLEL UNSAFE SET search_path = pg_catalog, pg_temp
AS $$ SELECT pgquorum_internal.set_quorum(group_name, 'write_quorum', write_quorum) $$;
COMMENT ON FUNCTION system.set_write_quorum(text, integer) IS
  'sites that must have applied a transaction when its commit returns, the committing one included; at every site, all reachable';

CREATE FUNCTION system.set_read_quorum(group_name text, read_quorum integer) RETURNS void
LANGUAGE sql VOLATILE PARALLEL UNSAFE SET search_path = pg_catalog, pg_temp
AS $$ SELECT pgquorum_internal.set_quorum(group_name, 'read_quorum', read_quorum) $$;
COMMENT ON FUNCTION system.set_read_quorum(text, integer) IS
  'sites that a read at level global must have heard from, this one included; at every site, all reachable';

-- ---- reads ---------------------------------------------------------------------------------------------------

CREATE FUNCTION pgquorum_internal.last_replicated_commit() RETURNS pg_lsn
LANGUAGE c VOLATILE PARALLEL RESTRICTED AS '$libdir/pgquorum_replication', 'pgquorum_last_replicated_commit';
COMMENT ON FUNCTION pgquorum_internal.last_replicated_commit() IS 'where this session''s newest commit of replicated rows ends';

CREATE FUNCTION pgquorum_internal.refuse_old_snapshot() RETURNS void
LANGUAGE plpgsql STABLE SET search_path = pg_catalog, pg_temp AS $$
BEGIN
  IF current_setting('transaction_isolation') <> 'read committed' THEN
    RAISE EXCEPTION 'other sites can be awaited at isolation level read committed only' USING ERRCODE = '25001',
      DETAIL = 'A transaction that already has a snapshot cannot see changes applied during the wait.',
      HINT = 'Wait before the transaction begins.';
  END IF;
END
$$;

CREATE FUNCTION system.consistency_token() RETURNS text
LANGUAGE sql VOLATILE PARALLEL RESTRICTED SECURITY DEFINER SET search_path = pg_catalog, pg_temp AS $$
  SELECT site_id::text || ':' || pgquorum_internal.last_replicated_commit()::text FROM pgquorum_internal.replication_group
$$;
COMMENT ON FUNCTION system.consistency_token() IS
  'consistency token of this session''s latest commit of replicated rows, for system.await_token() at another site; NULL if '
  'there was none';

CREATE FUNCTION system.await_token(token text, patience interval DEFAULT '10 seconds') RETURNS void
LANGUAGE plpgsql VOLATILE PARALLEL UNSAFE SECURITY DEFINER SET search_path = pg_catalog, pg_temp AS $$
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
      RAISE EXCEPTION 'timed out waiting for consistency token "%"', token USING ERRCODE = '55000',
        HINT = 'Check system.replication_peers for the cause. Use a longer timeout, or read at the site that issued the token.';
    END IF;
    PERFORM pgquorum_internal.pause_read();
  END LOOP;
  IF site = own AND pg_is_in_recovery() THEN
    PERFORM pgquorum_internal.await_replay(parts[2]::pg_lsn, NULL, until);
  END IF;
  PERFORM pgquorum_internal.await_visible_commits(until), pgquorum_internal.note_awaited();
END
$$;
COMMENT ON FUNCTION system.await_token(text, interval) IS
  'waits until this site has applied the commit that the token identifies, so that later statements see it';

-- Waiting at the origin keeps a dependency from ever stalling an applier.
CREATE FUNCTION system.depend_on(tokens text[], timeout interval DEFAULT '10 seconds') RETURNS void
LANGUAGE plpgsql VOLATILE PARALLEL UNSAFE SECURITY DEFINER SET search_path = pg_catalog, pg_temp AS $$
DECLARE
  until CONSTANT timestamptz := clock_timestamp() + timeout;
  origins integer[];
BEGIN
  IF (timeout > '0') IS NOT TRUE THEN
    RAISE invalid_parameter_value USING MESSAGE = 'the timeout must be positive';
  END IF;
  PERFORM pgquorum_internal.refuse_standby('system.depend_on()');
  PERFORM system.await_token(token, until - clock_timestamp()) FROM unnest(tokens) token;
  origins := ARRAY(SELECT split_part(unnest(tokens), ':', 1)::integer);
  PERFORM pgquorum_internal.send_to_sites(coalesce(array_agg(conninfo), '{}'),
    coalesce(array_agg(format('SELECT pgquorum_internal.others_have_applied(%L)', until - clock_timestamp())), '{}'))
  FROM pgquorum_internal.replication_site WHERE site_id = ANY (origins);
  IF 'f' = ANY (pgquorum_internal.answers_of_sites())
     OR (SELECT NOT pgquorum_internal.others_have_applied(until - clock_timestamp())
         FROM pgquorum_internal.replication_group WHERE site_id = ANY (origins)) THEN
    RAISE object_not_in_prerequisite_state USING MESSAGE = 'timed out waiting for all sites to apply the dependencies',
      HINT = 'Check system.replication_peers at the sites that issued the tokens.';
  END IF;
END
$$;
COMMENT ON FUNCTION system.depend_on(text[], interval) IS
  'waits until every site has applied the commits that the tokens identify, so that none applies this transaction before them';
REVOKE ALL ON FUNCTION system.depend_on(text[], interval) FROM PUBLIC;
GRANT EXECUTE ON FUNCTION system.depend_on(text[], interval) TO pgquorum_monitor;

CREATE FUNCTION system.await_all_sites(patience interval DEFAULT '10 seconds') RETURNS void
LANGUAGE plpgsql VOLATILE PARALLEL UNSAFE SECURITY DEFINER SET search_path = pg_catalog, pg_temp AS $$
DECLARE
  until timestamptz := clock_timestamp() + patience;
  g pgquorum_internal.replication_group;
BEGIN
  PERFORM pgquorum_internal.refuse_old_snapshot();
  SELECT * INTO g FROM pgquorum_internal.replication_group;
  PERFORM pgquorum_internal.send_to_sites(coalesce(array_agg(conninfo ORDER BY site_id), '{}'),
    coalesce(array_agg(format('SELECT pgquorum_internal.others_have_applied(%L, %s)', patience, g.site_id)), '{}'))
  FROM pgquorum_internal.replication_site;
  IF 'f' = ANY (pgquorum_internal.answers_of_sites()) THEN
    RAISE EXCEPTION 'timed out waiting to apply the commits of the other sites' USING ERRCODE = '55000',
      HINT = 'Check system.replication_peers for the cause.';
  END IF;
  PERFORM pgquorum_internal.await_primary(until);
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

-- sql/replication/replication_references.sql
-- Multi-master: foreign keys of what is applied. The server's own triggers for them do not fire there.
--
-- A row is checked once its whole transaction is there. Where it does not go with others, the transaction is applied row by row,
-- and some leave their tables, the same ones at every site: of rows with one unique value the older, and rows without the row
-- that they refer to. What is known of them stays in row_state, for no row, and they return when the reason has gone
-- (multimaster/conflict/row_choice.h).

-- Two expressions compared by an operator of a foreign key. That of an extension's type is not on the search path.
CREATE FUNCTION pgquorum_internal.comparison(one text, operator oid, other text) RETURNS text
LANGUAGE sql STABLE SET search_path = pg_catalog, pg_temp AS $$
  SELECT CASE WHEN oprnamespace = 'pg_catalog'::regnamespace THEN format('%s %s %s', one, oprname, other)
              ELSE format('%s::%s OPERATOR(%s.%s) %s::%s', one, oprleft::regtype, oprnamespace::regnamespace, oprname, other, oprright::regtype) END
  FROM pg_operator WHERE oid = operator
$$;

-- The values of some columns as conditions, or NULL when one of them is null: such a row refers to nothing.
CREATE FUNCTION pgquorum_internal.reference_condition(target oid, columns smallint[], operators oid[], source oid, source_columns smallint[], r json)
RETURNS text LANGUAGE sql STABLE SET search_path = pg_catalog, pg_temp AS $$
  SELECT CASE WHEN bool_or(r ->> s.attname IS NULL) THEN NULL
              ELSE string_agg(pgquorum_internal.comparison(quote_ident(a.attname), c.o, quote_literal(r ->> s.attname)), ' AND ') END
  FROM unnest(columns, operators, source_columns) AS c(a, o, s)
       JOIN pg_attribute a ON a.attrelid = target AND a.attnum = c.a
       JOIN pg_attribute s ON s.attrelid = source AND s.attnum = c.s
$$;

-- The foreign keys by which a row refers to one that is not there. The others' rows stay locked.
CREATE FUNCTION pgquorum_internal.missing_parents(child oid, r json, OUT c pg_constraint, OUT condition text) RETURNS SETOF record
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog, pg_temp AS $$
DECLARE
  parts oid[] := ARRAY(SELECT pgquorum_internal.parts_of(child));
BEGIN
  FOR c IN SELECT * FROM pg_constraint WHERE conrelid = ANY (parts) AND pgquorum_internal.is_enforced_foreign_key(pg_constraint) LOOP
    condition := pgquorum_internal.reference_condition(c.confrelid, c.confkey, c.conppeqop, c.conrelid, c.conkey, r);
    CONTINUE WHEN condition IS NULL;
    PERFORM FROM pgquorum_internal.query_as_owner(c.confrelid, 'SELECT 1 FROM', format('WHERE %s FOR KEY SHARE', condition));
    CONTINUE WHEN FOUND;
    -- A partition's own foreign key concerns only the rows in it.
    IF c.conrelid = child OR EXISTS (SELECT FROM pgquorum_internal.query_as_owner(c.conrelid, 'SELECT 1 FROM',
         format('WHERE %s LIMIT 1', pgquorum_internal.reference_condition(c.conrelid, c.conkey, c.conffeqop, c.conrelid, c.conkey, r)))) THEN
      RETURN NEXT;
    END IF;
  END LOOP;
END
$$;

-- Raises 23503 when there are such keys.
CREATE FUNCTION pgquorum_internal.check_parents(child oid, r json) RETURNS void
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog, pg_temp AS $$
DECLARE
  m record;
BEGIN
  FOR m IN SELECT (c).conname, (c).confrelid, condition FROM pgquorum_internal.missing_parents(child, r) LOOP
    RAISE EXCEPTION 'a row of table "%" violates foreign key constraint "%" at this site', child::regclass, m.conname
      USING ERRCODE = '23503', DETAIL = format('Table %s has no row with %s.', m.confrelid::regclass, m.condition);
  END LOOP;
END
$$;

-- Where the rows of a table are for which `tail`, the part of a query after the table's alias t, holds.
CREATE FUNCTION pgquorum_internal.locate_rows(target oid, tail text, OUT part oid, OUT place tid) RETURNS SETOF record
LANGUAGE sql VOLATILE SET search_path = pg_catalog, pg_temp AS $$
  SELECT split_part(r, ' ', 1)::oid, split_part(r, ' ', 2)::tid
  FROM pgquorum_internal.query_as_owner(target, 'SELECT concat(t.tableoid, '' '', t.ctid) FROM', 't ' || tail) r
$$;

-- Rows that refer to values which a row had that has gone.
CREATE FUNCTION pgquorum_internal.orphans_of(parent oid, r json, OUT child oid, OUT place tid, OUT reason text) RETURNS SETOF record
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog, pg_temp AS $$
DECLARE
  c pg_constraint;
  here text;
  there text;
  parts oid[] := ARRAY(SELECT pgquorum_internal.parts_of(parent));
BEGIN
  FOR c IN SELECT * FROM pg_constraint WHERE confrelid = ANY (parts) AND pgquorum_internal.is_enforced_foreign_key(pg_constraint) LOOP
    here := pgquorum_internal.reference_condition(c.confrelid, c.confkey, c.conppeqop, c.confrelid, c.confkey, orphans_of.r);
    there := pgquorum_internal.reference_condition(c.conrelid, c.conkey, c.conffeqop, c.confrelid, c.confkey, orphans_of.r);
    CONTINUE WHEN here IS NULL;
    -- Most updates leave the values: the table that refers to them may have no index to look them up.
    PERFORM FROM pgquorum_internal.query_as_owner(c.confrelid, 'SELECT 1 FROM', 'WHERE ' || here);
    CONTINUE WHEN FOUND;
    RETURN QUERY
      SELECT l.*, format('foreign key constraint "%s": table %s has no row with %s', c.conname, parent::regclass, here)
      FROM pgquorum_internal.locate_rows(c.conrelid, format('WHERE %s FOR UPDATE', there)) l;
  END LOOP;
END
$$;

-- Raises 23503 when there are such rows.
CREATE FUNCTION pgquorum_internal.check_children(parent oid, r json) RETURNS void
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog, pg_temp AS $$
DECLARE
  o record;
BEGIN
  FOR o IN SELECT * FROM pgquorum_internal.orphans_of(parent, r) LIMIT 1 LOOP
    RAISE EXCEPTION 'rows of table "%" refer to a row of table "%" that would be gone at this site', o.child::regclass, parent::regclass
      USING ERRCODE = '23503', DETAIL = o.reason;
  END LOOP;
END
$$;

-- Rows that refer to one which is not there: of the added tables that were just copied, or else of all that can displace rows.
CREATE FUNCTION pgquorum_internal.all_orphans(OUT child oid, OUT place tid, OUT reason text) RETURNS SETOF record
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog, pg_temp AS $$
DECLARE
  c record;
  reference json;
BEGIN
  FOR c IN SELECT k.conname, k.conrelid, k.confrelid, k.conkey, k.confkey, k.conppeqop, k.conffeqop, string_agg(format('t.%I', s.attname), ', ') AS columns,
                  string_agg(pgquorum_internal.comparison(format('p.%I', a.attname), n.o, format('t.%I', s.attname)), ' AND ') AS refers,
                  string_agg(format('t.%I IS NOT NULL', s.attname), ' AND ') AS full_reference
           FROM pg_constraint k JOIN pgquorum_internal.replicated_table r ON r.relation = coalesce(pg_partition_root(k.conrelid), k.conrelid)
                CROSS JOIN unnest(k.conkey, k.confkey, k.conpfeqop) AS n(s, a, o)
                JOIN pg_attribute s ON s.attrelid = k.conrelid AND s.attnum = n.s
                JOIN pg_attribute a ON a.attrelid = k.confrelid AND a.attnum = n.a
           WHERE k.contype = 'f' AND pgquorum_internal.is_enforced_foreign_key(k)
             AND (pgquorum_internal.has_key(r.relation) OR pgquorum_internal.can_displace_keyless(r.relation))
             AND k.convalidated  -- else the other sites may have such rows too
             AND (r.relation IN (SELECT relation FROM pgquorum_internal.pending_copy) OR NOT EXISTS (SELECT FROM pgquorum_internal.pending_copy)
                  OR EXISTS (SELECT FROM pgquorum_internal.replication_site WHERE copy_pending))
           GROUP BY k.oid, k.conname, k.conrelid, k.confrelid, k.conkey, k.confkey, k.conppeqop, k.conffeqop LOOP
    reason := format('foreign key constraint "%s"', c.conname);
    IF (SELECT count(DISTINCT relowner) = 1 FROM pg_class
        WHERE oid IN (SELECT pgquorum_internal.parts_of(c.conrelid) UNION SELECT pgquorum_internal.parts_of(c.confrelid))) THEN
      RETURN QUERY SELECT l.*, reason FROM pgquorum_internal.locate_rows(c.conrelid,
        format('WHERE %s AND NOT EXISTS (SELECT FROM %s p WHERE %s)', c.full_reference,
               (SELECT CASE WHEN relkind = 'p' THEN '' ELSE 'ONLY ' END || oid::regclass::text FROM pg_class WHERE oid = c.confrelid), c.refers)) l;
      CONTINUE;
    END IF;
    -- No role may join the tables of two owners, so each value is looked up by itself.
    FOR reference IN SELECT DISTINCT v FROM pgquorum_internal.query_as_owner(c.conrelid,
                       format('SELECT to_json(d.*) FROM (SELECT DISTINCT %s FROM', c.columns), format('t WHERE %s) d', c.full_reference)) v LOOP
      PERFORM FROM pgquorum_internal.query_as_owner(c.confrelid, 'SELECT 1 FROM',
        'WHERE ' || pgquorum_internal.reference_condition(c.confrelid, c.confkey, c.conppeqop, c.conrelid, c.conkey, reference));
      CONTINUE WHEN FOUND;
      RETURN QUERY SELECT l.*, reason FROM pgquorum_internal.locate_rows(c.conrelid,
        'WHERE ' || pgquorum_internal.reference_condition(c.conrelid, c.conkey, c.conffeqop, c.conrelid, c.conkey, reference)) l;
    END LOOP;
  END LOOP;
END
$$;

-- Dead letters that go by themselves when their reason does.
CREATE FUNCTION pgquorum_internal.waits_for_others(sqlstate text) RETURNS boolean
LANGUAGE sql IMMUTABLE SET search_path = pg_catalog, pg_temp
AS $$ SELECT sqlstate IN ('23503', '23505', '40001', '40P01', '53200', '55P03', '57014') $$;

-- A table that this one, or one of its partitions, refers to and that is not replicated.
CREATE FUNCTION pgquorum_internal.local_parent_of(target regclass) RETURNS regclass
LANGUAGE plpgsql STABLE SET search_path = pg_catalog, pg_temp AS $$
BEGIN
  RETURN (SELECT parent FROM pgquorum_internal.parts_of(target) p JOIN pg_constraint c ON c.conrelid = p
            AND pgquorum_internal.is_enforced_foreign_key(c),
                             LATERAL (SELECT coalesce(pg_partition_root(c.confrelid), c.confrelid)) r(parent)
          WHERE parent <> target AND NOT EXISTS (SELECT FROM pgquorum_internal.replicated_table WHERE relation = parent) LIMIT 1);
END
$$;

-- What a table with constraints between rows must be like, once all tables that are added with it are there.
CREATE FUNCTION pgquorum_internal.check_references(target regclass, arguments text) RETURNS void
LANGUAGE plpgsql STABLE SET search_path = pg_catalog, pg_temp AS $$
DECLARE
  parent regclass := pgquorum_internal.local_parent_of(target);
BEGIN
  IF parent IS NOT NULL THEN
    RAISE EXCEPTION 'table "%" refers to table "%", which is not replicated', target, parent USING ERRCODE = '55000',
      DETAIL = 'Rows that other sites insert would refer to nothing here.', HINT = format('Add table %s first, or in the same transaction.', parent);
  END IF;
  IF arguments <> '' THEN
    PERFORM pgquorum_internal.check_constraint_rules(target, arguments);
  END IF;
END
$$;

-- `arguments`: of its capture trigger, a list of literals. One of them may hold the name of a user's function.
CREATE FUNCTION pgquorum_internal.check_constraint_rules(target regclass, arguments text) RETURNS void
LANGUAGE plpgsql STABLE SET search_path = pg_catalog, pg_temp AS $$
BEGIN
  IF arguments ~ '(^|, )''[a-z]+=(error|skip)'''
     AND (EXISTS (SELECT FROM pg_constraint, pgquorum_internal.parts_of(target) p WHERE contype = 'f' AND p IN (conrelid, confrelid))
          OR EXISTS (SELECT FROM pg_index WHERE indrelid = target AND indisunique AND indexrelid IS DISTINCT FROM pgquorum_internal.key_index(target))) THEN
    RAISE EXCEPTION 'table "%" cannot be replicated in this way', target USING ERRCODE = '0A000',
      DETAIL = 'Strategies error and skip leave sites different: unique keys beside the primary key and foreign keys could not be kept alike.',
      HINT = 'Drop the constraint, or choose another strategy.';
  END IF;
END
$$;

REVOKE ALL ON FUNCTION pgquorum_internal.reference_condition(oid, smallint[], oid[], oid, smallint[], json), pgquorum_internal.comparison(text, oid, text),
  pgquorum_internal.local_parent_of(regclass), pgquorum_internal.check_constraint_rules(regclass, text),
  pgquorum_internal.check_parents(oid, json), pgquorum_internal.orphans_of(oid, json), pgquorum_internal.check_children(oid, json), pgquorum_internal.all_orphans(),
  pgquorum_internal.waits_for_others(text), pgquorum_internal.check_references(regclass, text) FROM PUBLIC;
REVOKE ALL ON FUNCTION pgquorum_internal.locate_rows(oid, text) FROM PUBLIC;
REVOKE ALL ON FUNCTION pgquorum_internal.missing_parents(oid, json) FROM PUBLIC;

-- sql/publication/publications.sql
-- Publications for subscribers that are no sites: PostgreSQL's own subscriptions.
--
-- What a publication of the server's can do is one. Everything else (transformations, operations of each table, filters and
-- column lists that the replica identity does not allow) is done by the decoder pgquorum_publication, from a view for each table
-- that says what is sent. The server's publication is there as well, as subscribers ask for it, and sends nothing.

-- What keyed hashes are made with. Decoders read it as of their position in the log, as they read the server's catalogue.
CREATE TABLE pgquorum_internal.published_key (
  publication oid NOT NULL,
  key bytea NOT NULL,
  name name
) WITH (user_catalog_table = true);
CREATE TABLE pgquorum_internal.publication (
  name name PRIMARY KEY,
  plugin text NOT NULL,
  tables jsonb NOT NULL,   -- as they were asked for, with the table's oid as "relation"
  created_at timestamptz NOT NULL DEFAULT now()
);

-- Its views and key go by the OID that a publication was created with. pg_upgrade gives it another.
CREATE FUNCTION pgquorum_internal.publication_id(wanted name) RETURNS oid
LANGUAGE sql STABLE SET search_path = pg_catalog, pg_temp AS $$
  SELECT coalesce((SELECT publication FROM pgquorum_internal.published_key WHERE name = wanted), oid) FROM pg_publication WHERE pubname = wanted
$$;
REVOKE ALL ON FUNCTION pgquorum_internal.publication_id(name) FROM PUBLIC;

CREATE FUNCTION pgquorum_internal.keyed_hash(value text, publication oid) RETURNS text
LANGUAGE c IMMUTABLE STRICT PARALLEL SAFE AS '$libdir/pgquorum_publication', 'pgquorum_keyed_hash';
COMMENT ON FUNCTION pgquorum_internal.keyed_hash(text, oid) IS 'HMAC-SHA256 with a publication''s key, which never changes';

CREATE FUNCTION pgquorum_internal.check_published_view(view regclass, allowed regprocedure) RETURNS void
LANGUAGE c VOLATILE STRICT PARALLEL UNSAFE AS '$libdir/pgquorum_publication', 'pgquorum_check_published_view';
COMMENT ON FUNCTION pgquorum_internal.check_published_view(regclass, regprocedure) IS
  'rejects expressions that logical decoding cannot evaluate';

-- ---- what is asked for -------------------------------------------------------------------------------------

-- Only the user's own text is resolved with public on the path. A function there with better matching arguments would win over
-- a built-in one, so our part of such a statement is qualified.
CREATE FUNCTION pgquorum_internal.execute_in_public(statement text) RETURNS void
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog, public, pg_temp AS $$
BEGIN
  EXECUTE statement;
END
$$;
CREATE FUNCTION pgquorum_internal.relation_in_public(relation text) RETURNS regclass
LANGUAGE sql STABLE SET search_path = pg_catalog, public, pg_temp AS $$ SELECT relation::regclass $$;
REVOKE ALL ON FUNCTION pgquorum_internal.execute_in_public(text), pgquorum_internal.relation_in_public(text) FROM PUBLIC;

-- Columns that a condition looks at; NULL: a publication of the server's cannot have such a filter.
CREATE FUNCTION pgquorum_internal.columns_of_condition(relation regclass, condition text) RETURNS smallint[]
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog, pg_temp SET client_min_messages = 'error' AS $$
DECLARE
  columns smallint[];
  probe CONSTANT text := 'pgquorum_probe_' || gen_random_uuid()::text;
BEGIN
  PERFORM pgquorum_internal.execute_in_public(format(
    'CREATE PUBLICATION %I FOR TABLE %s WHERE (%s) WITH (publish = ''insert'', publish_via_partition_root = true)', probe, relation, condition));
  SELECT coalesce(array_agg(DISTINCT d.refobjsubid), '{}') INTO columns
  FROM pg_publication p JOIN pg_publication_rel r ON r.prpubid = p.oid
       JOIN pg_depend d ON d.classid = 'pg_publication_rel'::regclass AND d.objid = r.oid
                        AND d.refclassid = 'pg_class'::regclass AND d.refobjsubid > 0
  WHERE p.pubname = probe;
  PERFORM pgquorum_internal.execute_in_public(format('DROP PUBLICATION %I', probe));
  RETURN columns;
EXCEPTION WHEN feature_not_supported THEN
  RETURN NULL;
END
$$;

-- One table of a publication, complete and checked: relation, columns, key, row_filter, transformations, operations.
CREATE FUNCTION pgquorum_internal.published_table(wanted jsonb) RETURNS jsonb
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog, pg_temp AS $$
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
      HINT = 'Valid properties are table, columns, row_filter, transformations and operations.';
  END IF;
  target := pgquorum_internal.relation_in_public(wanted ->> 'table');
  IF NOT EXISTS (SELECT FROM pg_class c WHERE c.oid = target AND relkind IN ('r', 'p') AND relpersistence = 'p'
                 AND relnamespace::regnamespace::text NOT IN ('pg_catalog', 'information_schema', 'system', 'pgquorum_internal')) THEN
    RAISE EXCEPTION 'table "%" cannot be published', wanted ->> 'table' USING ERRCODE = '42809',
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
    RAISE EXCEPTION 'column "%" of table "%" does not exist', unknown, wanted ->> 'table' USING ERRCODE = '42703';
  END IF;
  operations := ARRAY(SELECT DISTINCT jsonb_array_elements_text(coalesce(nullif(wanted -> 'operations', 'null'),
                                                                         '["insert", "update", "delete", "truncate"]')) ORDER BY 1);
  SELECT o INTO unknown FROM unnest(operations) o WHERE o NOT IN ('insert', 'update', 'delete', 'truncate') LIMIT 1;
  IF unknown IS NOT NULL OR operations = '{}' THEN
    RAISE EXCEPTION 'invalid operation to publish: "%"', coalesce(unknown, '') USING ERRCODE = '22023',
      HINT = 'Valid operations are insert, update, delete and truncate.';
  END IF;
  key := ARRAY(SELECT a.attname FROM pg_index i JOIN pg_attribute a ON a.attrelid = target AND a.attnum = ANY (i.indkey::smallint[])
               WHERE i.indrelid = target AND i.indisprimary ORDER BY a.attnum);
  IF operations && '{update,delete}' AND (key = '{}' OR NOT key <@ columns) THEN
    RAISE EXCEPTION 'updates and deletions of table "%" cannot be published', wanted ->> 'table' USING ERRCODE = '55000',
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
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog, pg_temp AS $$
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
    WHEN kind = 'hash' AND is_text AND substring(type FROM '\((\d+)\)$')::integer >= 32
      THEN format('pg_catalog.left(%s, %s)::%s', hash, substring(type FROM '\((\d+)\)$'), type)
    WHEN kind = 'hash' AND type = 'uuid' THEN format('pg_catalog.left(%s, 32)::uuid', hash)
    WHEN kind = 'hash' AND type = 'bytea' THEN format('pg_catalog.decode(%s, ''hex'')', hash)
    WHEN kind = 'hash' AND type = 'bigint' THEN format('(''x'' || pg_catalog.left(%s, 16))::bit(64)::bigint', hash)
    WHEN kind = 'null' THEN format('NULL::%s', type)
    WHEN kind = 'constant' AND rule ? 'value' THEN format('%L::%s', rule ->> 'value', type)
    WHEN kind = 'partial' AND is_text AND coalesce(rule ->> 'keep', '4') ~ '^\d{1,4}$' THEN
      format('(CASE WHEN %4$s > %2$s THEN pg_catalog.repeat(''*'', %4$s - %2$s) || pg_catalog.right(%1$I, %2$s)'
             ' ELSE pg_catalog.repeat(''*'', %4$s) END)::%3$s', name, coalesce(rule ->> 'keep', '4'), type,
             format('pg_catalog.length(%I)', name))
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
-- It is named after a system column, because no column of a table can be.
CREATE FUNCTION pgquorum_internal.make_published_view(publication oid, t jsonb) RETURNS void
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog, pg_temp AS $$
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
  PERFORM pgquorum_internal.execute_in_public(format(
    'CREATE VIEW %s AS SELECT %L::text AS cmin, %s FROM %s%s', name, (SELECT string_agg(left(o, 1), '') FROM jsonb_array_elements_text(t -> 'operations') o) || '/' || keys,
    list, target, ' WHERE (' || (t ->> 'row_filter') || ')'));
  PERFORM pgquorum_internal.check_published_view(name::regclass, 'pgquorum_internal.keyed_hash(text, oid)'::regprocedure);
END
$$;

-- ---- publications ------------------------------------------------------------------------------------------

CREATE FUNCTION pgquorum_internal.require_publisher() RETURNS void
LANGUAGE plpgsql STABLE SET search_path = pg_catalog, pg_temp AS $$
BEGIN
  IF NOT (SELECT rolsuper FROM pg_roles WHERE rolname = current_user) THEN
    RAISE EXCEPTION 'only a superuser may change a publication of this kind' USING ERRCODE = '42501';
  END IF;
END
$$;

-- Whether a publication of the server's can do it: the same operations everywhere, no transformation, and where updates or
-- deletions are sent, a filter that looks at the replica identity only and columns that contain it.
CREATE FUNCTION pgquorum_internal.is_plain(t jsonb) RETURNS boolean
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog, pg_temp AS $$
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
LANGUAGE sql STABLE SET search_path = pg_catalog, pg_temp AS $$
  SELECT (t ->> 'relation')::oid::regclass::text
    || CASE WHEN NOT plain OR (t ->> 'all_columns')::boolean THEN ''
            ELSE (SELECT format(' (%s)', string_agg(quote_ident(c), ', ')) FROM jsonb_array_elements_text(t -> 'columns') c) END
    || CASE WHEN plain THEN coalesce(' WHERE (' || (t ->> 'row_filter') || ')', '')
            ELSE format(' WHERE (false%s)', (SELECT format(' AND %I IS NULL', attname) FROM pg_attribute JOIN pg_type y ON y.oid = atttypid
              WHERE attrelid = (t ->> 'relation')::oid AND attnum > 0 AND NOT attisdropped AND attgenerated = ''
                AND y.oid < 16384 AND NOT t -> 'key' ? attname::text ORDER BY attnum LIMIT 1)) END
$$;

CREATE FUNCTION pgquorum_internal.set_publication(publication text, tables jsonb, exists_before boolean) RETURNS text
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog, pg_temp AS $$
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
    RAISE EXCEPTION 'a table is listed twice in the publication' USING ERRCODE = '42710';
  END IF;
  plain := (SELECT count(DISTINCT e -> 'operations') = 1 AND bool_and(pgquorum_internal.is_plain(e)) FROM jsonb_array_elements(checked) e);
  plugin := CASE WHEN plain THEN 'pgoutput' ELSE 'pgquorum_publication' END;
  IF exists_before AND plugin <> (SELECT p.plugin FROM pgquorum_internal.publication p WHERE p.name = publication) THEN
    RAISE EXCEPTION 'this change to publication "%" requires a different output plugin', publication USING ERRCODE = '55000',
      DETAIL = format('Its slots would need the plugin %s.', plugin), HINT = 'Create another publication, and subscribe to that.';
  END IF;
  SELECT string_agg(DISTINCT o, ', ') INTO operations
  FROM jsonb_array_elements(checked) e, jsonb_array_elements_text(e -> 'operations') o WHERE plain OR o <> 'truncate';
  IF NOT plain AND operations ~ 'update|delete' THEN
    FOR part IN SELECT c.oid FROM jsonb_array_elements(checked) e, pgquorum_internal.parts_of((e ->> 'relation')::oid) p
                                  JOIN pg_class c ON c.oid = p AND c.relreplident <> 'f' LOOP
      PERFORM pgquorum_internal.execute_in_public(format('ALTER TABLE %s REPLICA IDENTITY FULL', part));
    END LOOP;
  END IF;
  PERFORM pgquorum_internal.execute_in_public(format(
    CASE WHEN exists_before THEN 'ALTER PUBLICATION %I SET TABLE %s' ELSE 'CREATE PUBLICATION %I FOR TABLE %s WITH (publish_via_partition_root = true)' END, publication,
    (SELECT string_agg(pgquorum_internal.table_clause(e, plain), ', ' ORDER BY n) FROM jsonb_array_elements(checked) WITH ORDINALITY a(e, n))));
  PERFORM pgquorum_internal.execute_in_public(format(
    'ALTER PUBLICATION %I SET (publish = %L, publish_via_partition_root = true)', publication, coalesce(operations, '')));
  DELETE FROM pgquorum_internal.published_key WHERE name = set_publication.publication AND NOT exists_before;  -- left by DROP PUBLICATION
  id := pgquorum_internal.publication_id(publication::name);
  IF NOT plain THEN
    readers := pgquorum_internal.drop_published_views(id);
    INSERT INTO pgquorum_internal.published_key SELECT id, sha256(uuid_send(gen_random_uuid()) || uuid_send(gen_random_uuid())), publication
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
LANGUAGE sql STABLE SET search_path = pg_catalog, pg_temp AS $$
  SELECT oid::regclass FROM pg_class WHERE relnamespace = 'pgquorum_internal'::regnamespace AND relkind = 'v'
    AND relname ~ format('^published_%s_[0-9]+$', publication)
$$;

CREATE FUNCTION pgquorum_internal.let_read(publication oid, reader regrole) RETURNS void
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog, pg_temp AS $$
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
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog, pg_temp AS $$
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
LANGUAGE plpgsql STABLE SET search_path = pg_catalog, pg_temp AS $$
DECLARE
  p pgquorum_internal.publication;
BEGIN
  SELECT * INTO p FROM pgquorum_internal.publication o WHERE o.name = publication::name AND EXISTS (SELECT FROM pg_publication WHERE pubname = o.name);
  IF NOT FOUND THEN
    RAISE EXCEPTION 'there is no publication "%" that system.create_publication() has made', coalesce(publication, 'NULL')
      USING ERRCODE = '42704', HINT = 'system.publications shows them.';
  END IF;
  RETURN p;
END
$$;

CREATE FUNCTION system.create_publication(name text, tables jsonb) RETURNS text
LANGUAGE plpgsql VOLATILE PARALLEL UNSAFE SET search_path = pg_catalog, pg_temp AS $$
BEGIN
  PERFORM pgquorum_internal.require_publisher();
  IF EXISTS (SELECT FROM pg_publication WHERE pubname = name::name) THEN
    RAISE EXCEPTION 'publication "%" already exists', name USING ERRCODE = '42710';
  END IF;
  RETURN pgquorum_internal.set_publication(name::name, tables, false);
END
$$;
COMMENT ON FUNCTION system.create_publication(text, jsonb) IS
  'publishes tables for PostgreSQL''s own subscribers, with columns, row_filter, transformations and operations of each; returns the plugin that their slots need';

CREATE FUNCTION system.alter_publication(name text, tables jsonb) RETURNS void
LANGUAGE plpgsql VOLATILE PARALLEL UNSAFE SET search_path = pg_catalog, pg_temp AS $$
BEGIN
  PERFORM pgquorum_internal.require_publisher(), pgquorum_internal.own_publication(name);
  PERFORM pgquorum_internal.set_publication(name::name, tables, true);
END
$$;
COMMENT ON FUNCTION system.alter_publication(text, jsonb) IS
  'replaces all tables of a publication; the new definition applies to rows written from now on';

CREATE FUNCTION system.drop_publication(name text) RETURNS void
LANGUAGE plpgsql VOLATILE PARALLEL UNSAFE SET search_path = pg_catalog, pg_temp AS $$
DECLARE
  id oid;
BEGIN
  PERFORM pgquorum_internal.require_publisher(), pgquorum_internal.own_publication(name);
  id := pgquorum_internal.publication_id(name::name);
  PERFORM pgquorum_internal.drop_published_views(id);
  DELETE FROM pgquorum_internal.published_key WHERE publication = id;
  DELETE FROM pgquorum_internal.publication p WHERE p.name = drop_publication.name::name;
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
COMMENT ON VIEW system.publications IS 'tables published to logical replication subscribers by system.create_publication()';
COMMENT ON COLUMN system.publications.transformations IS 'transformation of each column that has one';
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

-- sql/replication/replication_survivors.sql
-- Multi-master: what a lost site had sent to some of the others only. Each site keeps what it has received of another one until
-- all have it (bgworkers/replication/apply/received.h). When one is lost, whoever has received most of it is the *keeper*, and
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
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog, pg_temp AS $$
DECLARE
  last uuid := (SELECT (primaries -> -1 ->> 'id')::uuid FROM pgquorum_internal.replication_site WHERE site_id = id);
  copying boolean := EXISTS (SELECT FROM pgquorum_internal.replication_site WHERE copy_pending) OR EXISTS (SELECT FROM pgquorum_internal.pending_copy);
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
LANGUAGE sql VOLATILE SET search_path = pg_catalog, pg_temp AS $$
  UPDATE pgquorum_internal.departed_site SET until_lsn = until, keeper_site_id = keeper
  WHERE site_id = lost AND (SELECT site_id FROM pgquorum_internal.replication_group) = ANY (awaited_site_ids);
  SELECT 'planned';
$$;

-- Sites that followed different servers of it have changes of both, under the same positions; one that was copying rows lacks
-- what lies before its positions. Each applies its own.
CREATE FUNCTION pgquorum_internal.complete_apart(lost integer) RETURNS text
LANGUAGE sql VOLATILE SET search_path = pg_catalog, pg_temp AS $$
  UPDATE pgquorum_internal.departed_site SET until_lsn = pgquorum_internal.received_of(lost, true), keeper_site_id = NULL, parted = true
  WHERE site_id = lost AND (SELECT site_id FROM pgquorum_internal.replication_group) = ANY (awaited_site_ids);
  SELECT 'planned';
$$;

CREATE FUNCTION pgquorum_internal.has_completed(lost integer, site integer) RETURNS text
LANGUAGE sql VOLATILE SET search_path = pg_catalog, pg_temp AS $$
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
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog, pg_temp AS $$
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
LANGUAGE sql VOLATILE SET search_path = pg_catalog, pg_temp AS $$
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

-- sql/publication/publication_subscribers.sql
-- Publications: who subscribes, and the rows that exist already.

-- Its members get no base backup and no WAL (extension/replication/replication_login.h). Roles belong to the server, so it may exist,
-- and so may subscribers that release 0.1.0 has set up.
DO $$
DECLARE
  subscriber pg_catalog.regrole;
BEGIN
  IF pg_catalog.to_regrole('pgquorum_subscriber') IS NULL THEN
    CREATE ROLE pgquorum_subscriber NOLOGIN;
  END IF;
  FOR subscriber IN SELECT setrole FROM pg_catalog.pg_db_role_setting
                    WHERE setrole <> 0 AND setdatabase = 0 AND 'output_plugin_libraries=pgquorum_publication' = ANY (setconfig)
                      AND NOT pg_catalog.pg_has_role(setrole, 'pgquorum_subscriber', 'MEMBER') LOOP
    EXECUTE pg_catalog.format('GRANT pgquorum_subscriber TO %s', subscriber);
  END LOOP;
END
$$;

-- Called by the decoder. The role that subscribes is the session's.
CREATE FUNCTION pgquorum_internal.check_subscriber(publication text) RETURNS void
LANGUAGE plpgsql STABLE SET search_path = pg_catalog, pg_temp AS $$
DECLARE
  p pgquorum_internal.publication := pgquorum_internal.own_publication(publication);
BEGIN
  IF p.plugin <> 'pgquorum_publication' THEN
    RAISE EXCEPTION 'publication "%" is served by the plugin %', publication, p.plugin USING ERRCODE = '55000',
      HINT = 'CREATE SUBSCRIPTION makes the right slot by itself.';
  END IF;
  IF EXISTS (SELECT FROM pgquorum_internal.published_views(pgquorum_internal.publication_id(p.name)) v
             WHERE NOT has_table_privilege(session_user, v, 'SELECT')) THEN
    RAISE EXCEPTION 'role "%" may not subscribe to publication "%"', session_user, publication USING ERRCODE = '42501',
      HINT = 'system.grant_publication() allows it.';
  END IF;
END
$$;

CREATE FUNCTION system.grant_publication(publication text, subscriber regrole) RETURNS void
LANGUAGE plpgsql VOLATILE PARALLEL UNSAFE SET search_path = pg_catalog, pg_temp AS $$
DECLARE
  p pgquorum_internal.publication;
BEGIN
  PERFORM pgquorum_internal.require_publisher();
  p := pgquorum_internal.own_publication(publication);
  IF p.plugin <> 'pgquorum_publication' THEN
    RAISE EXCEPTION 'publication "%" is a native PostgreSQL publication and has no privileges', publication
      USING ERRCODE = '55000',
      HINT = 'Every role with REPLICATION may subscribe; for the initial copy, GRANT SELECT on its tables.';
  END IF;
  IF NOT EXISTS (SELECT FROM pg_roles WHERE oid = subscriber AND rolreplication AND rolcanlogin AND NOT rolsuper) THEN
    RAISE EXCEPTION 'role "%" cannot be a subscriber', subscriber USING ERRCODE = '55000',
      DETAIL = 'It needs LOGIN and REPLICATION, and must not be a superuser, who sees everything.';
  END IF;
  PERFORM pgquorum_internal.let_read(pgquorum_internal.publication_id(p.name), subscriber);
  IF NOT pg_has_role(subscriber, 'pgquorum_subscriber', 'MEMBER') THEN
    EXECUTE format('GRANT pgquorum_subscriber TO %s', subscriber);
  END IF;
  -- Other decoders would show the role every row of every table as it is. Servers before 15.19 have no such limit.
  IF current_setting('output_plugin_libraries', true) IS NOT NULL THEN
    EXECUTE format('ALTER ROLE %s SET output_plugin_libraries = pgquorum_publication', subscriber);
  END IF;
END
$$;
COMMENT ON FUNCTION system.grant_publication(text, regrole) IS
  'lets a role subscribe to a publication with transformations, and from now on to such ones only';

CREATE FUNCTION system.create_publication_slot(publication text, slot_name text) RETURNS pg_lsn
LANGUAGE plpgsql VOLATILE PARALLEL UNSAFE SET search_path = pg_catalog, pg_temp AS $$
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
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog, pg_temp AS $$
DECLARE
  t pgquorum_internal.verified_table := pgquorum_internal.verified_table(target);
  upper jsonb;
  locked record;
  sending refcursor;
BEGIN
  IF NOT pgquorum_internal.has_primary_key(target) THEN
    RAISE EXCEPTION 'rows of table "%" cannot be sent once more', target::regclass USING ERRCODE = '55000',
      DETAIL = 'It has no primary key by which subscribers would know them.';
  END IF;
  upper := pgquorum_internal.range_end(target, t, lower, 1000);
  -- Locked until this commits: what is sent is the newest version then.
  FOR locked IN SELECT l.part, array_agg(l.place) AS places
                FROM pgquorum_internal.locate_rows(target, format('WHERE %s FOR SHARE', pgquorum_internal.key_range(t, lower, upper))) l
                GROUP BY l.part LOOP
    sending := (SELECT c FROM pgquorum_internal.plan_as_owner(locked.part,
      format('SELECT count(pgquorum_internal.publish_row(%L, %s, t.*)) FROM', slot_name, locked.part),
      format('t WHERE t.ctid = ANY (%L::tid[])', locked.places)) c);
    MOVE sending;
    CLOSE sending;
  END LOOP;
  RETURN upper;
END
$$;

CREATE FUNCTION pgquorum_internal.tables_to_send(publication text, slot_name text) RETURNS oid[]
LANGUAGE plpgsql STABLE SET search_path = pg_catalog, pg_temp AS $$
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
  targets pg_catalog.oid[] := pgquorum_internal.tables_to_send(publication, slot_name);
  target pg_catalog.oid;
  lower pg_catalog.jsonb;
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

-- sql/replication/replicated_ddl.sql
-- Multi-master: definitions change at all sites, or at none.
--
-- A statement runs at every other site in a transaction of its own (a branch). Branches are prepared before this transaction
-- commits and end as it does; until then they hold their locks. This file has the branches and the history. begin_ddl(), run_ddl()
-- and end_ddl() serve groups with a site of release 0.1.0, and replicated_ddl_issuer.sql all others.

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
LANGUAGE plpgsql STABLE SET search_path = pg_catalog, pg_temp AS $$
BEGIN
  IF current_setting('max_prepared_transactions')::integer = 0 THEN
    RAISE EXCEPTION 'site % cannot prepare transactions', (SELECT site_id FROM pgquorum_internal.replication_group) USING ERRCODE = '55000',
      HINT = 'Set max_prepared_transactions to 2 or more at every site and restart the servers.';
  END IF;
END
$$;

-- The copy after a failover is awaited; that of a join takes too long. A transaction's snapshot would not show the end of either.
CREATE FUNCTION pgquorum_internal.ready_for_ddl(group_name text, asker integer) RETURNS bigint
LANGUAGE plpgsql VOLATILE SECURITY DEFINER SET search_path = pg_catalog, pg_temp AS $$
DECLARE
  own integer := (SELECT site_id FROM pgquorum_internal.replication_group);
  deadline timestamptz := clock_timestamp() + interval '30 seconds';
BEGIN
  PERFORM pgquorum_internal.asked_by(group_name, asker);
  PERFORM pgquorum_internal.require_prepared();
  WHILE EXISTS (SELECT FROM pgquorum_internal.replication_site WHERE copy_pending) LOOP
    IF pgquorum_internal.is_joining() THEN
      RAISE EXCEPTION 'site % is joining the group', own USING ERRCODE = '55000', HINT = 'Wait until it has all rows.';
    ELSIF clock_timestamp() > deadline OR current_setting('transaction_isolation') <> 'read committed' THEN
      RAISE EXCEPTION 'site % is copying the rows of another site', own USING ERRCODE = '55000', DETAIL = 'Nothing was changed.',
        HINT = 'Try again when system.replication_peers at that site shows no state "copying".';
    END IF;
    PERFORM pg_sleep(0.05);
  END LOOP;
  RETURN (SELECT coalesce(max(epoch), 0) FROM pgquorum_internal.ddl_history);
END
$$;

-- One change of the group at a time: whoever has the turn at the site with the lowest number.
CREATE FUNCTION pgquorum_internal.take_ddl_turn() RETURNS text
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog, pg_temp SET lock_timeout = '30s' AS $$
BEGIN
  LOCK TABLE pgquorum_internal.ddl_history IN EXCLUSIVE MODE;
  RETURN 'taken';
END
$$;

CREATE FUNCTION pgquorum_internal.merging_columns(target regclass) RETURNS jsonb
LANGUAGE c STABLE STRICT PARALLEL UNSAFE AS '$libdir/pgquorum_replication', 'pgquorum_merging_columns';

-- As number 0: the files that hold its rows. With others, all rows have been written anew. As -1: columns of replicated types.
CREATE FUNCTION pgquorum_internal.columns_by_number(target regclass) RETURNS jsonb
LANGUAGE plpgsql STABLE SET search_path = pg_catalog, pg_temp AS $$
BEGIN
  RETURN coalesce(pgquorum_internal.column_names(target), '{}')
         || jsonb_build_object(0, (SELECT string_agg(pg_relation_filenode(p)::text, ' ' ORDER BY p) FROM pgquorum_internal.parts_of(target) p),
                               -1, pgquorum_internal.merging_columns(target));
END
$$;

-- Whether the table may stay replicated with its new definition, and the form that rows have now: the same at every site.
CREATE FUNCTION pgquorum_internal.check_definition(target regclass, before jsonb) RETURNS text
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog, pg_temp SET timezone = 'UTC' SET datestyle = 'ISO' SET intervalstyle = 'postgres' AS $$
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
    problem := 'CRDT columns cannot be added to or dropped from a replicated table.';
  ELSIF problem IS NULL AND pgquorum_internal.columns_by_number(target) -> '0' <> before -> '0' THEN
    problem := 'The table would be rewritten, which would discard the commit timestamps of its rows.';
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
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog, pg_temp AS $$
BEGIN
  INSERT INTO pgquorum_internal.ddl_history (epoch, statement_number, site_id, transaction, table_name, statement)
  VALUES ((change ->> 'epoch')::bigint, (change ->> 'number')::integer, (change ->> 'site')::integer,
          (change ->> 'transaction')::xid8, target::text, pgquorum_internal.without_password(change ->> 'statement'));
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
  owner name := pgquorum_internal.role_for_ddl(change ->> 'role', target);
BEGIN
  PERFORM set_config(s.key, s.value, true) FROM jsonb_each_text(change -> 'settings') s
  WHERE s.key IN ('search_path', 'timezone', 'datestyle', 'intervalstyle') ORDER BY s.key = 'search_path';
  PERFORM pg_catalog.set_config('pgquorum.replicate_ddl', 'off', true), pg_catalog.set_config('lock_timeout', '30s', true);
  PERFORM pgquorum_internal.run_as(owner, statement);
  PERFORM pg_catalog.set_config('search_path', 'pg_catalog, pg_temp', true);
  RETURN pgquorum_internal.note_ddl(change, target, before);
END
$$;

CREATE FUNCTION pgquorum_internal.forget_former_columns() RETURNS text
LANGUAGE plpgsql VOLATILE SECURITY DEFINER SET search_path = pg_catalog, pg_temp AS $$
BEGIN
  DELETE FROM pgquorum_internal.former_column;
  RETURN 'forgotten';
END
$$;

-- ---- where a user has run it ---------------------------------------------------------------------------------

-- A transaction has one at each other site. No site comes or goes before it has ended.
CREATE FUNCTION pgquorum_internal.open_branches_once(g pgquorum_internal.replication_group) RETURNS void
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog, pg_temp AS $$
BEGIN
  LOCK TABLE pgquorum_internal.membership_lock IN SHARE MODE;
  IF NOT pgquorum_internal.has_branches() THEN
    PERFORM pgquorum_internal.open_branches(coalesce(array_agg(conninfo ORDER BY site_id), '{}'), coalesce(array_agg(
      format('pgquorum branch %s %s %s %s timeline %s', g.site_id, pg_current_xact_id(), site_id, gen_random_uuid(),
             left(pg_walfile_name(pg_current_wal_lsn()), 8)) ORDER BY site_id), '{}'))
    FROM pgquorum_internal.replication_site;
  END IF;
END
$$;

-- Its locks count for all sites.
CREATE FUNCTION pgquorum_internal.first_site() RETURNS integer
LANGUAGE plpgsql STABLE SET search_path = pg_catalog, pg_temp AS $$
BEGIN
  RETURN (SELECT min(s) FROM unnest(pgquorum_internal.all_sites()) s);
END
$$;

-- While a site goes, some may still take it for the first.
CREATE FUNCTION pgquorum_internal.check_first_site(expected integer) RETURNS void
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog, pg_temp AS $$
BEGIN
  IF pgquorum_internal.first_site() IS DISTINCT FROM expected THEN
    RAISE EXCEPTION 'a site is leaving the group' USING ERRCODE = '40001', HINT = 'Try the transaction again.';
  END IF;
END
$$;

-- What a call does there lasts as long as this transaction.
CREATE FUNCTION pgquorum_internal.call_at_first_site(g pgquorum_internal.replication_group, call text) RETURNS void
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog, pg_temp AS $$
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
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog, pg_temp AS $$
DECLARE
  ready text := format('SELECT pgquorum_internal.ready_for_ddl(%L, %s)', g.name, g.site_id);
  own bigint;
  epochs text[];
BEGIN
  PERFORM pgquorum_internal.open_branches_once(g);
  PERFORM pgquorum_internal.call_at_first_site(g, 'pgquorum_internal.take_ddl_turn()');
  EXECUTE ready INTO own;
  epochs := own::text || pgquorum_internal.run_in_branches(ready);
  IF NOT pgquorum_internal.all_have_caught_up('30 seconds') THEN
    RAISE EXCEPTION 'not all sites have applied what was written before' USING ERRCODE = '55000', DETAIL = 'Nothing was changed.',
      HINT = 'Try again when system.replication_peers shows that all sites stream.';
  END IF;
  PERFORM pgquorum_internal.forget_former_columns(), pgquorum_internal.run_in_branches('SELECT pgquorum_internal.forget_former_columns()');
  RETURN 1 + (SELECT max(e::bigint) FROM unnest(epochs) e);
END
$$;

-- Before the statement runs here. Returns what end_ddl() needs; NULL: no other site is concerned.
CREATE FUNCTION pgquorum_internal.begin_ddl(target oid, statement text, role text, search_path text) RETURNS text
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog, pg_temp AS $$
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
  IF target IS NULL AND statement <> pgquorum_internal.without_password(statement) THEN
    PERFORM pgquorum_internal.run_in_branches($q$
      SELECT set_config('log_statement', 'none', false), set_config('log_min_error_statement', 'panic', false),
             set_config('log_min_duration_statement', '-1', false), set_config('log_error_verbosity', 'terse', false)$q$);
  END IF;
  -- The table is locked at the other sites from here on: this one does not wait for its lock for ever either.
  IF timeout = '0' THEN
    PERFORM set_config('lock_timeout', '30s', true);
  END IF;
  RETURN jsonb_build_object('change', change, 'relation', target, 'before', pgquorum_internal.columns_by_number(target),
    'lock_timeout', timeout, 'others', pgquorum_internal.run_in_branches(format('SELECT pgquorum_internal.run_ddl(%L)', change)));
END
$$;

CREATE FUNCTION pgquorum_internal.end_ddl(begun jsonb) RETURNS void
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog, pg_temp AS $$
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

CREATE FUNCTION system.replicate_ddl(statement text) RETURNS void
LANGUAGE c VOLATILE PARALLEL UNSAFE AS 'MODULE_PATHNAME', 'pgquorum_replicate_ddl';
COMMENT ON FUNCTION system.replicate_ddl(text) IS
  'runs a statement at all sites of the group or, when it fails at one, at none: new tables, types, functions, rights';

-- ---- branches that nobody has ended --------------------------------------------------------------------------

-- What has become of a transaction of another site; NULL: it cannot be known now.
--
-- After a failover that site may give the ID to another transaction, so the commit log does not tell. Its ddl_history does: no
-- other schema change can commit while this branch holds the epoch, and a branch without one holds only locks. A standby or an
-- earlier primary may lack the row, and is not believed. Release 0.1.0 names no timeline.
CREATE FUNCTION pgquorum_internal.outcome_of(site integer, transaction xid8, timeline text) RETURNS boolean
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog, pg_temp AS $$
DECLARE
  place text := (SELECT conninfo FROM pgquorum_internal.replication_site WHERE site_id = site);
  other record;
  seen text := format('SELECT EXISTS (SELECT FROM pgquorum_internal.ddl_history WHERE site_id = %s AND transaction = %L)', site, transaction);
  all_answered boolean := true;
  survives text;
BEGIN
  BEGIN
    IF place IS NOT NULL AND timeline IS NOT NULL THEN
      survives := coalesce(pgquorum_internal.ask_site(place, $q$SELECT to_regprocedure('pgquorum_internal.commits_survive()')$q$), 'true');
      RETURN pgquorum_internal.ask_site(place, format($q$
        SELECT CASE WHEN pg_is_in_recovery() THEN NULL
                    WHEN left(pg_walfile_name(pg_current_wal_lsn()), 8) COLLATE "C" < %L THEN NULL
                    WHEN pg_visible_in_snapshot(%L, pg_current_snapshot()) THEN CASE WHEN NOT (%s) THEN false WHEN %s THEN true END
                    WHEN pg_xact_status(%2$L) = 'aborted' THEN false END$q$, timeline, transaction, seen, survives))::boolean;
    ELSIF place IS NOT NULL THEN
      RETURN CASE pgquorum_internal.ask_site(place, format('SELECT pg_xact_status(%L)', transaction))
             WHEN 'committed' THEN true WHEN 'aborted' THEN false END;
    END IF;
  EXCEPTION
    WHEN connection_failure THEN NULL;
    WHEN invalid_parameter_value THEN  -- the ID is in the future: the primary that gave it out is gone
      RETURN CASE WHEN timeline IS NOT NULL THEN false END;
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

-- Whether this site's synchronous standbys have all that is flushed here, so that no failover takes it away.
CREATE FUNCTION pgquorum_internal.commits_survive() RETURNS boolean
LANGUAGE c VOLATILE PARALLEL UNSAFE AS '$libdir/pgquorum_replication', 'pgquorum_commits_survive';
REVOKE ALL ON FUNCTION pgquorum_internal.commits_survive() FROM PUBLIC;

CREATE FUNCTION pgquorum_internal.ended_branches() RETURNS TABLE (gid text, committed boolean)
LANGUAGE sql VOLATILE SET search_path = pg_catalog, pg_temp AS $$
  SELECT gid, committed
  FROM (SELECT p.gid, regexp_match(p.gid, '^pgquorum branch (\d+) (\d+) ') AS m FROM pg_prepared_xacts p
        WHERE p.database = current_database() AND p.gid ~ '^pgquorum branch ' AND p.prepared < clock_timestamp() - interval '2 seconds'
          AND pg_has_role(p.owner, 'pgquorum_site', 'MEMBER')  -- any role can choose such a name
        OFFSET 0) b,
       LATERAL pgquorum_internal.outcome_of(m[1]::integer, m[2]::xid8, substring(gid FROM ' timeline ([0-9A-F]{8})')) committed
  WHERE committed IS NOT NULL
$$;

CREATE VIEW system.ddl_history AS
SELECT epoch, site_id, table_name, statement, run_at FROM pgquorum_internal.ddl_history WHERE statement_number > 0
ORDER BY epoch, statement_number;
COMMENT ON VIEW system.ddl_history IS 'schema changes that were applied at all sites of the group';
COMMENT ON COLUMN system.ddl_history.epoch IS 'increases with each transaction; the same at every site';
COMMENT ON COLUMN system.ddl_history.site_id IS 'site at which the statement was issued';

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
  pgquorum_internal.end_ddl(jsonb), pgquorum_internal.outcome_of(integer, xid8, text),
  pgquorum_internal.ended_branches() FROM PUBLIC;

-- sql/replication/replicated_ddl_refusals.sql
-- Multi-master: what would take a table out of its group at one site, unnoticed. Event triggers see it by its effect, whichever
-- statement it comes of: a schema that is dropped takes its tables along, a type its columns.

-- False in a branch, where the same happens at every site, and for who has said that it is for this site alone.
CREATE FUNCTION pgquorum_internal.sites_would_differ() RETURNS boolean
LANGUAGE plpgsql STABLE SET search_path = pg_catalog, pg_temp AS $$
BEGIN
  RETURN EXISTS (SELECT FROM pgquorum_internal.replication_site) AND current_setting('pgquorum.replicate_ddl', true) = 'on';
END
$$;

-- One of the replicated tables of a schema, which then keeps its name (extension/replication/replicated_ddl.cpp).
CREATE FUNCTION pgquorum_internal.replicated_in(schema oid) RETURNS oid
LANGUAGE sql STABLE SET search_path = pg_catalog, pg_temp
AS $$ SELECT min(c.oid) FROM pgquorum_internal.replicated_table r JOIN pg_class c ON c.oid = r.relation WHERE c.relnamespace = schema $$;

-- An object of a replicated schema that the role owns or, `or_may_use`, has privileges on.
CREATE FUNCTION pgquorum_internal.shared_object_of(role oid, or_may_use boolean) RETURNS text
LANGUAGE sql STABLE SET search_path = pg_catalog, pg_temp AS $$
  SELECT o.type || ' ' || o.identity
  FROM pg_shdepend d JOIN pg_database b ON b.oid = d.dbid AND b.datname = current_database(),
       pg_identify_object(classid, objid, objsubid) o, pg_identify_object_as_address(classid, objid, objsubid) a
  WHERE refclassid = 'pg_authid'::regclass AND refobjid = role AND (or_may_use OR deptype = 'o' AND classid <> 'pg_default_acl'::regclass)
    AND EXISTS (SELECT FROM pgquorum_internal.replicated_schema
                WHERE CASE WHEN classid = 'pg_default_acl'::regclass THEN coalesce(a.object_names[2], schema_name) = schema_name
                           WHEN classid = ANY ('{pg_namespace, pg_policy}'::regclass[]) THEN a.object_names[1] = schema_name
                           ELSE o.schema = quote_ident(schema_name) END)
    AND EXISTS (SELECT FROM pgquorum_internal.replication_site)
  LIMIT 1
$$;

-- The planner's settings here and below keep the cost independent of the number of tables.
CREATE FUNCTION pgquorum_internal.watch_drops() RETURNS event_trigger
LANGUAGE plpgsql VOLATILE SECURITY DEFINER SET search_path = pg_catalog, pg_temp
SET plan_cache_mode = force_generic_plan SET enable_hashjoin = off SET enable_mergejoin = off SET enable_seqscan = off SET jit = off AS $$
DECLARE
  gone record;
  at_one_site boolean;
BEGIN
  -- The event triggers stay enabled in a database that has left its group.
  IF NOT EXISTS (SELECT FROM pgquorum_internal.replicated_table UNION ALL SELECT FROM pgquorum_internal.replicated_schema) THEN
    RETURN;
  END IF;
  at_one_site := pgquorum_internal.sites_would_differ();
  -- A statement that names an object of a replicated schema runs at all sites, unless the object is this site's own.
  SELECT d.object_identity INTO gone FROM pg_event_trigger_dropped_objects() d
  JOIN pgquorum_internal.replicated_schema s ON s.schema_name = d.schema_name
  WHERE (d.normal OR d.original) AND d.object_type <> 'table' AND at_one_site
    AND (d.object_type NOT IN ('type', 'function', 'procedure')  -- those of a temporary type are local
         OR EXISTS (SELECT FROM pg_event_trigger_dropped_objects() o WHERE o.original AND NOT o.is_temporary))
    AND (TG_TAG = 'DROP OWNED' OR NOT EXISTS (SELECT FROM pg_event_trigger_dropped_objects() o
                                              WHERE o.original AND (o.object_type = 'trigger' OR o.schema_name = d.schema_name)));
  IF FOUND THEN
    RAISE EXCEPTION 'cannot drop % at one site: it is in a replicated schema', gone.object_identity
      USING ERRCODE = '2BP01', HINT = 'Drop it with a statement of its own first.';
  END IF;
  -- ALTER TABLE drops its columns at all sites.
  FOR gone IN SELECT d.objid, d.objsubid, d.object_identity FROM pg_event_trigger_dropped_objects() d
              WHERE d.classid = 'pg_class'::regclass AND (d.objsubid = 0 OR TG_TAG <> 'ALTER TABLE')
                AND EXISTS (SELECT FROM pgquorum_internal.replicated_table WHERE relation = d.objid OFFSET 0) LOOP
    IF at_one_site THEN
      RAISE EXCEPTION 'cannot drop % at one site: it is % replicated table', gone.object_identity, CASE gone.objsubid WHEN 0 THEN 'a' ELSE 'a column of a' END
        USING ERRCODE = '2BP01', HINT = 'Take the table out of the group with system.remove_replicated_table() first.';
    ELSIF gone.objsubid = 0 THEN
      PERFORM pgquorum_internal.forget_relation(gone.objid), pgquorum_internal.forget_dead_letters(gone.object_identity);
    END IF;
  END LOOP;
  SELECT d.object_type, d.object_identity INTO gone FROM pg_event_trigger_dropped_objects() d
  WHERE at_one_site AND d.normal AND d.object_type IN ('default value', 'table constraint')
    AND (SELECT true FROM pgquorum_internal.replicated_table WHERE relation = (
           SELECT c.oid FROM pg_class c JOIN pg_namespace n ON n.oid = c.relnamespace
           WHERE (nspname, relname) = (d.address_names[1]::name, d.address_names[2]::name)));
  IF FOUND THEN
    RAISE EXCEPTION 'cannot drop % % at one site: it is part of a replicated table', gone.object_type, gone.object_identity
      USING ERRCODE = '2BP01', HINT = 'Drop it with ALTER TABLE first.';
  END IF;
  DELETE FROM pgquorum_internal.replicated_sequence
  WHERE sequence = ANY (ARRAY(SELECT objid FROM pg_event_trigger_dropped_objects() WHERE object_type = 'sequence'));
END
$$;
CREATE EVENT TRIGGER pgquorum_drops ON sql_drop EXECUTE FUNCTION pgquorum_internal.watch_drops();
ALTER EVENT TRIGGER pgquorum_drops ENABLE ALWAYS;

-- VACUUM FULL and CLUSTER do not come here, and keep the writers of rows.
CREATE FUNCTION pgquorum_internal.watch_rewrites() RETURNS event_trigger
LANGUAGE plpgsql VOLATILE SECURITY DEFINER SET search_path = pg_catalog, pg_temp AS $$
DECLARE
  target regclass := pg_event_trigger_table_rewrite_oid();
BEGIN
  IF EXISTS (SELECT FROM pg_trigger WHERE tgrelid = target AND tgname = 'zz_pgquorum_guard') AND pgquorum_internal.sites_would_differ() THEN
    RAISE EXCEPTION 'the definition of replicated table "%" cannot be changed in this way', target USING ERRCODE = '0A000',
      DETAIL = 'The table would be rewritten, which would discard the commit timestamps of its rows.',
      HINT = 'Take the table out of the group with system.remove_replicated_table() first.';
  END IF;
END
$$;
CREATE EVENT TRIGGER pgquorum_rewrites ON table_rewrite EXECUTE FUNCTION pgquorum_internal.watch_rewrites();
ALTER EVENT TRIGGER pgquorum_rewrites ENABLE ALWAYS;

-- Raises if that trigger has a name that is reserved for ours; 0 stands for all triggers.
CREATE FUNCTION pgquorum_internal.check_trigger_names(trigger_id oid) RETURNS void
LANGUAGE c VOLATILE STRICT PARALLEL UNSAFE AS 'MODULE_PATHNAME', 'pgquorum_check_trigger_names';
REVOKE ALL ON FUNCTION pgquorum_internal.check_trigger_names(oid) FROM PUBLIC;

-- A guard fires last, and for what users write alone.
CREATE FUNCTION pgquorum_internal.watch_guards() RETURNS event_trigger
LANGUAGE plpgsql VOLATILE SECURITY DEFINER SET search_path = pg_catalog, pg_temp
SET plan_cache_mode = force_generic_plan SET enable_hashjoin = off SET enable_mergejoin = off SET enable_seqscan = off SET jit = off AS $$
BEGIN
  IF TG_TAG = 'ALTER TABLE' AND NOT EXISTS (SELECT FROM pgquorum_internal.replicated_table) THEN
    RETURN;
  END IF;
  PERFORM pgquorum_internal.check_trigger_names(objid) FROM pg_event_trigger_ddl_commands() WHERE classid = 'pg_trigger'::regclass;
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
  pgquorum_internal.shared_object_of(oid, boolean), pgquorum_internal.watch_guards(), pgquorum_internal.replicated_in(oid) FROM PUBLIC;

-- sql/replication/replication_reads.sql
-- Multi-master: levels at which a session reads, and transactions of which one runs at a time in the whole group.

-- `rule` is a key of group_rules() that maps sites to places.
CREATE FUNCTION pgquorum_internal.place_site(group_name text, site integer, rule text, place text) RETURNS void
LANGUAGE plpgsql VOLATILE PARALLEL UNSAFE SET search_path = pg_catalog, pg_temp AS $$
DECLARE
  g pgquorum_internal.replication_group;
BEGIN
  PERFORM pgquorum_internal.require_superuser();
  g := pgquorum_internal.own_group(group_name);
  IF site <> ALL (pgquorum_internal.all_sites()) OR site IS NULL THEN
    RAISE EXCEPTION 'there is no site %', coalesce(site::text, 'NULL') USING ERRCODE = '42704';
  END IF;
  PERFORM pgquorum_internal.agree_on_rules(g, jsonb_build_object(
    rule, jsonb_strip_nulls(pgquorum_internal.group_rules() -> rule || jsonb_build_object(site, place))));
END
$$;

CREATE FUNCTION system.set_site_zone(group_name text, site_id integer, zone text) RETURNS void
LANGUAGE sql VOLATILE PARALLEL UNSAFE SET search_path = pg_catalog, pg_temp
AS $$ SELECT pgquorum_internal.place_site(group_name, site_id, 'zones', zone) $$;
COMMENT ON FUNCTION system.set_site_zone(text, integer, text) IS
  'sets the availability zone of a site, for pgquorum.write_sites; NULL: no zone. Applies at every site; all must be reachable';
REVOKE ALL ON FUNCTION pgquorum_internal.place_site(text, integer, text, text), system.set_site_zone(text, integer, text) FROM PUBLIC;

CREATE FUNCTION system.set_site_region(group_name text, site_id integer, region text) RETURNS void
LANGUAGE sql VOLATILE PARALLEL UNSAFE SET search_path = pg_catalog, pg_temp
AS $$ SELECT pgquorum_internal.place_site(group_name, site_id, 'regions', region) $$;
COMMENT ON FUNCTION system.set_site_region(text, integer, text) IS
  'sets the region of a site, for reads at level regional; NULL: no region. Applies at every site; all must be reachable';

-- Numbers of the other sites that a list of numbers, regions and zones names.
CREATE FUNCTION pgquorum_internal.named_sites(names text) RETURNS text
LANGUAGE plpgsql STABLE SET search_path = pg_catalog, pg_temp AS $$
DECLARE
  wanted text;
  named integer[];
  found integer[] := '{}';
  known integer[] := pgquorum_internal.all_sites();
BEGIN
  FOR wanted IN SELECT btrim(n) FROM string_to_table(names, ',') n LOOP
    named := ARRAY(SELECT site_id FROM system.replication_regions WHERE wanted IN (site_id::text, region, zone));
    found := found || named;
    IF NOT named && known THEN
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
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog, pg_temp AS $$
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
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog, pg_temp AS $$
DECLARE
  under_way text[];
BEGIN
  WHILE EXISTS (SELECT FROM pgquorum_internal.replication_site WHERE copy_pending) AND pgquorum_internal.is_joining() LOOP
    IF clock_timestamp() > until THEN
      RAISE EXCEPTION 'this site is still copying the rows of the group' USING ERRCODE = '55000', HINT = 'Read at another site.';
    END IF;
    PERFORM pg_sleep(0.01);
  END LOOP;
  PERFORM pg_stat_clear_snapshot();
  under_way := ARRAY(SELECT pid::text || ' ' || backend_xid::text FROM pg_stat_activity
                     WHERE backend_type ~ '^pgquorum replication' AND datname = current_database() AND backend_xid IS NOT NULL);
  WHILE under_way <> '{}' AND EXISTS (SELECT FROM pg_stat_get_activity(NULL) WHERE pid::text || ' ' || backend_xid::text = ANY (under_way)) LOOP
    IF clock_timestamp() > until THEN
      RAISE EXCEPTION 'this site is still applying a transaction from another site'
        USING ERRCODE = '55000', HINT = 'Wait longer.';
    END IF;
    PERFORM pg_sleep(0.001), pg_stat_clear_snapshot();
  END LOOP;
END
$$;

-- Returns when this site has applied what `wanted` of `sites` had, or had applied, when they were asked.
CREATE FUNCTION pgquorum_internal.hear_from(sites integer[], wanted integer, patience interval) RETURNS void
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog, pg_temp AS $$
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
    RAISE EXCEPTION 'this site has received answers from only % of % other sites before the timeout', heard, wanted
      USING ERRCODE = '55000',
      HINT = 'Check system.replication_peers for the cause. Use a longer timeout or another read level.';
  END IF;
  LOOP
    SELECT m.key INTO behind FROM unnest(marks) u(a), jsonb_each_text(u.a) m
    WHERE m.value IS NOT NULL AND m.key::integer <> own
      AND coalesce(pg_replication_origin_progress(pgquorum_internal.slot_name(m.key::integer), false), '0/0') < m.value::pg_lsn LIMIT 1;
    EXIT WHEN behind IS NULL;
    IF clock_timestamp() > until THEN
      RAISE EXCEPTION 'this site has not applied changes of site % that another site already has', behind USING ERRCODE = '55000',
        HINT = 'Check system.replication_peers for the cause.';
    END IF;
    PERFORM pgquorum_internal.pause_read();
  END LOOP;
  PERFORM pgquorum_internal.await_visible_commits(until), pgquorum_internal.await_primary(until);
END
$$;

CREATE FUNCTION system.begin_read(level text DEFAULT NULL, token text DEFAULT NULL, patience interval DEFAULT NULL) RETURNS void
LANGUAGE plpgsql VOLATILE PARALLEL UNSAFE SECURITY DEFINER SET search_path = pg_catalog, pg_temp AS $$
DECLARE
  g pgquorum_internal.replication_group;
  asked text := coalesce(level, current_setting('pgquorum.read_level'));
  time_left interval := coalesce(patience, current_setting('pgquorum.read_timeout')::interval);
  near integer[];
BEGIN
  IF asked NOT IN ('local', 'regional', 'global', 'session_consistent', 'strong') THEN
    RAISE EXCEPTION 'there is no read level "%"', asked USING ERRCODE = '22023',
      HINT = 'Valid read levels are local, regional, global, session_consistent and strong.';
  END IF;
  IF token IS NOT NULL AND asked <> 'session_consistent' THEN
    RAISE EXCEPTION 'a token can be used only with read level session_consistent' USING ERRCODE = '22023';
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
        RAISE EXCEPTION 'no region is set for site %', g.site_id
          USING ERRCODE = '55000', HINT = 'system.set_site_region() says it.';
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
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog, pg_temp AS $$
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
LANGUAGE plpgsql VOLATILE PARALLEL UNSAFE SECURITY DEFINER SET search_path = pg_catalog, pg_temp AS $$
DECLARE
  g pgquorum_internal.replication_group;
  applied text[];
BEGIN
  IF scope IS NULL OR patience IS NULL THEN
    RAISE EXCEPTION 'scope and patience must not be null' USING ERRCODE = '22004';
  END IF;
  PERFORM pgquorum_internal.refuse_standby('system.begin_strong()'), pgquorum_internal.refuse_old_snapshot();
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
    RAISE EXCEPTION 'timed out waiting to apply the commits of the other sites' USING ERRCODE = '55000',
      HINT = 'Check system.replication_peers for the cause.';
  END IF;
END
$$;
COMMENT ON FUNCTION system.begin_strong(text, interval) IS
  'call first in a transaction: until it ends, no other transaction with the same scope runs at any site, and it sees the '
  'writes of earlier ones';

CREATE VIEW system.replication_regions AS
SELECT s.site_id, r.region, z.zone
FROM (SELECT site_id FROM pgquorum_internal.replication_group UNION ALL SELECT site_id FROM pgquorum_internal.replication_site) s
     LEFT JOIN pgquorum_internal.site_region r USING (site_id) LEFT JOIN pgquorum_internal.site_zone z USING (site_id);
COMMENT ON VIEW system.replication_regions IS 'where the sites of the group are, for reads at level regional';

REVOKE ALL ON system.replication_regions FROM PUBLIC;
GRANT SELECT ON system.replication_regions TO pgquorum_monitor;
REVOKE ALL ON FUNCTION system.set_site_region(text, integer, text), pgquorum_internal.named_sites(text), system.begin_read(text, text, interval),
  system.begin_strong(text, interval), pgquorum_internal.tell_watermarks(integer, interval), pgquorum_internal.await_visible_commits(timestamptz),
  pgquorum_internal.hear_from(integer[], integer, interval), pgquorum_internal.take_scope(text, interval) FROM PUBLIC;
GRANT EXECUTE ON FUNCTION system.begin_read(text, text, interval), system.begin_strong(text, interval) TO pgquorum_monitor;

-- sql/replication/replication_eager.sql
-- Multi-master: eager transactions. Before one commits, all sites are asked whether they have a version of a row that it has
-- written and had not seen.
--
-- Rows are locked among eager transactions at the site with the lowest number, in a branch: it is prepared before the commit and
-- ends after it. So of two that write one row the second asks when the first can be seen, and is told.

CREATE FUNCTION pgquorum_internal.key_bytes(relation regclass, key text[]) RETURNS bytea
LANGUAGE c STABLE STRICT PARALLEL SAFE AS '$libdir/pgquorum_replication', 'pgquorum_key_bytes';
COMMENT ON FUNCTION pgquorum_internal.key_bytes(regclass, text[]) IS 'the key of a row as pgquorum_internal.tombstone has it';

CREATE FUNCTION pgquorum_internal.lock_rows(rows jsonb) RETURNS text
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog, pg_temp AS $$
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
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog, pg_temp AS $$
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
    t := pgquorum_internal.verified_table(pgquorum_internal.check_site_access(r.name::regclass));
    writers := ARRAY(SELECT w::xid FROM pgquorum_internal.query_as_owner(r.name::regclass, 'SELECT xmin FROM',
                                          format('WHERE (%s) = %s', t.key, pgquorum_internal.key_literal(r.key))) w);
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
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog, pg_temp AS $$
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

-- sql/replication/replication_alerts.sql
-- Multi-master: what needs somebody's attention, and what was done, in one place each.

-- ---- what does not reach the other sites ---------------------------------------------------------------------

-- Tables from which a statement has taken a capture trigger (extension/replication/capture_trigger.cpp).
CREATE TABLE pgquorum_internal.capture_gap (
  relation oid PRIMARY KEY REFERENCES pgquorum_internal.replicated_table ON DELETE CASCADE,
  noted_at timestamptz NOT NULL
);

CREATE FUNCTION pgquorum_internal.note_capture_gap(part oid) RETURNS void
LANGUAGE sql VOLATILE SET search_path = pg_catalog, pg_temp AS $$
  INSERT INTO pgquorum_internal.capture_gap
  SELECT relation, clock_timestamp() FROM pgquorum_internal.replicated_table WHERE relation = coalesce(pg_partition_root(part), part)
  ON CONFLICT (relation) DO UPDATE SET noted_at = EXCLUDED.noted_at
$$;

-- Once all tables were found equal, and the triggers are back.
CREATE FUNCTION pgquorum_internal.close_capture_gaps() RETURNS trigger
LANGUAGE plpgsql VOLATILE SECURITY DEFINER SET search_path = pg_catalog, pg_temp AS $$
BEGIN
  DELETE FROM pgquorum_internal.capture_gap g
  WHERE g.noted_at < NEW.started_at AND NEW.tables = (SELECT count(*) FROM pgquorum_internal.replicated_table)
    AND NOT EXISTS (SELECT FROM pgquorum_internal.parts_of(g.relation) p
                    WHERE 2 > (SELECT count(*) FROM pg_trigger WHERE tgrelid = p AND tgname ~ '^zz_pgquorum_guard' AND tgenabled <> 'D'));
  RETURN NULL;
END
$$;
CREATE TRIGGER closes_gaps AFTER INSERT ON pgquorum_internal.replication_verification
FOR EACH ROW WHEN (NEW.complete AND NEW.differing_rows = 0) EXECUTE FUNCTION pgquorum_internal.close_capture_gaps();

-- Columns that refer to large objects: those of type lo, and those of type oid once the database has such objects.
CREATE VIEW pgquorum_internal.large_object_columns AS
SELECT a.attrelid AS relation, a.attname AS column_name
FROM pgquorum_internal.replicated_table r JOIN pg_catalog.pg_attribute a ON a.attrelid = r.relation AND a.attnum > 0
     JOIN pg_catalog.pg_type t ON t.oid = a.atttypid
WHERE 'pg_catalog.oid'::pg_catalog.regtype IN (t.oid, t.typbasetype, t.typelem)
  AND (t.typname = 'lo' OR EXISTS (SELECT FROM pg_catalog.pg_largeobject_metadata));

CREATE FUNCTION pgquorum_internal.warn_of_large_objects() RETURNS trigger
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog, pg_temp AS $$
DECLARE
  referring name := (SELECT min(column_name) FROM pgquorum_internal.large_object_columns WHERE relation = NEW.relation);
BEGIN
  IF referring IS NOT NULL THEN
    RAISE WARNING 'column "%" of table "%" refers to large objects, which are not replicated', referring, NEW.relation::regclass
      USING ERRCODE = '01000', DETAIL = 'Other sites get only their OIDs. system.replication_alerts shows this while the column exists.',
        HINT = 'Store the data in a column of type bytea.';
  END IF;
  RETURN NULL;
END
$$;
CREATE TRIGGER warns_of_large_objects AFTER INSERT ON pgquorum_internal.replicated_table
FOR EACH ROW EXECUTE FUNCTION pgquorum_internal.warn_of_large_objects();
ALTER TABLE pgquorum_internal.replicated_table ENABLE ALWAYS TRIGGER warns_of_large_objects;

REVOKE ALL ON FUNCTION pgquorum_internal.note_capture_gap(oid), pgquorum_internal.close_capture_gaps(),
  pgquorum_internal.warn_of_large_objects() FROM PUBLIC;

-- The newest result of compare_schemas().
CREATE TABLE pgquorum_internal.schema_comparison (
  only_one boolean PRIMARY KEY DEFAULT true CHECK (only_one),
  catalog_versions text[] NOT NULL,
  differences jsonb NOT NULL
);
-- Why the attempts after it have had no result.
CREATE TABLE pgquorum_internal.comparison_obstacle (
  only_one boolean PRIMARY KEY DEFAULT true CHECK (only_one),
  since timestamptz NOT NULL DEFAULT now(),
  reason text NOT NULL -- of the last one
);

-- ---- alerts and totals ---------------------------------------------------------------------------------------

CREATE VIEW system.replication_alerts AS
SELECT a.severity, a.alert, a.site_id, a.table_name, a.message
FROM (
  SELECT 'critical' AS severity, 'missed changes' AS alert, site_id, NULL::text AS table_name,
         'that site no longer keeps changes that this one lacks: system.resume_replication_site() takes its rows anew' AS message
  FROM system.replication_peers WHERE state = 'slot lost'
  UNION ALL
  SELECT 'critical', 'diverged', site_id, NULL,
         'that site has failed over or was restored, and lacks changes which are here: remove it, and let it join again'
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
  SELECT 'critical', 'not captured', NULL, g.relation::pg_catalog.regclass::text,
         'a capture trigger of the table was disabled or dropped: restore it, then run system.verify_convergence() at this site'
  FROM pgquorum_internal.capture_gap g
  WHERE NOT EXISTS (SELECT FROM system.replicated_tables t WHERE NOT t.captured AND t.table_name = g.relation::pg_catalog.regclass::text)
  UNION ALL
  SELECT 'critical', 'not captured', NULL, NULL,
         pg_catalog.format('schema changes are refused: run ALTER EVENT TRIGGER %s ENABLE%s', e.evtname COLLATE "default",
                           CASE WHEN e.evtname <> 'pgquorum_guards' THEN ' ALWAYS' END)
  FROM pgquorum_internal.replication_group, pg_catalog.pg_event_trigger e
  WHERE e.evtname ~ '^pgquorum_(drops|rewrites|partitions|sequences|guards)$' AND e.evtenabled IN ('D', 'R')
  UNION ALL
  SELECT 'warning', 'not captured', NULL, r.relation::pg_catalog.regclass::text, 'rows that a subscription writes to the table stay at this site'
  FROM pgquorum_internal.replicated_table r WHERE r.relation IN (SELECT srrelid FROM pg_catalog.pg_subscription_rel)
  UNION ALL
  SELECT 'critical', 'large objects', NULL, c.relation::pg_catalog.regclass::text,
         pg_catalog.format('column "%s" refers to large objects, which are not replicated: store the data as bytea', c.column_name COLLATE "default")
  FROM pgquorum_internal.large_object_columns c
  UNION ALL
  SELECT 'warning', 'large objects', NULL, NULL, 'this database has large objects, which are not replicated'
  FROM pgquorum_internal.replication_group
  WHERE EXISTS (SELECT FROM pg_catalog.pg_largeobject_metadata) AND NOT EXISTS (SELECT FROM pgquorum_internal.large_object_columns)
  UNION ALL
  SELECT 'critical', 'sequence', NULL, s::text,
         pg_catalog.format('the sequence gives values of another site: run SELECT setval(%L, last_value) FROM %s', s, s)
  FROM pgquorum_internal.misaligned_sequences() s
  UNION ALL
  SELECT DISTINCT 'warning', 'setval', site_id, sequence::regclass::text,
         'that site has not been told of a setval(), and may give values that rows have: it is told when it is connected and upgraded'
  FROM pgquorum_internal.pending_setval
  UNION ALL
  SELECT 'critical', 'rows differ', NULL, (d.difference).table_name,
         pg_catalog.format('%s rows are not the same at all sites: system.replication_differences', count(DISTINCT (d.difference).key))
  FROM pgquorum_internal.replication_difference d
  WHERE d.verification = (SELECT max(id) FROM pgquorum_internal.replication_verification) AND (d.difference).settled
  GROUP BY (d.difference).table_name
  UNION ALL
  SELECT 'warning', 'schema differs', NULL, d.table_name, d.message
  FROM pgquorum_internal.schema_comparison c, pg_catalog.jsonb_to_recordset(c.differences) d(table_name text, message text)
  UNION ALL
  SELECT 'warning', 'schema not compared', NULL, NULL,
         pg_catalog.format('no comparison has had a result since %s: %s', o.since::timestamptz(0), o.reason)
  FROM pgquorum_internal.comparison_obstacle o
  WHERE EXISTS (SELECT FROM pgquorum_internal.replication_site)
    AND o.since < pg_catalog.clock_timestamp() - 3 * pg_catalog.current_setting('pgquorum.replication_tombstone_interval', true)::interval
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
  SELECT 'warning', 'nothing goes', p.site_id, NULL, 'changes are not sent to that site: ' || stall
  FROM system.replication_peers p, pgquorum_internal.outbound_stall(p.site_id) stall WHERE p.sending AND stall IS NOT NULL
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
  'missed changes, diverged, parked, clock (pgquorum.replication_clock_limit), rows put aside, not captured, large objects, sequence, setval, rows differ, schema differs, schema not compared, rows displaced, nothing comes, nothing goes, lag (pgquorum.replication_lag_limit) or in doubt';
COMMENT ON COLUMN system.replication_alerts.site_id IS 'the other site that it is about';

CREATE FUNCTION pgquorum_internal.quorum_writes(applied boolean) RETURNS bigint
LANGUAGE c VOLATILE STRICT PARALLEL SAFE AS '$libdir/pgquorum_replication', 'pgquorum_quorum_writes';
COMMENT ON FUNCTION pgquorum_internal.quorum_writes(boolean) IS
  'counts of commits that waited for other sites, successfully or not';

-- What has left the bounded log of conflicts, so that their totals never fall.
CREATE TABLE pgquorum_internal.forgotten_conflicts (strategy text PRIMARY KEY, conflicts bigint NOT NULL);

CREATE FUNCTION pgquorum_internal.forget_conflicts() RETURNS void
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog, pg_temp AS $$
BEGIN
  WITH old AS (
    DELETE FROM pgquorum_internal.replication_conflict
    WHERE id BETWEEN (SELECT min(id) FROM pgquorum_internal.replication_conflict)
                 AND (SELECT least(min(id) + 100000, max(id) - current_setting('pgquorum.replication_conflicts_kept')::integer)
                      FROM pgquorum_internal.replication_conflict)
    RETURNING strategy)
  INSERT INTO pgquorum_internal.forgotten_conflicts AS f SELECT strategy, count(*) FROM old GROUP BY strategy
  ON CONFLICT (strategy) DO UPDATE SET conflicts = f.conflicts + EXCLUDED.conflicts;
END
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
COMMENT ON COLUMN system.replication_totals.conflicts IS 'conflicts detected at this site';
COMMENT ON COLUMN system.replication_totals.conflicts_forgotten IS
  'of these, no longer in system.replication_conflicts (pgquorum.replication_conflicts_kept)';
COMMENT ON COLUMN system.replication_totals.conflicts_settled IS 'conflicts after which all sites have the same row';
COMMENT ON COLUMN system.replication_totals.quorum_writes IS
  'commits here that enough other sites had applied in time, since the server''s start';
COMMENT ON COLUMN system.replication_totals.quorum_writes_missed IS 'local commits whose wait for other sites failed (RX215)';

REVOKE ALL ON system.replication_alerts, system.replication_totals FROM PUBLIC;
REVOKE ALL ON FUNCTION pgquorum_internal.quorum_writes(boolean) FROM PUBLIC;
GRANT EXECUTE ON FUNCTION pgquorum_internal.quorum_writes(boolean) TO pgquorum_monitor;
GRANT SELECT ON system.replication_alerts, system.replication_totals TO pgquorum_monitor;

-- sql/replication/replication_folding.sql
-- Multi-master: replicated values have a part for each site that ever wrote them. Of sites that have left for good these parts are
-- folded into one, by the rules of multimaster/crdt/types.h: all sites fold the same ones in the same order, and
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
COMMENT ON COLUMN pgquorum_internal.folded_site.in_use IS 'known to all sites: CRDT values are compacted when next written';

CREATE TRIGGER has_changed AFTER INSERT OR UPDATE OR DELETE ON pgquorum_internal.folded_site
FOR EACH ROW EXECUTE FUNCTION pgquorum_internal.catalogue_has_changed();
ALTER TABLE pgquorum_internal.folded_site ENABLE ALWAYS TRIGGER has_changed;

CREATE FUNCTION pgquorum_internal.folding_list() RETURNS jsonb
LANGUAGE sql STABLE SET search_path = pg_catalog, pg_temp
AS $$ SELECT coalesce(jsonb_agg(jsonb_build_array(site_id, incarnation) ORDER BY generation), '[]') FROM pgquorum_internal.folded_site $$;

-- A site has departed for this one when nothing of it can come any more. NULL: this site is joining, and may be given older values.
CREATE FUNCTION pgquorum_internal.folding_state() RETURNS jsonb
LANGUAGE sql STABLE SET search_path = pg_catalog, pg_temp AS $$
  SELECT jsonb_build_object('list', pgquorum_internal.folding_list(), 'gone',
    (SELECT coalesce(jsonb_agg(d.site_id), '[]') FROM pgquorum_internal.departed_site d
     WHERE d.awaited_site_ids = '{}' AND d.until_lsn IS NULL
       AND NOT EXISTS (SELECT FROM pgquorum_internal.dead_letter l WHERE l.remote_site_id = d.site_id)))
  FROM pgquorum_internal.replication_group
  WHERE NOT EXISTS (SELECT FROM pgquorum_internal.replication_site WHERE copy_pending)
$$;

-- `used`: so many of them are known to all.
CREATE FUNCTION pgquorum_internal.take_folding(list jsonb, used integer) RETURNS text
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog, pg_temp AS $$
BEGIN
  IF EXISTS (SELECT FROM jsonb_array_elements(list) WITH ORDINALITY l(origin, n) JOIN pgquorum_internal.folded_site f ON f.generation = n
             WHERE jsonb_build_array(f.site_id, f.incarnation) <> origin) THEN
    RAISE EXCEPTION 'CRDT values in this database were compacted for a different set of sites' USING ERRCODE = '55000',
      DETAIL = 'The database was in another group, which those sites had left.', HINT = 'Use a new database.';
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
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog, pg_temp AS $$
BEGIN
  PERFORM pgquorum_internal.asked_by(group_name, asker);
  IF asker <> (SELECT min(s) FROM unnest(pgquorum_internal.all_sites()) s) THEN
    RAISE EXCEPTION 'site % does not coordinate CRDT compaction', asker USING ERRCODE = '55000',
      DETAIL = 'The site with the lowest id does.';
  END IF;
  RETURN pgquorum_internal.take_folding(list, used);
END
$$;

-- A step a round: sites that have left are named to all, and in the next round, when all have said that they know, put to use.
-- How many are in use; NULL: this site does not decide, or somebody is joining.
CREATE FUNCTION pgquorum_internal.fold_departed_sites() RETURNS integer
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog, pg_temp AS $$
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
LANGUAGE plpgsql STABLE SET search_path = pg_catalog, pg_temp AS $$
BEGIN
  IF (SELECT count(*) FROM pgquorum_internal.folded_site) > jsonb_array_length(list) THEN
    RAISE EXCEPTION 'CRDT values in this database were compacted for a different set of sites' USING ERRCODE = '55000',
      DETAIL = 'The database was in another group, which those sites had left.', HINT = 'Use a new database.';
  END IF;
END
$$;

-- Of a former group of this database: its numbers name what values have folded.
CREATE FUNCTION pgquorum_internal.first_site_id() RETURNS integer
LANGUAGE sql STABLE SET search_path = pg_catalog, pg_temp
AS $$ SELECT coalesce(max(site_id), 0) + 1 FROM pgquorum_internal.folded_site $$;

CREATE VIEW system.replication_departed_sites AS
SELECT d.site_id, d.departed_at,
       CASE WHEN f.in_use THEN 'folded' WHEN f.generation IS NOT NULL THEN 'agreed' WHEN d.awaited_site_ids <> '{}' THEN 'awaited' ELSE 'kept' END AS state,
       CASE WHEN f.in_use THEN f.agreed_at END AS folded_since
FROM pgquorum_internal.departed_site d
     LEFT JOIN pgquorum_internal.folded_site f ON f.site_id = d.site_id AND f.incarnation = 1;
COMMENT ON VIEW system.replication_departed_sites IS
  'sites that have left the group permanently, and the compaction state of their entries in CRDT values';
COMMENT ON COLUMN system.replication_departed_sites.state IS
  'awaited: some sites lack its changes; kept: values still hold its entries; agreed: compaction is decided, but not confirmed '
  'by all sites; folded: its entries are compacted whenever a value is written';
REVOKE ALL ON system.replication_departed_sites FROM PUBLIC;
GRANT SELECT ON system.replication_departed_sites TO pgquorum_monitor;

REVOKE ALL ON FUNCTION pgquorum_internal.folding_list(), pgquorum_internal.folding_state(),
  pgquorum_internal.take_folding(jsonb, integer), pgquorum_internal.agree_to_folding(text, integer, jsonb, integer),
  pgquorum_internal.fold_departed_sites(), pgquorum_internal.first_site_id(), pgquorum_internal.check_former_folding(jsonb) FROM PUBLIC;

-- sql/replication/replication_failover.sql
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
COMMENT ON COLUMN pgquorum_internal.site_primary.since_lsn IS 'position at which it took over from the previous primary';

-- A server that is started from an older copy of its files stays on its timeline, and soon passes its former positions.
CREATE TABLE pgquorum_internal.site_start (
  id uuid PRIMARY KEY DEFAULT gen_random_uuid(),
  started_at timestamptz NOT NULL UNIQUE DEFAULT pg_postmaster_start_time(),
  -- Where recovery ended: users may write before the start is noted.
  since_lsn pg_lsn NOT NULL DEFAULT coalesce(pg_last_wal_replay_lsn(), pg_current_wal_insert_lsn())
);

-- NULL: that timeline does not lead here.
CREATE FUNCTION pgquorum_internal.timeline_end(id integer) RETURNS pg_lsn
LANGUAGE sql VOLATILE SET search_path = pg_catalog, pg_temp AS $$
  SELECT split_part(line, E'\t', 2)::pg_lsn
  FROM string_to_table(pg_read_file(format('pg_wal/%s.history', left(pg_walfile_name(pg_current_wal_lsn()), 8)), 0, 1000000, true), E'\n') line
  WHERE split_part(line, E'\t', 1) = id::text
$$;

-- What an earlier time as a primary has left is dropped: a standby does not keep what decoding needs from there on.
CREATE FUNCTION pgquorum_internal.note_primary() RETURNS void
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog, pg_temp AS $$
DECLARE
  own integer := ('x' || left(pg_walfile_name(pg_current_wal_lsn()), 8))::bit(32)::integer;
  newest pgquorum_internal.site_primary;
BEGIN
  IF own = (SELECT timeline FROM pgquorum_internal.site_primary ORDER BY number DESC LIMIT 1)
     AND EXISTS (SELECT FROM pgquorum_internal.site_start WHERE started_at = pg_postmaster_start_time()) THEN
    RETURN;
  END IF;
  PERFORM pgquorum_internal.require_own_identity();
  LOCK TABLE pgquorum_internal.site_primary IN SHARE ROW EXCLUSIVE MODE;
  PERFORM set_config('synchronous_commit', 'local', true); -- nothing is sent that standbys have not got
  INSERT INTO pgquorum_internal.site_start DEFAULT VALUES ON CONFLICT DO NOTHING;
  SELECT * INTO newest FROM pgquorum_internal.site_primary ORDER BY number DESC LIMIT 1;
  IF newest.timeline IS DISTINCT FROM own THEN
    IF newest.timeline IS NOT NULL THEN
      PERFORM pg_drop_replication_slot(slot_name) FROM pg_replication_slots
      WHERE plugin = 'pgquorum_replication' AND database = current_database();
    END IF;
    INSERT INTO pgquorum_internal.site_primary (timeline, since_lsn)
    VALUES (own, coalesce(pgquorum_internal.timeline_end(newest.timeline), '0/0'));
  END IF;
END
$$;
COMMENT ON FUNCTION pgquorum_internal.note_primary() IS
  'records that this server is the site''s primary, once after each start and failover';

CREATE FUNCTION pgquorum_internal.known_primaries() RETURNS jsonb
LANGUAGE sql STABLE SET search_path = pg_catalog, pg_temp
AS $$ SELECT jsonb_agg(jsonb_build_object('id', id, 'since', since_lsn) ORDER BY number) FROM pgquorum_internal.site_primary $$;

-- For another site.
CREATE FUNCTION pgquorum_internal.site_primaries() RETURNS jsonb
LANGUAGE plpgsql VOLATILE SECURITY DEFINER SET search_path = pg_catalog, pg_temp AS $$
BEGIN
  PERFORM pgquorum_internal.note_primary();
  RETURN jsonb_build_object('end', pg_current_wal_insert_lsn(), 'primaries', pgquorum_internal.known_primaries(),
    'server_id', pgquorum_internal.site_server_id(),
    'start', (SELECT id FROM pgquorum_internal.site_start WHERE started_at = pg_postmaster_start_time()),
    'start_ends', (SELECT jsonb_object_agg(id, ended)
                   FROM (SELECT id, lead(since_lsn) OVER (ORDER BY since_lsn) AS ended FROM pgquorum_internal.site_start) s));
END
$$;

-- NULL: the primary of another site is the one that it was. 'anew': it has all that this site has of it, and its rows are to be
-- taken anew. Anything else says what it lacks.
CREATE FUNCTION pgquorum_internal.follow_primary(id integer, told jsonb) RETURNS text
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog, pg_temp AS $$
DECLARE
  other pgquorum_internal.replication_site;
  now jsonb := told -> 'primaries';
  common integer := 0;
  had pg_lsn;
  parted pg_lsn;
  start CONSTANT uuid := told ->> 'start';
BEGIN
  SELECT * INTO other FROM pgquorum_internal.replication_site s WHERE s.site_id = follow_primary.id FOR UPDATE;
  IF other.primaries IS NULL THEN
    UPDATE pgquorum_internal.replication_site s SET primaries = now, server_id = told ->> 'server_id', followed_start = start
    WHERE s.site_id = other.site_id;
    RETURN NULL;
  END IF;
  WHILE other.primaries -> common ->> 'id' = now -> common ->> 'id' LOOP
    common := common + 1;
  END LOOP;
  had := greatest(pgquorum_internal.received_of(other.site_id, true), other.copied_lsn);
  parted := least((other.primaries -> common ->> 'since')::pg_lsn, (now -> common ->> 'since')::pg_lsn);
  IF common = 0 OR had > parted THEN
    RETURN format('It is here up to %s. That server has what was written up to %s.', had, coalesce(parted, '0/0'));
  ELSIF had > (told ->> 'end')::pg_lsn
        OR other.primaries = now AND other.followed_start <> start
           AND pgquorum_internal.received_of(other.site_id, true) > coalesce(told -> 'start_ends' ->> other.followed_start::text, '0/0')::pg_lsn THEN
    RETURN 'The end of that server''s WAL is missing: it was restored from a backup, or lost on disk.';
  END IF;
  UPDATE pgquorum_internal.replication_site s SET server_id = told ->> 'server_id', followed_start = start
  WHERE s.site_id = other.site_id AND (server_id, followed_start) IS DISTINCT FROM (told ->> 'server_id', start);
  IF other.primaries = now THEN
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
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog, pg_temp AS $$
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
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog, pg_temp AS $$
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
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog, pg_temp AS $$
BEGIN
  PERFORM pgquorum_internal.asked_by(group_name, asker);
  PERFORM pg_drop_replication_slot(slot_name) FROM pg_replication_slots
  WHERE slot_name = pgquorum_internal.slot_name(asker) AND wal_status = 'lost';
  RETURN 'forgotten';
END
$$;

CREATE FUNCTION system.resume_replication_site(group_name text, site_id integer) RETURNS void
LANGUAGE plpgsql VOLATILE PARALLEL UNSAFE SET search_path = pg_catalog, pg_temp AS $$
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
    RAISE EXCEPTION 'nothing is missing from site %', other.site_id USING ERRCODE = '55000',
      HINT = 'Check its state in system.replication_peers.';
  END IF;
  lacks := pgquorum_internal.follow_primary(other.site_id, told);
  IF lacks <> 'anew' THEN
    RAISE EXCEPTION 'this site has changes from site % that are missing on that site''s primary', other.site_id
      USING ERRCODE = '55000', DETAIL = lacks,
      HINT = 'Remove that site and join it again. Synchronous standbys within a site prevent this.';
  ELSIF lacks IS NULL THEN
    PERFORM pgquorum_internal.ask_site(other.conninfo, format('SELECT pgquorum_internal.forget_parked(%L, %s)', group_name, g.site_id));
    UPDATE pgquorum_internal.replication_site s SET has_slot = false, copy_pending = true WHERE s.site_id = other.site_id;
  END IF;
  PERFORM pg_terminate_backend(a.pid) FROM pgquorum_internal.replication_activity a WHERE a.site_id = other.site_id;
END
$$;
COMMENT ON FUNCTION system.resume_replication_site(text, integer) IS
  'resynchronizes from a site that no longer retains changes for this one: copies its current rows with their commit '
  'timestamps, then resumes streaming';

REVOKE ALL ON FUNCTION system.resume_replication_site(text, integer), pgquorum_internal.timeline_end(integer), pgquorum_internal.note_primary(),
  pgquorum_internal.known_primaries(), pgquorum_internal.site_primaries(), pgquorum_internal.follow_primary(integer, jsonb), pgquorum_internal.snapshot_end(),
  pgquorum_internal.peer_relies_on(integer), pgquorum_internal.inherit_acknowledgements(integer, pg_lsn),
  pgquorum_internal.forget_parked(text, integer) FROM PUBLIC;

-- sql/replication/replication_promotion.sql
-- Multi-master: a site that joins by a physical copy. It begins as a standby of a member, its *parent*, and is promoted when it has
-- everything that the others do not keep for it (docs/design/0029). The parent leads, by short statements: one that waited at the
-- standby would hold up the replay that it waits for.

CREATE FUNCTION pgquorum_internal.require_own_identity() RETURNS void
LANGUAGE c VOLATILE PARALLEL UNSAFE AS '$libdir/pgquorum_replication', 'pgquorum_require_own_identity';
COMMENT ON FUNCTION pgquorum_internal.require_own_identity() IS 'raises while this server is promoted to be a new site and still has the number of its parent';

-- ---- at the standby ------------------------------------------------------------------------------------------

-- The sites of other databases would be there twice.
CREATE FUNCTION pgquorum_internal.require_only_site() RETURNS void
LANGUAGE plpgsql STABLE SET search_path = pg_catalog, pg_temp AS $$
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
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog, pg_temp AS $$
BEGIN
  IF NOT pg_is_in_recovery() OR system_id <> (SELECT system_identifier FROM pg_control_system())
     OR parent IS DISTINCT FROM (SELECT site_id FROM pgquorum_internal.replication_group) THEN
    RAISE EXCEPTION 'the server is not a standby of site %', parent USING ERRCODE = '55000',
      HINT = 'Make one with pg_basebackup --write-recovery-conf, and start it.';
  END IF;
  PERFORM pgquorum_internal.check_replication_settings(), pgquorum_internal.require_only_site();
  IF EXISTS (SELECT FROM pgquorum_internal.gate()) THEN
    RAISE EXCEPTION 'the standby is a node of a cluster' USING ERRCODE = '55000',
      DETAIL = 'Only its cluster promotes it.', HINT = 'Make a standby with pg_basebackup.';
  ELSIF current_setting('synchronous_standby_names') <> '' AND NOT EXISTS (SELECT FROM pg_stat_replication) THEN
    RAISE EXCEPTION 'the standby would wait for synchronous standbys of its own, and has none' USING ERRCODE = '55000',
      HINT = 'Set synchronous_standby_names to an empty string on the standby.';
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

-- The slot is the mark (bgworkers/replication/launcher/promoted_standby.h). From here on the server needs nobody to go on.
CREATE FUNCTION pgquorum_internal.leave_parent(id integer) RETURNS text
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog, pg_temp AS $$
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
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog, pg_temp AS $$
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
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog, pg_temp AS $$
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
LANGUAGE sql VOLATILE SET search_path = pg_catalog, pg_temp
AS $$ UPDATE pgquorum_internal.replication_group SET takes_writes = true WHERE NOT takes_writes AND pgquorum_internal.site_without_place() IS NULL $$;

-- ---- at the parent -------------------------------------------------------------------------------------------

-- Asked by the standby: so it is committed at once, and reaches the standby in the log.
CREATE FUNCTION pgquorum_internal.admit_standby(group_name text, identity text, standby text, own text) RETURNS integer
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog, pg_temp AS $$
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
LANGUAGE sql VOLATILE SET search_path = pg_catalog, pg_temp
AS $$ SELECT pgquorum_internal.ask_site_privately(through, format('SELECT pgquorum_internal.ask_site($1, %L)', statement), conninfo) $$;

-- Whether a condition has come to hold at another server in time.
CREATE FUNCTION pgquorum_internal.comes_true(conninfo text, condition text, until timestamptz) RETURNS boolean
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog, pg_temp AS $$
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
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog, pg_temp AS $$
DECLARE
  who text := 'SELECT pgquorum_internal.database_identity()';
  other record;
BEGIN
  IF pgquorum_internal.ask_through(standby, own, who) <> pgquorum_internal.database_identity() THEN
    RAISE EXCEPTION 'this site is not reachable at the address that the new site would use' USING ERRCODE = '22023',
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
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog, pg_temp AS $$
DECLARE
  standby text := (SELECT conninfo FROM pgquorum_internal.replication_site WHERE site_id = id);
  other record;
  place text := format('SELECT pgquorum_internal.peer_position(%s, true)', id);
  kept text := format('SELECT pgquorum_internal.peer_position(%s, false)', id);
BEGIN
  PERFORM pgquorum_internal.ask_site_privately(conninfo, format('SELECT pgquorum_internal.add_site(%L, %s, $1)', g.name, id), standby)
  FROM pgquorum_internal.replication_site WHERE site_id <> id;
  EXECUTE place;
  FOR other IN SELECT site_id, conninfo FROM pgquorum_internal.replication_site WHERE site_id <> id LOOP
    PERFORM pgquorum_internal.ask_site(other.conninfo, place);
    IF NOT pgquorum_internal.comes_true(other.conninfo,
         format('pgquorum_internal.others_have_applied(%L, %s)', until - clock_timestamp(), g.site_id), until) THEN
      RAISE EXCEPTION 'timed out waiting to apply the changes of site %', other.site_id USING ERRCODE = '55000',
        HINT = 'Check system.replication_peers for the cause.';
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
    RAISE EXCEPTION 'timed out waiting for the standby to replay the WAL of this site' USING ERRCODE = '55000',
      HINT = 'Check its progress in pg_stat_replication. Retry, or pass a longer timeout in argument "patience".';
  END IF;
  IF true = ANY (SELECT pgquorum_internal.ask_site(conninfo, kept) IS NULL FROM pgquorum_internal.replication_site WHERE site_id <> id)
     OR pgquorum_internal.peer_position(id, false) IS NULL THEN
    RAISE EXCEPTION 'a site no longer keeps its changes for the new one' USING ERRCODE = '55000',
      DETAIL = 'It has failed over, or its spool was full.', HINT = 'Ask again.';
  END IF;
END
$$;

-- After a failure. This site comes last: as long as it knows the new one, system.remove_replication_site() can do the rest.
CREATE FUNCTION pgquorum_internal.forget_standby(group_name text, id integer, standby text, own text) RETURNS void
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog, pg_temp AS $$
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
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog, pg_temp AS $$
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
      HINT = 'If it was promoted, it finishes automatically; check system.replication_peers. If it is still a standby, remove '
             'that site and retry.';
  END IF;
END
$$;

CREATE FUNCTION system.promote_standby_to_site(group_name text, conninfo text, own_conninfo text DEFAULT NULL,
  patience interval DEFAULT '5 minutes')
RETURNS integer LANGUAGE plpgsql VOLATILE PARALLEL UNSAFE SET search_path = pg_catalog, pg_temp AS $$
DECLARE
  until timestamptz := clock_timestamp() + patience;
  g pgquorum_internal.replication_group;
  standby text;
  own text;
  identity text;
  id integer;
BEGIN
  PERFORM pgquorum_internal.hide_statement();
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
  id := pgquorum_internal.ask_site_privately(standby, format('SELECT pgquorum_internal.ask_site_privately($2, %L, $1::text, $2)',
          format('SELECT pgquorum_internal.admit_standby(%L, %L, $1, $2)', group_name, identity)), standby, own);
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

-- sql/replication/replication_stats.sql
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
       m.timeline, coalesce(r.reply_time, m.last_seen) AS last_seen, NULL::integer AS site_id,
       s.status = 'healthy' AS is_healthy, round(s.staleness_ms / 1000.0, 3) AS replication_lag_seconds,
       round(100.0 * (s.staleness_ms - least(s.apply_delay_ms, s.staleness_ms)) / 60000, 1) AS lag_percentage,
       s.replay_lag_bytes, s.wal_bytes_per_second AS bytes_per_second,
       round(s.replay_bytes_per_second / 1000000.0, 3) AS apply_rate_mbps, s.apply_delay_ms
FROM (SELECT * FROM pgquorum_internal.members() WHERE node_id IS NOT NULL AND role IN ('standby', 'observer')) m
     LEFT JOIN pgquorum_internal.node_stats() s USING (node_id)
     FULL JOIN pg_catalog.pg_stat_replication r ON r.application_name = m.application_name
UNION ALL
SELECT 'site ' || site_id::text,
       CASE WHEN parked THEN 'parked' WHEN NOT sending THEN 'disconnected'
            WHEN pgquorum_internal.outbound_stall(site_id) IS NULL THEN 'streaming' ELSE 'stalled' END, NULL, NULL,
       sent_lsn, received_lsn, durable_lsn, acknowledged_lsn, unacknowledged_bytes, send_lag_ms, received_lag_ms, durable_lag_ms, send_lag_ms,
       NULL, NULL, site_id,
       sending AND NOT parked AND pgquorum_internal.outbound_stall(site_id) IS NULL, round(send_lag_ms / 1000, 3),
       round(100 * send_lag_ms / 60000, 1), unacknowledged_bytes, NULL, NULL, NULL
FROM system.replication_peers WHERE NOT pg_catalog.pg_is_in_recovery();
COMMENT ON VIEW system.replication_stats IS
  'one row for each standby, and on a primary for each other site of its multi-master group: how far it has received, flushed and replayed';
COMMENT ON COLUMN system.replication_stats.synchronous IS 'named in the primary''s synchronous_standby_names';
COMMENT ON COLUMN system.replication_stats.sync_state IS 'as in pg_stat_replication; NULL on a standby';
COMMENT ON COLUMN system.replication_stats.site_id IS 'of another site; NULL for a standby';
COMMENT ON COLUMN system.replication_stats.is_healthy IS 'a standby''s status is healthy; a site is connected and changes are sent to it';
COMMENT ON COLUMN system.replication_stats.replication_lag_seconds IS 'age of the oldest change that it has not applied; also known while a standby does not stream';
COMMENT ON COLUMN system.replication_stats.lag_percentage IS 'that lag, less apply_delay_ms, as a percentage of 60 seconds';
COMMENT ON COLUMN system.replication_stats.replay_lag_bytes IS 'distance from the primary''s WAL position to the one that it has applied';
COMMENT ON COLUMN system.replication_stats.bytes_per_second IS 'WAL that a standby has received, as a mean over 10 seconds';
COMMENT ON COLUMN system.replication_stats.apply_rate_mbps IS 'WAL that a standby has replayed, in megabytes a second';
COMMENT ON COLUMN system.replication_stats.apply_delay_ms IS 'the lag that a delayed standby is meant to have';

REVOKE ALL ON system.replication_stats FROM PUBLIC;
GRANT SELECT ON system.replication_stats TO pgquorum_monitor;

-- sql/replication/site_role.sql
-- Multi-master: what another site may do here when it connects as a member of pgquorum_site instead of a superuser.

DO $$
BEGIN
  IF pg_catalog.to_regrole('pgquorum_site') IS NULL THEN  -- roles belong to the server
    CREATE ROLE pgquorum_site NOLOGIN;
  END IF;
END
$$;

-- Whether the session is that of another site without superuser rights, also inside a SECURITY DEFINER function.
CREATE FUNCTION pgquorum_internal.is_restricted_site() RETURNS boolean
LANGUAGE c STABLE STRICT PARALLEL UNSAFE AS '$libdir/pgquorum_replication', 'pgquorum_is_restricted_site';

-- Such a site can add, change and remove only the tables of roles that it has been granted.
CREATE FUNCTION pgquorum_internal.check_site_access(target regclass) RETURNS regclass
LANGUAGE plpgsql STABLE SET search_path = pg_catalog, pg_temp AS $$
DECLARE
  owner regrole;
BEGIN
  IF pgquorum_internal.is_restricted_site() THEN
    SELECT relowner INTO owner FROM pgquorum_internal.parts_of(target) p JOIN pg_class c ON c.oid = p
    WHERE NOT pg_has_role(session_user, relowner, 'USAGE') LIMIT 1;
  END IF;
  IF owner IS NOT NULL THEN
    RAISE EXCEPTION 'role "%" cannot act as the owner of table "%"', session_user, target USING ERRCODE = '42501',
      HINT = format('At every site, run GRANT %s TO %I, or give the table to a role that it has.', owner, session_user);
  END IF;
  RETURN target;
END
$$;

-- Who runs a schema change here: the role that issued it or, if the other site has not been granted that role, the table's owner.
CREATE FUNCTION pgquorum_internal.role_for_ddl(issuer name, target regclass) RETURNS name
LANGUAGE plpgsql STABLE SET search_path = pg_catalog, pg_temp AS $$
BEGIN
  IF NOT pgquorum_internal.is_restricted_site() OR pgquorum_internal.session_may_act_as(to_regrole(quote_ident(issuer))) THEN
    RETURN issuer;
  ELSIF target IS NULL THEN
    RAISE EXCEPTION 'role "%" cannot run statements as role "%"', session_user, issuer USING ERRCODE = '42501',
      HINT = 'SET pgquorum.replicate_ddl = off, and run the statement at every site.';
  END IF;
  RETURN (SELECT pg_get_userbyid(relowner) FROM pg_class WHERE oid = pgquorum_internal.check_site_access(target));
END
$$;

REVOKE ALL ON FUNCTION pgquorum_internal.is_restricted_site(), pgquorum_internal.check_site_access(regclass),
  pgquorum_internal.role_for_ddl(name, regclass) FROM PUBLIC;

-- The functions that sites call at each other. They run as a superuser, so none may take SQL text except through role_for_ddl(),
-- and those that take a table must pass it through check_site_access(), as find_table() does.
DO $$
DECLARE
  name text;
  function pg_catalog.regprocedure;
BEGIN
  FOREACH name IN ARRAY '{
    database_identity, admit_site, add_site, forget_site, asked_by, take_group_rules,
    check_table, register_table, stop_capture, forget_table, write_row_again, delete_row,
    site_primaries, peer_position, peer_relies_on, snapshot_end, forget_parked, others_have_applied,
    site_has_left, site_is_lost, received_of, complete, complete_apart, has_completed,
    clock_and_transaction, older_transactions_ended, forget_tombstones, folding_state, agree_to_folding,
    require_prepared, check_first_site, ready_for_ddl, take_ddl_turn, forget_former_columns, run_ddl,
    tell_watermarks, take_scope, lock_rows, newer_row}'::text[] LOOP
    function := pg_catalog.format('pgquorum_internal.%s', name)::pg_catalog.regproc;
    EXECUTE pg_catalog.format('ALTER FUNCTION %s SECURITY DEFINER SET search_path = pg_catalog, pg_temp', function);
    EXECUTE pg_catalog.format('REVOKE ALL ON FUNCTION %s FROM PUBLIC', function);
    EXECUTE pg_catalog.format('GRANT EXECUTE ON FUNCTION %s TO pgquorum_site', function);
  END LOOP;
END
$$;

-- What it streams, copies and compares with its own privileges.
GRANT USAGE ON SCHEMA pgquorum_internal TO pgquorum_site;
GRANT SELECT ON pgquorum_internal.replication_group, pgquorum_internal.departed_site, pgquorum_internal.ddl_history,
  pgquorum_internal.tombstone, pgquorum_internal.row_state, pgquorum_internal.displaced_row TO pgquorum_site;
GRANT EXECUTE ON PROCEDURE pgquorum_internal.send_changes(integer, integer, integer, pg_lsn),
  pgquorum_internal.forward_changes(integer, integer, integer, pg_lsn) TO pgquorum_site;
GRANT EXECUTE ON FUNCTION pgquorum_internal.query_as_owner(regclass, text, text), pgquorum_internal.plan_as_owner(regclass, text, text),
  pgquorum_internal.stamp_of(xid), pgquorum_internal.row_knowledge(oid, tid), pgquorum_internal.kept_knowledge(oid, bytea) TO pgquorum_site;
GRANT EXECUTE ON FUNCTION pgquorum_internal.commits_survive() TO pgquorum_site;

-- sql/cluster/alert_views.sql
-- The views of alerts. They show what this node knows, also without a quorum.

CREATE FUNCTION pgquorum_internal.alerts(
  OUT name text, OUT subject text, OUT state text, OUT severity text, OUT since timestamptz, OUT value text,
  OUT silenced boolean, OUT seen_by text, OUT without_quorum boolean, OUT alert_id text)
RETURNS SETOF record LANGUAGE c VOLATILE STRICT PARALLEL RESTRICTED AS 'MODULE_PATHNAME', 'pgquorum_view';
COMMENT ON FUNCTION pgquorum_internal.alerts() IS 'rows of system.alerts';

CREATE VIEW system.alerts AS
SELECT name, subject, state, severity, since, value, silenced, seen_by, without_quorum, alert_id
FROM pgquorum_internal.alerts();
COMMENT ON VIEW system.alerts IS 'alerts that are pending or firing';
COMMENT ON COLUMN system.alerts.name IS 'of the rule';
COMMENT ON COLUMN system.alerts.subject IS 'cluster, a node''s name, or the epoch or request of a failover';
COMMENT ON COLUMN system.alerts.state IS 'pending or firing';
COMMENT ON COLUMN system.alerts.value IS 'of the condition''s subjects when the state began; NULL for an alert that another node holds without a quorum';
COMMENT ON COLUMN system.alerts.seen_by IS 'the node that raised the alert';
COMMENT ON COLUMN system.alerts.without_quorum IS 'that node had no quorum then';
REVOKE ALL ON FUNCTION pgquorum_internal.alerts() FROM PUBLIC;
GRANT EXECUTE ON FUNCTION pgquorum_internal.alerts() TO pgquorum_monitor;
REVOKE ALL ON system.alerts FROM PUBLIC;
GRANT SELECT ON system.alerts TO pgquorum_monitor;

CREATE FUNCTION pgquorum_internal.alert_history(
  OUT changed_at timestamptz, OUT name text, OUT subject text, OUT state text, OUT severity text, OUT value text,
  OUT seen_by text, OUT without_quorum boolean, OUT alert_id text)
RETURNS SETOF record LANGUAGE c VOLATILE STRICT PARALLEL RESTRICTED AS 'MODULE_PATHNAME', 'pgquorum_view';
COMMENT ON FUNCTION pgquorum_internal.alert_history() IS 'rows of system.alert_history';

CREATE VIEW system.alert_history AS
SELECT changed_at, name, subject, state, severity, value, seen_by, without_quorum, alert_id
FROM pgquorum_internal.alert_history() ORDER BY changed_at DESC;
COMMENT ON VIEW system.alert_history IS 'the changes of state of the active alerts and of the last 256 that are over, newest first';
COMMENT ON COLUMN system.alert_history.state IS 'pending, firing or resolved; notice for system.send_alert(), test for system.test_alert_channel()';
COMMENT ON COLUMN system.alert_history.alert_id IS 'the same in all rows and notifications of one alert';
REVOKE ALL ON FUNCTION pgquorum_internal.alert_history() FROM PUBLIC;
GRANT EXECUTE ON FUNCTION pgquorum_internal.alert_history() TO pgquorum_monitor;
REVOKE ALL ON system.alert_history FROM PUBLIC;
GRANT SELECT ON system.alert_history TO pgquorum_monitor;

CREATE FUNCTION pgquorum_internal.alert_notifications(
  OUT queued_at timestamptz, OUT name text, OUT subject text, OUT state text, OUT target text, OUT status text,
  OUT attempts integer, OUT error text, OUT alert_id text, OUT reminder bigint)
RETURNS SETOF record LANGUAGE c VOLATILE STRICT PARALLEL RESTRICTED AS 'MODULE_PATHNAME', 'pgquorum_view';
COMMENT ON FUNCTION pgquorum_internal.alert_notifications() IS 'rows of system.alert_notifications';

CREATE VIEW system.alert_notifications AS
SELECT queued_at, name, subject, state, target, status, attempts, error, alert_id, reminder
FROM pgquorum_internal.alert_notifications() ORDER BY queued_at DESC;
COMMENT ON VIEW system.alert_notifications IS 'the notifications of the alerts in system.alert_history, newest first';
COMMENT ON COLUMN system.alert_notifications.state IS 'that the notification reports';
COMMENT ON COLUMN system.alert_notifications.status IS 'queued, sending, sent, failed, dropped, silenced or no channel';
COMMENT ON COLUMN system.alert_notifications.error IS 'of the alert''s last failed attempt, if that went to this target';
COMMENT ON COLUMN system.alert_notifications.reminder IS 'number of the last reminder, which the row describes; 0 without one';
REVOKE ALL ON FUNCTION pgquorum_internal.alert_notifications() FROM PUBLIC;
GRANT EXECUTE ON FUNCTION pgquorum_internal.alert_notifications() TO pgquorum_monitor;
REVOKE ALL ON system.alert_notifications FROM PUBLIC;
GRANT SELECT ON system.alert_notifications TO pgquorum_monitor;

CREATE FUNCTION pgquorum_internal.alert_rules(
  OUT name text, OUT condition text, OUT notify text[], OUT severity text, OUT pending_for interval,
  OUT resolve_after interval, OUT message text, OUT scope text, OUT without_channel text[], OUT repeat_interval interval)
RETURNS SETOF record LANGUAGE c VOLATILE STRICT PARALLEL RESTRICTED AS 'MODULE_PATHNAME', 'pgquorum_view';
COMMENT ON FUNCTION pgquorum_internal.alert_rules() IS 'rows of system.alert_rules';

CREATE VIEW system.alert_rules AS
SELECT name, condition, notify, severity, pending_for, resolve_after, message, scope, without_channel, repeat_interval
FROM pgquorum_internal.alert_rules();
COMMENT ON VIEW system.alert_rules IS 'the rules of system.create_alert()';
COMMENT ON COLUMN system.alert_rules.scope IS 'cluster, node or failover: what the rule raises one alert for';
COMMENT ON COLUMN system.alert_rules.without_channel IS 'the targets that no channel reaches';
COMMENT ON COLUMN system.alert_rules.repeat_interval IS 'between reminders of a firing alert; NULL: there are none';
REVOKE ALL ON FUNCTION pgquorum_internal.alert_rules() FROM PUBLIC;
GRANT EXECUTE ON FUNCTION pgquorum_internal.alert_rules() TO pgquorum_monitor;
REVOKE ALL ON system.alert_rules FROM PUBLIC;
GRANT SELECT ON system.alert_rules TO pgquorum_monitor;

CREATE FUNCTION pgquorum_internal.alert_silences(
  OUT name text, OUT node text, OUT ends_at timestamptz, OUT reason text, OUT created_by text)
RETURNS SETOF record LANGUAGE c VOLATILE STRICT PARALLEL RESTRICTED AS 'MODULE_PATHNAME', 'pgquorum_view';
COMMENT ON FUNCTION pgquorum_internal.alert_silences() IS 'rows of system.alert_silences';

CREATE VIEW system.alert_silences AS
SELECT name, node, ends_at, reason, created_by
FROM pgquorum_internal.alert_silences();
COMMENT ON VIEW system.alert_silences IS 'the silences in force';
COMMENT ON COLUMN system.alert_silences.name IS 'NULL: every rule';
COMMENT ON COLUMN system.alert_silences.node IS 'NULL: every subject';
REVOKE ALL ON FUNCTION pgquorum_internal.alert_silences() FROM PUBLIC;
GRANT EXECUTE ON FUNCTION pgquorum_internal.alert_silences() TO pgquorum_monitor;
REVOKE ALL ON system.alert_silences FROM PUBLIC;
GRANT SELECT ON system.alert_silences TO pgquorum_monitor;

CREATE FUNCTION pgquorum_internal.alert_channels(
  OUT channel text, OUT endpoint text, OUT breaker text, OUT queued bigint, OUT sent bigint,
  OUT failed_attempts bigint, OUT breaker_trips bigint, OUT last_error text, OUT has_secret boolean,
  OUT username text, OUT mail_from text, OUT tls boolean, OUT ca_file text, OUT proxy text)
RETURNS SETOF record LANGUAGE c VOLATILE STRICT PARALLEL RESTRICTED AS 'MODULE_PATHNAME', 'pgquorum_view';
COMMENT ON FUNCTION pgquorum_internal.alert_channels() IS 'rows of system.alert_channels';

CREATE VIEW system.alert_channels AS
SELECT channel, endpoint, breaker, queued, sent, failed_attempts, breaker_trips, last_error, has_secret, username,
       mail_from, tls, ca_file, proxy
FROM pgquorum_internal.alert_channels();
COMMENT ON VIEW system.alert_channels IS 'notification channels, without their secrets; the counters are this node''s since its start';
COMMENT ON COLUMN system.alert_channels.endpoint IS 'scheme, host and port of the URL';
COMMENT ON COLUMN system.alert_channels.breaker IS 'closed, or open: the sender tries the channel only every 30 seconds';
COMMENT ON COLUMN system.alert_channels.last_error IS 'NULL once a later alert was delivered';
REVOKE ALL ON FUNCTION pgquorum_internal.alert_channels() FROM PUBLIC;
GRANT EXECUTE ON FUNCTION pgquorum_internal.alert_channels() TO pgquorum_monitor;
REVOKE ALL ON system.alert_channels FROM PUBLIC;
GRANT SELECT ON system.alert_channels TO pgquorum_monitor;

CREATE FUNCTION pgquorum_internal.alert_status(
  OUT sender text, OUT quorum_lost boolean, OUT queued bigint, OUT queue_limit bigint, OUT dropped bigint,
  OUT overflow bigint, OUT problem text)
RETURNS SETOF record LANGUAGE c VOLATILE STRICT PARALLEL RESTRICTED AS 'MODULE_PATHNAME', 'pgquorum_view';
COMMENT ON FUNCTION pgquorum_internal.alert_status() IS 'rows of system.alert_status';

CREATE VIEW system.alert_status AS
SELECT sender, quorum_lost, queued, queue_limit, dropped, overflow, problem
FROM pgquorum_internal.alert_status();
COMMENT ON VIEW system.alert_status IS 'one row: whether alerts can be delivered';
COMMENT ON COLUMN system.alert_status.sender IS 'the node that raises alerts and sends notifications';
COMMENT ON COLUMN system.alert_status.dropped IS 'notifications that this node has dropped from a full queue since its start';
COMMENT ON COLUMN system.alert_status.overflow IS 'on the sender: conditions that hold and have no alert, because too many are active';
REVOKE ALL ON FUNCTION pgquorum_internal.alert_status() FROM PUBLIC;
GRANT EXECUTE ON FUNCTION pgquorum_internal.alert_status() TO pgquorum_monitor;
REVOKE ALL ON system.alert_status FROM PUBLIC;
GRANT SELECT ON system.alert_status TO pgquorum_monitor;

CREATE FUNCTION pgquorum_internal.alert_subjects(
  OUT name text, OUT type text, OUT scope text, OUT description text, OUT allowed text)
RETURNS SETOF record LANGUAGE c VOLATILE STRICT PARALLEL RESTRICTED AS 'MODULE_PATHNAME', 'pgquorum_view';
COMMENT ON FUNCTION pgquorum_internal.alert_subjects() IS 'rows of system.alert_subjects';

CREATE VIEW system.alert_subjects AS
SELECT name, type, scope, description, allowed
FROM pgquorum_internal.alert_subjects();
COMMENT ON VIEW system.alert_subjects IS 'what the condition of an alert can speak about';
COMMENT ON COLUMN system.alert_subjects.allowed IS 'the values of a text; NULL: any';
REVOKE ALL ON FUNCTION pgquorum_internal.alert_subjects() FROM PUBLIC;
GRANT EXECUTE ON FUNCTION pgquorum_internal.alert_subjects() TO pgquorum_monitor;
REVOKE ALL ON system.alert_subjects FROM PUBLIC;
GRANT SELECT ON system.alert_subjects TO pgquorum_monitor;

CREATE FUNCTION pgquorum_internal.alert_values(
  OUT name text, OUT subject text, OUT value text)
RETURNS SETOF record LANGUAGE c VOLATILE STRICT PARALLEL RESTRICTED AS 'MODULE_PATHNAME', 'pgquorum_view';
COMMENT ON FUNCTION pgquorum_internal.alert_values() IS 'rows of system.alert_values';

CREATE VIEW system.alert_values AS
SELECT name, subject, value
FROM pgquorum_internal.alert_values();
COMMENT ON VIEW system.alert_values IS 'the current values of system.alert_subjects, as this node sees them';
COMMENT ON COLUMN system.alert_values.value IS 'NULL: unknown';
REVOKE ALL ON FUNCTION pgquorum_internal.alert_values() FROM PUBLIC;
GRANT EXECUTE ON FUNCTION pgquorum_internal.alert_values() TO pgquorum_monitor;
REVOKE ALL ON system.alert_values FROM PUBLIC;
GRANT SELECT ON system.alert_values TO pgquorum_monitor;

-- sql/cluster/alerts.sql
-- Alert rules, silences and notification channels.

CREATE FUNCTION pgquorum_internal.create_alert(
  name text, condition text, notify text[], severity text, pending_for interval, resolve_after interval, message text,
  or_replace boolean, repeat_interval interval)
RETURNS text LANGUAGE c VOLATILE PARALLEL UNSAFE AS 'MODULE_PATHNAME', 'pgquorum_command';
COMMENT ON FUNCTION pgquorum_internal.create_alert(text, text, text[], text, interval, interval, text, boolean, interval) IS
  'stores an alert rule; returns a warning for the caller, if there is one';
REVOKE ALL ON FUNCTION pgquorum_internal.create_alert(text, text, text[], text, interval, interval, text, boolean, interval)
  FROM PUBLIC;

CREATE FUNCTION system.create_alert(
  name text, condition text, notify text[] DEFAULT '{}', severity text DEFAULT NULL, pending_for interval DEFAULT '0',
  resolve_after interval DEFAULT '2 seconds', message text DEFAULT NULL, or_replace boolean DEFAULT false,
  repeat_interval interval DEFAULT NULL)
RETURNS void LANGUAGE plpgsql VOLATILE PARALLEL UNSAFE SECURITY DEFINER SET search_path = pg_catalog, pg_temp AS $$
DECLARE
  problem text;
BEGIN
  IF pending_for < '0' OR resolve_after < '0' THEN
    RAISE EXCEPTION 'pending_for and resolve_after must not be negative' USING ERRCODE = 'invalid_parameter_value';
  END IF;
  problem := pgquorum_internal.create_alert(name, condition, notify, severity, nullif(pending_for, '0'),
                                            nullif(resolve_after, '0'), message, or_replace, repeat_interval);
  IF problem IS NOT NULL THEN
    RAISE WARNING '%', problem
      USING DETAIL = 'The alert is created, and its notifications wait for a channel.',
            HINT = 'Add one with system.set_alert_channel().';
  END IF;
END
$$;
COMMENT ON FUNCTION system.create_alert(text, text, text[], text, interval, interval, text, boolean, interval) IS
  'creates a rule that raises an alert and notifies the targets when the condition has held for pending_for';
REVOKE ALL ON FUNCTION system.create_alert(text, text, text[], text, interval, interval, text, boolean, interval) FROM PUBLIC;
GRANT EXECUTE ON FUNCTION system.create_alert(text, text, text[], text, interval, interval, text, boolean, interval)
  TO pgquorum_admin;

CREATE FUNCTION system.drop_alert(
  name text, if_exists boolean DEFAULT false)
RETURNS void LANGUAGE c VOLATILE PARALLEL UNSAFE AS 'MODULE_PATHNAME', 'pgquorum_command';
COMMENT ON FUNCTION system.drop_alert(text, boolean) IS
  'removes an alert rule; its firing alerts are resolved';
REVOKE ALL ON FUNCTION system.drop_alert(text, boolean) FROM PUBLIC;
GRANT EXECUTE ON FUNCTION system.drop_alert(text, boolean) TO pgquorum_admin;

CREATE FUNCTION system.silence_alert(
  name text DEFAULT NULL, duration interval DEFAULT '1 hour', node text DEFAULT NULL, reason text DEFAULT NULL)
RETURNS timestamptz LANGUAGE c VOLATILE PARALLEL UNSAFE AS 'MODULE_PATHNAME', 'pgquorum_command';
COMMENT ON FUNCTION system.silence_alert(text, interval, text, text) IS
  'holds back the notifications of one rule or all, for one node or all; returns the end of the silence';
REVOKE ALL ON FUNCTION system.silence_alert(text, interval, text, text) FROM PUBLIC;
GRANT EXECUTE ON FUNCTION system.silence_alert(text, interval, text, text) TO pgquorum_operator;

CREATE FUNCTION system.unsilence_alert(
  name text DEFAULT NULL, node text DEFAULT NULL)
RETURNS void LANGUAGE c VOLATILE PARALLEL UNSAFE AS 'MODULE_PATHNAME', 'pgquorum_command';
COMMENT ON FUNCTION system.unsilence_alert(text, text) IS
  'ends a silence; alerts that still fire are then notified';
REVOKE ALL ON FUNCTION system.unsilence_alert(text, text) FROM PUBLIC;
GRANT EXECUTE ON FUNCTION system.unsilence_alert(text, text) TO pgquorum_operator;

CREATE FUNCTION system.set_alert_channel(
  channel text, url text, secret text DEFAULT NULL, username text DEFAULT NULL, mail_from text DEFAULT NULL,
  starttls boolean DEFAULT NULL, ca_file text DEFAULT NULL, proxy text DEFAULT NULL)
RETURNS void LANGUAGE c VOLATILE PARALLEL UNSAFE AS 'MODULE_PATHNAME', 'pgquorum_set_alert_channel';
COMMENT ON FUNCTION system.set_alert_channel(text, text, text, text, text, boolean, text, text) IS
  'creates or replaces the channel that reaches a target, or all targets of email or slack';
REVOKE ALL ON FUNCTION system.set_alert_channel(text, text, text, text, text, boolean, text, text) FROM PUBLIC;
GRANT EXECUTE ON FUNCTION system.set_alert_channel(text, text, text, text, text, boolean, text, text) TO pgquorum_admin;

CREATE FUNCTION system.drop_alert_channel(
  channel text, if_exists boolean DEFAULT false)
RETURNS void LANGUAGE c VOLATILE PARALLEL UNSAFE AS 'MODULE_PATHNAME', 'pgquorum_command';
COMMENT ON FUNCTION system.drop_alert_channel(text, boolean) IS
  'removes a notification channel';
REVOKE ALL ON FUNCTION system.drop_alert_channel(text, boolean) FROM PUBLIC;
GRANT EXECUTE ON FUNCTION system.drop_alert_channel(text, boolean) TO pgquorum_admin;

CREATE FUNCTION system.test_alert_channel(
  target text, timeout interval DEFAULT '30 seconds')
RETURNS void LANGUAGE c VOLATILE PARALLEL UNSAFE AS 'MODULE_PATHNAME', 'pgquorum_command';
COMMENT ON FUNCTION system.test_alert_channel(text, interval) IS
  'sends one test notification, and fails if it is not delivered';
REVOKE ALL ON FUNCTION system.test_alert_channel(text, interval) FROM PUBLIC;
GRANT EXECUTE ON FUNCTION system.test_alert_channel(text, interval) TO pgquorum_operator;

CREATE FUNCTION system.send_alert(
  name text, message text, notify text[], severity text DEFAULT 'warning')
RETURNS text LANGUAGE c VOLATILE PARALLEL UNSAFE AS 'MODULE_PATHNAME', 'pgquorum_command';
COMMENT ON FUNCTION system.send_alert(text, text, text[], text) IS
  'queues a notification that belongs to no rule; returns its alert_id';
REVOKE ALL ON FUNCTION system.send_alert(text, text, text[], text) FROM PUBLIC;
GRANT EXECUTE ON FUNCTION system.send_alert(text, text, text[], text) TO pgquorum_operator;

-- sql/cluster/audit_log.sql
-- Who changed what in the cluster.

CREATE FUNCTION pgquorum_internal.audit_log(
  OUT id bigint, OUT changed_at timestamptz, OUT user_name text, OUT client_address text, OUT node_id text, OUT action text,
  OUT object text, OUT old_value text, OUT new_value text, OUT arguments text)
RETURNS SETOF record LANGUAGE c VOLATILE STRICT PARALLEL RESTRICTED AS 'MODULE_PATHNAME', 'pgquorum_view';
COMMENT ON FUNCTION pgquorum_internal.audit_log() IS 'audited commands and changes of the primary';
REVOKE ALL ON FUNCTION pgquorum_internal.audit_log() FROM PUBLIC;
GRANT EXECUTE ON FUNCTION pgquorum_internal.audit_log() TO pgquorum_monitor;

CREATE VIEW system.audit_log AS SELECT * FROM pgquorum_internal.audit_log() ORDER BY changed_at DESC, id DESC;
COMMENT ON VIEW system.audit_log IS 'the last 1000 changes that were made to the cluster, and the changes of its primary; newest first, the same on every node';
COMMENT ON COLUMN system.audit_log.id IS 'index in the Raft log, which gives the true order; NULL for a change of the primary';
COMMENT ON COLUMN system.audit_log.changed_at IS 'by the clock of the node that took the request';
COMMENT ON COLUMN system.audit_log.user_name IS 'session user; NULL if the cluster acted by itself';
COMMENT ON COLUMN system.audit_log.client_address IS 'host of the session, or [local]';
COMMENT ON COLUMN system.audit_log.node_id IS 'node that took the request';
COMMENT ON COLUMN system.audit_log.action IS 'the function that was called, or what the cluster did';
COMMENT ON COLUMN system.audit_log.object IS 'node, setting or rule that was changed';
COMMENT ON COLUMN system.audit_log.arguments IS 'of the call, without secrets; for a change of the primary, its cause';
REVOKE ALL ON system.audit_log FROM PUBLIC;
GRANT SELECT ON system.audit_log TO pgquorum_monitor;

-- For a command that is written in SQL.
CREATE FUNCTION pgquorum_internal.audit(action text, object text, arguments text) RETURNS void
LANGUAGE c AS 'MODULE_PATHNAME', 'pgquorum_command';
REVOKE ALL ON FUNCTION pgquorum_internal.audit FROM PUBLIC;

-- sql/cluster/backup.sql
-- Backups: the repository, jobs and restore points.

CREATE FUNCTION pgquorum_internal.backup_status(
  OUT repository text, OUT stanza text, OUT encrypted boolean, OUT status text, OUT last_backup timestamptz,
  OUT archived_lsn pg_lsn, OUT last_archived_time timestamptz, OUT pending_jobs integer, OUT problem text)
RETURNS SETOF record LANGUAGE c VOLATILE STRICT PARALLEL RESTRICTED AS 'MODULE_PATHNAME', 'pgquorum_view';
COMMENT ON FUNCTION pgquorum_internal.backup_status() IS 'the repository and its state as this node has applied them';
CREATE VIEW system.backup_status AS
SELECT repository, stanza, encrypted, status, last_backup, archived_lsn, last_archived_time, pending_jobs, problem
FROM pgquorum_internal.backup_status();
COMMENT ON VIEW system.backup_status IS 'one row once system.configure_backup() has succeeded';
COMMENT ON COLUMN system.backup_status.stanza IS 'this cluster''s name in the repository';
COMMENT ON COLUMN system.backup_status.status IS 'starting: the first backup has not ended; ok; failing';
COMMENT ON COLUMN system.backup_status.last_backup IS 'when the newest backup that can be restored ended';

CREATE FUNCTION pgquorum_internal.backups(
  OUT label text, OUT kind text, OUT parent text, OUT started_at timestamptz, OUT finished_at timestamptz, OUT timeline bigint,
  OUT start_lsn pg_lsn, OUT stop_lsn pg_lsn, OUT database_bytes bigint, OUT stored_bytes bigint, OUT restorable boolean,
  OUT verified_at timestamptz)
RETURNS SETOF record LANGUAGE c VOLATILE STRICT PARALLEL RESTRICTED AS 'MODULE_PATHNAME', 'pgquorum_view';
COMMENT ON FUNCTION pgquorum_internal.backups() IS 'the backups as the last job has found them';
CREATE VIEW system.backups AS
SELECT label, kind, parent, started_at, finished_at, timeline, start_lsn, stop_lsn, database_bytes, stored_bytes, restorable,
       verified_at
FROM pgquorum_internal.backups();
COMMENT ON VIEW system.backups IS 'the newest 1000 backups in the repository, as the last job has found them';
COMMENT ON COLUMN system.backups.stored_bytes IS 'what it adds to the repository';
COMMENT ON COLUMN system.backups.restorable IS 'false if its WAL is missing, or a failover has abandoned it';
COMMENT ON COLUMN system.backups.verified_at IS 'when a restore of it last passed all checks';

CREATE FUNCTION pgquorum_internal.backup_jobs(
  OUT job_id bigint, OUT kind text, OUT state text, OUT requested_by text, OUT node_id text, OUT attempts integer,
  OUT queued_at timestamptz, OUT started_at timestamptz, OUT finished_at timestamptz, OUT phase text, OUT percent integer,
  OUT label text, OUT error text)
RETURNS SETOF record LANGUAGE c VOLATILE STRICT PARALLEL RESTRICTED AS 'MODULE_PATHNAME', 'pgquorum_view';
COMMENT ON FUNCTION pgquorum_internal.backup_jobs() IS 'the backup jobs as this node has applied them';
CREATE VIEW system.backup_jobs AS
SELECT job_id, kind, state, requested_by, node_id, attempts, queued_at, started_at, finished_at, phase, percent, label, error
FROM pgquorum_internal.backup_jobs();
COMMENT ON VIEW system.backup_jobs IS 'the last 50 backups and verifications; they run one at a time';
COMMENT ON COLUMN system.backup_jobs.state IS 'queued, running, succeeded, failed or cancelled';
COMMENT ON COLUMN system.backup_jobs.requested_by IS 'NULL: the schedule';
COMMENT ON COLUMN system.backup_jobs.percent IS 'of the phase';

CREATE FUNCTION pgquorum_internal.recovery_windows(
  OUT first_backup text, OUT start_time timestamptz, OUT start_lsn pg_lsn, OUT end_lsn pg_lsn, OUT is_open boolean)
RETURNS SETOF record LANGUAGE c VOLATILE STRICT PARALLEL RESTRICTED AS 'MODULE_PATHNAME', 'pgquorum_view';
COMMENT ON FUNCTION pgquorum_internal.recovery_windows() IS 'stretches of unbroken WAL that follow a backup';
CREATE VIEW system.recovery_windows AS
SELECT first_backup, start_time, start_lsn, end_lsn, is_open FROM pgquorum_internal.recovery_windows();
COMMENT ON VIEW system.recovery_windows IS 'stretches of the history in which every point can be recovered';
COMMENT ON COLUMN system.recovery_windows.is_open IS 'it grows with the archive';

CREATE FUNCTION pgquorum_internal.restore_points(OUT name text, OUT lsn pg_lsn, OUT created_at timestamptz, OUT pinned boolean)
RETURNS SETOF record LANGUAGE c VOLATILE STRICT PARALLEL RESTRICTED AS 'MODULE_PATHNAME', 'pgquorum_view';
COMMENT ON FUNCTION pgquorum_internal.restore_points() IS 'the restore points as this node has applied them';
CREATE VIEW system.restore_points AS SELECT name, lsn, created_at, pinned FROM pgquorum_internal.restore_points();
COMMENT ON VIEW system.restore_points IS 'the points of system.create_restore_point() that can still be recovered';
COMMENT ON COLUMN system.restore_points.pinned IS 'retention keeps a backup before it, and all WAL since';

-- The audit log hides an argument of this name, which may hold a key by mistake.
CREATE FUNCTION pgquorum_internal.configure_backup(url text, encrypt boolean, timeout interval)
RETURNS text LANGUAGE c VOLATILE PARALLEL UNSAFE AS 'MODULE_PATHNAME', 'pgquorum_command';
COMMENT ON FUNCTION pgquorum_internal.configure_backup(text, boolean, interval) IS 'has the data nodes check a repository, and adopts it';

CREATE FUNCTION pgquorum_internal.check_repository_choice()
RETURNS void LANGUAGE plpgsql VOLATILE PARALLEL UNSAFE SET search_path = pg_catalog, pg_temp AS $$
BEGIN
  IF NOT (SELECT rolsuper FROM pg_roles WHERE rolname = current_user) THEN
    RAISE EXCEPTION 'must be superuser to choose the backup repository' USING ERRCODE = 'insufficient_privilege',
      DETAIL = 'Whoever chooses it can read all data.';
  END IF;
  IF current_database() <> 'postgres' OR (pg_is_in_recovery() AND NOT EXISTS (SELECT FROM system.dr_status WHERE role <> 'primary')) THEN
    RAISE EXCEPTION 'backups are configured on the primary, in database "postgres"'
      USING ERRCODE = 'object_not_in_prerequisite_state', HINT = 'system.cluster_health names the primary.';
  END IF;
END
$$;
COMMENT ON FUNCTION pgquorum_internal.check_repository_choice() IS 'raises unless this session may choose a backup repository';
REVOKE ALL ON FUNCTION pgquorum_internal.check_repository_choice() FROM PUBLIC;

CREATE FUNCTION system.configure_backup(repository text, encrypt boolean DEFAULT false, timeout interval DEFAULT '3 minutes')
RETURNS text LANGUAGE plpgsql VOLATILE PARALLEL UNSAFE SET search_path = pg_catalog, pg_temp AS $$
DECLARE
  stanza text;
  former CONSTANT text := (SELECT s.repository FROM system.backup_status s);
BEGIN
  PERFORM pgquorum_internal.check_repository_choice();
  stanza := pgquorum_internal.configure_backup(repository, encrypt, timeout);
  -- A standby cluster gets the privileges from the primary one. It needs the timeout once it is promoted.
  IF pg_is_in_recovery() THEN
    PERFORM system.set_parameter('archive_timeout', '50s') WHERE current_setting('archive_timeout') = '0';
    RETURN stanza;
  END IF;
  -- What pgBackRest calls. The role can already read every file.
  GRANT EXECUTE ON FUNCTION pg_backup_start(text, boolean), pg_backup_stop(boolean),
    pgquorum_internal.fusion_backup_start(text, boolean), pgquorum_internal.fusion_backup_stop(boolean) TO pgquorum_replicator;
  GRANT pg_read_all_settings, pg_checkpoint TO pgquorum_replicator;
  IF current_setting('archive_timeout') = '0' THEN
    PERFORM system.set_parameter('archive_timeout', '50s');
  END IF;
  PERFORM pgquorum_internal.configure_group_backups(1, former, repository, encrypt, timeout);
  PERFORM pgquorum_internal.configure_group_backups(2, NULL, r.repository, r.encrypted, timeout) FROM system.backup_repositories r WHERE number = 2;
  RETURN stanza;
END
$$;
COMMENT ON FUNCTION system.configure_backup(text, boolean, interval) IS
  'starts WAL archiving and scheduled backups into a directory or S3 bucket; returns the cluster''s name in it';

CREATE FUNCTION system.disable_backup()
RETURNS void LANGUAGE c VOLATILE PARALLEL UNSAFE AS 'MODULE_PATHNAME', 'pgquorum_command';
COMMENT ON FUNCTION system.disable_backup() IS 'ends archiving and backups; the repository stays as it is';

CREATE FUNCTION pgquorum_internal.queue_backup_job(kind text, label text)
RETURNS bigint LANGUAGE c VOLATILE PARALLEL UNSAFE AS 'MODULE_PATHNAME', 'pgquorum_command';
COMMENT ON FUNCTION pgquorum_internal.queue_backup_job(text, text) IS 'adds a job; 40001 if another has just taken its id';

CREATE FUNCTION pgquorum_internal.add_backup_job(kind text, label text)
RETURNS bigint LANGUAGE plpgsql VOLATILE PARALLEL UNSAFE SET search_path = pg_catalog, pg_temp AS $$
BEGIN
  LOOP
    BEGIN
      RETURN pgquorum_internal.queue_backup_job(kind, label);
    EXCEPTION WHEN serialization_failure THEN
      PERFORM pg_sleep(0.01);
    END;
  END LOOP;
END
$$;
COMMENT ON FUNCTION pgquorum_internal.add_backup_job(text, text) IS 'adds a job under the next free id';

CREATE FUNCTION system.backup(kind text DEFAULT 'incremental')
RETURNS bigint LANGUAGE sql VOLATILE PARALLEL UNSAFE SECURITY DEFINER SET search_path = pg_catalog, pg_temp
AS $$ SELECT pgquorum_internal.add_backup_job(kind, NULL) $$;
COMMENT ON FUNCTION system.backup(text) IS 'queues a full, differential or incremental backup; returns the job''s id';

CREATE FUNCTION system.verify_backup(label text DEFAULT NULL, level text DEFAULT 'restore')
RETURNS bigint LANGUAGE sql VOLATILE PARALLEL UNSAFE SECURITY DEFINER SET search_path = pg_catalog, pg_temp
AS $$ SELECT pgquorum_internal.add_backup_job('verify ' || level, label) $$;
COMMENT ON FUNCTION system.verify_backup(text, text) IS
  'queues a test restore of a backup (NULL: the newest) or, with the level standard, a check of all checksums; returns the job''s id';

CREATE FUNCTION system.wait_job(job_id bigint)
RETURNS text LANGUAGE plpgsql VOLATILE STRICT PARALLEL UNSAFE SET search_path = pg_catalog, pg_temp AS $$
DECLARE
  job system.backup_jobs;
BEGIN
  LOOP
    SELECT * INTO job FROM system.backup_jobs j WHERE j.job_id = wait_job.job_id;
    IF NOT FOUND THEN
      RAISE EXCEPTION 'backup job % does not exist', job_id USING ERRCODE = 'undefined_object', HINT = 'See system.backup_jobs.';
    ELSIF job.state = 'succeeded' THEN
      RETURN job.label;
    ELSIF job.state = 'failed' THEN
      RAISE EXCEPTION 'backup job % failed', job_id USING ERRCODE = 'system_error', DETAIL = job.error;
    ELSIF job.state = 'cancelled' THEN
      RAISE EXCEPTION 'backup job % was cancelled', job_id USING ERRCODE = 'object_not_in_prerequisite_state', DETAIL = job.error;
    END IF;
    PERFORM pg_sleep(0.1);
  END LOOP;
END
$$;
COMMENT ON FUNCTION system.wait_job(bigint) IS 'waits for a backup job; returns its backup''s label, or raises its error';

CREATE FUNCTION system.cancel_job(job_id bigint)
RETURNS void LANGUAGE c VOLATILE PARALLEL UNSAFE AS 'MODULE_PATHNAME', 'pgquorum_command';
COMMENT ON FUNCTION system.cancel_job(bigint) IS 'ends a backup job that is queued or running';

CREATE FUNCTION pgquorum_internal.record_restore_point(name text, lsn pg_lsn, pinned boolean, dry_run boolean)
RETURNS text LANGUAGE c VOLATILE PARALLEL UNSAFE AS 'MODULE_PATHNAME', 'pgquorum_command';
COMMENT ON FUNCTION pgquorum_internal.record_restore_point(text, pg_lsn, boolean, boolean) IS 'lists a restore point';

CREATE FUNCTION system.create_restore_point(name text, pinned boolean DEFAULT false)
RETURNS pg_lsn LANGUAGE plpgsql VOLATILE PARALLEL UNSAFE SECURITY DEFINER SET search_path = pg_catalog, pg_temp AS $$
DECLARE
  lsn pg_lsn;
BEGIN
  -- First, because a second record of one name would stay in the WAL.
  PERFORM pgquorum_internal.record_restore_point(name, '0/1', pinned, true);
  PERFORM pgquorum_internal.fusion_cut();
  lsn := pgquorum_internal.mark_restore_point(name, pinned);
  PERFORM pg_logical_emit_message(true, 'pgquorum restore point', '');  -- so that the commit awaits the quorum
  PERFORM pgquorum_internal.record_restore_point(name, lsn, pinned, false);
  RETURN lsn;
END
$$;
COMMENT ON FUNCTION system.create_restore_point(text, boolean) IS 'marks this moment in the WAL as the target name:NAME, also at the shard groups of all databases';

CREATE FUNCTION system.drop_restore_point(name text)
RETURNS void LANGUAGE c VOLATILE PARALLEL UNSAFE AS 'MODULE_PATHNAME', 'pgquorum_command';
COMMENT ON FUNCTION system.drop_restore_point(text) IS 'removes a restore point from the list, and releases what it has pinned';

REVOKE ALL ON FUNCTION pgquorum_internal.backup_status(), pgquorum_internal.backups(), pgquorum_internal.backup_jobs(),
  pgquorum_internal.recovery_windows(), pgquorum_internal.restore_points(), system.wait_job(bigint) FROM PUBLIC;
GRANT EXECUTE ON FUNCTION pgquorum_internal.backup_status(), pgquorum_internal.backups(), pgquorum_internal.backup_jobs(),
  pgquorum_internal.recovery_windows(), pgquorum_internal.restore_points(), system.wait_job(bigint) TO pgquorum_monitor;
REVOKE ALL ON system.backup_status, system.backups, system.backup_jobs, system.recovery_windows, system.restore_points FROM PUBLIC;
GRANT SELECT ON system.backup_status, system.backups, system.backup_jobs, system.recovery_windows, system.restore_points
  TO pgquorum_monitor;
REVOKE ALL ON FUNCTION pgquorum_internal.configure_backup(text, boolean, interval), pgquorum_internal.queue_backup_job(text, text),
  pgquorum_internal.add_backup_job(text, text), pgquorum_internal.record_restore_point(text, pg_lsn, boolean, boolean),
  system.configure_backup(text, boolean, interval), system.disable_backup(), system.backup(text), system.verify_backup(text, text),
  system.cancel_job(bigint), system.create_restore_point(text, boolean), system.drop_restore_point(text) FROM PUBLIC;
GRANT EXECUTE ON FUNCTION system.backup(text), system.verify_backup(text, text), system.cancel_job(bigint),
  system.create_restore_point(text, boolean), system.drop_restore_point(text) TO pgquorum_admin;

-- sql/cluster/backup_repositories.sql
-- Backups: a stanza that pgBackRest alone has made, and a second repository.

CREATE FUNCTION pgquorum_internal.backup_repositories(OUT number integer, OUT repository text, OUT encrypted boolean)
RETURNS SETOF record LANGUAGE c VOLATILE STRICT PARALLEL RESTRICTED AS 'MODULE_PATHNAME', 'pgquorum_view';
COMMENT ON FUNCTION pgquorum_internal.backup_repositories() IS 'the repositories as this node has applied them';
CREATE VIEW system.backup_repositories AS SELECT number, repository, encrypted FROM pgquorum_internal.backup_repositories();
COMMENT ON VIEW system.backup_repositories IS 'where WAL and backups go';
COMMENT ON COLUMN system.backup_repositories.number IS '1: the one that system.backups and flashback read; 2: the second one';

-- The audit log hides the argument url, which may hold a key by mistake.
CREATE FUNCTION pgquorum_internal.adopt_repository(url text, stanza text, encrypt boolean, timeout interval)
RETURNS text LANGUAGE c VOLATILE PARALLEL UNSAFE AS 'MODULE_PATHNAME', 'pgquorum_command';
COMMENT ON FUNCTION pgquorum_internal.adopt_repository(text, text, boolean, interval) IS 'has the data nodes check a stanza, and adopts it';

CREATE FUNCTION system.adopt_repository(repository text, stanza text, encrypt boolean DEFAULT false, timeout interval DEFAULT '3 minutes')
RETURNS text LANGUAGE plpgsql VOLATILE PARALLEL UNSAFE SET search_path = pg_catalog, pg_temp AS $$
BEGIN
  PERFORM pgquorum_internal.check_repository_choice();
  PERFORM pgquorum_internal.adopt_repository(repository, stanza, encrypt, timeout);
  RETURN system.configure_backup(repository, encrypt, timeout);
END
$$;
COMMENT ON FUNCTION system.adopt_repository(text, text, boolean, interval) IS
  'like system.configure_backup(), but continues the stanza in which pgBackRest has backed up this server so far';

CREATE FUNCTION pgquorum_internal.configure_second_repository(url text, encrypt boolean, timeout interval)
RETURNS text LANGUAGE c VOLATILE PARALLEL UNSAFE AS 'MODULE_PATHNAME', 'pgquorum_command';
COMMENT ON FUNCTION pgquorum_internal.configure_second_repository(text, boolean, interval) IS
  'has the data nodes check a second repository, and adds it';

CREATE FUNCTION system.configure_second_repository(repository text, encrypt boolean DEFAULT false, timeout interval DEFAULT '3 minutes')
RETURNS void LANGUAGE plpgsql VOLATILE PARALLEL UNSAFE SET search_path = pg_catalog, pg_temp AS $$
DECLARE
  former CONSTANT text := (SELECT r.repository FROM system.backup_repositories r WHERE number = 2);
BEGIN
  PERFORM pgquorum_internal.check_repository_choice();
  PERFORM pgquorum_internal.configure_second_repository(repository, encrypt, timeout);
  PERFORM pgquorum_internal.configure_group_backups(2, former, repository, encrypt, timeout);
END
$$;
COMMENT ON FUNCTION system.configure_second_repository(text, boolean, interval) IS
  'also stores all WAL and backups in this directory or S3 bucket; NULL ends that';

REVOKE ALL ON FUNCTION pgquorum_internal.backup_repositories(), pgquorum_internal.adopt_repository(text, text, boolean, interval),
  system.adopt_repository(text, text, boolean, interval), pgquorum_internal.configure_second_repository(text, boolean, interval),
  system.configure_second_repository(text, boolean, interval) FROM PUBLIC;
GRANT EXECUTE ON FUNCTION pgquorum_internal.backup_repositories() TO pgquorum_monitor;
REVOKE ALL ON system.backup_repositories FROM PUBLIC;
GRANT SELECT ON system.backup_repositories TO pgquorum_monitor;

-- sql/cluster/block_repair.sql
-- Finds damaged blocks, and replaces one with another node's copy.

CREATE FUNCTION system.damaged_blocks(relation regclass)
RETURNS SETOF bigint LANGUAGE c VOLATILE STRICT PARALLEL UNSAFE SECURITY DEFINER
SET search_path = pg_catalog, pg_temp SET ignore_checksum_failure = off SET zero_damaged_pages = off
AS '$libdir/pgquorum_flashback', 'pgquorum_damaged_blocks';
COMMENT ON FUNCTION system.damaged_blocks(regclass) IS 'the blocks of a relation whose header or checksum is wrong on this node''s disk';

CREATE FUNCTION system.read_block(tablespace oid, database oid, filenode oid, block bigint, timeline bigint, lsn pg_lsn)
RETURNS bytea LANGUAGE c VOLATILE STRICT PARALLEL UNSAFE SECURITY DEFINER
SET search_path = pg_catalog, pg_temp SET ignore_checksum_failure = off SET zero_damaged_pages = off
AS '$libdir/pgquorum_flashback', 'pgquorum_read_block';
COMMENT ON FUNCTION system.read_block(oid, oid, oid, bigint, bigint, pg_lsn) IS
  'for other members: a verified block, empty if it holds zeros; unless timeline is 0, it first waits for replay up to lsn';

CREATE FUNCTION pgquorum_internal.block_sources(OUT node_id text, OUT is_self boolean, OUT conninfo text)
RETURNS SETOF record LANGUAGE c VOLATILE STRICT PARALLEL RESTRICTED AS 'MODULE_PATHNAME', 'pgquorum_view';
COMMENT ON FUNCTION pgquorum_internal.block_sources() IS 'the data nodes; one that is delayed or does not answer has no conninfo';

CREATE FUNCTION pgquorum_internal.member_fetch(conninfo text, query text)
RETURNS SETOF text LANGUAGE c VOLATILE STRICT PARALLEL UNSAFE AS '$libdir/pgquorum_flashback', 'pgquorum_member_fetch';
COMMENT ON FUNCTION pgquorum_internal.member_fetch(text, text) IS 'the one column of a query on another member';

CREATE FUNCTION pgquorum_internal.lock_block(
  relation regclass, block bigint, OUT tablespace oid, OUT database oid, OUT filenode oid, OUT timeline bigint, OUT lsn pg_lsn)
LANGUAGE c VOLATILE STRICT PARALLEL UNSAFE AS '$libdir/pgquorum_flashback', 'pgquorum_lock_block';
COMMENT ON FUNCTION pgquorum_internal.lock_block(regclass, bigint) IS
  'locks the relation against writers, and gives its file and the WAL position of the lock';

CREATE FUNCTION pgquorum_internal.write_block(relation regclass, block bigint, page bytea, as_of pg_lsn)
RETURNS void LANGUAGE c VOLATILE STRICT PARALLEL UNSAFE AS '$libdir/pgquorum_flashback', 'pgquorum_write_block';
COMMENT ON FUNCTION pgquorum_internal.write_block(regclass, bigint, bytea, pg_lsn) IS 'replaces a block, and logs its image';

CREATE FUNCTION pgquorum_internal.log_block(relation regclass, block bigint)
RETURNS void LANGUAGE c VOLATILE STRICT PARALLEL UNSAFE AS '$libdir/pgquorum_flashback', 'pgquorum_log_block';
COMMENT ON FUNCTION pgquorum_internal.log_block(regclass, bigint) IS 'logs the image of a block';

CREATE FUNCTION pgquorum_internal.block_copies(relation regclass, block bigint, nodes text[])
RETURNS TABLE (node_id text, is_self boolean, state text, detail text, page bytea, as_of pg_lsn)
LANGUAGE plpgsql VOLATILE PARALLEL UNSAFE SET search_path = pg_catalog, pg_temp AS $$
DECLARE
  file CONSTANT record := pgquorum_internal.lock_block(relation, block);
  conninfo text;
BEGIN
  -- The own block comes first, as the preferred source.
  FOR node_id, is_self, conninfo IN
    SELECT * FROM pgquorum_internal.block_sources() s WHERE nodes IS NULL OR s.node_id = ANY (nodes) ORDER BY 2 DESC, 1
  LOOP
    SELECT NULL, NULL, file.lsn INTO page, detail, as_of;
    BEGIN
      IF is_self THEN
        page := system.read_block(file.tablespace, file.database, file.filenode, block, 0, as_of);
      ELSIF conninfo IS NULL THEN
        detail := 'it is delayed, or does not answer';
      ELSE
        page := decode(pgquorum_internal.member_fetch(conninfo || ' dbname=postgres connect_timeout=10', format(
          'SELECT encode(system.read_block(%L, %L, %L, %L, %L, %L), ''hex'')',
          file.tablespace, file.database, file.filenode, block, file.timeline, as_of)), 'hex');
      END IF;
      state := CASE WHEN page IS NULL THEN 'unknown' WHEN page = '' THEN 'empty' ELSE 'intact' END;
    EXCEPTION WHEN data_corrupted THEN
      SELECT 'damaged', SQLERRM INTO state, detail;
    WHEN OTHERS THEN
      IF is_self THEN
        RAISE;
      END IF;
      SELECT 'unknown', SQLERRM INTO state, detail;
    END;
    RETURN NEXT;
  END LOOP;
END
$$;
COMMENT ON FUNCTION pgquorum_internal.block_copies(regclass, bigint, text[]) IS 'a block as these nodes have it; NULL: all';

CREATE FUNCTION system.repair_block(relation regclass, block bigint, dry_run boolean DEFAULT false)
RETURNS TABLE (node_id text, state text, detail text)
LANGUAGE plpgsql VOLATILE STRICT PARALLEL UNSAFE SECURITY DEFINER SET search_path = pg_catalog, pg_temp AS $$
DECLARE
  copy record;
  source record;
  damaged text[];
  own_state text;
  summary text;
BEGIN
  IF pg_is_in_recovery() OR NOT EXISTS (SELECT FROM pgquorum_internal.block_sources()) THEN
    RAISE EXCEPTION 'this server is not the primary of a cluster'
      USING ERRCODE = 'read_only_sql_transaction', HINT = 'Call it on the primary, which also repairs the standbys.';
  END IF;
  FOR copy IN SELECT * FROM pgquorum_internal.block_copies(relation, block, NULL) LOOP
    own_state := coalesce(own_state, copy.state);
    summary := concat_ws('; ', summary, copy.node_id || ': ' || coalesce(copy.detail, copy.state));
    IF copy.state = 'intact' AND source IS NULL THEN
      source := copy;
    END IF;
    IF copy.state = 'damaged' AND NOT dry_run THEN
      damaged := damaged || copy.node_id;
    ELSE
      RETURN QUERY SELECT copy.node_id, copy.state, copy.detail;
    END IF;
  END LOOP;
  IF damaged IS NULL THEN
    RETURN;
  ELSIF source IS NULL OR own_state = 'empty' THEN
    RAISE EXCEPTION 'found no usable copy of block % of relation %', block, relation USING ERRCODE = 'data_corrupted',
      DETAIL = summary || '.', HINT = 'Rebuild an index with REINDEX, or get the rows back with system.flashback_query().';
  ELSIF own_state = 'intact' THEN
    PERFORM pgquorum_internal.log_block(relation, block);
  ELSE
    PERFORM pgquorum_internal.write_block(relation, block, source.page, source.as_of);
  END IF;
  RAISE LOG 'pgquorum: "%" repaired block % of relation % on % from %', session_user, block, relation, damaged, source.node_id;
  RETURN QUERY
    SELECT c.node_id, CASE c.state WHEN 'intact' THEN 'repaired' ELSE c.state END, coalesce(c.detail, 'from ' || source.node_id)
    FROM pgquorum_internal.block_copies(relation, block, damaged) c;
END
$$;
COMMENT ON FUNCTION system.repair_block(regclass, bigint, boolean) IS
  'on the primary: replaces a block on the nodes where it is damaged with an intact copy, and returns its state on each node';

REVOKE ALL ON FUNCTION system.damaged_blocks(regclass), system.read_block(oid, oid, oid, bigint, bigint, pg_lsn),
  pgquorum_internal.block_sources(), pgquorum_internal.member_fetch(text, text), pgquorum_internal.lock_block(regclass, bigint),
  pgquorum_internal.write_block(regclass, bigint, bytea, pg_lsn), pgquorum_internal.log_block(regclass, bigint),
  pgquorum_internal.block_copies(regclass, bigint, text[]), system.repair_block(regclass, bigint, boolean) FROM PUBLIC;
GRANT EXECUTE ON FUNCTION system.damaged_blocks(regclass), system.repair_block(regclass, bigint, boolean) TO pgquorum_admin;

-- The command line grants it when it sets a cluster up. This is for one that 0.1.0 set up.
DO $$
BEGIN
  IF pg_catalog.current_database() = 'postgres' AND pg_catalog.to_regrole('pgquorum_replicator') IS NOT NULL THEN
    GRANT EXECUTE ON FUNCTION system.read_block(oid, oid, oid, bigint, bigint, pg_lsn) TO pgquorum_replicator;
  END IF;
END
$$;

-- sql/cluster/configuration_drift.sql
-- How the nodes' configurations differ, and one pg_hba.conf for all of them.

CREATE FUNCTION pgquorum_internal.configuration_drift(
  OUT kind text, OUT name text, OUT node_id text, OUT variant text, OUT value text)
RETURNS SETOF record LANGUAGE c VOLATILE STRICT PARALLEL RESTRICTED AS 'MODULE_PATHNAME', 'pgquorum_configuration_drift';
COMMENT ON FUNCTION pgquorum_internal.configuration_drift() IS 'rows of system.configuration_drift';
REVOKE ALL ON FUNCTION pgquorum_internal.configuration_drift() FROM PUBLIC;
GRANT EXECUTE ON FUNCTION pgquorum_internal.configuration_drift() TO pgquorum_monitor;

CREATE VIEW system.configuration_drift AS
SELECT d.kind, d.name, d.node_id, d.variant::integer AS variant, d.value, s.unit
FROM pgquorum_internal.configuration_drift() d LEFT JOIN pg_catalog.pg_settings s ON lower(s.name COLLATE "C") = d.name
ORDER BY d.kind, d.name, d.node_id;
COMMENT ON VIEW system.configuration_drift IS
  'where the data nodes differ in parameters, pg_hba.conf or pg_ident.conf: a row for each difference and node; empty if they agree';
COMMENT ON COLUMN system.configuration_drift.kind IS 'parameter, pg_hba.conf, pg_ident.conf, or unknown for a node that could not be asked';
COMMENT ON COLUMN system.configuration_drift.name IS 'the parameter, or the first rule that differs, not counting those of pgquorum';
COMMENT ON COLUMN system.configuration_drift.variant IS 'nodes with the same number agree';
COMMENT ON COLUMN system.configuration_drift.value IS
  'the value in force, the rules that differ (for superusers), or why the node could not be asked; NULL if it has none; secrets are asterisks';
REVOKE ALL ON system.configuration_drift FROM PUBLIC;
GRANT SELECT ON system.configuration_drift TO pgquorum_monitor;

CREATE FUNCTION system.set_hba(content text, skip_down boolean DEFAULT false, dry_run boolean DEFAULT false)
RETURNS text LANGUAGE c VOLATILE PARALLEL UNSAFE AS 'MODULE_PATHNAME', 'pgquorum_set_hba';
COMMENT ON FUNCTION system.set_hba(text, boolean, boolean) IS
  'has every data node check a pg_hba.conf, and then install and reload it';
REVOKE ALL ON FUNCTION system.set_hba(text, boolean, boolean) FROM PUBLIC;

-- sql/cluster/failover_slots.sql
-- Replication slots that follow the primary.

CREATE FUNCTION pgquorum_internal.failover_slots(
  OUT slot_name text, OUT synchronized boolean, OUT datoid oid, OUT plugin text, OUT restart_lsn pg_lsn,
  OUT confirmed_flush_lsn pg_lsn)
RETURNS SETOF record LANGUAGE c VOLATILE STRICT PARALLEL RESTRICTED AS 'MODULE_PATHNAME', 'pgquorum_view';
COMMENT ON FUNCTION pgquorum_internal.failover_slots() IS 'the slots of pgquorum.failover_slots, as the Raft log records them';

CREATE VIEW system.failover_slots AS
SELECT s.slot_name, s.synchronized, d.datname AS database, s.plugin, s.restart_lsn, s.confirmed_flush_lsn
FROM pgquorum_internal.failover_slots() s LEFT JOIN pg_catalog.pg_database d ON d.oid = s.datoid;
COMMENT ON VIEW system.failover_slots IS 'the replication slots named in pgquorum.failover_slots';
COMMENT ON COLUMN system.failover_slots.synchronized IS
  'the slot follows the primary; false while the primary has no valid, persistent slot of this name';
COMMENT ON COLUMN system.failover_slots.restart_lsn IS 'every node retains WAL from here on';
COMMENT ON COLUMN system.failover_slots.confirmed_flush_lsn IS 'the position with which a new primary would create the slot; NULL for a physical slot';

REVOKE ALL ON FUNCTION pgquorum_internal.failover_slots() FROM PUBLIC;
GRANT EXECUTE ON FUNCTION pgquorum_internal.failover_slots() TO pgquorum_monitor;
REVOKE ALL ON system.failover_slots FROM PUBLIC;
GRANT SELECT ON system.failover_slots TO pgquorum_monitor;

-- sql/cluster/fencing.sql
-- Fences, the agents that switch a node's power, and watchdogs.

CREATE FUNCTION system.fence_node(node text, reason text DEFAULT NULL, method text DEFAULT NULL,
  timeout interval DEFAULT '20 minutes', dry_run boolean DEFAULT false, force boolean DEFAULT false)
RETURNS text LANGUAGE c VOLATILE PARALLEL UNSAFE AS 'MODULE_PATHNAME', 'pgquorum_command';
COMMENT ON FUNCTION system.fence_node(text, text, text, interval, boolean, boolean) IS
  'cuts a node off from clients and WAL, or powers it off; a primary fails over first';

CREATE FUNCTION system.unfence_node(node text, timeout interval DEFAULT '7 minutes', dry_run boolean DEFAULT false,
  power_on boolean DEFAULT true)
RETURNS text LANGUAGE c VOLATILE PARALLEL UNSAFE AS 'MODULE_PATHNAME', 'pgquorum_command';
COMMENT ON FUNCTION system.unfence_node(text, interval, boolean, boolean) IS
  'lifts a fence, and powers the node on if the fence powered it off';

CREATE FUNCTION system.confirm_fence(node text, dry_run boolean DEFAULT false)
RETURNS text LANGUAGE c VOLATILE PARALLEL UNSAFE AS 'MODULE_PATHNAME', 'pgquorum_command';
COMMENT ON FUNCTION system.confirm_fence(text, boolean) IS
  'declares that a fenced node''s machine is off, so that a failover that waits for it goes on';

CREATE FUNCTION system.check_fence_agent(node text, timeout interval DEFAULT '7 minutes')
RETURNS text LANGUAGE c VOLATILE PARALLEL UNSAFE AS 'MODULE_PATHNAME', 'pgquorum_command';
COMMENT ON FUNCTION system.check_fence_agent(text, interval) IS
  'asks a node''s fence agent, from this machine, whether the power is on or off';

REVOKE ALL ON FUNCTION system.fence_node(text, text, text, interval, boolean, boolean),
  system.unfence_node(text, interval, boolean, boolean), system.confirm_fence(text, boolean),
  system.check_fence_agent(text, interval) FROM PUBLIC;
GRANT EXECUTE ON FUNCTION system.fence_node(text, text, text, interval, boolean, boolean),
  system.unfence_node(text, interval, boolean, boolean), system.confirm_fence(text, boolean),
  system.check_fence_agent(text, interval) TO pgquorum_admin;

-- Granted to no role: the servers run the command.

CREATE FUNCTION system.set_fence_agent(node text, command text, options text[] DEFAULT '{}', secret text[] DEFAULT '{}')
RETURNS void LANGUAGE c VOLATILE PARALLEL UNSAFE AS 'MODULE_PATHNAME', 'pgquorum_secret_command';
COMMENT ON FUNCTION system.set_fence_agent(text, text, text[], text[]) IS
  'sets the shell command that switches a node''s power, and the name=value options that it reads; for superusers';

CREATE FUNCTION system.drop_fence_agent(node text)
RETURNS void LANGUAGE c VOLATILE PARALLEL UNSAFE AS 'MODULE_PATHNAME', 'pgquorum_command';
COMMENT ON FUNCTION system.drop_fence_agent(text) IS 'removes a node''s fence agent; for superusers';

REVOKE ALL ON FUNCTION system.set_fence_agent(text, text, text[], text[]), system.drop_fence_agent(text) FROM PUBLIC;

CREATE FUNCTION pgquorum_internal.fences(
  OUT node_id text, OUT method text, OUT state text, OUT verified boolean, OUT fenced_at timestamptz, OUT fenced_by text,
  OUT reason text, OUT verified_at timestamptz, OUT verified_by text, OUT attempts integer, OUT error text,
  OUT confirmed_by_hand boolean)
RETURNS SETOF record LANGUAGE c VOLATILE STRICT PARALLEL RESTRICTED AS 'MODULE_PATHNAME', 'pgquorum_view';
COMMENT ON FUNCTION pgquorum_internal.fences() IS 'fences as this node has applied them';

CREATE VIEW system.fences AS
SELECT node_id, method, state, verified, fenced_at, fenced_by, reason, verified_at, verified_by, attempts, error, confirmed_by_hand
FROM pgquorum_internal.fences();
COMMENT ON VIEW system.fences IS 'the nodes that are fenced';
COMMENT ON COLUMN system.fences.method IS 'network_isolation or power_management';
COMMENT ON COLUMN system.fences.state IS 'pending, fenced or failed';
COMMENT ON COLUMN system.fences.verified IS 'the node has confirmed its isolation, or it was seen to be off';
COMMENT ON COLUMN system.fences.fenced_by IS 'the role that asked; NULL for a failover';
COMMENT ON COLUMN system.fences.verified_by IS 'a node, or the role that called system.confirm_fence()';
COMMENT ON COLUMN system.fences.attempts IS 'attempts to power the node off';
COMMENT ON COLUMN system.fences.error IS 'why the last attempt failed';

CREATE FUNCTION pgquorum_internal.watchdogs(
  OUT node_id text, OUT mode text, OUT timeout_ms integer, OUT usable boolean, OUT armed boolean, OUT problem text)
RETURNS SETOF record LANGUAGE c VOLATILE STRICT PARALLEL RESTRICTED AS 'MODULE_PATHNAME', 'pgquorum_view';
COMMENT ON FUNCTION pgquorum_internal.watchdogs() IS 'watchdogs of the data nodes as this node knows them';

CREATE VIEW system.watchdogs AS SELECT node_id, mode, timeout_ms, usable, armed, problem FROM pgquorum_internal.watchdogs();
COMMENT ON VIEW system.watchdogs IS 'the watchdog device of each data node';
COMMENT ON COLUMN system.watchdogs.usable IS 'NULL while the mode is off, and until the node has looked';
COMMENT ON COLUMN system.watchdogs.armed IS 'NULL if the node does not answer';

REVOKE ALL ON FUNCTION pgquorum_internal.fences(), pgquorum_internal.watchdogs() FROM PUBLIC;
GRANT EXECUTE ON FUNCTION pgquorum_internal.fences(), pgquorum_internal.watchdogs() TO pgquorum_monitor;
REVOKE ALL ON system.fences, system.watchdogs FROM PUBLIC;
GRANT SELECT ON system.fences, system.watchdogs TO pgquorum_monitor;

CREATE FUNCTION pgquorum_internal.fence_agents(OUT node_id text, OUT command text, OUT options text[], OUT secret_options text[])
RETURNS SETOF record LANGUAGE c VOLATILE STRICT PARALLEL RESTRICTED AS 'MODULE_PATHNAME', 'pgquorum_view';
COMMENT ON FUNCTION pgquorum_internal.fence_agents() IS 'fence agents as this node has applied them';

CREATE VIEW system.fence_agents AS SELECT node_id, command, options, secret_options FROM pgquorum_internal.fence_agents();
COMMENT ON VIEW system.fence_agents IS 'the fence agent of each member';
COMMENT ON COLUMN system.fence_agents.command IS 'NULL if the node has none';
COMMENT ON COLUMN system.fence_agents.secret_options IS 'names of the options whose values are hidden';

REVOKE ALL ON FUNCTION pgquorum_internal.fence_agents() FROM PUBLIC;
GRANT EXECUTE ON FUNCTION pgquorum_internal.fence_agents() TO pgquorum_admin;
REVOKE ALL ON system.fence_agents FROM PUBLIC;
GRANT SELECT ON system.fence_agents TO pgquorum_admin;

-- sql/cluster/flashback.sql
-- Queries of the past, on a restored copy that this node's worker starts.

DO $$
BEGIN
  IF NOT EXISTS (SELECT FROM pg_catalog.pg_roles WHERE rolname = 'pgquorum_backup') THEN
    CREATE ROLE pgquorum_backup NOLOGIN IN ROLE pgquorum_monitor;
  END IF;
END
$$;

CREATE FUNCTION pgquorum_internal.flashback_servers(
  OUT target text, OUT state text, OUT phase text, OUT percent integer, OUT opened_by text, OUT last_used timestamptz,
  OUT socket_directory text, OUT error text, OUT error_code text, OUT recovered_to text)
RETURNS SETOF record LANGUAGE c VOLATILE STRICT PARALLEL RESTRICTED AS 'MODULE_PATHNAME', 'pgquorum_view';
COMMENT ON FUNCTION pgquorum_internal.flashback_servers() IS 'the flashback servers of this node';
CREATE VIEW system.flashback_servers AS
SELECT target, state, phase, percent, opened_by, last_used, socket_directory, error, error_code, recovered_to
FROM pgquorum_internal.flashback_servers();
COMMENT ON VIEW system.flashback_servers IS 'the restored copies on this node; each ends after an hour without a query';
COMMENT ON COLUMN system.flashback_servers.state IS 'starting, ready, failed or closing';
COMMENT ON COLUMN system.flashback_servers.socket_directory IS 'where the server''s account reaches it, on port 5432';

CREATE FUNCTION pgquorum_internal.flashback_start(target text)
RETURNS void LANGUAGE c VOLATILE PARALLEL UNSAFE AS 'MODULE_PATHNAME', 'pgquorum_command';
COMMENT ON FUNCTION pgquorum_internal.flashback_start(text) IS 'starts a flashback server, or marks it as used';

CREATE FUNCTION pgquorum_internal.flashback_stop(target text, timeout interval)
RETURNS void LANGUAGE c VOLATILE PARALLEL UNSAFE AS 'MODULE_PATHNAME', 'pgquorum_command';
COMMENT ON FUNCTION pgquorum_internal.flashback_stop(text, interval) IS 'ends a flashback server; NULL: all';

CREATE FUNCTION pgquorum_internal.flashback_fetch(socket_directory text, query text)
RETURNS SETOF text LANGUAGE c VOLATILE STRICT PARALLEL UNSAFE AS '$libdir/pgquorum_flashback', 'pgquorum_flashback_fetch';
COMMENT ON FUNCTION pgquorum_internal.flashback_fetch(text, text) IS 'the one column of a query on a flashback server';

CREATE FUNCTION pgquorum_internal.flashback_periods(OUT opened text, OUT unchanged_until timestamptz)
RETURNS SETOF record LANGUAGE c VOLATILE STRICT PARALLEL RESTRICTED AS 'MODULE_PATHNAME', 'pgquorum_view';
COMMENT ON FUNCTION pgquorum_internal.flashback_periods() IS 'for each ready copy whose target is a time: when the next transaction ended';
REVOKE ALL ON FUNCTION pgquorum_internal.flashback_periods() FROM PUBLIC;

-- A time and "latest" mean something else in another session or a moment later. An open copy serves all times that have its rows.
CREATE FUNCTION pgquorum_internal.fixed_target(target text)
RETURNS text LANGUAGE sql VOLATILE STRICT PARALLEL UNSAFE SET search_path = pg_catalog, pg_temp AS $$
  SELECT CASE
    WHEN target ILIKE 'time:%' THEN coalesce(
      (SELECT max(opened COLLATE "C") FROM pgquorum_internal.flashback_periods()
       WHERE substr(target, 6)::timestamptz <@ tstzrange(substr(opened, 6)::timestamptz, unchanged_until)),
      'time:' || to_char(substr(target, 6)::timestamptz AT TIME ZONE 'UTC', 'YYYY-MM-DD HH24:MI:SS.US"+00"'))
    WHEN lower(target) <> 'latest' THEN target
    WHEN pg_is_in_recovery() THEN 'lsn:' || (SELECT archived_lsn::text FROM system.backup_status)
    ELSE 'lsn:' || pg_current_wal_insert_lsn()::text
  END
$$;
COMMENT ON FUNCTION pgquorum_internal.fixed_target(text) IS 'a recovery target in a form that always means the same';

CREATE FUNCTION pgquorum_internal.archive_up_to_now()
RETURNS void LANGUAGE plpgsql VOLATILE PARALLEL UNSAFE SET search_path = pg_catalog, pg_temp AS $$
DECLARE
  switched pg_lsn;
  backups system.backup_status;
BEGIN
  -- Recovery to a time needs a transaction that ends later. One that is rolled back will do.
  BEGIN
    PERFORM pg_logical_emit_message(true, 'pgquorum flashback', '');
    RAISE SQLSTATE 'P0004';
  EXCEPTION WHEN SQLSTATE 'P0004' THEN
    switched := pg_switch_wal();
  END;
  -- With a failing archive, what it has may still reach the target.
  LOOP
    SELECT * INTO backups FROM system.backup_status;
    EXIT WHEN NOT FOUND OR backups.archived_lsn >= switched OR EXISTS (SELECT FROM system.wal_archive WHERE status <> 'archiving');
    PERFORM pg_sleep(0.05);
  END LOOP;
END
$$;
COMMENT ON FUNCTION pgquorum_internal.archive_up_to_now() IS 'on the primary: ends the WAL segment and waits until it is archived';

CREATE FUNCTION system.flashback_open(target text)
RETURNS text LANGUAGE plpgsql VOLATILE PARALLEL UNSAFE SECURITY DEFINER SET search_path = pg_catalog, pg_temp AS $$
DECLARE
  fixed text;
  server system.flashback_servers;
BEGIN
  PERFORM pgquorum_internal.fusion_cut();
  fixed := coalesce(pgquorum_internal.fixed_target(target), target, '');
  IF NOT pg_is_in_recovery() AND EXISTS (SELECT FROM system.backup_status)
     AND NOT EXISTS (SELECT FROM system.flashback_servers s WHERE s.target = fixed AND s.state IN ('starting', 'ready')) THEN
    PERFORM pgquorum_internal.archive_up_to_now();
  END IF;
  PERFORM pgquorum_internal.flashback_start(fixed);
  LOOP
    SELECT * INTO server FROM system.flashback_servers s WHERE s.target = fixed AND s.state <> 'closing';
    IF NOT FOUND THEN
      RAISE EXCEPTION 'the flashback server was closed' USING ERRCODE = 'object_not_in_prerequisite_state';
    ELSIF server.state = 'failed' THEN
      RAISE EXCEPTION 'could not open a flashback server'
        USING ERRCODE = coalesce(server.error_code, '58000'), DETAIL = server.error;
    END IF;
    EXIT WHEN server.state = 'ready';
    PERFORM pg_sleep(0.1);
  END LOOP;
  IF current_setting('pgquorum.fusion_storage') <> '' THEN
    RAISE NOTICE 'the flashback shows %', server.recovered_to;
  END IF;
  RETURN fixed;
END
$$;
COMMENT ON FUNCTION system.flashback_open(text) IS
  'restores a copy as of the target, unless this node has one; returns the target as system.flashback_servers names it';

CREATE FUNCTION system.flashback_close(target text DEFAULT NULL)
RETURNS void LANGUAGE sql VOLATILE PARALLEL UNSAFE SECURITY DEFINER SET search_path = pg_catalog, pg_temp
AS $$ SELECT pgquorum_internal.flashback_stop(pgquorum_internal.fixed_target(target), '10 minutes') $$;
COMMENT ON FUNCTION system.flashback_close(text) IS 'removes this node''s copy for the target; NULL: all';

CREATE FUNCTION system.flashback_sql(query text, target text)
RETURNS SETOF text LANGUAGE plpgsql VOLATILE PARALLEL UNSAFE SECURITY DEFINER SET search_path = pg_catalog, pg_temp AS $$
DECLARE
  fixed CONSTANT text := system.flashback_open(target);
  directory text;
BEGIN
  SELECT s.socket_directory INTO STRICT directory FROM system.flashback_servers s WHERE s.target = fixed AND s.state = 'ready';
  RETURN QUERY SELECT pgquorum_internal.flashback_fetch(directory, query);
END
$$;
COMMENT ON FUNCTION system.flashback_sql(text, text) IS 'runs a query with one column in this database as it was at the target';

-- With the caller's rights, because the input functions and checks of the row type run here. The copy has the database's
-- search_path, so all that is sent there is qualified.
CREATE FUNCTION system.flashback_query(row_type anyelement, target text, relation text DEFAULT NULL)
RETURNS SETOF anyelement LANGUAGE plpgsql VOLATILE PARALLEL UNSAFE SET search_path = pg_catalog, pg_temp AS $$
DECLARE
  type_relation CONSTANT regclass := (SELECT nullif(typrelid, 0) FROM pg_type WHERE oid = pg_typeof(row_type));
  source text := coalesce(relation, type_relation::text);
  fixed text;
  old_columns text[];
BEGIN
  IF type_relation IS NULL THEN
    RAISE EXCEPTION 'the first argument is not a row' USING ERRCODE = 'datatype_mismatch', HINT = 'Write NULL::your_table.';
  END IF;
  fixed := system.flashback_open(target);
  source := system.flashback_sql(format('SELECT %L::pg_catalog.regclass', source), fixed);
  old_columns := ARRAY(SELECT system.flashback_sql(
    format('SELECT attname FROM pg_catalog.pg_attribute WHERE attrelid OPERATOR(pg_catalog.=) %L::pg_catalog.regclass '
           'AND attnum OPERATOR(pg_catalog.>) 0', source), fixed));
  RETURN QUERY EXECUTE format('SELECT (r).* FROM (SELECT t::%s AS r FROM system.flashback_sql($1, $2) t OFFSET 0) s', pg_typeof(row_type))
  USING format('SELECT ROW(%s) FROM %s t',
               (SELECT string_agg(CASE WHEN attname = ANY (old_columns) THEN format('t.%I', attname) ELSE 'NULL::pg_catalog.text' END, ', ' ORDER BY attnum)
                FROM pg_attribute WHERE attrelid = type_relation AND attnum > 0 AND NOT attisdropped), source),
        fixed;
END
$$;
COMMENT ON FUNCTION system.flashback_query(anyelement, text, text) IS
  'the rows that a table had at the target; relation names it if the row type has another name';

CREATE FUNCTION system.flashback_query(row_type anyelement, target timestamptz, relation text DEFAULT NULL)
RETURNS SETOF anyelement LANGUAGE sql VOLATILE PARALLEL UNSAFE SET search_path = pg_catalog, pg_temp SET datestyle = ISO
AS $$ SELECT * FROM system.flashback_query(row_type, 'time:' || target, relation) $$;
COMMENT ON FUNCTION system.flashback_query(anyelement, timestamptz, text) IS 'the rows that a table had at a time';

REVOKE ALL ON FUNCTION pgquorum_internal.flashback_servers(), pgquorum_internal.flashback_start(text),
  pgquorum_internal.flashback_stop(text, interval), pgquorum_internal.flashback_fetch(text, text),
  pgquorum_internal.fixed_target(text), pgquorum_internal.archive_up_to_now(), system.flashback_open(text),
  system.flashback_close(text), system.flashback_sql(text, text), system.flashback_query(anyelement, text, text),
  system.flashback_query(anyelement, timestamptz, text) FROM PUBLIC;
GRANT EXECUTE ON FUNCTION system.flashback_open(text), system.flashback_close(text), system.flashback_sql(text, text),
  system.flashback_query(anyelement, text, text), system.flashback_query(anyelement, timestamptz, text) TO pgquorum_backup;
GRANT EXECUTE ON FUNCTION pgquorum_internal.flashback_servers() TO pgquorum_monitor;
REVOKE ALL ON system.flashback_servers FROM PUBLIC;
GRANT SELECT ON system.flashback_servers TO pgquorum_monitor;

-- sql/cluster/maintenance.sql
-- Draining, stopping and reinitializing a node.

CREATE FUNCTION system.drain_node(node text, timeout interval DEFAULT '300 seconds', dry_run boolean DEFAULT false)
RETURNS text LANGUAGE c VOLATILE PARALLEL UNSAFE AS 'MODULE_PATHNAME', 'pgquorum_drain_node';
COMMENT ON FUNCTION system.drain_node(text, interval, boolean) IS
  'takes a node out of service: moves the primary role away, refuses new clients, and ends the sessions that are left after the timeout';
REVOKE ALL ON FUNCTION system.drain_node(text, interval, boolean) FROM PUBLIC;
GRANT EXECUTE ON FUNCTION system.drain_node(text, interval, boolean) TO pgquorum_operator;

CREATE FUNCTION system.undrain_node(node text, dry_run boolean DEFAULT false)
RETURNS text LANGUAGE c VOLATILE PARALLEL UNSAFE AS 'MODULE_PATHNAME', 'pgquorum_command';
COMMENT ON FUNCTION system.undrain_node(text, boolean) IS
  'puts a drained node back in service';
REVOKE ALL ON FUNCTION system.undrain_node(text, boolean) FROM PUBLIC;
GRANT EXECUTE ON FUNCTION system.undrain_node(text, boolean) TO pgquorum_operator;

CREATE FUNCTION pgquorum_internal.drains(OUT node_id text, OUT state text, OUT sessions integer, OUT requested_by text,
    OUT requested_at timestamptz, OUT deadline timestamptz)
RETURNS SETOF record LANGUAGE c VOLATILE STRICT PARALLEL RESTRICTED AS 'MODULE_PATHNAME', 'pgquorum_view';
COMMENT ON FUNCTION pgquorum_internal.drains() IS 'the rows of system.drains';
REVOKE ALL ON FUNCTION pgquorum_internal.drains() FROM PUBLIC;
GRANT EXECUTE ON FUNCTION pgquorum_internal.drains() TO pgquorum_monitor;

CREATE VIEW system.drains AS SELECT * FROM pgquorum_internal.drains();
COMMENT ON VIEW system.drains IS 'nodes that are drained or being drained';
COMMENT ON COLUMN system.drains.state IS 'switchover, draining, drained or offline';
COMMENT ON COLUMN system.drains.sessions IS 'client sessions that are left; NULL if unknown';
COMMENT ON COLUMN system.drains.deadline IS 'when the remaining sessions are ended';
REVOKE ALL ON system.drains FROM PUBLIC;
GRANT SELECT ON system.drains TO pgquorum_monitor;

CREATE FUNCTION system.stop_node(node text, timeout interval DEFAULT '60 seconds', dry_run boolean DEFAULT false)
RETURNS text LANGUAGE c VOLATILE PARALLEL UNSAFE AS 'MODULE_PATHNAME', 'pgquorum_command';
COMMENT ON FUNCTION system.stop_node(text, interval, boolean) IS
  'shuts down the server of a standby, a witness or an observer; refused where writes would stop';
REVOKE ALL ON FUNCTION system.stop_node(text, interval, boolean) FROM PUBLIC;
GRANT EXECUTE ON FUNCTION system.stop_node(text, interval, boolean) TO pgquorum_admin;

CREATE FUNCTION system.reinitialize_node(node text, timeout interval DEFAULT '1 hour', dry_run boolean DEFAULT false)
RETURNS text LANGUAGE c VOLATILE PARALLEL UNSAFE AS 'MODULE_PATHNAME', 'pgquorum_command';
COMMENT ON FUNCTION system.reinitialize_node(text, interval, boolean) IS
  'replaces the data of a standby with a new base backup of the primary, and returns when the node serves again';
REVOKE ALL ON FUNCTION system.reinitialize_node(text, interval, boolean) FROM PUBLIC;
GRANT EXECUTE ON FUNCTION system.reinitialize_node(text, interval, boolean) TO pgquorum_admin;

CREATE FUNCTION pgquorum_internal.reinitializations(OUT node_id text, OUT state text, OUT requested_by text,
    OUT requested_at timestamptz, OUT detail text)
RETURNS SETOF record LANGUAGE c VOLATILE STRICT PARALLEL RESTRICTED AS 'MODULE_PATHNAME', 'pgquorum_view';
COMMENT ON FUNCTION pgquorum_internal.reinitializations() IS 'the rows of system.reinitializations';
REVOKE ALL ON FUNCTION pgquorum_internal.reinitializations() FROM PUBLIC;
GRANT EXECUTE ON FUNCTION pgquorum_internal.reinitializations() TO pgquorum_monitor;

CREATE VIEW system.reinitializations AS SELECT * FROM pgquorum_internal.reinitializations();
COMMENT ON VIEW system.reinitializations IS 'the last call of system.reinitialize_node() for each node';
COMMENT ON COLUMN system.reinitializations.state IS 'pending, running, succeeded, failed or missed';
COMMENT ON COLUMN system.reinitializations.detail IS 'why it failed or was missed';
REVOKE ALL ON system.reinitializations FROM PUBLIC;
GRANT SELECT ON system.reinitializations TO pgquorum_monitor;

-- sql/cluster/member_keys.sql
-- The public keys by which members know each other.

CREATE FUNCTION pgquorum_internal.member_keys(OUT node_id text, OUT fingerprint text, OUT next_fingerprint text)
RETURNS SETOF record LANGUAGE c VOLATILE STRICT PARALLEL RESTRICTED AS 'MODULE_PATHNAME', 'pgquorum_view';
COMMENT ON FUNCTION pgquorum_internal.member_keys() IS 'keys of the members as this node has applied them';

CREATE VIEW system.member_keys AS SELECT node_id, fingerprint, next_fingerprint FROM pgquorum_internal.member_keys();
COMMENT ON VIEW system.member_keys IS 'the public key of each member; a certificate for any other key is refused';
COMMENT ON COLUMN system.member_keys.fingerprint IS 'SHA-256 of the key in DER; NULL until every node runs 0.2.0 or later';
COMMENT ON COLUMN system.member_keys.next_fingerprint IS 'the key that the node is changing to; otherwise NULL';

REVOKE ALL ON FUNCTION pgquorum_internal.member_keys() FROM PUBLIC;
GRANT EXECUTE ON FUNCTION pgquorum_internal.member_keys() TO pgquorum_monitor;
REVOKE ALL ON system.member_keys FROM PUBLIC;
GRANT SELECT ON system.member_keys TO pgquorum_monitor;

CREATE FUNCTION system.set_member_key(node text, public_key text)
RETURNS void LANGUAGE c VOLATILE PARALLEL UNSAFE AS 'MODULE_PATHNAME', 'pgquorum_command';
COMMENT ON FUNCTION system.set_member_key(text, text) IS
  'replaces the recorded key of a member that is down with that of a PEM certificate or public key';
REVOKE ALL ON FUNCTION system.set_member_key(text, text) FROM PUBLIC;
GRANT EXECUTE ON FUNCTION system.set_member_key(text, text) TO pgquorum_admin;

-- sql/cluster/pair.sql
-- A pair of clusters: a primary one and its standby cluster.

CREATE FUNCTION system.dr_token(lifetime interval DEFAULT '1 hour')
RETURNS text LANGUAGE c VOLATILE PARALLEL UNSAFE AS 'MODULE_PATHNAME', 'pgquorum_command';
COMMENT ON FUNCTION system.dr_token(interval) IS
  'a one-time token with which pgquorum dr init sets up a standby cluster';

CREATE FUNCTION system.dr_switchover(cluster text DEFAULT NULL, timeout interval DEFAULT '120 seconds', dry_run boolean DEFAULT false)
RETURNS text LANGUAGE c VOLATILE PARALLEL UNSAFE AS 'MODULE_PATHNAME', 'pgquorum_command';
COMMENT ON FUNCTION system.dr_switchover(text, interval, boolean) IS
  'makes the standby cluster (NULL: this one) the primary, without loss; on the old primary it returns NULL, and the session ends';

CREATE FUNCTION system.dr_promote(force boolean DEFAULT false, timeout interval DEFAULT '120 seconds', dry_run boolean DEFAULT false,
                                  unreachable_for interval DEFAULT NULL)
RETURNS text LANGUAGE c VOLATILE PARALLEL UNSAFE AS 'MODULE_PATHNAME', 'pgquorum_command';
COMMENT ON FUNCTION system.dr_promote(boolean, interval, boolean, interval) IS
  'makes this cluster the primary: by a switchover while the other takes writes, and otherwise only with force; '
  'with unreachable_for, only after so long a silence of the other';

CREATE FUNCTION system.dr_reinstate(dry_run boolean DEFAULT false)
RETURNS text LANGUAGE c VOLATILE PARALLEL UNSAFE AS 'MODULE_PATHNAME', 'pgquorum_command';
COMMENT ON FUNCTION system.dr_reinstate(boolean) IS
  'makes a deposed cluster the standby cluster; it gives up the commits that the promoted one lacks';

CREATE FUNCTION system.dr_resume(confirm boolean DEFAULT false, timeout interval DEFAULT '120 seconds')
RETURNS text LANGUAGE c VOLATILE PARALLEL UNSAFE AS 'MODULE_PATHNAME', 'pgquorum_command';
COMMENT ON FUNCTION system.dr_resume(boolean, interval) IS
  'lets the primary cluster write again after an outage, although its standby cluster does not answer';

CREATE FUNCTION system.dr_detach(dry_run boolean DEFAULT false)
RETURNS text LANGUAGE c VOLATILE PARALLEL UNSAFE AS 'MODULE_PATHNAME', 'pgquorum_command';
COMMENT ON FUNCTION system.dr_detach(boolean) IS
  'ends the pair: the primary cluster forgets the other one';

CREATE FUNCTION pgquorum_internal.dr_status(
  OUT cluster text, OUT role text, OUT term bigint, OUT partner text, OUT partner_role text, OUT primary_node text,
  OUT switching boolean, OUT lag_ms bigint, OUT lag_bytes bigint, OUT last_contact timestamptz, OUT last_failure text,
  OUT problem text)
RETURNS SETOF record LANGUAGE c VOLATILE STRICT PARALLEL RESTRICTED AS 'MODULE_PATHNAME', 'pgquorum_view';
COMMENT ON FUNCTION pgquorum_internal.dr_status() IS 'the row of system.dr_status';

CREATE VIEW system.dr_status AS
  SELECT cluster, role, term, partner, partner_role, primary_node, switching, lag_ms, lag_bytes, last_contact, last_failure,
         problem, pg_catalog.pg_last_xact_replay_timestamp()::timestamptz AS last_replayed_commit
  FROM pgquorum_internal.dr_status();
COMMENT ON VIEW system.dr_status IS 'the pair of clusters as this node sees it; no row outside a pair';
COMMENT ON COLUMN system.dr_status.role IS 'primary, standby, demoted (has offered its role) or deposed (has met a later primary)';
COMMENT ON COLUMN system.dr_status.term IS 'rises whenever the primary role is offered or taken';
COMMENT ON COLUMN system.dr_status.partner_role IS 'NULL unless its Raft leader answers';
COMMENT ON COLUMN system.dr_status.primary_node IS 'CLUSTER/NODE; NULL unless it takes writes';
COMMENT ON COLUMN system.dr_status.lag_ms IS 'age of the oldest WAL that every node of the standby cluster may lack';
COMMENT ON COLUMN system.dr_status.lag_bytes IS 'WAL that is known to be missing there';
COMMENT ON COLUMN system.dr_status.last_failure IS 'why the last switchover left the roles as they were';
COMMENT ON COLUMN system.dr_status.last_replayed_commit IS 'on this node';

REVOKE ALL ON FUNCTION system.dr_token(interval), system.dr_switchover(text, interval, boolean),
  system.dr_promote(boolean, interval, boolean, interval), system.dr_reinstate(boolean), system.dr_resume(boolean, interval),
  system.dr_detach(boolean), pgquorum_internal.dr_status() FROM PUBLIC;
GRANT EXECUTE ON FUNCTION system.dr_token(interval), system.dr_promote(boolean, interval, boolean, interval), system.dr_reinstate(boolean),
  system.dr_resume(boolean, interval), system.dr_detach(boolean) TO pgquorum_admin;
GRANT EXECUTE ON FUNCTION system.dr_switchover(text, interval, boolean) TO pgquorum_operator;
GRANT EXECUTE ON FUNCTION pgquorum_internal.dr_status() TO pgquorum_monitor;
REVOKE ALL ON system.dr_status FROM PUBLIC;
GRANT SELECT ON system.dr_status TO pgquorum_monitor;

-- sql/cluster/recover_tablespace.sql
-- Point-in-time recovery of one tablespace, from a flashback copy.

-- With the caller's rights, because the tables' input functions and checks run here.
CREATE FUNCTION system.recover_tablespace(tablespace name, target text, dry_run boolean DEFAULT false)
RETURNS TABLE (table_name regclass, rows_before bigint, rows_after bigint)
LANGUAGE plpgsql VOLATILE PARALLEL UNSAFE SET search_path = pg_catalog, pg_temp SET row_security = off AS $$
DECLARE
  -- Its tables and their columns; runs here and on the copy, which has the database's search_path. %2$s is "=".
  inventory CONSTANT text := format($q$
    SELECT pg_catalog.jsonb_object_agg(pg_catalog.format('%%I.%%I', nspname, relname), ARRAY(
      SELECT (attname, (pg_catalog.pg_identify_object('pg_catalog.pg_type'::pg_catalog.regclass, atttypid, 0)).identity,
              atttypmod)::pg_catalog.text
      FROM pg_catalog.pg_attribute WHERE attrelid %2$s c.oid AND attnum OPERATOR(pg_catalog.>) 0 AND NOT attisdropped ORDER BY attnum))
    FROM pg_catalog.pg_class c JOIN pg_catalog.pg_namespace n ON n.oid %2$s relnamespace
    JOIN pg_catalog.pg_database d ON datname %2$s pg_catalog.current_database()
    JOIN pg_catalog.pg_tablespace s ON s.oid %2$s CASE WHEN reltablespace %2$s 0 THEN dattablespace ELSE reltablespace END
    WHERE spcname %2$s %1$L AND relkind %2$s 'r' AND relpersistence %2$s 'p' AND c.oid OPERATOR(pg_catalog.>=) 16384
      AND NOT EXISTS (SELECT FROM pg_catalog.pg_depend WHERE classid %2$s c.tableoid AND objid %2$s c.oid AND deptype %2$s 'e')$q$,
    tablespace, 'OPERATOR(pg_catalog.=)');
  fixed text;
  past jsonb;
  present jsonb;
  tables regclass[];
  listed text;
  problem text;
  disabling text;
  enabling text;
BEGIN
  IF NOT EXISTS (SELECT FROM pg_tablespace WHERE spcname = tablespace) THEN
    RAISE undefined_object USING MESSAGE = format('tablespace "%s" does not exist', tablespace);
  ELSIF dry_run IS NULL OR current_setting('transaction_isolation') NOT LIKE 'read %' THEN
    RAISE invalid_parameter_value USING MESSAGE = 'a tablespace is recovered at READ COMMITTED, with dry_run true or false';
  END IF;
  fixed := system.flashback_open(target);
  past := system.flashback_sql(inventory, fixed);
  IF past IS NULL THEN
    RAISE no_data_found USING MESSAGE = format('tablespace "%s" had no table of this database at the target', tablespace);
  END IF;
  tables := ARRAY(SELECT t FROM jsonb_object_keys(past) k, to_regclass(k) t WHERE t IS NOT NULL ORDER BY k);
  listed := 'ONLY ' || nullif(array_to_string(tables, ', ONLY '), '');
  EXECUTE coalesce('LOCK TABLE ' || listed || CASE WHEN dry_run THEN ' IN ACCESS SHARE MODE' ELSE '' END, '');
  EXECUTE inventory INTO present;

  problem := (SELECT string_agg(key, ', ') FROM jsonb_each(past) WHERE value IS DISTINCT FROM present -> key);
  IF problem IS NOT NULL THEN
    RAISE object_not_in_prerequisite_state USING MESSAGE = 'tables were dropped, moved or given other columns since the target',
      DETAIL = problem, HINT = 'Undo that first; pg_dump reads their definitions from the flashback copy.';
  END IF;
  problem := (SELECT string_agg(t::text, ', ') FROM unnest(tables) t
              WHERE EXISTS (SELECT FROM pg_rewrite WHERE ev_class = t AND ev_type = '3')
                 OR EXISTS (SELECT FROM pg_trigger JOIN pg_proc p ON p.oid = tgfoid
                            WHERE tgrelid = t AND pronamespace = 'pgquorum_internal'::regnamespace));
  IF problem IS NOT NULL THEN
    RAISE feature_not_supported USING MESSAGE = 'cannot recover multi-master tables, or tables with a rule on INSERT',
      DETAIL = problem, HINT = 'Get their rows with system.flashback_query().';
  END IF;
  problem := (SELECT string_agg(format('%I on %s', conname, conrelid::regclass), ', ') FROM pg_constraint
              WHERE confrelid = ANY (tables) AND conrelid <> ALL (tables));
  IF problem IS NOT NULL THEN
    RAISE dependent_objects_still_exist USING MESSAGE = 'foreign keys of other tables point into the tablespace',
      DETAIL = problem, HINT = 'Drop them, and add them again in the same transaction.';
  END IF;
  FOR problem IN SELECT key FROM jsonb_each(present) WHERE NOT past ? key LOOP
    RAISE WARNING 'table % was not in the tablespace at the target, and keeps its rows', problem;
  END LOOP;

  FOREACH table_name IN ARRAY tables LOOP
    EXECUTE format('SELECT count(*) FROM ONLY %s', table_name) INTO rows_before;
    rows_after := system.flashback_sql(format('SELECT pg_catalog.count(*) FROM ONLY %s', table_name), fixed);
    RETURN NEXT;
  END LOOP;
  IF dry_run THEN
    RETURN;
  END IF;

  SELECT string_agg(format('ALTER TABLE ONLY %s DISABLE TRIGGER %I', tgrelid::regclass, tgname), ';'),
         string_agg(format('ALTER TABLE ONLY %s ENABLE %s TRIGGER %I', tgrelid::regclass,
                           CASE tgenabled WHEN 'A' THEN 'ALWAYS' WHEN 'R' THEN 'REPLICA' END, tgname), ';')
  INTO disabling, enabling FROM pg_trigger WHERE tgrelid = ANY (tables) AND NOT tgisinternal AND tgenabled <> 'D';
  RAISE NOTICE 'replacing the rows of % tables', cardinality(tables);
  SET CONSTRAINTS ALL IMMEDIATE;  -- a table with pending checks cannot be altered
  EXECUTE concat(disabling, '; TRUNCATE ', listed);
  -- One statement, so that foreign keys are checked when all tables are filled.
  EXECUTE (
    SELECT 'WITH ' || string_agg(format(
      't%s AS (INSERT INTO %s %s OVERRIDING SYSTEM VALUE SELECT %s FROM '
      '(SELECT (r).* FROM (SELECT line::%2$s AS r FROM system.flashback_sql(%5$L, $1) line OFFSET 0) typed) spread)',
      t::oid, t, '(' || columns || ')', columns, format('SELECT ROW(t.*) FROM ONLY %s t', t)), ', ') || ' SELECT'
    FROM unnest(tables) t, LATERAL (SELECT string_agg(quote_ident(attname), ', ') AS columns FROM pg_attribute
                                    WHERE attrelid = t AND attnum > 0 AND NOT attisdropped AND attgenerated = '') a) USING fixed;
  EXECUTE concat(enabling, '; ANALYZE ', array_to_string(tables, ', '));
END
$$;
COMMENT ON FUNCTION system.recover_tablespace(name, text, boolean) IS
  'gives this database''s tables in the tablespace the rows that they had at the target; locks them meanwhile';
REVOKE ALL ON FUNCTION system.recover_tablespace(name, text, boolean) FROM PUBLIC;
GRANT EXECUTE ON FUNCTION system.recover_tablespace(name, text, boolean) TO pgquorum_backup;

-- sql/cluster/regions.sql
-- A cluster that is stretched over regions, and its recovery objectives.

CREATE FUNCTION system.add_region(name text, nodes text[])
RETURNS void LANGUAGE c VOLATILE PARALLEL UNSAFE AS 'MODULE_PATHNAME', 'pgquorum_command';
COMMENT ON FUNCTION system.add_region(text, text[]) IS 'defines a region with these members';

CREATE FUNCTION system.alter_region(name text, nodes text[])
RETURNS void LANGUAGE c VOLATILE PARALLEL UNSAFE AS 'MODULE_PATHNAME', 'pgquorum_command';
COMMENT ON FUNCTION system.alter_region(text, text[]) IS 'replaces the members of a region';

CREATE FUNCTION system.drop_region(name text)
RETURNS void LANGUAGE c VOLATILE PARALLEL UNSAFE AS 'MODULE_PATHNAME', 'pgquorum_command';
COMMENT ON FUNCTION system.drop_region(text) IS 'forgets a region; its nodes stay members of the cluster';

CREATE FUNCTION pgquorum_internal.region_failover_summary(name text, accept_loss boolean, dry_run boolean)
RETURNS text LANGUAGE c VOLATILE PARALLEL UNSAFE AS 'MODULE_PATHNAME', 'pgquorum_command';
COMMENT ON FUNCTION pgquorum_internal.region_failover_summary(text, boolean, boolean) IS
  'the two lines of system.plan_region_failover()';

CREATE FUNCTION system.plan_region_failover(name text DEFAULT NULL, accept_loss boolean DEFAULT false, OUT target text, OUT loss text)
LANGUAGE sql VOLATILE PARALLEL UNSAFE SECURITY DEFINER SET search_path = pg_catalog, pg_temp AS $$
  SELECT split_part(summary, E'\n', 1), nullif(split_part(summary, E'\n', 2), '')
  FROM pgquorum_internal.region_failover_summary(name, accept_loss, true) summary
$$;
COMMENT ON FUNCTION system.plan_region_failover(text, boolean) IS
  'the node that system.failover_region() would choose, and what may be lost; the loss is NULL for a switchover';

-- With the caller's rights: only administrators may force a failover.
CREATE FUNCTION system.failover_region(name text, accept_loss boolean DEFAULT false, timeout interval DEFAULT '60 seconds',
                                       dry_run boolean DEFAULT false)
RETURNS text LANGUAGE plpgsql VOLATILE PARALLEL UNSAFE SET search_path = pg_catalog, pg_temp AS $$
DECLARE
  plan record := system.plan_region_failover(name, accept_loss);
BEGIN
  IF plan.loss IS NULL THEN
    RETURN system.failover(plan.target, timeout, dry_run);
  END IF;
  RAISE WARNING 'the primary does not answer' USING DETAIL = plan.loss;
  RETURN system.force_failover(plan.target, true, timeout, dry_run);
END
$$;
COMMENT ON FUNCTION system.failover_region(text, boolean, interval, boolean) IS
  'moves the primary to a region (NULL: this node''s): by a switchover while it answers, and otherwise only with accept_loss';

CREATE FUNCTION pgquorum_internal.regions(
  OUT region text, OUT role text, OUT nodes text[], OUT is_local boolean, OUT priority integer, OUT votes integer,
  OUT answering integer, OUT synchronous boolean, OUT lag_ms bigint, OUT lag_bytes bigint, OUT candidate text, OUT problem text)
RETURNS SETOF record LANGUAGE c VOLATILE STRICT PARALLEL RESTRICTED AS 'MODULE_PATHNAME', 'pgquorum_view';
COMMENT ON FUNCTION pgquorum_internal.regions() IS 'rows of system.regions';

CREATE VIEW system.regions AS SELECT * FROM pgquorum_internal.regions();
COMMENT ON VIEW system.regions IS 'the regions as this node sees them, also without a quorum';
COMMENT ON COLUMN system.regions.region IS 'NULL: the members that are in none';
COMMENT ON COLUMN system.regions.role IS 'primary, standby or witness';
COMMENT ON COLUMN system.regions.priority IS 'its place in region_failover_priority';
COMMENT ON COLUMN system.regions.votes IS 'in Raft';
COMMENT ON COLUMN system.regions.synchronous IS 'commits wait for other regions, and this is one of them';
COMMENT ON COLUMN system.regions.lag_ms IS 'a follower there has all commits that were acknowledged longer ago';
COMMENT ON COLUMN system.regions.lag_bytes IS 'WAL that is known to be missing there';
COMMENT ON COLUMN system.regions.candidate IS 'the node that would get the primary role there';

CREATE FUNCTION pgquorum_internal.dr_objectives(
  OUT objective text, OUT scenario text, OUT status text, OUT measured interval, OUT target interval, OUT maximum interval,
  OUT measured_at timestamptz)
RETURNS SETOF record LANGUAGE c VOLATILE STRICT PARALLEL RESTRICTED AS 'MODULE_PATHNAME', 'pgquorum_view';
COMMENT ON FUNCTION pgquorum_internal.dr_objectives() IS 'rows of system.dr_objectives';

CREATE VIEW system.dr_objectives AS SELECT * FROM pgquorum_internal.dr_objectives();
COMMENT ON VIEW system.dr_objectives IS 'measured recovery times (rto) and the recovery point (rpo), beside their objectives';
COMMENT ON COLUMN system.dr_objectives.scenario IS 'node, region, cluster, restore or archive';
COMMENT ON COLUMN system.dr_objectives.status IS 'met, missed (above the target), violated (above the maximum), overdue or unknown';

-- extension/boot/abandoned_wal.h describes the files.
CREATE FUNCTION pgquorum_internal.lost_transactions(
  OUT epoch bigint, OUT xid xid, OUT lsn pg_lsn, OUT committed_at timestamptz, OUT wal_directory text)
RETURNS SETOF record LANGUAGE sql VOLATILE PARALLEL RESTRICTED SECURITY DEFINER SET search_path = pg_catalog, pg_temp AS $$
  SELECT entry::bigint, field[1]::xid, field[2]::pg_lsn, field[3]::timestamptz, root || entry
  FROM (SELECT nullif(state_directory, '') || '/abandoned/' AS root FROM pgquorum_internal.node()) node,
       pg_ls_dir(root, true, false) entry,
       regexp_matches(pg_read_file(root || entry || '/commits', 0, 1 << 26, true), '^([^ ]+) ([^ ]+) (.+)$', 'gn') field
  WHERE entry ~ '^[0-9]+$'
$$;
COMMENT ON FUNCTION pgquorum_internal.lost_transactions() IS 'rows of system.lost_transactions';

CREATE VIEW system.lost_transactions AS SELECT * FROM pgquorum_internal.lost_transactions();
COMMENT ON VIEW system.lost_transactions IS 'the commits that this node gave up when it was rewound after a takeover or a forced failover';
COMMENT ON COLUMN system.lost_transactions.epoch IS 'in which the node was rewound';
COMMENT ON COLUMN system.lost_transactions.wal_directory IS 'on this node; it keeps their WAL for pg_waldump';

CREATE FUNCTION pgquorum_internal.recovery_times(
  OUT scenario text, OUT status text, OUT measured interval, OUT measured_at timestamptz, OUT epoch bigint)
RETURNS SETOF record LANGUAGE c VOLATILE STRICT PARALLEL RESTRICTED AS 'MODULE_PATHNAME', 'pgquorum_view';
COMMENT ON FUNCTION pgquorum_internal.recovery_times() IS 'the rto rows of system.dr_measurements';

CREATE VIEW system.dr_measurements AS
SELECT 'rto' AS objective, scenario, status, measured, measured_at, epoch FROM pgquorum_internal.recovery_times()
UNION ALL
SELECT 'rpo', 'rewind',
       CASE WHEN span > current_setting('pgquorum.rpo_max')::interval THEN 'violated'
            WHEN span > current_setting('pgquorum.rpo_target')::interval THEN 'missed' ELSE 'met' END,
       span, last_commit, epoch
FROM (SELECT epoch, max(committed_at) - min(committed_at) AS span, max(committed_at) AS last_commit
      FROM pgquorum_internal.lost_transactions() GROUP BY epoch) loss;
COMMENT ON VIEW system.dr_measurements IS 'past recovery times (rto), and the spans of commits that this node has lost (rpo)';
COMMENT ON COLUMN system.dr_measurements.scenario IS 'node, region, cluster or restore; rewind for a loss';
COMMENT ON COLUMN system.dr_measurements.status IS 'met, missed or violated, by the present objectives';
COMMENT ON COLUMN system.dr_measurements.epoch IS 'as in system.failover_history or system.lost_transactions; NULL for a restore';

REVOKE ALL ON FUNCTION system.add_region(text, text[]), system.alter_region(text, text[]), system.drop_region(text),
  pgquorum_internal.region_failover_summary(text, boolean, boolean), system.plan_region_failover(text, boolean),
  system.failover_region(text, boolean, interval, boolean), pgquorum_internal.regions(), pgquorum_internal.dr_objectives(),
  pgquorum_internal.lost_transactions(), pgquorum_internal.recovery_times() FROM PUBLIC;
GRANT EXECUTE ON FUNCTION system.add_region(text, text[]), system.alter_region(text, text[]), system.drop_region(text)
  TO pgquorum_admin;
GRANT EXECUTE ON FUNCTION system.plan_region_failover(text, boolean), system.failover_region(text, boolean, interval, boolean)
  TO pgquorum_operator;
GRANT EXECUTE ON FUNCTION pgquorum_internal.regions(), pgquorum_internal.dr_objectives(), pgquorum_internal.lost_transactions(),
  pgquorum_internal.recovery_times() TO pgquorum_monitor;
REVOKE ALL ON system.regions, system.dr_objectives, system.dr_measurements, system.lost_transactions FROM PUBLIC;
GRANT SELECT ON system.regions, system.dr_objectives, system.dr_measurements, system.lost_transactions TO pgquorum_monitor;

CREATE FUNCTION pgquorum_internal.failover_verification(
  OUT epoch bigint, OUT check_name text, OUT status text, OUT elapsed_ms bigint, OUT problem text)
RETURNS SETOF record LANGUAGE c VOLATILE STRICT PARALLEL RESTRICTED AS 'MODULE_PATHNAME', 'pgquorum_view';
COMMENT ON FUNCTION pgquorum_internal.failover_verification() IS 'the rows of system.failover_verification';
CREATE VIEW system.failover_verification AS
SELECT epoch, check_name, status, elapsed_ms, problem FROM pgquorum_internal.failover_verification();
COMMENT ON VIEW system.failover_verification IS 'the checks after the last change of the primary; empty if this node has started since';
COMMENT ON COLUMN system.failover_verification.status IS 'pending, passed, or failed after 10 seconds';
COMMENT ON COLUMN system.failover_verification.elapsed_ms IS 'from the end of the failover until this status';
REVOKE ALL ON FUNCTION pgquorum_internal.failover_verification() FROM PUBLIC;
GRANT EXECUTE ON FUNCTION pgquorum_internal.failover_verification() TO pgquorum_monitor;
REVOKE ALL ON system.failover_verification FROM PUBLIC;
GRANT SELECT ON system.failover_verification TO pgquorum_monitor;

-- sql/cluster/router.sql
-- The router: weights, workload policies, and what this node's router is doing.

CREATE FUNCTION system.set_node_weight(node text, weight integer)
RETURNS void LANGUAGE c VOLATILE PARALLEL UNSAFE AS 'MODULE_PATHNAME', 'pgquorum_command';
COMMENT ON FUNCTION system.set_node_weight(text, integer) IS 'sets a node''s share of routed reads, 0 to 1000; with 0 it gets none';

CREATE FUNCTION system.create_workload_policy(name text, workload_type text, nodes text[])
RETURNS void LANGUAGE c VOLATILE PARALLEL UNSAFE AS 'MODULE_PATHNAME', 'pgquorum_command';
COMMENT ON FUNCTION system.create_workload_policy(text, text, text[]) IS 'routes the reads of a workload, OLTP or OLAP, to these nodes';

CREATE FUNCTION system.drop_workload_policy(name text)
RETURNS void LANGUAGE c VOLATILE PARALLEL UNSAFE AS 'MODULE_PATHNAME', 'pgquorum_command';
COMMENT ON FUNCTION system.drop_workload_policy(text) IS 'removes a workload policy';

REVOKE ALL ON FUNCTION system.set_node_weight(text, integer), system.create_workload_policy(text, text, text[]),
  system.drop_workload_policy(text) FROM PUBLIC;
GRANT EXECUTE ON FUNCTION system.set_node_weight(text, integer), system.create_workload_policy(text, text, text[]),
  system.drop_workload_policy(text) TO pgquorum_admin;

CREATE FUNCTION pgquorum_internal.workload_policies(OUT name text, OUT workload_type text, OUT nodes text[])
RETURNS SETOF record LANGUAGE c VOLATILE STRICT PARALLEL RESTRICTED AS 'MODULE_PATHNAME', 'pgquorum_view';
COMMENT ON FUNCTION pgquorum_internal.workload_policies() IS 'rows of system.workload_policies';

CREATE VIEW system.workload_policies AS SELECT * FROM pgquorum_internal.workload_policies();
COMMENT ON VIEW system.workload_policies IS 'the nodes that serve the routed reads of each workload';

CREATE FUNCTION pgquorum_internal.router_clients(
  OUT client_id integer, OUT user_name text, OUT database text, OUT application_name text, OUT client_addr text,
  OUT client_port integer, OUT tls boolean, OUT read_port boolean, OUT state text, OUT node_id text, OUT backend_pid integer,
  OUT pinned_by text, OUT affinity text)
RETURNS SETOF record LANGUAGE c VOLATILE STRICT PARALLEL RESTRICTED AS 'MODULE_PATHNAME', 'pgquorum_router_clients';
COMMENT ON FUNCTION pgquorum_internal.router_clients() IS 'rows of system.router_clients';

CREATE VIEW system.router_clients AS
SELECT client_id, user_name, database, application_name, client_addr, client_port, tls, read_port, state, node_id, backend_pid,
       pinned_by, affinity
FROM pgquorum_internal.router_clients();
COMMENT ON VIEW system.router_clients IS 'the clients of the router on the node that runs the query';
COMMENT ON COLUMN system.router_clients.client_id IS 'the process id that the client was given; no process has it';
COMMENT ON COLUMN system.router_clients.state IS 'idle, waiting (for a server connection), active or idle in transaction';
COMMENT ON COLUMN system.router_clients.node_id IS 'where its server connection is; NULL while it has none';
COMMENT ON COLUMN system.router_clients.pinned_by IS 'why it keeps its server connection between transactions';
COMMENT ON COLUMN system.router_clients.affinity IS 'why all_instances keeps it on one instance: hot pages or schema change';

CREATE FUNCTION pgquorum_internal.router_pools(
  OUT node_id text, OUT database text, OUT user_name text, OUT purpose text, OUT connections integer, OUT idle integer,
  OUT pinned integer, OUT waiting integer, OUT last_error text)
RETURNS SETOF record LANGUAGE c VOLATILE STRICT PARALLEL RESTRICTED AS 'MODULE_PATHNAME', 'pgquorum_router_pools';
COMMENT ON FUNCTION pgquorum_internal.router_pools() IS 'rows of system.router_pools';

CREATE VIEW system.router_pools AS SELECT * FROM pgquorum_internal.router_pools();
COMMENT ON VIEW system.router_pools IS 'the pools of the router on the node that runs the query';
COMMENT ON COLUMN system.router_pools.purpose IS 'write (the primary), instance (writes on a standby), split (reads of router_port) or read (router_read_port)';
COMMENT ON COLUMN system.router_pools.waiting IS 'clients that wait for one of the connections';
COMMENT ON COLUMN system.router_pools.last_error IS 'why the last login to the server failed';

CREATE FUNCTION pgquorum_internal.router_stats(
  OUT node_id text, OUT role text, OUT weight integer, OUT connections integer, OUT write_transactions bigint,
  OUT read_transactions bigint, OUT last_error text)
RETURNS SETOF record LANGUAGE c VOLATILE STRICT PARALLEL RESTRICTED AS 'MODULE_PATHNAME', 'pgquorum_router_stats';
COMMENT ON FUNCTION pgquorum_internal.router_stats() IS 'rows of system.router_stats';

CREATE VIEW system.router_stats AS SELECT * FROM pgquorum_internal.router_stats();
COMMENT ON VIEW system.router_stats IS 'each data node, as the router on the node that runs the query sees and uses it';
COMMENT ON COLUMN system.router_stats.role IS 'primary, standby or unreachable';
COMMENT ON COLUMN system.router_stats.write_transactions IS 'times that a writable connection was lent, since the router started';
COMMENT ON COLUMN system.router_stats.read_transactions IS 'times that a read-only connection was lent';
COMMENT ON COLUMN system.router_stats.last_error IS 'why the node is unreachable';

REVOKE ALL ON FUNCTION pgquorum_internal.workload_policies(), pgquorum_internal.router_clients(), pgquorum_internal.router_pools(),
  pgquorum_internal.router_stats() FROM PUBLIC;
GRANT EXECUTE ON FUNCTION pgquorum_internal.workload_policies(), pgquorum_internal.router_clients(),
  pgquorum_internal.router_pools(), pgquorum_internal.router_stats() TO pgquorum_monitor;
REVOKE ALL ON system.workload_policies, system.router_clients, system.router_pools, system.router_stats FROM PUBLIC;
GRANT SELECT ON system.workload_policies, system.router_clients, system.router_pools, system.router_stats TO pgquorum_monitor;

-- sql/cluster/standby_caches.sql
-- What standbys hold of the primary's memory.

CREATE FUNCTION pgquorum_internal.standby_caches(
    OUT node_id text, OUT counted_tables bigint, OUT counts_taken_at timestamptz, OUT counts_current boolean,
    OUT hot_blocks bigint, OUT cached_blocks bigint)
RETURNS SETOF record LANGUAGE c VOLATILE STRICT PARALLEL RESTRICTED AS 'MODULE_PATHNAME', 'pgquorum_view';
COMMENT ON FUNCTION pgquorum_internal.standby_caches() IS 'rows of system.standby_caches';
REVOKE ALL ON FUNCTION pgquorum_internal.standby_caches() FROM PUBLIC;
GRANT EXECUTE ON FUNCTION pgquorum_internal.standby_caches() TO pgquorum_monitor;

CREATE VIEW system.standby_caches AS
SELECT node_id, counted_tables, counts_taken_at, counts_current, hot_blocks, cached_blocks FROM pgquorum_internal.standby_caches();
COMMENT ON VIEW system.standby_caches IS 'what each standby holds of the primary''s row counts and hot blocks';
COMMENT ON COLUMN system.standby_caches.counted_tables IS 'tables whose row counts it would give to autovacuum as the primary';
COMMENT ON COLUMN system.standby_caches.counts_taken_at IS 'when the primary took them';
COMMENT ON COLUMN system.standby_caches.counts_current IS 'the primary offers no newer ones';
COMMENT ON COLUMN system.standby_caches.hot_blocks IS 'blocks that the primary listed in the last round of prewarming; NULL before the first';
COMMENT ON COLUMN system.standby_caches.cached_blocks IS 'those of them that the standby found in its shared buffers, or loaded';
REVOKE ALL ON system.standby_caches FROM PUBLIC;
GRANT SELECT ON system.standby_caches TO pgquorum_monitor;

-- sql/cluster/statements.sql
-- Administration statements.

-- Anybody may call it: the function that a statement stands for checks the caller's rights.
CREATE FUNCTION system.execute(statement text)
RETURNS text LANGUAGE c VOLATILE PARALLEL UNSAFE AS 'MODULE_PATHNAME', 'pgquorum_execute';
COMMENT ON FUNCTION system.execute(text) IS
  'runs an administration statement that PostgreSQL cannot parse, with the caller''s rights; returns the result of its function';
REVOKE ALL ON FUNCTION system.execute(text) FROM PUBLIC;
GRANT EXECUTE ON FUNCTION system.execute(text) TO PUBLIC;

CREATE FUNCTION system.remove_node(node text, timeout interval DEFAULT '60 seconds', dry_run boolean DEFAULT false)
RETURNS void LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog, pg_temp AS $$
BEGIN
  PERFORM system.remove_member(node, timeout, dry_run);
END
$$;
COMMENT ON FUNCTION system.remove_node(text, interval, boolean) IS 'another name of system.remove_member()';

CREATE FUNCTION system.grant_replication(grantee name)
RETURNS void LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog, pg_temp AS $$
BEGIN
  EXECUTE format('ALTER ROLE %I REPLICATION', grantee);
END
$$;
COMMENT ON FUNCTION system.grant_replication(name) IS 'gives a role the attribute REPLICATION, with the caller''s rights';
REVOKE ALL ON FUNCTION system.grant_replication(name) FROM PUBLIC;
GRANT EXECUTE ON FUNCTION system.grant_replication(name) TO pgquorum_admin;

REVOKE ALL ON FUNCTION system.remove_node(text, interval, boolean) FROM PUBLIC;
GRANT EXECUTE ON FUNCTION system.remove_node(text, interval, boolean) TO pgquorum_admin;

-- sql/cluster/stats.sql
-- Measurements of all nodes, as the node that answers has heard them. NULL means: not known.

CREATE VIEW system.node_stats AS
SELECT node_id, role, status, is_leader, is_self, health_score::integer, cpu_health::integer, memory_health::integer,
       disk_health::integer, network_health::integer, replication_health::integer,
       round(cpu_permille / 10.0, 1) AS cpu_percent,
       round(100.0 * memory_used_bytes / nullif(memory_limit_bytes, 0), 1) AS memory_percent, memory_used_bytes, memory_limit_bytes,
       round(100.0 * disk_used_bytes / nullif(disk_total_bytes, 0), 1) AS disk_percent, disk_used_bytes, disk_total_bytes,
       disk_read_bytes_per_second, disk_written_bytes_per_second, network_received_bytes_per_second, network_sent_bytes_per_second,
       round(queries_per_minute / 60.0, 1) AS queries_per_second, round(query_p50_us / 1000.0, 3) AS query_p50_ms,
       round(query_p95_us / 1000.0, 3) AS query_p95_ms, round(query_p99_us / 1000.0, 3) AS query_p99_ms,
       connections::integer, max_connections::integer, wal_bytes_per_second
FROM pgquorum_internal.node_stats();
COMMENT ON VIEW system.node_stats IS 'one row for each node: its load and the parts of its health score; rates are means over 10 seconds; empty on a standalone server';
COMMENT ON COLUMN system.node_stats.node_id IS 'name of the node; node_id = ''leader'' selects the Raft leader';
COMMENT ON COLUMN system.node_stats.is_leader IS 'true for the Raft leader';
COMMENT ON COLUMN system.node_stats.health_score IS '0.30 cpu_health + 0.20 memory_health + 0.20 disk_health + 0.15 network_health + 0.15 replication_health; 0 for a failed or fenced node';
COMMENT ON COLUMN system.node_stats.cpu_percent IS 'of the cores that the server may use, or of its control group''s quota if that is higher';
COMMENT ON COLUMN system.node_stats.memory_used_bytes IS 'of the machine, or of the control group that has less left; without the file cache';
COMMENT ON COLUMN system.node_stats.disk_used_bytes IS 'of the fullest file system among those of the data directory, pg_wal and the state directory';
COMMENT ON COLUMN system.node_stats.disk_read_bytes_per_second IS 'of the devices of these file systems, or of all disks if they name none';
COMMENT ON COLUMN system.node_stats.network_received_bytes_per_second IS 'all IP traffic of the server''s network namespace';
COMMENT ON COLUMN system.node_stats.query_p50_ms IS 'median duration of clients'' statements in the last minute, with the commit; NULL if there was none';
COMMENT ON COLUMN system.node_stats.connections IS 'client sessions';
COMMENT ON COLUMN system.node_stats.wal_bytes_per_second IS 'written by a primary, received by a standby';

CREATE FUNCTION pgquorum_internal.network_latency(
  OUT node_id text, OUT peer_id text, OUT connected boolean, OUT rtt_us bigint, OUT mean_rtt_us bigint, OUT max_rtt_us bigint)
RETURNS SETOF record LANGUAGE c VOLATILE STRICT PARALLEL RESTRICTED AS 'MODULE_PATHNAME', 'pgquorum_network_latency';
COMMENT ON FUNCTION pgquorum_internal.network_latency() IS 'round-trip times from each member to each other';

CREATE VIEW system.network_latency AS
SELECT node_id, peer_id, connected, round(rtt_us / 1000.0, 3) AS latency_ms, round(mean_rtt_us / 1000.0, 3) AS avg_latency_ms,
       round(max_rtt_us / 1000.0, 3) AS max_latency_ms
FROM pgquorum_internal.network_latency();
COMMENT ON VIEW system.network_latency IS 'one row for each ordered pair of nodes: round-trip times of their Raft connection, measured once a second';
COMMENT ON COLUMN system.network_latency.node_id IS 'the node that measures';
COMMENT ON COLUMN system.network_latency.connected IS 'NULL if the measuring node is not heard from';
COMMENT ON COLUMN system.network_latency.latency_ms IS 'the latest round trip';
COMMENT ON COLUMN system.network_latency.avg_latency_ms IS 'of the last minute';
COMMENT ON COLUMN system.network_latency.max_latency_ms IS 'of the last minute';

CREATE FUNCTION pgquorum_internal.memory_usage(
  OUT node_id text, OUT component text, OUT used_bytes bigint, OUT limit_bytes bigint, OUT used_entries bigint,
  OUT limit_entries bigint, OUT on_disk boolean, OUT may_be_full boolean, OUT at_limit text)
RETURNS SETOF record LANGUAGE c VOLATILE STRICT PARALLEL RESTRICTED AS 'MODULE_PATHNAME', 'pgquorum_memory_usage';
COMMENT ON FUNCTION pgquorum_internal.memory_usage() IS 'sizes and bounds of each member''s components';

CREATE VIEW system.memory_usage AS
SELECT node_id, component, used_bytes, limit_bytes, used_entries, limit_entries,
       round(greatest(100.0 * used_bytes / nullif(limit_bytes, 0), 100.0 * used_entries / nullif(limit_entries, 0)), 1) AS used_percent,
       on_disk, may_be_full, at_limit
FROM pgquorum_internal.memory_usage();
COMMENT ON VIEW system.memory_usage IS 'for each node that answers, the size and the bound of every structure that can grow';
COMMENT ON COLUMN system.memory_usage.used_percent IS 'of the nearer limit';
COMMENT ON COLUMN system.memory_usage.on_disk IS 'it takes disk space rather than memory';
COMMENT ON COLUMN system.memory_usage.may_be_full IS 'it reaches its limit in normal operation, as a cache does';
COMMENT ON COLUMN system.memory_usage.at_limit IS 'what happens at the limit';

CREATE FUNCTION pgquorum_internal.cluster_status(
  OUT cluster_name text, OUT state text, OUT has_quorum boolean, OUT total_nodes integer, OUT healthy_nodes integer,
  OUT failed_nodes integer, OUT active_recoveries integer, OUT quorum_members integer, OUT quorum_required integer,
  OUT leader text, OUT primary_node text, OUT elections bigint, OUT term bigint)
RETURNS SETOF record LANGUAGE c VOLATILE STRICT PARALLEL RESTRICTED AS 'MODULE_PATHNAME', 'pgquorum_cluster_status';
COMMENT ON FUNCTION pgquorum_internal.cluster_status() IS 'the cluster in one row';

CREATE VIEW system.cluster_status AS SELECT * FROM pgquorum_internal.cluster_status();
COMMENT ON VIEW system.cluster_status IS 'the cluster in one row, as this node sees it; empty on a standalone server';
COMMENT ON COLUMN system.cluster_status.state IS 'healthy: every node is; degraded: there are a quorum and a primary; down: one of them is missing';
COMMENT ON COLUMN system.cluster_status.has_quorum IS 'this node hears from a majority of the Raft voters';
COMMENT ON COLUMN system.cluster_status.failed_nodes IS 'nodes whose status is failed or unknown';
COMMENT ON COLUMN system.cluster_status.active_recoveries IS 'nodes that are starting, being rewound or being copied, plus 1 during a failover';
COMMENT ON COLUMN system.cluster_status.quorum_members IS 'Raft voters that this node hears from, itself included';
COMMENT ON COLUMN system.cluster_status.leader IS 'the Raft leader';
COMMENT ON COLUMN system.cluster_status.elections IS 'changes of the Raft leader since this node''s consensus worker started';

-- The planner hook calls it for what node_id is compared with (extension/member/leader_alias.h). The body is parsed
-- here, because callers may not look into the schema. It spells = as texteq(), or the hook would make it call itself.
CREATE FUNCTION pgquorum_internal.resolve_node(name text) RETURNS text
LANGUAGE sql STABLE STRICT PARALLEL RESTRICTED SET search_path = pg_catalog, pg_temp
RETURN coalesce((SELECT node_id FROM pgquorum_internal.node_stats()
                 WHERE name = 'leader' AND (is_leader OR texteq(node_id, name)) ORDER BY texteq(node_id, name) DESC LIMIT 1), name);
COMMENT ON FUNCTION pgquorum_internal.resolve_node(text) IS 'the Raft leader''s name for ''leader'', unless a member is called so; any other name as it is';

REVOKE ALL ON FUNCTION pgquorum_internal.network_latency(), pgquorum_internal.memory_usage(), pgquorum_internal.cluster_status(),
  pgquorum_internal.resolve_node(text) FROM PUBLIC;
GRANT EXECUTE ON FUNCTION pgquorum_internal.network_latency(), pgquorum_internal.memory_usage(), pgquorum_internal.cluster_status(),
  pgquorum_internal.resolve_node(text) TO pgquorum_monitor;
REVOKE ALL ON system.node_stats, system.network_latency, system.memory_usage, system.cluster_status FROM PUBLIC;
GRANT SELECT ON system.node_stats, system.network_latency, system.memory_usage, system.cluster_status TO pgquorum_monitor;

-- sql/cluster/switchover.sql
-- Preparing and scheduling a switchover; the limit of automatic failovers; callbacks.

CREATE FUNCTION system.prepare_failover(target text DEFAULT NULL, timeout interval DEFAULT '10 minutes',
                                        dry_run boolean DEFAULT false)
RETURNS text LANGUAGE c VOLATILE PARALLEL UNSAFE AS 'MODULE_PATHNAME', 'pgquorum_command';
COMMENT ON FUNCTION system.prepare_failover(text, interval, boolean) IS
  'checks that a switchover is safe and shortens it: a checkpoint on the primary, catch-up and a restartpoint on the target';
REVOKE ALL ON FUNCTION system.prepare_failover(text, interval, boolean) FROM PUBLIC;
GRANT EXECUTE ON FUNCTION system.prepare_failover(text, interval, boolean) TO pgquorum_operator;

CREATE FUNCTION system.schedule_switchover(at timestamptz, target text DEFAULT NULL, dry_run boolean DEFAULT false)
RETURNS text LANGUAGE c VOLATILE PARALLEL UNSAFE AS 'MODULE_PATHNAME', 'pgquorum_command';
COMMENT ON FUNCTION system.schedule_switchover(timestamptz, text, boolean) IS
  'schedules one switchover to the target, or to the node that is best at that time';
REVOKE ALL ON FUNCTION system.schedule_switchover(timestamptz, text, boolean) FROM PUBLIC;
GRANT EXECUTE ON FUNCTION system.schedule_switchover(timestamptz, text, boolean) TO pgquorum_operator;

CREATE FUNCTION system.cancel_switchover(dry_run boolean DEFAULT false)
RETURNS text LANGUAGE c VOLATILE PARALLEL UNSAFE AS 'MODULE_PATHNAME', 'pgquorum_command';
COMMENT ON FUNCTION system.cancel_switchover(boolean) IS
  'cancels the scheduled switchover, unless it has begun';
REVOKE ALL ON FUNCTION system.cancel_switchover(boolean) FROM PUBLIC;
GRANT EXECUTE ON FUNCTION system.cancel_switchover(boolean) TO pgquorum_operator;

CREATE FUNCTION pgquorum_internal.scheduled_switchover(OUT scheduled_at timestamptz, OUT target text, OUT state text,
    OUT requested_by text, OUT requested_at timestamptz, OUT detail text)
RETURNS SETOF record LANGUAGE c VOLATILE STRICT PARALLEL RESTRICTED AS 'MODULE_PATHNAME', 'pgquorum_view';
COMMENT ON FUNCTION pgquorum_internal.scheduled_switchover() IS 'the rows of system.scheduled_switchover';
REVOKE ALL ON FUNCTION pgquorum_internal.scheduled_switchover() FROM PUBLIC;
GRANT EXECUTE ON FUNCTION pgquorum_internal.scheduled_switchover() TO pgquorum_monitor;

CREATE VIEW system.scheduled_switchover AS SELECT * FROM pgquorum_internal.scheduled_switchover();
COMMENT ON VIEW system.scheduled_switchover IS 'the scheduled switchover, or the outcome of the last one; at most one row';
COMMENT ON COLUMN system.scheduled_switchover.target IS 'NULL: the best node';
COMMENT ON COLUMN system.scheduled_switchover.state IS 'pending, running, succeeded, failed or missed';
COMMENT ON COLUMN system.scheduled_switchover.detail IS 'why it failed or was missed';
REVOKE ALL ON system.scheduled_switchover FROM PUBLIC;
GRANT SELECT ON system.scheduled_switchover TO pgquorum_monitor;

CREATE FUNCTION system.reset_failover_attempts()
RETURNS void LANGUAGE c VOLATILE PARALLEL UNSAFE AS 'MODULE_PATHNAME', 'pgquorum_command';
COMMENT ON FUNCTION system.reset_failover_attempts() IS
  'the automatic failovers so far no longer count toward pgquorum.max_failover_attempts';
REVOKE ALL ON FUNCTION system.reset_failover_attempts() FROM PUBLIC;
GRANT EXECUTE ON FUNCTION system.reset_failover_attempts() TO pgquorum_operator;

CREATE FUNCTION pgquorum_internal.failover_attempts(OUT attempts integer, OUT max_attempts integer, OUT blocked boolean,
    OUT blocked_until timestamptz)
RETURNS SETOF record LANGUAGE c VOLATILE STRICT PARALLEL RESTRICTED AS 'MODULE_PATHNAME', 'pgquorum_view';
COMMENT ON FUNCTION pgquorum_internal.failover_attempts() IS 'the rows of system.failover_attempts';
REVOKE ALL ON FUNCTION pgquorum_internal.failover_attempts() FROM PUBLIC;
GRANT EXECUTE ON FUNCTION pgquorum_internal.failover_attempts() TO pgquorum_monitor;

CREATE VIEW system.failover_attempts AS SELECT * FROM pgquorum_internal.failover_attempts();
COMMENT ON VIEW system.failover_attempts IS 'automatic failovers, counted against their limit; one row';
COMMENT ON COLUMN system.failover_attempts.attempts IS 'automatic failovers begun within pgquorum.failover_attempts_window, since the last reset';
COMMENT ON COLUMN system.failover_attempts.max_attempts IS 'NULL: no limit';
COMMENT ON COLUMN system.failover_attempts.blocked IS 'a failed primary would not be replaced automatically';
REVOKE ALL ON system.failover_attempts FROM PUBLIC;
GRANT SELECT ON system.failover_attempts TO pgquorum_monitor;

CREATE FUNCTION pgquorum_internal.callbacks(OUT action text, OUT role text, OUT state text, OUT started_at timestamptz,
    OUT finished_at timestamptz, OUT exit_code integer, OUT detail text)
RETURNS SETOF record LANGUAGE c VOLATILE STRICT PARALLEL RESTRICTED AS 'MODULE_PATHNAME', 'pgquorum_view';
COMMENT ON FUNCTION pgquorum_internal.callbacks() IS 'the rows of system.callbacks';
REVOKE ALL ON FUNCTION pgquorum_internal.callbacks() FROM PUBLIC;
GRANT EXECUTE ON FUNCTION pgquorum_internal.callbacks() TO pgquorum_monitor;

CREATE VIEW system.callbacks AS SELECT * FROM pgquorum_internal.callbacks();
COMMENT ON VIEW system.callbacks IS 'the callbacks of this node since its consensus worker started';
COMMENT ON COLUMN system.callbacks.action IS 'on_start or on_role_change';
COMMENT ON COLUMN system.callbacks.role IS 'primary, replica or witness';
COMMENT ON COLUMN system.callbacks.state IS 'pending, running, succeeded or failed';
COMMENT ON COLUMN system.callbacks.detail IS 'how the program ended; its last line of output is in the server log';
REVOKE ALL ON system.callbacks FROM PUBLIC;
GRANT SELECT ON system.callbacks TO pgquorum_monitor;

-- sql/cluster/taken_ports.sql
-- Ports of pgquorum that another program has.

CREATE FUNCTION pgquorum_internal.taken_ports(OUT node_id text, OUT problem text)
RETURNS SETOF record LANGUAGE c VOLATILE STRICT PARALLEL RESTRICTED AS 'MODULE_PATHNAME', 'pgquorum_view';
COMMENT ON FUNCTION pgquorum_internal.taken_ports() IS 'rows of system.taken_ports';
REVOKE ALL ON FUNCTION pgquorum_internal.taken_ports() FROM PUBLIC;
GRANT EXECUTE ON FUNCTION pgquorum_internal.taken_ports() TO pgquorum_monitor;

CREATE VIEW system.taken_ports AS SELECT node_id, problem FROM pgquorum_internal.taken_ports();
COMMENT ON VIEW system.taken_ports IS 'the nodes whose HTTP, router, fusion or backup port another program has';
COMMENT ON COLUMN system.taken_ports.problem IS 'names the ports and their settings';
REVOKE ALL ON system.taken_ports FROM PUBLIC;
GRANT SELECT ON system.taken_ports TO pgquorum_monitor;

-- sql/cluster/topology.sql
-- The shape of the cluster: new nodes, roles, tags, and who streams from whom.

CREATE FUNCTION pgquorum_internal.add_node(node text, address text, role text, dry_run boolean, ttl interval)
RETURNS text LANGUAGE c VOLATILE PARALLEL UNSAFE AS 'MODULE_PATHNAME', 'pgquorum_command';
REVOKE ALL ON FUNCTION pgquorum_internal.add_node(text, text, text, boolean, interval) FROM PUBLIC;

CREATE FUNCTION system.add_node(node text, address text, role text DEFAULT 'follower',
                                dry_run boolean DEFAULT false, ttl interval DEFAULT '1 hour')
RETURNS text LANGUAGE plpgsql VOLATILE SECURITY DEFINER SET search_path = pg_catalog, pg_temp AS $$
BEGIN
  RETURN CASE role WHEN 'shard' THEN pgquorum_internal.add_shard_node(node, address, dry_run)
                   ELSE pgquorum_internal.add_node(node, address, role, dry_run, ttl) END;
END
$$;
COMMENT ON FUNCTION system.add_node(text, text, text, boolean, interval) IS
  'reserves a name, an address and a role (follower, observer or witness) for a new node, and returns the command to run on its machine; the command holds a secret token. With the role shard, adds the cluster whose primary is there as a shard group';

CREATE FUNCTION system.cancel_add_node(node text)
RETURNS void LANGUAGE c VOLATILE PARALLEL UNSAFE AS 'MODULE_PATHNAME', 'pgquorum_command';
COMMENT ON FUNCTION system.cancel_add_node(text) IS 'ends a reservation of system.add_node() and invalidates its token';

CREATE FUNCTION system.set_node_role(node text, role text, timeout interval DEFAULT '60 seconds',
                                     dry_run boolean DEFAULT false)
RETURNS text LANGUAGE c VOLATILE PARALLEL UNSAFE AS 'MODULE_PATHNAME', 'pgquorum_command';
COMMENT ON FUNCTION system.set_node_role(text, text, interval, boolean) IS
  'makes a follower an observer, or an observer a follower, without a restart; refused if it would cost the quorum';

CREATE FUNCTION system.set_node_tag(node text, tag text, value text)
RETURNS void LANGUAGE c VOLATILE PARALLEL UNSAFE AS 'MODULE_PATHNAME', 'pgquorum_command';
COMMENT ON FUNCTION system.set_node_tag(text, text, text) IS
  'sets a tag of a node, or removes it with NULL: nofailover, noloadbalance, nosync, clonefrom, replicatefrom, apply_delay, or one of your own';

REVOKE ALL ON FUNCTION system.add_node(text, text, text, boolean, interval), system.cancel_add_node(text),
  system.set_node_role(text, text, interval, boolean), system.set_node_tag(text, text, text) FROM PUBLIC;
GRANT EXECUTE ON FUNCTION system.add_node(text, text, text, boolean, interval), system.cancel_add_node(text),
  system.set_node_role(text, text, interval, boolean), system.set_node_tag(text, text, text) TO pgquorum_admin;

CREATE FUNCTION pgquorum_internal.expected_nodes(
  OUT node_id text, OUT address text, OUT role text, OUT expires_at timestamptz, OUT expired boolean)
RETURNS SETOF record LANGUAGE c VOLATILE STRICT PARALLEL RESTRICTED AS 'MODULE_PATHNAME', 'pgquorum_view';
COMMENT ON FUNCTION pgquorum_internal.expected_nodes() IS 'rows of system.expected_nodes';

CREATE VIEW system.expected_nodes AS SELECT * FROM pgquorum_internal.expected_nodes();
COMMENT ON VIEW system.expected_nodes IS 'nodes of system.add_node() that have not joined yet';
COMMENT ON COLUMN system.expected_nodes.expired IS 'the token is no longer valid, and the name and address are free again';

CREATE FUNCTION pgquorum_internal.node_tags(OUT node_id text, OUT tag text, OUT value text)
RETURNS SETOF record LANGUAGE c VOLATILE STRICT PARALLEL RESTRICTED AS 'MODULE_PATHNAME', 'pgquorum_view';
COMMENT ON FUNCTION pgquorum_internal.node_tags() IS 'rows of system.node_tags';

CREATE VIEW system.node_tags AS SELECT * FROM pgquorum_internal.node_tags();
COMMENT ON VIEW system.node_tags IS 'tags of the members, as set by system.set_node_tag()';

CREATE FUNCTION pgquorum_internal.topology(
  OUT node_id text, OUT role text, OUT upstream text, OUT replicate_from text, OUT apply_delay interval,
  OUT commit_quorum text, OUT preferred boolean)
RETURNS SETOF record LANGUAGE c VOLATILE STRICT PARALLEL RESTRICTED AS 'MODULE_PATHNAME', 'pgquorum_view';
COMMENT ON FUNCTION pgquorum_internal.topology() IS 'rows of system.topology';

CREATE VIEW system.topology AS SELECT * FROM pgquorum_internal.topology();
COMMENT ON VIEW system.topology IS 'for each member: its role, the node it streams from, and whether commits wait for it';
COMMENT ON COLUMN system.topology.role IS 'follower (the primary too), observer or witness';
COMMENT ON COLUMN system.topology.upstream IS 'the node that it receives WAL from now; NULL if it receives none';
COMMENT ON COLUMN system.topology.replicate_from IS 'the node that its tag replicatefrom names';
COMMENT ON COLUMN system.topology.commit_quorum IS
  'primary; synchronous: it acknowledges commits; potential: a data voter that commits do not wait for now; reserve: used only if too few others work; none';
COMMENT ON COLUMN system.topology.preferred IS 'pgquorum.preferred_standbys names it';

REVOKE ALL ON FUNCTION pgquorum_internal.expected_nodes(), pgquorum_internal.node_tags(),
  pgquorum_internal.topology() FROM PUBLIC;
GRANT EXECUTE ON FUNCTION pgquorum_internal.expected_nodes(), pgquorum_internal.node_tags(),
  pgquorum_internal.topology() TO pgquorum_monitor;
REVOKE ALL ON system.expected_nodes, system.node_tags, system.topology FROM PUBLIC;
GRANT SELECT ON system.expected_nodes, system.node_tags, system.topology TO pgquorum_monitor;

-- sql/cluster/virtual_ip.sql
-- The addresses of pgquorum.virtual_ip.

CREATE FUNCTION pgquorum_internal.virtual_ip(OUT node_id text, OUT state text, OUT problem text)
RETURNS SETOF record LANGUAGE c VOLATILE STRICT PARALLEL RESTRICTED AS 'MODULE_PATHNAME', 'pgquorum_view';
COMMENT ON FUNCTION pgquorum_internal.virtual_ip() IS 'rows of system.virtual_ip';
REVOKE ALL ON FUNCTION pgquorum_internal.virtual_ip() FROM PUBLIC;
GRANT EXECUTE ON FUNCTION pgquorum_internal.virtual_ip() TO pgquorum_monitor;

CREATE VIEW system.virtual_ip AS SELECT node_id, state, problem FROM pgquorum_internal.virtual_ip();
COMMENT ON VIEW system.virtual_ip IS 'the voting data nodes, while pgquorum.virtual_ip is set';
COMMENT ON COLUMN system.virtual_ip.state IS 'holding, ready, failed or unknown';
COMMENT ON COLUMN system.virtual_ip.problem IS 'why the node cannot hold the addresses';
REVOKE ALL ON system.virtual_ip FROM PUBLIC;
GRANT SELECT ON system.virtual_ip TO pgquorum_monitor;

-- sql/cluster/wal_archive.sql
-- The WAL archive, as the primary has recorded it in the cluster state.

CREATE FUNCTION pgquorum_internal.wal_archive(
  OUT status text, OUT node_id text, OUT timeline bigint, OUT archived_lsn pg_lsn, OUT pending_bytes bigint,
  OUT last_archived_wal text, OUT last_archived_time timestamptz, OUT problem text)
RETURNS SETOF record LANGUAGE c VOLATILE STRICT PARALLEL RESTRICTED AS 'MODULE_PATHNAME', 'pgquorum_view';
COMMENT ON FUNCTION pgquorum_internal.wal_archive() IS 'progress of the WAL archive as this node has applied it';

CREATE VIEW system.wal_archive AS
SELECT status, node_id, timeline, archived_lsn, pending_bytes, last_archived_wal, last_archived_time, problem
FROM pgquorum_internal.wal_archive();
COMMENT ON VIEW system.wal_archive IS 'progress of the WAL archive, the same on every node; empty until a primary has run with archive_mode enabled';
COMMENT ON COLUMN system.wal_archive.status IS 'archiving, failing, or stopped: there is no primary, or its archive_mode is off';
COMMENT ON COLUMN system.wal_archive.node_id IS 'the node that archives';
COMMENT ON COLUMN system.wal_archive.timeline IS 'of the last primary that archived';
COMMENT ON COLUMN system.wal_archive.archived_lsn IS 'the WAL below it is archived, apart from the gaps';
COMMENT ON COLUMN system.wal_archive.pending_bytes IS 'WAL above archived_lsn, including the unfinished segment; NULL if the primary does not answer';
COMMENT ON COLUMN system.wal_archive.problem IS 'why the status is failing';

CREATE FUNCTION pgquorum_internal.wal_archive_gaps(
  OUT start_lsn pg_lsn, OUT end_lsn pg_lsn, OUT reason text, OUT recorded_at timestamptz, OUT acknowledged boolean)
RETURNS SETOF record LANGUAGE c VOLATILE STRICT PARALLEL RESTRICTED AS 'MODULE_PATHNAME', 'pgquorum_view';
COMMENT ON FUNCTION pgquorum_internal.wal_archive_gaps() IS 'gaps of the WAL archive as this node has applied them';

CREATE VIEW system.wal_archive_gaps AS
SELECT start_lsn, end_lsn, reason, recorded_at, acknowledged FROM pgquorum_internal.wal_archive_gaps();
COMMENT ON VIEW system.wal_archive_gaps IS 'WAL that was given up before it was archived; beyond eight gaps, the oldest are merged';
COMMENT ON COLUMN system.wal_archive_gaps.end_lsn IS 'the first position after the gap';
COMMENT ON COLUMN system.wal_archive_gaps.reason IS 'hold_exceeded: see pgquorum.backup_max_wal_hold; wal_lost: no member had the segments';
COMMENT ON COLUMN system.wal_archive_gaps.recorded_at IS 'when the gap last grew';

REVOKE ALL ON FUNCTION pgquorum_internal.wal_archive(), pgquorum_internal.wal_archive_gaps() FROM PUBLIC;
GRANT EXECUTE ON FUNCTION pgquorum_internal.wal_archive(), pgquorum_internal.wal_archive_gaps() TO pgquorum_monitor;
REVOKE ALL ON system.wal_archive, system.wal_archive_gaps FROM PUBLIC;
GRANT SELECT ON system.wal_archive, system.wal_archive_gaps TO pgquorum_monitor;

CREATE FUNCTION system.acknowledge_archive_gaps()
RETURNS void LANGUAGE c VOLATILE PARALLEL UNSAFE AS 'MODULE_PATHNAME', 'pgquorum_command';
COMMENT ON FUNCTION system.acknowledge_archive_gaps() IS 'stops the known gaps of the WAL archive from degrading the primary''s health; call it after a new base backup';
REVOKE ALL ON FUNCTION system.acknowledge_archive_gaps() FROM PUBLIC;
GRANT EXECUTE ON FUNCTION system.acknowledge_archive_gaps() TO pgquorum_admin;

-- sql/cluster/way_out.sql
-- What to do while there is no primary.

CREATE FUNCTION pgquorum_internal.way_out(OUT step integer, OUT problem text, OUT action text, OUT command text)
RETURNS SETOF record LANGUAGE c VOLATILE STRICT PARALLEL RESTRICTED AS 'MODULE_PATHNAME', 'pgquorum_view';
COMMENT ON FUNCTION pgquorum_internal.way_out() IS 'rows of system.way_out';
REVOKE ALL ON FUNCTION pgquorum_internal.way_out() FROM PUBLIC;
GRANT EXECUTE ON FUNCTION pgquorum_internal.way_out() TO pgquorum_monitor;

CREATE VIEW system.way_out AS SELECT step, problem, action, command FROM pgquorum_internal.way_out();
COMMENT ON VIEW system.way_out IS 'the steps that lead to a primary and lose no commit; empty while one serves';
COMMENT ON COLUMN system.way_out.command IS 'for a shell; NULL if the action has none';
REVOKE ALL ON system.way_out FROM PUBLIC;
GRANT SELECT ON system.way_out TO pgquorum_monitor;

-- sql/fusion/fusion_archive.sql
-- Fusion tables in the backup repository (docs/design/0052-fusion-archive.md).

CREATE FUNCTION pgquorum_internal.fusion_cut()
RETURNS void LANGUAGE c VOLATILE PARALLEL UNSAFE AS 'MODULE_PATHNAME', 'pgquorum_fusion_cut';
COMMENT ON FUNCTION pgquorum_internal.fusion_cut() IS 'waits until the WAL has the redo of all fusion commits so far';

CREATE FUNCTION pgquorum_internal.fusion_stage()
RETURNS void LANGUAGE c VOLATILE PARALLEL UNSAFE AS 'MODULE_PATHNAME', 'pgquorum_fusion_stage';
COMMENT ON FUNCTION pgquorum_internal.fusion_stage() IS 'copies the fusion storage into the data directory until the session ends';

CREATE FUNCTION pgquorum_internal.fusion_backup_start(label text, fast boolean DEFAULT false, OUT lsn pg_lsn)
LANGUAGE plpgsql VOLATILE PARALLEL UNSAFE SECURITY DEFINER SET search_path = pg_catalog, pg_temp AS $$
BEGIN
  PERFORM pgquorum_internal.fusion_cut();  -- the first chain begins before the first backup
  lsn := pg_backup_start(label, fast);
  PERFORM pgquorum_internal.fusion_stage();
END
$$;
COMMENT ON FUNCTION pgquorum_internal.fusion_backup_start(text, boolean) IS 'stands in for pg_backup_start() in a backup job';

-- The later end makes pgBackRest keep the WAL up to the cut as long as the backup.
CREATE FUNCTION pgquorum_internal.fusion_backup_stop(
  wait_for_archive boolean DEFAULT true, OUT lsn pg_lsn, OUT labelfile text, OUT spcmapfile text)
LANGUAGE plpgsql VOLATILE PARALLEL UNSAFE SECURITY DEFINER SET search_path = pg_catalog, pg_temp AS $$
BEGIN
  SELECT * INTO lsn, labelfile, spcmapfile FROM pg_backup_stop(wait_for_archive);
  PERFORM pgquorum_internal.fusion_cut();
  lsn := pg_current_wal_flush_lsn();
  PERFORM pg_switch_wal();
END
$$;
COMMENT ON FUNCTION pgquorum_internal.fusion_backup_stop(boolean) IS 'stands in for pg_backup_stop() in a backup job';

REVOKE ALL ON FUNCTION pgquorum_internal.fusion_cut(), pgquorum_internal.fusion_stage(),
  pgquorum_internal.fusion_backup_start(text, boolean), pgquorum_internal.fusion_backup_stop(boolean) FROM PUBLIC;

-- sql/fusion/index_methods.sql
CREATE FUNCTION pgquorum_internal.fusion_gin_handler(internal) RETURNS index_am_handler
LANGUAGE c STRICT AS 'MODULE_PATHNAME', 'pgquorum_fusion_gin_handler';
COMMENT ON FUNCTION pgquorum_internal.fusion_gin_handler(internal) IS 'the functions of the index access method fusion_gin';
REVOKE ALL ON FUNCTION pgquorum_internal.fusion_gin_handler(internal) FROM PUBLIC;

CREATE ACCESS METHOD fusion_gin TYPE INDEX HANDLER pgquorum_internal.fusion_gin_handler;
COMMENT ON ACCESS METHOD fusion_gin IS 'GIN indexes of fusion tables';

CREATE FUNCTION pgquorum_internal.fusion_hash_handler(internal) RETURNS index_am_handler
LANGUAGE c STRICT AS 'MODULE_PATHNAME', 'pgquorum_fusion_hash_handler';
COMMENT ON FUNCTION pgquorum_internal.fusion_hash_handler(internal) IS 'the functions of the index access method fusion_hash';
REVOKE ALL ON FUNCTION pgquorum_internal.fusion_hash_handler(internal) FROM PUBLIC;

CREATE ACCESS METHOD fusion_hash TYPE INDEX HANDLER pgquorum_internal.fusion_hash_handler;
COMMENT ON ACCESS METHOD fusion_hash IS 'hash indexes of fusion tables';

CREATE FUNCTION pgquorum_internal.fusion_gist_handler(internal) RETURNS index_am_handler
LANGUAGE c STRICT AS 'MODULE_PATHNAME', 'pgquorum_fusion_gist_handler';
COMMENT ON FUNCTION pgquorum_internal.fusion_gist_handler(internal) IS 'the functions of the index access method fusion_gist';
REVOKE ALL ON FUNCTION pgquorum_internal.fusion_gist_handler(internal) FROM PUBLIC;

CREATE ACCESS METHOD fusion_gist TYPE INDEX HANDLER pgquorum_internal.fusion_gist_handler;
COMMENT ON ACCESS METHOD fusion_gist IS 'GiST indexes of fusion tables';

CREATE FUNCTION pgquorum_internal.fusion_brin_handler(internal) RETURNS index_am_handler
LANGUAGE c STRICT AS 'MODULE_PATHNAME', 'pgquorum_fusion_brin_handler';
COMMENT ON FUNCTION pgquorum_internal.fusion_brin_handler(internal) IS 'the functions of the index access method fusion_brin';
REVOKE ALL ON FUNCTION pgquorum_internal.fusion_brin_handler(internal) FROM PUBLIC;

CREATE ACCESS METHOD fusion_brin TYPE INDEX HANDLER pgquorum_internal.fusion_brin_handler;
COMMENT ON ACCESS METHOD fusion_brin IS 'BRIN indexes of fusion tables';

-- On a server with fusion storage, plans call these, so that applications find the index methods that they wrote.

CREATE FUNCTION pgquorum_internal.builtin_index_method(oid) RETURNS oid
LANGUAGE c STABLE STRICT PARALLEL SAFE AS 'MODULE_PATHNAME', 'pgquorum_builtin_index_method';
COMMENT ON FUNCTION pgquorum_internal.builtin_index_method(oid) IS 'the built-in counterpart of a fusion index method; any other as it is';
GRANT EXECUTE ON FUNCTION pgquorum_internal.builtin_index_method(oid) TO PUBLIC;

CREATE FUNCTION pgquorum_internal.pg_get_indexdef(oid) RETURNS text
LANGUAGE c STABLE STRICT PARALLEL SAFE AS 'MODULE_PATHNAME', 'pgquorum_get_indexdef';
COMMENT ON FUNCTION pgquorum_internal.pg_get_indexdef(oid) IS 'pg_get_indexdef() with built-in index methods';
GRANT EXECUTE ON FUNCTION pgquorum_internal.pg_get_indexdef(oid) TO PUBLIC;

CREATE FUNCTION pgquorum_internal.pg_get_indexdef(oid, integer, boolean) RETURNS text
LANGUAGE c STABLE STRICT PARALLEL SAFE AS 'MODULE_PATHNAME', 'pgquorum_get_indexdef';
COMMENT ON FUNCTION pgquorum_internal.pg_get_indexdef(oid, integer, boolean) IS 'pg_get_indexdef() with built-in index methods';
GRANT EXECUTE ON FUNCTION pgquorum_internal.pg_get_indexdef(oid, integer, boolean) TO PUBLIC;

CREATE FUNCTION pgquorum_internal.pg_get_constraintdef(oid) RETURNS text
LANGUAGE c STABLE STRICT PARALLEL SAFE AS 'MODULE_PATHNAME', 'pgquorum_get_constraintdef';
COMMENT ON FUNCTION pgquorum_internal.pg_get_constraintdef(oid) IS 'pg_get_constraintdef() with built-in index methods';
GRANT EXECUTE ON FUNCTION pgquorum_internal.pg_get_constraintdef(oid) TO PUBLIC;

CREATE FUNCTION pgquorum_internal.pg_get_constraintdef(oid, boolean) RETURNS text
LANGUAGE c STABLE STRICT PARALLEL SAFE AS 'MODULE_PATHNAME', 'pgquorum_get_constraintdef';
COMMENT ON FUNCTION pgquorum_internal.pg_get_constraintdef(oid, boolean) IS 'pg_get_constraintdef() with built-in index methods';
GRANT EXECUTE ON FUNCTION pgquorum_internal.pg_get_constraintdef(oid, boolean) TO PUBLIC;

CREATE FUNCTION pgquorum_internal.gin_clean_pending_list(regclass) RETURNS bigint
LANGUAGE c STRICT AS 'MODULE_PATHNAME', 'pgquorum_gin_clean_pending_list';
COMMENT ON FUNCTION pgquorum_internal.gin_clean_pending_list(regclass) IS 'gin_clean_pending_list() that accepts fusion indexes';
GRANT EXECUTE ON FUNCTION pgquorum_internal.gin_clean_pending_list(regclass) TO PUBLIC;

CREATE FUNCTION pgquorum_internal.brin_summarize_new_values(regclass) RETURNS integer
LANGUAGE c STRICT AS 'MODULE_PATHNAME', 'pgquorum_brin_summarize_new_values';
COMMENT ON FUNCTION pgquorum_internal.brin_summarize_new_values(regclass) IS 'brin_summarize_new_values() that accepts fusion indexes';
GRANT EXECUTE ON FUNCTION pgquorum_internal.brin_summarize_new_values(regclass) TO PUBLIC;

CREATE FUNCTION pgquorum_internal.brin_summarize_range(regclass, bigint) RETURNS integer
LANGUAGE c STRICT AS 'MODULE_PATHNAME', 'pgquorum_brin_summarize_range';
COMMENT ON FUNCTION pgquorum_internal.brin_summarize_range(regclass, bigint) IS 'brin_summarize_range() that accepts fusion indexes';
GRANT EXECUTE ON FUNCTION pgquorum_internal.brin_summarize_range(regclass, bigint) TO PUBLIC;

CREATE FUNCTION pgquorum_internal.brin_desummarize_range(regclass, bigint) RETURNS void
LANGUAGE c STRICT AS 'MODULE_PATHNAME', 'pgquorum_brin_desummarize_range';
COMMENT ON FUNCTION pgquorum_internal.brin_desummarize_range(regclass, bigint) IS 'brin_desummarize_range() that accepts fusion indexes';
GRANT EXECUTE ON FUNCTION pgquorum_internal.brin_desummarize_range(regclass, bigint) TO PUBLIC;

-- sql/fusion/instances.sql
-- The planner of a standby instance calls these in place of PostgreSQL's. They check privileges as those do.
CREATE FUNCTION pgquorum_internal.fusion_nextval(regclass) RETURNS bigint
LANGUAGE c VOLATILE STRICT AS 'MODULE_PATHNAME', 'pgquorum_fusion_nextval';
COMMENT ON FUNCTION pgquorum_internal.fusion_nextval(regclass) IS 'nextval() on a standby instance';
CREATE FUNCTION pgquorum_internal.fusion_currval(regclass) RETURNS bigint
LANGUAGE c VOLATILE STRICT AS 'MODULE_PATHNAME', 'pgquorum_fusion_currval';
COMMENT ON FUNCTION pgquorum_internal.fusion_currval(regclass) IS 'currval() on a standby instance';
CREATE FUNCTION pgquorum_internal.fusion_lastval() RETURNS bigint
LANGUAGE c VOLATILE STRICT AS 'MODULE_PATHNAME', 'pgquorum_fusion_lastval';
COMMENT ON FUNCTION pgquorum_internal.fusion_lastval() IS 'lastval() on a standby instance';
CREATE FUNCTION pgquorum_internal.fusion_next_identity(internal) RETURNS bigint
LANGUAGE c VOLATILE STRICT AS 'MODULE_PATHNAME', 'pgquorum_fusion_next_identity';
COMMENT ON FUNCTION pgquorum_internal.fusion_next_identity(internal) IS 'the value of an identity column on a standby instance';
CREATE FUNCTION pgquorum_internal.fusion_arbitrate(internal) RETURNS boolean
LANGUAGE c VOLATILE STRICT AS 'MODULE_PATHNAME', 'pgquorum_fusion_arbitrate';
COMMENT ON FUNCTION pgquorum_internal.fusion_arbitrate(internal) IS 'decides ON CONFLICT for one row on a standby instance';
GRANT EXECUTE ON FUNCTION pgquorum_internal.fusion_nextval(regclass) TO PUBLIC;
GRANT EXECUTE ON FUNCTION pgquorum_internal.fusion_currval(regclass) TO PUBLIC;
GRANT EXECUTE ON FUNCTION pgquorum_internal.fusion_lastval() TO PUBLIC;
GRANT EXECUTE ON FUNCTION pgquorum_internal.fusion_next_identity(internal) TO PUBLIC;
GRANT EXECUTE ON FUNCTION pgquorum_internal.fusion_arbitrate(internal) TO PUBLIC;

-- The planner of every instance calls these in place of PostgreSQL's, which is the first argument.
CREATE FUNCTION pgquorum_internal.fusion_advisory_void(internal) RETURNS void
LANGUAGE c VOLATILE STRICT PARALLEL RESTRICTED AS 'MODULE_PATHNAME', 'pgquorum_fusion_advisory';
COMMENT ON FUNCTION pgquorum_internal.fusion_advisory_void(internal) IS 'an advisory lock function on an instance';
GRANT EXECUTE ON FUNCTION pgquorum_internal.fusion_advisory_void(internal) TO PUBLIC;
CREATE FUNCTION pgquorum_internal.fusion_advisory_void(internal, bigint) RETURNS void
LANGUAGE c VOLATILE STRICT PARALLEL RESTRICTED AS 'MODULE_PATHNAME', 'pgquorum_fusion_advisory';
COMMENT ON FUNCTION pgquorum_internal.fusion_advisory_void(internal, bigint) IS 'an advisory lock function on an instance';
GRANT EXECUTE ON FUNCTION pgquorum_internal.fusion_advisory_void(internal, bigint) TO PUBLIC;
CREATE FUNCTION pgquorum_internal.fusion_advisory_void(internal, integer, integer) RETURNS void
LANGUAGE c VOLATILE STRICT PARALLEL RESTRICTED AS 'MODULE_PATHNAME', 'pgquorum_fusion_advisory';
COMMENT ON FUNCTION pgquorum_internal.fusion_advisory_void(internal, integer, integer) IS 'an advisory lock function on an instance';
GRANT EXECUTE ON FUNCTION pgquorum_internal.fusion_advisory_void(internal, integer, integer) TO PUBLIC;
CREATE FUNCTION pgquorum_internal.fusion_advisory_bool(internal, bigint) RETURNS boolean
LANGUAGE c VOLATILE STRICT PARALLEL RESTRICTED AS 'MODULE_PATHNAME', 'pgquorum_fusion_advisory';
COMMENT ON FUNCTION pgquorum_internal.fusion_advisory_bool(internal, bigint) IS 'an advisory lock function on an instance';
GRANT EXECUTE ON FUNCTION pgquorum_internal.fusion_advisory_bool(internal, bigint) TO PUBLIC;
CREATE FUNCTION pgquorum_internal.fusion_advisory_bool(internal, integer, integer) RETURNS boolean
LANGUAGE c VOLATILE STRICT PARALLEL RESTRICTED AS 'MODULE_PATHNAME', 'pgquorum_fusion_advisory';
COMMENT ON FUNCTION pgquorum_internal.fusion_advisory_bool(internal, integer, integer) IS 'an advisory lock function on an instance';
GRANT EXECUTE ON FUNCTION pgquorum_internal.fusion_advisory_bool(internal, integer, integer) TO PUBLIC;

CREATE FUNCTION system.advisory_lock_value(key bigint) RETURNS bytea
LANGUAGE c VOLATILE PARALLEL RESTRICTED AS 'MODULE_PATHNAME', 'pgquorum_advisory_lock_value';
COMMENT ON FUNCTION system.advisory_lock_value(bigint) IS 'for a holder of the advisory lock: its value block; NULL if that is not known';
CREATE FUNCTION system.set_advisory_lock_value(key bigint, value bytea) RETURNS void
LANGUAGE c VOLATILE PARALLEL RESTRICTED AS 'MODULE_PATHNAME', 'pgquorum_set_advisory_lock_value';
COMMENT ON FUNCTION system.set_advisory_lock_value(bigint, bytea) IS
  'for the exclusive holder of the advisory lock: leaves up to 63 bytes to its next holders on any instance';
REVOKE ALL ON FUNCTION system.advisory_lock_value(bigint), system.set_advisory_lock_value(bigint, bytea) FROM PUBLIC;
GRANT EXECUTE ON FUNCTION system.advisory_lock_value(bigint), system.set_advisory_lock_value(bigint, bytea) TO PUBLIC;

CREATE FUNCTION pgquorum_internal.fusion_members(
  OUT instance integer, OUT node_name text, OUT incarnation bigint, OUT state text, OUT owns_catalogs boolean, OUT port integer,
  OUT this_server boolean, OUT virtual_nodes integer)
RETURNS SETOF record LANGUAGE c VOLATILE STRICT AS 'MODULE_PATHNAME', 'pgquorum_fusion_members';
COMMENT ON FUNCTION pgquorum_internal.fusion_members() IS 'rows of system.fusion_members';
REVOKE ALL ON FUNCTION pgquorum_internal.fusion_members() FROM PUBLIC;
GRANT EXECUTE ON FUNCTION pgquorum_internal.fusion_members() TO pgquorum_monitor;
CREATE VIEW system.fusion_members AS SELECT * FROM pgquorum_internal.fusion_members();
COMMENT ON VIEW system.fusion_members IS 'the instances that share the fusion storage, and dead ones that are being recovered';
REVOKE ALL ON system.fusion_members FROM PUBLIC;
GRANT SELECT ON system.fusion_members TO pgquorum_monitor;

CREATE FUNCTION pgquorum_internal.fusion_transfers(OUT kind text, OUT pages bigint, OUT total_us bigint, OUT p99_below_us bigint)
RETURNS SETOF record LANGUAGE c VOLATILE STRICT AS 'MODULE_PATHNAME', 'pgquorum_fusion_transfers';
COMMENT ON FUNCTION pgquorum_internal.fusion_transfers() IS 'rows of system.fusion_transfers';
REVOKE ALL ON FUNCTION pgquorum_internal.fusion_transfers() FROM PUBLIC;
GRANT EXECUTE ON FUNCTION pgquorum_internal.fusion_transfers() TO pgquorum_monitor;
CREATE VIEW system.fusion_transfers AS SELECT * FROM pgquorum_internal.fusion_transfers();
COMMENT ON VIEW system.fusion_transfers IS 'how this instance has got the pages that it asked for, and how long that took';
REVOKE ALL ON system.fusion_transfers FROM PUBLIC;
GRANT SELECT ON system.fusion_transfers TO pgquorum_monitor;

CREATE FUNCTION pgquorum_internal.fusion_service(
  OUT epoch bigint, OUT frozen boolean, OUT pages_sent bigint, OUT flushes_for_pages bigint, OUT past_images bigint,
  OUT directory_entries bigint, OUT buckets_remastered bigint, OUT deadlocks bigint, OUT messages_sent bigint, OUT bytes_sent bigint,
  OUT messages_unacknowledged bigint, OUT pages_to_recover bigint, OUT pages_recovered bigint, OUT query_workers bigint,
  OUT global_locks bigint, OUT lock_waits bigint, OUT recovery_overdue boolean, OUT read_read_transfers bigint,
  OUT read_write_transfers bigint, OUT write_write_transfers bigint, OUT pi_transfers bigint, OUT active_queries bigint)
RETURNS SETOF record LANGUAGE c VOLATILE STRICT AS 'MODULE_PATHNAME', 'pgquorum_fusion_service';
COMMENT ON FUNCTION pgquorum_internal.fusion_service() IS 'row of system.fusion_service';
REVOKE ALL ON FUNCTION pgquorum_internal.fusion_service() FROM PUBLIC;
GRANT EXECUTE ON FUNCTION pgquorum_internal.fusion_service() TO pgquorum_monitor;
CREATE VIEW system.fusion_service AS SELECT * FROM pgquorum_internal.fusion_service();
COMMENT ON VIEW system.fusion_service IS 'the block service, interconnect and recovery work of this instance; no row unless it has joined';
COMMENT ON COLUMN system.fusion_service.read_write_transfers IS 'pages sent from a reader to a writer, or from a writer to a reader';
COMMENT ON COLUMN system.fusion_service.pi_transfers IS 'pages sent that left a past image here, or were one';
COMMENT ON COLUMN system.fusion_service.active_queries IS 'sessions of this instance that lead a query across instances';
REVOKE ALL ON system.fusion_service FROM PUBLIC;
GRANT SELECT ON system.fusion_service TO pgquorum_monitor;

CREATE VIEW system.fusion_statistics AS
SELECT t.pages AS total_transfers, round(t.total_us / nullif(t.pages, 0))::bigint AS avg_transfer_latency_us, s.pi_transfers,
       s.buckets_remastered AS total_remasters, s.messages_sent AS total_messages_sent, s.active_queries
FROM system.fusion_service s,
     (SELECT sum(pages)::bigint AS pages, sum(total_us) AS total_us FROM system.fusion_transfers
      WHERE kind IN ('shared', 'exclusive')) t;
COMMENT ON VIEW system.fusion_statistics IS 'totals of this instance since it joined';
COMMENT ON COLUMN system.fusion_statistics.total_transfers IS 'pages received from other instances';
REVOKE ALL ON system.fusion_statistics FROM PUBLIC;
GRANT SELECT ON system.fusion_statistics TO pgquorum_monitor;

CREATE FUNCTION pgquorum_internal.fusion_lock_waits(OUT pid integer, OUT kind text, OUT holder_instance integer)
RETURNS SETOF record LANGUAGE c VOLATILE STRICT AS 'MODULE_PATHNAME', 'pgquorum_fusion_lock_waits';
COMMENT ON FUNCTION pgquorum_internal.fusion_lock_waits() IS 'rows of system.fusion_lock_waits';
REVOKE ALL ON FUNCTION pgquorum_internal.fusion_lock_waits() FROM PUBLIC;
GRANT EXECUTE ON FUNCTION pgquorum_internal.fusion_lock_waits() TO pgquorum_monitor;
CREATE VIEW system.fusion_lock_waits AS SELECT * FROM pgquorum_internal.fusion_lock_waits();
COMMENT ON VIEW system.fusion_lock_waits IS 'sessions of this instance that wait for a row, table or advisory lock of another';
REVOKE ALL ON system.fusion_lock_waits FROM PUBLIC;
GRANT SELECT ON system.fusion_lock_waits TO pgquorum_monitor;

CREATE FUNCTION pgquorum_internal.fusion_block_modes(OUT mode text, OUT frames bigint)
RETURNS SETOF record LANGUAGE c VOLATILE STRICT AS 'MODULE_PATHNAME', 'pgquorum_fusion_block_modes';
COMMENT ON FUNCTION pgquorum_internal.fusion_block_modes() IS 'rows of system.fusion_block_modes';
REVOKE ALL ON FUNCTION pgquorum_internal.fusion_block_modes() FROM PUBLIC;
GRANT EXECUTE ON FUNCTION pgquorum_internal.fusion_block_modes() TO pgquorum_monitor;
CREATE VIEW system.fusion_block_modes AS SELECT * FROM pgquorum_internal.fusion_block_modes();
COMMENT ON VIEW system.fusion_block_modes IS 'the frames of this instance''s cache, by the mode of their pages';
COMMENT ON COLUMN system.fusion_block_modes.mode IS 'Null (also unused), Shared, Exclusive, or Protected while the page is due to leave';
REVOKE ALL ON system.fusion_block_modes FROM PUBLIC;
GRANT SELECT ON system.fusion_block_modes TO pgquorum_monitor;

-- sql/fusion/relation_sizes.sql
-- On a server with fusion storage, plans call these in place of the functions of pg_catalog with the same names.

CREATE FUNCTION pgquorum_internal.pg_relation_size(regclass, text) RETURNS bigint
LANGUAGE c VOLATILE STRICT PARALLEL SAFE AS 'MODULE_PATHNAME', 'pgquorum_relation_size';
COMMENT ON FUNCTION pgquorum_internal.pg_relation_size(regclass, text) IS 'pg_relation_size() with the fusion storage';
GRANT EXECUTE ON FUNCTION pgquorum_internal.pg_relation_size(regclass, text) TO PUBLIC;

CREATE FUNCTION pgquorum_internal.pg_table_size(regclass) RETURNS bigint
LANGUAGE c VOLATILE STRICT PARALLEL SAFE AS 'MODULE_PATHNAME', 'pgquorum_table_size';
COMMENT ON FUNCTION pgquorum_internal.pg_table_size(regclass) IS 'pg_table_size() with the fusion storage';
GRANT EXECUTE ON FUNCTION pgquorum_internal.pg_table_size(regclass) TO PUBLIC;

CREATE FUNCTION pgquorum_internal.pg_indexes_size(regclass) RETURNS bigint
LANGUAGE c VOLATILE STRICT PARALLEL SAFE AS 'MODULE_PATHNAME', 'pgquorum_indexes_size';
COMMENT ON FUNCTION pgquorum_internal.pg_indexes_size(regclass) IS 'pg_indexes_size() with the fusion storage';
GRANT EXECUTE ON FUNCTION pgquorum_internal.pg_indexes_size(regclass) TO PUBLIC;

CREATE FUNCTION pgquorum_internal.pg_total_relation_size(regclass) RETURNS bigint
LANGUAGE c VOLATILE STRICT PARALLEL SAFE AS 'MODULE_PATHNAME', 'pgquorum_total_relation_size';
COMMENT ON FUNCTION pgquorum_internal.pg_total_relation_size(regclass) IS 'pg_total_relation_size() with the fusion storage';
GRANT EXECUTE ON FUNCTION pgquorum_internal.pg_total_relation_size(regclass) TO PUBLIC;

-- sql/fusion/storage_setup.sql
-- For pgquorum rac init, which logs in to one node only. Granted to no role: they show and set a path.

CREATE FUNCTION pgquorum_internal.fusion_storages(OUT node_id text, OUT answers boolean, OUT directory text, OUT is_open boolean)
RETURNS SETOF record LANGUAGE c VOLATILE STRICT PARALLEL RESTRICTED AS 'MODULE_PATHNAME', 'pgquorum_view';
COMMENT ON FUNCTION pgquorum_internal.fusion_storages() IS 'the pgquorum.fusion_storage that is in force on each data node';

CREATE FUNCTION pgquorum_internal.set_fusion_storage(node text, directory text)
RETURNS void LANGUAGE c VOLATILE PARALLEL UNSAFE AS 'MODULE_PATHNAME', 'pgquorum_command';
COMMENT ON FUNCTION pgquorum_internal.set_fusion_storage(text, text) IS
  'does ALTER SYSTEM SET pgquorum.fusion_storage on a data node that has none';

REVOKE ALL ON FUNCTION pgquorum_internal.fusion_storages(), pgquorum_internal.set_fusion_storage(text, text) FROM PUBLIC;

-- sql/replication/event_triggers.sql
-- Multi-master: its event triggers are disabled until the database first enters a group. While any is enabled, PostgreSQL collects
-- the commands and dropped objects of every schema change.
--
-- A schema change that began without them must not meet a replicated table. So it holds a lock on replication_group, for which
-- creating or joining a group waits (extension/replication/ddl_targets.cpp).

CREATE FUNCTION pgquorum_internal.enable_event_triggers() RETURNS trigger
LANGUAGE plpgsql VOLATILE SECURITY DEFINER SET search_path = pg_catalog, pg_temp AS $$
BEGIN
  PERFORM pgquorum_internal.check_trigger_names(0);
  ALTER EVENT TRIGGER pgquorum_drops ENABLE ALWAYS;
  ALTER EVENT TRIGGER pgquorum_rewrites ENABLE ALWAYS;
  ALTER EVENT TRIGGER pgquorum_partitions ENABLE ALWAYS;
  ALTER EVENT TRIGGER pgquorum_sequences ENABLE ALWAYS;
  ALTER EVENT TRIGGER pgquorum_guards ENABLE;
  RETURN NULL;
END
$$;
REVOKE ALL ON FUNCTION pgquorum_internal.enable_event_triggers() FROM PUBLIC;

-- The update script runs this too. A site keeps its event triggers, and takes no lock here: it could deadlock with the workers.
-- Sizes are asked for because no snapshot hides them.
DO $$
BEGIN
  IF pg_catalog.pg_relation_size('pgquorum_internal.replication_group') > 0 THEN
    RETURN;
  END IF;
  CREATE TRIGGER enable_event_triggers BEFORE INSERT ON pgquorum_internal.replication_group
  EXECUTE FUNCTION pgquorum_internal.enable_event_triggers();
  ALTER TABLE pgquorum_internal.replication_group ENABLE ALWAYS TRIGGER enable_event_triggers;
  -- Again, under the lock of those statements.
  IF 0 = ALL (SELECT pg_catalog.pg_relation_size(('pgquorum_internal.' || name)::pg_catalog.regclass)
              FROM pg_catalog.unnest('{replication_group, replicated_table, replicated_sequence}'::text[]) name) THEN
    ALTER EVENT TRIGGER pgquorum_drops DISABLE;
    ALTER EVENT TRIGGER pgquorum_rewrites DISABLE;
    ALTER EVENT TRIGGER pgquorum_partitions DISABLE;
    ALTER EVENT TRIGGER pgquorum_sequences DISABLE;
    ALTER EVENT TRIGGER pgquorum_guards DISABLE;
  END IF;
END
$$;

-- sql/replication/folding_dump.sql
-- A dump has CRDT values of some generation, so it needs pgquorum_internal.folded_site. That schema holds secrets and stays closed, but
-- any role may run pg_dump. So this table is dumped in its place. It is always empty: rows come from the other one, and go to it.
CREATE TABLE system.folded_site_dump (
  generation integer,
  site_id integer,
  incarnation integer,
  in_use boolean,
  agreed_at timestamptz,
  CONSTRAINT restore_needs_its_trigger_enabled CHECK (false)
);
COMMENT ON TABLE system.folded_site_dump IS 'always empty; carries system.folded_sites() through pg_dump and a restore';
GRANT SELECT, INSERT ON system.folded_site_dump TO PUBLIC;

-- Not a view: pg_dump reads none.
CREATE FUNCTION system.folded_sites() RETURNS SETOF system.folded_site_dump
LANGUAGE sql STABLE SECURITY DEFINER SET search_path = pg_catalog, pg_temp
AS $$ SELECT generation, site_id, incarnation, in_use, agreed_at FROM pgquorum_internal.folded_site ORDER BY generation $$;
COMMENT ON FUNCTION system.folded_sites() IS 'for pg_dump: the departed sites whose entries in CRDT values are compacted';
GRANT EXECUTE ON FUNCTION system.folded_sites() TO PUBLIC;

SELECT pg_catalog.pg_extension_config_dump('system.folded_site_dump', 'UNION ALL SELECT * FROM system.folded_sites()');

-- With the caller's rights: anybody can restore a dump without such rows, and only a superuser one with them.
CREATE FUNCTION pgquorum_internal.restore_folded_site() RETURNS trigger
LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp AS $$
BEGIN
  INSERT INTO pgquorum_internal.folded_site (generation, site_id, incarnation, in_use, agreed_at) VALUES (NEW.*);
  RETURN NULL;
END
$$;
REVOKE ALL ON FUNCTION pgquorum_internal.restore_folded_site() FROM PUBLIC;

CREATE TRIGGER restore BEFORE INSERT ON system.folded_site_dump
FOR EACH ROW EXECUTE FUNCTION pgquorum_internal.restore_folded_site();
ALTER TABLE system.folded_site_dump ENABLE ALWAYS TRIGGER restore;

-- sql/replication/invalid_indexes.sql
-- Multi-master: what failed concurrent builds have left (extension/replication/invalid_index.h).

-- By name, as REINDEX CONCURRENTLY changes the OID. NULL: there are none. One that is being built is left to its own statement.
CREATE FUNCTION pgquorum_internal.invalid_indexes() RETURNS text[]
LANGUAGE plpgsql STABLE SET search_path = pg_catalog, pg_temp AS $$
BEGIN
  RETURN (SELECT array_agg(indexrelid::regclass::text) FROM pg_index
          WHERE NOT indisvalid AND NOT EXISTS (SELECT FROM pg_stat_progress_create_index WHERE relid = indrelid));
END
$$;

-- Before REINDEX of an index or table, of a schema or, with neither, of the database.
CREATE FUNCTION pgquorum_internal.check_reindex(named oid, schema oid) RETURNS void
LANGUAGE plpgsql STABLE SET search_path = pg_catalog, pg_temp AS $$
DECLARE
  invalid regclass := (
    SELECT min(c.oid) FROM pg_index JOIN pg_class c ON c.oid = indexrelid
    WHERE indisunique AND NOT indisvalid AND relkind = 'i' AND relnamespace = coalesce(schema, relnamespace)
      AND (named IS NULL OR named IN (c.oid, indrelid)
           OR named IN (SELECT pg_partition_ancestors(c.oid) UNION ALL SELECT pg_partition_ancestors(indrelid)))
      AND coalesce(pg_partition_root(indrelid), indrelid) IN (SELECT relation FROM pgquorum_internal.replicated_table));
BEGIN
  IF invalid IS NOT NULL THEN
    RAISE EXCEPTION 'cannot rebuild an invalid unique index of a replicated table' USING ERRCODE = '0A000',
      DETAIL = format('Index %s would be enforced at this site only.', invalid), HINT = 'Drop the index, and create it again.';
  END IF;
END
$$;

-- Those of them that are valid now are built at the other sites, which may lack them.
CREATE FUNCTION pgquorum_internal.share_rebuilt_indexes(names text[], search_path text) RETURNS void
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog, pg_temp AS $$
DECLARE
  i record;
BEGIN
  FOR i IN SELECT name, indexrelid, pg_get_userbyid(relowner) AS owner, t.relation
           FROM unnest(names) name JOIN pg_index ON indexrelid = to_regclass(name) JOIN pg_class c ON c.oid = indexrelid
                LEFT JOIN pgquorum_internal.replicated_table t ON t.relation = coalesce(pg_partition_root(indrelid), indrelid)
           WHERE indisvalid AND relkind = 'i' AND NOT relispartition AND pgquorum_internal.in_replicated_schema(relnamespace) LOOP
    PERFORM pgquorum_internal.end_schema_change(
      pgquorum_internal.begin_schema_change('REINDEX INDEX ' || i.name, i.owner, search_path, coalesce(i.relation, 0), 'object', '{}',
                                            array_remove(ARRAY[i.relation::oid], NULL), false, '{}', 0),
      format('DROP INDEX IF EXISTS %s; %s', i.name, pg_get_indexdef(i.indexrelid)));
  END LOOP;
END
$$;

-- For a joining site: the statements that leave those of them which all sites have. A dump omits them.
CREATE FUNCTION pgquorum_internal.describe_invalid_indexes() RETURNS jsonb
LANGUAGE sql STABLE SET search_path = pg_catalog, pg_temp AS $$
  SELECT coalesce(jsonb_agg(jsonb_build_object('name', name, 'relation', indrelid::regclass, 'statement',
    regexp_replace(pg_get_indexdef(indexrelid), '^CREATE (UNIQUE )?INDEX', '/* failed build */ \& CONCURRENTLY'))), '[]')
  FROM unnest(pgquorum_internal.invalid_indexes()) name JOIN pg_index ON indexrelid = to_regclass(name) JOIN pg_class c ON c.oid = indexrelid
  WHERE relkind = 'i' AND (pgquorum_internal.in_replicated_schema(relnamespace)
                           OR indisunique AND indrelid IN (SELECT relation FROM pgquorum_internal.replicated_table))
$$;

-- At that site. Nothing needs such an index but the statement that drops it, so a failure does not hold up the join.
CREATE FUNCTION pgquorum_internal.take_invalid_indexes(described jsonb) RETURNS void
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog, pg_temp SET pgquorum.replicate_ddl = off SET session_replication_role = replica AS $$
DECLARE
  i record;
BEGIN
  FOR i IN SELECT name, statement, pg_get_userbyid(relowner) AS owner
           FROM jsonb_to_recordset(described) d(name text, relation text, statement text) JOIN pg_class c ON c.oid = to_regclass(relation)
           WHERE to_regclass(name) IS NULL LOOP
    BEGIN
      PERFORM pgquorum_internal.run_dumped(i.owner, i.statement);
    EXCEPTION WHEN OTHERS THEN
      RAISE WARNING 'could not copy invalid index %', i.name USING ERRCODE = SQLSTATE, DETAIL = SQLERRM,
        HINT = 'Drop it at another site with DROP INDEX IF EXISTS.';
    END;
  END LOOP;
END
$$;

REVOKE ALL ON FUNCTION pgquorum_internal.describe_invalid_indexes(), pgquorum_internal.take_invalid_indexes(jsonb) FROM PUBLIC;
REVOKE ALL ON FUNCTION pgquorum_internal.invalid_indexes(), pgquorum_internal.check_reindex(oid, oid),
  pgquorum_internal.share_rebuilt_indexes(text[], text) FROM PUBLIC;

-- sql/replication/keyless_tables.sql
-- Multi-master: replicated tables without a key (docs/design/0032).

-- Their recent updates and deletes: an Entry of multimaster/keyless/history.h, or a mark. bgworkers/replication/metadata/row_history.cpp
-- knows the order of the columns.
CREATE TABLE pgquorum_internal.row_history (
  relation oid,
  value bytea,
  id bigint,                                    -- random
  commit_time bigint, site_id integer,          -- microseconds since 2000; NULL: those of the transaction that wrote this
  arrival_time bigint, arrival_site_id integer, -- the same
  arrivals integer NOT NULL,
  old_value bytea, new_value bytea,             -- of a removal
  own boolean NOT NULL,
  found boolean NOT NULL,
  old_texts text[], new_texts text[],
  PRIMARY KEY (relation, value, id)
);

CREATE FUNCTION pgquorum_internal.drop_history(target regclass) RETURNS boolean
LANGUAGE c VOLATILE STRICT PARALLEL UNSAFE AS '$libdir/pgquorum_replication', 'pgquorum_drop_history';
CREATE FUNCTION pgquorum_internal.sum_rows_before(target regclass, moment timestamptz) RETURNS text
LANGUAGE c VOLATILE STRICT PARALLEL UNSAFE AS '$libdir/pgquorum_replication', 'pgquorum_sum_rows_before';
COMMENT ON FUNCTION pgquorum_internal.sum_rows_before(regclass, timestamptz) IS 'number and hash of the rows that the table had at that moment';

-- Transactions whose rows a copy has brought, and which the stream must skip. Removed with the tombstones of their time.
CREATE TABLE pgquorum_internal.copied_transaction (
  relation oid,
  commit_time bigint, -- microseconds since 2000
  site_id integer,
  PRIMARY KEY (relation, commit_time, site_id)
);

CREATE FUNCTION pgquorum_internal.commit_time_of(writer xid) RETURNS bigint
LANGUAGE c STABLE STRICT PARALLEL UNSAFE AS '$libdir/pgquorum_replication', 'pgquorum_commit_time_of';
CREATE FUNCTION pgquorum_internal.commit_site_of(writer xid) RETURNS integer
LANGUAGE c STABLE STRICT PARALLEL UNSAFE AS '$libdir/pgquorum_replication', 'pgquorum_commit_site_of';
COMMENT ON FUNCTION pgquorum_internal.commit_time_of(xid) IS 'stamp_of().time, cheap enough for every row of a copy';
COMMENT ON FUNCTION pgquorum_internal.commit_site_of(xid) IS 'stamp_of().site, cheap enough for every row of a copy';

-- The transactions from `since` on whose rows are in the table, displaced, or dead letters.
CREATE FUNCTION pgquorum_internal.present_transactions(target regclass, since bigint, OUT "time" bigint, OUT site integer) RETURNS SETOF record
LANGUAGE sql VOLATILE SET search_path = pg_catalog, pg_temp AS $$
  SELECT pgquorum_internal.commit_time_of(w::xid), pgquorum_internal.commit_site_of(w::xid)
  FROM pgquorum_internal.query_as_owner(target, 'SELECT DISTINCT xmin FROM', '') w WHERE pgquorum_internal.commit_time_of(w::xid) >= since
  UNION SELECT (extract(epoch FROM written_at - '2000-01-01 00:00:00+00') * 1000000)::bigint, site_id
  FROM pgquorum_internal.displaced_row WHERE relation = target
  UNION SELECT (extract(epoch FROM remote_time - '2000-01-01 00:00:00+00') * 1000000)::bigint, remote_site_id
  FROM pgquorum_internal.dead_letter WHERE to_regclass(table_name) = target
$$;

-- The transactions that a stream has brought, but partly as dead letters.
CREATE FUNCTION pgquorum_internal.held_transactions(target regclass, OUT "time" bigint, OUT site integer) RETURNS SETOF record
LANGUAGE sql VOLATILE SET search_path = pg_catalog, pg_temp AS $$
  SELECT (extract(epoch FROM remote_time - '2000-01-01 00:00:00+00') * 1000000)::bigint, remote_site_id
  FROM pgquorum_internal.dead_letter WHERE to_regclass(table_name) = target
  EXCEPT SELECT commit_time, site_id FROM pgquorum_internal.copied_transaction WHERE relation = target
$$;

-- ---- displaced rows ------------------------------------------------------------------------------------------

CREATE FUNCTION pgquorum_internal.can_displace_keyless(target oid) RETURNS boolean
LANGUAGE plpgsql STABLE SET search_path = pg_catalog, pg_temp AS $$
BEGIN
  RETURN NOT EXISTS (SELECT FROM pgquorum_internal.replication_site WHERE is_outdated)
     AND NOT EXISTS (SELECT FROM pgquorum_internal.changeable_table WHERE relation = target AND NOT changeable)
     AND NOT EXISTS (SELECT FROM pg_constraint WHERE contype = 'f' AND confrelid IN (SELECT pgquorum_internal.parts_of(target)));
END
$$;

-- The rows that lack a parent which row `r` references. The parents that exist stay locked.
CREATE FUNCTION pgquorum_internal.orphans_like(target oid, r json, OUT child oid, OUT place tid, OUT reason text) RETURNS SETOF record
LANGUAGE sql VOLATILE SET search_path = pg_catalog, pg_temp AS $$
  SELECT l.*, format('foreign key constraint "%s": table %s has no row with %s', (c).conname, (c).confrelid::regclass, condition)
  FROM pgquorum_internal.missing_parents(target, r), pgquorum_internal.locate_rows((c).conrelid,
    format('WHERE %s FOR UPDATE', pgquorum_internal.reference_condition((c).conrelid, (c).conkey, (c).conffeqop, (c).conrelid, (c).conkey, r))) l
$$;

CREATE FUNCTION pgquorum_internal.renew_displaced_image(relation oid, key bytea) RETURNS void
LANGUAGE c VOLATILE STRICT PARALLEL UNSAFE AS '$libdir/pgquorum_replication', 'pgquorum_renew_displaced_image';

-- After a statement on a table that had no key. The others are the names of its columns by their numbers.
CREATE FUNCTION pgquorum_internal.adapt_displaced_keyless(target regclass, old_columns jsonb, new_columns jsonb) RETURNS void
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog, pg_temp AS $$
BEGIN
  IF NOT EXISTS (SELECT FROM pgquorum_internal.displaced_row WHERE relation = target) THEN
    RETURN;
  ELSIF pgquorum_internal.has_key(target) THEN
    RAISE EXCEPTION 'table "%" cannot get a key while it has displaced rows', target USING ERRCODE = '55000',
      HINT = 'system.displaced_rows lists them. Insert the rows that they reference, and they return.';
  END IF;
  UPDATE pgquorum_internal.displaced_row
  SET column_names = ARRAY(SELECT coalesce(new_columns ->> o.key, '')
                           FROM unnest(column_names) WITH ORDINALITY n(name, place) LEFT JOIN jsonb_each_text(old_columns) o ON o.value = n.name
                           ORDER BY n.place)
  WHERE relation = target;
  PERFORM pgquorum_internal.renew_displaced_image(relation, key) FROM pgquorum_internal.displaced_row WHERE relation = target;
END
$$;

REVOKE ALL ON FUNCTION pgquorum_internal.can_displace_keyless(oid), pgquorum_internal.orphans_like(oid, json),
  pgquorum_internal.renew_displaced_image(oid, bytea), pgquorum_internal.adapt_displaced_keyless(regclass, jsonb, jsonb) FROM PUBLIC;

-- ---- forgetting ----------------------------------------------------------------------------------------------

-- For a table that a schema change quiesces. Its rows and columns may then change in ways that the history does not show.
CREATE FUNCTION pgquorum_internal.settle_history(target regclass) RETURNS void
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog, pg_temp AS $$
BEGIN
  IF pgquorum_internal.drop_history(target) THEN
    PERFORM pgquorum_internal.require_no_dead_letters(target::text);
  END IF;
END
$$;

CREATE FUNCTION pgquorum_internal.tables_with_dead_letters() RETURNS text[]
LANGUAGE sql STABLE SECURITY DEFINER SET search_path = pg_catalog, pg_temp
AS $$ SELECT ARRAY(SELECT DISTINCT table_name FROM pgquorum_internal.dead_letter) $$;

-- Before and after a round of collect_tombstones(). The writers at a site with a dead letter have not seen that change, so all sites
-- must keep the table's history. NULL: a site has an older release, and nobody has a history.
CREATE FUNCTION pgquorum_internal.histories_to_keep() RETURNS text[]
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog, pg_temp AS $$
BEGIN
  IF NOT pgquorum_internal.all_sites_are_current() THEN
    RETURN NULL;
  END IF;
  RETURN ARRAY(SELECT DISTINCT unnest(a::text[])
               FROM unnest(pgquorum_internal.ask_all_sites('SELECT pgquorum_internal.tables_with_dead_letters()')) a);
END
$$;

-- At each site after that round. `earlier`: the stable line before it. Also lets tables of an older release be changed from now on.
CREATE FUNCTION pgquorum_internal.forget_history(earlier timestamptz, kept text[]) RETURNS void
LANGUAGE plpgsql VOLATILE SECURITY DEFINER SET search_path = pg_catalog, pg_temp AS $$
BEGIN
  IF EXISTS (SELECT FROM pgquorum_internal.replication_site WHERE copy_pending) THEN
    RETURN;
  END IF;
  INSERT INTO pgquorum_internal.changeable_table
  SELECT relation, true FROM pgquorum_internal.replicated_table r
  WHERE NOT EXISTS (SELECT FROM pg_index WHERE indrelid = relation AND indisprimary)
    AND NOT EXISTS (SELECT FROM pgquorum_internal.changeable_table c WHERE c.relation = r.relation)
  FOR KEY SHARE SKIP LOCKED ON CONFLICT DO NOTHING;
  DELETE FROM pgquorum_internal.row_history WHERE ctid IN (
    SELECT ctid FROM pgquorum_internal.row_history
    WHERE coalesce(commit_time, pgquorum_internal.commit_time_of(xmin)) < extract(epoch FROM earlier - '2000-01-01 00:00:00+00') * 1000000
      AND relation NOT IN (SELECT t FROM unnest(kept) name, to_regclass(name) t WHERE t IS NOT NULL)
    FOR UPDATE SKIP LOCKED);
END
$$;

-- ---- verification --------------------------------------------------------------------------------------------

CREATE FUNCTION pgquorum_internal.sum_keyless(name text, moment timestamptz) RETURNS text
LANGUAGE sql VOLATILE SECURITY DEFINER SET search_path = pg_catalog, pg_temp
AS $$ SELECT pgquorum_internal.sum_rows_before(pgquorum_internal.replicated_named(name), moment) $$;

-- Compares the table as it was before the call, which later changes do not alter. A difference has the key {}.
CREATE FUNCTION pgquorum_internal.verify_keyless(target regclass, patience interval) RETURNS pgquorum_internal.table_verdict
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog, pg_temp SET datestyle = 'ISO' SET timezone = 'UTC' AS $$
DECLARE
  t pgquorum_internal.verified_table := pgquorum_internal.verified_table(target);
  has_history boolean := pgquorum_internal.all_sites_are_current();  -- else it is insert-only
  moment timestamptz;
  answers text[];
  settled boolean;
BEGIN
  FOR attempt IN 1 .. 4 LOOP
    moment := CASE WHEN attempt % 2 = 1 THEN clock_timestamp() ELSE moment END;  -- the history of the first may be gone by the third
    settled := attempt = 1 OR pgquorum_internal.all_have_applied(patience);
    IF has_history THEN
      answers := pgquorum_internal.ask_all_sites(format('SELECT pgquorum_internal.sum_keyless(%L, %L)', t.name, moment));
    ELSE
      answers := pgquorum_internal.ask_all_owners('min(r)', t.name, format('SELECT count(*)::text || '' '' || coalesce(sum(%s), 0)::text FROM', t.hash),
                                                  format('WHERE coalesce(pg_xact_commit_timestamp(xmin) < %L, true)', moment));
    END IF;
    EXIT WHEN pgquorum_internal.all_equal(answers) OR NOT settled;
  END LOOP;
  RETURN (split_part(answers[1], ' ', 1)::bigint, true, ARRAY(
    SELECT (target::text, '{}', s, hashtextextended(a, 0), NULL, settled)::pgquorum_internal.row_difference
    FROM unnest(pgquorum_internal.all_sites(), answers) u(s, a) WHERE NOT pgquorum_internal.all_equal(answers)));
END
$$;

REVOKE ALL ON FUNCTION pgquorum_internal.commit_time_of(xid), pgquorum_internal.commit_site_of(xid),
  pgquorum_internal.present_transactions(regclass, bigint), pgquorum_internal.held_transactions(regclass),
  pgquorum_internal.drop_history(regclass), pgquorum_internal.sum_rows_before(regclass, timestamptz), pgquorum_internal.settle_history(regclass),
  pgquorum_internal.tables_with_dead_letters(), pgquorum_internal.histories_to_keep(),
  pgquorum_internal.forget_history(timestamptz, text[]), pgquorum_internal.sum_keyless(text, timestamptz),
  pgquorum_internal.verify_keyless(regclass, interval) FROM PUBLIC;
GRANT EXECUTE ON FUNCTION pgquorum_internal.commit_time_of(xid), pgquorum_internal.commit_site_of(xid) TO pgquorum_site;
GRANT EXECUTE ON FUNCTION pgquorum_internal.tables_with_dead_letters(), pgquorum_internal.forget_history(timestamptz, text[]),
  pgquorum_internal.sum_keyless(text, timestamptz) TO pgquorum_site;
GRANT SELECT ON pgquorum_internal.row_history TO pgquorum_site;

-- sql/replication/late_actions.sql
-- Multi-master: referential actions that the site which wrote a row carries out afterwards (bgworkers/replication/apply/late_actions.h).

CREATE TABLE pgquorum_internal.changed_parent (
  reference bigint PRIMARY KEY,             -- hash of the value
  relation oid NOT NULL,
  parent_key bytea NOT NULL,                -- that the row has now
  updated boolean NOT NULL,                 -- it lost the value by an update
  deleted boolean NOT NULL,                 -- then or since; with neither, a copy has told that it is gone
  commit_time bigint NOT NULL,              -- of the change; microseconds since 2000
  in_pass boolean NOT NULL DEFAULT false,   -- unchanged since the last pass through the rows began
  awaited_at timestamptz,                   -- NULL: no pass has seen it
  confirmed integer[] NOT NULL DEFAULT '{}', -- sites whose commits up to awaited_at are applied here
  failures integer NOT NULL DEFAULT 0
);
CREATE INDEX changed_parent_key ON pgquorum_internal.changed_parent (relation, parent_key);
COMMENT ON TABLE pgquorum_internal.changed_parent IS
  'the last row that had a referenced value; an entry stays only while a displaced or adjusted row waits for its action';

-- A key update comes as a delete and an insert with one commit time, which may be applied in either order.
CREATE FUNCTION pgquorum_internal.note_changed_parent(hash bigint, parent oid, old_key bytea, new_key bytea, updates boolean,
  deletes boolean, site integer, committed bigint) RETURNS void
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog, pg_temp AS $$
BEGIN
  IF deletes AND (SELECT is_outdated FROM pgquorum_internal.replication_site WHERE site_id = site) THEN
    RETURN;  -- it does not tell a key update from a delete
  END IF;
  UPDATE pgquorum_internal.changed_parent
  SET parent_key = new_key, deleted = deletes, commit_time = committed, in_pass = false, awaited_at = NULL, confirmed = '{}'
  WHERE relation = parent AND parent_key = old_key AND (deletes OR new_key <> old_key) AND (NOT deleted OR commit_time = committed);
  INSERT INTO pgquorum_internal.changed_parent AS c VALUES (hash, parent, new_key, updates, deletes, committed)
  ON CONFLICT (reference) DO UPDATE
  SET parent_key = new_key, deleted = deletes, commit_time = committed, in_pass = false, awaited_at = NULL, confirmed = '{}',
      updated = updates, failures = 0
  WHERE NOT deletes OR c.commit_time <> committed;
END
$$;

CREATE FUNCTION pgquorum_internal.is_due(entry pgquorum_internal.changed_parent) RETURNS boolean
LANGUAGE sql STABLE SET search_path = pg_catalog, pg_temp
AS $$ SELECT entry.confirmed @> ARRAY(SELECT site_id FROM pgquorum_internal.replication_site) $$;

-- The end of what that site has committed; 0/0 if no entry waits for it.
CREATE FUNCTION pgquorum_internal.awaited_position(site integer) RETURNS pg_lsn
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog, pg_temp AS $$
BEGIN
  RETURN coalesce((SELECT pgquorum_internal.ask_site(conninfo, 'SELECT pgquorum_internal.snapshot_end()')
                   FROM pgquorum_internal.replication_site WHERE site_id = site
                     AND EXISTS (SELECT FROM pgquorum_internal.changed_parent WHERE awaited_at < clock_timestamp()
                                   AND site <> ALL (confirmed))), '0/0');
END
$$;

-- The functions below skip entries that an applied transaction is changing: it starts them afresh.

CREATE FUNCTION pgquorum_internal.confirm_applied(site integer, asked_at timestamptz) RETURNS void
LANGUAGE sql VOLATILE SET search_path = pg_catalog, pg_temp AS $$
  UPDATE pgquorum_internal.changed_parent SET confirmed = confirmed || site WHERE reference IN (
    SELECT reference FROM pgquorum_internal.changed_parent WHERE awaited_at < asked_at AND site <> ALL (confirmed) FOR UPDATE SKIP LOCKED)
$$;

-- Whether the worker for that site has to go through the rows.
CREATE FUNCTION pgquorum_internal.begin_late_actions(site integer) RETURNS boolean
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog, pg_temp AS $$
BEGIN
  IF site IS DISTINCT FROM (SELECT min(site_id) FROM pgquorum_internal.replication_site)
     OR EXISTS (SELECT FROM pgquorum_internal.replication_site WHERE copy_pending)  -- its orphans are found at its end
     OR NOT EXISTS (SELECT FROM pgquorum_internal.changed_parent c WHERE awaited_at IS NULL OR pgquorum_internal.is_due(c)) THEN
    RETURN false;
  END IF;
  UPDATE pgquorum_internal.changed_parent SET in_pass = true, awaited_at = coalesce(awaited_at, clock_timestamp())
  WHERE reference IN (SELECT reference FROM pgquorum_internal.changed_parent WHERE NOT in_pass FOR UPDATE SKIP LOCKED);
  RETURN true;
END
$$;

-- With the entries that rows still need. `waiting` NULL: any may be needed. Failed actions are tried again, at least once a minute.
CREATE FUNCTION pgquorum_internal.end_late_actions(waiting bigint[], failed bigint[]) RETURNS void
LANGUAGE sql VOLATILE SET search_path = pg_catalog, pg_temp AS $$
  DELETE FROM pgquorum_internal.changed_parent WHERE waiting IS NOT NULL AND reference IN (
    SELECT reference FROM pgquorum_internal.changed_parent
    WHERE in_pass AND reference NOT IN (SELECT unnest(waiting || failed)) FOR UPDATE SKIP LOCKED);
  UPDATE pgquorum_internal.changed_parent
  SET failures = least(failures + 1, 6), confirmed = '{}', awaited_at = clock_timestamp() + least(2 ^ failures, 55) * interval '1 second'
  WHERE reference IN (SELECT reference FROM pgquorum_internal.changed_parent
                      WHERE in_pass AND reference IN (SELECT unnest(failed) EXCEPT SELECT unnest(waiting)) FOR UPDATE SKIP LOCKED);
  -- An action whose row stayed displaced did not know its own commit time.
  UPDATE pgquorum_internal.displaced_row SET written_at = pg_xact_commit_timestamp(xmin) WHERE written_at < '2000-01-01 00:00:00+00';
$$;

REVOKE ALL ON FUNCTION pgquorum_internal.note_changed_parent(bigint, oid, bytea, bytea, boolean, boolean, integer, bigint),
  pgquorum_internal.is_due(pgquorum_internal.changed_parent), pgquorum_internal.awaited_position(integer),
  pgquorum_internal.confirm_applied(integer, timestamptz), pgquorum_internal.begin_late_actions(integer),
  pgquorum_internal.end_late_actions(bigint[], bigint[]) FROM PUBLIC;

-- sql/replication/membership_lock.sql
-- Multi-master: no site comes or goes while a transaction works at all of them.
--
-- A lock on replication_site would also stop the apply workers, which record their peers' state there. After a failover, the
-- transaction waits for just that work.

CREATE TABLE pgquorum_internal.membership_lock ();
COMMENT ON TABLE pgquorum_internal.membership_lock IS 'always empty; SHARE mode keeps the set of sites as it is, ROW EXCLUSIVE changes it';

CREATE FUNCTION pgquorum_internal.lock_membership() RETURNS trigger
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog, pg_temp AS $$
BEGIN
  LOCK TABLE pgquorum_internal.membership_lock IN ROW EXCLUSIVE MODE;
  RETURN NULL;
END
$$;
REVOKE ALL ON FUNCTION pgquorum_internal.lock_membership() FROM PUBLIC;

CREATE TRIGGER lock_membership BEFORE INSERT OR DELETE OR UPDATE OF site_id ON pgquorum_internal.replication_site
FOR EACH STATEMENT EXECUTE FUNCTION pgquorum_internal.lock_membership();
ALTER TABLE pgquorum_internal.replication_site ENABLE ALWAYS TRIGGER lock_membership;

-- sql/replication/merging_columns.sql
-- Multi-master: ordinary columns that merge as counters, and schema changes of them and of CRDT columns (docs/design/0019).

-- The constraints of a table that use crdt.is_counter(), and the column that each declares; NULL: it has another form.
-- bgworkers/replication/metadata/counter_columns.cpp finds the same columns.
CREATE FUNCTION pgquorum_internal.counter_constraints(relation regclass, OUT declaration pg_constraint, OUT counter pg_attribute)
RETURNS SETOF record LANGUAGE plpgsql STABLE SET search_path = pg_catalog, pg_temp SET quote_all_identifiers = off AS $$
BEGIN
  FOR declaration IN SELECT * FROM pg_constraint WHERE conrelid = relation AND contype = 'c' LOOP
    CONTINUE WHEN NOT EXISTS (
      SELECT FROM pg_depend d JOIN pg_proc p ON d.refclassid = 'pg_proc'::regclass AND p.oid = d.refobjid
      WHERE d.classid = 'pg_constraint'::regclass AND d.objid = declaration.oid
        AND p.proname = 'is_counter' AND p.pronamespace = 'crdt'::regnamespace);
    SELECT * INTO counter FROM pg_attribute WHERE attrelid = relation AND attnum = declaration.conkey[1]
      AND pg_get_expr(declaration.conbin, relation) = format('crdt.is_counter(%I)', attname);
    RETURN NEXT;
  END LOOP;
END
$$;

CREATE FUNCTION pgquorum_internal.counter_columns(relation regclass) RETURNS name[]
LANGUAGE plpgsql STABLE SET search_path = pg_catalog, pg_temp AS $$
BEGIN
  IF NOT pgquorum_internal.has_checks(relation) THEN
    RETURN '{}';
  END IF;
  RETURN ARRAY(SELECT DISTINCT (counter).attname FROM pgquorum_internal.counter_constraints(relation) WHERE (counter).attnum > 0 ORDER BY 1);
END
$$;

-- Returns whether a table has counters. Raises if they cannot merge.
CREATE FUNCTION pgquorum_internal.check_counters(target regclass, rules pgquorum_internal.table_rules) RETURNS boolean
LANGUAGE plpgsql STABLE SET search_path = pg_catalog, pg_temp AS $$
DECLARE
  part regclass;
  declaration pg_constraint;
  counter pg_attribute;
  c record;
  problem text;
  advice text;
BEGIN
  FOR c IN SELECT p, k.* FROM pgquorum_internal.parts_of(target) p, pgquorum_internal.counter_constraints(p) k ORDER BY p <> target LOOP
    part := c.p;
    declaration := c.declaration;
    counter := c.counter;
    IF counter.attnum IS NULL OR counter.attgenerated <> '' THEN
      problem := 'It must call crdt.is_counter() for a column of type smallint, integer, bigint or numeric that is not generated, and do nothing else.';
      advice := 'Write CHECK (crdt.is_counter(column)), and other conditions as constraints of their own.';
    ELSIF NOT declaration.convalidated THEN
      problem := 'It is not validated.';
      advice := 'Leave out NOT VALID.';
    ELSIF part <> target AND counter.attname <> ALL (pgquorum_internal.counter_columns(target)) THEN
      problem := 'It belongs to one partition only.';
      advice := format('Add it to %s instead.', target);
    ELSIF EXISTS (SELECT FROM pg_index WHERE indrelid = part AND indisunique
                  AND counter.attnum = ANY ((indkey::smallint[])[0:indnkeyatts - 1])) THEN
      problem := format('Column "%s" is part of a key or unique index.', counter.attname);
      advice := 'Count in another column.';
    END IF;
    IF problem IS NOT NULL THEN
      RAISE EXCEPTION 'constraint "%" of table "%" cannot declare a counter', declaration.conname, part
        USING ERRCODE = '42P16', DETAIL = problem, HINT = advice;
    END IF;
  END LOOP;
  IF part IS NOT NULL THEN
    PERFORM pgquorum_internal.check_strategy(rules, true);
  END IF;
  RETURN part IS NOT NULL;
END
$$;

-- For each row that does not show its sums: its `key`, and the numbers `shown` and the `sums` of those counters, as texts by column name.
CREATE FUNCTION pgquorum_internal.unshown_sums(target regclass) RETURNS json
LANGUAGE c VOLATILE STRICT PARALLEL UNSAFE AS '$libdir/pgquorum_replication', 'pgquorum_unshown_sums';

CREATE FUNCTION pgquorum_internal.refuse_losing_counts(target regclass, unshown jsonb) RETURNS void
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog, pg_temp AS $$
BEGIN
  RAISE EXCEPTION 'the migration would lose counts of table "%"', target USING ERRCODE = '55000',
    DETAIL = format('Row %s shows %s in place of the sums %s.', unshown -> 'key', unshown -> 'shown', unshown -> 'sums'),
    HINT = 'First update the row so that its sums are valid, widen the column, or keep the numbers shown with system.repair_row().';
END
$$;

-- Before the metadata of a table is dropped: writes the unshown_sums() from before the statement into their rows, or raises.
CREATE FUNCTION pgquorum_internal.store_sums(target regclass, all_unshown jsonb) RETURNS void
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog, pg_temp SET session_replication_role = replica AS $$
DECLARE
  unshown jsonb;
  assignments text;
  unchanged text;
BEGIN
  FOR unshown IN SELECT jsonb_array_elements(all_unshown) LOOP
    SELECT string_agg(format('%I = %L', key, value), ', '), string_agg(format('%I IS NOT DISTINCT FROM %L', key, unshown -> 'shown' ->> key), ' AND ')
    INTO assignments, unchanged FROM jsonb_each_text(unshown -> 'sums') WHERE key = ANY (pgquorum_internal.counter_columns(target));
    CONTINUE WHEN assignments IS NULL;
    PERFORM FROM pgquorum_internal.query_as_owner(target, 'UPDATE', format('SET %s WHERE %s AND %s RETURNING 1', assignments, unchanged,
      (SELECT string_agg(format('%I = %L', key, value), ' AND ') FROM jsonb_each_text(unshown -> 'key'))));
    IF NOT FOUND AND pgquorum_internal.has_rows(target) THEN
      RAISE data_exception;
    END IF;
  END LOOP;
EXCEPTION WHEN data_exception OR check_violation OR undefined_column THEN
  PERFORM pgquorum_internal.refuse_losing_counts(target, unshown);
END
$$;

REVOKE ALL ON FUNCTION pgquorum_internal.unshown_sums(regclass), pgquorum_internal.refuse_losing_counts(regclass, jsonb),
  pgquorum_internal.store_sums(regclass, jsonb) FROM PUBLIC;

-- What the row metadata of a table depends on. `limits` are what may keep a row from showing the sums of its counters.
CREATE FUNCTION pgquorum_internal.merging_state(target regclass) RETURNS jsonb
LANGUAGE plpgsql STABLE SET search_path = pg_catalog, pg_temp AS $$
DECLARE
  counters jsonb;
  limits oid[] := '{}';
BEGIN
  IF pgquorum_internal.has_checks(target) THEN
    counters := (SELECT jsonb_object_agg(coalesce((counter).attnum, 0), (counter).atttypmod) FROM pgquorum_internal.counter_constraints(target));
    limits := ARRAY(SELECT c.oid FROM pgquorum_internal.parts_of(target) p JOIN pg_constraint c ON c.conrelid = p
                    WHERE counters IS NOT NULL AND c.contype = 'c' AND (p = target OR c.coninhcount = 0));
  END IF;
  RETURN jsonb_build_object('crdt', pgquorum_internal.merging_columns(target), 'counters', counters, 'limits', limits);
END
$$;

-- Gives a table the triggers that its columns need now. The application's event triggers do not fire.
CREATE FUNCTION pgquorum_internal.renew_triggers(target regclass, declared pgquorum_internal.table_rules) RETURNS void
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog, pg_temp SET pgquorum.replicate_ddl = off SET session_replication_role = replica
SET client_min_messages = warning AS $$
BEGIN
  PERFORM pgquorum_internal.put_row_guard(target, pgquorum_internal.guard_arguments(target, declared));
  IF pgquorum_internal.has_merging_columns(target) THEN
    PERFORM pgquorum_internal.check_strategy(pgquorum_internal.effective_rules(declared), true);
    EXECUTE format('CREATE OR REPLACE TRIGGER zz_pgquorum_assign BEFORE UPDATE ON %s FOR EACH ROW EXECUTE FUNCTION crdt.assign()', target);
  ELSE
    EXECUTE format('DROP TRIGGER IF EXISTS zz_pgquorum_assign ON %s', target);
  END IF;
END
$$;

-- After a statement, with merging_state() from before it. Returns whether the table's rows and their metadata must start afresh.
CREATE FUNCTION pgquorum_internal.adapt_merging(target regclass, before jsonb) RETURNS boolean
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog, pg_temp AS $$
DECLARE
  state jsonb := pgquorum_internal.merging_state(target);
  declared pgquorum_internal.table_rules;
BEGIN
  IF state = before AND state -> 'counters' = 'null' AND pg_partition_root(target) IS NULL THEN
    RETURN false;
  END IF;
  declared := (SELECT pgquorum_internal.rules_of(r) FROM pgquorum_internal.replicated_table r WHERE r.relation = target);
  IF state - 'limits' <> before - 'limits' THEN
    PERFORM pgquorum_internal.renew_triggers(target, declared);
    RETURN true;
  END IF;
  PERFORM pgquorum_internal.check_counters(target, pgquorum_internal.effective_rules(declared));
  RETURN NOT state -> 'limits' @> (before -> 'limits');
END
$$;

-- Of a table that a statement has made replicated, such as a detached partition. The sites would each take its numbers for the
-- inserts of other sites, and add them up.
CREATE FUNCTION pgquorum_internal.brings_counts(target regclass) RETURNS boolean
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog, pg_temp AS $$
BEGIN
  RETURN pgquorum_internal.counter_columns(target) <> '{}' AND pgquorum_internal.has_rows(target);
END
$$;

REVOKE ALL ON FUNCTION pgquorum_internal.counter_constraints(regclass), pgquorum_internal.counter_columns(regclass),
  pgquorum_internal.check_counters(regclass, pgquorum_internal.table_rules), pgquorum_internal.merging_state(regclass),
  pgquorum_internal.renew_triggers(regclass, pgquorum_internal.table_rules), pgquorum_internal.adapt_merging(regclass, jsonb),
  pgquorum_internal.brings_counts(regclass) FROM PUBLIC;

-- sql/replication/referential_actions.sql
-- Multi-master: referential actions for a row that was written while another site deleted or changed its parent
-- (docs/design/0019-rows-that-do-not-go-together.md).

CREATE TABLE pgquorum_internal.adjusted_row (
  relation oid,
  key bytea,
  reference bigint,
  PRIMARY KEY (relation, key, reference)
);
CREATE INDEX adjusted_row_reference ON pgquorum_internal.adjusted_row (reference);
COMMENT ON TABLE pgquorum_internal.adjusted_row IS 'rows that are in their tables, but not as they were written; row_state has the write';
COMMENT ON COLUMN pgquorum_internal.adjusted_row.reference IS
  'hash of a missing value for which the row shows null or a default; 0: the row lacks its own commit timestamp';

CREATE FUNCTION pgquorum_internal.keep_reference_cleared(relation oid, key bytea, reference bigint) RETURNS void
LANGUAGE c VOLATILE STRICT PARALLEL UNSAFE AS '$libdir/pgquorum_replication', 'pgquorum_keep_reference_cleared';

-- Before a schema change of quiesced tables. It may drop or replace the foreign key that has cleared a reference.
CREATE FUNCTION pgquorum_internal.keep_references_cleared(tables oid[]) RETURNS void
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog, pg_temp AS $$
BEGIN
  PERFORM pgquorum_internal.keep_reference_cleared(relation, key, reference) FROM pgquorum_internal.adjusted_row
  WHERE relation = ANY (tables) AND reference <> 0;
END
$$;

-- Whether all sites answer that they have displaced the version which this one has.
CREATE FUNCTION pgquorum_internal.is_displaced_everywhere(target oid, row_key bytea) RETURNS boolean
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog, pg_temp SET datestyle = 'ISO' SET timezone = 'UTC' SET bytea_output = 'hex' AS $$
DECLARE
  written timestamptz := (SELECT written_at FROM pgquorum_internal.displaced_row WHERE relation = target AND key = row_key);
BEGIN
  -- A connection to a site that is cut off might take long to fail.
  IF EXISTS (SELECT FROM pgquorum_internal.replication_site LEFT JOIN pgquorum_internal.replication_activity a USING (site_id)
             WHERE a.state IS NULL OR a.state = 'connecting') THEN
    RETURN false;
  END IF;
  RETURN '1' = ALL (pgquorum_internal.ask_all_sites(format(
    'SELECT count(*) FROM pgquorum_internal.displaced_row WHERE relation = %L::regclass AND key = %L AND written_at = %L',
    target::regclass, row_key, written)));
EXCEPTION WHEN OTHERS THEN
  RETURN false;
END
$$;

-- Whether a displaced row may be deleted with its rival. With three sites, it may be displaced only because the update that has
-- freed its value is late here. That is excluded once all sites have applied what was written before it was displaced.
CREATE FUNCTION pgquorum_internal.is_settled_rival(target oid, row_key bytea) RETURNS boolean
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog, pg_temp AS $$
BEGIN
  IF (SELECT count(*) <= 1 FROM pgquorum_internal.replication_site)
     OR EXISTS (SELECT FROM pgquorum_internal.displaced_row, pgquorum_internal.replication_group
                WHERE relation = target AND key = row_key AND displaced_at < deletions_forgotten_before) THEN
    RETURN true;
  END IF;
  RETURN pgquorum_internal.is_displaced_everywhere(target, row_key);
END
$$;

CREATE FUNCTION pgquorum_internal.delete_cascaded_rows(before timestamptz) RETURNS void
LANGUAGE c VOLATILE STRICT PARALLEL UNSAFE AS '$libdir/pgquorum_replication', 'pgquorum_delete_cascaded_rows';

-- Deletes the displaced rows that ON DELETE CASCADE would have deleted. Every site has applied what was written before `line`, so the
-- parent of such a row is not on its way, unless it is a dead letter or has yet to be copied. Only rows that all sites have displaced go.
CREATE FUNCTION pgquorum_internal.finish_cascades(line timestamptz) RETURNS void
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog, pg_temp SET lock_timeout = '500ms' AS $$
BEGIN
  IF EXISTS (SELECT FROM pgquorum_internal.displaced_row)
     AND NOT EXISTS (SELECT FROM pgquorum_internal.dead_letter) AND NOT EXISTS (SELECT FROM pgquorum_internal.pending_copy)
     AND NOT EXISTS (SELECT FROM pgquorum_internal.replication_site WHERE copy_pending)
     AND (SELECT takes_writes FROM pgquorum_internal.replication_group) THEN
    PERFORM pgquorum_internal.delete_cascaded_rows(line);
  END IF;
EXCEPTION WHEN lock_not_available OR deadlock_detected THEN
  NULL;  -- the next round does it
END
$$;

REVOKE ALL ON FUNCTION pgquorum_internal.keep_reference_cleared(oid, bytea, bigint), pgquorum_internal.keep_references_cleared(oid[]),
  pgquorum_internal.is_displaced_everywhere(oid, bytea), pgquorum_internal.is_settled_rival(oid, bytea),
  pgquorum_internal.delete_cascaded_rows(timestamptz), pgquorum_internal.finish_cascades(timestamptz) FROM PUBLIC;

-- sql/replication/replicated_ddl_each_site.sql
-- Multi-master: what every site does for a schema change, the issuing one included (docs/design/0033-migrations.md).

CREATE FUNCTION pgquorum_internal.run_as_issuer(role name, statement text, settings text[], transaction_start timestamptz,
  statement_start timestamptz) RETURNS void
LANGUAGE c VOLATILE STRICT PARALLEL UNSAFE AS '$libdir/pgquorum_replication', 'pgquorum_run_as_issuer';
CREATE FUNCTION pgquorum_internal.pause_writers(milliseconds integer) RETURNS void
LANGUAGE c VOLATILE STRICT PARALLEL UNSAFE AS '$libdir/pgquorum_replication', 'pgquorum_pause_writers';
CREATE FUNCTION pgquorum_internal.store_rows(target regclass, deleted boolean, count integer, names text[], "values" text[]) RETURNS void
LANGUAGE c VOLATILE STRICT PARALLEL UNSAFE AS '$libdir/pgquorum_replication', 'pgquorum_store_rows';
CREATE FUNCTION pgquorum_internal.store_changes(target regclass, steps text, old_names text[], new_names text[], "values" text[]) RETURNS void
LANGUAGE c VOLATILE STRICT PARALLEL UNSAFE AS '$libdir/pgquorum_replication', 'pgquorum_store_changes';
CREATE FUNCTION pgquorum_internal.reserve_origins(issuer integer) RETURNS text
LANGUAGE c VOLATILE STRICT PARALLEL UNSAFE AS '$libdir/pgquorum_replication', 'pgquorum_reserve_origins';
CREATE FUNCTION pgquorum_internal.pass_barrier(sites integer[], milliseconds integer) RETURNS boolean
LANGUAGE c VOLATILE STRICT PARALLEL UNSAFE AS '$libdir/pgquorum_replication', 'pgquorum_pass_barrier';
CREATE FUNCTION pgquorum_internal.as_replica(query text) RETURNS text
LANGUAGE c VOLATILE STRICT PARALLEL UNSAFE AS '$libdir/pgquorum_replication', 'pgquorum_as_replica';
COMMENT ON FUNCTION pgquorum_internal.as_replica(text) IS
  'runs functions that set session_replication_role = replica, which would else discard all cached plans of the session';
CREATE FUNCTION pgquorum_internal.reset_rows(target regclass, keep boolean) RETURNS void
LANGUAGE c VOLATILE STRICT PARALLEL UNSAFE AS '$libdir/pgquorum_replication', 'pgquorum_reset_rows';
COMMENT ON FUNCTION pgquorum_internal.reset_rows(regclass, boolean) IS
  'drops the row metadata of a table, and deletes its rows or makes them this transaction''s';

-- The settings that decide what a statement means.
CREATE FUNCTION pgquorum_internal.statement_settings() RETURNS text[] LANGUAGE sql IMMUTABLE AS $$
  SELECT '{array_nulls, backslash_quote, bytea_output, check_function_bodies, datestyle, default_table_access_method,
           default_text_search_config, default_toast_compression, extra_float_digits, intervalstyle, lock_timeout, search_path,
           standard_conforming_strings, timezone, transform_null_equals, xmloption}'::pg_catalog.text[]
$$;

CREATE FUNCTION pgquorum_internal.in_replicated_schema(schema oid) RETURNS boolean
LANGUAGE plpgsql STABLE SET search_path = pg_catalog, pg_temp AS $$
BEGIN
  RETURN EXISTS (SELECT FROM pgquorum_internal.replicated_schema JOIN pg_namespace n ON nspname = schema_name WHERE n.oid = schema);
END
$$;

-- Relations on which this transaction holds a lock of one of these modes.
CREATE FUNCTION pgquorum_internal.locked_relations(VARIADIC modes text[]) RETURNS oid[]
LANGUAGE c VOLATILE STRICT PARALLEL UNSAFE AS '$libdir/pgquorum_replication', 'pgquorum_locked_relations';

-- Replicated tables and partitions whose rows this transaction has changed. `file`: the new one if it has rewritten or truncated
-- it, else 0. `writes`: how many rows it has written.
CREATE FUNCTION pgquorum_internal.part_states(OUT relation oid, OUT part oid, OUT file oid, OUT writes bigint) RETURNS SETOF record
LANGUAGE c VOLATILE PARALLEL UNSAFE AS '$libdir/pgquorum_replication', 'pgquorum_part_states';

-- Tables that are not replicated, and that commands from `since` on have created (`former_schema` 0), moved or detached.
CREATE FUNCTION pgquorum_internal.arrived_tables(since bigint, OUT relation oid, OUT schema oid, OUT former_schema oid, OUT was_partition boolean)
RETURNS SETOF record LANGUAGE c VOLATILE STRICT PARALLEL UNSAFE AS '$libdir/pgquorum_replication', 'pgquorum_arrived_tables';

-- ---- locks and rows ------------------------------------------------------------------------------------------

CREATE FUNCTION pgquorum_internal.lock_tables(exclusive text[], blocked text[], timeout text) RETURNS void
LANGUAGE plpgsql VOLATILE SECURITY DEFINER SET search_path = pg_catalog, pg_temp SET lock_timeout = 0 AS $$
DECLARE
  name text;
  locked text[] := '{}';
BEGIN
  PERFORM set_config('lock_timeout', timeout, true);
  FOREACH name IN ARRAY exclusive || blocked LOOP
    CONTINUE WHEN name = ANY (locked);
    locked := locked || name;
    EXECUTE format('LOCK TABLE %s IN %s MODE', pgquorum_internal.check_site_access(name::regclass),
                   CASE WHEN name = ANY (exclusive) THEN 'ACCESS EXCLUSIVE' ELSE 'SHARE ROW EXCLUSIVE' END);
    PERFORM pgquorum_internal.settle_history(name::regclass);
  END LOOP;
END
$$;

-- Whether the other sites have applied what can be seen here. Only for a transaction during which no site can join.
CREATE FUNCTION pgquorum_internal.others_have_caught_up(timeout interval) RETURNS boolean
LANGUAGE plpgsql VOLATILE SECURITY DEFINER SET search_path = pg_catalog, pg_temp AS $$
BEGIN
  RETURN pgquorum_internal.pass_barrier(ARRAY(SELECT site_id FROM pgquorum_internal.replication_site),
                                        (1000 * extract(epoch FROM timeout))::integer);
END
$$;

CREATE FUNCTION pgquorum_internal.has_dead_letters(name text) RETURNS boolean
LANGUAGE plpgsql STABLE SET search_path = pg_catalog, pg_temp AS $$
BEGIN
  RETURN EXISTS (SELECT FROM pgquorum_internal.dead_letter WHERE table_name IN (name, array_to_string(parse_ident(name), '.')));
END
$$;

-- Of a table that is dropped or leaves the group. They would be applied to the next one of that name.
CREATE FUNCTION pgquorum_internal.forget_dead_letters(name text) RETURNS void
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog, pg_temp AS $$
BEGIN
  DELETE FROM pgquorum_internal.dead_letter WHERE table_name IN (name, array_to_string(parse_ident(name), '.'));
END
$$;
REVOKE ALL ON FUNCTION pgquorum_internal.forget_dead_letters(text) FROM PUBLIC;

-- A dead letter would later overwrite rows whose age is lost, or look for a name that is gone.
CREATE FUNCTION pgquorum_internal.require_no_dead_letters(name text) RETURNS void
LANGUAGE plpgsql STABLE SET search_path = pg_catalog, pg_temp AS $$
BEGIN
  IF pgquorum_internal.has_dead_letters(name) THEN
    RAISE EXCEPTION 'table "%" has dead letters at site %', name, (SELECT site_id FROM pgquorum_internal.replication_group)
      USING ERRCODE = '55000', DETAIL = 'They could not be applied after this schema change.',
      HINT = 'Retry or discard them first; system.replication_dead_letters at that site lists them.';
  END IF;
END
$$;

-- `steps`: a letter for each change (bgworkers/replication/ddl/branch_rows.h).
CREATE FUNCTION pgquorum_internal.receive_changes(name text, steps text, old_names text[], new_names text[], "values" text[]) RETURNS void
LANGUAGE plpgsql VOLATILE SECURITY DEFINER SET search_path = pg_catalog, pg_temp AS $$
DECLARE
  target regclass := pgquorum_internal.replicated_named(name);
BEGIN
  PERFORM pgquorum_internal.require_no_dead_letters(name), pgquorum_internal.store_changes(target, steps, old_names, new_names, "values");
  PERFORM pgquorum_internal.forget_displaced(name) WHERE EXISTS (SELECT FROM pgquorum_internal.displaced_row WHERE relation = target);
END
$$;

CREATE FUNCTION pgquorum_internal.receive_rows(name text, deleted boolean, count integer, names text[], "values" text[]) RETURNS void
LANGUAGE plpgsql VOLATILE SECURITY DEFINER SET search_path = pg_catalog, pg_temp AS $$
DECLARE
  target regclass := pgquorum_internal.replicated_named(name);
BEGIN
  PERFORM pgquorum_internal.require_no_dead_letters(name), pgquorum_internal.store_rows(target, deleted, count, names, "values");
  PERFORM pgquorum_internal.forget_displaced(name) WHERE EXISTS (SELECT FROM pgquorum_internal.displaced_row WHERE relation = target);
END
$$;

CREATE FUNCTION pgquorum_internal.replicated_named(name text) RETURNS regclass
LANGUAGE plpgsql STABLE SET search_path = pg_catalog, pg_temp AS $$
BEGIN
  IF NOT EXISTS (SELECT FROM pgquorum_internal.replicated_table WHERE relation = name::regclass) THEN
    RAISE EXCEPTION 'table "%" is not replicated at site %', name, (SELECT site_id FROM pgquorum_internal.replication_group)
      USING ERRCODE = '55000', HINT = 'If this transaction has added the table, commit before changing it.';
  END IF;
  RETURN pgquorum_internal.check_site_access(name::regclass);
END
$$;

-- Displaced rows whose keys have been written again.
CREATE FUNCTION pgquorum_internal.forget_displaced(name text) RETURNS void
LANGUAGE sql VOLATILE SECURITY DEFINER SET search_path = pg_catalog, pg_temp AS $$
  DELETE FROM pgquorum_internal.displaced_row d WHERE relation = name::regclass AND texts IS NULL
    AND NOT EXISTS (SELECT FROM pgquorum_internal.row_state s WHERE (s.relation, s.key) = (d.relation, d.key))
$$;

-- Makes all rows of a table this transaction's, or deletes them.
CREATE FUNCTION pgquorum_internal.reset_table(name text, keep boolean) RETURNS void
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog, pg_temp AS $$
DECLARE
  target regclass := pgquorum_internal.replicated_named(name);
BEGIN
  PERFORM pgquorum_internal.require_no_dead_letters(name);
  IF EXISTS (SELECT FROM pgquorum_internal.displaced_row WHERE relation = target) THEN
    RAISE EXCEPTION 'table "%" cannot be rewritten while it has displaced rows', target USING ERRCODE = '55000',
      HINT = 'system.displaced_rows lists them. Remove what they conflict with, or insert and delete a row with the same key.';
  END IF;
  PERFORM pgquorum_internal.reset_rows(target, keep);
END
$$;

-- Equal at two sites if their rows are.
CREATE FUNCTION pgquorum_internal.table_digest(name text) RETURNS text
LANGUAGE plpgsql VOLATILE SECURITY DEFINER SET search_path = pg_catalog, pg_temp SET timezone = 'UTC' SET datestyle = 'ISO'
SET intervalstyle = 'postgres' SET extra_float_digits = 3 SET bytea_output = 'hex' SET lc_monetary = 'C' AS $$
BEGIN
  RETURN (SELECT coalesce(sum(part::numeric), 0)::text
          FROM pgquorum_internal.query_as_owner(pgquorum_internal.replicated_named(name),
            format('SELECT sum(pg_catalog.hashtextextended(ROW(%s)::text COLLATE "C", 1)) FROM',
                   (SELECT string_agg(quote_ident(attname), ', ' ORDER BY attname) FROM pg_attribute
                    WHERE attrelid = name::regclass AND attnum > 0 AND NOT attisdropped)), '') part);
END
$$;

-- ---- before and after a statement ----------------------------------------------------------------------------
-- Planning the catalog queries below these functions costs more than running them. So a session plans them once, and with indexes:
-- a plan for a small catalog would scan it, however much it grows.

CREATE FUNCTION pgquorum_internal.extension_relations() RETURNS oid[]
LANGUAGE sql STABLE SET search_path = pg_catalog, pg_temp
AS $$ SELECT ARRAY(SELECT objid FROM pg_depend WHERE refclassid = 'pg_extension'::regclass AND classid = 'pg_class'::regclass AND deptype = 'e') $$;

-- Tables that have come into replicated schemas since before_statement(). Those of extensions stay each site's own until they leave them.
CREATE FUNCTION pgquorum_internal.tables_to_enroll(before jsonb) RETURNS oid[]
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog, pg_temp AS $$
BEGIN
  RETURN ARRAY(SELECT t FROM (SELECT relation, schema FROM pgquorum_internal.arrived_tables((before ->> 'command')::bigint)
                              WHERE was_partition OR NOT pgquorum_internal.in_replicated_schema(former_schema)
                              UNION ALL SELECT oid, relnamespace FROM pg_class
                              WHERE oid = ANY ((before ->> 'of_extensions')::oid[]) AND relkind IN ('r', 'p') AND NOT relispartition
                                AND NOT EXISTS (SELECT FROM pgquorum_internal.replicated_table WHERE relation = oid OFFSET 0) OFFSET 0) c(t, schema)
               WHERE pgquorum_internal.in_replicated_schema(schema)
                 AND NOT EXISTS (SELECT FROM pg_depend WHERE classid = 'pg_class'::regclass AND objid = t AND deptype = 'e' OFFSET 0)
               GROUP BY t ORDER BY t);
END
$$;

CREATE FUNCTION pgquorum_internal.key_attnums(target oid) RETURNS text
LANGUAGE c STABLE STRICT PARALLEL UNSAFE AS '$libdir/pgquorum_replication', 'pgquorum_key_attnums';

-- A table that is attached becomes part of another, whose tombstones could be newer than its rows.
CREATE FUNCTION pgquorum_internal.release_for_attach(part regclass, parent regclass) RETURNS void
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog, pg_temp SET pgquorum.replicate_ddl = off SET client_min_messages = warning AS $$
BEGIN
  PERFORM pgquorum_internal.require_no_dead_letters(part::text);
  IF EXISTS (SELECT FROM pgquorum_internal.row_state WHERE relation IN (part, parent)) AND pgquorum_internal.has_rows(part) THEN
    RAISE EXCEPTION 'table "%" has rows and cannot become a partition of table "%"', part, parent USING ERRCODE = '55000',
      DETAIL = 'The metadata of the rows cannot be moved.', HINT = 'Attach it empty, and insert the rows.';
  END IF;
  DELETE FROM pgquorum_internal.tombstone WHERE relation = parent AND pgquorum_internal.has_rows(part);
  PERFORM pgquorum_internal.forget_relation(part);
  EXECUTE format('DROP TRIGGER zz_pgquorum_guard ON %1$s; DROP TRIGGER IF EXISTS zz_pgquorum_assign ON %1$s', part);
END
$$;

-- Returns what after_statement() compares with.
CREATE FUNCTION pgquorum_internal.before_statement(change jsonb) RETURNS jsonb
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog, pg_temp
SET plan_cache_mode = force_generic_plan SET enable_seqscan = off SET jit = off AS $$
DECLARE
  before jsonb := jsonb_build_object(
    'command', pgquorum_internal.next_command(),
    'of_extensions', CASE WHEN change ->> 'statement' ~* 'extension' THEN pgquorum_internal.extension_relations()::text END,
    'parts', (SELECT coalesce(jsonb_object_agg(part, jsonb_build_array(file, writes)), '{}') FROM pgquorum_internal.part_states()),
    'tables', (SELECT coalesce(jsonb_object_agg(t::oid, jsonb_build_object(
                 'name', t::text, 'columns', pgquorum_internal.column_names(t), 'key', pgquorum_internal.key_attnums(t),
                 'merging', pgquorum_internal.merging_state(t), 'forms', pgquorum_internal.value_forms(t),
                 'unshown', pgquorum_internal.unshown_sums(t),
                 'has_versions', CASE WHEN v.conflict_strategy IN ('multi_value', 'vector_clock')
                                      THEN EXISTS (SELECT FROM system.row_versions(t)) END)), '{}')
               FROM jsonb_array_elements_text(change -> 'tables') name, pgquorum_internal.replicated_named(name) t,
                    LATERAL (SELECT coalesce(r.conflict_strategy, g.conflict_strategy) AS conflict_strategy
                             FROM pgquorum_internal.replicated_table r, pgquorum_internal.replication_group g WHERE r.relation = t) v));
BEGIN
  IF change ->> 'attached' IS NOT NULL THEN
    PERFORM pgquorum_internal.release_for_attach(pgquorum_internal.replicated_named(change ->> 'attached'),
                                                 pgquorum_internal.replicated_named(change ->> 'table'));
  END IF;
  RETURN before;
END
$$;

-- Adapts the metadata of a table that a statement may have changed. Returns whether its rows have to be reset.
CREATE FUNCTION pgquorum_internal.adapt_table(target regclass, before jsonb, written boolean) RETURNS boolean
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog, pg_temp AS $$
DECLARE
  columns jsonb := pgquorum_internal.column_names(target);
  has_new_key boolean := pgquorum_internal.key_attnums(target) <> before ->> 'key';
  needs_reset boolean := written;
BEGIN
  needs_reset := pgquorum_internal.adapt_merging(target, before -> 'merging') OR needs_reset;
  IF before -> 'forms' <> '{}' AND NOT needs_reset THEN
    needs_reset := EXISTS (SELECT FROM jsonb_each(before -> 'forms') WHERE NOT pgquorum_internal.type_form(key::oid) @> value);
  END IF;
  IF has_new_key AND NOT needs_reset THEN
    needs_reset := EXISTS (SELECT FROM pgquorum_internal.tombstone WHERE relation = target)
                   OR EXISTS (SELECT FROM pgquorum_internal.row_state WHERE relation = target);
  END IF;
  -- Without a key, the sites may have kept equal rows of different writers, which matters where rows have state.
  IF NOT needs_reset AND before ->> 'key' = '' AND pgquorum_internal.has_key(target) THEN
    needs_reset := EXISTS (SELECT FROM pg_trigger WHERE tgrelid = target AND tgname = 'zz_pgquorum_guard' AND tgnargs > 1)
                   AND pgquorum_internal.has_rows(target);
  END IF;
  IF needs_reset AND (before ->> 'has_versions')::boolean THEN
    RAISE EXCEPTION 'table "%" cannot be rewritten while rows have several versions', target USING ERRCODE = '55000',
      HINT = 'system.row_versions() lists them. Choose one of each with system.choose_row_version().';
  ELSIF target::text <> before ->> 'name' OR has_new_key THEN
    PERFORM pgquorum_internal.require_no_dead_letters(before ->> 'name');
  END IF;
  IF columns <> before -> 'columns' AND NOT needs_reset THEN
    PERFORM pgquorum_internal.reshape_states(target) WHERE EXISTS (SELECT FROM pgquorum_internal.row_state WHERE relation = target);
  END IF;
  IF NOT columns @> (before -> 'columns') AND NOT needs_reset THEN
    INSERT INTO pgquorum_internal.former_column (relation, name, now_named)  -- for dead letters
    SELECT target, b.value, columns ->> b.key FROM jsonb_each_text(before -> 'columns') b WHERE b.value IS DISTINCT FROM columns ->> b.key
    ON CONFLICT DO NOTHING;
  END IF;
  IF needs_reset THEN
    PERFORM pgquorum_internal.store_sums(target, before -> 'unshown') WHERE before -> 'unshown' <> '[]';
  ELSIF before ->> 'key' = '' THEN
    PERFORM pgquorum_internal.adapt_displaced_keyless(target, before -> 'columns', columns);
  END IF;
  PERFORM pgquorum_internal.check_references(target, '');
  RETURN needs_reset;
END
$$;

-- Shared sequences that this transaction has created or altered.
CREATE FUNCTION pgquorum_internal.changed_sequences() RETURNS SETOF regclass
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog, pg_temp SET enable_seqscan = off SET jit = off AS $$
DECLARE
  locked oid[] := pgquorum_internal.locked_relations('ShareRowExclusiveLock', 'AccessExclusiveLock');
BEGIN
  RETURN QUERY SELECT c.oid::regclass FROM pg_class c
  WHERE c.oid = ANY (locked) AND c.relkind = 'S' AND (EXISTS (SELECT FROM pgquorum_internal.replicated_sequence WHERE sequence = c.oid OFFSET 0)
                                                      OR pgquorum_internal.in_replicated_schema(c.relnamespace));
END
$$;

CREATE FUNCTION pgquorum_internal.spread_new_sequence(seq oid) RETURNS void
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog, pg_temp AS $$
BEGIN
  PERFORM pgquorum_internal.as_replica(format('SELECT pgquorum_internal.spread_sequence(%s)', seq))
  WHERE NOT EXISTS (SELECT FROM pgquorum_internal.replicated_sequence WHERE sequence = seq);
END
$$;

CREATE FUNCTION pgquorum_internal.record_statement(change jsonb) RETURNS void
LANGUAGE plpgsql VOLATILE SECURITY DEFINER SET search_path = pg_catalog, pg_temp AS $$
BEGIN
  INSERT INTO pgquorum_internal.ddl_history (epoch, statement_number, site_id, transaction, table_name, statement)
  VALUES ((change ->> 'epoch')::bigint, (change ->> 'number')::integer, (change ->> 'site')::integer,
          (change ->> 'transaction')::xid8, change ->> 'table', pgquorum_internal.without_password(change ->> 'statement'));
END
$$;

-- For each table that the statement has concerned: its signature if that may have changed, the values that its rows have got
-- for new columns, whether it is new, and whether its rows were written or rewritten here.
CREATE FUNCTION pgquorum_internal.after_statement(change jsonb, before jsonb) RETURNS jsonb
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog, pg_temp SET timezone = 'UTC' SET datestyle = 'ISO' SET intervalstyle = 'postgres'
SET extra_float_digits = 3 SET bytea_output = 'hex' SET lc_monetary = 'C' SET pgquorum.replicate_ddl = off
SET plan_cache_mode = force_generic_plan SET enable_seqscan = off SET jit = off AS $$
DECLARE
  created oid[] := pgquorum_internal.tables_to_enroll(before) || pgquorum_internal.tables_made_logged();
  detached oid[] := '{}';
  filled text;
  altered oid[] := created;
  locked oid[] := pgquorum_internal.locked_relations('AccessExclusiveLock');
  written oid[];
  target regclass;
  was jsonb;
  report jsonb := '{}';
BEGIN
  PERFORM pgquorum_internal.record_statement(change);
  DELETE FROM pgquorum_internal.replicated_sequence WHERE sequence = ANY (locked) AND pg_relation_filenode(sequence) IS NULL;
  DELETE FROM pgquorum_internal.replicated_schema WHERE to_regnamespace(quote_ident(schema_name)) IS NULL;
  IF created <> '{}' THEN
    detached := ARRAY(SELECT relation FROM pgquorum_internal.arrived_tables((before ->> 'command')::bigint) WHERE was_partition);
    PERFORM pgquorum_internal.as_replica(format('SELECT pgquorum_internal.enroll_table(%s, %L)', t, change @> '{"all_current": true}'))
    FROM unnest(created) t;
  END IF;
  IF change ->> 'table' IS NULL THEN
    altered := altered || pgquorum_internal.locked_relations('ShareLock', 'AccessExclusiveLock');
  END IF;
  written := ARRAY(SELECT relation FROM pgquorum_internal.part_states()
                   WHERE before -> 'parts' -> part::text IS DISTINCT FROM jsonb_build_array(file, writes));
  FOR target, was IN SELECT t, before -> 'tables' -> t::text
                     FROM (SELECT jsonb_object_keys(before -> 'tables')::oid UNION SELECT unnest(created || written)) concerned(t)
                     WHERE EXISTS (SELECT FROM pgquorum_internal.replicated_table WHERE relation = t OFFSET 0) LOOP
    filled := NULL;
    IF NOT was -> 'columns' @> pgquorum_internal.column_names(target) THEN
      filled := (SELECT string_agg(DISTINCT format('%s = %s', a.attname, a.attmissingval::text), ', ')
                 FROM pgquorum_internal.parts_of(target) p JOIN pg_attribute a ON a.attrelid = p AND a.atthasmissing
                      JOIN pg_attribute own ON (own.attrelid, own.attname) = (target, a.attname)
                 WHERE NOT was -> 'columns' ? own.attnum::text);
    END IF;
    report := report || jsonb_build_object(target::text, jsonb_build_object(
      'signature', CASE WHEN target::oid = ANY (altered) OR was ->> 'name' = change ->> 'table'
                        THEN pgquorum_internal.table_signature(target) END,
      'filled', filled, 'created', target = ANY (created), 'detached', target = ANY (detached),
      'reset', CASE WHEN was IS NULL THEN target = ANY (written) OR pgquorum_internal.brings_counts(target)
                    ELSE pgquorum_internal.adapt_table(target, was, target = ANY (written)) END));
    PERFORM pgquorum_internal.spread_new_sequence(s.sequence) FROM pgquorum_internal.sequences_of(target) s;
  END LOOP;
  PERFORM pgquorum_internal.spread_new_sequence(s) FROM pgquorum_internal.changed_sequences() s;
  RETURN report;
END
$$;

-- ---- what only the other sites do ----------------------------------------------------------------------------

CREATE FUNCTION pgquorum_internal.issuer_here(change jsonb) RETURNS name
LANGUAGE plpgsql STABLE SET search_path = pg_catalog, pg_temp AS $$
BEGIN
  IF change ->> 'table' IS NULL AND pgquorum_internal.is_restricted_site()
     AND pgquorum_internal.session_may_act_as(to_regrole(quote_ident(change ->> 'role'))) IS NOT TRUE THEN
    RAISE EXCEPTION 'role "%" cannot run statements as role "%"', session_user, change ->> 'role' USING ERRCODE = '42501',
      HINT = format('SET ROLE to an owner that "%s" has been granted. Or SET pgquorum.replicate_ddl = off and run the statement '
                    'at every site.', session_user);
  END IF;
  RETURN pgquorum_internal.role_for_ddl(change ->> 'role', (change ->> 'table')::regclass);
END
$$;

CREATE FUNCTION pgquorum_internal.run_schema_change(change jsonb, statement text) RETURNS jsonb
LANGUAGE plpgsql VOLATILE SECURITY DEFINER SET search_path = pg_catalog, pg_temp SET pgquorum.replicate_ddl = off SET track_counts = on AS $$
DECLARE
  role name := pgquorum_internal.issuer_here(change);
  before jsonb := pgquorum_internal.before_statement(change);
BEGIN
  PERFORM pgquorum_internal.run_as_issuer(role, statement,
    ARRAY(SELECT unnest(ARRAY[key, value]) FROM jsonb_each_text(change -> 'settings')
          WHERE key = ANY (pgquorum_internal.statement_settings()) OR key LIKE '%.%'),
    (change ->> 'transaction_start')::timestamptz, (change ->> 'statement_start')::timestamptz);
  RETURN pgquorum_internal.after_statement(change, before);
END
$$;

-- For a statement that cannot run in a transaction. The session ends after it. Returns the role to run as.
CREATE FUNCTION pgquorum_internal.prepare_session(change jsonb) RETURNS name
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog, pg_temp AS $$
DECLARE
  role name := pgquorum_internal.issuer_here(change);
BEGIN
  PERFORM set_config('pgquorum.replicate_ddl', 'off', false);
  PERFORM set_config(key, value, false) FROM jsonb_each_text(change -> 'settings')
  WHERE key = ANY (pgquorum_internal.statement_settings()) ORDER BY key = 'search_path';
  RETURN role;
END
$$;

-- Makes sequences continue at or above the given values. Returns where they continue here.
CREATE FUNCTION pgquorum_internal.raise_sequences(floors jsonb) RETURNS jsonb
LANGUAGE plpgsql VOLATILE SECURITY DEFINER SET search_path = pg_catalog, pg_temp AS $$
BEGIN
  RETURN (SELECT jsonb_object_agg(s::text, pgquorum_internal.as_replica(format('SELECT pgquorum_internal.spread_sequence(%s, %L)', s::oid, f.floor))::bigint)
          FROM pgquorum_internal.changed_sequences() s  -- the sites may quote a name differently
               LEFT JOIN (SELECT to_regclass(key), max(value::bigint) FROM jsonb_each_text(floors) GROUP BY 1) f(sequence, floor) ON f.sequence = s);
END
$$;

REVOKE ALL ON FUNCTION pgquorum_internal.run_as_issuer(name, text, text[], timestamptz, timestamptz),
  pgquorum_internal.store_rows(regclass, boolean, integer, text[], text[]), pgquorum_internal.reset_rows(regclass, boolean),
  pgquorum_internal.statement_settings(), pgquorum_internal.in_replicated_schema(oid), pgquorum_internal.locked_relations(text[]),
  pgquorum_internal.part_states(), pgquorum_internal.require_no_dead_letters(text), pgquorum_internal.replicated_named(text),
  pgquorum_internal.store_changes(regclass, text, text[], text[], text[]), pgquorum_internal.pass_barrier(integer[], integer),
  pgquorum_internal.as_replica(text), pgquorum_internal.arrived_tables(bigint), pgquorum_internal.spread_new_sequence(oid),
  pgquorum_internal.extension_relations(), pgquorum_internal.tables_to_enroll(jsonb), pgquorum_internal.has_dead_letters(text),
  pgquorum_internal.key_attnums(oid), pgquorum_internal.release_for_attach(regclass, regclass),
  pgquorum_internal.before_statement(jsonb), pgquorum_internal.adapt_table(regclass, jsonb, boolean),
  pgquorum_internal.changed_sequences(), pgquorum_internal.after_statement(jsonb, jsonb), pgquorum_internal.issuer_here(jsonb) FROM PUBLIC;

-- What sites call at each other, under the rules of site_role.sql.
DO $$
DECLARE
  function pg_catalog.regprocedure;
BEGIN
  FOR function IN SELECT pg_catalog.format('pgquorum_internal.%s', name)::pg_catalog.regproc FROM pg_catalog.unnest('{
    pause_writers, lock_tables, receive_rows, reset_table, table_digest, record_statement, run_schema_change, prepare_session,
    forget_displaced, raise_sequences}'::pg_catalog.text[]) name LOOP
    EXECUTE pg_catalog.format('ALTER FUNCTION %s SECURITY DEFINER SET search_path = pg_catalog, pg_temp', function);
    EXECUTE pg_catalog.format('REVOKE ALL ON FUNCTION %s FROM PUBLIC', function);
    EXECUTE pg_catalog.format('GRANT EXECUTE ON FUNCTION %s TO pgquorum_site', function);
  END LOOP;
END
$$;
REVOKE ALL ON FUNCTION pgquorum_internal.receive_changes(text, text, text[], text[], text[]), pgquorum_internal.reserve_origins(integer),
  pgquorum_internal.others_have_caught_up(interval) FROM PUBLIC;
GRANT EXECUTE ON FUNCTION pgquorum_internal.receive_changes(text, text, text[], text[], text[]), pgquorum_internal.reserve_origins(integer),
  pgquorum_internal.others_have_caught_up(interval) TO pgquorum_site;

-- sql/replication/replicated_ddl_issuer.sql
-- Multi-master: a schema change at the site where it is issued (docs/design/0033-migrations.md). extension/replication/schema_change.cpp
-- calls begin_schema_change(), runs the statement and calls end_schema_change(); finish_schema_change() precedes the commit.

-- Tables that the running transaction has quiesced: locked against writers at all sites, with none of their changes in transit.
-- Its rows never commit, and are rolled back with savepoints as the locks are.
CREATE TABLE pgquorum_internal.ddl_table (
  relation oid PRIMARY KEY,
  sent_before bigint NOT NULL DEFAULT 0, -- the branches have what earlier commands have written
  sent_parts jsonb,                      -- parts_now() at that time; NULL: the whole table has to be sent
  has_rows boolean NOT NULL DEFAULT false, -- the transaction has written some
  sent_changes bytea NOT NULL DEFAULT '' -- those from sent_before on that the branches have too, as a statement was still running
);

CREATE FUNCTION pgquorum_internal.note_schema_change() RETURNS void
LANGUAGE c VOLATILE PARALLEL UNSAFE AS '$libdir/pgquorum_replication', 'pgquorum_note_schema_change';
CREATE FUNCTION pgquorum_internal.next_command() RETURNS bigint
LANGUAGE c VOLATILE PARALLEL UNSAFE AS '$libdir/pgquorum_replication', 'pgquorum_next_command';
CREATE FUNCTION pgquorum_internal.has_new_files(target regclass) RETURNS boolean
LANGUAGE c VOLATILE STRICT PARALLEL UNSAFE AS '$libdir/pgquorum_replication', 'pgquorum_has_new_files';
CREATE FUNCTION pgquorum_internal.is_new_relation(target regclass) RETURNS boolean
LANGUAGE c VOLATILE STRICT PARALLEL UNSAFE AS '$libdir/pgquorum_replication', 'pgquorum_is_new_relation';
CREATE FUNCTION pgquorum_internal.written_tables() RETURNS oid[]
LANGUAGE c VOLATILE PARALLEL UNSAFE AS '$libdir/pgquorum_replication', 'pgquorum_written_tables';
CREATE FUNCTION pgquorum_internal.has_changed_schema() RETURNS boolean
LANGUAGE c VOLATILE PARALLEL UNSAFE AS '$libdir/pgquorum_replication', 'pgquorum_has_changed_schema';
-- Whether all other sites have this release's functions. A transaction asks them once, through its branches if it has some.
CREATE FUNCTION pgquorum_internal.all_sites_are_current() RETURNS boolean
LANGUAGE c VOLATILE PARALLEL UNSAFE AS '$libdir/pgquorum_replication', 'pgquorum_all_sites_are_current';
CREATE FUNCTION pgquorum_internal.is_in_use(target regclass) RETURNS boolean
LANGUAGE c VOLATILE STRICT PARALLEL UNSAFE AS '$libdir/pgquorum_replication', 'pgquorum_is_in_use';
CREATE FUNCTION pgquorum_internal.run_outside_transaction(conninfo text, setup text, statement text) RETURNS void
LANGUAGE c VOLATILE STRICT PARALLEL UNSAFE AS '$libdir/pgquorum_replication', 'pgquorum_run_outside_transaction';

-- Replicated tables that depend, at any remove, on some objects: pairs of a catalog and an OID.
CREATE FUNCTION pgquorum_internal.dependent_tables(objects oid[]) RETURNS SETOF oid
LANGUAGE plpgsql STABLE SET search_path = pg_catalog, pg_temp SET jit = off AS $$
BEGIN
  RETURN QUERY
  WITH RECURSIVE dependent(catalog, object) AS (
    SELECT objects[i], objects[i + 1] FROM generate_series(1, cardinality(objects), 2) i
    UNION SELECT d.* FROM dependent, LATERAL (
      SELECT classid, objid FROM pg_depend WHERE refclassid = catalog AND refobjid = object
      UNION ALL SELECT 'pg_type'::regclass::oid, reltype FROM pg_class  -- a composite type does not depend on its attributes
      WHERE catalog = 'pg_class'::regclass AND oid = object AND relkind = 'c' OFFSET 0) d)
  SELECT DISTINCT root
  FROM dependent,
       LATERAL (SELECT object WHERE catalog = 'pg_class'::regclass
                UNION ALL SELECT refobjid FROM pg_depend  -- its default, trigger, index
                WHERE classid = catalog AND objid = object AND refclassid = 'pg_class'::regclass AND deptype = 'a' OFFSET 0) t(part),
       coalesce(pg_partition_root(part)::oid, part) root
  WHERE EXISTS (SELECT FROM pgquorum_internal.replicated_table WHERE relation = root OFFSET 0);
END
$$;

-- Replicated tables at either end of the foreign keys of these.
CREATE FUNCTION pgquorum_internal.referencing_or_referenced(tables oid[]) RETURNS SETOF oid
LANGUAGE plpgsql STABLE SET search_path = pg_catalog, pg_temp SET enable_seqscan = off SET jit = off AS $$
BEGIN
  RETURN QUERY SELECT DISTINCT t
  FROM pg_depend d, LATERAL (SELECT unnest(ARRAY[conrelid, confrelid]) FROM pg_constraint WHERE oid = d.objid AND contype = 'f') ends(t)
  WHERE d.refclassid = 'pg_class'::regclass AND d.refobjid = ANY (tables) AND d.classid = 'pg_constraint'::regclass
    AND EXISTS (SELECT FROM pgquorum_internal.replicated_table WHERE relation = t OFFSET 0);
END
$$;

CREATE FUNCTION pgquorum_internal.table_names(tables oid[]) RETURNS text[]
LANGUAGE plpgsql STABLE SET search_path = pg_catalog, pg_temp AS $$
BEGIN
  RETURN ARRAY(SELECT DISTINCT t::regclass::text FROM unnest(tables) t ORDER BY 1);
END
$$;

-- Runs a query here and in all branches, and returns the answers, this site's first.
CREATE FUNCTION pgquorum_internal.run_everywhere(query text) RETURNS text[]
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog, pg_temp AS $$
DECLARE
  own text;
BEGIN
  EXECUTE query INTO own;
  RETURN own || pgquorum_internal.run_in_branches(query);
END
$$;

-- ---- quiescing -----------------------------------------------------------------------------------------------

CREATE FUNCTION pgquorum_internal.ddl_lock_timeout() RETURNS text
LANGUAGE plpgsql STABLE SET search_path = pg_catalog, pg_temp AS $$
BEGIN
  RETURN coalesce(nullif(current_setting('lock_timeout'), '0'), '30s');
END
$$;

-- all_have_applied() through the branches, which spares a second connection to each site.
CREATE FUNCTION pgquorum_internal.all_have_caught_up(timeout interval) RETURNS boolean
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog, pg_temp AS $$
BEGIN
  IF NOT pgquorum_internal.all_sites_are_current() THEN
    RETURN pgquorum_internal.all_have_applied(timeout);
  ELSIF NOT pgquorum_internal.others_have_caught_up(timeout) THEN
    RETURN false;
  END IF;
  RETURN 't' = ALL (pgquorum_internal.run_in_branches(format('SELECT pgquorum_internal.others_have_caught_up(''%s s'')', extract(epoch FROM timeout))))
         AND NOT EXISTS (SELECT FROM pgquorum_internal.departed_site WHERE awaited_site_ids <> '{}');
END
$$;

-- The lock also stops apply workers. If one of them still has a change of the table, the sites cannot catch up, and the lock is
-- released for another attempt. From the second on, writers pause after their commits so that it can succeed under load.
CREATE FUNCTION pgquorum_internal.lock_when_applied(exclusive oid[], blocked oid[]) RETURNS void
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog, pg_temp AS $$
DECLARE
  deadline timestamptz := clock_timestamp() + interval '30 seconds';
  wait interval := '250 milliseconds';
  paused boolean := false;
  started timestamptz;
BEGIN
  LOOP
    BEGIN
      PERFORM pgquorum_internal.run_everywhere(format('SELECT pgquorum_internal.lock_tables(%L, %L, %L)',
        pgquorum_internal.table_names(exclusive), pgquorum_internal.table_names(blocked), pgquorum_internal.ddl_lock_timeout()));
      EXIT WHEN pgquorum_internal.all_have_caught_up(wait);
      RAISE object_in_use;
    EXCEPTION WHEN object_in_use OR deadlock_detected THEN
      IF clock_timestamp() > deadline THEN
        RAISE EXCEPTION 'could not wait for the changes of other sites to %',
          array_to_string(pgquorum_internal.table_names(exclusive || blocked), ', ') USING ERRCODE = '40001',
          DETAIL = 'The sites are lagging, or a change waits for a lock that this transaction holds.',
          HINT = 'Try the transaction again. If it fails again, begin it with its schema changes.';
      END IF;
    END;
    paused := true;
    started := clock_timestamp();
    PERFORM pgquorum_internal.run_everywhere('SELECT pgquorum_internal.pause_writers(2000)');
    PERFORM pgquorum_internal.all_have_caught_up('2 seconds');
    wait := least(greatest(wait * 1.25, 2 * (clock_timestamp() - started)), '3 seconds');
  END LOOP;
  IF paused THEN
    PERFORM pgquorum_internal.run_everywhere('SELECT pgquorum_internal.pause_writers(0)');
  END IF;
END
$$;

CREATE FUNCTION pgquorum_internal.parts_now(target oid) RETURNS jsonb
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog, pg_temp AS $$
BEGIN
  RETURN (SELECT coalesce(jsonb_object_agg(part, jsonb_build_array(file, writes)), '{}') FROM pgquorum_internal.part_states() WHERE relation = target);
END
$$;

-- Quiesces these tables and those that the transaction has written.
CREATE FUNCTION pgquorum_internal.quiesce_tables(exclusive oid[], blocked oid[]) RETURNS void
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog, pg_temp AS $$
DECLARE
  written oid[] := pgquorum_internal.written_tables();
  wanted oid[];
  unlisted oid[];
BEGIN
  SELECT array_agg(DISTINCT t) FILTER (WHERE listed), array_agg(t) FILTER (WHERE NOT listed) INTO wanted, unlisted
  FROM unnest(exclusive || blocked || written) t,
       LATERAL (SELECT t <> ALL (written) OR EXISTS (SELECT FROM pgquorum_internal.replicated_table WHERE relation = t OFFSET 0)) l(listed)
  WHERE NOT EXISTS (SELECT FROM pgquorum_internal.ddl_table WHERE relation = t OFFSET 0);
  -- A transaction can write a table that its snapshot does not show in the catalogs.
  IF unlisted <> '{}' AND current_setting('transaction_isolation') <> 'read committed' THEN
    RAISE EXCEPTION 'could not serialize access because table "%" became replicated after the transaction began', unlisted[1]::regclass
      USING ERRCODE = '40001', HINT = 'Try the transaction again.';
  END IF;
  IF wanted <> '{}' THEN
    PERFORM pgquorum_internal.lock_when_applied(exclusive, wanted);
    INSERT INTO pgquorum_internal.ddl_table (relation, sent_parts)
    SELECT t, CASE WHEN t <> ALL (written) THEN '{}' WHEN NOT pgquorum_internal.has_new_files(t) THEN '{"unsent": true}' END::jsonb
    FROM unnest(wanted) t;
  END IF;
END
$$;

-- Before a statement writes a table that the transaction has not locked yet (extension/replication/schema_change.h).
CREATE FUNCTION pgquorum_internal.before_write() RETURNS void
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog, pg_temp
SET plan_cache_mode = force_generic_plan SET jit = off AS $$
BEGIN
  -- A table that the snapshot does not show is left to the next statement or the commit, which fails.
  PERFORM pgquorum_internal.quiesce_tables('{}', '{}')
  WHERE pgquorum_internal.has_changed_schema() AND (current_setting('transaction_isolation') = 'read committed'
    OR pgquorum_internal.written_tables() <@ ARRAY(SELECT relation FROM pgquorum_internal.replicated_table));
END
$$;

-- ---- statements ----------------------------------------------------------------------------------------------

-- Whether the session has a parameter of that name which no library defines.
CREATE FUNCTION pgquorum_internal.is_custom_setting(name text) RETURNS boolean
LANGUAGE c STABLE STRICT PARALLEL UNSAFE AS '$libdir/pgquorum_replication', 'pgquorum_is_custom_setting';

-- What the other sites need to run a statement as it runs here. Custom parameters may hold secrets, so only those that it names are sent.
CREATE FUNCTION pgquorum_internal.describe_change(statement text, role text, search_path text, target oid) RETURNS jsonb
LANGUAGE plpgsql STABLE SET search_path = pg_catalog, pg_temp AS $$
BEGIN
  RETURN (SELECT jsonb_build_object('statement', statement, 'role', role, 'table', nullif(target, 0)::regclass::text,
            'transaction_start', now(), 'statement_start', statement_timestamp(),
            'settings', jsonb_object_agg(name, current_setting(name)) || jsonb_build_object('search_path', search_path))
          FROM unnest(pgquorum_internal.statement_settings() || ARRAY(
            SELECT literal FROM string_to_table(statement, '''') literal WHERE pgquorum_internal.is_custom_setting(literal))) name);
END
$$;

-- The statement's place in the history. The first of a transaction waits for its turn.
CREATE FUNCTION pgquorum_internal.place_in_history(g pgquorum_internal.replication_group) RETURNS jsonb
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog, pg_temp AS $$
DECLARE
  own_id xid8 := pg_current_xact_id();
  last pgquorum_internal.ddl_history;
BEGIN
  SELECT * INTO last FROM pgquorum_internal.ddl_history WHERE statement_number > 0 ORDER BY epoch DESC, statement_number DESC LIMIT 1;
  IF (last.site_id, last.transaction) IS DISTINCT FROM (g.site_id, own_id) THEN
    last.statement_number := 0;
    IF pgquorum_internal.has_branches() THEN
      last.epoch := pgquorum_internal.begin_ddl_transaction(g);
    ELSE
      PERFORM pgquorum_internal.take_ddl_turn();
      last.epoch := (SELECT coalesce(max(epoch), 0) + 1 FROM pgquorum_internal.ddl_history);
    END IF;
  END IF;
  RETURN jsonb_build_object('epoch', last.epoch, 'number', last.statement_number + 1, 'site', g.site_id, 'transaction', own_id::text);
END
$$;

-- Keeps a password out of the server logs. Other sites allow that only to superuser connections.
CREATE FUNCTION pgquorum_internal.hide_password(in_branches boolean) RETURNS void
LANGUAGE sql VOLATILE SET search_path = pg_catalog, pg_temp AS $$
  SELECT pgquorum_internal.hide_statement(), set_config('log_error_verbosity', 'terse', true);
  SELECT pgquorum_internal.run_in_branches($q$
    SELECT set_config('log_statement', 'none', true), set_config('log_min_error_statement', 'panic', true),
           set_config('log_min_duration_statement', '-1', true), set_config('log_error_verbosity', 'terse', true)$q$)
  WHERE in_branches;
$$;

-- `kind` and the arguments after it are described in extension/replication/schema_change.h and ddl_scope.h. Returns what
-- end_schema_change() needs.
CREATE FUNCTION pgquorum_internal.begin_schema_change(statement text, role text, search_path text, target oid, kind text,
  exclusive oid[], blocked oid[], locks_references boolean, objects oid[], attached oid) RETURNS jsonb
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog, pg_temp
SET plan_cache_mode = force_generic_plan SET jit = off AS $$
DECLARE
  g pgquorum_internal.replication_group := (SELECT r FROM pgquorum_internal.replication_group r);
  has_password boolean := kind = 'any' AND statement <> pgquorum_internal.without_password(statement);
  tables oid[] := exclusive || blocked || ARRAY(SELECT pgquorum_internal.dependent_tables(objects) WHERE objects <> '{}')
                  || ARRAY(SELECT relation FROM pgquorum_internal.replicated_table WHERE kind = 'any');
  change jsonb := pgquorum_internal.describe_change(statement, role, search_path, target);
BEGIN
  PERFORM pgquorum_internal.hide_password(false) WHERE has_password;
  PERFORM pgquorum_internal.require_own_identity(), pgquorum_internal.open_branches_once(g);
  IF NOT pgquorum_internal.all_sites_are_current()
     AND 'f' = ANY (pgquorum_internal.run_in_branches($q$SELECT to_regproc('pgquorum_internal.run_schema_change') IS NOT NULL$q$)) THEN
    IF kind = 'object' THEN
      RAISE EXCEPTION 'this statement cannot be replicated to a site of release 0.1.0' USING ERRCODE = '0A000',
        HINT = 'Upgrade every site and run ALTER EXTENSION pgquorum UPDATE there, or use system.replicate_ddl().';
    END IF;
    RETURN jsonb_build_object('for_old_sites', pgquorum_internal.begin_ddl(nullif(target, 0), statement, role, search_path));
  END IF;
  PERFORM pgquorum_internal.hide_password(true) WHERE has_password;
  change := change || pgquorum_internal.place_in_history(g)
            || jsonb_build_object('tables', pgquorum_internal.table_names(tables), 'attached', nullif(attached, 0)::regclass::text,
                                  'all_current', pgquorum_internal.all_sites_are_current());
  change := jsonb_set(change, '{settings,lock_timeout}', to_jsonb(pgquorum_internal.ddl_lock_timeout()));
  PERFORM pgquorum_internal.note_schema_change();
  PERFORM pgquorum_internal.quiesce_tables(exclusive, tables || ARRAY(
    SELECT pgquorum_internal.referencing_or_referenced(tables) WHERE locks_references));
  PERFORM pgquorum_internal.keep_references_cleared(tables);
  PERFORM pgquorum_internal.send_pending_rows(false);
  RETURN jsonb_build_object('change', change, 'before', pgquorum_internal.before_statement(change),
                            'in_use', EXISTS (SELECT FROM unnest(tables) t WHERE pgquorum_internal.is_in_use(t)));
END
$$;

-- Runs the statement, or `remote` in its place, at the other sites, and makes their rows equal to this site's.
CREATE FUNCTION pgquorum_internal.end_schema_change(begun jsonb, remote text) RETURNS void
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog, pg_temp
SET plan_cache_mode = force_generic_plan SET jit = off AS $$
DECLARE
  change jsonb := begun -> 'change';
  reports jsonb[];
  t record;
BEGIN
  IF change IS NULL THEN
    PERFORM pgquorum_internal.end_ddl((begun ->> 'for_old_sites')::jsonb);
    RETURN;
  END IF;
  reports := ARRAY[pgquorum_internal.after_statement(change, begun -> 'before')];
  reports := reports || pgquorum_internal.run_in_branches(format('SELECT pgquorum_internal.run_schema_change(%L, %L)', change,
                                                                 coalesce(remote, change ->> 'statement')))::jsonb[];
  PERFORM pgquorum_internal.note_enrolled(key::regclass, (value ->> 'detached')::boolean, begun)
  FROM jsonb_each(reports[1]) WHERE (value ->> 'created')::boolean;
  IF change ->> 'attached' IS NOT NULL THEN  -- its rows have been sent under its own name
    PERFORM pgquorum_internal.note_sent((change ->> 'table')::regclass);
  END IF;
  -- Which names need quotes depends on a site's settings and major version.
  FOR t IN SELECT coalesce(to_regclass(key)::text, key) AS name, array_remove(array_agg(DISTINCT value ->> 'signature'), NULL) AS signatures,
                  bool_or((value ->> 'created')::boolean) AND count(*) < cardinality(reports) AS is_missing,
                  bool_or((value ->> 'reset')::boolean) OR count(DISTINCT value -> 'filled') > 1 AS may_differ
           FROM unnest(reports) report, jsonb_each(report) GROUP BY 1 LOOP
    IF cardinality(t.signatures) > 1 OR t.is_missing THEN
      RAISE EXCEPTION 'the statement would make table "%" differ between sites', t.name USING ERRCODE = '0A000',
        DETAIL = CASE WHEN t.is_missing THEN 'Some sites have a table of that name that is not replicated.'
                      ELSE format('One site has: %s. Another has: %s.', t.signatures[1], t.signatures[2]) END,
        HINT = 'SET pgquorum.replicate_ddl = off, and remove the difference at the site that has it.';
    ELSIF t.may_differ THEN
      PERFORM pgquorum_internal.quiesce_tables('{}', ARRAY[t.name::regclass::oid]), pgquorum_internal.send_table(t.name::regclass, true);
    END IF;
  END LOOP;
END
$$;

-- Returns whether the branches have been given rows.
CREATE FUNCTION pgquorum_internal.finish_schema_change() RETURNS boolean
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog, pg_temp
SET plan_cache_mode = force_generic_plan SET jit = off AS $$
DECLARE
  raise_to constant text := 'SELECT pgquorum_internal.raise_sequences(%L)';
  with_rows boolean;
BEGIN
  PERFORM pgquorum_internal.quiesce_tables('{}', '{}'), pgquorum_internal.send_pending_rows(true);
  -- The transaction may have called setval() here, or filled a new column from the sequence. close_sequences() has positioned the new
  -- ones that have a reserve.
  IF EXISTS (SELECT FROM pgquorum_internal.changed_sequences() s
             WHERE NOT pgquorum_internal.is_new_relation(s)
                OR (SELECT reserved_below FROM pgquorum_internal.replicated_sequence WHERE sequence = s) IS NULL) THEN
    PERFORM pgquorum_internal.run_everywhere(format(raise_to, jsonb_object_agg(key, floor)))
    FROM (SELECT key, max(value::bigint) AS floor
          FROM unnest(pgquorum_internal.run_everywhere(format(raise_to, '{}'))) site, jsonb_each_text(site::jsonb) GROUP BY key) f;
  END IF;
  WITH ended AS (DELETE FROM pgquorum_internal.ddl_table RETURNING has_rows) SELECT bool_or(has_rows) INTO with_rows FROM ended;
  RETURN with_rows IS TRUE;
END
$$;

-- ---- statements that the other sites run in another form -----------------------------------------------------

-- For a table that CREATE TABLE AS has made. Its query may use parameters, temporary tables or volatile functions.
CREATE FUNCTION pgquorum_internal.create_table_statement(target regclass) RETURNS text
LANGUAGE sql STABLE SET search_path = pg_catalog, pg_temp SET quote_all_identifiers = on AS $$
  SELECT format('CREATE %s %s (%s) USING %I%s', CASE relpersistence WHEN 'u' THEN 'UNLOGGED TABLE' ELSE 'TABLE' END, target,
                (SELECT string_agg(format('%I %s%s', attname, format_type(atttypid, atttypmod),
                                          ' COLLATE ' || nullif(attcollation, t.typcollation)::regcollation::text), ', ' ORDER BY attnum)
                 FROM pg_attribute JOIN pg_type t ON t.oid = atttypid WHERE attrelid = target AND attnum > 0), amname,
                (SELECT ' WITH (' || string_agg(format('%I = %L', option_name, option_value), ', ') || ')'
                 FROM pg_options_to_table(c.reloptions)))
  FROM pg_class c JOIN pg_am a ON a.oid = c.relam WHERE c.oid = target
$$;

-- Before an index is created or dropped concurrently here: fails unless all other sites can follow.
CREATE FUNCTION pgquorum_internal.check_index_change(statement text, role text, search_path text, target oid) RETURNS void
LANGUAGE sql VOLATILE SET search_path = pg_catalog, pg_temp AS $$
  SELECT count(pgquorum_internal.ask_site(conninfo, format('SELECT pgquorum_internal.ready_for_ddl(%L, %s), pgquorum_internal.prepare_session(%L)',
    g.name, g.site_id, pgquorum_internal.describe_change(statement, role, search_path, target))))
  FROM pgquorum_internal.replication_site, pgquorum_internal.replication_group g
$$;

CREATE FUNCTION pgquorum_internal.finish_index_change(statement text, role text, search_path text, target oid, remote text) RETURNS void
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog, pg_temp AS $$
DECLARE
  g pgquorum_internal.replication_group := (SELECT r FROM pgquorum_internal.replication_group r);
  change jsonb := pgquorum_internal.describe_change(statement, role, search_path, target);
  site record;
BEGIN
  FOR site IN SELECT site_id, conninfo FROM pgquorum_internal.replication_site ORDER BY site_id LOOP
    BEGIN
      PERFORM pgquorum_internal.run_outside_transaction(site.conninfo, format('SELECT pgquorum_internal.prepare_session(%L)', change), remote);
    EXCEPTION WHEN OTHERS THEN
      RAISE EXCEPTION 'the index was changed here, but not at site % and those after it', site.site_id USING ERRCODE = SQLSTATE,
        DETAIL = SQLERRM, HINT = 'Run DROP INDEX CONCURRENTLY at a site that has the index. Then create it again if you need it.';
    END;
  END LOOP;
  PERFORM pgquorum_internal.open_branches_once(g);
  PERFORM pgquorum_internal.run_everywhere(format('SELECT pgquorum_internal.record_statement(%L)',
                                                  change || pgquorum_internal.place_in_history(g)));
END
$$;

REVOKE ALL ON FUNCTION pgquorum_internal.note_schema_change(), pgquorum_internal.next_command(), pgquorum_internal.has_new_files(regclass),
  pgquorum_internal.is_in_use(regclass), pgquorum_internal.run_outside_transaction(text, text, text),
  pgquorum_internal.dependent_tables(oid[]), pgquorum_internal.table_names(oid[]), pgquorum_internal.run_everywhere(text),
  pgquorum_internal.ddl_lock_timeout(), pgquorum_internal.lock_when_applied(oid[], oid[]), pgquorum_internal.parts_now(oid),
  pgquorum_internal.quiesce_tables(oid[], oid[]), pgquorum_internal.is_new_relation(regclass), pgquorum_internal.written_tables(),
  pgquorum_internal.has_changed_schema(), pgquorum_internal.all_sites_are_current(), pgquorum_internal.before_write(),
  pgquorum_internal.all_have_caught_up(interval), pgquorum_internal.referencing_or_referenced(oid[]),
  pgquorum_internal.describe_change(text, text, text, oid), pgquorum_internal.place_in_history(pgquorum_internal.replication_group),
  pgquorum_internal.hide_password(boolean), pgquorum_internal.is_custom_setting(text),
  pgquorum_internal.begin_schema_change(text, text, text, oid, text, oid[], oid[], boolean, oid[], oid),
  pgquorum_internal.end_schema_change(jsonb, text), pgquorum_internal.finish_schema_change(),
  pgquorum_internal.create_table_statement(regclass), pgquorum_internal.check_index_change(text, text, text, oid),
  pgquorum_internal.finish_index_change(text, text, text, oid, text) FROM PUBLIC;

-- sql/replication/replicated_ddl_no_op.sql
-- Multi-master: a statement that repeats what is there needs no other site (extension/replication/ddl_no_op.cpp).

-- One whose changes do not arrive here, unless this transaction has reached all sites.
CREATE FUNCTION pgquorum_internal.unreachable_site() RETURNS integer
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog, pg_temp AS $$
BEGIN
  IF pgquorum_internal.has_branches() THEN
    RETURN NULL;
  END IF;
  RETURN (SELECT min(site_id) FROM system.replication_peers WHERE state <> 'streaming');
END
$$;

-- Of all that the statements of MayBeTried() can change. OIDs below 16384 are PostgreSQL's own.
CREATE FUNCTION pgquorum_internal.catalog_digest() RETURNS text
LANGUAGE sql VOLATILE SET search_path = pg_catalog, pg_temp SET jit = off AS $$
  SELECT sum(hashtextextended(line COLLATE "C", 0))::text
  FROM (SELECT c::text FROM pg_proc c WHERE oid >= 16384
        UNION ALL SELECT c::text FROM pg_type c WHERE oid >= 16384
        UNION ALL SELECT c::text FROM pg_rewrite c WHERE oid >= 16384
        UNION ALL SELECT c::text FROM pg_trigger c
        UNION ALL SELECT c::text FROM pg_description c
        UNION ALL SELECT c::text FROM pg_namespace c
        UNION ALL SELECT c::text FROM pg_language c
        UNION ALL SELECT c::text FROM pg_default_acl c
        UNION ALL SELECT c::text FROM pg_policy c
        UNION ALL SELECT c::text FROM pg_constraint c WHERE oid >= 16384
        -- pg_get_expr() would lock each table.
        UNION ALL SELECT concat_ws(' ', adrelid, adnum, regexp_replace(adbin, ':location -?[0-9]+', '', 'g')) FROM pg_attrdef
        UNION ALL SELECT concat(oid, relacl, reloptions, relowner, relrowsecurity, relforcerowsecurity) FROM pg_class WHERE oid >= 16384
        UNION ALL SELECT concat(attrelid, attname, attacl, attnotnull) FROM pg_attribute WHERE attrelid >= 16384 OR attacl IS NOT NULL) c(line)
$$;

REVOKE ALL ON FUNCTION pgquorum_internal.unreachable_site(), pgquorum_internal.catalog_digest() FROM PUBLIC;

-- sql/replication/replicated_ddl_rows.sql
-- Multi-master: how the issuing site gives its branches the rows that a transaction writes between its schema changes
-- (docs/design/0033-migrations.md). The tables are quiesced, and ddl_table says what has been sent.

CREATE FUNCTION pgquorum_internal.send_rows(target regclass, since bigint) RETURNS boolean
LANGUAGE c VOLATILE PARALLEL UNSAFE AS '$libdir/pgquorum_replication', 'pgquorum_send_rows';
CREATE FUNCTION pgquorum_internal.send_row_changes(target regclass, since bigint, sent bytea, in_use boolean) RETURNS bytea
LANGUAGE c VOLATILE STRICT PARALLEL UNSAFE AS '$libdir/pgquorum_replication', 'pgquorum_send_row_changes';
CREATE FUNCTION pgquorum_internal.send_all_rows(target regclass) RETURNS void
LANGUAGE c VOLATILE STRICT PARALLEL UNSAFE AS '$libdir/pgquorum_replication', 'pgquorum_send_all_rows';

-- A statement that is still running may yet write rows under its old command ID, which would not be found.
CREATE FUNCTION pgquorum_internal.note_sent(target oid) RETURNS void
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog, pg_temp AS $$
BEGIN
  UPDATE pgquorum_internal.ddl_table
  SET sent_before = pgquorum_internal.next_command(), has_rows = true, sent_changes = '',
      sent_parts = CASE WHEN NOT pgquorum_internal.is_in_use(target) THEN pgquorum_internal.parts_now(target) END
  WHERE relation = target;
END
$$;

CREATE FUNCTION pgquorum_internal.is_equal_everywhere(target regclass) RETURNS boolean
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog, pg_temp AS $$
BEGIN
  RETURN pgquorum_internal.all_equal(pgquorum_internal.run_everywhere(format('SELECT pgquorum_internal.table_digest(%L)', target)));
END
$$;

-- The next two send updates as updates, which subscribers of the other sites rely on. They return false, and have sent nothing, if a
-- site has release 0.2.0, or if the rows cannot be written there in that order.

CREATE FUNCTION pgquorum_internal.try_send_changes(d pgquorum_internal.ddl_table, in_use boolean) RETURNS boolean
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog, pg_temp AS $$
DECLARE
  sent bytea;
BEGIN
  IF NOT pgquorum_internal.all_sites_are_current() THEN
    RETURN false;
  END IF;
  sent := pgquorum_internal.send_row_changes(d.relation, d.sent_before, d.sent_changes, in_use);
  IF sent IS NULL THEN
    RAISE no_data_found;
  END IF;
  UPDATE pgquorum_internal.ddl_table
  SET sent_before = CASE WHEN in_use THEN sent_before ELSE pgquorum_internal.next_command() END, sent_changes = sent, has_rows = true,
      sent_parts = pgquorum_internal.parts_now(relation)
  WHERE relation = d.relation;
  RETURN true;
EXCEPTION WHEN unique_violation OR no_data_found THEN
  RETURN false;
END
$$;

CREATE FUNCTION pgquorum_internal.try_send_all_rows(target regclass) RETURNS boolean
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog, pg_temp AS $$
BEGIN
  PERFORM pgquorum_internal.send_all_rows(target) WHERE pgquorum_internal.all_sites_are_current();
  RETURN FOUND;
EXCEPTION WHEN unique_violation THEN
  RETURN false;
END
$$;

-- The way that always works: the other sites delete their rows, and insert this one's.
CREATE FUNCTION pgquorum_internal.replace_all_rows(target regclass) RETURNS void
LANGUAGE sql VOLATILE SET search_path = pg_catalog, pg_temp AS $$
  SELECT pgquorum_internal.run_in_branches(format('SELECT pgquorum_internal.reset_table(%L, false)', target));
  SELECT pgquorum_internal.send_rows(target, NULL);
$$;

-- Gives all sites the rows that this one has. `may_be_equal`: they have run the same statement, so compare before sending.
CREATE FUNCTION pgquorum_internal.send_table(target regclass, may_be_equal boolean) RETURNS void
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog, pg_temp AS $$
DECLARE
  equal boolean := may_be_equal;
BEGIN
  PERFORM pgquorum_internal.reset_table(target::text, true);
  IF may_be_equal AND pgquorum_internal.has_branches() THEN
    equal := pgquorum_internal.is_equal_everywhere(target);
  END IF;
  IF NOT equal THEN
    equal := pgquorum_internal.try_send_all_rows(target);
  END IF;
  IF equal THEN
    PERFORM pgquorum_internal.run_in_branches(format('SELECT pgquorum_internal.reset_table(%L, true)', target));
  ELSE
    PERFORM pgquorum_internal.replace_all_rows(target);
  END IF;
  PERFORM pgquorum_internal.note_sent(target);
END
$$;

-- False: the whole table has to be sent.
CREATE FUNCTION pgquorum_internal.send_changed_rows(d pgquorum_internal.ddl_table, in_use boolean) RETURNS boolean
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog, pg_temp AS $$
BEGIN
  IF NOT pgquorum_internal.try_send_changes(d, in_use) THEN
    IF in_use OR d.sent_changes <> '' THEN
      RETURN false;
    ELSIF NOT pgquorum_internal.send_rows(d.relation, d.sent_before) THEN
      RETURN false;
    END IF;
    PERFORM pgquorum_internal.note_sent(d.relation);
  END IF;
  PERFORM pgquorum_internal.run_everywhere(format('SELECT pgquorum_internal.forget_displaced(%L)', d.relation::regclass))
  WHERE EXISTS (SELECT FROM pgquorum_internal.displaced_row WHERE relation = d.relation);
  RETURN true;
END
$$;

-- Sends what the transaction has written since the last call, also by a statement that is still running: its trigger may refresh a
-- materialized view. Such a statement's table cannot be reset, so what needs that is done again later.
CREATE FUNCTION pgquorum_internal.send_pending_rows(at_commit boolean) RETURNS void
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog, pg_temp AS $$
DECLARE
  t record;
  in_use boolean;
BEGIN
  FOR t IN SELECT d AS state, d.relation,
                  d.sent_parts IS NULL OR bool_or(coalesce((d.sent_parts -> p.part::text ->> 0)::oid, 0) <> p.file) IS TRUE AS replaced
           FROM pgquorum_internal.ddl_table d LEFT JOIN pgquorum_internal.part_states() p USING (relation) GROUP BY d.relation, d.*
           HAVING d.sent_parts IS DISTINCT FROM coalesce(jsonb_object_agg(p.part, jsonb_build_array(p.file, p.writes)) FILTER (WHERE p.part > 0), '{}')
               OR NOT current_setting('track_counts')::boolean LOOP
    CONTINUE WHEN NOT EXISTS (SELECT FROM pgquorum_internal.replicated_table WHERE relation = t.relation);  -- dropped or attached
    in_use := NOT at_commit AND pgquorum_internal.is_in_use(t.relation);
    PERFORM pgquorum_internal.require_no_dead_letters(t.relation::regclass::text);
    IF NOT t.replaced THEN
      CONTINUE WHEN pgquorum_internal.send_changed_rows(t.state, in_use);
    END IF;
    IF NOT in_use THEN
      PERFORM pgquorum_internal.send_table(t.relation, false);
    ELSE
      IF NOT pgquorum_internal.try_send_all_rows(t.relation) THEN
        PERFORM pgquorum_internal.replace_all_rows(t.relation);
      END IF;
      PERFORM pgquorum_internal.note_sent(t.relation);
    END IF;
  END LOOP;
END
$$;

-- For a table that a statement has made replicated. No change of it can be in transit. `begun`: of begin_schema_change().
CREATE FUNCTION pgquorum_internal.note_enrolled(target regclass, was_partition boolean, begun jsonb) RETURNS void
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog, pg_temp AS $$
BEGIN
  IF NOT was_partition AND NOT pgquorum_internal.is_new_relation(target) AND NOT pgquorum_internal.is_equal_everywhere(target)
     AND NOT pgquorum_internal.send_rows_made_logged(target) THEN
    RAISE EXCEPTION 'table "%" would become replicated, but has different rows at the sites', target USING ERRCODE = '55000',
      HINT = 'Empty it at all sites but one, and add it there with system.add_replicated_table() first.';
  END IF;
  -- While its former parent was in use, the rows of a detached partition may not have been reset.
  INSERT INTO pgquorum_internal.ddl_table (relation, sent_before, sent_parts)
  VALUES (target, pgquorum_internal.next_command(),
          CASE WHEN NOT (was_partition AND (begun ->> 'in_use')::boolean) THEN pgquorum_internal.parts_now(target) END)
  ON CONFLICT (relation) DO UPDATE SET sent_before = EXCLUDED.sent_before, sent_parts = EXCLUDED.sent_parts, sent_changes = '';
END
$$;

REVOKE ALL ON FUNCTION pgquorum_internal.send_rows(regclass, bigint), pgquorum_internal.note_sent(oid),
  pgquorum_internal.send_table(regclass, boolean), pgquorum_internal.send_pending_rows(boolean),
  pgquorum_internal.note_enrolled(regclass, boolean, jsonb), pgquorum_internal.send_row_changes(regclass, bigint, bytea, boolean),
  pgquorum_internal.send_all_rows(regclass), pgquorum_internal.try_send_changes(pgquorum_internal.ddl_table, boolean),
  pgquorum_internal.try_send_all_rows(regclass), pgquorum_internal.send_changed_rows(pgquorum_internal.ddl_table, boolean),
  pgquorum_internal.is_equal_everywhere(regclass), pgquorum_internal.replace_all_rows(regclass) FROM PUBLIC;

-- sql/replication/restricted_references.sql
-- Multi-master: references that displace their rows instead of being cleared (bgworkers/replication/apply/restricted_references.h).

-- Without a key, so that writers do not wait for each other.
CREATE TABLE pgquorum_internal.updated_value (reference bigint NOT NULL);
CREATE INDEX updated_value_reference ON pgquorum_internal.updated_value (reference);
ALTER TABLE pgquorum_internal.updated_value REPLICA IDENTITY FULL;
COMMENT ON TABLE pgquorum_internal.updated_value IS
  'hashes of referenced values that updates have taken away; an entry stays until all concurrent writes have arrived';

CREATE TABLE pgquorum_internal.restricted_reference (
  relation oid,
  key bytea,
  value bigint,                              -- hash of the referenced value; the same at all sites. 0: every value
  confirmed integer[] NOT NULL DEFAULT '{}', -- sites that have taken the entry
  PRIMARY KEY (relation, key, value)
);
COMMENT ON TABLE pgquorum_internal.restricted_reference IS
  'references whose parents were not deleted but updated; an entry stays only while its row is displaced or adjusted';

CREATE FUNCTION pgquorum_internal.is_contested(target oid, row_key bytea) RETURNS boolean
LANGUAGE sql STABLE SET search_path = pg_catalog, pg_temp AS $$
  SELECT EXISTS (SELECT FROM pgquorum_internal.displaced_row WHERE relation = target AND key = row_key)
         OR EXISTS (SELECT FROM pgquorum_internal.adjusted_row WHERE relation = target AND key = row_key)
$$;

-- Called by other sites. False if some of the rows have yet to come, or to lose their parents.
CREATE FUNCTION pgquorum_internal.take_restrictions(name text, keys bytea[], hashes bigint[]) RETURNS boolean
LANGUAGE plpgsql VOLATILE SECURITY DEFINER SET search_path = pg_catalog, pg_temp SET lock_timeout = '500ms' AS $$
DECLARE
  target regclass := pgquorum_internal.check_site_access(to_regclass(name));
  taken bigint;
BEGIN
  WITH wanted AS (SELECT target, key, hash FROM unnest(keys, hashes) r(key, hash) WHERE pgquorum_internal.is_contested(target, key)),
       added AS (INSERT INTO pgquorum_internal.restricted_reference TABLE wanted ON CONFLICT DO NOTHING)
  SELECT count(*) INTO taken FROM wanted;
  RETURN taken = cardinality(keys);
END
$$;

-- Sends a site the entries that it has not confirmed, or all `again`. Nothing is locked meanwhile, as that site may be doing the same.
CREATE FUNCTION pgquorum_internal.share_restrictions(site integer, again boolean) RETURNS void
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog, pg_temp SET quote_all_identifiers = on AS $$
DECLARE
  peer text := (SELECT conninfo FROM pgquorum_internal.replication_site WHERE site_id = site AND NOT is_outdated);
  taken tid[] := '{}';
  t record;
BEGIN
  FOR t IN SELECT relation::regclass AS name, array_agg(key) AS keys, array_agg(value) AS hashes, array_agg(ctid) AS places
           FROM pgquorum_internal.restricted_reference
           WHERE peer IS NOT NULL AND (again OR site <> ALL (confirmed)) AND pgquorum_internal.is_contested(relation, key) GROUP BY 1 LOOP
    IF pgquorum_internal.ask_site(peer, format('SELECT pgquorum_internal.take_restrictions(%L, %L, %L)', t.name, t.keys, t.hashes)) THEN
      taken := taken || t.places;
    END IF;
  END LOOP;
  UPDATE pgquorum_internal.restricted_reference SET confirmed = confirmed || site WHERE ctid = ANY (ARRAY(
    SELECT ctid FROM pgquorum_internal.restricted_reference WHERE ctid = ANY (taken) AND site <> ALL (confirmed) FOR UPDATE SKIP LOCKED));
  DELETE FROM pgquorum_internal.restricted_reference WHERE ctid = ANY (ARRAY(
    SELECT ctid FROM pgquorum_internal.restricted_reference WHERE NOT pgquorum_internal.is_contested(relation, key) FOR UPDATE SKIP LOCKED));
END
$$;

REVOKE ALL ON FUNCTION pgquorum_internal.is_contested(oid, bytea), pgquorum_internal.take_restrictions(text, bytea[], bigint[]),
  pgquorum_internal.share_restrictions(integer, boolean) FROM PUBLIC;
GRANT EXECUTE ON FUNCTION pgquorum_internal.take_restrictions(text, bytea[], bigint[]) TO pgquorum_site;

-- sql/replication/schema_comparison.sql
-- Multi-master: whether the sites have the same schema (docs/design/0033). They compare a hash, and the objects if that differs.
-- The result counts only if no site was in a schema change from before the first look until after the last.

-- Changes with every row of the catalogs that schema_objects() reads, and is much cheaper.
CREATE FUNCTION pgquorum_internal.catalog_version() RETURNS text
LANGUAGE sql STABLE SECURITY DEFINER SET search_path = pg_catalog, pg_temp SET jit = off AS $$
  SELECT count(*)::text || ' ' || sum(hashtext(xmin::text))::text
  FROM (SELECT xmin FROM pg_class UNION ALL SELECT xmin FROM pg_attribute UNION ALL SELECT xmin FROM pg_depend
        UNION ALL SELECT xmin FROM pg_namespace UNION ALL SELECT xmin FROM pg_constraint UNION ALL SELECT xmin FROM pg_index
        UNION ALL SELECT xmin FROM pg_trigger UNION ALL SELECT xmin FROM pg_rewrite UNION ALL SELECT xmin FROM pg_policy
        UNION ALL SELECT xmin FROM pg_proc UNION ALL SELECT xmin FROM pg_type UNION ALL SELECT xmin FROM pg_enum
        UNION ALL SELECT xmin FROM pg_default_acl UNION ALL SELECT xmin FROM pg_extension UNION ALL SELECT xmin FROM pg_sequence
        UNION ALL SELECT xmin FROM pg_operator UNION ALL SELECT xmin FROM pg_collation UNION ALL SELECT xmin FROM pg_statistic_ext
        UNION ALL SELECT xmin FROM pg_opclass UNION ALL SELECT xmin FROM pg_opfamily UNION ALL SELECT xmin FROM pg_conversion
        UNION ALL SELECT xmin FROM pg_ts_config UNION ALL SELECT xmin FROM pg_ts_dict UNION ALL SELECT xmin FROM pg_authid
        UNION ALL SELECT xmin FROM pgquorum_internal.replicated_schema UNION ALL SELECT xmin FROM pgquorum_internal.replicated_table
        UNION ALL SELECT xmin FROM pgquorum_internal.comparison_obstacle) c  -- only a new result removes it
$$;

-- NULL while this site may differ for a moment. A change that another site has committed is in the history here, or holds a lock
-- on it, so the lock is read first. Concurrent index builds and the calls that add or remove tables reach one site after the other.
CREATE FUNCTION pgquorum_internal.schema_state() RETURNS jsonb
LANGUAGE plpgsql VOLATILE SECURITY DEFINER SET search_path = pg_catalog, pg_temp AS $$
BEGIN
  PERFORM pg_stat_clear_snapshot();
  IF NOT EXISTS (SELECT FROM pgquorum_internal.replication_group)
     OR EXISTS (SELECT FROM pg_locks JOIN pg_database d ON d.oid = database AND datname = current_database()
                WHERE relation = 'pgquorum_internal.ddl_history'::regclass AND mode = 'RowExclusiveLock')
     OR EXISTS (SELECT FROM pg_stat_activity WHERE datname = current_database() AND pid <> pg_backend_pid() AND state <> 'idle'
                AND query ~* '\mindex\M.*\mconcurrently\M|\m(add|remove)_replicated_') THEN
    RETURN NULL;
  END IF;
  RETURN jsonb_build_object('history', (SELECT count(*) FROM pgquorum_internal.ddl_history),
                            'major', current_setting('server_version_num')::integer / 10000, 'superuser', pg_get_userbyid(10));
END
$$;

-- One hash or, `in_detail`, the objects as a JSON array. NULL: a schema change was in the way.
CREATE FUNCTION pgquorum_internal.schema_digest(superusers text[], with_source boolean, in_detail boolean) RETURNS text
LANGUAGE plpgsql VOLATILE SECURITY DEFINER SET search_path = pg_catalog, pg_temp SET lock_timeout = '50ms' AS $$
DECLARE
  digest text;
BEGIN
  SELECT CASE WHEN in_detail THEN coalesce(json_agg(o) FILTER (WHERE in_detail), '[]')::text
              ELSE coalesce(sum(hashtextextended(name || hash COLLATE "C", 0)), 0)::text END
  INTO digest FROM pgquorum_internal.schema_objects(superusers, with_source) o;
  RAISE no_data_found;  -- releases the locks that printing definitions takes
EXCEPTION WHEN no_data_found OR lock_not_available OR undefined_table OR internal_error THEN  -- the last two: it was dropped meanwhile
  RETURN digest;
END
$$;

-- `details`: of schema_digest() at all_sites().
CREATE FUNCTION pgquorum_internal.schema_differences(details text[]) RETURNS jsonb
LANGUAGE sql STABLE SET search_path = pg_catalog, pg_temp SET jit = off AS $$
  WITH versions AS (
    SELECT name, min(table_name) AS table_name, array_agg(site ORDER BY site) AS sites
    FROM unnest(pgquorum_internal.all_sites(), details) s(site, objects), json_to_recordset(objects::json) o(name text, table_name text, hash text)
    GROUP BY name, hash),
  differing AS (
    SELECT name, min(table_name) AS table_name, string_agg(array_to_string(sites, ', '), ' versus ' ORDER BY sites) AS sites,
           count(*) = 1 AS is_missing
    FROM versions WHERE cardinality(sites) < cardinality(details) GROUP BY name)
  SELECT coalesce(jsonb_agg(jsonb_build_object('table_name', table_name, 'message',
           format(CASE WHEN is_missing THEN '%s is only at site %s' ELSE '%s differs: site %s' END, name, sites))), '[]')
  FROM (SELECT * FROM differing d  -- a missing table stands for its parts
        WHERE name !~ '^table (column|constraint) |^(index|trigger|rule|policy) '
           OR table_name NOT IN (SELECT table_name FROM differing WHERE is_missing AND name ~ '^table (?!column |constraint )')
        ORDER BY name LIMIT 100) d
$$;

CREATE FUNCTION pgquorum_internal.note_schema_comparison(versions text[], result jsonb) RETURNS void
LANGUAGE plpgsql VOLATILE SECURITY DEFINER SET search_path = pg_catalog, pg_temp SET lock_timeout = '1s' AS $$
BEGIN
  INSERT INTO pgquorum_internal.schema_comparison (catalog_versions, differences) VALUES (versions, result)
  ON CONFLICT (only_one) DO UPDATE SET catalog_versions = versions, differences = result;
  DELETE FROM pgquorum_internal.comparison_obstacle;
EXCEPTION WHEN lock_not_available THEN
  RETURN;  -- another comparison is leaving its result
END
$$;

CREATE FUNCTION pgquorum_internal.note_comparison_obstacle(obstacle text) RETURNS void
LANGUAGE plpgsql VOLATILE SECURITY DEFINER SET search_path = pg_catalog, pg_temp SET lock_timeout = '1s' AS $$
BEGIN
  INSERT INTO pgquorum_internal.comparison_obstacle (reason) VALUES (obstacle) ON CONFLICT (only_one) DO UPDATE SET reason = obstacle;
EXCEPTION WHEN lock_not_available THEN
  RETURN;
END
$$;

-- Tells the sites that can be told why there is no result.
CREATE FUNCTION pgquorum_internal.report_comparison_obstacle(obstacle text) RETURNS void
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog, pg_temp AS $$
DECLARE
  site text;
BEGIN
  FOR site IN SELECT conninfo FROM pgquorum_internal.replication_site LOOP
    BEGIN
      PERFORM pgquorum_internal.ask_site(site, format('SELECT pgquorum_internal.note_comparison_obstacle(%L)', obstacle));
    EXCEPTION WHEN OTHERS THEN
      NULL;  -- that site may be the obstacle
    END;
  END LOOP;
  PERFORM pgquorum_internal.note_comparison_obstacle(obstacle);
END
$$;

-- Leaves the result at every site, or returns why there is none.
CREATE FUNCTION pgquorum_internal.try_compare_schemas(if_changed boolean) RETURNS text
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog, pg_temp AS $$
DECLARE
  states jsonb[];
  versions text[];
  digest text;
  answers text[];
  result jsonb := '[]';
BEGIN
  IF NOT pgquorum_internal.all_sites_are_current() THEN
    RETURN 'a site has an older release; run ALTER EXTENSION pgquorum UPDATE at every site';
  END IF;
  states := pgquorum_internal.ask_all_sites('SELECT pgquorum_internal.schema_state()');
  versions := pgquorum_internal.ask_all_sites('SELECT pgquorum_internal.catalog_version()');
  IF array_position(states, NULL) > 0 THEN
    RETURN format('a schema change, a concurrent index build, or a call that adds or removes tables is running at site %s',
                  (pgquorum_internal.all_sites())[array_position(states, NULL)]);
  ELSIF if_changed AND versions = (SELECT catalog_versions FROM pgquorum_internal.schema_comparison) THEN
    RETURN NULL;
  END IF;
  SELECT format('SELECT pgquorum_internal.schema_digest(%L, %L, ', array_agg(s ->> 'superuser'), count(DISTINCT s ->> 'major') = 1)
  INTO digest FROM unnest(states) s;
  answers := pgquorum_internal.ask_all_sites(digest || 'false)');
  IF array_position(answers, NULL) IS NULL AND NOT pgquorum_internal.all_equal(answers) THEN
    answers := pgquorum_internal.ask_all_sites(digest || 'true)');
    result := pgquorum_internal.schema_differences(answers);
  END IF;
  IF array_position(answers, NULL) > 0 THEN
    RETURN format('a table is locked against readers at site %s', (pgquorum_internal.all_sites())[array_position(answers, NULL)]);
  ELSIF states <> pgquorum_internal.ask_all_sites('SELECT pgquorum_internal.schema_state()')::jsonb[] THEN
    RETURN 'the schema was changed during the comparison';
  END IF;
  PERFORM pgquorum_internal.ask_all_sites(format('SELECT pgquorum_internal.note_schema_comparison(%L, %L)', versions, result));
  RETURN NULL;
END
$$;

-- For system.replication_alerts. Returns whether there was a result. `if_changed`: the last one stands if no catalog has changed.
CREATE FUNCTION pgquorum_internal.compare_schemas(if_changed boolean) RETURNS boolean
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog, pg_temp AS $$
DECLARE
  obstacle text;
BEGIN
  IF pgquorum_internal.has_branches() THEN
    RETURN false;  -- this transaction changes the schema
  END IF;
  obstacle := pgquorum_internal.try_compare_schemas(if_changed);
  PERFORM pgquorum_internal.report_comparison_obstacle(obstacle) WHERE obstacle IS NOT NULL;
  RETURN obstacle IS NULL;
END
$$;

REVOKE ALL ON FUNCTION pgquorum_internal.note_comparison_obstacle(text), pgquorum_internal.report_comparison_obstacle(text),
  pgquorum_internal.try_compare_schemas(boolean), pgquorum_internal.catalog_version(), pgquorum_internal.schema_state(),
  pgquorum_internal.schema_digest(text[], boolean, boolean), pgquorum_internal.schema_differences(text[]),
  pgquorum_internal.note_schema_comparison(text[], jsonb), pgquorum_internal.compare_schemas(boolean) FROM PUBLIC;
GRANT EXECUTE ON FUNCTION pgquorum_internal.catalog_version(), pgquorum_internal.schema_state(), pgquorum_internal.note_comparison_obstacle(text),
  pgquorum_internal.schema_digest(text[], boolean, boolean), pgquorum_internal.note_schema_comparison(text[], jsonb) TO pgquorum_site;

-- sql/replication/schema_copy.sql
-- Multi-master: join_replication_group(copy_schema => true) restores pg_dump's output for another site in the joining transaction.
--
-- Creating an object can run its owner's code, as in a default, a check or an index expression. So each statement runs as the
-- object's owner, in a restricted operation. Owners borrow the privileges that this takes until the dump's own grants are run.

CREATE FUNCTION pgquorum_internal.dump_schema(conninfo text, excluded_tables text[]) RETURNS SETOF text
LANGUAGE c VOLATILE STRICT PARALLEL UNSAFE AS '$libdir/pgquorum_replication', 'pgquorum_dump_schema';

CREATE FUNCTION pgquorum_internal.application_schemas() RETURNS SETOF regnamespace
LANGUAGE sql STABLE SET search_path = pg_catalog, pg_temp AS $$
  SELECT oid FROM pg_namespace n WHERE nspname !~ '^pg_' AND nspname <> 'information_schema'
    AND NOT EXISTS (SELECT FROM pg_depend WHERE classid = n.tableoid AND objid = n.oid AND deptype = 'e')
$$;

CREATE FUNCTION pgquorum_internal.require_empty_database() RETURNS void
LANGUAGE plpgsql STABLE SET search_path = pg_catalog, pg_temp AS $$
DECLARE
  existing text := (SELECT pg_describe_object(d.classid, d.objid, 0) FROM pg_depend d
                    WHERE d.refclassid = 'pg_namespace'::regclass AND d.refobjid IN (SELECT pgquorum_internal.application_schemas()::oid)
                      AND d.classid NOT IN ('pg_extension'::regclass, 'pg_default_acl'::regclass)
                      AND NOT EXISTS (SELECT FROM pg_depend e WHERE (e.classid, e.objid, e.deptype) = (d.classid, d.objid, 'e')) LIMIT 1);
BEGIN
  IF existing IS NOT NULL THEN
    RAISE EXCEPTION 'cannot copy the schema into a database that is not empty' USING ERRCODE = '55000', DETAIL = format('It has %s.', existing),
      HINT = 'Join from a new database, or create the rest of the schema yourself and join without copy_schema.';
  END IF;
END
$$;

-- Roles belong to the server, and passwords and attributes are its administrator's business.
CREATE FUNCTION pgquorum_internal.create_missing_roles(member text) RETURNS void
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog, pg_temp AS $$
DECLARE
  missing text;
BEGIN
  FOR missing IN SELECT r FROM unnest(pgquorum_internal.ask_site(member, $q$
                   SELECT array_agg(DISTINCT rolname) FROM pg_shdepend JOIN pg_database d ON d.oid = dbid JOIN pg_roles r ON r.oid = refobjid
                   WHERE datname = current_database() AND refclassid = 'pg_authid'::regclass$q$)::text[]) r
                 WHERE NOT EXISTS (SELECT FROM pg_roles WHERE rolname = r) LOOP
    EXECUTE format('CREATE ROLE %I NOLOGIN', missing);
    RAISE NOTICE 'created role "%" without login', missing USING HINT = 'Give it the attributes and memberships that it has at the other sites.';
  END LOOP;
END
$$;

-- As patterns for pg_dump, which would fail to lock them. No replicated table is among them, or its copy would fail as well.
CREATE FUNCTION pgquorum_internal.unreadable_tables(member text) RETURNS text[]
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog, pg_temp AS $$
DECLARE
  patterns text[] := pgquorum_internal.ask_site(member, $q$
    SELECT array_agg(format('"%s"."%s"', replace(nspname, '"', '""'), replace(relname, '"', '""')) ORDER BY nspname, relname)
    FROM pg_class c JOIN pg_namespace n ON n.oid = relnamespace
    WHERE relkind IN ('r', 'p') AND nspname !~ '^pg_' AND nspname <> 'information_schema'
      AND NOT (has_schema_privilege(n.oid, 'USAGE') AND has_table_privilege(c.oid, 'SELECT'))
      AND NOT EXISTS (SELECT FROM pg_depend WHERE classid = c.tableoid AND objid = c.oid AND deptype = 'e')$q$);
BEGIN
  IF patterns IS NOT NULL THEN
    RAISE WARNING 'not copying tables that the role of the connection cannot read: %', array_to_string(patterns, ', ');
  END IF;
  RETURN coalesce(patterns, '{}');
END
$$;

-- Grants to all roles what they lack of schemas, and optionally of tables. Returns the statements that take it back.
CREATE FUNCTION pgquorum_internal.lend_privileges(on_tables boolean) RETURNS SETOF text
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog, pg_temp AS $$
DECLARE
  loan text;
BEGIN
  FOR loan IN SELECT format('%s ON SCHEMA %s', p, s) FROM pgquorum_internal.application_schemas() s, unnest('{USAGE,CREATE}'::text[]) p
              WHERE NOT has_schema_privilege('public', s::oid, p)
              UNION ALL
              SELECT format('REFERENCES ON %s', oid::regclass) FROM pg_class
              WHERE on_tables AND relkind IN ('r', 'p') AND relnamespace IN (SELECT pgquorum_internal.application_schemas()::oid)
                AND NOT has_table_privilege('public', oid, 'REFERENCES') LOOP
    EXECUTE format('GRANT %s TO PUBLIC', loan);
    RETURN NEXT format('REVOKE %s FROM PUBLIC', loan);
  END LOOP;
END
$$;

CREATE FUNCTION pgquorum_internal.run_with_default_path(owner name, statement text) RETURNS void
LANGUAGE sql VOLATILE SET search_path = pg_catalog, "$user", public, pg_temp AS $$ SELECT pgquorum_internal.run_as(owner, statement) $$;

-- The dump qualifies its names, but a function that the planner inlines for an index or a check may not.
CREATE FUNCTION pgquorum_internal.run_dumped(owner name, statement text) RETURNS void
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog, pg_temp AS $$
BEGIN
  PERFORM pgquorum_internal.run_as(owner, statement);
EXCEPTION WHEN undefined_function OR undefined_table OR undefined_object THEN
  PERFORM pgquorum_internal.run_with_default_path(owner, statement);
END
$$;

-- A dump leaves out an extension's version. The clause for the member's; empty if this server cannot install that one.
CREATE FUNCTION pgquorum_internal.version_clause(member text, extension text) RETURNS text
LANGUAGE sql VOLATILE SET search_path = pg_catalog, pg_temp AS $$
  SELECT coalesce(min(' VERSION ' || quote_literal(version)), '') FROM pg_available_extension_versions
  WHERE name = extension
    AND version = (SELECT pgquorum_internal.ask_site(member, format('SELECT min(extversion) FROM pg_extension WHERE extname = %L', extension)))
$$;

CREATE FUNCTION pgquorum_internal.copy_schema(member text) RETURNS void
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog, pg_temp SET pgquorum.replicate_ddl = off SET session_replication_role = replica
SET check_function_bodies = off SET default_table_access_method = heap SET default_tablespace = '' SET standard_conforming_strings = on
SET xmloption = content SET array_nulls = on SET transform_null_equals = off SET lc_monetary = 'C' AS $$
DECLARE
  name CONSTANT text := '(?:"(?:[^"]|"")*"|[^\s."]+)';
  statement text;
  owner name := current_user;
  parent text;
  loans text[];
  grants text[] := '{}';
  has_foreign_keys boolean := false;
BEGIN
  PERFORM pgquorum_internal.create_missing_roles(member);
  loans := ARRAY(SELECT pgquorum_internal.lend_privileges(false));
  FOR statement IN SELECT pgquorum_internal.dump_schema(member, pgquorum_internal.unreadable_tables(member)) LOOP
    IF statement ~ '^(RE)?SET SESSION AUTHORIZATION' THEN
      -- The other server's first superuser may have another name.
      owner := coalesce((SELECT rolname FROM pg_roles WHERE rolname = replace(substring(statement FROM '''(.*)''$'), '''''', '''')), current_user);
    ELSIF statement ~ '^SET default_table_access_method ' THEN
      EXECUTE 'SET LOCAL' || substr(statement, 4);
    ELSIF statement ~ format('^(SET |SELECT |CREATE TRIGGER zz_pgquorum_|ALTER TABLE (ONLY )?%1$s\.%1$s [A-Z ]+ TRIGGER zz_pgquorum_)', name) THEN
      CONTINUE;
    ELSIF statement ~ '^(GRANT|REVOKE|ALTER DEFAULT PRIVILEGES) ' THEN
      grants := grants || statement;
    ELSIF statement ~ '^CREATE SCHEMA ' THEN
      -- It may hold an extension that is installed here already.
      EXECUTE format('CREATE SCHEMA IF NOT EXISTS %1$s; ALTER SCHEMA %1$s OWNER TO %2$I', substr(statement, 15), owner);
      loans := loans || ARRAY(SELECT pgquorum_internal.lend_privileges(false));
    ELSIF statement ~ '^(ALTER SCHEMA|COMMENT ON) ' THEN
      EXECUTE statement;
    ELSIF statement ~ '^CREATE EXTENSION IF NOT EXISTS ' THEN
      PERFORM pgquorum_internal.run_dumped(owner, statement || pgquorum_internal.version_clause(member, (parse_ident(substr(statement, 32), false))[1]));
    ELSE
      -- These come after all tables.
      IF NOT has_foreign_keys AND statement ~ format('^ALTER TABLE (ONLY )?%1$s\.%1$s\s+ADD CONSTRAINT %1$s FOREIGN KEY ', name) THEN
        has_foreign_keys := true;
        loans := loans || ARRAY(SELECT pgquorum_internal.lend_privileges(true));
      END IF;
      parent := substring(statement FROM format('^ALTER (?:TABLE ONLY|INDEX) (%1$s\.%1$s) ATTACH PARTITION ', name));
      PERFORM pgquorum_internal.run_dumped(coalesce((SELECT pg_get_userbyid(relowner) FROM pg_class WHERE oid = parent::regclass), owner), statement);
    END IF;
  END LOOP;
  FOREACH statement IN ARRAY loans || grants LOOP
    EXECUTE statement;
  END LOOP;
END
$$;

REVOKE ALL ON FUNCTION pgquorum_internal.dump_schema(text, text[]), pgquorum_internal.application_schemas(),
  pgquorum_internal.require_empty_database(), pgquorum_internal.create_missing_roles(text), pgquorum_internal.unreadable_tables(text),
  pgquorum_internal.run_with_default_path(name, text), pgquorum_internal.run_dumped(name, text),
  pgquorum_internal.lend_privileges(boolean), pgquorum_internal.version_clause(text, text), pgquorum_internal.copy_schema(text) FROM PUBLIC;

-- sql/replication/schema_description.sql
-- Multi-master: the objects that all sites share, described in a way that does not depend on the site. It leaves out what
-- extension/replication/ddl_classes.cpp classes as local.

CREATE TYPE pgquorum_internal.described_object AS (
  catalog regclass, object oid, part integer,
  relation oid,     -- the table that it is or belongs to
  definition text,  -- what every major version of PostgreSQL prints alike
  source text,      -- what only one version does
  owner oid, privileges aclitem[]
);

-- `whole`: it is in a replicated schema. Otherwise only its columns, constraints and unique indexes are shared.
CREATE FUNCTION pgquorum_internal.shared_relations(OUT relation oid, OUT whole boolean) RETURNS SETOF record
LANGUAGE sql STABLE SET search_path = pg_catalog, pg_temp AS $$
  WITH schemas AS (SELECT n.oid FROM pgquorum_internal.replicated_schema JOIN pg_namespace n ON nspname = schema_name),
  tables AS (
    SELECT c.oid, root.relnamespace IN (TABLE schemas) AS whole, c.relispartition
    FROM pg_class c JOIN pg_class root ON root.oid = CASE WHEN c.relispartition THEN pg_partition_root(c.oid) ELSE c.oid END
    WHERE c.relkind IN ('r', 'p') AND (root.oid IN (SELECT relation FROM pgquorum_internal.replicated_table)
                                       OR root.oid IN (SELECT relation FROM pgquorum_internal.unlogged_table)))
  SELECT oid, whole FROM (SELECT oid, whole FROM tables WHERE whole OR NOT relispartition
                          UNION ALL
                          SELECT oid, true FROM pg_class WHERE relkind IN ('v', 'm', 'f', 'c', 'S') AND relnamespace IN (TABLE schemas)) r
  WHERE NOT EXISTS (SELECT FROM pg_depend d  -- an extension's, or the sequence of a local table
                    WHERE d.classid = 'pg_class'::regclass AND d.objid = r.oid
                      AND (d.deptype = 'e' OR d.deptype IN ('a', 'i') AND d.refobjsubid > 0 AND d.refobjid NOT IN (SELECT oid FROM tables)))
$$;

-- Not the order of columns, the values of sequences or replica identities, which sites may have of their own.
CREATE FUNCTION pgquorum_internal.describe_relations() RETURNS SETOF pgquorum_internal.described_object
LANGUAGE sql STABLE SET search_path = pg_catalog, pg_temp AS $$
  WITH shared AS MATERIALIZED (SELECT c.*, whole FROM pgquorum_internal.shared_relations() JOIN pg_class c ON c.oid = relation)
  SELECT 'pg_class'::regclass, c.oid, 0, c.oid,
         concat_ws(' ', ARRAY(SELECT inhparent::regclass FROM pg_inherits WHERE inhrelid = c.oid ORDER BY inhseqno), c.reloftype::regtype,
                   CASE WHEN whole THEN concat_ws(' ', relkind, relpersistence, relrowsecurity, relforcerowsecurity,
                     ARRAY(SELECT unnest(reloptions) COLLATE "C" ORDER BY 1), (SELECT seqtypid::regtype FROM pg_sequence WHERE seqrelid = c.oid),
                     (SELECT true FROM pg_trigger WHERE tgrelid = c.oid AND tgisinternal AND tgenabled = 'D' LIMIT 1)) END),
         CASE WHEN whole THEN concat_ws(' ', pg_get_expr(relpartbound, c.oid), CASE WHEN relkind = 'p' THEN pg_get_partkeydef(c.oid) END,
                                        CASE WHEN relkind IN ('v', 'm') THEN pg_get_viewdef(c.oid) END) END,
         CASE WHEN whole THEN relowner END, CASE WHEN whole THEN relacl END
  FROM shared c
  UNION ALL
  SELECT 'pg_class'::regclass, c.oid, a.attnum, c.oid,
         concat_ws(' ', format_type(atttypid, atttypmod), attcollation::regcollation, attnotnull, attidentity, attgenerated, atthasdef),
         pg_get_expr(adbin, adrelid), CASE WHEN whole THEN relowner END, CASE WHEN whole THEN attacl END
  FROM shared c JOIN pg_attribute a ON attrelid = c.oid LEFT JOIN pg_attrdef ON (adrelid, adnum) = (attrelid, attnum)
  WHERE attnum > 0 AND NOT attisdropped AND relkind IN ('r', 'p', 'f', 'c')
  UNION ALL
  SELECT 'pg_constraint'::regclass, k.oid, 0, c.oid, concat_ws(' ', contype, condeferrable, condeferred, convalidated),
         pg_get_constraintdef(k.oid), NULL, NULL
  FROM shared c JOIN pg_constraint k ON conrelid = c.oid WHERE contype NOT IN ('n', 't') AND conparentid = 0
  UNION ALL
  SELECT 'pg_class'::regclass, indexrelid, 0, c.oid, concat_ws(' ', c.oid::regclass, indisunique, indnkeyatts),
         regexp_replace(pg_get_indexdef(indexrelid), CASE WHEN whole THEN '^.*? USING ' ELSE '^.*? USING | WITH \([^)]*\)' END, '', 'g'), NULL, NULL
  FROM shared c JOIN pg_index ON indrelid = c.oid WHERE indisvalid AND (whole OR indisunique)
  UNION ALL
  SELECT 'pg_trigger'::regclass, t.oid, 0, c.oid, concat_ws(' ', tgenabled, tgtype, tgfoid::regproc), pg_get_triggerdef(t.oid), NULL, NULL
  FROM shared c JOIN pg_trigger t ON tgrelid = c.oid WHERE whole AND NOT tgisinternal AND tgname !~ '^zz_pgquorum_'
  UNION ALL
  SELECT 'pg_rewrite'::regclass, r.oid, 0, c.oid, concat_ws(' ', ev_enabled, ev_type, is_instead), pg_get_ruledef(r.oid), NULL, NULL
  FROM shared c JOIN pg_rewrite r ON ev_class = c.oid WHERE whole AND rulename <> '_RETURN'
  UNION ALL
  SELECT 'pg_policy'::regclass, p.oid, 0, c.oid, concat_ws(' ', polcmd, polpermissive, ARRAY(SELECT unnest(polroles)::regrole::text COLLATE "C" ORDER BY 1)),
         concat(pg_get_expr(polqual, c.oid), ' CHECK ', pg_get_expr(polwithcheck, c.oid)), NULL, NULL
  FROM shared c JOIN pg_policy p ON polrelid = c.oid WHERE whole
$$;

-- Temporary objects, and those that the end of their session drops with them, such as a function of a temporary table's rows.
CREATE FUNCTION pgquorum_internal.temporary_objects(OUT catalog oid, OUT object oid) RETURNS SETOF record
LANGUAGE sql STABLE SET search_path = pg_catalog, pg_temp SET jit = off AS $$
  WITH RECURSIVE dependent(catalog, object) AS (
    SELECT tableoid, oid FROM pg_namespace WHERE nspname ~ '^pg_temp_'
    UNION SELECT d.* FROM dependent,
      LATERAL (SELECT classid, objid FROM pg_depend WHERE refclassid = catalog AND refobjid = object AND objsubid = 0 OFFSET 0) d)
  TABLE dependent
$$;

-- Of kinds that are not named here, only whether they exist.
CREATE FUNCTION pgquorum_internal.describe_other_objects() RETURNS SETOF pgquorum_internal.described_object
LANGUAGE sql STABLE SET search_path = pg_catalog, pg_temp AS $$
  WITH schemas AS (SELECT n.* FROM pgquorum_internal.replicated_schema JOIN pg_namespace n ON nspname = schema_name),
  members AS MATERIALIZED (
    SELECT classid::regclass AS catalog, objid AS object
    FROM pg_depend d WHERE refclassid = 'pg_namespace'::regclass AND refobjid IN (SELECT oid FROM schemas)
      AND classid <> ALL ('{pg_class, pg_default_acl, pg_publication_namespace}'::regclass[])
      AND NOT EXISTS (SELECT FROM pg_depend e WHERE (e.classid, e.objid) = (d.classid, d.objid) AND e.deptype IN ('e', 'i'))
      AND (classid, objid) NOT IN (SELECT tableoid, oid FROM pg_extension WHERE extname = 'pgquorum'
                                   UNION ALL SELECT * FROM pgquorum_internal.temporary_objects()
                                   UNION ALL SELECT tableoid, oid FROM pg_statistic_ext
                                   WHERE stxrelid NOT IN (SELECT relation FROM pgquorum_internal.shared_relations() WHERE whole)))
  SELECT 'pg_namespace'::regclass, oid, 0, NULL::oid, '', NULL::text, nspowner, nspacl FROM schemas
  UNION ALL
  SELECT catalog, object, 0, NULL, '', (SELECT extversion FROM pg_extension WHERE (tableoid, oid) = (catalog, object)), NULL, NULL
  FROM members WHERE catalog <> ALL ('{pg_proc, pg_type}'::regclass[])
  UNION ALL
  SELECT catalog, object, 0, NULL,
         concat_ws(' ', prokind, prorettype::regtype, proretset, provolatile, proisstrict, prosecdef, proparallel, proconfig, proargnames, prosrc),
         concat(pg_get_function_arguments(object), pg_get_function_sqlbody(object)), proowner, coalesce(proacl, acldefault('f', proowner))
  FROM members JOIN pg_proc p ON (p.tableoid, p.oid) = (catalog, object)
  UNION ALL
  SELECT 'pg_type'::regclass, t.oid, 0, NULL,
         concat_ws(' ', typtype, format_type(typbasetype, typtypmod), typnotnull,
                   ARRAY(SELECT enumlabel FROM pg_enum WHERE enumtypid = t.oid ORDER BY enumsortorder)),
         concat(pg_get_expr(typdefaultbin, 0), ARRAY(SELECT conname || pg_get_constraintdef(k.oid) FROM pg_constraint k
                                                     WHERE contypid = t.oid AND contype = 'c' ORDER BY conname)),
         CASE WHEN object IS NOT NULL THEN typowner END, CASE WHEN object IS NOT NULL THEN coalesce(typacl, acldefault('T', typowner)) END
  FROM pg_type t LEFT JOIN members ON (t.tableoid, t.oid) = (catalog, object)
  WHERE object IS NOT NULL OR typtype IN ('d', 'e')  -- a replicated table shares these, in whichever schema they are
    AND t.oid IN (SELECT atttypid FROM pgquorum_internal.replicated_table JOIN pg_attribute ON attrelid = relation)
  UNION ALL
  SELECT 'pg_default_acl'::regclass, oid, 0, NULL, '', NULL, defaclrole, defaclacl
  FROM pg_default_acl WHERE defaclnamespace IN (SELECT oid FROM schemas) OR defaclnamespace = 0 AND EXISTS (TABLE schemas)
$$;

-- A dump that is restored has other parentheses, casts and column aliases than its original. Literals stay as they are, except those of
-- CRDT types: each site has stamped its own.
CREATE FUNCTION pgquorum_internal.comparable_source(source text) RETURNS text
LANGUAGE sql IMMUTABLE SET search_path = pg_catalog, pg_temp AS $$
  SELECT regexp_replace(regexp_replace(source, '''\{"([^'']|'''')*''::crdt\.', 'crdt.', 'g'),
    '(''[^'']*'')|::("[^"]*"|[\w.]+)+( varying| precision)?(\([\d,]+\))?( with(out)? time zone)?(\[\])*| AS ("[^"]*"|\w+)|[()\s]', '\1', 'g')
$$;

-- `superusers`: the first superusers of the sites' servers, which may have different names and count as one role.
CREATE FUNCTION pgquorum_internal.schema_objects(superusers text[], with_source boolean, OUT name text, OUT table_name text, OUT hash text)
RETURNS SETOF record LANGUAGE sql STABLE SET search_path = pg_catalog, pg_temp SET quote_all_identifiers = off SET timezone = 'UTC'
SET datestyle = 'ISO' SET intervalstyle = 'postgres' SET extra_float_digits = 3 SET bytea_output = 'hex' SET lc_monetary = 'C'
SET standard_conforming_strings = on SET jit = off AS $$
  WITH roles AS MATERIALIZED (SELECT oid, CASE WHEN rolname <> ALL (superusers) THEN rolname::text ELSE '' END AS name FROM pg_roles)
  -- Which names need quotes depends on the major version.
  SELECT replace(CASE WHEN i.type ~ 'table$' THEN 'table' ELSE replace(i.type, 'partitioned ', '') END || ' ' || i.identity, '"', ''),
         o.relation::regclass::text,
         encode(sha256(textsend(concat_ws(' ', replace(o.definition, '"', ''),
           CASE WHEN with_source THEN pgquorum_internal.comparable_source(o.source) END, owner.name,
           ARRAY(SELECT DISTINCT concat_ws(' ', coalesce(r.name, 'PUBLIC'), privilege_type, is_grantable) COLLATE "C"
                 FROM aclexplode(nullif(o.privileges, '{}')) a LEFT JOIN roles r ON r.oid = a.grantee
                 WHERE a.grantee <> o.owner AND (with_source OR privilege_type <> 'MAINTAIN') ORDER BY 1)))), 'base64')
  FROM (SELECT * FROM pgquorum_internal.describe_relations() UNION ALL SELECT * FROM pgquorum_internal.describe_other_objects()) o
       LEFT JOIN roles owner ON owner.oid = o.owner, pg_identify_object(o.catalog, o.object, o.part) i
$$;

REVOKE ALL ON FUNCTION pgquorum_internal.shared_relations(), pgquorum_internal.describe_relations(), pgquorum_internal.describe_other_objects(),
  pgquorum_internal.comparable_source(text), pgquorum_internal.schema_objects(text[], boolean), pgquorum_internal.temporary_objects() FROM PUBLIC;

-- sql/replication/sequence_seeds.sql
-- Multi-master: rows that a migration seeds get the IDs that one server would give them. See docs/design/0034.
--
-- A sequence that a migration creates or takes is open: locked at all sites, and defined as its owner declared it. The commit closes
-- it: it is spread again, and the next values are reserved for the issuing site. No row of an open sequence ever commits.

CREATE FUNCTION pgquorum_internal.nextval(regclass) RETURNS bigint
LANGUAGE c VOLATILE STRICT PARALLEL UNSAFE AS '$libdir/pgquorum_replication', 'pgquorum_nextval';
COMMENT ON FUNCTION pgquorum_internal.nextval(regclass) IS 'takes the place of pg_catalog.nextval() in plans';
CREATE FUNCTION pgquorum_internal.next_identity(internal) RETURNS bigint
LANGUAGE c VOLATILE STRICT PARALLEL UNSAFE AS '$libdir/pgquorum_replication', 'pgquorum_next_identity';
COMMENT ON FUNCTION pgquorum_internal.next_identity(internal) IS 'takes the place of an identity column''s default in plans';
GRANT EXECUTE ON FUNCTION pgquorum_internal.nextval(regclass), pgquorum_internal.next_identity(internal) TO PUBLIC;

CREATE FUNCTION pgquorum_internal.close_sequence_at_commit(seq regclass) RETURNS void
LANGUAGE c VOLATILE STRICT PARALLEL UNSAFE AS '$libdir/pgquorum_replication', 'pgquorum_close_sequence_at_commit';
-- The first unused value; NULL if its block does not lie below `below`, or the sequence is in ordinary use.
CREATE FUNCTION pgquorum_internal.draw_reserved(seq regclass, block bigint, below bigint) RETURNS bigint
LANGUAGE c VOLATILE STRICT PARALLEL UNSAFE AS '$libdir/pgquorum_replication', 'pgquorum_draw_reserved';

-- ---- at each site --------------------------------------------------------------------------------------------

-- Opens a sequence that this transaction has created and not spread yet. Returns whether it is open.
CREATE FUNCTION pgquorum_internal.open_if_new(seq regclass) RETURNS boolean
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog, pg_temp AS $$
DECLARE
  layout pgquorum_internal.replicated_sequence := (SELECT r FROM pgquorum_internal.replicated_sequence r WHERE r.sequence = seq);
BEGIN
  IF layout IS NULL AND pgquorum_internal.is_new_relation(seq) THEN
    layout := pgquorum_internal.sequence_layout(seq, NULL);
    layout.is_open := true;
    layout.reserved_for := (SELECT site_id FROM pgquorum_internal.replication_group);
    INSERT INTO pgquorum_internal.replicated_sequence SELECT layout.*;
    PERFORM pgquorum_internal.close_sequence_at_commit(seq);
  END IF;
  RETURN layout.is_open IS TRUE;
END
$$;

-- Whether it is spread here, and no ordinary transaction has drawn from it since it was last positioned.
CREATE FUNCTION pgquorum_internal.sequence_is_at_rest(key text) RETURNS boolean
LANGUAGE plpgsql VOLATILE SECURITY DEFINER SET search_path = pg_catalog, pg_temp AS $$
DECLARE
  seq regclass := pgquorum_internal.find_sequence(key);
  at_rest boolean := false;
BEGIN
  IF seq IS NOT NULL THEN
    EXECUTE format('SELECT NOT is_called OR log_cnt < 0 FROM %s', seq) INTO at_rest;
  END IF;
  RETURN at_rest;
END
$$;

CREATE FUNCTION pgquorum_internal.continue_open_sequence(seq regclass, next numeric) RETURNS void
LANGUAGE sql VOLATILE SET search_path = pg_catalog, pg_temp
AS $$ SELECT setval(seq, least(next, seqmax)::bigint, next > seqmax) FROM pg_sequence WHERE seqrelid = seq $$;

-- Returns the first value that this site has not used; NULL if the sequence is not spread here.
CREATE FUNCTION pgquorum_internal.open_sequence(key text) RETURNS numeric
LANGUAGE plpgsql VOLATILE SECURITY DEFINER SET search_path = pg_catalog, pg_temp SET lock_timeout = '30s' AS $$
DECLARE
  seq regclass := pgquorum_internal.find_sequence(key);
  layout pgquorum_internal.replicated_sequence;
  unused numeric;
BEGIN
  IF seq IS NOT NULL THEN
    PERFORM pgquorum_internal.lock_sequence(pgquorum_internal.check_site_access(seq)), pgquorum_internal.close_sequence_at_commit(seq);
    UPDATE pgquorum_internal.replicated_sequence SET is_open = true WHERE sequence = seq RETURNING * INTO layout;
    unused := pgquorum_internal.first_unused(seq, layout.block);
    PERFORM pgquorum_internal.alter_sequence(seq, layout.own_increment, least(greatest(layout.own_start, seqmin), seqmax), seqmin)
    FROM pg_sequence WHERE seqrelid = seq;
    PERFORM pgquorum_internal.continue_open_sequence(seq, unused);
  END IF;
  RETURN unused;
END
$$;

-- The layout that an open sequence's definition calls for, without a reserve.
CREATE FUNCTION pgquorum_internal.closing_layout(opened pgquorum_internal.replicated_sequence) RETURNS pgquorum_internal.replicated_sequence
LANGUAGE plpgsql STABLE SET search_path = pg_catalog, pg_temp AS $$
BEGIN
  RETURN (SELECT ROW(seqrelid, seqincrement, seqstart, seqincrement, mod(opened.phase, seqincrement), NULL, NULL, false)
                 ::pgquorum_internal.replicated_sequence
          FROM pg_sequence WHERE seqrelid = opened.sequence);
END
$$;

-- By key: the issuing site's layouts, each with its floor.
CREATE FUNCTION pgquorum_internal.close_sequences_as(closed jsonb) RETURNS void
LANGUAGE plpgsql VOLATILE SECURITY DEFINER SET search_path = pg_catalog, pg_temp AS $$
DECLARE
  s record;
BEGIN
  FOR s IN SELECT pgquorum_internal.find_sequence(key) AS sequence, value FROM jsonb_each(closed) LOOP
    PERFORM pgquorum_internal.align_sequence(pgquorum_internal.sequence_layout(pgquorum_internal.check_site_access(s.sequence), s.value),
                                             (s.value ->> 'floor')::numeric)
    FROM pgquorum_internal.replicated_sequence r WHERE r.sequence = s.sequence AND r.is_open;
  END LOOP;
END
$$;

-- A crash inside draw_reserved() can leave a sequence on a value of the reserve that it would count on from.
CREATE FUNCTION pgquorum_internal.realign_interrupted_seeds() RETURNS void
LANGUAGE sql VOLATILE SET search_path = pg_catalog, pg_temp SET lock_timeout = '1s' AS $$
  SELECT count(pgquorum_internal.align_sequence(r, NULL))
  FROM pgquorum_internal.misaligned_sequences() m JOIN pgquorum_internal.replicated_sequence r ON r.sequence = m
       JOIN pgquorum_internal.replication_group g ON g.site_id = r.reserved_for
$$;

-- ---- where the migration is issued ---------------------------------------------------------------------------

-- Opens a spread sequence at all sites, and continues it above all their values. Unless `always`, only if it is at rest at all of them.
CREATE FUNCTION pgquorum_internal.take_sequence(layout pgquorum_internal.replicated_sequence, always boolean) RETURNS void
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog, pg_temp AS $$
DECLARE
  seq regclass := layout.sequence;
  key text := pgquorum_internal.sequence_key(seq);
  at_rest boolean;
  has_departed boolean := EXISTS (SELECT FROM pgquorum_internal.departed_site);
  tables oid[] := ARRAY(SELECT r.relation FROM pgquorum_internal.sequence_columns(seq) c
                        JOIN pgquorum_internal.replicated_table r ON r.relation = c.relation);
  unused numeric;
BEGIN
  IF NOT pgquorum_internal.all_sites_are_current() THEN
    IF always THEN
      RAISE EXCEPTION 'sequence % cannot be altered while a site runs an earlier release', seq USING ERRCODE = '0A000',
        DETAIL = 'That site does not know which values are reserved.', HINT = 'Upgrade every site and run ALTER EXTENSION pgquorum UPDATE there.';
    END IF;
    RETURN;
  END IF;
  -- Only rows tell which values a departed site has used.
  at_rest := true = ALL (pgquorum_internal.run_everywhere(format('SELECT pgquorum_internal.sequence_is_at_rest(%L)', key))::boolean[])
             AND (tables <> '{}' OR NOT has_departed);
  IF at_rest OR always THEN
    -- Writers lock the table before the sequence.
    PERFORM pgquorum_internal.quiesce_tables('{}', tables);
    SELECT max(u::numeric) INTO unused
    FROM unnest(pgquorum_internal.run_everywhere(format('SELECT pgquorum_internal.open_sequence(%L)', key))) u;
    PERFORM pgquorum_internal.continue_open_sequence(seq, greatest(unused, (
      SELECT max(pgquorum_internal.highest_value(c.relation, c.column_name))::numeric + layout.block
      FROM pgquorum_internal.sequence_columns(seq) c WHERE has_departed AND c.relation = ANY (tables))));
    UPDATE pgquorum_internal.replicated_sequence
    SET reserved_for = (SELECT site_id FROM pgquorum_internal.replication_group WHERE at_rest) WHERE sequence = seq;
  END IF;
END
$$;

-- For a migration, or the owner of a sequence that is at rest here. NULL: the caller takes the sequence's next value.
CREATE FUNCTION pgquorum_internal.seed_value(seq regclass) RETURNS bigint
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog, pg_temp AS $$
DECLARE
  layout pgquorum_internal.replicated_sequence := pgquorum_internal.current_layout(seq);
  seed bigint := (SELECT pgquorum_internal.draw_reserved(seq, layout.block, layout.reserved_below)
                  FROM pgquorum_internal.replication_group WHERE site_id = layout.reserved_for);
BEGIN
  IF seed IS NULL AND layout.sequence IS NOT NULL AND pgquorum_internal.has_changed_schema() THEN
    PERFORM pgquorum_internal.take_sequence(layout, false);
  END IF;
  RETURN seed;
END
$$;

-- Each site's own RESTART or START could lead into the reserve, and any change would forget how much of it is left.
CREATE FUNCTION pgquorum_internal.before_alter_sequence(seq regclass) RETURNS void
LANGUAGE sql VOLATILE SET search_path = pg_catalog, pg_temp AS $$
  SELECT pgquorum_internal.take_sequence(r, true) FROM pgquorum_internal.replicated_sequence r
  WHERE r.sequence = seq AND r.reserved_below IS NOT NULL AND NOT r.is_open AND pgquorum_internal.has_changed_schema()
$$;

CREATE FUNCTION pgquorum_internal.before_alter_identity(target regclass, altered name) RETURNS void
LANGUAGE sql VOLATILE SET search_path = pg_catalog, pg_temp
AS $$ SELECT pgquorum_internal.before_alter_sequence(sequence) FROM pgquorum_internal.sequences_of(target) WHERE column_name = altered $$;

-- CREATE TABLE … LIKE copies the increment and start that an identity column has at this site. The copy gets the declared ones.
CREATE FUNCTION pgquorum_internal.after_like(source regclass, target regclass) RETURNS void
LANGUAGE sql VOLATILE SET search_path = pg_catalog, pg_temp AS $$
  SELECT count(pgquorum_internal.alter_sequence(pg_get_serial_sequence(target::text, a.attname)::regclass, r.own_increment, start, start))
  FROM pg_attribute a JOIN pgquorum_internal.sequences_of(source) s ON s.column_name = a.attname
       JOIN pgquorum_internal.replicated_sequence r ON r.sequence = s.sequence JOIN pg_sequence q ON q.seqrelid = r.sequence,
       least(greatest(r.own_start, q.seqmin), q.seqmax) start
  WHERE a.attrelid = target AND a.attidentity <> '' AND NOT r.is_open AND pgquorum_internal.is_new_relation(target)
$$;

CREATE FUNCTION pgquorum_internal.before_copy(target regclass, given text[]) RETURNS void
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog, pg_temp AS $$
BEGIN
  IF pgquorum_internal.has_changed_schema() THEN
    PERFORM pgquorum_internal.take_sequence(r, false)
    FROM pgquorum_internal.sequences_of(target) s,
         LATERAL (SELECT r FROM pgquorum_internal.replicated_sequence r WHERE r.sequence = s.sequence AND NOT r.is_open OFFSET 0) l
    WHERE s.column_name <> ALL (given);
  END IF;
END
$$;

-- Closes those that are open, here and in a migration's branches.
CREATE FUNCTION pgquorum_internal.close_sequences(sequences oid[]) RETURNS void
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog, pg_temp AS $$
DECLARE
  reserved_blocks CONSTANT numeric := 256;
  opened pgquorum_internal.replicated_sequence;
  layout pgquorum_internal.replicated_sequence;
  reserves boolean;
  floor numeric;
  closed jsonb := '{}';
BEGIN
  FOR opened IN SELECT * FROM pgquorum_internal.replicated_sequence WHERE sequence = ANY (sequences) AND is_open LOOP
    layout := pgquorum_internal.closing_layout(opened);
    IF layout.sequence IS NULL OR NOT EXISTS (SELECT FROM pgquorum_internal.replication_group) THEN
      DELETE FROM pgquorum_internal.replicated_sequence WHERE sequence = opened.sequence;
      CONTINUE;
    END IF;
    reserves := pgquorum_internal.has_changed_schema() AND pgquorum_internal.all_sites_are_current();
    IF pgquorum_internal.has_changed_schema() AND NOT reserves AND (SELECT seqcycle FROM pg_sequence WHERE seqrelid = layout.sequence) THEN
      RAISE EXCEPTION 'sequence % cannot cycle while a site runs an earlier release', layout.sequence::regclass USING ERRCODE = '0A000',
        DETAIL = 'That site would give the values of all sites.', HINT = 'Upgrade every site and run ALTER EXTENSION pgquorum UPDATE there.';
    END IF;
    floor := pgquorum_internal.sequence_position(layout.sequence, layout.block);
    -- A short sequence has no values to spare.
    IF reserves AND opened.reserved_for IS NOT NULL AND floor + reserved_blocks * layout.block * pgquorum_internal.sequence_step()
                                                      < (SELECT seqmax FROM pg_sequence WHERE seqrelid = layout.sequence) THEN
      layout.reserved_for := opened.reserved_for;
      layout.reserved_below := floor + reserved_blocks * layout.block;
    END IF;
    PERFORM pgquorum_internal.align_sequence(layout, NULL);
    closed := closed || CASE WHEN reserves
      THEN jsonb_build_object(pgquorum_internal.sequence_key(layout.sequence), to_jsonb(layout) || jsonb_build_object('floor', floor))
      ELSE jsonb_build_object(layout.sequence::regclass, floor) END;
  END LOOP;
  IF closed <> '{}' AND pgquorum_internal.has_changed_schema() THEN
    PERFORM pgquorum_internal.run_in_branches(format('SELECT pgquorum_internal.%s(%L)',
                                                     CASE WHEN reserves THEN 'close_sequences_as' ELSE 'raise_sequences' END, closed));
  END IF;
END
$$;

REVOKE ALL ON FUNCTION pgquorum_internal.close_sequence_at_commit(regclass), pgquorum_internal.draw_reserved(regclass, bigint, bigint),
  pgquorum_internal.open_if_new(regclass), pgquorum_internal.sequence_is_at_rest(text),
  pgquorum_internal.continue_open_sequence(regclass, numeric), pgquorum_internal.open_sequence(text),
  pgquorum_internal.closing_layout(pgquorum_internal.replicated_sequence), pgquorum_internal.close_sequences_as(jsonb),
  pgquorum_internal.realign_interrupted_seeds(),
  pgquorum_internal.take_sequence(pgquorum_internal.replicated_sequence, boolean), pgquorum_internal.seed_value(regclass),
  pgquorum_internal.before_alter_sequence(regclass), pgquorum_internal.before_alter_identity(regclass, name),
  pgquorum_internal.after_like(regclass, regclass), pgquorum_internal.before_copy(regclass, text[]),
  pgquorum_internal.close_sequences(oid[]) FROM PUBLIC;
-- What sites call at each other, under the rules of site_role.sql.
GRANT EXECUTE ON FUNCTION pgquorum_internal.sequence_is_at_rest(text), pgquorum_internal.open_sequence(text),
  pgquorum_internal.close_sequences_as(jsonb) TO pgquorum_site;

-- sql/replication/sequence_setval.sql
-- Multi-master: setval() stays on this site's values, and moves the sequences of the other sites past its value.
-- extension/replication/own_setval.cpp calls before_setval(), PostgreSQL's function and after_setval().

CREATE FUNCTION pgquorum_internal.before_setval(seq regclass, value bigint) RETURNS bigint
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog, pg_temp AS $$
BEGIN
  PERFORM pgquorum_internal.take_sequence(layout, false) FROM pgquorum_internal.current_layout(seq) layout
  WHERE layout.sequence IS NOT NULL AND pgquorum_internal.has_changed_schema();
  RETURN pgquorum_internal.rounded_for_setval(seq, value);
END
$$;

-- By key: the lowest values that the sequences may give here from now on. It waits for no transaction that only draws.
CREATE FUNCTION pgquorum_internal.advance_sequences(floors jsonb) RETURNS void
LANGUAGE plpgsql VOLATILE SECURITY DEFINER SET search_path = pg_catalog, pg_temp SET lock_timeout = '2s' AS $$
DECLARE
  s record;
BEGIN
  FOR s IN SELECT pgquorum_internal.find_sequence(key) AS sequence, key::text[] AS parts, value::bigint AS floor FROM jsonb_each_text(floors) LOOP
    IF s.sequence IS NOT NULL THEN
      PERFORM pgquorum_internal.advance_sequence(pgquorum_internal.check_site_access(s.sequence), s.floor);
    ELSIF s.parts[1] IS NOT NULL AND to_regclass(s.parts[3]) IS NOT NULL THEN  -- its table is being added
      RAISE EXCEPTION 'sequence % is not replicated here', s.parts[3] USING ERRCODE = '55000';
    END IF;
  END LOOP;
END
$$;

-- Returns why the site has not taken them, or NULL.
CREATE FUNCTION pgquorum_internal.send_floors(conninfo text, floors jsonb) RETURNS text
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog, pg_temp AS $$
BEGIN
  PERFORM pgquorum_internal.ask_site(conninfo, format('SELECT pgquorum_internal.advance_sequences(%L)', floors));
  RETURN NULL;
EXCEPTION WHEN OTHERS THEN
  RETURN SQLERRM;
END
$$;

-- A site's dump has the rows of all sites, but only its own position in the sequence. So in the session of a restore, which is known
-- by a setting of every dump, this moves the sequence past the keys; but not to a marker in the upper half of its range. Returns the
-- first unused value. Keys are checked because they have an index.
CREATE FUNCTION pgquorum_internal.skip_loaded_keys(layout pgquorum_internal.replicated_sequence, unused bigint) RETURNS bigint
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog, pg_temp AS $$
DECLARE
  seq regclass := layout.sequence;
  used record;
  highest bigint;
BEGIN
  FOR used IN SELECT c.relation::regclass, c.column_name, a.attnum
              FROM pgquorum_internal.sequence_columns(seq) c JOIN pgquorum_internal.replicated_table USING (relation)
                   JOIN pg_attribute a ON (a.attrelid, a.attname) = (c.relation, c.column_name) LOOP
    CONTINUE WHEN used.attnum::text <> pgquorum_internal.key_attnums(used.relation);
    highest := pgquorum_internal.highest_value(used.relation, used.column_name);
    CONTINUE WHEN highest >= unused IS NOT TRUE;
    IF current_setting('check_function_bodies') = 'off'
       AND highest < (SELECT (unused::numeric + seqmax) / 2 FROM pg_sequence WHERE seqrelid = seq) THEN
      unused := highest + layout.block;
      PERFORM pgquorum_internal.advance_sequence(seq, unused);
    ELSIF NOT layout.is_open THEN
      RAISE WARNING 'sequence % is set below keys that table % has', seq, used.relation USING ERRCODE = '01000',
        DETAIL = 'Inserts fail when a site reaches one of them.',
        HINT = format('Run SELECT setval(%L, max(%I)) FROM %s.', seq, used.column_name, used.relation);
    END IF;
  END LOOP;
  RETURN unused;
END
$$;

CREATE FUNCTION pgquorum_internal.after_setval(seq regclass, value bigint, stored bigint, called boolean) RETURNS void
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog, pg_temp AS $$
DECLARE
  layout pgquorum_internal.replicated_sequence := (SELECT r FROM pgquorum_internal.replicated_sequence r, pgquorum_internal.replication_group
                                                   WHERE r.sequence = seq);
  unused bigint := least(value::numeric + called::integer * layout.block, 9223372036854775807);
  other record;
  floors jsonb;
  problem text;
BEGIN
  IF layout.sequence IS NULL THEN
    RETURN;
  ELSIF stored < value THEN  -- exhausted
    PERFORM pgquorum_internal.advance_sequence(seq, unused);
  ELSIF NOT layout.is_open THEN
    PERFORM pgquorum_internal.mark_sequence(seq, stored, called, unused);
  END IF;
  unused := pgquorum_internal.skip_loaded_keys(layout, unused);
  floors := jsonb_build_object(pgquorum_internal.sequence_key(seq), unused);
  -- The commit tells the other sites of an open sequence.
  IF layout.is_open OR unused <= layout.reserved_below AND layout.reserved_for = (SELECT site_id FROM pgquorum_internal.replication_group) THEN
    RETURN;
  ELSIF pgquorum_internal.has_changed_schema() AND pgquorum_internal.all_sites_are_current() THEN  -- they may have locked it
    PERFORM pgquorum_internal.run_in_branches(format('SELECT pgquorum_internal.advance_sequences(%L)', floors));
    RETURN;
  END IF;
  -- A restore calls setval() for each sequence, and must not wait for a silent site each time.
  FOR other IN SELECT s.site_id, s.conninfo,
                      EXISTS (SELECT FROM pgquorum_internal.pending_setval p WHERE p.site_id = s.site_id)
                      AND NOT pgquorum_internal.is_connected(s.site_id) AS is_away
               FROM pgquorum_internal.replication_site s ORDER BY s.site_id LOOP
    problem := CASE WHEN other.is_away THEN 'it is not connected'
                    ELSE pgquorum_internal.send_floors(other.conninfo, floors) END;
    CONTINUE WHEN problem IS NULL;
    DELETE FROM pgquorum_internal.pending_setval
    WHERE ctid = ANY (ARRAY(SELECT ctid FROM pgquorum_internal.pending_setval
                            WHERE site_id = other.site_id AND sequence = seq AND floor <= unused FOR UPDATE SKIP LOCKED));
    INSERT INTO pgquorum_internal.pending_setval SELECT other.site_id, seq, unused
    WHERE NOT EXISTS (SELECT FROM pgquorum_internal.pending_setval WHERE site_id = other.site_id AND sequence = seq AND floor > unused);
    RAISE WARNING 'sequence % has not been moved at site % yet', seq, other.site_id USING ERRCODE = '01000',
      DETAIL = format('That site may give lower values until it can be told: %s.', problem),
      HINT = 'Commit this transaction. The alert "setval" lasts until that site has the value.';
  END LOOP;
END
$$;

-- Whether that site is streaming from this one.
CREATE FUNCTION pgquorum_internal.is_connected(site integer) RETURNS boolean
LANGUAGE sql VOLATILE SET search_path = pg_catalog, pg_temp
AS $$ SELECT EXISTS (SELECT FROM pg_replication_slots WHERE slot_name = pgquorum_internal.slot_name(site) AND active) $$;

-- For the manager. Returns false if a site is connected and has not taken its values.
CREATE FUNCTION pgquorum_internal.deliver_setvals() RETURNS boolean
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog, pg_temp AS $$
DECLARE
  other record;
  delivered boolean := true;
BEGIN
  FOR other IN SELECT p.site_id, min(s.conninfo) AS conninfo, array_agg(p.ctid) AS entries,
                      jsonb_object_agg(pgquorum_internal.sequence_key(p.sequence), p.floor ORDER BY p.floor)
                        FILTER (WHERE r.sequence IS NOT NULL) AS floors
               FROM pgquorum_internal.pending_setval p LEFT JOIN pgquorum_internal.replication_site s USING (site_id)
                    LEFT JOIN pgquorum_internal.replicated_sequence r USING (sequence) GROUP BY p.site_id LOOP
    IF other.conninfo IS NOT NULL AND other.floors IS NOT NULL THEN
      CONTINUE WHEN NOT pgquorum_internal.is_connected(other.site_id);
      IF pgquorum_internal.send_floors(other.conninfo, other.floors) IS NOT NULL THEN
        delivered := false;
        CONTINUE;
      END IF;
    END IF;
    DELETE FROM pgquorum_internal.pending_setval
    WHERE ctid = ANY (ARRAY(SELECT ctid FROM pgquorum_internal.pending_setval WHERE ctid = ANY (other.entries) FOR UPDATE SKIP LOCKED));
  END LOOP;
  RETURN delivered;
END
$$;

REVOKE ALL ON FUNCTION pgquorum_internal.before_setval(regclass, bigint), pgquorum_internal.advance_sequences(jsonb),
  pgquorum_internal.send_floors(text, jsonb), pgquorum_internal.after_setval(regclass, bigint, bigint, boolean),
  pgquorum_internal.is_connected(integer), pgquorum_internal.deliver_setvals(),
  pgquorum_internal.skip_loaded_keys(pgquorum_internal.replicated_sequence, bigint) FROM PUBLIC;
GRANT EXECUTE ON FUNCTION pgquorum_internal.advance_sequences(jsonb) TO pgquorum_site;

-- sql/replication/site_admission.sql
-- Multi-master: what a joining site is told about tables, and joins that fail after the other sites were told.

-- ---- the group's tables --------------------------------------------------------------------------------------

-- At the member, once all sites know the joining one, so that no table is added or changed without it any more.
CREATE FUNCTION pgquorum_internal.describe_contents(group_name text) RETURNS jsonb
LANGUAGE plpgsql VOLATILE SECURITY DEFINER SET search_path = pg_catalog, pg_temp SET lock_timeout = '30s' AS $$
BEGIN
  PERFORM pgquorum_internal.own_group(group_name);
  -- Waits for the branch of a change that another site has just committed.
  LOCK TABLE pgquorum_internal.ddl_history IN SHARE MODE;
  RETURN jsonb_build_object('tables', pgquorum_internal.tables_for_joiner(),
    'schemas', ARRAY(SELECT schema_name FROM pgquorum_internal.replicated_schema),
    'new_schemas', EXISTS (SELECT FROM pgquorum_internal.replicates_new_schemas),
    'unlogged', ARRAY(SELECT relation::regclass::text FROM pgquorum_internal.unlogged_table),
    'invalid_indexes', pgquorum_internal.describe_invalid_indexes(),
    'sequences', (SELECT coalesce(jsonb_object_agg(nspname, pgquorum_internal.schema_sequence_floors(nspname)), '{}') FROM pg_namespace
                  WHERE nspname IN (SELECT schema_name FROM pgquorum_internal.replicated_schema)
                     OR oid IN (SELECT relnamespace FROM pgquorum_internal.replicated_table JOIN pg_class c ON c.oid = relation)));
END
$$;

-- `admission`: the answer of admit_site(), which is all that a member with the functions of release 0.1.0 says.
CREATE FUNCTION pgquorum_internal.contents_of_group(group_name text, member text, admission jsonb) RETURNS jsonb
LANGUAGE sql VOLATILE SET search_path = pg_catalog, pg_temp AS $$
  SELECT CASE WHEN pgquorum_internal.ask_site(member, 'SELECT to_regproc(''pgquorum_internal.describe_contents'')') IS NULL THEN admission
              ELSE pgquorum_internal.ask_site(member, format('SELECT pgquorum_internal.describe_contents(%L)', group_name))::jsonb END
$$;

-- At the joining site.
CREATE FUNCTION pgquorum_internal.take_contents(contents jsonb) RETURNS void
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog, pg_temp AS $$
BEGIN
  PERFORM pgquorum_internal.register_joining(t) FROM jsonb_array_elements(contents -> 'tables') t;
  PERFORM pgquorum_internal.check_references(relation, '') FROM pgquorum_internal.replicated_table;
  PERFORM pgquorum_internal.enroll_schema(s::name) FROM jsonb_array_elements_text(contents -> 'schemas') s;
  DELETE FROM pgquorum_internal.unlogged_table u  -- the member's own, which came with a copy of its schema
  WHERE NOT EXISTS (SELECT FROM jsonb_array_elements_text(contents -> 'unlogged') n WHERE to_regclass(n) = u.relation);
  INSERT INTO pgquorum_internal.replicates_new_schemas SELECT WHERE contents -> 'new_schemas' = 'true' ON CONFLICT DO NOTHING;
  PERFORM pgquorum_internal.spread_schema_sequences(key, value) FROM jsonb_each(contents -> 'sequences');
  PERFORM pgquorum_internal.take_invalid_indexes(contents -> 'invalid_indexes');
END
$$;

-- ---- a join that fails ---------------------------------------------------------------------------------------

-- A site that cannot be told finds out by forget_failed_join().
CREATE FUNCTION pgquorum_internal.withdraw_join(conninfo text, id integer) RETURNS void
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog, pg_temp AS $$
BEGIN
  PERFORM pgquorum_internal.ask_site(conninfo, format('SELECT pgquorum_internal.forget_site(%s)', id));
EXCEPTION WHEN connection_failure OR operator_intervention THEN
  RETURN;
END
$$;

-- Whether this database is in no group and is not joining one. The lock is looked at first: a join releases it after its commit.
CREATE FUNCTION pgquorum_internal.join_has_failed() RETURNS boolean
LANGUAGE plpgsql VOLATILE SECURITY DEFINER SET search_path = pg_catalog, pg_temp AS $$
BEGIN
  IF pg_is_in_recovery() OR EXISTS (SELECT FROM pg_locks l JOIN pg_database d ON d.oid = l.database AND d.datname = current_database()
                                    WHERE l.relation = 'pgquorum_internal.replication_group'::regclass AND l.mode = 'ShareRowExclusiveLock') THEN
    RETURN false;
  END IF;
  RETURN NOT EXISTS (SELECT FROM pgquorum_internal.replication_group);
END
$$;

CREATE FUNCTION pgquorum_internal.was_never_reached(s pgquorum_internal.replication_site) RETURNS boolean
LANGUAGE sql IMMUTABLE SET search_path = pg_catalog, pg_temp
AS $$ SELECT NOT s.has_slot AND NOT s.copy_pending AND s.primaries IS NULL AND s.parent_conninfo IS NULL $$;

-- For the worker of a site that was announced but is not in the group: its transaction may have been rolled back, or lost in a crash.
CREATE FUNCTION pgquorum_internal.forget_failed_join(id integer) RETURNS void
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog, pg_temp AS $$
DECLARE
  announced pgquorum_internal.replication_site;
BEGIN
  -- A site that was in the group before this one has not failed to join.
  SELECT s.* INTO announced FROM pgquorum_internal.replication_site s, pgquorum_internal.replication_group g
  WHERE s.site_id = id AND id > g.site_id AND pgquorum_internal.was_never_reached(s);
  IF NOT FOUND OR pgquorum_internal.ask_site(announced.conninfo, 'SELECT to_regproc(''pgquorum_internal.join_has_failed'')') IS NULL THEN
    RETURN;
  END IF;
  IF pgquorum_internal.ask_site(announced.conninfo, 'SELECT pgquorum_internal.join_has_failed()')::boolean THEN
    DELETE FROM pgquorum_internal.replication_site WHERE site_id = id AND joined_at = announced.joined_at;
  END IF;
END
$$;

-- A database joins again before its failed join was noticed.
CREATE FUNCTION pgquorum_internal.forget_earlier_join(site_conninfo text) RETURNS void
LANGUAGE sql VOLATILE SET search_path = pg_catalog, pg_temp
AS $$ DELETE FROM pgquorum_internal.replication_site s WHERE conninfo = site_conninfo AND pgquorum_internal.was_never_reached(s) $$;

REVOKE ALL ON FUNCTION pgquorum_internal.describe_contents(text), pgquorum_internal.contents_of_group(text, text, jsonb),
  pgquorum_internal.take_contents(jsonb), pgquorum_internal.withdraw_join(text, integer), pgquorum_internal.join_has_failed(),
  pgquorum_internal.was_never_reached(pgquorum_internal.replication_site), pgquorum_internal.forget_failed_join(integer),
  pgquorum_internal.forget_earlier_join(text) FROM PUBLIC;
GRANT EXECUTE ON FUNCTION pgquorum_internal.describe_contents(text), pgquorum_internal.join_has_failed() TO pgquorum_site;

-- sql/replication/site_connections.sql
-- Multi-master: the connection strings by which this site reaches the others. They also say who the others are: a site is the
-- server at its address, and any other one with its catalog is a copy (docs/design/0029).

CREATE FUNCTION pgquorum_internal.uri_as_keywords(uri text) RETURNS text
LANGUAGE c IMMUTABLE STRICT PARALLEL SAFE AS '$libdir/pgquorum_replication', 'pgquorum_uri_as_keywords';

CREATE FUNCTION pgquorum_internal.site_server_id() RETURNS text
LANGUAGE c STABLE PARALLEL UNSAFE AS '$libdir/pgquorum_replication', 'pgquorum_site_server_id';

-- ask_site() without site_hello(). Only for finding out who is there.
CREATE FUNCTION pgquorum_internal.probe_site(conninfo text, statement text) RETURNS text
LANGUAGE c VOLATILE STRICT PARALLEL UNSAFE AS '$libdir/pgquorum_replication', 'pgquorum_probe_site';

-- NULL unless a primary with the catalog of that site answers.
CREATE FUNCTION pgquorum_internal.server_id_at(conninfo text, site integer) RETURNS text
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog, pg_temp AS $$
BEGIN
  RETURN pgquorum_internal.probe_site(conninfo, format(
    'SELECT pgquorum_internal.site_server_id() FROM pgquorum_internal.replication_group WHERE site_id = %s AND NOT pg_is_in_recovery()', site));
EXCEPTION WHEN OTHERS THEN
  RETURN NULL;
END
$$;

-- The first statement on each connection from another site.
CREATE FUNCTION pgquorum_internal.site_hello(site integer, caller text) RETURNS void
LANGUAGE plpgsql VOLATILE SECURITY DEFINER SET search_path = pg_catalog, pg_temp AS $$
DECLARE
  answering text;
BEGIN
  SELECT pgquorum_internal.server_id_at(conninfo, site) INTO answering
  FROM pgquorum_internal.replication_site WHERE site_id = site AND server_id <> caller;
  IF FOUND AND answering IS DISTINCT FROM caller THEN
    RAISE EXCEPTION 'site % refuses this database as a copy of site %', (SELECT site_id FROM pgquorum_internal.replication_group), site
      USING ERRCODE = CASE WHEN answering IS NULL THEN '08006' ELSE '55000' END,
        DETAIL = format(CASE WHEN answering IS NULL THEN 'It knows another server as site %s, and nobody answers at that site''s address.'
                             ELSE 'Another database answers at the address of site %s.' END, site),
        HINT = 'To use the copy by itself, run system.leave_replication_group() with force => true in it. '
               'If the site has moved or failed over to it, run system.set_site_conninfo() at the other sites.';
  END IF;
END
$$;

CREATE FUNCTION system.set_site_conninfo(group_name text, site_id integer, conninfo text, force boolean) RETURNS void
LANGUAGE plpgsql VOLATILE PARALLEL UNSAFE SET search_path = pg_catalog, pg_temp AS $$
#variable_conflict use_variable
DECLARE
  answer text;
  successor text;
BEGIN
  PERFORM pgquorum_internal.hide_statement();
  PERFORM pgquorum_internal.require_superuser(), pgquorum_internal.own_group(group_name);
  IF NOT EXISTS (SELECT FROM pgquorum_internal.replication_site s WHERE s.site_id = site_id) THEN
    RAISE EXCEPTION 'there is no other site %', coalesce(site_id::text, 'NULL') USING ERRCODE = '42704',
      HINT = 'Run the function at each site that connects to the changed one. system.replication_peers shows the sites.';
  END IF;
  conninfo := pgquorum_internal.site_conninfo(conninfo);
  answer := pgquorum_internal.probe_site(conninfo, format('SELECT site_id FROM pgquorum_internal.replication_group WHERE name = %L', group_name));
  IF answer IS DISTINCT FROM site_id::text THEN
    RAISE EXCEPTION 'the connection string does not lead to site %', site_id USING ERRCODE = '22023',
      DETAIL = coalesce('It leads to site ' || answer || '.', 'That database is not in the group.');
  END IF;
  successor := pgquorum_internal.server_id_at(conninfo, site_id);
  IF successor <> (SELECT pgquorum_internal.server_id_at(s.conninfo, site_id) FROM pgquorum_internal.replication_site s
                   WHERE s.site_id = site_id AND s.server_id <> successor) THEN
    IF force IS NOT TRUE THEN
      RAISE EXCEPTION 'the connection string leads to a copy of site %', site_id USING ERRCODE = '55000',
        DETAIL = 'The original still answers at its address.', HINT = 'Stop the original, or pass force => true.';
    END IF;
    PERFORM pg_terminate_backend(active_pid) FROM pg_replication_slots WHERE slot_name = pgquorum_internal.slot_name(site_id);
  END IF;
  -- The new worker waits for this lock before it reads the row.
  PERFORM FROM pgquorum_internal.replication_site s WHERE s.site_id = site_id FOR UPDATE;
  UPDATE pgquorum_internal.replication_site s SET conninfo = conninfo, server_id = coalesce(successor, s.server_id) WHERE s.site_id = site_id;
  PERFORM pgquorum_internal.restart_worker(site_id);
END
$$;
COMMENT ON FUNCTION system.set_site_conninfo(text, integer, text, boolean) IS
  'with force, also if the connection string leads to a copy of a site that still answers';

CREATE FUNCTION system.set_site_conninfo(group_name text, site_id integer, conninfo text) RETURNS void
LANGUAGE plpgsql VOLATILE PARALLEL UNSAFE SET search_path = pg_catalog, pg_temp AS $$
BEGIN
  PERFORM pgquorum_internal.hide_statement();
  PERFORM system.set_site_conninfo(group_name, site_id, conninfo, false);
END
$$;
COMMENT ON FUNCTION system.set_site_conninfo(text, integer, text) IS
  'changes the connection string by which this site reaches another one, after testing it';

REVOKE ALL ON FUNCTION pgquorum_internal.uri_as_keywords(text), system.set_site_conninfo(text, integer, text) FROM PUBLIC;
REVOKE ALL ON FUNCTION pgquorum_internal.site_server_id(), pgquorum_internal.probe_site(text, text), pgquorum_internal.server_id_at(text, integer),
  pgquorum_internal.site_hello(integer, text), system.set_site_conninfo(text, integer, text, boolean) FROM PUBLIC;
GRANT EXECUTE ON FUNCTION pgquorum_internal.site_server_id(), pgquorum_internal.site_hello(integer, text) TO pgquorum_site;

-- sql/replication/site_metrics.sql
-- Multi-master: the numbers that monitoring systems ask for.

CREATE VIEW system.multimaster_stats AS
SELECT row_changes AS total_ops, conflicts AS conflicts_detected, conflicts_settled AS conflicts_resolved, quorum_writes
FROM system.replication_totals;
COMMENT ON VIEW system.multimaster_stats IS 'the main counters of system.replication_totals, named as the Prometheus metrics are';
COMMENT ON COLUMN system.multimaster_stats.total_ops IS 'row changes of other sites that were applied here since the workers started; NULL on a standby';
REVOKE ALL ON system.multimaster_stats FROM PUBLIC;
GRANT SELECT ON system.multimaster_stats TO pgquorum_monitor;

-- The replication manager calls it, and must not wait for a lock. PL/pgSQL keeps the plan.
CREATE FUNCTION pgquorum_internal.site_metrics() RETURNS TABLE (
  row_changes bigint, conflicts_detected bigint, conflicts_resolved bigint, quorum_writes bigint, quorum_writes_missed bigint,
  conflicts_kept bigint, spooled_bytes bigint, write_delay_ms bigint,
  site_id bigint, receiving bigint, sending bigint, parked bigint, transactions bigint, dead_letters bigint,
  unacknowledged_bytes bigint, sent_bytes bigint, lag_us bigint, clock_skew_ms bigint)
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog, pg_temp SET lock_timeout = '50ms' SET jit = off
SET max_parallel_workers_per_gather = 0 AS $$
BEGIN
  IF NOT EXISTS (SELECT FROM pgquorum_internal.replication_group) THEN
    RETURN;
  END IF;
  RETURN QUERY
  SELECT t.row_changes, t.conflicts, t.conflicts_settled, t.quorum_writes, t.quorum_writes_missed,
         t.conflicts - t.conflicts_forgotten, s.spooled_bytes, s.write_delay_ms::bigint,
         p.site_id::bigint, (p.state = 'streaming')::integer::bigint,
         (p.sending AND pgquorum_internal.outbound_stall(p.site_id) IS NULL)::integer::bigint, p.parked::integer::bigint,
         p.transactions::bigint, p.dead_letters, p.unacknowledged_bytes, p.sent_bytes, (p.send_lag_ms * 1000)::bigint,
         abs(p.clock_ahead_ms)::bigint
  FROM system.replication_totals t LEFT JOIN system.replication_spool s ON true LEFT JOIN system.replication_peers p ON true;
END
$$;
COMMENT ON FUNCTION pgquorum_internal.site_metrics() IS 'a row for each other site, each with this site''s totals; for /metrics';
REVOKE ALL ON FUNCTION pgquorum_internal.site_metrics() FROM PUBLIC;

-- sql/replication/standby_reads.sql
-- Multi-master: read levels at a site's standbys. The other sites answer for the site's primary, so a standby must then replay what
-- that has. It knows no address at which it could ask its primary in SQL, but every other site does.

CREATE FUNCTION pgquorum_internal.note_awaited() RETURNS void
LANGUAGE c VOLATILE PARALLEL UNSAFE AS '$libdir/pgquorum_replication', 'pgquorum_note_awaited';
COMMENT ON FUNCTION pgquorum_internal.note_awaited() IS 'keeps a router from sending the client''s later reads to a server that is behind this one';

-- A position behind every commit that is visible here; NULL on a standby.
CREATE FUNCTION pgquorum_internal.primary_position() RETURNS jsonb
LANGUAGE plpgsql VOLATILE SECURITY DEFINER SET search_path = pg_catalog, pg_temp AS $$
BEGIN
  IF pg_is_in_recovery() THEN
    RETURN NULL;
  END IF;
  RETURN (SELECT jsonb_build_object('lsn', lsn, 'timeline', ('x' || left(pg_walfile_name(lsn), 8))::bit(32)::integer)
          FROM pgquorum_internal.wal_barrier() lsn);
END
$$;

CREATE FUNCTION pgquorum_internal.primary_position_of(site integer) RETURNS jsonb
LANGUAGE sql VOLATILE SECURITY DEFINER SET search_path = pg_catalog, pg_temp AS $$
  SELECT pgquorum_internal.ask_site(conninfo, 'SELECT pgquorum_internal.primary_position()')::jsonb
  FROM pgquorum_internal.replication_site WHERE site_id = site
$$;

-- Between two looks at a position. On a standby, the waiting read's own snapshot or locks can hold up the replay that it needs.
CREATE FUNCTION pgquorum_internal.pause_read() RETURNS void
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog, pg_temp AS $$
BEGIN
  PERFORM pg_sleep(0.002);
  IF pg_is_in_recovery() AND clock_timestamp() > statement_timestamp() + interval '1 second' THEN
    PERFORM pg_sleep(0.01), pg_stat_clear_snapshot();
    IF EXISTS (SELECT FROM pg_stat_get_activity(NULL)
               WHERE backend_type = 'startup' AND (wait_event_type = 'Lock' OR wait_event = 'RecoveryConflictSnapshot')) THEN
      RAISE EXCEPTION 'could not reach the read level because of a conflict with recovery' USING ERRCODE = '40001',
        DETAIL = 'Replay on this standby waits for a query, which may be this one.',
        HINT = 'Try the transaction again. hot_standby_feedback prevents most such conflicts.';
    END IF;
  END IF;
END
$$;

-- `timeline`: on which the standby must be streaming; NULL: any.
CREATE FUNCTION pgquorum_internal.await_replay(lsn pg_lsn, timeline integer, until timestamptz) RETURNS void
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog, pg_temp AS $$
BEGIN
  WHILE pg_last_wal_replay_lsn() < lsn OR timeline IS NOT NULL AND NOT EXISTS (SELECT FROM pg_stat_wal_receiver WHERE received_tli = timeline) LOOP
    IF clock_timestamp() > until THEN
      RAISE EXCEPTION 'timed out waiting for this standby to replay the commits of its primary' USING ERRCODE = '55000',
        DETAIL = format('It has replayed up to %s, and needs %s.', pg_last_wal_replay_lsn(), lsn),
        HINT = 'Use a longer timeout, or read at the site''s primary.';
    END IF;
    PERFORM pgquorum_internal.pause_read();
  END LOOP;
END
$$;

-- Ends a wait for other sites: returns when all that the site's primary shows now is visible here.
CREATE FUNCTION pgquorum_internal.await_primary(until timestamptz) RETURNS void
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog, pg_temp AS $$
DECLARE
  own integer := (SELECT site_id FROM pgquorum_internal.replication_group WHERE pg_is_in_recovery());
  place text;
  answer jsonb;
  problem text := 'the group has no other site';
BEGIN
  IF own IS NOT NULL THEN
    FOR place IN SELECT s.conninfo FROM pgquorum_internal.replication_site s LEFT JOIN pgquorum_internal.site_region r USING (site_id)
                 ORDER BY r.region = (SELECT region FROM pgquorum_internal.site_region WHERE site_id = own) IS NOT TRUE, s.site_id LOOP
      BEGIN
        answer := pgquorum_internal.ask_site(place, format('SELECT pgquorum_internal.primary_position_of(%s)', own));
        problem := 'its address for this site leads to no primary';
      EXCEPTION WHEN connection_failure OR undefined_function THEN
        problem := SQLERRM;
      END;
      EXIT WHEN answer IS NOT NULL OR clock_timestamp() > until;
    END LOOP;
    IF answer IS NULL THEN
      RAISE EXCEPTION 'this standby could not learn the position of its primary' USING ERRCODE = '55000',
        DETAIL = format('It has to ask through another site: %s.', problem), HINT = 'Read at the site''s primary.';
    END IF;
    PERFORM pgquorum_internal.await_replay((answer ->> 'lsn')::pg_lsn, (answer ->> 'timeline')::integer, until);
  END IF;
  PERFORM pgquorum_internal.note_awaited();
END
$$;

CREATE FUNCTION pgquorum_internal.refuse_standby(function text) RETURNS void
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog, pg_temp AS $$
BEGIN
  IF pg_is_in_recovery() THEN
    RAISE EXCEPTION 'cannot execute % on a standby', function USING ERRCODE = '25006', HINT = 'Connect to the site''s primary.';
  END IF;
END
$$;

REVOKE ALL ON FUNCTION pgquorum_internal.note_awaited(), pgquorum_internal.primary_position(), pgquorum_internal.primary_position_of(integer),
  pgquorum_internal.await_replay(pg_lsn, integer, timestamptz), pgquorum_internal.await_primary(timestamptz),
  pgquorum_internal.pause_read(), pgquorum_internal.refuse_standby(text) FROM PUBLIC;
GRANT EXECUTE ON FUNCTION pgquorum_internal.primary_position(), pgquorum_internal.primary_position_of(integer) TO pgquorum_site;

-- sql/replication/table_enrollment.sql
-- Multi-master: adding tables and schemas to the group (docs/design/0032).
--
-- A call changes this site only. When its transaction commits, the other sites add the same in transactions that end as this one
-- does. They then copy the rows that the tables had, with their commit timestamps; nothing is written to these rows here.

-- Schemas whose new tables are replicated. The same at every site.
CREATE TABLE pgquorum_internal.replicated_schema (schema_name name PRIMARY KEY);

-- What the current transaction has added: a table or a schema. No row is ever committed.
CREATE TABLE pgquorum_internal.pending_addition (
  number bigint GENERATED ALWAYS AS IDENTITY,
  relation oid,
  had_rows boolean,
  schema_name name
);

-- Tables that another site has added with rows. Its stream waits until they are copied.
CREATE TABLE pgquorum_internal.pending_copy (
  relation oid PRIMARY KEY,
  site_id integer NOT NULL,
  copied boolean NOT NULL DEFAULT false -- but not yet checked for rows without a parent
);

CREATE FUNCTION pgquorum_internal.distribute_at_commit() RETURNS void
LANGUAGE c VOLATILE PARALLEL UNSAFE AS '$libdir/pgquorum_replication', 'pgquorum_distribute_at_commit';

-- ---- at one site ---------------------------------------------------------------------------------------------

-- Raises unless the table can be replicated under these rules. Returns its signature.
CREATE FUNCTION pgquorum_internal.check_addable(target regclass, declared pgquorum_internal.table_rules) RETURNS text
LANGUAGE plpgsql STABLE SET search_path = pg_catalog, pg_temp AS $$
DECLARE
  rules pgquorum_internal.table_rules := pgquorum_internal.effective_rules(declared);
  signature text;
  invalid regclass := (SELECT min(indexrelid) FROM pg_index WHERE indrelid = target AND indisunique AND NOT indisvalid
                                                              AND (SELECT relkind = 'r' FROM pg_class WHERE oid = target));
BEGIN
  IF invalid IS NOT NULL THEN  -- a dump leaves it out, and REINDEX would enforce it at one site
    RAISE EXCEPTION 'table "%" cannot be replicated', target USING ERRCODE = '55000',
      DETAIL = format('Its unique index %s is invalid.', invalid), HINT = 'Drop the index, or rebuild it with REINDEX.';
  END IF;
  PERFORM pgquorum_internal.check_strategy(rules, pgquorum_internal.has_merging_columns(target));
  signature := pgquorum_internal.table_signature(target);
  PERFORM pgquorum_internal.check_constraint_rules(target, pgquorum_internal.guard_arguments(target, declared));
  IF rules.conflict_function IS NOT NULL THEN
    PERFORM pgquorum_internal.check_conflict_function(target, rules.conflict_function);
  END IF;
  RETURN signature;
END
$$;

-- For a table of a replicated schema: the group's strategy, and key updates where they are possible. `all_current`: no site has
-- release 0.2.0, which allows none in a partitioned table.
CREATE FUNCTION pgquorum_internal.default_rules(target regclass, all_current boolean) RETURNS pgquorum_internal.table_rules
LANGUAGE plpgsql STABLE SET search_path = pg_catalog, pg_temp AS $$
BEGIN
  RETURN (SELECT pgquorum_internal.declared_rules(NULL, NULL, false, NULL,
            (c.relkind = 'r' OR all_current) AND NOT ARRAY[g.conflict_strategy, g.inserts, g.deletions] && '{error,skip}', NULL, NULL)
          FROM pg_class c, pgquorum_internal.replication_group g WHERE c.oid = target);
END
$$;

-- Makes a table replicated at this site only, with the group's conflict strategy; no row is sent. A table that is replicated
-- already is only checked, an unlogged one only noted, and a partition is left to adopt_partitions().
CREATE FUNCTION pgquorum_internal.enroll_table(rel regclass, all_current boolean) RETURNS void
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog, pg_temp AS $$
DECLARE
  declared pgquorum_internal.table_rules := pgquorum_internal.default_rules(rel, all_current);
BEGIN
  IF (SELECT relispartition FROM pg_class WHERE oid = rel) THEN
    RETURN;
  ELSIF pgquorum_internal.is_shared_unlogged(rel) THEN
    INSERT INTO pgquorum_internal.unlogged_table VALUES (rel) ON CONFLICT DO NOTHING;
    RETURN;
  ELSIF EXISTS (SELECT FROM pgquorum_internal.replicated_table WHERE relation = rel) THEN
    PERFORM pgquorum_internal.table_signature(rel);
  ELSE
    PERFORM pgquorum_internal.check_addable(rel, declared);
    PERFORM pgquorum_internal.equip_table(rel, declared, '{}');
    UPDATE pgquorum_internal.replicated_table SET requires_key = false WHERE relation = rel;
    PERFORM pgquorum_internal.try_allow_changes(rel);
  END IF;
  PERFORM pgquorum_internal.check_references(rel, ''), pgquorum_internal.check_inheritance(rel);
END
$$;

-- The tables of a schema that are not replicated yet. The rows of unlogged ones and those of extensions are each site's own.
CREATE FUNCTION pgquorum_internal.local_tables_of(schema_name name) RETURNS SETOF regclass
LANGUAGE sql STABLE SET search_path = pg_catalog, pg_temp AS $$
  SELECT c.oid FROM pg_class c JOIN pg_namespace n ON n.oid = c.relnamespace
  WHERE n.nspname = schema_name AND (c.relkind = 'p' OR c.relkind = 'r' AND c.relpersistence <> 'u') AND NOT c.relispartition
    AND NOT EXISTS (SELECT FROM pgquorum_internal.replicated_table r WHERE r.relation = c.oid)
    AND NOT EXISTS (SELECT FROM pg_depend WHERE classid = c.tableoid AND objid = c.oid AND deptype = 'e')
  ORDER BY c.oid
$$;

CREATE FUNCTION pgquorum_internal.enroll_schema(schema_name name) RETURNS void
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog, pg_temp AS $$
BEGIN
  IF NOT EXISTS (SELECT FROM pg_namespace WHERE nspname = schema_name) THEN
    RAISE EXCEPTION 'schema "%" does not exist at site %', schema_name, (SELECT site_id FROM pgquorum_internal.replication_group)
      USING ERRCODE = '3F000', HINT = 'Create it at every site.';
  END IF;
  INSERT INTO pgquorum_internal.replicated_schema VALUES (schema_name) ON CONFLICT DO NOTHING;
  UPDATE pgquorum_internal.replicated_table SET requires_key = false
  FROM pg_class c JOIN pg_namespace n ON n.oid = c.relnamespace WHERE c.oid = relation AND n.nspname = schema_name AND requires_key;
  INSERT INTO pgquorum_internal.unlogged_table
  SELECT c.oid FROM pg_class c JOIN pg_namespace n ON n.oid = c.relnamespace
  WHERE n.nspname = schema_name AND c.relpersistence = 'u' AND pgquorum_internal.is_shared_unlogged(c.oid)
    AND NOT EXISTS (SELECT FROM pg_depend WHERE classid = c.tableoid AND objid = c.oid AND deptype = 'e')
  ON CONFLICT DO NOTHING;
END
$$;

-- Ends the signature of a table that a joining site of release 0.2.0 would get wrong, which then refuses it.
CREATE FUNCTION pgquorum_internal.newer_release_mark() RETURNS text LANGUAGE sql IMMUTABLE AS $$ SELECT '; needs pgquorum 0.3.0 or later' $$;

-- What another site needs to know of a replicated table.
CREATE FUNCTION pgquorum_internal.describe_table(r pgquorum_internal.replicated_table) RETURNS jsonb
LANGUAGE sql STABLE SET search_path = pg_catalog, pg_temp AS $$
  SELECT jsonb_build_object('schema', n.nspname, 'name', c.relname, 'rules', pgquorum_internal.rules_of(r)::text,
    'signature', pgquorum_internal.table_signature(c.oid)
                 || CASE WHEN coalesce(t.changeable, NOT pgquorum_internal.has_primary_key(c.oid))
                           OR EXISTS (SELECT FROM pgquorum_internal.adjusted_row a WHERE a.relation = c.oid) THEN pgquorum_internal.newer_release_mark() ELSE '' END,
    'floors', pgquorum_internal.sequence_floors(c.oid), 'requires_key', r.requires_key, 'changeable', t.changeable)
  FROM pg_class c JOIN pg_namespace n ON n.oid = c.relnamespace LEFT JOIN pgquorum_internal.changeable_table t ON t.relation = c.oid
  WHERE c.oid = r.relation
$$;

-- The table here that matches such a description.
CREATE FUNCTION pgquorum_internal.match_table(described jsonb) RETURNS regclass
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog, pg_temp AS $$
DECLARE
  target regclass := pgquorum_internal.find_table(described ->> 'schema', described ->> 'name');
  mine text := pgquorum_internal.check_addable(target, (described ->> 'rules')::pgquorum_internal.table_rules);
BEGIN
  IF described ->> 'signature' NOT IN (mine, mine || pgquorum_internal.newer_release_mark()) THEN
    RAISE EXCEPTION 'table "%" is defined differently at site %', target, (SELECT site_id FROM pgquorum_internal.replication_group)
      USING ERRCODE = '42P16', DETAIL = format('At that site: %s. In the group: %s.', mine, described ->> 'signature');
  END IF;
  IF NOT EXISTS (SELECT FROM pgquorum_internal.replicated_table WHERE relation = target) AND pgquorum_internal.has_rows(target) THEN
    RAISE EXCEPTION 'table "%" is not empty at site %', target, (SELECT site_id FROM pgquorum_internal.replication_group)
      USING ERRCODE = '55000', HINT = 'Empty it there. Its rows are copied from the site that adds it, or through which a site joins.';
  END IF;
  RETURN target;
END
$$;

-- Leaves the table's foreign keys unchecked, since the tables that they refer to may follow.
CREATE FUNCTION pgquorum_internal.enroll_described(described jsonb) RETURNS regclass
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog, pg_temp AS $$
DECLARE
  target regclass := pgquorum_internal.find_table(described ->> 'schema', described ->> 'name');
BEGIN
  EXECUTE format('LOCK TABLE %s IN ACCESS EXCLUSIVE MODE', target);
  PERFORM pgquorum_internal.match_table(described);
  IF NOT EXISTS (SELECT FROM pgquorum_internal.replicated_table WHERE relation = target) THEN
    PERFORM pgquorum_internal.equip_table(target, (described ->> 'rules')::pgquorum_internal.table_rules, described -> 'floors');
    UPDATE pgquorum_internal.replicated_table SET requires_key = false WHERE relation = target AND described -> 'requires_key' = 'false';
    INSERT INTO pgquorum_internal.changeable_table SELECT target, (described ->> 'changeable')::boolean WHERE described ->> 'changeable' IS NOT NULL;
  END IF;
  RETURN target;
END
$$;

-- Makes the worker for a site start again. It reads the catalog, so it finds what has changed.
CREATE FUNCTION pgquorum_internal.restart_worker(id integer) RETURNS void
LANGUAGE sql VOLATILE SET search_path = pg_catalog, pg_temp AS $$
  SELECT pg_stat_clear_snapshot();
  SELECT count(pg_terminate_backend(a.pid)) FROM pgquorum_internal.replication_activity a JOIN pg_stat_activity p USING (pid)
  WHERE a.site_id = id AND p.backend_type = 'pgquorum replication';
$$;

-- A branch that is left prepared looks for this row (outcome_of). It has no statement number, as it is no schema change.
CREATE FUNCTION pgquorum_internal.record_addition(site integer, transaction xid8) RETURNS void
LANGUAGE sql VOLATILE SET search_path = pg_catalog, pg_temp AS $$
  INSERT INTO pgquorum_internal.ddl_history (epoch, statement_number, site_id, transaction, statement)
  SELECT coalesce(max(h.epoch), 0), least(min(h.statement_number), 0) - 1, site, record_addition.transaction, 'tables added'
  FROM pgquorum_internal.ddl_history h
$$;

-- ---- asked by the site that adds -----------------------------------------------------------------------------

-- Changes nothing. Returns whether this site can prepare transactions.
CREATE FUNCTION pgquorum_internal.check_additions(group_name text, asker integer, tables jsonb) RETURNS boolean
LANGUAGE plpgsql VOLATILE SECURITY DEFINER SET search_path = pg_catalog, pg_temp AS $$
BEGIN
  PERFORM pgquorum_internal.asked_by(group_name, asker);
  PERFORM pgquorum_internal.match_table(t) FROM jsonb_array_elements(tables) t;
  PERFORM pgquorum_internal.await_peers();
  RETURN current_setting('max_prepared_transactions') <> '0';
END
$$;

CREATE FUNCTION pgquorum_internal.accept_additions(group_name text, asker integer, additions jsonb) RETURNS text
LANGUAGE plpgsql VOLATILE SECURITY DEFINER SET search_path = pg_catalog, pg_temp SET lock_timeout = '30s' AS $$
DECLARE
  added regclass[] := '{}';
  filled regclass[] := '{}';
  described jsonb;
  extra regclass;
BEGIN
  PERFORM pgquorum_internal.asked_by(group_name, asker);
  IF NOT additions -> 'sites' @> to_jsonb(pgquorum_internal.all_sites()) THEN
    RAISE EXCEPTION 'a site is joining the group' USING ERRCODE = '40001', HINT = 'Try the transaction again.';
  END IF;
  FOR described IN SELECT jsonb_array_elements(additions -> 'tables') LOOP
    added := added || pgquorum_internal.enroll_described(described);
    filled := filled || CASE WHEN described -> 'had_rows' = 'true' THEN added[cardinality(added):] END;
  END LOOP;
  PERFORM pgquorum_internal.check_references(t, '') FROM unnest(added) t;
  PERFORM pgquorum_internal.enroll_schema(s::name) FROM jsonb_array_elements_text(additions -> 'schemas') s;
  PERFORM pgquorum_internal.check_inheritance(t) FROM unnest(added) t;
  extra := (SELECT t FROM jsonb_array_elements_text(additions -> 'schemas') s, pgquorum_internal.local_tables_of(s::name) t LIMIT 1);
  IF extra IS NOT NULL THEN
    RAISE EXCEPTION 'table "%" exists at site %, but not at site %', extra, (SELECT site_id FROM pgquorum_internal.replication_group), asker
      USING ERRCODE = '42P16', HINT = 'Create it at every site, or move it to another schema.';
  END IF;
  PERFORM pgquorum_internal.spread_schema_sequences(key, value) FROM jsonb_each(nullif(additions -> 'sequences', 'null'));
  PERFORM pgquorum_internal.record_addition(asker, (additions ->> 'transaction')::xid8);
  IF filled <> '{}' THEN
    -- The new worker waits for this lock, so it applies and acknowledges nothing of the adding transaction before the copy.
    LOCK TABLE pgquorum_internal.pending_copy IN EXCLUSIVE MODE;
    INSERT INTO pgquorum_internal.pending_copy SELECT unnest(filled), asker ON CONFLICT (relation) DO UPDATE SET site_id = asker, copied = false;
    PERFORM pgquorum_internal.restart_worker(asker);
  END IF;
  RETURN 'accepted';
END
$$;

-- ---- for the worker that copies ------------------------------------------------------------------------------

CREATE FUNCTION pgquorum_internal.tables_to_copy(id integer, everything boolean, OUT relation oid, OUT name text, OUT added boolean)
RETURNS SETOF record LANGUAGE sql STABLE SET search_path = pg_catalog, pg_temp AS $$
  SELECT r.relation, r.relation::regclass::text, coalesce(NOT p.copied, false)
  FROM pgquorum_internal.replicated_table r LEFT JOIN pgquorum_internal.pending_copy p USING (relation)
  WHERE p.site_id = id AND NOT p.copied
     -- While the adding site is there, others may not have the rows yet.
     OR everything AND (p.copied IS NOT false OR p.site_id <> ALL (pgquorum_internal.all_sites()))
  ORDER BY 1
$$;

CREATE FUNCTION pgquorum_internal.finish_added_tables(id integer) RETURNS void
LANGUAGE sql VOLATILE SET search_path = pg_catalog, pg_temp
AS $$ DELETE FROM pgquorum_internal.pending_copy WHERE copied AND (site_id = id OR site_id <> ALL (pgquorum_internal.all_sites())) $$;

-- ---- at the site that adds -----------------------------------------------------------------------------------

CREATE FUNCTION pgquorum_internal.describe_additions(after bigint) RETURNS jsonb
LANGUAGE sql STABLE SET search_path = pg_catalog, pg_temp AS $$
  -- An older site that is in the group already takes them as insert-only.
  SELECT coalesce(jsonb_agg(d || jsonb_build_object('had_rows', p.had_rows,
                                                    'signature', replace(d ->> 'signature', pgquorum_internal.newer_release_mark(), ''))
                            ORDER BY p.number), '[]')
  FROM pgquorum_internal.pending_addition p JOIN pgquorum_internal.replicated_table r USING (relation), pgquorum_internal.describe_table(r) d
  WHERE p.number > after
$$;

-- For each other site, in the order of their IDs: whether it has the functions of this release.
CREATE FUNCTION pgquorum_internal.updated_sites() RETURNS boolean[]
LANGUAGE sql VOLATILE SET search_path = pg_catalog, pg_temp
AS $$ SELECT (pgquorum_internal.ask_all_sites('SELECT to_regproc(''pgquorum_internal.accept_additions'') IS NOT NULL'))[2:]::boolean[] $$;

-- `updated` at the sites that have this release's functions, `older` at the others. Returns their first values.
CREATE FUNCTION pgquorum_internal.ask_by_release(releases boolean[], updated text, older text) RETURNS text[]
LANGUAGE sql VOLATILE SET search_path = pg_catalog, pg_temp AS $$
  SELECT pgquorum_internal.send_to_sites(ARRAY(SELECT conninfo FROM pgquorum_internal.replication_site ORDER BY site_id),
                                         ARRAY(SELECT CASE WHEN r THEN updated ELSE older END FROM unnest(releases) r));
  SELECT pgquorum_internal.answers_of_sites();
$$;

-- The statements that add the tables at a site with the functions of release 0.1.0.
CREATE FUNCTION pgquorum_internal.additions_for_older_site(group_name text, additions jsonb) RETURNS text
LANGUAGE plpgsql STABLE SET search_path = pg_catalog, pg_temp AS $$
BEGIN
  IF additions -> 'schemas' <> '[]' OR additions @? '$.tables[*] ? (@.had_rows == true || @.requires_key == false)' THEN
    RAISE EXCEPTION 'a site of the group still has the functions of release 0.1.0' USING ERRCODE = '55000',
      DETAIL = 'Until all sites are updated, only empty tables with a primary key can be added.',
      HINT = 'Run ALTER EXTENSION pgquorum UPDATE at every site.';
  END IF;
  RETURN (SELECT string_agg(format('SELECT pgquorum_internal.check_table(%L, %2$L, %3$L, %4$L, %5$L), '
                                   'pgquorum_internal.register_table(%2$L, %3$L, %6$L, true, %7$L)', group_name, t.schema, t.name, t.signature,
                                   (pgquorum_internal.effective_rules(t.rules::pgquorum_internal.table_rules)).conflict_function,
                                   t.rules, t.floors), '; ')
          FROM jsonb_to_recordset(additions -> 'tables') t(schema text, name text, rules text, signature text, floors jsonb));
END
$$;

-- Called when the transaction commits (bgworkers/replication/remote/added_tables.cpp).
CREATE FUNCTION pgquorum_internal.distribute_additions() RETURNS void
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog, pg_temp AS $$
DECLARE
  g pgquorum_internal.replication_group;
  additions jsonb := jsonb_build_object('tables', pgquorum_internal.describe_additions(0), 'transaction', pg_current_xact_id()::text,
    'schemas', ARRAY(SELECT DISTINCT schema_name FROM pgquorum_internal.pending_addition WHERE schema_name IS NOT NULL));
  sites integer[] := pgquorum_internal.all_sites();
  schemas text[] := ARRAY(SELECT jsonb_array_elements_text(additions -> 'schemas') UNION SELECT t ->> 'schema' FROM jsonb_array_elements(additions -> 'tables') t);
  releases boolean[];
  two_phase boolean;
  accept text;
BEGIN
  SELECT * INTO g FROM pgquorum_internal.replication_group;
  PERFORM pgquorum_internal.check_references(relation, ''), pgquorum_internal.check_inheritance(relation)
  FROM pgquorum_internal.pending_addition JOIN pgquorum_internal.replicated_table USING (relation);
  DELETE FROM pgquorum_internal.pending_addition;
  IF NOT FOUND OR g.name IS NULL THEN
    RETURN;
  END IF;
  releases := pgquorum_internal.updated_sites();
  two_phase := true = ALL (pgquorum_internal.ask_by_release(releases,
    format('SELECT pgquorum_internal.check_additions(%L, %s, ''[]'')', g.name, g.site_id),
    'SELECT false FROM pgquorum_internal.await_peers()')::boolean[]);
  additions := additions || (SELECT jsonb_build_object('sites', sites, 'sequences', jsonb_object_agg(s, pgquorum_internal.spread_schema_sequences(s, '{}')))
                             FROM unnest(schemas) s WHERE true = ALL (releases));
  LOCK TABLE pgquorum_internal.membership_lock IN SHARE MODE;
  IF sites <> pgquorum_internal.all_sites() OR pgquorum_internal.site_without_place() IS NOT NULL THEN
    RAISE EXCEPTION 'a site is joining or leaving the group' USING ERRCODE = '40001', HINT = 'Try the transaction again.';
  ELSIF releases = '{}' THEN
    RETURN;
  END IF;
  accept := format('SELECT pgquorum_internal.accept_additions(%L, %s, %L)', g.name, g.site_id, additions);
  IF two_phase THEN
    PERFORM pgquorum_internal.open_branches_once(g);
    PERFORM pgquorum_internal.call_at_first_site(g, 'pgquorum_internal.take_ddl_turn()');
    PERFORM pgquorum_internal.run_in_branches(accept), pgquorum_internal.record_addition(g.site_id, pg_current_xact_id());
  ELSIF pgquorum_internal.has_branches() THEN
    RAISE EXCEPTION 'cannot add tables in a transaction that has run statements at other sites' USING ERRCODE = '55000',
      HINT = 'Add them in a transaction of their own.';
  ELSE  -- all sites commit once all have done the work; only a failure between these commits leaves them different
    PERFORM pgquorum_internal.ask_by_release(releases, 'BEGIN; ' || accept,
      CASE WHEN false = ANY (releases) THEN 'BEGIN; ' || pgquorum_internal.additions_for_older_site(g.name, additions) END);
    PERFORM pgquorum_internal.ask_by_release(releases, 'COMMIT; SELECT 1', 'COMMIT; SELECT 1');
  END IF;
END
$$;

-- Adds tables at this site, and at the others when the transaction commits. `declared` NULL: default_rules(), for the tables of a schema.
CREATE FUNCTION pgquorum_internal.add_tables(g pgquorum_internal.replication_group, targets regclass[],
  declared pgquorum_internal.table_rules, insert_only boolean) RETURNS void
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog, pg_temp AS $$
DECLARE
  before bigint := (SELECT coalesce(max(number), 0) FROM pgquorum_internal.pending_addition);
  target regclass;
  releases boolean[];
BEGIN
  FOREACH target IN ARRAY targets LOOP
    PERFORM pgquorum_internal.check_addable(target, coalesce(declared, pgquorum_internal.default_rules(target, true)));
    IF EXISTS (SELECT FROM pgquorum_internal.replicated_table WHERE relation = target) THEN
      RAISE EXCEPTION 'table "%" is already replicated', target USING ERRCODE = '42710';
    END IF;
  END LOOP;
  -- Before this transaction has an id: the slots of peers wait for transactions that have one.
  PERFORM pgquorum_internal.await_peers();
  releases := pgquorum_internal.updated_sites();
  FOREACH target IN ARRAY targets LOOP
    PERFORM pgquorum_internal.equip_table(target, coalesce(declared, pgquorum_internal.default_rules(target, pgquorum_internal.all_sites_are_current())),
                                          CASE WHEN false = ANY (releases) THEN '{"0.1.0": null}' ELSE '{}' END::jsonb);
    UPDATE pgquorum_internal.replicated_table SET requires_key = false
    WHERE relation = target AND (declared IS NULL OR NOT pgquorum_internal.has_primary_key(target));
    INSERT INTO pgquorum_internal.changeable_table SELECT target, false WHERE insert_only;
    PERFORM pgquorum_internal.try_allow_changes(target);
    -- An older site would take it for insert-only even after its update.
    IF NOT (declared IS NULL) AND NOT pgquorum_internal.has_primary_key(target)
       AND NOT EXISTS (SELECT FROM pgquorum_internal.changeable_table WHERE relation = target) THEN
      RAISE EXCEPTION 'table "%" cannot be replicated', target USING ERRCODE = '55000',
        DETAIL = 'It has no primary key, and a site of the group still has the functions of an older release.',
        HINT = 'Run ALTER EXTENSION pgquorum UPDATE at every site, or add the table with insert_only => true.';
    END IF;
    -- An older snapshot may not show all rows.
    INSERT INTO pgquorum_internal.pending_addition (relation, had_rows)
    VALUES (target, pgquorum_internal.has_rows(target) OR current_setting('transaction_isolation') <> 'read committed');
  END LOOP;
  PERFORM pgquorum_internal.distribute_at_commit();
  -- So that the call fails, not its commit. Another connection cannot see what this transaction has done at the other sites.
  IF NOT pgquorum_internal.has_branches() AND NOT EXISTS (SELECT FROM unnest(targets) t WHERE pgquorum_internal.local_parent_of(t) IS NOT NULL) THEN
    PERFORM pgquorum_internal.ask_by_release(releases,
      format('SELECT pgquorum_internal.check_additions(%L, %s, %L)', g.name, g.site_id, pgquorum_internal.describe_additions(before)), 'SELECT 1');
  END IF;
END
$$;

CREATE FUNCTION system.add_replicated_table(group_name text, table_name regclass, conflict_strategy text DEFAULT NULL,
  column_level boolean DEFAULT false, primary_site integer DEFAULT NULL, conflict_function regproc DEFAULT NULL,
  key_updates boolean DEFAULT false, deletions text DEFAULT NULL, inserts text DEFAULT NULL, insert_only boolean DEFAULT false)
RETURNS void LANGUAGE plpgsql VOLATILE PARALLEL UNSAFE SET search_path = pg_catalog, pg_temp AS $$
DECLARE
  g pgquorum_internal.replication_group := pgquorum_internal.own_group(group_name);
BEGIN
  PERFORM pgquorum_internal.check_replication_server();
  IF NOT EXISTS (SELECT FROM pg_class WHERE oid = table_name) THEN
    RAISE EXCEPTION 'table "%" does not exist', coalesce(table_name::text, 'NULL') USING ERRCODE = '42P01';
  ELSIF insert_only AND pgquorum_internal.has_primary_key(table_name) THEN
    RAISE EXCEPTION 'table "%" has a primary key', table_name USING ERRCODE = '22023', HINT = 'Add it without insert_only.';
  END IF;
  PERFORM pgquorum_internal.add_tables(g, ARRAY[table_name], pgquorum_internal.declared_rules(conflict_strategy, primary_site, column_level,
    conflict_function, key_updates, inserts, deletions), insert_only IS TRUE);
END
$$;
COMMENT ON FUNCTION system.add_replicated_table(text, regclass, text, boolean, integer, regproc, boolean, text, text, boolean) IS
  'replicates a table that has the same definition at every site; the other sites, where it must be empty, copy its rows. '
  'insert_only: refuse updates and deletes while it has no primary key';

CREATE FUNCTION system.add_replicated_schema(group_name text, schema_name name) RETURNS void
LANGUAGE plpgsql VOLATILE PARALLEL UNSAFE SET search_path = pg_catalog, pg_temp AS $$
DECLARE
  g pgquorum_internal.replication_group := pgquorum_internal.own_group(group_name);
  targets regclass[] := ARRAY(SELECT pgquorum_internal.local_tables_of(schema_name));
  insert_only text;
BEGIN
  PERFORM pgquorum_internal.check_replication_server();
  IF schema_name IS NULL OR schema_name ~ '^pg_' OR schema_name IN ('information_schema', 'system', 'pgquorum_internal', 'crdt') THEN
    RAISE EXCEPTION 'schema "%" cannot be replicated', coalesce(schema_name, 'NULL') USING ERRCODE = '22023',
      HINT = 'Name a schema of the application.';
  END IF;
  PERFORM pgquorum_internal.add_tables(g, targets, NULL, false);
  PERFORM pgquorum_internal.enroll_schema(schema_name);
  INSERT INTO pgquorum_internal.pending_addition (schema_name) VALUES (add_replicated_schema.schema_name);
  insert_only := (SELECT string_agg(t::text, ', ') FROM unnest(targets) t
                  WHERE NOT pgquorum_internal.has_primary_key(t) AND t NOT IN (SELECT relation FROM pgquorum_internal.changeable_table));
  IF insert_only IS NOT NULL THEN
    RAISE WARNING 'tables without a primary key are insert-only until all sites are updated: %', insert_only
      USING HINT = 'Run ALTER EXTENSION pgquorum UPDATE at every site.';
  END IF;
END
$$;
COMMENT ON FUNCTION system.add_replicated_schema(text, name) IS
  'replicates all tables of a schema, present and future, with the group''s conflict strategy; unlogged ones keep their rows local';

REVOKE ALL ON FUNCTION system.add_replicated_table(text, regclass, text, boolean, integer, regproc, boolean, text, text, boolean),
  system.add_replicated_schema(text, name), pgquorum_internal.distribute_at_commit(), pgquorum_internal.newer_release_mark(),
  pgquorum_internal.check_addable(regclass, pgquorum_internal.table_rules), pgquorum_internal.enroll_table(regclass, boolean),
  pgquorum_internal.default_rules(regclass, boolean),
  pgquorum_internal.local_tables_of(name), pgquorum_internal.enroll_schema(name), pgquorum_internal.describe_table(pgquorum_internal.replicated_table),
  pgquorum_internal.match_table(jsonb), pgquorum_internal.enroll_described(jsonb), pgquorum_internal.restart_worker(integer),
  pgquorum_internal.record_addition(integer, xid8), pgquorum_internal.check_additions(text, integer, jsonb),
  pgquorum_internal.accept_additions(text, integer, jsonb), pgquorum_internal.tables_to_copy(integer, boolean),
  pgquorum_internal.finish_added_tables(integer), pgquorum_internal.describe_additions(bigint), pgquorum_internal.updated_sites(),
  pgquorum_internal.ask_by_release(boolean[], text, text), pgquorum_internal.additions_for_older_site(text, jsonb),
  pgquorum_internal.distribute_additions(),
  pgquorum_internal.add_tables(pgquorum_internal.replication_group, regclass[], pgquorum_internal.table_rules, boolean) FROM PUBLIC;
GRANT EXECUTE ON FUNCTION pgquorum_internal.check_additions(text, integer, jsonb), pgquorum_internal.accept_additions(text, integer, jsonb)
  TO pgquorum_site;

-- sql/replication/unlogged_tables.sql
-- Multi-master: an unlogged table of a replicated schema has the same definition at every site, and each site's own rows.

-- Those tables, so that a schema change finds one that it has made logged.
CREATE TABLE pgquorum_internal.unlogged_table (relation oid PRIMARY KEY);

CREATE FUNCTION pgquorum_internal.is_shared_unlogged(target oid) RETURNS boolean
LANGUAGE plpgsql STABLE SET search_path = pg_catalog, pg_temp AS $$
BEGIN
  RETURN EXISTS (SELECT FROM pg_class WHERE oid = target AND relkind = 'r' AND relpersistence = 'u' AND NOT relispartition
                 AND pgquorum_internal.in_replicated_schema(relnamespace));
END
$$;

-- After SET UNLOGGED. Every site keeps the rows that it has.
CREATE FUNCTION pgquorum_internal.release_unlogged(target regclass) RETURNS void
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog, pg_temp AS $$
BEGIN
  PERFORM pgquorum_internal.require_no_dead_letters(target::text);
  IF EXISTS (SELECT FROM pgquorum_internal.displaced_row WHERE relation = target) THEN
    RAISE EXCEPTION 'table "%" cannot become unlogged while it has displaced rows', target USING ERRCODE = '55000',
      HINT = 'system.displaced_rows lists them. Remove what they conflict with, or insert and delete a row with the same key.';
  END IF;
  PERFORM pgquorum_internal.forget_relation(target), pgquorum_internal.drop_guard(target);
  INSERT INTO pgquorum_internal.unlogged_table VALUES (target) ON CONFLICT DO NOTHING;
END
$$;

-- After a statement, at each site: the tables that are to be replicated now. Returns each of them once.
CREATE FUNCTION pgquorum_internal.tables_made_logged() RETURNS oid[]
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog, pg_temp AS $$
DECLARE
  logged oid[];
BEGIN
  IF NOT EXISTS (SELECT FROM pgquorum_internal.unlogged_table) THEN
    RETURN '{}';
  END IF;
  WITH gone AS (DELETE FROM pgquorum_internal.unlogged_table
                WHERE (SELECT relpersistence FROM pg_class WHERE oid = relation) IS DISTINCT FROM 'u' RETURNING relation)
  SELECT coalesce(array_agg(relation ORDER BY relation), '{}') INTO logged FROM gone
  WHERE pgquorum_internal.in_replicated_schema((SELECT relnamespace FROM pg_class WHERE oid = relation AND relkind = 'r' AND NOT relispartition));
  RETURN logged;
END
$$;

-- At the issuing site, for a table that has become replicated with different rows at the sites. After SET LOGGED, those that have
-- none get this site's. False: the statement was another.
CREATE FUNCTION pgquorum_internal.send_rows_made_logged(target regclass) RETURNS boolean
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog, pg_temp AS $$
BEGIN
  IF NOT pgquorum_internal.has_new_files(target) THEN
    RETURN false;
  ELSIF NOT pgquorum_internal.run_in_branches(format('SELECT pgquorum_internal.table_digest(%L)', target))
            <@ ARRAY['0', pgquorum_internal.table_digest(target::text)] THEN
    RAISE EXCEPTION 'table "%" would become replicated, but has different rows at the sites', target USING ERRCODE = '55000',
      HINT = 'Empty it at all sites but one, and run the statement there.';
  END IF;
  INSERT INTO pgquorum_internal.ddl_table (relation) VALUES (target) ON CONFLICT DO NOTHING;
  PERFORM pgquorum_internal.send_table(target, false);
  PERFORM pgquorum_internal.run_in_branches(format('SELECT pgquorum_internal.advance_sequences(%L)',
                                                   jsonb_build_object(pgquorum_internal.sequence_key(s.sequence), h + 1)))
  FROM pgquorum_internal.sequences_of(target) s, pgquorum_internal.highest_value(target, s.column_name) h WHERE h IS NOT NULL;
  RETURN true;
END
$$;

REVOKE ALL ON FUNCTION pgquorum_internal.is_shared_unlogged(oid), pgquorum_internal.release_unlogged(regclass),
  pgquorum_internal.tables_made_logged(), pgquorum_internal.send_rows_made_logged(regclass) FROM PUBLIC;

-- sql/replication/unpublished_catalog.sql
-- The extension's tables are in no publication (extension/replication/unpublished_catalog.h).

-- Stands in plans for pg_get_publication_tables().
CREATE FUNCTION pgquorum_internal.publication_tables(internal) RETURNS SETOF record
LANGUAGE c STABLE STRICT PARALLEL SAFE AS 'MODULE_PATHNAME', 'pgquorum_publication_tables';
REVOKE ALL ON FUNCTION pgquorum_internal.publication_tables(internal) FROM PUBLIC;
GRANT EXECUTE ON FUNCTION pgquorum_internal.publication_tables(internal) TO PUBLIC;

-- Under FOR ALL TABLES, PostgreSQL still refuses to update a table without a replica identity.
ALTER TABLE pgquorum_internal.pending_addition REPLICA IDENTITY FULL;
ALTER TABLE pgquorum_internal.pending_setval REPLICA IDENTITY FULL;
ALTER TABLE pgquorum_internal.published_key REPLICA IDENTITY FULL;
ALTER TABLE pgquorum_internal.replication_difference REPLICA IDENTITY FULL;

-- sql/replication/value_forms.sql
-- Multi-master: row metadata and dead letters hold values as text. Renaming an enum's label, or changing the attributes
-- of a composite type, changes what that text means, although no table is rewritten.

-- The text of a type's values keeps its meaning while later results contain this one.
CREATE FUNCTION pgquorum_internal.type_form(type oid) RETURNS jsonb
LANGUAGE sql STABLE SET search_path = pg_catalog, pg_temp AS $$
  SELECT jsonb_build_object(
    'labels', ARRAY(SELECT e.oid::text || ' ' || enumlabel FROM pg_enum e WHERE enumtypid = t.oid),
    'attributes', ARRAY(SELECT attnum FROM pg_attribute WHERE attrelid = t.typrelid AND attnum > 0 AND NOT attisdropped ORDER BY 1)::text)
  FROM pg_type t WHERE t.oid = type
$$;

-- The forms of all types in the texts that are stored for a table, by OID. Those below 16384 are PostgreSQL's own.
CREATE FUNCTION pgquorum_internal.value_forms(target regclass) RETURNS jsonb
LANGUAGE plpgsql STABLE SET search_path = pg_catalog, pg_temp AS $$
BEGIN
  IF NOT pgquorum_internal.has_custom_types(target) THEN
    RETURN '{}';
  ELSIF NOT EXISTS (SELECT FROM pgquorum_internal.row_state WHERE relation = target)
        AND NOT EXISTS (SELECT FROM pgquorum_internal.displaced_row WHERE relation = target)
        AND NOT pgquorum_internal.has_dead_letters(target::text) THEN
    RETURN '{}';
  END IF;
  RETURN (
    WITH RECURSIVE used(type) AS (
      SELECT atttypid FROM pg_attribute WHERE attrelid = target AND atttypid >= 16384
      UNION
      SELECT part FROM used JOIN pg_type t ON t.oid = used.type,
        LATERAL (VALUES (t.typelem), (t.typbasetype)
                 UNION ALL SELECT atttypid FROM pg_attribute WHERE attrelid = t.typrelid
                 UNION ALL SELECT rngsubtype FROM pg_range WHERE t.oid IN (rngtypid, rngmultitypid)) p(part)
      WHERE part >= 16384)
    SELECT coalesce(jsonb_object_agg(type, pgquorum_internal.type_form(type)), '{}') FROM used);
END
$$;

REVOKE ALL ON FUNCTION pgquorum_internal.type_form(oid), pgquorum_internal.value_forms(regclass) FROM PUBLIC;

-- sql/replication/whole_database.sql
-- Multi-master: a database that is replicated as a whole replicates its new schemas too (docs/design/0033).

-- Has a row after system.add_replicated_database(), whatever local schemas there are.
CREATE TABLE pgquorum_internal.replicates_new_schemas (only_one boolean PRIMARY KEY DEFAULT true CHECK (only_one));

CREATE FUNCTION pgquorum_internal.note_whole_database() RETURNS void
LANGUAGE sql VOLATILE SECURITY DEFINER SET search_path = pg_catalog, pg_temp
AS $$ INSERT INTO pgquorum_internal.replicates_new_schemas DEFAULT VALUES ON CONFLICT DO NOTHING $$;

CREATE FUNCTION pgquorum_internal.is_whole_database() RETURNS boolean
LANGUAGE sql STABLE SET search_path = pg_catalog, pg_temp AS $$
  SELECT EXISTS (SELECT FROM pgquorum_internal.replicates_new_schemas)
      OR (SELECT bool_and(pgquorum_internal.in_replicated_schema(s)) IS TRUE FROM pgquorum_internal.application_schemas() s)
$$;

-- A database whose schemas are all dropped and created again stays replicated.
CREATE FUNCTION pgquorum_internal.note_dropped_schema() RETURNS trigger
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog, pg_temp AS $$
BEGIN
  IF NOT EXISTS (SELECT FROM pgquorum_internal.application_schemas()) THEN
    PERFORM pgquorum_internal.note_whole_database();
  ELSIF to_regnamespace(quote_ident(OLD.schema_name)) IS NULL AND NOT pgquorum_internal.is_whole_database() THEN
    RAISE WARNING 'a new schema named "%" will not be replicated', OLD.schema_name
      USING HINT = 'Create it at every site, and call system.add_replicated_schema() again.';
  END IF;
  RETURN NULL;
END
$$;
CREATE TRIGGER notes_dropped_schemas AFTER DELETE ON pgquorum_internal.replicated_schema
FOR EACH ROW EXECUTE FUNCTION pgquorum_internal.note_dropped_schema();
ALTER TABLE pgquorum_internal.replicated_schema ENABLE ALWAYS TRIGGER notes_dropped_schemas;

-- For CREATE SCHEMA in a group that has replicated a schema. If not, it says why.
CREATE FUNCTION pgquorum_internal.new_schema_is_shared(name name) RETURNS boolean
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog, pg_temp AS $$
BEGIN
  IF NOT pgquorum_internal.is_whole_database() THEN
    RAISE NOTICE 'schema "%" is created at this site only', name USING DETAIL = 'The database has schemas that are not replicated.',
      HINT = 'After system.add_replicated_database(), new schemas are replicated.';
  ELSIF NOT pgquorum_internal.all_sites_are_current() THEN
    RAISE WARNING 'schema "%" is created at this site only', name USING HINT = 'Run ALTER EXTENSION pgquorum UPDATE at every site.';
  ELSE
    RETURN true;
  END IF;
  RETURN false;
END
$$;

CREATE FUNCTION system.add_replicated_database(group_name text) RETURNS void
LANGUAGE plpgsql VOLATILE PARALLEL UNSAFE SET search_path = pg_catalog, pg_temp AS $$
DECLARE
  g pgquorum_internal.replication_group := pgquorum_internal.own_group(group_name);
BEGIN
  IF NOT pgquorum_internal.all_sites_are_current() THEN
    RAISE EXCEPTION 'a whole database cannot be replicated until all sites are updated' USING ERRCODE = '55000',
      HINT = 'Run ALTER EXTENSION pgquorum UPDATE at every site.';
  END IF;
  PERFORM system.add_replicated_schema(group_name, nspname)
  FROM (SELECT nspname FROM pg_namespace WHERE oid IN (SELECT pgquorum_internal.application_schemas()::oid) ORDER BY nspname) s;
  IF NOT FOUND THEN
    RAISE EXCEPTION 'database "%" has no schema to replicate', current_database() USING ERRCODE = '3F000',
      HINT = 'Create one at every site first.';
  END IF;
  PERFORM pgquorum_internal.note_whole_database();
  IF EXISTS (SELECT FROM pgquorum_internal.replication_site) THEN  -- the schemas follow in these branches, at the commit
    PERFORM pgquorum_internal.require_prepared(), pgquorum_internal.open_branches_once(g);
    PERFORM pgquorum_internal.run_in_branches('SELECT pgquorum_internal.require_prepared(), pgquorum_internal.note_whole_database()');
  END IF;
END
$$;
COMMENT ON FUNCTION system.add_replicated_database(text) IS
  'replicates all schemas of the database, present and future, as system.add_replicated_schema() does one';

-- At each site, before the statement that gives a schema this name. So the tables that the statement creates are replicated too.
CREATE FUNCTION pgquorum_internal.expect_schema(name name) RETURNS void
LANGUAGE plpgsql VOLATILE SECURITY DEFINER SET search_path = pg_catalog, pg_temp AS $$
BEGIN
  INSERT INTO pgquorum_internal.replicated_schema VALUES (name) ON CONFLICT DO NOTHING;
  IF FOUND AND to_regnamespace(quote_ident(name)) IS NOT NULL THEN
    RAISE EXCEPTION 'schema "%" already exists at site %, and is not replicated', name, (SELECT site_id FROM pgquorum_internal.replication_group)
      USING ERRCODE = '42P06', HINT = 'Drop or rename it there. Or SET pgquorum.replicate_ddl = off for a schema of this site alone.';
  END IF;
END
$$;

-- At the issuing site. `old_name`: of a schema that is renamed.
CREATE FUNCTION pgquorum_internal.replicate_new_schema(name name, old_name name) RETURNS void
LANGUAGE plpgsql VOLATILE SET search_path = pg_catalog, pg_temp AS $$
DECLARE
  g pgquorum_internal.replication_group := (SELECT r FROM pgquorum_internal.replication_group r);
  resolver text := (SELECT min(f) FROM (SELECT g.conflict_function UNION ALL SELECT conflict_function FROM pgquorum_internal.replicated_table
                                        WHERE old_name IS NOT NULL) used(f)
                    WHERE (parse_ident(f, false))[1] = old_name);
BEGIN
  IF resolver IS NOT NULL THEN
    RAISE EXCEPTION 'cannot rename schema "%" because conflict function % is in it', old_name, resolver USING ERRCODE = '0A000',
      HINT = 'Create a new schema, and move the other objects with SET SCHEMA.';
  END IF;
  PERFORM pgquorum_internal.require_own_identity(), pgquorum_internal.open_branches_once(g);
  IF NOT pgquorum_internal.all_sites_are_current() THEN
    RAISE EXCEPTION 'a replicated schema cannot be renamed until all sites are updated' USING ERRCODE = '0A000',
      HINT = 'Run ALTER EXTENSION pgquorum UPDATE at every site.';
  END IF;
  -- Or two sites that create the same schema would wait for each other.
  PERFORM pgquorum_internal.call_at_first_site(g, 'pgquorum_internal.take_ddl_turn()');
  PERFORM pgquorum_internal.expect_schema(name), pgquorum_internal.run_in_branches(format('SELECT pgquorum_internal.expect_schema(%L)', name));
END
$$;

REVOKE ALL ON FUNCTION pgquorum_internal.note_whole_database(), pgquorum_internal.is_whole_database(), pgquorum_internal.note_dropped_schema(),
  pgquorum_internal.new_schema_is_shared(name), system.add_replicated_database(text),
  pgquorum_internal.expect_schema(name), pgquorum_internal.replicate_new_schema(name, name) FROM PUBLIC;
GRANT EXECUTE ON FUNCTION pgquorum_internal.expect_schema(name), pgquorum_internal.note_whole_database() TO pgquorum_site;

-- sql/sharding/catalog.sql
-- Distributed tables: what the coordinator stores, and the functions of extension/sharding/functions.cpp.

DO $$
BEGIN
  IF pg_catalog.to_regrole('pgquorum_shard') IS NULL THEN  -- owns the chunks at a group
    CREATE ROLE pgquorum_shard NOLOGIN;
  END IF;
  IF pg_catalog.to_regrole('pgquorum_coordinator') IS NULL THEN  -- its CONNECT privilege marks a database that has groups
    CREATE ROLE pgquorum_coordinator NOLOGIN;
  END IF;
END
$$;

-- C++ reads the leading columns of the next five tables by position.
CREATE TABLE pgquorum_internal.shard_group (
  id integer PRIMARY KEY CHECK (id BETWEEN 0 AND 63),
  active boolean NOT NULL,  -- false: it is being removed
  name text NOT NULL UNIQUE,
  key text NOT NULL UNIQUE,
  conninfo text NOT NULL,
  hosts text NOT NULL DEFAULT '',
  ports text NOT NULL DEFAULT '',
  nodes text[] NOT NULL DEFAULT '{}',
  primary_node text
) USING heap;

CREATE TABLE pgquorum_internal.shard_chunk (
  chunk integer PRIMARY KEY CHECK (chunk BETWEEN 0 AND 255),
  group_id integer NOT NULL REFERENCES pgquorum_internal.shard_group
) USING heap;

CREATE TABLE pgquorum_internal.shard_table (
  relid oid PRIMARY KEY,
  id integer NOT NULL UNIQUE,
  key integer NOT NULL,     -- column number; 0 for a reference table
  chunks integer NOT NULL,  -- 0 for a reference table
  definition jsonb          -- that the chunks have; NULL: there are none yet
) USING heap;
CREATE SEQUENCE pgquorum_internal.shard_table_id AS integer;

-- A partitioned table has no chunks. Each of its partitions gets this distribution.
CREATE TABLE pgquorum_internal.shard_partitioned (
  relid oid PRIMARY KEY,
  key integer NOT NULL,
  chunks integer NOT NULL
) USING heap;

CREATE TABLE pgquorum_internal.shard_decision (
  transaction bigint PRIMARY KEY,
  groups bigint NOT NULL,  -- a bit for each
  commits boolean NOT NULL
) USING heap;

-- What the resolver has last heard from a group. C++ reads the first two columns by position.
CREATE TABLE pgquorum_internal.shard_contact (
  key text PRIMARY KEY,
  watermark timestamptz NOT NULL DEFAULT '-infinity',  -- see shard_identity
  refusal text,
  -- Whom it served then. A copy of this database has another cluster or OID.
  coordinator text,
  cluster_id text,
  database oid,
  lossless_since bigint
) USING heap;

-- The rows of a table with this key may lie only at these groups.
CREATE TABLE pgquorum_internal.shard_residency (
  relid oid,
  key text,
  chunk integer NOT NULL,
  groups text[] NOT NULL,
  PRIMARY KEY (relid, key)
) USING heap;
CREATE INDEX ON pgquorum_internal.shard_residency (chunk);

-- The latest rebalancing. Its lock is the layout lock: EXCLUSIVE for changes of groups and placements, ROW SHARE for schema changes.
CREATE TABLE pgquorum_internal.shard_move (
  id bigint GENERATED ALWAYS AS IDENTITY PRIMARY KEY,
  chunk integer,  -- NULL: the copy of a follower
  source text NOT NULL,
  target text NOT NULL,
  strategy text NOT NULL,
  status text NOT NULL DEFAULT 'pending',
  progress integer NOT NULL DEFAULT 0,
  share integer NOT NULL DEFAULT 10,         -- percent of the time in which the mover works
  capturing boolean NOT NULL DEFAULT false,  -- the source logs its changes
  staged boolean NOT NULL DEFAULT false,     -- the target has a copy that it does not own
  marks text,                                -- of both groups, when the copy began
  copied jsonb NOT NULL DEFAULT '{}',        -- by table: the first block that is not; under "marks", see refresh_move()
  pending_changes bigint NOT NULL DEFAULT 0,
  error text,
  failing_since timestamptz,
  started_at timestamptz,
  finished_at timestamptz
) USING heap;

CREATE FUNCTION pgquorum_internal.shard_catalog_changed() RETURNS trigger
LANGUAGE c AS '$libdir/pgquorum_sharding', 'pgquorum_shard_catalog_changed';
CREATE TRIGGER changed AFTER INSERT OR UPDATE OR DELETE ON pgquorum_internal.shard_group
FOR EACH ROW EXECUTE FUNCTION pgquorum_internal.shard_catalog_changed();
CREATE TRIGGER changed AFTER INSERT OR UPDATE OR DELETE ON pgquorum_internal.shard_chunk
FOR EACH ROW EXECUTE FUNCTION pgquorum_internal.shard_catalog_changed();
CREATE TRIGGER changed AFTER INSERT OR UPDATE OR DELETE ON pgquorum_internal.shard_table
FOR EACH ROW EXECUTE FUNCTION pgquorum_internal.shard_catalog_changed();
CREATE TRIGGER changed AFTER INSERT OR UPDATE OR DELETE ON pgquorum_internal.shard_partitioned
FOR EACH ROW EXECUTE FUNCTION pgquorum_internal.shard_catalog_changed();
ALTER TABLE pgquorum_internal.shard_partitioned ENABLE ALWAYS TRIGGER changed;
ALTER TABLE pgquorum_internal.shard_group ENABLE ALWAYS TRIGGER changed;
ALTER TABLE pgquorum_internal.shard_chunk ENABLE ALWAYS TRIGGER changed;
ALTER TABLE pgquorum_internal.shard_table ENABLE ALWAYS TRIGGER changed;

CREATE VIEW pgquorum_internal.distributions AS
SELECT relid, key, chunks, attname AS key_name, atttypid AS key_type
FROM (SELECT relid, key, chunks FROM pgquorum_internal.shard_table UNION ALL TABLE pgquorum_internal.shard_partitioned) d
LEFT JOIN pg_catalog.pg_attribute ON attrelid = relid AND attnum = key;

CREATE FUNCTION pgquorum_internal.distributed_handler(internal) RETURNS table_am_handler
LANGUAGE c AS '$libdir/pgquorum_sharding', 'pgquorum_distributed_handler';
CREATE ACCESS METHOD distributed TYPE TABLE HANDLER pgquorum_internal.distributed_handler;
COMMENT ON ACCESS METHOD distributed IS 'the rows are at shard groups; set by system.distribute_table()';

CREATE FUNCTION pgquorum_internal.fragment(internal) RETURNS SETOF record STABLE PARALLEL RESTRICTED
LANGUAGE c AS '$libdir/pgquorum_sharding', 'pgquorum_fragment';

-- The first value of a statement that runs at a group, in this transaction. Empty text becomes NULL.
CREATE FUNCTION pgquorum_internal.at_group(group_id integer, statement text, writes boolean DEFAULT true) RETURNS text STRICT
LANGUAGE c AS '$libdir/pgquorum_sharding', 'pgquorum_at_group';
-- The same in a transaction of its own, at a group that need not know this coordinator.
CREATE FUNCTION pgquorum_internal.ask_group(name text, conninfo text, hosts text, ports text, statement text,
                                            timeout_ms integer DEFAULT 30000) RETURNS text STRICT
LANGUAGE c AS '$libdir/pgquorum_sharding', 'pgquorum_ask_group';

-- In keyword form; NULL if it is invalid.
CREATE FUNCTION pgquorum_internal.normal_conninfo(conninfo text) RETURNS text STRICT
LANGUAGE c AS '$libdir/pgquorum_sharding', 'pgquorum_normal_conninfo';
-- JSON with id, epoch and lossless_since. Raises unless this is the primary of a cluster.
CREATE FUNCTION pgquorum_internal.coordinator_state() RETURNS text
LANGUAGE c AS '$libdir/pgquorum_sharding', 'pgquorum_coordinator_state';
CREATE FUNCTION pgquorum_internal.group_status(group_id integer) RETURNS text STRICT
LANGUAGE c AS '$libdir/pgquorum_sharding', 'pgquorum_group_status';
-- Why sessions wait for a group whose primary has started anew; NULL if they do not.
CREATE FUNCTION pgquorum_internal.pending_check(group_id integer) RETURNS text STRICT
LANGUAGE c AS '$libdir/pgquorum_sharding', 'pgquorum_pending_check';
REVOKE ALL ON FUNCTION pgquorum_internal.pending_check FROM PUBLIC;
CREATE FUNCTION pgquorum_internal.reset_group(group_id integer, settled boolean) RETURNS void STRICT
LANGUAGE c AS '$libdir/pgquorum_sharding', 'pgquorum_reset_group';
CREATE FUNCTION pgquorum_internal.wake_resolver() RETURNS void
LANGUAGE c AS '$libdir/pgquorum_sharding', 'pgquorum_wake_resolver';
-- Waits for the transactions that use the chunk, and keeps others out.
CREATE FUNCTION pgquorum_internal.lock_chunk(chunk integer) RETURNS void STRICT
LANGUAGE c AS '$libdir/pgquorum_sharding', 'pgquorum_lock_chunk';
CREATE FUNCTION pgquorum_internal.hold_commits(held boolean) RETURNS void STRICT
LANGUAGE c AS '$libdir/pgquorum_sharding', 'pgquorum_hold_commits';
CREATE FUNCTION pgquorum_internal.pace_copies(percent integer) RETURNS void STRICT
LANGUAGE c AS '$libdir/pgquorum_sharding', 'pgquorum_pace_copies';

CREATE FUNCTION pgquorum_internal.storage_type(type oid) RETURNS oid STABLE STRICT
LANGUAGE c AS '$libdir/pgquorum_sharding', 'pgquorum_storage_type';
CREATE FUNCTION pgquorum_internal.hash_family(type oid) RETURNS oid STABLE STRICT
LANGUAGE c AS '$libdir/pgquorum_sharding', 'pgquorum_hash_family';
CREATE FUNCTION pgquorum_internal.chunk_of_key(key anyelement, chunks integer) RETURNS integer IMMUTABLE
LANGUAGE c AS '$libdir/pgquorum_sharding', 'pgquorum_chunk_of_key';
-- The value of a column in the rows that are older than it, as a group stores it.
CREATE FUNCTION pgquorum_internal.stored_missing_value(relid oid, attnum smallint) RETURNS text STABLE STRICT
LANGUAGE c AS '$libdir/pgquorum_sharding', 'pgquorum_stored_missing_value';

CREATE FUNCTION pgquorum_internal.member_conninfo(node text) RETURNS text
LANGUAGE sql SET search_path = pg_catalog, pg_temp
AS $$ SELECT conninfo FROM pgquorum_internal.block_sources() WHERE node_id = node $$;

CREATE FUNCTION pgquorum_internal.lock_layout_in(mode text) RETURNS void
LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp AS $$
BEGIN
  PERFORM pgquorum_internal.coordinator_state();
  IF current_setting('transaction_isolation') NOT LIKE 'read %' THEN
    RAISE feature_not_supported USING MESSAGE = 'distributed tables and shard groups can be changed only at READ COMMITTED',
      HINT = 'Use BEGIN ISOLATION LEVEL READ COMMITTED.';
  END IF;
  EXECUTE format('LOCK TABLE pgquorum_internal.shard_move IN %s MODE', mode);
END
$$;
REVOKE ALL ON FUNCTION pgquorum_internal.lock_layout_in FROM PUBLIC;

-- A caller that changes shard_move must be in PL/pgSQL. An SQL function would lock it earlier, in a weaker mode, and deadlock.
CREATE FUNCTION pgquorum_internal.lock_layout() RETURNS void
LANGUAGE sql SET search_path = pg_catalog, pg_temp AS $$ SELECT pgquorum_internal.lock_layout_in('EXCLUSIVE') $$;

-- The last step of a command. Arguments have the form name=value; those that are NULL are left out.
CREATE FUNCTION pgquorum_internal.audit_shard_command(action text, object text, VARIADIC arguments text[] DEFAULT '{}') RETURNS void
LANGUAGE sql SET search_path = pg_catalog, pg_temp AS $$
  SELECT pgquorum_internal.audit(action, object, left(array_to_string('database=' || current_database() || arguments, ', '), 512))
$$;
REVOKE ALL ON FUNCTION pgquorum_internal.audit_shard_command FROM PUBLIC;

-- A marked database gets a resolver on every new primary.
CREATE FUNCTION pgquorum_internal.mark_database(marked boolean) RETURNS void
LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp AS $$
BEGIN
  EXECUTE format(CASE WHEN marked THEN 'GRANT CONNECT ON DATABASE %I TO pgquorum_coordinator'
                      ELSE 'REVOKE CONNECT ON DATABASE %I FROM pgquorum_coordinator' END, current_database());
  PERFORM pgquorum_internal.wake_resolver();
END
$$;

CREATE FUNCTION pgquorum_internal.chunk_name(t pgquorum_internal.shard_table) RETURNS text
LANGUAGE sql SET search_path = pg_catalog, pg_temp
AS $$ SELECT CASE t.key WHEN 0 THEN 'r' ELSE 't' END || t.id::text $$;

-- A reference table has chunk -1 at every group.
CREATE FUNCTION pgquorum_internal.placements(t pgquorum_internal.shard_table) RETURNS TABLE (group_id integer, chunks integer[])
LANGUAGE sql SET search_path = pg_catalog, pg_temp AS $$
  SELECT id, '{-1}' FROM pgquorum_internal.shard_group WHERE active AND t.key = 0
  UNION ALL
  SELECT group_id, array_agg(chunk) FROM pgquorum_internal.shard_chunk WHERE chunk < t.chunks GROUP BY 1 ORDER BY 1
$$;

REVOKE ALL ON FUNCTION pgquorum_internal.wake_resolver, pgquorum_internal.mark_database,
  pgquorum_internal.shard_catalog_changed, pgquorum_internal.distributed_handler, pgquorum_internal.fragment,
  pgquorum_internal.at_group, pgquorum_internal.ask_group, pgquorum_internal.normal_conninfo, pgquorum_internal.coordinator_state,
  pgquorum_internal.group_status, pgquorum_internal.reset_group, pgquorum_internal.lock_chunk, pgquorum_internal.hold_commits,
  pgquorum_internal.pace_copies, pgquorum_internal.storage_type, pgquorum_internal.hash_family, pgquorum_internal.chunk_of_key,
  pgquorum_internal.stored_missing_value, pgquorum_internal.member_conninfo, pgquorum_internal.lock_layout,
  pgquorum_internal.chunk_name, pgquorum_internal.placements FROM PUBLIC;

-- sql/sharding/shard.sql
-- Distributed tables: a shard group's side. The coordinator calls these as pgquorum_shard.

-- Whom this database serves. At most one row.
CREATE TABLE pgquorum_internal.shard_binding (key text PRIMARY KEY, coordinator text NOT NULL, epoch bigint NOT NULL) USING heap;
-- Any other chunk here is the unfinished copy of a move.
CREATE TABLE pgquorum_internal.shard_owned (chunk integer PRIMARY KEY) USING heap;
-- The database that was bound, so that a copy of it can tell (docs/design/0053). At most one row.
CREATE TABLE pgquorum_internal.shard_identity (
  only_one boolean PRIMARY KEY DEFAULT true CHECK (only_one),
  cluster_id text NOT NULL,
  database oid NOT NULL,
  watermark timestamptz NOT NULL DEFAULT '-infinity',  -- rises after writes; the coordinator remembers it
  bound_at timestamptz NOT NULL DEFAULT now()          -- to its present coordinator
) USING heap;

CREATE FUNCTION pgquorum_internal.shard_record_identity() RETURNS void
LANGUAGE sql SET search_path = pg_catalog, pg_temp AS $$
  INSERT INTO pgquorum_internal.shard_identity (cluster_id, database)
  SELECT cluster_id, oid FROM system.node_status, pg_database WHERE datname = current_database() AND cluster_id IS NOT NULL
  ON CONFLICT (only_one) DO UPDATE SET cluster_id = excluded.cluster_id, database = excluded.database
$$;

-- A standby cluster is no copy: the pair decides which of the two is the primary.
CREATE FUNCTION pgquorum_internal.shard_is_copy() RETURNS boolean
LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp AS $$
DECLARE
  bound CONSTANT pgquorum_internal.shard_identity := (SELECT i FROM pgquorum_internal.shard_identity i);
BEGIN
  IF bound.database <> (SELECT oid FROM pg_database WHERE datname = current_database()) THEN
    RETURN true;
  ELSIF bound.cluster_id <> (SELECT cluster_id FROM system.node_status) THEN
    RETURN NOT EXISTS (SELECT FROM pgquorum_internal.pair_partner() WHERE cluster_id = bound.cluster_id);
  END IF;
  RETURN false;
END
$$;

CREATE FUNCTION pgquorum_internal.shard_call(request bytea) RETURNS bytea STRICT
LANGUAGE c AS '$libdir/pgquorum_sharding', 'pgquorum_shard_call';
-- Raises unless this is a primary with a lease.
CREATE FUNCTION pgquorum_internal.shard_timeline() RETURNS bigint
LANGUAGE c AS '$libdir/pgquorum_sharding', 'pgquorum_shard_timeline';

CREATE FUNCTION pgquorum_internal.shard_is_asynchronous() RETURNS boolean
LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp AS $$
BEGIN
  RETURN (SELECT required_acks = 0 FROM system.write_gate) AND (SELECT count(*) > 1 FROM system.cluster_members WHERE role IS DISTINCT FROM 'witness');
END
$$;

CREATE FUNCTION pgquorum_internal.shard_facts() RETURNS jsonb SECURITY DEFINER
LANGUAGE sql SET search_path = pg_catalog, pg_temp AS $$
  SELECT jsonb_build_object(
    'timeline', pgquorum_internal.shard_timeline(),
    'database', (SELECT cluster_id || '/' || current_database() FROM system.node_status),
    'format', (SELECT concat_ws(', ', 'PostgreSQL ' || (current_setting('server_version_num')::int / 10000)::text, pg_encoding_to_char(encoding),
                                datcollate, datctype, to_jsonb(d) ->> 'daticulocale', to_jsonb(d) ->> 'datlocale',
                                pg_database_collation_actual_version(oid))
               FROM pg_database d WHERE datname = current_database()),
    'prepares', current_setting('max_prepared_transactions') <> '0',
    'asynchronous', pgquorum_internal.shard_is_asynchronous(),
    'hosts', concat_ws(',', string_agg(host, ',' ORDER BY node_id), min(partner.hosts)),
    'ports', concat_ws(',', string_agg(port::text, ',' ORDER BY node_id), min(partner.ports)),
    'nodes', array_agg(node_id ORDER BY node_id)::text, 'primary', min(node_id) FILTER (WHERE is_self),
    'key', (SELECT key FROM pgquorum_internal.shard_binding),
    'coordinator', (SELECT coordinator FROM pgquorum_internal.shard_binding),
    'is_copy', pgquorum_internal.shard_is_copy(), 'watermark', (SELECT watermark FROM pgquorum_internal.shard_identity),
    'chunks', ARRAY(SELECT chunk FROM pgquorum_internal.shard_owned ORDER BY 1))
  FROM system.cluster_members LEFT JOIN pgquorum_internal.pair_partner() partner ON true WHERE role IS DISTINCT FROM 'witness'
$$;

-- The sessions of coordinators. Their application name ends with "coordinator.epoch pid", and a standby adds "@node".
-- `busy` leaves out the resolver, whose statements begin with "SELECT pg".
CREATE FUNCTION pgquorum_internal.shard_sessions() RETURNS TABLE (pid integer, owner text, coordinator_pid text, waits boolean, busy boolean)
LANGUAGE sql SET search_path = pg_catalog, pg_temp AS $$
  SELECT pg_stat_clear_snapshot();
  SELECT pid, split_part(application_name, ' ', 3), split_part(application_name, ' ', 4), wait_event_type = 'Lock',
         query NOT LIKE 'SELECT pg%' AND (state = 'active' OR state_change > clock_timestamp() - interval '1 s')
  FROM pg_stat_activity
  WHERE datname = current_database() AND application_name LIKE 'pgquorum shard %' AND pid <> pg_backend_pid()
    AND pg_has_role(usesysid, 'pgquorum_shard', 'MEMBER')
$$;

-- Fences all other coordinators and epochs.
CREATE FUNCTION pgquorum_internal.shard_rebind(new_key text, new_coordinator text, new_epoch bigint) RETURNS void
LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp AS $$
BEGIN
  DELETE FROM pgquorum_internal.shard_binding;
  INSERT INTO pgquorum_internal.shard_binding VALUES (new_key, new_coordinator, new_epoch);
  PERFORM pg_terminate_backend(pid) FROM pgquorum_internal.shard_sessions() WHERE owner <> new_coordinator || '.' || new_epoch::text;
  PERFORM pg_terminate_backend(pid, 5000) FROM pgquorum_internal.shard_sessions() WHERE owner <> new_coordinator || '.' || new_epoch::text;
END
$$;

-- With the key, a coordinator takes the group over. Without, it gets only one that has no chunks of another. Returns the key.
CREATE FUNCTION pgquorum_internal.shard_bind(known_key text, new_coordinator text, new_epoch bigint) RETURNS text SECURITY DEFINER
LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp AS $$
DECLARE
  bound pgquorum_internal.shard_binding;
BEGIN
  LOCK TABLE pgquorum_internal.shard_binding IN EXCLUSIVE MODE;
  SELECT * INTO bound FROM pgquorum_internal.shard_binding;
  IF bound.key IS DISTINCT FROM known_key AND (known_key IS NOT NULL OR bound.coordinator <> new_coordinator
                                               OR EXISTS (SELECT FROM pgquorum_internal.shard_owned)) THEN
    RAISE object_not_in_prerequisite_state USING MESSAGE = 'the database is a shard group of another coordinator',
      HINT = 'Remove it there with system.remove_shard_group(), or use a new database.';
  END IF;
  bound.key := coalesce(known_key, gen_random_uuid()::text);
  PERFORM pgquorum_internal.shard_rebind(bound.key, new_coordinator, new_epoch), pgquorum_internal.shard_record_identity();
  UPDATE pgquorum_internal.shard_identity SET bound_at = now();
  RETURN bound.key;
END
$$;

-- The first statement of each connection. Returns the timeline.
CREATE FUNCTION pgquorum_internal.shard_hello(own_key text, own_coordinator text, own_epoch bigint) RETURNS bigint SECURITY DEFINER
LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp AS $$
DECLARE
  timeline CONSTANT bigint := pgquorum_internal.shard_timeline();
  bound pgquorum_internal.shard_binding;
BEGIN
  LOCK TABLE pgquorum_internal.shard_binding IN EXCLUSIVE MODE;
  SELECT * INTO bound FROM pgquorum_internal.shard_binding WHERE key = own_key;
  IF NOT FOUND THEN
    RAISE object_not_in_prerequisite_state USING MESSAGE = 'the database is not this shard group',
      HINT = 'Correct its address with system.alter_shard_group().';
  ELSIF bound.coordinator <> own_coordinator OR bound.epoch > own_epoch THEN
    RAISE object_not_in_prerequisite_state USING MESSAGE = 'the shard group serves another coordinator, or a later primary',
      DETAIL = format('It was last added or adopted at %s.', (SELECT bound_at FROM pgquorum_internal.shard_identity)),
      HINT = 'On a restored coordinator, first give it the restored groups with system.alter_shard_group(). Then, as after a forced '
             'quorum or promotion, call system.adopt_shard_groups(). If a copy has taken the group, it may have changed its rows.';
  ELSIF pgquorum_internal.shard_is_copy() THEN
    RAISE object_not_in_prerequisite_state USING MESSAGE = 'the database is a copy of the shard group',
      DETAIL = 'It may lack its part of committed transactions.',
      HINT = 'Give the address of the original to system.alter_shard_group(), or accept the copy with system.adopt_shard_groups().';
  ELSIF bound.epoch < own_epoch THEN
    PERFORM pgquorum_internal.shard_rebind(own_key, own_coordinator, own_epoch);
  END IF;
  -- After a switchover, the pair may be ended.
  PERFORM pgquorum_internal.shard_record_identity() FROM pgquorum_internal.shard_identity i, system.node_status n WHERE i.cluster_id <> n.cluster_id;
  RETURN timeline;
END
$$;

-- Whether this server's history has the WAL up to there. `timeline` is a tag (extension/sharding/commit_position.cpp).
CREATE FUNCTION pgquorum_internal.shard_has_commit(timeline bigint, lsn pg_lsn) RETURNS boolean STRICT
LANGUAGE c AS '$libdir/pgquorum_sharding', 'pgquorum_shard_has_commit';

-- Follows shard_hello(), with the highest watermark that the coordinator knows, and the last commit since.
CREATE FUNCTION pgquorum_internal.shard_check_watermark(known timestamptz, latest jsonb) RETURNS void SECURITY DEFINER
LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp AS $$
BEGIN
  IF NOT EXISTS (SELECT FROM pgquorum_internal.shard_identity WHERE watermark >= known)
     OR NOT pgquorum_internal.shard_has_commit((latest -> 'timeline')::bigint, (latest ->> 'lsn')::pg_lsn) THEN
    RAISE object_not_in_prerequisite_state USING MESSAGE = 'the shard group has gone back in time',
      DETAIL = format('It lacks what it had committed at %s.', coalesce((latest ->> 'time')::timestamptz, known)),
      HINT = 'Restore the coordinator and all groups to one restore point, or accept the loss with system.adopt_shard_groups(force => true).';
  END IF;
END
$$;

-- Returns what the coordinator may insist on. That an asynchronous group loses commits was accepted when it was added.
CREATE FUNCTION pgquorum_internal.shard_advance_watermark() RETURNS timestamptz SECURITY DEFINER
LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp AS $$
DECLARE
  durable timestamptz;
BEGIN
  UPDATE pgquorum_internal.shard_identity SET watermark = greatest(watermark + interval '1 us', statement_timestamp())
  RETURNING CASE WHEN pgquorum_internal.shard_is_asynchronous() THEN '-infinity' ELSE watermark END INTO durable;
  RETURN durable;
END
$$;

-- A copy of the coordinator has the key too, but another name (see shard_sessions).
CREATE FUNCTION pgquorum_internal.shard_unbind(own_key text) RETURNS void SECURITY DEFINER
LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp AS $$
BEGIN
  DELETE FROM pgquorum_internal.shard_binding
  WHERE key = own_key AND starts_with(current_setting('application_name'), 'pgquorum shard ' || coordinator || '.');
  IF FOUND THEN
    DELETE FROM pgquorum_internal.shard_identity;
    DELETE FROM pgquorum_internal.shard_owned WHERE NOT EXISTS (SELECT FROM pgquorum_internal.shard_tables(chunk));
    PERFORM pgquorum_internal.shard_drop_chunk(chunk) FROM generate_series(-1, 255) chunk;
  END IF;
END
$$;

CREATE FUNCTION pgquorum_internal.shard_branches() RETURNS text
LANGUAGE sql SET search_path = pg_catalog, pg_temp AS $$
  SELECT pgquorum_internal.shard_timeline();
  SELECT string_agg(gid, ' ') FROM pg_prepared_xacts
  WHERE database = current_database() AND owner = 'pgquorum_shard' AND gid ~ '^pgquorum-shard(-[0-9a-f]{1,16}){4}$'
$$;

-- Pairs of the coordinator's process ids: waiter, holder. A standby's session has its process id here, negated.
CREATE FUNCTION pgquorum_internal.shard_waits() RETURNS text SECURITY DEFINER
LANGUAGE sql SET search_path = pg_catalog, pg_temp AS $$
  WITH s AS MATERIALIZED (SELECT pid, waits, CASE WHEN coordinator_pid LIKE '%@%' THEN '-' || pid::text ELSE coordinator_pid END AS coordinator_pid
                          FROM pgquorum_internal.shard_sessions())
  SELECT string_agg(w.coordinator_pid || ' ' || h.coordinator_pid, ' ')
  FROM (SELECT coordinator_pid, unnest(pg_blocking_pids(pid)) AS pid FROM s WHERE waits) w JOIN s h USING (pid)
$$;

CREATE FUNCTION pgquorum_internal.shard_is_idle() RETURNS boolean SECURITY DEFINER
LANGUAGE sql SET search_path = pg_catalog, pg_temp
AS $$ SELECT NOT EXISTS (SELECT FROM pgquorum_internal.shard_sessions() WHERE busy) $$;

CREATE FUNCTION pgquorum_internal.shard_restore_point(name text, pinned boolean, dry_run boolean) RETURNS pg_lsn SECURITY DEFINER
LANGUAGE sql SET search_path = pg_catalog, pg_temp AS $$
  SELECT pgquorum_internal.record_restore_point(name, '0/1', pinned, true) WHERE dry_run;
  SELECT system.create_restore_point(name, pinned) WHERE NOT dry_run;
$$;

CREATE FUNCTION pgquorum_internal.shard_schema(chunk integer) RETURNS text IMMUTABLE
LANGUAGE sql SET search_path = pg_catalog, pg_temp
AS $$ SELECT CASE chunk WHEN -1 THEN 'pgquorum_reference' ELSE 'pgquorum_chunk_' || chunk::text END $$;

CREATE FUNCTION pgquorum_internal.shard_tables(chunk integer) RETURNS SETOF regclass
LANGUAGE sql SET search_path = pg_catalog, pg_temp
AS $$ SELECT oid FROM pg_class WHERE relnamespace = (SELECT to_regnamespace(pgquorum_internal.shard_schema(chunk))) AND relkind = 'r' ORDER BY 1 $$;

CREATE FUNCTION pgquorum_internal.shard_drop_chunk(number integer) RETURNS void
LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp AS $$
BEGIN
  IF NOT EXISTS (SELECT FROM pgquorum_internal.shard_owned WHERE chunk = number) THEN
    EXECUTE format('DROP SCHEMA IF EXISTS %I CASCADE', pgquorum_internal.shard_schema(number));
  END IF;
END
$$;

-- An empty one. Fails if the group owns it.
CREATE FUNCTION pgquorum_internal.shard_create_chunk(chunk integer) RETURNS void SECURITY DEFINER
LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp AS $$
BEGIN
  PERFORM pgquorum_internal.shard_drop_chunk(chunk);
  EXECUTE format('CREATE SCHEMA %I AUTHORIZATION pgquorum_shard', pgquorum_internal.shard_schema(chunk));
END
$$;

-- The name and the type of a column. The name is always quoted: "format" and "without" are keywords before some types.
CREATE FUNCTION pgquorum_internal.shard_column(definition jsonb) RETURNS text
LANGUAGE sql SET search_path = pg_catalog, pg_temp SET quote_all_identifiers = on
AS $$ SELECT format('%I %s', definition ->> 'name', definition ->> 'type') $$;
REVOKE ALL ON FUNCTION pgquorum_internal.shard_column FROM PUBLIC;
GRANT EXECUTE ON FUNCTION pgquorum_internal.shard_column TO pgquorum_shard;

CREATE FUNCTION pgquorum_internal.shard_define_column(target text, old jsonb, new jsonb) RETURNS void
LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp AS $$
DECLARE
  change CONSTANT text := format('ALTER TABLE %s ALTER %I ', target, coalesce(new, old) ->> 'name');
BEGIN
  IF new IS NULL THEN
    EXECUTE format('ALTER TABLE %s DROP %I', target, old ->> 'name');
  ELSIF old IS NULL THEN
    EXECUTE format('ALTER TABLE %s ADD %s DEFAULT %L', target, pgquorum_internal.shard_column(new), new ->> 'missing');
    EXECUTE change || 'DROP DEFAULT';
  ELSIF old -> 'name' <> new -> 'name' THEN
    EXECUTE format('ALTER TABLE %s RENAME %I TO %I', target, old ->> 'name', new ->> 'name');
  END IF;
  IF old -> 'type' <> new -> 'type' THEN
    EXECUTE change || 'TYPE ' || (new ->> 'type');
  END IF;
  IF coalesce(old -> 'not_null', 'false') <> new -> 'not_null' THEN
    EXECUTE change || CASE new ->> 'not_null' WHEN 'true' THEN 'SET NOT NULL' ELSE 'DROP NOT NULL' END;
  END IF;
END
$$;

-- Takes a chunk from one result of table_definition() to another. NULL stands for no table.
CREATE FUNCTION pgquorum_internal.shard_define(chunk integer, name text, old jsonb, new jsonb) RETURNS void
LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp AS $$
DECLARE
  schema CONSTANT text := pgquorum_internal.shard_schema(chunk);
  target CONSTANT text := format('%I.%I', schema, name);
  index record;
BEGIN
  IF new IS NULL THEN
    EXECUTE 'DROP TABLE ' || target;
    RETURN;
  ELSIF old IS NULL THEN
    EXECUTE (SELECT format('CREATE TABLE %s (%s)', target, string_agg(format('%s %s', pgquorum_internal.shard_column(value),
                           CASE value ->> 'not_null' WHEN 'true' THEN 'NOT NULL' END), ', ' ORDER BY key::int))
             FROM jsonb_each(new -> 'columns'));
    old := new || '{"indexes": {}}';
  END IF;
  FOR index IN SELECT * FROM jsonb_each(old -> 'indexes') WHERE NOT new -> 'indexes' ? key LOOP
    EXECUTE format('ALTER TABLE %s DROP CONSTRAINT IF EXISTS %I; DROP INDEX IF EXISTS %I.%2$I', target, index.key, schema);
  END LOOP;
  PERFORM pgquorum_internal.shard_define_column(target, o.value, n.value)
  FROM jsonb_each(old -> 'columns') o FULL JOIN jsonb_each(new -> 'columns') n USING (key)
  WHERE o.value IS DISTINCT FROM n.value ORDER BY key::int;
  FOR index IN SELECT * FROM jsonb_each(new -> 'indexes') WHERE NOT old -> 'indexes' ? key LOOP
    EXECUTE format('%s %I ON %s %s', index.value ->> 'verb', index.key, target, index.value ->> 'using');
    IF index.value -> 'primary' THEN
      EXECUTE format('ALTER TABLE %s ADD PRIMARY KEY USING INDEX %I', target, index.key);
    END IF;
  END LOOP;
END
$$;

-- Of the chunks that this group owns, with indexes: [[chunk, name, bytes], …].
CREATE FUNCTION pgquorum_internal.shard_sizes() RETURNS jsonb
LANGUAGE sql SET search_path = pg_catalog, pg_temp AS $$
  SELECT jsonb_agg(jsonb_build_array(chunk, relname, pg_total_relation_size(c.oid)))
  FROM (SELECT chunk FROM pgquorum_internal.shard_owned UNION ALL SELECT -1) o
  JOIN pg_class c ON relnamespace = to_regnamespace(pgquorum_internal.shard_schema(chunk)) AND relkind = 'r'
$$;

GRANT USAGE ON SCHEMA pgquorum_internal TO pgquorum_shard;
GRANT SELECT, INSERT, DELETE ON pgquorum_internal.shard_owned TO pgquorum_shard;
REVOKE ALL ON FUNCTION pgquorum_internal.shard_call, pgquorum_internal.shard_timeline, pgquorum_internal.shard_facts,
  pgquorum_internal.shard_sessions, pgquorum_internal.shard_rebind, pgquorum_internal.shard_bind, pgquorum_internal.shard_hello,
  pgquorum_internal.shard_unbind, pgquorum_internal.shard_branches, pgquorum_internal.shard_waits, pgquorum_internal.shard_is_idle,
  pgquorum_internal.shard_restore_point, pgquorum_internal.shard_schema, pgquorum_internal.shard_tables,
  pgquorum_internal.shard_drop_chunk, pgquorum_internal.shard_create_chunk, pgquorum_internal.shard_define_column,
  pgquorum_internal.shard_define, pgquorum_internal.shard_sizes FROM PUBLIC;
GRANT EXECUTE ON FUNCTION pgquorum_internal.shard_call, pgquorum_internal.shard_timeline, pgquorum_internal.shard_facts,
  pgquorum_internal.shard_bind, pgquorum_internal.shard_hello, pgquorum_internal.shard_unbind, pgquorum_internal.shard_branches,
  pgquorum_internal.shard_waits, pgquorum_internal.shard_is_idle, pgquorum_internal.shard_restore_point, pgquorum_internal.shard_schema,
  pgquorum_internal.shard_tables, pgquorum_internal.shard_drop_chunk, pgquorum_internal.shard_create_chunk,
  pgquorum_internal.shard_define_column, pgquorum_internal.shard_define, pgquorum_internal.shard_sizes TO pgquorum_shard;
REVOKE ALL ON FUNCTION pgquorum_internal.shard_record_identity, pgquorum_internal.shard_is_copy, pgquorum_internal.shard_check_watermark,
  pgquorum_internal.shard_has_commit, pgquorum_internal.shard_advance_watermark, pgquorum_internal.shard_is_asynchronous FROM PUBLIC;
GRANT EXECUTE ON FUNCTION pgquorum_internal.shard_check_watermark, pgquorum_internal.shard_has_commit,
  pgquorum_internal.shard_advance_watermark TO pgquorum_shard;

-- sql/sharding/standbys.sql
-- Distributed tables: the coordinator's standbys coordinate too (docs/design/0062-coordinating-standbys.md).

-- What a standby presents to each group. C++ reads it by position.
CREATE TABLE pgquorum_internal.shard_catalog_version (
  group_id integer PRIMARY KEY,
  generation bigint NOT NULL,
  coordinator bigint NOT NULL,
  epoch bigint NOT NULL,
  timeline bigint NOT NULL,
  version bigint NOT NULL  -- 0: only announced
) USING heap;

-- Coordinator 0 removes the row. The resolver must not wait for it.
CREATE FUNCTION pgquorum_internal.publish_version(id integer, generation bigint, coordinator bigint, epoch bigint, timeline bigint, version bigint)
RETURNS void LANGUAGE sql SET search_path = pg_catalog, pg_temp SET lock_timeout = '10ms' AS $$
  DELETE FROM pgquorum_internal.shard_catalog_version WHERE group_id = id;
  INSERT INTO pgquorum_internal.shard_catalog_version SELECT id, generation, coordinator, epoch, timeline, version WHERE coordinator <> 0;
$$;

-- For a group, or an address, that is given up. Changes no longer need it, even if it does not answer now.
CREATE FUNCTION pgquorum_internal.withdraw_version(g pgquorum_internal.shard_group) RETURNS void
LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp AS $$
DECLARE
  published_by text;
BEGIN
  DELETE FROM pgquorum_internal.shard_catalog_version WHERE group_id = g.id RETURNING to_hex(coordinator) INTO published_by;
  BEGIN
    PERFORM pgquorum_internal.ask_group_alone(g, 'SELECT pgquorum_internal.shard_revoke_version(0)', 5000)
    WHERE published_by = pgquorum_internal.coordinator_state()::jsonb ->> 'id';
  EXCEPTION WHEN connection_exception OR cannot_connect_now THEN
    NULL;
  END;
END
$$;

-- For a standby: the first value, the increment and the number of values that a session may cache.
CREATE FUNCTION pgquorum_internal.reserve_values(sequence oid) RETURNS text STRICT
LANGUAGE c AS '$libdir/pgquorum_sharding', 'pgquorum_reserve_values';

-- For the resolver: timeline, WAL position and age in microseconds of this standby's last commit under that version; or NULL.
CREATE FUNCTION pgquorum_internal.standby_commit(group_id integer, version bigint) RETURNS text STRICT
LANGUAGE c AS '$libdir/pgquorum_sharding', 'pgquorum_standby_commit';

-- For the resolver: each distributed table, and the rows that this server has inserted.
CREATE FUNCTION pgquorum_internal.inserted_rows() RETURNS text
LANGUAGE sql SET search_path = pg_catalog, pg_temp AS $$
  SELECT string_agg(concat_ws(' ', relid, pg_stat_get_tuples_inserted(relid)), ' ') FROM pgquorum_internal.shard_table
$$;

-- At a group: the version that it admits, and the time and age of a standby's last commit, in microseconds.
CREATE FUNCTION pgquorum_internal.shard_admission(raises boolean) RETURNS text STRICT
LANGUAGE c AS '$libdir/pgquorum_sharding', 'pgquorum_shard_admission';

-- Raises the version, and waits for the holders of LockKind::kAdmitted. They may be waiting for the caller, or belong to a frozen
-- standby, so they are ended after two seconds.
CREATE FUNCTION pgquorum_internal.shard_revoke_version(lock_timeout_ms integer) RETURNS void SECURITY DEFINER
LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp AS $$
DECLARE
  began CONSTANT timestamptz := clock_timestamp();
  admitted text[];
  pids integer[];
BEGIN
  PERFORM pgquorum_internal.shard_admission(true);
  LOOP
    SELECT array_agg(virtualtransaction), array_agg(pid) INTO admitted, pids FROM pg_locks JOIN pg_database d ON d.oid = database
    WHERE locktype = 'object' AND classid = 'pg_am'::regclass AND objsubid = 17 AND datname = current_database()
      AND (admitted IS NULL OR virtualtransaction = ANY (admitted));
    EXIT WHEN admitted IS NULL;
    IF clock_timestamp() > began + nullif(lock_timeout_ms, 0) * interval '1 ms' THEN
      RAISE lock_not_available USING MESSAGE = 'canceling statement due to lock timeout',
        DETAIL = 'It waited for transactions that standbys coordinate.';
    ELSIF clock_timestamp() > began + interval '2 s' THEN
      PERFORM pg_terminate_backend(unnest(pids));
    END IF;
    PERFORM pg_sleep(0.01);
  END LOOP;
END
$$;

REVOKE ALL ON FUNCTION pgquorum_internal.publish_version, pgquorum_internal.withdraw_version, pgquorum_internal.reserve_values,
  pgquorum_internal.standby_commit, pgquorum_internal.inserted_rows,
  pgquorum_internal.shard_admission, pgquorum_internal.shard_revoke_version FROM PUBLIC;
GRANT EXECUTE ON FUNCTION pgquorum_internal.shard_admission, pgquorum_internal.shard_revoke_version TO pgquorum_shard;

-- sql/sharding/shard_dump.sql
-- A dump of a shard group has its chunks. This table adds what makes them that group, as system.folded_site_dump does for a site.
CREATE TABLE system.shard_group_dump (
  key text,
  coordinator text,
  epoch bigint,
  chunks integer[],
  watermark timestamptz,
  CONSTRAINT restore_needs_its_trigger_enabled CHECK (false)
) USING heap;
COMMENT ON TABLE system.shard_group_dump IS 'always empty; carries system.shard_group_binding() through pg_dump and a restore';
GRANT SELECT, INSERT ON system.shard_group_dump TO PUBLIC;

-- The dump of a primary in service has all that was committed when it began. No dump has a prepared branch.
CREATE FUNCTION system.shard_group_binding() RETURNS SETOF system.shard_group_dump
LANGUAGE sql STABLE SECURITY DEFINER SET search_path = pg_catalog, pg_temp AS $$
  SELECT key, coordinator, epoch, ARRAY(SELECT chunk FROM pgquorum_internal.shard_owned),
         CASE WHEN EXISTS (SELECT FROM pg_prepared_xacts x WHERE x.database = current_database()) THEN '-infinity'
              WHEN pg_is_in_recovery() OR NOT EXISTS (SELECT FROM pgquorum_internal.shard_sessions()) THEN watermark
              ELSE greatest(watermark, now()) END
  FROM pgquorum_internal.shard_binding, pgquorum_internal.shard_identity
  WHERE pg_has_role(session_user, 'pgquorum_shard', 'MEMBER') OR pg_has_role(session_user, 'pg_read_all_data', 'MEMBER')
$$;
COMMENT ON FUNCTION system.shard_group_binding() IS 'for pg_dump: which shard group this database is; empty for a role that cannot read the chunks';
GRANT EXECUTE ON FUNCTION system.shard_group_binding() TO PUBLIC;

SELECT pg_catalog.pg_extension_config_dump('system.shard_group_dump', 'UNION ALL SELECT * FROM system.shard_group_binding()');

-- With the caller's rights. No database has OID 0, so the result is a copy until it is adopted.
CREATE FUNCTION pgquorum_internal.restore_shard_binding() RETURNS trigger
LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp AS $$
BEGIN
  INSERT INTO pgquorum_internal.shard_identity VALUES (true, '', 0, NEW.watermark);
  INSERT INTO pgquorum_internal.shard_binding VALUES (NEW.key, NEW.coordinator, NEW.epoch);
  INSERT INTO pgquorum_internal.shard_owned SELECT unnest(NEW.chunks);
  RETURN NULL;
END
$$;
REVOKE ALL ON FUNCTION pgquorum_internal.restore_shard_binding() FROM PUBLIC;

CREATE TRIGGER restore BEFORE INSERT ON system.shard_group_dump
FOR EACH ROW EXECUTE FUNCTION pgquorum_internal.restore_shard_binding();
ALTER TABLE system.shard_group_dump ENABLE ALWAYS TRIGGER restore;

-- sql/sharding/shard_moves.sql
-- Distributed tables: a shard group's side of a move. The source logs each change with its block. After each step the
-- target has exactly the source's rows below some block, as of that step's snapshot.

CREATE TABLE pgquorum_internal.shard_change (
  chunk_table oid NOT NULL,
  position bigint GENERATED ALWAYS AS IDENTITY,
  location tid NOT NULL,
  inserted boolean NOT NULL,
  content text NOT NULL,
  PRIMARY KEY (chunk_table, position)
) USING heap;

CREATE FUNCTION pgquorum_internal.shard_log_change() RETURNS trigger
LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp AS $$
BEGIN
  IF TG_OP <> 'INSERT' THEN
    INSERT INTO pgquorum_internal.shard_change VALUES (TG_RELID, DEFAULT, OLD.ctid, false, pgquorum_internal.exact_text(OLD));
  END IF;
  IF TG_OP <> 'DELETE' THEN
    INSERT INTO pgquorum_internal.shard_change VALUES (TG_RELID, DEFAULT, NEW.ctid, true, pgquorum_internal.exact_text(NEW));
  END IF;
  RETURN NULL;
END
$$;

CREATE FUNCTION pgquorum_internal.shard_capture(chunk integer, enabled boolean) RETURNS void
LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp AS $$
DECLARE
  target regclass;
BEGIN
  FOR target IN SELECT pgquorum_internal.shard_tables(chunk) LOOP
    EXECUTE format(CASE WHEN enabled THEN 'CREATE OR REPLACE TRIGGER move AFTER INSERT OR UPDATE OR DELETE ON %s FOR EACH ROW '
                                          'EXECUTE FUNCTION pgquorum_internal.shard_log_change(); ALTER TABLE %1$s ENABLE ALWAYS TRIGGER move'
                        ELSE 'DROP TRIGGER IF EXISTS move ON %s' END, target);
    DELETE FROM pgquorum_internal.shard_change WHERE chunk_table = target;
  END LOOP;
  DELETE FROM pgquorum_internal.shard_change WHERE NOT EXISTS (SELECT FROM pg_class WHERE oid = chunk_table);
END
$$;

-- Changes when rows have moved to other blocks, or a failover may have lost a step. The lock keeps it true.
-- The prefix restarts a copy that the shard_export() of release 0.2.0 began, which may lack rows.
CREATE FUNCTION pgquorum_internal.shard_mark(chunk integer, exclusive boolean DEFAULT false) RETURNS text
LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp AS $$
DECLARE
  mark text := 'v2 ' || pgquorum_internal.shard_timeline()::text;
  target regclass;
BEGIN
  FOR target IN SELECT pgquorum_internal.shard_tables(chunk) LOOP
    EXECUTE format('LOCK TABLE %s IN ACCESS %s MODE', target, CASE WHEN exclusive THEN 'EXCLUSIVE' ELSE 'SHARE' END);
    mark := mark || ' ' || pg_relation_filenode(target)::text;
  END LOOP;
  RETURN md5(mark);
END
$$;

-- Takes changes from the log and, if those were all, about `bytes` of rows from the block `copied` on. Returns a line of JSON
-- for the coordinator, and one for shard_import(). `next` is 4294967295 when the whole table is copied.
CREATE FUNCTION pgquorum_internal.shard_export(chunk integer, name text, copied bigint, bytes integer) RETURNS text
LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp SET enable_seqscan = off AS $$
DECLARE
  source CONSTANT regclass := format('%I.%I', pgquorum_internal.shard_schema(chunk), name);
  blocks CONSTANT bigint := pg_relation_size(source) / current_setting('block_size')::int;
  next bigint := copied + ceil(bytes::numeric * blocks / greatest(pg_table_size(source), 1));
  result text;
BEGIN
  next := CASE WHEN next >= blocks AND bytes > 0 THEN 4294967295 ELSE next END;
  EXECUTE format($query$
    WITH range AS NOT MATERIALIZED (
      SELECT pgquorum_internal.exact_text(c.*) AS content FROM %s c WHERE c.ctid >= $5 AND c.ctid < $6),
    log AS NOT MATERIALIZED (SELECT * FROM pgquorum_internal.shard_change WHERE chunk_table = $1),
    cut AS (SELECT coalesce(max(position), 0) AS last
            FROM (SELECT position, sum(octet_length(content)) OVER (ORDER BY position) - octet_length(content) AS before
                  FROM log ORDER BY position LIMIT 5000) oldest WHERE before < 8000000),
    taken AS (DELETE FROM pgquorum_internal.shard_change WHERE chunk_table = $1 AND position <= (TABLE cut) RETURNING *),
    rest AS (SELECT coalesce(max(position) - (TABLE cut), 0) AS pending FROM log)
    SELECT json_build_object('next', CASE pending WHEN 0 THEN $3 ELSE $2 END, 'blocks', $4, 'pending', pending) || E'\n' ||
           json_build_object('changes', ARRAY(SELECT inserted::int::text || content FROM taken WHERE location < $5 ORDER BY position),
                             'rows', ARRAY(SELECT content FROM range WHERE pending = 0 AND $2 < $3))
    FROM rest$query$, source)
  INTO result USING source::oid, copied, next, blocks, format('(%s,0)', copied)::tid, format('(%s,0)', next)::tid;
  RETURN result;
END
$$;

CREATE FUNCTION pgquorum_internal.shard_import(chunk integer, name text, batch jsonb) RETURNS void
LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp AS $$
DECLARE
  target CONSTANT regclass := format('%I.%I', pgquorum_internal.shard_schema(chunk), name);
  same_key CONSTANT text := (SELECT string_agg(format('AND c.%I = (gone.parsed).%1$I', attname), ' ')
                             FROM pg_constraint JOIN pg_attribute ON attrelid = conrelid AND attnum = ANY (conkey)
                             WHERE conrelid = target AND contype = 'p');
  removed text[];
  added text[];
  deleted bigint;
BEGIN
  -- Only the net effect is applied, so the order of the changes does not matter.
  SELECT array_agg(content) FILTER (WHERE net < 0), array_agg(content) FILTER (WHERE net > 0) INTO removed, added
  FROM (SELECT substr(change, 2) COLLATE "C" AS content, sum(left(change, 1)::int * 2 - 1) AS net
        FROM jsonb_array_elements_text(batch -> 'changes') change GROUP BY 1) effect, generate_series(1, abs(net));
  IF removed IS NOT NULL THEN
    EXECUTE format($query$
      WITH gone AS MATERIALIZED (SELECT content, content::%1$s AS parsed, count(*)::int AS copies FROM unnest($1) content GROUP BY 1)
      DELETE FROM %1$s WHERE ctid = ANY (ARRAY(
        SELECT unnest((array_agg(c.ctid))[1:gone.copies])
        FROM gone JOIN %1$s c ON pgquorum_internal.exact_text(c.*) = gone.content %2$s
        GROUP BY gone.content, gone.copies))$query$, target, same_key) USING removed;
    GET DIAGNOSTICS deleted = ROW_COUNT;
    IF deleted <> cardinality(removed) THEN
      RAISE data_corrupted USING MESSAGE = 'the copy of a chunk lacks a row that its source has changed';
    END IF;
  END IF;
  EXECUTE format('INSERT INTO %1$s SELECT (parsed).* FROM (SELECT unnest($1)::%1$s AS parsed OFFSET 0) rows', target)
  USING added || ARRAY(SELECT jsonb_array_elements_text(batch -> 'rows'));
END
$$;

GRANT SELECT, INSERT, DELETE ON pgquorum_internal.shard_change TO pgquorum_shard;
REVOKE ALL ON FUNCTION pgquorum_internal.shard_log_change, pgquorum_internal.shard_capture, pgquorum_internal.shard_mark,
  pgquorum_internal.shard_export, pgquorum_internal.shard_import FROM PUBLIC;
GRANT EXECUTE ON FUNCTION pgquorum_internal.shard_log_change, pgquorum_internal.shard_capture, pgquorum_internal.shard_mark,
  pgquorum_internal.shard_export, pgquorum_internal.shard_import TO pgquorum_shard;

-- sql/sharding/extensions.sql
-- Distributed tables: extensions that all groups have. Chunks store their types as bytea all the same, and indexes and
-- fragments decode the values (extension/sharding/plan/extension_calls.h).

CREATE FUNCTION pgquorum_internal.stored_value(bytes bytea, of_type anyelement) RETURNS anyelement IMMUTABLE PARALLEL SAFE
LANGUAGE c AS '$libdir/pgquorum_sharding', 'pgquorum_stored_value';

-- plan/group_objects.cpp has its twin.
CREATE FUNCTION pgquorum_internal.extension_signature(extension oid) RETURNS text
LANGUAGE sql SET search_path = pg_catalog, pg_temp AS $$
  SELECT format('%s %s in schema %s', extname, extversion, nspname)
  FROM pg_extension e JOIN pg_namespace n ON n.oid = extnamespace WHERE e.oid = extension
$$;

CREATE FUNCTION pgquorum_internal.group_has_extension(group_id integer, signature text) RETURNS boolean
LANGUAGE sql SET search_path = pg_catalog, pg_temp AS $$
  SELECT CASE WHEN pgquorum_internal.at_group(group_id, 'SELECT to_regproc(''pgquorum_internal.stored_value'')', false) IS NOT NULL
         THEN pgquorum_internal.at_group(group_id, format(
           'SELECT 1 FROM pg_extension WHERE pgquorum_internal.extension_signature(oid) = %L AND has_schema_privilege(extnamespace, %L)',
           signature, 'USAGE'), false) END IS NOT NULL
$$;

-- The signature of the object's extension, if all groups have that. One with configuration tables could answer otherwise there.
CREATE FUNCTION pgquorum_internal.shared_extension_of(catalog regclass, object oid) RETURNS text
LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp AS $$
DECLARE
  signature CONSTANT text := (
    SELECT pgquorum_internal.extension_signature(e.oid) FROM pg_depend JOIN pg_extension e ON e.oid = refobjid
    WHERE classid = catalog AND objid = object AND deptype = 'e' AND extconfig IS NULL AND extname <> 'pgquorum');
BEGIN
  IF signature IS NULL OR EXISTS (SELECT FROM pgquorum_internal.shard_table WHERE definition -> 'extensions' ? signature) THEN
    RETURN signature;
  END IF;
  PERFORM pgquorum_internal.begin_chunk_change();  -- no group is added meanwhile
  RETURN (SELECT signature FROM pgquorum_internal.shard_group WHERE active HAVING bool_and(pgquorum_internal.group_has_extension(id, signature)));
END
$$;

-- What a group would decode values of this type as; NULL for one that is built in or not scalar.
CREATE FUNCTION pgquorum_internal.decoded_type(type oid) RETURNS regtype
LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp AS $$
BEGIN
  RETURN (SELECT CASE WHEN typtype = 'd' THEN pgquorum_internal.decoded_type(typbasetype)
                      WHEN typtype = 'b' AND typcategory <> 'A' THEN oid::regtype END FROM pg_type WHERE oid = type AND oid >= 16384);
END
$$;

-- The member "extensions" of a table's definition, if it needs one.
CREATE FUNCTION pgquorum_internal.shared_extensions(target oid) RETURNS jsonb
LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp AS $$
BEGIN
  RETURN (
    SELECT jsonb_strip_nulls(jsonb_build_object('extensions', jsonb_object_agg(signature, true)))
    FROM (SELECT 'pg_type'::regclass::oid, pgquorum_internal.decoded_type(atttypid)::oid
          FROM pg_attribute WHERE attrelid = target AND atttypid >= 16384
          UNION SELECT refclassid, refobjid FROM pg_index JOIN pg_depend ON classid = 'pg_class'::regclass AND objid = indexrelid
          WHERE indrelid = target AND deptype = 'n') used (catalog, object),
         pgquorum_internal.shared_extension_of(catalog, object) signature
    WHERE signature IS NOT NULL);
END
$$;

-- Whether an index is portable only thanks to shared extensions. Another access method could obey settings that a group lacks.
CREATE FUNCTION pgquorum_internal.is_extension_index(i pg_index) RETURNS boolean
LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp AS $$
DECLARE
  expressions CONSTANT text := concat(i.indexprs, i.indpred);
BEGIN
  IF pgquorum_internal.is_portable(i) OR expressions LIKE '%:varattno 0 %' THEN
    RETURN false;
  END IF;
  RETURN (SELECT relam < 16384 FROM pg_class WHERE oid = i.indexrelid) AND (
    SELECT bool_and(CASE WHEN refclassid IN ('pg_proc'::regclass, 'pg_operator'::regclass, 'pg_opclass'::regclass)
                    THEN pgquorum_internal.shared_extension_of(refclassid, refobjid) END IS NOT NULL) IS NOT false
    FROM pg_depend WHERE classid = 'pg_class'::regclass AND objid = i.indexrelid AND deptype = 'n' AND refobjid >= 16384) AND (
    SELECT bool_and(CASE WHEN NOT pgquorum_internal.is_opaque(a) THEN true
                         WHEN expressions LIKE '%:varattno ' || attnum::text || ' %' THEN false
                         WHEN attnum <> ALL (i.indkey) THEN true
                         ELSE attcollation < 16384
                              AND pgquorum_internal.shared_extension_of('pg_type', pgquorum_internal.decoded_type(atttypid)) IS NOT NULL END)
    FROM pg_attribute a WHERE attrelid = i.indrelid AND attnum > 0 AND NOT attisdropped);
END
$$;

-- The text of such an index from USING on, over the decoded values or the stored bytes.
CREATE FUNCTION pgquorum_internal.extension_index_text(i pg_index, decoded boolean) RETURNS text
LANGUAGE sql SET search_path = pg_catalog, pg_temp AS $$
  SELECT format('USING %I (%s)%s%s', min(amname), string_agg(CASE WHEN type IS NOT NULL AND NOT decoded THEN key ELSE concat(
           CASE WHEN type IS NULL THEN format('(%s)', key) ELSE format('pgquorum_internal.stored_value(%s, NULL::%s)', key, type) END,
           ' COLLATE ' || nullif(i.indcollation[n], 0)::regcollation::text,
           CASE WHEN opcintype <> 'anyenum'::regtype THEN format(' %s.%I', opcnamespace::regnamespace, opcname) END,
           (ARRAY[' DESC NULLS LAST', ' NULLS FIRST', ' DESC'])[i.indoption[n]]) END, ', ' ORDER BY n),
         CASE WHEN i.indnullsnotdistinct THEN ' NULLS NOT DISTINCT' END, ' WHERE ' || pg_get_expr(i.indpred, i.indrelid))
  FROM generate_series(0, i.indnkeyatts - 1) n JOIN pg_opclass o ON o.oid = i.indclass[n] JOIN pg_am m ON m.oid = opcmethod
  LEFT JOIN pg_attribute ON attrelid = i.indrelid AND attnum = i.indkey[n],
       pg_get_indexdef(i.indexrelid, n + 1, false) key, pgquorum_internal.decoded_type(atttypid) type
$$;

-- As members of "indexes" in a table's definition. A unique one is also built on the bytes: only plain columns can be a primary key,
-- or make an update conflict with FOR KEY SHARE.
CREATE FUNCTION pgquorum_internal.extension_indexes(target oid) RETURNS jsonb
LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp AS $$
BEGIN
  RETURN (
    WITH indexes AS MATERIALIZED (SELECT i, i.* FROM pg_index i WHERE indrelid = target AND indisready)
    SELECT coalesce(jsonb_object_agg(
      format('i%s_%s%s', oid, relfilenode, CASE WHEN decoded THEN 'x' WHEN indisprimary THEN 'p' END),
      jsonb_build_object('verb', concat('CREATE ', CASE WHEN indisunique THEN 'UNIQUE ' END, 'INDEX'), 'primary', indisprimary AND NOT decoded,
                         'using', pgquorum_internal.extension_index_text(i, decoded))), '{}')
    FROM indexes JOIN pg_class ON oid = indexrelid, unnest(ARRAY[true, false]) decoded
    WHERE (decoded OR indisunique) AND pgquorum_internal.is_extension_index(i));
END
$$;

CREATE FUNCTION pgquorum_internal.require_shared_extensions(g pgquorum_internal.shard_group) RETURNS void
LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp AS $$
DECLARE
  signature text;
BEGIN
  FOR signature IN SELECT DISTINCT pgquorum_internal.extension_signature(e.oid)
                   FROM pgquorum_internal.shard_table, jsonb_object_keys(definition -> 'extensions') recorded
                   JOIN pg_extension e ON starts_with(recorded, extname || ' ') LOOP
    IF NOT pgquorum_internal.group_has_extension(g.id, signature) THEN
      RAISE object_not_in_prerequisite_state USING MESSAGE = format('shard group "%s" lacks extension %s', g.name, signature),
        DETAIL = 'Queries and indexes of distributed tables use it at the other groups.',
        HINT = 'Create it there, and let pgquorum_shard use its schema. The group needs this version of pgquorum too.';
    END IF;
  END LOOP;
END
$$;

REVOKE ALL ON FUNCTION pgquorum_internal.stored_value, pgquorum_internal.extension_signature, pgquorum_internal.group_has_extension,
  pgquorum_internal.shared_extension_of, pgquorum_internal.decoded_type, pgquorum_internal.shared_extensions,
  pgquorum_internal.is_extension_index, pgquorum_internal.extension_index_text, pgquorum_internal.extension_indexes,
  pgquorum_internal.require_shared_extensions FROM PUBLIC;
GRANT EXECUTE ON FUNCTION pgquorum_internal.stored_value, pgquorum_internal.extension_signature TO pgquorum_shard;

-- sql/sharding/residency.sql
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
  PERFORM pgquorum_internal.audit_shard_command('set_residency', relation::text, 'relation=' || relation::text, 'key=' || key,
                                                'shard_groups=' || allowed::text);
END
$$;
COMMENT ON FUNCTION system.set_residency(regclass, text, text[]) IS
  'allows only these shard groups for the rows with this value of the distribution key; NULL removes the rule';

CREATE VIEW system.residency AS
SELECT relid::regclass AS table_name, r.key, groups AS allowed_groups, chunk AS chunk_id, name AS shard_group,
       name = ANY (groups) AND NOT EXISTS (SELECT FROM pgquorum_internal.shard_move m
                                           WHERE m.chunk = r.chunk AND staged AND target <> ALL (groups)) AS satisfied
FROM pgquorum_internal.shard_residency r JOIN pgquorum_internal.shard_chunk USING (chunk)
JOIN pgquorum_internal.shard_group ON id = group_id;
COMMENT ON VIEW system.residency IS 'the residency rules of this database, and where their rows are';
COMMENT ON COLUMN system.residency.satisfied IS 'no other group has the chunk, or a copy from an unfinished move';

REVOKE ALL ON FUNCTION pgquorum_internal.may_hold, pgquorum_internal.check_residency, pgquorum_internal.check_residency_kept FROM PUBLIC;
REVOKE ALL ON FUNCTION system.set_residency(regclass, text, text[]) FROM PUBLIC;
GRANT EXECUTE ON FUNCTION system.set_residency(regclass, text, text[]) TO pgquorum_admin;
REVOKE ALL ON system.residency FROM PUBLIC;
GRANT SELECT ON system.residency TO pgquorum_monitor;

-- sql/sharding/definitions.sql
-- Distributed tables: keeps the chunks' columns and indexes like the table's. extension/sharding/table/ddl.cpp calls these.

-- A group stores such a column as bytes, or cannot compare it as the coordinator does.
CREATE FUNCTION pgquorum_internal.is_opaque(a pg_attribute) RETURNS boolean
LANGUAGE sql SET search_path = pg_catalog, pg_temp AS $$
  SELECT a.attcollation >= 16384 OR pgquorum_internal.storage_type(a.atttypid) = 'bytea'::regtype AND pgquorum_internal.hash_family(a.atttypid) = 0
$$;

-- Whether a group can build the index: it has none of the user's functions, types, operator classes and collations,
-- and a reference to the whole row would be printed with the table's name.
CREATE FUNCTION pgquorum_internal.is_portable(i pg_index) RETURNS boolean
LANGUAGE sql SET search_path = pg_catalog, pg_temp AS $$
  WITH uses AS (SELECT * FROM pg_depend WHERE classid = 'pg_class'::regclass AND objid = i.indexrelid AND deptype <> 'P')
  SELECT NOT EXISTS (SELECT FROM uses WHERE refobjid >= 16384 AND refobjid <> i.indrelid AND refclassid <> 'pg_constraint'::regclass)
     AND concat(i.indexprs, i.indpred) NOT LIKE '%:varattno 0 %'
     AND NOT EXISTS (SELECT FROM pg_attribute a
                     WHERE attrelid = i.indrelid AND (attnum = ANY (i.indkey) OR attnum IN (SELECT refobjsubid FROM uses))
                       AND CASE WHEN NOT attisdropped THEN pgquorum_internal.is_opaque(a) END)
$$;

CREATE FUNCTION pgquorum_internal.check_distributable(target oid) RETURNS void
LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp AS $$
DECLARE
  t CONSTANT pgquorum_internal.distributions := (SELECT d FROM pgquorum_internal.distributions d WHERE relid = target);
  problem record;
BEGIN
  WITH columns AS MATERIALIZED (SELECT a, a.* FROM pg_attribute a WHERE attrelid = target AND attnum > 0 AND NOT attisdropped),
  indexes AS (SELECT i, i.* FROM pg_index i WHERE indrelid = target AND (indisunique OR indisexclusion))
  SELECT 'It is not an ordinary logged table.' AS detail, 'Copy its rows into one.' AS hint INTO problem
  FROM pg_class c LEFT JOIN pg_am m ON m.oid = relam
  WHERE c.oid = target AND (relkind NOT IN ('r', 'p') OR relpersistence <> 'p' OR amname NOT IN ('heap', 'distributed') OR target < 16384
                            OR relnamespace = 'pgquorum_internal'::regnamespace)
  UNION ALL SELECT 'It takes part in inheritance.', 'Use partitions, or a table without parents and children.'
  FROM pg_inherits JOIN pg_class ON oid = inhrelid WHERE target IN (inhrelid, inhparent) AND NOT relispartition
  UNION ALL SELECT 'A reference table cannot be partitioned.', 'Distribute it by a key.'
  FROM pg_partitioned_table WHERE partrelid = target AND t.key = 0
  UNION ALL SELECT format('Foreign key "%s" joins it with fusion table %s.', conname, c.oid::regclass),
                   'No transaction can lock rows of both. Drop the foreign key, or use a reference table in place of the fusion table.'
  FROM pg_constraint JOIN pg_class c ON c.oid IN (conrelid, confrelid) JOIN pg_am m ON m.oid = relam
  WHERE contype = 'f' AND target IN (conrelid, confrelid) AND amname = 'fusion'
  UNION ALL SELECT 'Logical replication would miss its rows.', 'Keep it out of publications, subscriptions and multi-master groups.'
  WHERE EXISTS (SELECT FROM pg_publication, pg_get_publication_tables(pubname) p WHERE p.relid = target)
     OR EXISTS (SELECT FROM pg_publication_rel WHERE prrelid = target)
     OR EXISTS (SELECT FROM pg_subscription_rel WHERE srrelid = target)
     OR EXISTS (SELECT FROM pg_trigger JOIN pg_proc p ON p.oid = tgfoid
                WHERE tgrelid = target AND pronamespace = 'pgquorum_internal'::regnamespace)
  UNION ALL SELECT format('The type of column "%s" has no binary format.', attname), 'Use another type.'
  FROM columns WHERE pgquorum_internal.storage_type(atttypid) = 0
  UNION ALL SELECT 'It needs a distribution key of a built-in scalar type and collation, which is not generated.',
                   'To change the key of a distributed table, call system.undistribute_table() first.'
  WHERE t.key <> 0 AND NOT EXISTS (SELECT FROM columns WHERE attnum = t.key AND attgenerated = '' AND NOT pgquorum_internal.is_opaque(a)
                                                         AND pgquorum_internal.hash_family(atttypid) <> 0)
  UNION ALL SELECT format('Unique index %s does not include the distribution key.', indexrelid::regclass),
                   'Add the key to its columns, or make the table a reference table.'
  FROM indexes WHERE indisunique AND t.key <> 0 AND t.key <> ALL (indkey[0:indnkeyatts - 1])
  UNION ALL SELECT format('The shard groups cannot enforce %s.', indexrelid::regclass),
                   'Use a unique index that is not deferrable, and has only functions and types that all groups have.'
  FROM indexes WHERE indisexclusion OR NOT indimmediate OR NOT (pgquorum_internal.is_portable(i) OR pgquorum_internal.is_extension_index(i))
  LIMIT 1;
  IF FOUND THEN
    RAISE feature_not_supported USING MESSAGE = format('table %s cannot be distributed in this form', target::regclass),
      DETAIL = problem.detail, HINT = problem.hint;
  END IF;
END
$$;

-- An index is named by its file too, so that REINDEX rebuilds it at the groups. While "invalid" lists an index, the chunks
-- may have what an interrupted sync_indexes() has left.
CREATE FUNCTION pgquorum_internal.table_definition(target oid, key integer) RETURNS jsonb
LANGUAGE sql SET search_path = pg_catalog, pg_temp SET datestyle = ISO SET intervalstyle = postgres SET timezone = UTC
SET extra_float_digits = 3 SET lc_monetary = 'C' SET standard_conforming_strings = on SET quote_all_identifiers = off AS $$
  SELECT pgquorum_internal.shared_extensions(target) || jsonb_build_object(
    'hash', min(pgquorum_internal.hash_family(atttypid)) FILTER (WHERE attnum = key),
    'columns', coalesce(jsonb_object_agg(attnum, jsonb_build_object(
      'name', attname,
      'not_null', attnotnull AND attgenerated <> 'v' AND NOT EXISTS (
        SELECT FROM pg_constraint WHERE conrelid = target AND contype = 'n' AND conkey[1] = attnum AND NOT convalidated),
      'missing', pgquorum_internal.stored_missing_value(target, attnum),
      'type', concat(format_type(pgquorum_internal.storage_type(atttypid), -1), CASE WHEN attcollation <> 0 AND NOT pgquorum_internal.is_opaque(a)
                     THEN ' COLLATE ' || attcollation::regcollation::text END))), '{}'),
    'indexes', pgquorum_internal.extension_indexes(target) || (
      SELECT coalesce(jsonb_object_agg(format('i%s_%s%s', c.oid, relfilenode, CASE WHEN indisprimary THEN 'p' END), jsonb_build_object(
        'verb', verb, 'primary', indisprimary,
        'using', substr(pg_get_indexdef(c.oid), 1 + length(format('%s %I ON %s ', verb, relname, target::regclass))))), '{}')
      FROM pg_index i JOIN pg_class c ON c.oid = indexrelid, concat('CREATE ', CASE WHEN indisunique THEN 'UNIQUE ' END, 'INDEX') verb
      WHERE indrelid = target AND indisready AND pgquorum_internal.is_portable(i)))
    || (SELECT jsonb_strip_nulls(jsonb_build_object('invalid', jsonb_agg(indexrelid ORDER BY indexrelid)))
        FROM pg_index WHERE indrelid = target AND NOT indisvalid)
  FROM pg_attribute a WHERE attrelid = target AND attnum > 0 AND NOT attisdropped
$$;

-- Keeps groups and chunks where they are. The lock of the table orders its own changes.
CREATE FUNCTION pgquorum_internal.begin_chunk_change() RETURNS void
LANGUAGE sql SET search_path = pg_catalog, pg_temp AS $$ SELECT pgquorum_internal.lock_layout_in('ROW SHARE') $$;

CREATE FUNCTION pgquorum_internal.define_at(group_id integer, chunks integer[], name text, old jsonb, new jsonb) RETURNS text
LANGUAGE sql SET search_path = pg_catalog, pg_temp AS $$
  SELECT pgquorum_internal.at_group(group_id, format(
    'SELECT pgquorum_internal.shard_define(unnest(%L::int[]), %L, %L, %L)', chunks, name, old, new))
$$;

-- NULL drops the chunks and forgets the table.
CREATE FUNCTION pgquorum_internal.define_chunks(target oid, new jsonb) RETURNS void
LANGUAGE sql SET search_path = pg_catalog, pg_temp AS $$
  SELECT pgquorum_internal.begin_chunk_change();
  SELECT pgquorum_internal.define_at(p.group_id, p.chunks, pgquorum_internal.chunk_name(t), definition, new)
  FROM pgquorum_internal.shard_table t, pgquorum_internal.placements(t) p WHERE relid = target AND definition IS DISTINCT FROM new;
  UPDATE pgquorum_internal.shard_table SET definition = new WHERE relid = target;
  DELETE FROM pgquorum_internal.shard_table WHERE relid = target AND new IS NULL;
$$;

CREATE FUNCTION pgquorum_internal.sync_chunks(target oid) RETURNS void
LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp AS $$
DECLARE
  t CONSTANT pgquorum_internal.shard_table := (SELECT s FROM pgquorum_internal.shard_table s WHERE relid = target);
  new jsonb;
BEGIN
  IF EXISTS (SELECT FROM pg_class c JOIN pg_am m ON m.oid = relam WHERE c.oid = target AND amname = 'distributed') THEN
    PERFORM pgquorum_internal.check_distributable(target);
    new := pgquorum_internal.table_definition(target, t.key);
    -- A rewrite sets these. The empty file must not hold freezing back.
    UPDATE pg_class SET relfrozenxid = '0', relminmxid = '0' WHERE oid = target AND relfrozenxid <> '0';
  ELSIF t.definition IS NOT NULL THEN
    PERFORM pgquorum_internal.refuse_undistributed_partition(target);
  END IF;
  DELETE FROM pgquorum_internal.shard_residency WHERE relid = target AND NOT EXISTS (SELECT FROM pg_class WHERE oid = target);
  PERFORM pgquorum_internal.check_residency_kept(target);
  IF new -> 'hash' <> t.definition -> 'hash' OR EXISTS (
       SELECT FROM jsonb_each(new -> 'columns') n JOIN jsonb_each(t.definition -> 'columns') o USING (key)
       WHERE (n.value ->> 'type' = 'bytea') <> (o.value ->> 'type' = 'bytea')) THEN
    RAISE feature_not_supported USING MESSAGE = 'this change of a column''s type needs a rewrite of the distributed table',
      HINT = 'Add USING coalesce(the column, NULL).';
  ELSIF new IS DISTINCT FROM t.definition OR t.id IS NULL THEN  -- an old snapshot lacks the row, and is refused
    PERFORM pgquorum_internal.prepare_indexes(t, new) WHERE new IS NOT NULL;
    PERFORM pgquorum_internal.define_chunks(target, new);
  END IF;
END
$$;

-- A rewrite fills new chunks under the name of its transient table. Their indexes follow with sync_chunks().
CREATE FUNCTION pgquorum_internal.begin_rewrite(transient oid) RETURNS void
LANGUAGE sql SET search_path = pg_catalog, pg_temp AS $$
  SELECT pgquorum_internal.begin_chunk_change();
  SELECT pgquorum_internal.check_distributable(relrewrite), pgquorum_internal.check_residency_kept(relrewrite)
  FROM pg_class WHERE oid = transient;
  INSERT INTO pgquorum_internal.shard_table
  SELECT transient, nextval('pgquorum_internal.shard_table_id'), key, chunks
  FROM pgquorum_internal.shard_table JOIN pg_class ON relrewrite = relid WHERE oid = transient;
  SELECT pgquorum_internal.define_chunks(relid, pgquorum_internal.table_definition(relid, key))
  FROM pgquorum_internal.shard_table WHERE relid = transient;
$$;

-- Whether this transaction has created it.
CREATE FUNCTION pgquorum_internal.is_new_table(target oid) RETURNS boolean STRICT
LANGUAGE c AS '$libdir/pgquorum_sharding', 'pgquorum_is_new_table';
REVOKE ALL ON FUNCTION pgquorum_internal.is_new_table FROM PUBLIC;

-- The comment tells a group that an older snapshot misses no row in the chunk (shard/ownership.cpp).
CREATE FUNCTION pgquorum_internal.finish_rewrite(transient oid) RETURNS void
LANGUAGE sql SET search_path = pg_catalog, pg_temp AS $$
  SELECT pgquorum_internal.at_group(group_id, string_agg(format(
    'COMMENT ON TABLE %s.%s IS %L', pgquorum_internal.shard_schema(chunk), pgquorum_internal.chunk_name(t), 'as old as its table'), ';'))
  FROM pgquorum_internal.shard_table t, pgquorum_internal.placements(t) p, unnest(p.chunks) chunk
  WHERE relid = transient AND (SELECT pgquorum_internal.is_new_table(relrewrite) FROM pg_class WHERE oid = transient) GROUP BY group_id;
  SELECT pgquorum_internal.define_chunks(relrewrite, NULL) FROM pg_class WHERE oid = transient;
  UPDATE pgquorum_internal.shard_table SET relid = relrewrite FROM pg_class WHERE oid = transient AND relid = transient;
$$;

-- The table's chunks at each group, as a list for SQL.
CREATE FUNCTION pgquorum_internal.chunk_lists(target oid) RETURNS TABLE (group_id integer, names text)
LANGUAGE sql SET search_path = pg_catalog, pg_temp AS $$
  SELECT group_id, string_agg(pgquorum_internal.shard_schema(chunk) || '.' || pgquorum_internal.chunk_name(t), ',')
  FROM pgquorum_internal.shard_table t, pgquorum_internal.placements(t) p, unnest(p.chunks) chunk WHERE relid = target GROUP BY 1 ORDER BY 1
$$;

CREATE FUNCTION pgquorum_internal.truncate_chunks(target oid) RETURNS bigint
LANGUAGE sql SET search_path = pg_catalog, pg_temp AS $$
  SELECT pgquorum_internal.begin_chunk_change();
  SELECT count(pgquorum_internal.at_group(group_id, 'TRUNCATE ' || names)) FROM pgquorum_internal.chunk_lists(target);
$$;

-- Returns the size of the chunks without their indexes.
CREATE FUNCTION pgquorum_internal.analyze_chunks(target oid, at_groups boolean) RETURNS numeric
LANGUAGE sql SET search_path = pg_catalog, pg_temp AS $$
  SELECT pgquorum_internal.at_group(group_id, 'ANALYZE ' || names) FROM pgquorum_internal.chunk_lists(target) WHERE at_groups;
  SELECT coalesce(sum(pgquorum_internal.at_group(group_id, format(
    'SELECT sum(pg_relation_size(to_regclass(c))) FROM string_to_table(%L, '','') c', names), false)::numeric), 0)
  FROM pgquorum_internal.chunk_lists(target);
$$;

CREATE FUNCTION pgquorum_internal.refuse_change_of_stored_type(type oid) RETURNS void
LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp AS $$
DECLARE
  used record;
BEGIN
  WITH RECURSIVE containers(id) AS (
    SELECT type UNION
    SELECT coalesce(c.reltype, d.objid)
    FROM containers JOIN pg_depend d ON refclassid = 'pg_type'::regclass AND refobjid = id
    LEFT JOIN pg_class c ON classid = 'pg_class'::regclass AND c.oid = objid WHERE classid = 'pg_type'::regclass OR c.oid IS NOT NULL)
  SELECT relid::regclass, attname INTO used FROM pgquorum_internal.shard_table JOIN pg_attribute a ON attrelid = relid
  WHERE atttypid IN (TABLE containers) AND CASE WHEN NOT attisdropped THEN pgquorum_internal.is_opaque(a) END;
  IF FOUND THEN
    RAISE feature_not_supported USING MESSAGE = format('cannot change type %s', type::regtype),
      DETAIL = format('The shard groups store it in column "%s" of table %s.', used.attname, used.relid),
      HINT = 'Change the column to text, and back afterwards.';
  END IF;
END
$$;

REVOKE ALL ON FUNCTION pgquorum_internal.is_opaque, pgquorum_internal.is_portable, pgquorum_internal.check_distributable,
  pgquorum_internal.table_definition, pgquorum_internal.begin_chunk_change, pgquorum_internal.define_at,
  pgquorum_internal.define_chunks, pgquorum_internal.sync_chunks, pgquorum_internal.begin_rewrite, pgquorum_internal.finish_rewrite,
  pgquorum_internal.chunk_lists, pgquorum_internal.truncate_chunks, pgquorum_internal.analyze_chunks,
  pgquorum_internal.refuse_change_of_stored_type FROM PUBLIC;

-- sql/sharding/indexes.sql
-- Distributed tables: builds and drops the chunks' indexes while clients write (docs/design/0053).

-- Runs a statement for each of the table's chunks, each in a transaction of its own. The chunk's schema and a dot go between the parts.
CREATE FUNCTION pgquorum_internal.at_chunks_alone(target oid, before text, after text) RETURNS void STRICT
LANGUAGE c AS '$libdir/pgquorum_sharding', 'pgquorum_at_chunks_alone';

-- The same in this transaction.
CREATE FUNCTION pgquorum_internal.at_chunks(t pgquorum_internal.shard_table, before text, after text) RETURNS bigint
LANGUAGE sql SET search_path = pg_catalog, pg_temp AS $$
  SELECT count(pgquorum_internal.at_group(group_id, (
    SELECT string_agg(format('%s %I.%s', before, pgquorum_internal.shard_schema(chunk), after), '; ') FROM unnest(p.chunks) chunk)))
  FROM pgquorum_internal.placements(t) p
$$;

-- The names of our indexes that some chunk has, other than the keys of `kept`.
CREATE FUNCTION pgquorum_internal.surplus_indexes(target oid, kept jsonb) RETURNS text[]
LANGUAGE sql SET search_path = pg_catalog, pg_temp AS $$
  SELECT array_agg(DISTINCT name) FROM pgquorum_internal.chunk_lists(target), string_to_table(pgquorum_internal.at_group(group_id, format(
    $query$SELECT string_agg(DISTINCT relname, ' ') FROM pg_index JOIN pg_class ON oid = indexrelid
           WHERE indrelid = ANY ('{%s}'::regclass[])$query$, names), false), ' ') name
  WHERE name ~ '^i[0-9]+_[0-9a-z_]+$' AND NOT kept ? name
$$;

CREATE FUNCTION pgquorum_internal.drop_indexes_except(target oid, kept jsonb) RETURNS bigint
LANGUAGE sql SET search_path = pg_catalog, pg_temp AS $$
  SELECT count(pgquorum_internal.at_chunks_alone(target, 'DROP INDEX CONCURRENTLY IF EXISTS', name))
  FROM unnest(pgquorum_internal.surplus_indexes(target, kept)) name
$$;

-- Takes the chunks from one set of indexes to another.
CREATE FUNCTION pgquorum_internal.change_indexes(t pgquorum_internal.shard_table, old jsonb, new jsonb) RETURNS void
LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp AS $$
DECLARE
  kept CONSTANT jsonb := (SELECT coalesce(jsonb_object_agg(key, value), '{}') FROM jsonb_each(old) WHERE new ? key);
BEGIN
  PERFORM pgquorum_internal.drop_indexes_except(t.relid, kept);
  PERFORM pgquorum_internal.at_chunks_alone(t.relid, format('%s CONCURRENTLY %I ON', value ->> 'verb', key),
                                            pgquorum_internal.chunk_name(t) || ' ' || (value ->> 'using'))
  FROM jsonb_each(new) WHERE NOT old ? key;
EXCEPTION WHEN integrity_constraint_violation OR data_exception OR program_limit_exceeded THEN
  -- An index that was never built refuses no row.
  PERFORM pgquorum_internal.drop_indexes_except(t.relid, kept);
  RAISE;
END
$$;

CREATE FUNCTION pgquorum_internal.primary_index(definition jsonb) RETURNS text
LANGUAGE sql SET search_path = pg_catalog, pg_temp
AS $$ SELECT key FROM jsonb_each(definition -> 'indexes') WHERE value -> 'primary' = 'true' $$;

-- In place of sync_chunks(), before each commit of a statement with CONCURRENTLY.
CREATE FUNCTION pgquorum_internal.sync_indexes(target oid) RETURNS void
LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp AS $$
DECLARE
  t CONSTANT pgquorum_internal.shard_table := (SELECT s FROM pgquorum_internal.shard_table s WHERE relid = target);
  new jsonb := pgquorum_internal.table_definition(target, t.key) || jsonb_build_object('columns', t.definition -> 'columns');
  old_key CONSTANT text := pgquorum_internal.primary_index(t.definition);
  new_key CONSTANT text := pgquorum_internal.primary_index(new);
BEGIN
  IF new = t.definition THEN
    RETURN;
  END IF;
  PERFORM pgquorum_internal.begin_chunk_change(), pgquorum_internal.check_distributable(target);
  IF old_key <> new_key THEN
    -- Giving a chunk's constraint to another index would block its writers. So its own index is rebuilt, and takes the new
    -- name when no statement uses the former one. The successor's copy serves until then, and goes at the next commit.
    new['indexes'] := (new -> 'indexes') - new_key - rtrim(old_key, 'p') || (
      SELECT jsonb_object_agg(key, value) FROM jsonb_each(t.definition -> 'indexes') WHERE key IN (old_key, rtrim(new_key, 'p')));
  END IF;
  PERFORM pgquorum_internal.change_indexes(t, t.definition -> 'indexes', new -> 'indexes');
  IF old_key <> new_key AND NOT EXISTS (SELECT FROM pg_index WHERE indexrelid = substring(old_key, '[0-9]+')::oid AND indisready) THEN
    PERFORM pgquorum_internal.at_chunks_alone(target, 'REINDEX INDEX CONCURRENTLY', old_key);
    PERFORM pgquorum_internal.at_chunks(t, 'ALTER INDEX', format('%I RENAME TO %I', old_key, new_key));
    new['indexes'] := (new -> 'indexes') - old_key || jsonb_build_object(new_key, new -> 'indexes' -> old_key);
  END IF;
  UPDATE pgquorum_internal.shard_table SET definition = new WHERE relid = target;
END
$$;

-- Before an ordinary schema change: drops what an interrupted build has left, and spares PRIMARY KEY USING INDEX a second build.
CREATE FUNCTION pgquorum_internal.prepare_indexes(t pgquorum_internal.shard_table, new jsonb) RETURNS void
LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp AS $$
DECLARE
  new_key CONSTANT text := pgquorum_internal.primary_index(new);
  built CONSTANT text := rtrim(new_key, 'p');
  old CONSTANT jsonb := t.definition -> 'indexes';
BEGIN
  PERFORM pgquorum_internal.begin_chunk_change();
  IF t.definition ? 'invalid' THEN
    PERFORM pgquorum_internal.at_chunks(t, 'DROP INDEX IF EXISTS', name) FROM unnest(pgquorum_internal.surplus_indexes(t.relid, old)) name;
  END IF;
  IF old ? built AND NOT old ? new_key THEN
    PERFORM pgquorum_internal.define_chunks(t.relid, jsonb_set(new #- ARRAY['indexes', new_key], ARRAY['indexes', built], old -> built));
    PERFORM pgquorum_internal.at_chunks(t, 'ALTER TABLE', format(
      '%I ADD CONSTRAINT %I PRIMARY KEY USING INDEX %I', pgquorum_internal.chunk_name(t), new_key, built));
    UPDATE pgquorum_internal.shard_table SET definition = new WHERE relid = t.relid;
  END IF;
END
$$;

REVOKE ALL ON FUNCTION pgquorum_internal.at_chunks_alone, pgquorum_internal.at_chunks, pgquorum_internal.surplus_indexes,
  pgquorum_internal.drop_indexes_except, pgquorum_internal.change_indexes, pgquorum_internal.primary_index,
  pgquorum_internal.sync_indexes, pgquorum_internal.prepare_indexes FROM PUBLIC;

-- sql/sharding/partitions.sql
-- Distributed tables: each partition of a partitioned one is a distributed table, with the parent's key and number of chunks.

CREATE FUNCTION pgquorum_internal.check_partitions() RETURNS void
LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp AS $$
DECLARE
  odd record;
BEGIN
  SELECT inhrelid::regclass, inhparent::regclass INTO odd
  FROM pgquorum_internal.distributions child JOIN pg_inherits ON inhrelid = child.relid
  LEFT JOIN pgquorum_internal.distributions parent ON parent.relid = inhparent
  WHERE (child.key_name, child.chunks) IS DISTINCT FROM (parent.key_name, parent.chunks);
  IF FOUND THEN
    RAISE feature_not_supported USING MESSAGE = format('table %s cannot be distributed in this form', odd.inhrelid),
      DETAIL = format('A partition must be distributed like its parent, %s.', odd.inhparent),
      HINT = 'Distribute the parent. Attach an ordinary table, or one with the same key and number of chunks.';
  END IF;
END
$$;

CREATE FUNCTION pgquorum_internal.refuse_undistributed_partition(target regclass) RETURNS void
LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp AS $$
BEGIN
  IF EXISTS (SELECT FROM pg_inherits JOIN pgquorum_internal.shard_partitioned ON relid = inhparent WHERE inhrelid = target) THEN
    RAISE feature_not_supported USING MESSAGE = format('%s is a partition of a distributed table', target),
      HINT = 'Detach it first, or undistribute the parent.';
  END IF;
END
$$;

-- With all its partitions, also one that is being detached. Locks none.
CREATE FUNCTION pgquorum_internal.partition_tree(target oid) RETURNS SETOF oid
LANGUAGE sql SET search_path = pg_catalog, pg_temp AS $$
  WITH RECURSIVE tree (id) AS (
    SELECT target UNION ALL SELECT inhrelid FROM tree JOIN pg_partitioned_table ON partrelid = id JOIN pg_inherits ON inhparent = id)
  TABLE tree
$$;

-- Records the distribution of the table and its partitions, which the caller has locked. A rewrite then makes their chunks.
CREATE FUNCTION pgquorum_internal.register_tree(target oid, key name, chunks integer) RETURNS void
LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp AS $$
DECLARE
  member record;
BEGIN
  PERFORM pgquorum_internal.begin_chunk_change();
  IF NOT EXISTS (SELECT FROM pgquorum_internal.shard_group WHERE active) THEN
    RAISE object_not_in_prerequisite_state USING MESSAGE = 'this database has no shard groups',
      HINT = 'Add one with system.add_shard_group().';
  END IF;
  FOR member IN SELECT oid, relkind, coalesce(attnum, 0) AS attnum FROM pgquorum_internal.partition_tree(target) id JOIN pg_class ON oid = id
                LEFT JOIN pg_attribute ON attrelid = id AND attname = key ORDER BY id <> target, id LOOP
    IF member.relkind = 'p' THEN
      INSERT INTO pgquorum_internal.shard_partitioned VALUES (member.oid, member.attnum, chunks);
    ELSE
      INSERT INTO pgquorum_internal.shard_table VALUES (member.oid, nextval('pgquorum_internal.shard_table_id'), member.attnum, chunks);
    END IF;
    PERFORM pgquorum_internal.check_distributable(member.oid);
  END LOOP;
  PERFORM pgquorum_internal.check_partitions(), pgquorum_internal.create_chunks(chunks);
END
$$;

-- After a statement that has locked a partitioned table: distributes its new partitions.
CREATE FUNCTION pgquorum_internal.sync_partitions(target oid) RETURNS void
LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp AS $$
DECLARE
  parent CONSTANT pgquorum_internal.distributions := (SELECT d FROM pgquorum_internal.distributions d WHERE relid = target);
  child oid;
BEGIN
  IF parent.key_name IS NULL THEN  -- it is dropped, or too new for the snapshot, which is refused
    PERFORM pgquorum_internal.begin_chunk_change();
    DELETE FROM pgquorum_internal.shard_partitioned WHERE relid = target;
    DELETE FROM pgquorum_internal.shard_residency WHERE relid = target;
    RETURN;
  END IF;
  PERFORM pgquorum_internal.check_distributable(target), pgquorum_internal.check_residency_kept(target);
  LOOP
    SELECT inhrelid INTO child FROM pg_inherits WHERE inhparent = target AND inhrelid NOT IN (SELECT relid FROM pgquorum_internal.distributions);
    EXIT WHEN NOT FOUND;
    PERFORM pgquorum_internal.register_tree(child, parent.key_name, parent.chunks);
    PERFORM pgquorum_internal.rewrite_table(child, true);
  END LOOP;
END
$$;

REVOKE ALL ON FUNCTION pgquorum_internal.check_partitions, pgquorum_internal.refuse_undistributed_partition, pgquorum_internal.partition_tree,
  pgquorum_internal.register_tree, pgquorum_internal.sync_partitions FROM PUBLIC;

-- sql/sharding/tables.sql
-- Distributed tables: what a table's owner calls.

-- Makes an empty chunk at the candidate that has the fewest, and returns that group.
CREATE FUNCTION pgquorum_internal.place_chunk(number integer, candidates text[]) RETURNS integer
LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp AS $$
DECLARE
  place integer;
BEGIN
  PERFORM pgquorum_internal.check_residency(number, candidates);
  INSERT INTO pgquorum_internal.shard_chunk
  SELECT number, id FROM pgquorum_internal.shard_group WHERE name = ANY (candidates) AND pgquorum_internal.may_hold(name, number)
  ORDER BY (SELECT count(*) FROM pgquorum_internal.shard_chunk WHERE group_id = id), id LIMIT 1 RETURNING group_id INTO place;
  PERFORM pgquorum_internal.at_group(place, format(
    'SELECT pgquorum_internal.shard_create_chunk(%s); INSERT INTO pgquorum_internal.shard_owned VALUES (%1$s)', number));
  RETURN place;
END
$$;

-- Those below this number that no table has needed yet.
CREATE FUNCTION pgquorum_internal.create_chunks(chunks integer) RETURNS void
LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp AS $$
BEGIN
  IF (SELECT count(*) FROM pgquorum_internal.shard_chunk WHERE chunk < chunks) < chunks THEN
    LOCK TABLE pgquorum_internal.shard_chunk IN SHARE ROW EXCLUSIVE MODE;
    PERFORM pgquorum_internal.place_chunk(number, ARRAY(SELECT name FROM pgquorum_internal.shard_group WHERE active))
    FROM generate_series(0, chunks - 1) number WHERE number NOT IN (SELECT chunk FROM pgquorum_internal.shard_chunk);
  END IF;
END
$$;
REVOKE ALL ON FUNCTION pgquorum_internal.place_chunk, pgquorum_internal.create_chunks FROM PUBLIC;

-- With its partitions.
CREATE FUNCTION pgquorum_internal.lock_own_table(target regclass) RETURNS void
LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp AS $$
BEGIN
  IF NOT EXISTS (SELECT FROM pg_class WHERE oid = target
                 AND (pg_has_role(session_user, relowner, 'USAGE') OR pgquorum_internal.session_may_act_as(relowner))) THEN
    RAISE insufficient_privilege USING MESSAGE = format('must be owner of table %s', target);
  END IF;
  EXECUTE format('LOCK TABLE %s', target);
  PERFORM pgquorum_internal.begin_chunk_change();
  IF EXISTS (SELECT FROM pg_inherits WHERE inhdetachpending AND inhparent IN (SELECT pgquorum_internal.partition_tree(target))) THEN
    RAISE object_not_in_prerequisite_state USING MESSAGE = format('a partition of table %s is being detached', target),
      HINT = 'Run ALTER TABLE ... DETACH PARTITION ... FINALIZE.';
  END IF;
END
$$;
REVOKE ALL ON FUNCTION pgquorum_internal.lock_own_table FROM PUBLIC;

-- `key` is NULL for a reference table.
CREATE FUNCTION pgquorum_internal.register_distribution(target regclass, reference boolean, key name, chunks integer)
RETURNS regclass SECURITY DEFINER LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp AS $$
BEGIN
  IF target IS NULL OR NOT reference AND (key IS NULL OR chunks IS NULL OR chunks NOT BETWEEN 1 AND 256) THEN
    RAISE invalid_parameter_value USING MESSAGE = 'a distribution needs a table, a key, and 1 to 256 chunks';
  END IF;
  PERFORM pgquorum_internal.lock_own_table(target);
  IF NOT reference AND NOT EXISTS (SELECT FROM pg_attribute WHERE attrelid = target AND attname = key AND attnum > 0) THEN
    RAISE undefined_column USING MESSAGE = format('table %s has no column "%s"', target, key);
  ELSIF EXISTS (SELECT FROM pgquorum_internal.distributions WHERE relid = target) THEN
    RAISE duplicate_object USING MESSAGE = format('table %s is distributed already', target),
      HINT = 'Call system.undistribute_table() first.';
  END IF;
  PERFORM pgquorum_internal.register_tree(target, key, chunks);
  -- extension/sharding/preload/decoding.cpp warns the readers of the same slots.
  IF EXISTS (SELECT FROM pg_replication_slots WHERE database = current_database() AND plugin !~ '^(pgoutput$|pgquorum_)') THEN
    RAISE WARNING 'logical decoding will skip the rows of table %', target USING HINT = 'See pg_replication_slots for who decodes this database.';
  END IF;
  RETURN target;
END
$$;

-- Forgets the partitioned tables. Those with chunks are forgotten when they are rewritten.
CREATE FUNCTION pgquorum_internal.end_distribution(target regclass) RETURNS regclass SECURITY DEFINER
LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp AS $$
BEGIN
  IF NOT EXISTS (SELECT FROM pgquorum_internal.distributions WHERE relid = target) THEN
    RAISE wrong_object_type USING MESSAGE = format('%s is not a distributed table', coalesce(target::text, 'NULL'));
  END IF;
  PERFORM pgquorum_internal.lock_own_table(target);
  PERFORM pgquorum_internal.refuse_undistributed_partition(target);
  IF EXISTS (SELECT FROM pgquorum_internal.shard_residency WHERE relid IN (SELECT pgquorum_internal.partition_tree(target))) THEN
    RAISE check_violation USING MESSAGE = format('this change would break the residency rules of table %s', target),
      HINT = 'Remove them first: system.set_residency(relation, key, NULL).';
  END IF;
  DELETE FROM pgquorum_internal.shard_partitioned WHERE relid IN (SELECT pgquorum_internal.partition_tree(target));
  RETURN target;
END
$$;
REVOKE ALL ON FUNCTION pgquorum_internal.end_distribution FROM PUBLIC;
GRANT EXECUTE ON FUNCTION pgquorum_internal.end_distribution TO PUBLIC;

-- With the caller's rights, and the caller's search_path, which the functions of indexes may need.
CREATE FUNCTION pgquorum_internal.rewrite_table(target regclass, distributed boolean) RETURNS void LANGUAGE plpgsql AS $$
DECLARE
  leaf pg_catalog.regclass;
BEGIN
  FOR leaf IN SELECT oid FROM pg_catalog.pg_class
              WHERE oid OPERATOR(pg_catalog.=) ANY (SELECT target UNION SELECT relid FROM pg_catalog.pg_partition_tree(target))
                AND relkind OPERATOR(pg_catalog.<>) 'p' ORDER BY 1 LOOP
    EXECUTE pg_catalog.format('ALTER TABLE %s SET ACCESS METHOD %s', leaf, CASE WHEN distributed THEN 'distributed' ELSE 'heap' END);
  END LOOP;
  EXECUTE pg_catalog.format('ANALYZE %s', target);
END
$$;

-- These bodies are parsed here, so their callers need no access to the internal schema.
CREATE FUNCTION system.distribute_table(relation regclass, key name, chunks integer DEFAULT 32) RETURNS void LANGUAGE sql
RETURN pgquorum_internal.rewrite_table(pgquorum_internal.register_distribution(relation, false, key, chunks), true);
COMMENT ON FUNCTION system.distribute_table(regclass, name, integer) IS
  'for the owner: moves a table''s rows to the shard groups, by the hash of a column; locks the table meanwhile';

CREATE FUNCTION system.create_reference_table(relation regclass) RETURNS void LANGUAGE sql
RETURN pgquorum_internal.rewrite_table(pgquorum_internal.register_distribution(relation, true, NULL, 0), true);
COMMENT ON FUNCTION system.create_reference_table(regclass) IS 'for the owner: keeps a copy of all of a table''s rows at every shard group';

CREATE FUNCTION system.undistribute_table(relation regclass) RETURNS void LANGUAGE sql
RETURN pgquorum_internal.rewrite_table(pgquorum_internal.end_distribution(relation), false);
COMMENT ON FUNCTION system.undistribute_table(regclass) IS 'for the owner: moves the rows of a distributed or reference table back here';

CREATE FUNCTION system.chunk_of(relation regclass, key text) RETURNS integer STABLE SECURITY DEFINER
LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp AS $$
DECLARE
  query CONSTANT text := (
    SELECT format('SELECT pgquorum_internal.chunk_of_key($1::%s, %s)', format_type(pgquorum_internal.storage_type(key_type), -1), chunks)
    FROM pgquorum_internal.distributions WHERE relid = relation AND chunks > 0);
  chunk integer;
BEGIN
  IF query IS NULL THEN
    RAISE wrong_object_type USING MESSAGE = format('%s has no distribution key', coalesce(relation::text, 'NULL'));
  END IF;
  EXECUTE query INTO chunk USING key;
  RETURN chunk;
END
$$;
COMMENT ON FUNCTION system.chunk_of(regclass, text) IS 'the chunk that holds the rows with this value of the distribution key';

CREATE FUNCTION pgquorum_internal.chunk_sizes() RETURNS TABLE (chunk integer, table_id integer, bytes bigint) SECURITY DEFINER
LANGUAGE sql SET search_path = pg_catalog, pg_temp AS $$
  SELECT (size -> 0)::int, substr(size ->> 1, 2)::int, (size ->> 2)::bigint
  FROM pgquorum_internal.shard_group, jsonb_array_elements(CASE pgquorum_internal.group_status(id) WHEN 'available'
    THEN pgquorum_internal.at_group(id, 'SELECT pgquorum_internal.shard_sizes()', false)::jsonb END) size
$$;

CREATE VIEW system.distributed_tables AS
SELECT relid::regclass AS table_name, key_name AS distribution_key, nullif(d.chunks, 0) AS chunks, bytes
FROM pgquorum_internal.distributions d LEFT JOIN pgquorum_internal.shard_table USING (relid)
LEFT JOIN (SELECT table_id, sum(bytes)::bigint AS bytes FROM pgquorum_internal.chunk_sizes() GROUP BY 1) sizes ON table_id = id;
COMMENT ON VIEW system.distributed_tables IS 'the distributed and reference tables of this database';
COMMENT ON COLUMN system.distributed_tables.distribution_key IS 'NULL for a reference table';
COMMENT ON COLUMN system.distributed_tables.bytes IS 'with indexes, at the groups that are available; NULL for a partitioned table';

CREATE VIEW system.chunks AS
SELECT chunk AS chunk_id, name AS shard_group, bytes
FROM pgquorum_internal.shard_chunk JOIN pgquorum_internal.shard_group ON id = group_id
LEFT JOIN (SELECT chunk, sum(bytes)::bigint AS bytes FROM pgquorum_internal.chunk_sizes() GROUP BY 1) sizes USING (chunk);
COMMENT ON VIEW system.chunks IS 'where each chunk is; the chunks of one number are together, for all tables';

REVOKE ALL ON FUNCTION pgquorum_internal.register_distribution, pgquorum_internal.rewrite_table, pgquorum_internal.chunk_sizes FROM
  PUBLIC;
GRANT EXECUTE ON FUNCTION pgquorum_internal.register_distribution, pgquorum_internal.rewrite_table TO PUBLIC;
GRANT EXECUTE ON FUNCTION pgquorum_internal.chunk_sizes TO pgquorum_monitor;
REVOKE ALL ON FUNCTION system.distribute_table(regclass, name, integer), system.create_reference_table(regclass),
  system.undistribute_table(regclass), system.chunk_of(regclass, text) FROM PUBLIC;
GRANT EXECUTE ON FUNCTION system.distribute_table(regclass, name, integer), system.create_reference_table(regclass),
  system.undistribute_table(regclass), system.chunk_of(regclass, text) TO PUBLIC;
REVOKE ALL ON system.distributed_tables, system.chunks FROM PUBLIC;
GRANT SELECT ON system.distributed_tables, system.chunks TO pgquorum_monitor;

-- sql/sharding/comparison.sql
-- Distributed tables: compares the copy of a chunk with its source.

-- By table, [count, hash] of a chunk's rows as they were before the changes in the group's log; without `with_rows`, of
-- what undoes those changes. The hash is a sum over the rows' text, whose form the connection pins. One statement reads rows
-- and log, and so in one snapshot. It is sent as text because the group may have the SQL objects of an older release.
CREATE FUNCTION pgquorum_internal.chunk_digests(group_id integer, chunk integer, with_rows boolean) RETURNS jsonb
LANGUAGE sql SET search_path = pg_catalog, pg_temp AS $$
  SELECT jsonb_object_agg(relid, pgquorum_internal.at_group(group_id, format($query$
    SELECT jsonb_build_array(coalesce(sum(weight), 0), coalesce(sum(weight * ('x' || left(md5(content), 15))::bit(60)::bigint), 0))
    FROM (SELECT 1, %3$s FROM %1$s c WHERE %2$L
          UNION ALL SELECT CASE WHEN inserted THEN -1 ELSE 1 END, content
          FROM pgquorum_internal.shard_change WHERE chunk_table = %1$L::regclass) rows (weight, content)$query$,
    format('%I.%I', pgquorum_internal.shard_schema(chunk), pgquorum_internal.chunk_name(t)), with_rows,
    CASE WHEN exact IS NULL THEN '(c.*)::text' ELSE 'pgquorum_internal.exact_text(c.*)' END))::jsonb)
  FROM pgquorum_internal.at_group(group_id, 'SELECT to_regproc(''pgquorum_internal.exact_text'')') exact,
       pgquorum_internal.shard_table t WHERE CASE chunk WHEN -1 THEN key = 0 ELSE chunk < chunks END
$$;

-- Raises unless two results of chunk_digests() are equal.
CREATE FUNCTION pgquorum_internal.check_digests(source jsonb, copy jsonb, with_rows boolean) RETURNS void
LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp AS $$
DECLARE
  differing record;
BEGIN
  SELECT key::oid::regclass AS relation, s.value -> 0 AS source_rows, c.value -> 0 AS copied_rows INTO differing
  FROM jsonb_each(source) s FULL JOIN jsonb_each(copy) c USING (key) WHERE s.value IS DISTINCT FROM c.value ORDER BY 1;
  IF FOUND THEN
    RAISE data_corrupted USING MESSAGE = format('the copy of table %s differs from its source: %s', differing.relation,
      CASE WHEN NOT with_rows THEN 'the last changes did not arrive intact'
           WHEN differing.copied_rows = differing.source_rows THEN 'its rows have other values'
           ELSE format('it has %s rows instead of %s', differing.copied_rows, differing.source_rows) END),
      DETAIL = 'The source is unchanged.', HINT = 'Run ALTER EXTENSION pgquorum UPDATE at the shard groups, and try again.';
  END IF;
END
$$;

-- Raises unless the target has the source's rows, except for the changes that the source has yet to export. Writers go on.
CREATE FUNCTION pgquorum_internal.check_copy(chunk integer, source integer, target integer) RETURNS void
LANGUAGE sql SET search_path = pg_catalog, pg_temp AS $$
  SELECT pgquorum_internal.check_digests(pgquorum_internal.chunk_digests(source, chunk, true),
                                         pgquorum_internal.chunk_digests(target, chunk, true), true)
$$;

REVOKE ALL ON FUNCTION pgquorum_internal.chunk_digests, pgquorum_internal.check_digests, pgquorum_internal.check_copy FROM PUBLIC;

-- sql/sharding/adoption.sql
-- Distributed tables: a coordinator takes shard groups over (docs/design/0053).

-- The other cluster of a pair. `switchover_epoch` is the epoch in which it gave this one its role without loss, if it did.
CREATE FUNCTION pgquorum_internal.pair_partner(OUT cluster_id text, OUT hosts text, OUT ports text, OUT switchover_epoch bigint)
RETURNS SETOF record LANGUAGE c VOLATILE STRICT PARALLEL RESTRICTED AS 'MODULE_PATHNAME', 'pgquorum_view';

-- JSON with timeline, lsn and time of the last commit at the group, if its watermark does not show that yet.
CREATE FUNCTION pgquorum_internal.unrecorded_commit(group_id integer) RETURNS text STRICT
LANGUAGE c AS '$libdir/pgquorum_sharding', 'pgquorum_unrecorded_commit';
-- For a group whose WAL may be another from now on.
CREATE FUNCTION pgquorum_internal.forget_commit_position(group_id integer) RETURNS void STRICT
LANGUAGE c AS '$libdir/pgquorum_sharding', 'pgquorum_forget_commit_position';

-- The resolver has got a connection to these groups. A loss counts for the others too.
CREATE FUNCTION pgquorum_internal.record_served_groups(groups bigint) RETURNS void
LANGUAGE sql SET search_path = pg_catalog, pg_temp SET lock_timeout = '10ms' AS $$
  INSERT INTO pgquorum_internal.shard_contact (key, coordinator, cluster_id, database)
  SELECT key, pgquorum_internal.coordinator_state()::jsonb ->> 'id', cluster_id, oid
  FROM pgquorum_internal.shard_group, system.node_status, pg_database WHERE groups & (1::bigint << id) <> 0 AND datname = current_database()
  ON CONFLICT (key) DO UPDATE SET coordinator = excluded.coordinator, cluster_id = excluded.cluster_id, database = excluded.database;
  UPDATE pgquorum_internal.shard_contact SET lossless_since = (own -> 'lossless_since')::bigint
  FROM CAST(pgquorum_internal.coordinator_state() AS jsonb) own WHERE coordinator = own ->> 'id';
$$;

-- Whether the group serves this database, or what it was before a forced quorum or in the other cluster of the pair.
CREATE FUNCTION pgquorum_internal.is_own_group(facts jsonb) RETURNS boolean
LANGUAGE sql SET search_path = pg_catalog, pg_temp AS $$
  SELECT facts @> jsonb_build_object('coordinator', pgquorum_internal.coordinator_state()::jsonb -> 'id') OR EXISTS (
    SELECT FROM pgquorum_internal.shard_contact c JOIN pg_database d ON d.oid = c.database
    WHERE key = facts ->> 'key' AND datname = current_database()
      AND coordinator = coalesce(facts ->> 'coordinator', coordinator)  -- a group of release 0.2.0 does not say
      AND cluster_id IN (SELECT cluster_id FROM system.node_status UNION ALL SELECT cluster_id FROM pgquorum_internal.pair_partner()))
$$;

CREATE FUNCTION pgquorum_internal.check_takeover(g pgquorum_internal.shard_group, facts jsonb) RETURNS void
LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp AS $$
DECLARE
  -- A running coordinator's resolver is always connected. A group of release 0.2.0 does not say whom it serves.
  rivals CONSTANT text := format(
    'SELECT count(*) FROM pg_stat_activity WHERE datname = current_database() AND application_name LIKE %L AND application_name NOT LIKE %L',
    format('pgquorum shard %s.%%', coalesce(facts ->> 'coordinator', '%')),
    format('pgquorum shard %s.%%', pgquorum_internal.coordinator_state()::jsonb ->> 'id'));
  hint CONSTANT text := 'On a copy, first give the addresses of the copied groups to system.alter_shard_group(). '
                        'To replace that coordinator, pass force => true.';
BEGIN
  IF pgquorum_internal.ask_group_alone(g, rivals) <> '0' THEN
    RAISE object_in_use USING MESSAGE = format('shard group "%s" serves a running coordinator', g.name),
      DETAIL = 'That coordinator would lose the group.', HINT = hint;
  ELSIF NOT facts @> '{"is_copy": true}' AND NOT pgquorum_internal.is_own_group(facts) THEN
    RAISE object_in_use USING MESSAGE = format('shard group "%s" belongs to another coordinator', g.name),
      DETAIL = 'That coordinator is not connected, but may come back. The group may have commits that this one does not know.', HINT = hint;
  END IF;
END
$$;

-- The time of a commit that the group lacks, or NULL. The WAL of a copy may be another, so only its watermark counts.
CREATE FUNCTION pgquorum_internal.lacked_commit(g pgquorum_internal.shard_group, facts jsonb) RETURNS timestamptz
LANGUAGE sql SET search_path = pg_catalog, pg_temp AS $$
  SELECT CASE WHEN present < known THEN known
              WHEN latest IS NULL OR NOT isfinite(known) OR present >= written THEN NULL
              WHEN facts -> 'is_copy' = 'true' THEN written
              WHEN NOT pgquorum_internal.ask_group_alone(g, format(
                'SELECT pgquorum_internal.shard_has_commit(%L, %L)', latest ->> 'timeline', latest ->> 'lsn'))::boolean THEN written END
  FROM (SELECT watermark AS known FROM pgquorum_internal.shard_contact WHERE key = g.key) contact,
       CAST(coalesce(facts ->> 'watermark', '-infinity') AS timestamptz) present,
       CAST(pgquorum_internal.unrecorded_commit(g.id) AS jsonb) latest, CAST(latest ->> 'time' AS timestamptz) written
$$;

CREATE FUNCTION pgquorum_internal.check_adoption(g pgquorum_internal.shard_group, force boolean) RETURNS void
LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp AS $$
DECLARE
  facts CONSTANT jsonb := pgquorum_internal.inspect_group(g);
  lacked CONSTANT timestamptz := pgquorum_internal.lacked_commit(g, facts);
BEGIN
  IF force IS NOT TRUE THEN
    PERFORM pgquorum_internal.check_takeover(g, facts);
  END IF;
  IF lacked IS NULL THEN
    RETURN;
  ELSIF force IS NOT TRUE THEN
    RAISE object_not_in_prerequisite_state USING MESSAGE = format('shard group "%s" has gone back in time', g.name),
      DETAIL = format('It lacks what it had committed at %s.', lacked),
      HINT = 'Restore the coordinator and all groups to one restore point, or accept the loss with force => true.';
  END IF;
  RAISE WARNING 'shard group "%" has lost commits', g.name USING DETAIL = 'Its rows may not agree with those elsewhere.',
    HINT = 'Check foreign keys, and load the reference tables again after TRUNCATE.';
  DELETE FROM pgquorum_internal.shard_contact WHERE key = g.key;
END
$$;

CREATE FUNCTION system.adopt_shard_groups(force boolean) RETURNS void SECURITY DEFINER
LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp AS $$
BEGIN
  PERFORM pgquorum_internal.lock_layout();
  UPDATE pgquorum_internal.shard_move SET status = 'pending', progress = 0 WHERE status = 'moving' AND chunk IS NOT NULL;
  PERFORM pgquorum_internal.check_adoption(g, force) FROM pgquorum_internal.shard_group g WHERE active;
  PERFORM pgquorum_internal.bind_group(g), pgquorum_internal.forget_commit_position(id), pgquorum_internal.reset_group(id, false)
  FROM pgquorum_internal.shard_group g WHERE active;
  -- TEMPLATE does not copy the mark.
  PERFORM pgquorum_internal.mark_database(true) WHERE EXISTS (SELECT FROM pgquorum_internal.shard_group);
  PERFORM pgquorum_internal.audit_shard_command('adopt_shard_groups', NULL, 'force=' || force::text);
END
$$;
COMMENT ON FUNCTION system.adopt_shard_groups(boolean) IS 'with force, also groups that belong to another coordinator or have lost commits';

CREATE FUNCTION system.adopt_shard_groups() RETURNS void SECURITY DEFINER
LANGUAGE sql SET search_path = pg_catalog, pg_temp AS $$ SELECT system.adopt_shard_groups(false) $$;
COMMENT ON FUNCTION system.adopt_shard_groups() IS
  'after a restore, a forced quorum or the promotion of a standby cluster: makes the groups serve this coordinator and refuse the former';

-- For a coordinator that has all decisions of the one that the group has served: a branch without one has committed nowhere.
CREATE FUNCTION pgquorum_internal.roll_back_former_branches(g pgquorum_internal.shard_group) RETURNS void
LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp AS $$
BEGIN
  PERFORM pgquorum_internal.ask_group_alone(g, format('ROLLBACK PREPARED %L', branch), 3000)
  FROM pgquorum_internal.shard_contact c,
       string_to_table(pgquorum_internal.ask_group_alone(g, 'SELECT pgquorum_internal.shard_branches()', 3000), ' ') branch,
       string_to_array(branch, '-') part
  WHERE c.key = g.key AND part[3] = c.coordinator AND ('x' || lpad(part[4], 16, '0'))::bit(64)::bigint >= c.lossless_since
    AND part[5] NOT IN (SELECT to_hex(transaction) FROM pgquorum_internal.shard_decision);
END
$$;

-- For the resolver, when a group refuses it. Only a planned switchover shows that the other cluster has given up its groups.
CREATE FUNCTION pgquorum_internal.adopt_after_switchover(group_id integer) RETURNS boolean
LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp AS $$
DECLARE
  g CONSTANT pgquorum_internal.shard_group := (SELECT s FROM pgquorum_internal.shard_group s WHERE id = group_id);
  own CONSTANT jsonb := pgquorum_internal.coordinator_state();
  since CONSTANT bigint := (SELECT switchover_epoch FROM pgquorum_internal.pair_partner()
                            JOIN pgquorum_internal.shard_contact USING (cluster_id) WHERE key = g.key);
  facts jsonb;
BEGIN
  IF since IS NULL THEN
    RETURN false;
  END IF;
  facts := pgquorum_internal.ask_group_alone(g, 'SELECT pgquorum_internal.shard_facts()', 3000);
  IF NOT facts @> jsonb_build_object('key', g.key, 'is_copy', false) OR facts -> 'coordinator' = own -> 'id'
     OR NOT pgquorum_internal.is_own_group(facts) THEN
    RETURN false;
  END IF;
  PERFORM pgquorum_internal.bind_group(g);
  PERFORM pgquorum_internal.roll_back_former_branches(g) WHERE (own -> 'lossless_since')::bigint <= since;
  RAISE LOG 'pgquorum: adopted shard group "%" after the switchover', g.name;
  RETURN true;
END
$$;

REVOKE ALL ON FUNCTION pgquorum_internal.pair_partner, pgquorum_internal.unrecorded_commit, pgquorum_internal.forget_commit_position,
  pgquorum_internal.record_served_groups, pgquorum_internal.is_own_group, pgquorum_internal.check_takeover, pgquorum_internal.lacked_commit,
  pgquorum_internal.check_adoption, pgquorum_internal.roll_back_former_branches, pgquorum_internal.adopt_after_switchover,
  system.adopt_shard_groups(boolean) FROM PUBLIC;
GRANT EXECUTE ON FUNCTION system.adopt_shard_groups(boolean) TO pgquorum_admin;

-- sql/sharding/lost_groups.sql
-- Distributed tables: goes on without a shard group that is lost for good.

-- All tables need the last group, and reference tables also the last one that answers.
CREATE FUNCTION pgquorum_internal.tables_needing(g pgquorum_internal.shard_group) RETURNS SETOF regclass
LANGUAGE sql SET search_path = pg_catalog, pg_temp AS $$
  SELECT relid FROM pgquorum_internal.shard_table t, (
    SELECT array_agg(id) AS remaining, array_agg(id) FILTER (WHERE pgquorum_internal.group_status(id) <> 'unavailable') AS answering
    FROM pgquorum_internal.shard_group WHERE active) groups
  WHERE remaining = ARRAY[g.id] OR key = 0 AND answering = ARRAY[g.id]
     OR EXISTS (SELECT FROM pgquorum_internal.shard_chunk WHERE group_id = g.id AND chunk < t.chunks) ORDER BY 1
$$;

-- Tries for pgquorum.shard_timeout, so that a failover is not taken for a loss. A refusal raises: that group has its rows.
CREATE FUNCTION pgquorum_internal.is_unreachable(g pgquorum_internal.shard_group) RETURNS boolean
LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp AS $$
BEGIN
  PERFORM pgquorum_internal.at_group(g.id, 'SELECT 1', false);
  RETURN false;
EXCEPTION WHEN connection_failure THEN
  RETURN pgquorum_internal.group_status(g.id) = 'unavailable';
END
$$;

-- False if no group is available for them.
CREATE FUNCTION pgquorum_internal.replace_lost_chunks(lost integer[]) RETURNS boolean
LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp AS $$
DECLARE
  candidates CONSTANT text[] := ARRAY(SELECT name FROM pgquorum_internal.shard_group
                                      WHERE active AND pgquorum_internal.group_status(id) <> 'unavailable');
  number integer;
  place integer;
BEGIN
  IF candidates = '{}' THEN
    RETURN false;
  END IF;
  FOREACH number IN ARRAY lost LOOP
    DELETE FROM pgquorum_internal.shard_chunk WHERE chunk = number;
    place := pgquorum_internal.place_chunk(number, candidates);
    PERFORM pgquorum_internal.define_at(place, ARRAY[number], pgquorum_internal.chunk_name(t), NULL, definition)
    FROM pgquorum_internal.shard_table t WHERE number < chunks;
  END LOOP;
  RETURN true;
END
$$;

-- Chunks may be without a group only inside a transaction that gives up all groups.
CREATE FUNCTION pgquorum_internal.check_chunks_placed() RETURNS trigger SECURITY DEFINER
LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp AS $$
BEGIN
  IF EXISTS (SELECT FROM pgquorum_internal.shard_table t WHERE chunks > (SELECT count(*) FROM pgquorum_internal.shard_chunk WHERE chunk < t.chunks)) THEN
    RAISE object_not_in_prerequisite_state USING MESSAGE = 'no other shard group is available',
      HINT = 'If all are lost for good, remove them all in one transaction.';
  END IF;
  RETURN NULL;
END
$$;
CREATE CONSTRAINT TRIGGER chunks_placed AFTER DELETE ON pgquorum_internal.shard_group DEFERRABLE INITIALLY DEFERRED
FOR EACH ROW EXECUTE FUNCTION pgquorum_internal.check_chunks_placed();
ALTER TABLE pgquorum_internal.shard_group ENABLE ALWAYS TRIGGER chunks_placed;

-- Its chunks begin anew, empty, at the other groups. Returns their numbers.
CREATE FUNCTION pgquorum_internal.give_up_rows(g pgquorum_internal.shard_group) RETURNS integer[]
LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp AS $$
DECLARE
  lost CONSTANT integer[] := ARRAY(SELECT chunk FROM pgquorum_internal.shard_chunk WHERE group_id = g.id ORDER BY 1);
  tables CONSTANT text := (SELECT string_agg(t::text, ', ') FROM pgquorum_internal.tables_needing(g) t);
  message CONSTANT text := format('the rows of shard group "%s" are lost', g.name);
BEGIN
  EXECUTE 'LOCK TABLE ' || tables;
  UPDATE pgquorum_internal.shard_group SET active = false WHERE id = g.id;
  IF pgquorum_internal.replace_lost_chunks(lost) THEN
    RAISE WARNING USING MESSAGE = message, DETAIL = format('The chunks %s of these tables are empty now: %s.', lost, tables),
      HINT = 'system.chunk_of() tells whether a key was there. Check the foreign keys that refer to these tables.';
  ELSIF NOT EXISTS (SELECT FROM pgquorum_internal.shard_group WHERE active) THEN
    -- The update discards their cached plans.
    UPDATE pg_class SET reltuples = -1 WHERE oid IN (SELECT relid FROM pgquorum_internal.shard_table);
    DELETE FROM pgquorum_internal.shard_table;
    DELETE FROM pgquorum_internal.shard_partitioned;
    DELETE FROM pgquorum_internal.shard_residency;
    RAISE WARNING USING MESSAGE = message, DETAIL = format('It was the last group, so these tables cannot be used any more: %s.', tables),
      HINT = 'Drop them.';
  END IF;
  RETURN lost;
END
$$;

REVOKE ALL ON FUNCTION pgquorum_internal.tables_needing, pgquorum_internal.is_unreachable, pgquorum_internal.replace_lost_chunks,
  pgquorum_internal.check_chunks_placed, pgquorum_internal.give_up_rows FROM PUBLIC;

-- sql/sharding/groups.sql
-- Distributed tables: the shard groups of a coordinator.

CREATE FUNCTION pgquorum_internal.find_group(group_name text) RETURNS pgquorum_internal.shard_group
LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp AS $$
DECLARE
  g CONSTANT pgquorum_internal.shard_group := (SELECT s FROM pgquorum_internal.shard_group s WHERE name = group_name);
BEGIN
  IF g.id IS NULL THEN
    RAISE undefined_object USING MESSAGE = format('shard group "%s" does not exist', group_name), HINT = 'See system.shard_groups.';
  END IF;
  RETURN g;
END
$$;

CREATE FUNCTION pgquorum_internal.ask_group_alone(g pgquorum_internal.shard_group, statement text, timeout_ms integer DEFAULT 30000)
RETURNS text LANGUAGE sql SET search_path = pg_catalog, pg_temp
AS $$ SELECT pgquorum_internal.ask_group(g.name, g.conninfo, coalesce(g.hosts, ''), coalesce(g.ports, ''), statement, timeout_ms) $$;

-- Raises unless it is a database that can serve as this group.
CREATE FUNCTION pgquorum_internal.inspect_group(g pgquorum_internal.shard_group) RETURNS jsonb
LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp AS $$
DECLARE
  own CONSTANT jsonb := pgquorum_internal.shard_facts();
  facts CONSTANT jsonb := pgquorum_internal.ask_group_alone(g, 'SELECT pgquorum_internal.shard_facts()');
  chunks CONSTANT jsonb := to_jsonb(ARRAY(SELECT chunk FROM pgquorum_internal.shard_chunk WHERE group_id = g.id ORDER BY 1));
  problem record;
BEGIN
  IF g.conninfo IS NULL THEN
    RAISE invalid_parameter_value USING MESSAGE = 'invalid connection string',
      HINT = 'The form is host=a,b,c port=5432 dbname=shop user=coordinator password=secret.';
  END IF;
  SELECT * INTO problem FROM (VALUES
    (facts -> 'database' = own -> 'database', 'It is the coordinator''s own database.', 'Use another database or cluster.'),
    (facts -> 'format' <> own -> 'format', format('It has %s; the coordinator has %s.', facts ->> 'format', own ->> 'format'),
     'Create its database with the same version, encoding and collation.'),
    (facts -> 'prepares' = 'false', 'Its max_prepared_transactions is 0.',
     'Set it there to max_connections with system.set_parameter(), and run "pgquorum cluster restart".'),
    (g.key IS NULL AND facts ->> 'key' IN (SELECT key FROM pgquorum_internal.shard_group), 'It is a shard group already.',
     'See system.shard_groups.'),
    (g.key <> coalesce(facts ->> 'key', ''), 'It has never been this group.', 'Give the address of the group or of its restored copy.'),
    (g.key IS NOT NULL AND facts -> 'chunks' <> chunks, format('It has the chunks %s instead of %s.', facts -> 'chunks', chunks),
     'Restore the coordinator and all groups to one restore point.')) AS checks (fails, detail, hint) WHERE fails;
  IF FOUND THEN
    RAISE object_not_in_prerequisite_state USING MESSAGE = format('the database cannot be shard group "%s"', g.name),
      DETAIL = problem.detail, HINT = problem.hint;
  END IF;
  RETURN facts;
END
$$;

-- The hosts go into a connection string unquoted. The resolver must not wait for a row.
CREATE FUNCTION pgquorum_internal.record_shard_facts(group_id integer, facts jsonb) RETURNS void
LANGUAGE sql SET search_path = pg_catalog, pg_temp SET lock_timeout = '10ms' AS $$
  UPDATE pgquorum_internal.shard_group SET (hosts, ports, nodes, primary_node) = (f.hosts, f.ports, f.nodes, f.primary)
  FROM jsonb_to_record(facts) AS f (hosts text, ports text, nodes text[], "primary" text)
  WHERE id = group_id AND f.hosts ~ '^[\w.:,-]+$' AND f.ports ~ '^[\d,]+$'
    AND (shard_group.hosts, shard_group.ports, shard_group.nodes, primary_node) IS DISTINCT FROM (f.hosts, f.ports, f.nodes, f.primary)
$$;

-- A NULL watermark leaves it as it is.
CREATE FUNCTION pgquorum_internal.record_shard_contact(group_id integer, new_watermark timestamptz, new_refusal text) RETURNS void
LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp SET lock_timeout = '10ms' AS $$
BEGIN
  INSERT INTO pgquorum_internal.shard_contact (key, watermark, refusal)
  SELECT key, coalesce(new_watermark, '-infinity'), new_refusal FROM pgquorum_internal.shard_group LEFT JOIN pgquorum_internal.shard_contact USING (key)
  WHERE id = group_id AND (new_watermark IS NOT NULL OR refusal IS DISTINCT FROM new_refusal)
  ON CONFLICT (key) DO UPDATE SET watermark = coalesce(new_watermark, shard_contact.watermark), refusal = new_refusal;
END
$$;

CREATE FUNCTION pgquorum_internal.bind_group(g pgquorum_internal.shard_group) RETURNS text
LANGUAGE sql SET search_path = pg_catalog, pg_temp AS $$
  SELECT pgquorum_internal.ask_group_alone(g, format('SELECT pgquorum_internal.shard_bind(%L, %L, %L)', g.key, own ->> 'id', own ->> 'epoch'))
  FROM CAST(pgquorum_internal.coordinator_state() AS jsonb) own
$$;

-- Their writers must agree on the groups. A schema change takes its table first too.
CREATE FUNCTION pgquorum_internal.lock_reference_tables(mode text) RETURNS void
LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp AS $$
BEGIN
  FOR round IN 1 .. 2 LOOP
    EXECUTE coalesce((SELECT 'LOCK TABLE ' || string_agg(relid::regclass::text, ', ' ORDER BY relid) || ' IN ' || mode || ' MODE'
                      FROM pgquorum_internal.shard_table WHERE key = 0), '');
    PERFORM pgquorum_internal.lock_layout();
  END LOOP;
END
$$;

CREATE FUNCTION system.add_shard_group(name text, conninfo text, accept_loss boolean DEFAULT false, dry_run boolean DEFAULT false)
RETURNS void SECURITY DEFINER LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp AS $$
DECLARE
  g pgquorum_internal.shard_group;
  t pgquorum_internal.shard_table;
  facts jsonb;
  source integer;
  copied bigint;
BEGIN
  PERFORM pgquorum_internal.coordinator_state();
  g := ROW(NULL, true, name, NULL, pgquorum_internal.normal_conninfo(conninfo), '', '', '{}', NULL);
  IF name IS NULL OR name !~ '^[A-Za-z0-9][A-Za-z0-9_.-]{0,62}$' THEN
    RAISE invalid_name USING MESSAGE = 'invalid name of a shard group', HINT = 'Use up to 63 letters, digits, "_", "." and "-".';
  END IF;
  facts := pgquorum_internal.inspect_group(g);
  PERFORM pgquorum_internal.lock_reference_tables('EXCLUSIVE');
  g.id := (SELECT min(n) FROM generate_series(0, 63) n WHERE n NOT IN (SELECT id FROM pgquorum_internal.shard_group));
  IF EXISTS (SELECT FROM pgquorum_internal.shard_group s WHERE s.name = g.name) THEN
    RAISE duplicate_object USING MESSAGE = format('shard group "%s" exists already', name);
  ELSIF g.id IS NULL THEN
    RAISE program_limit_exceeded USING MESSAGE = 'a database can have at most 64 shard groups';
  ELSIF 'true' IN (facts -> 'asynchronous', pgquorum_internal.shard_facts() -> 'asynchronous') AND accept_loss IS NOT TRUE THEN
    RAISE object_not_in_prerequisite_state USING MESSAGE = 'the coordinator or the shard group replicates asynchronously',
      DETAIL = 'Its failover can lose a part of a committed transaction.', HINT = 'Use quorum commit, or pass accept_loss => true.';
  ELSIF dry_run THEN
    RETURN;
  END IF;
  facts := pgquorum_internal.inspect_group(g);  -- another session may have added it meanwhile
  g.key := pgquorum_internal.bind_group(g);
  -- No resolver knows the branch of an earlier attempt that did not commit.
  PERFORM pgquorum_internal.ask_group_alone(g, format('ROLLBACK PREPARED %L', branch))
  FROM string_to_table(pgquorum_internal.ask_group_alone(g, 'SELECT pgquorum_internal.shard_branches()'), ' ') branch;
  source := (SELECT id FROM pgquorum_internal.shard_group WHERE active ORDER BY pgquorum_internal.group_status(id) = 'unavailable', id LIMIT 1);
  INSERT INTO pgquorum_internal.shard_group SELECT g.*;
  PERFORM pgquorum_internal.mark_database(true);
  PERFORM pgquorum_internal.record_shard_facts(g.id, facts), pgquorum_internal.forget_commit_position(g.id),
          pgquorum_internal.reset_group(g.id, true);
  PERFORM pgquorum_internal.require_shared_extensions(g);
  PERFORM pgquorum_internal.at_group(g.id, 'SELECT pgquorum_internal.shard_create_chunk(-1)');
  FOR t IN SELECT * FROM pgquorum_internal.shard_table WHERE key = 0 LOOP
    RAISE NOTICE 'copying reference table %', t.relid::regclass;
    PERFORM pgquorum_internal.define_at(g.id, '{-1}', pgquorum_internal.chunk_name(t), NULL, t.definition);
    copied := 0;
    WHILE copied < 4294967295 LOOP
      copied := pgquorum_internal.copy_batch(source, g.id, -1, pgquorum_internal.chunk_name(t), copied, true) -> 'next';
    END LOOP;
  END LOOP;
  PERFORM pgquorum_internal.check_copy(-1, source, g.id);
  PERFORM pgquorum_internal.audit_shard_command('add_shard_group', name, 'name=' || name, 'hosts=' || (facts ->> 'hosts'),
                                                'ports=' || (facts ->> 'ports'), 'accept_loss=' || accept_loss::text);
END
$$;
COMMENT ON FUNCTION system.add_shard_group(text, text, boolean, boolean) IS
  'makes a database of a cluster a shard group of this one, and copies the reference tables to it; it gets chunks by system.rebalance_data()';

-- For system.add_node(): with the database and the login of the first group, or else of this session.
CREATE FUNCTION pgquorum_internal.add_shard_node(node text, address text, dry_run boolean) RETURNS text
LANGUAGE sql SET search_path = pg_catalog, pg_temp AS $$
  SELECT system.add_shard_group(node, concat_ws(' ', (SELECT conninfo FROM pgquorum_internal.shard_group ORDER BY id LIMIT 1),
    (SELECT format($f$dbname='%s' user='%s'$f$, regexp_replace(current_database(), '[\\'']', '\\\&', 'g'),
                   regexp_replace(session_user, '[\\'']', '\\\&', 'g')) WHERE NOT EXISTS (SELECT FROM pgquorum_internal.shard_group)))
    || $f$ hostaddr='' host=$f$ || part[1] || ' port=' || part[2], dry_run => dry_run)
  FROM regexp_match(address, '^\[?([\w.:-]+)\]?:(\d+)$') part;
  SELECT format('SELECT system.rebalance_data(to_node => %L)', node);
$$;

-- Whether the database at the group's address is the one that this coordinator has bound.
CREATE FUNCTION pgquorum_internal.original_group_answers(g pgquorum_internal.shard_group) RETURNS boolean
LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp AS $$
BEGIN
  RETURN pgquorum_internal.ask_group_alone(g, 'SELECT pgquorum_internal.shard_facts()', 5000)::jsonb
         @> jsonb_build_object('key', g.key, 'is_copy', false, 'coordinator', pgquorum_internal.coordinator_state()::jsonb -> 'id');
EXCEPTION WHEN connection_exception OR cannot_connect_now THEN
  RETURN false;
END
$$;

CREATE FUNCTION system.alter_shard_group(name text, conninfo text, force boolean) RETURNS void SECURITY DEFINER
LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp AS $$
DECLARE
  g pgquorum_internal.shard_group := pgquorum_internal.find_group(name);
  facts jsonb;
BEGIN
  PERFORM pgquorum_internal.lock_layout();
  SELECT pgquorum_internal.normal_conninfo(conninfo), '' INTO g.conninfo, g.hosts;
  facts := pgquorum_internal.inspect_group(g);
  IF facts -> 'is_copy' = 'true' THEN
    IF force IS NOT TRUE AND pgquorum_internal.original_group_answers(pgquorum_internal.find_group(name)) THEN
      RAISE object_in_use USING MESSAGE = format('the database is a copy of shard group "%s"', name),
        DETAIL = 'The original still answers at its address.', HINT = 'Stop the original, or pass force => true.';
    END IF;
    PERFORM pgquorum_internal.withdraw_version(pgquorum_internal.find_group(name));
    RAISE NOTICE 'the database is a copy of shard group "%"', name USING HINT = 'It serves after system.adopt_shard_groups().';
  END IF;
  PERFORM pgquorum_internal.record_shard_facts(g.id, facts), pgquorum_internal.reset_group(g.id, false);
  UPDATE pgquorum_internal.shard_group SET conninfo = g.conninfo WHERE id = g.id;
  PERFORM pgquorum_internal.audit_shard_command('alter_shard_group', name, 'name=' || name, 'hosts=' || (facts ->> 'hosts'),
                                                'ports=' || (facts ->> 'ports'), 'force=' || force::text);
END
$$;
COMMENT ON FUNCTION system.alter_shard_group(text, text, boolean) IS 'with force, also to a copy of a group that still answers';

CREATE FUNCTION system.alter_shard_group(name text, conninfo text) RETURNS void SECURITY DEFINER
LANGUAGE sql SET search_path = pg_catalog, pg_temp AS $$ SELECT system.alter_shard_group(name, conninfo, false) $$;
COMMENT ON FUNCTION system.alter_shard_group(text, text) IS 'changes the address or the password of a shard group';

CREATE FUNCTION pgquorum_internal.forget_group(g pgquorum_internal.shard_group) RETURNS void
LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp AS $$
BEGIN
  DELETE FROM pgquorum_internal.shard_group WHERE id = g.id;
  DELETE FROM pgquorum_internal.shard_contact WHERE key = g.key;
  UPDATE pgquorum_internal.shard_decision SET groups = groups & ~(1::bigint << g.id) WHERE groups & (1::bigint << g.id) <> 0;
  UPDATE pgquorum_internal.shard_move SET staged = staged AND target <> g.name, capturing = capturing AND source <> g.name;
  UPDATE pgquorum_internal.shard_residency SET groups = array_remove(groups, g.name) WHERE g.name = ANY (groups);
END
$$;

-- The mover empties and forgets it, once the resolver has ended its branches.
CREATE FUNCTION system.remove_shard_group(name text, force boolean DEFAULT false) RETURNS void SECURITY DEFINER
LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp AS $$
DECLARE
  g CONSTANT pgquorum_internal.shard_group := pgquorum_internal.find_group(name);
  is_lost CONSTANT boolean := CASE WHEN force AND EXISTS (SELECT FROM pgquorum_internal.tables_needing(g))
                                   THEN pgquorum_internal.is_unreachable(g) ELSE false END;
  lost_chunks integer[];
  set_aside jsonb;
BEGIN
  PERFORM pgquorum_internal.withdraw_version(g);
  -- Other groups that are unavailable cannot revoke their catalog versions, and need not: nothing changes for their chunks.
  WITH versions AS (DELETE FROM pgquorum_internal.shard_catalog_version
                    WHERE force AND pgquorum_internal.group_status(group_id) = 'unavailable' RETURNING *)
  SELECT jsonb_agg(versions) INTO set_aside FROM versions;
  PERFORM pgquorum_internal.lock_reference_tables('ACCESS EXCLUSIVE');
  IF EXISTS (SELECT FROM pgquorum_internal.shard_move WHERE status IN ('pending', 'moving') AND chunk IS NOT NULL) THEN
    RAISE object_in_use USING MESSAGE = 'chunks are moving', HINT = 'Wait for system.rebalancing_status, or call system.cancel_rebalancing().';
  ELSIF EXISTS (SELECT FROM pgquorum_internal.tables_needing(g)) THEN
    IF NOT is_lost OR pgquorum_internal.group_status(g.id) <> 'unavailable' THEN
      RAISE object_in_use USING MESSAGE = format('shard group "%s" holds rows', name),
        HINT = format('Empty it with system.drain_shard_group(%L), or undistribute the tables. '
                      'If it is unavailable for good, force => true gives up its rows.', name);
    END IF;
    lost_chunks := pgquorum_internal.give_up_rows(g);
  END IF;
  DELETE FROM pgquorum_internal.shard_chunk WHERE group_id = g.id;  -- which no table uses
  UPDATE pgquorum_internal.shard_group SET active = false WHERE id = g.id;
  IF force THEN
    PERFORM pgquorum_internal.forget_group(g);
  END IF;
  INSERT INTO pgquorum_internal.shard_catalog_version
  SELECT * FROM jsonb_populate_recordset(NULL::pgquorum_internal.shard_catalog_version, set_aside);
  PERFORM pgquorum_internal.audit_shard_command('remove_shard_group', name, 'name=' || name, 'force=' || force::text,
                                                'lost_chunks=' || lost_chunks::text);
END
$$;
COMMENT ON FUNCTION system.remove_shard_group(text, boolean) IS
  'removes a shard group that holds no chunks; with force, at once and without cleaning its database, and also one that cannot be reached, whose rows are then lost';

CREATE VIEW system.shard_groups AS
SELECT name AS shard_group, CASE WHEN active THEN pgquorum_internal.group_status(id) ELSE 'leaving' END AS status,
       coalesce(chunks, 0) AS chunks, primary_node, nodes, hosts, ports,
       CASE pgquorum_internal.group_status(id) WHEN 'unavailable' THEN coalesce(refusal, 'it does not answer')
                                               WHEN 'resolving' THEN pgquorum_internal.pending_check(id) END AS reason
FROM pgquorum_internal.shard_group LEFT JOIN pgquorum_internal.shard_contact USING (key)
LEFT JOIN (SELECT group_id, count(*) AS chunks FROM pgquorum_internal.shard_chunk GROUP BY 1) counts ON group_id = id;
COMMENT ON VIEW system.shard_groups IS 'the shard groups of this database; their members are read every 10 seconds';
COMMENT ON COLUMN system.shard_groups.status IS
  'available, unavailable, resolving (it has yet to finish a commit, or to be checked after a restart), leaving, or unknown (on a standby, or without a resolver)';
COMMENT ON COLUMN system.shard_groups.reason IS 'why it is unavailable: its refusal, or the error of the connection; or what its check after a restart waits for';

REVOKE ALL ON FUNCTION pgquorum_internal.find_group, pgquorum_internal.ask_group_alone, pgquorum_internal.inspect_group,
  pgquorum_internal.record_shard_facts, pgquorum_internal.bind_group, pgquorum_internal.lock_reference_tables,
  pgquorum_internal.add_shard_node, pgquorum_internal.forget_group FROM PUBLIC;
GRANT EXECUTE ON FUNCTION pgquorum_internal.group_status, pgquorum_internal.pending_check TO pgquorum_monitor;
REVOKE ALL ON FUNCTION system.add_shard_group(text, text, boolean, boolean), system.alter_shard_group(text, text),
  system.adopt_shard_groups(), system.remove_shard_group(text, boolean) FROM PUBLIC;
GRANT EXECUTE ON FUNCTION system.add_shard_group(text, text, boolean, boolean), system.alter_shard_group(text, text),
  system.adopt_shard_groups(), system.remove_shard_group(text, boolean) TO pgquorum_admin;
REVOKE ALL ON FUNCTION pgquorum_internal.record_shard_contact, pgquorum_internal.original_group_answers,
  system.alter_shard_group(text, text, boolean) FROM PUBLIC;
GRANT EXECUTE ON FUNCTION system.alter_shard_group(text, text, boolean) TO pgquorum_admin;
REVOKE ALL ON system.shard_groups FROM PUBLIC;
GRANT SELECT ON system.shard_groups TO pgquorum_monitor;

-- sql/sharding/moves.sql
-- Distributed tables: the steps of the mover. Each commits at the source, the target and here as one transaction.

-- Returns the first line of shard_export().
CREATE FUNCTION pgquorum_internal.copy_batch(source integer, target integer, chunk integer, name text, copied bigint, advances boolean)
RETURNS jsonb LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp AS $$
DECLARE
  batch CONSTANT text := pgquorum_internal.at_group(source, format(
    'SELECT pgquorum_internal.shard_export(%s, %L, %s, %s)', chunk, name, copied, CASE WHEN advances THEN 1000000 ELSE 0 END));
BEGIN
  PERFORM pgquorum_internal.at_group(target, format(
    'SELECT pgquorum_internal.shard_import(%s, %L, %L)', chunk, name, content))
  FROM split_part(batch, E'\n', 2) content WHERE content <> '{"changes" : [], "rows" : []}';
  RETURN split_part(batch, E'\n', 1);
END
$$;

-- Locks the chunk's tables at both groups. Changes when the whole copy must start over: chunk 256 has no tables, so its mark
-- shows only a group's timeline and release.
CREATE FUNCTION pgquorum_internal.move_marks(chunk integer, source integer, target integer)
RETURNS text LANGUAGE sql SET search_path = pg_catalog, pg_temp AS $$
  SELECT pgquorum_internal.at_group(source, statement) || pgquorum_internal.at_group(target, statement)
  FROM format('SELECT pgquorum_internal.shard_mark(256), pgquorum_internal.shard_mark(%s)', chunk) statement
$$;

CREATE FUNCTION pgquorum_internal.start_move(m pgquorum_internal.shard_move, source_id integer, target_id integer) RETURNS void
LANGUAGE sql SET search_path = pg_catalog, pg_temp AS $$
  -- This move takes over what earlier ones of the chunk have left.
  UPDATE pgquorum_internal.shard_move SET capturing = false, staged = staged AND target <> m.target WHERE chunk = m.chunk;
  SELECT pgquorum_internal.at_group(target_id, format('SELECT pgquorum_internal.shard_create_chunk(%s)', m.chunk));
  UPDATE pgquorum_internal.shard_move
  SET status = 'moving', capturing = true, staged = true, copied = '{}', progress = 0, pending_changes = 0,
      marks = pgquorum_internal.move_marks(chunk, source_id, target_id), started_at = coalesce(started_at, now())
  WHERE id = m.id;
$$;

-- By table. Changes with each schema change, and when rows have gone to other blocks.
CREATE FUNCTION pgquorum_internal.table_marks(chunk integer, source integer, target integer) RETURNS jsonb
LANGUAGE sql SET search_path = pg_catalog, pg_temp AS $$
  SELECT coalesce(jsonb_object_agg(name, concat_ws(' ', t.xmin, original ->> name, copy ->> name)), '{}')
  FROM format('SELECT jsonb_object_agg(relname, relfilenode) FROM pg_class WHERE oid IN (SELECT pgquorum_internal.shard_tables(%s))', chunk) files,
       CAST(pgquorum_internal.at_group(source, files) AS jsonb) original, CAST(pgquorum_internal.at_group(target, files) AS jsonb) copy,
       pgquorum_internal.shard_table t, pgquorum_internal.chunk_name(t) name
  WHERE chunk < chunks
$$;

-- Starts the copy of each table that is new or has changed, and drops that of each that is gone. The others keep their progress.
-- True if there was one: its writers then wait until the step ends.
CREATE FUNCTION pgquorum_internal.refresh_move(m pgquorum_internal.shard_move, source_id integer, target_id integer) RETURNS boolean
LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp AS $$
DECLARE
  stale record;
BEGIN
  FOR stale IN
    SELECT name, format('%I.%I', pgquorum_internal.shard_schema(m.chunk), name) AS relation, definition
    FROM jsonb_each(m.copied -> 'marks') old (name, mark)
    FULL JOIN jsonb_each(pgquorum_internal.table_marks(m.chunk, source_id, target_id)) new (name, mark) USING (name)
    LEFT JOIN pgquorum_internal.shard_table ON 't' || id::text = name WHERE old.mark IS DISTINCT FROM new.mark
    ORDER BY id NULLS FIRST
  LOOP
    m.copied := m.copied - stale.name;
    PERFORM pgquorum_internal.at_group(target_id, 'DROP TABLE IF EXISTS ' || stale.relation);
    CONTINUE WHEN stale.definition IS NULL;
    PERFORM pgquorum_internal.define_at(target_id, ARRAY[m.chunk], stale.name, NULL, stale.definition);
    -- shard_capture() would empty the logs of the other tables too.
    PERFORM pgquorum_internal.at_group(source_id, format(
      'CREATE OR REPLACE TRIGGER move AFTER INSERT OR UPDATE OR DELETE ON %s FOR EACH ROW EXECUTE FUNCTION pgquorum_internal.shard_log_change(); '
      'ALTER TABLE %1$s ENABLE ALWAYS TRIGGER move; DELETE FROM pgquorum_internal.shard_change WHERE chunk_table = %1$L::regclass', stale.relation));
  END LOOP;
  IF FOUND THEN
    PERFORM pgquorum_internal.at_group(source_id,
      'DELETE FROM pgquorum_internal.shard_change WHERE NOT EXISTS (SELECT FROM pg_class WHERE oid = chunk_table)');
    UPDATE pgquorum_internal.shard_move
    SET copied = jsonb_set(m.copied, '{marks}', pgquorum_internal.table_marks(m.chunk, source_id, target_id)), progress = least(progress, 98)
    WHERE id = m.id;
  END IF;
  RETURN FOUND;
END
$$;
REVOKE ALL ON FUNCTION pgquorum_internal.table_marks, pgquorum_internal.refresh_move FROM PUBLIC;

-- Copies the changes of all tables, and more rows of the first that is not finished.
CREATE FUNCTION pgquorum_internal.advance_move(INOUT m pgquorum_internal.shard_move, source_id integer, target_id integer)
LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp AS $$
DECLARE
  name text;
  batch jsonb;
  finished boolean := true;
  done numeric := 0;
  total numeric := 0;
BEGIN
  m.pending_changes := 0;
  FOR name IN SELECT pgquorum_internal.chunk_name(t) FROM pgquorum_internal.shard_table t WHERE m.chunk < chunks ORDER BY id LOOP
    batch := pgquorum_internal.copy_batch(source_id, target_id, m.chunk, name, coalesce(m.copied -> name, '0')::bigint, finished);
    m.copied[name] := batch -> 'next';
    m.pending_changes := m.pending_changes + (batch -> 'pending')::bigint;
    finished := finished AND batch -> 'next' = '4294967295';
    done := done + least(batch -> 'next', batch -> 'blocks')::numeric;
    total := total + (batch -> 'blocks')::numeric;
  END LOOP;
  m.progress := CASE WHEN finished THEN 99 ELSE 98 * done / greatest(total, 1) END;
  UPDATE pgquorum_internal.shard_move SET (copied, pending_changes, progress) = (m.copied, m.pending_changes, m.progress) WHERE id = m.id;
END
$$;

CREATE FUNCTION pgquorum_internal.lock_source(chunk integer, source_id integer) RETURNS void
LANGUAGE sql SET search_path = pg_catalog, pg_temp AS $$
  SELECT pgquorum_internal.lock_chunk(chunk);
  -- The lock at the source also waits for commits whose sessions are gone.
  SELECT pgquorum_internal.at_group(source_id, format('SELECT pgquorum_internal.shard_mark(%s, true)', chunk));
$$;

-- False if transactions held the chunk for too long. The rows are compared while clients go on, and only the last changes
-- while they wait: the target logs what it makes of them.
CREATE FUNCTION pgquorum_internal.switch_chunk(m pgquorum_internal.shard_move, source_id integer, target_id integer) RETURNS boolean
LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp AS $$
DECLARE
  last_changes jsonb;
BEGIN
  -- A trial, so that a long transaction does not cause one comparison after another.
  BEGIN
    PERFORM pgquorum_internal.lock_source(m.chunk, source_id);
    RAISE SQLSTATE 'P0004';
  EXCEPTION WHEN SQLSTATE 'P0004' THEN
    NULL;  -- the rollback has released the locks
  END;
  PERFORM pgquorum_internal.at_group(target_id, format(
    'SELECT pgquorum_internal.shard_mark(%s, true); SELECT pgquorum_internal.shard_capture(%1$s, true)', m.chunk));
  PERFORM pgquorum_internal.check_copy(m.chunk, source_id, target_id);
  PERFORM pgquorum_internal.lock_source(m.chunk, source_id);
  last_changes := pgquorum_internal.chunk_digests(source_id, m.chunk, false);
  LOOP
    m := pgquorum_internal.advance_move(m, source_id, target_id);
    EXIT WHEN m.pending_changes = 0;
  END LOOP;
  PERFORM pgquorum_internal.check_digests(last_changes, pgquorum_internal.chunk_digests(target_id, m.chunk, false), false);
  PERFORM pgquorum_internal.at_group(source_id, format(
    'DELETE FROM pgquorum_internal.shard_owned WHERE chunk = %s; SELECT pgquorum_internal.shard_drop_chunk(%1$s)', m.chunk));
  PERFORM pgquorum_internal.at_group(target_id, format(
    'INSERT INTO pgquorum_internal.shard_owned VALUES (%s); SELECT pgquorum_internal.shard_capture(%1$s, false)', m.chunk));
  UPDATE pgquorum_internal.shard_chunk SET group_id = target_id WHERE chunk = m.chunk;
  UPDATE pgquorum_internal.shard_move SET status = 'complete', progress = 100, capturing = false, staged = false, finished_at = now()
  WHERE id = m.id;
  RETURN true;
EXCEPTION WHEN lock_not_available OR deadlock_detected THEN
  RETURN false;
END
$$;

-- One step of removing what failed moves and leaving groups have left. False if there is none for now.
CREATE FUNCTION pgquorum_internal.tidy_groups() RETURNS boolean
LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp SET lock_timeout = '200ms' AS $$
DECLARE
  g pgquorum_internal.shard_group;
  m pgquorum_internal.shard_move;
BEGIN
  FOR g IN SELECT * FROM pgquorum_internal.shard_group LOOP
    SELECT * INTO m FROM pgquorum_internal.shard_move
    WHERE status = 'failed' AND (capturing AND source = g.name OR staged AND target = g.name);
    BEGIN
      IF FOUND AND pgquorum_internal.group_status(g.id) = 'available' THEN
        PERFORM pgquorum_internal.at_group(g.id, format(CASE m.source WHEN g.name THEN 'SELECT pgquorum_internal.shard_capture(%s, false)'
                                                        ELSE 'SELECT pgquorum_internal.shard_drop_chunk(%s)' END, m.chunk));
        UPDATE pgquorum_internal.shard_move SET capturing = capturing AND source <> g.name, staged = staged AND target <> g.name
        WHERE id = m.id;
        RETURN true;
      ELSIF NOT g.active AND pgquorum_internal.ask_group_alone(g, 'SELECT pgquorum_internal.shard_branches()', 2000) = '' THEN
        PERFORM pgquorum_internal.ask_group_alone(g, format('SELECT pgquorum_internal.shard_unbind(%L)', g.key));
        PERFORM pgquorum_internal.forget_group(g);
        RETURN true;
      END IF;
    EXCEPTION WHEN lock_not_available OR connection_exception THEN
      NULL;  -- the other groups and the moves go on
    END;
  END LOOP;
  RETURN false;
END
$$;

CREATE FUNCTION pgquorum_internal.next_share(m pgquorum_internal.shard_move, idle boolean) RETURNS integer
LANGUAGE sql SET search_path = pg_catalog, pg_temp
AS $$ SELECT CASE WHEN m.strategy = 'aggressive' THEN 50 WHEN m.strategy = 'progressive' AND idle THEN least(m.share + 10, 50) ELSE 10 END $$;

-- A follower copies by itself. This paces and reports it.
CREATE FUNCTION pgquorum_internal.watch_follower(m pgquorum_internal.shard_move) RETURNS void
LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp AS $$
DECLARE
  streamed CONSTANT integer := (SELECT max(99 * backup_streamed / greatest(backup_total, 1)) FROM pg_stat_progress_basebackup
                                JOIN pg_stat_activity USING (pid) WHERE usename = 'pgquorum_replicator');
  health CONSTANT text := (SELECT coalesce(status, 'unknown') FROM system.cluster_health WHERE node_id = m.target);
BEGIN
  m.share := pgquorum_internal.next_share(m, NOT EXISTS (
    SELECT FROM pg_stat_activity WHERE backend_type = 'client backend' AND state = 'active'));
  m.status := CASE WHEN health = 'healthy' THEN 'complete' WHEN health IS NOT NULL OR streamed IS NOT NULL THEN 'moving'
                   WHEN m.target IN (SELECT node_id FROM system.expected_nodes WHERE NOT expired) THEN 'pending'
                   -- It may have just joined, which cluster_health shows a moment later.
                   WHEN m.target IN (SELECT node_id FROM system.topology) THEN 'moving' ELSE 'failed' END;
  m.progress := CASE m.status WHEN 'complete' THEN 100 ELSE greatest(m.progress, least(coalesce(streamed, 0), 99)) END;
  PERFORM pgquorum_internal.pace_copies(CASE WHEN m.status IN ('pending', 'moving') THEN m.share ELSE 0 END);
  UPDATE pgquorum_internal.shard_move
  SET (share, status, progress) = (m.share, m.status, m.progress), started_at = coalesce(started_at, now()),
      finished_at = CASE WHEN m.status IN ('complete', 'failed') THEN now() END,
      error = CASE m.status WHEN 'failed' THEN 'the node is no longer expected' END
  WHERE id = m.id AND (share, status, progress) <> (m.share, m.status, m.progress);
END
$$;

CREATE FUNCTION pgquorum_internal.current_move() RETURNS pgquorum_internal.shard_move
LANGUAGE sql SET search_path = pg_catalog, pg_temp
AS $$ SELECT * FROM pgquorum_internal.shard_move WHERE status IN ('pending', 'moving') ORDER BY id LIMIT 1 $$;

-- Returns the percent of its time in which the mover may work; 0 to wait a moment; NULL when nothing is left.
CREATE FUNCTION pgquorum_internal.move_step() RETURNS integer
LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp AS $$
DECLARE
  m pgquorum_internal.shard_move;
  source_id integer;
  target_id integer;
  blocked boolean := false;
BEGIN
  -- Other schema changes queue behind a step that waits for one.
  PERFORM set_config('lock_timeout', '200', true);
  BEGIN
    PERFORM pgquorum_internal.lock_layout();
  EXCEPTION WHEN lock_not_available THEN
    PERFORM pgquorum_internal.move_failed(SQLSTATE, 'a schema change is in progress');
    RETURN 0;
  END;
  m := pgquorum_internal.current_move();
  IF pgquorum_internal.tidy_groups() THEN
    RETURN 100;
  ELSIF m.id IS NULL THEN
    RETURN NULL;
  ELSIF m.chunk IS NULL THEN
    PERFORM pgquorum_internal.watch_follower(m);
    RETURN 0;
  ELSIF m.pending_changes > 10000000 THEN
    RAISE program_limit_exceeded USING MESSAGE = 'the chunk changes faster than it can be copied';
  END IF;
  source_id := (pgquorum_internal.find_group(m.source)).id;
  target_id := (pgquorum_internal.find_group(m.target)).id;
  -- Others queue behind a waiting step, so it waits briefly at first.
  PERFORM set_config('lock_timeout', least(50 + 10 * coalesce(extract(epoch FROM now() - m.failing_since), 0), 500)::int::text, true);
  m.share := pgquorum_internal.next_share(m, m.strategy = 'progressive' AND (
    SELECT bool_and(pgquorum_internal.at_group(id, 'SELECT pgquorum_internal.shard_is_idle()', false)::boolean)
    FROM unnest(ARRAY[source_id, target_id]) id));
  IF m.status = 'pending' OR m.marks <> pgquorum_internal.move_marks(m.chunk, source_id, target_id) THEN
    PERFORM pgquorum_internal.start_move(m, source_id, target_id);
    PERFORM pgquorum_internal.refresh_move(pgquorum_internal.current_move(), source_id, target_id);
  ELSIF NOT pgquorum_internal.refresh_move(m, source_id, target_id) THEN
    m := pgquorum_internal.advance_move(m, source_id, target_id);
    blocked := m.progress = 99 AND m.pending_changes = 0 AND NOT pgquorum_internal.switch_chunk(m, source_id, target_id);
  END IF;
  UPDATE pgquorum_internal.shard_move SET error = CASE WHEN blocked THEN 'waiting for transactions that use the chunk' END,
    failing_since = CASE WHEN blocked THEN coalesce(failing_since, now()) END WHERE id = m.id;
  UPDATE pgquorum_internal.shard_move SET share = m.share WHERE id >= m.id AND share <> m.share;
  RETURN CASE WHEN blocked THEN 0 WHEN m.pending_changes > 0 THEN 100 ELSE m.share END;
END
$$;

-- A step is tried again after a lock timeout, and for ten minutes after a failover or a lost connection.
CREATE FUNCTION pgquorum_internal.move_failed(code text, message text) RETURNS void
LANGUAGE sql SET search_path = pg_catalog, pg_temp AS $$
  UPDATE pgquorum_internal.shard_move m SET error = message, failing_since = coalesce(m.failing_since, now()),
    status = CASE WHEN code = '55P03' OR left(code, 2) IN ('08', '25', '40', '57')
                                         AND coalesce(m.failing_since, now()) > now() - interval '10 min' THEN m.status ELSE 'failed' END
  FROM pgquorum_internal.current_move() c WHERE m.id = c.id
$$;

-- For a resolver that sees no groups and no work. The first may be in a transaction that has not committed yet.
CREATE FUNCTION pgquorum_internal.retire_resolver() RETURNS boolean
LANGUAGE sql SET search_path = pg_catalog, pg_temp AS $$
  SELECT pgquorum_internal.lock_layout();
  SELECT true FROM pgquorum_internal.mark_database(false)
  WHERE NOT EXISTS (SELECT FROM pgquorum_internal.shard_group UNION ALL SELECT FROM pgquorum_internal.current_move() WHERE id IS NOT NULL);
$$;

-- For the resolver: work for the mover, open moves, failed moves, pending changes.
CREATE FUNCTION pgquorum_internal.move_figures() RETURNS text
LANGUAGE sql SET search_path = pg_catalog, pg_temp AS $$
  SELECT concat_ws(' ', count(*) FILTER (WHERE open OR capturing OR staged) + (SELECT count(*) FROM pgquorum_internal.shard_group WHERE NOT active),
                   count(*) FILTER (WHERE open), count(*) FILTER (WHERE status = 'failed' AND error <> 'canceled'),
                   coalesce(sum(pending_changes) FILTER (WHERE open), 0))
  FROM pgquorum_internal.shard_move, LATERAL (SELECT status IN ('pending', 'moving') AS open) state
$$;

REVOKE ALL ON FUNCTION pgquorum_internal.retire_resolver,
  pgquorum_internal.copy_batch, pgquorum_internal.move_marks, pgquorum_internal.start_move,
  pgquorum_internal.advance_move, pgquorum_internal.switch_chunk, pgquorum_internal.tidy_groups, pgquorum_internal.next_share,
  pgquorum_internal.watch_follower, pgquorum_internal.current_move, pgquorum_internal.move_step, pgquorum_internal.move_failed,
  pgquorum_internal.move_figures, pgquorum_internal.lock_source FROM PUBLIC;

-- sql/sharding/rebalancing.sql
-- Distributed tables: decides which chunks move where.

CREATE FUNCTION pgquorum_internal.begin_rebalancing(strategy text) RETURNS void
LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp AS $$
BEGIN
  IF strategy IS NULL OR strategy NOT IN ('gradual', 'aggressive', 'progressive') THEN
    RAISE invalid_parameter_value USING MESSAGE = format('unknown strategy "%s"', strategy), HINT = 'Use gradual, aggressive or progressive.';
  END IF;
  PERFORM pgquorum_internal.lock_layout();
  IF (pgquorum_internal.current_move()).id IS NOT NULL THEN
    RAISE object_in_use USING MESSAGE = 'a rebalancing is under way',
      HINT = 'Wait for system.rebalancing_status, or call system.cancel_rebalancing().';
  END IF;
  DELETE FROM pgquorum_internal.shard_move WHERE NOT capturing AND NOT staged;
  PERFORM pgquorum_internal.mark_database(true);
END
$$;

-- A group, by its own name or that of one of its nodes.
CREATE FUNCTION pgquorum_internal.group_of_node(node text) RETURNS text
LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp AS $$
DECLARE
  groups CONSTANT text[] := ARRAY(SELECT name FROM pgquorum_internal.shard_group WHERE active AND node = ANY (nodes || name) ORDER BY 1);
BEGIN
  IF node = ANY (groups) THEN
    RETURN node;
  ELSIF cardinality(groups) > 1 THEN
    RAISE ambiguous_parameter USING MESSAGE = format('several shard groups have a node "%s"', node),
      HINT = format('Name the group: %s.', array_to_string(groups, ' or '));
  ELSIF cardinality(groups) = 0 THEN
    RAISE undefined_object USING MESSAGE = format('there is no node or shard group "%s"', node), HINT = 'See system.shard_groups.';
  END IF;
  RETURN groups[1];
END
$$;

-- From the fullest source to the emptiest target. A table with n chunks has the numbers below n, so each n is evened out in turn.
-- Chunks that break a residency rule go first.
CREATE FUNCTION pgquorum_internal.plan_moves(sources text[], targets text[], drains boolean, strategy text) RETURNS void
LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp AS $$
DECLARE
  places text[] := '{}';  -- by chunk
  barred text[] := '{}';  -- by chunk: an array of the groups that may not hold it
  moved integer[] := '{}';
  size integer;
  c record;
BEGIN
  FOR c IN SELECT chunk, name FROM pgquorum_internal.shard_chunk JOIN pgquorum_internal.shard_group ON id = group_id LOOP
    places[c.chunk] := c.name;
    barred[c.chunk] := ARRAY(SELECT name FROM pgquorum_internal.shard_group WHERE NOT pgquorum_internal.may_hold(name, c.chunk));
    IF drains AND c.name = ANY (sources) THEN
      PERFORM pgquorum_internal.check_residency(c.chunk, targets);
    END IF;
  END LOOP;
  FOR size IN SELECT DISTINCT chunks FROM pgquorum_internal.shard_table ORDER BY 1 LOOP
    LOOP
      SELECT chunk, source, target INTO c
      FROM generate_series(0, size - 1) chunk, coalesce(places[chunk]) source,
           cardinality(array_positions(places[0:size - 1], source)) has,
           coalesce(source <> ALL (barred[chunk]::text[])) resides,
           LATERAL (SELECT target, cardinality(array_positions(places[0:size - 1], target)) AS fewest
                    FROM unnest(targets) target WHERE target <> ALL (barred[chunk]::text[]) ORDER BY 2, 1 LIMIT 1) emptiest
      WHERE source = ANY (sources) AND chunk <> ALL (moved) AND (drains OR NOT resides OR has > fewest + 1)
      ORDER BY resides, has DESC, chunk DESC LIMIT 1;
      EXIT WHEN NOT FOUND;
      INSERT INTO pgquorum_internal.shard_move (chunk, source, target, strategy) VALUES (c.chunk, c.source, c.target, strategy);
      places[c.chunk] := c.target;
      moved := moved || c.chunk;
    END LOOP;
  END LOOP;
  RAISE NOTICE '% chunks will move', cardinality(moved) USING HINT = 'Watch system.rebalancing_status.';
END
$$;

CREATE FUNCTION system.rebalance_data(from_nodes text[] DEFAULT NULL, to_node text DEFAULT NULL, strategy text DEFAULT 'gradual')
RETURNS void SECURITY DEFINER LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp AS $$
DECLARE
  groups text[];
  members text[];
BEGIN
  PERFORM pgquorum_internal.begin_rebalancing(strategy);
  groups := ARRAY(SELECT name FROM pgquorum_internal.shard_group WHERE active);
  members := ARRAY(SELECT node_id FROM system.cluster_members WHERE role IS DISTINCT FROM 'witness'
                   UNION SELECT node_id FROM system.expected_nodes WHERE role <> 'witness' AND NOT expired);
  IF to_node = ANY (members) AND to_node <> ALL (groups) AND coalesce(from_nodes, '{}') <@ members THEN
    INSERT INTO pgquorum_internal.shard_move (source, target, strategy) SELECT node_id, to_node, strategy FROM system.node_status;
    PERFORM pgquorum_internal.watch_follower(pgquorum_internal.current_move());
    RAISE NOTICE 'node "%" is a member of this cluster, and holds all of its rows', to_node
      USING DETAIL = 'The strategy paces its copy.', HINT = 'To divide the rows of distributed tables, add a node with the role shard.';
  ELSE
    PERFORM pgquorum_internal.plan_moves(ARRAY(SELECT pgquorum_internal.group_of_node(unnest(coalesce(from_nodes, groups)))),
      CASE WHEN to_node IS NULL THEN groups ELSE ARRAY[pgquorum_internal.group_of_node(to_node)] END, false, strategy);
  END IF;
  PERFORM pgquorum_internal.audit_shard_command('rebalance_data', to_node, 'from_nodes=' || from_nodes::text, 'to_node=' || to_node,
                                                'strategy=' || strategy);
END
$$;
COMMENT ON FUNCTION system.rebalance_data(text[], text, text) IS
  'starts to move chunks between shard groups until their numbers are even; NULL stands for all groups. For a new follower, paces its copy';

CREATE FUNCTION system.drain_shard_group(name text, strategy text DEFAULT 'gradual') RETURNS void SECURITY DEFINER
LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp AS $$
DECLARE
  source CONSTANT text := pgquorum_internal.group_of_node(name);
  others text[];
BEGIN
  PERFORM pgquorum_internal.begin_rebalancing(strategy);
  others := ARRAY(SELECT g.name FROM pgquorum_internal.shard_group g WHERE active AND g.name <> source);
  IF others = '{}' THEN
    RAISE object_not_in_prerequisite_state USING MESSAGE = 'there is no other shard group',
      HINT = 'Add one, or call system.undistribute_table().';
  END IF;
  PERFORM pgquorum_internal.plan_moves(ARRAY[source], others, true, strategy);
  PERFORM pgquorum_internal.audit_shard_command('drain_shard_group', source, 'name=' || name, 'strategy=' || strategy);
END
$$;
COMMENT ON FUNCTION system.drain_shard_group(text, text) IS 'starts to move all chunks of a shard group to the others';

CREATE FUNCTION system.move_chunk(chunk_id integer, to_node text, strategy text DEFAULT 'gradual') RETURNS void SECURITY DEFINER
LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp AS $$
BEGIN
  PERFORM pgquorum_internal.begin_rebalancing(strategy);
  IF NOT EXISTS (SELECT FROM pgquorum_internal.shard_chunk WHERE chunk = chunk_id) THEN
    RAISE undefined_object USING MESSAGE = format('there is no chunk %s', chunk_id), HINT = 'See system.chunks.';
  END IF;
  PERFORM pgquorum_internal.check_residency(chunk_id, ARRAY[pgquorum_internal.group_of_node(to_node)]);
  INSERT INTO pgquorum_internal.shard_move (chunk, source, target, strategy)
  SELECT chunk, name, target, strategy
  FROM pgquorum_internal.shard_chunk JOIN pgquorum_internal.shard_group ON id = group_id, pgquorum_internal.group_of_node(to_node) target
  WHERE chunk = chunk_id AND name <> target;
  PERFORM pgquorum_internal.audit_shard_command('move_chunk', to_node, 'chunk_id=' || chunk_id::text, 'to_node=' || to_node, 'strategy=' || strategy);
END
$$;
COMMENT ON FUNCTION system.move_chunk(integer, text, text) IS 'starts to move one chunk to a shard group';

CREATE FUNCTION system.cancel_rebalancing() RETURNS void SECURITY DEFINER
LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp AS $$
BEGIN
  PERFORM pgquorum_internal.lock_layout();
  PERFORM pgquorum_internal.pace_copies(0);
  UPDATE pgquorum_internal.shard_move SET status = 'failed', error = 'canceled', finished_at = now() WHERE status IN ('pending', 'moving');
  PERFORM pgquorum_internal.audit_shard_command('cancel_rebalancing', NULL);
END
$$;
COMMENT ON FUNCTION system.cancel_rebalancing() IS 'stops the moves that are not complete; their chunks stay where they are';

CREATE VIEW system.rebalancing_status AS
SELECT chunk AS chunk_id, source AS source_node, target AS target_node, progress, status, strategy, share AS duty_percent,
       pending_changes, started_at, finished_at, error
FROM pgquorum_internal.shard_move ORDER BY id;
COMMENT ON VIEW system.rebalancing_status IS 'the moves of the latest rebalancing, in their order';
COMMENT ON COLUMN system.rebalancing_status.chunk_id IS 'NULL for the copy of a follower';
COMMENT ON COLUMN system.rebalancing_status.progress IS 'percent';
COMMENT ON COLUMN system.rebalancing_status.status IS 'pending, moving, complete or failed';
COMMENT ON COLUMN system.rebalancing_status.duty_percent IS 'the share of time in which the copy runs';
COMMENT ON COLUMN system.rebalancing_status.error IS 'why it failed, or what it waits for';

REVOKE ALL ON FUNCTION pgquorum_internal.begin_rebalancing, pgquorum_internal.group_of_node, pgquorum_internal.plan_moves FROM PUBLIC;
REVOKE ALL ON FUNCTION system.rebalance_data(text[], text, text), system.drain_shard_group(text, text),
  system.move_chunk(integer, text, text), system.cancel_rebalancing() FROM PUBLIC;
GRANT EXECUTE ON FUNCTION system.rebalance_data(text[], text, text), system.drain_shard_group(text, text),
  system.move_chunk(integer, text, text), system.cancel_rebalancing() TO pgquorum_admin;
REVOKE ALL ON system.rebalancing_status FROM PUBLIC;
GRANT SELECT ON system.rebalancing_status TO pgquorum_monitor;

-- sql/sharding/shard_backups.sql
-- Distributed tables: what a coordinator does with the backups of a group's cluster, and of its own.

-- The first value of a statement, which runs as a superuser in a transaction of its own. NULL in a database without the extension.
CREATE FUNCTION pgquorum_internal.ask_database(database name, statement text) RETURNS text STRICT
LANGUAGE c AS '$libdir/pgquorum_sharding', 'pgquorum_ask_database';

-- Only for a login that could read and write the same files by itself.
CREATE FUNCTION pgquorum_internal.shard_configure_backup(number integer, repository text, encrypt boolean, timeout interval) RETURNS void
SECURITY DEFINER LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp AS $$
DECLARE
  verb CONSTANT text := CASE number WHEN 1 THEN 'configure_backup' ELSE 'configure_second_repository' END;
BEGIN
  IF NOT (pg_has_role(session_user, 'pg_read_server_files', 'USAGE') AND pg_has_role(session_user, 'pg_write_server_files', 'USAGE')) THEN
    RAISE insufficient_privilege USING MESSAGE = format('role "%s" may not choose the backup repository', session_user),
      HINT = format('At the group, call system.%s(), or run GRANT pg_read_server_files, pg_write_server_files TO %I '
                    'and repeat this call.', verb, session_user);
  END IF;
  PERFORM pgquorum_internal.ask_database('postgres', format('SELECT system.%I(%L, %L, %L)', verb, repository, encrypt, timeout));
END
$$;

-- Holds back the one-phase commits of all coordinators at this server, for 10 s at most (sharding/barrier.h).
CREATE FUNCTION pgquorum_internal.shard_close_barrier() RETURNS bigint
LANGUAGE c AS '$libdir/pgquorum_sharding', 'pgquorum_shard_close_barrier';
-- In any session. False if it has opened by itself.
CREATE FUNCTION pgquorum_internal.shard_open_barrier(closure bigint) RETURNS boolean STRICT
LANGUAGE c AS '$libdir/pgquorum_sharding', 'pgquorum_shard_open_barrier';
REVOKE ALL ON FUNCTION pgquorum_internal.shard_close_barrier, pgquorum_internal.shard_open_barrier FROM PUBLIC;
GRANT EXECUTE ON FUNCTION pgquorum_internal.shard_close_barrier, pgquorum_internal.shard_open_barrier TO pgquorum_shard;

-- The scheduled restore points of a coordinator have names of this form.
CREATE FUNCTION pgquorum_internal.scheduled_points(coordinator_cluster text) RETURNS SETOF system.restore_points
LANGUAGE sql SET search_path = pg_catalog, pg_temp
AS $$ SELECT * FROM system.restore_points WHERE name LIKE 'scheduled-%Z-' || left(coordinator_cluster, 8) AND NOT pinned $$;

-- Takes them off the list, which has room for few. They stay in the WAL.
CREATE FUNCTION pgquorum_internal.shard_drop_scheduled_points(coordinator_cluster text, kept text) RETURNS void SECURITY DEFINER
LANGUAGE sql SET search_path = pg_catalog, pg_temp AS $$
  SELECT count(system.drop_restore_point(name)::text) FROM pgquorum_internal.scheduled_points(coordinator_cluster) WHERE name IS DISTINCT FROM kept
$$;

-- `points` says for each scheduled one whether it is archived; this call sends it on its way.
-- What this cluster's own shard groups lack is left out, or two coordinators could wait for each other.
CREATE FUNCTION pgquorum_internal.shard_backup_state(coordinator_cluster text) RETURNS jsonb SECURITY DEFINER
LANGUAGE sql SET search_path = pg_catalog, pg_temp AS $$
  SELECT pg_switch_wal() FROM pgquorum_internal.scheduled_points(coordinator_cluster)
  WHERE pg_walfile_name(lsn) = pg_walfile_name(pg_current_wal_insert_lsn());
  SELECT jsonb_build_object(
    'cluster_id', cluster_id, 'repositories', ARRAY(SELECT r FROM system.backup_repositories r ORDER BY number),
    'problem', CASE WHEN problem NOT LIKE 'shard groups: %' THEN problem END,
    'recoverable', EXISTS (SELECT FROM system.recovery_windows WHERE is_open),
    'points', (SELECT coalesce(jsonb_object_agg(name, (lsn <= archived_lsn) IS TRUE), '{}') FROM pgquorum_internal.scheduled_points(coordinator_cluster)))
  FROM system.node_status LEFT JOIN system.backup_status ON true
$$;

REVOKE ALL ON FUNCTION pgquorum_internal.ask_database, pgquorum_internal.shard_configure_backup, pgquorum_internal.scheduled_points,
  pgquorum_internal.shard_drop_scheduled_points, pgquorum_internal.shard_backup_state FROM PUBLIC;
GRANT EXECUTE ON FUNCTION pgquorum_internal.shard_configure_backup, pgquorum_internal.shard_drop_scheduled_points,
  pgquorum_internal.shard_backup_state TO pgquorum_shard;

-- sql/sharding/backups.sql
-- Distributed tables: a cluster and the shard groups of all its databases are backed up as one system
-- (docs/design/0053-distributed-tables.md).

-- All groups, with the first value of a statement at each, unless that is NULL. Raises if a group does not serve its coordinator.
CREATE FUNCTION pgquorum_internal.ask_all_groups(statement text)
RETURNS TABLE (database name, g pgquorum_internal.shard_group, answer text, has_residency boolean)
LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp AS $$
DECLARE
  query CONSTANT text := format(
    'SELECT jsonb_agg(jsonb_build_array(s, pgquorum_internal.at_group(id, %L, false), EXISTS (SELECT FROM pgquorum_internal.shard_residency)) '
    'ORDER BY name) FROM pgquorum_internal.shard_group s WHERE active', statement);
  groups jsonb;
BEGIN
  FOR database IN SELECT datname FROM pg_database
                  WHERE datconnlimit <> -2 AND 'pgquorum_coordinator'::regrole IN (SELECT grantee FROM aclexplode(datacl)) ORDER BY 1 LOOP
    -- An older snapshot could miss a group.
    IF database = current_database() AND current_setting('transaction_isolation') LIKE 'read %' THEN
      EXECUTE query INTO groups;
    ELSE
      groups := pgquorum_internal.ask_database(database, query);
    END IF;
    RETURN QUERY SELECT database, jsonb_populate_record(NULL::pgquorum_internal.shard_group, item -> 0), item ->> 1, (item -> 2)::boolean
                 FROM jsonb_array_elements(groups) item;
  END LOOP;
END
$$;

-- Keeps every transaction of this server from committing at a group.
CREATE FUNCTION pgquorum_internal.hold_all_commits(held boolean) RETURNS void STRICT
LANGUAGE c AS '$libdir/pgquorum_sharding', 'pgquorum_hold_all_commits';
-- Has the groups' backups checked at once.
CREATE FUNCTION pgquorum_internal.wake_backup_check() RETURNS void
LANGUAGE c AS '$libdir/pgquorum_sharding', 'pgquorum_wake_backup_check';

-- `closures` has what shard_close_barrier() returned, by the key of the group. False unless all were still closed.
CREATE FUNCTION pgquorum_internal.open_barriers(groups pgquorum_internal.shard_group[], closures jsonb) RETURNS boolean
LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp AS $$
DECLARE
  g pgquorum_internal.shard_group;
  held boolean := true;
BEGIN
  FOR g IN SELECT * FROM unnest(groups) WHERE closures ? key LOOP
    BEGIN
      IF pgquorum_internal.ask_group_alone(g, format('SELECT pgquorum_internal.shard_open_barrier(%L)', closures ->> g.key), 3000) <> 't' THEN
        held := false;
      END IF;
    EXCEPTION WHEN OTHERS THEN
      held := false;
    END;
  END LOOP;
  RETURN held;
END
$$;
REVOKE ALL ON FUNCTION pgquorum_internal.open_barriers FROM PUBLIC;

-- Here first, while nothing commits at a group: then the points agree on every distributed transaction, and the sequences here are
-- not behind the rows there. The records after them tell a restore where each cluster has its point (cli/backup/common_point.h).
CREATE FUNCTION pgquorum_internal.mark_restore_point(point text, pinned boolean) RETURNS pg_lsn
LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp SET lock_timeout = '2s' AS $$
DECLARE
  call CONSTANT text := format('pgquorum_internal.shard_restore_point(%L, %L, ', point, pinned);
  points jsonb;
  own pg_lsn;
  with_barrier pgquorum_internal.shard_group[];
  closures jsonb := '{}';
  member record;
BEGIN
  -- A group that also coordinates does not pass the point on: it could come back.
  IF current_setting('role') = 'pgquorum_shard'
     OR (SELECT count(*) FROM pgquorum_internal.ask_all_groups('SELECT ' || call || 'true)')) = 0 THEN
    RETURN pg_create_restore_point(point);
  END IF;
  -- For the commits that standbys coordinate. A group of release 0.2.0 has none.
  with_barrier := ARRAY(SELECT g FROM pgquorum_internal.ask_all_groups($q$SELECT to_regproc('pgquorum_internal.shard_close_barrier')$q$)
                        WHERE answer IS NOT NULL);
  PERFORM pgquorum_internal.hold_all_commits(true);
  BEGIN
    FOR member IN SELECT g FROM unnest(with_barrier) g LOOP
      closures[(member.g).key] := to_jsonb(pgquorum_internal.ask_group_alone(member.g, 'SELECT pgquorum_internal.shard_close_barrier()', 3000));
    END LOOP;
    PERFORM pgquorum_internal.fusion_cut();
    own := pg_create_restore_point(point);
    points := (SELECT jsonb_build_object(cluster_id, own) FROM system.node_status);
    FOR member IN SELECT g FROM pgquorum_internal.ask_all_groups(NULL) LOOP
      points := pgquorum_internal.ask_group_alone(member.g, format(
        $q$SELECT jsonb_build_object(id, CASE WHEN NOT %L::jsonb ? id THEN %s false) END)
           FROM split_part(pgquorum_internal.shard_facts() ->> 'database', '/', 1) id$q$, points, call), 3000)::jsonb || points;
    END LOOP;
  EXCEPTION WHEN OTHERS OR query_canceled THEN
    PERFORM pgquorum_internal.open_barriers(with_barrier, closures);
    RAISE;
  END;
  IF NOT pgquorum_internal.open_barriers(with_barrier, closures) THEN
    RAISE lock_not_available USING MESSAGE = 'a shard group did not hold back its commits until the restore point was complete',
      HINT = 'Try again with another name.';
  END IF;
  PERFORM pgquorum_internal.hold_all_commits(false);
  PERFORM pg_create_restore_point(format('shard:%s %s %s %s', own, count(*) OVER (), replace(key, cluster_id, 'coordinator'), value))
  FROM jsonb_each_text(points), system.node_status;
  RETURN own;
END
$$;

-- After this cluster has left `former` as its first or second repository. A group keeps a repository of its own.
CREATE FUNCTION pgquorum_internal.configure_group_backups(number integer, former text, repository text, encrypt boolean, timeout interval)
RETURNS void LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp AS $$
DECLARE
  done text[] := ARRAY(SELECT cluster_id FROM system.node_status);
  member record;
  state jsonb;
  present jsonb;
  hint text;
  detail text;
BEGIN
  -- A standby cluster cannot reach the groups. A group that also coordinates does not pass the call on: it could come back.
  IF pg_is_in_recovery() OR (SELECT backend_type FROM pg_stat_activity WHERE pid = pg_backend_pid()) = 'pgquorum sharding call' THEN
    RETURN;
  END IF;
  FOR member IN SELECT * FROM pgquorum_internal.ask_all_groups(NULL) LOOP
    BEGIN
      -- Through the group's own database, so that a copy of the coordinator is refused.
      state := pgquorum_internal.ask_database(member.database, format(
        'SELECT pgquorum_internal.at_group(%s, %L, false)', (member.g).id, 'SELECT pgquorum_internal.shard_backup_state(NULL)'));
      CONTINUE WHEN state ->> 'cluster_id' = ANY (done);
      done := done || (state ->> 'cluster_id');
      present := state -> 'repositories' -> (number - 1);
      CONTINUE WHEN present IS NULL AND repository IS NULL
                 OR present @> jsonb_build_object('repository', repository, 'encrypted', encrypt IS TRUE) AND state ->> 'problem' IS NULL;
      IF present IS NOT NULL AND (member.has_residency OR (present ->> 'repository' IN (former, repository)) IS NOT TRUE) THEN
        RAISE NOTICE 'shard group "%" keeps its own repository', (member.g).name;
      ELSIF member.has_residency THEN
        RAISE object_not_in_prerequisite_state USING MESSAGE = 'its database has rules of data residency',
          HINT = 'At the group, make this call with a repository where its rows may be stored.';
      ELSE
        PERFORM pgquorum_internal.ask_group_alone(member.g, format('SELECT pgquorum_internal.shard_configure_backup(%s, %L, %L, %L)',
          number, repository, encrypt, timeout), least(extract(epoch FROM coalesce(timeout, '3 min')) + 10, 86400)::integer * 1000);
      END IF;
    EXCEPTION WHEN OTHERS THEN
      GET STACKED DIAGNOSTICS hint = PG_EXCEPTION_HINT, detail = PG_EXCEPTION_DETAIL;
      RAISE WARNING 'could not configure the backups of shard group "%": %', (member.g).name, SQLERRM
        USING ERRCODE = SQLSTATE, DETAIL = concat_ws(' ', nullif(detail, ''), 'Without them, its rows cannot be restored.'),
              HINT = coalesce(nullif(hint, ''), 'Remove the cause, and repeat this call.');
    END;
  END LOOP;
  IF FOUND THEN
    PERFORM pgquorum_internal.wake_backup_check();
  END IF;
END
$$;

-- shard_backup_state() of each group, and of this cluster with NULL for a name.
CREATE FUNCTION pgquorum_internal.backup_states() RETURNS TABLE (name text, state jsonb)
LANGUAGE sql SET search_path = pg_catalog, pg_temp AS $$
  SELECT NULL, pgquorum_internal.shard_backup_state(cluster_id) FROM system.node_status
  UNION ALL
  SELECT format('"%s" of database "%s"', (g).name, database), answer::jsonb
  FROM system.node_status, pgquorum_internal.ask_all_groups(format('SELECT pgquorum_internal.shard_backup_state(%L)', cluster_id))
$$;

-- Makes a common restore point if the last is older than `age`. Returns a problem, "starting", or NULL if all can be restored.
CREATE FUNCTION pgquorum_internal.check_shard_backups(age interval) RETURNS text
LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp AS $$
DECLARE
  own CONSTANT text := (SELECT cluster_id FROM system.node_status);
  seen record;
BEGIN
  WITH states AS MATERIALIZED (SELECT * FROM pgquorum_internal.backup_states()),
  points AS (SELECT key, count(*) FILTER (WHERE value::boolean) = (SELECT count(*) FROM states) AS common, bool_and(value::boolean) AS archived
             FROM states, jsonb_each(state -> 'points') GROUP BY key)
  SELECT count(name) AS groups, bool_and((state -> 'recoverable')::boolean) AS recoverable,
         min(name || CASE WHEN state -> 'repositories' -> 0 IS NULL THEN ' has no backups; see system.configure_backup()'
                          WHEN state ->> 'problem' IS NOT NULL THEN ': ' || (state ->> 'problem')
                          WHEN state -> 'repositories' -> 1 IS NULL AND EXISTS (SELECT FROM system.backup_repositories WHERE number = 2)
                            THEN ' has no second repository; see system.configure_second_repository()' END) AS problem,
         (SELECT max(key) FROM points WHERE common) AS common, (SELECT bool_and(archived) IS NOT FALSE FROM points) AS archived
  INTO seen FROM states;
  IF seen.groups = 0 THEN
    RETURN NULL;
  END IF;
  IF seen.recoverable AND seen.archived AND NOT EXISTS (
       SELECT FROM system.restore_points WHERE name = seen.common AND created_at BETWEEN now() - age AND now()) THEN
    PERFORM pgquorum_internal.shard_drop_scheduled_points(own, seen.common);
    PERFORM FROM pgquorum_internal.ask_all_groups(format('SELECT pgquorum_internal.shard_drop_scheduled_points(%L, %L)', own, seen.common));
    PERFORM system.create_restore_point(to_char(clock_timestamp() AT TIME ZONE 'UTC', '"scheduled-"YYYYMMDD"T"HH24MISS.MS"Z-"') || left(own, 8));
    PERFORM FROM pgquorum_internal.backup_states();
  END IF;
  RETURN coalesce(seen.problem, CASE WHEN seen.common IS NULL OR NOT seen.recoverable THEN 'starting' END);
END
$$;

-- For pgquorum restore, when all is at a common restore point. `addresses` has "host=… port=…" for the key of each group.
CREATE FUNCTION pgquorum_internal.adopt_restored_groups(addresses jsonb) RETURNS void
LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp AS $$
BEGIN
  PERFORM system.alter_shard_group(name, conninfo || $q$ hostaddr='' $q$ || (addresses ->> key), true) FROM pgquorum_internal.shard_group WHERE active;
  PERFORM pgquorum_internal.check_adoption(g, false), pgquorum_internal.roll_back_former_branches(g) FROM pgquorum_internal.shard_group g WHERE active;
  PERFORM system.adopt_shard_groups();
END
$$;

REVOKE ALL ON FUNCTION pgquorum_internal.ask_all_groups, pgquorum_internal.hold_all_commits, pgquorum_internal.wake_backup_check,
  pgquorum_internal.configure_group_backups, pgquorum_internal.backup_states, pgquorum_internal.check_shard_backups,
  pgquorum_internal.adopt_restored_groups FROM PUBLIC;

-- sql/sharding/transactions.sql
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
