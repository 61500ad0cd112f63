"""What aisexec knows about single OCF agents, beyond what their metadata says.

The guard and the commands that agents call do not import this package. So guard/core/delegated_disks.py
names Filesystem and ZFS itself, and libais/ocf/command.py names pgsql. The importer knows which agents
it converts to steps of other kinds.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Final

from aisexec_ipc.structure import NamedTuple


class KnownAgent(NamedTuple):
    """The traits of an agent. The defaults describe an unknown one."""

    takes_node_list: bool = False
    """True if the agent's parameter `node_list` must name all nodes that have a replica."""
    has_relay_log: bool = False
    """True if a replica's monitor can fail because of its primary's crash, and a restart discards writes."""
    applies_in_post_demote: bool = False
    """True if a replica may have unapplied writes until its post-demote action has ended."""
    elects_by_gtid: bool = False
    """True if the agent has an election by GTID, which the cluster replaces with its own."""
    refusal: str = ""
    """The exit reason of a promote action that refuses a switchover, because writes may be missing."""
    usual_scores: tuple[str, ...] = ()
    """The promotion score that the agent gives its primary, and the highest that it gives a replica."""
    provides_storage: bool = False
    """True if the agent creates, attaches or reserves a block device, or provides the locks for one."""
    mounts_device: bool = False
    """True if the agent mounts its parameter `device` on `directory`."""
    imports_pool: bool = False
    """True if the agent imports the ZFS pool in its parameter `pool`."""
    creates_link: bool = False
    """True if the agent creates the symbolic link in its parameter `link`."""
    adds_address: bool = False
    """True if the agent adds the virtual IP in its parameter `ip`."""
    sets_route_source: bool = False
    """True if the agent makes its parameter `ipaddress` the source of routes."""
    is_drbd: bool = False
    """True if the agent must be promoted, and runs the handlers in DRBD's configuration."""
    fences_by_pacemaker: bool = False
    """True if the agent starts a dlm_controld that asks Pacemaker to fence a lost node."""
    needs_pacemaker: str = ""
    """What the agent does that needs more of Pacemaker than aisexec's commands provide."""


UNKNOWN_AGENT: Final = KnownAgent()

_PLAIN_STORAGE: Final = (
    "LVM", "LVM-activate", "lvmlockd", "clvm", "dlm", "o2cb", "Raid1", "mdraid", "crypt", "vdo-vol", "iscsi",
    "rbd", "sfex", "sg_persist", "mpathpersist", "scsi2reservation", "LinuxSCSI", "ManageRAID", "ServeRAID",
    "ICP", "EvmsSCC", "Evmsd", "gcp-pd-move", "openstack-cinder-volume",
)  # fmt: skip

KNOWN_AGENTS: Final[Mapping[str, KnownAgent]] = {
    "mariadb": KnownAgent(
        takes_node_list=True, has_relay_log=True, applies_in_post_demote=True, elects_by_gtid=True
    ),
    "mysql": KnownAgent(applies_in_post_demote=True),
    "pgsql": KnownAgent(takes_node_list=True, usual_scores=("1000", "100")),
    "pgsqlms": KnownAgent(refusal="Switchover has been canceled", usual_scores=("1001", "1000")),
    "Stateful": KnownAgent(usual_scores=("10", "5")),
    "drbd": KnownAgent(provides_storage=True, is_drbd=True),
    "controld": KnownAgent(provides_storage=True, fences_by_pacemaker=True),
    "ZFS": KnownAgent(provides_storage=True, imports_pool=True),
    **dict.fromkeys(_PLAIN_STORAGE, KnownAgent(provides_storage=True)),
    "Filesystem": KnownAgent(mounts_device=True),
    "symlink": KnownAgent(creates_link=True),
    "IPaddr": KnownAgent(adds_address=True),
    "IPaddr2": KnownAgent(adds_address=True),
    "IPsrcaddr": KnownAgent(sets_route_source=True),
    "drbd-attr": KnownAgent(needs_pacemaker="searches Pacemaker's CIB with cibadmin"),
    "azure-events": KnownAgent(needs_pacemaker="reads Pacemaker's operation history"),
    "azure-events-az": KnownAgent(needs_pacemaker="reads Pacemaker's operation history"),
}
"""The agents by type, which is the name of their file."""


def known_agent(name: str) -> KnownAgent:
    """Return the traits of an agent type, such as `drbd`."""
    return KNOWN_AGENTS.get(name, UNKNOWN_AGENT)


def agent_in(path: str) -> KnownAgent:
    """Return the traits of the agent in a file, under any provider, because users patch copies of agents."""
    agent = known_agent(path.rpartition("/")[2])
    # This trait decides a step's resource key, which must be the same in all releases (see resources.py).
    return agent._replace(adds_address=False) if is_copy(path) else agent


def is_copy(path: str) -> bool:
    """Return True if an agent is not under the provider of the package resource-agents."""
    return not path.rpartition("/")[0].endswith("/heartbeat")
