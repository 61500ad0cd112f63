"""The reference for aisexec_tools.aisctl._escape."""

from __future__ import annotations

from aisexec_tools.common.tables import cell


def one_line(data: bytes) -> str:
    """Return UTF-8 as text, with escapes for invalid bytes and for characters that are not printable."""
    return cell(data.decode("utf-8", "backslashreplace"))
