"""Checks that the lab's faults are real, because the other tests prove nothing if they are not."""

from __future__ import annotations

import pytest

from tests.vm.channels import GuestDown
from tests.vm.machine import DATA_DISK, SHARED_DISK


@pytest.fixture(scope="module")
def lab(new_lab):
    return new_lab(2)


def test_guests_run_the_package_under_systemd(lab):
    assert lab.run("hostname") == ["alpha\n", "beta\n"]
    alpha = lab.guests[0]
    assert alpha.run("systemctl is-system-running --wait") == "running\n"
    assert alpha.run("dpkg-query --search /usr/sbin/aisexec").startswith("aisexec:")
    assert alpha.call("echo no; exit 3") == (3, "no\n")


def test_guests_share_a_disk(lab):
    alpha, beta = lab.guests
    alpha.run(f"echo shared | dd of={SHARED_DISK} bs=4096 conv=sync oflag=direct")
    assert beta.run(f"dd if={SHARED_DISK} bs=4096 count=1 iflag=direct status=none").startswith("shared\n")


def test_cut_cable_and_pause_silence_a_guest(lab):
    alpha, beta = lab.guests
    on_eth0, on_eth1 = (f"ping -c 1 -W 1 {address}" for address in beta.addresses)
    alpha.wait_for(on_eth0)
    beta.cut_cable()
    assert alpha.call(on_eth0)[0] == 1
    alpha.wait_for(on_eth1)
    beta.plug_in()
    alpha.wait_for(on_eth0)
    beta.pause()
    assert alpha.call(on_eth0)[0] == 1
    beta.resume()
    alpha.wait_for(on_eth0)


def test_fencing_loses_unflushed_writes_and_a_watchdog_resets(lab):
    alpha, beta = lab.guests
    block = f"dd of={DATA_DISK} bs=4096 oflag=direct"
    beta.run(f"echo flushed | {block} conv=sync,fsync; echo cached | {block} conv=sync seek=1")
    beta.run("echo flushed >flushed; sync; echo cached >cached")
    alpha.run("printf 'action=off\\nplug=beta\\n' | fence_lab")
    assert lab.power.fenced == ["beta"]
    assert alpha.call("printf 'action=status\\nplug=2\\n' | fence_lab") == (2, "Status: off\n")
    with pytest.raises(GuestDown):
        beta.run("true")
    alpha.run("printf 'action=on\\nplug=beta\\n' | fence_lab")

    alpha.reset_by(lambda: alpha.run("modprobe i6300esb heartbeat=2; echo >/dev/watchdog"))
    assert "qemu reports WATCHDOG" in alpha.log()

    lab.each(lambda guest: guest.wait_up())
    assert (alpha.resets, beta.resets) == (1, 0)
    assert beta.run(f"head -c 8192 {DATA_DISK} | tr -d '\\0'") == "flushed\n"
    assert beta.run("cat flushed; cat cached 2>/dev/null || true") == "flushed\n"
