"""A program on a pseudo-terminal."""
import os
import pty
import select
import subprocess

from .cluster import bindir
from .waiting import wait_for


class Terminal:
    def __init__(self, *words, env, program=None):
        self._master, slave = pty.openpty()
        self._process = subprocess.Popen([program or bindir() / "pgquorum", *map(str, words)], stdin=slave, stdout=slave,
                                         stderr=slave, env=env, start_new_session=True)
        os.close(slave)
        self._shown = b""
        self._closed = False

    def shown(self):
        """All that it has written so far."""
        while not self._closed and select.select([self._master], [], [], 0)[0]:
            try:
                self._shown += os.read(self._master, 65536)
            except OSError:  # EIO: the other end is closed
                self._closed = True
        return self._shown.decode(errors="replace")

    def type(self, text):
        os.write(self._master, text.encode())

    def await_text(self, text):
        try:
            wait_for(lambda: text in self.shown(), f"the terminal shows {text!r}")
        except Exception as error:
            self._process.kill()
            raise AssertionError(f"{error}: {self.shown()!r}") from error

    def finish(self, code=0):
        """Awaits its end, and returns what it has written."""
        try:
            wait_for(lambda: self.shown() is not None and self._process.poll() is not None, "the program ends", 180)
            assert self._process.returncode == code, (self._process.returncode, self.shown())
            return self.shown()
        finally:
            self._process.kill()
            os.close(self._master)
