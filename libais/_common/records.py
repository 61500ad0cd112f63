"""Makes named tuples work with the `dataclasses` functions, which released programs call on them."""

from __future__ import annotations

from typing import Any, TypeVar

T = TypeVar("T")


class _Fields:
    """Computes `__dataclass_fields__` on demand, because importing `dataclasses` slows short commands."""

    def __get__(self, instance: object, owner: Any) -> dict[str, Any]:
        import dataclasses
        import typing

        defaults = owner._field_defaults
        made = dataclasses.make_dataclass(
            owner.__name__,
            [
                (name, typing.Any, dataclasses.field(default=defaults.get(name, dataclasses.MISSING)))
                for name in owner._fields
            ],
        )
        return dict(vars(made)["__dataclass_fields__"])


def record(cls: type[T]) -> type[T]:
    """Decorate a NamedTuple class so that `dataclasses.fields`, `asdict` and `replace` accept it."""
    cls.__dataclass_fields__ = _Fields()  # type: ignore[attr-defined]
    return cls
