#!/usr/bin/python3
"""No test can reach another machine. Nothing here sends a packet: it reads interfaces and routes."""
import json
import os
import pathlib
import re
import sys

from pgquorum_tap import main
from pgquorum_tap.cluster import run
from pgquorum_tap.isolation import ISOLATED, foreign_hosts
from pgquorum_tap.runbook import Runbook

ROOT = ISOLATED.parents[1]
NETWORK_TESTS = pathlib.Path(__file__).with_name("002_network.py")
UNWRAPPED = {name: value for name, value in os.environ.items() if name not in ("PGQUORUM_NETWORK", "PGQUORUM_TAP_COUNTS")}
IP = ("env", "PATH=/sbin:/bin", "ip", "-json")


def require_own_network(test):
    if os.environ["PGQUORUM_NETWORK"] != "own":
        test.skip("this account may make no network namespace")


def devices_with_routes(*place):
    return {route["dev"] for family in ("-4", "-6")
            for route in json.loads(run(*place, *IP, family, "route", "show", "table", "all").stdout)}


def only_loopback_has_routes(test):
    require_own_network(test)
    assert devices_with_routes() == {"lo"}


def a_bridge_leads_nowhere_else(test):
    network = test.network(1)
    assert all(device == "lo" or device.startswith(f"pq{os.getpid()}") for device in devices_with_routes())
    for place in ((), ("ip", "netns", "exec", network.namespaces[0])):
        assert [route["dst"] for route in json.loads(run(*place, *IP, "route").stdout)] == [f"{network.host(0)}/24"]


def a_file_that_is_started_by_hand_gets_its_own_network(test):
    require_own_network(test)
    program = test.directory() / "by_hand.py"
    program.write_text("import os\nfrom pgquorum_tap import main\n"
                       "def show(test): test.note(os.readlink('/proc/self/ns/net'))\nmain(show)\n")
    said = run(sys.executable, program, env=UNWRAPPED).stdout
    assert "# net:" in said and os.readlink("/proc/self/ns/net") not in said, said


def an_ordinary_account_gains_no_rights(test):
    script = test.directory() / "isolated"  # that account may be unable to read the checkout
    run("install", "-m", "755", ISOLATED, script)
    report = "echo $PGQUORUM_NETWORK; id -u; grep CapEff /proc/self/status"
    network, account, _, rights = run(ROOT / "scripts/as-owner", script, "sh", "-c", report, cwd="/").stdout.split()
    assert account != "0" and int(rights, 16) == 0, (account, rights)
    assert network == "shared" or devices_with_routes(ROOT / "scripts/as-owner", script) == {"lo"}


def without_namespaces_the_network_tests_are_skipped(test):
    programs = test.directory()
    (programs / "unshare").symlink_to("/bin/false")
    said = run(sys.executable, NETWORK_TESTS, env=UNWRAPPED | {"PATH": f"{programs}:{os.environ['PATH']}"}).stdout
    assert said.count("# SKIP this account may make no network namespace") == said.count("ok ") == 3, said


def benchmarks_and_the_twin_are_isolated(_test):
    for fragment in (ROOT / "make").glob("*.mk"):
        assert not re.search(r"^[^#\n]*python3", fragment.read_text(), re.MULTILINE), f"{fragment}: use $(ISOLATED_PYTHON)"


def examples_are_recognized(_test):
    for code, hosts in (("curl http://10.0.0.11:8080/health", ["10.0.0.11"]),
                        ("ip route add blackhole 10.0.0.12", ["10.0.0.12"]),
                        ("join('g', 'host=a,b port=5432')", ["a", "b"]),
                        ("psql postgresql://app:secret@h1:5432,127.0.0.1:5433,h2/db", ["h1", "h2"]),
                        ("psql -U app -h db1 shop", ["db1"]),
                        ("pgquorum node init --listen 'db1:5432' --raft=[2001:db8::1]:7432", ["[2001:db8::1]", "db1"]),
                        ("ALTER SYSTEM ADD NODE 'n' AT 'db4:5432'", ["db4"]),
                        ("'email:oncall@example.com'", ["example.com"]),
                        ("psql -h /tmp 'host=127.0.0.2,localhost'; curl http://$node/; df -h data", []),
                        ("--listen [::1]:5432 --raft 10.130.7.1:7432 --version 0.4.0", [])):
        assert foreign_hosts(code) == hosts, code


def a_block_with_an_example_does_not_run(_test):
    book = Runbook("runbooks/check-health.md", None)  # without a cluster, nothing can run
    try:
        book.run("Clients reach the wrong node", "node1", replace={"10.0.0.11": "127.0.0.1", "10.0.0.12": "127.0.0.1"})
    except AssertionError as refusal:
        assert "examples 10.0.0.13 were not replaced" in str(refusal), refusal
    else:
        raise AssertionError("the block ran")


main(only_loopback_has_routes, a_bridge_leads_nowhere_else, a_file_that_is_started_by_hand_gets_its_own_network,
     an_ordinary_account_gains_no_rights, without_namespaces_the_network_tests_are_skipped, benchmarks_and_the_twin_are_isolated,
     examples_are_recognized, a_block_with_an_example_does_not_run)
