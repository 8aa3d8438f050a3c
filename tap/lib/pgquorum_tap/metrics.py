"""What /metrics says."""
import collections
import pathlib
import re

from .waiting import wait_for
from .web import NO_ANSWER, request

ROOT = pathlib.Path(__file__).resolve().parents[3]

Sample = collections.namedtuple("Sample", "name labels value")


class Metrics:
    """One scrape of a node."""

    def __init__(self, node):
        answer = request(node, "/metrics")
        assert answer.status == 200, answer
        self.text = answer.text
        # (name, type, help)
        self.declared = [(name, kind, text) for name, text, kind
                         in re.findall(r"^# HELP (\S+) (.*)\n# TYPE \1 (\w+)$", self.text, re.MULTILINE)]
        self.samples = [Sample(name, dict(re.findall(r'(\w+)="((?:[^"\\]|\\.)*)"', labels)), float(value))
                        for name, labels, value in re.findall(r"^(\w+)(\{.*\}|) (\S+)$", self.text, re.MULTILINE)]

    def values(self, name, **labels):
        return [s.value for s in self.samples if s.name == f"pgquorum_{name}" and labels.items() <= s.labels.items()]

    def value(self, name, **labels):
        values = self.values(name, **labels)
        assert len(values) == 1, f"{name} {labels} has the samples {values}"
        return values[0]


def await_metrics(node, condition, what, timeout=60):
    """Returns the first scrape that meets the condition."""
    def met():
        metrics = Metrics(node)
        return metrics if condition(metrics) else None
    return wait_for(met, f"{node.id} reports that {what}", timeout, (AssertionError, *NO_ANSWER))
