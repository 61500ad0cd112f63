"""Searches DRBD's configuration for handlers that need Pacemaker, and for resources that can lose commits.

drbd.conf(5) describes the syntax.
"""

from __future__ import annotations

import os
import re
from collections.abc import Iterator
from typing import Final

from aisexec.config.limits import FILE_SIZE_MAX

FILES_MAX: Final = 1000
"""The most files that are searched. Any further files are left unchecked."""

DEPTH_MAX: Final = 16
"""The deepest section that is read. DRBD's own are nested five deep."""

_INCLUDE: Final = re.compile(r'\binclude\s+"?([^";]+)')
_HANDLER: Final = re.compile(r"\b(?:crm-(?:un)?fence-peer[\w.]*|stonith_admin-fence-peer[\w.]*)")
_TOKEN: Final = re.compile(r'#.*|"(?:\\.|[^"\\])*"|[{};]|[^\s{};"#]+')

Section = tuple[str, ...]
"""The words before a section's brace."""
Statement = tuple[tuple[Section, ...], list[str]]
"""The sections around a statement, the outermost first, and its words."""


def pacemaker_handler(path: str) -> str:
    """Return the name and place of such a handler in a file or in those that it includes, or ""."""
    for file in _files(path):
        for number, line in enumerate(_text(file).splitlines(), start=1):
            if found := _HANDLER.search(line.partition("#")[0]):
                return f"{found[0]} ({file}:{number})"
    return ""


def lost_commits_risk(path: str, subject: str) -> str:
    """Return why a primary would commit without its peer, or "". `subject` is a resource or a device."""
    common: list[Statement] = []
    resources: dict[str, list[Statement]] = {}
    for file in _files(path):
        for sections, words in _statements(file):
            if sections[:1] == (("common",),):
                common.append((sections, words))
            elif sections and sections[0][:1] == ("resource",):
                own = resources.setdefault(sections[0][-1], [])
                own.append((sections, words))
                if words[0] == "template-file":  # it takes the place of the section `common`
                    own[:0] = _statements(os.path.join(os.path.dirname(file), words[-1]))
    named = [name for name, own in resources.items() if subject in (name, *_devices(name, own, subject))]
    if not named:
        return f"{path} does not define {subject}, so DRBD's protection is unknown"
    risks = ((name, _risk([*common, *resources[name]])) for name in named)
    return next((f"DRBD's resource {name} {risk}" for name, risk in risks if risk), "")


def _risk(statements: list[Statement]) -> str:
    values = {words[0]: words[-1] for _, words in statements if len(words) > 1}
    hosts, voters = _count_hosts(statements)
    if protocol := _asynchronous_protocol(statements, hosts):
        return f"has protocol {protocol}, which does not wait for the peer's disk"
    quorum = values.get("quorum", "off")
    has_quorum = quorum not in ("off", "0")
    redundancy = values.get("quorum-minimum-redundancy", "off")
    if has_quorum and (_is_majority(quorum, voters) or _is_majority(redundancy, voters)):
        return ""
    handler = values.get("fence-peer", "")
    if not handler or _HANDLER.search(handler):
        if not has_quorum:
            return "has neither a fence-peer handler for aisexec nor quorum"
        return f"has `quorum {quorum};`, which is no majority of its nodes with a disk"
    # Only this policy holds the writes back until the handler has succeeded.
    return "" if values.get("fencing") == "resource-and-stonith" else "lacks `fencing resource-and-stonith;`"


def _count_hosts(statements: list[Statement]) -> tuple[int, int]:
    """Return the number of a resource's nodes, and of those with a disk, which vote. Each is at least 2."""
    sections = {section for around, _ in statements for section in around}
    hosts = {section for section in sections if section[:1] in (("on",), ("floating",))}
    hosts |= {tuple(words) for _, words in statements if words[0] == "floating"}
    disks = [(around, words[-1]) for around, words in statements if words[0] == "disk"]
    diskless = {section for around, disk in disks if disk == "none" for section in around}
    diskless -= {section for around, disk in disks if disk != "none" for section in around}
    return max(2, len(hosts)), max(2, len(hosts - diskless))


def _is_majority(setting: str, hosts: int) -> bool:
    return 2 * int(setting[:9]) > hosts if setting.isdecimal() else setting != "off"


def _asynchronous_protocol(statements: list[Statement], hosts: int) -> str:
    """Return A or B if no connection has protocol C. A further one may lead to a remote site."""
    default = "C"
    of_connections = []
    for sections, words in statements:
        kinds = {word for section in sections for word in section[:1]}
        if "stacked-on-top-of" in kinds:  # the lower resource mirrors the disk within the cluster
            return ""
        if words[0] == "protocol" and kinds.isdisjoint(("connection", "connection-mesh")):
            default = words[-1].upper()
        elif words[0] == "protocol":
            of_connections.append(words[-1].upper())
    protocols = of_connections if of_connections and hosts == 2 else [*of_connections, default]
    return "" if "C" in protocols else protocols[0]


def _devices(resource: str, statements: list[Statement], wanted: str) -> Iterator[str]:
    """Yield the paths of a resource's devices, including `wanted` if it is one of udev's links."""
    if f"{wanted}/".startswith(f"/dev/drbd/by-res/{resource}/"):
        yield wanted
    for _, words in statements:
        if words[0] == "device":
            yield from (f"/dev/drbd{word}" if word.isdecimal() else word for word in words[1:])
        elif words[0] == "disk":
            yield words[-1].replace("/dev/", "/dev/drbd/by-disk/", 1)


def _statements(file: str) -> Iterator[Statement]:
    sections: list[Section] = []
    words: list[str] = []
    for token in _TOKEN.findall(_text(file)):
        if token == "{":
            sections.append(tuple(words))
        elif token == "}":
            del sections[-1:]
        elif token != ";":
            words += [] if token.startswith("#") else [token.strip('"')]
            continue
        elif words and len(sections) <= DEPTH_MAX and all(one[:1] != ("skip",) for one in sections):
            yield tuple(sections), words
        words = []


def _files(path: str) -> list[str]:
    """Return a file and those that it includes."""
    import glob  # only a thorough check needs it, so a normal start does not pay for it

    files = [] if "\0" in path else [os.path.realpath(path)]
    for file in files:  # the list grows by the included files
        for line in _text(file).splitlines():
            for pattern in _INCLUDE.findall(line.partition("#")[0]):
                matches = sorted(glob.glob(os.path.join(os.path.dirname(file), pattern.strip())))
                new = [one for one in map(os.path.realpath, matches) if one not in files]
                files += new[: FILES_MAX - len(files)]
    return files


def _text(path: str) -> str:
    if not os.path.isfile(path):
        return ""
    try:
        with open(path, encoding="utf-8", errors="replace") as file:
            return file.read(FILE_SIZE_MAX).replace("\0", "")
    except OSError:
        return ""
