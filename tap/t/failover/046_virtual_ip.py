#!/usr/bin/python3
"""pgquorum.virtual_ip is on the primary alone, with the nodes in network namespaces and a private /etc."""
import contextlib
import json
import os
import pathlib
import signal

import psycopg2

from pgquorum_tap import main, wait_for
from pgquorum_tap.cluster import NOT_YET, bindir, children, pgquorum, run
from pgquorum_tap.machine import ROOT, enter_private_mounts
from pgquorum_tap.operating import await_promotable

PERMITS = pathlib.Path("/etc/pgquorum/virtual_ip.conf")
IPV6_NET = f"fd00:{os.getpid() >> 16:x}:{os.getpid() & 0xffff:x}::"


def ip(*words):
    return json.loads(run("ip", "-json", *words).stdout or "[]")


def mount(test, *words):
    if run("mount", *words, check=False).returncode != 0:
        test.skip("this machine does not allow the mounts")
    test.on_end(run, "umount", "--lazy", words[-1])


def three_machines(test):
    if not pathlib.Path("/proc/net/if_inet6").exists():
        test.skip("this machine has no IPv6")
    if not ROOT:
        test.skip("network namespaces need root")
    run("mkdir", "-p", "/run/netns")
    mount(test, "-t", "tmpfs", "tmpfs", "/run/netns")
    network = test.network()
    home = test.directory()
    mount(test, "-t", "tmpfs", "-o", "mode=0755", "tmpfs", home)
    run("mkdir", home / "upper", home / "work", "-m", "755")
    mount(test, "-t", "overlay", "-o", f"lowerdir=/etc,upperdir={home}/upper,workdir={home}/work", "overlay", "/etc")
    run("install", "-m", "755", bindir() / "pgquorum-vip", home)
    mount(test, "--bind", home / "pgquorum-vip", bindir() / "pgquorum-vip")
    run("install", "-d", PERMITS.parent)
    PERMITS.unlink(missing_ok=True)

    ip("address", "add", f"{IPV6_NET}fe/64", "dev", network.bridge, "nodad")
    for number, namespace in enumerate(network.namespaces, 1):
        ip("-n", namespace, "address", "add", f"{IPV6_NET}{number}/64", "dev", "eth0", "nodad")
    cluster = test.cluster(network=network, settings={"listen_addresses": "*"})
    cluster.addresses = [network.host(100), f"{IPV6_NET}100"]
    return cluster


def enable(cluster):
    run("setcap", "cap_net_admin,cap_net_raw=p", bindir() / "pgquorum-vip")
    PERMITS.write_text("".join(f"{cluster.account} {address} eth0\n" for address in cluster.addresses))
    PERMITS.chmod(0o644)
    cluster.sql("ALTER SYSTEM SET virtual_ip = %s", (", ".join(cluster.addresses),))


def interface(cluster, node):
    return ip("-n", cluster.nodes[node].namespace, "address", "show", "eth0")[0]


def held_by(cluster, node):
    return [entry["local"] for entry in interface(cluster, node)["addr_info"] if entry["local"] in cluster.addresses]


def programs_of(cluster, node):
    return [words for worker in cluster.server_processes(node, "consensus") for words in children(worker).values()]


def await_holder(cluster, holder):
    expected = {node: cluster.addresses if node == holder else [] for node in cluster.nodes}
    wait_for(lambda: {node: held_by(cluster, node) for node in cluster.nodes} == expected, f"only {holder} has the addresses")


def await_problem(cluster, text, nodes=3):
    wait_for(lambda: cluster.value("SELECT count(*) FROM system.virtual_ip WHERE state = 'failed' AND strpos(problem, %s) > 0",
                                   (text,)) == nodes, f"{nodes} nodes say {text}", errors=NOT_YET)


def doctor(cluster):
    report = pgquorum("doctor", "--json", "--data", cluster.nodes[cluster.await_primary()].data, check=False)
    return next(check for check in json.loads(report.stdout)["checks"] if check["check"] == "virtual-ip")


