#!/usr/bin/python3
"""Settings behave like PostgreSQL's: in pg_settings, in SHOW, for wrong values, and in configuration files."""
import contextlib
import json
import os
import pathlib
import re
import tomllib

import psycopg2

from pgquorum_tap import main
from pgquorum_tap.cluster import bindir, pgquorum
from pgquorum_tap.machine import Machine, append, as_account
from pgquorum_tap.ports import free_ports
from pgquorum_tap.waiting import wait_for

REGISTRY = pathlib.Path(__file__).resolve().parents[3] / "registry/settings"
# A name, its value for the cluster as SHOW and as pg_settings give it, and another value for the node.
BOTH_SCOPES = (
    ("election_timeout", "3s", "3000", "1200"), ("election_timeout_max", "7s", "7000", "2500"),
    ("raft_heartbeat_interval", "200ms", "200", "120"), ("max_entries_per_append", "7", "7", "8"),
    ("snapshot_entries", "5000", "5000", "6000"), ("snapshot_interval", "2min", "120", "60"),
    ("log_retention", "500", "500", "600"))
# Paths, commands, and names of things that may be made later or on another node.
FREE_TEXT = {
    "backup_scratch_directory", "fusion_address", "fusion_fence_command", "fusion_leader_snapshot", "fusion_master_nodes",
    "fusion_storage", "http_listen_address", "http_ssl_ca_file", "http_ssl_cert_file", "http_ssl_key_file", "ocr_location",
    "on_role_change", "on_start", "on_stop", "read_token", "state_directory", "trigger_file", "voting_disk_location",
    "watchdog_device", "write_sites"}


def one_member(test):
    member = Machine(test).initdb()
    member.init()
    member.start()
    member.sql("CREATE ROLE somebody LOGIN", "CREATE ROLE dba LOGIN IN ROLE pgquorum_admin")
    return member


class Session(contextlib.closing):
    def __init__(self, machine, user="postgres", database="postgres"):
        self.connection = psycopg2.connect(host=str(machine.home), port=machine.port, user=user, dbname=database)
        self.connection.autocommit = True
        super().__init__(self.connection)

    def __enter__(self):
        return self

    def rows(self, statement):
        with self.connection.cursor() as cursor:
            cursor.execute(statement)
            return cursor.fetchall() if cursor.description else None

    def show(self, name):
        return self.rows(f"SHOW {name}")[0][0]

    def listed(self, name, columns):
        return self.rows(f"SELECT {columns} FROM pg_settings WHERE name = 'pgquorum.{name}'")[0]

    def outcome(self, statement):
        """Its rows, or all that its error says."""
        try:
            return self.rows(statement)
        except psycopg2.Error as error:
            return error.pgcode, error.pgerror

    def reload(self):
        before = self.rows("SELECT pg_conf_load_time(), pg_reload_conf()")[0][0]
        wait_for(lambda: self.rows("SELECT pg_conf_load_time()") != [(before,)], "the session has read the files")


@contextlib.contextmanager
def lines_in_file(machine, *lines):
    """Yields a function that gives what the server has logged since."""
    conf, log = machine.data / "postgresql.conf", machine.state / "server.log"
    kept, logged = conf.read_text(), log.stat().st_size
    append(conf, "".join(f"{line}\n" for line in lines))
    try:
        yield lambda: log.read_bytes()[logged:].decode()
    finally:
        conf.write_text(kept)


def stop(machine):
    pgquorum("node", "stop", "--data", machine.data)


def doctor(machine, **variables):
    report = pgquorum("doctor", "--json", "--data", machine.data, check=False, env=os.environ | variables).stdout
    return next((row["result"], row["message"]) for row in json.loads(report)["checks"] if row["check"] == "configuration-files")


