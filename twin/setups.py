"""The plain server and the set-ups: where a session connects, which servers hold the rows, and how a script starts afresh."""
import re
import zlib
from typing import Any

from pgquorum_tap import instances, migrations, routing, sharding, stock
from pgquorum_tap.backup import BackedUp
from pgquorum_tap.sites import GROUP
from pgquorum_tap.waiting import wait_for

from .script import Step
from .session import Address, Failed, Session

OWNER = "app"
# Autovacuum would take locks and change plans at moments that no seed decides.
SERVER_SETTINGS = {"fsync": "off", "autovacuum": "off", "shared_buffers": "32MB", "jit": "off"}
# Whatever the fixtures and the machine have, both sides start from these.
DATABASE_SETTINGS = {"TimeZone": "'Europe/Berlin'", "DateStyle": "'ISO, MDY'", "IntervalStyle": "postgres",
                     "extra_float_digits": "1", "bytea_output": "hex", "default_text_search_config": "english",
                     "default_transaction_isolation": "'read committed'", "lc_monetary": "'C'", "lc_messages": "'C'"}
ROLES = f"CREATE ROLE {OWNER} LOGIN; CREATE ROLE reader"
EMPTY = f"""DROP OWNED BY {OWNER} CASCADE; DROP SCHEMA IF EXISTS public CASCADE; CREATE SCHEMA public AUTHORIZATION {OWNER};
            GRANT CREATE ON DATABASE postgres TO {OWNER}; ALTER ROLE {OWNER} RESET ALL"""
DEATH = re.compile(r"^.*(terminated by signal (?!9)|PANIC: |TRAP: ).*", re.M)


class Setup:
    """A cluster whose sessions all go to the primary."""

    name: str
    events: tuple[str, ...] = ("dump",)
    database_settings: dict[str, str] = {}
    # Not those that wait for this query's own snapshot, as CREATE INDEX CONCURRENTLY does.
    waiters_query = "SELECT pid FROM pg_locks WHERE NOT granted AND array_remove(pg_blocking_pids(pid), pg_backend_pid()) <> '{}'"

    def __init__(self) -> None:
        self.cluster: Any = None
        self.primary = "node1"
        self._admins: dict[Address, Session] = {}
        self._log_sizes: dict[Any, int] = {}

    def fixture(self) -> Any:
        raise NotImplementedError

    def prepare(self) -> None:
        """Once, when the servers run."""
        self.admin().rows(f"{ROLES}; CREATE EXTENSION IF NOT EXISTS pgquorum SCHEMA pg_catalog")
        self.admin().rows("ALTER SYSTEM SET pgquorum.failure_timeout = '20s'")  # a busy machine is no event

    def start(self) -> None:
        self.cluster = self.fixture()
        self.cluster.up()
        self.find_primary()
        self.prepare()
        for node in self.writers():
            for name, value in (DATABASE_SETTINGS | self.database_settings).items():
                self.admin(node).rows(f"ALTER DATABASE postgres SET {name} = {value}")

    def stop(self) -> None:
        self.disconnect()
        self._log_sizes.clear()
        if self.cluster:
            self.cluster.down()
            self.cluster = None

    def reset(self) -> None:
        """Leaves an empty database, and no backend that remembers an earlier script."""
        others = f"SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE usename = '{OWNER}'"
        wait_for(lambda: not any(self.admin(node).rows(others) for node in self.cluster.nodes), "the owner's sessions end")
        self.empty()
        self.catch_up()
        self.deaths()

    def empty(self) -> None:
        self.admin().rows(EMPTY)

    def find_primary(self) -> None:
        self.disconnect()
        self.primary = self.cluster.await_primary()

    def writers(self) -> list[str]:
        """The nodes that have catalogs of their own."""
        return [self.primary]

    def copies(self) -> list[str]:
        """The nodes whose rows and schemas are compared."""
        return [self.primary]

    def clusters(self) -> list[Any]:
        return [self.cluster]

    def address(self, node: str, user: str = "") -> Address:
        return Address(self.cluster.nodes[node].host, self.cluster.nodes[node].port, user or self.cluster.account)

    def address_of(self, session: int) -> Address:
        return self.address(self.primary, OWNER)

    def admin(self, node: str = "") -> Session:
        return self._admin_at(self.address(node or self.primary))

    def _admin_at(self, address: Address) -> Session:
        if address not in self._admins:
            self._admins[address] = Session(address)
        return self._admins[address]

    def disconnect(self) -> None:
        while self._admins:
            self._admins.popitem()[1].close()

    def can_overlap(self, sessions: set[int]) -> bool:
        """Whether transactions of these sessions, open at once, are meant to behave as on one server."""
        return True

    def before(self, session: int, idle: bool) -> None:
        """Before each statement. `idle`: no transaction is open."""

    def catch_up(self) -> None:
        """Until every copy has all commits."""
        lsn = self.admin().value("SELECT pg_current_wal_flush_lsn()")
        replayed = f"SELECT pg_last_wal_replay_lsn() >= '{lsn}'"
        standbys = [node for node in self.cluster.nodes if node != self.primary]
        wait_for(lambda: all(self.admin(node).value(replayed) == "t" for node in standbys), "the standbys catch up")

    def waiters(self) -> int:
        """How many processes wait for a lock."""
        return sum(len(set(self._admin_at(Address(node.host, node.port, cluster.account)).rows(self.waiters_query)))
                   for cluster in self.clusters() for node in cluster.nodes.values())

    def deaths(self) -> list[str]:
        """The lines about crashes that the servers have logged since the last call."""
        found = []
        for cluster in self.clusters():
            for name, node in cluster.nodes.items():
                since, self._log_sizes[node.log] = self._log_sizes.get(node.log, 0), cluster.log_size(name)
                found += [match.group() for match in DEATH.finditer(cluster.log_since(name, since))]
        return found

    def without_own(self, entry: str) -> str:
        """An entry of a schema dump, without what makes the database this set-up."""
        return entry