def each_mistake_is_reported(_, cluster):
    try:
        cluster.sql("ALTER SYSTEM SET virtual_ip = '10.0.2.100/24'")
        raise AssertionError("a prefix length was accepted")
    except psycopg2.errors.InvalidParameterValue as error:
        assert "without a prefix length" in error.diag.message_hint
    cluster.sql("SELECT system.create_alert('address', 'node.virtual_ip_failed', resolve_after => '0')")
    address = cluster.addresses[0]
    cluster.sql("ALTER SYSTEM SET virtual_ip = %s", (address,))
    await_problem(cluster, f"could not open {PERMITS}")
    finding = doctor(cluster)
    assert finding["result"] == "failure" and str(PERMITS) in finding["message"], finding
    wait_for(lambda: cluster.sql("SELECT 1 FROM system.alerts WHERE name = 'address' AND state = 'firing'"), "the alert fires")

    def refusal(permits, mode=0o644):
        PERMITS.write_text(permits)
        PERMITS.chmod(mode)
        return run("ip", "netns", "exec", cluster.nodes["node1"].namespace, "setpriv", "--reuid", "nobody",
                   bindir() / "pgquorum-vip", address, input="0\n", check=False).stderr
    cluster.sql("ALTER SYSTEM RESET virtual_ip")
    assert "lacks CAP_NET_ADMIN" in refusal(f"nobody {address} eth0")
    run("setcap", "cap_net_admin,cap_net_raw=p", bindir() / "pgquorum-vip")
    assert f'has no line "nobody {address} INTERFACE"' in refusal(f"{cluster.account} {address} eth0")
    assert "writable by root alone" in refusal(f"nobody {address} eth0", 0o666)
    assert "interface eth7 is missing" in refusal(f"nobody {address} eth7")
    assert refusal(f"nobody {address} eth0") == ""

    primary = cluster.await_primary()
    machine = ("-n", cluster.nodes[primary].namespace, "address")
    ip(*machine, "add", f"{address}/32", "dev", "eth0")
    enable(cluster)
    await_problem(cluster, f"something else has set {address}", nodes=1)
    wait_for(lambda: cluster.sql("SELECT 1 FROM system.cluster_health WHERE status = 'degraded' AND reason ~ 'virtual IP'"),
             "the primary is not healthy", errors=NOT_YET)
    wait_for(lambda: held_by(cluster, cluster.await_primary())[-1:] == cluster.addresses[1:], "the other address is held")
    ip(*machine, "delete", f"{address}/32", "dev", "eth0")
    await_problem(cluster, "", nodes=0)

    # What a killed program has left goes when the next one starts.
    cluster.sql("ALTER SYSTEM RESET virtual_ip")
    await_holder(cluster, None)
    wait_for(lambda: not any(programs_of(cluster, node) for node in cluster.nodes), "the programs have ended")
    standby = cluster.nodes[cluster.standbys()[0]]
    ip("-n", standby.namespace, "address", "add", f"{address}/32", "dev", "eth0", "valid_lft", 500, "preferred_lft", 500)
    enable(cluster)
    await_holder(cluster, cluster.await_primary())


@contextlib.contextmanager
def moving(cluster):
    """Yields the primary. Afterwards another holds the addresses, and has told a client that sent nothing."""
    await_promotable(cluster)
    old = cluster.await_primary()
    await_holder(cluster, old)
    link = ("dev", cluster.network.bridge)
    for address in cluster.addresses:
        ip("neighbour", "replace", address, "lladdr", interface(cluster, old)["address"], "nud", "stale", *link)
    yield old
    new = wait_for(lambda: next((node for node in cluster.nodes if node != old and held_by(cluster, node)), None), "a successor")
    await_holder(cluster, new)
    for address in cluster.addresses:
        wait_for(lambda a=address: ip("neighbour", "show", a, *link)[0].get("lladdr") == interface(cluster, new)["address"],
                 f"{address} is announced")


def the_addresses_follow_a_switchover(_, cluster):
    enable(cluster)
    with moving(cluster) as old:
        pgquorum("cluster", "switchover", cluster.standbys()[0], "--data", cluster.nodes[old].data)
    primary = cluster.await_primary()
    client = {"port": cluster.nodes[primary].port, "user": cluster.account, "dbname": "postgres", "connect_timeout": 5}
    for address in cluster.addresses:
        wait_for(lambda a=address: psycopg2.connect(host=a, target_session_attrs="read-write", **client),
                 f"a client reaches the primary at {address}", errors=NOT_YET).close()
    states = [(node, "holding" if node == primary else "ready") for node in cluster.nodes]
    wait_for(lambda: cluster.sql("SELECT node_id, state FROM system.virtual_ip ORDER BY 1") == states, "the view shows it")


def they_leave_a_primary_that_fails(_, cluster):
    enable(cluster)
    with moving(cluster) as old:
        cluster.network.isolate(old)
    cluster.network.heal_all()
    with moving(cluster) as old:
        worker, = cluster.signal_processes(old, "consensus", signal.SIGSTOP)
    os.kill(worker, signal.SIGCONT)
    with moving(cluster) as old:  # with pgquorum-vip, so only the kernel is left to remove them
        cluster.pause(old)
    cluster.resume(old)
    with moving(cluster) as old:
        cluster.kill(old)
    cluster.sql("ALTER SYSTEM RESET virtual_ip")
    await_holder(cluster, None)
    cluster.start(old)


enter_private_mounts()
main(each_mistake_is_reported, the_addresses_follow_a_switchover, they_leave_a_primary_that_fails, shared=three_machines)
