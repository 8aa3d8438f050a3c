"""How much work a benchmark does. With BENCH_SHORT=yes it only shows that it runs, and its figures mean nothing."""
import os

SHORT = os.environ.get("BENCH_SHORT") == "yes"


def effort(full: int, short: int) -> int:
    return short if SHORT else full


def pgbench_length(seconds: int) -> tuple[str, int]:
    """A short run counts transactions: on a busy machine a second may pass without one, and pgbench then prints no rate."""
    return ("-t", 10) if SHORT else ("-T", seconds)
