"""`aisctl gateway`: the certificates of the etcd gateway."""

from __future__ import annotations

import grp
import os
import re
import tempfile
import time
from collections.abc import Sequence
from contextlib import suppress
from pathlib import Path
from typing import Final

import click

from aisexec.config.certificates import read_expiries
from aisexec.config.gateway import USER, read_gateway
from aisexec.config.paths import config_path
from aisexec.config.problems import Problems
from aisexec.config.types.expiry import RELOAD, Role
from aisexec_tools.aisctl import output
from aisexec_tools.aisctl.output import CommandError
from aisexec_tools.aisctl.ranges import InRange
from aisexec_tools.gateway import certificates
from aisexec_tools.gateway.certificates import Pair

DIRECTORY: Final = "/etc/corosync/gateway"
DAYS: Final = 3650
LOOPBACK: Final = ("localhost", "127.0.0.1", "::1")

_CLIENT_NAME: Final = re.compile(r"\w[\w.@-]{0,63}", re.ASCII)
_HOST: Final = re.compile(r"[\w.:*-]{1,253}", re.ASCII)

directory_option = click.option(
    "--dir", "directory", type=Path, default=DIRECTORY, metavar="DIRECTORY",
    help=f"Directory of the certificates (default: {DIRECTORY}).",
)  # fmt: skip
days_option = click.option(
    "--days", type=InRange(click.IntRange(1, certificates.AUTHORITY_DAYS)), default=DAYS, metavar="N",
    help=f"Days for which the certificate is valid, at most {certificates.AUTHORITY_DAYS} (default: {DAYS}).",
)  # fmt: skip


def _write(path: Path, data: bytes, mode: int, gid: int = -1) -> None:
    """Replace a file at once, and never let a key be readable by others meanwhile."""
    descriptor, temporary = tempfile.mkstemp(dir=path.parent)
    try:
        with open(descriptor, "wb") as file:
            file.write(data)
            os.fchown(descriptor, -1, gid)
            os.fchmod(descriptor, mode)
        os.replace(temporary, path)
    finally:
        with suppress(FileNotFoundError):
            os.unlink(temporary)


def _store(directory: Path, name: str, pair: Pair, gid: int = -1) -> dict[str, str]:
    certificate, key = directory / f"{name}.crt", directory / f"{name}.key"
    if certificate.exists() or key.exists():
        output.confirm(f"Replace {certificate} and its key?")
    _write(key, pair.key, 0o600 if gid < 0 else 0o640, gid)
    _write(certificate, pair.certificate, 0o644)
    return {"certificate": str(certificate), "key": str(key), "ca": str(directory / "ca.crt")}


def _authority(directory: Path) -> Pair:
    try:
        return Pair((directory / "ca.crt").read_bytes(), (directory / "ca.key").read_bytes())
    except FileNotFoundError as error:
        advice = "Run this on the machine on which `aisctl gateway server-cert` has created the authority."
        raise CommandError(f"{error.filename} does not exist.\n{advice}") from None


def _hosts_of_nodes() -> list[str]:
    try:
        members = read_gateway(config_path(), "", Problems()).members
    except (FileNotFoundError, ValueError):
        return []
    return [host for one in members for host in (one.name, one.address) if _HOST.fullmatch(host)]


def _previous_hosts(directory: Path) -> list[str]:
    with suppress(OSError, ValueError):
        return certificates.hosts_of((directory / "server.crt").read_bytes())
    return []


def _renew_authority_if_due(directory: Path) -> None:
    path = directory / "ca.crt"
    if any(one.role is Role.AUTHORITY and one.is_due(time.time()) for one in read_expiries("", str(path))):
        try:
            _write(path, certificates.renewed_authority(_authority(directory)), 0o644)
        except ValueError as error:
            output.warn(f"{path} expires soon or has expired, but {error}.")
        else:
            output.warn(f"Renewed {path}. Give it to all nodes and clients; their certificates stay valid.")


def _gateway_gid() -> int:
    with suppress(KeyError):
        if os.geteuid() == 0:
            return grp.getgrnam(USER).gr_gid
    output.warn(f"Only you can read server.key. Let the gateway's group {USER} read it.")
    return -1


@click.command()
@click.argument("hosts", metavar="[HOST]...", nargs=-1)
@directory_option
@days_option
@output.yes_option
@output.json_option
def server_cert(hosts: Sequence[str], directory: Path, days: int) -> None:
    """Create one certificate for the gateways of all nodes, and a certificate authority if there is none.

    It is valid for loopback, for the names and ring0 addresses of the nodelist, and for each HOST. Copy
    ca.crt, server.crt and server.key to all nodes. Keep ca.key secret: it can admit any client.

    Run it again to renew the certificate. Without a HOST, the new one keeps the old one's names. An authority
    that expires within 30 days is renewed, too.
    """
    if wrong := [host for host in hosts if not _HOST.fullmatch(host)]:
        raise CommandError(f"{wrong[0]!r} is not a host name or an address", output.USAGE)
    is_renewal = (directory / "server.crt").exists()
    names = list(dict.fromkeys([*(hosts or _previous_hosts(directory)), *_hosts_of_nodes(), *LOOPBACK]))
    if not directory.exists():
        directory.mkdir(parents=True)
        directory.chmod(0o755)
    if not any((directory / name).exists() for name in ("ca.crt", "ca.key")):
        _store(directory, "ca", certificates.new_authority())
    try:
        pair = certificates.new_server(_authority(directory), names, days)
    except (ValueError, TypeError) as error:
        raise CommandError(f"cannot sign with the authority in {directory}: {error}") from None
    files = _store(directory.absolute(), "server", pair, _gateway_gid())
    _renew_authority_if_due(directory)
    text = (
        f"Created a certificate for {', '.join(names)}. Add to section kv of corosync.conf:\n"
        f"    tls_certificate: {files['certificate']}\n"
        f"    tls_key: {files['key']}\n"
        f"    tls_client_ca: {files['ca']}"
    )
    if is_renewal:
        text = f"Renewed the certificate for {', '.join(names)}. Copy it to all nodes, and run: {RELOAD}"
    output.result({**files, "hosts": names}, text)


@click.command()
@click.argument("name")
@directory_option
@days_option
@output.yes_option
@output.json_option
def client_cert(name: str, directory: Path, days: int) -> None:
    """Create client-NAME.crt and client-NAME.key. Their holder can read and write the whole store."""
    if not _CLIENT_NAME.fullmatch(name):
        raise CommandError("NAME must have 1 to 64 letters, digits or the signs _.@-", output.USAGE)
    try:
        pair = certificates.new_client(_authority(directory), name, days)
    except (ValueError, TypeError) as error:
        raise CommandError(f"cannot sign with the authority in {directory}: {error}") from None
    files = _store(directory, f"client-{name}", pair)
    output.result(files, f"Give the client {files['certificate']}, {files['key']} and {files['ca']}.")
