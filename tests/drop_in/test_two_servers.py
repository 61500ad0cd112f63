"""The database of docs/operating/two-servers.md, with Debian's unit and a shared disk."""

from contextlib import ExitStack

import pytest

from tests.drop_in import debian
from tests.drop_in.deb import package_for
from tests.drop_in.shared_disks import attach_disk
from tests.drop_in.start_checks import assert_stays_healthy
from tests.drop_in.year.recipe import apply, ask
from tests.drop_in.year.servers import PAIR, SPARE, TIMEOUT, Servers
from tests.failover import outlets
from tests.harness.reader import Page, init_cluster, with_fencing

BOTH = " ".join(PAIR)
DEVICE = "/dev/disk/by-id/scsi-data"
DIRECTORY = "/var/lib/postgresql"


@pytest.mark.timeout(1200)
def test_database_stays_healthy_after_a_move_and_a_reboot(tmp_path):
    if reason := debian.missing():
        pytest.skip(reason)
    with ExitStack() as disks, ExitStack() as undo:
        servers = Servers(tmp_path, package_for("12"), "postgresql", undo)
        servers.cut_power(SPARE)
        page = Page("two-servers", servers)
        pair = {name: servers[name] for name in PAIR}
        alpha, beta = pair.values()
        for name in PAIR:
            servers.install(name)
            attach_disk(tmp_path, disks, servers[name], DEVICE)
        init_cluster(pair, page.command("aisctl init --name"), lambda text: with_fencing(text, outlets.NAME))
        page.type_at_once("systemctl enable --now corosync", BOTH)
        page.type("systemctl disable --now postgresql", BOTH)
        alpha.run("aisctl status --wait", TIMEOUT)
        copy = Page("recipes", servers).block("mkfs")
        alpha.run(copy.replace("DEVICE", DEVICE).replace("DIRECTORY", DIRECTORY))
        for machine in pair.values():
            machine.run(f"rm -r {DIRECTORY}/*")  # The standby must not need a copy beneath the mount point.

        apply(alpha, "amf.conf", page.block("service db {"))
        assert_stays_healthy(alpha, beta)
        assert ask(alpha, "create table numbers as select 1") is not None

        page.type("aisctl service move db beta", "alpha")
        assert_stays_healthy(alpha, beta)
        assert ask(beta, "select * from numbers") == "1"

        servers.shut_down("beta")
        servers.switch_on("beta")
        assert_stays_healthy(alpha, beta)
        assert ask(alpha, "select * from numbers") == "1"
        assert servers.fenced == []
