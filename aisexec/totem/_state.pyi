from collections import deque
from collections.abc import Callable

from aisexec.totem._assembly import Assembly
from aisexec.totem._flow_control import FlowControl
from aisexec.totem._packing import Packer
from aisexec.totem.connectivity import Connectivity
from aisexec.totem.core import Core, RingUser, State
from aisexec.totem.interrupted import InterruptedMessage, Queued
from aisexec.totem.settings import Settings
from aisexec.totem.sort_queue import SortQueue
from aisexec.totem.stats import Stats
from aisexec.totem.timers import Timer, Timers
from aisexec.totem.types import Effect, RingId

class VisitCounts:
    """The counters of `stats.Stats` that every token visit updates."""

    orf_token_tx: int
    orf_token_rx: int
    mcast_tx: int
    mcast_rx: int

class CoreState:
    """The fields of `core.Core` that compiled modules read and write. Core describes most of them.

    Assigning a sequence number, nodeid or count that does not fit in 32 bits raises OverflowError.
    """

    settings: Settings
    visit: Callable[[Core, bytes, str], bool]
    """The ring's handler for a token."""
    on_frame: Callable[[bytes, str], object]
    """The ring's handler for any frame that the fast path does not take."""
    take_own_frames: Callable[[], object]
    """The ring's handler for the frames that this node has queued for itself in `own_frames`."""
    busy: bool
    """True while a frame is handled or a message delivered; `own_frames` is processed afterwards."""
    state: State
    ring_id: RingId
    user: RingUser
    effects: list[Effect]
    own_frames: deque[bytes]
    timers: Timers[Timer]
    connectivity: Connectivity
    flow: FlowControl
    stats: Stats
    memb: tuple[int, ...]
    memb_set: frozenset[int]
    regular_q: SortQueue
    assembly: Assembly
    """The reassembly buffers in use. A delivery callback may replace them."""
    staging: Packer | None
    """The packer that `user.token_received()` flushes; a token visit checks it directly to save the call."""
    q_new: deque[Queued]
    q_trans: deque[Queued]
    interrupted: InterruptedMessage
    interrupted_trans: InterruptedMessage
    queue_slots: int
    frame_room: int
    """The payload bytes that one frame is assumed to hold when checking for space in the send queue."""
    packet_size: int
    """The maximum size in bytes of the packets that are built from now on."""
    last_token_frame: bytes
    now: float
    last_token_at: float
    token_resumed_at: float
    """When the token last returned after more than the retransmission timeout."""
    rotation_began_at: float
    """When this node forwarded the token that has since returned through all other members."""
    last_pause_check: float
    global_seqno: int
    my_seq_unchanged: int
    hold_cancels: int
    aru_count: int
    usual_size: int
    me: int
    next_hop: int
    my_aru: int
    my_high_seq: int
    my_high_delivered: int
    last_released: int
    safe_aru: int
    my_last_aru: int
    my_token_seq: int
    my_last_seq: int
    sent_early: int
    sent_early_with: int
    token_held: bool
    """True while the ring is idle, so that one of the members holds the token."""
    held_here: bool
    token_reclaimed: bool
    own_token: bytes | None
    """The token that this node held and has reclaimed, until it is sent to this node itself."""
    last_sent_seq: int
    """The sequence number of this node's last message on this ring, or -1 if it has sent none."""
    old_saved: bool
    discard_token: bool
    token_callback_wanted: bool
    token_has_passed: bool
    """True if the token has been forwarded since the callback was requested."""
    delivery_due: bool
    """True if messages may be deliverable. Ring.deliver() must then run before any other input."""
    loopback_queue: list[tuple[bytes, bytes]]
    """The (group, message) pairs of a single-node ring that bypass packing (see Mailbox)."""
    take_loopback: Callable[[], object] | None
    """The callback that delivers `loopback_queue`. None disables the bypass."""

    @property
    def waiting_trans_ack(self) -> bool:
        """True while services synchronise; new messages then use a separate queue (totem.md 7.6)."""
    @waiting_trans_ack.setter
    def waiting_trans_ack(self, waiting: bool) -> None: ...
    @property
    def send_queue(self) -> deque[Queued]:
        """The queue for new packets: q_trans while services synchronise, otherwise q_new."""
    @property
    def cut_message(self) -> InterruptedMessage:
        """The partly sent message of `send_queue`: interrupted_trans or interrupted."""
    wide: bool
    """True if all members run aisexec, which enables the optimisations that widen() describes."""
    grown: int
    """How many messages a token visit may currently send in excess of max_messages."""
    passed_on: int
    """The seq field of the token when this node last forwarded it."""
    sent_by_all: int
    """The number of messages in the last rotation: the fcc of the token that this node last forwarded."""
    resend_after: float
    """The token retransmission timeout in seconds while the ring is not idle."""
    parking: int
    """The parking count after the last visit: 1 if this node asked to park the token, more if it agreed."""
    def widen(self, wide: bool) -> None:
        """Enable or disable adaptive token visits, and reset their state.

        They are only for rings in which all members run aisexec: corosync nodes would get less than their
        share.
        """
    def restart_pause_check(self) -> None:
        """Record that the process is running, and check again after a fifth of the token timeout."""
    def note_running(self) -> None:
        """Postpone the pause check at a token visit, which proves that the process is running.

        An overdue check is left to its timer, which reports the pause.
        """
    def schedule_merge_detect(self) -> None:
        """Schedule the next MERGE DETECT at an idle token visit, if this node is to send it.

        While the token is held, the frame is delayed until the hold ends, so that other nodes wake up only
        once.
        """
    def keeps_token(self, seq: int) -> bool:
        """Return whether this node is to hold the token of an idle ring. `seq` is the token's seq.

        If all members run aisexec, the last sender holds it and can therefore send again at once. Otherwise,
        or if the last sender does not hold it, the representative does.
        """
    def adapt(self, aru: int) -> None:
        """Adapt the visit size and the token retransmission timeout when a token with this `aru` arrives.

        A node that cannot empty its queue may send more at each visit, until messages are lost. Loss shows as
        an aru below what was sent a whole rotation ago. The timeout follows the rotation time.
        """
    def visit_max(self) -> int:
        """Return how many messages one token visit may currently send."""
    def window(self) -> int:
        """Return how many messages all members together may currently send in one rotation."""
    def resend_delay(self) -> float:
        """Return the retransmission timeout for a token just forwarded.

        It is longer on an idle ring. Otherwise it is at most RESEND_FORMING until `steady_until`, except on a
        synchronised ring with a corosync member.
        """
    def slots_free(self) -> int:
        """Return the number of free slots in the send queue."""
    def wants_staged(self) -> bool:
        """Return whether staged data could be sent at this visit. If not, it waits to fill its packet."""
    def has_room(self, size: int) -> bool:
        """Return whether the send queue has space for a message of `size` bytes."""
    def deliver(self, to: int, safe_only: bool) -> None:
        """Deliver the messages from my_high_delivered + 1 to `to`, stopping at the first gap.

        With `safe_only`, also stop at a message that requires safe delivery and is not known to have reached
        all members; total order then holds back all later ones. Loopback messages are delivered first,
        because they were sent before any undelivered frame.
        """
    def deliver_packet(self, frames: list[bytes]) -> None:
        """Reassemble and deliver mcast frames that are already in total order."""
