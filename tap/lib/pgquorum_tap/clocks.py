"""Servers whose clocks can be set without being root."""
import os
import struct
from unittest import mock

from .cluster import bindir, run
from .sharding import Sharded
from .sites import Sites

# The server takes its times from gettimeofday() alone; what it waits by is another clock.
SHIFT = """
#define _GNU_SOURCE
#include <fcntl.h>
#include <stdlib.h>
#include <sys/mman.h>
#include <sys/time.h>
#include <time.h>
int gettimeofday(struct timeval *now, void *zone) {
  static const volatile long long *shift;  /* microseconds */
  struct timespec real;
  (void)zone;
  if (!shift) shift = mmap(0, 8, PROT_READ, MAP_SHARED, open(getenv("CLOCK_SHIFT"), O_RDONLY), 0);
  clock_gettime(CLOCK_REALTIME, &real);
  long long time = real.tv_sec * 1000000LL + real.tv_nsec / 1000 + *shift;
  now->tv_sec = time / 1000000;
  now->tv_usec = time % 1000000;
  return 0;
}
"""


class _SettableClocks:
    def _clock_environment(self, node):
        library, file = self.directory / "shift.so", self.directory / f"shift.{node}"
        if not library.exists():
            (self.directory / "shift.c").write_text(SHIFT)
            run("cc", "-shared", "-fPIC", "-o", library, self.directory / "shift.c")
        if not file.exists():
            self.set_clock(0, node)
        return {"LD_PRELOAD": str(library), "CLOCK_SHIFT": str(file)}

    def set_clock(self, seconds, node="node2"):
        """Ahead of the true time by so much."""
        path = self.directory / f"shift.{node}"
        with open(path, "r+b" if path.exists() else "wb") as shift:
            shift.write(struct.pack("q", int(seconds * 1e6)))


class Clocks(_SettableClocks, Sites):
    """Their clocks can be set."""

    def start(self, node):
        self._run("env", *map("=".join, self._clock_environment(node).items()), bindir() / "pg_ctl", "start", "-w", "-s",
                  "-D", self.nodes[node].data, "-l", self.nodes[node].log)


class CoordinatorClocks(_SettableClocks, Sharded):
    """The clock of a coordinator's node can be set once start() has started it."""

    def start(self, node):
        with mock.patch.dict(os.environ, self._clock_environment(node)):
            super().start(node)
