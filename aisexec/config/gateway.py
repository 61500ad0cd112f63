"""The settings of aisexec-gateway, from the sections kv, rights and nodelist."""

from __future__ import annotations

import ipaddress
from typing import Final, NamedTuple
from urllib.parse import urlsplit

from aisexec.config.files import read_file
from aisexec.config.grammar import parse
from aisexec.config.problems import Problems, Where
from aisexec.config.rights import rights
from aisexec.config.schema import Values, validate
from aisexec.config.types.options import Principals, Right

PORT: Final = 2379
LISTENERS_MAX: Final = 16
TLS_KEYS: Final = ("tls_certificate", "tls_key", "tls_client_ca")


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


def read_gateway(path: str | None, urls: str, problems: Problems) -> Gateway:
    """Read the gateway's settings from corosync.conf alone, because its user may not read the other files.

    Without a `path`, all keys have their defaults. `urls` replaces kv.listen unless it is empty.
    Raises OSError or ValueError if the file cannot be read.
    """
    tree, syntax = parse(b"" if path is None else read_file(path), path or "")
    problems.found.extend(syntax.errors)
    root, _ = validate(tree)  # the daemon reports the errors of other sections
    section = root.one("kv")
    where = Where("--listen") if urls else section.where_of("listen")
    found = listeners(section, urls or section.value("listen"), where, problems)
    nodes = [
        (node.value("nodeid") or 0, node.value("name") or "", node.value("ring0_addr") or "")
        for node in root.one("nodelist").all("node")
    ]
    members = tuple(Member(nodeid, name or address, address or name) for nodeid, name, address in nodes)
    certificate, key, client_ca = map(section.value, TLS_KEYS)
    return Gateway(found, certificate, key, client_ca, rights(root, problems)[Right.STORE], members)
