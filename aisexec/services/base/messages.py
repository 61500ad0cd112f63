"""Layouts of the messages that corosync's services send between nodes (docs/protocol/totem.md 11 to 13).

They follow the alignment of corosync's C structures, so most fields start at multiples of eight.
"""

from __future__ import annotations

import struct
from typing import Annotated, Final

from aisexec.limits import SYNC_SERVICES_MAX
from aisexec.totem.limits import PROCESSOR_COUNT_MAX
from aisexec.totem.types import RingId
from aisexec.totem.wire import RING_ID
from aisexec_ipc.layout import I32, U8, U16, U32, U64, Array, Chars, Layout, Nested
from aisexec_ipc.structure import NamedTuple

GROUP_SERVICES: Final = b"a"
GROUP_SYNC: Final = b"sync"


class ExecHeader(NamedTuple):
    """The header of every message between services. `id` is service << 16 | function; `size` includes it."""

    id: I32
    size: I32


EXEC_HEADER = Layout(ExecHeader, align=8)

unpack_id = struct.Struct("<i").unpack_from
"""Reads the id with which an executive message or a request begins."""


def exec_id(service: int, function: int) -> int:
    """Return the header id for a service's function number."""
    return service << 16 | function


class GroupName(NamedTuple):
    """A CPG group name. Only the first `length` bytes of `value` are significant."""

    length: U32
    value: Annotated[bytes, Chars(128)]


class Name(NamedTuple):
    """A length-prefixed string, used for cmap keys and for the reason of a kill request."""

    length: U16
    value: Annotated[bytes, Chars(256)]


class Source(NamedTuple):
    """The origin of a request. The connection number has a meaning only on that node."""

    nodeid: U32
    conn: U64


GROUP_NAME = Layout(GroupName, align=8)
NAME = Layout(Name, align=8)
SOURCE = Layout(Source, align=8)

# Synchronisation (group "sync").


class SyncMessage:
    """The message ids of the Totem group "sync"."""

    BARRIER: Final = 0
    SERVICE_BUILD: Final = 1


class ServiceBuild(NamedTuple):
    """A member's list of the services that it wants to synchronise."""

    header: Annotated[ExecHeader, Nested(EXEC_HEADER)]
    ring_id: Annotated[RingId, Nested(RING_ID)]
    service_list_entries: I32
    service_list: Annotated[tuple[int, ...], Array("i", SYNC_SERVICES_MAX)]


class Barrier(NamedTuple):
    """Announces that a member has sent everything for the service being synchronised."""

    header: Annotated[ExecHeader, Nested(EXEC_HEADER)]
    ring_id: Annotated[RingId, Nested(RING_ID)]


SERVICE_BUILD = Layout(ServiceBuild, align=8)

AISEXEC_MARK: Final = (0x58534941, 1)
"""Marks the sender of a ServiceBuild as an aisexec node.

It fills the end of the service array, which corosync leaves zero and never reads. The first word is "AISX";
the 1 means that the sender checks its configuration file before a reload.
"""
ARRIVING: Final = 1
"""Value of the word before AISEXEC_MARK while the sender is still starting and serves no clients; else 0."""
HAS_CHARTERS: Final = 1
"""Value of the word before that one. Earlier releases refuse a node that sends 0."""
LEVEL_2_1_0: Final = 12
LEVEL_2_2_0: Final = 13
"""The protocol level of each release. A new rule compares `Context.protocol_level` with one of these."""
PROTOCOL_LEVEL: Final = LEVEL_2_2_0
"""Value of the word before HAS_CHARTERS. No rule may compare with it, because it changes with the release."""
OLDEST_LEVEL: Final = LEVEL_2_1_0
"""A node that sends a lower level is refused."""
BARRIER = Layout(Barrier, align=8)

# cmap, service 0.


class CmapMcast(NamedTuple):
    """The header of a cmap message, followed by `no_items` items."""

    header: Annotated[ExecHeader, Nested(EXEC_HEADER)]
    reason: U8
    no_items: U8
    reserved1: U8
    reserved2: U8


