#!/usr/bin/python3
"""Fencing by power, with a dummy agent."""
from pgquorum_tap import main, wait_for
from pgquorum_tap.cluster import NOT_YET
from pgquorum_tap.fencing import PowerSwitch, await_fence, configure, leader, refused


def three_nodes(test):
    cluster = test.cluster()
    cluster.await_healthy()
    cluster.sql("ALTER SYSTEM SET fencing_mode = 'automatic'")
    cluster.sql("ALTER SYSTEM SET fencing_method = 'power_management'")
    configure(cluster, fencing_attempts=2)
    return cluster


def bring_back(cluster, node):
    cluster.start(node)
    cluster.await_healthy()


def in_recovery(cluster, nodes):
    return all(cluster.value("SELECT pg_is_in_recovery()", node=node) for node in nodes)


def a_failed_fence_is_an_error_and_shows_no_secret(test, cluster):
    switch = PowerSwitch(test, cluster)
    node = cluster.standbys()[0]
    assert cluster.value("SELECT system.check_fence_agent(%s)", (node,)) == "on"
    lines = (switch.directory / f"{node}.input").read_text().splitlines()
    assert lines == ["action=status", f"nodename={node}", f"plug={node}", f"password={switch.PASSWORD}"], lines
    for name in ("password", "apikey", "community"):
        refused(cluster, f"SELECT system.set_fence_agent('{node}', 'true', '{{{name}=s3cret}}')", "22023", "secret")

    switch.behave("fails")
    shown = refused(cluster, f"SELECT system.fence_node('{node}')", "58000", "exit status 3: ERROR: login refused")
    assert switch.calls(node) == ["status", "off", "off"], switch.calls(node)
    await_fence(cluster, node, None, state="failed", verified=False, attempts=2)
    refused(cluster, f"SELECT system.confirm_fence('{node}')", "55006", "is running")
    for view in ("fences", "fence_agents", "cluster_health", "audit_log"):
        shown += str(cluster.sql(f"SELECT * FROM system.{view}"))
    shown += "".join(cluster.log_since(member) for member in cluster.members())
    assert "password=********" in shown and "s3cret" not in shown

    configure(cluster, fencing_attempts=1, fencing_timeout="300ms")
    switch.behave("works")
    refused(cluster, f"SELECT system.fence_node('{node}')", "58000", "timed out after 300 ms (pgquorum.fencing_timeout)")
    configure(cluster, fencing_timeout="60s")
    (switch.directory / f"{node}.off").touch()  # the plug of another machine
    refused(cluster, f"SELECT system.fence_node('{node}')", "58000", "still answers")
    refused(cluster, f"SELECT system.check_fence_agent('{node}')", "58000", "but the node answers")
    cluster.sql("SELECT system.unfence_node(%s)", (node,))
    cluster.await_healthy()


def an_agent_with_arguments_does_only_what_is_asked(test, cluster):
    switch = PowerSwitch(test, cluster)
    node = cluster.standbys()[0]
    agent = switch.directory / "fence_mock"
    set_agent = f"SELECT system.set_fence_agent('{node}', %s)"
    for command in (f"{agent} -n {node} -o off", f'{agent} "$1" "$2"', f"{agent} </dev/null", f"{switch.directory}/agent off"):
        assert "HINT" in refused(cluster, set_agent % f"'{command}'", "22023", "another action")
    refused(cluster, set_agent % f"'{agent} -v', ARRAY['plug={node}']", "22023", 'ignores "options"')

    cluster.sql(set_agent, (f"{agent} -n {node}",))
    stored = cluster.value("SELECT command FROM system.fence_agents WHERE node_id = %s", (node,))
    assert stored == f'{agent} -o "$1" -n {node}'
    assert cluster.value("SET ROLE pgquorum_admin; SELECT system.check_fence_agent(%s)", (node,)) == "on"
    assert switch.calls(node) == ["status"]
    switch.cut(node)
    cluster.sql("SET ROLE pgquorum_admin; SELECT system.fence_node(%s)", (node,))
    cluster.sql("SET ROLE pgquorum_admin; SELECT system.unfence_node(%s)", (node,))
    assert set(switch.calls(node)) == {"status", "off", "on"}, switch.calls(node)
    bring_back(cluster, node)


