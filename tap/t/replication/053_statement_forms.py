#!/usr/bin/python3
"""Every form of ALTER TABLE and its kin, by an ordinary role, does at all sites what it does in a database in no group."""
import contextlib

import psycopg2
from pgquorum_tap import main, protocol
from pgquorum_tap.cluster import major_version
from pgquorum_tap.migrations import OwnedSchema
from pgquorum_tap.sites import GROUP

# Without what a group changes: its triggers, replica identities and the steps of sequences.
CATALOG = """
WITH c AS (SELECT * FROM pg_class WHERE relnamespace = 'public'::regnamespace)
SELECT concat_ws(' ', pg_describe_object(classid, objid, 0), obj_description(objid, classid::regclass::name)) FROM pg_depend d
       WHERE refobjid = 'public'::regnamespace AND refclassid = 'pg_namespace'::regclass AND classid <> 'pg_extension'::regclass
         AND NOT EXISTS (SELECT FROM pg_depend e WHERE (e.classid, e.objid, e.deptype) = (d.classid, d.objid, 'e'))
UNION ALL SELECT concat_ws(' ', relname, relkind, relowner::regrole, relacl, reloptions, relrowsecurity, relforcerowsecurity,
                           reloftype::regtype, pg_get_indexdef(oid), pg_get_expr(relpartbound, oid), relispartition) FROM c
UNION ALL SELECT concat_ws(' ', relname, attname, format_type(atttypid, atttypmod), attnotnull, attidentity, attgenerated, attacl,
                           attstattarget, attoptions::text ~ 'n_distinct' IS TRUE, attstorage, attcompression,
                           attcollation::regcollation, pg_get_expr(adbin, adrelid), col_description(c.oid, attnum))
          FROM c JOIN pg_attribute ON attrelid = c.oid LEFT JOIN pg_attrdef ON (adrelid, adnum) = (attrelid, attnum)
          WHERE attnum > 0 AND NOT attisdropped
UNION ALL SELECT concat_ws(' ', conname, pg_get_constraintdef(oid), obj_description(oid)) FROM pg_constraint
          WHERE connamespace = 'public'::regnamespace
UNION ALL SELECT concat_ws(' ', relname, CASE WHEN tgisinternal THEN tgfoid::regproc::name ELSE tgname END, tgenabled,
                           tgdeferrable, tginitdeferred) FROM c JOIN pg_trigger ON tgrelid = c.oid WHERE tgname !~ '^zz_'
UNION ALL SELECT concat_ws(' ', relname, rulename, ev_enabled) FROM c JOIN pg_rewrite ON ev_class = c.oid
UNION ALL SELECT concat_ws(' ', relname, indisclustered, indisvalid) FROM c JOIN pg_index ON indexrelid = c.oid
UNION ALL SELECT concat_ws(' ', proname, provolatile, proconfig, proacl, proowner::regrole) FROM pg_proc
          WHERE pronamespace = 'public'::regnamespace AND proowner <> 10
UNION ALL SELECT concat_ws(' ', typname, typnotnull, typdefault, typacl, typowner::regrole) FROM pg_type
          WHERE typnamespace = 'public'::regnamespace AND typowner <> 10
UNION ALL SELECT concat_ws(' ', stxname, stxstattarget) FROM pg_statistic_ext
UNION ALL SELECT enumlabel FROM pg_enum UNION ALL SELECT p::text FROM pg_policies p"""

