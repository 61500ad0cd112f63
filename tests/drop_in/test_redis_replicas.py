"""The Redis example in docs/operating/replicas.md, with Debian's redis.conf."""

from contextlib import ExitStack

import pytest

from tests.drop_in import debian
from tests.drop_in.deb import package_for
from tests.drop_in.start_checks import assert_stays_healthy
from tests.drop_in.year.cluster import other
from tests.drop_in.year.recipe import apply
from tests.drop_in.year.servers import PAIR, TIMEOUT, Servers
from tests.failover import outlets
from tests.harness.pages import ROOT, blocks
from tests.harness.reader import init_cluster, with_fencing
from tests.harness.wait import wait_until

ADDRESS = "192.0.2.12"
CLIENT = f"redis-cli -e --no-auth-warning -a secret -h {ADDRESS}"
SETTINGS = "bind 0.0.0.0\nrequirepass secret\nmasterauth secret\n"


@pytest.mark.timeout(1200)
def test_data_follows_a_move(tmp_path):
    if reason := debian.missing():
        pytest.skip(reason)
    page = blocks([ROOT / "docs/operating/replicas.md"])
    (example,) = (block.text for block in page if "ocf:heartbeat:redis" in block.text)
    with ExitStack() as undo:
        servers = Servers(tmp_path, package_for("12"), "redis", undo)
        for name in PAIR:
            servers.install(name)
            servers[name].run("systemctl disable --now redis-server")
            with servers[name].path("/etc/redis/redis.conf").open("a") as file:
                file.write(SETTINGS)
        pair = {name: servers[name] for name in PAIR}
        init_cluster(pair, edit=lambda text: with_fencing(text, outlets.NAME))
        for machine in pair.values():
            machine.run("systemctl enable --now corosync")
        alpha = servers["alpha"]

        def wait_for(script):
            def evidence():
                return alpha.call("aisctl status || :; journalctl -n 60 -u corosync")[1]

            wait_until(lambda: alpha.call(script)[0] == 0, TIMEOUT, evidence, poll=1.0)

        wait_for("aisctl status")
        apply(alpha, "amf.conf", example)
        wait_for(f"printf 'set currency EUR\\nwait 1 1000\\n' | {CLIENT} | grep -qx 1")
        assert_stays_healthy(*pair.values())
        (primary,) = (name for name in PAIR if ADDRESS in servers[name].host.ip("address"))
        alpha.run(f"aisctl service move db {other(primary)}", TIMEOUT)
        assert ADDRESS in servers[other(primary)].host.ip("address")
        assert alpha.run(f"{CLIENT} get currency") == "EUR\n"
        assert_stays_healthy(*pair.values())
        servers.shut_down(primary)
        servers.switch_on(primary)
        assert_stays_healthy(*pair.values())
