#!/usr/bin/python3
"""A few cells of the table of damaged files, and that the table is complete. 006_damage_table.py has all cells."""
from pgquorum_tap import main
from pgquorum_tap.damage_table import CUT, FLIP, MISSING, check_cell, files_without_row, names_without_row, row_of, three_nodes


def a_member_without_its_marker_stays_closed(test, cluster):
    check_cell(test, cluster, row_of("data/pgquorum.member"), MISSING)


def repairs_are_logged_and_counted(test, cluster):
    check_cell(test, cluster, row_of("raft/log-*"), FLIP)
    check_cell(test, cluster, row_of("pki/ca.key"), CUT)


def every_kind_of_file_has_a_row(_, cluster):
    assert not files_without_row(cluster), files_without_row(cluster)
    assert not names_without_row(), names_without_row()


main(a_member_without_its_marker_stays_closed, repairs_are_logged_and_counted, every_kind_of_file_has_a_row, shared=three_nodes)
