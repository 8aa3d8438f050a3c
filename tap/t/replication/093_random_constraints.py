#!/usr/bin/python3
"""Three sites write rows with unique and circular keys while they are cut off, and hear of each other in random orders. The
constraints hold all along, and the sites end with the same rows.

A run is one seed with keys of its own, so that many share the tables and the cuts. PGQUORUM_SEED=n is the first seed, and
PGQUORUM_RUNS=n the number of runs of many_runs."""
import os
import random

import psycopg2
from pgquorum_tap import main, wait_for
from pgquorum_tap.migrations import OwnedSchema

FIRST_SEED = int(os.environ.get("PGQUORUM_SEED", 1))
RUNS_AT_ONCE, CUTS, TRANSACTIONS, KEYS = 20, 2, 13, 4
# With a counter, rows have metadata beside their commit timestamps.
EXTRA_COLUMNS = ("", ", n crdt.pn_counter DEFAULT 0")
SCHEMA = """
DROP TABLE IF EXISTS team, member, visit;
CREATE TABLE team (id int PRIMARY KEY, code int UNIQUE, lead int{extra});
CREATE TABLE member (id int PRIMARY KEY, name int UNIQUE, badge int, UNIQUE (team, badge),
  team int NOT NULL REFERENCES team ON DELETE CASCADE INITIALLY DEFERRED,
  mentor int REFERENCES member ON DELETE SET NULL ON UPDATE CASCADE,
  home int DEFAULT 0 REFERENCES team ON DELETE SET DEFAULT,
  code int REFERENCES team (code) ON UPDATE CASCADE ON DELETE CASCADE{extra});
CREATE TABLE visit (id int, member int REFERENCES member ON UPDATE CASCADE ON DELETE CASCADE,
  code int REFERENCES team (code) ON UPDATE SET NULL ON DELETE SET NULL);
ALTER TABLE team ADD FOREIGN KEY (lead) REFERENCES member ON UPDATE CASCADE INITIALLY DEFERRED;
INSERT INTO team VALUES (0)"""
REFERENCES = (("team", "lead", "member", "id"), ("member", "team", "team", "id"), ("member", "mentor", "member", "id"),
              ("member", "home", "team", "id"), ("member", "code", "team", "code"),
              ("visit", "member", "member", "id"), ("visit", "code", "team", "code"))
ORPHANS = " UNION ALL ".join(f"SELECT c::text FROM {child} c"
                             f" WHERE {column} IS NOT NULL AND NOT EXISTS (SELECT FROM {parent} p WHERE p.{key} = c.{column})"
                             for child, column, parent, key in REFERENCES)
# Displaced rows that nothing keeps out.
IDLE = """
SELECT r::text FROM system.displaced_rows d, json_to_record(row_value) r(id int, code int, lead int)
WHERE table_name = 'team' AND NOT EXISTS (SELECT FROM team WHERE code = r.code)
  AND (r.lead IS NULL OR r.lead IN (SELECT id FROM member))
UNION ALL
SELECT r::text
FROM pgquorum_internal.displaced_row d, json_to_record(row_value) r(id int, name int, badge int, team int, code int, mentor int)
WHERE relation = 'member'::regclass
  AND (r.mentor IS NULL OR r.mentor IN (SELECT id FROM member)
       OR (relation, key) NOT IN (SELECT relation, key FROM pgquorum_internal.restricted_reference))
  AND NOT EXISTS (SELECT FROM member WHERE name = r.name OR (team, badge) = (r.team, r.badge))
  AND r.team IN (SELECT id FROM team) AND (r.code IS NULL OR r.code IN (SELECT code FROM team))
UNION ALL
SELECT r::text FROM system.displaced_rows d, json_to_record(row_value) r(id int, member int, code int)
WHERE table_name = 'visit' AND (r.member IS NULL OR r.member IN (SELECT id FROM member))
  AND (r.code IS NULL OR r.code IN (SELECT code FROM team))"""
ROWS = ("SELECT r || ' x' || count(*) FROM (SELECT 'visit ' || v::text FROM visit v UNION ALL"
        " SELECT 'team ' || t::text FROM team t UNION ALL SELECT 'member ' || m::text FROM member m UNION ALL"
        " SELECT 'displaced ' || table_name || ' ' || (row_value ->> 'id') FROM system.displaced_rows) s(r) GROUP BY r")
