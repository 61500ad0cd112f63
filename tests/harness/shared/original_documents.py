"""Follows QUICKSTART of OpenAIS and INSTALL of corosync 1 on three machines, with their configurations."""

from __future__ import annotations

import re
import shutil
import signal
from collections.abc import Callable, Mapping, Sequence

from tests.harness.log_file import LogFile
from tests.harness.machine import Machine, Terminal
from tests.harness.node import ROOT, TIMEOUT
from tests.harness.wait import wait_until

Build = Callable[[Sequence[Machine], Mapping[str, str]], None]
"""Compiles example programs, each with the given library name, into /tmp/test of every machine."""

EXAMPLES = ROOT / "libais" / "examples"
RING = re.compile(r"Membership change complete: ring (\S+) of nodes ([\d ]+)")

QUICKSTART = """\
totem {
	bindnetaddr: 192.168.1.0
	mcastaddr: 226.94.1.1
	mcastport: 5405
}

logging {
	logoutput: file
	logoutput: stderr
	logoutput: syslog
	logfile: /tmp/ais
	debug: on
	timestamp: on
}

timeout {
	token: 200
	token_retransmit: 50
	hold: 30
	retransmits_before_loss: 4
	join: 100
	consensus: 200
	merge: 200
	downcheck: 1000
	fail_recv_const: 250
}
"""

INSTALL = """\
# Please read the corosync.conf.5 manual page
totem {
	version: 2
	secauth: off
	threads: 0
	interface {
		ringnumber: 0
		bindnetaddr: 192.168.1.0
		mcastaddr: 226.94.1.1
		mcastport: 5405
	}
}

logging {
	fileline: off
	to_stderr: yes
	to_file: yes
	to_syslog: yes
	logfile: /tmp/corosync.log
	debug: off
	timestamp: on
}
"""

UIDGID = """\
uidgid {
	uid: alice
	gid: alice
}
"""

INSTALL_KEY = "install -D --group=0 --owner=0 --mode=0400 /tmp/authkey /etc/ais/authkey"

COMPILE_OVERVIEWS = """\
for directory in openais corosync; do
    for pair in saClm:saClm saCkpt:saCkpt saEvt:saEvt ais_amf:saAmf; do
        echo "#include <$directory/${pair%:*}.h>" >overview.c
        echo "int main(void) { return ${pair#*:}Finalize(0); }" >>overview.c
        cc -Wall -Werror -o overview overview.c "-l${pair#*:}"
    done
done
"""
"""A script that builds a program with each #include line of the two overviews, and with its link option."""


def for_network_of(machine: Machine, configuration: str) -> str:
    """Set bindnetaddr to the machine's network, as both documents ask."""
    return configuration.replace("192.168.1.0", machine.address.rpartition(".")[0] + ".0")


def sources_of(program: str) -> list[str]:
    """Return the compiler's arguments for an example. testamf1 to testamf6 have one source."""
    source = program.rstrip("123456")
    return [f"{source}.c", *([f"-DNUMBER={program[-1]}"] if source != program else [])]


def generate_key(machine: Machine) -> None:
    assert "/etc/ais/authkey" in machine.run("corosync-keygen")
    assert machine.path("/etc/ais/authkey").stat().st_mode & 0o777 == 0o400


def copy_key(source: Machine, target: Machine) -> None:
    shutil.copy(source.path("/etc/ais/authkey"), target.path("/tmp/authkey"))
    target.run(INSTALL_KEY)


def start_daemons(*machines: Machine) -> None:
    """Run `aisexec` without arguments on each machine. It returns when the daemon runs in the background."""
    for terminal in [machine.start("aisexec") for machine in machines]:
        assert terminal.wait() == 0, terminal.output.text()


def kill_daemon(machine: Machine, name: str = "TERM") -> None:
    pid = int(machine.path("/run/corosync.pid").read_text())
    machine.run(f"sh -c 'kill -{name} {pid}'")
    wait_until(lambda: machine.start(f"test -e /proc/{pid}").wait(), TIMEOUT, "the daemon has exited")


def wait_for_members(machines: Sequence[Machine], logfile: str) -> None:
    """Wait until these machines form one ring, and check that each log names the other members' addresses."""
    logs = [LogFile(machine.path(logfile)) for machine in machines]

    def is_formed() -> bool:
        latest = {(("", ""), *RING.findall(log.text()))[-1] for log in logs}
        _, members = latest.pop()
        return not latest and len(members.split()) == len(machines)

    wait_until(is_formed, TIMEOUT, lambda: "\n---\n".join(log.text()[-2500:] for log in logs))
    for log in logs:
        for machine in machines:
            log.wait_for(f"at {machine.address} joined", TIMEOUT)