def pg_settings_has_every_cluster_setting(_, member):
    with Session(member, "dba") as dba, Session(member, "somebody") as other, Session(member) as admin:
        assert other.listed("failure_timeout", "setting") == ("1000",)
        changes = {"failure_timeout": "5s", "automatic_failover": "off", "fencing_mode": "manual", "quorum_percentage": "0.75",
                   "max_join_lag": "32MB", "failover_slots": "cdc"}
        for name, value in changes.items():
            dba.rows(f"ALTER SYSTEM SET pgquorum.{name} = '{value}'")
            assert other.rows(f"SELECT current_setting('pgquorum.{name}')") == [(value,)], name
            assert other.show(f"pgquorum.{name}") == other.show(name) == value, name
        assert other.listed("failure_timeout", "setting, unit, vartype, context, min_val, boot_val, reset_val") == (
            "5000", "ms", "integer", "sighup", "150", "1000", "5000")
        assert other.listed("fencing_mode", "setting, enumvals") == ("manual", ["automatic", "manual"])
        assert other.listed("failover_slots", "setting, reset_val") == ("cdc", "cdc")
        assert admin.rows("""SELECT name FROM system.settings s LEFT JOIN pg_settings p USING (name) WHERE NOT coalesce(
                               CASE WHEN s.unit = 'B' AND s.scope = 'cluster' THEN pg_size_bytes(p.setting) = s.setting::bigint
                                    WHEN p.vartype = 'real' THEN p.setting::float8 = s.setting::float8
                                    ELSE (p.setting, p.unit) IS NOT DISTINCT FROM (s.setting, s.unit) END, false)""") == []
        assert not other.rows("SELECT FROM pg_settings WHERE name = 'pgquorum.fusion_fence_command'")
        assert other.outcome("SELECT set_config('pgquorum.failure_timeout', '9s', false)")[0] == "55P02"
        assert other.outcome("ALTER SYSTEM SET pgquorum.failure_timeout = '9s'")[0] == "42501"
        assert admin.outcome("SELECT system.set_parameter('pgquorum.failure_timeout', '9s')")[0] == "55000"
        other.rows("RESET ALL; SELECT set_config(name, 'on', false) FROM pg_settings "
                   "WHERE name IN ('force_parallel_mode', 'debug_parallel_query')")
        assert other.rows("SELECT current_setting('pgquorum.failure_timeout') FROM pg_am LIMIT 1") == [("5s",)]
        for name in changes:
            dba.rows(f"ALTER SYSTEM RESET {name}")


def the_view_has_each_setting_once_in_either_release(_, member):
    member.sql("CREATE DATABASE released")
    with Session(member, database="released") as session:
        for statement in ("CREATE EXTENSION pgquorum VERSION '0.2.0'", "ALTER EXTENSION pgquorum UPDATE"):
            session.rows(statement)
            twice = "SELECT name FROM system.settings GROUP BY 1 HAVING count(*) > 1"
            assert session.rows(twice) == [], statement
            assert session.rows(f"CLOSE ALL; DECLARE c CURSOR FOR {twice}; FETCH ALL c") == [], statement
            assert session.rows("SELECT scope FROM system.settings WHERE name = 'pgquorum.ha_mode'") == [("cluster",)]
            assert session.listed("ha_mode", "setting") == ("active_active",)
        dropped = "CREATE TEMP VIEW v AS SELECT 1; DECLARE d CURSOR FOR TABLE v; DROP VIEW v; FETCH d"
        assert session.rows(dropped) == [(1,)]


