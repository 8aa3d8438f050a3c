#!/usr/bin/python3
"""No trap fires in the life of a multi-master group, whose sites connect as superusers. replication/032_owner_code has tables of
several owners."""
from pgquorum_tap import main
from pgquorum_tap.sites import GROUP, Sites
from pgquorum_tap.traps import SETTINGS, Traps, table

KEY = """'{"id": "1"}'"""
MORE = """SET search_path = pg_catalog; CREATE SCHEMA own; CREATE SCHEMA whole; CREATE TABLE whole.a (id int PRIMARY KEY);
          CREATE TABLE public.child (id int PRIMARY KEY, parent public.checked REFERENCES public.t);
          CREATE TABLE public.keyless (n public.checked, m public.mood); INSERT INTO public.keyless VALUES (1, 'calm');
          CREATE TABLE public.parts (id public.checked PRIMARY KEY) PARTITION BY RANGE (id);
          CREATE INDEX ON public.parts ((id + trap.pass('planner', 1)))"""


def join(sites, one, two):
    for site in (one, two):
        site.plant().owner(table("t"), table("several"), table("later"), MORE)
    two.owner("TRUNCATE t, several, child, keyless")
    one.admin(f"SELECT system.create_replication_group('{GROUP}')",
              f"SELECT system.add_replicated_table('{GROUP}', 'several', 'multi_value')",
              *(f"SELECT system.add_replicated_table('{GROUP}', '{name}')" for name in ("t", "child", "keyless", "parts")))
    two.admin(f"SELECT system.join_replication_group('{GROUP}', '{sites.address('node1')}', '{sites.address('node2')}')")
    two.await_true("SELECT count(*) = 0 FROM pg_trigger WHERE tgname = 'zz_pgquorum_joining'")
    two.owner("TRUNCATE later")
    one.admin(f"SELECT system.add_replicated_table('{GROUP}', 'later')",
              f"SELECT system.add_replicated_schema('{GROUP}', 'whole')")
    sites.settle()


def write_and_migrate(sites, one, two):
    one.owner("INSERT INTO t (id) VALUES (3), (4); DELETE FROM t WHERE id = 4; UPDATE keyless SET n = 2",
              "SELECT setval('t_s_seq', 1000)", "ALTER SEQUENCE t_s_seq RESTART 2000",
              "CREATE TABLE rest PARTITION OF parts DEFAULT", "ALTER TABLE later ADD added checked DEFAULT 1",
              "ALTER TABLE later ALTER added TYPE bigint", "CREATE INDEX CONCURRENTLY ON later (added)",
              "ALTER TABLE later DROP added", "TRUNCATE later", "CREATE TABLE whole.b (id serial PRIMARY KEY)",
              "DROP TABLE whole.b")
    one.admin("SELECT system.replicate_ddl('CREATE TABLE public.everywhere ()')")
    sites.settle()
    one.owner("SET pgquorum.eager_transactions = on; UPDATE t SET n = 7 WHERE id = 3")
    two.owner("SET pgquorum.read_level = strong", "TABLE t")


def conflict(sites, one, two):
    two.inspect("SET pgquorum.replicate_ddl = off; ALTER TABLE public.later ADD CONSTRAINT small CHECK (n < 5) NOT VALID")
    sites.cut()
    two.owner("UPDATE t SET n = 2 WHERE id = 1; UPDATE several SET n = 2; INSERT INTO child VALUES (2, 2)")
    one.owner("UPDATE t SET n = 3 WHERE id = 1; UPDATE several SET n = 3; DELETE FROM t WHERE id = 2",
              "INSERT INTO later (id, n) VALUES (8, 8)", "INSERT INTO later (id, n) VALUES (9, 9)")
    sites.heal()
    sites.settle()
    assert two.admin("SELECT * FROM system.row_versions('several')")
    two.admin(f"SELECT system.choose_row_version('several', {KEY}, 1)")
    two.inspect("SET pgquorum.replicate_ddl = off; ALTER TABLE public.later DROP CONSTRAINT small")
    first, second = (letter for (letter,) in two.inspect("SELECT id FROM system.replication_dead_letters ORDER BY 1"))
    two.admin(f"SELECT system.retry_dead_letter({first})", f"SELECT system.discard_dead_letter({second})")
    sites.settle()
    assert one.admin(f"SELECT * FROM system.verify_convergence('{GROUP}')")
    one.admin(f"""SELECT system.repair_row('{GROUP}', 'later', '{{"id": "9"}}', 1)""")


