#!/usr/bin/python3
"""The commands that leave the roles alone: reports, SQL, settings, doctor, dry runs, and what a terminal shows."""
import json
import re

from pgquorum_tap import main, wait_for
from pgquorum_tap.cluster import NOT_YET, bindir, pgquorum, run
from pgquorum_tap.identifiers import decoys
from pgquorum_tap.runbook import DOCS, environment
from pgquorum_tap.terminal import Terminal


class Shell:
    """Types commands whose connections go to one node."""

    def __init__(self, cluster, node, **variables):
        self.environment = environment(cluster, node, **variables)

    def __call__(self, line, *words, code=0, **options):
        def typed():  # on a busy machine a standby may be degraded for a moment
            done = pgquorum(*line.split(), *words, env=self.environment, check=False, **options)
            return done if done.returncode != 3 or code == 3 else None
        done = wait_for(typed, f"{line} finds the cluster healthy")
        assert done.returncode == code, done
        return done

    def json(self, line, *words, **options):
        return json.loads(self(line, *words, "--json", **options).stdout)


def three_nodes(test):
    cluster = test.cluster()
    cluster.sql("CREATE ROLE watcher LOGIN IN ROLE pgquorum_monitor")
    cluster.await_caught_up()
    cluster.await_healthy()
    return cluster


def sql_on_standard_input(test, cluster):
    shell = Shell(cluster, cluster.await_primary())
    done = shell("", input="CREATE TABLE notes (t text); -- a ; comment\nINSERT INTO notes VALUES ('a;b'), ($$;$$);\n"
                           "SELECT t, length(t) FROM notes ORDER BY 2")
    assert done.stdout == "CREATE TABLE\nINSERT 0 2\nt    length\n;         1\na;b       3\n", done
    assert shell.json("sql -c", "SELECT 1 AS one") == [{"line": 1, "command": "SELECT 1", "rows": [{"one": 1}]}]
    failed = shell("", input="DELETE FROM notes WHERE t = ';';\nSELEC 'secret';\nDROP TABLE notes", code=1)
    assert "line 2: syntax error" in failed.stderr and "42601" in failed.stderr and "secret" not in failed.stderr, failed
    assert "rolled back" in shell("", input="BEGIN; DELETE FROM notes;", code=1).stderr
    for copy in ("FROM STDIN", "TO STDOUT"):
        assert "psql" in shell("", input=f"COPY notes {copy}", code=1).stderr
    assert cluster.sql("SELECT t FROM notes", user=cluster.account) == [("a;b",)]
    assert "gradual" in shell("", input="alter system REBALANCE DATA FROM NODES (a) TO NODE b WITH STRATEGY = x;", code=1).stderr
    for nothing in ("", "-- only a comment", "SELECT 1\0", " " * (17 << 20)):
        shell("", input=nothing, code=2)


def the_search_path_counts_only_for_scripts(test, cluster):
    cluster.sql(decoys("cli/config/config_verbs.cpp"))
    shell = Shell(cluster, cluster.await_primary(), PGOPTIONS="-c search_path=decoys,pg_catalog")
    assert "system.set_priority" in shell("config save").stdout
    assert shell.json("sql -c", "SHOW search_path")[0]["rows"] == [{"search_path": "decoys,pg_catalog"}]


def status_in_every_spelling(test, cluster):
    primary, standbys = cluster.await_primary(), cluster.standbys()
    shell = Shell(cluster, standbys[0])
    raft = dict(cluster.sql("SELECT node_id, raft_host || ':' || raft_port FROM system.cluster_members"))
    name = cluster.value("SELECT cluster_name FROM system.node_status")
    settled = [f"Cluster: {name}", f"Leader: {primary} ({raft[primary]})", "Followers:",
               *(f"  - {node} ({raft[node]}) - Healthy" for node in standbys), "Quorum: 2/3 nodes"]

    def shows_settled():  # roles and votes of a new cluster take a moment
        shown = shell("cluster-status").stdout
        assert shown.splitlines() == settled, shown
        return True
    wait_for(shows_settled, "the status is that of a settled cluster", errors=AssertionError)
    wait_for(lambda: re.fullmatch(rf"Connected to primary {primary}, lag 0\.\d+ seconds\n", shell("replication-status").stdout),
             "the lag is below a second")
    assert len(shell.json("replication-status --node", primary)["standbys"]) == 2
    roles = {row["Member"]: (row["Role"], row["State"]) for row in json.loads(shell("list -f json", name).stdout)}
    assert roles == {primary: ("Leader", "running")} | dict.fromkeys(standbys, ("Quorum Standby", "streaming")), roles
    assert "belongs to cluster" in shell("list another", code=2).stderr
    for node, place in cluster.nodes.items():
        for line in (f"cluster status --node {node}", f"--host {place.host} --port {place.port} cluster status"):
            assert [row["node_id"] for row in shell.json(line)["nodes"] if row["is_self"]] == [node]
    assert "node1, node2, node3" in shell("cluster status --node node9", code=2).stderr
    for old_name in ("rusty-db-cli", "rustydb-admin", "rustydb-cli"):
        (cluster.directory / old_name).symlink_to(bindir() / "pgquorum")
        assert "Quorum: 2/3" in run(cluster.directory / old_name, "cluster-status", env=shell.environment).stdout


