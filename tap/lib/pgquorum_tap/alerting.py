"""A cluster whose alerts go to a receiver of the test."""
import psycopg2

from .cluster import NOT_YET
from .receivers import HttpReceiver
from .waiting import wait_for


def refused(sqlstate, function, *arguments, **options):
    """The error that the call must raise."""
    try:
        function(*arguments, **options)
    except psycopg2.Error as error:
        assert error.pgcode == sqlstate, f"{arguments} {options}: {error.pgcode} {error}"
        return error
    raise AssertionError(f"{arguments} {options} was accepted")


class Alerting:
    """The target webhook:hook leads to the path /hook of `http`."""

    def __init__(self, test, cluster):
        self.cluster = cluster
        self.http = HttpReceiver()
        test.on_end(self.http.close)
        self.call("set_alert_channel", "webhook:hook", self.http.url + "/hook")

    def call(self, function, *arguments, on=None, **named):
        marks = ["%s"] * len(arguments) + [f"{name} => %s" for name in named]
        return self.cluster.value(f"SELECT system.{function}({', '.join(marks)})", (*arguments, *named.values()), on)

    def rule(self, name, condition, notify=("webhook:hook",), resolve_after="0", **options):
        self.call("create_alert", name, condition, list(notify), resolve_after=resolve_after, **options)

    def await_rows(self, query, rows, node=None):
        seen = []

        def equal():
            seen[:] = self.cluster.sql(query, node=node)
            assert seen == rows, seen
            return True
        wait_for(equal, f"{query} returns {rows}", errors=(AssertionError, *NOT_YET))

    def await_hook(self, name, state, number=1, **fields):
        return self.http.await_request("/hook", number, name=name, state=state, **fields).body

    def states(self, name, **fields):
        """What the receiver has got for a rule, in order."""
        return [request.body["state"] for request in self.http.matching("/hook", name=name, **fields)]

    def sender(self):
        return wait_for(lambda: self.cluster.value("SELECT max(sender) FROM system.alert_status WHERE problem IS NULL"),
                        "there is a sender", errors=NOT_YET)

    def await_quiet(self):
        """Until no node knows of an active alert or an open notification."""
        for node in self.cluster.members():
            self.await_rows("SELECT queued, (SELECT count(*) FROM system.alerts) FROM system.alert_status", [(0, 0)], node)

    def drop_rules(self):
        self.cluster.sql("SELECT system.drop_alert(name) FROM system.alert_rules")
        self.await_quiet()
