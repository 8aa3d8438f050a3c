#!/usr/bin/python3
"""One tablespace goes back in time, and the rest of the database stays."""
from pgquorum_tap import main
from pgquorum_tap.backup import BackedUp, own
from pgquorum_tap.identifiers import AWKWARD, column_names, decoys, quote, schema_names
from pgquorum_tap.sharding import AdminSession, Session

SCHEMA = """
CREATE TABLE countries (code text PRIMARY KEY); CREATE TABLE log (n serial); INSERT INTO countries VALUES ('fi');
CREATE FUNCTION note() RETURNS trigger LANGUAGE plpgsql AS $$BEGIN INSERT INTO public.log DEFAULT VALUES; RETURN NEW; END$$;
CREATE TYPE mood AS ENUM ('fine');
CREATE TABLE events (day int) PARTITION BY RANGE (day); CREATE TABLE recent PARTITION OF events DEFAULT;
SET default_tablespace = 'Sales %';
CREATE TABLE archived PARTITION OF events FOR VALUES FROM (0) TO (10);
CREATE TABLE customers (id int GENERATED ALWAYS AS IDENTITY PRIMARY KEY, gone int, t text REFERENCES countries, r int, m mood);
ALTER TABLE customers DROP gone;
CREATE TABLE "Or'ders" (id int PRIMARY KEY, customer int REFERENCES customers DEFERRABLE, price float8, memo json,
                        twice int GENERATED ALWAYS AS (2 * id) STORED);
CREATE TABLE returned () INHERITS ("Or'ders"); CREATE TABLE nothing (); CREATE UNLOGGED TABLE cache AS SELECT 1;
INSERT INTO customers (t, r, m) VALUES ('fi', 1, 'fine'); INSERT INTO "Or'ders" VALUES (1, 1, 0.1::float8 * 3, '{"a":  1}');
INSERT INTO returned VALUES (2); INSERT INTO events VALUES (1), (NULL); INSERT INTO nothing DEFAULT VALUES;
ALTER TABLE customers ADD FOREIGN KEY (r) REFERENCES "Or'ders";
CREATE TRIGGER note BEFORE INSERT ON customers FOR EACH ROW EXECUTE FUNCTION note();
ALTER TABLE customers ENABLE ALWAYS TRIGGER note"""
INSIDE = ("customers", '"Or\'ders"', "returned", "archived", "nothing")
RECOVER = "SELECT table_name::text, rows_before, rows_after FROM system.recover_tablespace('Sales %', 'name:good')"


def with_a_tablespace(test):
    cluster = test.cluster(BackedUp, nodes=1)
    cluster.sql("""CREATE ROLE shop LOGIN IN ROLE pgquorum_backup; CREATE ROLE auditor LOGIN IN ROLE pgquorum_backup;
                   GRANT ALL ON SCHEMA public TO shop""")
    cluster.sql(f"""CREATE TABLESPACE "Sales %" OWNER shop LOCATION '{own(test.directory(), cluster.account)}'""")
    return cluster.configure()


def its_tables_get_their_rows_back(test, cluster):
    shop = Session(cluster, user="shop")
    shop(SCHEMA)

    def rows(*tables):
        return [shop(f"SELECT x::text FROM ONLY {table} x ORDER BY 1") for table in tables]
    good = rows(*INSIDE)
    cluster.sql("SELECT system.create_restore_point('good')")
    shop("""TRUNCATE customers, nothing CASCADE; INSERT INTO customers DEFAULT VALUES; INSERT INTO events VALUES (2), (20);
            CREATE TABLE later AS SELECT 1 id""")
    bad, outside = rows(*INSIDE), rows("recent", "log", "later", "cache")
    assert ("archived", 2, 1) in shop(RECOVER.replace("')", "', dry_run => true)"))
    Session(cluster, user="auditor").fails(RECOVER, "42501")
    shop.fails(RECOVER.replace("Sales", "None"), "42704")
    for change, sqlstate in (("DROP TABLE returned", "55000"), ("ALTER TABLE customers ADD more int", "55000"),
                             ("DELETE FROM countries", "23503"), ("ALTER TABLE log ADD c int REFERENCES customers", "2BP01"),
                             ("CREATE RULE r AS ON INSERT TO returned DO INSTEAD NOTHING", "0A000")):
        shop.fails(f"{change}; {RECOVER}", sqlstate)
    assert rows(*INSIDE) == bad
    assert len(shop(f"SET CONSTRAINTS ALL DEFERRED; {RECOVER}")) == len(INSIDE)
    assert rows(*INSIDE) == good and rows("recent", "log", "later", "cache") == outside
    assert any("public.later" in notice for notice in shop.connection.notices)
    assert shop("SELECT tgenabled FROM pg_trigger WHERE tgname = 'note'") == [("A",)]


