"""Keeps the kernel from resuming the processes that tests have paused.

When a process group becomes orphaned, its stopped members get SIGHUP and SIGCONT. A group is orphaned if no
member has a parent in another group of the same session, which is usual without a shell's job control. The
command of `aisctl lock run` is such a member, so its exit would orphan the group that all workers share.
"""

import os
import subprocess
import sys
from collections.abc import Iterator
from contextlib import contextmanager

PARENT = "import subprocess, sys; subprocess.run('cat', process_group=int(sys.argv[1]))"


@contextmanager
def never_orphaned() -> Iterator[None]:
    """Keep a process in this process group whose parent is in another one."""
    command = [sys.executable, "-I", "-S", "-c", PARENT, str(os.getpgrp())]
    with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, process_group=0) as parent:
        assert parent.stdin is not None
        assert parent.stdout is not None
        os.write(parent.stdin.fileno(), b".")
        assert parent.stdout.read(1) == b".", "cat has not joined the process group"
        try:
            yield
        finally:
            parent.kill()  # a test's forked child may still hold the pipe open
