"""The base class of handles that multicast: requests without a response, subject to flow control."""

from __future__ import annotations

import asyncio
from collections.abc import Sequence

from aisexec_ipc.client import LIMIT_BULK
from aisexec_ipc.connection import IpcError
from aisexec_ipc.layout import Buffer
from libais._common import send_check
from libais._common.handle import ContextHandle, E, Retry
from libais.errors import TryAgainError, from_os_error


class MulticastHandle(ContextHandle[E]):
    """A handle that retries a multicast for `retry_for` seconds while flow control rejects it."""

    def _multicast(self, what: str, request: Sequence[Buffer]) -> None:
        retry = None
        while True:
            try:
                self._send(what, request, wait=True)
                return
            except TryAgainError:
                if self.retry_for <= 0:
                    raise
                retry = retry or Retry(self.retry_for)
                pause = retry.next_pause()
                if pause is None:
                    raise
                self._waiter.sleep(pause)
                send_check.before_retry()

    async def _amulticast(self, what: str, request: Sequence[Buffer]) -> None:
        """Multicast a request without blocking the asyncio loop."""
        retry = Retry(self.retry_for)
        while True:
            try:
                self._send(what, request, wait=False)
                return
            except TryAgainError:
                pause = retry.next_pause()
                if pause is None:
                    raise
            await asyncio.sleep(pause)

    def _send(self, what: str, request: Sequence[Buffer], *, wait: bool) -> None:
        try:
            self._connection.send(request, limit=LIMIT_BULK, wait=wait)
        except IpcError as error:
            raise from_os_error(error, what) from None
