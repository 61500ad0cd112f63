"""Asks the daemon whether it is still loading or copying the store."""

from __future__ import annotations

from aisexec_ipc import kv
from aisexec_ipc.state_keys import CATCHING_UP_KEY
from aisexec_ipc.waiting import GeventWaiter
from libais import cmap
from libais.errors import AccessError, CsException, NotExistError, TryAgainError


class CatchingUp:
    """Reads CATCHING_UP_KEY of one daemon. The right `store` allows no tracking, so its owner has to poll."""

    def __init__(self) -> None:
        self._keys: cmap.Handle | None = None
        self._state = ""

    def state(self) -> str:
        """Return the key's value. It is empty if the daemon is ready, has gone, or does not know the key."""
        try:
            if self._keys is None:
                self._keys = cmap.Handle(connect_timeout=kv.CALL_TIMEOUT, waiter=GeventWaiter())
            self._state = self._keys.get_string(CATCHING_UP_KEY)
        except TryAgainError:
            pass
        except (NotExistError, AccessError):
            self._state = ""
        except CsException:
            self._state = ""
            self.close()
        return self._state

    def close(self) -> None:
        """Close the connection."""
        keys, self._keys = self._keys, None
        if keys is not None:
            keys.close()
