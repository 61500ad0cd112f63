"""Tests a node with more systemd units than D-Bus allows open calls."""

import pytest

from tests.drop_in import debian
from tests.drop_in.many_units import ManyUnits

pytestmark = [pytest.mark.tier("all"), pytest.mark.timeout(1800)]

COUNT = 160


def test_all_units_stop_for_a_standby_and_at_an_expired_lease(tmp_path):
    if reason := debian.missing():
        pytest.skip(reason)
    with ManyUnits.running(tmp_path, COUNT) as cluster:
        alpha, beta = cluster.alpha, cluster.beta
        for source, target in ((alpha, beta), (beta, alpha)):
            cluster.standby(source, target)
            assert cluster.signals(source) == ["TERM"] * COUNT
            target.run(f"aisctl node unstandby {source.name}")
            cluster.settle()
        beta.run("rm /run/many/*")
        alpha.run("systemctl kill --signal=SIGSTOP --kill-who=main corosync")
        cluster.repeat("ls /run/many/*")
        assert alpha.call("pgrep --runstates S --full '^sleep 1000000'") == (1, "")
        cluster.wait_for_units(beta)
        alpha.run("systemctl kill --signal=SIGCONT --kill-who=main corosync || true")
        cluster.settle()
        assert "has not stopped" not in alpha.run("journalctl --no-pager -u corosync")
