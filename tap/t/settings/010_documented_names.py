#!/usr/bin/python3
"""Every documented setting under its documented name: ALTER SYSTEM, SET, SHOW, errors, privileges and system.settings."""
import contextlib
import re

import psycopg2

from pgquorum_tap import main
from pgquorum_tap.waiting import wait_for

# As the manual for administrators spells them, with what SHOW gives afterwards, or with the SQLSTATE.
MANUAL = (
    ("ALTER SYSTEM SET ha_mode = 'active_passive';", "active_passive"),
    ("ALTER SYSTEM SET synchronous_standby_names = 'standby1';", "standby1"),
    ("ALTER SYSTEM SET failover_mode = 'automatic';", "automatic"),
    ("ALTER SYSTEM SET ha_mode = 'active_active';", "active_active"),
    ("ALTER SYSTEM SET min_quorum_size = 2;  -- (N/2 + 1)", "2"),
    ("ALTER SYSTEM SET read_from_followers = true;", "on"),
    ("ALTER SYSTEM SET ha_mode = 'multi_region';", "multi_region"),
    ("ALTER SYSTEM SET inter_region_replication = 'async';", "async"),
    ("ALTER SYSTEM SET region_failover_priority = 'us-west,us-east';", "42704"),  # regions/001 defines them first
    ("ALTER SYSTEM SET fencing_mode = 'automatic';", "automatic"),
    ("ALTER SYSTEM SET fencing_method = 'power_management'; -- or 'network_isolation'", "power_management"),
    ("ALTER SYSTEM SET load_balance_mode = 'round_robin';", "round_robin"),
    ("ALTER SYSTEM SET load_balance_mode = 'least_connections';", "least_connections"),
    ("ALTER SYSTEM SET load_balance_mode = 'weighted';", "weighted"),
    ("ALTER SYSTEM SET load_balance_mode = 'health_based';", "health_based"),
    ("ALTER SYSTEM SET lb_min_health_score = 80;", "80"),
    ("ALTER SYSTEM SET query_routing = 'read_write_split';", "read_write_split"),
    ("SET SESSION read_from_leader = true;", "on"),
    ("ALTER SYSTEM SET distributed_query = true;", "on"),
    ("SET SESSION parallel_workers = 4;", "4"),
    ("ALTER SYSTEM SET distributed_query_threshold = 1000; -- rows", "1000"),
    ("ALTER SYSTEM SET election_timeout_ms = 10000;", "10000"),
    ("ALTER SYSTEM SET wal_sender_buffer_size = '128MB';", "128MB"),
    ("ALTER SYSTEM SET wal_compression = true;", "pglz"),
)
CHANGED = "SELECT name FROM system.settings WHERE source = 'cluster'"
# A key, its value, and what SHOW gives; the setting behind it, and its value.
CONVERTED = (
    *((key, "true", "on", "ha_mode", "rac") for key in ("rac.enabled", "rac.cache_fusion.enabled", "rac.grd.enabled")),
    *((key, "true", "on", "ha_mode", "multi_region") for key in ("geo_replication", "geo_replication.enabled")),
    ("ha.mode", "'multi_region'", "multi_region", "ha_mode", "multi_region"),
    ("geo_replication.auto_failover", "true", "on", "region_failover", "automatic"),
    ("standby.auto_failover_enabled", "true", "on", "region_failover", "automatic"),
    ("geo_replication.enable_compression", "false", "off", "pgquorum.replication_compression", "none"),
    ("default_consistency", "'Regional'", "regional", "pgquorum.read_level", "regional"),
    ("batch_timeout", "'50ms'", "50ms", "pgquorum.replication_batch_timeout", "50ms"),
    ("rto.target_seconds", 240, "240", "rto_target", "4min"),
    ("rpo.target_seconds", "'2min'", "120", "rpo_target", "2min"),
    ("max_acceptable_data_loss_seconds", 301, "301s", "rpo_max", "301s"),
    ("switchover_timeout_seconds", 300, "300", "switchover_timeout", "5min"),
    ("backup.parallel_workers", 2, "2", "backup_parallel_workers", "2"),
    ("compression_enabled", "false", "off", "backup_compression_level", "0"),
    ("max_backup_rate_mbps", 500, "500", "backup_max_rate", "500MB"),
    ("rac.interconnect.bandwidth", "'100Gbps'", "100000Mbps", "pgquorum.fusion_bandwidth", "100000"),
    ("rac.interconnect.enable_compression", "true", "on", "pgquorum.fusion_compression", "on"),
    ("rac.interconnect.heartbeat_interval", "'1s'", "1s", "pgquorum.fusion_heartbeat_interval", "1s"),
    ("load_balancing.mode", "'health_based'", "health_based", "load_balance_mode", "health_based"),
    ("PGPOOL_MAX_CONNECTIONS", 200, "200", "router_max_clients", "200"),
    ("replication.mode", "'SemiSync'", "semi_sync", "replication_mode", "semi_sync"),
    ("replication.enable_compression", "true", "on", "pgquorum.wal_stream_compression", "all"),
    ("replication_timeout", "'11s'", "11s", "dead_voter_timeout", "11s"),
)


