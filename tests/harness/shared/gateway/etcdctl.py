"""Runs etcdctl against one endpoint."""

import subprocess
from contextlib import contextmanager

from tests.gateway.servers import TIMEOUT


class Etcdctl:
    def __init__(self, url):
        self._command = ["etcdctl", f"--endpoints={url}", "--dial-timeout=60s", "--command-timeout=60s"]

    def __call__(self, *words, stdin=None, status=0):
        """Run a command, and return the words of its output."""
        done = subprocess.run(
            [*self._command, *words], input=stdin, stdout=subprocess.PIPE, stderr=subprocess.STDOUT,
            text=True, timeout=TIMEOUT, check=False,
        )  # fmt: skip
        assert done.returncode == status, done.stdout
        return done.stdout.split()

    @contextmanager
    def running(self, *words):
        with subprocess.Popen([*self._command, *words], stdout=subprocess.PIPE, text=True) as process:
            try:
                yield process
            finally:
                process.kill()

    def revision(self):
        words = self("get", "none", "--write-out=fields")
        return int(words[words.index('"Revision"') + 2])