def seven_names_keep_their_scope_and_show_what_is_in_force(_, member):
    auto_conf = member.data / "postgresql.auto.conf"
    with Session(member) as admin, Session(member, "somebody") as other:
        for name, shown, listed, _own in BOTH_SCOPES:
            own = other.listed(name, "reset_val")
            admin.rows(f"ALTER SYSTEM SET {name} = '{shown}'")
            assert name not in auto_conf.read_text()
            admin.reload()
            for session in (admin, other):
                assert session.show(f"pgquorum.{name}") == session.show(name) == shown, name
                assert session.listed(name, "setting, pending_restart, reset_val") == (listed, False, *own), name
            origin = admin.rows(f"SELECT scope, source FROM system.settings WHERE name = 'pgquorum.{name}'")
            assert origin == [("node", "cluster")], name
        assert admin.rows("SELECT error FROM pg_file_settings WHERE name LIKE 'pgquorum.%' AND error IS NOT NULL") == []
        for name, shown, _listed, own in BOTH_SCOPES:
            admin.rows(f"ALTER SYSTEM SET pgquorum.{name} = {own}")
            assert f"pgquorum.{name} = '{own}'" in auto_conf.read_text()
            admin.reload()
            assert (admin.show(name), admin.listed(name, "pending_restart")) == (shown, (True,)), name
    stop(member)
    member.start()
    with Session(member) as admin:
        admin.reload()
        assert admin.rows("SELECT name FROM pg_settings WHERE pending_restart") == []
        for name, *_ in BOTH_SCOPES:
            admin.rows(f"ALTER SYSTEM RESET {name}")
        assert [admin.listed(row[0], "setting")[0] for row in BOTH_SCOPES] == [row[3] for row in BOTH_SCOPES]
        admin.rows("ALTER SYSTEM RESET ALL")
    stop(member)
    member.start()


def wrong_values_are_refused(_, member):
    with Session(member) as admin:
        before = admin.rows("TABLE system.cluster_settings"), (member.data / "postgresql.auto.conf").read_text()
        for name, kind in admin.rows("SELECT name, vartype FROM pg_settings WHERE name LIKE 'pgquorum.%'"):
            if name.removeprefix("pgquorum.") not in FREE_TEXT:
                for value in ("not, \"right",) if kind == "string" else ("tpc", ""):
                    code, message = admin.outcome(f"ALTER SYSTEM SET {name} = '{value}'") or (None, "")
                    assert code == "22023" or (code and re.search("managed by|region", message)), (name, value, code)
        assert admin.outcome("ALTER SYSTEM SET protocol = 'tpc'")[0] == "22023"
        assert (admin.rows("TABLE system.cluster_settings"), (member.data / "postgresql.auto.conf").read_text()) == before


def a_key_with_its_section_is_the_setting(_, member):
    with Session(member, "dba") as dba:
        for key, value, setting, stored in (("ha.auto_failover", "off", "failover_mode", "manual"),
                                            ("raft.heartbeat_interval", "50ms", "heartbeat_interval_ms", "50"),
                                            ("cluster.geo_replication", "on", "ha.mode", "multi_region")):
            dba.rows(f"ALTER SYSTEM SET {key} = '{value}'")
            assert (dba.show(key), dba.show(setting)) == (value, stored), key
            assert dba.outcome(f"SET {key} = '{value}'")[0] == "55P02", key
            dba.rows(f"ALTER SYSTEM RESET {key}")
        assert dba.rows("SET ha.mine = 1; SHOW ha.mine") == [("1",)]


def dotted_names():
    """All that a file can hold, but for the node's own parameters."""
    fragments = [tomllib.loads(path.read_text()) for path in REGISTRY.glob("*.toml")]
    settings = [setting for fragment in fragments for setting in fragment.get("setting", [])]
    names = {name for setting in settings for name in (setting["name"], *setting.get("aliases", []))}
    for fragment in fragments:
        names |= {name if "." in name else f"pgquorum.{name}" for name in fragment.get("names", {})}
        names |= {f"{section}.{key}" for section, keys in fragment.get("sections", {}).items() for key in keys}
    own = {setting["name"] for setting in settings if setting.get("scope") != "cluster"}
    return sorted(name for name in names - own if name.count(".") == 1)


def a_dotted_line_is_reported_and_not_shown(_, member):
    names = dotted_names()

    def shown():
        with Session(member) as admin:
            return {(name, admin.rows(f"SELECT current_setting('{name}', true)")[0][0]) for name in names}

    def unreported(log):
        return set(names) - set(re.findall(r'parameter "(\S+)" in file "\S+" line \d+ has no effect\n.*HINT', log))

    before = shown()
    with lines_in_file(member, *(f"{name} = false" for name in names)) as log:
        with Session(member) as admin:
            admin.reload()
        assert shown() == before and not unreported(log()), unreported(log())
        result, message = doctor(member)
        assert result == "warning" and '"ha.auto_failover" has no effect' in message, message
        stop(member)
        with lines_in_file(member) as log_of_start:
            assert '"ha.auto_failover" has no effect' in pgquorum("node", "start", "--data", member.data).stderr
            member.await_healthy(1)
            assert not unreported(log_of_start())
        wait_for(lambda: shown() == before, "the node is the primary again, and shows what it did")
    assert doctor(member)[0] == "ok"


