#!/usr/bin/python3
"""Two sites that a release wrote, with CRDT columns and unsent changes, are upgraded one at a time under writes."""
import time

from pgquorum_tap import WriteLoad, main, wait_for
from pgquorum_tap.sites import GROUP
from pgquorum_tap.upgrade import UpgradableSites

STOCK = """CREATE TABLE stock (id integer PRIMARY KEY, sold crdt.g_counter DEFAULT 0, on_hand crdt.pn_counter DEFAULT 0,
  seen crdt.g_set, issued crdt.two_p_set, tags crdt.or_set, note crdt.lww_register, owner crdt.mv_register)"""
CHANGE = """UPDATE stock SET sold = sold + 1, on_hand = on_hand - 1, seen = seen + %(tag)s::text, issued = issued + %(tag)s::text,
  tags = tags + %(tag)s::text, note = crdt.set(note, %(tag)s), owner = crdt.set(owner, %(tag)s)"""
VALUES = """SELECT sold::bigint, on_hand::bigint, seen::text[], issued::text[], tags::text[], note::text, owner::text[]
  FROM stock"""
TABLES = ("stock", "orders")


class Group:
    """The sites, a client at each that inserts orders, and what the CRDT columns must hold."""

    def __init__(self, test):
        self.sites = test.cluster(UpgradableSites, nodes=2, settings={"max_prepared_transactions": 10}).group()
        self.sites.replicate(STOCK, "stock")
        self.sites.replicate("CREATE TABLE orders (client text, number bigint, PRIMARY KEY (client, number))", "orders")
        self.sites.at("node1", "INSERT INTO stock (id) VALUES (1)")
        self.sites.settle("stock")
        self.tags = []
        self.load = WriteLoad(self.sites, clients=0, interval=0.02, table="orders")
        for node in self.sites.names():
            self.load.add_client(node, node=node)

    def write_while_cut_off(self):
        """Leaves conflicting changes at both sites that the other has not received."""
        self.sites.cut()
        for node in self.sites.names():
            self.tags.append(f"tag{len(self.tags):02}")
            self.sites.at(node, CHANGE, {"tag": self.tags[-1]})
        self.load.await_acknowledged(20, since=time.monotonic())
        assert self.sites.at("node1", VALUES) != self.sites.at("node2", VALUES)

    def converge(self):
        self.sites.heal()
        count = len(self.tags)
        expected = [(count, -count, self.tags, self.tags, self.tags, self.tags[-1], self.tags[-2:])]
        for node in self.sites.names():
            wait_for(lambda n=node: self.sites.at(n, VALUES) == expected, f"{node} has merged all changes")

    def check_orders(self):
        self.sites.settle(*TABLES)
        stored = set(self.sites.at("node1", "SELECT client, number FROM orders"))
        attempts = self.load.attempts()
        assert not [a for a in attempts if a.outcome == "acknowledged" and (a.client, a.number) not in stored]
        assert not [a for a in attempts if a.outcome == "failed" and (a.client, a.number) in stored]


def change_schema(sites, node, column):
    sites.at(node, f"ALTER TABLE stock ADD COLUMN {column} integer")
    sites.at(node, f"UPDATE stock SET {column} = 1")
    for name in sites.names():
        wait_for(lambda n=name: sites.value(f"SELECT to_jsonb(stock) -> '{column}' FROM stock", node=n) == 1,
                 f"{name} has column {column}")


def site_by_site_with_unsent_changes(test):
    group = Group(test)
    sites = group.sites
    with group.load:
        group.write_while_cut_off()
        group.converge()
        # The second site crashes instead of shutting down.
        for node, mode in (("node1", "fast"), ("node2", "immediate")):
            group.write_while_cut_off()
            assert sites.runs_release(node)
            sites.upgrade(node, mode)
            assert not sites.runs_release(node)
            group.converge()
            change_schema(sites, node, f"upgraded_{node}")
        # One site updates the extension while connected, the other with unsent changes.
        sites.update_extension("node1")
        sites.at("node1", "UPDATE pgquorum_internal.replication_site SET copy_pending = true")  # as after a failover
        sites.await_value("node1", "SELECT copied_lsn IS NOT NULL AND NOT copy_pending FROM pgquorum_internal.replication_site",
                          True)
        change_schema(sites, "node1", "from_updated")
        change_schema(sites, "node2", "to_updated")
        for node in sites.names():
            assert sites.at(node, f"SELECT * FROM system.verify_convergence('{GROUP}', 'stock')") == []
        group.write_while_cut_off()
        sites.update_extension("node2")
        group.converge()
        group.write_while_cut_off()
        group.converge()
    group.check_orders()
    for node in sites.names():
        wait_for(lambda n=node: sites.streaming(n), f"{node} streams")
    assert sites.at("node1", f"SELECT * FROM system.verify_convergence('{GROUP}')") == []


main(site_by_site_with_unsent_changes)
