#!/usr/bin/python3
"""A copy takes no port or address of its origin, and goes on with its encryption."""
from pgquorum_tap import main
from pgquorum_tap.backup import BackedUp, Restored, detached_backup, error_of, write_secrets
from pgquorum_tap.cluster import bindir
from pgquorum_tap.machine import append, as_account
from pgquorum_tap.ports import free_ports

PORT = free_ports(4)
OF_THE_ORIGIN = {"pgquorum.router_port": PORT, "pgquorum.router_read_port": PORT + 1, "pgquorum.http_port": PORT + 2,
                 "pgquorum.fusion_port": PORT + 3, "pgquorum.fusion_address": "127.0.0.1",
                 "pgquorum.watchdog_device": "/nonexistent"}
DIFFERING = "SELECT name FROM pg_settings WHERE name = ANY(%s) AND setting <> boot_val"


def encrypted_origin(test):
    cluster = test.cluster(BackedUp, nodes=1, settings={name: str(value) for name, value in OF_THE_ORIGIN.items()})
    cluster.reading += ["--secrets", write_secrets(cluster.nodes["node1"].state / "backup", cluster.account, passphrase="sesame")]
    return cluster.configure(encrypt=True)


def configured(data, name):
    return as_account(bindir() / "postgres", "-D", data, "-C", name).stdout.strip()


def a_restored_cluster_has_no_port_of_its_origin_and_encrypts(test, cluster):
    names = list(OF_THE_ORIGIN)
    assert len(cluster.sql(DIFFERING, (names,), user=cluster.account)) == len(names)
    restored = test.cluster(Restored, source=cluster, target="latest")
    assert restored.sql(DIFFERING, (names,), user=restored.account) == []
    assert all(word in restored.warnings for word in (*names, "was encrypted")), restored.warnings

    start = f"SELECT system.configure_backup('{cluster.home / 'next'}')"
    assert "passphrase" in error_of(restored.sql, start).pgerror
    write_secrets(restored.nodes["node1"].state / "backup", restored.account, passphrase="sesame")
    restored.sql(start)
    assert restored.value("SELECT encrypted FROM system.backup_status")


def every_parameter_of_a_detached_backup_is_kept_or_reset(_, cluster):
    """A word that is replaced by the empty text would be invalid. A new one belongs in kHarmlessTexts, or in kSwitchedOff."""
    defaults = dict(cluster.sql("SELECT name, boot_val FROM pg_settings WHERE name ~ '^pgquorum[.]' AND vartype <> 'string' "
                                "AND name !~ 'sync_generation'", user=cluster.account))
    file = cluster.nodes["node1"].data / "postgresql.auto.conf"
    original = file.read_text()
    append(file, "".join(f"{name} = '{value}'\n" for name, value in defaults.items() if name not in OF_THE_ORIGIN) +
           "listen_addresses = '*'\npgquorum.router_pin_functions = 'mine'\n")
    copy = detached_backup(cluster, "node1", cluster.new_path())
    written = (copy / "postgresql.auto.conf").read_text().removeprefix(file.read_text())
    file.write_text(original)
    assert {line.split()[0] for line in written.splitlines() if line} - {"archive_mode"} == {
        *OF_THE_ORIGIN, "listen_addresses", "max_logical_replication_workers"}, written
    assert [configured(copy, name) for name in ("pgquorum.router_port", "listen_addresses")] == ["0", "localhost"]


def only_an_explicit_choice_ends_encryption(_, cluster):
    for arguments, encrypted in ((f"'{cluster.home}/moved'", True), (f"'{cluster.home}/plain', encrypt => false", False),
                                 (f"'{cluster.home}/plain'", False)):
        cluster.sql(f"SELECT system.configure_backup({arguments})")
        assert cluster.value("SELECT encrypted FROM system.backup_status") == encrypted


main(a_restored_cluster_has_no_port_of_its_origin_and_encrypts, every_parameter_of_a_detached_backup_is_kept_or_reset,
     only_an_explicit_choice_ends_encryption, shared=encrypted_origin)