def follow_quickstart(machines: Sequence[Machine], build: Build) -> None:
    """The machines need the users ais and alice."""
    first, second, third = machines
    for machine in machines:
        machine.write("/etc/ais/corosync.conf", for_network_of(machine, QUICKSTART))
        machine.write("/etc/ais/amf.conf", (EXAMPLES / "amf.conf").read_text())
    build(
        machines,
        {
            "testclm": "saClm",
            **{f"testamf{number}": "saAmf" for number in range(1, 7)},
            **dict.fromkeys(["testckpt", "ckptbench", "ckptbenchth"], "saCkpt"),
            "testevt": "saEvt",
            **dict.fromkeys(["testevs", "evsbench"], "ais"),
        },
    )

    # The third machine has a key of its own, so it stays out.
    generate_key(first)
    copy_key(first, second)
    generate_key(third)
    start_daemons(*machines)
    for machine in machines:
        LogFile(machine.path("/tmp/ais")).wait_for("(?i)invalid digest", TIMEOUT)
    wait_for_members([first, second], "/tmp/ais")
    wait_for_members([third], "/tmp/ais")

    # Only root and ais may connect.
    assert third.address not in first.run("test/testclm")
    assert "initialise failed with error 11" in first.run("test/testclm", "alice", status=1)

    try_clm(machines)
    standby = try_amf(machines)
    assert "NOT as expected" not in first.run("test/testckpt", "ais")
    assert "MB/s" in second.run("test/ckptbench 0.02", "ais")
    assert "MB/s" in third.run("test/ckptbenchth 0.1 4", "ais")
    assert "NOT as expected" not in first.run("test/testevt", "ais")
    assert "message 4" in second.run("test/testevs", "ais")
    assert "MB/s" in third.run("test/evsbench 0.002", "ais")

    # testclm reports an error when the daemon of its own machine is killed. The active unit runs there.
    testclm = first.start("test/testclm", "ais")
    testclm.expect("^view")
    kill_daemon(first, "KILL")
    testclm.expect("dispatch failed with error 2")
    survivor = LogFile(second.path("/tmp/ais"))
    survivor.wait_for(f"at {first.address} left", TIMEOUT)
    standby.expect(": active$")


def try_clm(machines: Sequence[Machine]) -> None:
    """Watch the third machine join with the right key, and the second one leave and return."""
    first, second, third = machines
    testclm = first.start("test/testclm", "ais")
    testclm.expect(rf"{first.address}.*\(this node\)", f"at {second.address},")
    kill_daemon(third)
    copy_key(first, third)
    start_daemons(third)
    testclm.expect(f"at {third.address},.* has joined")
    kill_daemon(second)
    testclm.expect(f"at {second.address},.* has left")
    start_daemons(second)
    testclm.expect(f"at {second.address},.* has joined")
    assert testclm.wait() == 0
    wait_for_members(machines, "/tmp/ais")


def try_amf(machines: Sequence[Machine]) -> Terminal:
    """Run one service unit on each machine, and make the active unit fail in three ways.

    Return a component that is standby for the unit of the first machine.
    """
    programs: dict[int, Terminal] = {}

    def start(*numbers: int) -> None:
        for number in numbers:
            programs[number] = machines[(number - 1) // 2].start(f"test/testamf{number}", "ais")
            programs[number].expect("registered")

    def expect(numbers: Sequence[int], *states: str) -> None:
        for number in numbers:
            programs[number].expect(*(f": {state}$" for state in states))

    start(3, 4)
    expect((3, 4), "in service", "active")
    start(1)
    assert programs[1].unread() == ""
    start(2)
    expect((1, 2), "in service", "standby", "out of service", "in service", "standby")
    assert re.search("(?s)reported an error.*cancelled the error", programs[2].output.text())
    assert programs[3].unread() == programs[4].unread() == ""

    programs[3].signal(signal.SIGSTOP)  # Ctrl-Z; a process group without a terminal may ignore SIGTSTP.
    expect([4], "out of service")
    expect((1, 2), "active")

    start(5, 6)
    expect((5, 6), "in service", "standby")
    programs[1].signal(signal.SIGINT)
    expect([2], "out of service")
    expect((5, 6), "active")

    start(1)
    expect((1, 2), "in service", "standby")
    programs[6].signal(signal.SIGKILL)
    expect([5], "out of service")
    expect((1, 2), "active")

    start(6)
    expect((5, 6), "in service", "standby")
    machines[0].start("aisctl status").expect("3 of 3 nodes", r"^testamf +\w+ +\w")  # has an active node
    return programs[6]


def follow_install(machines: Sequence[Machine], build: Build) -> None:
    """The machines need the users alice and bob."""
    first, second, third = machines
    # The document does not say where the file goes. Its key is in /etc/ais, and uidgid.d in /etc/corosync.
    for machine, directory in zip(machines, ("/etc/ais", "/etc/corosync", "/etc/corosync"), strict=True):
        machine.write(f"{directory}/corosync.conf", for_network_of(machine, INSTALL))
        machine.write("/etc/corosync/uidgid.d/alice", UIDGID)
    build(machines, {"testcpg": "ais", "cpgverify": "ais"})
    generate_key(first)
    copy_key(first, second)
    copy_key(first, third)
    start_daemons(*machines)
    wait_for_members(machines, "/tmp/corosync.log")

    assert "CS_ERR_ACCESS" in second.run("test/testcpg", "bob", status=1)

    chats = []
    for count, machine in enumerate([*machines, first], start=1):
        chats.append(machine.start("test/testcpg", "alice"))
        chats[-1].expect(f"^members: {count}$")
    for number, sender in enumerate(chats):
        sender.type(f"hello from {number}")
        for chat in chats:
            chat.expect(rf"^node \d+ pid \d+: hello from {number}$")
    assert chats[0].wait() == 0
    chats[1].expect("has left", "^members: 3$")

    # The first program runs until it is interrupted, so it also verifies the messages of the other two.
    endless = first.start("test/cpgverify")
    endless.expect("verified")
    for terminal in [machine.start("test/cpgverify 10", "alice") for machine in (second, third)]:
        assert terminal.wait() == 0, terminal.output.text()[-2000:]
    wait_until(
        lambda: len(set(re.findall(r"^node (\d+) .* verified$", endless.output.text(), re.M))) == 3,
        TIMEOUT,
        "cpgverify has verified messages of three nodes",
    )
    endless.signal(signal.SIGINT)
    assert endless.wait() == -signal.SIGINT

    assert "totem.secauth=off" in first.run("corosync-objctl").splitlines()
