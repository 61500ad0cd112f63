from typing import TYPE_CHECKING, Final, Self, TypeVar  # HANDOFF

__all__ = ["TYPE_CHECKING", "Final", "Self", "TypeVar"]
