#!/usr/bin/python3
"""What a tenant's statements cost on distributed tables, beside ordinary tables of the same server.

The measure is the CPU time of the client's backend and of its backend at the one shard group, from BEGIN to ROLLBACK.
Each figure is the median ratio of alternating rounds. Exit code 1 if one misses its limit.
"""
import pathlib
import statistics
import sys
from collections.abc import Iterator

ROOT = pathlib.Path(__file__).resolve().parent.parent
sys.path.insert(0, str(ROOT / "tap" / "lib"))
from effort import effort  # noqa: E402
from operations import Figure, cpu_seconds, run_benchmark  # noqa: E402
from pgquorum_tap.sharding import AdminSession, Session, Sharded  # noqa: E402
from pgquorum_tap.twins import Twins  # noqa: E402

ROWS = effort(100_000, 10_000)
ROUNDS = effort(7, 1)
REPEATS = 10
TABLES = f"""
SELECT set_config('search_path', current_schema || ', public', false); SET app.tenant = 1;
CREATE TABLE tickets AS SELECT 1 tenant, id, 'ticket ' || id title FROM generate_series(1, {ROWS}) id;
ALTER TABLE tickets ADD PRIMARY KEY (tenant, id), ENABLE ROW LEVEL SECURITY, FORCE ROW LEVEL SECURITY;
CREATE POLICY own ON tickets USING (tenant = current_setting('app.tenant')::int);
CREATE TABLE events AS SELECT tenant, id, timestamptz '2030-01-01Z' + id * interval '1 min' happened FROM tickets;
ALTER TABLE events ADD PRIMARY KEY (tenant, id);
CREATE TABLE lines (tenant int, event int, FOREIGN KEY (tenant, event) REFERENCES events);
CREATE TABLE articles AS SELECT tenant, id, 'about topic' || id body FROM tickets WHERE id <= 30000;
CREATE INDEX ON articles USING gin (to_tsvector('english', body));
CREATE TABLE members AS SELECT tenant, id, ('member' || id)::citext address FROM tickets WHERE id <= 20000;
CREATE INDEX ON members (tenant, address);
CREATE TABLE invitations AS SELECT tenant, address FROM members WHERE id <= 20
"""
KEYS = dict.fromkeys(("tickets", "events", "lines", "articles", "members", "invitations"), "tenant")
STATEMENTS = {
    "page under row security": "SELECT * FROM tickets ORDER BY id DESC LIMIT 20",
    "page with a formatted date": "SELECT id, to_char(happened, 'DD Mon') FROM events WHERE tenant = 1 ORDER BY id DESC LIMIT 20",
    "text search": "SELECT id FROM articles WHERE tenant = 1 AND to_tsvector('english', body) @@ to_tsquery('english', 'topic7')",
    "join by citext": "SELECT id FROM invitations JOIN members USING (tenant, address) ORDER BY id",
    "10 rows with SKIP LOCKED": "SELECT id FROM events WHERE tenant = 1 ORDER BY id LIMIT 10 FOR UPDATE SKIP LOCKED",
    "1,000 inserts with a foreign key": "INSERT INTO lines SELECT 1, generate_series(1, 1000)",
    "1,000 upserts": """INSERT INTO events SELECT 1, generate_series(-499, 500)
                        ON CONFLICT (tenant, id) DO UPDATE SET happened = now()""",
}


def cost_ms(session: Session, statement: str, remote: list[int]) -> float:
    pids = [session.connection.info.backend_pid, *remote]
    before = cpu_seconds(pids)
    for step in ("BEGIN", statement, "ROLLBACK") * REPEATS:
        session(step)
    return (cpu_seconds(pids) - before) * 1000 / REPEATS


def measure() -> Iterator[Figure]:
    with Sharded(groups=1, settings={"max_parallel_workers_per_gather": 0, "jit": "off"}) as cluster:
        cluster.up()
        group = cluster.groups["shard1"]
        for server in (cluster, group):
            AdminSession(server)("CREATE EXTENSION citext")
        twins = Twins(cluster, "tenant", TABLES, KEYS)
        remote = group.value("SELECT array_agg(pid) FROM pg_stat_activity WHERE application_name LIKE %s",
                             (f"pgquorum shard % {twins.spread.connection.info.backend_pid}",))
        for name, statement in STATEMENTS.items():
            twins.script(f"BEGIN\n{statement}\nROLLBACK")
            rounds = [(cost_ms(twins.spread, statement, remote), cost_ms(twins.plain, statement, [])) for _ in range(ROUNDS)]
            yield Figure(f"{name} ÷ ordinary tables", statistics.median(ours / plain for ours, plain in rounds), "×", 5,
                         f"ordinary: {statistics.median(plain for _, plain in rounds):.2f} ms")


if __name__ == "__main__":
    sys.exit(run_benchmark(__doc__, measure()))
