"""Limits of application failover."""

from __future__ import annotations

from typing import Final

DECISIONS_A_MESSAGE: Final = 8
"""Groups whose work is distributed when a message is delivered, so that the token is not held up by it; the
others follow with the next ones."""

HISTORY_MAX: Final = 200
"""Changes that are remembered."""

TEXT_MAX: Final = 200
"""Bytes of a reason that nodes tell each other."""

AMF_UNSENT_MAX: Final = 65_536
"""Operations of this node that wait for room in the send queue, until commands are told to wait, ..."""

AMF_UNSENT_BYTES_MAX: Final = 16 * 1024 * 1024
"""... and their bytes."""

ATTRIBUTE_BYTES_MAX: Final = 4096
"""Of the name and the value of what an agent keeps for others."""

ATTRIBUTES_MAX: Final = 10_000
"""Of all agents on all nodes together."""

STEPS_AT_ONCE_MAX: Final = 100
"""That a unit does without waiting for anything; then the executive does other things for a moment."""
