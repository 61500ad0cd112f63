"""The pgsql agent's election of a primary must not count once a promotion has begun.

A replica that sees no primary gives itself the highest score if no other has newer data. The promote action
bars the other replicas, because the new primary commits alone at first. A late score would undo that.
"""

from __future__ import annotations

from tests.drop_in.database import PROGRAMS, Writer
from tests.harness.power import lose_power
from tests.harness.shared.cluster.web_cluster import TIMEOUT
from tests.harness.shared.drop_in.postgresql import REPLICA_MARKS, Pair, primary_of, service
from tests.harness.shared.drop_in.postgresql import directory as directory
from tests.harness.wait import wait_until

pytestmark = REPLICA_MARKS

# This psql only delays the agent's queries. An election takes four monitor actions. In the last one, the file
# xlog_note.2 exists, and the agent asks for the WAL location after it has read that it is not barred.
SLOW_PSQL = f"""\
#!/bin/sh
cd "${{0%/*}}/steps"
[ ! -e lost ] || exec {PROGRAMS}/psql "$@"
monitors() {{ wc -l <monitors; }}
case "$OCF_RESKEY_CRM_meta_name $*" in
promote*pg_is_in_recovery*)
    touch monitors
    until [ -e electing ]; do sleep 0.2; done ;;
promote*pg_last_wal_replay_lsn*)
    before=$(monitors)
    touch barred
    until [ $(monitors) -gt $before ]; do sleep 0.2; done ;;
monitor*pg_is_in_recovery*)
    [ ! -e monitors ] || echo >>monitors ;;
monitor*pg_last_wal_replay_lsn*)
    if [ -e monitors ] && [ -e /srv/pg/tmp/xlog_note.2 ] && [ ! -e electing ]; then
        touch electing
        until [ -e barred ]; do sleep 0.2; done
    fi ;;
monitor*pg_stat_replication*)
    until [ -e lost ]; do sleep 0.2; done ;;
esac
exec {PROGRAMS}/psql "$@"
"""


def test_replica_that_never_followed_the_new_primary_is_not_promoted(directory):
    """The primary loses power before its first monitor action could bar the replica again."""
    programs = directory / "programs"
    steps = programs / "steps"
    steps.mkdir(parents=True)
    steps.chmod(0o777)
    for program in PROGRAMS.glob("pg_*"):
        (programs / program.name).symlink_to(program)
    (programs / "psql").write_text(SLOW_PSQL)
    (programs / "psql").chmod(0o755)
    env = Pair(directory)
    env.configure(env.service.replace(str(PROGRAMS), str(programs)))
    for node in env.cluster.nodes.values():
        # A replica tries to connect every five seconds. This one never succeeds in time.
        access = node.directory / "disk/data/pg_hba.conf"
        access.write_text(access.read_text().replace("replication,all", "all"))
    with env.cluster as cluster:
        writer = Writer(cluster.network.add_host(9))
        cluster.start()
        create = "create table if not exists numbers (n int)"
        wait_until(lambda: writer.ask(create) is not None, 5 * TIMEOUT, env.logs)
        wait_until(writer.write, TIMEOUT, env.logs)
        assert (steps / "electing").exists()
        primary = primary_of(cluster)
        replica = next(node for node in cluster.nodes.values() if node is not primary)
        lose_power(cluster, primary)
        (steps / "lost").touch()
        wait_until(lambda: "no longer active: node lost" in replica.log.text(0), TIMEOUT, env.logs)

        def is_refused():
            assert writer.ask("select 1") is None, f"rows {writer.lost()} are lost\n{env.logs()}"
            return "--accept-data-loss" in service(replica, "why db")

        wait_until(is_refused, 2 * TIMEOUT, lambda: service(replica, "why db") + env.logs())
