"""IP addresses that this node holds for services.

Before one is taken its neighbours are asked whether somebody has it; then all are told that it is here.  If
another host asks at the same time, or has taken it all the same, the lower link address gets it.
The kernel gets each for little longer than the lease, so that it goes even if nobody is left to remove it.
"""

from __future__ import annotations

import errno
import math
import socket
from collections.abc import Callable
from contextlib import suppress
from functools import partial
from typing import Final, NamedTuple

from aisexec_guard.loop import Loop, now
from aisexec_guard.neighbours import Device, Neighbours, find_device
from aisexec_guard.netlink import Assigned, Netlink

PROBES: Final = 3
PROBE_INTERVAL: Final = 0.04
"""Seconds: a neighbour on the same link answers within a millisecond, if its kernel is not overloaded."""
ANNOUNCEMENTS: Final = (0.0, 0.2, 1.0, 3.0)
"""Seconds behind the takeover: one may be lost, and some switches learn slowly."""
ASK_AGAIN: Final = 1.0
"""Seconds behind the takeover: another host may have asked when we did, and not have been heard."""
LONGEST: Final = 365 * 24 * 3600
"""Seconds."""
SPARE_TIME: Final = 1
"""Seconds that the kernel keeps an address behind the lease, when the guard should have removed it."""

GONE: Final = (errno.EADDRNOTAVAIL, errno.ENODEV, errno.ESRCH)

Answer = Callable[[str], object]
"""With what is wrong, or nothing."""
Contested = Callable[[str, str, bool], object]
"""With an address that another host has, too, how that is known, and whether we have given it up."""


class Held:
    """An address of ours."""

    def __init__(self, assigned: Assigned, device: Device) -> None:
        self.assigned = assigned
        self.device = device
        self.until = 0.0
        """When the kernel removes it."""


class Question(NamedTuple):
    """Whose an address is: its neighbours are being asked."""

    text: str
    held: Held
    taken: Answer
    """Called with who has it."""
    free: Callable[[], object]
    """Called when nobody has answered."""


