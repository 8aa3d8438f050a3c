#!/usr/bin/python3
"""A coordinator and the shard groups of its databases are backed up and restored as one system."""
import json
import shutil
import threading

from pgquorum_tap import main, wait_for
from pgquorum_tap.archive import await_progress
from pgquorum_tap.backup import BackedUp, StandbyBackedUp
from pgquorum_tap.cluster import pgquorum
from pgquorum_tap.machine import Machine, as_account
from pgquorum_tap.pair import Pair
from pgquorum_tap.ports import free_ports
from pgquorum_tap.sharding import PREPARES, AdminSession, in_background

CONFIGURE = "SELECT system.configure_backup(%s)"
SECOND = "SELECT system.configure_second_repository(%s)"
TRANSFER = "BEGIN; INSERT INTO orders SELECT FROM generate_series(1, 40); UPDATE total SET n = n + 40; COMMIT"
AGREES = "SELECT count(*) = (TABLE total) AND nextval('orders_id_seq') > max(id) FROM orders"


def database(cluster, name):
    AdminSession(cluster)(f"CREATE DATABASE {name}")
    session = AdminSession(cluster, "node1", dbname=name)
    session("CREATE EXTENSION IF NOT EXISTS pgquorum")
    return session


def sharded_shop(test):
    """Neither the coordinator's database nor the group's is postgres, and the login is no superuser."""
    live, group = (test.cluster(BackedUp, nodes=1, settings=PREPARES) for _ in range(2))
    for cluster in (live, group):
        cluster.set(test_frequency_days=0)
    shop = database(live, "shop")
    database(group, "far")("CREATE ROLE link LOGIN IN ROLE pgquorum_shard")
    shop("SELECT system.add_shard_group('far', %s)", (f"{group.url(user='link')}&dbname=far",))
    return live, group, shop


def allow_configuration(group):
    AdminSession(group)("GRANT pg_read_server_files, pg_write_server_files TO link")


def one_statement_configures_all(test):
    live, group, shop = sharded_shop(test)
    admin = AdminSession(live)
    admin(CONFIGURE, (str(live.repository),))
    assert 'shard group "far"' in admin.connection.notices[-1] and "GRANT" in admin.connection.notices[-1]
    live.await_status("failing", '"far" of database "shop" has no backups')
    admin.fails("SELECT system.create_restore_point('alone')", "55000")

    allow_configuration(group)
    live.configure()
    assert group.value("SELECT repository FROM system.backup_status") == str(live.repository)
    live.sql("SELECT system.create_restore_point('everywhere')")
    names = "SELECT string_agg(left(name, 10), ' ' ORDER BY name) FROM system.restore_points"
    assert live.value(names) == group.value(names) == "everywhere scheduled-"
    audited = "SELECT count(*) FROM system.audit_log a WHERE a::text ~ %s"
    assert [group.value(audited, (name,)) for name in ("everywhere", "scheduled-")] == [1, 0]


def a_group_keeps_its_own_repository(test):
    live, group, shop = sharded_shop(test)
    allow_configuration(group)
    shop("""CREATE TABLE people (region text); SELECT system.distribute_table('people', 'region', 1);
            SELECT system.set_residency('people', 'eu', '{far}')""")
    admin = AdminSession(live)
    admin(CONFIGURE, (str(live.repository),))
    assert "data residency" in admin.connection.notices[-1] and not group.sql("TABLE system.backup_status")
    group.configure()
    shop("SELECT system.set_residency('people', 'eu', NULL)")
    live.configure()
    assert group.value("SELECT repository FROM system.backup_status") == str(group.repository)
    copy = Machine(test)
    refused = pgquorum("restore", *live.reading, "--cluster", "copy", *copy.options(), "--shard-groups", copy.home / "g",
                       check=False)
    assert "no backups of the shard groups" in refused.stderr and not copy.data.exists()
    group.sql("SELECT system.disable_backup()")
    live.await_status("failing", "has no backups")


def restore(test, live, *words, check=True):
    copy = Machine(test)
    copy.port = free_ports(4)

    def stop_groups():
        for data in copy.home.glob("groups/*/PG_VERSION"):
            pgquorum("node", "stop", "--data", data.parent, "--mode", "immediate", check=False)
    test.on_end(stop_groups)
    done = pgquorum("restore", *live.reading, "--stanza", live.stanza, "--cluster", "copy", *copy.options(),
                    "--shard-groups", copy.home / "groups", "--json", *words, check=check, timeout=300)
    return copy, json.loads(done.stdout) if check else done.stderr


