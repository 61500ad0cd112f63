"""Takes a simulated cluster with many services through a start, a reload, a standby and a lost node."""

from aisexec_ipc.layouts.amf import Operation
from tests.harness.failover import Failover

PROGRAM = "run = /bin/s {number}"
AGENT = "agent = ocf:sim:Database port={number}\n every = 1h\n stop = 2s"
UNIT = "unit = s{number}.service"
DEPENDENT = PROGRAM + "\n after = s{previous}"
DISK = "mount = /dev/disk{number} /srv/{number}"


def services(count, kinds=(PROGRAM,)):
    """Return an amf.conf whose services take their lines from `kinds` in turn."""
    lines = (kinds[number % len(kinds)].format(number=number, previous=number - 1) for number in range(count))
    return "".join(f"service s{number} {{\n {body}\n}}\n" for number, body in enumerate(lines))


def addresses(count):
    """Return an amf.conf with one service, whose virtual IPs are in 10.9.0.0/16."""
    lines = (f" address = 10.9.{number // 250}.{number % 250 + 1}/16\n" for number in range(count))
    return f"service web {{\n{''.join(lines)}}}\n"


class ManyServices(Failover):
    def __init__(self, count, kinds=(PROGRAM,)):
        super().__init__(services(count, kinds))
        self._size, self._kinds = count, kinds

    def active_nodes(self):
        """Return the node id of each confirmed active assignment, or None while work is in progress."""
        table = self.engine("gamma").table
        assigned = [pair for units in table.assignments for pair in units.items()]
        if table.dirty_groups or not all(assignment.done for _, assignment in assigned):
            return None
        return [table.cluster.units[unit].nodeid for unit, assignment in assigned if assignment.may_be_active]

    def wait_active(self, nodeids):
        for _ in range(400):
            self.pass_time(0.25)
            if self.active_nodes() == nodeids:
                return
        raise AssertionError(self.active_nodes())

    def start_all(self):
        self.start()
        self.wait_active([1] * self._size)

    def add_service(self):
        self._size += 1
        self.reload(services(self._size, self._kinds))
        self.wait_active([1] * self._size)

    def lose_alpha(self):
        self.node("alpha").power_off()
        if DISK in self._kinds:
            self.pass_time(10.0)  # the other services fail over while the disks wait for proof
            assert self.order(Operation.GONE, "alpha", at="beta") == "OK"
        self.wait_active([2] * self._size)

    def put_beta_on_standby(self):
        assert self.order(Operation.LOCK, "beta", at="beta") == "OK"
        self.wait_active([3] * self._size)
