"""Reloads the configuration on all nodes, but only if every node's file is valid.

corosync multicasts the reload at once, and a node with a broken file keeps its old configuration. Here the
requesting node first checks its own file. It then asks all aisexec members to check theirs, in messages that
corosync ignores. Only if all files are valid does it multicast the reload, and each node applies the checked
configuration at that point in the total order.

Each verdict also carries a summary of the settings that all nodes must share, and the reload is refused if
they differ. A new amf.conf then takes effect through the definitions service.

A reload without a preceding check comes from a corosync node. Each node then reads and applies its own file,
as corosync does.

A reload is also refused if the members differ in the key, cipher or hash, or would share no link and port.
corosync-cfgtool exits with 7 after a refusal, and with 1 if only amf.conf has not taken effect. The cmap keys
config.reload_status and config.reload_error_message then hold the error, and
config.totemconfig_reload_in_progress is 0. The corosync-cfgtool of corosync 3.1.9 prints that message, and
exits with 1.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, field
from typing import ClassVar, cast

from aisexec.config.types.options import ConfigResult, Reconfiguration
from aisexec.icmap import Icmap, i32, text
from aisexec.limits import (
    LOG_INTERVAL,
    RELOAD_CHECK_TIMEOUT,
    RELOAD_ERRORS_LOGGED_MAX,
    RELOAD_READ_INTERVAL,
    RELOAD_REQUESTS_MAX,
)
from aisexec.services.base.messages import (
    CFG_RELOAD_CONFIG,
    RELOAD_CHECK,
    RELOAD_TEXT_MAX,
    RELOAD_VERDICT,
    CfgReloadConfig,
    ExecHeader,
    ReloadCheck,
    ReloadVerdict,
    Source,
    exec_id,
)
from aisexec.services.base.service import AnomalyError, Context, Message, Service
from aisexec.services.base.timers import Alarm
from aisexec.services.configuration.definitions import connectivity
from aisexec.services.configuration.definitions.comparison import (
    Summary,
    differences,
    pack_summary,
    summarise,
    unpack_summary,
)
from aisexec.services.configuration.definitions.engine import Definitions
from aisexec.totem.types import LOG_ERR, LOG_NOTICE, LOG_WARNING
from aisexec_ipc.errors import CsError
from aisexec_ipc.ratelimit import RateLimit
from aisexec_ipc.structure import NamedTuple

CHECK, VERDICT = range(2)
CFG_ID = 1
RELOAD_CONFIG = 3
OURS = 0
"""The key in `_unsent` for messages of our own round. No node has this id."""

RELOAD_ERROR = "config.reload_error_message"
"""The cmap key that says why the last reload failed on this node, as in corosync 3.1.9 and later."""

RELOAD_WARNINGS = "runtime.aisexec.reload_warnings"
"""The cmap key with all members' warnings about the last reload that this node requested, one on each line.
"""

ERROR_SIZE_MAX = 1000
"""Maximum length of the text in RELOAD_ERROR, in characters."""

WARNINGS_SIZE_MAX = 8000
"""Maximum length of the text in RELOAD_WARNINGS, in bytes."""

NOT_IN_USE = (
    "corosync.conf was reloaded, but the new amf.conf is not in use, because this node has no quorum or the"
    " membership has just changed. Reload again when the cluster has quorum."
)

KEY_NOT_COMPARED = (
    "warning: the key was not compared, because the node is down or runs corosync;"
    " it is cut off unless it has the new key, cipher and hash"
)

Answer = Callable[[CsError], None]


def clear_error(map: Icmap) -> None:
    """Delete the error message of an earlier reload from cmap."""
    if RELOAD_ERROR in map:
        map.delete(RELOAD_ERROR)


def publish_error(map: Icmap, reasons: Sequence[str]) -> None:
    """Publish the reason for a failed reload in cmap, truncated to ERROR_SIZE_MAX."""
    map.set(RELOAD_ERROR, text(" ".join(reasons)[:ERROR_SIZE_MAX]))


@dataclass(slots=True)
class Round:
    """A reload requested on this node, from the check of our file until the reload is delivered."""

    number: int
    answers: list[Answer]
    result: ConfigResult | None = None
    """The result of checking our own file. Other nodes are asked only if it is valid."""
    waiting: set[int] = field(default_factory=set)
    """The aisexec members that have not yet reported on their files."""
    summaries: dict[int, Summary] = field(default_factory=dict)
    """The summaries of the members whose files are valid. Older releases send none."""
    warnings: dict[int, list[str]] = field(default_factory=dict)
    """The warnings of the other members. Older releases send none."""
    ordered: bool = False
    applied: bool = False
    """True once the reload has been delivered. Its amf.conf may still be waiting for the members' votes."""
    alarm: Alarm | None = None