class Plain(Setup):
    name = "plain"

    def fixture(self) -> Any:
        return stock.StockCluster(nodes=1, settings=SERVER_SETTINGS)

    def prepare(self) -> None:
        self.admin().rows(ROLES)


class Primary(Setup):
    name = "primary"
    events = ("switchover", "kill", "dump", "backup")

    def fixture(self) -> Any:
        return BackedUp(settings=SERVER_SETTINGS)


class Router(Setup):
    """Sessions share two server connections, through the router of a node that starts as a standby."""

    name = "router"
    events = ("switchover", "kill", "dump")
    routing: dict[str, object] = {"pgquorum.router_pool_size": 2}

    def fixture(self) -> Any:
        return routing.Routed(settings=SERVER_SETTINGS)

    def prepare(self) -> None:
        super().prepare()
        self.cluster.configure(**self.routing)

    def find_primary(self) -> None:
        super().find_primary()
        self.cluster.await_routers()

    def address_of(self, session: int) -> Address:
        return self.address("node2", OWNER)._replace(port=self.cluster.nodes["node2"].router_port)

    def can_overlap(self, sessions: set[int]) -> bool:
        return len(sessions) <= 2


class Splitting(Router):
    """The rig waits for the standbys in place of the router, so that timing does not decide who serves a read."""

    name = "splitting"
    routing = {"query_routing": "read_write_split"}
    database_settings = {"pgquorum.read_your_writes": "off"}

    def can_overlap(self, sessions: set[int]) -> bool:
        return True

    def before(self, session: int, idle: bool) -> None:
        self.catch_up()