# A reference to a row that the site does not show becomes null.
TEAM, MEMBER = "(SELECT id FROM team WHERE id = {c})", "(SELECT id FROM member WHERE id = {d})"
CODE = "(SELECT code FROM team WHERE id = {d})"
PAIR = ("INSERT INTO team VALUES ({a}, {u}, {b}) ON CONFLICT (id) DO UPDATE SET lead = {b};"
        " INSERT INTO member (id, name, team) VALUES ({b}, {v}, {a}) ON CONFLICT (id) DO UPDATE SET team = {a}")
STATEMENTS = (
    PAIR, PAIR,
    "INSERT INTO team VALUES ({a}, {u})",
    f"INSERT INTO member VALUES ({{a}}, {{u}}, {{badge}}, {{b}}, {MEMBER}, {TEAM}, {CODE})",
    "UPDATE team SET code = {u} WHERE id = {a}",
    f"UPDATE team SET lead = {MEMBER} WHERE id = {{a}}",
    "UPDATE member SET name = {u}, badge = {badge} WHERE id = {a}",
    f"UPDATE member SET mentor = {MEMBER}, home = {TEAM} WHERE id = {{a}}",
    f"UPDATE member SET code = {CODE} WHERE id = {{a}}",
    "UPDATE member SET id = {b} WHERE id = {a}",
    f"INSERT INTO visit VALUES ({{a}}, {MEMBER}, {CODE}), ({{b}}, {MEMBER}, NULL)",
    f"UPDATE visit SET member = {MEMBER} WHERE id = {{a}}; DELETE FROM visit WHERE id = {{b}}",
    "DELETE FROM team WHERE id = {a}",
    "UPDATE team SET lead = NULL WHERE lead = {a}; DELETE FROM member WHERE id = {a}")


def three_sites(test):
    return test.cluster(OwnedSchema, nodes=3).ready()


def write(session, dice, seed):
    """One transaction of a run."""
    words = {name: seed * 10 + dice.randrange(KEYS) for name in "abcd"} | {name: seed * 10 + dice.randrange(6) for name in "uv"}
    try:
        session.cursor().execute(dice.choice(STATEMENTS).format(badge=dice.randrange(2), **words))
    except psycopg2.Error as error:
        assert error.pgcode[:2] in ("23", "40"), error


def query(session, text):
    with session.cursor() as cursor:
        cursor.execute(text)
        return cursor.fetchall()


def await_agreement(sites, admins):
    """Returns the rows."""
    def agreement():
        for node, session in admins.items():
            assert query(session, ORPHANS) == [], (node, query(session, ORPHANS))
        rows = [{row for (row,) in query(session, ROWS)} for session in admins.values()]
        unsettled.update(differ=[sorted(own - set.intersection(*rows)) for own in rows],
                         idle=[query(session, f"{IDLE} UNION ALL SELECT message FROM system.replication_dead_letters"
                                              " UNION ALL SELECT r::text FROM pgquorum_internal.changed_parent r"
                                              " WHERE failures = 0")
                               for session in admins.values()])
        return not any(unsettled["differ"] + unsettled["idle"]) and rows[0]
    unsettled = {}
    sites.settle(timeout=300)
    try:
        return wait_for(agreement, "all sites show the same rows", 120)
    except AssertionError as error:
        raise AssertionError(unsettled) from error


def play(test, sites, seeds, extra):
    test.note(f"seeds {seeds}{extra}")
    sites.migrate("node1", SCHEMA.format(extra=extra))
    owners = {node: sites.owner(node) for node in sites.names()}
    admins = {node: sites.admin(node) for node in sites.names()}
    runs = {seed: random.Random(seed) for seed in seeds}
    network = random.Random(seeds[0])

    def all_write(count, nodes):
        for seed, dice in runs.items():
            for _ in range(count):
                write(owners[dice.choice(nodes)], dice, seed)
    all_write(TRANSACTIONS, ["node1"])
    sites.settle()
    for _ in range(CUTS):
        sites.cut()
        all_write(TRANSACTIONS * len(owners), sites.names())
        for node in network.sample(sites.names(), len(owners)):  # the others hear it, and write on
            sites.doors[node].open()
            end = query(admins[node], "SELECT pgquorum_internal.wal_barrier()::text")[0][0]
            heard = f"SELECT bool_and(acknowledged_lsn >= '{end}' IS TRUE) FROM system.replication_peers"
            wait_for(lambda: query(admins[node], heard)[0][0], f"all have heard {node}", 300)
            all_write(1, sites.names())
            for session in admins.values():
                assert query(session, ORPHANS) == []
        rows = await_agreement(sites, admins)
    for session in (*owners.values(), *admins.values()):
        session.close()
    return sum(row.startswith("displaced") for row in rows)


