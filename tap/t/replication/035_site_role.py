#!/usr/bin/python3
"""Sites that connect to each other as a member of pgquorum_site, which is no superuser."""
import json

import psycopg2
from pgquorum_tap import main, wait_for
from pgquorum_tap.passwords import PASSWORD, ask_for_password
from pgquorum_tap.sites import GROUP, Sites

TABLES = ("plain", "counted")
SETUP = f"""
CREATE ROLE app; CREATE ROLE site LOGIN PASSWORD '{PASSWORD}' IN ROLE pgquorum_site, app; GRANT CREATE ON SCHEMA public TO app;
ALTER ROLE site SET log_statement = 'all';
CREATE TABLE private (id int PRIMARY KEY);
SET ROLE app;
CREATE TABLE plain (id int PRIMARY KEY, v text);
CREATE TABLE counted (id int PRIMARY KEY, n crdt.pn_counter DEFAULT 0);
ALTER TABLE plain ENABLE ROW LEVEL SECURITY, FORCE ROW LEVEL SECURITY"""


class Restricted(Sites):
    def address(self, node):
        return f"{super().address(node)} user=site password={PASSWORD}"


def three_sites(test):
    """The first has rows and deletions when the others join."""
    sites = test.cluster(Restricted, own_roles=True, nodes=3, settings={"max_prepared_transactions": 10, "fsync": "off"})
    ask_for_password(sites, "site")
    for node in sites.names():
        sites.at(node, SETUP)
    sites.at("node1", f"SELECT system.create_replication_group('{GROUP}')")
    for table in TABLES:
        sites.at("node1", f"SELECT system.add_replicated_table('{GROUP}', '{table}')")
        sites.at("node1", f"INSERT INTO {table} VALUES (1), (2), (3)")
        sites.at("node1", f"DELETE FROM {table} WHERE id = 3")
    for node in ("node2", "node3"):
        sites.at(node, "SELECT system.join_replication_group(%s, %s, %s)", (GROUP, sites.address("node1"), sites.address(node)))
    wait_for(lambda: all(sites.streaming(node) for node in sites.names()), "all sites stream")
    return sites


def rows_are_copied_streamed_and_repaired(_test, sites):
    sites.at("node2", "SET pgquorum.write_quorum = 3; UPDATE counted SET n = n + 1")
    sites.at("node3", "SET pgquorum.eager_transactions = on; UPDATE plain SET v = 'eager'")
    sites.at("node2", "SELECT system.begin_strong(); INSERT INTO plain VALUES (4)")
    assert sites.value("SET pgquorum.read_level = strong; SELECT count(*) FROM plain", node="node3") == 3
    assert sites.value(f"""SELECT system.repair_row('{GROUP}', 'plain', '{{"id": 1}}', 2)""", node="node1") == "written again"
    sites.settle(*TABLES)
    assert sites.at("node2", f"SELECT * FROM system.verify_convergence('{GROUP}')") == []
    assert sites.value("SELECT pgquorum_internal.collect_tombstones() > 0", node="node1")
    assert sites.value("SELECT pgquorum_internal.fold_departed_sites()", node="node1") == 0
    for node in sites.names():
        assert sites.at(node, "SELECT DISTINCT usename FROM pg_stat_activity WHERE application_name ~ '^pgquorum site'") == \
            [("site",)]
        assert PASSWORD not in sites.log_since(node)
    assert "admit_site" in sites.log_since("node1")


def tables_are_added_altered_and_removed(_test, sites):
    sites.replicate("SET ROLE app; CREATE TABLE later (id int PRIMARY KEY)", "later", at="node2")
    sites.at("node2", "SET ROLE app; ALTER TABLE later ADD by_owner int")
    sites.at("node3", "ALTER TABLE later ADD by_superuser int; INSERT INTO later VALUES (1, 2, 3)")
    sites.settle("later")
    sites.at("node1", f"SELECT system.remove_replicated_table('{GROUP}', 'later')")
    sites.refused("node1", f"SELECT system.add_replicated_table('{GROUP}', 'private')", "42501", "GRANT postgres TO site")
    sites.refused("node1", "SELECT system.replicate_ddl('CREATE TABLE nowhere ()')", "42501", "cannot run statements as")


def the_role_gets_no_other_privileges(_test, sites):
    who = "DO $$BEGIN RAISE 'runs as %, log_statement %', current_user, current_setting('log_statement'); END$$"
    change = {"role": "postgres", "statement": who, "settings": {"log_statement": "none"}}
    connection = psycopg2.connect(sites.address("node1"))
    connection.autocommit = True
    for call, argument, text in (
            ("query_as_owner(%s, 'SELECT 1 FROM', '')", "private", "cannot act as the owner"),
            ("plan_as_owner(%s, 'SELECT 1 FROM', '')", "private", "cannot act as the owner"),
            ("register_table('public', %s, NULL, false)", "private", "cannot act as the owner"),
            ("run_ddl(%s)", json.dumps(change), "cannot run statements as"),
            ("run_ddl(%s)", json.dumps(change | {"schema": "public", "table": "plain"}), "runs as app, log_statement all"),
            ("run_as('postgres', %s)", "SELECT", "permission denied"),
            ("replication_site.* FROM pgquorum_internal.replication_site WHERE %s", "true", "permission denied")):
        try:
            connection.cursor().execute(f"SELECT pgquorum_internal.{call}", (argument,))
        except psycopg2.Error as error:
            assert text in str(error), (call, str(error))
        else:
            raise AssertionError(f"not refused: {call}")
    connection.close()


def sites_are_lost_and_leave(_test, sites):
    sites.stop("node2")
    sites.at("node3", "INSERT INTO plain VALUES (5)")
    sites.await_value("node1", "SELECT count(*) FROM plain WHERE id = 5", 1)
    sites.stop("node3")
    sites.start("node2")
    sites.at("node1", f"SELECT system.remove_replication_site('{GROUP}', 3)")
    sites.await_value("node2", "SELECT count(*) FROM plain WHERE id = 5", 1)
    sites.await_value("node1", "SELECT count(*) FROM system.replication_lost_sites", 0)
    sites.at("node2", f"SELECT system.leave_replication_group('{GROUP}')")
    assert sites.value("SELECT sites FROM system.replication_groups", node="node1") == 1


main(rows_are_copied_streamed_and_repaired, tables_are_added_altered_and_removed, the_role_gets_no_other_privileges,
     sites_are_lost_and_leave, shared=three_sites)
