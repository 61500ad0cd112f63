"""The acts in which an operator types commands. Each command runs on a node that is drawn."""

from __future__ import annotations

import json
import re
import shlex
import shutil
from random import Random

from tests.drop_in.year.cluster import Cluster, other
from tests.drop_in.year.events import draw_node, undisturbed
from tests.drop_in.year.recipe import ADDRESS
from tests.drop_in.year.servers import PAIR, SPARE
from tests.harness.pages import ROOT, blocks

SECOND_ADDRESS = "    address = 192.0.2.12/24\n"
BACKUP_FILES = ("corosync-config.tar.gz", "state")


def restart(cluster: Cluster, random: Random) -> None:
    cluster.aisctl(random.choice(PAIR), f"service restart {cluster.recipe.service}")


def move(cluster: Cluster, random: Random) -> None:
    target = cluster.replica
    cluster.aisctl(random.choice(PAIR), f"service move db {random.choice([target, ''])}")
    assert cluster.primary == target


def stop_and_start(cluster: Cluster, random: Random) -> str:
    what = random.choice([cluster.recipe.service, "--all"])
    with cluster.deliberate_stop():
        cluster.aisctl(random.choice(PAIR), f"service stop {what}")
        cluster.wait_for_state("stopped")
    cluster.aisctl(random.choice(PAIR), f"service start {what}")
    return what


def keep_off_a_node(cluster: Cluster, random: Random) -> str:
    role, name = draw_node(cluster, random)
    cluster.aisctl(random.choice(PAIR), f"service stop {cluster.recipe.service}/{name}")
    cluster.wait_until_degraded()
    assert cluster.primary != name
    cluster.aisctl(random.choice(PAIR), f"service start {cluster.recipe.service}/{name}")
    return role


def standby(cluster: Cluster, random: Random) -> str:
    role, name = draw_node(cluster, random)
    cluster.aisctl(random.choice(PAIR), f"node standby {name}")
    cluster.wait_until_degraded()
    assert cluster.primary != name
    cluster.aisctl(random.choice(PAIR), f"node unstandby {name}")
    return role


def maintenance(cluster: Cluster, random: Random) -> str:
    service = f"--service {cluster.recipe.service}"
    role, name = random.choice([draw_node(cluster, random), ("cluster", ""), ("service", service)])
    with undisturbed(cluster):
        cluster.aisctl(random.choice(PAIR), f"maintenance on {name}")
        cluster.wait_for_write()
        cluster.aisctl(random.choice(PAIR), f"maintenance off {name}")
    return role


def _toggle(cluster: Cluster, name: str, pattern: str) -> None:
    """Apply amf.conf with the number after `pattern` changed by one, up and down in turn."""
    text = cluster.installed(name, "amf.conf")
    text, count = re.subn(rf"({pattern})(\d+)", lambda found: f"{found[1]}{int(found[2]) ^ 1}", text, count=1)
    assert count == 1, f"the recipe has no {pattern}"
    cluster.apply(name, "amf.conf", text)


def change_a_timeout(cluster: Cluster, random: Random) -> str:
    key = random.choice(cluster.recipe.timeouts)
    with undisturbed(cluster):
        _toggle(cluster, random.choice(PAIR), key)
    return key.strip(" =")


def change_a_parameter(cluster: Cluster, random: Random) -> None:
    before = {name: cluster.postmaster(name) for name in PAIR}
    _toggle(cluster, random.choice(PAIR), "stop_escalate=")
    _wait_for_restart(cluster, before)


def _wait_for_restart(cluster: Cluster, before: dict[str, str]) -> None:
    """`config apply` returns before the restart, so the cluster may still be healthy from before."""
    cluster.wait(lambda: all(cluster.postmaster(name) != before[name] for name in PAIR), "db restarts")


