"""PostgreSQL's core regression tests on a primary, directly and through another node's router."""
import difflib
import pathlib
import subprocess

from pgquorum_tap.routing import Routed

from .. import ROOT

# They expect a new process for each connection: one without PL/pgSQL loaded, and one more session in pg_stat_database.
EXPECTED = {"guc", "stats"}


def as_owner(*words: object, check: bool = True) -> None:
    subprocess.run([ROOT / "scripts" / "as-owner", *map(str, words)], cwd="/", check=check, stdout=subprocess.DEVNULL)


def outputs(bindir: pathlib.Path, pgxs: pathlib.Path, work: pathlib.Path, node: str, port: str) -> dict[str, list[str]]:
    """Of each test file, on a new cluster. Without autovacuum, plans do not depend on time."""
    home, tests = work / port, work / "regress"
    as_owner("mkdir", home)
    with Routed(nodes=2, settings={"fsync": "off", "autovacuum": "off", "max_prepared_transactions": 2}) as cluster:
        number = getattr(cluster.up().nodes[node], port)
        as_owner(pgxs.parent.parent / "test/regress/pg_regress", f"--inputdir={tests}", f"--outputdir={home}",
                 f"--bindir={bindir}", f"--dlpath={work / 'lib'}", f"--schedule={tests / 'parallel_schedule'}",
                 "--max-connections=1", "--host=127.0.0.1", f"--port={number}", check=False)
    return {path.stem: path.read_text(errors="replace").splitlines() for path in (home / "results").glob("*.out")}


def compare(bindir: pathlib.Path, pgxs: pathlib.Path, work: pathlib.Path) -> int:
    direct, routed = outputs(bindir, pgxs, work, "node1", "port"), outputs(bindir, pgxs, work, "node2", "router_port")
    differing = [name for name in sorted(direct) if direct[name] != routed.get(name)]
    for name in differing:
        print(*difflib.unified_diff(direct[name], routed.get(name, []), f"{name}, direct", "routed", lineterm=""), sep="\n")
    print(f"router: {len(direct) - len(differing)} of {len(direct)} files give the same output")
    return 1 if set(differing) - EXPECTED or not direct else 0
