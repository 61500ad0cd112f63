"""Plays a random executive and random faults against the guard's core on the fake kernel.

The fake kernel checks the guard's rules during a run. At the end, all faults are lifted, and the guard must
have answered each request and must release everything. Run more seeds with

    python -m tests.unit.guard.random_runs FIRST LAST
"""

import random
import sys
from collections import Counter

from aisexec_guard import protocol as p
from aisexec_guard.core.events import Shutdown
from aisexec_tools.sim.guard.bystanders import DISTURBANCES, disturb
from aisexec_tools.sim.guard.driver import GUARD_PROGRAM
from aisexec_tools.sim.guard.machine import MANNERS, OPERATIONS
from aisexec_tools.sim.guard.processes import Process
from tests.unit.guard.virtual import VirtualGuardClient

STEPS = 120
LEASE = 4.0
SERVICES = ("a", "b", "c")
KINDS = ("program", "daemon", "agent", "unit", "oneshot", "address", "disk", "nfs", "fuse", "bind")
MOUNTS = KINDS[-4:]
PAUSES = (0.0, 0.0, 0.0, 0.001, 0.05, 0.3, 0.3, 1.0, 3.0, 12.0)
ACTS = Counter(
    start=30, stop=12, check=8, fault=8, bystander=8, tidy=3, die=2, conflict=1, lose_lease=2, pause=2,
    crash=1, restart_daemon=2, upgrade=2, shut_down=1, own_address=1,
)  # fmt: skip
"""The weight of each act. A run leaves some acts out, so that the others meet more often."""


