"""Refuse the agents and DRBD handlers that cannot work without Pacemaker, and misconfigured DRBD agents."""

from __future__ import annotations

from aisexec.config.amf.building import Builder
from aisexec.config.amf.grammar import Item
from aisexec.config.amf.storage import agent_type
from aisexec.config.types.agents import known_agent
from aisexec.config.types.cluster import Component


def check_agent(item: Item, builder: Builder) -> None:
    """Refuse an agent that needs Pacemaker. Only `aisexec -t` calls this, so the daemon still starts."""
    name = agent_type(item)
    agent = known_agent(name)
    if agent.needs_pacemaker:
        what = f"agent: {name} does not work with aisexec, because it {agent.needs_pacemaker}"
        builder.problems.error(item.where, what, "remove the step")
    elif agent.fences_by_pacemaker:
        what = "agent: dlm_controld would ask Pacemaker to fence a lost node"
        builder.problems.warning(item.where, what, "write agent = ocf:aisexec:dlm")


def check_drbd(item: Item, component: Component, builder: Builder) -> None:
    """Check a step that runs the DRBD agent or mounts a DRBD device."""
    is_agent, parameters = known_agent(agent_type(item)).is_drbd, dict(component.env)
    if is_agent and not component.promotes:
        what = "agent: drbd is never promoted, and does not run on the other node"
        builder.problems.warning(item.where, what, "write standby = all below it")
    if not is_agent and not component.mount[0].startswith("/dev/drbd"):
        return
    if handler := builder.machine.drbd_handler(parameters.get("OCF_RESKEY_drbdconf", "/etc/drbd.conf")):
        what = f"{item.key}: DRBD's handler {handler} does not work with aisexec, because it needs Pacemaker"
        builder.problems.error(item.where, what, "remove the handler; see docs/operating/drbd.md")
