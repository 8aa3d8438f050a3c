"""What the demos share."""
import os
import pathlib


def use_installation(build: str) -> None:
    settings = (pathlib.Path(build) / "tmp_install" / "env").read_text().splitlines()
    os.environ.update(line.partition("=")[::2] for line in settings)


def say(text: str) -> None:
    print(f"==> {text}", flush=True)


def claim(holds: bool, text: str) -> bool:
    print(f"    {'ok    ' if holds else 'NOT SO'}  {text}", flush=True)
    return holds