OBJECTS = """
CREATE TABLE post (id int PRIMARY KEY, title text); INSERT INTO post VALUES (1, 'a');
CREATE TABLE score (id int NOT NULL, post int CONSTRAINT of_post REFERENCES post, n int, note text,
                    twice int GENERATED ALWAYS AS (id * 2) STORED);
INSERT INTO score VALUES (1, 1, 1, 'a'); CREATE UNIQUE INDEX score_key ON score (id); CREATE INDEX lowered ON score (lower(note));
CREATE TABLE log (id int PRIMARY KEY, post int CONSTRAINT logged REFERENCES post) PARTITION BY RANGE (id);
CREATE TABLE low PARTITION OF log FOR VALUES FROM (0) TO (10); CREATE TABLE high (id int PRIMARY KEY, post int);
CREATE INDEX log_post ON ONLY log (post); CREATE INDEX low_post ON low (post);
CREATE TYPE pair AS (id int, title text); CREATE TYPE mood AS ENUM ('good'); CREATE DOMAIN amount AS int; CREATE SEQUENCE ticket;
CREATE VIEW titles AS TABLE post; CREATE MATERIALIZED VIEW kept AS TABLE post; CREATE STATISTICS related ON n, note FROM score;
CREATE FUNCTION pass() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN RETURN NEW; END'; CREATE PROCEDURE rest() LANGUAGE sql AS '';
CREATE TRIGGER pass BEFORE UPDATE ON score FOR EACH ROW EXECUTE FUNCTION pass(); CREATE POLICY own ON score USING (true);
CREATE RULE tell AS ON UPDATE TO score DO ALSO NOTIFY score; CREATE COLLATION bytes FROM "C";
CREATE OPERATOR !!! (RIGHTARG = int, FUNCTION = int4um); CREATE AGGREGATE total(*) (SFUNC = int8inc, STYPE = int8, INITCOND = 0);
CREATE TEXT SEARCH CONFIGURATION words (COPY = simple); CREATE TEXT SEARCH DICTIONARY plain (TEMPLATE = simple)"""

