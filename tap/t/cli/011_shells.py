#!/usr/bin/python3
"""Completion in zsh and fish, which `make check` does not install."""
import os

from pgquorum_tap import main
from pgquorum_tap.cluster import bindir, pgquorum, run
from pgquorum_tap.terminal import Terminal


def home(test):
    directory = test.directory()
    return directory, {"PATH": f"{bindir()}:{os.environ['PATH']}", "HOME": str(directory), "TERM": "xterm"}


def fish_completes(test):
    directory, variables = home(test)
    (directory / "some-data").mkdir()
    for line, offered in (("node unf", "unfence\tLet a fenced"), ("cluster failover --acc", "--accept-loss\t"),
                          ("node stop --data some-", "some-data/")):
        done = run("fish", "--no-config", "-c", f"pgquorum completion fish | source; complete -C 'pgquorum {line}'",
                   env=variables, cwd=directory)
        assert done.stdout.startswith(offered), done


def zsh_completes(test):
    directory, variables = home(test)
    (directory / "_pgquorum").write_text(pgquorum("completion", "zsh").stdout)
    (directory / ".zshrc").write_text("fpath=(~ $fpath); autoload compinit; compinit -u; PS1='ready> '\n")
    shell = Terminal("-d", "-i", env=variables, program="zsh")
    shell.await_text("ready> ")
    shell.type("pgquorum node unf\t--he\t\n")
    shell.await_text("Let a fenced node return")
    shell.type("exit 0\n")
    shell.finish()


main(fish_completes, zsh_completes)