class Addresses:
    """By their text, as the executive writes it."""

    def __init__(self, loop: Loop, contested: Contested) -> None:
        self._loop = loop
        self._contested = contested
        self._netlink = Netlink()
        self._neighbours = Neighbours(loop)
        self._held: dict[str, Held] = {}
        self._lease = 0.0
        self._questions: dict[str, Question] = {}

    def add(self, text: str, device: str, answer: Answer) -> None:
        """Take it, unless somebody else has it."""
        if text in self._held:
            answer("")
            return
        try:
            assigned = self._place(text, device)
            held = Held(assigned, find_device(assigned.device))
            if not held.device.link_address:  # nobody to ask
                self._take(text, held, answer)
                return
        except (OSError, ValueError) as error:
            answer(_reason(text, error))
            return
        self._give_up(text)
        self._ask(Question(text, held, answer, partial(self._take, text, held, answer)))

    def remove(self, text: str) -> str:
        """Give it up; it may be gone already.  What is wrong, or nothing."""
        self._give_up(text)
        held = self._held.pop(text, None)
        try:
            if held is not None:
                self._netlink.withdraw(held.assigned)
            else:
                self._remove_leftover(text)
        except (OSError, ValueError) as error:
            if not isinstance(error, OSError) or error.errno not in GONE:
                return _reason(text, error)
        return ""

    def give_up_taking(self) -> None:
        """Those whose neighbours are being asked."""
        for text in list(self._questions):
            self._give_up(text)

    def renew(self, until: float) -> None:
        """The lease: how long the kernel may keep them."""
        self._lease = until
        for held in self._held.values():
            if held.until < until:
                with suppress(OSError):  # the device is down; the next renewal tries again
                    self._assign(held)

    def announce(self) -> None:
        """All of them, again."""
        for text, held in self._held.items():
            self._announce(text, held, ANNOUNCEMENTS)

    # Where it belongs.

    def _place(self, text: str, device: str) -> Assigned:
        """Raises ValueError with the reason, or OSError."""
        family, address, prefix = parse_address(text)
        present = self._netlink.assigned()
        for each in present:
            if each.address == address and each.permanent:
                name = socket.if_indextoname(each.device)
                raise ValueError(f"this node has it on {name} already, not from AMF: remove it there")
        near = [
            each
            for each in present
            if each.family == family
            and (each.permanent or each.prefix < 8 * len(address))  # none of ours
            and _same_network(each.address, address, min(each.prefix, prefix))
            and (not device or socket.if_indextoname(each.device) == device)
        ]
        if near:
            # A host's address: no route goes with it, and no other address of that network.
            index = max(near, key=lambda each: each.prefix).device
            return Assigned(family, address, 8 * len(address), index, permanent=False)
        if not device:
            raise ValueError("no network device has an address in its network: name one, as in device = eth0")
        try:
            index = socket.if_nametoindex(device)
        except OSError:
            raise ValueError(f"there is no network device {device}") from None
        return Assigned(family, address, prefix, index, permanent=False)

    def _remove_leftover(self, text: str) -> None:
        """An earlier guard of this node may have been killed with it."""
        _, address, _ = parse_address(text)
        for each in self._netlink.assigned():
            if each.address == address and not each.permanent:
                self._netlink.withdraw(each)

    # Taking it.

    def _ask(self, question: Question) -> None:
        text, held = question.text, question.held
        try:
            self._neighbours.listen(held.device, held.assigned.address, partial(self._heard, question))
        except OSError as error:
            _cannot_ask(question, error)
            return
        self._questions[text] = question
        self._ask_again(question, PROBES)

    def _ask_again(self, question: Question, times: int) -> None:
        if self._questions.get(question.text) is not question:
            return
        if times == 0:
            self._finish(question)
            question.free()
            return
        try:
            self._neighbours.ask(question.held.device, question.held.assigned.address)
        except OSError as error:
            self._finish(question)
            _cannot_ask(question, error)
            return
        self._loop.call_later(PROBE_INTERVAL, partial(self._ask_again, question, times - 1))

    def _heard(self, question: Question, owner: bytes, asks: bool) -> None:
        text, device = question.text, question.held.device
        if asks and device.link_address < owner:
            return  # he hears us, too
        self._finish(question)
        does = "wants it, too," if asks else "answers for it"
        why = f"{text} is taken: {owner.hex(':') or 'another host'} {does} on {device.name}"
        if text not in self._held:
            question.taken(why)
        elif not asks:
            self._fight(text, owner, why)

    def _fight(self, text: str, owner: bytes, why: str) -> None:
        """For an address that we have, and he has, too."""
        held = self._held[text]
        wins = held.device.link_address < owner
        if wins:
            self._announce(text, held, ANNOUNCEMENTS)
        else:
            self.remove(text)
        self._contested(text, why, not wins)

    def _give_up(self, text: str) -> None:
        if (question := self._questions.get(text)) is not None:
            self._finish(question)
            if text not in self._held:
                question.taken(f"{text} was given up before it was taken")

    def _finish(self, question: Question) -> None:
        del self._questions[question.text]
        self._neighbours.forget(question.held.assigned.address)

    def _take(self, text: str, held: Held, answer: Answer) -> None:
        try:
            self._assign(held)
        except OSError as error:
            answer(_reason(text, error))
            return
        self._held[text] = held
        self._announce(text, held, ANNOUNCEMENTS)
        if held.device.link_address:
            self._loop.call_later(ASK_AGAIN, partial(self._look_again, text, held))
        answer("")

    def _look_again(self, text: str, held: Held) -> None:
        """Whether we alone have it."""
        if self._held.get(text) is held:
            self._ask(Question(text, held, lambda why: None, lambda: None))

    def _assign(self, held: Held) -> None:
        # Never for ever, as an administrator's is.
        seconds = min(max(1, math.ceil(self._lease - now()) + SPARE_TIME), LONGEST)
        held.until = now() + seconds
        self._netlink.assign(held.assigned, seconds)

    def _announce(self, text: str, held: Held, times: tuple[float, ...]) -> None:
        if self._held.get(text) is not held or not held.device.link_address:
            return
        with suppress(OSError):  # no cable: nobody could hear it
            self._neighbours.announce(held.device, held.assigned.address)
        if len(times) > 1:
            self._loop.call_later(times[1] - times[0], partial(self._announce, text, held, times[1:]))


def parse_address(text: str) -> tuple[int, bytes, int]:
    """Family, address, length of the prefix.  Raises ValueError."""
    address, _, prefix = text.partition("/")
    family = socket.AF_INET6 if ":" in address else socket.AF_INET
    try:
        packed = socket.inet_pton(family, address)
    except OSError:
        raise ValueError("not an IP address") from None
    longest = 8 * len(packed)
    if not prefix:
        return family, packed, longest
    if not prefix.isdecimal() or not 0 < int(prefix) <= longest:
        raise ValueError(f"behind the / the length of its network's prefix is wanted, 1 to {longest}")
    return family, packed, int(prefix)


def _same_network(one: bytes, other: bytes, prefix: int) -> bool:
    shift = 8 * len(one) - prefix
    return int.from_bytes(one, "big") >> shift == int.from_bytes(other, "big") >> shift


def _cannot_ask(question: Question, error: OSError) -> None:
    question.taken(_reason(question.text, error))


def _reason(text: str, error: OSError | ValueError) -> str:
    why = error.strerror if isinstance(error, OSError) and error.strerror else str(error)
    return f"{text}: {why}"