class Checked(NamedTuple):
    """The result of checking our file for another node's round; None while it is being read."""

    round: int
    result: ConfigResult | None


class Reload(Service):
    """Coordinates reloads requested on this node, and checks this node's file for those of others."""

    id: ClassVar[int] = 16
    name: ClassVar[str] = "aisexec configuration check"
    subsystem: ClassVar[str] = "CFG"

    def __init__(self, context: Context, definitions: Definitions | None = None) -> None:
        """Without `definitions`, files are not compared and each node uses its own amf.conf."""
        super().__init__(context)
        self._definitions = definitions
        if definitions is not None:
            definitions.on_progress = self._answer_if_done
        self._round: Round | None = None
        self._number = 0
        self._next: list[Answer] = []
        self._checked: dict[int, Checked] = {}
        """Our check results, by the id of the node that requested the reload."""
        self._unsent: dict[int, bytes] = {}
        """For each node's round, the newest message that is waiting for room in the send queue."""
        self._unchecked_reload = False
        """True if a reload without a preceding check has arrived since the file was last read."""
        self._reading = False
        """True while the file is being read on behalf of other nodes."""
        self._read_at = float("-inf")
        """The time at which the last such read started."""
        self._read_later: Alarm | None = None
        self._log_limit = RateLimit(LOG_INTERVAL)
        self._broken = RateLimit(LOG_INTERVAL)
        self._counts = {"reloads": 0, "reloads_refused": 0, "reload_files_broken": 0}

    @classmethod
    def create(cls, context: Context, others: Mapping[int, Service]) -> Service:
        return cls(context, cast("Definitions | None", others.get(Definitions.id)))

    def messages(self) -> Mapping[int, Message]:
        return {
            CHECK: Message(self._on_check, RELOAD_CHECK.size),
            VERDICT: Message(self._on_verdict, RELOAD_VERDICT.size),
        }

    def counters(self) -> Mapping[str, int]:
        return self._counts

    # ------------------------------------------------------------- reloads requested on this node

    @property
    def is_in_progress(self) -> bool:
        """True while a reload requested on this node is in progress."""
        return self._round is not None

    def request(self, answer: Answer) -> None:
        """Start a cluster-wide reload. `answer` is called once, when it has succeeded or failed."""
        if self._round is None:
            self._begin([answer])
        elif len(self._next) < RELOAD_REQUESTS_MAX:
            self._next.append(answer)  # the file may have changed since the current check
        else:
            answer(CsError.TRY_AGAIN)

    def _begin(self, answers: list[Answer]) -> None:
        # Never reuse a number from before a restart: peers may still have results for it.
        self._number = max(self._number + 1, int(self.context.now * 1_000_000))
        self._round = ours = Round(self._number, answers)
        ours.alarm = self.context.call_later(RELOAD_CHECK_TIMEOUT, lambda: self._on_timeout(ours))
        self._read(lambda result: self._on_own_file_read(ours, result))

    def _on_own_file_read(self, ours: Round, result: ConfigResult) -> None:
        if self._round is not ours:
            return
        if result.reconfiguration is None:
            self._log_broken(result)
            self._refuse(CsError.INVALID_PARAM)
            return
        ours.result = result
        self._expect_key(result.reconfiguration)
        ours.waiting = set(self.context.aisexec_members) - {self.context.nodeid}
        if ours.waiting:
            self._send_check(ours)
        else:
            self._send_reload(ours)

    def _send_check(self, ours: Round) -> None:
        header = self.header(CHECK, RELOAD_CHECK.size)
        self._send(OURS, RELOAD_CHECK.pack(ReloadCheck(header, ours.number)))

    def _send_reload(self, ours: Round) -> None:
        """Multicast the reload itself, now that all files have been found valid."""
        ours.ordered = True
        self._warn_of_unchecked_keys(ours)
        header = ExecHeader(exec_id(CFG_ID, RELOAD_CONFIG), CFG_RELOAD_CONFIG.size)
        order = CfgReloadConfig(header, Source(self.context.nodeid, ours.number))
        self._send(OURS, CFG_RELOAD_CONFIG.pack(order))
        if ours.alarm is not None:
            ours.alarm.cancel()
        ours.alarm = self.context.call_later(RELOAD_CHECK_TIMEOUT, lambda: self._on_timeout(ours))

    def _warn_of_unchecked_keys(self, ours: Round) -> None:
        """Name the nodes that are down or cannot report their key, if the encryption settings change."""
        context = self.context
        good = ours.result.reconfiguration if ours.result is not None else None
        assert good is not None
        if good.options.crypto == context.options.crypto:
            return
        for nodeid in good.options.addresses.keys() - {context.nodeid}:
            if connectivity.CIPHER not in ours.summaries.get(nodeid, {}):
                ours.warnings.setdefault(nodeid, []).append(KEY_NOT_COMPARED)

    def _on_verdict(self, nodeid: int, message: bytes) -> None:
        verdict = RELOAD_VERDICT.unpack(message)
        ours = self._round
        if verdict.requester != self.context.nodeid or ours is None or verdict.round != ours.number:
            return
        if nodeid not in ours.waiting:
            return
        ours.waiting.discard(nodeid)
        lines = verdict.text.split(b"\0")[0].decode("utf-8", "replace").splitlines()
        if verdict.errors:
            for line in lines[:RELOAD_ERRORS_LOGGED_MAX]:
                self.context.log(LOG_ERR, f"Node {nodeid}: {line}")
            publish_error(self.context.map, [f"Node {nodeid}: {line}" for line in lines[:1]])
            self.context.log(
                LOG_ERR,
                f"Configuration not reloaded: node {nodeid} has found {_errors(verdict.errors)} in its"
                " configuration file. Nothing has changed on any node.",
            )
            self._refuse(CsError.INVALID_PARAM)
            return
        ours.warnings[nodeid] = lines
        if summary := unpack_summary(message[RELOAD_VERDICT.size :]):
            ours.summaries[nodeid] = summary
        if not ours.waiting:
            self._compare(ours)

    @property
    def _compares(self) -> bool:
        return self._definitions is not None

    def _compare(self, ours: Round) -> None:
        """Send the reload if the members' files agree. Otherwise refuse it, and name the differences."""
        context, good = self.context, ours.result.reconfiguration if ours.result is not None else None
        assert good is not None
        summaries = {context.nodeid: summarise(good)}
        summaries |= sorted(ours.summaries.items())
        cut_off = connectivity.disconnections(summaries, context.options.names)
        found = cut_off + differences(summaries, context.options.names) if self._compares else []
        if not found:
            self._send_reload(ours)
            return
        refusal = "The nodes' configuration files differ, so nothing has changed on any node."
        advice = connectivity.ADVICE if cut_off else "Make the files equal, and reload again."
        for line in found[:RELOAD_ERRORS_LOGGED_MAX]:
            context.log(LOG_ERR, line)
        context.log(LOG_ERR, f"Configuration not reloaded. {refusal} {advice}")
        publish_error(context.map, [refusal, *found, advice])
        self._refuse(CsError.INVALID_PARAM)

    def _answer_if_done(self) -> None:
        ours, definitions = self._round, self._definitions
        if ours is not None and ours.applied and not (definitions and definitions.is_change_pending):
            self._answer()

    def _answer(self) -> None:
        """Report that the reload has been applied, with a warning if its amf.conf has not."""
        if self._definitions is not None and not self._definitions.is_file_in_use:
            self.context.log(LOG_WARNING, NOT_IN_USE)
            publish_error(self.context.map, [NOT_IN_USE])
        self._publish_warnings()
        self._end(CsError.OK)

    def _publish_warnings(self) -> None:
        """Publish each warning once, with the names of the nodes that have it."""
        context, ours = self.context, self._round
        assert ours is not None
        good = ours.result.reconfiguration if ours.result is not None else None
        assert good is not None
        nodes: dict[str, list[str]] = {}
        by_node = {**ours.warnings, context.nodeid: list(map(str, good.warnings))}
        for nodeid, lines in sorted(by_node.items()):
            for line in lines:
                nodes.setdefault(line, []).append(context.options.names.get(nodeid, f"node {nodeid}"))
        if nodes:
            lines = [f"{', '.join(names)}: {line}" for line, names in nodes.items()]
            context.map.set(RELOAD_WARNINGS, text(_fitting(lines, WARNINGS_SIZE_MAX).decode()))
        elif RELOAD_WARNINGS in context.map:
            context.map.delete(RELOAD_WARNINGS)

    def _on_timeout(self, ours: Round) -> None:
        if self._round is not ours:
            return
        if ours.applied:
            self._answer()
            return
        why = "Nothing has changed on any node."
        if not ours.ordered:
            slow = " ".join(map(str, sorted(ours.waiting))) or str(self.context.nodeid)
            what = f"node {slow} did not check its configuration file"
        else:
            what = "the reload message was not delivered"
            if OURS not in self._unsent and ours.result is not None:
                # The message cannot be recalled, so keep the checked configuration for its delivery.
                self._checked[self.context.nodeid] = Checked(ours.number, ours.result)
                why = "It will take effect on all nodes if it is delivered later."
        self.context.log(
            LOG_ERR, f"Configuration not reloaded: {what} within {RELOAD_CHECK_TIMEOUT:g} s. {why}"
        )
        self._refuse(CsError.TIMEOUT)

    def _refuse(self, error: CsError) -> None:
        self._counts["reloads_refused"] += 1
        self.context.map.set("config.reload_status", i32(error))
        self._end(error)

    def _end(self, error: CsError) -> None:
        ours, self._round = self._round, None
        assert ours is not None
        if ours.alarm is not None:
            ours.alarm.cancel()
        self._unsent.pop(OURS, None)
        for answer in ours.answers:
            answer(error)
        if self._next:
            answers, self._next = self._next, []
            self._begin(answers)

    # ------------------------------------------------------------- checks requested by other nodes

    def _on_check(self, nodeid: int, message: bytes) -> None:
        if nodeid == self.context.nodeid:
            return
        if nodeid not in self.context.aisexec_members:
            raise AnomalyError("configuration check requested by a node that does not run aisexec")
        number = RELOAD_CHECK.unpack(message).round
        known = self._checked.get(nodeid)
        if known is not None and known.round == number and known.result is not None:
            self._send_verdict(nodeid, number, known.result)
        else:
            self._checked[nodeid] = Checked(number, None)
            self._read_if_needed()

    def _send_verdict(self, requester: int, number: int, result: ConfigResult) -> None:
        text = "\n".join(map(str, result.errors)).encode("utf-8", "backslashreplace")[: RELOAD_TEXT_MAX - 1]
        count = 0 if result.reconfiguration is not None else max(1, len(result.errors))
        good = result.reconfiguration
        if good is not None:
            text = _fitting(list(map(str, good.warnings)), RELOAD_TEXT_MAX - 1)
        summary = pack_summary(summarise(good)) if good is not None and self._compares else b""
        header = self.header(VERDICT, RELOAD_VERDICT.size + len(summary))
        verdict = ReloadVerdict(header, requester, number, count, text)
        self._send(requester, RELOAD_VERDICT.pack(verdict) + summary)

    # ------------------------------------------------------------- reading our file for other nodes

    def _read_if_needed(self) -> None:
        """Read our file once for all pending requests, at most every RELOAD_READ_INTERVAL.

        A request that arrives during a read waits for the next one, because the file may have changed.
        """
        if self._reading or self._read_later is not None:
            return
        asked = [nodeid for nodeid, known in self._checked.items() if known.result is None]
        if not asked and not self._unchecked_reload:
            return
        wait = self._read_at + RELOAD_READ_INTERVAL - self.context.now
        if wait > 0:
            self._read_later = self.context.call_later(wait, self._on_read_timer)
            return
        self._reading, self._read_at = True, self.context.now
        rounds = {nodeid: self._checked[nodeid].round for nodeid in asked}
        unchecked, self._unchecked_reload = self._unchecked_reload, False
        self._read(lambda result: self._on_file_read(rounds, unchecked, result))

    def _read(self, then: Callable[[ConfigResult], None]) -> None:
        review = (lambda result: result) if self._definitions is None else self._definitions.review
        self.context.read_configuration(lambda result: then(review(result)))

    def _on_read_timer(self) -> None:
        self._read_later = None
        self._read_if_needed()

    def _on_file_read(self, rounds: Mapping[int, int], unchecked: bool, result: ConfigResult) -> None:
        self._reading = False
        if result.reconfiguration is None:
            self._log_broken(result, limited=True)
        else:
            self._expect_key(result.reconfiguration)
        for nodeid, number in rounds.items():
            if self._checked.get(nodeid) == Checked(number, None):
                self._checked[nodeid] = Checked(number, result)
                self._send_verdict(nodeid, number, result)
        try:
            if unchecked:
                self._apply_unchecked(result)
        finally:
            self._read_if_needed()

    def _expect_key(self, checked: Reconfiguration) -> None:
        """Accept the new key early, because the reload message may be retransmitted encrypted with it."""
        if self.context.links is not None:
            self.context.links.expect_key(checked.options.crypto)

    # ------------------------------------------------------------- applying a reload

    def ordered(self, nodeid: int, number: int) -> None:
        """Apply the reload that node `nodeid` multicast for its round `number`."""
        if self._log_limit.allow(("reload", nodeid), self.context.now) is not None:
            self.context.log(LOG_NOTICE, f"Config reload requested by node {nodeid}")
        ours = self._round
        if nodeid == self.context.nodeid and ours is not None and ours.ordered and ours.number == number:
            good = ours.result.reconfiguration if ours.result is not None else None
            assert good is not None
            try:
                self._apply(good)
            except Exception:
                self._end(CsError.LIBRARY)  # the requester needs an answer even if applying fails
                raise
            ours.applied = True
            self._answer_if_done()
            return
        checked = self._checked.get(nodeid)
        if checked is not None and checked.round == number and checked.result is not None:
            del self._checked[nodeid]
            if checked.result.reconfiguration is not None:
                self._apply(checked.result.reconfiguration)
            return
        # There was no check, so read and apply our own file, as corosync does.
        self._unchecked_reload = True
        self._read_if_needed()

    def _apply_unchecked(self, result: ConfigResult) -> None:
        if result.reconfiguration is None:
            self.context.map.set("config.reload_status", i32(CsError.INVALID_PARAM))
        else:
            self._apply(result.reconfiguration)

    def _apply(self, reconfiguration: Reconfiguration) -> None:
        self._counts["reloads"] += 1
        if self._definitions is None:
            self.context.reconfigure(reconfiguration)
        else:
            self._definitions.reload(reconfiguration)

    def _log_broken(self, result: ConfigResult, *, limited: bool = False) -> None:
        """Log the errors in our file. `limited` rate-limits this, for checks that a peer can repeat."""
        self._counts["reload_files_broken"] += 1
        publish_error(self.context.map, [str(error) for error in result.errors[:1]])
        if limited and self._broken.allow(hash(result.errors), self.context.now) is None:
            return
        for error in result.errors[:RELOAD_ERRORS_LOGGED_MAX]:
            self.context.log(LOG_ERR, str(error))
        self.context.log(
            LOG_ERR,
            f"Configuration not reloaded: {_errors(len(result.errors))} in this node's configuration file,"
            " see above. Nothing has changed.",
        )

    # ------------------------------------------------------------- the ring

    def on_synchronised(self) -> None:
        """Drop the results kept for departed nodes, and repeat our own check with the new members."""
        for nodeid in list(self._checked):
            if nodeid not in self.context.members:
                del self._checked[nodeid]
                self._unsent.pop(nodeid, None)
        ours = self._round
        if ours is None or ours.result is None or ours.ordered:
            return
        others = set(self.context.aisexec_members) - {self.context.nodeid}
        # Ask everyone again: a node that was away in between has forgotten the request.
        ours.waiting, ours.summaries = others, {}
        if others:
            self._send_check(ours)
        else:
            self._send_reload(ours)

    def _send(self, about: int, message: bytes) -> None:
        """Multicast a message for the round of node `about`, replacing any unsent one for that round.

        The backlog is therefore bounded by the number of members.
        """
        if self._unsent or not self.context.multicast([message]):
            self._unsent[about] = message

    @property
    def wants_token(self) -> bool:
        return bool(self._unsent)

    def on_token_passed(self) -> None:
        while self._unsent:
            about, message = next(iter(self._unsent.items()))
            if not self.context.multicast([message]):
                return
            del self._unsent[about]


def _fitting(warnings: Sequence[str], size: int) -> bytes:
    """Return as many whole lines as fit into `size` bytes, followed by the number of the others."""
    lines: list[bytes] = []
    for warning in warnings:
        line = warning.replace("\0", " ").encode("utf-8", "backslashreplace")
        more = f"{len(warnings) - len(lines)} more warnings are in the log".encode()
        size -= len(line) + 1
        if size < len(more):
            return b"\n".join([*lines, more])
        lines.append(line)
    return b"\n".join(lines)


def _errors(count: int) -> str:
    return f"{count} error" if count == 1 else f"{count} errors"
