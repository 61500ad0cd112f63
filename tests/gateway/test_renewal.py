"""Certificates that expire soon are named, the advice renews them, and SIGHUP loads the new ones."""

import shutil
import signal
import ssl
import time
from contextlib import closing
from dataclasses import replace
from datetime import timedelta

import pytest

from aisexec.config.certificates import not_after, read_expiries
from aisexec.config.types.expiry import DAY
from aisexec_tools.aisctl.main import main as aisctl
from aisexec_tools.gateway import certificates
from tests.gateway.clients import GrpcClient, JsonClient
from tests.gateway.servers import TIMEOUT, gateway_process
from tests.harness.shared.gateway.tls import KEY, TLS_FILES, make_certificates, tls
from tests.harness.shared.unit.config_gateway import ALPHA, loaded_with
from tests.harness.wait import wait_until
from tests.unit.config.support import all_messages

pytestmark = pytest.mark.tier("ci")


def section(directory):
    return f"kv {{\nlisten: https://127.0.0.1:0\n{TLS_FILES.format(directory)}}}\n"


def run(directory, *words):
    assert aisctl(["gateway", *words, "--yes", "--dir", str(directory)]) == 0


def warnings(directory):
    machine = replace(ALPHA, expiries=read_expiries)
    messages = map(str, all_messages(loaded_with(section(directory), directory), machine))
    return [one for one in messages if "the certificate" in one]


def write_expired_server(directory, monkeypatch):
    monkeypatch.setattr(certificates, "CLOCK_SKEW", timedelta(days=9))
    authority = certificates.Pair((directory / "ca.crt").read_bytes(), (directory / "ca.key").read_bytes())
    pair = certificates.new_server(authority, ["127.0.0.1"], -1)
    (directory / "server.crt").write_bytes(pair.certificate)
    (directory / "server.key").write_bytes(pair.key)


def served(url, directory):
    """Return the certificate that a new connection gets."""
    with closing(GrpcClient(url, tls(directory, directory / "client-app"))) as client:
        assert "header" in client.call("kv/range", KEY)
        return client.sock.getpeercert(binary_form=True)


def on_disk(directory):
    return ssl.PEM_cert_to_DER_cert((directory / "server.crt").read_text())


@pytest.mark.parametrize("days", [1, 40 * 365])  # dates from 2050 on have another encoding
def test_end_of_validity_is_read(days):
    pem = certificates.new_client(certificates.new_authority(), "app", days).certificate
    end = not_after(ssl.PEM_cert_to_DER_cert(pem.decode()))
    assert end == pytest.approx(time.time() + days * DAY, abs=60)


def test_damaged_certificate_is_left_out(tmp_path):
    der = ssl.PEM_cert_to_DER_cert(certificates.new_authority().certificate.decode())
    for size in range(120):
        (tmp_path / "cut.crt").write_text(ssl.DER_cert_to_PEM_cert(der[:size]))
        assert read_expiries(str(tmp_path / "cut.crt"), "") == []


def test_check_names_what_expires_within_30_days_until_it_is_renewed(tmp_path, monkeypatch):
    with monkeypatch.context() as patch:
        patch.setattr(certificates, "AUTHORITY_DAYS", 29)
        authority = certificates.new_authority()
    (tmp_path / "ca.crt").write_bytes(authority.certificate)
    (tmp_path / "ca.key").write_bytes(authority.key)
    run(tmp_path, "client-cert", "later", "--days", "31")
    run(tmp_path, "client-cert", "app", "--days", "29")
    (tmp_path / "pod").mkdir()
    shutil.copy(tmp_path / "client-app.crt", tmp_path / "pod")
    write_expired_server(tmp_path, monkeypatch)
    found = warnings(tmp_path)
    assert len(found) == 4
    for words in ("server.crt expired", "ca.crt expires", "pod/client-app.crt", "client-cert app`"):
        assert words in str(found)
    run(tmp_path, "server-cert")
    run(tmp_path, "client-cert", "app")
    shutil.copy(tmp_path / "client-app.crt", tmp_path / "pod")
    assert warnings(tmp_path) == []


def test_reload_keeps_connections_and_survives_bad_files(node, tmp_path, monkeypatch):
    files, log = tmp_path / "files", (tmp_path / "gateway.log").read_text
    with monkeypatch.context() as patch:
        patch.setattr(certificates, "AUTHORITY_DAYS", 31)
        make_certificates(files)
    run(files, "server-cert", "--days", "3")
    old_authority = tls(files, files / "client-app")

    def reload(expected):
        process.send_signal(signal.SIGHUP)
        wait_until(lambda: expected in log(), TIMEOUT, log)

    with (
        gateway_process(node, tmp_path, section(files)) as (url, process),
        closing(GrpcClient(url, tls(files, files / "client-app"))) as client,
    ):
        watch, old = client.watch({"create_request": KEY}), on_disk(files)
        assert next(watch)["created"]
        assert "server.crt expires on" in log()
        shutil.copy(files / "ca.key", files / "server.key")
        reload(f"Keeping the old certificates: {files}/server.key is not the key of")
        shutil.copy(files / "server.crt", tmp_path)
        write_expired_server(files, monkeypatch)
        reload(f"Keeping the old certificates: {files}/server.crt expired")
        assert served(url, files) == old

        shutil.copy(tmp_path / "server.crt", files)
        monkeypatch.setattr("aisexec.config.types.expiry.WARNING_DAYS", 32)
        authority = (files / "ca.crt").read_bytes()
        run(files, "server-cert")
        assert (files / "ca.crt").read_bytes() != authority
        assert "db.example.invalid" in certificates.hosts_of((files / "server.crt").read_bytes())
        reload("Reloaded the certificates")
        assert served(url, files) == on_disk(files) != old
        with closing(JsonClient(url, old_authority)) as other:
            other.call("kv/put", KEY)
        assert next(watch)["events"]


def test_expiring_certificate_is_replaced_without_a_reload(node, tmp_path):
    files = make_certificates(tmp_path / "files")
    run(files, "server-cert", "--days", "3")
    prelude = "from aisexec_tools.gateway import tls; tls.CHECK_INTERVAL = 0.1"
    with gateway_process(node, tmp_path, section(files), prelude) as (url, _):
        run(files, "server-cert")
        wait_until(lambda: served(url, files) == on_disk(files), TIMEOUT, "the new certificate")


def test_sighup_without_tls_changes_nothing(node, tmp_path):
    log = (tmp_path / "gateway.log").read_text
    with gateway_process(node, tmp_path) as (url, process), closing(JsonClient(url)) as client:
        process.send_signal(signal.SIGHUP)
        wait_until(lambda: "No certificates to reload" in log(), TIMEOUT, log)
        assert "header" in client.call("kv/range", KEY)