def a_wrong_value_in_a_file_stops_no_server(_, member):
    for databases, says in (("a b", "List syntax is invalid"), (",".join(f"d{n}" for n in range(99)), "too low for pgquorum")):
        stop(member)
        with lines_in_file(member, "pgquorum.raft_heartbeat_interval = 900", "pgquorum.election_timeout_max = 0",
                           "pgquorum.fusion_protocol = tpc", f"pgquorum.replication_databases = '{databases}'",
                           f"pgquorum.http_port = {free_ports(1)}", "max_worker_processes = 1") as log:
            member.start()
            assert says in log() and "election timeout of 1000 to 2000 ms and a heartbeat of 333 ms" in log(), log()
            assert member.sql("SHOW pgquorum.raft_heartbeat_interval", "SHOW protocol").split() == ["333ms", "tcp"]


def a_bare_name_in_a_file_is_named(_, member):
    with lines_in_file(member, "Auto_Failover = off", "fusion_port = 7000") as log:
        first = len((member.data / "postgresql.conf").read_text().splitlines()) - 1

        def names_both(text):
            return (f'postgresql.conf:{first}: "Auto_Failover"' in text and "ALTER SYSTEM" in text and
                    f"postgresql.conf:{first + 1}" in text and 'Name it "pgquorum.fusion_port"' in text)
        for variables in ({}, {"PGUSER": "dba"}):
            result, message = doctor(member, **variables)
            assert result == "failure" and names_both(message), message
        stop(member)
        for command in (("node", "start"), ("doctor",)):
            failed = pgquorum(*command, "--data", member.data, check=False)
            assert failed.returncode != 0 and names_both(failed.stderr), failed.stderr
    member.start()
    with lines_in_file(member, "auto_failover = off") as log:
        member.sql("SELECT pg_reload_conf()")
        wait_for(lambda: "will keep this server from starting" in log(), "the reload warns")


def a_name_in_the_wrong_section_is_refused(_, member):
    with lines_in_file(member, "ha.failover_mode = manual") as log, Session(member) as admin:
        admin.reload()
        for key, name, value in (("ha.failover_mode", "failover_mode", "manual"), ("HA.failure_timeout", "failure_timeout", "3s"),
                                 ("replication.replication_mode", "replication_mode", "semi_sync")):
            admin.rows(f"SET {key} = '{value}'")  # before PostgreSQL 17, ALTER SYSTEM needs a placeholder
            code, message = admin.outcome(f"ALTER SYSTEM SET {key} = '{value}'") or (0, "")
            assert code == "42704" and f'you meant "{name}"' in message, key
        assert "remove the line, and use ALTER SYSTEM SET failover_mode." in log(), log()
        assert "failover_mode" not in (member.data / "postgresql.auto.conf").read_text()


def reset_removes_a_stale_line(_, member):
    auto_conf = member.data / "postgresql.auto.conf"
    names = "ha.auto_failover", "pgquorum.automatic_failover", "ha.failover_mode", "cluster.enabled", "pgquorum.cpu_cores"
    with Session(member) as admin, Session(member, "dba") as dba:
        dba.rows("ALTER SYSTEM SET automatic_failover = off")
        admin.rows("ALTER SYSTEM SET cpu_cores = 3")
        kept = auto_conf.read_text()
        append(auto_conf, "".join(f"{name} = 'false'\n" for name in names))
        admin.reload()
        hints = re.findall(r"run (ALTER SYSTEM RESET \S+) on this node", doctor(member)[1])
        assert hints == [f"ALTER SYSTEM RESET {name}" for name in names], doctor(member)
        for hint in hints:
            assert hint in (member.state / "server.log").read_text()
            assert dba.outcome(hint)[0] == "42501", hint
            admin.rows(hint)
        assert "The setting keeps its value" in admin.connection.notices[-1]
        assert (auto_conf.read_text(), admin.show("ha.auto_failover")) == (kept, "off")
        assert admin.listed("automatic_failover", "context") == ("sighup",)
        dba.rows("ALTER SYSTEM RESET ha.auto_failover")
        assert dba.show("ha.auto_failover") == "on"
        admin.rows("ALTER SYSTEM RESET cpu_cores")


