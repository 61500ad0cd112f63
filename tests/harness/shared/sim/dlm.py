"""The services of a simulated GFS2 cluster, and a model of the fence agent that dlm_controld calls."""

from __future__ import annotations

from aisexec_ipc.layouts.amf import Operation
from tests.harness.failover import NAMES

SERVICES = """
service locking {
    copies = all
    agent = ocf:aisexec:dlm
}
service files {
    copies = all
    with = locking
    after = locking
    agent = ocf:sim:LVM-activate
    mount = /dev/shared/files /srv/files gfs2
}
"""


class Agent:
    """The fence agent on the node `at`, for a failure of `target` that dlm_controld has just noticed."""

    def __init__(self, cluster, target, at="beta"):
        self._cluster, self._target, self._at = cluster, str(NAMES.index(target) + 1), at
        self._fail_time = str(cluster.engine(at).context.wall_time // 10**9)

    def ask(self):
        return self._cluster.order(Operation.ENSURE_OFF, self._target, self._fail_time, at=self._at)

    def poll(self, seconds, interval=0.5):
        """Ask until the answer is "OK" or the time is over, and return the last answer."""
        until = self._cluster.now + seconds
        while (answer := self.ask()) != "OK" and self._cluster.now < until:
            self._cluster.pass_time(interval)
        return answer