# (form, the first major version that has it)
FORMS = [(f"ALTER TABLE score {form}", 15) for form in (
    "ALTER CONSTRAINT of_post DEFERRABLE INITIALLY DEFERRED", "ALTER CONSTRAINT of_post NOT DEFERRABLE, ADD a int",
    "ADD IF NOT EXISTS a int, ADD b int DEFAULT 1 CHECK (b > 0) REFERENCES post DEFERRABLE INITIALLY DEFERRED",
    "ADD PRIMARY KEY USING INDEX score_key, ADD UNIQUE (a), ADD CONSTRAINT small CHECK (n < 9) NOT VALID",
    "ADD CONSTRAINT late FOREIGN KEY (a) REFERENCES post NOT VALID, ALTER a SET DEFAULT 1, ALTER n SET NOT NULL",
    "VALIDATE CONSTRAINT late, VALIDATE CONSTRAINT small", "ALTER n ADD GENERATED ALWAYS AS IDENTITY, ALTER a DROP DEFAULT",
    "ALTER n SET GENERATED BY DEFAULT RESTART 50", "ALTER n DROP IDENTITY, ALTER a DROP IDENTITY IF EXISTS",
    "ALTER n DROP NOT NULL, ALTER note TYPE varchar(9) COLLATE \"C\" USING note || '!'",
    "ALTER n SET STATISTICS 5, ALTER n SET (n_distinct = 2), CLUSTER ON score_key, SET (fillfactor = 70)",
    "ALTER n RESET (n_distinct), SET WITHOUT CLUSTER, RESET (fillfactor), SET WITHOUT OIDS",
    "ALTER note SET STORAGE main, ALTER note SET COMPRESSION pglz, SET LOGGED, SET TABLESPACE pg_default",
    "SET ACCESS METHOD heap, REPLICA IDENTITY FULL, ENABLE ROW LEVEL SECURITY, FORCE ROW LEVEL SECURITY",
    "DISABLE ROW LEVEL SECURITY, NO FORCE ROW LEVEL SECURITY, DISABLE TRIGGER pass, DISABLE RULE tell",
    "ENABLE REPLICA TRIGGER pass, ENABLE REPLICA RULE tell", "ENABLE ALWAYS TRIGGER pass, ENABLE ALWAYS RULE tell",
    "ENABLE TRIGGER pass, ENABLE RULE tell, OWNER TO CURRENT_USER", "DISABLE TRIGGER USER, ENABLE TRIGGER USER",
    "DROP CONSTRAINT late, DROP CONSTRAINT IF EXISTS none, DROP b CASCADE, DROP IF EXISTS none",
    "RENAME a TO c", "RENAME CONSTRAINT small TO tiny")] + [
    ("ALTER TABLE score ALTER note SET STORAGE DEFAULT", 16),
    ("ALTER TABLE score ALTER twice SET EXPRESSION AS (id * 3), ALTER n SET STATISTICS DEFAULT, SET ACCESS METHOD DEFAULT", 17),
    ("ALTER TABLE score ALTER CONSTRAINT of_post NOT ENFORCED, ADD CONSTRAINT given NOT NULL n NOT VALID", 18),
    ("ALTER TABLE score ALTER CONSTRAINT of_post ENFORCED, ALTER CONSTRAINT given NO INHERIT", 18)] + [(form, 15) for form in (
        "ALTER TABLE score ALTER twice DROP EXPRESSION", "ALTER TABLE post OF pair", "ALTER TABLE post NOT OF",
        "ALTER TABLE log ALTER CONSTRAINT logged DEFERRABLE", "ALTER INDEX log_post ATTACH PARTITION low_post",
        "ALTER TABLE log ATTACH PARTITION high DEFAULT", "ALTER TABLE IF EXISTS log DETACH PARTITION high",
        "ALTER INDEX lowered ALTER 1 SET STATISTICS 7, SET (fillfactor = 60)", "ALTER INDEX high RENAME TO higher",
        "ALTER VIEW titles ALTER title SET DEFAULT 'b', SET (security_barrier)", "ALTER VIEW titles RENAME title TO name",
        "ALTER MATERIALIZED VIEW kept ALTER title SET STORAGE main", "ALTER SEQUENCE ticket OWNED BY NONE",
        "ALTER SEQUENCE ticket SET LOGGED",
        "ALTER TYPE pair ADD ATTRIBUTE c int, DROP ATTRIBUTE id, ALTER ATTRIBUTE title TYPE int",
        "ALTER TYPE pair RENAME ATTRIBUTE c TO d", "ALTER TYPE mood ADD VALUE 'bad'", "ALTER DOMAIN amount SET NOT NULL",
        "ALTER DOMAIN amount ADD CONSTRAINT positive CHECK (VALUE > 0) NOT VALID", "ALTER DOMAIN amount DROP DEFAULT",
        "ALTER DOMAIN amount RENAME CONSTRAINT positive TO big", "ALTER TRIGGER pass ON score RENAME TO let",
        "ALTER RULE tell ON score RENAME TO say", "ALTER POLICY own ON score TO reader",
        "ALTER POLICY own ON score RENAME TO mine",
        "ALTER TRIGGER let ON score DEPENDS ON EXTENSION plpgsql", "ALTER ROUTINE pass STABLE SET work_mem FROM CURRENT",
        "ALTER PROCEDURE rest RESET ALL", "ALTER OPERATOR !!! (NONE, int) OWNER TO app",
        "ALTER AGGREGATE total(*) RENAME TO tally",
        "ALTER STATISTICS related SET STATISTICS 9", "ALTER COLLATION bytes RENAME TO octets",
        "ALTER TEXT SEARCH CONFIGURATION words ALTER MAPPING REPLACE simple WITH plain",
        "ALTER TEXT SEARCH DICTIONARY plain (accept = false)", "COMMENT ON COLUMN score.n IS 'n'",
        "COMMENT ON CONSTRAINT of_post ON score IS 'c'", "COMMENT ON TYPE mood[] IS NULL", "GRANT UPDATE (n) ON score TO reader",
        "GRANT USAGE ON DOMAIN amount TO reader", "DROP RULE say ON score", "DROP OPERATOR !!! (NONE, int)")]

