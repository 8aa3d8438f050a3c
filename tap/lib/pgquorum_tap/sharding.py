"""A coordinator with shard groups, and a bank whose books must balance."""
import collections
import concurrent.futures
import contextlib
import random
import threading

import psycopg2

from .cluster import NOT_YET, Cluster
from .ports import free_ports
from .waiting import wait_for

PREPARES = {"max_prepared_transactions": 100}


class Sharded(Cluster):
    """`groups` maps the name of each shard group to its Cluster."""

    def __init__(self, nodes=1, groups=2, group_nodes=1, **arguments):
        super().__init__(nodes, port=free_ports(5 * nodes + 3 * groups * group_nodes), **arguments)
        self.more_options = ["--shard-groups", groups, "--shard-nodes", group_nodes]
        self.groups = {f"shard{n}": Cluster(group_nodes, directory=self.directory / f"shard{n}") for n in range(1, groups + 1)}

    def up(self):
        for group in self.groups.values():
            self._establish(group.directory / "node1" / "data")
        super().up()
        for group in self.groups.values():
            group.attach()
            wait_for(lambda: group.value("SELECT bool_and(data_voter) FROM system.cluster_members"), "all nodes are voters")
        self.await_available()
        return self

    def log_tails(self, lines=40):
        tails = super().log_tails(lines)
        for name, group in self.groups.items():
            tails.update({f"{name}/{node}": tail for node, tail in group.log_tails(lines).items()})
        return tails

    def save_logs(self, target):
        super().save_logs(target)
        for name, group in self.groups.items():
            group.save_logs(target / name)

    def kill(self, node):
        """All at once: a backend that outlived its postmaster would end its branches itself."""
        self.pause(node)
        super().kill(node)

    def await_true(self, query, parameters=None, timeout=60):
        return wait_for(lambda: self.value(query, parameters), query, timeout, NOT_YET)

    def await_available(self):
        self.await_true("SELECT bool_and(status = 'available') FROM system.shard_groups")

    def await_moves(self, timeout=180):
        self.await_true("SELECT bool_and(status IN ('complete', 'failed')) FROM system.rebalancing_status", timeout=timeout)
        failed = self.sql("SELECT * FROM system.rebalancing_status WHERE status = 'failed'")
        assert not failed, failed

    def await_no_branches(self):
        for name, group in self.groups.items():
            wait_for(lambda: not group.sql("TABLE pg_prepared_xacts"), f"{name} has no branch", errors=NOT_YET)

    def key_at(self, table, group):
        """The least positive integer whose rows are at the group."""
        return self.value("""SELECT min(k) FROM generate_series(1, 200) k JOIN system.chunks
                             ON chunk_id = system.chunk_of(%s, k::text) WHERE shard_group = %s""", (table, group))


class Session:
    """A connection on which a test writes BEGIN and COMMIT itself."""

    def __init__(self, cluster, node=None, **options):
        self.connection = cluster.connect(node, **options)

    def __call__(self, query, parameters=None):
        """The rows, or the command tag."""
        with self.connection.cursor() as cursor:
            cursor.execute(query, parameters)
            return cursor.fetchall() if cursor.description else cursor.statusmessage

    def outcome(self, query):
        """The same, or the SQLSTATE."""
        try:
            return self(query)
        except psycopg2.Error as error:
            self.error = error
            return error.pgcode

    def fails(self, query, sqlstate):
        self.error = None
        outcome = self.outcome(query)
        assert outcome == sqlstate, (query, outcome, self.error)
        return self.error.diag

    def scans(self, query):
        """The nodes "Distributed Scan" of EXPLAIN ANALYZE."""
        def below(node):
            own = [node] if node.get("Custom Plan Provider") == "Distributed Scan" else []
            return own + [scan for child in node.get("Plans", ()) for scan in below(child)]
        return below(self(f"EXPLAIN (ANALYZE, VERBOSE, FORMAT JSON) {query}")[0][0][0]["Plan"])


class AdminSession(Session):
    """A superuser's."""

    def __init__(self, cluster, node=None, **options):
        super().__init__(cluster, node, user=cluster.account, **options)