def three_nodes(test):
    return test.cluster()


class Session(contextlib.closing):
    def __init__(self, cluster, node=None):
        self.connection = cluster.admin(node)
        super().__init__(self.connection)

    def __enter__(self):
        return self

    def run(self, statement):
        with self.connection.cursor() as cursor:
            cursor.execute(statement)
            return cursor.fetchall() if cursor.description else None

    def show(self, name):
        return self.run(f"SHOW {name}")[0][0]

    def error(self, statement):
        try:
            self.run(statement)
        except psycopg2.Error as error:
            return error.diag
        raise AssertionError(f"no error from {statement}")


def auto_conf(cluster):
    lines = [line for node in cluster.nodes.values() for line in (node.data / "postgresql.auto.conf").read_text().splitlines()]
    return [line for line in lines if not line.startswith("#")]


def every_statement_of_the_manual(test, cluster):
    before = auto_conf(cluster)
    for node in (cluster.await_primary(), cluster.standbys()[0]):
        for statement, expected in MANUAL:
            name = re.search(r"(\w+) =", statement).group(1)
            with Session(cluster, node) as session:
                if expected in ("0A000", "42704"):
                    assert session.error(statement).sqlstate == expected, statement
                    continue
                shown = "preferred_standbys" if name == "synchronous_standby_names" else name
                original = session.show(shown)
                session.run(statement)
                wait_for(lambda: session.show(shown) == expected, f"{shown} is {expected} on {node}")
                assert auto_conf(cluster) == before, statement
                session.run(f"RESET {name}" if statement.startswith("SET") else f"ALTER SYSTEM RESET {name}")
                wait_for(lambda: session.show(shown) == original, f"{shown} is {original} again on {node}")
    assert cluster.sql(CHANGED) == []


def keys_of_the_configuration_files(test, cluster):
    with Session(cluster, cluster.standbys()[0]) as session, Session(cluster) as primary:
        for key, value, setting, shown in (
                ("fencing_method", "'power_management'", "fencing_method", "power_management"),
                ("fencing_method", "'network_isolation'", "fencing_method", "network_isolation"),
                ("failover_mode", "'Manual'", "automatic_failover", "off"),
                ("auto_failover", "true", "failover_mode", "automatic"),
                ("auto_failover_enabled", "false", "failover_mode", "manual"),
                ("promote_to_primary_on_failure", "true", "automatic_failover", "on"),
                ("failover_timeout", "5000", "failure_timeout", "5s"),
                ("heartbeat_interval", "200", "pgquorum.heartbeat_interval", "200ms"),
                ("failover_timeout_ms", "30000", "failure_timeout", "30s"),
                ("leader_election_timeout", "'10s'", "appointment_timeout", "10s"),
                ("replication_mode", "'asynchronous'", "replication_mode", "async"),
                ("replication_mode", "'SemiSync'", "replication_mode", "semi_sync"),
                ("replication_mode", "'synchronous'", "replication_mode", "quorum")):
            session.run(f"ALTER SYSTEM SET {key} = {value}")
            assert session.show(setting) == shown, key
            wait_for(lambda: primary.run(f"SELECT current_setting('{setting}')") == [(shown,)], f"{key} on the primary")
        for name in ("heartbeat_interval", "auto_failover", "failover_timeout", "leader_election_timeout", "replication_mode",
                     "fencing_method"):
            session.run(f"ALTER SYSTEM RESET {name}")
        assert session.run(CHANGED) == []


