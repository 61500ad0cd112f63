"""The playbooks of etc/ansible run a cluster, with the real ansible-playbook and under clients."""

import json
import shutil
import time
from contextlib import ExitStack, contextmanager
from itertools import groupby

import pytest

from tests.drop_in import debian
from tests.drop_in.playbooks.controller import SERVERS, WebController
from tests.drop_in.playbooks.package_lock import PackageLock
from tests.drop_in.playbooks.patroni import PatroniController
from tests.drop_in.playbooks.recording import Recording
from tests.drop_in.playbooks.visitor import FAILED
from tests.drop_in.year import checks
from tests.drop_in.year.fence_devices import NO_BOARD
from tests.drop_in.year.patroni_recipe import create_table
from tests.drop_in.year.recipe import ask
from tests.drop_in.year.servers import PAIR, SPARE, TIMEOUT
from tests.harness.wait import wait_until

pytestmark = pytest.mark.timeout(3600)
"""The timeout includes building the package."""

NODES = (*PAIR, SPARE)
NEW_NODE = 'gamma nodeid=3 cluster_address=192.0.2.3 fence_options="ip=192.0.2.103"\n'
NEW_OPTION = "--bind 0.0.0.0"
GATEWAY = "kv {\nlisten: http://127.0.0.1:2379\n}\nrights {\nstore: aisexec-gateway\n}\n"

REBOOT_SECONDS = 360
"""How long a reboot lasts for the alerting rules. A container boots too quickly to raise any alert."""

SWITCHOVER_PAUSE = 30
"""The longest pause of writes when the primary's node goes into standby, as in the year of administration."""


@pytest.fixture
def undo():
    if reason := debian.missing():
        pytest.skip(reason)
    if shutil.which("ansible-playbook") is None:
        pytest.skip("needs packages: ansible-core")
    with ExitStack() as stack:
        yield stack


@pytest.fixture
def controller(tmp_path, undo):
    return WebController(tmp_path, undo)


def test_setup_is_healthy_and_repeatable(controller):
    set_up(controller)
    repeat(controller)
    (active,) = controller.answers()["web"]
    (standby,) = set(PAIR) - {active}
    controller.servers[active].run(f"aisctl service move web {standby}", TIMEOUT)
    assert controller.answers()["web"][-1] == standby


@pytest.mark.skipif(not all(map(shutil.which, ("promtool", "curl"))), reason="needs promtool and curl")
def test_playbooks_run_the_cluster(controller):
    set_up(controller)
    repeat(controller)
    preview_changed_service(controller)
    apply_changed_service(controller)
    add_gateway(controller)
    add_node(controller)
    rebuild_node(controller)
    change_key(controller)
    change_key_without_one_host(controller)
    rebuild_node(controller)  # This run also brings the key that the failed one has left out.
    patch(controller)


def test_playbooks_run_patroni_with_a_third_node(tmp_path, undo):
    controller = PatroniController(tmp_path, undo)
    mistype_cluster_address(controller)
    resume_installation_with_wrong_board(controller)
    forget_board(controller)
    correct_board(controller)
    repeat_without_reaching_own_board(controller)
    patch_while_replication_lags(controller)


def mistype_cluster_address(controller):
    """The other nodes must pass, and one of them has a host name as its address."""
    controller.edit("inventory.ini", "=192.0.2.3", "=gamma")
    controller.edit("inventory.ini", "=192.0.2.2 ", "=192.0.2.22 ")
    run = controller.call("cluster.yml")
    assert run.status != 0
    assert "does not have the address 192.0.2.22." in run.output, run.output
    assert run.output.count("fatal:") == 1, run.output
    assert run.changes == 0, run.output
    controller.edit("inventory.ini", "=192.0.2.22 ", "=192.0.2.2 ")


def resume_installation_with_wrong_board(controller):
    """An interrupted run still has dpkg's lock on alpha, and has only unpacked the package on beta."""
    servers = controller.servers
    lock = PackageLock(controller, "alpha", "Finish an interrupted installation")
    servers["beta"].run(f"dpkg --unpack {servers.package}", TIMEOUT)
    controller.edit("inventory.ini", "192.0.2.102", NO_BOARD)
    run = controller.call("cluster.yml", meanwhile=lock.release_if_awaited)
    assert lock.was_awaited, run.output
    assert run.status != 0
    assert run.output.rpartition("TASK [")[2].startswith("Test the fence devices"), run.output
    on_each(controller, NODES, "dpkg --status aisexec | grep 'ok installed'")


