"""The reason and the next step of each notice. The log, the status and the alerts all use these."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final

from aisexec.config.types.expiry import renewal
from aisexec.services.notices.latches import Finding
from aisexec_ipc.state_keys import LOADING, WAITING_TO_WRITE
from aisexec_ipc.status.advice import Act, Advice, Step, abbreviate, act, aisctl, configure
from aisexec_ipc.status.health import Notice, NoticeKind

CLEARED: Final = {
    NoticeKind.STORE_FULL: "The key-value store is no longer full",
    NoticeKind.STORE_NEARLY_FULL: "The key-value store has room again",
    NoticeKind.QUEUE_NEARLY_FULL: "All queues have room again",
    NoticeKind.DISK_NEARLY_FULL: "The state directory and /run have enough free space again",
    NoticeKind.DISK_SLOW: "The disk of the state directory is no longer slow",
    NoticeKind.LINK_DOWN: "All links to the other members are up",
    NoticeKind.LINK_AVOIDED: "This node no longer avoids a link",
    NoticeKind.CERTIFICATE_EXPIRED: "The expired certificates have been replaced or removed",
    NoticeKind.CERTIFICATE_EXPIRING: "No further certificate is about to expire",
}
"""The log line for the end of each notice that has a threshold."""


def describe(finding: Finding, node: str = "", bad_disks: Sequence[str] = ()) -> Notice:
    """Return the notice for a finding of the named node. A node goes unnamed in its own log.

    `bad_disks` names the members that cannot write their journals.
    """
    kind, subject, detail = finding
    nodes = (node,) if node else ()
    place = f"{subject} on {node}" if node else subject
    match kind:
        case NoticeKind.STORE_FULL:
            reason = f"The key-value store is full and refuses writes that do not fit: it is at {detail}."
            advice = _shrink_store(subject)
        case NoticeKind.STORE_NEARLY_FULL:
            reason, advice = f"The key-value store is nearly full: it is at {detail}.", _shrink_store(subject)
        case NoticeKind.QUEUE_NEARLY_FULL if subject:
            reason, advice = f"Queue {subject!r} is at {detail}.", _drain_queue(subject)
        case NoticeKind.QUEUE_NEARLY_FULL:
            reason, advice = f"All queues together are at {detail} (msg.bytes).", _drain_queue("")
        case NoticeKind.DISK_NEARLY_FULL:
            reason = f"The disk of {place} is nearly full: {detail}."
            advice = Advice.of(act(Act.REMOVE_CAUSE, *nodes, subject=f"free space in {subject}"))
        case NoticeKind.DISK_SLOW:
            reason = f"The disk of {place} is slow: {detail}."
            how = f"reduce the load on the disk of {subject}, or replace that disk"
            advice = Advice.of(act(Act.REMOVE_CAUSE, *nodes, subject=how))
        case NoticeKind.CERTIFICATE_EXPIRED | NoticeKind.CERTIFICATE_EXPIRING:
            reason = f"The certificate {place} {detail}."
            advice = Advice.of(act(Act.REMOVE_CAUSE, subject=renewal(subject)))
        case NoticeKind.FILES_EDITED:
            reason = f"{node or 'This node'} has not loaded the changes to {subject}."
            advice = configure("give all nodes the same files, and run `corosync-cfgtool -R` on one of them")
        case NoticeKind.LINK_DOWN:
            reason = f"A redundant link of {node or 'this node'} is down: {subject}."
            advice = Advice.of(act(Act.REPAIR_LINK, *nodes))
        case NoticeKind.LINK_AVOIDED:
            reason = f"{node or 'This node'} avoids a link that has been losing packets: {subject}."
            advice = Advice.of(act(Act.REPAIR_LINK, *nodes))
        case NoticeKind.CATCHING_UP if subject == WAITING_TO_WRITE and bad_disks:
            reason = f"{node} has copied durable state into memory, and waits for the disk of"
            reason += f" {abbreviate(bad_disks)} before it stores the copy."
            note = f"Do not stop or restart {node}, because it would lose the copy."
            advice = Advice(((act(Act.REPAIR_DISK, *bad_disks),),), note)
        case NoticeKind.CATCHING_UP:
            work = "reading its journal" if subject == LOADING else "copying the store from another node"
            reason = f"{node or 'This node'} is {work}, and does not yet count for durability."
            note = "Do not stop or restart another node yet."
            advice = Advice(((Step(Act.WAIT),),), note)
    return Notice(kind, node if kind.is_of_node else "", reason, advice=advice)


def _shrink_store(limit: str) -> Advice:
    if limit == "leases":
        how = "stop the clients that create too many leases, and let those expire"
        purpose = "to delete a lease and its keys"
        revoke = aisctl("kv", "lease", "revoke", "LEASE", risky=True, purpose=purpose)
        return Advice.of(act(Act.REMOVE_CAUSE, subject=how)) | Advice.of(revoke)
    how = "delete data through the application that owns it"
    delete = aisctl("kv", "del", "--prefix", "PREFIX", risky=True, purpose="to delete keys directly")
    return Advice.of(act(Act.REMOVE_CAUSE, subject=how)) | Advice.of(delete)


def _drain_queue(name: str) -> Advice:
    read = Advice.of(act(Act.REMOVE_CAUSE, subject="start more readers or workers"))
    # A name that could not be shown as it is might be that of another queue.
    is_exact = name and not name.startswith("-") and not {"?", "\ufffd"} & set(name)
    purge = aisctl("queue", "purge", name if is_exact else "NAME", risky=True, purpose="to discard messages")
    return read | Advice.of(purge)
