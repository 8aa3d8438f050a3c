"""Conditions that are awaited, each with a deadline."""
import os
import time

import psycopg2

POLL_S = 0.02
# Most conditions open a session, which takes CPU time from the servers. So tests poll less often the longer they have
# waited (scripts/run-tap); benchmarks keep the short interval.
MAX_POLL_S = float(os.environ.get("PGQUORUM_MAX_POLL_S", POLL_S))


class TimedOut(AssertionError):
    """A condition did not become true in time."""


def wait_for(condition, what, timeout=60, errors=()):
    """Calls `condition` until it returns something true, and returns that. Exceptions in `errors` count as "not
    yet"; the last one is part of the message when time runs out."""
    began = time.monotonic()
    last = None
    while True:
        try:
            value = condition()
            if value:
                return value
            last = value
        except errors as error:
            last = error
        except psycopg2.DatabaseError as error:
            # A starting server takes connections before its worker answers.
            if error.pgcode != "RX000" or not issubclass(psycopg2.OperationalError, errors):
                raise
            last = error
        waited = time.monotonic() - began
        if waited > timeout:
            raise TimedOut(f"after {timeout} s still not: {what} (last: {last!r})")
        time.sleep(min(max(POLL_S, waited / 8), MAX_POLL_S))
