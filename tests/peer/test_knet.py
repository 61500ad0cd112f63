"""Tests the knet transport with corosync nodes: link failures, path MTU, encryption and tool output."""

from __future__ import annotations

import itertools
import json
import os
import re
import subprocess
import sys
import time
from functools import partial
from pathlib import Path

import pytest

from aisexec_tools.bench.executives import cpu_seconds
from aisexec_tools.lab import command
from libais.errors import CsError
from tests.conftest import NewCluster, need, variant
from tests.harness import scenarios
from tests.harness.cluster import Cluster
from tests.harness.config_file import KNET_TOKEN, Settings, encryption
from tests.harness.inside import inside
from tests.harness.node import TIMEOUT
from tests.harness.quorum_transcript import flush_ring
from tests.harness.scenarios import Group, wait_traffic
from tests.harness.stalls import bound
from tests.harness.wait import wait_until

pytestmark = [pytest.mark.tier("ci"), pytest.mark.alone]

PING_BACKOFF = 10.0
"""For this many seconds after a link comes up, corosync applies up to ten times the ping timeout."""

HOLE = 1300
"""The longest packet that the faulty path passes, in bytes."""

AES_KEY = 32
"""The number of bytes of the key file that the cipher uses."""

SILENCE = 0.2
"""The longest gap in traffic that a key change may cause, in seconds."""

CONVERGENCE = 5.0
"""The time within which a node must adapt to a lower path MTU, in seconds."""


def knet(directory: Path, links: int = 1, **totem: object) -> Settings:
    return Settings(transport="knet", links=links, totem={"token": 1000, **encryption(directory), **totem})


@pytest.mark.tier("all")
@pytest.mark.parametrize(
    ("mix", "mode"), [("ssa", "passive"), variant("aas", "active"), variant("ssa", "rr")]
)
def test_no_failure_of_one_link_changes_the_ring(
    mix: str, mode: str, new_cluster: NewCluster, tmp_path: Path
) -> None:
    need(mix)
    cluster = new_cluster(mix, knet(tmp_path, links=2, link_mode=mode))
    ring = cluster.start()
    group = Group(cluster, tmp_path)
    group.send_all(0, 1, 20_000, pause_us=2000)
    wait_backoff_over()
    for link in (0, 1):
        cluster.network.unplug(3, link)
        wait_link(cluster, link, "down")
        wait_traffic(group.programs.values())
        cluster.network.plug_in(3, link)
        wait_link(cluster, link, "up")
        wait_traffic(group.programs.values())
    if cluster[3].kind == "aisexec":  # A corosync node may stall completely (docs/protocol/knet.md, 14).
        wait_backoff_over()
        fill_queue(cluster)
        wait_traffic(group.programs.values(), 300)
    group.stop_sending()
    group.finish()
    assert cluster.wait_formed() == ring


def wait_backoff_over() -> None:
    """Wait until corosync nodes apply the normal ping timeout to the links that are up now."""
    since = time.monotonic()
    wait_until(lambda: time.monotonic() > since + PING_BACKOFF, 2 * PING_BACKOFF, "back-off is over")


def wait_traffic_on(cluster: Cluster, link: int) -> None:
    """Wait until all nodes have chosen this link as their best one."""
    for node in cluster.nodes.values():
        node.log.wait_for(rf"best link: {link} ", TIMEOUT)


def fill_queue(cluster: Cluster) -> None:
    """Throttle link 0 of node 3, so that its packets are dropped or arrive far too late."""
    narrow = ["tbf", "rate", "8kbit", "burst", "1600", "limit", "3000"]
    command("ip", "netns", "exec", cluster[3].host.name, "tc", "qdisc", "add", "dev", "eth0", "root", *narrow)


def wait_link(cluster: Cluster, link: int, state: str) -> None:
    """Wait until node 3 and the other nodes have logged this state for the link between them."""
    for nodeid, others in ((1, (3,)), (2, (3,)), (3, (1, 2))):
        for other in others:
            found = re.compile(rf"host: {other} link: {link} is (\w+)")

            def agrees(nodeid: int = nodeid, found: re.Pattern[str] = found) -> bool:
                return found.findall(cluster[nodeid].log.text())[-1:] == [state]

            wait_until(agrees, PING_BACKOFF, f"node {nodeid}: node {other}, link {link} {state}")


