"""Reads the gateway's certificates in a thread, because a slow disk must not hold up the token."""

from __future__ import annotations

import threading
import time
from collections.abc import Sequence
from typing import Final

from aisexec.config.certificates import read_expiries
from aisexec.config.types.expiry import Expiry

READ_INTERVAL: Final = 10.0


class CertificateReader:
    """At most one read is in flight."""

    def __init__(self) -> None:
        self._thread: threading.Thread | None = None
        self._next_read = 0.0
        self._found: Sequence[Expiry] | None = None

    def expiries(self, certificate: str, client_ca: str) -> Sequence[Expiry] | None:
        """Return the result of the last read, or None if none has ended. Start the next one if it is due."""
        now = time.monotonic()
        if now >= self._next_read and not (self._thread and self._thread.is_alive()):
            self._next_read = now + READ_INTERVAL
            thread = threading.Thread(None, self._read, "certificates", (certificate, client_ca), daemon=True)
            try:
                thread.start()
            except RuntimeError:  # the machine is out of threads, and the next read tries again
                return self._found
            self._thread = thread
        return self._found

    def _read(self, certificate: str, client_ca: str) -> None:
        self._found = read_expiries(certificate, client_ca)
