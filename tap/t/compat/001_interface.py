#!/usr/bin/python3
"""No function, argument name, view column, setting, command, option or JSON key of the last release has disappeared."""
from pgquorum_tap import interface, main


def nothing_of_the_release_has_disappeared(test):
    current, released = interface.describe(test.cluster()), interface.released()
    assert released.keys() == current.keys()
    missing = [f"{name}: {line}" for name, lines in released.items() for line in sorted(lines - current[name])]
    assert not missing, "\n".join(["missing from this version:", *missing])


main(nothing_of_the_release_has_disappeared)
