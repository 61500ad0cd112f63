"""Finds the URLs that a service's checks ask, in the amf.conf that this node's daemon uses."""

from __future__ import annotations

from typing import NamedTuple

from aisexec.config.amf.grammar import parse
from aisexec.config.amf.secrets import shown_url
from aisexec.config.load import as_bytes
from aisexec.config.problems import Problems
from aisexec.config.types.options import AMF_CONF
from aisexec_tools.aisctl.files_client import Files
from libais import errors


class CheckUrl(NamedTuple):
    """A check's URL, without its login and query."""

    url: str
    node_check: str | None
    """The name of the node check, or None for the check of a step."""

    @property
    def line(self) -> str:
        return f"Node check {self.node_check}: {self.url}" if self.node_check else f"Check: {self.url}"


def check_urls(service: str) -> list[CheckUrl]:
    """Return the URLs of the steps' checks, and then those of the service's node checks."""
    blocks = parse(_text_in_use(), AMF_CONF, Problems()).blocks
    own = [block for block in blocks if (block.word, block.name) == ("service", service)]
    lines = [item.value for block in own for item in block.items if item.key == "node_checks"]
    names = " ".join(lines).replace(",", " ").split()
    node_checks = [block for block in blocks if block.word == "node_check" and block.name in names]
    return [
        CheckUrl(url, block.name if block.word == "node_check" else None)
        for block in (*own, *node_checks)
        for item in block.items
        if (url := shown_url(block, item))
    ]


def _text_in_use() -> bytes:
    """Return amf.conf, or nothing if this user may not read it or the cluster uses other definitions."""
    try:
        with Files(retry_for=0.0) as files:
            text = dict(files.state().files)[AMF_CONF] if files.in_use().uses_amf_conf else None
    except errors.CsException:
        return b""
    return as_bytes(text) or b""
