"""An import behaves like its original under Debian's keepalived or Pacemaker, or its report says how not."""

from __future__ import annotations

import shutil
import time
from pathlib import Path

import pytest

from tests.drop_in.cluster import DropInCluster
from tests.drop_in.imports.forms import FORMS, Step
from tests.drop_in.imports.managers import Manager, UnderAisexec
from tests.harness import needs
from tests.harness.wait import wait_until

SETTLED = 4.0
"""The seconds for which a result must last. That is longer than the interval of a server's check."""
TIMEOUT = 90.0


def wait_settled(theirs: Manager, ours: Manager, step: Step) -> None:
    """Wait until both clusters have run just what the step expects for `SETTLED` seconds."""
    texts = (step.expected, step.ours or step.expected)
    expected = [[set(node.split()) for node in text.split("|")] for text in texts]
    since = time.monotonic()

    def is_settled() -> bool:
        nonlocal since
        if [theirs.running(), ours.running()] != expected:
            since = time.monotonic()
        return time.monotonic() - since >= SETTLED

    def explain() -> str:
        logs = [node.log_end() for side in (theirs, ours) for node in side.cluster.nodes.values()]
        return "\n".join([str(step), f"original: {theirs.running()}", f"import: {ours.running()}", *logs])

    wait_until(is_settled, TIMEOUT, explain, poll=1.0)


@pytest.mark.timeout(600)
@pytest.mark.parametrize("name", FORMS)
def test_import_behaves_like_its_original(name: str, tmp_path: Path) -> None:
    form = FORMS[name]
    if reason := needs.missing("as"):
        pytest.skip(reason)
    if absent := [program for program in form.manager.programs if not shutil.which(program)]:
        pytest.skip(f"needs programs: {' '.join(absent)}")
    with (
        DropInCluster("sss", tmp_path / "original") as their_cluster,
        DropInCluster("aaa", tmp_path / "import") as our_cluster,
    ):
        theirs = form.manager(their_cluster, form.script, form.enabled)
        ours = UnderAisexec(our_cluster, form.script, form.enabled)
        theirs.start(form.text)
        report = ours.start(theirs)
        for step in form.steps:
            if step.action:
                for side in (ours, theirs):
                    side.remember_servers()
                    step.action(side)
            wait_settled(theirs, ours, step)
            assert bool(step.ours) == bool(step.reported), "the import must name every difference"
            assert step.reported in report
