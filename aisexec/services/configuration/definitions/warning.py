"""The warning that some members' amf.conf differs from the definitions in use."""

from __future__ import annotations

from collections.abc import Iterable
from typing import Final

from aisexec.icmap import text
from aisexec.services.base.service import Context
from aisexec.services.base.timers import Alarm
from aisexec.totem.types import LOG_WARNING

WARNING_KEY: Final = "runtime.aisexec.amf_conf_warning"
"""The cmap key that holds the warning while it applies."""

WARNING_DELAY: Final = 1.0
"""The seconds for which a difference must last. Every change of amf.conf differs until the last vote."""


class FileWarning:
    """Keeps the warning in cmap up to date, and logs each new text once."""

    def __init__(self, context: Context) -> None:
        self._context = context
        self._differing: list[int] = []
        self._delay: Alarm | None = None

    def update(self, differing: Iterable[int]) -> None:
        """Set the members whose files differ."""
        self._differing = sorted(differing)
        if self._differing and self._delay is None:
            self._delay = self._context.call_later(WARNING_DELAY, self._publish)
        elif not self._differing:
            if self._delay is not None:
                self._delay.cancel()
                self._delay = None
            if WARNING_KEY in self._context.map:
                self._context.map.delete(WARNING_KEY)

    def _publish(self) -> None:
        context, self._delay = self._context, None
        names = ", ".join(context.options.names.get(one, f"node {one}") for one in self._differing)
        warning = (
            f"amf.conf on {names} differs from the cluster's service definitions, and is not in use. Give all"
            " nodes the same amf.conf, and run `corosync-cfgtool -R` on a node with quorum."
        )
        if warning != context.map.text(WARNING_KEY):
            context.map.set(WARNING_KEY, text(warning))
            context.log(LOG_WARNING, warning)