def keys_of_cache_fusion_and_backups(_, cluster):
    with Session(cluster, cluster.standbys()[0]) as session:
        for key, value, setting in (
                ("block_transfer_timeout", "100ms", "fusion_transfer_timeout"), ("enable_adaptive_dop", "off", "adaptive_dop"),
                ("transfer_timeout", "30s", "fusion_transfer_timeout"), ("heartbeat_timeout", "5s", "fusion_heartbeat_timeout"),
                ("load_balance_interval", "5min", "fusion_remaster_interval"), ("num_sync_replicas", "1", "synchronous_acks"),
                ("max_block_transfers_per_sec", "100000", "fusion_max_transfer_rate"),
                ("remaster_threshold", "1000", "fusion_remaster_threshold"), ("max_acceptable_seconds", "601s", "rto_max"),
                ("recovery_timeout", "601s", "fusion_recovery_timeout"), ("compression_level", "3", "backup_compression_level"),
                ("checkpoint_interval", "301s", "fusion_checkpoint_timeout"), ("daily_backups", "8", "backup_keep_daily"),
                ("weekly_backups", "5", "backup_keep_weekly"), ("monthly_backups", "13", "backup_keep_monthly"),
                ("yearly_backups", "4", "backup_keep_yearly"),
                ("backup_frequency_seconds", "3601s", "backup_incremental_interval")):
            session.run(f"ALTER SYSTEM SET {key} = '{value}'")
            session.run("SELECT pg_reload_conf()")
            wait_for(lambda: session.show(f"pgquorum.{setting}") == value, f"{key} sets {setting}")
            session.run(f"ALTER SYSTEM RESET {key}")
        for key, value, line in (
                ("shared_storage_path", "'/mnt/shared'", "storage = '/mnt/shared'"), ("cache_size_mb", 4096, "cache = '4194304'"),
                ("global_cache_size", 10737418240, "cache = '10485760'"), ("global_cache_size", "'2GB'", "cache = '2GB'"),
                ("affinity_decay", 0.9, "affinity_decay = '90'"), ("max_message_size", 32768, "max_message_size = '32'"),
                ("affinity_enabled", "off", "affinity = 'off'"), ("auto_load_balance", "off", "auto_balance = 'off'"),
                ("auto_remaster", "off", "auto_remaster = 'off'"), ("proactive_balancing", "off", "balancing = 'off'"),
                ("cpu_cores", 16, "capacity = '16'"), ("network_bandwidth_mbps", 10000, "bandwidth = '10000'"),
                ("parallel_recovery_threads", 8, "recovery_parallelism = '8'"), ("protocol", "'TCP'", "protocol = 'TCP'"),
                ("load_imbalance_threshold", 0.25, "imbalance_threshold = '25'"),
                ("total_memory_gb", 64, "cache = '16777216kB'")):
            session.run(f"ALTER SYSTEM SET {key} = {value}")
            assert f"pgquorum.fusion_{line}" in auto_conf(cluster), key
            session.run(f"ALTER SYSTEM RESET {key}")
        session.run("SELECT pg_reload_conf()")
        assert [session.show(key) for key in ("cache_size_mb", "total_memory_gb", "node_count")] == ["128", "0.5", "3"]
        for clause, code in (("affinity_decay = 95", "22023"), ("cache_size_mb = lots", "22023"), ("rdma_enabled = on", "0A000"),
                             ("quorum_percentage = 0.3", "22023"), ("total_memory_gb = '64GB'", "22023")):
            assert session.error(f"ALTER SYSTEM SET {clause}").sqlstate == code, clause
        for in_force in ("quorum_percentage = 0.5", "rdma_enabled = false", "service_placement = true"):
            session.run(f"ALTER SYSTEM SET {in_force}")


