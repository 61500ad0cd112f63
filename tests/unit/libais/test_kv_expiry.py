"""What `put` with a `ttl` does on a store of 1.13.0 when one of its calls fails."""

from __future__ import annotations

import pytest

from aisexec_ipc import deadline, kv
from libais.errors import NoSpaceError, TimedOutError, TooBigError
from libais.kv import LeaseLostError, OutcomeUnknownError
from libais.kv._operations import Operations


class Store(Operations):
    """A store with one key, in which the requests of one type fail."""

    def __init__(self):
        self.leases, self.entries, self.failing, self.error = set(), (), (), None

    def call(self, request, timeout=None):
        if isinstance(request, self.failing):
            raise self.error
        result = kv.Done()
        match request:
            case kv.PutWithTtl():
                raise LeaseLostError("put")
            case kv.Grant(_, lease):
                self.leases.add(lease)
            case kv.Revoke(lease):
                self.leases.remove(lease)
            case kv.TimeToLive(lease):
                result = kv.Lease(lease, 1)
            case kv.Put(key, value, lease):
                result = kv.Found(7, 1, self.entries)
                self.entries = (kv.Entry(key, value, 7, 7, 1, lease),)
        return kv.Answer(1, kv.Header(1, 1, 7, 1), result)


@pytest.mark.parametrize(
    ("failing", "error", "text", "leases"),
    [
        (kv.Grant, NoSpaceError("grant"), "kv put 'k': the store has 50000 leases", 0),
        (kv.Put, TooBigError("put"), "send less", 0),
        (kv.Put, OutcomeUnknownError("put"), "may or may not", 1),
        (kv.Put, LeaseLostError("put"), "the ttl has passed", 1),
    ],
)
def test_a_failed_put_revokes_its_lease_unless_the_key_may_have_it(failing, error, text, leases):
    store = Store()
    store.failing, store.error = failing, error
    with pytest.raises(type(error), match=text):
        store.put("k", "v", ttl=3)
    assert len(store.leases) == leases


@pytest.mark.parametrize("failing", [kv.TimeToLive, kv.Revoke])
@pytest.mark.parametrize("error", [TimedOutError(""), deadline.Expired(deadline.Deadline(0))])
def test_a_put_succeeds_although_the_old_lease_cannot_be_revoked(failing, error):
    store = Store()
    store.failing, store.error = failing, error
    assert [store.put("k", value, ttl=3) for value in "12"] == [7, 7]
    assert len(store.leases) == 2
