"""Linux's system calls and constants, taken from the C headers.

CPython offers these calls only if the headers of its own build had them, and conda-forge's, for example, did
not. The values of the constants may differ between architectures. Each function raises OSError on failure.
"""

from typing import Final

F_OFD_GETLK: Final[int]
F_OFD_SETLK: Final[int]
LOOP_GET_STATUS64: Final[int]
MCL_CURRENT: Final[int]
MCL_FUTURE: Final[int]
MCL_ONFAULT: Final[int]
MNT_DETACH: Final[int]
MNT_FORCE: Final[int]
PR_SET_CHILD_SUBREAPER: Final[int]
PR_SET_PDEATHSIG: Final[int]
RB_AUTOBOOT: Final[int]
RB_POWER_OFF: Final[int]
SIOCGIFMTU: Final[int]
SO_RCVBUFFORCE: Final[int]
SO_SNDBUFFORCE: Final[int]
UMOUNT_NOFOLLOW: Final[int]
WDIOC_GETSUPPORT: Final[int]
WDIOC_GETTIMEOUT: Final[int]
WDIOC_KEEPALIVE: Final[int]
WDIOC_SETOPTIONS: Final[int]
WDIOC_SETTIMEOUT: Final[int]
WDIOF_SETTIMEOUT: Final[int]
WDIOS_ENABLECARD: Final[int]

def cached_device(path: bytes) -> tuple[int, int]:
    """Return the major and minor number of a file's file system, without asking its server."""

def clone_mount(path: bytes) -> int:
    """Return a descriptor of a directory as it is without the mounts inside. It needs Linux 5.2."""

def close_range(first: int, last: int) -> None:
    """Close the descriptors from `first` up to and including `last`. It needs Linux 5.9."""

def memfd_create(name: bytes) -> int:
    """Return the descriptor of a new file in memory. It is closed on exec."""

def pidfd_open(pid: int) -> int:
    """Return a descriptor that becomes readable when the process ends. It needs Linux 5.3."""

def pidfd_send_signal(pidfd: int, number: int) -> None: ...
def prctl(option: int, value: int) -> None: ...
def mlockall(flags: int) -> None: ...
def setns(fd: int) -> None: ...
def umount2(path: bytes, flags: int) -> None: ...
