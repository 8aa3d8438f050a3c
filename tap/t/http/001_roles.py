"""The role paths and the JSON documents, on three data nodes and a witness."""
import contextlib
import datetime
import json
import os
import signal

from pgquorum_tap import main
from pgquorum_tap.waiting import wait_for
from pgquorum_tap.web import await_status, request

PRIMARY = {"/", "/primary", "/master", "/read-write", "/leader"}
SYNC = {"/sync", "/synchronous", "/quorum"}
ASYNC = {"/async", "/asynchronous"}
READS = {"/read-only", "/read-only-sync", "/read-only-quorum"}
UP = {"/health", "/api/v1/health", "/readiness"}
ALIVE = {"/liveness", "/patroni"}
PROBES = PRIMARY | SYNC | ASYNC | READS | UP | ALIVE | {"/replica", "/standby-leader"}
SYNC_STANDBY = SYNC | READS | UP | ALIVE | {"/replica"}


def passing(cluster, node, method="GET"):
    codes = {path: request(cluster.nodes[node], path, method).status for path in PROBES}
    assert set(codes.values()) <= {200, 503}, codes
    return {path for path, code in codes.items() if code == 200}


def await_passing(cluster, node, paths, method="GET"):
    def matches():
        found = passing(cluster, node, method)
        assert found == paths, found ^ paths
        return True
    wait_for(matches, f"{node} passes the expected probes", errors=(AssertionError, OSError))


def member(cluster, name, seen_from):
    return next(m for m in request(cluster.nodes[seen_from], "/cluster").json()["members"] if m["name"] == name)


@contextlib.contextmanager
def frozen_worker(cluster, node):
    (pid,) = cluster.signal_processes(node, "pgquorum consensus", signal.SIGSTOP)
    try:
        yield
    finally:
        with contextlib.suppress(ProcessLookupError):
            os.kill(pid, signal.SIGCONT)


def each_node_answers_for_its_role(test, cluster):
    assert [n["http_port"] for n in cluster.status()["nodes"]] == [n.http_port for n in cluster.nodes.values()]
    for method in ("GET", "HEAD", "OPTIONS"):
        await_passing(cluster, cluster.await_primary(), PRIMARY | READS | UP | ALIVE, method)
        await_passing(cluster, cluster.standbys()[0], SYNC_STANDBY, method)
        await_passing(cluster, "node4", UP | ALIVE, method)


def asynchronous_standbys_have_their_own_paths(test, cluster):
    standby = cluster.standbys()[0]
    cluster.sql("ALTER SYSTEM SET pgquorum.replication_mode = 'async'")
    await_passing(cluster, standby, ASYNC | UP | ALIVE | {"/replica", "/read-only"})
    assert member(cluster, standby, standby)["role"] == "replica"
    cluster.sql("ALTER SYSTEM RESET pgquorum.replication_mode")
    await_passing(cluster, standby, SYNC_STANDBY)


def health_names_the_mode_and_the_components(test, cluster):
    cluster.await_healthy()
    for node, mode in ((cluster.await_primary(), "master"), (cluster.standbys()[0], "replica"), ("node4", "witness")):
        for path in ("/health", "/api/v1/health"):
            answer = request(cluster.nodes[node], path)
            assert '"status":"healthy"' in answer.text and answer.json()["ha_mode"] == mode, answer
            assert answer.json()["components"] == {"database": "up", "consensus": "up", "metrics": "up"}, answer
    scrape = request(cluster.nodes["node1"], "/metrics")
    assert scrape.headers["Content-Type"].startswith("text/plain; version=0.0.4") and "\npgquorum_" in scrape.text
    seen = request(cluster.nodes["node1"], "/metrics/observability").json()
    assert seen["collection"]["scrapes"] == 1 and seen["collection"]["last_scrape_bytes"] == len(scrape.text.encode()), seen


