"""Takes and inspects a lock of etcd's Lock service."""

from contextlib import closing
from itertools import count

from tests.gateway.random_calls import b64
from tests.gateway.servers import TIMEOUT
from tests.harness.wait import wait_until

NUMBERS = count(0xA0)


class Lock:
    """A lock with a new name."""

    def __init__(self, url, kind, cleanup):
        self.name = b"lock%d" % next(NUMBERS)
        self.connect = lambda: cleanup.enter_context(closing(kind(url)))
        self.call = self.connect().call

    def lease(self, ttl=600):
        """Each lease has a lower id than the previous one, so that the order of the keys is the wrong one."""
        return int(self.call("lease/grant", {"TTL": ttl, "ID": 0xFFFFF - next(NUMBERS)})["ID"])

    def key(self, lease):
        return b64(b"%b/%x" % (self.name, lease))

    def request(self, lease):
        return {"name": b64(self.name), "lease": lease}

    def queue(self):
        keys = {"key": b64(self.name + b"/"), "range_end": b64(self.name + b"0")}
        found = self.call("kv/range", {**keys, "sort_target": "CREATE", "sort_order": "ASCEND"})
        return [one["key"] for one in found.get("kvs", [])]

    def wait_for_queue(self, *leases):
        wait_until(lambda: self.queue() == list(map(self.key, leases)), TIMEOUT, self.queue)

    def take(self, ttl=600):
        lease = self.lease(ttl)
        assert self.call("lock/lock", self.request(lease))["key"] == self.key(lease)
        return lease

    def join(self, lease, client=None):
        """Queue a waiter, and return the function that waits for its answer."""
        answer = (client or self.connect()).begin("lock/lock", self.request(lease))
        wait_until(lambda: self.key(lease) in self.queue(), TIMEOUT, "the waiter's key")
        return answer

    def release(self, lease):
        return revision(self.call("lock/unlock", {"key": self.key(lease)}))


def revision(answer):
    return int(answer["header"]["revision"])