def add_or_remove_a_step(cluster: Cluster, random: Random) -> str:
    name = random.choice(PAIR)
    text, first = cluster.installed(name, "amf.conf"), f"    address = {ADDRESS}/24\n"
    adds = SECOND_ADDRESS not in text
    host = cluster.servers[cluster.primary].host
    with undisturbed(cluster):
        new = text.replace(first, first + SECOND_ADDRESS) if adds else text.replace(SECOND_ADDRESS, "")
        cluster.apply(name, "amf.conf", new)
        cluster.wait(lambda: ("192.0.2.12/" in host.ip("address")) == adds, "the second address follows")
    return "add" if adds else "remove"


def change_and_roll_back(cluster: Cluster, random: Random) -> str:
    name = random.choice(PAIR)
    file, pattern, new = random.choice([
        ("corosync.conf", r"^amf \{\n", r"\g<0>    fence_delay: 7\n"),
        ("amf.conf", r"\Z", "service report {\n    run = sleep 1000000\n    after = db\n}\n"),
    ])  # fmt: skip
    text = cluster.installed(name, file)
    with undisturbed(cluster):
        cluster.apply(name, file, re.sub(pattern, new, text, flags=re.M))
        cluster.wait_until_healthy()
        cluster.aisctl(random.choice(PAIR), "config rollback --yes")
    assert [cluster.installed(one, file) for one in PAIR] == [text, text]
    return file


def fence(cluster: Cluster, random: Random) -> str:
    role, name = draw_node(cluster, random)
    cluster.aisctl(other(name), "node fence-test")
    cluster.aisctl(other(name), f"node fence --yes {name}")
    cluster.servers.fenced.remove(name)
    cluster.wait_until_degraded()
    cluster.servers.switch_on(name)
    return role


def add_and_remove_a_node(cluster: Cluster, random: Random) -> None:
    """Follow changing-the-configuration.md. The new node gets its data from the primary."""
    servers, name = cluster.servers, random.choice(PAIR)
    primary = cluster.primary
    postmaster = cluster.postmaster(primary)
    servers.switch_on(SPARE)
    servers.install(SPARE)
    cluster.recipe.prepare(servers[SPARE])
    addresses = ",".join(servers[SPARE].host.addresses)
    added = cluster.aisctl(name, f"node add --yes --json {SPARE}={addresses} 2>/dev/null")
    text = cluster.installed(name, "corosync.conf")
    cluster.apply(name, "corosync.conf", cluster.recipe.with_fence_for_spare(text))
    *copies, start = json.loads(added)["next_steps"]
    for copy in copies:
        cluster.run(name, copy)
    cluster.run(SPARE, start)
    cluster.run(SPARE, f"systemctl enable --now {cluster.recipe.units}")
    cluster.wait(lambda: SPARE in cluster.replication(), f"{SPARE} becomes a replica")
    cluster.wait(lambda: cluster.recipe.knows_replica(servers[SPARE]), f"{SPARE} is reported as a replica")
    cluster.wait_until_healthy()
    cluster.run(SPARE, f"systemctl disable --now {cluster.recipe.units}")
    cluster.aisctl(random.choice(PAIR), f"node remove --yes {SPARE}")
    cluster.run(SPARE, "rm -rf /etc/corosync/*.conf /etc/corosync/authkey /var/lib/corosync/* /srv/pg")
    servers.cut_power(SPARE)
    assert cluster.postmaster(primary) == postmaster, "the primary has restarted"


def back_up(cluster: Cluster, random: Random) -> str:
    """Follow backup.md. A backup without the replica says that only the primary's data is current."""
    replica, is_alone = cluster.replica, random.random() < 0.7
    if is_alone:
        cluster.run(replica, "systemctl stop corosync")
        cluster.wait_until_degraded()
    name = other(replica) if is_alone else random.choice(PAIR)
    cluster.run(name, "tar -czf /root/corosync-config.tar.gz -C / etc/corosync")
    cluster.aisctl(name, "state backup --yes state")
    place = cluster.directory / f"backup-{len(cluster.backups)}"
    place.mkdir()
    for file in BACKUP_FILES:
        shutil.copy(cluster.servers[name].path(f"/root/{file}"), place)
    cluster.backups.append(place)
    if is_alone:
        cluster.run(replica, "systemctl start corosync")
    return "without the replica" if is_alone else "with the replica"