@pytest.mark.parametrize("mix", ["sa", variant("aa")])
def test_long_messages_arrive_when_the_path_drops_long_packets(
    mix: str, new_cluster: NewCluster, tmp_path: Path
) -> None:
    need(mix)
    cluster = new_cluster(mix, knet(tmp_path, token=3000))
    ring = cluster.start()
    group = Group(cluster, tmp_path)
    for faults in cluster.faults.values():
        faults.longest = HOLE
        faults.apply()
    began = time.monotonic()
    group[2].send(20, 60_000, 60_000, 1)
    wait_until(lambda: all(p.delivered() >= 20 for p in group.programs.values()), 20, "20 messages")
    assert time.monotonic() - began < bound(CONVERGENCE)
    assert cluster.wait_formed() == ring


REFUSAL = "table inet refusal { chain input { type filter hook input priority 0; iifname eth0 reject; }; }"


@pytest.mark.tier("all")
def test_icmp_unreachable_takes_a_link_down_at_once(
    new_cluster: NewCluster, tmp_path: Path
) -> None:
    cluster = new_cluster("sa", knet(tmp_path, links=2, token=8000))
    ring = cluster.start()
    wait_traffic_on(cluster, 0)
    command("nsenter", f"--net=/run/netns/{cluster[1].host.name}", "nft", REFUSAL)
    # A ping timeout would take half of the token timeout.
    cluster[2].log.wait_for("host: 1 link: 0 is down", 2.0)
    assert cluster.wait_formed() == ring


@pytest.mark.tier("all")
def test_an_interface_is_taken_down_and_comes_back(new_cluster: NewCluster, tmp_path: Path) -> None:
    cluster = new_cluster("ssa", knet(tmp_path, links=2))
    ring = cluster.start()
    group = Group(cluster, tmp_path)
    group.send_all(0, 1, 20_000, pause_us=2000)
    wait_backoff_over()
    host = cluster[3].host
    host.ip("link", "set", "eth0", "down")
    wait_link(cluster, 0, "down")
    wait_traffic(group.programs.values())
    group.stop_sending()
    began, before = time.monotonic(), sum(cpu_seconds(cluster[3].pid))
    wait_until(lambda: time.monotonic() > began + 2, 4, "two seconds of rest")
    assert sum(cpu_seconds(cluster[3].pid)) - before < 0.4
    mark = cluster[3].log.mark()
    host.ip("link", "set", "eth0", "up")
    cluster[3].log.wait_for("best link: 0 ", PING_BACKOFF, mark)
    group.finish()
    assert cluster.wait_formed() == ring


@pytest.mark.tier("all")
def test_eight_links_of_both_families(new_cluster: NewCluster, tmp_path: Path) -> None:
    """The last link, which uses IPv6, is enough to keep the ring."""
    cluster = new_cluster("sa", knet(tmp_path, links=8))
    for nodeid, node in cluster.nodes.items():
        for link in range(1, 8, 2):
            node.host.ip("address", "add", f"fd00:{link}::{nodeid}/64", "dev", f"eth{link}", "nodad")
        text = re.sub(r"10\.77\.([1357])\.", r"fd00:\1::", node.configuration.read_text())
        node.configuration.write_text(text)
    ring = cluster.start()
    group = Group(cluster, tmp_path)
    group.send_all(0, 1, 20_000, pause_us=2000)
    wait_backoff_over()
    for link in range(7):
        cluster.network.unplug(2, link)
    for node in cluster.nodes.values():
        node.log.wait_for("best link: 7 ", PING_BACKOFF)
    wait_traffic(group.programs.values())
    group.stop_sending()
    group.finish()
    assert cluster.wait_formed() == ring


MOVING = re.compile(r"(\((?:u32|u64)\) = )\d+")
NODES = re.compile(r"(node|nodeid: +|node ID |10\.77\.\d\.)(\d)")


