#!/usr/bin/python3
"""Fence agents that the release has stored do the action that is asked, or are not run."""
from pgquorum_tap import main
from pgquorum_tap.cluster import pgquorum
from pgquorum_tap.fencing import PowerSwitch, configure, refused
from pgquorum_tap.upgrade import UpgradableCluster


def stored_commands_are_judged_at_each_call(test):
    cluster = test.cluster(UpgradableCluster)
    switch = PowerSwitch(test, cluster)
    without_action, fixed_action = cluster.standbys()
    for node, more in ((without_action, ""), (fixed_action, "-o off")):
        cluster.sql("SELECT system.set_fence_agent(%s, %s)", (node, f"{switch.directory}/fence_mock -n {node} {more}"))
    cluster.upgrade_the_rest()
    configure(cluster, fencing_method="power_management", fencing_attempts=1)

    assert cluster.value("SELECT system.check_fence_agent(%s)", (without_action,)) == "on"
    assert switch.calls(without_action) == ["status"]
    refused(cluster, f"SELECT system.check_fence_agent('{fixed_action}')", "22023", "fixed action")
    findings = pgquorum("doctor", "--url", cluster.url(), check=False).stdout
    assert f"agent of {fixed_action}" in findings and f"agent of {without_action}" not in findings, findings

    if cluster.await_primary() == fixed_action:
        cluster.sql("SELECT system.failover(%s)", (without_action,), without_action)
        cluster.await_healthy()
    refused(cluster, f"SELECT system.fence_node('{fixed_action}')", "58000", "not run")
    assert switch.calls(fixed_action) == []


main(stored_commands_are_judged_at_each_call)
