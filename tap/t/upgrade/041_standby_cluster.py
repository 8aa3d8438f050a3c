#!/usr/bin/python3
"""A pair of clusters is upgraded under writes, with switchovers in both directions between the versions."""
import time

from pgquorum_tap import Checker, WriteLoad, main
from pgquorum_tap.cluster import pgquorum
from pgquorum_tap.pair import Pair
from pgquorum_tap.upgrade import UpgradableCluster, copy_installation, install_over, release_installation


def each_version_follows_the_other(test):
    west = test.cluster(UpgradableCluster, nodes=1)
    installation = copy_installation(release_installation(), test.directory())
    east = test.cluster(UpgradableCluster, nodes=3, standby_of=west, release=installation)
    pair = Pair(west, east).await_roles("sandbox")
    with WriteLoad(pair, clients=2, interval=0.05) as load:
        def switch_over(to):
            pair.switch_over(to)
            load.await_acknowledged(20, since=time.monotonic())

        install_over(installation)
        for node in east.nodes:
            for command in ("drain", "upgrade", "start"):
                pgquorum("node", command, node, "--url", east.url("any"))
            pair.await_roles("sandbox")
        assert west.runs_release("node1") and not any(map(east.runs_release, east.nodes))
        switch_over("standby")
        switch_over("sandbox")
        west.upgrade("node1")
        pair.await_roles("sandbox")
        west.update_extension()
        switch_over("standby")
    Checker(pair, load).check()


main(each_version_follows_the_other)