def forget_board(controller):
    controller.edit("inventory.ini", f'fence_options="ip={NO_BOARD}"', 'fence_option="ip=192.0.2.102"')
    run = controller.call("cluster.yml")
    assert run.status != 0
    (failure,) = (line for line in run.output.splitlines() if line.startswith("fatal:"))
    assert "[beta]" in failure
    assert "Give it fence_options" in failure


def correct_board(controller):
    controller.edit("inventory.ini", "fence_option=", "fence_options=")
    controller.run("cluster.yml")
    create_table(*(controller.servers[name] for name in PAIR))
    check_database(controller)
    assert "Warning" not in controller.servers["alpha"].run("aisctl config check")


def repeat_without_reaching_own_board(controller):
    alpha = controller.servers["alpha"]
    alpha.run("sed -i 's/name=alpha/exit 1/' /usr/sbin/fence_ipmilan")
    assert alpha.call("aisctl node fence-test")[0] == 1
    run = controller.run("cluster.yml")
    assert run.changes == 0, run.output


def patch_while_replication_lags(controller):
    servers = controller.servers
    (replica,) = (servers[name] for name in PAIR if name != controller.primary())
    startup = ask(replica, "select pid from pg_stat_activity where backend_type = 'startup'")
    replica.run(f"kill -STOP {startup}")  # Patroni would undo pg_wal_replay_pause().
    wait_until(lambda: servers["alpha"].call("aisctl status")[0] == 1, TIMEOUT, "db is degraded", poll=2.0)
    is_paused = True
    lock = PackageLock(controller, SPARE, "Upgrade the packages")
    rebooted = []

    def resume_and_boot():
        nonlocal is_paused
        if is_paused and controller.is_retrying("alpha", "Require a healthy cluster"):
            replica.run(f"kill -CONT {startup}")
            is_paused = False
        lock.release_if_awaited()
        for name in NODES:
            if servers[name].has_halted():
                servers.cut_power(name)
                servers.switch_on(name)
                rebooted.append(name)

    began = time.time()
    run = controller.run("patch.yml", meanwhile=resume_and_boot)
    assert not is_paused, run.output
    assert lock.was_awaited, run.output
    assert rebooted == list(NODES)
    assert set(on_each(controller, NODES, "dpkg-query --show patched")) == {"patched\t2\n"}
    check_database(controller)
    longest = checks.check_pauses(controller.client.pauses(began), [], SWITCHOVER_PAUSE)
    print(f"no writes for {longest:.1f} s")


def check_database(controller):
    check_healthy(controller, NODES, ("patroni", "db"))
    now = time.time()
    wait_until(lambda: controller.client.last_write() > now, TIMEOUT, "the database takes a row", poll=0.2)
    acknowledged = controller.client.rows()
    stored = ask(controller.servers[controller.primary()], "select n from numbers")
    checks.check_rows(acknowledged, map(int, stored.split()))


def set_up(controller):
    controller.run("cluster.yml")
    check_healthy(controller, PAIR)
    controller.servers["alpha"].run("aisctl node fence-test")
    on_each(controller, PAIR, "! systemctl is-enabled aisexec-gateway")


def repeat(controller):
    with no_outage(controller):
        run = controller.run("cluster.yml")
    assert run.changes == 0, run.output


def preview_changed_service(controller):
    controller.edit("amf.conf.j2", "8080", f"8080 {NEW_OPTION}")
    show_files = "find /etc/corosync -type f | sort | xargs sha256sum"
    before = on_each(controller, PAIR, show_files)
    with no_outage(controller):
        run = controller.run("cluster.yml", "--check", "--diff")
    (added,) = (line for line in run.output.splitlines() if line.startswith("+ "))
    assert NEW_OPTION in added
    assert run.changes == 1, run.output
    assert on_each(controller, PAIR, show_files) == before


def apply_changed_service(controller):
    with no_outage(controller, ["web"]) as answers:
        controller.run("cluster.yml")
    node = answers["files"][0]
    assert answers["files"] in ([node], [node, FAILED, node])
    assert NEW_OPTION in controller.servers[node].run("ps -ww -o args -C python3")
    check_healthy(controller, PAIR)


def add_gateway(controller):
    controller.edit("corosync.conf.j2", "logging {", f"{GATEWAY}logging {{")
    with no_outage(controller):
        controller.run("cluster.yml")
    on_each(controller, PAIR, "curl --fail --retry 6 --retry-connrefused http://127.0.0.1:2379/health")


