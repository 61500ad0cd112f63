"""Follows the procedures under "Everyday tasks" in docs/operating/patroni.md.

The tests share one cluster, and each leaves it healthy. With -rP, they print the times without writes.
"""

import re
import shutil
import textwrap
import time
from contextlib import contextmanager

import pytest

from tests.drop_in.patroni import page_timeouts
from tests.drop_in.year import checks, fence_devices
from tests.drop_in.year.cluster import other, running_cluster
from tests.drop_in.year.events import undisturbed
from tests.drop_in.year.forecast import single_fault
from tests.drop_in.year.patroni_recipe import CONFIG, PATRONICTL
from tests.drop_in.year.patroni_setups import TwoServers
from tests.drop_in.year.recipe import ADDRESS, AS_POSTGRES, PROGRAMS, VERSION, ask
from tests.drop_in.year.servers import PAIR
from tests.failover import outlets
from tests.harness.pages import ROOT
from tests.harness.reader import Page

pytestmark = pytest.mark.timeout(1200)

DATA = "/srv/pg/data"
PG_CTL = f"{AS_POSTGRES} {PROGRAMS}/pg_ctl -D {DATA} -l /srv/pg/by-hand.log"
ARCHIVE = "/mnt/archive"
ARCHIVING = f"""\
  parameters:
    archive_mode: "on"
    archive_command: cp %p {ARCHIVE}/%f
"""
SECOND_ADDRESS = "192.0.2.12"


class ArchivingRecipe(TwoServers):
    """Each node archives its WAL in a local directory."""

    def write_config(self, machine):
        super().write_config(machine)
        machine.run(f"install -d -o postgres {ARCHIVE}")
        add_to_config(machine, "postgresql", ARCHIVING)


class Procedure:
    """The commands of one section of the page, both in its code blocks and in its text."""

    def __init__(self, cluster, heading):
        self.cluster = cluster
        page = (ROOT / "docs/operating/patroni.md").read_text()
        section = page.split(f"### {heading}\n")[1].split("\n##")[0].replace("VERSION", VERSION)
        found = re.findall(r"```\w*\n(.*?) *```|`([^`]+)`", section, re.S)
        self._texts = [textwrap.dedent(block) or inline for block, inline in found]

    def text(self, words):
        (text,) = {text for text in self._texts if words in text}
        return text

    def run(self, name, words, **values):
        """Run the command that has these words, with values for its placeholders and without questions."""
        script = self.text(words)
        confirmed = {
            "config apply": "config apply --yes",
            "apt-get install": "apt-get install --yes",
            "restart shop": "restart --force shop",
        }
        for word, value in {"NODE": name, **values, **confirmed, "patronictl": PATRONICTL}.items():
            script = script.replace(word, value)
        return self.cluster.run(name, f"cd /root\n{script}")


@pytest.fixture(scope="module")
def shared(tmp_path_factory):
    directory = tmp_path_factory.mktemp("procedures")
    with running_cluster(directory, ArchivingRecipe(directory)) as cluster:
        cluster.start_database()
        yield cluster


@pytest.fixture
def cluster(shared, tmp_path):
    try:
        yield shared
        shared.wait_until_healthy()
    finally:
        for name in shared.servers.running():
            (tmp_path / f"{name}.txt").write_text(shared.servers[name].run("journalctl -o short-precise"))


def add_to_config(machine, section, lines):
    file = machine.path(CONFIG)
    file.write_text(file.read_text().replace(f"\n{section}:\n", f"\n{section}:\n{lines}"))


def wait_for_text(cluster, name, command, text):
    def output():
        return " ".join(cluster.servers[name].call(command)[1].split())

    cluster.wait(lambda: text in output(), lambda: f"{command} shows {text!r}: {output()}")


@contextmanager
def outage(cluster, event, limit):
    began = time.time()
    yield
    cluster.wait_for_write()
    print(f"{event}: no writes for {checks.check_pauses(cluster.client.pauses(began), [], limit):.1f} s")


def postmaster_directory(cluster, name):
    return cluster.servers[name].path(f"/proc/{cluster.postmaster(name).split()[0]}")


