"""An edition of amf.conf as data, and the plan's verbs that edit it.

An edit that does not fit the file changes nothing, so the shrinker can remove any step of a plan.
"""

from __future__ import annotations

from collections.abc import Collection, Mapping, Sequence
from typing import Final, NamedTuple

from aisexec_tools.sim.edits.resources import lines_of, resource_of

NONE: Final = "-"
"""The word for an empty list."""

FILE_VERBS: Final = {
    "conf.add": "SERVICE STEPS: append steps, such as disk1,ip2,data1; they leave their other services",
    "conf.drop": "STEPS: remove steps",
    "conf.swap": "STEP STEP: exchange two steps, or replace one by an unused one or by another spelling",
    "conf.rename": "SERVICE SERVICE: rename the first service",
    "conf.merge": "SERVICE SERVICE: move all steps of the first service to the second",
    "conf.remove": "SERVICE: remove a service",
    "conf.restore": "SERVICE: bring back a service as it was when it left the file",
    "conf.nodes": "SERVICE NODES: set `nodes`, such as 2,1; - removes the line",
    "conf.with": "SERVICE SERVICE: set `with` of the first service; - removes the line",
    "conf.after": "SERVICE SERVICE: set `after` of the first service; - removes the line",
}
"""The usage text of each verb that edits the operator's copy. The edits at time 0 give the first file."""


class Service(NamedTuple):
    steps: tuple[str, ...] = ()
    nodes: tuple[int, ...] = ()
    beside: str = ""
    after: str = ""


Edition = Mapping[str, Service]


def text_of(edition: Edition) -> str:
    """Return an edition as amf.conf."""
    text = ""
    for name, service in edition.items():
        nodes = " ".join(f"node{nodeid}" for nodeid in service.nodes)
        options = {"nodes": nodes, "with": service.beside, "after": service.after}
        lines = [f"{key} = {value}" for key, value in options.items() if value]
        lines += [line for step in service.steps for line in lines_of(step)]
        text += "\n    ".join([f"service {name} {{", *lines]) + "\n}\n"
    return text


def needed_by(edition: Edition, name: str) -> set[str]:
    """Return a service together with those that it runs `with` or `after`, directly or not."""
    if name not in edition:
        return set()
    return {name} | needed_by(edition, edition[name].beside) | needed_by(edition, edition[name].after)


def common_nodes(edition: Edition, name: str, nodes: Collection[int]) -> set[int]:
    """Return those of the nodes that suit all the services that `with` ties to this one."""

    def leader(follower: str) -> str:
        return leader(edition[follower].beside) if edition[follower].beside else follower

    lists = (service.nodes for other, service in edition.items() if leader(other) == leader(name))
    return set(nodes).intersection(*filter(None, lists))


class Draft:
    """The operator's copy of amf.conf. It stays valid, and names no resource twice."""

    def __init__(self, nodes: Collection[int]) -> None:
        self._nodes = nodes
        self.services: dict[str, Service] = {}
        self.removed: dict[str, Service] = {}

    def edit(self, verb: str, arguments: Sequence[str]) -> None:
        """Carry out one of FILE_VERBS. A service that loses its last step is removed."""
        before, self.services = self.services, dict(self.services)
        self._edit(verb.removeprefix("conf."), arguments[0], arguments[-1])
        self._rename({name: name for name, service in self.services.items() if service.steps})
        can_run = all(common_nodes(self.services, name, self._nodes) for name in self.services)
        if not (self.services and can_run):
            self.services = before
        self.removed |= {name: service for name, service in before.items() if name not in self.services}

    def _edit(self, verb: str, first: str, last: str) -> None:
        services = self.services
        match verb:
            case "add":
                self._add(first, last.split(","))
            case "drop":
                self._replace(dict.fromkeys(map(resource_of, first.split(",")), ""))
            case "swap":
                self._replace({resource_of(last): first, resource_of(first): last})
            case "restore" if first in self.removed and first not in services:
                services[first] = self.removed[first]
                self._add(first, self.removed[first].steps)
            case _ if first not in services:
                pass
            case "rename" if last not in services:
                self._rename({name: name for name in services} | {first: last})
            case "merge":
                self._add(last, services[first].steps)
            case "remove":
                del services[first]
            case "nodes":
                listed = map(int, last.split(",")) if last != NONE else ()
                nodes = tuple(nodeid for nodeid in listed if nodeid in self._nodes)
                services[first] = services[first]._replace(nodes=nodes)
            case "with" if first not in needed_by(services, last):
                services[first] = services[first]._replace(beside=last)
            case "after" if first not in needed_by(services, last):
                services[first] = services[first]._replace(after=last)

    def _add(self, name: str, steps: Sequence[str]) -> None:
        self._replace(dict.fromkeys(map(resource_of, steps), ""))
        service = self.services.get(name, Service())
        self.services[name] = service._replace(steps=(*service.steps, *steps))

    def _replace(self, replacements: Mapping[str, str]) -> None:
        """Replace the steps of some resources. An empty replacement removes the step."""
        for name, service in self.services.items():
            steps = (replacements.get(resource_of(step), step) for step in service.steps)
            self.services[name] = service._replace(steps=tuple(filter(None, steps)))

    def _rename(self, names: Mapping[str, str]) -> None:
        """Rename the services and the references to them. Those without a new name are removed."""
        self.services = {
            names[name]: old._replace(beside=names.get(old.beside, ""), after=names.get(old.after, ""))
            for name, old in self.services.items()
            if name in names
        }
