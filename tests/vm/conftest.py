"""Provides the fixture `new_lab`, and adds the guests' logs to the report of a failed test."""

from __future__ import annotations

import platform
import shutil
from collections.abc import Callable, Iterator
from pathlib import Path

import pytest

from tests.harness import abilities
from tests.vm.image import image
from tests.vm.lab import Lab

COMMANDS = ("qemu-system-x86_64", "qemu-img", "mmdebstrap", "mke2fs", "ip")
TEST_TIMEOUT = 3600
"""The timeout of a test, in seconds. The first test may have to build the image."""
REPORTED_LINES = 120

_running: list[Lab] = []


def _missing() -> str:
    if reason := abilities.missing("namespaces", "mounts"):
        return reason
    if not Path("/dev/net/tun").exists():
        return "needs /dev/net/tun, to make the guests' network"
    if platform.machine() != "x86_64" or not Path("/etc/debian_version").exists():
        return "needs Debian on x86-64, because the guests run the package that is built here"
    absent = [command for command in COMMANDS if shutil.which(command) is None]
    return f"needs {', '.join(absent)}: run tools/bootstrap vm" if absent else ""


@pytest.fixture(scope="module")
def new_lab(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Callable[..., Lab]]:
    """Provide `new_lab(count, mtu=1500)`, which returns a lab of up to three booted guests.

    The lab lasts until the next call or the end of the module, so a module's fixture can share it.
    """
    if reason := _missing():
        pytest.skip(reason)

    def close() -> None:
        while _running:
            _running.pop().close()

    def start(count: int, mtu: int = 1500) -> Lab:
        close()
        _running.append(lab := Lab(image(), count, tmp_path_factory.mktemp("lab"), mtu))
        lab.start()
        return lab

    yield start
    close()


def pytest_itemcollected(item):
    if item.get_closest_marker("timeout") is None:
        item.add_marker(pytest.mark.timeout(TEST_TIMEOUT))


@pytest.hookimpl(wrapper=True)
def pytest_runtest_makereport():
    report = yield
    for lab in _running if report.failed else ():
        for guest in lab.guests:
            lines = guest.log().splitlines()[-REPORTED_LINES:]
            report.sections.append((f"end of {lab.directory / guest.name}.log", "\n".join(lines)))
    return report
