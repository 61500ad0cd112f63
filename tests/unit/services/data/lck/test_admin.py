"""The list of locks while it changes, and the look-up of one lock, through the library's calls."""

from types import SimpleNamespace

from aisexec.services.base.listings import LISTINGS_MAX
from aisexec.services.data.lck import admin
from aisexec_ipc.layouts.lck import LckRequest
from libais import lck
from libais._common.listings import Listings
from tests.harness.shared.unit.lck import LockClient, Node

NAMES = [b"%d" % number for number in range(8)]


class Reader:
    """The listing calls of a handle, connected to a node on which each of NAMES is locked."""

    taken, _taken, who_leads = lck.Handle.taken, lck.Handle._taken, lck.Handle.who_leads

    def __init__(self, monkeypatch):
        monkeypatch.setattr(admin, "LCK_LISTED_MAX", 2)
        self.node, self._listings = Node(), Listings()
        self.holders = [LockClient(self.node, number, name) for number, name in enumerate(NAMES, 1)]
        for holder in self.holders:
            holder.lock(1)
        self.requests = 0

    def _request(self, what, request):
        self.requests += 1
        self.node.handlers[LckRequest.LIST].handler(self.holders[-1].client, request)
        return self.node.context.answers.pop()[1]

    def _unpack(self, what, layout, answer):
        return layout.unpack(answer)

    def _leaders(self):
        return SimpleNamespace(load=lambda name, number: (number, name))

    def release_oldest(self):
        self.node.lck.on_disconnected(self.holders.pop(0).client)
        self.node.deliver()


def test_released_locks_hide_no_others(monkeypatch):
    reader, found = Reader(monkeypatch), []
    for taken in reader.taken():
        found.append(taken.name)
        if len(reader.holders) > 1:
            reader.release_oldest()
    assert found == NAMES


def test_abandoned_listings_neither_pile_up_nor_disturb_another(monkeypatch):
    reader = Reader(monkeypatch)
    outer = reader.taken()
    first = next(outer)
    reader.release_oldest()
    for _ in range(LISTINGS_MAX + 1):
        next(reader.taken())
    assert [taken.name for taken in (first, *outer)] == NAMES


def test_leader_is_looked_up_with_one_request(monkeypatch):
    reader = Reader(monkeypatch)
    assert reader.who_leads(NAMES[-1]).value == NAMES[-1]
    assert reader.who_leads("vacant") is None
    assert reader.requests == 2