def test_stock_tools_show_the_same_links_on_both_kinds_of_nodes(
    new_cluster: NewCluster, tmp_path: Path
) -> None:
    need("sa")
    cluster = new_cluster("sa", knet(tmp_path, links=2, token=KNET_TOKEN))
    cluster.start()

    def lines(nodeid: int, *command: str) -> list[str]:
        """Return the command's output, with node 2's view rewritten as node 1's."""
        text = MOVING.sub(r"\1n", cluster[nodeid].run(command))
        if nodeid == 2:
            text = NODES.sub(lambda found: f"{found[1]}{3 - int(found[2])}", text)
        return sorted(text.splitlines())

    # Path MTU discovery is still running when the ring has formed.
    for option in "-n", "-s":
        tool = ("corosync-cfgtool", option)
        wait_until(lambda tool=tool: lines(2, *tool) == lines(1, *tool), 30.0, f"the same output of {tool}")
    assert cluster[2].run(["corosync-cfgtool", "-a", "1"]) == cluster[1].run(["corosync-cfgtool", "-a", "1"])
    assert "status\t= 3n" in cluster[2].run(["corosync-cfgtool", "-s", "-b"])
    counters = ("corosync-cmapctl", "-m", "stats", "stats.knet.")
    assert lines(2, *counters) == lines(1, *counters)
    for node in cluster.nodes.values():
        command = [sys.executable, "-m", "aisexec_tools.monitoring.top.command", "--once", "--json"]
        shown = json.loads(node.run(command))
        assert [link["address"] for link in shown["links"]] == [
            f"10.77.{link}.{3 - node.nodeid}" for link in (0, 1)
        ]
        assert all(link["connected"] and link["latency_ms"] > 0 for link in shown["links"])


@pytest.mark.parametrize(
    ("mix", "cipher", "digest", "model"),
    [
        ("saa", "aes128", "sha1", "openssl"),
        variant("ssa", "none", "sha512", "nss"),
        variant("saa", "aes256", "sha256", "nss"),
        variant("ssa", "aes256", "sha256", "openssl"),
        variant("saa", "none", "none", "nss"),
    ],
)
def test_total_order_with_each_cipher_and_hash(
    mix: str, cipher: str, digest: str, model: str, new_cluster: NewCluster, tmp_path: Path
) -> None:
    totem = {**encryption(tmp_path, cipher, digest), "crypto_model": model, "token": KNET_TOKEN}
    cluster = new_cluster(mix, Settings(transport="knet", totem=totem))
    cluster.start()
    scenarios.total_order(cluster, tmp_path)


@pytest.mark.tier("all")
def test_pycryptodome_shares_a_ring_with_corosync_and_libcrypto(
    new_cluster: NewCluster, tmp_path: Path
) -> None:
    cluster = new_cluster("saa", knet(tmp_path))
    file = cluster[2].configuration
    file.write_text(file.read_text().replace("totem {\n", "totem {\n    crypto_model: pycryptodome\n"))
    cluster.start()
    scenarios.total_order(cluster, tmp_path)
    assert "using pycryptodome" in cluster[2].log.text()
    assert "pycryptodome" not in cluster[3].log.text()


@pytest.mark.parametrize(
    "model", ["zlib", *map(variant, ("lz4", "lz4hc", "lzo2", "zstd", "lzma", "bzip2"))]
)
def test_compressed_frames_are_read_on_both_sides(
    model: str, new_cluster: NewCluster, tmp_path: Path
) -> None:
    # At the default level 0, corosync's bzip2 does not compress.
    level = 1 if model == "bzip2" else 0
    cluster = new_cluster(
        "sa", knet(tmp_path, token=KNET_TOKEN, knet_compression_model=model, knet_compression_level=level)
    )
    cluster.start()
    group = Group(cluster, tmp_path)
    group.send_all(50, 1000, 20_000)
    group.wait_sent()
    group.finish()
    key = "stats.knet.handle.rx_compressed_packets"
    for node in cluster.nodes.values():
        assert int(node.run(["corosync-cmapctl", "-m", "stats", "-g", key]).split()[-1]) > 0


@pytest.mark.tier("all")
def test_key_and_cipher_are_changed_under_load(new_cluster: NewCluster, tmp_path: Path) -> None:
    """Each node initiates one key change. Then the cipher changes.

    Only one node runs corosync, because two of them can lose each other (docs/protocol/knet.md, 12.2).
    """
    cluster = new_cluster("saa", knet(tmp_path))
    ring = cluster.start()
    group = Group(cluster, tmp_path)
    group.send_all(0, 1, 2000, pause_us=1000)
    wait_traffic(group.programs.values())
    for nodeid in cluster.nodes:
        new_key(tmp_path)
        check_change(cluster, group, nodeid, "aes256")
    for node in cluster.nodes.values():
        text = node.configuration.read_text()
        node.configuration.write_text(text.replace("crypto_cipher: aes256", "crypto_cipher: aes128"))
    check_change(cluster, group, 1, "aes128")
    group.stop_sending()
    group.finish()
    assert cluster.wait_formed() == ring


