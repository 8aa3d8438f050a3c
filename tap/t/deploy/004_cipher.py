#!/usr/bin/python3
"""deploy/openssl chooses the cipher of every connection between members."""
import os
import pathlib
import shutil

from pgquorum_tap import main
from pgquorum_tap.cluster import run

CONFIGURATION = pathlib.Path(__file__).resolve().parents[3] / "deploy" / "openssl" / "chacha20.cnf"
CHACHA, AES = "TLS_CHACHA20_POLY1305_SHA256", "TLS_AES_256_GCM_SHA384"


def negotiated(address, protocol, offered):
    said = run("openssl", "s_client", "-connect", address, "-alpn", protocol, "-ciphersuites", offered,
               check=False, errors="replace").stdout
    return said.split("Cipher is ")[1].split()[0]


def members_use_chacha20_alone(test):
    os.environ["OPENSSL_CONF"] = shutil.copy(CONFIGURATION, test.directory())
    cluster = test.cluster(nodes=2)
    del os.environ["OPENSSL_CONF"]
    assert cluster.sql("SELECT DISTINCT cipher FROM pg_stat_replication JOIN pg_stat_ssl USING (pid)") == [(CHACHA,)]
    for address, in cluster.sql("SELECT raft_host || ':' || raft_port FROM system.cluster_members"):
        for protocol in ("h2", "pgquorum-frames-1"):
            assert negotiated(address, protocol, f"{AES}:{CHACHA}") == CHACHA, (address, protocol)
            assert negotiated(address, protocol, AES) == "(NONE)", (address, protocol)


main(members_use_chacha20_alone)
