#!/usr/bin/python3
"""Differences between the nodes' configurations, and one pg_hba.conf for all of them."""
import json
import pathlib

import psycopg2

from pgquorum_tap import main, wait_for
from pgquorum_tap.cluster import NOT_YET, major_version, pgquorum
from pgquorum_tap.operating import await_rows

DRIFT = "SELECT kind, name, node_id, variant, value FROM system.configuration_drift ORDER BY 1, 2, 3"
OPEN = "local all all trust\nhost all all 127.0.0.0/8 trust\n"
LDAP = 'host all nobody all ldap ldapserver=127.0.0.1 ldapbasedn="dc=x" ldapbinddn=me ldapbindpasswd="{}"\n'
HIDDEN = "<insufficient privilege>"


def three_nodes(test):
    cluster = test.cluster(own_roles=True)
    cluster.sql("CREATE ROLE watcher LOGIN IN ROLE pgquorum_monitor; CREATE ROLE keeper LOGIN IN ROLE pgquorum_admin;"
                "CREATE ROLE app LOGIN")
    cluster.await_healthy()
    cluster.await_caught_up()
    return cluster


def file_of(cluster, node, setting="hba_file"):
    return pathlib.Path(cluster.value("SELECT setting FROM pg_settings WHERE name = %s", (setting,), node))


def contents(cluster):
    return {node: file_of(cluster, node).read_text() for node in cluster.members()}


def doctor(cluster):
    report = pgquorum("doctor", "--json", "--url", cluster.node_url("node1", "watcher"), check=False).stdout
    return next((row["result"], row["message"]) for row in json.loads(report)["checks"] if row["check"] == "configuration-drift")


def as_watcher(cluster, rows):
    wait_for(lambda: cluster.sql(DRIFT, node="node3", user="watcher") == rows, f"a monitoring role sees {rows}", errors=NOT_YET)


def set_hba(cluster, user, node, content, options=""):
    """Waits for a moment at which the node hears all the others, as it may not on a busy machine."""
    def called():
        try:
            return cluster.sql(f"SELECT system.set_hba(%s{options})", (content,), node, user)[0][0]
        except psycopg2.Error as error:
            if "cannot be checked on" in str(error) or error.pgcode in ("55006", "08006", "RX000") or "caught up" in str(error):
                return None
            raise
    return wait_for(called, "every node takes part", 120)


def refused(sqlstate, text, function, *arguments):
    try:
        result = function(*arguments)
    except psycopg2.Error as error:
        assert error.pgcode == sqlstate and text in str(error), (error.pgcode, str(error))
    else:
        raise AssertionError(f"not refused with {text}: {result}")


def admits(cluster, node, user):
    try:
        cluster.connect(node, user=user).close()
    except psycopg2.OperationalError as error:
        if "pg_hba.conf" not in str(error):
            raise
        return False
    return True


def ports_paths_and_roles_are_no_difference(_, cluster):
    for node in cluster.members():
        await_rows(cluster, DRIFT, [], node)
    wait_for(lambda: doctor(cluster)[0] == "ok", "the doctor is content")
    refused("42501", "configuration_drift", cluster.sql, DRIFT, None, "node1", "app")


def parameters_that_differ_are_shown(_, cluster):
    own = {"work_mem": "77MB", "log_disconnections": "true", "archive_cleanup_command": "true s3cret", "cluster_name": "two"}
    for name, value in own.items():
        cluster.sql(f"ALTER SYSTEM SET {name} = %s", (value,), "node2")
    cluster.sql("SELECT pg_reload_conf()", node="node2")
    usual = cluster.value("SELECT setting FROM pg_settings WHERE name = 'work_mem'", node="node1")
    as_watcher(cluster, [("parameter", name, node, 1 + (node == "node2"), values[node == "node2"])
                         for name, *values in (("archive_cleanup_command", "", "********"), ("log_disconnections", "off", "on"),
                                               ("work_mem", usual, str(77 * 1024)))
                         for node in ("node1", "node2", "node3")])
    wait_for(lambda: "work_mem (node1, node3 | node2)" in doctor(cluster)[1], "the doctor names it")
    for name in own:
        cluster.sql(f"ALTER SYSTEM RESET {name}", node="node2")
    cluster.sql("SELECT pg_reload_conf()", node="node2")
    as_watcher(cluster, [])


