"""The manual's ways from a running database to today's Patroni setup. With -rP, each prints its downtime."""

import re
import textwrap
import time

import pytest

from tests.drop_in.year import checks
from tests.drop_in.year.cluster import other, running_cluster
from tests.drop_in.year.events import undisturbed
from tests.drop_in.year.forecast import single_fault
from tests.drop_in.year.patroni_recipe import CONFIG, PatroniRecipe, create_table, members
from tests.drop_in.year.recipe import CLIENT_ACCESS, VERSION, ask
from tests.drop_in.year.servers import PAIR, TIMEOUT
from tests.harness.released import PREVIOUS

pytestmark = pytest.mark.timeout(1800)

ADDRESSES = ("192.0.2.1", "192.0.2.2")
"""The client tries both nodes, because it has no virtual IP before the change."""

DOWNTIME_MAX = 30.0
READ_LEVEL = "corosync-cmapctl -g runtime.aisexec.protocol_level"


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