class Bank:
    """Each transfer changes two accounts and adds a ledger row. The sum of all balances is zero."""

    TRANSFER = """UPDATE accounts SET balance = balance - {amount} WHERE id = {payer};
                  UPDATE accounts SET balance = balance + {amount} WHERE id = {payee};
                  INSERT INTO ledger VALUES ({id}, {payer}, {payee}, {amount})"""

    def __init__(self, cluster, accounts=200, chunks=4):
        """`chunks` None leaves the tables ordinary."""
        self.cluster = cluster
        self.accounts = accounts
        self.acknowledged = set()
        self.refused = set()
        self.errors = collections.Counter()
        self.sums = collections.Counter()
        cluster.sql(f"""DROP TABLE IF EXISTS accounts, ledger;
                        CREATE TABLE accounts (id int PRIMARY KEY, balance bigint NOT NULL DEFAULT 0);
                        CREATE TABLE ledger (id bigint, payer int, payee int, amount int);
                        INSERT INTO accounts SELECT generate_series(1, {accounts})""")
        for table, key in (("accounts", "id"), ("ledger", "payer")) if chunks else ():
            cluster.sql("SELECT system.distribute_table(%s, %s, %s)", (table, key, chunks))

    def transfer(self, session, payer=None, payee=None):
        payer, payee = (payer, payee) if payer else sorted(random.sample(range(1, self.accounts + 1), 2))
        number = random.getrandbits(62)
        try:
            session(self.TRANSFER.format(id=number, payer=payer, payee=payee, amount=random.randint(1, 99)))
        except psycopg2.Error as error:
            if error.pgcode in ("40001", "40P01", "25006", "08006"):
                self.refused.add(number)
            raise
        self.acknowledged.add(number)

    def audit(self, session):
        self.sums[session("SELECT sum(balance), count(*) FROM accounts")[0]] += 1

    def _repeat(self, step, stop):
        session = None
        while not stop.is_set():
            try:
                session = session or Session(self.cluster)
                step(session)
            except psycopg2.Error as error:
                self.errors[error.pgcode] += 1
                session = None
                stop.wait(0.05)

    @contextlib.contextmanager
    def running(self, writers=2, readers=1):
        stop = threading.Event()
        steps = [self.transfer] * writers + [self.audit] * readers
        threads = [threading.Thread(target=self._repeat, args=(step, stop), daemon=True) for step in steps]
        for thread in threads:
            thread.start()
        try:
            self.await_transfers()
            yield self
        finally:
            stop.set()
            for thread in threads:
                thread.join(60)

    def await_transfers(self, count=20):
        goal = len(self.acknowledged) + count
        wait_for(lambda: len(self.acknowledged) >= goal, f"{count} more transfers")

    def check(self):
        """When no client runs."""
        session = Session(self.cluster)
        ledger = session("TABLE ledger")
        numbers = {row[0] for row in ledger}
        assert len(numbers) == len(ledger) and self.acknowledged <= numbers and not self.refused & numbers
        expected = dict.fromkeys(range(1, self.accounts + 1), 0)
        for _, payer, payee, amount in ledger:
            expected[payer] -= amount
            expected[payee] += amount
        assert sorted(session("SELECT id, balance FROM accounts")) == sorted(expected.items())
        assert set(self.sums) <= {(0, self.accounts)}, self.sums


def in_background(call, *arguments):
    return concurrent.futures.ThreadPoolExecutor(1).submit(call, *arguments)


def await_lock_waits(cluster, count=1):
    wait_for(lambda: cluster.value("SELECT count(*) FROM pg_locks WHERE NOT granted") >= count, "a session waits for a lock")


@contextlib.contextmanager
def held_move(cluster, table, chunk, target, **options):
    """Yields when the chunk is copied. A reader of the table keeps the move from its switch until the block ends."""
    session, reader = AdminSession(cluster, **options), AdminSession(cluster, **options)
    with contextlib.closing(reader.connection):
        reader(f"BEGIN; TABLE {table}")
        session("SELECT system.move_chunk(%s, %s, 'aggressive')", (chunk, target))
        waits = "SELECT 1 FROM system.rebalancing_status WHERE error LIKE 'waiting%' OR status IN ('complete', 'failed')"
        wait_for(lambda: session(waits), "the move waits or ends")
        assert session("SELECT status, progress FROM system.rebalancing_status") == [("moving", 99)]
        yield


def move_outcome(cluster, **options):
    """The status and the error of the last move, once it has ended."""
    session = AdminSession(cluster, **options)
    wait_for(lambda: not session("SELECT 1 FROM system.rebalancing_status WHERE status IN ('pending', 'moving')"), "moves end")
    return session("SELECT status, error FROM system.rebalancing_status")[-1]


class HeldTransfer:
    """A transfer between shard1 and shard2 that has prepared, and decides only after release()."""

    def __init__(self, bank):
        cluster = bank.cluster
        bank.held = self  # or the holder's connection would be collected
        self.keys = [cluster.key_at("accounts", group) for group in ("shard1", "shard2")]
        self.session, self._holder = Session(cluster), AdminSession(cluster)
        self._holder("BEGIN; SELECT pgquorum_internal.hold_commits(true)")
        self.done = in_background(bank.transfer, self.session, *self.keys)
        cluster.await_true("SELECT count(*) FROM pg_locks WHERE NOT granted AND pid = %s",
                           (self.session.connection.info.backend_pid,))

    def release(self):
        self._holder("ROLLBACK")
