"""The kinds of cluster event, with the explanation and advice shown on the status page and in the manual."""

from __future__ import annotations

from enum import Enum


class Kind(Enum):
    """A kind of event. The member names are stored in the exporter's history file and must not change."""

    WATCHING = (
        "monitoring started; members: ...",
        "Monitoring started. Earlier events are not known.",
        "",
    )
    JOINED = ("NODE joined", "The node is now a member of the cluster.", "")
    RETURNED = (
        "NODE left and rejoined",
        "The node left the cluster and rejoined: its daemon restarted, or it lost contact with this node.",
        "If nobody restarted the daemon, check the logs of both nodes for the cause.",
    )
    LEFT = ("NODE left: clean shutdown", "The node was shut down and announced that it was leaving.", "")
    DEPARTED = (
        "NODE left: reason unknown",
        "The node is no longer a member, and the daemon has not reported why.",
        "If nobody stopped the node, look for the cause in this node's log.",
    )
    LOST = (
        "NODE lost: ...",
        "The node has crashed, hangs, or cannot be reached from this node.",
        "If the machine is up, run `systemctl status corosync` on it and check the network.",
    )
    HELD_UP = (
        "message delivery paused for N s since ...",
        "The nodes had to agree on a new membership. No messages were delivered meanwhile, so clients"
        " waited.",
        "If the pause is too long, see the log, which shows how long each phase of the membership change"
        " took. `aisexec --explain` shows the timeouts that determine the pause.",
    )
    LINK_DOWN = (
        "link N to NODE is DOWN",
        "The link does not answer pings. Traffic uses another link, if there is one.",
        "Check the cable, switch and interface of this link.",
    )
    LINK_UP = ("link N to NODE is up", "The link carries traffic again.", "")
    QUORUM_LOST = (
        "quorum LOST: activity is blocked",
        "This partition has too few votes. Services are stopped, and calls that need quorum have to wait.",
        "Start the missing nodes or repair the network. `corosync-quorumtool` shows the votes.",
    )
    QUORUM_REGAINED = (
        "quorum regained",
        "This partition has enough votes again. Blocked operations resume.",
        "",
    )
    STATE_WAITS = (
        "durable state is waiting for NODE",
        "That node may have newer durable state. Clients cannot use durable state until that node rejoins.",
        "Start that node. If its data is permanently lost, run `aisctl state go-on` to continue without it.",
    )
    STATE_GOES_ON = ("durable state is available again", "Clients can use durable state again.", "")
    DEVICE_SILENT = (
        "the quorum device gives NO vote",
        "The quorum server is unreachable from this node, or votes for another partition.",
        "Check the connection with `corosync-qdevice-tool -s`. On the server, `corosync-qnetd-tool -l`"
        " lists the connected nodes.",
    )
    DEVICE_VOTES = ("the quorum device votes again", "The quorum device votes for this partition.", "")
    VOTES_CHANGED = (
        "expected votes A -> B",
        "The node list has changed, or an operator has set the expected votes.",
        "If the change is unexpected, compare `corosync.conf` on all nodes.",
    )
    RESENT = (
        "N messages retransmitted",
        "Messages were lost on the network and retransmitted. All are still delivered in order.",
        "Occasional retransmits are harmless. If they continue, the log names the node that requests them:"
        " check its network and CPU load.",
    )
    GONE = (
        "the daemon is not running",
        "aisexec or corosync has exited on this node.",
        "Run `systemctl status corosync` to see why.",
    )
    SERVICE = (
        "SERVICE on NODE: ...",
        "The cluster has started, stopped or moved a service.",
        "Run `aisctl service why SERVICE` to see why.",
    )

    def __init__(self, template: str, meaning: str, advice: str) -> None:
        self.template = template
        self.meaning = meaning
        self.advice = advice
