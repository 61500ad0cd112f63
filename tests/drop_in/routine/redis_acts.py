"""What the administrator of a replicated Redis does. Each act leaves the cluster fit for the next one."""

import secrets

from tests.drop_in.routine.judge import runs, watch

CHECKS = 8
"""The seconds in which the cluster checks a server several times."""

LONG_SCRIPT = "local began = redis.call('time')[1]; while redis.call('time')[1] - began < 8 do end"
"""Redis answers other clients with BUSY after five seconds."""


def dump_and_load(database):
    """The client fetches the dump as a replica would."""
    primary = database.primary()
    database.ask(primary, "--rdb /root/dump.rdb")
    load = f"seq 50000 | sed 's/.*/set order:& &\\r/' | {database.client} --pipe"
    database.servers[primary].run(load)


def compact_the_files(database):
    for name in database.nodes:
        database.ask(name, "bgrewriteaof")
        database.ask(name, "bgsave schedule")


def run_a_long_script(database):
    database.ask(database.primary(), f'eval "{LONG_SCRIPT}" 0')


def end_all_sessions(database):
    for name in database.nodes:
        database.ask(name, "client kill type normal")
        database.ask(name, "client kill type replica")


def fill_the_pool(database):
    primary = database.primary()
    database.ask(primary, "config set maxclients 50")
    with database.writer.full_pool():
        watch(database, CHECKS, runs)
    database.ask(primary, "config set maxclients 10000")


def rewrite_the_configuration(database):
    """The servers were set up without the recipe's step that makes them refuse."""
    database.run_everywhere("dpkg-statoverride --remove /etc/redis; chown redis /etc/redis")
    for name in database.nodes:
        database.ask(name, "config set maxmemory 200mb")
        database.ask(name, "config rewrite")
        database.servers[name].run("grep -q '^requirepass \"' /etc/redis/redis.conf")
    watch(database, CHECKS, runs)


def change_the_password(database):
    new = secrets.token_hex(8)
    both, edit, *only_new = database.page.block("redis-cli acl setuser").replace("NEW", new).splitlines()
    database.run_everywhere(both.replace("redis-cli", database.client))
    database.use_password(new)
    for command in (edit, *only_new):
        database.run_everywhere(command.replace("redis-cli", database.client))
    watch(database, CHECKS, runs)


def restart_the_service(database):
    database.order("service restart db")