def finish_key_change(cluster: Cluster) -> None:
    """Wait until each node's phase messages have been delivered, because corosync cannot overlap changes."""
    for node in cluster.nodes.values():
        with inside(node):
            flush_ring()


def check_change(cluster: Cluster, group: Group, nodeid: int, cipher: str) -> None:
    """Reload from this node and assert that the new key or cipher causes no gap in traffic."""
    began, mark = time.monotonic(), cluster[3].log.mark()
    reload(cluster, nodeid)
    cluster[3].log.wait_for(f"switched to the new key: nss/{cipher}/sha256", TIMEOUT, mark)
    finish_key_change(cluster)
    wait_traffic(group.programs.values(), 300)
    times = [event.time for event in group[3].history().events if event.kind == "D" and event.time > began]
    assert max(later - earlier for earlier, later in itertools.pairwise(times)) < SILENCE


@pytest.mark.executed
@pytest.mark.tier("all")
def test_an_old_key_is_nowhere_in_memory(new_cluster: NewCluster, tmp_path: Path) -> None:
    """This is a regression test for libknet's CVE-2026-15811."""
    cluster = new_cluster("aa", knet(tmp_path))
    cluster.start()
    key = tmp_path / "authkey"
    for nodeid in cluster.nodes:
        old = key.read_bytes()[:AES_KEY]
        assert memory_holds(cluster[nodeid].pid, old)
        new_key(tmp_path)
        reload(cluster, nodeid)
        for node in cluster.nodes.values():
            gone = partial(lambda node, secret: not memory_holds(node.pid, secret), node, old)
            wait_until(gone, TIMEOUT, f"no old key in {node}")


def memory_holds(pid: int, secret: bytes) -> bool:
    """Return true if the process's writable anonymous memory contains the secret."""
    with Path(f"/proc/{pid}/maps").open() as maps, Path(f"/proc/{pid}/mem").open("rb", 0) as memory:
        for line in maps:
            place, rights, _, _, inode = line.split()[:5]
            if rights.startswith("rw") and inode == "0":
                start, end = (int(text, 16) for text in place.split("-"))
                memory.seek(start)
                if secret in memory.read(end - start):
                    return True
    return False


@pytest.mark.tier("all")
def test_encryption_is_switched_on_and_off(new_cluster: NewCluster, tmp_path: Path) -> None:
    """corosync drops sealed pings until it encrypts too, so its ping timeout must outlast our reload."""
    cluster = new_cluster("ssa", Settings(transport="knet", totem={"token": 3000}))
    ring = cluster.start()
    group = Group(cluster, tmp_path)
    group.send_all(0, 1, 2000, pause_us=1000)
    keys = "".join(f"    {key}: {value}\n" for key, value in encryption(tmp_path).items())
    open_files = {node: node.configuration.read_text() for node in cluster.nodes.values()}
    for added, how in ((keys, "nss/aes256/sha256"), ("", "none")):
        for node, text in open_files.items():
            node.configuration.write_text(text.replace("totem {\n", "totem {\n" + added))
        reload(cluster, 1)
        cluster[3].log.wait_for(f"switched to the new key: {how}", TIMEOUT)
        finish_key_change(cluster)
        wait_traffic(group.programs.values(), 300)
    group.stop_sending()
    group.finish()
    assert cluster.wait_formed() == ring


def new_key(directory: Path) -> None:
    """Write a new key to the key file that all nodes share."""
    path = directory / "authkey"
    path.chmod(0o600)
    path.write_bytes(os.urandom(256))
    path.chmod(0o400)


def reload(cluster: Cluster, nodeid: int) -> None:
    """Reload the configuration with corosync-cfgtool -R."""
    assert "Done" in cluster[nodeid].run(["corosync-cfgtool", "-R"])