def add_node(controller):
    controller.edit("inventory.ini", "\n[cluster:vars]", f"{NEW_NODE}\n[cluster:vars]")
    with no_outage(controller):
        controller.run("cluster.yml")
    check_healthy(controller, NODES)


def rebuild_node(controller):
    """The first node is the hardest case, because the playbook applies the configuration there."""
    controller.rebuild("alpha")
    assert not controller.servers["alpha"].path("/etc/corosync/authkey").exists()
    with no_outage(controller):
        controller.run("cluster.yml")
    check_healthy(controller, NODES)


def change_key(controller):
    key = controller.write_key()
    with no_outage(controller), same_ring(controller):
        controller.run("cluster.yml")
        on_each(controller, NODES, "journalctl -u corosync | grep -i 'switched to the new key'")
    assert keys(controller) == {key}


def change_key_without_one_host(controller):
    """No key file may change, because the next restart of a daemon would load it."""
    before = keys(controller)
    controller.write_key()
    controller.edit("inventory.ini", "beta ", "beta ansible_port=1 ")
    with no_outage(controller), same_ring(controller):
        run = controller.call("cluster.yml")
        assert run.status != 0
        assert "[beta]: UNREACHABLE" in run.output, run.output
        run = controller.call("cluster.yml", "--limit", "!beta")
        assert run.status != 0
        assert "Assertion failed" in run.output, run.output
    assert keys(controller) == before
    controller.edit("inventory.ini", "ansible_port=1 ", "")


def patch(controller):
    servers = controller.servers
    recording = Recording(servers)
    rebooted = []

    def wait_for_exporters():
        wait_until(lambda: all(map(recording.metrics_of, NODES)), TIMEOUT, "all exporters answer")

    def scrape_and_boot():
        recording.scrape_if_due()
        for name in NODES:
            if servers[name].has_halted():
                servers.cut_power(name)
                recording.wait_until_missed(name)
                recording.scrape(lasting=REBOOT_SECONDS)
                servers.switch_on(name)
                rebooted.append(name)

    on_each(controller, NODES, "systemctl enable --now aisexec-exporter")
    wait_for_exporters()
    controller.answers()
    controller.run("patch.yml", meanwhile=scrape_and_boot)
    assert rebooted == list(NODES)
    assert set(on_each(controller, NODES, "dpkg-query --show patched")) == {"patched\t2\n"}
    for answers in controller.answers().values():
        check_one_move_for_each_node(answers)
    check_healthy(controller, NODES)
    wait_for_exporters()
    recording.scrape(lasting=REBOOT_SECONDS)
    assert recording.alerts() == set()

    # The same replay must notice a node that shuts down without standby.
    servers.shut_down(SPARE)
    recording.wait_until_missed(SPARE)
    recording.scrape(lasting=REBOOT_SECONDS)
    assert {"AisexecNodeMissing", "AisexecExporterGone"} <= recording.alerts()


def check_one_move_for_each_node(answers):
    places = [answer for answer in answers if answer != FAILED]
    assert places == [place for place, _ in groupby(places)], f"an outage without a move: {answers}"
    left = places[:-1]
    assert left, answers
    assert left == [name for name in NODES if name in left], answers


def check_healthy(controller, nodes, services=SERVERS):
    for output in on_each(controller, nodes, "aisctl status --json"):
        status = json.loads(output)
        assert {one["name"]: one["state"] for one in status["nodes"]} == dict.fromkeys(nodes, "online")
        assert {one["name"]: one["state"] for one in status["services"]} == dict.fromkeys(services, "healthy")
    assert not controller.servers.fenced


@contextmanager
def no_outage(controller, services=SERVERS):
    """Check that one node answers every request for each service. The result has the answers afterwards."""
    controller.answers()
    answers = {}
    yield answers
    answers |= controller.answers()
    assert all(len(answers[service]) == 1 for service in services), answers


@contextmanager
def same_ring(controller):
    show_ring = "corosync-quorumtool -s | grep 'Ring ID'"
    before = on_each(controller, NODES, show_ring)
    yield
    check_healthy(controller, NODES)
    assert on_each(controller, NODES, show_ring) == before


def on_each(controller, nodes, script):
    return [controller.servers[name].run(script) for name in nodes]


def keys(controller):
    return {controller.servers[name].path("/etc/corosync/authkey").read_bytes() for name in NODES}