def a_role_that_reaches_only_its_own_database(test, cluster):
    cluster.sql("CREATE ROLE lodger LOGIN IN ROLE pgquorum_monitor")
    cluster.sql("CREATE DATABASE lodger")
    node = cluster.nodes[cluster.await_primary()]
    run(bindir() / "psql", cluster.node_url(node.id).replace("/postgres?", "/lodger?"), "-c", "CREATE EXTENSION pgquorum")
    cluster.sql("REVOKE CONNECT ON DATABASE postgres FROM PUBLIC")
    test.on_end(cluster.sql, "GRANT CONNECT ON DATABASE postgres TO PUBLIC")
    shown = pgquorum("cluster", "status", check=False, env={"PGHOST": node.host, "PGPORT": str(node.port), "PGUSER": "lodger"})
    assert node.id in shown.stdout, shown


def grammar(*words):
    """Every command, as the completion offers them."""
    below = [line.split("\t") for line in pgquorum("__complete", *words, "").stdout.splitlines()]
    commands = [name for name, description in below if description]
    if len(words) == 1 and commands:
        return [(*words, name) for name in commands]
    return [command for name in commands for command in grammar(name)] or [words]


def every_report_works_for_a_monitoring_role(test, cluster):
    shell = Shell(cluster, cluster.standbys()[0], PGUSER="watcher")
    reports = [" ".join(words) for words in grammar() if "--watch" in pgquorum("__complete", *words, "--w").stdout]
    assert len(reports) > 20, reports
    for report in reports:
        code = 3 if report == "backup status" else 0  # having no backups is a problem
        assert isinstance(shell.json(report, code=code), (list, dict)), report
    assert "used_bytes" in shell("stats memory").stdout
    assert "flush_lsn" in shell("stats replication --detail").stdout and "flush_lsn" not in shell("stats replication").stdout
    assert "retained_bytes  bytes_until_lost" in shell("stats wal --detail").stdout
    assert shell.json("stats wal")["disk_bytes"] >= 16 << 20
    assert "pgquorum_operator" in shell("cluster pause", code=1).stderr


def no_option_is_accepted_and_ignored(test, cluster):
    shell = Shell(cluster, "node1")
    for line in (f"sandbox status --dir {cluster.directory} --user x", "cluster status --interval 1", "node stop",
                 "node stop node2 --mode immediate", "cluster failover --at tomorrow --immediate",
                 f"node init --data {cluster.directory}/new --node-id n --cluster c --set a=b",
                 f"cluster status --data {cluster.nodes['node1'].data} --port {cluster.nodes['node1'].port}"):
        shell(line, code=2)
    assert "exactly one member" in shell("drain-connections --url", cluster.url("any"), code=2).stderr


def dry_runs_change_nothing(test, cluster):
    standby = cluster.standbys()[0]
    shell = Shell(cluster, standby)
    state = ("SELECT node_id, role, boot_id, priority, raft_voter, (SELECT count(*) FROM system.audit_log) "
             "FROM system.cluster_members ORDER BY 1")
    cluster.await_healthy()
    before = cluster.sql(state)
    for line in ("cluster failover", "cluster-failover --immediate", "switchover", "cluster failover --at tomorrow",
                 "cluster prepare-failover", "cluster restart", "drain-connections", "config set work_mem 8MB",
                 "cluster add node9 127.0.0.1:1", f"node role {standby} observer",
                 f"node stop --data {cluster.nodes[standby].data}",
                 *(f"{verb} {standby}" for verb in ("cluster remove", "cluster drain", "node drain", "node stop", "node fence",
                                                    "node reinit", "node upgrade"))):
        assert shell(line, "--dry-run").stdout.strip(), line
    assert "is not installed" in shell(f"node upgrade {standby} --version 0.6.1", code=1).stderr
    assert cluster.sql(state) == before


