"""The warning that the members' fence policies differ. The ledger applies the strictest of them."""

from __future__ import annotations

from collections.abc import Mapping, Set
from typing import Final

from aisexec.icmap import text
from aisexec.services.base.service import Context
from aisexec.services.base.timers import Alarm
from aisexec.totem.types import LOG_WARNING

POLICY_WARNING_KEY: Final = "runtime.aisexec.fence_policy_warning"
"""The cmap key that holds the warning while it applies."""

WARNING_DELAY: Final = 1.0
"""The seconds for which a difference must last. After a reload, the members announce theirs in turn."""


class PolicyWarning:
    """Keeps the warning about differing policies in cmap up to date, and logs each new text once."""

    def __init__(self, context: Context) -> None:
        self._context = context
        self._warning = ""
        self._delay: Alarm | None = None

    def update(self, own: Set[str], members: Mapping[str, Set[str]]) -> None:
        """Compare the keys that are switched on here and on the members, which are given by name."""
        differing = {name: policy ^ own for name, policy in members.items() if policy != own}
        keys = sorted(set[str]().union(*differing.values()))
        warning = "" if not keys else (
            f"The fence policy on {', '.join(differing)} differs from this node's ({', '.join(keys)}), so the"
            " strictest applies. Give all nodes the same corosync.conf, and run `corosync-cfgtool -R`."
        )  # fmt: skip
        if warning == self._warning:
            return
        self._warning = warning
        if self._delay is not None:
            self._delay.cancel()
        self._delay = self._context.call_later(WARNING_DELAY, self._publish) if warning else None
        if not warning and POLICY_WARNING_KEY in self._context.map:
            self._context.map.delete(POLICY_WARNING_KEY)

    def _publish(self) -> None:
        self._context.map.set(POLICY_WARNING_KEY, text(self._warning))
        self._context.log(LOG_WARNING, self._warning)
