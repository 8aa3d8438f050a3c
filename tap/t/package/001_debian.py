#!/usr/bin/python3
"""The packages of `make deb`, which are built from the source archive, in a fresh Debian 12 without checkout or compiler."""
import json
import os
import pathlib
import re
import shutil

from pgquorum_tap import main
from pgquorum_tap.cluster import run
from pgquorum_tap.tour import ROOT, steps

FOLDER = pathlib.Path(os.environ["PGQUORUM_BUILD"]) / "deb"
NAME = "postgresql-15-pgquorum"
PACKAGES = {part: next(FOLDER.glob(f"{NAME}{part}_*.deb")) for part in ("-core", "-scale-out", "")}
# What the tour's shell has defined.
RESUME = "cd /tmp/pgquorum-tour\n" + "".join(re.findall(r"^(?:url=|await_healthy\().*\n", "".join(steps().values()), re.M))


def inside(root, script, *namespaces):
    """Whatever the script starts ends with it."""
    (root / "script").write_text(script)
    return run("unshare", "--pid", "--ipc", "--kill-child", f"--mount-proc={root}/proc", *namespaces, "sh", "-c",
               'mount -t tmpfs tmpfs "$0/dev/shm" && { [ -z "$1" ] || ip link set lo up; } && chroot "$0" bash -e /script',
               root, *namespaces, timeout=1800, env={"PATH": "/usr/sbin:/usr/bin:/sbin:/bin"}).stdout


def as_postgres(commands):
    return f"su - postgres -c 'bash -eu' <<'END'\n{commands}\nEND\n"


def install_as_the_container_does(root):
    run("debootstrap", "--variant=minbase", "bookworm", root, timeout=1800)
    # This machine's sources have the minor version that the package was built with.
    (root / "etc/apt/sources.list").unlink()
    run("cp", "-r", *pathlib.Path("/etc/apt").glob("sources.list*"), root / "etc/apt")
    (root / "etc/hosts").write_text("127.0.0.1 localhost\n")
    shutil.copy(PACKAGES["-core"], root / "tmp")
    recipe = (ROOT / "deploy/containers/Dockerfile").read_text().replace("\\\n", "")
    inside(root, "export DEBIAN_FRONTEND=noninteractive\n" + re.findall(r"^RUN (.*)", recipe, re.M)[-1])


def repack(root, folder, control):
    """The packages with a sed script applied to their control files."""
    (root / folder).mkdir()
    for part, package in PACKAGES.items():
        unpacked = root.with_name(folder + part)
        run("dpkg-deb", "--raw-extract", package, unpacked)
        run("sed", "-i", "-E", control, unpacked / "DEBIAN/control")
        run("dpkg-deb", "-Znone", "--build", unpacked, root / folder / f"{NAME}{part}.deb")


def make_single_package(root):
    """As releases before 0.4.0 were packaged."""
    unpacked = root.with_name("single")
    run("dpkg-deb", "--raw-extract", PACKAGES["-core"], unpacked)
    run("dpkg-deb", "--extract", PACKAGES["-scale-out"], unpacked)
    run("sed", "-i", "-E", f"s/^Package:.*/Package: {NAME}/; s/^Version:.*/Version: 0.3.0-1/; /^(Breaks|Replaces):/d",
        unpacked / "DEBIAN/control")
    run("dpkg-deb", "-Znone", "--build", unpacked, root / "single.deb")


def lintian_finds_no_error(_):
    (changes,) = FOLDER.glob("*.changes")
    run("lintian", "--fail-on", "error", changes, timeout=1800)


def the_archive_describes_itself(_):
    (source,) = FOLDER.glob("pgquorum-*/")
    meta = json.loads((source / "META.json").read_text())
    provided = meta["provides"]["pgquorum"]
    assert source.name == f"{meta['name']}-{meta['version']}" and not (source / ".git").exists()
    assert f"default_version = '{provided['version']}'" in (source / provided["file"]).read_text()


def the_tour_runs_and_survives_a_package_upgrade(test):
    """It begins with the core alone."""
    if os.geteuid() != 0:
        test.skip("needs root")
    root = test.directory() / "root"
    install_as_the_container_does(root)
    assert not [name for name in ("cc", "c++", "make", "git") if (root / "usr/bin" / name).exists()]
    assert not [*root.glob("usr/**/pgquorum_sharding.so")]
    repack(root, "next", r"/^Version:/s/$/+next/; s/(pgquorum-[a-z-]+ \(= [^)]*)/\1+next/g")
    make_single_package(root)
    tour = steps()
    output = inside(root, "".join([
        "ls -L /usr/share/man/man1/pgquorum.1.gz /usr/share/bash-completion/completions/pgquorum"
        " /lib/systemd/system/pgquorum-node-15@.service /usr/share/doc/postgresql-15-pgquorum/examples/haproxy\n",
        as_postgres("".join(tour[number] for number in range(1, 7)) + "head -n 3 node?/postmaster.pid >before"),
        "dpkg --install /next/*.deb\n",
        as_postgres(RESUME + """head -n 3 node?/postmaster.pid | cmp - before
            psql "$url" -c "INSERT INTO notes VALUES ('after the upgrade')"
            pgquorum cluster restart --data node1
            await_healthy
            psql "$url" -c 'TABLE notes' -c 'SELECT crdt.pn_counter(4711)::bigint'
            """ + tour[7]),
        f"dpkg --purge {NAME}{{,-core,-scale-out}}\n",
        "dpkg --install /single.deb\napt-get install -y --no-install-recommends /next/*.deb\n",
        "pgquorum --version\nls /usr/lib/postgresql/15/lib/pgquorum_sharding.so\n",
        f"dpkg --purge {NAME}{{,-core,-scale-out}}\n"]), "--net")
    assert output.count("still here") == 2 and "after the upgrade" in output and " 4711" in output, output
    assert not [*root.glob("usr/**/*pgquorum*")]


main(lintian_finds_no_error, the_archive_describes_itself, the_tour_runs_and_survives_a_package_upgrade)