def rules_that_differ_are_shown_without_their_secrets(_, cluster):
    before = contents(cluster)
    for node, text in before.items():
        file_of(cluster, node).write_text(f"# of {node}\n" + LDAP.format("s3cret" if node != "node3" else "an0ther") + text)
    ident = file_of(cluster, "node1", "ident_file")
    maps = ident.read_text()
    ident.write_text(maps + "staff   alice app\n")
    shown = "host all nobody all ldap ldapserver=127.0.0.1 ldapbasedn=dc=x ldapbinddn=me ldapbindpasswd=********"
    rows = [("pg_hba.conf", "rule 1", node, variant, shown) for node, variant in (("node1", 1), ("node2", 1), ("node3", 2))]
    rows += [("pg_ident.conf", "rule 1", "node1", 1, "staff alice app")]
    rows += [("pg_ident.conf", "rule 1", node, 2, None) for node in ("node2", "node3")]
    wait_for(lambda: cluster.sql(DRIFT, node="node2", user=cluster.account) == rows, "a superuser sees the rules")
    as_watcher(cluster, [(*row[:-1], HIDDEN) for row in rows])
    wait_for(lambda: "pg_hba.conf (node1, node2 | node3); pg_ident.conf (node1 | node2, node3)" in doctor(cluster)[1],
             "the doctor names both files")
    ident.write_text(maps)
    for node, text in before.items():
        file_of(cluster, node).write_text(text)


def a_faulty_file_shows_before_the_next_start(_, cluster):
    node = cluster.standbys()[0]
    path = file_of(cluster, node)
    text = path.read_text()
    path.write_text(text + "host all all all s3cret\n")
    await_rows(cluster, f"SELECT reason FROM system.cluster_health WHERE node_id = '{node}'",
               [("pg_hba.conf has an error, so it would not start again; see pg_hba_file_rules",)])
    path.write_text(text)
    cluster.await_healthy()


def a_bad_file_changes_no_node(test, cluster):
    before = contents(cluster)
    logs = {node: cluster.log_size(node) for node in cluster.members()}

    def is_refused(sqlstate, text, content):
        refused(sqlstate, text, set_hba, cluster, cluster.account, "node1", content)
    secret = "host all nobody all radius radiusservers=127.0.0.1 radiussecrets=s3cret\n"  # not every server has LDAP
    is_refused("F0000", 'line 4: invalid authentication method "scram"', secret + OPEN + "host all all all scram\n")
    is_refused("55000", "line 1 is for role pgquorum_replicator", "host replication pgquorum_replicator all reject\n" + OPEN)
    is_refused("55000", "line 1 rejects this session", "host all all 0.0.0.0/0 reject\n" + OPEN)
    is_refused("55000", "no line admits this session", "")
    is_refused("55000", "wants a password, which its role lacks", "local all all md5\nhost all all all md5\n")
    is_refused("55000", "includes pg_hba.conf itself",
               OPEN + ("include pg_hba.conf\n" if major_version() >= 16 else "local @pg_hba.conf all trust\n"))
    is_refused("22023", "line 2 is inside the block", "# BEGIN pgquorum\n" + OPEN)
    is_refused("22004", "must not be null", None)
    is_refused("54000", "1 MB", OPEN + "#" * (1 << 20))

    # What only one node's own parser can find.
    lists = [file_of(cluster, node).with_name("more") for node in ("node1", "node2")]
    for path in lists:
        path.write_text("local all app trust\n" if major_version() >= 16 else "app\n")
        test.on_end(path.unlink)
    is_refused("F0000", "This was found on node3.",
               OPEN + ("include more\n" if major_version() >= 16 else "local all @more trust\n"))

    ident = file_of(cluster, "node2", "ident_file")
    maps = ident.read_text()
    ident.write_text("")
    try:
        is_refused("55000", "pg_ident.conf lacks the map", OPEN)
    finally:
        ident.write_text(maps)
        cluster.sql("SELECT pg_reload_conf()", node="node2")
    plan = set_hba(cluster, cluster.account, "node1", OPEN, ", dry_run => true")
    assert plan == "would replace pg_hba.conf on node1, node2, node3"
    assert contents(cluster) == before
    for node, since in logs.items():
        assert "s3cret" not in cluster.log_since(node, since)
        assert not [*cluster.nodes[node].state.glob("hba_*"), *file_of(cluster, node).parent.glob("pg_hba.conf.pgq*")]