@pytest.mark.tier("all")
def test_a_link_is_added_and_the_old_one_removed(new_cluster: NewCluster, tmp_path: Path) -> None:
    need("ssa")
    cluster = new_cluster("ssa", knet(tmp_path, links=2, token=KNET_TOKEN))
    both = {node: node.configuration.read_text() for node in cluster.nodes.values()}
    without = {link: re.compile(rf"^ *ring{link}_addr:.*\n", re.M) for link in (0, 1)}
    for node, text in both.items():
        node.configuration.write_text(without[1].sub("", text))
    ring = cluster.start()
    group = Group(cluster, tmp_path)
    group.send_all(0, 1, 2000, pause_us=1000)
    for node, text in both.items():
        node.configuration.write_text(text)
    reload(cluster, 1)
    wait_link(cluster, 1, "up")
    for node, text in both.items():
        node.configuration.write_text(without[0].sub("", text))
    reload(cluster, 3)
    wait_traffic(group.programs.values())
    group.stop_sending()
    group.finish()
    assert cluster.wait_formed() == ring
    assert re.findall(r"LINK ID (\d)", cluster[3].run(["corosync-cfgtool", "-s"])) == ["1"]
    for node, text in both.items():
        node.configuration.write_text(without[0].sub("", text).replace(".1.2", ".1.9"))
    output = cluster[3].popen(["corosync-cfgtool", "-R"], stderr=subprocess.STDOUT).communicate()[0]
    assert "CS_ERR_INVALID_PARAM" in output
    refused = "has different address for link 1 (addr changed from 10.77.1.2 to 10.77.1.9)"
    cluster[3].log.wait_for(re.escape(refused), TIMEOUT)


TAKEN = "import socket as s; a = s.socket(type=s.SOCK_DGRAM); a.bind(('10.77.1.2', 5406)); print(1); input()"


def reload_by_our_tool(cluster: Cluster, nodeid: int) -> tuple[int, str]:
    """Reload with aisexec's corosync-cfgtool, and return its exit status and output."""
    command = [sys.executable, "-m", "aisexec_tools.corosync.cfgtool", "-R"]
    program = cluster[nodeid].popen(command, stderr=subprocess.STDOUT)
    output, _ = program.communicate(timeout=TIMEOUT)
    return program.returncode, output


def test_reload_reports_a_link_that_cannot_be_opened(
    new_cluster: NewCluster, tmp_path: Path
) -> None:
    cluster = new_cluster("sa", knet(tmp_path, links=2, token=KNET_TOKEN))
    both = {node: node.configuration.read_text() for node in cluster.nodes.values()}
    for node, text in both.items():
        node.configuration.write_text(re.sub(r"ring1_addr:.*", "", text))
    ring = cluster.start()
    other = cluster[2].popen([sys.executable, "-c", TAKEN], stdin=subprocess.PIPE)
    assert other.stdout is not None
    other.stdout.readline()
    for node, text in both.items():
        node.configuration.write_text(text)
    status, output = reload_by_our_tool(cluster, 2)
    assert status == 1
    assert "ERROR from reload: Link 1 is not used" in output
    other.kill()
    other.wait()
    assert reload_by_our_tool(cluster, 2) == (0, "Reloading corosync.conf...\nDone\n")
    cluster[2].log.wait_for("host: 1 link: 1 is up", PING_BACKOFF)
    assert cluster.wait_formed() == ring


STRICT = """\
openssl_conf = begin
[begin]
alg_section = algorithms
[algorithms]
default_properties = fips=yes
"""
"""With this configuration and no FIPS module, libcrypto refuses every algorithm."""


@pytest.mark.tier("all")
def test_algorithm_refused_by_libcrypto_is_a_configuration_error(
    new_cluster: NewCluster, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """The error appears at start and on reload. The failed reload changes no node."""
    strict = tmp_path / "openssl.cnf"
    strict.write_text(STRICT)
    monkeypatch.setenv("OPENSSL_CONF", str(strict))
    cluster = new_cluster("aa", Settings(transport="knet"))
    ring = cluster.start()
    keys = "".join(f"    {key}: {value}\n" for key, value in encryption(tmp_path).items())
    for node in cluster.nodes.values():
        node.configuration.write_text(node.configuration.read_text().replace("totem {\n", "totem {\n" + keys))
    status, output = reload_by_our_tool(cluster, 1)
    assert status == CsError.INVALID_PARAM
    assert re.search("packets cannot be encrypted or authenticated: OpenSSL .* refuses sha256", output)
    key = ("corosync-cmapctl", "-g", "config.reload_error_message")
    assert "packets cannot be encrypted" in cluster[1].run(key)
    assert cluster.wait_formed() == ring
    test = [sys.executable, "-m", "aisexec.main", "-t", "-c", cluster[1].configuration]
    program = cluster[1].popen(test, stderr=subprocess.STDOUT)
    assert "packets cannot be encrypted or authenticated: OpenSSL" in program.communicate(timeout=TIMEOUT)[0]
    assert program.returncode
    cluster[1].stop()
    cluster[1].launch()
    assert cluster[1].wait() > 0
    assert "packets cannot be encrypted" in cluster[1].output()
    assert "Traceback" not in cluster[1].output()