def a_saved_configuration_can_be_restored(test, cluster):
    shell = Shell(cluster, cluster.await_primary())
    shell("config set pgquorum.switchover_timeout 7s")
    shell("config set work_mem 9MB")
    shell("node tag node2 zone", "it's; here")
    shell("node priority node3 60")
    shell("alert create slow", "replication.lag_ms > 500000", "--for", "1min", "--repeat-interval", "4h")
    saved = shell("config save").stdout
    assert "repeat_interval => '04:00:00'" in saved
    undo = ("config reset pgquorum.switchover_timeout", "config reset work_mem", "node untag node2 zone",
            "node priority node3 100", "alert drop slow")

    def statements(script):
        return {line for line in script.splitlines() if not line.startswith("--")}
    for line in undo:
        shell(line)
    assert len(statements(saved) - statements(shell("config save").stdout)) == len(undo)
    shell("", input=saved)
    assert statements(shell("config save").stdout) == statements(saved)
    assert [row["setting"] for row in shell.json("config show switchover_timeout")] == ["7000"]
    wait_for(lambda: cluster.value("SHOW work_mem", node=cluster.standbys()[0]) == "9MB", "a standby has the parameter")
    assert any(row["object"] == "pgquorum.switchover_timeout" for row in shell.json("cluster audit"))
    assert "unrecognized configuration parameter" in shell("config set", "a = 1; DROP TABLE notes", "1", code=1).stderr
    for line in undo:
        shell(line)


def a_fence_is_set_and_lifted(test, cluster):
    shell, standby = Shell(cluster, cluster.await_primary()), cluster.standbys()[0]
    shell(f"node fence {standby} --reason drill")
    assert [(row["node_id"], row["reason"]) for row in shell.json("cluster fences")] == [(standby, "drill")]
    shell(f"node unfence {standby}")
    cluster.await_healthy()


def findings(shell, line="doctor", code=0):
    """Without the disk space, which is the test machine's affair."""
    return {row["check"]: (row["result"], row["advice"]) for row in shell.json(line, "--skip", "disk-space", code=code)["checks"]}


def doctor_says_what_to_change(test, cluster):
    primary = cluster.await_primary()
    shell = Shell(cluster, primary)
    cluster.await_healthy()
    found = findings(shell, f"doctor --data {cluster.nodes[primary].data}")
    for check in ("voters", "quorum", "replication", "tls", "versions", "http", "certificates", "fencing"):
        assert found[check][0] == "ok", (check, found)
    for check in ("failure-domains", "alert-rules", "wal-archive", "state-volume", "recovery-time"):
        assert found[check][0] == "warning", (check, found)
    assert found["latency"][0] != "unchecked" and found["alert-delivery"][0] == "ok", found
    assert all(f"`{check}`" in (DOCS / "reference/doctor.md").read_text() for check in found), found
    shell("doctor --strict", code=3)
    shell("cluster pause")
    result, advice = findings(shell, code=3)["automatic-failover"]
    assert result == "failure", result
    shell("doctor --skip automatic-failover")
    shell("doctor --skip nothing", code=2)
    shell(advice.removeprefix("Run: pgquorum "))
    watched = findings(Shell(cluster, primary, PGUSER="watcher"))
    unchecked = {check for check in found if watched[check][0] == "unchecked" != found[check][0]}
    assert {"authentication", "certificates"} <= unchecked <= {
        "authentication", "configuration-files", "certificates", "state-volume", "disk-type", "overcommit",
        "configuration-drift"}, unchecked  # the last: if a busy node answers late


