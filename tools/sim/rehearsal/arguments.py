"""Parses `--together` and `--takes`, which describe what the configuration files do not."""

from __future__ import annotations

import re
from collections.abc import Sequence
from typing import Final

from aisexec_tools.sim.rehearsal.failures import Failure
from aisexec_tools.sim.rehearsal.model import ClusterModel
from aisexec_tools.sim.rehearsal.rehearsal import by_name
from aisexec_tools.sim.rehearsal.scenario import Durations

LINK: Final = re.compile(r"ring(\d)(?:_addr)?")
TIME: Final = re.compile(r"(start|stop)=(\d+(?:\.\d+)?)(ms|s|min)?")
UNITS: Final = {None: 1.0, "ms": 0.001, "s": 1.0, "min": 60.0}


def switches(texts: Sequence[str], model: ClusterModel) -> list[Failure]:
    """Return the switch and uplink failures that `--together` implies. Raises ValueError."""
    found = []
    known, links = by_name(model), {link.number for link in model.links}
    for text in texts:
        words = text.replace(",", " ").split()
        numbers = [int(match[1]) for word in words if (match := LINK.fullmatch(word)) and word not in known]
        names = [word for word in words if word in known or not LINK.fullmatch(word)]
        unknown = [name for name in names if name not in known]
        if unknown:
            raise ValueError(
                f"--together: unknown node {unknown[0]}; choose from {', '.join(model.names.values())}"
            )
        nodes = tuple(dict.fromkeys(known[name] for name in names))
        if len(nodes) < 2:
            raise ValueError(f'--together "{text}": name at least two nodes, in quotes')
        if missing := [number for number in numbers if number not in links]:
            raise ValueError(f"--together: no node has a ring{missing[0]}_addr")
        for link in numbers or [min(links)]:
            found += [Failure("switch", nodes, link=link)]
            found += [Failure("uplink", nodes, link=link)] * (len(nodes) < len(model.names))
    return found


def durations(texts: Sequence[str], model: ClusterModel) -> tuple[Durations, ...]:
    """Return the start and stop times that `--takes` gives. Raises ValueError."""
    known = [group.label for group in model.simulated]
    found = []
    for text in texts:
        service, *words = text.split() or [""]
        if service not in known:
            raise ValueError(f"--takes: unknown service {service}; choose from {', '.join(known)}")
        times = [TIME.fullmatch(word) for word in words]
        if not times or None in times:
            raise ValueError(f'--takes "{text}": write it as "{service} start=20s stop=5s", in quotes')
        values = {match[1]: float(match[2]) * UNITS[match[3]] for match in times if match}
        found.append(Durations(service, **values))
    return tuple(found)