def documents_have_patronis_keys(test, cluster):
    primary, standby = cluster.await_primary(), cluster.standbys()[0]
    cluster.await_healthy()
    before = cluster.value("SELECT pg_current_wal_flush_lsn() - '0/0'")
    leader = request(cluster.nodes[primary], "/patroni").json()
    (facts,) = cluster.sql("SELECT pg_postmaster_start_time(), current_setting('server_version_num')::int, "
                           "system_identifier::text FROM pg_control_system()")
    assert facts == (datetime.datetime.fromisoformat(leader["postmaster_start_time"]), leader["server_version"],
                     leader["database_system_identifier"]), leader
    assert (leader["state"], leader["role"], leader["patroni"]["scope"]) == ("running", "primary", "sandbox"), leader
    assert leader["xlog"]["location"] >= before and len(leader["replication"]) == 2, leader
    assert (leader["patroni"]["version"], leader["pgquorum"]["version"]) == ("4.1.0", cluster.value("SELECT system.version()"))
    replica = request(cluster.nodes[standby], "/patroni").json()
    assert (replica["role"], replica["replication_state"], replica["xlog"]["paused"]) == ("replica", "streaming", False)
    assert replica["timeline"] == leader["timeline"] and replica["patroni"]["name"] == standby, replica

    assert member(cluster, primary, "node4")["role"] == "leader"
    seen, node = member(cluster, standby, "node4"), cluster.nodes[standby]
    assert (seen["role"], seen["state"], seen["port"], seen["upstream"]) == ("quorum_standby", "streaming", node.port, primary)
    assert seen["api_url"] == f"http://{node.host}:{node.http_port}/patroni" and isinstance(seen["lag"], int), seen


def the_configuration_is_the_same_everywhere_and_has_no_secrets(test, cluster):
    def agreed(other_than=None):
        def same():
            answers = {(answer.status, answer.text) for answer in (request(node, "/config") for node in cluster.nodes.values())}
            status, text = answers.pop()
            return not answers and status == 200 and text != other_than and text
        return wait_for(same, "all nodes give one configuration")
    first = agreed()
    assert (json.loads(first)["synchronous_mode"], json.loads(first)["postgresql"]) == ("quorum", {"parameters": {}}), first
    cluster.sql("SELECT system.pause_failover()")
    assert json.loads(agreed(other_than=first))["pause"] is True
    cluster.sql("SELECT system.resume_failover()")
    wait_for(lambda: agreed() == first, "the pause leaves no trace")
    text = first
    for change in ("SELECT system.set_parameter('work_mem', '5MB')", "SELECT system.set_parameter('app.pin', '4711')",
                   "SELECT system.set_parameter('archive_command', 'true hush1')",
                   "SELECT system.set_parameter('archive_command', 'true hush2')",
                   "ALTER SYSTEM SET fusion_fence_command = '/bin/true hush'", "ALTER SYSTEM SET switchover_timeout = '7s'"):
        cluster.sql(change)
        text = agreed(other_than=text)
        assert "hush" not in text and '"4711' not in text, text
    config = json.loads(text)
    assert (config["postgresql"]["parameters"]["work_mem"], config["pgquorum"]["switchover_timeout"]) == ("5MB", "7000ms"), text
    cluster.sql("SELECT system.reset_parameter(name) FROM unnest('{work_mem, app.pin, archive_command}'::text[]) name")
    cluster.sql("ALTER SYSTEM RESET fusion_fence_command")
    cluster.sql("ALTER SYSTEM RESET switchover_timeout")
    wait_for(lambda: agreed() == first, "the configuration is as before")


def lag_takes_a_standby_out(test, cluster):
    standby = cluster.standbys()[0]
    node = cluster.nodes[standby]
    await_status(node, "/replica?lag=1MB", 200)
    cluster.sql("SELECT pg_wal_replay_pause()", node=standby)
    cluster.sql("SELECT pg_logical_emit_message(true, 'filler', repeat('x', 3000000))")
    assert "lags by" in await_status(node, "/replica?lag=1MB", 503).json()["reason"]
    await_status(node, "/readiness?mode=write", 200)
    assert [request(node, path).status for path in ("/readiness", "/replica", "/replica?lag=10%20MB")] == [503, 200, 200]
    await_status(cluster.nodes[cluster.await_primary()], "/read-only?lag=0", 200)
    cluster.sql("SELECT pg_wal_replay_resume()", node=standby)
    await_status(node, "/replica?lag=1MB", 200)


def tags_select_standbys(test, cluster):
    standby, other = cluster.standbys()
    node = cluster.nodes[standby]
    cluster.sql("SELECT system.set_node_tag(%s, 'DC', 'a&b \"c\"')", (standby,))
    assert await_status(node, "/replica?tag_dc=a%26b+%22c%22", 200).json()["tags"] == {"dc": 'a&b "c"'}
    await_status(node, "/replica?tag_DC=a%26b+%22c%22", 200)
    assert request(node, "/replica?tag_dc=a").status == 503
    assert request(cluster.nodes[other], "/replica?tag_dc=a%26b+%22c%22").status == 503
    cluster.sql("SELECT system.set_node_tag(%s, 'noloadbalance', 'on')", (standby,))
    await_passing(cluster, standby, UP | ALIVE)
    # More than fits a request slot, so the rows go through dynamic shared memory.
    cluster.sql("SELECT system.set_node_tag(n, 'tag' || i, repeat('v', 200)) FROM unnest(%s) n, generate_series(1, 12) i",
                ([standby, other],))
    wait_for(lambda: len(member(cluster, other, standby).get("tags", ())) == 12, "all tags are shown")
    cluster.sql("SELECT system.set_node_tag(%s, 'noloadbalance', NULL)", (standby,))
    await_passing(cluster, standby, SYNC_STANDBY)


