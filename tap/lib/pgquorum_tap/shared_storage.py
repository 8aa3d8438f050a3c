"""A real shared file system: one GlusterFS server on loopback, and mounts that each have their own caches."""
import os
import subprocess
import uuid

from .cluster import run
from .ports import free_ports
from .waiting import wait_for

COHERENT = ("--attribute-timeout=0", "--entry-timeout=0", "--negative-timeout=0", "--fopen-keep-cache=off")
SERVER = """
volume disk
  type storage/posix
  option directory {brick}
  option volume-id {volume}
  option reserve 0
end-volume
volume locks
  type features/locks
  subvolumes disk
end-volume
volume brick
  type performance/io-threads
  subvolumes locks
end-volume
volume server
  type protocol/server
  option transport-type tcp
  option transport.address-family inet
  option transport.socket.bind-address 127.0.0.1
  option transport.socket.listen-port {port}
  option auth.addr.brick.allow 127.0.0.1
  option auth-path brick
  subvolumes brick
end-volume
"""
CLIENT = """
volume client
  type protocol/client
  option transport-type tcp
  option transport.address-family inet
  option remote-host 127.0.0.1
  option remote-port {port}
  option remote-subvolume brick
  option filter-O_DIRECT on
end-volume
"""


class SharedStorage:
    def __init__(self, test):
        if os.geteuid() != 0 or not os.path.exists("/dev/fuse"):
            test.skip("mounting needs root and FUSE")
        self._test, self._directory, self._port = test, test.directory(), free_ports(1)
        self.brick, volume = self._directory / "brick", uuid.uuid4()
        (self.brick / ".glusterfs").mkdir(parents=True)
        os.setxattr(self.brick, "trusted.glusterfs.volume-id", volume.bytes)
        self._start("glusterfsd", "server", SERVER.format(brick=self.brick, volume=volume, port=self._port))

    def _start(self, program, name, description, *words):
        path = self._directory / f"{name}.vol"
        path.write_text(description)
        process = subprocess.Popen([f"/usr/sbin/{program}", "--no-daemon", "-f", path, "-l", path.with_suffix(".log"), *words])
        self._test.on_end(process.wait)
        self._test.on_end(process.kill)

    def mount(self, name, *options):
        """Coherent, unless `options` let the kernel cache."""
        point = self._directory / name
        point.mkdir()
        self._start("glusterfs", name, CLIENT.format(port=self._port), *COHERENT, *options, point)
        self._test.on_end(lambda: run("umount", "--lazy", point, check=False))
        wait_for(lambda: os.path.ismount(point), f"{name} is mounted")
        return point
