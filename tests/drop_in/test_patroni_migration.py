"""The manual's ways from a running database to today's Patroni setup. With -rP, each prints its downtime."""

import re
import textwrap
import time

import pytest

from tests.drop_in import debian
from tests.drop_in.readers import add_mirror
from tests.drop_in.replicated import at_once
from tests.drop_in.year import checks
from tests.drop_in.year.cluster import other, running_cluster
from tests.drop_in.year.events import undisturbed
from tests.drop_in.year.forecast import single_fault
from tests.drop_in.year.patroni_recipe import CONFIG, PATRONICTL, PatroniRecipe, create_table, members
from tests.drop_in.year.recipe import CLIENT_ACCESS, VERSION, ask
from tests.drop_in.year.servers import PAIR, TIMEOUT
from tests.harness.reader import Page
from tests.harness.released import PREVIOUS

pytestmark = pytest.mark.timeout(1800)

ADDRESSES = ("192.0.2.1", "192.0.2.2")
"""The client tries both nodes, because it has no virtual IP before the change."""

DOWNTIME_MAX = 30.0
READ_LEVEL = "corosync-cmapctl -g runtime.aisexec.protocol_level"

ETCD = """\
ETCD_NAME={name}
ETCD_INITIAL_CLUSTER=alpha=http://192.0.2.1:2380,beta=http://192.0.2.2:2380
ETCD_LISTEN_PEER_URLS=http://{address}:2380
ETCD_INITIAL_ADVERTISE_PEER_URLS=http://{address}:2380
ETCD_LISTEN_CLIENT_URLS=http://0.0.0.0:2379
ETCD_ADVERTISE_CLIENT_URLS=http://{address}:2379
"""
ETCD_SECTION = "etcd3:\n  hosts: 192.0.2.1:2379,192.0.2.2:2379\n"


class RecipeWithEtcd(PatroniRecipe):
    """systemd starts Debian's Patroni with its default timeouts, and etcd runs on the same servers."""

    def prepare(self, machine):
        machine.run(self.block("install -d"))
        add_mirror(machine, debian.downloaded("12", self.name, "etcd-server"))
        settings = ETCD.format(name=machine.name, address=machine.host.address)
        machine.path("/etc/default/etcd").write_text(settings)
        self.write_config(machine)
        text = machine.path(CONFIG).read_text().replace(self.store_section(), ETCD_SECTION)
        text = text.replace("0.0.0.0:8008", f"{machine.host.address}:8008")
        machine.path(CONFIG).write_text(re.sub(r" +(ttl|loop_wait|retry_timeout): .*\n", "", text))

    def store_section(self):
        return re.search(r"etcd3:\n(  .*\n)+", self.block("scope:"))[0]

    def start_database(self, first, second):
        script = "apt-get install --yes -o Dpkg::Options::=--force-confold etcd-server"
        script += "; systemctl enable --now patroni"
        at_once(lambda machine: machine.run(script, TIMEOUT), (first, second))
        create_table(first, second)


class AdoptingRecipe(PatroniRecipe):
    """Step 1 of the adoption leaves Debian's database running."""

    def prepare(self, machine):
        machine.run(self.block("apt-get install"), TIMEOUT)
        self.install_newer_patroni(machine)
        self.write_config(machine)


def wait_for_standby(cluster):
    """Wait until Patroni has a synchronous standby, and return the primary's node."""

    def primaries():
        query = "select sync_state from pg_stat_replication"
        return [name for name in PAIR if ask(cluster.servers[name], query) == "sync"]

    cluster.wait(primaries, "a standby is synchronous")
    (primary,) = primaries()
    machine = cluster.servers[primary]
    cluster.wait(lambda: members(machine)[other(primary)]["Role"] == "Sync Standby", "Patroni records that")
    cluster.wait_for_write()
    return primary


def check_downtime(cluster, since, what, limit=DOWNTIME_MAX):
    cluster.wait_for_write()
    print(f"{what}: no writes for {checks.check_pauses(cluster.client.pauses(since), [], limit):.1f} s")


def reboot(cluster, primary):
    begun = time.time()
    cluster.servers.shut_down(primary)
    check_downtime(cluster, begun, "shutdown of the primary")
    cluster.servers.switch_on(primary)
    assert wait_for_standby(cluster) == other(primary)
    assert "ordering cycle" not in cluster.servers[primary].run("journalctl --no-pager")


def test_supervised_setup_of_the_previous_release_survives_the_upgrade(tmp_path):
    """The package and the page are the previous release's, and no file of the setup is edited."""
    with running_cluster(tmp_path, PatroniRecipe(tmp_path, PREVIOUS)) as cluster:
        cluster.start_database()
        primary, begun = cluster.primary, time.time()
        for name in (other(primary), primary):
            level = cluster.run(name, READ_LEVEL)
            with undisturbed(cluster):
                cluster.servers.install(name)
                cluster.aisctl(name, "config check --local")
                cluster.aisctl(name, "status --wait")
        assert cluster.run(primary, READ_LEVEL) != level
        check_downtime(cluster, begun, "upgrade", limit=5.0)

        begun = time.time()
        with single_fault(cluster, primary):
            cluster.servers.cut_power(primary)
        cluster.wait_until_degraded()
        check_downtime(cluster, begun, "power loss of the primary")
        cluster.servers.switch_on(primary)
        cluster.wait_until_healthy()
        reboot(cluster, other(primary))
        cluster.wait_until_healthy()