class CmapItem(NamedTuple):
    """One key of a cmap message, followed by `value_len` bytes that are padded to a multiple of 8."""

    key_name: Annotated[Name, Nested(NAME)]
    value_type: U8
    value_len: U64


CMAP_MCAST = Layout(CmapMcast, align=8)
CMAP_ITEM = Layout(CmapItem, align=8)

# cfg, service 1.


class CfgKillNode(NamedTuple):
    """Tells the daemon on node `nodeid` to exit immediately."""

    header: Annotated[ExecHeader, Nested(EXEC_HEADER)]
    nodeid: U32
    reason: Annotated[Name, Nested(NAME)]


class CfgReloadConfig(NamedTuple):
    """Tells all nodes to reload their configuration files."""

    header: Annotated[ExecHeader, Nested(EXEC_HEADER)]
    source: Annotated[Source, Nested(SOURCE)]


class CfgCryptoReconfig(NamedTuple):
    """A step of a knet key change, applied only by its sender: 1 uses the new key, 2 discards the old one."""

    header: Annotated[ExecHeader, Nested(EXEC_HEADER)]
    phase: U32


CFG_CRYPTO_RECONFIG = Layout(CfgCryptoReconfig, align=8)
CFG_KILL_NODE = Layout(CfgKillNode, align=8)
CFG_RELOAD_CONFIG = Layout(CfgReloadConfig, align=8)

# Configuration check before a reload, service 16 (aisexec only; corosync drops it unread).

RELOAD_TEXT_MAX: Final = 1024
"""Maximum size in bytes of the error text in a ReloadVerdict."""


class ReloadCheck(NamedTuple):
    """Asks every aisexec member to check its configuration file for the sender's reload `round`."""

    header: Annotated[ExecHeader, Nested(EXEC_HEADER)]
    round: U64


class ReloadVerdict(NamedTuple):
    """The result of a configuration check: the number of errors, and the text of the first ones."""

    header: Annotated[ExecHeader, Nested(EXEC_HEADER)]
    requester: U32
    round: U64
    errors: U32
    text: Annotated[bytes, Chars(RELOAD_TEXT_MAX)]


RELOAD_CHECK = Layout(ReloadCheck, align=8)
RELOAD_VERDICT = Layout(ReloadVerdict, align=8)

# cpg, service 2.


class CpgProc(NamedTuple):
    """Announces that a process joins or leaves a group (corosync's procjoin and procleave)."""

    header: Annotated[ExecHeader, Nested(EXEC_HEADER)]
    group: Annotated[GroupName, Nested(GROUP_NAME)]
    pid: U32
    reason: U32


class CpgJoinlistHead(NamedTuple):
    """A CPG join list's header, followed by entries. It has `error`, as corosync uses a response header."""

    header: Annotated[ExecHeader, Nested(EXEC_HEADER)]
    error: I32


class CpgJoinlistEntry(NamedTuple):
    """One group membership of a process on the sending node."""

    pid: U32
    group: Annotated[GroupName, Nested(GROUP_NAME)]


class CpgMcast(NamedTuple):
    """The header of a CPG multicast, followed by `msglen` bytes of payload."""

    header: Annotated[ExecHeader, Nested(EXEC_HEADER)]
    group: Annotated[GroupName, Nested(GROUP_NAME)]
    msglen: U32
    pid: U32
    source: Annotated[Source, Nested(SOURCE)]


class CpgDownlist(NamedTuple):
    """The nodes that the sender saw leave. Receivers check its size but only log it."""

    header: Annotated[ExecHeader, Nested(EXEC_HEADER)]
    old_members: U32
    left_nodes: U32
    nodeids: Annotated[tuple[int, ...], Array("I", PROCESSOR_COUNT_MAX)]