def an_agent_under_another_name_is_known(test, cluster):
    switch = PowerSwitch(test, cluster)
    node = cluster.standbys()[0]
    link, copy = switch.directory / "link", switch.directory / "copy"
    set_agent = f"""SELECT system.set_fence_agent('{node}', '%s -n {node} "$1"')"""
    check = f"SELECT system.check_fence_agent('{node}')"
    cluster.sql(set_agent % link)  # nothing is there yet, as on a node that lacks the file
    link.symlink_to("fence_mock")
    refused(cluster, check, "22023", "under another name")
    refused(cluster, set_agent % link, "22023", "under another name")
    copy.write_text(link.read_text() + "exit\nfrom fencing import *\n")
    copy.chmod(0o755)
    refused(cluster, set_agent % copy, "22023", "under another name")
    assert switch.calls(node) == []
    cluster.sql("SELECT system.set_fence_agent(%s, %s)", (node, f"{link} -n {node}"))
    assert cluster.value(check) == "on" and switch.calls(node) == ["status"]


def a_cluster_that_was_stopped_cleanly_loses_no_power(test, cluster):
    switch = PowerSwitch(test, cluster)
    configure(cluster, fencing_delay=0)
    old = cluster.await_primary()
    others = cluster.standbys()
    for node in (*others, old):
        cluster.stop(node)
    for node in others:
        cluster.start(node)
    await_fence(cluster, old, others[0], state="failed")
    assert "its power was left on" in cluster.value("SELECT error FROM system.fences", node=others[0])
    assert in_recovery(cluster, others)
    bring_back(cluster, old)
    wait_for(lambda: cluster.sql("SELECT * FROM system.fences") == [], "the fence is lifted", errors=NOT_YET)
    assert set(switch.calls(old)) == {"status"}, switch.calls(old)


def a_failover_waits_for_the_power_across_a_change_of_leader(test, cluster):
    switch = PowerSwitch(test, cluster)
    configure(cluster, fencing_delay=0, fencing_attempts=1)
    old = cluster.await_primary()
    others = cluster.standbys()
    cluster.pause(old)
    switch.await_off_calls(old, 1)
    assert in_recovery(cluster, others)
    await_fence(cluster, old, others[0], method="power_management", state="pending", fenced_by=None)

    calls = switch.calls(old).count("off")
    cluster.kill_backend(leader(cluster, others[0]))
    switch.await_off_calls(old, calls + 1)
    assert wait_for(lambda: [in_recovery(cluster, others)], "both answer", errors=NOT_YET) == [True]
    switch.cut(old)
    new = cluster.await_primary(other_than=old)
    await_fence(cluster, old, new, state="fenced", verified=True, attempts=1, confirmed_by_hand=False)
    assert switch.calls(old)[-1] == "status"

    assert cluster.value("SELECT system.unfence_node(%s)", (old,)).endswith("powered on")
    assert switch.calls(old)[-1] == "on"
    bring_back(cluster, old)


def a_failed_fence_holds_the_failover_until_it_is_confirmed(test, cluster):
    switch = PowerSwitch(test, cluster)
    switch.behave("lies")
    configure(cluster, fencing_delay=0, fencing_attempts=1)
    old = cluster.await_primary()
    others = cluster.standbys()
    cluster.kill(old)
    await_fence(cluster, old, others[0], state="failed", error="the agent reports that the power is still on")
    cluster.await_log(leader(cluster, others[0]), f"the fence of {old} failed")
    assert in_recovery(cluster, others)
    cluster.sql("SELECT system.confirm_fence(%s)", (old,), others[1])
    new = cluster.await_primary(other_than=old)
    await_fence(cluster, old, new, state="fenced", verified=True, verified_by=cluster.account, confirmed_by_hand=True)
    cluster.sql("SELECT system.unfence_node(%s, power_on => false)", (old,))
    assert "on" not in switch.calls(old)
    bring_back(cluster, old)


def a_switchover_and_manual_mode_cut_no_power(test, cluster):
    switch = PowerSwitch(test, cluster)
    target = cluster.standbys()[0]
    cluster.sql("SELECT system.failover(%s)", (target,), target)
    cluster.await_healthy()
    cluster.sql("ALTER SYSTEM SET fencing_mode = 'manual'")
    cluster.kill(target)
    cluster.await_primary(other_than=target)
    assert cluster.sql("SELECT * FROM system.fences") == []
    assert not any(switch.calls(node) for node in cluster.members())


main(a_failed_fence_is_an_error_and_shows_no_secret, an_agent_with_arguments_does_only_what_is_asked,
     an_agent_under_another_name_is_known, a_cluster_that_was_stopped_cleanly_loses_no_power,
     a_failover_waits_for_the_power_across_a_change_of_leader,
     a_failed_fence_holds_the_failover_until_it_is_confirmed, a_switchover_and_manual_mode_cut_no_power,
     shared=three_nodes)
