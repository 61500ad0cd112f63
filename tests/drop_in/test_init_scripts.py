"""A service whose unit comes from /etc/init.d, when systemd loses its generator, as in version 260."""

from contextlib import closing

import pytest

from tests.drop_in import debian
from tests.drop_in.deb import package_for
from tests.drop_in.readers import Site
from tests.harness.reader import init_cluster
from tests.harness.wait import wait_until

SCRIPT = """\
#!/bin/sh
### BEGIN INIT INFO
# Provides: old
# Default-Start: 2 3 4 5
### END INIT INFO
start-stop-daemon --$1 --oknodo --background --exec /bin/sleep -- 100000
"""
INSPECT = """\
echo '[["unit", ["old.service"]], ["usable unit", ["old.service"]]]' |
/usr/lib/aisexec/bin/python -c 'from aisexec.config.inspection import main; main()'
"""


@pytest.mark.timeout(1800)  # This includes building the package.
def test_check_refuses_the_script_and_the_running_service_stays_healthy(tmp_path):
    if reason := debian.missing():
        pytest.skip(reason)
    with closing(Site("12", tmp_path, ["alpha"], package_for("12"), "servers")) as site:
        node = site.machines["alpha"]
        node.path("/etc/init.d/old").write_text(SCRIPT)
        node.path("/root/amf.conf").write_text("service old {\nunit = old.service\n}\n")
        node.run("dpkg --install /root/aisexec*.deb; chmod +x /etc/init.d/old; systemctl daemon-reload", 300)
        init_cluster({"alpha": node})
        node.run("systemctl start corosync; aisctl config apply --yes /root/amf.conf; aisctl status --wait")
        wait_until(lambda: not node.call("pgrep -x sleep")[0], 60, "the script has started its program")
        program = node.run("pgrep -x sleep")

        node.run("rm /lib/systemd/system-generators/systemd-sysv-generator; systemctl daemon-reload")

        status, output = node.call("aisctl config check /root/amf.conf")
        assert status == 1, output
        assert "does not run /etc/init.d/old; write a unit file" in output
        assert node.run(INSPECT).strip() == "[0,0]"
        node.run("corosync-cfgtool -R; systemctl restart corosync; aisctl status --wait")
        assert node.run("pgrep -x sleep") == program
        node.run("aisctl service stop old || true")
        assert node.call("systemctl start old")[0]
