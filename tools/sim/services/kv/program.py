"""A simulated client of the key-value store. Its calls are pipelined, and their answers come as events."""

from __future__ import annotations

from collections.abc import Mapping
from math import inf
from typing import ClassVar, Final

from aisexec_ipc import kv
from aisexec_ipc.kv_codec import Assembler, pack_call, split_call
from aisexec_ipc.limits import MESSAGE_SIZE
from aisexec_tools.sim.cluster.history import Incarnation
from aisexec_tools.sim.programs.caller import Caller
from aisexec_tools.sim.programs.program import Pending, Recorder
from aisexec_tools.sim.services.kv.workload import EVERYTHING, Workload

UNDER_WAY_MAX: Final = 4
"""While this many calls await their answers, the client leaves out its random ones."""
TTL_CONDITIONS: Final = (None, None, kv.Relation.GREATER, kv.Relation.EQUAL)
"""The writes of the verb `ttl` take turns in needing nothing, an existing key, and a missing key."""


class KvProgram(Caller):
    """Records each request as a call, and each answer as an event."""

    service: ClassVar[str] = kv.SERVICE_NAME
    verbs: ClassVar[Mapping[str, str]] = {
        "work": "NODE PID COUNT DELAY: make COUNT random calls, one every DELAY",
        "series": "NODE PID COUNT: send COUNT puts and then COUNT gets at once, which the daemon can join",
        "mixed": "NODE PID COUNT: the same with COUNT puts, gets, deletions and transactions in any order",
        "put": "NODE PID KEY SIZE: write a value of SIZE bytes",
        "delete": "NODE PID KEY END: delete the keys from KEY up to END",
        "read": "NODE PID: read all keys, the leases and the status",
        "burst": "NODE PID KEY COUNT: read a key COUNT times in one transaction",
        "watch": "NODE PID: watch all keys from now on",
        "lease": "NODE PID KEY TTL COUNT: write a key with a new lease, and renew that COUNT times",
        "ttl": "NODE PID KEY TTL COUNT DELAY: write a key with a ttl COUNT times, and list the leases",
        "lead": "NODE PID KEY NAME TTL LEASE: write the value NAME with a new lease that has the id LEASE",
        "renew": "NODE PID LEASE: renew the lease with this id",
        "forward": "NODE PID: from now on, act as a gateway for a client on another machine",
        "timeout": "NODE PID SECONDS: from now on, give each write a deadline that is SECONDS away",
    }
    unanswered: ClassVar[frozenset[str]] = frozenset({"call"})

    def __init__(self, recorder: Recorder, incarnation: Incarnation, client: int, pid: int) -> None:
        super().__init__(recorder, incarnation, client, pid)
        self._workload = Workload(f"{incarnation[0]}.{incarnation[1]}.{pid}")
        self._assembler = Assembler()
        self._requests: list[kv.Request] = []
        self._under_way: set[int] = set()
        self._holds: dict[int, tuple[bytes, int]] = {}
        """The key and the number of renewals for each grant of the verb `lease`, by call number."""
        self._has_ended = False
        self._is_local = True
        self._timeout = inf
        self.has_thread = True

    def _send(self, request: kv.Request) -> int:
        self._requests.append(request)
        number = len(self._requests)
        if not self._has_ended:
            self._under_way.add(number)
            deadline = self.recorder.now + self._timeout if kv.may_write(request) else inf
            local = self.recorder.local_time(self.incarnation[0], deadline) if deadline < inf else inf
            message = pack_call(number, request, is_local=self._is_local, deadline=local)
            *parts, last = split_call(message, MESSAGE_SIZE)
            for part in parts:
                self.want(Pending("part", part, answered=False))
            self.call("call", last, request, self._is_local, deadline, answered=False)
        return number

    def on_request_read(self, pending: Pending) -> None:
        if pending.what != "part":
            super().on_request_read(pending)

    def want_work(self, count: str, delay: str) -> None:
        if int(count) > 0 and not self._has_ended:
            if len(self._under_way) < UNDER_WAY_MAX:
                self._send(self._workload.request())
            self.recorder.later(float(delay), lambda: self.want_work(str(int(count) - 1), delay))

    def want_series(self, count: str) -> None:
        for request in self._workload.series(int(count)):
            self._send(request)

    def want_mixed(self, count: str) -> None:
        for request in self._workload.mixed_series(int(count)):
            self._send(request)

    def want_put(self, key: str, size: str) -> None:
        self._send(kv.Put(key.encode(), self._workload.value(int(size))))

    def want_delete(self, key: str, end: str) -> None:
        self._send(kv.Delete(key.encode(), end.encode()))

    def want_read(self) -> None:
        for request in kv.Range(*EVERYTHING), kv.ListLeases(), kv.Status():
            self._send(request)

    def want_burst(self, key: str, count: str) -> None:
        self._send(kv.Txn((), (kv.Range(key.encode()),) * int(count)))

    def want_watch(self) -> None:
        self._send(kv.Watch(*EVERYTHING, 0, True))

    def want_lease(self, key: str, ttl: str, count: str) -> None:
        self._holds[self._send(kv.Grant(int(ttl)))] = key.encode(), int(count)

    def want_ttl(self, key: str, ttl: str, count: str, delay: str) -> None:
        if self._has_ended:
            return
        if left := int(count):
            condition = TTL_CONDITIONS[left % len(TTL_CONDITIONS)]
            self._send(self._workload.put_with_ttl(key.encode(), int(ttl), condition))
            self.recorder.later(float(delay), lambda: self.want_ttl(key, ttl, str(left - 1), delay))
        else:
            self._send(kv.ListLeases())

    def want_lead(self, key: str, name: str, ttl: str, lease: str) -> None:
        self._send(kv.Grant(int(ttl), int(lease)))
        self._send(kv.Put(key.encode(), name.encode(), int(lease)))

    def want_renew(self, lease: str) -> None:
        self._send(kv.Renew(int(lease)))

    def want_forward(self) -> None:
        self._is_local = False

    def want_timeout(self, seconds: str) -> None:
        self._timeout = float(seconds)

    def _renew(self, lease: kv.Lease, count: int) -> None:
        def renew() -> None:
            self._send(kv.Renew(lease.lease))
            self._renew(lease, count - 1)

        if count > 0 and not self._has_ended:
            # Every other renewal races with the end of the lease.
            self.recorder.later(lease.ttl * (0.998 if count % 2 else 0.6), renew)

    def event(self, event: bytes) -> None:
        if self.busy:
            self.record_event("behind", self.busy_until)
        answer = self._assembler.feed(event)
        if answer is None:
            return
        self.record_event("answer", answer)
        self._under_way.discard(answer.call)
        self._workload.on_answer(self._requests[answer.call - 1], answer)
        if answer.call in self._holds and isinstance(answer.result, kv.Lease):
            key, count = self._holds.pop(answer.call)
            self._send(kv.Put(key, self._workload.value(), answer.result.lease))
            self._renew(answer.result, count)

    def ended(self, how: str) -> None:
        self._has_ended = True
        super().ended(how)
