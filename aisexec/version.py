"""This package's version; everything that names it takes it from here."""

from typing import Final

VERSION: Final = "1.3.4"

STOCK_VERSION: Final = "3.1.7"
"""The corosync whose place we take: programs that manage clusters compare its version."""
