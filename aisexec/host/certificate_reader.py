"""Reads the gateway's certificates in a thread, because a slow disk must not hold up the token."""

from __future__ import annotations

from collections.abc import Sequence
from functools import partial
from typing import Final

from aisexec.config.certificates import read_expiries
from aisexec.config.types.expiry import Expiry
from aisexec.host.background_read import BackgroundRead

READ_INTERVAL: Final = 10.0


class CertificateReader:
    """Keeps the expiry dates that the last read has found."""

    def __init__(self) -> None:
        self._background = BackgroundRead("certificates", READ_INTERVAL)
        self._found: Sequence[Expiry] | None = None

    def expiries(self, certificate: str, client_ca: str) -> Sequence[Expiry] | None:
        """Return the result of the last read, or None if none has ended. Start the next one if it is due."""
        self._background.start_if_due(partial(self._read, certificate, client_ca))
        return self._found

    def _read(self, certificate: str, client_ca: str) -> None:
        self._found = read_expiries(certificate, client_ca)