def restore(cluster: Cluster, random: Random) -> str:
    """Follow backup.md with any earlier backup. The node that stops last has rows that the other lacks."""
    if not cluster.backups:
        back_up(cluster, random)
        cluster.wait_until_healthy()
    backup = random.choice(cluster.backups)
    role, first = draw_node(cluster, random)
    cluster.run(first, "systemctl stop corosync")
    cluster.wait_until_degraded()
    with cluster.deliberate_stop():
        for name in (other(first), *cluster.recipe.voters):
            cluster.run(name, "systemctl stop corosync")
        for name in cluster.recipe.nodes:
            for file in BACKUP_FILES:
                shutil.copy(backup / file, cluster.servers[name].path("/root"))
            cluster.run(name, "tar -xzf /root/corosync-config.tar.gz -C /")
            cluster.run(name, "cd /var/lib/corosync; [ ! -e journal ] || mv journal journal.$(date +%s)")
            advice = cluster.aisctl(name, "state restore --yes state")
    if "Patroni after a restore" in advice:
        _start_patroni_after_restore(cluster, other(first))
    else:
        for name in random.sample(PAIR, 2):
            cluster.run(name, "systemctl start corosync")
    return f"{backup.name}, {role} stops first"


def _start_patroni_after_restore(cluster: Cluster, last_primary: str) -> None:
    page = blocks([ROOT / "docs/operating/backup.md"])
    (delete_keys,) = (block.text for block in page if "aisctl kv del" in block.text)
    for name in PAIR:
        cluster.run(name, "systemctl stop patroni aisexec-gateway; systemctl start corosync")
    for name in cluster.recipe.voters:
        cluster.run(name, "systemctl start corosync")
    cluster.run(last_primary, delete_keys)
    cluster.run(last_primary, "systemctl start aisexec-gateway")
    cluster.wait_for_write()
    cluster.run(other(last_primary), "systemctl start aisexec-gateway")


def use_the_store(cluster: Cluster, random: Random) -> None:
    name = random.choice(PAIR)
    with undisturbed(cluster):
        lease = cluster.aisctl(name, "kv lease grant 600").strip()
        cluster.aisctl(name, f"kv put shop/open yes --lease {lease}")
        cluster.aisctl(other(name), f"kv lease renew {lease}")
        cluster.aisctl(name, "kv put shop/currency EUR")
        cluster.aisctl(other(name), "kv compare-and-swap shop/currency CHF --if-value EUR")
        cluster.aisctl(name, f"kv lease revoke --yes {lease}")
        cluster.aisctl(other(name), "kv del shop/currency")


def use_a_lock_and_a_queue(cluster: Cluster, random: Random) -> None:
    name = random.choice(PAIR)
    program = (
        "import libais\nwith libais.connect() as cluster:\n"
        " jobs = cluster.queue('scratch', max_deliveries=1); jobs.put(b'unwanted'); jobs.get().nack()"
    )
    with undisturbed(cluster):
        cluster.aisctl(name, f"lock run nightly -- python3 -c {shlex.quote(program)}")
        cluster.aisctl(name, "queue requeue scratch")
        cluster.aisctl(name, "queue remove --yes scratch.dead")
        cluster.aisctl(other(name), "queue purge --yes scratch")
        cluster.aisctl(name, "queue remove --yes scratch")


def renew_certificates(cluster: Cluster, random: Random) -> None:
    name = random.choice(PAIR)
    with undisturbed(cluster):
        cluster.aisctl(name, "gateway server-cert --yes")
        cluster.aisctl(name, "gateway client-cert --yes shop")
