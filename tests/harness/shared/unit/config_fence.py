"""Builds and checks the fence settings of corosync.conf against a sample agent's metadata."""

from __future__ import annotations

from aisexec.config.amf.fence import check_fence
from aisexec.config.grammar import parse
from aisexec.config.machine import Machine
from aisexec.config.schema import validate

METADATA = """<?xml version="1.0" ?>
<resource-agent name="fence_example" shortdesc="An agent" >
<parameters>
\t<parameter name="action" unique="0" required="1">
\t<parameter name="plug" unique="0" required="1" obsoletes="port">
\t<parameter name="port" unique="0" required="1" deprecated="1">
\t<parameter name="username" unique="0" required="0" obsoletes="login">
</parameters>
</resource-agent>
"""

NODES = "".join(f"node {{\nring0_addr: 192.0.2.{n}\nname: n{n}\nnodeid: {n}\n}}\n" for n in (1, 2))


def device(name, agent="fence_example", *lines):
    return "\n".join(("fence_device {", f"name: {name}", f"agent: {agent}", *lines, "}\n"))


def checked(amf, nodes=NODES, **machine):
    """Return the values of a file with this section `amf`, and the texts of all its problems."""
    tree, problems = parse(
        f"amf {{\n{amf}\n}}\nnodelist {{\n{nodes}}}\ntotem {{\nversion: 2\n}}\n".encode(), "c"
    )
    root, wrong = validate(tree)
    problems.found += wrong.found
    check_fence(root, Machine(**{"describe_agent": lambda program: METADATA, **machine}), problems)
    return root, [str(problem) for problem in problems.found]