def only_a_superuser_may_replace_it(_, cluster):
    refused("42501", "set_hba", set_hba, cluster, "keeper", "node1", OPEN)
    cluster.sql("GRANT EXECUTE ON FUNCTION system.set_hba(text, boolean, boolean) TO keeper")
    refused("42501", "must be superuser", set_hba, cluster, "keeper", cluster.await_primary(), OPEN)


def a_file_reaches_every_node_and_the_members_stay_in(test, cluster):
    """From a standby, with more than a request holds, and with a last line that rejects every other login."""
    target = file_of(cluster, "node3")
    real = target.rename(target.with_name("linked_hba"))
    real.chmod(0o640)
    target.symlink_to(real)
    given = test.directory() / "hba"
    given.write_text("# a long file\n" * 1000 + "host all app all reject\n" + OPEN + "host all,replication all all reject\n")
    command = ("config", "set-hba", given, "--data", cluster.nodes[cluster.standbys()[0]].data)
    wait_for(lambda: pgquorum(*command, check=False).stdout == "pg_hba.conf is replaced on node1, node2, node3\n",
             "it is replaced")
    (text,) = set(contents(cluster).values())
    assert text.startswith("# BEGIN pgquorum") and text.endswith(given.read_text())
    assert target.is_symlink() and real.stat().st_mode & 0o777 == 0o640
    real.rename(target)
    for node in cluster.members():
        wait_for(lambda n=node: not admits(cluster, n, "app"), f"{node} has reloaded")
    await_rows(cluster, "SELECT count(*) > 0 FROM system.audit_log WHERE action = 'set_hba'", [(True,)])
    set_hba(cluster, cluster.account, "node1", text)  # a node's own file is good input
    assert set(contents(cluster).values()) == {text}


def a_node_that_is_down_is_named(test, cluster):
    """It is the former primary, which comes back with its own file, through a rewind."""
    down = cluster.await_primary()
    cluster.kill(down)
    primary = cluster.await_primary(other_than=down)
    wait_for(lambda: cluster.sql(DRIFT, node=primary) == [("unknown", None, down, None, "it is down or cut off")],
             "the view names it", errors=NOT_YET)
    before = file_of(cluster, primary).read_text()
    refused("55000", down, cluster.sql, "SELECT system.set_hba(%s)", (OPEN,), primary)
    assert file_of(cluster, primary).read_text() == before
    wait_for(lambda: f"; not on {down}:" in set_hba(cluster, cluster.account, primary, OPEN, ", skip_down => true"),
             "the others have it")
    cluster.start(down)
    cluster.await_healthy()
    wait_for(lambda: "pg_hba.conf" in doctor(cluster)[1] and doctor(cluster)[0] == "warning", "the doctor warns")
    set_hba(cluster, cluster.account, down, OPEN)
    await_rows(cluster, DRIFT, [])


main(ports_paths_and_roles_are_no_difference, parameters_that_differ_are_shown, rules_that_differ_are_shown_without_their_secrets,
     a_faulty_file_shows_before_the_next_start, a_bad_file_changes_no_node, only_a_superuser_may_replace_it,
     a_file_reaches_every_node_and_the_members_stay_in, a_node_that_is_down_is_named, shared=three_nodes)
