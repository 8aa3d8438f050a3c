"""Shrinks a script that fails, by delta debugging."""
import time
from collections.abc import Callable

from .script import Script


def shrink(script: Script, fails: Callable[[Script], bool], seconds: float) -> Script:
    """A script that still fails. Given the time, no single step or pair of neighbors can be taken from it."""
    deadline = time.monotonic() + seconds

    def still_fails(candidate: Script) -> bool:
        return 0 < len(candidate) < len(script) and time.monotonic() < deadline and fails(candidate)

    # Most steps only read, or only write rows. Trying without all of them at once saves many runs.
    for verbs in (("SELECT", "WITH", "EXPLAIN", "@event"), ("INSERT", "UPDATE", "DELETE", "MERGE")):
        if still_fails(candidate := [step for step in script[:-1] if not str(step).startswith(verbs)] + script[-1:]):
            script = candidate
    size = max(len(script) // 2, 1)
    while True:
        before, end = len(script), len(script)
        while end > 0:  # from the end, since later steps need earlier ones
            if still_fails(candidate := script[:max(end - size, 0)] + script[end:]):
                script, end = candidate, end - size
            else:
                end -= size if size > 2 else 1
        if size == 1 and len(script) == before:
            return script
        size = (size + 1) // 2 if size > 1 else 2
        if time.monotonic() > deadline:
            return script
