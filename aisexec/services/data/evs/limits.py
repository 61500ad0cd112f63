"""Limits of the extended virtual synchrony service."""

from __future__ import annotations

from typing import Final

EVS_GROUPS_PER_CLIENT_MAX: Final = 4096
"""Maximum number of groups that one EVS client may join."""

EVS_GROUPS_TOTAL_MAX: Final = 65536
"""Maximum number of group memberships of all local EVS clients together."""

EVS_ROUTES_MAX: Final = 4096
"""Maximum number of group combinations whose receivers are cached."""
