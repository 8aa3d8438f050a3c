"""make install, uninstall and installcheck, as users of extensions run them."""
import os
import pathlib

from pgquorum_tap import main
from pgquorum_tap.cluster import bindir, run
from pgquorum_tap.fusion import FusionServer

ROOT = pathlib.Path(__file__).resolve().parents[3]


def make(*words, check=True, **variables):
    environment = {name: value for name, value in os.environ.items() if name != "MAKEFLAGS"} | variables
    return run("make", "-C", ROOT, f"BUILD={os.environ['PGQUORUM_BUILD']}", *words, env=environment, check=check, timeout=600)


def files_below(directory):
    return {path.name for path in directory.rglob("*") if not path.is_dir()}


def uninstall_removes_what_install_put_there(test):
    target = test.directory()
    make("install-files", f"DESTDIR={target}")
    installed = files_below(target)
    assert installed >= {"pgquorum", "pgquorum.control", "pgquorum.so", "pgquorum_worker.so", "pgquorum_replication.so",
                         "pgquorum_archive.so", "pgquorum_flashback.so", "pgquorum_publication.so", "pgquorum_sharding.so",
                         "pgquorum_router.so", "pgquorum_fusion.so", "pgquorum_replication_hooks.so", "pgquorum_crdt_types.so",
                         "pgquorum_sharding_hooks.so",
                         "pgquorum--0.1.0.sql", "pgquorum--0.2.0.sql", "pgquorum--0.2.0--0.3.0.sql",
                         "pgquorum--0.3.0.sql", "pgquorum--0.3.0--0.4.0.sql",
                         "pgquorum--0.1.0--0.2.0.sql", "pgquorum.1", "_pgquorum", "pgquorum.fish"}, installed
    assert "pgquorum_stand_in_worker.so" not in installed
    assert not any(path.is_symlink() for path in target.rglob("*"))
    make("uninstall", f"DESTDIR={target}")
    assert files_below(target) == set()


def installcheck_tests_a_running_server(test):
    server = test.cluster(FusionServer)
    done = make("installcheck", f"PG_CONFIG={bindir() / 'pg_config'}", "REGRESS=version fusion", PGHOST="127.0.0.1",
                PGPORT=str(server.nodes["node1"].port), PGUSER=server.account)
    assert "All 2 tests passed" in done.stdout, done.stdout


def make_names_missing_packages_and_installs_none(test):
    programs = test.directory()
    for name, body in (("dpkg-query", "[ $3 = libzstd-dev ] || echo install ok installed"), ("apt-get", "touch $0.ran")):
        (programs / name).write_text(f"#!/bin/sh\n{body}\n")
        (programs / name).chmod(0o755)
    for target in ("all", "install"):
        done = make(target, f"DESTDIR={programs}", check=False, PATH=f"{programs}:{os.environ['PATH']}")
        assert done.returncode != 0 and "missing: libzstd-dev\n" in done.stderr, done.stderr
    assert files_below(programs) == {"dpkg-query", "apt-get"}


main(uninstall_removes_what_install_put_there, installcheck_tests_a_running_server, make_names_missing_packages_and_installs_none)
