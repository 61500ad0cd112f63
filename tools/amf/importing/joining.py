"""Merge services that are both colocated and ordered into one service with several steps."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Sequence

from .services import Service


def join(services: Sequence[Service]) -> list[Service]:
    """Merge each such chain into one service, unless another service depends on only part of it."""
    there = {service.name: service for service in services}
    users: dict[str, set[str]] = defaultdict(set)
    for service in services:
        for name in (*service.beside, *service.behind):
            users[name].add(service.name)
    names: dict[str, str] = {}
    """New names of the merged services that are named after their first part."""
    for service in services:
        while service.name in there:
            parts = (there[name] for name in service.beside if name in service.behind and name in there)
            first = next((one for one in parts if _fits(one, service, users[one.name])), None)
            if first is None:
                break
            if all(step.key == "address" for step in service.steps):
                names[service.name] = first.name
            _put_before(first, service, names.get(service.name, ""))
            del there[first.name]
            for name in (*first.beside, *first.behind):
                users[name] = users[name] - {first.name} | {service.name}
    for service in there.values():
        service.name = names.get(service.name, service.name)
        for others in (service.beside, service.behind):
            others[:] = [names.get(name, name) for name in others]
    return list(there.values())


def _fits(first: Service, service: Service, users: set[str]) -> bool:
    """Return True if `first` can become the leading steps of `service`."""
    return (
        users == {service.name}
        and not (first.copies or service.copies or first.left_out or service.left_out)
        and not any("promoted" in step.lines for step in first.steps)  # on several nodes
        and not (first.nodes and service.nodes and first.nodes != service.nodes)
        and service.name not in (*first.beside, *first.behind)
    )


def _put_before(first: Service, service: Service, called: str) -> None:
    gone = service.name if called == first.name else first.name
    service.steps = first.steps + service.steps
    service.notes += [f"{gone} was a separate, colocated resource", *first.notes]
    service.nodes = service.nodes or first.nodes
    for names, more in ((service.beside, first.beside), (service.behind, first.behind)):
        names[:] = dict.fromkeys([name for name in names if name != first.name] + more)