class CpgPartialMcast(NamedTuple):
    """The header of one fragment, of `fraglen` bytes, of a CPG message of `msglen` bytes."""

    header: Annotated[ExecHeader, Nested(EXEC_HEADER)]
    group: Annotated[GroupName, Nested(GROUP_NAME)]
    msglen: U32
    fraglen: U32
    pid: U32
    type: U32
    source: Annotated[Source, Nested(SOURCE)]


CPG_PROC = Layout(CpgProc, align=8)
CPG_JOINLIST_HEAD = Layout(CpgJoinlistHead, align=8)
CPG_JOINLIST_ENTRY = Layout(CpgJoinlistEntry, align=8)
CPG_MCAST = Layout(CpgMcast, align=8)
CPG_DOWNLIST = Layout(CpgDownlist, align=8)
CPG_PARTIAL_MCAST = Layout(CpgPartialMcast, align=8)

# pload, service 4.


class PloadStart(NamedTuple):
    """Tells all nodes to send `msg_count` messages of `msg_size` bytes. corosync leaves header.size unset."""

    header: Annotated[ExecHeader, Nested(EXEC_HEADER)]
    msg_count: U32
    msg_size: U32


PLOAD_START = Layout(PloadStart, align=1, pad_to=8)

# votequorum, service 5: packed, but their sizes are rounded up to 8.


class VoteNodeInfo(NamedTuple):
    """A node's votes and flags. Node id 0 stands for the quorum device."""

    header: Annotated[ExecHeader, Nested(EXEC_HEADER)]
    nodeid: U32
    votes: U32
    expected_votes: U32
    flags: U32


class VoteReconfigure(NamedTuple):
    """An operator's change: `param` 1 sets expected votes, 2 sets a node's votes, 3 cancels wait_for_all."""

    header: Annotated[ExecHeader, Nested(EXEC_HEADER)]
    nodeid: U32
    value: U32
    param: U8


class VoteQdeviceReg(NamedTuple):
    """Registers (1) or unregisters (0) the sender's quorum device. The name is NUL-terminated."""

    header: Annotated[ExecHeader, Nested(EXEC_HEADER)]
    operation: U32
    name: Annotated[bytes, Chars(255)]


class VoteQdeviceReconfigure(NamedTuple):
    """Renames the quorum device."""

    header: Annotated[ExecHeader, Nested(EXEC_HEADER)]
    oldname: Annotated[bytes, Chars(255)]
    newname: Annotated[bytes, Chars(255)]


class VoteExtraInfo(NamedTuple):
    """The header of a quorum device's extra information, followed by `info_size` bytes."""

    header: Annotated[ExecHeader, Nested(EXEC_HEADER)]
    nodeid: U32
    info_size: U32


VOTE_EXTRA_INFO = Layout(VoteExtraInfo, align=1)
VOTE_NODE_INFO = Layout(VoteNodeInfo, align=1, pad_to=8)
VOTE_RECONFIGURE = Layout(VoteReconfigure, align=1, pad_to=8)
VOTE_QDEVICE_REG = Layout(VoteQdeviceReg, align=1, pad_to=8)
VOTE_QDEVICE_RECONFIGURE = Layout(VoteQdeviceReconfigure, align=1, pad_to=8)

assert (SERVICE_BUILD.size, BARRIER.size, CMAP_MCAST.size, CMAP_ITEM.size) == (552, 32, 48, 280)
assert (CFG_KILL_NODE.size, CPG_PROC.size, CPG_MCAST.size, CPG_PARTIAL_MCAST.size) == (288, 168, 184, 200)
assert (CPG_JOINLIST_HEAD.size, CPG_JOINLIST_ENTRY.size, CPG_DOWNLIST.size) == (24, 144, 1568)
assert (VOTE_NODE_INFO.size, VOTE_RECONFIGURE.size) == (32, 32)
assert (VOTE_QDEVICE_REG.size, VOTE_QDEVICE_RECONFIGURE.size) == (280, 528)
