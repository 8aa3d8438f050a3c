#!/usr/bin/python3
"""git clone, make and make install leave an installation that needs nothing of the clone."""
import os
import pathlib
import shutil

from pgquorum_tap import main
from pgquorum_tap.cluster import run
from pgquorum_tap.tour import ROOT

SERVER = pathlib.Path("usr/lib/postgresql/15")


def the_clone_can_be_deleted(test):
    home = test.directory()
    for part in (SERVER, "usr/share/postgresql/15"):
        shutil.copytree(f"/{part}", home / part, symlinks=True, ignore=shutil.ignore_patterns("pgquorum*", "bitcode"))
    run("git", "clone", "--quiet", ROOT.as_uri(), home / "clone")
    for words in ((), ("install", f"DESTDIR={home}")):
        run("env", "-u", "MAKEFLAGS", "-u", "BUILD", "make", "-C", home / "clone", *words, timeout=3000)
    shutil.rmtree(home / "clone")
    os.environ["PGQUORUM_BINDIR"] = str(home / SERVER / "bin")
    cluster = test.cluster()
    assert cluster.value("SELECT setting FROM pg_config WHERE name = 'PKGLIBDIR'").startswith(str(home))
    cluster.sql("CREATE TABLE notes AS SELECT 1")
    lost = cluster.await_primary()
    cluster.kill(lost)
    assert cluster.value("TABLE notes", node=cluster.await_primary(other_than=lost)) == 1


main(the_clone_can_be_deleted)
