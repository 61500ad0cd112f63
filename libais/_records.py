"""Named tuples that programs may treat as the data classes they once were."""

from __future__ import annotations

from aisexec_ipc.annotations import Any, TypeVar

T = TypeVar("T")


class _Fields:
    """Worked out when `dataclasses` asks: importing it takes longer than a short command runs."""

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
    """For a NamedTuple class: `dataclasses.fields`, `asdict` and `replace` take it."""
    cls.__dataclass_fields__ = _Fields()  # type: ignore[attr-defined]
    return cls
