"""Follows "Upgrade Debian" in docs/operating/upgrading.md, from Debian 12 to 13.

Two nodes with fencing run the Patroni setup, and a client writes to the virtual IP throughout. With -rP, the
test prints the times without writes.
"""

import shutil
import time

import pytest

from tests.drop_in import debian
from tests.drop_in.deb import package_for
from tests.drop_in.readers import file_name
from tests.drop_in.year import checks
from tests.drop_in.year.cluster import other, running_cluster
from tests.drop_in.year.patroni_recipe import PatroniRecipe
from tests.drop_in.year.recipe import AS_POSTGRES, VERSION
from tests.drop_in.year.servers import PAIR
from tests.harness.reader import Page

pytestmark = pytest.mark.timeout(6000)
"""The timeout includes building both packages."""

UPGRADE_TIMEOUT = 1500.0
PAUSE_MAX = 30.0
"""The limit for a planned move in the year of administration, in seconds."""

OPTIONS = "--yes --no-install-recommends"
"""Debian 13 recommends linux-sysctl-defaults, which would change the settings of the host's kernel."""

SWITCH_SOURCES = f"sed -i s/{debian.RELEASES['12']}/{debian.RELEASES['13']}/ /etc/apt/sources.list"
DOWNLOAD = f"""\
{SWITCH_SOURCES}
apt-get clean
apt-get update
apt-get full-upgrade {OPTIONS} --download-only /run/shared/aisexec_*.deb
cp -a --parents /var/lib/apt/lists /var/cache/apt/archives /run/shared
"""

# Unlike the machines' default locale, this one has a collation version.
GENERATE_LOCALE = "echo en_US.UTF-8 UTF-8 >>/etc/locale.gen; locale-gen"
CREATE_DATABASE = f"{AS_POSTGRES} createdb --template=template0 --locale=en_US.UTF-8 --encoding=UTF8 words"
CREATE_INDEX = f"{AS_POSTGRES} psql words -c 'create table words (word text primary key)'"
CONNECT = f"{AS_POSTGRES} psql words -c 'select 1'"


@pytest.fixture
def downloads(tmp_path):
    """Provide the new package, and apt's files for the upgrade. The nodes have no internet access."""
    if reason := debian.missing():
        pytest.skip(reason)
    directory, package = tmp_path / "downloads", package_for("13")
    directory.mkdir()
    shutil.copy(package, directory / file_name(package))
    debian.run_on("12", tmp_path / "downloader", DOWNLOAD, directory, {}, PatroniRecipe.name)
    return directory


def upgrade(cluster, page, name, downloads):
    """Carry out the page's steps on one node."""
    machine = cluster.servers[name]
    status, output = machine.call(page.block("apt-mark manual"), UPGRADE_TIMEOUT, "y\n")
    assert status == 0, output
    page.type_with("aisctl node standby", name, {"NODE": name})
    page.type("systemctl disable --now corosync", name)
    cluster.wait_until_degraded()
    postmaster = cluster.postmaster(other(name))

    machine.run(SWITCH_SOURCES)
    shutil.copytree(downloads / "var", machine.path("/var"), dirs_exist_ok=True)
    shutil.copy(*downloads.glob("*.deb"), machine.path("/root"))
    plain_upgrade = machine.run("apt-get --simulate full-upgrade", UPGRADE_TIMEOUT)
    assert "Remv aisexec" in plain_upgrade, "the page warns of this"
    output = machine.run(f"cd /root; {page.command('apt full-upgrade ./')} {OPTIONS}", UPGRADE_TIMEOUT)
    (cluster.directory / f"{name}-apt.txt").write_text(output)
    assert "Removing aisexec" not in output
    assert not {"aisexec", "corosync", "patroni", "postgres"} & set(machine.run("ps -e -o comm").split())
    machine.run("apt-get autoremove --yes", UPGRADE_TIMEOUT)
    machine.run(page.block("rm -r /opt/patroni"))

    cluster.servers.shut_down(name)
    cluster.servers.switch_on(name)
    assert "systemctl disable" not in page.type("aisctl config check --local", name)
    page.type("systemctl enable --now corosync", name)
    page.type_with("aisctl node unstandby", name, {"NODE": name})
    cluster.wait_until_healthy()

    assert cluster.postmaster(other(name)) == postmaster
    assert machine.run("cat /etc/debian_version").startswith("13.")
    assert machine.run("dpkg-query --show aisexec").strip().endswith("+deb13")
    assert machine.run("ls /usr/lib/postgresql").split() == [VERSION]


def test_database_stays_reachable_while_each_node_is_upgraded(downloads, tmp_path):
    with running_cluster(tmp_path, PatroniRecipe(tmp_path)) as cluster:
        page = Page("upgrading", cluster.servers)
        for name in PAIR:
            cluster.run(name, GENERATE_LOCALE)
        cluster.start_database()
        first, second = cluster.replica, cluster.primary
        cluster.run(second, f"{CREATE_DATABASE}; {CREATE_INDEX}")

        for name in (first, second):
            begun = time.time()
            upgrade(cluster, page, name, downloads)
            assert cluster.primary == other(name)
            pause = checks.check_pauses(cluster.client.pauses(begun), [], PAUSE_MAX)
            print(f"upgrade of {name}: no writes for {pause:.1f} s")

        assert "collation version mismatch" in cluster.run(first, CONNECT)
        cluster.run(first, page.block("runuser -u postgres -- reindexdb").replace("DATABASE", "words"))
        assert "mismatch" not in cluster.run(first, CONNECT)

        # Fencing and failover work on the new release.
        cluster.servers.cut_power(first)
        cluster.wait_until_degraded()
        assert cluster.primary == second
