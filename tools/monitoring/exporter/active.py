"""Answers /active/SERVICE for load balancers from the daemon's notices, so that no request waits for it."""

from __future__ import annotations

import json
import threading
import time
from http import HTTPStatus
from typing import Any, Final

from aisexec_ipc.clocks import monotonic_offset
from aisexec_ipc.layouts.amf import AMF_TEXT_RESPONSE, SERVICE_NAME, AmfRequest
from aisexec_ipc.layouts.headers import REQUEST_HEADER, RequestHeader
from aisexec_tools.common.health import is_refusal
from aisexec_tools.monitoring.exporter.server import Answer, Request
from libais._common.handle import ServiceHandle
from libais.errors import CsException, LibraryError, TryAgainError

INTERVAL: Final = 0.1
"""Seconds between attempts to connect, and between reads of the notices while no request arrives."""
REFUSED_INTERVAL: Final = 2.0
"""Seconds until the next attempt after a refusal, which the daemon logs."""
FIRST_WAIT: Final = 0.5
"""Seconds for which the first requests wait for the connection."""
_CLOCK_OFFSET: Final = monotonic_offset() or 0.0


class Subscription(ServiceHandle[Any]):
    """A connection whose events are the daemon's ACTIVE notices."""

    _prefix = "amf"

    def subscribe(self) -> None:
        request = RequestHeader(AmfRequest.TRACK_ACTIVE, REQUEST_HEADER.size)
        self._request("subscribe", REQUEST_HEADER.pack(request))

    def _decode(self, message: bytes) -> Any:
        return json.loads(message[AMF_TEXT_RESPONSE.size :])


class Active:
    """Knows which services are active on this node. It connects at the first request."""

    def __init__(self) -> None:
        self._lock = threading.RLock()
        self._thread = threading.Thread(target=self._stay_connected, daemon=True)
        self._has_tried = threading.Event()
        self._subscription: Subscription | None = None
        self._services: dict[str, bool] | None = None
        self._lease_end = 0.0
        self._survives_daemon = False

    def answer(self, request: Request) -> Answer:
        """Answer a request for /active/SERVICE. Only a 200 has the word "active", which pollers match."""
        with self._lock:
            if self._thread.ident is None:
                self._thread.start()
        self._has_tried.wait(FIRST_WAIT)
        self._has_tried.set()
        with self._lock:
            self._read_notices()
            if self._services is None:
                return Answer(b"no report from the daemon\n", status=HTTPStatus.SERVICE_UNAVAILABLE)
            if (is_active := self._services.get(request.name)) is None:
                return Answer(b"no such service in amf.conf\n", status=HTTPStatus.NOT_FOUND)
            if is_active and time.monotonic() < self._lease_end:
                return Answer(b"active\n")
        return Answer(b"not on this node\n", status=HTTPStatus.SERVICE_UNAVAILABLE)

    def _read_notices(self) -> bool:
        """Apply the notices that have arrived, without blocking. Return False if the connection has ended."""
        with self._lock:
            try:
                for notice in self._subscription.events(0) if self._subscription else ():
                    self._on_notice(*notice)
            except CsException:
                self._subscription = None
                if not self._survives_daemon:
                    self._lease_end = 0.0
            return self._subscription is not None

    def _on_notice(self, is_all: bool, changes: dict[str, bool], end: float, survives: bool) -> None:
        self._services = changes if is_all else (self._services or {}) | changes
        if end:  # a restarted daemon does not know the lease that its predecessor gave the guard
            self._lease_end, self._survives_daemon = end + _CLOCK_OFFSET, survives
        self._has_tried.set()

    def _stay_connected(self) -> None:
        while True:
            try:
                with Subscription(SERVICE_NAME, retry_for=0.0, connect_timeout=None, waiter=None) as handle:
                    handle.subscribe()
                    self._subscription = handle
                    while self._read_notices():
                        time.sleep(INTERVAL)
            except CsException as error:
                if is_refusal(error) or not isinstance(error, LibraryError | TryAgainError):
                    with self._lock:  # that daemon can move a service unnoticed
                        self._services = None
                    time.sleep(REFUSED_INTERVAL)
            time.sleep(INTERVAL)
