"""Keeps tests away from other machines: by a network namespace (scripts/isolated), and by a check of what pages would dial."""
import ipaddress
import os
import pathlib
import re
import sys

ISOLATED = pathlib.Path(__file__).resolve().parents[3] / "scripts" / "isolated"
# The addresses of network.py. The manual's examples lie outside them.
TEST_NETWORKS = ipaddress.ip_network("10.128.0.0/9")

_LITERAL = re.compile(r"(?<![\w.])\d{1,3}(?:\.\d{1,3}){3}(?![\w.]*\w)|\b(?:[\w-]+\.)*example\.(?:com|org|net)\b")
# Where a list of hosts stands: in a connection string, a URL, an option or a statement.
_HOST_LIST = re.compile(r"""(?: \b(?:host|hostaddr|PGHOST)=
                              | \b[a-z][a-z0-9]*://(?:[^\s/@'"]*@)?
                              | (?:--host|--listen|--raft|--cluster-address|\b(?:psql|pgbench|pg_\w+)\b[^\n|;]*?\s-h)[ =]
                              | \bAT\ (?='[^' ]+:\d+') )
                            ['"]?((?:[\w.:,$%{}-]|\[[\w:]*\])+)""", re.VERBOSE)


def enter_own_network() -> None:
    """Starts this program again under scripts/isolated, unless a runner has done that."""
    if "PGQUORUM_NETWORK" not in os.environ:
        os.execv(ISOLATED, [str(ISOLATED), sys.executable, *sys.argv])


def missing_for_bridges() -> str | None:
    """Why this process may not have more than loopback; None if it may."""
    if os.environ.get("PGQUORUM_NETWORK") != "own":
        return "this account may make no network namespace, or scripts/isolated did not start this program"
    return None if os.geteuid() == 0 else "network namespaces need root"


def _is_ours(host: str) -> bool:
    try:
        address = ipaddress.ip_address(host.strip("[]"))
    except ValueError:
        return host in ("", "localhost") or host[0] in "$%"  # a variable of the shell, or the directory of a socket
    return address.is_loopback or address.is_unspecified or address in TEST_NETWORKS


def foreign_hosts(code: str) -> list[str]:
    """The addresses and host names in `code` that are not the test's own."""
    listed = (re.sub(r":[^:\]]*$", "", host) for hosts in _HOST_LIST.findall(code) for host in hosts.split(","))
    return sorted({host for host in (*_LITERAL.findall(code), *listed) if not _is_ours(host)})


def without_examples(code: str) -> str:
    """Returns code of a manual page, once its example addresses and host names have been replaced."""
    if hosts := foreign_hosts(code):
        raise AssertionError(f"the page's examples {', '.join(hosts)} were not replaced in:\n{code}")
    return code
