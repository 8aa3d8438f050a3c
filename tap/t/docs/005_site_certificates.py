#!/usr/bin/python3
"""docs/multi-master/certificates.md, sites that show certificates: its commands, files and statements as they stand there."""
import pathlib
import re

from pgquorum_tap import main, wait_for
from pgquorum_tap.isolation import without_examples
from pgquorum_tap.sites import Sites

PAGE = pathlib.Path(__file__).resolve().parents[3] / "docs" / "multi-master" / "certificates.md"


class Certified(Sites):
    """site1 of the page is node1, database app is postgres."""

    def certify(self, node, commands):
        data = self.nodes[node].data
        self._run("bash", "-ec", f"cd {data}; cp {self.directory}/sites-ca.* .\n{commands}\nrm sites-ca.key; chmod 600 site.key")

    def settle_down(self):
        wait_for(lambda: all(self.streaming(node) for node in self.names()), "all sites stream")


def blocks(kind):
    found = re.findall(r"^```(\w*)\n(.*?)^```$", PAGE.read_text(), re.MULTILINE | re.DOTALL)
    return [text for of, text in found if of == kind]


def sites_show_certificates(test):
    sites = test.cluster(Certified, fresh=True, nodes=3)
    authority, certificate = (block.replace("10.0.0.1", "127.0.0.1") for block in blocks("sh"))
    settings, access = blocks("")
    role, join = (statement.strip() for statement in blocks("sql")[0].split(";")[:2])
    join = join.replace("dbname=app", "dbname=postgres").replace("host=site1", f"host=127.0.0.1 port={sites.nodes['node1'].port}")
    without_examples(authority + certificate + role + join)
    sites._run("bash", "-ec", f"cd {sites.directory}; {authority}")
    for node in sites.names():
        sites.certify(node, certificate)
        data = sites.nodes[node].data
        with open(data / "postgresql.conf", "a", encoding="utf-8") as conf:
            conf.write(settings)
        hba = data / "pg_hba.conf"
        hba.write_text(access.replace(" app ", " postgres ") + hba.read_text())
        sites.at(node, "SELECT pg_reload_conf()")
        sites.await_value(node, "SHOW ssl", "on")
        sites.at(node, role)
    sites.at("node1", "SELECT system.create_replication_group('shop')")
    # Without a certificate, and to a server that cannot show one for that name.
    without = re.sub(r" sslcert=\S+ sslkey=[^' ]+", " sslcert=none", join)
    sites.refused("node2", without, "08006", "requires a valid client certificate")
    elsewhere = join.replace("host=127.0.0.1", "hostaddr=127.0.0.1 host=elsewhere")
    sites.refused("node2", elsewhere, "08006", "does not match host name")
    for node in ("node2", "node3"):
        sites.at(node, join)
    sites.settle_down()
    sites.at("node1", "CREATE TABLE t (id int PRIMARY KEY)")
    for node in ("node2", "node3"):
        sites.at(node, "CREATE TABLE t (id int PRIMARY KEY)")
    sites.at("node3", "SELECT system.add_replicated_table('shop', 't')")
    for i, node in enumerate(sites.names()):
        sites.at(node, f"INSERT INTO t VALUES ({i})")
    sites.settle("t")
    links = ("SELECT count(*), bool_and(ssl AND client_dn = '/CN=site') FROM pg_stat_ssl JOIN pg_stat_activity USING (pid)"
             " WHERE usename = 'site'")
    for node in sites.names():
        assert sites.at(node, links) == [(2, True)], node
    # Replaced while they run.
    old = sites.value("SELECT string_agg(client_serial::text, ', ') FROM pg_stat_ssl WHERE client_serial > 0", node="node1")
    for node in ("node2", "node3"):
        sites.certify(node, certificate)
        sites.at(node, "SELECT pg_reload_conf()")
    sites.at("node1", "SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE usename = 'site'")
    new = f"SELECT count(*) FROM pg_stat_ssl WHERE client_serial NOT IN ({old})"
    sites.await_value("node1", new, 2)
    sites.settle_down()


main(sites_show_certificates)
