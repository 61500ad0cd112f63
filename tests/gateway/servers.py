"""Starts the gateway and Debian's etcd, each on a port that the kernel chooses."""

import re
import shutil
import socket
import subprocess
import sys
from contextlib import contextmanager
from pathlib import Path
from urllib.parse import urlsplit

import pytest

from tests.harness.wait import wait_until

TIMEOUT = 60
ROOT = Path(__file__).parents[2]
LOOPBACK = "http://127.0.0.1:0"


def need_program(name, package):
    if shutil.which(name) is None:
        pytest.skip(f"needs {name} (Debian: {package})")


def port_of(url):
    return urlsplit(url).port


@contextmanager
def gateway(*arguments, **options):
    """Like `gateway_process`, but yield only the URL."""
    with gateway_process(*arguments, **options) as (url, _):
        yield url


@contextmanager
def gateway_process(node, directory, configuration=f"kv {{\nlisten: {LOOPBACK}\n}}\n", prelude="", **limits):
    """Run a gateway for a node, with some limits replaced, and yield its URL and its process."""
    limits.setdefault("HANDSHAKE_TIMEOUT", TIMEOUT)  # a loaded machine must not make clients too slow
    path = directory / "gateway.conf"
    path.write_text(configuration)
    code = (
        f"{prelude}\nimport sys; from aisexec_tools.gateway import limits; vars(limits).update({limits!r});"
        "from aisexec_tools.gateway.command import main; sys.exit(main())"
    )
    with (directory / "gateway.log").open("w+") as log:
        command = [sys.executable, "-c", code, "-c", str(path)]
        process = node.popen(command, stdout=subprocess.PIPE, stderr=log, text=True, cwd=ROOT)
        try:
            line = process.stdout.readline()
            assert line, Path(log.name).read_text()
            yield line.split()[-1], process
        finally:
            process.terminate()
            status = process.wait(TIMEOUT)
        text = Path(log.name).read_text()
        assert "Traceback" not in text, text
        assert status == 0, text


@contextmanager
def etcd(directory):
    """Run one etcd, and yield its URL."""
    need_program("etcd", "etcd-server")
    version = subprocess.run(["etcd", "--version"], capture_output=True, text=True, check=True).stdout
    if not re.search(r"Version: 3\.[45]\.", version):
        pytest.skip(f"needs etcd 3.4 or 3.5, not {version.splitlines()[0]}")
    log = directory / "etcd.log"
    with socket.socket() as reserved, log.open("w") as output:
        # etcd's JSON side connects to its own URL, so that needs a real port. Bound with SO_REUSEADDR but not
        # listening, this socket keeps the port from being given away, and lets etcd listen on it.
        reserved.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        reserved.bind(("127.0.0.1", 0))
        url = f"http://127.0.0.1:{reserved.getsockname()[1]}"
        command = [
            "etcd", f"--data-dir={directory / 'etcd'}", f"--listen-client-urls={url}",
            f"--advertise-client-urls={url}", f"--listen-peer-urls={LOOPBACK}", "--heartbeat-interval=20",
            "--election-timeout=1000", "--unsafe-no-fsync",
        ]  # fmt: skip
        process = subprocess.Popen(command, stdout=output, stderr=output)
        try:
            wait_until(lambda: re.search("serving .*insecure", log.read_text()), TIMEOUT, log.read_text)
            yield url
        finally:
            process.kill()
            process.wait(TIMEOUT)
