"""The certificates that the gateway serves with. It replaces them without closing any connection."""

from __future__ import annotations

import time
from typing import Final

import gevent

from aisexec.config.certificates import read_expiries
from aisexec.config.gateway import Gateway
from aisexec.config.types.expiry import DAY, Expiry, Role, renewal
from aisexec_tools.gateway.access import tls_context, tls_problem
from aisexec_tools.gateway.log import log

CHECK_INTERVAL: Final = 60.0


class Tls:
    """`context` is for new connections. The constructor raises OSError if the files are unusable."""

    def __init__(self, settings: Gateway) -> None:
        self._settings = settings
        self._loaded, self.context = self._own_files(), tls_context(settings)
        self._warn()

    def _files(self) -> list[Expiry]:
        return read_expiries(self._settings.certificate, self._settings.client_ca)

    def _own_files(self) -> list[Expiry]:
        return [one for one in self._files() if one.role is not Role.CLIENT]

    def _warn(self) -> None:
        now = self._warned_at = time.time()
        for one in self._loaded + [one for one in self._files() if one.role is Role.CLIENT]:
            if one.is_due(now):
                log(f"The certificate {one.path} {one.when(now)}: {renewal(one.path)}")

    def reload(self) -> None:
        """Read the files again. If they are unusable, keep the old certificates."""
        files, now = self._own_files(), time.time()
        try:
            context = tls_context(self._settings)
        except OSError as error:
            log(f"Keeping the old certificates: {tls_problem(self._settings, error)}")
            return
        for one in files:
            if one.role is Role.SERVER and one.time < now and one not in self._loaded:
                log(f"Keeping the old certificates: {one.path} {one.when(now)}")
                return
        self._loaded, self.context = files, context
        log("Reloaded the certificates")
        self._warn()

    def run(self) -> None:
        """Repeat the warnings daily, for ever.

        The status judges the files, so a certificate that was renewed without a reload would expire without
        a warning. The gateway therefore loads the successor of an expiring certificate by itself.
        """
        while True:
            gevent.sleep(CHECK_INTERVAL)
            now = time.time()
            if any(one.is_due(now) for one in self._loaded) and self._own_files() != self._loaded:
                self.reload()
            if abs(now - self._warned_at) >= DAY:
                self._warn()
