"""The library warns of a lease that the loss of another node can outlast."""

import time

import pytest

import libais
from aisexec_ipc.state_keys import STORE_PAUSE_KEY
from aisexec_tools.testing import dev_node
from libais import cmap
from libais.connection import kv_pause
from libais.kv import ShortLeaseWarning
from tests.harness.config_file import Settings
from tests.harness.inside import inside
from tests.harness.node import TIMEOUT
from tests.harness.wait import wait_until

pytestmark = pytest.mark.filterwarnings("error::libais.kv.ShortLeaseWarning")


@pytest.mark.tier("all")
def test_lease_with_the_advised_ttl_outlasts_the_loss_of_a_node(new_cluster):
    totem = {"token": 2000, "token_coefficient": 0}
    nodes = new_cluster("aaa", Settings(totem=totem, quorum={"provider": "corosync_votequorum"}))
    nodes.start()
    with inside(nodes[1]), libais.connect(timeout=TIMEOUT) as cluster, cmap.Handle() as keys:
        with pytest.warns(ShortLeaseWarning, match=r"of 8 s .* up to 5\.4 s: .* at least 9 s") as caught:
            cluster.kv.lease(8).close()
        assert caught[0].filename == __file__
        cluster.kv.lease(7.5).close()  # it is the same ttl
        cluster.kv.lease(2, renew=False).close()

        lease = cluster.kv.lease(9)
        renewed = lease._renewed
        wait_until(lambda: time.monotonic() > renewed + 2.8, TIMEOUT, "the time just before a renewal")
        nodes[3].kill()
        assert not lease.wait_lost(9)

        keys.set_uint32("totem.token", 3000)
        wait_until(lambda: keys.get_uint32(STORE_PAUSE_KEY) == 7600, TIMEOUT, "the new pause")


@pytest.mark.tier("ci")
def test_warning_needs_a_pause_from_the_daemon(monkeypatch):
    monkeypatch.setattr(kv_pause, "QUORUM_QUERY_TIMEOUT", TIMEOUT)  # a late answer means no warning
    with dev_node() as node, node.selected():
        for key in STORE_PAUSE_KEY, "runtime.aisexec.absent_as_in_release_1_4_0":
            monkeypatch.setattr(kv_pause, "STORE_PAUSE_KEY", key)
            with libais.connect() as cluster:
                cluster.kv.lease(2).close()
        with cmap.Handle() as keys, libais.connect() as cluster:
            keys.set_uint32("test.pause", 9030)
            monkeypatch.setattr(kv_pause, "STORE_PAUSE_KEY", "test.pause")
            for ttl in 10, 13:
                with pytest.warns(ShortLeaseWarning, match="at least 14 s"):
                    cluster.kv.lease(ttl).close()
            for ttl in 10, 13, 14:
                cluster.kv.lease(ttl).close()