class RandomRun:
    def __init__(self, seed, log=lambda *words: None):
        self.draw, self.log = random.Random(seed), log
        self.client = client = VirtualGuardClient()
        self.kernel, self.driver, self.clock = client.kernel, client.driver, client.clock
        self.driver._send, self.driver.on_exit = self._on_report, self._on_exit
        self.kernel.times = {one: self.draw.choice((0, 0.002, 0.02)) for one in ("exec", "mount", "unmount")}
        self.kernel.times |= {"resolve": self.draw.choice((0, 0.01)), "probe": 0.125}
        self.kinds, self.plans = {}, {}
        for service in SERVICES:
            after = [one for one in SERVICES if one < service] if self.draw.random() < 0.3 else []
            for position in range(self.draw.randint(1, 3)):
                kind = self.draw.choice(KINDS)
                name = f"{kind}{position}={service}"
                self.kinds[name] = kind
                self.plans[name] = p.StopPlan(name, service, position, after, self.draw.choice((1.0, 5.0)))
        self.waiting, self.started = {}, set()
        """The unanswered requests by number, and the components that have not been stopped since a start."""
        self.is_ready = self.is_connected = True
        self.silent_until, self.builds, self.undo, self.first_number = 0.0, 0, [], 0
        self.kernel.systemd.start("sshd.service")
        self.kernel.network.add_own("192.0.2.200/24")
        self._renew()

    # The executive.

    def _renew(self):
        if self.clock.now >= self.silent_until:
            self._send(p.Lease(self.clock.now + LEASE, True))
        self.clock.later(0.5, self._renew)

    def _send(self, request):
        if self.is_connected:
            self.client.send(request)

    def _ask(self, kind, name, *members):
        request = kind(next(self.client.numbers), name, *members)
        if self.is_ready:
            if kind in (p.Stop, p.RemoveAddress, p.Unmount):  # it cancels the component's other requests
                stops = p.Stop, p.RemoveAddress, p.Unmount
                self.waiting = {
                    n: one for n, one in self.waiting.items() if one[1] != name or type(one) in stops
                }
            self.waiting[request.number] = request
            self._send(request)

    def _on_report(self, report):
        if not self.is_connected:
            return
        if isinstance(report, p.Clean):
            self.waiting, self.started, self.is_ready = {}, set(), True
            self._send(p.Heard())
        elif isinstance(report, p.AllHeld):
            self.is_ready = True
        elif isinstance(report, p.Ran | p.Started | p.Stopped | p.Addressed | p.Mounted):
            assert report.number >= self.first_number, f"{report} answers an earlier executive"
            request = self.waiting.pop(report.number, None)
            if isinstance(request, p.Stop | p.RemoveAddress | p.Unmount):
                if not report.problem:
                    self.started.discard(request.component)
            elif request is not None and not report[1] and self.draw.random() < 0.8:
                self._send(p.Keep(request.component, "key"))

    def _on_exit(self):
        self.is_ready, self.waiting = False, {}
        if self.is_connected:
            self.clock.later(0.1, self._start_guard)

    def _start_guard(self):
        if self.driver.core is None:
            self.driver.start(has_executive=self.is_connected)

    def _pick(self, *kinds):
        return self.draw.choice(
            [one for one, kind in self.kinds.items() if kind in (kinds or KINDS)] or [None]
        )

    def _address(self, name):
        return f"192.0.2.{list(self.kinds).index(name)}/24"

    def _directory(self, name):
        return f"/srv/{name}"

    def start(self):
        draw, name = self.draw, self._pick()
        if not self.is_ready or (name in self.started and draw.random() < 0.9):
            return
        self.started.add(name)
        self._send(self.plans[name])
        match kind := self.kinds[name]:
            case "program":
                self._send(p.StartTimeout(draw.choice((0.0, 2.0))))
                self._ask(
                    p.Start, name, draw.choice((["stubborn"], ["sleep", "8"], ["sleep", "9999"])), {}, []
                )
            case "daemon":
                self._ask(p.Run, name, ["daemon", name], {}, [], 2.0)
            case "agent":
                start = ["agent", name, "start", draw.choice(("0", "0.5", "5"))]
                self._ask(p.Run, name, start, {}, ["agent", name, "stop", draw.choice(("0", "0.6"))], 2.0)
            case "unit" | "oneshot":
                unit = self.kernel.systemd.unit(name.replace("=", ""))
                unit.has_processes, unit.restarts = kind == "unit", draw.random() < 0.3
                unit.start_time, unit.stop_time = draw.choice((0, 0.4, 3)), draw.choice((0, 0.4))
                if draw.random() < 0.3:
                    systemd, socket = self.kernel.systemd, unit.name.replace(".service", ".socket")
                    systemd.unit(socket).triggers, unit.wants = unit.name, (socket,)
                    for _ in range(10):
                        self.kernel.later(draw.uniform(0, 20), lambda: systemd.fire(socket))
                self._ask(p.Run, name, ["systemctl", "start", unit.name], {}, [*p.KILL_UNIT, unit.name], 2.0)
            case "address":
                self._ask(p.AddAddress, name, self._address(name), "", draw.random() < 0.8)
            case _:
                source = {"disk": f"/dev/{name}", "bind": "/home"}.get(kind, f"server:/{name}")
                self._ask(p.Mount, name, source, self._directory(name), kind, "bind" * (kind == "bind"), 2.0)

    def stop(self):
        name = self._pick()
        if self.kinds[name] == "address":
            self._ask(p.RemoveAddress, name, self._address(name))
        elif self.kinds[name] in MOUNTS:
            self._ask(p.Unmount, name, self._directory(name), self.plans[name].timeout)
        else:
            self._ask(p.Stop, name, self.plans[name].timeout, self.draw.random() < 0.2)

    def check(self):
        name, is_leased = self._pick("program", "daemon", "agent", "unit"), self.draw.random() < 0.7
        argv = self.draw.choice((["true"], ["false"], ["sleep", "0.5"], ["stubborn"], ["missing"]))
        self._ask(p.Run, name if name and is_leased else "fence=x", argv, {}, [], 1.0, False, is_leased)

    def lose_lease(self):
        self.silent_until = self.clock.now + self.draw.choice((3.4, 3.9, 4.5, 10.0))

    def pause(self):
        self._send(p.AllowPause(self.draw.choice((0.0, 3.0, 3.0)), self.draw.random() < 0.5))
        self.clock.sleep(0)
        seconds = self.draw.choice((0.5, 5.0, 8.0))
        self.silent_until = self.clock.now + seconds + self.draw.choice((0.0, 1.0, 5.0))
        self.kernel.is_paused = self.draw.random() < 0.5
        with self.client.paused():
            self.clock.sleep(seconds)
        self.kernel.resume()

    def crash(self):
        self.driver.kill()
        self._on_exit()

    def shut_down(self):
        self.driver.post(Shutdown("the guard got SIGTERM"))

    def restart_daemon(self):
        self.clock.sleep(0)
        self.is_connected = self.is_ready = False
        if seconds := self.draw.choice((0.0, 0.3, 0.3, 6.0)):
            self.client.disconnect()
        self.waiting, self.first_number = {}, next(self.client.numbers)
        self.clock.sleep(seconds)
        self.is_connected = True
        if self.driver.core is None:
            self.client._is_connected = True
            self._start_guard()
        else:
            self.client.reconnect()

    def upgrade(self):
        self.builds += 1
        self._send(p.Upgrade([GUARD_PROGRAM, str(self.builds)], "1.6.1", str(self.builds)))

    # The machine.

    def fault(self):
        what = f"{self.draw.choice(MANNERS)} {self.draw.choice(OPERATIONS)}"
        what = self.draw.choice((what, what, what, what, "stuck", "stall"))
        service = "" if what == "stall" else self.draw.choice(("", *SERVICES))
        self.kernel.inject(what, service, self.draw.choice((0.5, 3.0, 8.0, 25.0)))

    def die(self):
        things = [one for some in self.kernel.holdings.values() for one in some if isinstance(one, Process)]
        if things:
            self.draw.choice(things).exit(1)

    def conflict(self):
        if name := self._pick("address"):
            self.kernel.network.conflict(self._address(name), is_lost=self.draw.random() < 0.5)

    def bystander(self):
        mounts, name = self.kernel.mounts, self._pick(*MOUNTS)
        if name is None or not (mount := mounts.at(self._directory(name))).component:
            return
        # Few disturbances keep a disk busy after its unmount, so "pin" has more weight.
        how = self.draw.choice((*DISTURBANCES, "own", "hang", "pin", "pin", "pin"))
        self.log(how, name)
        if how == "own" and self.kernel.processes:
            mounts.use(mount, self.draw.choice(self.kernel.processes))
        elif how == "hang" and self.kinds[name] in ("nfs", "fuse"):
            mounts.hang(mount.system)
            self.undo.append(lambda: mounts.recover(mount.system))
        elif how in DISTURBANCES:
            self.undo.append(disturb(self.driver, mount, how))

    def own_address(self):
        network, name = self.kernel.network, self._pick("address")
        if name is not None:
            network.add_own(self._address(name), "eth1")
            self.undo.append(lambda: network.remove_own(self._address(name), "eth1"))

    def tidy(self):
        while self.undo:
            self.undo.pop()()

    def run(self):
        acts = [one for one in ACTS if one == "start" or self.draw.random() < 0.7]
        for act in self.draw.choices(acts, [ACTS[one] for one in acts], k=STEPS):
            self.log(act)
            getattr(self, act)()
            self.clock.sleep(self.draw.choice(PAUSES))
        self.log("the end")
        self.tidy()
        self.clock.sleep(self.draw.choice((0, 30)))
        assert self.clock.wait(lambda: self.is_ready and not self.waiting), f"no answer to {self.waiting}"
        self.clock.sleep(30)
        self.tidy()
        self.client.disconnect()
        self.is_connected = False
        self.clock.wait(lambda: self.driver.core is None)
        assert self.driver.core is None, "the guard does not exit"
        self.clock.sleep(5)
        assert not self.kernel.holdings, f"the guard has left {list(self.kernel.holdings)}"
        assert not self.kernel.processes
        assert self.kernel.systemd.unit("sshd.service").state == "active"
        assert self.kernel.network.has("192.0.2.200/24")


def trace(seed):
    """Run a seed, and print its acts, events and effects."""

    def log(*words):
        if not any(
            isinstance(word, p.Lease) or "Tick" in repr(word) or "Alive" in repr(word) for word in words
        ):
            print(f"{run.clock.now:.3f}", *words)

    run = RandomRun(seed, log)
    rules = run.driver.rules
    rules.on_event = lambda event, then=rules.on_event: (log("  >", event), then(event))
    rules.on_effect = lambda effect, then=rules.on_effect: (log("  <", effect), then(effect))
    run.run()


def main(first, last=None):
    if last is None:
        trace(first)
        return
    for seed in range(first, last + 1):
        try:
            RandomRun(seed).run()
        except AssertionError as error:
            where = error.__traceback__
            while where.tb_next:
                where = where.tb_next
            print(seed, f"{where.tb_frame.f_code.co_name}: {error}")


if __name__ == "__main__":
    main(*map(int, sys.argv[1:]))