def move_off_etcd(cluster, page, primary):
    recipe, standby = cluster.recipe, other(primary)

    def patronictl(start, arguments=""):
        return cluster.run(primary, f"{page.command(start)} {arguments}".replace("patronictl", PATRONICTL))

    config = cluster.installed(primary, "corosync.conf")
    cluster.apply(primary, "corosync.conf", config + recipe.block("kv {"))
    timeouts = re.findall(r"(ttl|loop_wait|retry_timeout): (\d+)", recipe.block("scope:"))
    options = " ".join(f"--set {name}={seconds}" for name, seconds in timeouts)
    patronictl("patronictl edit-config", f"--force {options}")
    assert "Success" in patronictl("patronictl pause")
    page.type("systemctl stop patroni", " ".join(PAIR))
    page.type("systemctl disable --now etcd", " ".join(PAIR))
    for name in PAIR:
        file = cluster.servers[name].path(CONFIG)
        file.write_text(file.read_text().replace(ETCD_SECTION, recipe.store_section()))
        recipe.install_newer_patroni(cluster.servers[name])
        page.run_block("After=aisexec-gateway", name)
    page.type("systemctl start patroni", standby)
    cluster.wait(lambda: standby in members(cluster.servers[standby]), "the standby is listed")
    page.type("systemctl start patroni", primary)
    assert wait_for_standby(cluster) == primary
    assert "Success" in patronictl("patronictl resume")


def test_patroni_moves_off_etcd_and_is_then_handed_to_the_cluster(tmp_path):
    recipe = RecipeWithEtcd(tmp_path)
    with running_cluster(tmp_path, recipe, ADDRESSES) as cluster:
        page = Page("patroni", cluster.servers)
        recipe.start_database(*(cluster.servers[name] for name in PAIR))
        primary = wait_for_standby(cluster)
        cluster.run(primary, f"{PATRONICTL} edit-config --force --pg work_mem=7MB")  # Only etcd has this.
        postmasters, begun = [cluster.postmaster(name) for name in PAIR], time.time()

        move_off_etcd(cluster, page, primary)
        assert wait_for_standby(cluster) == primary
        check_downtime(cluster, begun, "move off etcd", limit=5.0)
        assert [cluster.postmaster(name) for name in PAIR] == postmasters
        assert "work_mem: 7MB" in cluster.run(primary, f"{PATRONICTL} show-config")
        assert cluster.aisctl(primary, "kv get /service/shop/leader").strip() == primary
        log = [line["text"] for line in cluster.log("patroni") if line["time"] > begun]
        assert not [line for line in log if "standby status to []" in line], "replication was asynchronous"

        reboot(cluster, primary)
        primary = other(primary)

        cluster.servers[primary].path("/root/amf.conf").write_text(recipe.services())
        page.run_block("rm /etc/systemd", " ".join(PAIR))
        page.type("aisctl config diff amf.conf", primary)
        begun = time.time()
        page.type("systemctl stop patroni", f"{other(primary)} {primary}")
        page.type_with("aisctl config apply amf.conf", primary, {"apply": "apply --yes"})
        cluster.wait_until_healthy()
        check_downtime(cluster, begun, "handover")
        assert cluster.primary == primary


def test_debians_database_is_adopted(tmp_path):
    recipe = AdoptingRecipe(tmp_path)
    with running_cluster(tmp_path, recipe, ADDRESSES) as cluster:
        alpha, beta = machines = [cluster.servers[name] for name in PAIR]
        alpha.run(f"echo {CLIENT_ACCESS} >>/etc/postgresql/{VERSION}/main/pg_hba.conf")
        alpha.run(f"pg_conftool set listen_addresses '*'; systemctl restart postgresql@{VERSION}-main")
        create_table(alpha)
        cluster.wait_for_write()

        begun = time.time()
        recipe.start_gateways(alpha, beta)
        alpha.run(recipe.block("create user replicator"))
        directories = textwrap.indent(recipe.block("config_dir:"), "  ")
        for file in (machine.path(CONFIG) for machine in machines):
            file.write_text(re.sub("  data_dir: .*\n", directories, file.read_text()))
        services = recipe.block("service db {").replace("/srv/pg/data", directories.split()[1])
        alpha.path("/root/amf.conf").write_text(services)
        cluster.aisctl("alpha", "config diff amf.conf")
        cluster.run("beta", recipe.block("main.unused"))
        hand_over = recipe.block("aisctl config apply amf.conf").replace("apply", "apply --yes")
        cluster.run("alpha", f"cd /root\n{hand_over}")
        cluster.wait(lambda: members(alpha).get("alpha", {}).get("Role") == "Leader", "alpha leads")
        cluster.run("beta", "systemctl enable --now aisexec-gateway")
        cluster.wait_until_healthy()
        check_downtime(cluster, begun, "adoption")

        reboot(cluster, "alpha")
        cluster.wait_until_healthy()
