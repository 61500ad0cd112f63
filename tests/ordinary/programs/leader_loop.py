"""Becomes the leader once, as with etcd's election, and then works forever."""

import world

import libais


def candidate():
    with libais.connect() as cluster:
        status = cluster.settings("janitor")
        world.ready()
        with cluster.leader("janitor") as leadership:
            while True:
                status["node"] = b"%d" % world.node
                world.duty(leadership.number)
