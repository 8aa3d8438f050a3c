#!/usr/bin/python3
"""Values arrive as they are, although their types' output would change them."""
from pgquorum_tap import main
from pgquorum_tap.fragile_values import COLUMNS, CONTENT, ROWS, TYPES
from pgquorum_tap.migrations import OwnedSchema
from pgquorum_tap.sites import GROUP


def by_stream_migration_and_copy(test):
    sites = test.cluster(OwnedSchema).ready()
    sites.migrate("node1", TYPES, f"CREATE TABLE streamed {COLUMNS}", f"INSERT INTO streamed {ROWS}",
                  f"CREATE TABLE migrated {COLUMNS}; INSERT INTO migrated {ROWS}")
    expected = sites.at("node1", CONTENT.format("streamed"))
    sites.create_local_schema("own")
    for node in sites.names():
        sites.migrate(node, f"CREATE TABLE own.copied {COLUMNS}")
    sites.migrate("node1", f"INSERT INTO own.copied {ROWS}")
    sites.at("node1", f"SELECT system.add_replicated_table('{GROUP}', 'own.copied')")
    for table in ("streamed", "migrated", "own.copied"):
        sites.await_value("node2", f"SELECT count(*) FROM {table}", len(expected))
        sites.migrate("node2", f"UPDATE {table} SET n = 1")
        sites.await_value("node1", f"SELECT min(n) FROM {table}", 1)
        for node in sites.names():
            assert sites.at(node, CONTENT.format(table)) == expected, (table, node)
    assert sites.at("node1", f"SELECT * FROM system.verify_convergence('{GROUP}')") == []


main(by_stream_migration_and_copy)
