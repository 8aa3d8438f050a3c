#!/usr/bin/python3
"""Sites never give the same ID, whatever applications do with their sequences."""
from pgquorum_tap import main
from pgquorum_tap.sites import GROUP, Sites

APP = "SET ROLE app;"


def two_sites(test):
    sites = test.cluster(Sites, own_roles=True, settings={"max_prepared_transactions": 10}).group(doors=False)
    for node in sites.names():
        sites.at(node, "CREATE ROLE app; GRANT CREATE ON SCHEMA public TO app")
    return sites


def take(sites, sequence, block=1, above=0):
    """Three blocks at each site. None overlaps another, whether a value is the first or the last ID of its block."""
    query = f"{APP} SELECT nextval('{sequence}') FROM generate_series(1, 3)"
    values = sorted(value for node in sites.names() for (value,) in sites.at(node, query))
    assert all(later - earlier >= block for earlier, later in zip([above, *values], values)), (values, above)
    return values


def blocks_do_not_overlap(_test, sites):
    for node in sites.names():
        sites.at(node, f"{APP} CREATE TABLE owned (id bigint PRIMARY KEY); CREATE SEQUENCE blocks INCREMENT 50 OWNED BY owned.id")
    given = sites.value("SELECT max(nextval('blocks')) FROM generate_series(1, 30)", node="node1")
    sites.at("node1", f"SELECT system.add_replicated_table('{GROUP}', 'owned')")
    assert {value % 50 for value in take(sites, "blocks", 50, given)} == {1}


def a_sequence_without_a_column_is_spread_with_its_schemas_tables(_test, sites):
    for node in sites.names():
        sites.at(node, f"{APP} CREATE SEQUENCE loose INCREMENT 50; CREATE SEQUENCE wheel MAXVALUE 7 CYCLE")
    given = sites.value("SELECT max(nextval('loose')) FROM generate_series(1, 30)", node="node1")
    sites.replicate(f"{APP} CREATE TABLE entity (id bigint PRIMARY KEY)", "entity")
    take(sites, "loose", 50, given)
    assert sites.at("node2", "SELECT nextval('wheel') FROM generate_series(1, 2)") == [(1,), (2,)]


def a_new_increment_starts_above_the_values_of_all_sites(_test, sites):
    given = sites.value("SELECT max(nextval('loose')) FROM generate_series(1, 30)", node="node2")
    sites.at("node1", f"{APP} ALTER SEQUENCE loose INCREMENT 20")
    take(sites, "loose", 20, given + 30)  # the last block of 50 ends at given + 49


def a_restart_stays_on_the_sites_values(_test, sites):
    sites.replicate(f"{APP} CREATE TABLE item (id serial PRIMARY KEY, n int GENERATED ALWAYS AS IDENTITY)", "item")
    for statement, sequence, lowest in (("ALTER SEQUENCE item_id_seq RESTART WITH 1602", "item_id_seq", 1602),
                                        ("ALTER TABLE item ALTER n RESTART WITH 3202", "item_n_seq", 3202),
                                        ("ALTER SEQUENCE item_id_seq START 4802 RESTART", "item_id_seq", 4802),
                                        ("ALTER SEQUENCE item_id_seq INCREMENT 1", "item_id_seq", 4802)):
        sites.at("node1", APP + statement)
        first, second = sites.at("node1", f"SELECT nextval('{sequence}') FROM generate_series(1, 2)")
        assert first[0] >= lowest and (first[0] % 16, second[0] - first[0]) == (1, 16), (statement, first, second)
    sites.at("node1", f"{APP} TRUNCATE item RESTART IDENTITY")
    assert sites.value("SELECT nextval('item_id_seq')", node="node1") == 4817
    for change in ("CYCLE", "INCREMENT -1"):
        sites.refused("node1", f"{APP} ALTER SEQUENCE item_id_seq {change}", "0A000", "cannot cycle or descend")


def setval_stays_on_the_sites_values(_test, sites):
    sites.replicate(f"{APP} CREATE TABLE loaded (id serial PRIMARY KEY)", "loaded")
    sites.at("node2", "INSERT INTO loaded VALUES (1602)")
    sites.settle()
    for statement in ("SELECT setval('loaded_id_seq', max(id)) FROM loaded",
                      "SELECT pg_catalog.setval(pg_get_serial_sequence('loaded', 'id'), 1603, false)",
                      "DO $$DECLARE n bigint; BEGIN n := setval('loaded_id_seq', 1602); END$$",
                      "CREATE TEMP VIEW v AS SELECT setval('loaded_id_seq', 1602); SELECT * FROM v"):
        value = sites.value(f"{APP} {statement}; SELECT nextval('loaded_id_seq')", node="node1")
        assert value > 1602 and value % 16 == 1, (statement, value)
    assert sites.value(f"{APP} CREATE TEMP SEQUENCE mine; SELECT setval('mine', 2)", node="node1") == 2
    sites.refused("node1", f"{APP} SELECT setval('loaded_id_seq', 0)", "22003")
    sites.refused("node1", "SET ROLE pgquorum_monitor; SELECT setval('loaded_id_seq', 5)", "42501")


def an_alert_names_a_sequence_on_another_sites_values(_test, sites):
    """The planner inlines this function after it has looked for calls of setval()."""
    sites.at("node1", "CREATE FUNCTION move() RETURNS bigint LANGUAGE sql AS $$SELECT setval('loaded_id_seq', 2)$$")
    sites.at("node1", "SELECT move()")
    alerts = "SET ROLE pgquorum_monitor; SELECT alert, message FROM system.replication_alerts"
    (alert, message), = sites.at("node1", alerts)
    assert alert == "sequence"
    sites.at("node1", message.split("run ")[1])
    assert sites.at("node1", alerts) == []


def a_removed_table_continues_above_all_rows(_test, sites):
    sites.replicate(f"{APP} CREATE TABLE removed (id serial PRIMARY KEY)", "removed")
    sites.at("node1", "INSERT INTO removed SELECT FROM generate_series(1, 3)")
    sites.at("node2", f"SELECT system.remove_replicated_table('{GROUP}', 'removed')")
    for node in sites.names():
        assert sites.at(node, "INSERT INTO removed SELECT FROM generate_series(1, 2) RETURNING id") == [(34,), (35,)]


main(blocks_do_not_overlap, a_sequence_without_a_column_is_spread_with_its_schemas_tables,
     a_new_increment_starts_above_the_values_of_all_sites, a_restart_stays_on_the_sites_values, setval_stays_on_the_sites_values,
     an_alert_names_a_sequence_on_another_sites_values, a_removed_table_continues_above_all_rows, shared=two_sites)
