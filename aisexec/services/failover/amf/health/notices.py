"""Shows each notice in the status, as a problem or as a warning."""

from __future__ import annotations

from collections.abc import Iterable, Iterator

from aisexec_ipc.status.health import Notice, Problem


def notice_problems(notices: Iterable[Notice]) -> Iterator[Problem]:
    """Yield a problem for each notice that degrades the cluster."""
    for notice in notices:
        if notice.kind.degrades:
            words = notice.kind.replace("_", " ")
            yield Problem(
                f"{notice.node}: {words}" if notice.node else words, notice.reason, advice=notice.advice
            )


def notice_warnings(notices: Iterable[Notice]) -> Iterator[str]:
    """Yield a warning for each other notice."""
    for notice in notices:
        if not notice.kind.degrades:
            label = "Next step (can lose data)" if notice.may_lose_data else "Next step"
            yield f"{notice.reason} {label}: {notice.next_step}"