def copy_again(sites, one, two):
    """As after an outage that has filled the spool."""
    sites.cut()
    one.await_true("SELECT NOT sending FROM system.replication_peers")
    one.owner("UPDATE t SET n = 4 WHERE id = 1; UPDATE keyless SET n = 3")
    two.owner("UPDATE t SET n = 5 WHERE id = 1")
    one.inspect(r"SELECT pg_drop_replication_slot(slot_name) FROM pg_replication_slots WHERE slot_name ~ '^pgquorum_\d'")
    sites.heal()
    two.await_true("SELECT state = 'slot lost' FROM system.replication_peers")
    two.admin(f"SELECT system.resume_replication_site('{GROUP}', 1)")
    two.await_true("SELECT state = 'streaming' FROM system.replication_peers")
    sites.settle()


def administer(sites, one):
    one.admin(f"SELECT system.set_site_zone('{GROUP}', 2, 'a'), system.set_site_region('{GROUP}', 2, 'b')",
              f"SELECT system.set_read_quorum('{GROUP}', 1), system.set_write_quorum('{GROUP}', 1)",
              f"SELECT system.set_site_conninfo('{GROUP}', 2, '{sites.address('node2')}')",
              "SELECT system.await_token(system.consistency_token())",
              "SELECT system.depend_on(ARRAY[system.consistency_token()])",
              "SELECT system.await_all_sites()", "SELECT system.begin_read('strong')", "SELECT system.begin_strong()",
              "SELECT * FROM system.folded_sites()")


def publish(sites, one):
    tables = """'[{"table": "plain", "transformations": {"m": "null"}}]'"""
    one.owner("SET search_path = pg_catalog; CREATE TABLE public.plain (id public.checked PRIMARY KEY, m public.mood);"
              "CREATE INDEX ON public.plain ((id + trap.pass('planner', 1))); INSERT INTO public.plain VALUES (1, 'calm')")
    one.inspect("CREATE ROLE subscriber LOGIN REPLICATION")
    one.admin(f"SELECT system.create_publication('p', {tables})", f"SELECT system.alter_publication('p', {tables})",
              "SELECT system.grant_publication('p', 'subscriber')", "SELECT system.create_publication_slot('p', 'p')",
              "CALL system.copy_publication('p', 'p')")
    assert one.admin(sites.allow_plugin(), "SELECT lsn FROM pg_catalog.pg_logical_slot_get_binary_changes("
                                           "'p', NULL, NULL, 'proto_version', '1', 'publication_names', 'p')")
    one.admin("SELECT pg_catalog.pg_drop_replication_slot('p')", "SELECT system.drop_publication('p')")


def a_group_lives_and_ends(test):
    with Traps(test, "sites") as traps:
        sites = test.cluster(Sites, settings=SETTINGS | {"max_prepared_transactions": 10, "pgquorum.replication_appliers": 2})
        one, two = traps.watch(sites)
        join(sites, one, two)
        write_and_migrate(sites, one, two)
        conflict(sites, one, two)
        copy_again(sites, one, two)
        administer(sites, one)
        publish(sites, one)
        sites.copy("node1")
        traps.database(sites.node_url("standby"), sites.nodes["standby"].log)
        third = sites.name_standby("node3")
        one.admin(f"SELECT system.promote_standby_to_site('{GROUP}', '{third}', '{sites.address('node1')}')")
        sites.settle()
        for site in (one, two):
            site.read_views()
        one.admin(f"SELECT system.remove_replicated_table('{GROUP}', 'later')",
                  f"SELECT system.remove_replication_site('{GROUP}', 3, force => true)")
        two.await_true("SELECT count(*) = 0 FROM system.replication_peers WHERE site_id = 3")
        two.await_true("SELECT count(*) = 0 FROM system.replication_lost_sites")
        two.admin(f"SELECT system.leave_replication_group('{GROUP}')")
        one.admin(f"SELECT system.add_replicated_database('{GROUP}')")


main(a_group_lives_and_ends)