def is_in_unit(cluster, name):
    return "patroni.service" in (postmaster_directory(cluster, name) / "cgroup").read_text()


def start_by_hand(cluster, name):
    """Follow the first two steps, and return the procedure."""
    steps = Procedure(cluster, "Work on PostgreSQL by hand")
    steps.run(name, "maintenance on")
    steps.run(name, "pause")
    cluster.run(name, f"{PG_CTL} restart")
    steps.run(name, "resume")
    assert not is_in_unit(cluster, name)
    return steps


def test_work_by_hand_ends_with_postgresql_in_the_unit(cluster):
    name = cluster.primary
    steps = start_by_hand(cluster, name)
    steps.run(name, "restart shop")
    steps.run(name, "maintenance off")
    cluster.wait_until_healthy()
    assert is_in_unit(cluster, name)


def test_status_shows_a_second_primary_that_was_started_by_hand(cluster):
    """The operator omits the restart. Later, Patroni dies and cannot start again."""
    old, new = cluster.primary, cluster.replica
    start_by_hand(cluster, old).run(old, "maintenance off")
    cluster.wait_until_healthy()
    cluster.run(old, f"chmod 0 {CONFIG}; systemctl kill --signal=KILL patroni")
    try:
        cluster.wait(lambda: ask(cluster.servers[new], "select pg_is_in_recovery()") == "f", "a promotion")
        cluster.wait_for_write()
        assert ask(cluster.servers[old], "select pg_is_in_recovery()") == "f"
        wait_for_text(cluster, new, "aisctl status", "is a primary")
    finally:
        cluster.run(old, f"{PG_CTL} stop; chmod 600 {CONFIG}; aisctl service clear patroni")


def test_minor_upgrade(cluster):
    """The machines have only one version of each package, so dpkg is told that it has an older one."""
    steps = Procedure(cluster, "Install a minor upgrade")
    packages = f"postgresql-{VERSION}|postgresql-client-{VERSION}|patroni"
    for role, name in (("standby", cluster.replica), ("primary", cluster.primary)):
        cluster.run(name, f"sed -Ei '/^Package: ({packages})$/,/^$/s/^Version.*/&~1/' /var/lib/dpkg/status")
        with outage(cluster, f"upgrade of the {role}", 15):
            assert "3 upgraded" in steps.run(name, "--only-upgrade")
            cluster.wait_until_healthy()
        assert cluster.replica == name
        assert (postmaster_directory(cluster, name) / "exe").readlink().name == "postgres"
        assert cluster.servers[name].call("systemctl is-enabled patroni")[1] == "disabled\n"


def test_server_is_replaced(cluster):
    steps, backup = Procedure(cluster, "Replace a server"), Page("backup", cluster.servers)
    servers, name, survivor = cluster.servers, cluster.primary, cluster.replica
    machine = servers[name]
    with single_fault(cluster, name):
        servers.cut_power(name)
    cluster.wait_until_degraded()
    shutil.rmtree(machine.directory / "upper")

    postmaster = cluster.postmaster(survivor)
    with outage(cluster, "arrival of the new server", 5):
        servers.switch_on(name)
        backup.type("install -m 600", survivor)
        backup.type("tar -czf", survivor)
        agent = f"/usr/sbin/{outlets.NAME}"
        for file in ("/etc/hosts", servers.package, agent, "/root/corosync-config.tar.gz"):
            shutil.copy(servers[survivor].path(file), machine.path(file))
        servers.install(name)
        fence_devices.install(machine)
        cluster.run(name, cluster.recipe.block("apt-get install"))
        cluster.recipe.install_newer_patroni(machine)
        cluster.recipe.write_config(machine)
        steps.run(name, "tar -xzf")
        cluster.wait_until_healthy()
    for node in PAIR:
        steps.run(node, "fence-test")
    assert cluster.postmaster(survivor) == postmaster
    assert machine.run("systemctl is-enabled corosync aisexec-gateway").split() == ["enabled"] * 2


