#!/usr/bin/python3
"""The lists that `make check` compares with are those of the release: nobody has removed a line.

With COMPAT_WRITE_GOLDEN=1, it writes the lists that are missing.
"""
import os

from pgquorum_tap import interface, main
from pgquorum_tap.upgrade import RELEASE, release_installation, release_source, using


def the_lists_describe_the_release(test):
    with using(release_installation()):
        actual = interface.describe_cluster(test, release_source()) | interface.describe_headers(release_source())
        if "pgquorum backup" in actual["commands"]:
            actual |= interface.describe_backups(test)
    if os.environ.get("COMPAT_WRITE_GOLDEN"):
        interface.write(RELEASE, actual)
    listed = interface.released(RELEASE)
    assert actual == listed, {name: sorted(lines ^ listed.get(name, set())) for name, lines in actual.items()}


main(the_lists_describe_the_release)
