"""The calls of the part, each with its peer and its goals."""

from __future__ import annotations

from enum import Enum, auto
from typing import NamedTuple

from tests.bench.plan import ETCD, OURS, PREVIOUS, REDIS, STOCK, Goal

SIZES = (100, 10_000)
LISTED_KEYS = 300_000


class Driver(Enum):
    """The program that makes a call."""

    PYTHON = auto()
    QUEUE_C = auto()
    """A C program with libais. Redis gets the Python client."""
    COROSYNC_C = auto()
    """A C program with corosync's libraries."""
    GRPC = auto()
    AISCTL = auto()


class Target(NamedTuple):
    """A goal for a figure, or for its ratio to that of the system `base`."""

    figure: str
    goal: Goal
    base: str = ""
    operation: str = ""
    """The operation that is measured on `base`, if it is another one."""


class Call(NamedTuple):
    """A row. `operation` and `server` name functions of the client, and the server runs on node 3."""

    title: str
    operation: str
    peer: str
    targets: tuple[Target, ...] = ()
    driver: Driver = Driver.PYTHON
    server: str = ""
    is_durable: bool = False
    size: int = 0

    @property
    def name(self) -> str:
        return f"{self.title}, {self.size:,} bytes" if self.size else self.title


def _rate(ratio: float, base: str, operation: str = "") -> tuple[Target]:
    return (Target("rate", Goal(ratio), base, operation),)


def _at_most(limit: float, figure: str, base: str = "") -> tuple[Target]:
    return (Target(figure, Goal(limit, at_least=False), base),)


def _sized(*calls: Call) -> list[Call]:
    return [call._replace(size=size) for call in calls for size in SIZES]


def _local(title: str, operation: str, size: int = 0) -> Call:
    return Call(title, operation, STOCK, _at_most(1, "daemons_cpu", STOCK), Driver.COROSYNC_C, size=size)


_NO_SLOWER = _rate(0.9, PREVIOUS)

CALLS = (
    *_sized(
        Call("`kv.put`", "put", REDIS, is_durable=True),
        Call("durable dictionary write", "write", REDIS, _rate(1, OURS, "put"), is_durable=True),
        Call("volatile dictionary write", "volatile_write", REDIS, _NO_SLOWER),
        Call("put over gRPC", "put_over_grpc", ETCD, _rate(1, ETCD), Driver.GRPC),
        Call("durable job", "durable_job", REDIS, _rate(1.4, REDIS), is_durable=True),
        Call("volatile job", "job", REDIS, _rate(1, REDIS)),
        Call("`saMsgMessageSend`", "send", REDIS, _rate(1, REDIS), server="read"),
        Call("`saMsgMessageSendReceive`", "ask", REDIS, server="reply"),
        Call("stream of `saMsgMessageSendAsync`", "stream", REDIS, _NO_SLOWER, Driver.QUEUE_C),
        Call("stream with its reader", "read_stream", REDIS, _NO_SLOWER, Driver.QUEUE_C),
    ),
    Call("lock on a new name", "lock", REDIS, _at_most(2, "messages") + _rate(1, REDIS)),
    *_sized(_local("`cmap_get`", "get"), _local("`cmap_set`", "set")),
    _local("`cmap_set` of a new key", "new_key", SIZES[0]),
    _local("`cmap_iter_next`", "iterate"),
    _local("`quorum_getquorate`", "quorate"),
    _local("`cpg_membership_get`", "members"),
    Call(f"`aisctl state list`, {LISTED_KEYS:,} keys", "list", "", _at_most(0.5, "seconds"), Driver.AISCTL),
)