def names_that_cannot_be_changed(test, cluster):
    primary, standby = cluster.nodes[cluster.await_primary()], cluster.nodes[cluster.standbys()[0]]
    with Session(cluster, standby.id) as session:
        for name in ("raft_enabled", "heartbeat_enabled", "enable_batching", "require_client_cert", "wal_sender_enabled",
                     "wal_receiver_enabled", "log_all_failovers", "log_topology_changes", "consistent_hashing", "tcp_nodelay",
                     "enable_automatic_recovery", "lag_monitoring"):
            session.run(f"ALTER SYSTEM SET {name} = true")
            assert session.error(f"ALTER SYSTEM SET {name} = false").sqlstate == "55P02", name
            assert session.show(name) == "on", name
        raft = dict(session.run("SELECT node_id, raft_host || ':' || raft_port FROM system.cluster_members"))
        facts = {"node_id": standby.id, "node_address": f"{standby.host}:{standby.port}", "raft_address": raft[standby.id],
                 "raft_port": raft[standby.id].split(":")[1], "primary_host": primary.host, "primary_port": str(primary.port),
                 "peers": ",".join(raft[node] for node in sorted(raft) if node != standby.id),
                 "standby_nodes": ",".join(f"{n.host}:{n.port}" for n in cluster.nodes.values() if n != primary),
                 "replication_user": "pgquorum_replicator", "rac.cluster_name": "sandbox",
                 "key_derivation": "argon2"}
        assert {name: session.show(name) for name in facts} == facts
        for name in (*facts, "wal_directory", "tls_cert_path", "tls_key_path", "ca_cert_path",
                     "encryption_algorithm", "replication_password", "conflict_resolution", "backup_dir", "dr_region"):
            error = session.error(f"ALTER SYSTEM SET {name} = 'x'")
            assert error.sqlstate == "55P02" and error.message_hint, name
        assert session.error("ALTER SYSTEM SET rdma_enabled = on").sqlstate == "0A000"
        assert "ALTER SYSTEM" in session.error("SET ha_mode = active_passive").message_hint


def mistakes_are_explained(test, cluster):
    with Session(cluster) as session:
        for statement, name, meant in (
                ("ALTER SYSTEM SET ha_mod = 'active_passive'", "ha_mod", "ha_mode"),
                ("ALTER SYSTEM RESET pgquorum.lease_duraton", "pgquorum.lease_duraton", "lease_duration"),
                ("ALTER SYSTEM SET wrok_mem = '4MB'", "wrok_mem", "work_mem"),
                ("SET read_from_leeder = on", "read_from_leeder", "read_from_leader"),
                ('SHOW "Min_Quorum_Sise"', "Min_Quorum_Sise", "min_quorum_size"),
                ("ALTER SYSTEM SET nothing_like_it = 1", "nothing_like_it", None)):
            error = session.error(statement)
            assert (error.sqlstate, error.message_primary) == ("42704", f'unrecognized configuration parameter "{name}"')
            assert error.message_hint == (meant and f'Perhaps you meant "{meant}".'), error.message_hint
        for clause in ("ha_mode = 'passive'", "read_from_followers = maybe", "min_quorum_size = 4", "min_quorum_size = 0",
                       "election_timeout_ms = 5", "heartbeat_interval = 1000", "wal_compression = 'zip'",
                       "wal_sender_buffer_size = '2GB'", "replication_mode = standby", f"preferred_standbys = '{'a' * 5000}'",
                       "synchronous_standby_names = 'ANY 1 (node2'", "synchronous_standby_names = 'FIRST 2 (node2)'",
                       "synchronous_standby_names = '\"a,b\"'", "synchronous_standby_names = '0 (node2)'"):
            assert session.error(f"ALTER SYSTEM SET {clause}").sqlstate == "22023", clause
        assert "active_passive" in session.error("ALTER SYSTEM SET ha_mode = 'passive'").message_hint
        assert session.run(CHANGED) == []


def a_password_stays_out_of_the_server_log(test, cluster):
    node = cluster.await_primary()
    since = cluster.log_size(node)
    column = "ALTER TABLE IF EXISTS accounts ADD replication_password text, ADD note text"
    with Session(cluster, node) as session:
        session.run("SET log_statement = 'all'")
        session.run(column)
        session.error("alter system\nset REPLICATION_PASSWORD = 'hunter2'")
    log = cluster.log_since(node, since)
    assert "set REPLICATION_PASSWORD" in log and "hunter2" not in log, log
    assert column in log, log


