#!/usr/bin/python3
"""No trap fires when a server is adopted, gets a standby, is upgraded, and leaves pgquorum."""
from pgquorum_tap import main
from pgquorum_tap.cluster import bindir
from pgquorum_tap.machine import ACCOUNT, Machine, append, as_account
from pgquorum_tap.traps import OWNER, Traps, table


def a_server_is_adopted_and_upgraded(test):
    with Traps(test, "setup") as traps:
        first, second = Machine(test).initdb(), Machine(test, "node2")
        upgraded = first.home / "new"
        test.on_end(lambda: as_account(bindir() / "pg_ctl", "-D", upgraded, "stop", "-m", "immediate", check=False))
        append(first.data / "postgresql.conf", f"logging_collector = on\nlog_directory = '{first.home}'\nlog_filename = 'all'\n")
        first.pg_ctl("start")
        first.sql(f"CREATE ROLE {OWNER} LOGIN", f"ALTER DATABASE postgres OWNER TO {OWNER}")
        postgres = traps.database(f"host=127.0.0.1 port={first.port} user={ACCOUNT} dbname=postgres", first.home / "all").plant()
        postgres.owner(table("t"), "CREATE UNLOGGED TABLE cache AS SELECT 1")
        first.pg_ctl("stop")
        traps.command("node init --cluster prod --empty-unlogged-tables", *first.options())
        traps.command("node start", "--data", first.data)
        postgres.await_true("SELECT gate_open FROM system.write_gate")
        postgres.with_look_alikes("shop")
        traps.command("cluster join", "--token", first.token(), "--cluster-address", f"127.0.0.1:{first.port + 1}",
                      *second.options())
        traps.command("node start", "--data", second.data)
        postgres.await_true("SELECT count(*) = 2 FROM system.cluster_health WHERE status = 'healthy'")
        traps.command("cluster remove node2", "--data", first.data)
        traps.command("cluster upgrade", "--data", first.data, "--new-data", upgraded, "--bindir", bindir(), timeout=400)
        traps.command("node stop", "--data", upgraded)
        traps.command("node detach --last-member", "--data", upgraded)


main(a_server_is_adopted_and_upgraded)
