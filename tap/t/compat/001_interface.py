#!/usr/bin/python3
"""No public name of a release has disappeared (tap/compat/README.md)."""
from pgquorum_tap import interface, main


def assert_kept(current):
    assert current.keys() <= interface.released(interface.RELEASES[-1]).keys()
    missing = [f"{release} {name}: {line}" for release in interface.RELEASES for name, lines in current.items()
               for line in sorted(interface.released(release).get(name, set()) - lines)]
    assert not missing, "\n".join(["missing from this version:", *missing])


def sql_settings_commands_routes_and_metrics_stay(test):
    assert_kept(interface.describe_cluster(test))


def the_keys_of_backup_commands_stay(test):
    assert_kept(interface.describe_backups(test))


def the_declarations_of_raftlog_stay(test):
    assert_kept(interface.describe_headers())


main(sql_settings_commands_routes_and_metrics_stay, the_keys_of_backup_commands_stay, the_declarations_of_raftlog_stay)
