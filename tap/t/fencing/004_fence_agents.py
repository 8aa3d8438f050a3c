#!/usr/bin/python3
"""Debian's fence-agents, by its fence_dummy, which keeps the "power" in a file."""
import shutil

from pgquorum_tap import main
from pgquorum_tap.fencing import await_fence, configure, refused


def fence_dummy_powers_the_old_primary_off_and_on(test):
    cluster = test.cluster()
    cluster.await_healthy()
    directory = test.directory()
    shutil.chown(directory, cluster.account)
    for node in cluster.members():
        (directory / node).write_text("on")
        shutil.chown(directory / node, cluster.account)
        cluster.sql("SELECT system.set_fence_agent(%s, 'fence_dummy', %s)", (node, [f"status_file={directory / node}"]))
    configure(cluster, fencing_method="power_management", fencing_delay=0)
    old = cluster.await_primary()
    assert cluster.value("SELECT system.check_fence_agent(%s)", (old,)) == "on"
    cluster.kill(old)
    new = cluster.await_primary(other_than=old, timeout=120)
    assert (directory / old).read_text() == "off"
    await_fence(cluster, old, new, state="fenced", verified=True)
    assert cluster.value("SELECT system.check_fence_agent(%s)", (old,)) == "off"
    cluster.sql("SELECT system.unfence_node(%s)", (old,))
    assert (directory / old).read_text() == "on"
    cluster.sql("SELECT system.drop_fence_agent(%s)", (old,))
    refused(cluster, f"SELECT system.check_fence_agent('{old}')", "42704")


def a_check_with_arguments_cuts_no_power(test):
    cluster = test.cluster(nodes=1)
    directory = test.directory()
    shutil.chown(directory, cluster.account)
    power = directory / "power"
    power.write_text("on")
    shutil.chown(power, cluster.account)
    written = power.stat().st_mtime_ns
    for command in (f"fence_dummy --status-file={power}", f"timeout 50 /usr/sbin/fence_dummy --status-file {power} 2>&1",
                    f'fence_dummy --status-file={power} --action="$1"'):
        cluster.sql("SELECT system.set_fence_agent('node1', %s)", (command,))
        assert cluster.value("SELECT system.check_fence_agent('node1')") == "on"
        assert power.stat().st_mtime_ns == written, command
    shutil.copy("/usr/sbin/fence_dummy", directory / "copy")
    refused(cluster, f"""SELECT system.set_fence_agent('node1', '{directory}/copy --status-file={power} "$1"')""", "22023")
    cluster.sql("SELECT system.set_fence_agent('node1', 'fence_dummy', %s)",
                ([f"status_file={power}", "power_timeout=20s", "pulg=1"],))
    said = refused(cluster, "SELECT system.check_fence_agent('node1')", "58000", "not a valid time in seconds")
    assert "does not know the option pulg" in said, said


main(fence_dummy_powers_the_old_primary_off_and_on, a_check_with_arguments_cuts_no_power)
