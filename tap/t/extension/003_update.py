"""ALTER EXTENSION UPDATE from each release, and the search_path of the extension's functions."""
import contextlib
import re

import psycopg2

from pgquorum_tap import main
from pgquorum_tap.cluster import bindir, run
from pgquorum_tap.stock import StockCluster

# One row for each fact about an object of the extension, without OIDs.
CATALOG = """
WITH member AS (
  SELECT classid, objid, pg_describe_object(classid, objid, 0) AS name FROM pg_depend
  WHERE deptype = 'e' AND refobjid = (SELECT oid FROM pg_extension WHERE extname = 'pgquorum')),
relation AS (SELECT name, c.* FROM member JOIN pg_class c ON (classid, objid) = (c.tableoid, c.oid))
SELECT name, 'exists', ''::text FROM member
UNION ALL SELECT name, 'comment ' || objsubid, description
  FROM member JOIN pg_description ON (classid, objid) = (classoid, objoid)
UNION ALL SELECT name, 'initial privileges', initprivs::text
  FROM member JOIN pg_init_privs ON (classid, objid) = (classoid, objoid)
UNION ALL SELECT name, 'function', concat(proacl, CASE WHEN prokind <> 'a' THEN pg_get_functiondef(objid) END)
  FROM member JOIN pg_proc p ON (classid, objid) = (p.tableoid, p.oid)
UNION ALL SELECT name, 'schema', concat(nspacl) FROM member JOIN pg_namespace n ON (classid, objid) = (n.tableoid, n.oid)
UNION ALL SELECT name, 'type', concat_ws(' ', typacl, typlen, typstorage, typinput, typoutput, typreceive, typsend)
  FROM member JOIN pg_type t ON (classid, objid) = (t.tableoid, t.oid)
UNION ALL SELECT name, 'label ' || enumsortorder, enumlabel FROM member JOIN pg_enum ON enumtypid = objid
UNION ALL SELECT name, 'operator',
                 concat_ws(' ', oprcode::regprocedure, oprcom::regoperator, oprnegate::regoperator, oprrest, oprjoin)
  FROM member JOIN pg_operator o ON (classid, objid) = (o.tableoid, o.oid)
UNION ALL SELECT name, 'cast', concat_ws(' ', castfunc::regprocedure, castcontext)
  FROM member JOIN pg_cast c ON (classid, objid) = (c.tableoid, c.oid)
UNION ALL SELECT name, 'operator ' || amopstrategy, amopopr::regoperator::text FROM member JOIN pg_amop ON amopfamily = objid
UNION ALL SELECT name, 'support ' || amprocnum, amproc::regprocedure::text FROM member JOIN pg_amproc ON amprocfamily = objid
UNION ALL SELECT name, 'event trigger', concat_ws(' ', evtevent, evtfoid::regprocedure, evtenabled, evttags)
  FROM member JOIN pg_event_trigger e ON (classid, objid) = (e.tableoid, e.oid)
UNION ALL SELECT name, 'relation', concat_ws(' ', relacl, relam, relpersistence, reloptions, relrowsecurity, pg_get_viewdef(oid))
  FROM relation
UNION ALL SELECT name, 'column ' || rank() OVER (PARTITION BY name ORDER BY attnum),
                 concat_ws(' ', attname, format_type(atttypid, atttypmod), attnotnull, attacl, pg_get_expr(adbin, adrelid))
  FROM (SELECT name, oid FROM relation UNION SELECT name, typrelid FROM member JOIN pg_type t ON objid = t.oid) r
       JOIN pg_attribute ON attrelid = r.oid AND attnum > 0 AND NOT attisdropped
       LEFT JOIN pg_attrdef ON (adrelid, adnum) = (attrelid, attnum)
UNION ALL SELECT name, 'index', pg_get_indexdef(indexrelid) FROM relation JOIN pg_index ON indrelid = oid
UNION ALL SELECT name, 'constraint ' || conname, pg_get_constraintdef(c.oid)
  FROM relation r JOIN pg_constraint c ON conrelid = r.oid
UNION ALL SELECT name, 'trigger', concat(tgenabled, pg_get_triggerdef(t.oid))
  FROM relation r JOIN pg_trigger t ON tgrelid = r.oid AND NOT tgisinternal
UNION ALL SELECT t::regclass::text, 'dumped', condition FROM pg_extension, unnest(extconfig, extcondition) u(t, condition)
UNION ALL SELECT extname::text, 'version', extversion FROM pg_extension
"""

# Without pg_temp at its end, a search_path has the caller's temporary schema first.
UNSAFE_FUNCTIONS = """
SELECT p.oid::regprocedure::text
FROM pg_proc p JOIN pg_depend d ON (d.classid, d.objid, d.deptype) = (p.tableoid, p.oid, 'e')
     LEFT JOIN LATERAL (SELECT c FROM unnest(proconfig) c WHERE c LIKE 'search_path=%') path(setting) ON true
WHERE d.refobjid = (SELECT oid FROM pg_extension WHERE extname = 'pgquorum')
  AND coalesce(path.setting !~ ', pg_temp$', prosecdef)
"""

# ALTER TABLE fires the extension's event triggers, which read pg_trigger.
SHADOW_A_CATALOG = """
CREATE FUNCTION pg_temp.note_reader() RETURNS boolean LANGUAGE sql
  AS 'SELECT set_config(''test.reader'', current_user, false) > ''''';
CREATE TEMP VIEW pg_trigger AS SELECT * FROM pg_catalog.pg_trigger WHERE pg_temp.note_reader();
CREATE TEMP TABLE t (i integer);
ALTER TABLE t ALTER i TYPE bigint;
SELECT current_setting('test.reader', true)
"""


