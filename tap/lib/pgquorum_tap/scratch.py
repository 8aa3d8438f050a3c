"""Where a test program keeps its files. scripts/run-tap chooses memory or disk, and removes what a dead program has left."""
import os
import pathlib

ROOT = pathlib.Path(os.environ.get("PGQUORUM_TAP_ROOT", "/tmp"))


def path(name):
    return ROOT / f"pgquorum-tap-{os.getpid()}-{name}"
