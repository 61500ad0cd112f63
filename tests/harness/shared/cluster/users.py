"""Command prefixes that run a program as an unprivileged user."""

from __future__ import annotations


def _as_user(uid: int) -> tuple[str, ...]:
    # The capability lets the user read an interpreter and a checkout that are in root's home directory.
    return (
        "setpriv", f"--reuid={uid}", f"--regid={uid}", "--clear-groups", "--pdeathsig=KILL",
        "--inh-caps=+dac_read_search", "--ambient-caps=+dac_read_search",
    )


USER = 54321
AS_USER = _as_user(USER)
AS_NOBODY = _as_user(65534)
