#!/usr/bin/python3
"""Every kind of file of a node against a flipped bit, a cut tail and its loss: a test for each row of the table."""
import re

from pgquorum_tap import main
from pgquorum_tap.damage_table import ROWS, STATE, check_cell, files_without_row, three_nodes


def test_of(row):
    def check_row(test, cluster):
        for harm in row.damages:
            check_cell(test, cluster, row, harm)
        assert not files_without_row(cluster), files_without_row(cluster)
    check_row.__name__ = re.sub(r"\W+", "_", row.pattern.removeprefix(STATE)).strip("_")
    return check_row


main(*map(test_of, ROWS), shared=three_nodes)