class Sites(Setup):
    """Odd sessions are at one site and even ones at the other. The schema public is replicated."""

    name = "sites"
    events = ("kill", "dump")
    CAPTURE = re.compile(r"(?s)^.*\bzz_pgquorum_.*|^ALTER TABLE ONLY (\"[^\"]*\"|[^\"\s])+ REPLICA IDENTITY FULL;\n", re.M)
    SPREAD = re.compile(r"^ +(START WITH|INCREMENT BY) \d+\n", re.M)

    def __init__(self) -> None:
        super().__init__()
        self._last = ""

    def fixture(self) -> Any:
        return migrations.OwnedSchema(settings=SERVER_SETTINGS | {"wal_sender_timeout": "60s"})

    def prepare(self) -> None:
        for node in self.writers():  # out of public, which each script gets anew
            self.admin(node).rows("DROP EXTENSION pgquorum; CREATE EXTENSION pgquorum SCHEMA pg_catalog")
        self.cluster.ready()

    def find_primary(self) -> None:
        self.disconnect()

    def empty(self) -> None:
        self.admin().rows(f"SET LOCAL ROLE {OWNER}; DROP SCHEMA public CASCADE")  # at both sites
        for node in self.writers():
            self.admin(node).rows(EMPTY)
        self.admin().rows(f"SELECT system.add_replicated_schema('{GROUP}', 'public')")

    def writers(self) -> list[str]:
        return list(self.cluster.nodes)

    def copies(self) -> list[str]:
        return self.writers()

    def _site(self, session: int) -> str:
        return self.writers()[(session - 1) % 2]

    def address_of(self, session: int) -> Address:
        return self.address(self._site(session), OWNER)

    def can_overlap(self, sessions: set[int]) -> bool:
        return len({self._site(session) for session in sessions}) == 1

    def before(self, session: int, idle: bool) -> None:
        if self._site(session) != self._last:
            self.catch_up(self._site(session))
        self._last = self._site(session)

    def catch_up(self, *nodes: str) -> None:
        for node in nodes or self.writers():
            self.admin(node).rows("SELECT system.await_all_sites('60 s')")

    def without_own(self, entry: str) -> str:
        return self.SPREAD.sub("", self.CAPTURE.sub("", entry))


class Instances(Setup):
    """Session 1 is on the primary, and the next ones on the standbys in turn. New tables are fusion tables."""

    name = "instances"
    events = ("switchover", "kill", "dump")
    database_settings = {"default_table_access_method": "fusion"}
    waiters_query = f"{Setup.waiters_query} UNION SELECT pid FROM system.fusion_lock_waits"

    def fixture(self) -> Any:
        return instances.Instances(settings=SERVER_SETTINGS | {"hot_standby_feedback": "on", "pgquorum.fusion_cache": "32MB",
                                                               "pgquorum.fusion_heartbeat_timeout": "20s"})

    def find_primary(self) -> None:
        super().find_primary()
        self.cluster.await_instances()

    def copies(self) -> list[str]:
        return sorted(self.cluster.nodes, key=lambda node: node != self.primary)

    def address_of(self, session: int) -> Address:
        return self.address(self.copies()[(session - 1) % 3], OWNER)

    def before(self, session: int, idle: bool) -> None:
        if idle and session % 3 != 1:
            self.catch_up()

    def without_own(self, entry: str) -> str:
        return entry.replace(" USING fusion_btree ", " USING btree ")


class Shards(Setup):
    """Between transactions, the owner distributes each new table that qualifies; one in four becomes a reference table."""

    name = "shards"
    events = ("kill", "dump", "move")
    database_settings = {"pgquorum.distributed_query_threshold": "0"}
    TABLES = f"""SELECT c.oid, relname, quote_literal(attname) FROM pg_class c, LATERAL (
                   SELECT attname FROM pg_attribute LEFT JOIN pg_index ON indrelid = attrelid AND indisprimary
                   WHERE attrelid = c.oid AND attnum > 0 AND NOT attisdropped
                   ORDER BY attnum IS DISTINCT FROM indkey[0], attnum LIMIT 1) key
                 WHERE relowner = '{OWNER}'::regrole AND relkind = 'r' AND relpersistence = 'p' ORDER BY 1"""

    def __init__(self) -> None:
        super().__init__()
        self._tried: set[str] = set()

    def fixture(self) -> Any:
        self._tried.clear()
        return sharding.Sharded(settings=SERVER_SETTINGS)

    def clusters(self) -> list[Any]:
        return [self.cluster, *self.cluster.groups.values()]

    def before(self, session: int, idle: bool) -> None:
        for oid, name, key in self.admin().texts(self.TABLES) if idle else ():
            if oid not in self._tried:
                self._tried.add(oid)
                call = f"distribute_table({oid}, {key}, 4)" if zlib.crc32(name.encode()) % 4 else f"create_reference_table({oid})"
                outcome = self.admin().run(Step(f"SET LOCAL ROLE {OWNER}; SELECT system.{call}"))
                if outcome.error() and outcome.sqlstate != "0A000":
                    raise Failed(f"{outcome.error()}, while table {name} was distributed")


SETUPS: dict[str, type[Setup]] = {kind.name: kind for kind in (Primary, Router, Splitting, Sites, Instances, Shards)}
