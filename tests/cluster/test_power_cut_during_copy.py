"""Both of two real nodes die while one copies the store, and only that one starts again."""

import sys
from pathlib import Path

import pytest

import libais
from aisexec.host.state import JOURNAL_FOLDER
from tests.harness.config_file import TOTEM, Settings
from tests.harness.inside import inside
from tests.harness.node import TIMEOUT
from tests.harness.shared.cluster.state_command import state
from tests.harness.wait import wait_until

AISCTL = Path(sys.executable).with_name("aisctl")
OLD = {f"old{number}": bytes([number]) * 4000 for number in range(200)}
MISSED_MEGABYTES = 60


@pytest.mark.tier("all")
@pytest.mark.timeout(300)
def test_go_on_keeps_the_state_from_before_the_copy(new_cluster):
    cluster = new_cluster("aa", Settings(totem={**TOTEM, "token": 3000}, quorum={"two_node": 1}))
    cluster.start()
    source, late = cluster.nodes.values()
    with inside(source), libais.connect(timeout=TIMEOUT) as handle:
        for key, value in OLD.items():
            handle.kv.put(key, value)
    late.stop()
    with inside(source), libais.connect(timeout=TIMEOUT) as handle:
        for number in range(MISSED_MEGABYTES):
            handle.kv.put(f"missed{number}", bytes(1_000_000))
    journal = late.state_dir / JOURNAL_FOLDER
    old_files = set(journal.iterdir())

    def has_recorded_the_view():
        try:
            return any(b"durable/view" in file.read_bytes() for file in set(journal.iterdir()) - old_files)
        except FileNotFoundError:  # a new segment has just got its final name
            return False

    late.launch()
    wait_until(has_recorded_the_view, TIMEOUT, "the copy has begun")
    late.kill()
    source.kill()

    late.start()
    confirm_off = [AISCTL, "node", "confirm-off", "1", "--yes"]
    wait_until(lambda: late.popen(confirm_off).wait(TIMEOUT) == 0, TIMEOUT, "the daemon accepts confirm-off")
    wait_until(lambda: "is waiting" in state(late)[1], TIMEOUT, "durable state is waiting")
    output = late.run([AISCTL, "state", "go-on", "--yes"])
    with inside(late), libais.connect(timeout=TIMEOUT) as handle:
        assert handle.kv.list().total == len(OLD)
        assert {key: handle.kv.get(key).value for key in OLD} == OLD
    assert f"{len(OLD)} keys" in output
