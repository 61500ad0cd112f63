"""Shows each notice in the status, as a problem or as a warning."""

from __future__ import annotations

from collections.abc import Iterable, Iterator

from aisexec_ipc.status.health import Notice, Problem


def notice_problems(notices: Iterable[Notice]) -> Iterator[Problem]:
    """Yield a problem for each notice that degrades the cluster."""
    for one in notices:
        if one.kind.degrades:
            words = one.kind.replace("_", " ")
            yield Problem(f"{one.node}: {words}" if one.node else words, one.reason, advice=one.advice)


def notice_warnings(notices: Iterable[Notice]) -> Iterator[str]:
    """Yield a warning for each other notice."""
    for one in notices:
        if not one.kind.degrades:
            label = "Next step (can lose data)" if one.may_lose_data else "Next step"
            yield f"{one.reason} {label}: {one.next_step}"
