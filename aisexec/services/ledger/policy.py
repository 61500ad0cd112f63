"""The warning that the members' fence policies differ. The ledger applies the strictest of them."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Final

from aisexec.icmap import text
from aisexec.services.base.service import Context
from aisexec.services.base.timers import Alarm
from aisexec.services.ledger.messages import Policy
from aisexec.totem.types import LOG_WARNING

POLICY_WARNING_KEY: Final = "runtime.aisexec.fence_policy_warning"
"""The cmap key that holds the warning while it applies."""

WARNING_DELAY: Final = 1.0
"""The seconds for which a difference must last. After a reload, the members announce their records in turn.
"""

_KEYS: Final = {
    Policy.FENCE: "amf.fence",
    Policy.FENCE_REQUIRED: "amf.fence_required",
    Policy.SERVICE_TAKEOVER: "amf.two_node_takeover",
    Policy.LOCK_TAKEOVER: "lck.two_node_takeover",
}


class PolicyWarning:
    """Keeps the warning about differing policies in cmap up to date, and logs each new text once."""

    def __init__(self, context: Context) -> None:
        self._context = context
        self._warning = ""
        self._delay: Alarm | None = None

    def update(self, own: Policy, members: Mapping[str, Policy]) -> None:
        """Compare this node's policy with those of the members, which are given by name."""
        differing = {name: policy ^ own for name, policy in members.items() if policy != own}
        keys = [key for flag, key in _KEYS.items() if any(flag in one for one in differing.values())]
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
