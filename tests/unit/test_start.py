"""Tests that aisexec imports only what it needs, especially for -v and -t, which scripts call in loops."""

from __future__ import annotations

import subprocess
import sys
from pathlib import Path

import pytest

from tests.harness.node import ROOT
from tests.unit.config.support import configure, nodelist

pytestmark = pytest.mark.tier("test")

OPTIONS = {
    "collections", "copyreg", "enum", "functools", "getopt", "gettext", "itertools", "keyword", "operator",
    "re", "reprlib", "sre_compile", "sre_constants", "sre_parse", "types", "typing", "fnmatch", "errno",
    "warnings", "contextlib",
}  # fmt: skip
CONFIGURATION = OPTIONS | {
    "array", "ast", "bisect", "configobj", "copy", "ctypes", "cython_runtime", "dataclasses", "dis", "grp",
    "importlib", "inspect", "ipaddress", "linecache", "math", "opcode", "pprint", "pwd", "select",
    "selectors", "socket", "struct", "token", "tokenize", "weakref", "signal", "shlex", "urllib",
}  # fmt: skip
EXECUTIVE = CONFIGURATION | {
    "faulthandler", "fcntl", "gc", "gevent", "greenlet", "heapq", "json", "mmap", "resource", "syslog",
    "contextvars", "posix_ipc", "sysv_ipc",
    "textwrap", "threading", "traceback", "zlib", "zope",
}  # fmt: skip
"""Allowed top-level modules besides our own. Names with a leading underscore are not checked."""

VERSION_ONLY = "from aisexec.main import main; main(['-v'])"
LIST = """
import sys
before = set(sys.modules)
{0}
print(*set(sys.modules) - before, file=sys.stderr)
"""


@pytest.mark.tier("ci")
@pytest.mark.parametrize(
    ("what", "own_modules", "allowed"),
    [
        (VERSION_ONLY, {"exit_codes", "main", "options", "version"}, OPTIONS),
        ("import aisexec.main, aisexec.checking", None, CONFIGURATION),
        ("import aisexec.main, aisexec.checking, aisexec.start", None, EXECUTIVE),
    ],
    ids=["-v", "-t", "start"],
)
def test_imports(what: str, own_modules: set[str] | None, allowed: set[str]) -> None:
    program = [sys.executable, "-c", LIST.format(what)]
    done = subprocess.run(program, capture_output=True, text=True, timeout=60, check=True)
    found = [module.split(".") for module in done.stderr.split()]
    if own_modules is not None:
        assert {parts[1] for parts in found if parts[0] == "aisexec" and len(parts) > 1} == own_modules
    others = {parts[0] for parts in found} - {"aisexec", "aisexec_guard", "aisexec_ipc"}
    assert {name for name in others if not name.startswith("_")} <= allowed


SIGNALS = """
import os, signal, time
from types import SimpleNamespace
import gevent
from aisexec.start import RESTART_SIGNAL, _watch_signals
machine = SimpleNamespace(is_restarting=False)
seen = []
driver = SimpleNamespace(shut_down=lambda reason: seen.append(machine.is_restarting))
logger = SimpleNamespace(reopen=print, log=print)
_watch_signals(driver, logger, None, machine)
gevent.sleep(0)
for number in (RESTART_SIGNAL, signal.SIGTERM):
    os.kill(os.getpid(), number)
while len(seen) < 2:
    gevent.sleep(0.01)
print(*seen, sep="\\n")
"""


@pytest.mark.tier("ci")
def test_restart_signal_is_seen_before_simultaneous_sigterm() -> None:
    """systemd sends SIGTERM right after the restart signal, and a busy process sees both at once."""
    command = [sys.executable, "-c", SIGNALS]
    assert subprocess.run(command, capture_output=True, text=True, timeout=60).stdout == "True\nTrue\n"


NODE = """
from aisexec.checking import configuration_to_start
from aisexec.options import Options
from aisexec.start import create_transport
loaded, config = configuration_to_start(Options(["-c", {0!r}]))
create_transport(config.network.knet or config.network, print)
print(*{{line.split("/")[-1].split(".so")[0] for line in open("/proc/self/maps") if ".so" in line}})
"""


@pytest.mark.tier("ci")
@pytest.mark.tier("all", after=1)
@pytest.mark.parametrize("transport", ["udp", "udpu", "knet"])
def test_unused_libraries_are_not_loaded(transport: str, tmp_path: Path) -> None:
    """Everything that is mapped is locked in memory."""
    keys = f"transport: {transport}\ncluster_name: one\ncrypto_cipher: none\ncrypto_hash: none"
    node = nodelist("name:one nodeid:1 ring0_addr:127.0.0.1")
    path = configure(tmp_path, keys, f"{node}system {{\nstate_dir: {tmp_path}\n}}").path
    program = [sys.executable, "-c", LIST.format(NODE.format(path))]
    done = subprocess.run(program, capture_output=True, text=True, timeout=60, check=True)
    modules, libraries = set(done.stderr.split()), set(done.stdout.split())
    assert not libraries & {"libcrypto", "libssl", "libzstd", "liblz4", "liblzo2"}
    assert not modules & {"argparse", "difflib", "hashlib", "shutil", "tempfile", "unicodedata"}
    assert ("aisexec.net.knet.transport" in modules) == (transport == "knet")


def test_package_version_comes_from_version_module() -> None:
    assert "\nversion = attr: aisexec.version.VERSION\n" in (ROOT / "setup.cfg").read_text()
