"""Each member of a process group sends, and reads in a second thread."""

import threading

import world

import libais
from libais import cpg


def read(group):
    for event in group:
        if isinstance(event, cpg.Deliver):
            world.receive(event.message)
        elif event.left:
            world.alert("a member has left")


def member():
    with libais.connect() as cluster, cluster.group("chat") as group:
        reader = threading.Thread(target=read, args=[group], daemon=True)
        reader.start()
        for number in world.requests():
            group.send(b"%d" % number)
        reader.join()
