"""`aisexec --dev` refuses unsuitable directories, and AISEXEC_SOCKET_DIR selects exactly one daemon."""

from __future__ import annotations

import errno
import getopt
import os
import socket
import subprocess
import sys
import tempfile
import threading
from collections.abc import Iterator
from pathlib import Path

import pytest

from aisexec.options import Options
from aisexec_ipc import addresses, client
from aisexec_ipc.server.acceptor import open_path_listener


@pytest.fixture
def directory() -> Iterator[Path]:
    """Provide a directory whose path, unlike `tmp_path`, is short enough for sockets."""
    with tempfile.TemporaryDirectory() as name:
        yield Path(name)


def refusal(directory: Path) -> str:
    command = [sys.executable, "-m", "aisexec.main", "--dev", str(directory)]
    done = subprocess.run(command, capture_output=True, text=True, timeout=60, check=False)
    assert (done.returncode, done.stdout) == (1, "")
    return done.stderr


@pytest.mark.parametrize("arguments", [["-c", "file"], ["-t"], ["one", "two"], [""]])
def test_other_arguments_are_refused(arguments: list[str]) -> None:
    with pytest.raises(getopt.GetoptError):
        Options(["--dev", *arguments])


@pytest.mark.tier("ci")
def test_unsuitable_directories_are_refused_and_left_unchanged(directory: Path) -> None:
    (directory / "notes").write_text("mine")
    assert "holds other files" in refusal(directory)
    assert "File exists" in refusal(directory / "notes")
    assert "too long for sockets" in refusal(directory / ("x" * 100))
    directory.chmod(0o777)
    assert "other users can write" in refusal(directory)
    assert {path.name: path.read_text() for path in directory.iterdir()} == {"notes": "mine"}


def test_a_client_tries_only_the_named_directory(directory: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    service = f"test-dev-{os.getpid()}"
    monkeypatch.setenv(addresses.DIRECTORY_VARIABLE, str(directory))
    with socket.socket(socket.AF_UNIX) as machine:
        machine.bind(addresses.abstract_address(service))
        machine.listen()
        with pytest.raises(client.IpcError, match=f"in {directory}.*AISEXEC_SOCKET_DIR") as raised:
            client.connect(service, timeout=1)
    assert raised.value.errno == errno.ECONNREFUSED, "handles retry this error while a daemon starts"


def test_a_selection_applies_only_to_its_thread(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv(addresses.DIRECTORY_VARIABLE, "/for/all")
    selected, seen = threading.Event(), []
    other = threading.Thread(target=lambda: selected.wait(60) and seen.append(addresses.socket_directory()))
    other.start()
    with addresses.using_directory("/for/one"):
        selected.set()
        other.join()
        seen.append(addresses.socket_directory())
    assert [*seen, addresses.socket_directory()] == ["/for/all", "/for/one", "/for/all"]
    monkeypatch.setenv(addresses.DIRECTORY_VARIABLE, "")
    assert addresses.socket_directory() is None


def test_a_listener_does_not_replace_a_regular_file(directory: Path) -> None:
    (directory / "msg").write_text("mine")
    with pytest.raises(OSError, match="not a socket"):
        open_path_listener(str(directory / "msg"))
    assert (directory / "msg").read_text() == "mine"