def foreign_keys_may_pass_between_owners(_, cluster):
    cluster.sql("CREATE DATABASE owners")
    admin = AdminSession(cluster, dbname="owners")
    admin("""CREATE EXTENSION IF NOT EXISTS pgquorum; SET default_tablespace = 'Sales %';
             CREATE TABLE c (id int PRIMARY KEY); CREATE TABLE b (id int PRIMARY KEY REFERENCES c);
             CREATE TABLE a (id int PRIMARY KEY REFERENCES b);
             ALTER TABLE a OWNER TO shop; ALTER TABLE b OWNER TO auditor; ALTER TABLE c OWNER TO shop;
             INSERT INTO c VALUES (1); INSERT INTO b VALUES (1); INSERT INTO a VALUES (1)""")
    cluster.sql("SELECT system.create_restore_point('owners')")
    recover = RECOVER.replace("good", "owners")
    admin("TRUNCATE a, b, c")
    admin.fails("ALTER TABLE c ADD FOREIGN KEY (id) REFERENCES a;" + recover.replace("')", "', dry_run => true)"), "2BP01")
    assert len(admin(recover)) == 3 and admin("SELECT * FROM a, b, c") == [(1, 1, 1)]
    admin("SELECT system.flashback_close('name:owners')")  # a node runs only two copies


def a_cursor_may_be_open_during_many_calls(_, cluster):
    shop = Session(cluster, user="shop")
    cluster.sql("SELECT system.create_restore_point('held')")
    shop("BEGIN; DECLARE held CURSOR FOR SELECT 1")
    for _ in range(150):
        shop("SELECT system.flashback_open('name:held')")
    shop("COMMIT; SELECT system.flashback_close('name:held')")
    assert not [notice for notice in shop.connection.notices if "leaked" in notice]


def names_that_users_pick_mean_nothing(test, cluster):
    """To a recovery and to a flashback query: our identifiers, and namesakes of built-in objects on the copy's search_path."""
    sources = ("sql/cluster/flashback.sql", "sql/cluster/recover_tablespace.sql")
    cluster.sql("CREATE DATABASE named OWNER shop")
    Session(cluster, dbname="named")("CREATE EXTENSION pgquorum")
    shop = Session(cluster, user="shop", dbname="named")
    columns, schemas = list(map(quote, column_names(*sources))), schema_names(*sources)
    tables = ["public.wide", *(quote(name, name) for name in schemas)]
    shop(decoys(*sources))
    shop(f"""SET default_tablespace = 'Sales %'; ALTER DATABASE named SET search_path = decoys, pg_catalog;
             CREATE TABLE wide AS SELECT {", ".join(f"{number} AS {column}" for number, column in enumerate(columns))};""")
    shop("".join(f"CREATE SCHEMA {name}; CREATE TABLE {name}.{name} AS SELECT 1 AS {name if name in columns else 'id'};"
                 for name in map(quote, schemas)))
    good = [shop(f"TABLE {table}") for table in tables]
    cluster.sql("SELECT system.create_restore_point('named')")
    shop(f"TRUNCATE {', '.join(tables)}")
    for table in ("public.wide", *(quote(name, name) for name in (*AWKWARD, "t", "r", "s"))):
        assert shop(f"SELECT * FROM system.flashback_query(NULL::{table}, 'name:named')") == good[tables.index(table)], table
    shop("CREATE TYPE wider AS (t int, added int)")
    assert shop("SELECT added FROM system.flashback_query(NULL::wider, 'name:named', 't.t')") == [(None,)]
    assert len(shop(RECOVER.replace("good", "named"))) == len(tables)
    assert [shop(f"TABLE {table}") for table in tables] == good


main(its_tables_get_their_rows_back, foreign_keys_may_pass_between_owners, a_cursor_may_be_open_during_many_calls,
     names_that_users_pick_mean_nothing, shared=with_a_tablespace)
