"""Freezes the file system of a real node's state directory, and reads the node's status."""

import fcntl
import json
import os
import subprocess
import sys
from contextlib import contextmanager

TIMEOUT = 40.0
FIFREEZE, FITHAW = 0xC0045877, 0xC0045878


@contextmanager
def frozen(directory, device):
    """Block all writes to the file system, which must be the one on the test's own device."""
    descriptor = os.open(directory, os.O_RDONLY)
    try:
        assert os.fstat(descriptor).st_dev == os.stat(device).st_rdev
        fcntl.ioctl(descriptor, FIFREEZE, 0)
        try:
            yield
        finally:
            fcntl.ioctl(descriptor, FITHAW, 0)
    finally:
        os.close(descriptor)


def status(node):
    command = [sys.executable, "-m", "aisexec_tools.aisctl", "status", "--json"]
    return json.loads(node.popen(command, stdout=subprocess.PIPE).communicate(timeout=TIMEOUT)[0])
