"""The temporary installation that a benchmark measures (scripts/temp-install)."""
import os
import pathlib


def use_installation(build: pathlib.Path) -> None:
    os.environ.update(line.split("=", 1) for line in (build / "tmp_install" / "env").read_text().splitlines())
