"""The check of the MariaDB recipe in docs/operating/mariadb.md against a real server on a Unix socket."""

import os
import re
import shutil
import subprocess
import tempfile
from contextlib import ExitStack

import pytest

from aisexec_tools.lab import command
from tests.harness.failover import described
from tests.harness.pages import ROOT
from tests.harness.wait import wait_until

pytestmark = [
    pytest.mark.skipif(shutil.which("mariadbd-safe") is None, reason="needs the package mariadb-server"),
    pytest.mark.needs("other users"),
]

TIMEOUT = 60.0


def recipes_check():
    (line,) = re.findall(r"check = .*mariadb-admin.*", (ROOT / "docs/operating/mariadb.md").read_text())
    (step,) = described(f"service sql {{\n unit = mariadb.service\n {line}\n}}\n", 2).units[0].components
    return step.check.argv


def test_full_server_is_alive_and_a_stopped_one_is_not():
    argv = recipes_check()
    with ExitStack() as undo:
        home = undo.enter_context(tempfile.TemporaryDirectory(dir="/tmp"))
        shutil.chown(home, "mysql")
        socket = f"--socket={home}/socket"
        with open(f"{home}/.my.cnf", "w") as options:
            options.write(f"[client]\n{socket[2:]}\n")

        def run(*words):
            return subprocess.run(words, env={**os.environ, "HOME": home}, capture_output=True, text=True)

        common = "--no-defaults", "--user=mysql", f"--datadir={home}/data"
        command("mariadb-install-db", *common, "--skip-test-db")
        words = "mariadbd", *common, socket, "--skip-networking", "--max-connections=10"
        server = undo.enter_context(subprocess.Popen(words))
        undo.callback(server.kill)
        wait_until(lambda: run(*argv).returncode == 0, TIMEOUT, "the server answers", poll=0.2)

        def is_full():
            undo.enter_context(subprocess.Popen(["mariadb", "--no-defaults", socket], stdin=subprocess.PIPE))
            plain, recipe = run("mariadb-admin", "ping"), run(*argv)
            assert recipe.returncode == 0, recipe.stdout
            return plain.returncode != 0 and "Too many connections" in recipe.stdout

        wait_until(is_full, TIMEOUT, "root has used up the connections", poll=0.1)
        server.kill()
        server.wait()
        stopped = run(*argv)
        assert stopped.returncode != 0
        assert "Can't connect" in stopped.stdout
