"""The limits and the transfers of the key-value store while one of two servers runs the previous release."""

import pytest

from aisexec_ipc import kv
from tests.bench.key_value import Caller
from tests.harness.config_file import Settings
from tests.harness.released import BUILD_TIMEOUT, released


@pytest.mark.tier("all")
@pytest.mark.timeout(BUILD_TIMEOUT + 120)
def test_large_deletion_is_refused_until_both_servers_are_upgraded(new_cluster):
    cluster = new_cluster("aa", Settings(totem={"token": 3000}, quorum={"two_node": 1}))
    cluster[2].install(released())
    cluster.start()
    call, everything = Caller(cluster[1]), (b"k", b"l")

    def restart(checkout):
        cluster[2].stop()
        call(kv.Put(b"other"))
        cluster[2].install(checkout)
        cluster[2].start()
        cluster.wait_formed()
        return Caller(cluster[2])(kv.Range(*everything, count_only=True)).total

    for first in range(0, 10_100, 100):
        call(kv.Txn((), tuple(kv.Put(b"k%d" % number) for number in range(first, first + 100))))
    with pytest.raises(AssertionError, match="TOO_MANY_OPERATIONS"):
        call(kv.Delete(*everything))
    assert call(kv.Delete(b"k9", b"l")).total == 1111
    assert restart(released()) == 10_100 - 1111
    assert restart(None) == 10_100 - 1111
    for first in range(0, 1200, 100):
        call(kv.Txn((), tuple(kv.Put(b"kk%d" % number) for number in range(first, first + 100))))
    assert call(kv.Delete(*everything)).total == 10_100 - 1111 + 1200
    assert restart(None) == 0
