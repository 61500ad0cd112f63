"""Lets a test count or run out of file descriptors, whatever earlier tests in its process have left open."""

import gc
import os
import resource
from contextlib import ExitStack, contextmanager, suppress


def open_files():
    """Return the number and the target of each open descriptor.

    A test subtracts an earlier result to see what it has opened. A count would be wrong, because a thread or
    a greenlet of an earlier test can close a descriptor meanwhile.
    """
    files = set()
    for number in os.listdir("/proc/self/fd"):
        with suppress(FileNotFoundError):
            files.add((int(number), os.readlink(f"/proc/self/fd/{number}")))
    return files


def _settled_descriptors():
    """Return the open descriptors, after closing those that only garbage holds."""
    gc.collect()  # a later collection could close them in the middle of the test
    return set(os.listdir("/proc/self/fd"))


@contextmanager
def descriptors_left(count):
    """Lower the limit so that exactly `count` descriptors are free, all of them above the open ones."""
    limits = resource.getrlimit(resource.RLIMIT_NOFILE)
    highest = max(map(int, _settled_descriptors()))
    with ExitStack() as stack:
        while True:
            filler = os.open(os.devnull, os.O_RDONLY)
            stack.callback(os.close, filler)
            if filler > highest:
                break
        stack.callback(resource.setrlimit, resource.RLIMIT_NOFILE, limits)
        resource.setrlimit(resource.RLIMIT_NOFILE, (filler + 1 + count, limits[1]))
        yield
