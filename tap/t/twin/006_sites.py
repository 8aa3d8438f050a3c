#!/usr/bin/python3
"""The twin's fixed seeds on the set-up sites. tap/twin/README.md says how to shrink a failure."""
import pathlib
import sys

from pgquorum_tap import main

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[2]))
from twin import fixed  # noqa: E402


def behaves_as_plain_postgresql(test):
    fixed.check_seeds("sites", seeds=(2, 3), with_events=4)


main(behaves_as_plain_postgresql)
