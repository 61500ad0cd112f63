"""The list of all services. Adding a service needs no change outside this file and its own package."""

from __future__ import annotations

from collections.abc import Callable

from aisexec.services.alerts.engine import Alerts
from aisexec.services.amf.engine import Amf
from aisexec.services.base import Context, Service
from aisexec.services.cfg.engine import Cfg
from aisexec.services.ckpt.engine import Ckpt
from aisexec.services.clm.engine import Clm
from aisexec.services.cmap.engine import Cmap
from aisexec.services.cpg.engine import Cpg
from aisexec.services.definitions.engine import Definitions
from aisexec.services.distribution.engine import Distribution
from aisexec.services.durable.engine import Durable
from aisexec.services.evs.engine import Evs
from aisexec.services.evt.engine import Evt
from aisexec.services.kv.engine import KeyValue
from aisexec.services.lck.engine import Lck
from aisexec.services.ledger.engine import Ledger
from aisexec.services.mon import Mon
from aisexec.services.msg.engine import Msg
from aisexec.services.pload import Pload
from aisexec.services.quorum import Quorum
from aisexec.services.reload import Reload
from aisexec.services.votequorum.engine import VoteQuorum
from aisexec.services.watchdog.engine import Wd

SERVICES: tuple[type[Service], ...] = (
    Cmap,
    Definitions,
    Reload,
    Cfg,
    Cpg,
    Quorum,
    Pload,
    Mon,
    Wd,
    Ledger,
    Durable,
    Ckpt,
    Evs,
    Clm,
    Evt,
    Lck,
    Msg,
    KeyValue,
    Amf,
    Alerts,
    Distribution,
    VoteQuorum,
)
"""The services in the order in which they get each event. Each comes after those that it uses."""


def make_services(context_for: Callable[[str], Context]) -> dict[int, Service]:
    """Create the services of one node, by id. `context_for` returns the context for a subsystem tag."""
    made: dict[int, Service] = {}
    for kind in SERVICES:
        engine = kind.create(context_for(kind.subsystem), made)
        if engine is not None:
            made[kind.id] = engine
    return made