def session_settings(test, cluster):
    with Session(cluster) as session:
        session.run("CREATE TABLE wide WITH (parallel_workers = 8) AS SELECT 1 AS k; CREATE ROLE analyst LOGIN")
        session.run("SET parallel_setup_cost = 0; SET parallel_tuple_cost = 0")
        session.run("INSERT INTO wide SELECT generate_series(1, 20000); ANALYZE wide; SET SESSION parallel_workers = 4")
        assert "Workers Planned: 4" in str(session.run("EXPLAIN SELECT count(*) FROM wide"))
        with session.connection.cursor() as cursor:
            cursor.execute("BEGIN; SET LOCAL parallel_workers = 1; SHOW parallel_workers")
            assert (cursor.description[0].name, cursor.fetchall()) == ("parallel_workers", [("1",)])
        session.run("COMMIT")
        assert session.show("parallel_workers") == "4"
        session.run("ALTER ROLE analyst SET read_from_leader = on")
        assert session.run("SELECT rolconfig FROM pg_roles WHERE rolname = 'analyst'") == [(["pgquorum.read_from_leader=on"],)]


def who_may_change_what(test, cluster):
    cluster.sql("CREATE ROLE somebody; CREATE ROLE dba IN ROLE pgquorum_admin; CREATE ROLE watcher IN ROLE pgquorum_monitor")
    with Session(cluster) as session:
        for role in ("somebody", "watcher", "dba"):
            session.run(f"SET ROLE {role}")
            for name, value in (("ha_mode", "active_active"), ("synchronous_standby_names", "node2"), ("wal_compression", "on")):
                if role == "dba":
                    session.run(f"ALTER SYSTEM SET {name} = {value}")
                    session.run(f"ALTER SYSTEM RESET {name}")
                else:
                    assert session.error(f"ALTER SYSTEM SET {name} = {value}").sqlstate == "42501", (role, name)
            assert session.error("ALTER SYSTEM SET enable_tls = off").sqlstate == "42501", role
            assert session.show("ha_mode") == "active_active"
            assert session.run("SELECT count(*) > 300 FROM pg_settings") == [(True,)]
        session.run("SET ROLE watcher")
        assert session.run(CHANGED) == []
        session.run("SET ROLE somebody")
        assert session.error(CHANGED).sqlstate == "42501"


def the_owner_of_a_database_has_its_rights(_, cluster):
    cluster.sql("CREATE USER proprietor")
    cluster.sql("CREATE DATABASE owned OWNER proprietor")
    connection = cluster.connect(user="proprietor", dbname="owned")
    connection.cursor().execute("CREATE TABLE public.first ()")
    connection.close()


def the_view_shows_source_and_pending_restart(test, cluster):
    with Session(cluster, cluster.standbys()[0]) as session:
        def row(name):
            columns = "setting, unit, scope, source, pending_restart"
            return session.run(f"SELECT {columns} FROM system.settings WHERE name = '{name}'")[0]

        assert row("pgquorum.ha_mode") == ("active_active", None, "cluster", "default", False)
        assert row("pgquorum.election_timeout_ms") == ("1000", "ms", "cluster", "pgquorum.election_timeout", False)
        assert row("pgquorum.read_from_leader") == ("off", None, "session", "default", False)
        session.run("ALTER SYSTEM SET lease_duration = '3s'")
        session.run("ALTER SYSTEM SET wal_compression = on")
        assert row("pgquorum.lease_duration") == ("3000", "ms", "cluster", "cluster", False)
        wait_for(lambda: row("wal_compression") == ("pglz", None, "cluster", "cluster", False), "the cluster's parameter")
        # Settings of one node reach its file under their full names.
        session.run("ALTER SYSTEM SET enable_tls = off")
        session.run("ALTER SYSTEM SET crdt_max_bytes = '2MB'")
        assert {"pgquorum.tls = 'off'", "pgquorum.crdt_max_bytes = '2MB'"} <= set(auto_conf(cluster))
        session.run("SELECT pg_reload_conf()")
        wait_for(lambda: row("pgquorum.tls") == ("on", None, "node", "default", True), "a restart is pending")
        session.run("ALTER SYSTEM RESET ALL")
        assert "only the settings of this node were reset" in session.connection.notices[-1]
        assert not [line for line in auto_conf(cluster) if "pgquorum" in line]
        assert session.show("lease_duration") == "3s"


