"""The persistence code shared by the checkpoint and message services."""

from __future__ import annotations

from fnmatch import fnmatchcase
from typing import ClassVar, Final

from aisexec.services.base.service import Context
from aisexec.services.durable.engine import Durable

UNDECIDED: Final = 2**63
"""A placeholder position, higher than any real one, for a change that a merge may still roll back."""


class BasePersistence:
    """Connects a service to the durable-state service. A subclass adds the records and implements `Owner`."""

    merges: ClassVar[bool] = True
    setting: ClassVar[str]
    """The configuration key that lists the name patterns of durable objects."""

    def __init__(self, context: Context, service: Durable) -> None:
        self._context = context
        self._service = service

    @property
    def is_absent(self) -> bool:
        """Implements `Service.is_absent`."""
        return self._service.is_loading

    @property
    def is_configured(self) -> bool:
        """True if the configuration lists at least one pattern for durable names."""
        return bool(self._context.map.text(self.setting))

    def is_durable(self, name: bytes) -> bool:
        """Return True if the configuration makes this name durable."""
        patterns = self._context.map.text(self.setting).replace(",", " ").split()
        shown = name.decode("utf-8", "surrogateescape")
        return any(fnmatchcase(shown, pattern) for pattern in patterns)

    @property
    def is_writable(self) -> bool:
        """True if changes to durable state can be applied now. All members agree on this for each message."""
        return self._service.is_writable

    def on_transfer_complete(self) -> None:
        """Tell the durable-state service that a transfer of durable data to this node has finished."""
        self._service.progress()
