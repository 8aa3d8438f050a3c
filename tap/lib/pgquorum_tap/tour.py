"""The manual's tours: the quick start and the tutorials."""
import pathlib
import re

from .cluster import bindir, run
from .isolation import without_examples

ROOT = pathlib.Path(__file__).resolve().parents[3]
BINDIR, DIRECTORY = "/usr/lib/postgresql/15/bin", "/tmp/pgquorum-tour"
SEPARATOR = "-- end of step --"


def steps(language="sh", page="start/quick-start.md"):
    """{number: commands} of the tour; with "text", the output that it shows."""
    parts = re.split(r"^## (\d)\. ", (ROOT / "docs" / page).read_text(), flags=re.MULTILINE)
    return {int(number): "".join(re.findall(rf"^```{language}\n(.*?)^```$", text, re.MULTILINE | re.DOTALL))
            for number, text in zip(parts[1::2], parts[2::2])}


def paste(blocks, directory, ports):
    """Feeds the blocks to one shell without a pause, stopping at the first error; returns the output of each.
    `ports` maps the page's ports to free ones."""
    text = "exec 2>&1\n" + "".join(f"{block}echo '{SEPARATOR}'\n" for block in blocks)
    text = re.sub(r"\b54\d\d\b", lambda port: str(ports[int(port[0])]), text)
    text = without_examples(text.replace(BINDIR, str(bindir())).replace(DIRECTORY, str(directory)))
    done = run(ROOT / "scripts" / "as-owner", "env", "HOME=/", "bash", "-eu", "-o", "pipefail", input=text, timeout=300,
               cwd="/", env={"PATH": "/usr/bin:/bin"})
    outputs = done.stdout.split(SEPARATOR)[:-1]
    assert len(outputs) == len(blocks), done.stdout
    return outputs