def a_delete_spares_a_row_whose_update_is_late(_test, sites):
    """Site 3 hears that row 2 has taken a value before it hears that row 1 has let go of it."""
    def await_everywhere(rows):
        for node in sites.names():
            sites.await_value(node, "SELECT array_agg(id ORDER BY id) FROM account", rows)
    sites.migrate("node1", "CREATE TABLE account (id int PRIMARY KEY, mail text UNIQUE); CREATE TABLE gate (id int PRIMARY KEY)",
                  "INSERT INTO account VALUES (1, 'a')")
    sites.settle()
    gate = sites.admin("node3")
    gate.cursor().execute("BEGIN; LOCK gate IN SHARE MODE")
    sites.migrate("node1", "INSERT INTO gate VALUES (1)", "UPDATE account SET mail = 'b'")
    sites.await_value("node2", "SELECT mail FROM account", "b")
    sites.migrate("node2", "INSERT INTO account VALUES (2, 'a')")
    sites.await_value("node3", "SELECT array_agg(id) FROM account", [2])
    sites.migrate("node3", "DELETE FROM account")
    gate.close()
    await_everywhere([1])
    sites.settle()
    sites.cut()
    for key, node in enumerate(sites.names(), 3):  # true rivals
        sites.migrate(node, f"INSERT INTO account VALUES ({key}, 'c')")
    sites.heal()
    sites.settle()
    wait_for(lambda: all(sites.streaming(node) for node in sites.names()), "all sites stream")
    sites.migrate("node1", "DELETE FROM account WHERE mail = 'c'")
    assert sites.at("node1", "TABLE system.displaced_rows") == []
    sites.settle()
    await_everywhere([1])


def an_action_waits_for_a_late_write_of_its_row(_test, sites):
    """Site 3 hears that its row's parent is deleted before it hears that the row has moved to another."""
    sites.migrate("node1", "CREATE TABLE folder (id int PRIMARY KEY); CREATE TABLE latch (id int PRIMARY KEY);"
                           "CREATE TABLE file (id int PRIMARY KEY, folder int REFERENCES folder ON DELETE CASCADE)")
    sites.migrate("node3", "INSERT INTO folder VALUES (1), (2); INSERT INTO file VALUES (1, 1)")
    sites.settle()
    latch = sites.admin("node3")
    latch.cursor().execute("BEGIN; LOCK latch IN SHARE MODE")
    sites.migrate("node2", "INSERT INTO latch VALUES (1); UPDATE file SET folder = 2")
    sites.await_value("node1", "SELECT folder FROM file", 2)
    sites.migrate("node1", "DELETE FROM folder WHERE id = 1")
    sites.await_value("node3", "SELECT max(confirmed) FROM pgquorum_internal.changed_parent", [1])
    latch.close()
    sites.await_value("node3", "SELECT count(*) FROM pgquorum_internal.changed_parent", 0)
    sites.settle()
    assert sites.everywhere("TABLE file") == [(1, 2)]


def a_few_runs(test, sites):
    play(test, sites, range(FIRST_SEED, FIRST_SEED + 4), EXTRA_COLUMNS[0])


def many_runs(test, sites):
    seeds = range(FIRST_SEED, FIRST_SEED + int(os.environ.get("PGQUORUM_RUNS", 200)))
    displaced = [play(test, sites, seeds[first:first + RUNS_AT_ONCE], EXTRA_COLUMNS[first // RUNS_AT_ONCE % 2])
                 for first in range(0, len(seeds), RUNS_AT_ONCE)]
    test.note(f"displaced rows: {displaced}")
    assert any(displaced)


main(a_delete_spares_a_row_whose_update_is_late, an_action_waits_for_a_late_write_of_its_row, a_few_runs, many_runs,
     shared=three_sites)
