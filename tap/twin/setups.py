"""The plain server and the set-ups: where a session connects, which servers hold the rows, and how a script starts afresh."""
import re
import zlib
from typing import Any

from pgquorum_tap import instances, routing, sharding, sites, stock
from pgquorum_tap.backup import require_pgbackrest
from pgquorum_tap.cluster import NOT_YET, Cluster
from pgquorum_tap.passwords import PASSWORD, ask_for_password
from pgquorum_tap.waiting import wait_for

from . import compare
from .compare import Difference
from .script import Step
from .session import Address, Session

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


def conninfo(cluster: Any, user: str) -> str:
    """It leads to whichever node is the primary."""
    hosts, ports = (",".join(str(getattr(node, part)) for node in cluster.nodes.values()) for part in ("host", "port"))
    return f"host={hosts} port={ports} user={user} dbname=postgres target_session_attrs=read-write"


class Setup:
    """A cluster whose sessions all go to the primary. `small` is for `make check`."""

    name: str
    events: tuple[str, ...] = ("switchover", "kill", "dump", "backup")
    small_events: tuple[str, ...] = ("switchover", "kill", "dump")
    database_settings: dict[str, str] = {}
    shares_unlogged_rows = True
    # Not those that wait for this query's own snapshot, as CREATE INDEX CONCURRENTLY does.
    waiters_query = "SELECT pid FROM pg_locks WHERE NOT granted AND array_remove(pg_blocking_pids(pid), pg_backend_pid()) <> '{}'"

    def __init__(self, small: bool = False) -> None:
        self.small = small
        self.events = self.small_events if small else self.events
        self.cluster: Any = None
        self.primary = "node1"
        self._admins: dict[Address, Session] = {}
        self._log_sizes: dict[Any, int] = {}

    def fixture(self) -> Any:
        raise NotImplementedError

    def prepare(self) -> None:
        """Once, when the servers run."""
        self.admin().rows(f"{ROLES}; CREATE EXTENSION IF NOT EXISTS pgquorum SCHEMA pg_catalog")

    def start(self) -> None:
        if "backup" in self.events:
            require_pgbackrest()
        self.cluster = self.fixture()
        self.cluster.up()
        for cluster in self.clusters():
            if not isinstance(cluster, stock.StockCluster):
                cluster.sql("ALTER SYSTEM SET pgquorum.failure_timeout = '20s'")  # a busy machine is no event
        self.find_primary()
        self.prepare()
        for node in self.writers():
            for name, value in (DATABASE_SETTINGS | self.database_settings).items():
                self.admin(node).rows(f"ALTER DATABASE postgres SET {name} = {value}")
        self.reset()

    def stop(self) -> None:
        self.disconnect()
        self._log_sizes.clear()
        if self.cluster:
            self.cluster.down()
            self.cluster = None

    def reset(self) -> None:
        """Leaves an empty database, and no backend that remembers an earlier script."""
        others = f"SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE usename = '{OWNER}'"
        wait_for(lambda: not any(self.admin(node).rows(others) for node in self.nodes()), "the owner's sessions end")
        self.empty()
        self.catch_up()

    def empty(self) -> None:
        self.admin().rows(EMPTY)

    def find_primary(self) -> None:
        self.disconnect()
        self.primary = self.cluster.await_primary()

    def await_service(self) -> None:
        """After an event, when each cluster has a primary."""
        self.find_primary()

    def nodes(self) -> dict[str, Any]:
        """Those that sessions can be on."""
        return dict(self.cluster.nodes)

    def writers(self) -> list[str]:
        """The nodes that have catalogs of their own."""
        return [self.primary]

    def copies(self) -> list[str]:
        """The nodes whose rows and schemas are compared."""
        return [self.primary]

    def clusters(self) -> list[Any]:
        return [self.cluster]

    def affected(self) -> list[Any]:
        """The clusters that events happen to. The sessions' own is the first."""
        return self.clusters()

    def address(self, node: str = "", user: str = "") -> Address:
        place = self.nodes()[node or self.primary]
        return Address(place.host, place.port, user or self.cluster.account)

    def address_of(self, session: int) -> Address:
        return self.address(self.primary, OWNER)

    def admin(self, node: str = "") -> Session:
        return self._admin_at(self.address(node))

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

    def before(self, session: int, idle: bool) -> list[Difference]:
        """Before each statement. `idle`: no transaction is open. Gives the errors of what it does in the owner's name."""
        return []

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
    events = small_events = ()

    def fixture(self) -> Any:
        return stock.StockCluster(nodes=1, settings=SERVER_SETTINGS)

    def prepare(self) -> None:
        self.admin().rows(ROLES)