DEFAULTS = "SELECT setdatabase, setrole, setconfig FROM pg_db_role_setting ORDER BY 1, 2"


def reset_removes_a_stale_default(_, member):
    targets = "ROLE somebody", "DATABASE postgres", "ROLE somebody IN DATABASE postgres", "ROLE ALL"
    names = "replication.mode", "Cluster.Enabled", "geo_replication.enable_compression", "ha.auto_failover", "pgquorum.batch_size"
    with Session(member) as admin, Session(member, "somebody") as owner:
        for target in targets:
            admin.rows(f"ALTER {target} SET work_mem = '5MB'")
        before = admin.rows(DEFAULTS)
        admin.rows(f"UPDATE pg_db_role_setting SET setconfig = setconfig || ARRAY{[f'{name}=theirs' for name in names]}")
        assert owner.outcome("ALTER ROLE somebody RESET replication.mode")[0] == "42501"  # as for any custom parameter
        assert owner.outcome("SELECT set_config('replication.mode', 'mine', false)")[0] == "55P02"
        for target in targets:
            admin.rows(f"ALTER {target} SET {names[0]} TO DEFAULT")
            for name in names[1:]:
                admin.rows(f'ALTER {target} RESET "{name}"')
        assert admin.rows(DEFAULTS) == before
        for target in targets:
            admin.rows(f"ALTER {target} RESET work_mem")


def a_dump_restores_the_same_defaults(_, member):
    with Session(member) as admin, Session(member, "somebody") as owner:
        owner.rows("ALTER ROLE somebody SET max_parallel_workers_per_gather = 2; ALTER ROLE somebody SET parallel_workers = 4;"
                   "ALTER ROLE somebody SET max_parallel_workers_per_gather = 0")
        admin.rows("CREATE DATABASE shop")
        admin.rows("ALTER DATABASE shop SET parallel_workers = 3; ALTER DATABASE shop RESET max_parallel_workers_per_gather")
        before = admin.rows(DEFAULTS)
        dump = as_account(bindir() / "pg_dumpall", "-h", member.home, "-p", member.port, "--schema-only").stdout
        clear = "ALTER ROLE somebody RESET ALL; ALTER DATABASE shop RESET ALL"
        admin.rows(clear)
        admin.rows("".join(re.findall(r"^ALTER (?:ROLE|DATABASE) \w+ SET .*", dump, re.MULTILINE)))
        assert admin.rows(DEFAULTS) == before
        admin.rows(clear)


GRANTED = "SELECT parname FROM pg_parameter_acl ORDER BY 1"


def a_grant_counts_under_every_name(_, member):
    values = {"cpu_cores": 2, "pgquorum.cache_size_mb": 64, "fusion_protocol": "tcp", "parallel_workers": 2,
              "rac.listen_address": "127.0.0.1:7000", "replication.max_wal_senders": 20}
    with Session(member) as admin, Session(member, "somebody") as other:
        admin.rows(f"GRANT ALTER SYSTEM ON PARAMETER {', '.join(values)}, ha_mode TO somebody")
        for name, value in values.items():
            other.rows(f"ALTER SYSTEM SET {name} = '{value}'")
            other.rows(f"ALTER SYSTEM RESET {name}")
        admin.rows(f"REVOKE ALL ON PARAMETER {', '.join(values)}, pgquorum.fusion_capacity FROM somebody")
        for name, hint in (("pgquorum.failure_timeout", "pgquorum_admin"), ("election_timeout", "pgquorum_admin"),
                           ("ha.auto_failover", "pgquorum_admin"), ("cluster.regions.west", "pgquorum_admin"),
                           ("fusion_fence_command", "superusers"), ("node_id", "Nobody")):
            admin.rows(f"GRANT ALL ON PARAMETER {name} TO somebody")
            warning = admin.connection.notices.pop()
            assert f'no privileges were granted for "{name}"' in warning and hint in warning, warning
        assert admin.rows(GRANTED) == []
        assert other.outcome("GRANT ALL ON PARAMETER cpu_cores TO somebody")[0] == "42501"


