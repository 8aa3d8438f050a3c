#!/usr/bin/python3
"""docs/multi-master.md from an empty server to a group, and the runbooks of groups: their SQL word by word."""
import pathlib
import re

from pgquorum_tap import main, wait_for
from pgquorum_tap.isolation import without_examples
from pgquorum_tap.sites import Sites

DOCS = pathlib.Path(__file__).resolve().parents[3] / "docs"


class Shop(Sites):
    """site1 of the pages is node1; database app is postgres."""

    def page(self, name, section):
        """Statements of a section, in its SQL blocks and in its running text."""
        text = re.search(rf"^## {section}$(.*?)(^## |\Z)", (DOCS / name).read_text(), re.MULTILINE | re.DOTALL).group(1)
        text = text.replace("host=site1 user=postgres dbname=app",
                            f"host=127.0.0.1 port={self.nodes['node1'].port} user=postgres dbname=postgres")
        blocks = re.findall(r"^ *```sql\n(.*?)^ *```$", text, re.MULTILINE | re.DOTALL)
        statements = [s.strip() for block in blocks for s in re.sub(r"--.*", "", block).split(";") if s.strip()]
        return [without_examples(s) for s in statements + re.findall(r"`(SELECT [^`]*)`", text)]

    def all_stream(self, *names):
        wait_for(lambda: all(self.value("SELECT bool_and(state = 'streaming') FROM system.replication_peers", node=name)
                             for name in names), "all sites stream")

    def alerts(self, node):
        return {alert for (alert,) in self.at(node, "SELECT alert FROM system.replication_alerts")}


def four_servers(test):
    return test.cluster(Shop, nodes=4, settings={"max_prepared_transactions": 10})


def setting_up(_test, sites):
    extension, create, add, join = sites.page("multi-master.md", "Setting up")[:4]
    assert "CREATE EXTENSION" in extension
    for node in ("node1", "node4"):
        sites.at(node, "CREATE TABLE orders (id int PRIMARY KEY, v text)")
    sites.at("node1", create)
    sites.at("node1", add)
    for node in ("node2", "node3"):
        sites.at(node, join)
        sites.await_value(node, "SELECT captured FROM system.replicated_tables", True)
    sites.at("node2", "INSERT INTO orders SELECT i, 'first' FROM generate_series(1, 20) i")
    sites.await_value("node1", "SELECT count(*) FROM orders", 20)
    sites.all_stream("node1", "node2", "node3")
    for node in ("node1", "node2", "node3"):
        assert sites.alerts(node) == set(), node


def sites_differ(_test, sites):
    retry, verify, one, all_of_them = sites.page("runbooks/sites-differ.md", "Steps")
    sites.at("node2", "ALTER TABLE orders DISABLE TRIGGER zz_pgquorum_guard")
    assert sites.alerts("node2") == {"not captured"}
    sites.at("node2", "UPDATE orders SET v = 'only here' WHERE id IN (17, 18, 19);"
                      " ALTER TABLE orders ENABLE TRIGGER zz_pgquorum_guard")
    sites.at("node3", "SET pgquorum.replicate_ddl = off; ALTER TABLE orders ADD CONSTRAINT short CHECK (length(v) < 10)")
    sites.at("node1", "UPDATE orders SET v = 'something long' WHERE id = 1")
    wait_for(lambda: sites.alerts("node3") == {"rows put aside"}, "a row is put aside")
    sites.at("node3", "SET pgquorum.replicate_ddl = off; ALTER TABLE orders DROP CONSTRAINT short")
    sites.at("node3", retry)
    wait_for(lambda: sites.alerts("node3") == set(), "it is applied")
    assert {row[1]["id"] for row in sites.at("node1", verify)} == {"17", "18", "19"}
    assert sites.alerts("node1") == {"rows differ"}
    sites.at("node1", one)
    sites.await_value("node3", "SELECT v FROM orders WHERE id = 17", "only here")
    sites.at("node1", verify)
    sites.at("node1", all_of_them)
    sites.await_value("node2", "SELECT string_agg(v, ',' ORDER BY id) FROM orders WHERE id > 16", "only here,first,first,first")
    assert sites.at("node1", verify) == [] and sites.alerts("node1") == set()
    assert sites.alerts("node2") == {"not captured"}
    assert sites.at("node2", verify) == [] and sites.alerts("node2") == set()


def a_site_is_replaced(_test, sites):
    sites.stop("node3")
    wait_for(lambda: sites.alerts("node1") == {"nothing comes", "nothing goes"}, "somebody is told")
    for statement in sites.page("runbooks/replace-a-site.md", "Remove the site"):
        assert sites.at("node1", statement) in ([], [("",)]), statement
    (join, still_copying) = sites.page("runbooks/replace-a-site.md", "Add a new site")[1:]
    sites.at("node4", join)
    sites.await_value("node4", still_copying, 0)
    sites.at("node4", "UPDATE orders SET v = 'from the new one' WHERE id = 2")
    sites.await_value("node1", "SELECT v FROM orders WHERE id = 2", "from the new one")
    # The old one comes back.
    sites.start("node3")
    wait_for(lambda: "missed changes" in sites.alerts("node3"), "it learns that it is out")
    for statement in sites.page("runbooks/replace-a-site.md", "If the removed site comes back"):
        sites.at("node3", statement)
    wait_for(lambda: sites.value("SELECT count(*) FROM pg_replication_slots", node="node3") == 0, "its slots are gone")
    sites.at("node3", join)
    sites.await_value("node3", still_copying, 0)
    sites.await_value("node3", "SELECT v FROM orders WHERE id = 2", "from the new one")
    sites.all_stream(*sites.names())
    for node in sites.names():
        assert sites.alerts(node) == set(), (node, sites.alerts(node))
        for statement in sites.page("runbooks/replace-a-site.md", "Verify"):
            assert sites.at(node, statement) == [], node


main(setting_up, sites_differ, a_site_is_replaced, shared=four_servers)
