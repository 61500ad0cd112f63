"""Reads when the certificates of the etcd gateway and of its clients expire."""

from __future__ import annotations

import os
import re
import time
from collections.abc import Iterator
from contextlib import suppress
from typing import Final

from aisexec.config.files import read_file
from aisexec.config.types.expiry import Expiry, Role

CLIENT_FILES_MAX: Final = 1000
"""The most client certificates that are checked."""

_PEM: Final = re.compile(rb"-----BEGIN CERTIFICATE-----([^-]*)-----END CERTIFICATE-----")
_VERSION_TAG: Final = 0xA0
_UTC_TIME_TAG: Final = 0x17


def _elements(data: bytes) -> Iterator[tuple[int, bytes]]:
    """Yield the tag and the content of each DER element."""
    at = 0
    while at < len(data):
        tag, size, at = data[at], data[at + 1], at + 2
        if size & 0x80:
            size, at = int.from_bytes(data[at : at + size - 0x80]), at + size - 0x80
        yield tag, data[at : at + size]
        at += size


def not_after(der: bytes) -> int:
    """Return a certificate's end of validity (RFC 5280, 4.1). Raise ValueError or IndexError if malformed.

    This function runs in the daemon, where importing `cryptography.x509` would add 9 MiB of resident memory
    and over 40 ms of CPU time (measured with cryptography 51). `ssl` decodes only what a peer has sent.
    """
    import calendar  # most nodes have no certificates

    ((_, certificate),) = _elements(der)
    (_, signed), _, _ = _elements(certificate)
    _, _, _, validity, *_ = (content for tag, content in _elements(signed) if tag != _VERSION_TAG)
    _, (tag, text) = _elements(validity)
    if tag == _UTC_TIME_TAG:
        text = (b"20" if text < b"50" else b"19") + text
    month, day, hour, minute, second = (int(text[at : at + 2]) for at in range(4, 14, 2))
    return calendar.timegm((int(text[:4]), month, day, hour, minute, second))


def read_expiries(certificate: str, client_ca: str) -> list[Expiry]:
    """Return the expiries for kv.tls_certificate and kv.tls_client_ca, the earliest first.

    The clients' certificates are those that `aisctl gateway client-cert` has left beside the authority, and
    their copies in subdirectories. Files that cannot be read or decoded are left out: other checks name them.
    """
    import binascii
    from glob import escape, glob  # most nodes have no certificates

    folder = escape(os.path.dirname(client_ca))
    clients = [*glob(f"{folder}/client-*.crt"), *glob(f"{folder}/*/client-*.crt")] if folder else []
    files = [(certificate, Role.SERVER), (client_ca, Role.AUTHORITY)]
    found = []
    for path, role in files + [(client, Role.CLIENT) for client in sorted(clients)[:CLIENT_FILES_MAX]]:
        with suppress(OSError, ValueError, IndexError):
            end = min(not_after(binascii.a2b_base64(text)) for text in _PEM.findall(read_file(path)))
            found.append(Expiry(end, time.strftime("%Y-%m-%d %H:%M UTC", time.gmtime(end)), path, role))
    return sorted(found, key=lambda expiry: expiry.time)
