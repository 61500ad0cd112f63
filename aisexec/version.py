"""The version of this package. Packages, commands and metrics all take it from here."""

from typing import Final

VERSION: Final = "2.2.0"

OLDEST_PEER: Final = "2.1.0"
"""The previous release, which is the oldest one that may share a ring with this one."""

STOCK_VERSION: Final = "3.1.7"
"""The corosync version that aisexec replaces. Cluster management tools compare this number."""