class Primary(Setup):
    name = "primary"
    small_events = Setup.events

    def fixture(self) -> Any:
        return Cluster(settings=SERVER_SETTINGS)


class Router(Setup):
    """Sessions share two server connections, through the router of a node that starts as a standby."""

    name = "router"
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

    def before(self, session: int, idle: bool) -> list[Difference]:
        self.catch_up()
        return []


class Sites(Setup):
    """Odd sessions are at the first site, a cluster, and even ones at a lone server. The database is replicated."""

    name = "sites"
    small_events = ("kill", "dump")  # the first site is a lone server too
    shares_unlogged_rows = False
    SETTINGS = SERVER_SETTINGS | {"wal_sender_timeout": "60s", "max_prepared_transactions": 10}
    CAPTURE = re.compile(r"(?s)^.*\bzz_pgquorum_.*|^ALTER TABLE ONLY (\"[^\"]*\"|[^\"\s])+ REPLICA IDENTITY FULL;\n", re.M)
    SPREAD = re.compile(r"^ +(START WITH|INCREMENT BY) \d+\n", re.M)

    def __init__(self, small: bool = False) -> None:
        super().__init__(small)
        self._second: Any = None
        self._last = ""

    def fixture(self) -> Any:
        self._second = sites.Sites(1, self.SETTINGS)
        self._second.up()
        of_a_site = {name: value for name, value in sites.SETTINGS.items() if name != "shared_preload_libraries"}
        return sites.Sites(1, self.SETTINGS) if self.small else Cluster(settings=of_a_site | self.SETTINGS)

    def prepare(self) -> None:
        for node in self.writers():  # the extension is not in public, which each script gets anew
            self.admin(node).rows(f"""{ROLES}; DROP EXTENSION IF EXISTS pgquorum; CREATE EXTENSION pgquorum SCHEMA pg_catalog;
                                      CREATE ROLE site LOGIN PASSWORD '{PASSWORD}' IN ROLE pgquorum_site, {OWNER}; {EMPTY}""")
        for cluster in self.clusters():
            ask_for_password(cluster, "site")
        first, second = (f"{conninfo(cluster, 'site')} password={PASSWORD}" for cluster in self.clusters())
        self.admin().rows(f"SELECT system.create_replication_group('{sites.GROUP}')")
        self.admin("site2").rows(f"SELECT system.join_replication_group('{sites.GROUP}', '{first}', '{second}')")
        self.await_service()

    def stop(self) -> None:
        try:
            super().stop()
        finally:
            if self._second:
                self._second.down()
                self._second = None

    def await_service(self) -> None:
        super().await_service()
        streams = "SELECT bool_and(state = 'streaming' AND sending) FROM system.replication_peers"
        wait_for(lambda: all(cluster.value(streams) for cluster in self.clusters()), "the sites stream", errors=NOT_YET)

    def empty(self) -> None:
        self.admin().rows(f"""SET LOCAL ROLE {OWNER}; DO $$BEGIN EXECUTE (  -- at both sites
            SELECT coalesce('DROP SCHEMA ' || string_agg(quote_ident(nspname), ', ') || ' CASCADE', '') FROM pg_namespace
            WHERE nspowner = '{OWNER}'::regrole); END$$""")
        for node in self.writers():
            self.admin(node).rows(f"SET LOCAL pgquorum.replicate_ddl = off; {EMPTY}")
        self.admin().rows(f"SELECT system.add_replicated_database('{sites.GROUP}')")

    def nodes(self) -> dict[str, Any]:
        return super().nodes() | {"site2": self._second.nodes["node1"]}

    def clusters(self) -> list[Any]:
        return [self.cluster, self._second]

    def affected(self) -> list[Any]:
        return [self.cluster]

    def writers(self) -> list[str]:
        return [self.primary, "site2"]

    def copies(self) -> list[str]:
        return self.writers()

    def _site(self, session: int) -> str:
        return self.writers()[(session - 1) % 2]

    def address_of(self, session: int) -> Address:
        return self.address(self._site(session), OWNER)

    def can_overlap(self, sessions: set[int]) -> bool:
        return len({self._site(session) for session in sessions}) == 1

    def before(self, session: int, idle: bool) -> list[Difference]:
        if self._site(session) != self._last:
            self.catch_up(self._site(session))
        self._last = self._site(session)
        return []

    def catch_up(self, *nodes: str) -> None:
        for node in nodes or self.writers():
            self.admin(node).rows("SELECT system.await_all_sites('60 s')")

    def without_own(self, entry: str) -> str:
        return self.SPREAD.sub("", self.CAPTURE.sub("", entry))


