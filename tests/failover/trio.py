"""Three machines with one virtual IP, which aisexec's fast profile or keepalived's defaults manage.

The web server runs on every machine, so only the address moves.
"""

from __future__ import annotations

import random
import time
from abc import ABC, abstractmethod
from collections.abc import Iterator
from contextlib import closing, contextmanager
from pathlib import Path

from aisexec_tools.aisctl.init import TIMING
from tests.drop_in.cluster import ClusterNode, DropInCluster
from tests.failover.pair import PORT, RECOVERY_TIMEOUT, START, VIRTUAL, WEB
from tests.harness.answers import Observer, longest_outage
from tests.harness.config_file import Settings
from tests.harness.wait import wait_until

FAST_PROFILE: dict[str, object] = {"token": 400, "token_coefficient": 0}
"""The totem keys of the fast profile in docs/operating/tuning.md."""

PROFILES: dict[str, dict[str, object]] = {"init": dict(TIMING), "fast": FAST_PROFILE}
"""The totem keys that `aisctl init` writes for three nodes, and those of the fast profile."""

STEADY = 5.0
"""The seconds for which one node must have answered before a fault. keepalived's elections are shorter."""

KEEPALIVED = """\
vrrp_instance web {{
    interface eth0
    virtual_router_id 51
    virtual_ipaddress {{
        {address}/24
    }}
}}
"""


class Trio(ABC):
    """The three machines, and a client host that polls the virtual IP."""

    def __init__(self, cluster: DropInCluster, observer: Observer) -> None:
        self.cluster = cluster
        self.observer = observer

    @classmethod
    @contextmanager
    def running(cls, directory: Path, totem: dict[str, object] = FAST_PROFILE) -> Iterator[Trio]:
        """Start the machines, and wait until one of them keeps the address."""
        with DropInCluster("aaa", directory / "cluster", Settings(totem=totem)) as cluster:
            client = cluster.network.add_host(9)
            with closing(Observer(client, [VIRTUAL], PORT, directory / "answers")) as observer:
                trio = cls(cluster, observer)
                for node in cluster.nodes.values():
                    node.machine.boot()
                    node.machine.daemon([*WEB.split(), "serve", str(PORT)], "web")
                trio.begin()
                cluster.wait_for(trio.is_steady, START, "one node keeps the address")
                yield trio

    @abstractmethod
    def begin(self) -> None:
        """Configure and start the manager on all machines."""

    def is_steady(self) -> bool:
        """Return true if one and the same node has answered for the last `STEADY` seconds."""
        since, answers = time.monotonic() - STEADY, self.observer.answers()
        nodes = {one.node for one in answers if one.received > since}
        return len(nodes) == 1 and answers[0].received < since

    @property
    def active(self) -> ClusterNode:
        """The node that answered last."""
        name = self.observer.answers()[-1].node
        return next(node for node in self.cluster.nodes.values() if node.name == name)

    def outage_of_power_loss(self) -> float:
        """Power the active node off, and return the seconds until another node answers."""
        # keepalived's time depends on how long ago it sent its last advertisement, which it does every
        # second.
        time.sleep(random.random())
        lost, before = self.active, len(self.observer.answers())
        self.cluster.network.unplug(lost.nodeid)
        lost.machine.switch_off()
        wait_until(lambda: self.active is not lost, RECOVERY_TIMEOUT, "another node answers", poll=0.2)
        return longest_outage(self.observer.answers()[before - 1 :])


class OurTrio(Trio):
    """A trio that aisexec manages, with its default scheduling priority."""

    def begin(self) -> None:
        for node in self.cluster.nodes.values():
            services = f"service web {{\n    address = {VIRTUAL}/24\n}}\n"
            node.machine.path("etc/corosync/amf.conf").write_text(services)
        self.cluster.start()


class KeepalivedTrio(Trio):
    """A trio that keepalived manages, with its default priority and advertisement interval."""

    def begin(self) -> None:
        for node in self.cluster.nodes.values():
            node.machine.path("run/keepalived.conf").write_text(KEEPALIVED.format(address=VIRTUAL))
            options = ["--dont-fork", "--log-console", "--no-syslog", "--use-file=/run/keepalived.conf"]
            node.machine.daemon(["keepalived", *options], "executive")
