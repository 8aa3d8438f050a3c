"""The tour of the manual's quick start."""
import pathlib
import re

ROOT = pathlib.Path(__file__).resolve().parents[3]


def steps(language="sh"):
    """{number: commands} of the tour; with "text", the output that it shows."""
    parts = re.split(r"^## (\d)\. ", (ROOT / "docs/start/quick-start.md").read_text(), flags=re.MULTILINE)
    return {int(number): "".join(re.findall(rf"^```{language}\n(.*?)^```$", text, re.MULTILINE | re.DOTALL))
            for number, text in zip(parts[1::2], parts[2::2])}