def test_status_names_a_gateway_that_is_not_enabled(cluster):
    """The standby is left like a new server on which only the daemon was started."""
    name = cluster.replica
    cluster.aisctl(name, f"node standby {name}")
    cluster.run(name, f"systemctl disable --now aisexec-gateway; rm -r {DATA}")
    cluster.aisctl(name, f"node unstandby {name}")
    try:
        wait_for_text(cluster, other(name), "aisctl status", "gateway")
    finally:
        Page("backup", cluster.servers).type("systemctl enable --now aisexec-gateway", name)


def lose_all_power(cluster):
    cluster.servers.cut_power(*PAIR)
    for name in PAIR:
        cluster.servers.switch_on(name)
    cluster.wait_for_state("stopped")


def prepare_restore(cluster, steps, name):
    """Take a backup on that node, drop a table, and follow two steps. Return a time before the drop."""
    primary = cluster.servers[cluster.primary]
    back_up = "PGPASSWORD=CHANGE-ME pg_basebackup -h 127.0.0.1 -U replicator -N -c fast -D /srv/pg/base"
    cluster.run(name, f"rm -rf /srv/pg/base; {AS_POSTGRES} {back_up}")
    assert ask(primary, "create table orders as select 42") is not None
    target = ask(primary, "select now()")
    # The recovery pauses before the next commit. If that were the drop's, the table would be locked.
    time_of_target = time.time()
    cluster.wait(lambda: cluster.client.last_write() > time_of_target + 1, "the client commits later")
    assert ask(primary, "drop table orders") is not None
    cluster.wait_for_write()
    steps.run(name, "service stop")
    for node in PAIR:
        assert not cluster.postmaster(node)
        steps.run(node, "mv -T")
    archives = (cluster.servers[node].path(ARCHIVE) for node in (other(name), name))
    shutil.copytree(*archives, dirs_exist_ok=True)
    cluster.run(name, f"chown -R postgres {ARCHIVE}")
    return target


def recover(cluster, steps, name, target):
    cluster.run(name, f"rm -rf {DATA}; cp -a /srv/pg/base {DATA}")
    steps.run(name, "pg_ctl start", TIME=target)
    wait_for_text(cluster, name, "cat /srv/pg/recovery.log", steps.text("pausing"))
    assert ask(cluster.servers[name], "table orders") == "42"
    assert not any(":5432" in cluster.run(node, "ss -ltn") for node in PAIR)


def test_restore_is_given_up_without_loss(cluster):
    steps, name = Procedure(cluster, "Restore to a point in time"), cluster.primary
    recover(cluster, steps, name, prepare_restore(cluster, steps, name))
    cluster.run(name, f"{PG_CTL} stop; rm -r {DATA}")
    for node in PAIR:
        cluster.run(node, f"mv -T {DATA}.old {DATA}")
    steps.run(name, "service start")
    cluster.wait_until_healthy()
    assert ask(cluster.servers[name], "select to_regclass('orders') is null") == "t"


def test_restore_keeps_clients_out_and_the_old_data_despite_power_losses(cluster):
    steps, name = Procedure(cluster, "Restore to a point in time"), cluster.replica
    machine = cluster.servers[name]
    early_rows = cluster.client.rows()
    target = prepare_restore(cluster, steps, name)
    rows = cluster.client.rows()
    checksum = f"tar -c --sort=name -C {DATA}.old . | cksum"
    old_data = [cluster.run(node, checksum) for node in PAIR]

    recover(cluster, steps, name, target)
    lose_all_power(cluster)
    assert machine.call(steps.text("mv -T"))[0], "a repeated step must not replace the old data"
    recover(cluster, steps, name, target)
    restored = set(map(int, ask(machine, "table numbers").split()))
    steps.run(name, "pg_ctl promote")
    lose_all_power(cluster)
    steps.run(name, "kv del")
    assert cluster.client.rows() == rows
    steps.run(name, "service start")
    cluster.wait_for_write()
    cluster.wait_for_state("healthy")

    checks.check_rows(early_rows, restored)
    assert max(restored) < max(rows)
    for node in PAIR:
        assert ask(cluster.servers[node], "table orders") == "42"
        count = ask(cluster.servers[node], f"select count(*) from numbers where n <= {max(rows)}")
        assert int(count) == len(restored)
        assert is_in_unit(cluster, node)
    assert [cluster.run(node, checksum) for node in PAIR] == old_data

    # The other tests expect every acknowledged row.
    ask(machine, f"drop table orders; insert into numbers select unnest(array{list(rows.keys() - restored)})")
    for node in PAIR:
        cluster.run(node, f"rm -r {DATA}.old")


