"""Read a Pacemaker configuration in any of its forms into one tree with the tags and attributes of the CIB.

The root is `cib`, with one `configuration` below it. The readers drop nothing:

* A word or line that a reader does not understand is an unclaimed `unknown` element, below the element in
  whose text it stands.
* Where a form does not say what the CIB said, the reader records a difference or a refusal on the element.
* Input that is no part of the CIB, such as a shell prompt, is a `remark` element with its outcome recorded.

The text forms give many elements no id, and the readers do not invent any.
"""

from __future__ import annotations

import re
from typing import Final

from aisexec_tools.importing.accounting import Element
from aisexec_tools.importing.pacemaker_forms.cib import read_cib, xml_start
from aisexec_tools.importing.pacemaker_forms.crmsh import read_crmsh
from aisexec_tools.importing.pacemaker_forms.pcs import read_pcs
from aisexec_tools.importing.reading import UnreadableError

__all__ = ["is_xml", "read", "read_cib", "read_crmsh", "read_pcs"]

_PCS: Final = re.compile(
    r"^[^\S\n]*(?:Cluster Name:|(?:Corosync|Pacemaker) Nodes:|Resources:|Stonith Devices:"
    r"|(?:Resource|Group|Clone|Master|Bundle):[^\S\n])",
    re.M,
)
_CRMSH: Final = re.compile(r"\b(?:primitive|group|ms|clone|property|node|rsc_defaults)[^\S\n]+\S|\bxml <")
_COMMENT: Final = re.compile(r"^[^\S\n]*#.*", re.M)
_PCS_COMMAND: Final = re.compile(
    r"(?:^|[\s/])pcs[^\S\n]+(?:-f|--\w|(?:resource|stonith|constraint|property|cluster)\b)", re.M
)
_CRMSH_RESOURCE: Final = re.compile(r"^[^\S\n]*(?:(?:sudo )?crm configure )?primitive[^\S\n]", re.M)


def is_xml(text: str) -> bool:
    """Return True if the text is XML, possibly below a few other lines."""
    return xml_start(text) is not None


def read(text: str, file: str) -> Element:
    """Recognise the form of the text and read it. Raise UnreadableError if it is invalid or unknown."""
    if is_xml(text):
        return read_cib(text, file)
    if _PCS.search(text):
        return read_pcs(text, file)
    statements = _COMMENT.sub("", text)
    if (command := _PCS_COMMAND.search(statements)) and not _CRMSH_RESOURCE.search(statements):
        raise UnreadableError(
            statements.count("\n", 0, command.end()) + 1,
            "this is a script of pcs commands, which the import does not run",
            "import the configuration that it has created: pcs cluster cib > cib.xml",
        )
    if _CRMSH.search(statements):
        return read_crmsh(text, file)
    raise UnreadableError(
        0, "this is not a Pacemaker or keepalived configuration",
        "save one: cibadmin -Q, pcs config, crm configure show, or keepalived.conf",
    )  # fmt: skip
