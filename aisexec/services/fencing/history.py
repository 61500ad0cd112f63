"""The history of fence actions. Each member has a copy, and copies merge in any order."""

from __future__ import annotations

from collections.abc import Iterable
from typing import Final

from aisexec.services.base.service import Context
from aisexec.services.base.typed_json import plain, typed
from aisexec.services.fencing.messages import FENCE_HISTORY_MAX, Action, one_line
from aisexec.totem.types import LOG_WARNING

HISTORY_FILE: Final = "fence_history"


class FenceHistory:
    """The newest actions that this node knows of. A file keeps them for the next daemon."""

    def __init__(self, context: Context) -> None:
        self._context = context
        self.actions: list[Action] = []
        """Oldest first."""
        self.unshared: set[Action] = set()
        """Those of the actions that another member may lack."""

    def load(self) -> None:
        """Read the file. The actions are shared when other nodes join."""
        if not (content := self._context.machine.load(HISTORY_FILE)):
            return
        import json  # imported late, because most clusters have no fencing

        try:
            actions = typed(tuple[Action, ...], json.loads(content))
            for time, nodeid, *texts in actions:
                if not (0 <= time < 2**63 and 0 <= nodeid < 2**32 and texts == list(map(one_line, texts))):
                    raise ValueError("a value is out of range")
        except (TypeError, ValueError, OverflowError, RecursionError) as error:
            text = f"Ignoring the file {HISTORY_FILE} in the state directory: {error}"
            self._context.log(LOG_WARNING, f"{text}. The history of fence actions begins again")
        else:
            self.actions = sorted(actions)[-FENCE_HISTORY_MAX:]

    def add(self, actions: Iterable[Action], *, is_shared: bool) -> None:
        """Merge actions. With `is_shared`, all members have got them."""
        new = set(actions)
        before = self.actions
        self.actions = sorted(new.union(self.actions))[-FENCE_HISTORY_MAX:]
        self.unshared = (self.unshared - new if is_shared else self.unshared | new).intersection(self.actions)
        if self.actions != before:
            import json

            self._context.machine.store(HISTORY_FILE, json.dumps(plain(tuple(self.actions))).encode() + b"\n")
