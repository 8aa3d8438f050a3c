"""A cluster with node1 and node2 in us-west, node3 and node4 in us-east, and perhaps a witness in a third region."""
from .cluster import NOT_YET
from .operating import await_promotable, await_rows
from .runbook import Runbook
from .waiting import wait_for

REGIONS = {"us-west": ["node1", "node2"], "us-east": ["node3", "node4"]}


def stretch(cluster):
    """By the statements of the manual."""
    cluster.await_healthy()
    with Runbook("backup/regions.md", cluster, "Set up") as book:
        book.run("Set up", "node1")
        third_site = book.next("Set up")
        if cluster.witnesses:
            third_site("node1")
    await_home(cluster, region_of(cluster.await_primary()))
    return cluster


def region_of(node):
    return next(region for region, nodes in REGIONS.items() if node in nodes)


def sides(cluster):
    """The primary's region, and the other."""
    home = region_of(cluster.await_primary())
    return home, next(region for region in REGIONS if region != home)


def await_voters(cluster, nodes):
    await_rows(cluster, "SELECT node_id FROM system.cluster_members WHERE data_voter ORDER BY 1", [(n,) for n in sorted(nodes)])


def await_home(cluster, region):
    """Until commits wait for this region alone, and the other one is known to follow closely."""
    await_voters(cluster, REGIONS[region])
    await_promotable(cluster)
    wait_for(lambda: cluster.value("SELECT lag_ms < 1000 FROM system.regions WHERE role = 'standby'"), "the lag is known",
             errors=NOT_YET)


def configure(cluster, node=None, **settings):
    for name, value in settings.items():
        cluster.sql(f"ALTER SYSTEM SET {name} = '{value}'", node=node)


def kill_region(cluster, region):
    """The standby first, so that nobody there takes over."""
    primary = cluster.primary()
    for node in sorted(REGIONS[region], key=lambda node: node == primary):
        cluster.kill(node)


def start_region(cluster, region):
    for node in REGIONS[region]:
        cluster.start(node)
    cluster.await_healthy()
