#!/usr/bin/python3
"""A connection string from a role that is no superuser logs in with its own password only."""
import json

from pgquorum_tap import main, wait_for
from pgquorum_tap.cluster import pgquorum
from pgquorum_tap.migrations import OwnedSchema
from pgquorum_tap.passwords import PASSWORD, ask_for_password
from pgquorum_tap.sharding import PREPARES, AdminSession, Session
from pgquorum_tap.sites import GROUP

NOT_ASKED = "did not ask for the password"
OWN_LOGINS = ("passfile", "service", "sslcert", "sslkey", "gssencmode")
# Each passes its string through conninfo_of_caller(), or refuses all but superusers.
TAKERS = """
SELECT DISTINCT proname
FROM pg_proc p, unnest(proargnames[:pronargs]) argument, aclexplode(coalesce(proacl, acldefault('f', proowner)))
WHERE pronamespace::regnamespace::text IN ('system', 'pgquorum_internal') AND argument ~ 'conn|dsn' AND grantee <> proowner
ORDER BY 1"""


def one_server(test):
    """Its database "part" can be a shard group of its database "postgres"."""
    cluster = test.cluster(nodes=1, settings=PREPARES)
    cluster.sql("CREATE ROLE dba LOGIN IN ROLE pgquorum_admin")
    cluster.sql(f"CREATE ROLE link LOGIN PASSWORD '{PASSWORD}' IN ROLE pgquorum_shard")
    cluster.sql("CREATE DATABASE part")
    AdminSession(cluster, dbname="part")("CREATE EXTENSION IF NOT EXISTS pgquorum")
    ask_for_password(cluster, "link")
    return cluster


def address(cluster, user="link"):
    return f"host=127.0.0.1 port={cluster.nodes['node1'].port} dbname=part user={user}"


def doctor(cluster, *target):
    report = pgquorum("doctor", "--json", *(target or ("--data", cluster.nodes["node1"].data)), check=False).stdout
    return next((c["result"], c["message"]) for c in json.loads(report)["checks"] if c["check"] == "connection-strings")


def every_function_that_takes_one_is_known(_test, cluster):
    assert cluster.sql(TAKERS) == [("add_shard_group",), ("add_site",), ("admit_site",), ("alter_shard_group",)]


def an_administrator_gets_neither_identity_nor_files(test, cluster):
    dba, node = Session(cluster, user="dba"), cluster.nodes["node1"]
    good, public = f"{address(cluster)} password={PASSWORD}", test.directory() / "ca.crt"
    public.write_text("")
    public.chmod(0o644)
    add = "SELECT system.add_shard_group('g', '{}', dry_run => true)".format
    for conninfo, text in ((address(cluster), "no password"), (f"{good} password=", "no password"),
                           (f"{good} sslrootcert={node.state}/pki/ca.crt", "sslrootcert"),
                           (f"{good} sslcrl=PG_VERSION", "sslcrl"), (f"{cluster.url()}&password=x&passfile=x", "passfile"),
                           *((f"{good} {option}=x", option) for option in OWN_LOGINS)):
        assert text in dba.fails(add(conninfo), "42501").message_primary, conninfo
    socket = cluster.value("SHOW unix_socket_directories").split(",")[0].strip('"')
    for host in ("127.0.0.1", socket, f"127.0.0.1,{socket}"):
        trusted = f"{address(cluster, cluster.account)} password=x host={host}"
        assert NOT_ASKED in dba.fails(add(trusted), "08006").message_detail, host
    dba.fails(f"SELECT system.add_node('g', '127.0.0.1:{node.port}', 'shard')", "42501")
    dba(add(f"{good} sslmode=disable sslrootcert={public}"))


def code_that_maintenance_runs_is_no_superuser(_test, cluster):
    cluster.sql("CREATE SCHEMA own AUTHORIZATION dba")
    Session(cluster, user="dba")(f"""
        CREATE FUNCTION own.add() RETURNS int IMMUTABLE LANGUAGE plpgsql AS $$BEGIN
          PERFORM system.add_shard_group('g', '{address(cluster, cluster.account)}', dry_run => true) WHERE session_user <> 'dba';
          RETURN 1; END$$;
        CREATE TABLE own.t AS SELECT 1 i; CREATE INDEX ON own.t ((i + own.add()))""")
    AdminSession(cluster).fails("REINDEX TABLE own.t", "42501")
    cluster.sql("DROP SCHEMA own CASCADE", user=cluster.account)


def the_restriction_lasts_and_doctor_names_other_strings(_test, cluster):
    dba, superuser = Session(cluster, user="dba"), AdminSession(cluster)
    good, alter = f"{address(cluster)} password={PASSWORD}", "SELECT system.alter_shard_group('g', '{}')".format
    dba(f"SELECT system.add_shard_group('g', '{good}')")
    assert doctor(cluster)[0] == "ok" and doctor(cluster, "--url", cluster.url(user="dba"))[0] == "unchecked"
    dba.fails(alter(address(cluster)), "42501")
    superuser("CREATE TABLE t AS SELECT 1 id; SELECT system.distribute_table('t', 'id', 1)")
    rules = cluster.nodes["node1"].data / "pg_hba.conf"
    rules.write_text("host all link all trust\n" + rules.read_text())
    superuser("SELECT pg_reload_conf(); SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE usename = 'link'")
    wait_for(lambda: NOT_ASKED in (dba("SELECT reason FROM system.shard_groups")[0][0] or ""), "the group is refused")
    for conninfo, reliance in ((good, "logs in without using its password"), (address(cluster), "has no password"),
                               (f"{good} passfile=x", "has the option passfile")):
        superuser(alter(conninfo))
        assert doctor(cluster) == ("warning", f"shard group g of database postgres {reliance}")
        assert superuser("TABLE t") == [(1,)]


def a_site_without_superuser_rights_gets_them_neither(test, _cluster):
    sites = test.cluster(OwnedSchema, own_roles=True)
    sites.create_roles()
    sites.at("node1", f"SELECT system.create_replication_group('{GROUP}')")
    own = sites.address("node2")
    join = f"SELECT system.join_replication_group('{GROUP}', '{sites.address('node1')}', '{{}}')".format
    sites.refused("node2", join(f"{own} passfile=x"), "42501", "passfile")
    sites.refused("node2", join(f"{own} user=postgres"), "08006", NOT_ASKED)
    site = Session(sites, "node1", user="site", password=PASSWORD)
    site.fails(f"SELECT pgquorum_internal.add_site('{GROUP}', 9, '{own} password=')", "42501")
    site(f"SELECT pgquorum_internal.add_site('{GROUP}', 9, '{own} user=postgres')")
    sites.await_value("node1", f"SELECT count(*) FROM system.replication_peers WHERE last_error ~ '{NOT_ASKED}'", 1)
    site("SELECT pgquorum_internal.forget_site(9)")
    sites.at("node2", join(own))
    wait_for(lambda: all(sites.streaming(node) for node in sites.names()), "both sites stream")
    sites.at("node2", f"SELECT system.set_site_conninfo('{GROUP}', 1, '{sites.address('node1')} user=postgres password=')")
    logins = "SELECT * FROM pgquorum_internal.privileged_logins()"
    assert (sites.at("node1", logins), sites.at("node2", logins)) == ([], [("site 1", "has no password")])


main(every_function_that_takes_one_is_known, an_administrator_gets_neither_identity_nor_files,
     code_that_maintenance_runs_is_no_superuser, the_restriction_lasts_and_doctor_names_other_strings,
     a_site_without_superuser_rights_gets_them_neither, shared=one_server)
