"""Adds warnings to the store's types.  `aisexec_ipc.kv` cannot, because it must do no I/O."""

from __future__ import annotations

from typing import Any, Final

from aisexec_ipc import kv
from aisexec_ipc.kv import Compare, Relation, Target
from libais._common.misuse import misleading, warn

_new_unchecked: Final[Any] = Compare.__new__


def _new_compare(cls: type[Compare], *values: Any, **named: Any) -> Any:
    """Create a Compare, and warn if its operand was passed where the store does not look for it."""
    self: Any = _new_unchecked(cls, *values, **named)
    right, wrong = ("value", "number") if self.target == Target.VALUE else ("number", "value")
    if right not in named and right not in cls._fields[: len(values)]:
        form = f"write Compare(key, target, {right}=...)"
        if getattr(self, wrong):
            warn(f"Compare ignores `{wrong}` for this target: {form}")
        elif len(values) == 3 and self.relation and not isinstance(self.relation, Relation):
            warn(f"the third argument of Compare is a Relation, not the operand: {form}")
    return self


def add_warnings() -> None:
    """Change the classes in place, because the decoder creates their instances."""
    Compare.__new__ = staticmethod(_new_compare)  # type: ignore[assignment]
    misleading(length="len(entry.value)")(kv.Entry)
    misleading(
        truth="result.entries or result.total",
        length="len(result.entries), or result.total",
        keys="the `key` of each of result.entries",
    )(kv.Found)
    misleading(truth="result.succeeded", length="len(result.results)")(kv.Branch)
    misleading(truth="result.leases", length="len(result.leases)")(kv.Leases)
    misleading(length="len(result.events)")(kv.Changes)