def the_extension_of_the_last_release_still_serves(test, cluster):
    cluster.sql("CREATE DATABASE released")
    shell, standby = Shell(cluster, cluster.await_primary(), PGDATABASE="released"), cluster.standbys()[0]
    assert "does not have the pgquorum extension" in shell("cluster status", code=1).stderr
    shell("sql -c", "CREATE EXTENSION pgquorum VERSION '0.1.0'")
    wait_for(lambda: pgquorum("list", "--node", standby, env=shell.environment, check=False).returncode == 0,
             "the standby has the extension", 60, NOT_YET)
    for line in ("cluster status", "cluster-status", "replication-status", "list", "cluster history", "config save",
                 "cluster token", f"node start {standby}", f"node upgrade {standby} --dry-run"):
        shell(line)
    assert "cannot drain connections" in shell(f"node drain {standby}").stderr
    assert "ALTER EXTENSION pgquorum UPDATE" in shell(f"node fence {standby}", code=1).stderr
    found = findings(shell)
    assert [found[check][0] for check in ("voters", "versions", "alert-rules")] == ["ok", "warning", "unchecked"], found
    cluster.sql("DROP DATABASE released (FORCE)")


def a_terminal_gets_color_and_nothing_else(test, cluster):
    variables = environment(cluster, cluster.standbys()[0], TERM="xterm", NO_COLOR="")
    assert "\033[32mLeader\033[0m" in Terminal("list", env=variables).finish()
    assert "\033" not in Terminal("list", env=variables | {"NO_COLOR": "1"}).finish()
    hostile = r"E'\x1b]0;title\x07'"
    shown = Terminal("sql", "-c", f"SELECT {hostile}; DO $$BEGIN RAISE NOTICE '%', {hostile}; RAISE '%', {hostile}; END$$",
                     env=variables | {"NO_COLOR": "1"}).finish(code=1)
    assert shown.count("?]0;title?") == 3 and "\033" not in shown, shown
    assert Terminal("list", "--watch", "--interval", "1", "--count", "2", env=variables).finish().count("\033[2J") == 2
    piped = pgquorum("cluster", "status", "--watch", "--interval", "1", "--count", "2", "--json", env=variables,
                     check=False).stdout
    assert [json.loads(line)["has_quorum"] for line in piped.splitlines()] == [True, True]
    asking = Terminal("switchover", env=variables)
    asking.await_text("[y/N]")
    asking.type("n\n")
    assert "not confirmed" in asking.finish(code=1)
    assert "Usage:" in Terminal(env=variables).finish(code=2)


def help_comes_from_the_grammar(test, cluster):
    page = (DOCS / "reference/cli.md").read_text()
    manual = run("groff", "-man", "-ww", "-Tascii", "-P-cbou", "-rLL=200n", input=pgquorum("man").stdout)
    assert not manual.stderr, manual.stderr
    for words in grammar():
        assert re.search(rf"pgquorum {' ([a-z]+[|])?'.join(words)}\b", manual.stdout), words
        assert re.search(rf"`(pgquorum )?{' '.join(words)}[ `]", page), f"{words} is not in cli.md"
    script = ('source <(pgquorum completion bash); COMP_WORDS=("$@"); COMP_CWORD=$(($# - 1)); _pgquorum; '
              'echo "${COMPREPLY[*]}"')
    for line, offered in (("node unf", "unfence"), ("--host node cluster failover --acc", "--accept-loss"),
                          ("completion z", "zsh")):
        done = run("bash", "-c", script, "bash", "pgquorum", *line.split(), env=environment(cluster, "node1"))
        assert done.stdout == offered + "\n", done


def help_is_ordered_by_task(test, cluster):
    sections = {text.partition(":\n")[0]: re.findall(r"^  (\S+(?: \S+)?)  +\S", text, re.MULTILINE)
                for text in pgquorum("--help").stdout.split("\n\n")}
    assert sections["Set up a cluster"] == ["node init", "cluster token", "cluster join", "node start"], sections
    others = sections["Spellings of other products"]
    assert {"list", "cluster-status", "init-rac"} <= set(others), others
    commands = [line.split()[0] for line in pgquorum("__complete", "").stdout.splitlines()]
    assert sorted(sections["Subcommands"] + others) == sorted(commands)
    assert "Set up a cluster" not in pgquorum("node", "--help").stdout


main(sql_on_standard_input, status_in_every_spelling, every_report_works_for_a_monitoring_role,
     no_option_is_accepted_and_ignored, dry_runs_change_nothing,
     a_saved_configuration_can_be_restored, doctor_says_what_to_change, the_extension_of_the_last_release_still_serves,
     a_terminal_gets_color_and_nothing_else, help_comes_from_the_grammar, help_is_ordered_by_task, a_fence_is_set_and_lifted,
     a_role_that_reaches_only_its_own_database, the_search_path_counts_only_for_scripts, shared=three_nodes)
