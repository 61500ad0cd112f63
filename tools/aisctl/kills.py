"""Names the stops that have needed a kill while a command was waiting."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import contextmanager

from aisexec_tools.aisctl import output
from aisexec_tools.aisctl.output import CommandError
from aisexec_tools.common.amf.kills import Kills
from libais.amf_admin import Handle


@contextmanager
def naming_kills(amf: Handle, no_wait: bool) -> Iterator[None]:
    """Warn of each kill during the block, also if the command fails: the kill may be the reason."""
    if no_wait:
        yield
        return
    kills = Kills(amf)
    try:
        yield
    except CommandError as error:
        if error.status == output.FAILED:
            _warn(kills)
        raise
    _warn(kills)


def _warn(kills: Kills) -> None:
    for text in kills.warnings():
        output.warn(text)
