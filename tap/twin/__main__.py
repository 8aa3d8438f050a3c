"""Runs workloads on plain PostgreSQL and on set-ups of pgquorum, and reports the differences (tap/twin/README.md).

Exit status: 0 without a fault that is not listed, 1 with one, 2 for wrong arguments or lists.
"""
import argparse
import dataclasses
import json
import pathlib
import signal
import sys
import textwrap
import time
from collections.abc import Iterator
from typing import Any

from . import bench, lists
from .rig import Rig, running
from .script import Script, render
from .setups import SETUPS, Plain
from .workloads import files, generator, names, smith

Record = dict[str, Any]
WORKLOADS = ("generator", "sqlsmith", "open")
SHOWN_FAULTS = 5


def _seeds(text: str) -> range:
    first, _, last = text.partition("-")
    if not (seeds := range(int(first), int(last or first) + 1)):
        raise ValueError(text)
    return seeds


def _positive(text: str) -> int:
    if int(text) < 1:
        raise ValueError(text)
    return int(text)


def _parser() -> argparse.ArgumentParser:
    parser = argparse.ArgumentParser(prog="twin", description=__doc__)
    parser.add_argument("--setups", nargs="+", choices=SETUPS, default=list(SETUPS))
    parser.add_argument("--workloads", nargs="+", choices=WORKLOADS,
                        help="open: the scripts of the open faults; default: all, or none with --files")
    parser.add_argument("--files", nargs="+", type=pathlib.Path, default=[], help="SQL files, specs, or folders of them")
    parser.add_argument("--seeds", nargs="+", type=_seeds, default=[range(1, 6)], metavar="N[-M]", help="default: 1-5")
    parser.add_argument("--steps", type=_positive, default=generator.Options.steps, help="of each generated script")
    parser.add_argument("--rows", type=_positive, default=generator.Options.rows, help="of the generator's first tables")
    parser.add_argument("--events", action="store_true", help="generated scripts have each event once")
    parser.add_argument("--names", choices=names.KINDS, default=generator.Options.names,
                        help="of generated objects; ours, the default, adds the words of sql/ to the others")
    parser.add_argument("--small", action="store_true", help="the set-ups of `make check`, which have fewer servers and events")
    parser.add_argument("--shrink", type=float, default=120, metavar="SECONDS", help="for each script that fails")
    parser.add_argument("--unlisted", action="store_true", help="report the open faults too")
    parser.add_argument("--bench", action="store_true", help=f"only list statements over {bench.FACTOR} x plain's CPU time")
    parser.add_argument("--json", action="store_true", help="print one JSON object for each script")
    return parser


def _generated(plain: Plain, options: argparse.Namespace) -> Iterator[tuple[str, Script]]:
    shape = generator.Options(options.steps, options.rows, int(options.events), names=options.names)
    for seed in (seed for seeds in options.seeds for seed in seeds):
        if "generator" in options.workloads:
            yield f"seed {seed}", generator.generate(plain, seed, shape)
        if "sqlsmith" in options.workloads:
            yield f"sqlsmith {seed}", smith.generate(plain, seed, options.steps)


def _check(rig: Rig, script: Script, keep_going: bool, seconds: float) -> Record:
    report = rig.play(script, keep_going)
    record = vars(report) | {"faults": [dataclasses.asdict(fault) for fault in report.faults]}
    if report.faults and not keep_going:
        record["script"] = render(rig.shrink(script[:report.steps], report.faults[0], seconds))
    return record


def _records(rig: Rig, scripts: list[tuple[str, Script]], named: list[tuple[str, Script]],
             options: argparse.Namespace) -> Iterator[Record]:
    for number, (name, script) in enumerate(scripts + named):
        if options.bench:
            yield {"name": name, "slow": [dataclasses.asdict(slow) for slow in bench.slow_statements(rig, script)]}
        else:
            yield {"name": name} | _check(rig, script, number >= len(scripts), options.shrink)
    for fault in rig.lists.of(rig.setup.name).open_faults if "open" in options.workloads and not options.bench else ():
        yield {"name": f"open fault \"{fault.name}\"", "stale": not rig.reproduces(fault)}


def _describe(record: Record) -> str:
    if "stale" in record:
        return "FAILED: its script does not show it; take it off the list" if record["stale"] else "still there"
    if "slow" in record:
        return f"{len(record['slow'])} slow statements" + "".join(
            f"\n  {slow['setup_ms'] / slow['plain_ms']:5.0f} x {slow['setup_ms']:8.1f} ms  {slow['statement'][:100]!r}"
            for slow in record["slow"])
    lines = [f"{'FAILED' if record['faults'] else 'ok'}, {record['steps']} steps, {record['succeeded']} succeeded, "
             f"{record['accepted']} accepted, {sum(record['open_faults'].values())} open"
             + "".join(f", {event}" for event in record["events"])
             + (record["ended_early"] and f"; ended by {record['ended_early']}")]
    for fault in record["faults"][:SHOWN_FAULTS if "script" in record else None]:
        lines += [f"  {fault['kind']}: {fault['subject'][:500]}", f"    plain:  {fault['plain'][:500]}",
                  f"    set-up: {fault['ours'][:500]} {fault['detail'][:500]}".rstrip()]
    return "\n".join(lines) + textwrap.indent("\n" + record["script"] if "script" in record else "", "      ")


def main() -> int:
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(1))  # so that the servers are taken down
    parser = _parser()
    options = parser.parse_args()
    options.workloads = options.workloads or (() if options.files else WORKLOADS)
    try:
        known = lists.load()
        named = [script for path in options.files for script in files.scripts(path)]
    except (ValueError, OSError) as error:
        parser.error(str(error))
    failed, began = 0, time.monotonic()
    with running(Plain()) as plain:
        scripts = list(_generated(plain, options))
        for name in options.setups:
            print(f"twin: starting {name}", file=sys.stderr, flush=True)
            with running(SETUPS[name](options.small)) as setup:
                rig = Rig(plain, setup, lists.Lists(known.accepted, []) if options.unlisted else known)
                for record in _records(rig, scripts, named, options):
                    failed += bool(record.get("faults") or record.get("stale"))
                    text = f"[{time.monotonic() - began:4.0f} s] {name}, {record['name']}: {_describe(record)}"
                    line = json.dumps({"setup": name} | record) if options.json else text
                    print(line.encode(errors="replace").decode(), flush=True)
    print(f"twin: {failed} failed", file=sys.stderr)
    return int(failed > 0)


if __name__ == "__main__":
    sys.exit(main())
