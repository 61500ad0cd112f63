"""The exclusive resources and the replicated data of an edited cluster, each with several spellings.

A plan names a step by its resource, such as `disk1`, or by another spelling of it, such as `disk1:2`.
"""

from __future__ import annotations

from typing import Final

AGENT: Final = "Machine"

STOP_TIMEOUT: Final = 4
"""The stop timeout of each unit, agent and program, in seconds."""

_SPELLINGS: Final = {
    "disk": ("/dev/sdb#", "UUID=0000-000#", "/dev/disk/by-id/wwn-#", "LABEL=data#"),
    "ip": ("192.0.2.#/24", "192.0.2.#/25"),
    "unit": ("server#.service", "server#"),
    "vm": ("port=#", "port=# config=other"),
    "program": ("/bin/program#", "/bin/program# -v"),
    "data": ("port=#", "port=# config=other"),
}

_LINES: Final = {
    "disk": "mount = {spelling} /srv/{resource}",
    "ip": "address = {spelling}",
    "unit": "unit = {spelling}",
    "vm": f"agent = ocf:sim:{AGENT} {{spelling}}",
    "program": "run = {spelling}",
    "data": "agent = ocf:sim:Database {spelling}",
}

_ELECTED: Final = {
    "data4": "port=4 writer=1",
    "data4:1": "port=4 writer=1 config=other",
    "data5": "port=5",
    "data6": "port=6 empty=1",
}
"""The data of the electing agent: with a writer, without one, and of fresh servers."""

STEPS: Final = {
    f"{kind}{number}" + f":{place}" * bool(place): spelling.replace("#", number)
    for kind, spellings in _SPELLINGS.items()
    for number in "123"
    for place, spelling in enumerate(spellings)
} | _ELECTED
"""How amf.conf spells the resource of each step."""

RESOURCES: Final = tuple(step for step in STEPS if ":" not in step and not step.startswith("data"))
"""The exclusive resources. Data is none, because each node has a replica of it."""


def resource_of(step: str) -> str:
    return step.partition(":")[0]


def kind_of(step: str) -> str:
    return resource_of(step)[:-1]


def lines_of(step: str) -> list[str]:
    """Return the lines of a step in amf.conf."""
    line = _LINES[kind_of(step)].format(spelling=STEPS[step], resource=resource_of(step))
    if step in _ELECTED:
        line = f"agent = ocf:heartbeat:mariadb {STEPS[step]}"
    if kind_of(step) == "data":
        return [line, "standby = all"]
    return [line] if kind_of(step) in ("ip", "disk") else [line, f"stop = {STOP_TIMEOUT}s"]
