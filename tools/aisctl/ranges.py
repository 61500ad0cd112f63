"""The types of options whose numbers have a range."""

from __future__ import annotations

import math
from typing import Any

import click


class InRange(click.ParamType):  # type: ignore[type-arg]  # click 8.1 takes no type argument
    """A number in a range. Unlike click's own ranges, it adds no formula such as `[x>=0]` to the help."""

    def __init__(self, allowed: click.IntRange | click.FloatRange) -> None:
        self.name = allowed.name.removesuffix(" range")
        self._allowed = allowed

    def convert(self, value: Any, param: click.Parameter | None, ctx: click.Context | None) -> float:
        number: float = self._allowed.convert(value, param, ctx)
        if math.isnan(number):
            self.fail(f"{value!r} is not a number.", param, ctx)
        return number


class Seconds(InRange):
    """A number of seconds that is not negative."""

    def __init__(self) -> None:
        allowed = click.FloatRange(min=0)
        allowed.name = "seconds"
        super().__init__(allowed)
