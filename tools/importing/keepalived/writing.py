"""Write the services and node checks of a keepalived import, with the report in the first comments."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final

from aisexec.config.amf.node_checks import NODE_CHECKS_MAX
from aisexec.config.limits import FILE_SIZE_MAX
from aisexec_tools.importing.accounting import Finding, Outcome
from aisexec_tools.importing.keepalived.instances import Service
from aisexec_tools.importing.keepalived.trackers import Check
from aisexec_tools.importing.reading import UnreadableError
from aisexec_tools.importing.translation.draft import Block, Draft, comment

REMARKS_MAX: Final = 200
"""The most findings that the comments list, so that the file stays below the daemon's limit."""


def body(draft: Draft, services: Sequence[Service]) -> str:
    """Add the node checks above the services, and return the text of all blocks."""
    users: dict[Check, list[Service]] = {}
    for service in services:
        for check in service.checks:
            users.setdefault(check, []).append(service)
    if len(users) > NODE_CHECKS_MAX:
        raise UnreadableError(0, f"more than {NODE_CHECKS_MAX} node checks are needed", "combine some")
    blocks: dict[Check, Block] = {}
    for check, found in users.items():
        blocks[check] = draft.add("node_check", check.name, check.definition or found[0].owners[0])
        blocks[check].lines = check.lines()
        if all(service.block.left_out for service in found):
            blocks[check].left_out = "its services are commented out"
    for service in services:
        for check in service.checks:
            service.block.relate("node_checks", blocks[check])
    draft.blocks.sort(key=lambda block: block.word == "service")
    return draft.finish()


def with_report(text: str, file: str, findings: Sequence[Finding], notes: Sequence[str]) -> str:
    """Return the whole amf.conf. Raise UnreadableError if it is too large for the daemon."""
    remarks = [one for one in findings if one.outcome >= Outcome.DIFFERENT]
    remarks.sort(key=lambda one: -one.outcome)
    items = [str(one) for one in remarks[:REMARKS_MAX]]
    if len(remarks) > REMARKS_MAX:
        items.append(f"{len(remarks) - REMARKS_MAX} more, which the command's report lists")
    header = [
        *comment(f"Generated from {file} by 'aisctl config import'."),
        "# Check it before use: aisctl config check FILE",
        "#",
        "# Not converted, or with a different meaning in aisexec:",
        *(line for item in (*items, *notes) for line in comment(f"- {item}", "  ")),
    ]
    text = "".join(f"{line}\n" for line in header) + text
    if len(text.encode()) > FILE_SIZE_MAX:
        what = f"the resulting amf.conf would have more than {FILE_SIZE_MAX} bytes"
        raise UnreadableError(0, what, "import the file in parts")
    return text
