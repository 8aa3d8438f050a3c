"""Runs the code blocks of a page of docs/ as they are written."""
import os
import pathlib
import re
import textwrap

from .cluster import bindir, run
from .isolation import without_examples
from .waiting import wait_for

DOCS = pathlib.Path(__file__).resolve().parents[3] / "docs"


def environment(cluster, node, machine=None, **variables):
    """Of a shell whose connections go to `node`, on the machine of the node `machine`."""
    asked = cluster.nodes[node]
    inherited = {name: value for name, value in os.environ.items() if not re.match(r"PG(?!QUORUM)", name)}
    own = {"PATH": f"{bindir()}:{os.environ['PATH']}", "PGHOST": asked.host, "PGPORT": str(asked.port),
           "PGUSER": cluster.account, "no_proxy": "*"}
    return inherited | own | ({"PGDATA": str(cluster.nodes[machine].data)} if machine else {}) | variables


class Runbook:
    """Within `with`, every sh and sql block of the page, or of the named sections, must be run."""

    def __init__(self, page, cluster, *sections, replace=None):
        self._cluster = cluster
        self._replace = replace or {}
        self._left = {}
        for section in re.split(r"^#{2,} ", (DOCS / page).read_text(), flags=re.MULTILINE)[1:]:
            heading = section.partition("\n")[0]
            if not sections or heading in sections:
                self._left[heading] = re.findall(r"^ *```(sh|sql)\n(.*?)^ *```$", section, re.MULTILINE | re.DOTALL)

    def __enter__(self):
        return self

    def __exit__(self, failure, *_):
        unrun = [heading for heading, blocks in self._left.items() if blocks]
        assert failure or not unrun, f"blocks were not run: {unrun}"

    def next(self, heading):
        """Takes the section's next block, as a step that can be run more than once."""
        language, text = self._left[heading].pop(0)

        def step(node, machine=None, replace=None, check=True, **variables):
            words = self._replace | (replace or {})
            code = textwrap.dedent(text)
            if words:  # all at once, so that two names can trade places
                code = re.sub("|".join(map(re.escape, sorted(words, key=len, reverse=True))), lambda m: str(words[m[0]]), code)
            without_examples(code)
            namespace = self._cluster.nodes[machine].namespace if machine else ""
            program = [bindir() / "pgquorum"] if language == "sql" else ["bash", "-euo", "pipefail", "-c", code]
            return run(*(["ip", "netns", "exec", namespace] if namespace else []), *program, check=check, timeout=400,
                       input=code if language == "sql" else "", cwd=self._cluster.directory,
                       env=environment(self._cluster, node, machine, **variables))
        return step

    def run(self, heading, node, machine=None, **arguments):
        """Runs the section's next block; returns its standard output."""
        return self.next(heading)(node, machine, **arguments).stdout

    def look(self, heading, node, machine=None, **arguments):
        """The same for a block that stops at a status command, which on a busy machine may see a standby lag for a moment."""
        step = self.next(heading)

        def healthy():
            done = step(node, machine, check=False, **arguments)
            assert done.returncode in (0, 3), done
            return done.stdout if done.returncode == 0 else None
        return wait_for(healthy, f"{heading} finds the cluster healthy", 120)
