"""Python client library for the aisexec daemon.

    with libais.connect() as cluster, cluster.lock("nightly-report"):
        ...

`connect` and `aconnect` give locks, leader election, a key-value store, queues, settings, events, groups and
membership; see docs/programming/python.md.  They are built on the services' handles, which offer every call.

Each service is a module.  These also work with corosync: `cpg` (process groups), `cmap` (keys and values),
`cfg` (configuration and shutdown), `quorum`, `votequorum` and `sam` (process supervision).  These need
aisexec: `amf` and `amf_admin` (failover), `lck` (locks and leader election), `ckpt` (replicated state), `msg`
(queues), `kv` (key-value store), `evt` (publish and subscribe), `clm` (membership) and `evs` (extended
virtual synchrony).  The exceptions are in `libais.errors`.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from libais._common.misuse import MisuseWarning
from libais.errors import CsError, CsException, NoQuorumError

if TYPE_CHECKING:
    from libais._common.timeouts import timeout
    from libais.connection import AsyncConnection, Connection, LockLostError, Loss, aconnect, connect
    from libais.msg import JobLostError

__all__ = [
    "AsyncConnection",
    "Connection",
    "CsError",
    "CsException",
    "JobLostError",
    "LockLostError",
    "Loss",
    "MisuseWarning",
    "NoQuorumError",
    "aconnect",
    "connect",
    "get_include",
    "get_library_dir",
    "timeout",
]

if not TYPE_CHECKING:

    def __getattr__(name: str) -> object:
        """Import the entry point on first use, because it loads every service and slows down commands."""
        if name not in __all__:
            raise AttributeError(f"module 'libais' has no attribute {name!r}")
        import importlib

        elsewhere = {"timeout": "libais._common.timeouts", "JobLostError": "libais.msg"}
        module = importlib.import_module(elsewhere.get(name, "libais.connection"))
        globals()[name] = value = getattr(module, name)
        return value


def get_include() -> str:
    """Return the directory of the C headers.  See `libais.linking`."""
    from libais import linking  # imported late: only build scripts need it

    return linking.get_include()


def get_library_dir() -> str:
    """Return the directory of libais.so.  Raises FileNotFoundError if the library has not been built."""
    from libais import linking

    return linking.get_library_dir()
