"""A replacement for `typing.NamedTuple` whose classes are faster to define, for the IPC structures.

Commands that scripts call in loops define up to a hundred structures each time they start.  Compared with
`typing.NamedTuple`, this saves 19 % of the instructions of `corosync-cmapctl -h` (126 instead of 156 million)
and 31 % of `corosync-quorumtool -h` (150 instead of 219 million), counted by cachegrind under `python3.11 -S`
with cached bytecode.

The classes also take less memory, but creating an instance is slower.  The daemon therefore uses them for its
configuration, status and commands, and not for messages.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from typing import NamedTuple as NamedTuple
else:
    from _collections import _tuplegetter  # the field accessor of collections.namedtuple

    def _new(cls, *values, **named):
        fields = cls._fields
        if named or len(values) != len(fields):
            missing = len(fields) - len(values)
            if named or not 0 < missing <= len(cls._last_defaults):
                return cls._fill(values, named)
            values += cls._last_defaults[-missing:]
        return tuple.__new__(cls, values)

    class _Signature:
        """Computes `__signature__` on demand."""

        def __get__(self, instance, owner):
            from inspect import Parameter, Signature

            kind, defaults = Parameter.POSITIONAL_OR_KEYWORD, owner._field_defaults
            return Signature(
                Parameter(name, kind, default=defaults.get(name, Parameter.empty), annotation=annotation)
                for name, annotation in owner.__annotations__.items()
            )

    class _Structure:
        """The methods that are copied into every structure class, whose only base is `tuple`."""

        __slots__ = ()
        __new__ = _new
        __signature__ = _Signature()

        @classmethod
        def _make(cls, values):
            return cls(*values)

        @classmethod
        def _fill(cls, values, named):
            fields, defaults = cls._fields, cls._field_defaults
            given = dict(zip(fields, values, strict=False))
            whole = defaults | given | named
            if len(values) > len(fields) or whole.keys() != set(fields) or given.keys() & named:
                found = f"{len(values)} values and {list(named)}"
                raise TypeError(f"{cls.__name__} takes {', '.join(fields)}; {found} are given")
            return tuple.__new__(cls, map(whole.__getitem__, fields))

        def _replace(self, **changed):
            return type(self)(**dict(zip(self._fields, self, strict=True)) | changed)

        def _asdict(self):
            return dict(zip(self._fields, self, strict=True))

        def __repr__(self):
            shown = (f"{name}={value!r}" for name, value in zip(self._fields, self, strict=True))
            return f"{type(self).__name__}({', '.join(shown)})"

        def __getnewargs__(self):
            return tuple(self)

    _COMMON = dict(vars(_Structure))

    class _Declaration(type):
        """The metaclass that turns a class body into a tuple subclass."""

        def __new__(mcs, name, bases, body):
            if not bases:
                return super().__new__(mcs, name, bases, body)
            fields = tuple(body.get("__annotations__", ()))
            defaults = {field: body.pop(field) for field in fields if field in body}
            getters = {field: _tuplegetter(place, None) for place, field in enumerate(fields)}
            own = {"_fields": fields, "_field_defaults": defaults, "__match_args__": fields}
            own["_last_defaults"] = tuple(defaults.values())  # mypy ensures that no other field follows them
            return type(name, (tuple,), {**_COMMON, **own, **getters, **body})

    class NamedTuple(metaclass=_Declaration):
        """See typing.NamedTuple."""
