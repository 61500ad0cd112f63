"""Object to an IPsrcaddr agent whose address is an `address` step.

The guard can remove such an address before the agent has stopped. The kernel then deletes every route that
has the address as its source, which cuts the node off.
"""

from __future__ import annotations

import re
from typing import Final

from aisexec.config.amf.building import Builder
from aisexec.config.amf.grammar import Block
from aisexec.config.amf.storage import agent_type
from aisexec.config.types.agents import known_agent

_SOURCE: Final = re.compile(r"""\bipaddress=["']?([\da-fA-F.:]+)""")


def check_route_sources(root: Block, builder: Builder) -> None:
    """Check the agents of all services, because the address may belong to another service."""
    items = (item for service in root.named("service") for item in service.items)
    for item in items:
        if known_agent(agent_type(item)).sets_route_source and (found := _SOURCE.search(item.value)):
            source = found[1].lower()
            components = (component for unit in builder.units for component in unit.components)
            if any(component.address.partition("/")[0] == source for component in components):
                what = (
                    f"agent: the address step can remove {source} before IPsrcaddr has stopped, and the node"
                    " then loses its routes"
                )
                write = f"replace that step with agent = ocf:heartbeat:IPaddr2 ip={source}, before IPsrcaddr"
                builder.problems.objection(item.where, what, write)
