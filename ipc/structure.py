"""A replacement for `typing.NamedTuple` whose classes are faster to define and take less memory.

Commands that scripts call in loops define up to a hundred structures each time they start.  Compared with
`typing.NamedTuple`, this saves 19 % of the instructions of `corosync-cmapctl -h` (126 instead of 156 million)
and 31 % of `corosync-quorumtool -h` (150 instead of 219 million), counted by cachegrind under `python3.11 -S`
with cached bytecode.

The daemon defines many hundreds of structures and locks its memory, so its services use these classes too.
A module that declares one needs `from __future__ import annotations`.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from typing import NamedTuple as NamedTuple
else:
    from _collections import _tuplegetter  # the field accessor of collections.namedtuple

    def _first_new(cls, /, *values, **named):
        """Compile the constructor at its first use, because a process uses few of its structures."""
        if cls._constructor is None:
            owner = next(each for each in cls.__mro__ if "_constructor" in vars(each))
            owner._constructor = _compile_constructor(owner)
            if owner.__new__ is _first_new:  # A wrapper that has been put around it must stay.
                owner.__new__ = staticmethod(owner._constructor)
        return cls._constructor(cls, *values, **named)

    def _compile_constructor(cls):
        fields = "".join(f"{field}, " for field in cls._fields)
        names = {"__name__": cls.__module__, "_new": tuple.__new__}
        new = eval(f"lambda _cls, {fields}: _new(_cls, ({fields}))", names)
        new.__qualname__ = cls.__name__  # for the message of a TypeError
        new.__defaults__ = tuple(cls._field_defaults.values())  # mypy ensures that these fields come last
        return new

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
        __new__ = _first_new
        _constructor = None
        __signature__ = _Signature()

        @classmethod
        def _make(cls, values):
            return cls(*values)

        def _replace(self, /, **changed):
            result = tuple.__new__(type(self), map(changed.pop, self._fields, self))
            if changed:
                raise TypeError(f"{type(self).__name__} has no field {min(changed)}")
            return result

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
            return type(name, (tuple,), {**_COMMON, **own, **getters, **body})

    class NamedTuple(metaclass=_Declaration):
        """See typing.NamedTuple."""
