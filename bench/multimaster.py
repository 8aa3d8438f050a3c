#!/usr/bin/python3
"""multimaster.py BUILD [--rounds N] [--only MEASURE]: pgquorum's replication between sites beside pglogical and the server's
own logical replication.

Each side has servers of its own with the same settings; they are up together and take turns, so a slow minute hits all. One
table says what was measured, beside what, and whether the goal is reached. Processor time is that of all processes that
replicate, user and system, over the whole of a backlog: it hardly depends on what else the machine does; rates do.
"""
import argparse
import os
import pathlib
import sys

ROOT = pathlib.Path(__file__).resolve().parent.parent
sys.path.insert(0, str(ROOT / "tap" / "lib"))
# pylint: disable=wrong-import-position
from installation import use_installation  # noqa: E402
import agreement  # noqa: E402
import applying  # noqa: E402
import commits  # noqa: E402
import comparison  # noqa: E402
import initial_copy  # noqa: E402
import migrations  # noqa: E402
import rivals  # noqa: E402
import streams  # noqa: E402

MEASURES = {"small": streams.small, "large": streams.large, "lag": streams.lag, "peers": streams.peers,
            "appliers": streams.appliers, "quorum": commits.quorum, "writer": commits.writer,
            "foreign-keys": applying.foreign_keys, "large-value": applying.large_value,
            "verification": agreement.verification, "partition": agreement.partition, "copy": initial_copy.initial_copy,
            "migrations": migrations.history, "tables": migrations.many_tables}


def main():
    parser = argparse.ArgumentParser()
    parser.add_argument("build", type=pathlib.Path)
    parser.add_argument("--pg-config", default="pg_config")
    parser.add_argument("--rounds", type=int, default=3)
    parser.add_argument("--only", nargs="+", choices=MEASURES, default=list(MEASURES))
    options = parser.parse_args()
    use_installation(options.build)
    rivals.install_pglogical(options.pg_config)
    print("settings: " + "; ".join(f"{key} = {value}" for key, value in rivals.SETTINGS.items()), flush=True)
    servers = rivals.Rivals()
    table = comparison.Comparison()
    try:
        for name in options.only:
            MEASURES[name](servers, table, options.rounds)
        print(f"\ngoals that are missed: {table.missed}; load {os.getloadavg()[0]:.1f} at the end")
    finally:
        servers.down()


if __name__ == "__main__":
    main()
