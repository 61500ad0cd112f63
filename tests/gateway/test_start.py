"""A gateway that cannot start names the cause, and one that is starting can be stopped."""

import os
import shutil
import socket
import subprocess
import sys

import pytest
from cryptography.hazmat.primitives import serialization

from aisexec_tools.gateway import access, command
from tests.gateway.servers import LOOPBACK, ROOT, TIMEOUT
from tests.harness.shared.gateway.tls import TLS_FILES, make_certificates


@pytest.fixture(scope="module")
def certificates(tmp_path_factory):
    return make_certificates(tmp_path_factory.mktemp("certificates"))


@pytest.fixture
def configuration(certificates, tmp_path):
    shutil.copytree(certificates, tmp_path, dirs_exist_ok=True)
    path = tmp_path / "gateway.conf"
    path.write_text(f"kv {{\nlisten: https://127.0.0.1:0\n{TLS_FILES.format(tmp_path)}}}\n")
    return path


def with_passphrase(path):
    return serialization.load_pem_private_key(path.read_bytes(), None).private_bytes(
        serialization.Encoding.PEM,
        serialization.PrivateFormat.PKCS8,
        serialization.BestAvailableEncryption(b"secret"),
    )


BAD_FILES = {
    "missing": ("ca.crt", None, "ca.crt: No such file"),
    "empty": ("server.crt", lambda path: b"", "server.crt has no certificate in PEM format"),
    "UTF-16": ("ca.crt", lambda path: path.read_text().encode("utf-16"), "ca.crt has no certificate in PEM"),
    "CR": ("server.key", lambda path: path.read_bytes().replace(b"\n", b"\r"), "Unix line endings"),
    "swapped": ("server.key", lambda path: path.with_suffix(".crt").read_bytes(), "has no private key"),
    "other key": ("server.key", lambda path: path.with_stem("ca").read_bytes(), "is not the key of"),
    "passphrase": ("server.key", with_passphrase, "server.key has a passphrase"),
    "cut": ("server.crt", lambda path: path.read_bytes()[:200], "is damaged"),
}


@pytest.mark.parametrize("case", BAD_FILES)
def test_unusable_pem_file_is_explained(configuration, capsys, case):
    name, change, error = BAD_FILES[case]
    path = configuration.with_name(name)
    if change is None:
        path.unlink()
    else:
        path.write_bytes(change(path))
    assert command.main(["-c", str(configuration)]) == os.EX_CONFIG
    assert error in capsys.readouterr().err


def test_files_saved_on_windows_are_read(configuration):
    for path in configuration.parent.iterdir():
        path.write_text(path.read_text(), encoding="utf-8-sig", newline="\r\n")
    settings = command._settings(str(configuration), [])
    assert access.tls_context(settings).cert_store_stats()["x509_ca"] == 1


@pytest.mark.parametrize("missing", ["google", "google.protobuf"])
def test_missing_extra_is_named(configuration, capsys, monkeypatch, missing):
    monkeypatch.setitem(sys.modules, missing, None)
    assert command.main(["-c", str(configuration)]) == os.EX_CONFIG
    assert "pip install 'aisexec[gateway]'" in capsys.readouterr().err


def test_missing_nghttp2_is_named(configuration):
    ended = run_gateway(configuration, "http://127.0.0.1:0", "command._http2.NAME = 'libnone.so.1'")
    assert ended.returncode == os.EX_CONFIG
    assert "cannot load libnone.so.1: install nghttp2's library" in ended.stderr


def test_file_that_is_named_must_be_readable(tmp_path, capsys):
    assert command.main(["-c", str(tmp_path / "absent")]) == os.EX_CONFIG
    assert "leave out -c" in capsys.readouterr().err


def run_gateway(configuration, url, prelude=""):
    code = f"import sys\nfrom aisexec_tools.gateway import command\n{prelude}\nsys.exit(command.main())"
    words = [sys.executable, "-c", code, "-c", str(configuration), "--listen", url]
    environment = {**os.environ, "AISEXEC_SOCKET_DIR": str(configuration.parent)}
    return subprocess.run(
        words, cwd=ROOT, env=environment, capture_output=True, text=True, timeout=TIMEOUT, check=False
    )


def test_signal_stops_a_gateway_whose_daemon_does_not_answer(configuration):
    prelude = (
        "import gevent, os, signal\n"
        "command.Store.run = lambda self: (os.kill(os.getpid(), signal.SIGTERM), gevent.sleep(1000))"
    )
    assert run_gateway(configuration, LOOPBACK, prelude).returncode == 0


def test_occupied_port_is_explained(configuration):
    with socket.create_server(("127.0.0.1", 0)) as other:
        done = run_gateway(configuration, f"http://127.0.0.1:{other.getsockname()[1]}")
    assert (done.returncode, "stop the other server" in done.stderr) == (1, True)