def grants_of_the_former_release_are_restored_and_revoked(test, member):
    names = "cpu_cores", "ha_mode", "pgquorum.failure_timeout", "read_from_leader"
    with Session(member) as admin:
        for name in names:
            admin.rows(f"GRANT ALL ON PARAMETER my.own TO somebody; UPDATE pg_parameter_acl SET parname = '{name}' "
                       "WHERE parname = 'my.own'")
        dump = as_account(bindir() / "pg_dumpall", "-h", member.home, "-p", member.port, "--globals-only").stdout
        admin.rows(f"REVOKE ALL ON PARAMETER {', '.join(names)} FROM somebody")
        assert admin.rows(GRANTED) == []
    grants = "".join(re.findall(r"^GRANT .* ON PARAMETER .*", dump, re.MULTILINE))
    server = Machine(test).initdb()
    server.pg_ctl("start", "-o", "-c shared_preload_libraries=pgquorum")
    with Session(server) as admin:
        admin.rows("CREATE ROLE somebody")
    for mode in ("", "-b"):  # pg_upgrade restores them in binary upgrade mode
        server.pg_ctl("restart", "-o", f"-c shared_preload_libraries=pgquorum {mode}")
        with Session(server) as admin:
            admin.rows("DROP OWNED BY somebody;" + grants)
            assert admin.rows(GRANTED) == [("pgquorum.fusion_capacity",), ("pgquorum.read_from_leader",)], mode
    server.pg_ctl("stop")


def a_server_that_only_preloads_is_plain_postgresql(test, _member):
    statements = (
        "SHOW rac.enabled", "SHOW rac.listen_address", "SET replication.mode = mine; SHOW replication.mode",
        "SELECT set_config('backup.parallel_workers', 'x', false), current_setting('standby.replication_mode', true)",
        "SELECT current_setting('batch_size', true), current_setting('rac.interconnect.address', true)",
        "SET rac.interconnect.address = 'any text'; SHOW rac.interconnect.address", "SET parallel_workers = 4", "SHOW protocol",
        "SET ha_mode = rac", "SET wrok_mem = 1", "RESET tcp_nodelay", "ALTER SYSTEM SET cluster.regions.west = 'a'",
        "ALTER SYSTEM SET protocol = tcp", "ALTER SYSTEM SET replication_password = 'logged'",
        "ALTER ROLE CURRENT_USER SET load_balancing.mode = 'x'", "TABLE pg_db_role_setting",
        "SELECT count(*) FROM pg_settings WHERE name NOT LIKE 'pgquorum.%'")
    server = Machine(test).initdb()
    append(server.data / "postgresql.conf", "rac.enabled = mine\nrac.listen_address = mine\nlog_statement = all\n"
                                            "log_line_prefix = '%b '\n")

    def observed(libraries):
        server.pg_ctl("start", "-o", f"-c shared_preload_libraries={libraries}")
        server.sql("DROP ROLE IF EXISTS app", "CREATE ROLE app LOGIN", "ALTER ROLE postgres RESET ALL")
        (server.home / "log").write_text("")
        outcomes = []
        for first in ("= 'logged'", "'in a syntax error'"):
            with Session(server) as session, Session(server) as other:
                outcomes.append(session.outcome(f"ALTER SYSTEM SET replication_password {first}"))
                other.rows("CREATE SCHEMA mine; DROP SCHEMA mine")
                outcomes.append(session.outcome(f"ALTER SYSTEM SET replication_password {first}"))
        for user in ("postgres", "app"):
            with Session(server, user) as session:
                outcomes += [session.outcome(s) for s in statements if user == "postgres" or "TABLE" not in s]
        server.sql("ALTER SYSTEM RESET ALL")
        server.pg_ctl("stop")
        return outcomes, [line for line in (server.home / "log").read_text().splitlines() if line.startswith("client")]

    for plain, preloaded in zip(observed("''"), observed("pgquorum")):
        assert plain and plain == preloaded, [pair for pair in zip(plain, preloaded) if pair[0] != pair[1]]


