"""Check self-delivery: a node delivers its own messages, unless it fails (EVS, specification 3).

It delivers them in FIFO order without gaps. Synchronisation messages overtake queued ordinary messages, so
the two kinds are checked separately.

Even a node that fails later must deliver a message before it leaves a configuration in which another node
delivered it. No node may wait indefinitely for its own message in a stable configuration.
"""

from __future__ import annotations

from collections import Counter, defaultdict

from aisexec_tools.sim.checkers.index import Index, Message, Tenure, index, name, sequences, show
from aisexec_tools.sim.cluster.history import Delivered, History, Incarnation, Submitted, Violation

PROPERTY = "self-delivery"


def check(history: History) -> None:
    """Check all nodes. Survivors must have delivered all their messages, failed nodes a prefix of them."""
    if history.corrupted:
        return
    indexed = index(history)
    for incarnation in indexed.tenures:
        whole = incarnation not in indexed.ended and history.settled_at is not None
        _check_life(history, indexed, incarnation, whole=whole)
    for tenures in indexed.rings.values():
        _check_witnesses(history, indexed, tenures)


def _check_life(history: History, indexed: Index, incarnation: Incarnation, *, whole: bool) -> None:
    """Check one incarnation. Messages whose bytes occur in several streams are skipped as ambiguous."""
    tenures = indexed.tenures[incarnation]
    every = sequences(tenures)
    times = Counter(message for sequence in every for message in {sent.message for sent in sequence})
    own = [record for tenure in tenures for record in tenure.records if record.sender == incarnation[0]]
    for sequence in every:
        sent = [one for one in sequence if times[one.message] == 1]
        ours = {one.message for one in sent}
        _check_sequence(history, indexed, sent, [one for one in own if one.message in ours], whole=whole)


def _check_sequence(
    history: History, indexed: Index, sent: list[Submitted], got: list[Delivered], *, whole: bool
) -> None:
    for number, record in enumerate(got):
        if number >= len(sent) or record.message != sent[number].message:
            raise _instead(history, sent[min(number, len(sent) - 1)], record)
    if len(got) < len(sent):
        waiting = sent[len(got)]
        if whole and waiting.at < history.send_cutoff:
            raise _never(history, waiting, "and never delivers it")
        since = max([waiting.at, *(record.at for record in got[-1:])])
        _check_delay(history, indexed, waiting, since)


def _check_delay(history: History, indexed: Index, waiting: Submitted, since: float) -> None:
    """Check that a message does not wait in one synchronised ring for longer than the settling deadline."""
    timeout = history.must_settle_by - history.healed_at
    end = min(indexed.until(waiting.incarnation), history.ended_at)
    for tenure in indexed.tenures[waiting.incarnation]:
        if tenure.synchronised_at is None:
            continue
        begin = max(since, tenure.synchronised_at)
        until = min(tenure.left_at, end)
        if until - begin > timeout:
            raise _never(
                history,
                waiting,
                f"and does not deliver it in ring {tenure.ring} from {begin:.6f} until {until:.6f}",
            )


def _check_witnesses(history: History, indexed: Index, tenures: list[Tenure]) -> None:
    """Check that a sender delivers every own message that another member of the same ring delivered."""
    advanced = {tenure.incarnation: tenure for tenure in tenures if tenure.next_ring is not None}
    delivered: dict[Incarnation, dict[int, Delivered]] = defaultdict(dict)
    for tenure in tenures:
        for record in tenure.records:
            sent = indexed.unique.get(record.message)
            if sent is not None:
                delivered[sent.incarnation].setdefault(record.message, record)
    for incarnation, messages in delivered.items():
        sender = advanced.get(incarnation)
        if sender is None:
            continue
        missing = messages.keys() - {record.message for record in sender.records}
        if missing:
            witness = messages[min(missing)]
            raise _never(
                history,
                indexed.unique[witness.message],
                f"in ring {sender.ring}, where {name(witness.incarnation)} delivers it at {witness.at:.6f},"
                " and"
                f" installs ring {sender.next_ring} without having delivered it",
                witness,
            )


def _show(history: History, sent: Submitted) -> str:
    message: Message = sent.incarnation[0], sent.message
    return f"{name(sent.incarnation)} sends {show(history, message)} at {sent.at:.6f}"


def _instead(history: History, sent: Submitted, record: Delivered) -> Violation:
    later = show(history, (record.sender, record.message))
    return Violation(
        PROPERTY,
        f"{_show(history, sent)} and delivers its {later} at {record.at:.6f} instead",
        (sent, record),
    )


def _never(history: History, sent: Submitted, how: str, *evidence: Delivered) -> Violation:
    return Violation(PROPERTY, f"{_show(history, sent)} {how}", (sent, *evidence))
