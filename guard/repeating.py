"""Repeats the test of one of aisexec's own checks in one process, because a start costs more than a test.

The process exits with the first result that differs from the one that the daemon knows. After every other
result it tells the guard when its next test begins, and the guard counts the timeout from that time.

The checks must start quickly, so this module imports nothing that loads `re`, `enum` or `typing`.

After another result, the daemon counts `fall` and `rise` with one process for each test. `Unwatch` and the
daemon's exit kill a repeating check, and a guard that has yet to upgrade itself gets none.
"""

import os
import time

from aisexec_guard.check_protocol import EVERY, FAILURE, LIFETIME, NEXT_TEST, RESIDENT, TIMEOUT

TYPE_CHECKING = False
if TYPE_CHECKING:
    from collections.abc import Callable


def repeat(test: "Callable[[], str]") -> str:
    """Repeat a test while it confirms the daemon's verdict. Return its last problem, or "" if it passes."""
    is_resident = RESIDENT in os.environ
    try:
        failure = os.environ[FAILURE]
        every = float(os.environ[EVERY])
        # If the timeout applies to the whole process, the last test keeps the other half of it.
        deadline = time.monotonic() + (LIFETIME if is_resident else float(os.environ[TIMEOUT]) / 2)
    except (KeyError, ValueError):
        return test()
    problem = test()
    while 0 < every <= deadline - time.monotonic():
        is_known = failure.endswith(problem) if problem else not failure
        if not is_known:
            break
        if is_resident:
            next_test_at = time.clock_gettime(time.CLOCK_BOOTTIME) + every
            os.write(1, b"%b%d\n" % (NEXT_TEST, 1000 * next_test_at))
        time.sleep(every)
        try:
            problem = test()
        except ImportError:  # an upgrade has replaced the files, so the test is left to a new process
            break
    return problem
