"""The list of all services. Adding a service needs no change outside this file and its own package."""

from __future__ import annotations

from collections.abc import Callable

from aisexec.services.base.service import Context, Service
from aisexec.services.configuration.definitions.engine import Definitions
from aisexec.services.configuration.distribution.engine import Distribution
from aisexec.services.configuration.reload import Reload
from aisexec.services.corosync.cfg.engine import Cfg
from aisexec.services.corosync.cmap.engine import Cmap
from aisexec.services.corosync.cpg.engine import Cpg
from aisexec.services.corosync.mon import Mon
from aisexec.services.corosync.pload import Pload
from aisexec.services.corosync.quorum import Quorum
from aisexec.services.corosync.votequorum.engine import VoteQuorum
from aisexec.services.corosync.watchdog.engine import Wd
from aisexec.services.data.ckpt.engine import Ckpt
from aisexec.services.data.clm.engine import Clm
from aisexec.services.data.evs.engine import Evs
from aisexec.services.data.evt.engine import Evt
from aisexec.services.data.kv.engine import KeyValue
from aisexec.services.data.lck.engine import Lck
from aisexec.services.data.msg.engine import Msg
from aisexec.services.disk.engine import DiskMonitor
from aisexec.services.durable.engine import Durable
from aisexec.services.failover.alerts.engine import Alerts
from aisexec.services.failover.amf.engine import Amf
from aisexec.services.fencing.engine import FenceMonitor
from aisexec.services.history.engine import History
from aisexec.services.ledger.engine import Ledger
from aisexec.services.notices.engine import Notices

SERVICES: tuple[type[Service], ...] = (
    Cmap,
    Definitions,
    History,
    Reload,
    Cfg,
    Cpg,
    Quorum,
    Pload,
    Mon,
    Wd,
    FenceMonitor,
    Ledger,
    Durable,
    DiskMonitor,
    Ckpt,
    Evs,
    Clm,
    Evt,
    Lck,
    Msg,
    KeyValue,
    Notices,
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