def keys_are_converted(_, cluster):
    with Session(cluster, cluster.standbys()[0]) as session:
        session.run("ALTER SYSTEM RESET wal_compression")  # an earlier test sets it
        wait_for(lambda: session.show("wal_compression") == "off", "it has its default")
        for key, value, shown, setting, stored in CONVERTED:
            session.run(f"ALTER SYSTEM SET geo_replication = {'region' in setting}")
            before = session.show(setting)
            for clause, expected in ((f"SET {key} = {value}", stored), (f"RESET {key}", before)):
                session.run(f"ALTER SYSTEM {clause}")
                session.run("SELECT pg_reload_conf()")
                wait_for(lambda: session.show(setting) == expected, f"{clause} gives {expected}")
                assert (session.show(key) == shown) == (expected == stored), (clause, session.show(key))
        session.run("ALTER SYSTEM RESET ha_mode")
        others = auto_conf(cluster)
        for key, value, lines in (
                ("rac.interconnect.address", "127.0.0.9:7433", {"fusion_address = '127.0.0.9'", "fusion_port = '7433'"}),
                ("rac.listen_address", "[::1]:5000", {"fusion_address = '::1'", "fusion_port = '5000'"}),
                ("rac.interconnect.listen_address", "0.0.0.0:5000", {"fusion_address = ''", "fusion_port = '5000'"}),
                ("enable_encryption", "on", {"tls = 'on'"})):
            session.run(f"ALTER SYSTEM SET {key} = '{value}'")
            assert set(auto_conf(cluster)) - set(others) == {f"pgquorum.{line}" for line in lines}
            session.run(f"ALTER SYSTEM RESET {key}")
        assert auto_conf(cluster) == others


def wrong_keys_change_nothing(_, cluster):
    before = auto_conf(cluster)
    with Session(cluster) as session:
        session.run("ALTER SYSTEM SET geo_replication = on")
        session.run("ALTER SYSTEM SET compression_level = 2")
        for clause in ("SET rac.enabled = off", "RESET rac.enabled", "SET compression_enabled = on",
                       "SET key_derivation = 'Argon2'"):
            session.run(f"ALTER SYSTEM {clause}")
        assert session.error("ALTER SYSTEM SET rac.enabled = on").sqlstate == "55000"
        assert session.error("SET rac.enabled = off").sqlstate == "55P02"
        for clause in ("rac.enabled = maybe", "rto.target_seconds = -1", "max_backup_rate_mbps = '5s'",
                       "cluster.regions.x = 'nobody'",
                       *(f"rac.interconnect.bandwidth = '{rate}'" for rate in ("", "1GB", "0.1", "nan", "1e99Gbps")),
                       *(f"rac.listen_address = '{text}'" for text in ("host", "host:", "host:70000", "::1:5", "a\nb:5"))):
            assert session.error(f"ALTER SYSTEM SET {clause}").sqlstate == "22023", clause
        session.run("SET ROLE pg_signal_backend")
        assert session.run("SELECT count(*) > 0 FROM pg_settings") == [(True,)]
        assert session.error("SHOW backup_dir").sqlstate == "42501"
        for clause in ("geo_replication = off", "rac.listen_address = 'a:1'", "cluster.regions.x = 'node1'"):
            assert session.error(f"ALTER SYSTEM SET {clause}").sqlstate == "42501", clause
        session.run("RESET ROLE")
        assert (session.show("ha_mode"), session.show("compression_level"), auto_conf(cluster)) == ("multi_region", "2", before)
        for name in ("ha_mode", "compression_level"):
            session.run(f"ALTER SYSTEM RESET {name}")


main(every_statement_of_the_manual, keys_of_the_configuration_files, names_that_cannot_be_changed, mistakes_are_explained,
     a_password_stays_out_of_the_server_log, session_settings, who_may_change_what, the_view_shows_source_and_pending_restart,
     the_owner_of_a_database_has_its_rights, keys_of_cache_fusion_and_backups, keys_are_converted, wrong_keys_change_nothing,
     shared=three_nodes)
