"""Checks that the library's annotations can be resolved at run time."""

from __future__ import annotations

import typing
from collections.abc import Callable, Iterator
from contextlib import AbstractContextManager

import pytest

from libais import cfg, cmap, errors, quorum, votequorum, waiting


@pytest.mark.parametrize("module", [cfg, cmap, quorum, votequorum])
def test_handle_annotations_resolve(module: typing.Any) -> None:
    handle = module.Handle
    assert typing.get_type_hints(handle.__enter__) == {"return": typing.Self}
    assert str(typing.get_type_hints(handle.events)["return"]) == "collections.abc.Iterator[~E]"
    assert typing.get_type_hints(handle.__init__)["connect_timeout"] == float | None
    assert typing.get_type_hints(handle)["_prefix"] is str


@pytest.mark.parametrize(
    ("function", "returned"),
    [
        (cmap.Handle.get, cmap.Value),
        (cmap.Iteration.__enter__, typing.Self),
        (cfg.Handle.ring_status_get, tuple[cfg.RingStatus, ...]),
        (quorum.Handle.getquorate, bool),
        (votequorum.Handle.getinfo, votequorum.Info),
        (waiting.ThreadWaiter.lock, AbstractContextManager[typing.Any]),
        (errors.error_class, type[errors.CsException]),
        (cmap.MapView.__iter__, Iterator[str]),
    ],
)
def test_return_annotations_resolve(function: Callable[..., object], returned: object) -> None:
    assert typing.get_type_hints(function)["return"] == returned