class Instances(Setup):
    """Session 1 is on the primary, and the next ones on the standbys in turn. New tables are fusion tables."""

    name = "instances"
    database_settings = {"default_table_access_method": "fusion"}
    waiters_query = f"""{Setup.waiters_query} UNION SELECT pid FROM system.fusion_lock_waits
                        EXCEPT SELECT pid FROM pg_stat_activity WHERE backend_type = 'pgquorum fusion lock'"""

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

    def before(self, session: int, idle: bool) -> list[Difference]:
        if idle and session % 3 != 1:
            self.catch_up()
        return []

    def without_own(self, entry: str) -> str:
        return entry.replace(" USING fusion_btree ", " USING btree ")


class Shards(Setup):
    """Between transactions, the owner distributes each new table that qualifies; one in four becomes a reference table."""

    name = "shards"
    events = (*Setup.events, "move")
    small_events = ("kill", "dump", "move")  # each cluster has one node
    database_settings = {"pgquorum.distributed_query_threshold": "0"}
    TABLES = f"""SELECT c.oid, relname, quote_literal(attname) FROM pg_class c, LATERAL (
                   SELECT attname FROM pg_attribute LEFT JOIN pg_index ON indrelid = attrelid AND indisprimary
                   WHERE attrelid = c.oid AND attnum > 0 AND NOT attisdropped
                   ORDER BY attnum IS DISTINCT FROM indkey[0], attnum LIMIT 1) key
                 WHERE relowner = '{OWNER}'::regrole AND relkind = 'r' AND relpersistence = 'p' ORDER BY 1"""

    def __init__(self, small: bool = False) -> None:
        super().__init__(small)
        self._tried: set[str] = set()

    def fixture(self) -> Any:
        self._tried.clear()
        return sharding.Sharded(settings=SERVER_SETTINGS, **{} if self.small else {"nodes": 3, "group_nodes": 2})

    def await_service(self) -> None:
        super().await_service()
        self.cluster.await_available()

    def clusters(self) -> list[Any]:
        return [self.cluster, *self.cluster.groups.values()]

    def before(self, session: int, idle: bool) -> list[Difference]:
        found = []
        for oid, name, key in self.admin().texts(self.TABLES) if idle else ():
            if oid not in self._tried:
                self._tried.add(oid)
                call = f"distribute_table({oid}, {key}, 4)" if zlib.crc32(name.encode()) % 4 else f"create_reference_table({oid})"
                if (outcome := self.admin().run(Step(f"SET LOCAL ROLE {OWNER}; SELECT system.{call}"))).error():
                    found.append(compare.failure(Step(f"distributing table {name}"), outcome))
        return found


SETUPS: dict[str, type[Setup]] = {kind.name: kind for kind in (Primary, Router, Splitting, Sites, Instances, Shards)}
