"""The temporary installation that a benchmark measures (scripts/temp-install)."""
import os
import pathlib


def use_installation(build: pathlib.Path) -> None:
    for line in (build / "tmp_install" / "env").read_text().splitlines():
        name, value = line.split("=", 1)
        os.environ[name] = value
