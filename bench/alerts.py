"""How long an alert takes from its cause to a webhook's receiver."""

import contextlib
import statistics
import time
from collections.abc import Callable

from pgquorum_tap import Cluster, wait_for
from pgquorum_tap.cluster import NOT_YET
from pgquorum_tap.receivers import HttpReceiver

GOAL_MS = 2000
# The rule's condition, and the nodes whose death makes it hold.
SCENARIOS: dict[str, tuple[str, Callable[[Cluster], list[str]]]] = {
    "a standby dies": ("node.status = 'failed'", lambda cluster: cluster.standbys()[:1]),
    "the sender dies": ("node.status = 'failed'", lambda cluster: [await_sender(cluster)]),
    "the quorum is lost": ("cluster.has_quorum = false", lambda cluster: cluster.standbys()),
}


def await_sender(cluster: Cluster) -> str:
    """Until every node has the rule and nothing is left to send."""
    query = """SELECT max(sender) FROM system.alert_status, system.alert_rules
               WHERE name = 'bench' AND problem IS NULL AND queued = 0
                 AND NOT EXISTS (SELECT FROM system.alerts WHERE name = 'bench')"""
    wait_for(lambda: all(cluster.value(query, node=node) for node in cluster.members()), "alerts are quiet", errors=NOT_YET)
    return str(cluster.value(query))


def latency_ms(cluster: Cluster, receiver: HttpReceiver, scenario: str) -> float:
    """From before the last kill command, so the time of that command is included."""
    condition, choose = SCENARIOS[scenario]
    cluster.sql("SELECT system.create_alert('bench', %s, '{webhook:bench}', or_replace => true)", (condition,))
    await_sender(cluster)
    victims = choose(cluster)
    receiver.requests.clear()
    for node in victims:
        began = time.monotonic()
        cluster.kill(node)
    elapsed: float = receiver.await_request("/", state="firing").received_at - began
    for node in victims:
        cluster.start(node)
    cluster.await_healthy()
    receiver.await_request("/", state="resolved")
    return elapsed * 1000


def measure(cluster: Cluster, runs: int, scenario: str | None = None) -> list[float]:
    """Milliseconds of each run; without a scenario they take turns. Needs three healthy nodes and leaves them so."""
    names = [scenario] if scenario else list(SCENARIOS)
    with contextlib.closing(HttpReceiver()) as receiver:
        cluster.sql("SELECT system.set_alert_channel('webhook:bench', %s)", (receiver.url,))
        times = [latency_ms(cluster, receiver, names[run % len(names)]) for run in range(runs)]
        await_sender(cluster)
        cluster.sql("SELECT system.drop_alert('bench'), system.drop_alert_channel('webhook:bench')")
    return times


def compare(cluster: Cluster, runs: int) -> None:
    print(f"\n| cause | alert received, median ms of {runs} (to reach: ≤ {GOAL_MS}) | range |\n|---|---|---|")
    for scenario in SCENARIOS:
        times = measure(cluster, runs, scenario)
        print(f"| {scenario} | {statistics.median(times):.0f} | {min(times):.0f}–{max(times):.0f} |", flush=True)
