"""Virtual IP addresses: gratuitous ARP after a merge, and recovery from an address conflict."""


from tests.harness.failover import Failover

WEB = """
service web {
    address = 192.0.2.10/24
    run = /usr/sbin/nginx
}
"""


def started():
    cluster = Failover(WEB)
    cluster.start()
    assert cluster.runs("web", "alpha")
    return cluster


def test_address_is_announced_within_a_second_of_a_merge(monkeypatch):
    cluster = started()
    guard, announced = cluster.node("alpha").guard, []
    monkeypatch.setattr(guard, "announce", lambda: announced.append(cluster.now))
    cluster.partition((1, 2), (3,))
    cluster.pass_time(20)
    assert not announced
    cluster.heal()
    met = cluster.now
    assert cluster.wait(lambda: announced, 5)
    assert announced[0] - met < 1


def test_address_conflict_restarts_the_service():
    cluster = started()
    network = cluster.node("alpha").guard.kernel.network
    ((_, address),) = network.addresses
    network.conflict(address, is_lost=True)
    assert cluster.wait(lambda: not network.addresses, 1)
    assert cluster.runs("web", "alpha")
    assert cluster.wait(lambda: cluster.running("web", "address") == ["alpha"], 5)
