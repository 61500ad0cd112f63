"""The names of systemd units; see systemd.unit(5)."""

from __future__ import annotations

import re
from typing import Final

_SUFFIX: Final = re.compile(
    r"\.(service|socket|device|mount|automount|swap|target|path|timer|slice|scope)$"
)


def full_name(unit: str) -> str:
    """Append .service to a unit name that has no type suffix, as systemctl does."""
    return unit if _SUFFIX.search(unit) else f"{unit}.service"
