#!/usr/bin/python3
"""The lists that `make check` compares with are those of the release: nobody has removed a line."""
from pgquorum_tap import interface, main
from pgquorum_tap.upgrade import release_installation, using


def the_lists_describe_the_release(test):
    with using(release_installation()):
        actual, listed = interface.describe(test.cluster()), interface.released()
    assert actual == listed, {name: sorted(lines ^ listed.get(name, set())) for name, lines in actual.items()}


main(the_lists_describe_the_release)