def one_command_restores_all(test):
    live, group, shop = sharded_shop(test)
    allow_configuration(group)
    database(live, "near")
    shop("SELECT system.add_shard_group('near', %s)", (f"{live.url()}&dbname=near",))
    shop("""CREATE TABLE orders (id serial PRIMARY KEY); SELECT system.distribute_table('orders', 'id', 4);
            CREATE TABLE total AS SELECT 0::bigint n""")
    live.configure()
    stop, writer = threading.Event(), AdminSession(live, "node1", dbname="shop")

    def write():
        while not stop.is_set():
            writer(TRANSFER)
    done = in_background(write)
    try:
        wait_for(lambda: shop("TABLE orders LIMIT 1"), "the first rows")
        live.sql("SELECT system.create_restore_point('named')")
        live.set(rpo_target=0)
        newest = "SELECT max(name) FROM system.restore_points"
        first = live.value(newest)
        scheduled = wait_for(lambda: (name := live.value(newest)) != first and name, "a scheduled point")
        live.set(rpo_target=3600)
    finally:
        stop.set()
        done.result()
    group.archive_all()
    live.sql("SELECT system.create_restore_point('late')")
    AdminSession(live)("SELECT pg_create_restore_point('local')")
    for cluster in (live, group):
        cluster.archive_all()
    assert restore(test, live, "--dry-run")[1]["restore_point"] == "late"
    assert restore(test, live, "--dry-run", "--to", "name:named")[1]["restore_point"] == "named"
    assert "not known to have been made" in restore(test, live, "--to", "name:local", check=False)[1]

    late_segment = group.value("SELECT pg_walfile_name(lsn) FROM system.restore_points WHERE name = 'late'")
    group_stanza = group.value("SELECT stanza FROM system.backup_status")
    group.stop("node1")
    (lsn,), = live.sql("SELECT lsn FROM system.restore_points WHERE name = 'late'")
    assert restore(test, live, "--dry-run", "--to", f"lsn:{lsn}")[1]["restore_point"] == "late"
    for segment in live.stored_segments():
        if group_stanza in segment.parts and segment.name >= late_segment:
            segment.unlink()
    assert "do not reach" in restore(test, live, "--to", "name:late", check=False)[1]
    copy, answer = restore(test, live)
    assert answer["restore_point"] >= scheduled and len(answer["clusters"]) == 2
    assert copy.sql(AGREES, database="shop") == "t"
    assert copy.sql("TABLE system.distributed_transactions", TRANSFER, AGREES, database="shop") == "t"
    group.start("node1")
    assert shop(AGREES) == [(True,)]


def shop_with_orders(test):
    live, group, shop = sharded_shop(test)
    allow_configuration(group)
    shop("CREATE TABLE orders AS SELECT 1 id; SELECT system.distribute_table('orders', 'id', 1)")
    return live, group


def restored_orders(test, coordinator):
    return restore(test, coordinator)[0].sql("TABLE orders", database="shop")


def a_new_repository_gets_a_common_point(test):
    live, _ = shop_with_orders(test)
    live.set(rpo_target=3600)
    live.configure()
    live.reading[1] = live.home / "moved"
    live.configure(live.reading[1])
    assert restore(test, live, "--dry-run")[1]["restore_point"].startswith("scheduled-")


def the_second_repository_has_the_groups(test):
    live, group = shop_with_orders(test)
    second, present = str(live.home / "second"), "SELECT repository FROM system.backup_repositories WHERE number = 2"
    live.configure().sql(SECOND, (second,))
    assert group.sql(present) == [(second,)]
    live.sql(SECOND, (None,))
    assert group.sql(present) == []
    live.sql(SECOND, (second,))
    group.sql(SECOND, (None,))
    live.await_status("failing", "has no second repository")
    live.configure()  # as for a group that was added
    for cluster in (live, group):
        cluster.kill("node1")
    shutil.rmtree(live.repository)
    live.reading[1] = second
    assert restored_orders(test, live) == "1"


def adopted_stanzas_are_found(test):
    live, group = shop_with_orders(test)
    live.stanza = "main"
    for cluster, stanza in ((group, "main-2"), (live, live.stanza)):
        as_account("pgbackrest", "--no-config", "stanza-create", "--no-online", f"--stanza={stanza}", "--log-level-file=off",
                   f"--repo1-path={live.repository}", f"--pg1-path={cluster.nodes['node1'].data}", f"--lock-path={cluster.home}")
        cluster.sql("SELECT system.adopt_repository(%s, %s)", (str(live.repository), stanza))
    live.await_status("ok")
    assert restored_orders(test, live) == "1"


def standby_clusters_judge_and_restore_the_system(test):
    live, group = shop_with_orders(test)
    live.configure().set(rpo_target=0)
    far_live, far_group = (test.cluster(StandbyBackedUp, nodes=1, standby_of=cluster) for cluster in (live, group))
    for cluster, standby in ((group, far_group), (live, far_live)):
        Pair(cluster, standby).await_roles("sandbox")
        cluster.set(backup_port=free_ports(1))
        standby.set(test_frequency_days=0)
        standby.configure(far_live.repository)
    for cluster, standby in ((group, far_group), (live, far_live)):
        cluster.sql("SELECT pg_logical_emit_message(true, 'test', '')")
        await_progress(standby, f"archived_lsn >= '{cluster.value('SELECT pg_switch_wal()')}'", "node1")
    group.sql("SELECT system.disable_backup()")
    far_live.await_status("failing", "has no backups")
    live.sql("SELECT system.disable_backup()")
    far_live.await_status("failing", "no common restore points")
    for cluster in (live, group, far_live, far_group):
        cluster.kill("node1")
    assert restored_orders(test, far_live) == "1"


main(one_statement_configures_all, a_group_keeps_its_own_repository, one_command_restores_all,
     a_new_repository_gets_a_common_point, the_second_repository_has_the_groups, adopted_stanzas_are_found,
     standby_clusters_judge_and_restore_the_system)
