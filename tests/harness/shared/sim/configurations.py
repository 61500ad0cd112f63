"""The cmap keys, quorum options and amf.conf texts that many simulated clusters use."""

from __future__ import annotations

from aisexec.config.types.quorum import QuorumOptions
from aisexec.icmap import text

FENCE = {"amf.fence": text("/usr/local/sbin/power-off")}
TWO = QuorumOptions(expected_votes=2, two_node=True, wait_for_all=True)
DB = "service db {\n run = /usr/bin/db\n}\n"
WEB_WITH = "service web {\n run = /usr/sbin/nginx\n%s}\n"
"""A template that takes further lines for the service."""
WEB = WEB_WITH % ""

VM_AGENT = "agent = ocf:sim:VirtualDomain\n stop = 15s"
VM_PROGRAM = "run = /usr/bin/vm"


def service(name, *lines):
    return f"service {name} {{\n" + "".join(f" {line}\n" for line in lines if line) + "}\n"


def service_on(name, nodes, step=""):
    """Return a service on these nodes that runs /bin/NAME, after an optional other step."""
    return f"service {name} {{\n nodes = {nodes}\n {step}\n run = /bin/{name}\n}}\n"


def one_step(name, step, nodes=""):
    """Return a service that has only this step."""
    return f"service {name} {{\n {step}\n {nodes and 'nodes = ' + nodes}\n}}\n"


def pair_service(name, *lines, nodes="alpha beta"):
    """Return a service with these lines, which by default may run only on alpha and beta."""
    return "\n".join((f"service {name} {{", f"nodes = {nodes}", *lines, "}\n"))


ADDED = pair_service("added", "run = /bin/added", nodes="beta alpha")


def conf(**services):
    """Return an amf.conf. Each argument holds the lines of a service, separated by semicolons."""
    bodies = {name: lines.replace(";", "\n") for name, lines in services.items()}
    return "".join(f"service {name} {{\nrun = x\n{body}\n}}\n" for name, body in bodies.items())
