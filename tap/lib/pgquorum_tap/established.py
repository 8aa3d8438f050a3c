"""A server as people have it before they meet pgquorum. The fixtures start from a copy of it, and adopt that."""
import fcntl
import hashlib
import os
import pathlib
import shutil
import subprocess
import time

from . import pki
from .lone_member import ACCOUNT, crc32c, run

OWNER = "householder"  # of database postgres, with no other right
LIBRARIES = "pg_stat_statements, auto_explain"
SETTINGS = f"""
shared_preload_libraries = '{LIBRARIES}'
pg_stat_statements.track = all
auto_explain.log_min_duration = '1min'
timezone = 'Asia/Kathmandu'
log_timezone = 'America/St_Johns'
datestyle = 'SQL, DMY'
extra_float_digits = 0
bytea_output = escape
search_path = '"$user", public, legacy'
default_text_search_config = 'pg_catalog.german'
log_line_prefix = '%m [%p] %q%u@%d '
log_lock_waits = on
track_functions = all
track_io_timing = on
random_page_cost = 1.1
statement_timeout = '30min'
idle_in_transaction_session_timeout = '30min'
"""
# An old server's counters: OIDs above 2^31, transaction ids in their second epoch, WAL beyond 4 GB.
AGE = ("--next-oid=3000000000", "--epoch=1", "--next-wal-file=0000000100000001000000FC")
MAX_AGE_S = 7 * 86400  # of a template, whose certificates last 30 days
WAL_SYSTEM_IDENTIFIER = 24  # its offset in XLogLongPageHeaderData


def _create(home):
    data = home / "data"
    shutil.rmtree(home, ignore_errors=True)
    home.mkdir()
    pki.company(home)
    for path in (home, *home.iterdir()):
        os.chown(path, ACCOUNT.pw_uid, -1)
    initdb = ("initdb", "-D", data, "-A", "trust", "-k", "-E", "UTF8", "--locale=C.UTF-8", "--no-sync")
    try:
        run(*initdb, "--locale-provider=icu", "--icu-locale=en-US")
    except subprocess.CalledProcessError as error:
        if "ICU is not supported" not in error.stdout:
            raise
        run(*initdb)
    run("pg_resetwal", *AGE, data)
    with open(data / "postgresql.conf", "a", encoding="ascii") as conf:
        conf.write(f"{SETTINGS}ssl = on\nssl_cert_file = '{home}/server.crt'\nssl_key_file = '{home}/server.key'\n")
    statements = [f"CREATE ROLE {OWNER} LOGIN", f"ALTER DATABASE postgres OWNER TO {OWNER}"]
    if ACCOUNT.pw_name != "postgres":
        statements.append("CREATE ROLE postgres LOGIN SUPERUSER")
    run("postgres", "--single", "-D", data, "-c", "exit_on_error=on", "postgres", input="\n".join(statements) + "\n")


def template():
    """Made once for an installation, and kept in it. The directory has the server's data and its certificates."""
    bindir = pathlib.Path(os.environ["PGQUORUM_BINDIR"])
    recipe = hashlib.sha256(pathlib.Path(__file__).read_bytes() + str((bindir / "postgres").stat().st_size).encode())
    home = bindir.parent / f"established-{recipe.hexdigest()[:12]}"
    with open(f"{home}.lock", "a+", encoding="ascii") as made:
        fcntl.flock(made, fcntl.LOCK_EX)
        mark = os.fstat(made.fileno())
        if mark.st_size == 0 or time.time() - mark.st_mtime > MAX_AGE_S:
            made.truncate(0)
            _create(home)
            made.write("complete\n")
    return home


def _renew_system_identifier(data):
    """Copies must not pass for each other's standbys."""
    identifier = os.urandom(7) + b"\x60"
    control = bytearray((data / "global/pg_control").read_bytes())
    # The checksum follows what it covers, at an offset that depends on the version.
    end = next(at for at in range(256, 512, 4) if crc32c(control[:at]).to_bytes(4, "little") == control[at:at + 4])
    control[:8] = identifier
    control[end:end + 4] = crc32c(control[:end]).to_bytes(4, "little")
    (data / "global/pg_control").write_bytes(control)
    for segment in (data / "pg_wal").glob("0*"):
        with open(segment, "r+b") as wal:
            wal.seek(WAL_SYSTEM_IDENTIFIER)
            wal.write(identifier)


def copy_to(data):
    """Makes that data directory, of a stopped server."""
    data.parent.mkdir(parents=True, exist_ok=True)
    os.chown(data.parent, ACCOUNT.pw_uid, -1)
    subprocess.run(["cp", "-a", "--sparse=always", template() / "data", data], check=True)
    _renew_system_identifier(data)
