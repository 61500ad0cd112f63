"""Builds the corosync.conf and amf.conf that a rehearsal reads."""

from __future__ import annotations

from aisexec_tools.sim.rehearsal.files import File, Files

NODE = """\
    node {{
        name: {0}
        nodeid: {1}
        ring0_addr: 192.0.2.{1}
    }}
"""
DB = """\
service db {
    run = /usr/bin/db
    check = /usr/bin/db-ask
    every = 2s
}
"""


def cluster(names, amf=DB, quorum="", totem="token: 1000", rest=""):
    nodes = "".join(NODE.format(name, number) for number, name in enumerate(names.split(), start=1))
    text = f"""\
totem {{
    version: 2
    cluster_name: shop
    {totem}
}}
nodelist {{
{nodes}}}
quorum {{
    provider: corosync_votequorum
    {quorum}
}}
{rest}"""
    return Files(File("corosync.conf", text.encode()), File("amf.conf", amf.encode()))
