"""The settings of aisexec-gateway, from the sections kv, rights and nodelist."""

from __future__ import annotations

import ipaddress
import time
from collections.abc import Callable
from itertools import count
from typing import Final
from urllib.parse import urlsplit

from aisexec.config.files import read_file
from aisexec.config.grammar import Item, Section, parse
from aisexec.config.machine import Machine
from aisexec.config.problems import Problems, Where
from aisexec.config.rights import rights
from aisexec.config.schema import Values, validate
from aisexec.config.types.expiry import Role, renewal
from aisexec.config.types.options import Principals, Right
from aisexec.config.uidgid import UidGid
from aisexec_ipc.structure import NamedTuple

PORT: Final = 2379
LISTENERS_MAX: Final = 16
TLS_KEYS: Final = ("tls_certificate", "tls_key", "tls_client_ca")
NODE_KEYS: Final = ("nodeid", "name", "ring0_addr")
USER: Final = "aisexec-gateway"
"""The user that aisexec-gateway.service names, and its group."""


class Listener(NamedTuple):
    """An address on which the gateway listens. Without TLS, it is always a loopback address."""

    address: str
    port: int
    has_tls: bool


class Member(NamedTuple):
    """A node of the nodelist. `address` is its ring0_addr, which may be a host name."""

    nodeid: int
    name: str
    address: str


class Gateway(NamedTuple):
    """What the gateway needs of the configuration. `users` may connect without TLS."""

    listeners: tuple[Listener, ...]
    certificate: str
    key: str
    client_ca: str
    users: Principals
    members: tuple[Member, ...]


def _listener(url: str) -> Listener:
    """Parse a URL. Raises ValueError if it is malformed."""
    parts = urlsplit(url)
    if parts.scheme not in ("http", "https") or parts.path.strip("/") or set("@?#") & set(url):
        raise ValueError(url)
    address = ipaddress.ip_address("127.0.0.1" if parts.hostname == "localhost" else parts.hostname or "")
    return Listener(str(address), PORT if parts.port is None else parts.port, parts.scheme == "https")


def _collide(one: Listener, other: Listener) -> bool:
    """Return True if the kernel would not let the gateway listen on both."""
    first, second = ipaddress.ip_address(one.address), ipaddress.ip_address(other.address)
    overlap = first == second or first.is_unspecified or second.is_unspecified
    return one.port == other.port != 0 and first.version == second.version and overlap


def listeners(section: Values, text: str, where: Where, problems: Problems) -> tuple[Listener, ...]:
    """Return the listeners for a list of URLs, and report each URL that is malformed or unsafe."""
    urls = text.replace(",", " ").split()
    found: list[Listener] = []
    if len(urls) > LISTENERS_MAX:
        problems.error(where, f"the gateway has {len(urls)} URLs", f"write at most {LISTENERS_MAX}")
    missing = [f"kv.{key}" for key in TLS_KEYS if not section.value(key)]
    for url in urls[:LISTENERS_MAX]:
        try:
            one = _listener(url)
        except ValueError:
            write = "write http:// or https://, a numeric address and a port, such as http://127.0.0.1:2379"
            problems.error(where, f"the gateway cannot listen on {url!r}", write)
            continue
        if not one.has_tls and not ipaddress.ip_address(one.address).is_loopback:
            what = f"{url!r} would open the store to the network without authentication"
            problems.error(where, what, "write https://, or a loopback address such as 127.0.0.1")
        elif one.has_tls and missing:
            what = f"{url!r} needs {', '.join(missing)}"
            problems.error(where, what, "`aisctl gateway server-cert` creates the files")
        elif any(_collide(one, other) for other in found):
            problems.error(where, f"{url!r} uses port {one.port} a second time", "write another port")
        else:
            found.append(one)
    return tuple(found)


def check_gateway(root: Values, problems: Problems) -> None:
    """Report the errors of kv.listen."""
    section = root.one("kv")
    listeners(section, section.value("listen"), section.where_of("listen"), problems)


def check_gateway_user(
    root: Values, store: Principals, admitted: UidGid, machine: Machine, problems: Problems
) -> None:
    """Warn of what keeps the gateway's user from serving kv.listen on this machine.

    These are never errors, because an operator may run the gateway as another user, or on some nodes only.
    """
    section = root.one("kv")
    where = section.where_of("listen")
    found = listeners(section, section.value("listen"), where, Problems())
    if not found or (ids := machine.user_ids(USER)) is None:
        return
    uid, gid = ids
    if uid not in store.uids | admitted.uids and gid not in store.gids | admitted.gids:
        what = f"the gateway's user {USER} may not use the store"
        problems.warning(where, what, f"add {USER} to rights.store")
    for key in TLS_KEYS if any(one.has_tls for one in found) else ():
        if reason := machine.read_problem(section.value(key), USER):
            write = f"create or copy the file, and let the group {USER} read it"
            problems.warning(section.where_of(key), f"the gateway cannot start: {reason}", write)


def check_certificates(root: Values, machine: Machine, problems: Problems) -> None:
    """Warn of each certificate on this machine that has expired or expires soon."""
    section, now = root.one("kv"), time.time()
    certificate, _, client_ca = map(section.value, TLS_KEYS)
    for one in machine.expiries(certificate, client_ca) if certificate else ():
        if one.is_due(now):
            where = section.where_of("tls_certificate" if one.role is Role.SERVER else "tls_client_ca")
            problems.warning(where, f"the certificate {one.path} {one.when(now)}", renewal(one.path))


def read_gateway(path: str | None, urls: str, problems: Problems) -> Gateway:
    """Read the gateway's settings from corosync.conf alone, because its user may not read the other files.

    Without a `path`, all keys have their defaults. `urls` replaces kv.listen unless it is empty.
    Raises OSError or ValueError if the file cannot be read.
    """
    tree, syntax = parse(b"" if path is None else read_file(path), path or "")
    problems.found.extend(syntax.errors)
    return _gateway(tree, urls, problems)


def gateway_from_cmap(get: Callable[[str], str | None], urls: str, problems: Problems) -> Gateway:
    """Like `read_gateway`, from the file that the daemon has loaded. `get` returns a cmap key as text."""
    where = Where("the daemon's corosync.conf")

    def section(path: str, prefix: str, keys: tuple[str, ...]) -> Section:
        items = [Item(key, text, where) for key in keys if (text := get(f"{prefix}.{key}")) is not None]
        return Section(path.rpartition(".")[2], path, where, items)

    nodelist = Section("nodelist", "nodelist", where)
    for position in count():
        node = section("nodelist.node", f"nodelist.node.{position}", NODE_KEYS)
        if not node.items:
            break
        nodelist.sections.append(node)
    sections = [section("kv", "kv", ("listen", *TLS_KEYS)), section("rights", "rights", ("store",)), nodelist]
    return _gateway(Section("", "", where, [], sections), urls, problems)


def _gateway(tree: Section, urls: str, problems: Problems) -> Gateway:
    root, _ = validate(tree)  # the daemon reports the errors of other sections
    section = root.one("kv")
    where = Where("--listen") if urls else section.where_of("listen")
    found = listeners(section, urls or section.value("listen"), where, problems)
    nodes = [map(node.value, NODE_KEYS) for node in root.one("nodelist").all("node")]
    members = tuple(
        Member(nodeid or 0, name or address or "", address or name or "") for nodeid, name, address in nodes
    )
    certificate, key, client_ca = map(section.value, TLS_KEYS)
    return Gateway(found, certificate, key, client_ca, rights(root, problems)[Right.STORE], members)
