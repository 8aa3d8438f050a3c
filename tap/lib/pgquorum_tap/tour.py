"""The README's tour."""
import pathlib
import re

ROOT = pathlib.Path(__file__).resolve().parents[3]


def steps():
    """{number: commands} of the tour."""
    section = re.search(r"^## Tour$(.*?)^## ", (ROOT / "README.md").read_text(), re.MULTILINE | re.DOTALL).group(1)
    parts = re.split(r"^\*\*(\d)\. ", section, flags=re.MULTILINE)
    return {int(number): "".join(re.findall(r"^```\w*\n(.*?)^```$", text, re.MULTILINE | re.DOTALL))
            for number, text in zip(parts[1::2], parts[2::2])}