def for_second_database(text):
    for old, new in (("8008", "8009"), ("5432", "5433"), (DATA, "/srv/pg/wiki"), (ADDRESS, SECOND_ADDRESS)):
        text = text.replace(old, new)
    return text


def test_second_database_fails_over_after_its_ttl(cluster):
    steps = Procedure(cluster, "Add a second database")
    for name in PAIR:
        steps.run(name, "daemon-reload")
        config = for_second_database(cluster.servers[name].path(CONFIG).read_text())
        config = config.replace("scope: shop", "scope: wiki").replace(ARCHIVING, "  pgpass: /srv/pg/pgpass\n")
        cluster.servers[name].path(steps.text("wiki.yml")).write_text(config)
    first = cluster.installed("alpha", "amf.conf")
    second = for_second_database(first).replace("unit = patroni.service", steps.text("unit ="))
    names = "|".join(re.findall(r"^\w+ (\S+) \{", first, re.M))
    second = re.sub(rf"(^\w+ |= )({names})(?=\s)", r"\1wiki-\2", second, flags=re.M)
    cluster.apply("alpha", "amf.conf", first + second)

    def has_address(name):
        return f" {SECOND_ADDRESS}/" in cluster.servers[name].host.ip("address")

    cluster.wait(lambda: any(map(has_address, PAIR)), "the second database starts")
    cluster.wait_until_healthy()
    (leader,) = filter(has_address, PAIR)
    assert "/opt/patroni/bin/patroni /etc/patroni/wiki.yml" in cluster.run(leader, "ps -efww")
    began = time.time()
    cluster.servers.cut_power(leader)
    cluster.wait(lambda: has_address(other(leader)), "the second database fails over")
    seconds, timeouts = time.time() - began, page_timeouts()
    print(f"second database: failover after {seconds:.1f} s")
    cluster.servers.switch_on(leader)
    cluster.wait_until_healthy()
    cluster.apply("alpha", "amf.conf", first)
    for name in PAIR:
        wait_for_text(cluster, name, "systemctl is-active patroni@wiki", "inactive")
    assert timeouts["ttl"] - timeouts["loop_wait"] <= seconds <= 2 * timeouts["ttl"]


def test_tls_is_turned_on_without_an_outage(cluster):
    """This test comes last, because it leaves TLS on."""
    steps = Procedure(cluster, "Turn on TLS for Patroni's API")
    primary, replica = cluster.primary, cluster.replica
    certificates = ""
    for name in PAIR:
        script = f"""cd /etc/patroni
            openssl req -x509 -newkey ed25519 -nodes -keyout api.key -out api.crt -subj /CN={name} \\
                -addext subjectAltName=IP:{cluster.servers[name].host.address}
            chown postgres api.key"""
        cluster.run(name, script)
        certificates += cluster.run(name, "cat /etc/patroni/api.crt")

    with outage(cluster, "TLS", 3), undisturbed(cluster):
        steps.run(primary, "maintenance on")
        began = time.time()
        for name in PAIR:
            cluster.servers[name].path("/etc/patroni/ca.crt").write_text(certificates)
            add_to_config(cluster.servers[name], "restapi", textwrap.indent(steps.text("certfile"), "  "))
            steps.run(name, "systemctl reload")
        for name in PAIR:
            wait_for_text(cluster, name, f"aisctl kv get /service/shop/members/{name}", "https://")
        steps.run(replica, "config apply")
        wait_for_text(cluster, primary, f"{steps.text('pgcheck leader')}; echo succeeds", "succeeds")
        steps.run(primary, "maintenance off")
    events = [event["text"] for event in cluster.history(primary) if event["time"] > began]
    assert not [text for text in events if "stop" in text.lower()]

    cluster.run(primary, f"{PATRONICTL} switchover --candidate {replica} --force")
    cluster.wait_until_healthy()
    assert cluster.primary == replica
