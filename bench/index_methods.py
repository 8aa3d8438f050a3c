#!/usr/bin/python3
"""index_methods.py BUILD [--rounds N] [--only NAME]: processor time of GIN and GiST indexes, divided by heap's.

A cluster of two instances and a witness; the data fits the caches. One session on the primary fills an indexed table and searches
it, as a fusion table and as a heap table in turn. All processes of all nodes count for fusion, those of the primary alone for
heap. Heap's inserts include emptying GIN's pending list, which fusion does not have. A figure is the median of the rounds.
"""
import argparse
import pathlib
import statistics
import sys

ROOT = pathlib.Path(__file__).resolve().parent.parent
sys.path.insert(0, str(ROOT / "tap" / "lib"))
from cost import processor_seconds  # noqa: E402
from effort import effort  # noqa: E402
from pgquorum_tap.instances import Instances  # noqa: E402
from pgquorum_tap.sharding import Session  # noqa: E402
from two_instances import two_instances  # noqa: E402

ROWS, SEARCHES = effort(40_000, 500), effort(4000, 50)
GOALS = {"inserts": 3, "searches": 2}
# The value of row i, the index, and search i.
CASES = {
    "jsonb": ("jsonb_build_object('team', i % 500, 'k', i)", "gin (v)", "WHERE v @> jsonb_build_object('team', i % 500)"),
    "arrays": ("ARRAY[i % 10, i % 500 + 10, i + 1000]", "gin (v)", "WHERE v @> ARRAY[i % 10, i % 500 + 10]"),
    "text": ("to_tsvector('simple', format('a%s b%s c%s d%s e%s', i % 10, i % 97, i % 500, i % 4999, i))", "gin (v)",
             "WHERE v @@ format('a%s & c%s', i % 10, i % 500)::tsquery"),
    "trigrams": ("left(md5(i::text), 12)", "gin (v gin_trgm_ops)", "WHERE v LIKE '%' || left(md5(i::text), 5) || '%'"),
    "ranges": (f"int4range(i * 7919 % {ROWS}, i * 7919 % {ROWS} + 20)", "gist (v)", "WHERE v @> i * 10"),
    "neighbors": ("point(random() * 500, random() * 500)", "gist (v)", "ORDER BY v <-> point(i % 500, i % 499) LIMIT 10"),
}


def costs(cluster: Instances, session: Session, method: str, index: str, search: str) -> dict[str, float]:
    def seconds(statement: str) -> float:
        nodes = ["node1"] if method == "heap" else None
        cluster.await_caught_up()
        before = sum(processor_seconds(cluster, nodes).values())
        session(statement)
        return sum(processor_seconds(cluster, nodes).values()) - before

    session(f"CREATE TABLE indexed (LIKE source) USING {method}; CREATE INDEX measured ON indexed USING {index}")
    pending = "SELECT gin_clean_pending_list('measured')" if method == "heap" and index.startswith("gin") else ""
    inserts = seconds(f"INSERT INTO indexed TABLE source; {pending}")
    session("VACUUM ANALYZE indexed")
    searches = seconds(f"DO $$BEGIN FOR i IN 1..{SEARCHES} LOOP PERFORM ctid FROM indexed {search}; END LOOP; END$$")
    session("DROP TABLE indexed")
    return {"inserts": inserts, "searches": searches}


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("build", type=pathlib.Path)
    parser.add_argument("--rounds", type=int, default=3)
    parser.add_argument("--only", action="append", choices=CASES)
    options = parser.parse_args()
    with two_instances(options.build, "128MB", jit="off", enable_seqscan="off") as (cluster, session):
        session("CREATE EXTENSION pg_trgm")
        for name in options.only or CASES:
            value, index, search = CASES[name]
            session(f"CREATE TABLE source USING heap AS SELECT {value} AS v FROM generate_series(1, {ROWS}) i")
            session("VACUUM source")
            rounds = [[costs(cluster, session, method, index, search) for method in ("fusion", "heap")]
                      for _ in range(options.rounds)]
            session("DROP TABLE source")
            for work, goal in GOALS.items():
                ratio = statistics.median(fusion[work] / heap[work] for fusion, heap in rounds)
                seconds = statistics.median(fusion[work] for fusion, _ in rounds)
                title = f"{index.split()[0]}, CPU / heap, {name}, {work}"
                print(f"{title:46} {ratio:.1f} (goal: at most {goal}; {seconds:.2f} s)", flush=True)


main()