def short_names_come_with_the_extension(test, _member):
    server = Machine(test).initdb()
    append(server.data / "postgresql.conf", "rac.enabled = mine\nrac.listen_address = mine\nlog_statement = all\n"
                                            "shared_preload_libraries = pgquorum\n")
    server.pg_ctl("start")
    server.sql("CREATE ROLE app LOGIN")
    force = "force_parallel_mode" if int(server.sql("SHOW server_version_num")) < 160000 else "debug_parallel_query"
    estimated = "SELECT count(*) FROM pg_am WHERE amname = current_setting('cache_size_mb')"  # the planner reads it

    def check_worker(session):
        query = "SELECT current_setting('parallel_workers', true), current_setting('rac.listen_address')"
        session.rows("SET parallel_workers = 3")
        expected = [("3", session.show("rac.listen_address"))]
        del session.connection.notices[:]
        assert session.rows(f"SET {force} = on; {query}") == expected and not session.connection.notices
        assert ("  Workers Launched: 1",) in session.rows(f"EXPLAIN ANALYZE {query}")

    with Session(server) as creator, Session(server) as older, Session(server, "app") as planning:
        assert older.outcome(estimated)[0] == planning.outcome(estimated)[0] == "42704"
        creator.rows("BEGIN; CREATE EXTENSION pgquorum")
        check_worker(creator)
        creator.rows("COMMIT")
        assert older.outcome("ALTER SYSTEM SET replication_password = 'hidden'")[0] == "55P02"
        assert planning.rows(estimated) == [(0,)]
    for user in ("postgres", "app"):
        for first in ("replication_password = 'hidden'", "replication_password = 'hidden' twice",
                      "pgquorum.replication_password = 'hidden'"):
            with Session(server, user) as session:
                assert session.outcome(f"ALTER SYSTEM SET {first}")[0] in ("55P02", "42501", "42601")
        with Session(server, user) as session:
            assert session.rows(estimated) == [(0,)]
            check_worker(session)
    log = (server.home / "log").read_text()
    assert "statement: ALTER SYSTEM SET replication_password" in log and "hidden" not in log, log

    assert server.sql("SHOW cache_size_mb") == server.sql("SELECT current_setting('cache_size_mb')") == "128"
    with Session(server) as session:
        for key in ("cluster.regions.west", "rac.grd.enabled"):
            assert session.outcome(f"ALTER SYSTEM SET {key} = 'on'")[0] == "55000"
    assert server.sql("SET parallel_workers = 3", "SHOW pgquorum.parallel_workers", "SHOW rac.enabled").split() == ["3", "mine"]
    with Session(server, database="template1") as session:
        assert session.outcome("SHOW cache_size_mb")[0] == "42704"
    with Session(server) as session:
        session.rows("DROP EXTENSION pgquorum")
        session.rows("RESET ALL")
        check_worker(session)


main(pg_settings_has_every_cluster_setting, the_view_has_each_setting_once_in_either_release,
     seven_names_keep_their_scope_and_show_what_is_in_force, wrong_values_are_refused, a_key_with_its_section_is_the_setting,
     a_dotted_line_is_reported_and_not_shown, a_wrong_value_in_a_file_stops_no_server,
     a_bare_name_in_a_file_is_named,
     a_name_in_the_wrong_section_is_refused, reset_removes_a_stale_line, reset_removes_a_stale_default,
     a_dump_restores_the_same_defaults, a_grant_counts_under_every_name, grants_of_the_former_release_are_restored_and_revoked,
     a_server_that_only_preloads_is_plain_postgresql, short_names_come_with_the_extension, shared=one_member)