# They fail or find nothing to do, and the hooks read them first.
WITHOUT_EFFECT = (
    "ALTER TABLE IF EXISTS missing ALTER CONSTRAINT c DEFERRABLE", "ALTER VIEW titles ALTER CONSTRAINT c",
    "ALTER TABLE score ALTER CONSTRAINT missing", "ALTER INDEX lowered ADD FOREIGN KEY (n) REFERENCES missing",
    "ALTER TABLE log ATTACH PARTITION missing DEFAULT", "ALTER INDEX log_post ATTACH PARTITION post",
    "ALTER TABLE log DETACH PARTITION low FINALIZE", "ALTER TABLE score NO INHERIT post", "ALTER TABLE score INHERIT missing",
    "ALTER TABLE score OPTIONS (a 'b'), ALTER n OPTIONS (DROP a)", "ALTER FOREIGN TABLE score ADD z int",
    "ALTER TABLE ALL IN TABLESPACE missing SET TABLESPACE pg_default", "ALTER TABLE score REPLICA IDENTITY USING INDEX missing",
    "ALTER TABLE missing DISABLE TRIGGER zz_pgquorum_guard", "DROP TRIGGER IF EXISTS zz_pgquorum_missing ON score",
    "ALTER ROLE missing RENAME TO other", "ALTER DATABASE missing RENAME TO other", "ALTER TABLESPACE missing RENAME TO other",
    "ALTER SCHEMA missing RENAME TO other", "ALTER LARGE OBJECT 1 OWNER TO app", "ALTER EXTENSION missing SET SCHEMA public",
    "ALTER EXTENSION missing UPDATE", "ALTER OPERATOR FAMILY missing USING btree DROP OPERATOR 1 (int)",
    "ALTER OPERATOR CLASS missing USING btree SET SCHEMA public", "ALTER TYPE missing SET (storage = main)",
    "ALTER ROLE missing RESET ALL", "ALTER ROLE ALL IN DATABASE missing SET TIME ZONE INTERVAL '1' HOUR",
    "ALTER DEFAULT PRIVILEGES IN SCHEMA missing GRANT ALL ON TYPES TO app", "COMMENT ON COLUMN score IS ''",
    "COMMENT ON CAST (missing AS int) IS ''", "COMMENT ON TRANSFORM FOR int LANGUAGE sql IS ''",
    "COMMENT ON LARGE OBJECT 1 IS ''",
    "COMMENT ON CONSTRAINT c ON DOMAIN missing IS ''", "SECURITY LABEL ON ROLE app IS ''", "GRANT ALL ON LARGE OBJECT 1 TO app",
    "DROP CAST IF EXISTS (missing AS int)", "DROP TRANSFORM IF EXISTS FOR missing LANGUAGE sql", "DROP ROUTINE IF EXISTS missing",
    "DROP INDEX CONCURRENTLY IF EXISTS missing", "DROP POLICY IF EXISTS p ON missing.t", "DROP TABLE a.b.c.d",
    "CREATE STATISTICS s ON n, id FROM (TABLE score) q", "CREATE TABLE u PARTITION OF missing DEFAULT",
    "CREATE TABLE u (LIKE missing)", "CREATE TABLE u OF missing", "EXPLAIN (ANALYZE, ANALYZE false) CREATE TABLE u AS SELECT")


def two_sites(test):
    sites = test.cluster(OwnedSchema).ready()
    sites.at("node1", "CREATE DATABASE plain OWNER app")
    return sites


@contextlib.contextmanager
def sessions(sites):
    """Of the owner: in the database that is in no group, and at each site."""
    plain = psycopg2.connect(host="127.0.0.1", port=sites.nodes["node1"].port, user="app", dbname="plain")
    plain.autocommit = True
    connections = [plain, *map(sites.owner, sites.names())]
    try:
        yield [connection.cursor() for connection in connections]
    finally:
        for connection in connections:
            connection.close()


