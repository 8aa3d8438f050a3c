#!/usr/bin/python3
"""Lines that contradict what failover depends on are overridden and named, wherever they stand
(docs/operate/configuration.md)."""
import os
import signal
import socket

import psycopg2
from pgquorum_tap import main, wait_for
from pgquorum_tap.cluster import major_version
from pgquorum_tap.lone_member import TOLERATED, LoneMember, run

# Name, the user's value, the value in force.
CONFLICTS = (("Primary_Conninfo", "host=127.0.0.1 port=1", ""), ("SYNCHRONOUS_STANDBY_NAMES", "*", ""),
             ("primary_slot_name", "mine", ""), ("restore_command", "false", ""), ("recovery_target", "immediate", ""),
             ("recovery_target_timeline", "current", "latest"), ("recovery_min_apply_delay", "1h", "0"),
             ("hot_standby", "off", "on"), ("FSync", "no", "on"), ("full_page_writes", "0", "on"),
             *[("promote_trigger_file", "PG_VERSION", "")] * (major_version() == 15), ("wal_receiver_status_interval", "0", "1s"))
LINES = "\n".join(f"{name} = '{value}'" for name, value, _ in CONFLICTS)


def assert_overridden(member, file):
    for name, _, in_force in CONFLICTS:
        assert member.value(f"SHOW {name}") == in_force, name
        assert member.log.read_text().count(f'"{name}" in file "{member.data / file}"') == 1, name
    assert member.sql("SELECT mode, pg_is_in_recovery() FROM system.node_status") == [("member", True)]
    assert member.sql("SELECT name FROM pg_settings WHERE pending_restart") == []


def reload(member):
    loaded = member.value("SELECT pg_conf_load_time()")
    member.reload()
    wait_for(lambda: member.value("SELECT pg_conf_load_time()") > loaded, "the reload")


def conflicting_lines_are_overridden_at_the_start(test):
    member = LoneMember(test, "include 'last.conf'")
    member.write(member.data / "last.conf", LINES)
    member.start()
    assert_overridden(member, "last.conf")


def lines_that_postgresql_tolerates_do_not_stop_the_start(test):
    member = LoneMember(test, "shared_preload_libraries = 'pg_stat_statements, pgquorum, auto_explain'\ninclude 'last.conf'")
    member.write(member.data / "last.conf", f"{TOLERATED}\n{LINES}\npg_stat_statements.track_planning = on")
    member.start()
    for _ in range(2):
        assert_overridden(member, "last.conf")
        assert member.value("SHOW pg_stat_statements.track_planning") == "on"
        reload(member)
    assert 'invalid configuration parameter name "pg_stat_statements.track_planing"' in member.log.read_text()


def conflicting_lines_are_overridden_on_reload(test):
    member = LoneMember(test)
    run("pg_ctl", "-D", member.data, "-l", member.log, "-w", "-o", "-c fsync=off", "start")
    member.write(member.data / "postgresql.auto.conf", f"work_mem = 7MB\n{LINES}")
    for _ in range(2):
        reload(member)
        assert_overridden(member, "postgresql.auto.conf")
    assert member.value("SHOW work_mem") == "7MB"
    # What the worker writes still takes effect.
    member.write(member.data / "pgquorum.conf", "primary_conninfo = ''\nprimary_slot_name = 'ordered'\n")
    reload(member)
    assert member.value("SHOW primary_slot_name") == "ordered"


def the_logging_collector_survives_a_reload(test):
    member = LoneMember(test, "logging_collector = on\nlog_filename = 'first'")
    member.start()
    member.write(member.data / "postgresql.auto.conf", "log_filename = 'second'\n")
    reload(member)
    wait_for((member.data / "log" / "second").exists, "it has read the configuration")
    assert "system logger process" not in "".join(log.read_text() for log in (member.data / "log").iterdir())


def the_list_of_libraries_is_parsed(test):
    member = LoneMember(test)
    member.start()
    for wrong in ("'pgquorum,auto_explain'", "pgquorum_worker", "'/pgquorum/auto_explain'", "''"):
        assert member.state_of(f"ALTER SYSTEM SET shared_preload_libraries = {wrong}")[0] == "55000", wrong
    for right in ("auto_explain, pgquorum", "'$libdir/pgquorum.so'"):
        member.sql(f"ALTER SYSTEM SET shared_preload_libraries = {right}")
    reload(member)
    assert "lacks pgquorum" not in member.log.read_text()
    member.write(member.data / "postgresql.auto.conf", "shared_preload_libraries = auto_explain\n")
    reload(member)
    assert "lacks pgquorum" in member.log.read_text()


def systemd_hears_of_no_stop_at_a_restart_in_place(test):
    member = LoneMember(test)
    systemd = socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM)
    test.on_end(systemd.close)
    systemd.bind(f"\0pgquorum-tap-{os.getpid()}")
    os.environ["NOTIFY_SOCKET"] = f"@pgquorum-tap-{os.getpid()}"
    test.on_end(os.environ.pop, "NOTIFY_SOCKET")
    member.start()
    boot = member.value("SELECT boot_id FROM system.node_status")
    member.order_restart(boot)
    member.signal_as_worker(signal.SIGQUIT)
    wait_for(lambda: member.value("SELECT boot_id FROM system.node_status") != boot, "a new boot", errors=(psycopg2.Error,))
    systemd.sendto(b"end", systemd.getsockname())
    assert list(iter(lambda: systemd.recv(100), b"end")) == [b"READY=1"]


main(conflicting_lines_are_overridden_at_the_start, lines_that_postgresql_tolerates_do_not_stop_the_start,
     conflicting_lines_are_overridden_on_reload,
     the_logging_collector_survives_a_reload, the_list_of_libraries_is_parsed,
     systemd_hears_of_no_stop_at_a_restart_in_place)
