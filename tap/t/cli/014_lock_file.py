#!/usr/bin/python3
"""After a boot, the number in postmaster.pid belongs to some other process."""
import subprocess

from pgquorum_tap import main
from pgquorum_tap.cluster import bindir, pgquorum, run
from pgquorum_tap.machine import AS_ACCOUNT, ROOT, Machine, append, as_account


def stopped_node(test):
    node = Machine(test)
    node.init()
    return node


def leave_lock_file(test, node, *account):
    stranger = subprocess.Popen([*account, "sh", "-c", "echo; exec sleep 600"], cwd="/", stdout=subprocess.PIPE)
    test.on_end(stranger.communicate)
    test.on_end(stranger.kill)
    stranger.stdout.readline()  # it has its account by now
    append(node.data / "postmaster.pid", f"{stranger.pid}\n{node.data}\n1\n{node.port}\n{node.home}\n127.0.0.1\n\nready   \n")
    return stranger


def refusal(node, verb):
    done = pgquorum("node", verb, "--data", node.data, check=False)
    assert done.returncode != 0, done
    return done.stderr


def a_process_of_the_same_account_gets_no_signal(test, node):
    stranger = leave_lock_file(test, node, *AS_ACCOUNT)
    assert "no server runs" in refusal(node, "stop")
    said = refusal(node, "start")
    assert f"process {stranger.pid}, which is not this directory's server" in said and "remove that file" in said, said
    assert stranger.poll() is None
    (node.data / "postmaster.pid").unlink()


def a_process_of_another_account_does_not_prevent_a_start(test, node):
    if not ROOT:
        test.skip("needs root")
    stranger = leave_lock_file(test, node)
    assert "no server runs" in refusal(node, "stop")
    node.start()
    assert "runs already" in refusal(node, "start")
    pgquorum("node", "stop", "--data", node.data)
    assert stranger.poll() is None


def stopping_a_copy_leaves_the_original_running(_, node):
    node.start()
    copy = node.home / "copy"
    as_account("mkdir", "-m", "700", copy)
    as_account("cp", *(node.data / name for name in ("PG_VERSION", "postgresql.conf", "postmaster.pid")), copy)
    assert "no server runs" in pgquorum("node", "stop", "--data", copy, check=False).stderr
    assert node.sql("SELECT 1") == "1"


def a_server_in_another_container_is_left_alone(test, node):
    if not ROOT:
        test.skip("a PID namespace needs root")
    if not (node.data / "postmaster.pid").exists():
        node.start()
    for words in (("detach", "--force"), ("set-address", "--listen", f"127.0.0.2:{node.port}")):
        said = run("unshare", "--pid", "--fork", "--mount-proc", bindir() / "pgquorum", "node", *words, "--data", node.data,
                   check=False).stderr
        assert "is in use" in said, said
    assert (node.data / "pgquorum.member").exists()


main(a_process_of_the_same_account_gets_no_signal, a_process_of_another_account_does_not_prevent_a_start,
     stopping_a_copy_leaves_the_original_running, a_server_in_another_container_is_left_alone, shared=stopped_node)