def sqlstate(session, statement):
    try:
        session.execute(statement)
    except psycopg2.Error as error:
        assert error.pgcode, (statement, error)
        return error.pgcode
    return None


def catalog(session):
    session.execute(CATALOG)
    return set(session.fetchall())


def every_form_has_its_effect_at_all_sites(_test, sites):
    forms = [form for form, since in FORMS if since <= major_version()]
    with sessions(sites) as (plain, *group):
        for form in forms:  # their objects are missing
            assert sqlstate(group[0], form) == sqlstate(plain, form), form
        for number, form in enumerate((OBJECTS, *forms)):
            plain.execute(form)
            group[number % 2].execute(form)
            expected = catalog(plain)
            for site in group:
                assert (found := catalog(site)) == expected, (found ^ expected, form)
        for form in WITHOUT_EFFECT:
            assert sqlstate(group[0], form) == sqlstate(plain, form), form
        assert [catalog(site) for site in group] == [expected, expected]
    sites.migrate("node2", "ALTER TABLE score ALTER CONSTRAINT of_post INITIALLY DEFERRED")
    sites.migrate("node1", "BEGIN", "INSERT INTO score (id, post, n) VALUES (2, 2, 2)", "INSERT INTO post VALUES (2)", "COMMIT")
    sites.assert_equal()
    assert sites.everywhere("SELECT alert FROM system.replication_alerts WHERE severity = 'critical'") == []


def a_table_is_renamed_everywhere_under_any_keyword(_test, sites):
    """Outside of replicated schemas, where only some statements concern all sites."""
    sites.create_local_schema("own")
    sites.replicate("SET ROLE app; CREATE TABLE own.t (id int PRIMARY KEY, a int, b int)", "own.t")
    sites.migrate("node1", "ALTER VIEW own.t RENAME a TO c", "ALTER TYPE own.t RENAME ATTRIBUTE b TO d",
                  "ALTER INDEX own.t RENAME TO u", "INSERT INTO own.u VALUES (1, 2, 3)")
    sites.assert_equal()
    assert sites.everywhere("SELECT c, d FROM own.u") == [(2, 3)]
    sites.at("node1", f"SELECT system.remove_replicated_table('{GROUP}', 'own.u')")


def explain_creates_no_table_at_one_site(_test, sites):
    for statement in ("EXPLAIN (ANALYZE false, ANALYZE) CREATE TABLE u AS SELECT 1",
                      "PREPARE p AS SELECT 1 INTO u; EXPLAIN ANALYZE EXECUTE p"):
        sites.migration_fails("node1", statement, "0A000", "without EXPLAIN")


def an_extension_may_be_newer_than_the_snapshot(_test, sites):
    with contextlib.closing(sites.owner("node1")) as connection:
        connection.cursor().execute("BEGIN ISOLATION LEVEL REPEATABLE READ; SELECT")
        sites.migrate("node1", "CREATE EXTENSION tcn")
        connection.cursor().execute("DROP EXTENSION tcn; COMMIT")
    assert sites.everywhere("SELECT oid FROM pg_extension WHERE extname = 'tcn'") == []


def a_statement_that_executes_itself_fails(_test, sites):
    with contextlib.closing(protocol.Client("127.0.0.1", sites.nodes["node1"].port, user="app", database="plain")) as client:
        client.ask(protocol.parse("p", "EXECUTE q"), protocol.parse("q", "EXECUTE p"), protocol.SYNC)
        assert [client.value("EXECUTE p"), client.value("SELECT 1")] == ["54001", "1"]


main(every_form_has_its_effect_at_all_sites, a_table_is_renamed_everywhere_under_any_keyword,
     explain_creates_no_table_at_one_site, an_extension_may_be_newer_than_the_snapshot, a_statement_that_executes_itself_fails,
     shared=two_sites)
