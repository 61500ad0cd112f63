"""Python client library for the aisexec daemon.

    from libais import cpg

Each service is a module.  These also work with corosync: `cpg` (process groups), `cmap` (keys and values),
`cfg` (configuration and shutdown), `quorum`, `votequorum` and `sam` (process supervision).  These need
aisexec: `amf` and `amf_admin` (failover), `lck` (locks and leader election), `ckpt` (replicated state), `msg`
(queues), `evt` (publish and subscribe), `clm` (membership) and `evs` (extended virtual synchrony).  The
exceptions are in `libais.errors`.
"""

from __future__ import annotations

from libais.errors import CsError, CsException

__all__ = ["CsError", "CsException", "get_include", "get_library_dir"]


def get_include() -> str:
    """Return the directory of the C headers.  See `libais.linking`."""
    from libais import linking  # imported late: only build scripts need it

    return linking.get_include()


def get_library_dir() -> str:
    """Return the directory of libais.so.  Raises FileNotFoundError if the library has not been built."""
    from libais import linking

    return linking.get_library_dir()
