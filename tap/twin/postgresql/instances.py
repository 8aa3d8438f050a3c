"""Spreads the sessions of an isolation spec over three fusion instances."""
import contextlib
import pathlib
import re
import select
import socket
import threading
from collections.abc import Iterator

# What a standby instance refuses, and what only the primary's own sessions can observe.
NOT_SPREAD = re.compile(r"\b(create|alter|drop|truncate|vacuum|analyze|reindex|cluster|lock\s+table|lock\s+\w+\s+in|listen|notify"
                        r"|grant|revoke|prepare\s+transaction|pg_locks|pg_stat\w+)\b", re.I)
LEFT_OUT = {"deadlock-parallel",  # its parallel workers wait, which the tester would have to ask about
            "tuplelock-upgrade-no-deadlock"}  # it needs the waiters for a row to be served in order
CANCEL_REQUEST = (80877102).to_bytes(4, "big")
# The tester asks this function whether a session waits. A wait for another instance shows a moment longer than it lasts.
IS_BLOCKED = """
SET allow_system_table_mods = on;
CREATE EXTENSION dblink SCHEMA pg_catalog;
ALTER FUNCTION pg_isolation_test_session_is_blocked RENAME TO is_blocked_here;
CREATE FUNCTION pg_catalog.waits_elsewhere(int) RETURNS bool LANGUAGE sql
  AS 'SELECT EXISTS (SELECT FROM system.fusion_lock_waits WHERE pid = $1)';
CREATE FUNCTION pg_catalog.pg_isolation_test_session_is_blocked(pid int, pids int[]) RETURNS bool LANGUAGE plpgsql AS $$
DECLARE
  url text;
  number int := 0;
BEGIN
  FOREACH url IN ARRAY %s LOOP
    number := number + 1;
    IF number::text <> ALL (coalesce(dblink_get_connections(), '{}')) THEN
      PERFORM dblink_connect(number::text, url);
    END IF;
    IF blocked FROM dblink(number::text, format(
        'SELECT is_blocked_here(%%s, %%L) OR waits_elsewhere(%%1$s) AND pg_sleep(0.05) IS NOT NULL AND waits_elsewhere(%%1$s)',
        pid, pids)) AS (blocked bool) THEN
      RETURN true;
    END IF;
  END LOOP;
  RETURN false;
END $$"""


def placement(spec: str) -> list[int] | None:
    """The instance of each of the tester's connections, 0 being the primary; None if the spec cannot be spread."""
    sessions = re.split(r"^session\b", re.sub(r"^\s*#.*|^permutation.*", "", spec, flags=re.M), flags=re.M)[1:]
    if any(NOT_SPREAD.search(session) for session in sessions):
        return None
    return [0, *(0 if "serializable" in session.lower() else number % 3 for number, session in enumerate(sessions, 1))]


class Relay:
    """A Unix socket whose connections go to the ports of `route`, in turn. The tester knows only one server."""

    def __init__(self, path: pathlib.Path, ports: list[int]) -> None:
        self.ports = ports
        self.route: Iterator[int] = iter(())
        self._listener = socket.socket(socket.AF_UNIX)
        self._listener.bind(str(path))
        path.chmod(0o777)
        self._listener.listen()
        threading.Thread(target=self._accept, daemon=True).start()

    def _accept(self) -> None:
        while True:
            client = self._listener.accept()[0]
            cancels = client.recv(8, socket.MSG_PEEK | socket.MSG_WAITALL)[4:] == CANCEL_REQUEST
            ports = self.ports if cancels else [next(self.route)]
            threading.Thread(target=self._relay, args=(client, ports), daemon=True).start()

    @staticmethod
    def _relay(client: socket.socket, ports: list[int]) -> None:
        with contextlib.ExitStack() as sockets, client, contextlib.suppress(ConnectionError):
            servers = [sockets.enter_context(socket.create_connection(("127.0.0.1", port))) for port in ports]
            servers[0].setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            while True:
                sender = select.select([client, *servers], [], [])[0][0]
                if not (data := sender.recv(65536)):
                    return
                for receiver in servers if sender is client else [client]:
                    receiver.sendall(data)
