#!/usr/bin/python3
"""No trap fires at a coordinator or at its shard groups, whose databases have traps too."""
from pgquorum_tap import main
from pgquorum_tap.sharding import Sharded
from pgquorum_tap.traps import SETTINGS, Traps, table


def tables_are_distributed_and_moved(test):
    with Traps(test, "shards") as traps:
        cluster = test.cluster(Sharded, settings=SETTINGS)
        coordinator = traps.watch(cluster)[0].plant()
        groups = [traps.watch(group)[0].plant() for group in cluster.groups.values()]
        coordinator.owner(table("t", indexes=False), table("reference", indexes=False), table("own", indexes=False))
        coordinator.owner("SELECT system.distribute_table('own', 'id', 4)")
        coordinator.admin("SELECT system.distribute_table('t', 'id', 4)", "SELECT system.create_reference_table('reference')",
                          "SELECT system.chunk_of('t', '1')", "SELECT system.set_residency('t', '1', '{shard1, shard2}')",
                          "SELECT system.set_residency('t', '1', NULL)", "SELECT * FROM system.shard_group_binding()")
        coordinator.owner("INSERT INTO t (id) SELECT generate_series(3, 20)", "UPDATE t SET n = 2", "DELETE FROM t WHERE id = 3",
                          "SELECT * FROM t JOIN reference USING (id)", "ALTER TABLE t ADD FOREIGN KEY (n) REFERENCES reference",
                          "CREATE INDEX CONCURRENTLY ON t (n)", "ALTER TABLE t ADD added checked DEFAULT 1")
        coordinator.admin("ANALYZE t", "SELECT system.move_chunk(0, 'shard2')")
        cluster.await_moves()
        address = cluster.groups["shard2"].url()
        for line in ("shard list", "shard moves", "shard cancel", "shard drain shard2", "shard remove shard2",
                     f"shard add shard2 {address}", "shard rebalance"):
            traps.command(line, "--url", coordinator.address)
            cluster.await_moves()
        coordinator.admin(f"SELECT system.alter_shard_group('shard2', '{address}')", "SELECT system.adopt_shard_groups()")
        traps.command("doctor", "--url", coordinator.address, codes=(0, 3))
        for database in (coordinator, *groups):
            database.read_views()
        coordinator.admin("SELECT system.undistribute_table('t')")


main(tables_are_distributed_and_moved)
