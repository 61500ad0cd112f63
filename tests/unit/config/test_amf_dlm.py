"""The configurations in which DLM may run, starting from the one in docs/operating/gfs2.md."""

from __future__ import annotations

from dataclasses import replace
from pathlib import Path

import pytest

from tests.harness.pages import ROOT, blocks
from tests.unit.config.support import addresses_list, configure, machine, messages

BLOCKS = [block.text for block in blocks([ROOT / "docs/operating/gfs2.md"])]
SERVICES = BLOCKS[-1]
QUORUM = "quorum {\nprovider: corosync_votequorum\n}\n"
FENCE = "amf {\nfence: /usr/local/sbin/power-off\n}\n"
DISK = "amf {\nfence_device {\nname: disk\nagent: fence_scsi devices=/dev/sdb\n}\n}\n"
SECOND = "service more {\nagent = ocf:aisexec:dlm\n}\n"


def problems(tmp_path: Path, sections: str, services: str = SERVICES, **facts: object) -> list[str]:
    (tmp_path / "amf.conf").write_text(services)
    return messages(configure(tmp_path, rest=addresses_list(3) + sections), replace(machine(), **facts))


@pytest.mark.parametrize(
    ("sections", "services", "expected"),
    [
        (QUORUM, SERVICES, "needs fencing that powers off 192.0.2.1, 192.0.2.2, 192.0.2.3"),
        (QUORUM + DISK, SERVICES, "needs fencing that powers off"),
        (QUORUM + FENCE.replace("}", "fence_required: no\n}"), SERVICES, "a lease does not stop the kernel"),
        (FENCE, SERVICES, "needs a quorum provider"),
        (QUORUM + FENCE, f"{SERVICES}\n{SECOND}", "must be in one service"),
        (QUORUM + FENCE, SECOND.replace("dlm", "dlm args=-q0"), "dlm has no parameters"),
    ],
    ids=["no fence", "storage fence", "optional fence", "no quorum", "two services", "parameter"],
)
def test_unsafe_configuration_is_reported(
    tmp_path: Path, sections: str, services: str, expected: str
) -> None:
    assert sum(expected in one for one in problems(tmp_path, sections, services)) == 1


def test_page_is_valid_and_needs_dlm_controld_but_no_agent_file(tmp_path: Path) -> None:
    assert SERVICES.count("service ") == 2
    assert problems(tmp_path, QUORUM + FENCE) == []
    found = problems(
        tmp_path, QUORUM + FENCE, command_problem=lambda one: f"no {one}" if "dlm" in one else ""
    )
    assert ["agent: no dlm_controld" in one for one in found] == [True]