def a_node_that_refuses_clients_leaves_the_pools(test, cluster):
    standby = cluster.standbys()[0]
    for begin, end, paths in (("SELECT system.drain_node(%(node)s)", "SELECT system.undrain_node(%(node)s)", ALIVE),
                              ("ALTER SYSTEM SET read_from_followers = off", "ALTER SYSTEM RESET read_from_followers",
                               UP | ALIVE)):
        cluster.sql(begin, {"node": standby})
        await_passing(cluster, standby, paths)
        await_status(cluster.nodes[cluster.await_primary()], "/primary", 200)
        cluster.sql(end, {"node": standby})
        await_passing(cluster, standby, SYNC_STANDBY)


def a_frozen_worker_leaves_no_stale_answers(test, cluster):
    standby = cluster.standbys()[0]
    node = cluster.nodes[standby]
    with frozen_worker(cluster, standby):
        await_status(node, "/history", 503)
        await_status(node, "/config", 503)
        seen = request(node, "/metrics/observability").json()
        assert (seen["status"], seen["circuit_breaker"]["state"]) == ("degraded", "open"), seen
        await_passing(cluster, standby, {"/patroni"})
        stale = request(node, "/cluster")
        assert stale.status == 503 and {m["status"] for m in stale.json()["members"]} == {"unknown"}, stale
        assert request(node, "/metrics").status == 200
    await_passing(cluster, standby, SYNC_STANDBY)
    await_status(node, "/history", 200)
    assert request(node, "/metrics/observability").json()["circuit_breaker"]["state"] == "closed"
    cluster.await_healthy()


def the_primary_path_closes_with_the_gate(test, cluster):
    """Nothing publishes the end of the lease here: the worker that would is frozen."""
    old = cluster.await_primary()
    node = cluster.nodes[old]
    with frozen_worker(cluster, old):
        wait_for(lambda: not cluster.value("SELECT gate_open FROM system.write_gate", node=old), "the lease ends")
        answer = request(node, "/primary")
        assert (answer.status, answer.json()["ha_mode"]) == (503, "fenced"), answer
        new = cluster.await_primary(other_than=old)
        await_status(cluster.nodes[new], "/primary", 200)
    await_passing(cluster, old, SYNC_STANDBY)

    timeline = request(cluster.nodes[new], "/patroni").json()["timeline"]
    ended, lsn, _ = cluster.value("SELECT pg_read_file(%s)", (f"pg_wal/{timeline:08X}.history",)).split("\n")[-2].split("\t")
    for seen_from in (new, "node4"):
        wait_for(lambda: f'"{new}"]]' in request(cluster.nodes[seen_from], "/history").text, "the failover is the last entry")
        entry = request(cluster.nodes[seen_from], "/history").json()[-1]
        assert entry[:2] == [int(ended), cluster.value("SELECT %s::pg_lsn - '0/0'", (lsn,))], entry
        assert entry[2].startswith("failover") and datetime.datetime.fromisoformat(entry[3]) and entry[4] == new, entry
    cluster.await_healthy()


def the_gateway_restarts_by_itself(test, cluster):
    primary = cluster.await_primary()
    with contextlib.closing(cluster.connect(primary)) as connection:
        (pid,) = cluster.signal_processes(primary, "pgquorum gateway", signal.SIGTERM)
        wait_for(lambda: not os.path.exists(f"/proc/{pid}"), "the gateway ends")
        await_status(cluster.nodes[primary], "/primary", 200)
        connection.cursor().execute("SELECT 1")


main(each_node_answers_for_its_role, asynchronous_standbys_have_their_own_paths, health_names_the_mode_and_the_components,
     documents_have_patronis_keys, the_configuration_is_the_same_everywhere_and_has_no_secrets,
     lag_takes_a_standby_out, tags_select_standbys, a_node_that_refuses_clients_leaves_the_pools,
     a_frozen_worker_leaves_no_stale_answers, the_primary_path_closes_with_the_gate, the_gateway_restarts_by_itself,
     shared=lambda test: test.cluster(nodes=4, witness=True))