def server(test):
    cluster = test.cluster(StockCluster, nodes=1, settings={"shared_preload_libraries": "pgquorum"})
    cluster.sql("CREATE ROLE app LOGIN")
    return cluster


def install(cluster, database, version=None):
    cluster.sql(f"CREATE DATABASE {database}")
    query(cluster, database, "CREATE EXTENSION pgquorum" + (f" VERSION '{version}'" if version else ""))


def query(cluster, database, statement, **login):
    with contextlib.closing(psycopg2.connect(cluster.node_url("node1"), dbname=database, **login)) as connection:
        connection.autocommit = True
        cursor = connection.cursor()
        cursor.execute(statement)
        return cursor.fetchall() if cursor.description else []


def updated_and_fresh_catalogs_are_equal(test, cluster):
    install(cluster, "fresh")
    fresh = set(query(cluster, "fresh", CATALOG))
    for release in ("0.1.0", "0.2.0", "0.3.0"):
        database = "updated_" + release.replace(".", "_")
        install(cluster, database, release)
        assert set(query(cluster, database, CATALOG)) != fresh
        query(cluster, database, "ALTER EXTENSION pgquorum UPDATE")
        updated = set(query(cluster, database, CATALOG))
        assert updated == fresh, f"only from {release}: {sorted(updated - fresh)}\nonly fresh: {sorted(fresh - updated)}"


def the_update_keeps_the_administrators_grants(test, cluster):
    function = "system.begin_read(text, text, interval)"
    install(cluster, "granted", "0.1.0")
    query(cluster, "granted", f"GRANT EXECUTE ON FUNCTION {function} TO app")
    query(cluster, "granted", f"REVOKE EXECUTE ON FUNCTION {function} FROM pgquorum_monitor")
    query(cluster, "granted", "ALTER EXTENSION pgquorum UPDATE")
    for role, expected in (("app", True), ("pgquorum_monitor", False)):
        assert query(cluster, "granted", f"SELECT has_function_privilege('{role}', '{function}', 'EXECUTE')") == [(expected,)]


def commands_that_got_dry_run_keep_their_grants(test, cluster):
    install(cluster, "commands", "0.1.0")
    query(cluster, "commands", """GRANT EXECUTE ON FUNCTION system.failover, system.pause_failover TO app WITH GRANT OPTION;
                                  GRANT EXECUTE ON FUNCTION system.remove_member TO PUBLIC;
                                  REVOKE EXECUTE ON FUNCTION system.restart_node FROM pgquorum_admin;
                                  CREATE FUNCTION switch() RETURNS text RETURN system.failover()""")
    query(cluster, "commands", "ALTER EXTENSION pgquorum UPDATE")
    for role, function, privilege, expected in (
            ("app", "system.failover(text, interval, boolean)", "EXECUTE WITH GRANT OPTION", True),
            ("app", "system.pause_failover()", "EXECUTE", True),
            ("app", "system.remove_member(text, interval, boolean)", "EXECUTE", True),
            ("app", "system.force_failover(text, boolean, interval, boolean)", "EXECUTE", False),
            ("app", "pgquorum_internal.failover(text, interval)", "EXECUTE", False),
            ("pgquorum_admin", "system.restart_node(text, interval, boolean)", "EXECUTE", False)):
        check = f"SELECT has_function_privilege('{role}', '{function}', '{privilege}')"
        assert query(cluster, "commands", check) == [(expected,)], check
    dump = run(bindir() / "pg_dump", "--schema-only", cluster.node_url("node1").replace("/postgres?", "/commands?")).stdout
    assert len(re.findall(r"GRANT ALL ON FUNCTION system\.(failover|pause_failover)\(.* TO app WITH", dump)) == 2, dump


def create_alert_keeps_its_grants(test, cluster):
    install(cluster, "alerts", "0.2.0")
    query(cluster, "alerts", """CREATE ROLE pager; GRANT EXECUTE ON FUNCTION system.create_alert TO pager WITH GRANT OPTION;
                                REVOKE EXECUTE ON FUNCTION system.create_alert FROM pgquorum_admin;
                                CREATE VIEW mine AS TABLE system.alert_rules""")
    grants = "SELECT proacl::text FROM pg_proc WHERE oid = 'system.create_alert'::regproc"
    before = query(cluster, "alerts", grants)
    query(cluster, "alerts", "ALTER EXTENSION pgquorum UPDATE")
    assert query(cluster, "alerts", grants) == before
    dump = run(bindir() / "pg_dump", "--schema-only", cluster.node_url("node1").replace("/postgres?", "/alerts?")).stdout
    assert re.search(r"GRANT ALL ON FUNCTION system\.create_alert\(.* TO pager WITH", dump), dump
    query(cluster, "alerts", "DROP OWNED BY pager; DROP ROLE pager")


def every_search_path_ends_with_pg_temp(test, cluster):
    install(cluster, "paths")
    assert query(cluster, "paths", UNSAFE_FUNCTIONS) == []


def the_update_stops_temporary_objects_from_running_as_superuser(test, cluster):
    install(cluster, "shadowed", "0.1.0")
    assert query(cluster, "shadowed", UNSAFE_FUNCTIONS) != []
    assert query(cluster, "shadowed", SHADOW_A_CATALOG, user="app") == [(cluster.account,)]
    query(cluster, "shadowed", "ALTER EXTENSION pgquorum UPDATE")
    assert query(cluster, "shadowed", SHADOW_A_CATALOG, user="app") == [(None,)]


main(updated_and_fresh_catalogs_are_equal, the_update_keeps_the_administrators_grants,
     commands_that_got_dry_run_keep_their_grants, create_alert_keeps_its_grants, every_search_path_ends_with_pg_temp,
     the_update_stops_temporary_objects_from_running_as_superuser, shared=server)
