#!/usr/bin/python3
"""An encrypted repository in a bucket of MinIO, which the test runs on loopback."""
import os
import pathlib
import shutil
import subprocess

from pgquorum_tap import main, wait_for
from pgquorum_tap.backup import BackedUp, error_of, write_secrets
from pgquorum_tap.cluster import run
from pgquorum_tap.damage_table import ALL
from pgquorum_tap.ports import free_ports


def find_minio(test):
    """In the PATH, or else conda-forge's build, below the build folder."""
    prefix = pathlib.Path(os.environ["PGQUORUM_BUILD"], "minio")
    program = shutil.which("minio") or prefix / "bin" / "minio"
    if not os.path.exists(program):
        test.skip("minio is not in the PATH, and scripts/install-minio has not installed it")
    return program


def start_minio(test):
    """Returns the URL of a repository."""
    minio, home, port = find_minio(test), test.directory(), free_ports(1)
    for folder in ("certs", "data/bucket"):
        (home / folder).mkdir(parents=True)
    certificate = home / "certs" / "public.crt"
    run("openssl", "req", "-x509", "-newkey", "rsa:2048", "-nodes", "-subj", "/CN=localhost", "-addext",
        "subjectAltName=DNS:localhost", "-keyout", home / "certs" / "private.key", "-out", certificate)
    settings = {"MINIO_ROOT_USER": "tester", "MINIO_ROOT_PASSWORD": "bucket-secret",
                "MINIO_UPDATE": "off", "MINIO_BROWSER": "off"}
    server = subprocess.Popen([minio, "server", "--quiet", "--address", f"127.0.0.1:{port}", "--certs-dir", home / "certs",
                               home / "data"], env={**os.environ, **settings},
                              stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL)
    test.on_end(server.wait)
    test.on_end(server.kill)
    wait_for(lambda: run("curl", "-f", "--noproxy", "*", "--cacert", certificate,
                         f"https://localhost:{port}/minio/health/cluster", check=False).returncode == 0, "MinIO answers")
    return f"s3://bucket/pg?endpoint=localhost:{port}&uri_style=path&ca_file={certificate}"


def backup_and_restore_through_s3(test):
    url, cluster = start_minio(test), test.cluster(BackedUp, nodes=2)
    folders = [node.state / "backup" for node in cluster.nodes.values()]
    for folder in folders:
        write_secrets(folder, cluster.account, passphrase="words", s3_key="tester", s3_key_secret="wrong-secret")
    refusal = error_of(cluster.configure, url, True).pgerror
    assert "403" in refusal and "wrong-secret" not in refusal, refusal
    for folder in folders:
        write_secrets(folder, cluster.account, s3_key_secret="bucket-secret")
    cluster.configure(url, True)
    cluster.sql("CREATE TABLE stored AS SELECT 7 AS n")
    cluster.archive_all()
    cluster.sql("SELECT system.wait_job(system.verify_backup())")
    cluster.reading = ["--repository", url, "--secrets", folders[0]]
    assert cluster.restored("latest", "TABLE stored") == [(7,)]
    for secret, status in (("wrong-secret", "failing"), ("bucket-secret", "ok")):
        write_secrets(folders[1], cluster.account, s3_key_secret=secret)
        cluster.await_status(status)
    for name in ("s3-key", "s3-key-secret"):
        for harm in ALL:
            harm(folders[1] / name)
            cluster.await_status("failing", "s3-key")
            write_secrets(folders[1], cluster.account, **{name: (folders[0] / name).read_text()})
            cluster.await_status("ok")
    assert not any("bucket-secret" in cluster.log_since(node) for node in cluster.nodes)


main(backup_and_restore_through_s3)
