class FlowControl:
    """Computes how many messages this node may send during one token visit.

    See the Totem single-ring paper (flow control) and docs/protocol/totem.md 5.4.

    The token carries fcc (the messages sent in the last rotation) and backlog (the sum of the members' queue
    lengths). At each visit a member replaces its previous contribution to both. That subtraction must be
    exact, or the whole ring stays throttled for ever.
    """

    @property
    def sent_last_visit(self) -> int:
        """This node's contribution to the token's fcc at its last visit."""
    @property
    def queued_last_visit(self) -> int:
        """This node's contribution to the token's backlog at its last visit."""
    def reset(self) -> None:
        """Clear this node's contributions, because a new ring starts with an empty token."""
    def allowance(self, fcc: int, backlog: int, queued: int, window_size: int, max_messages: int) -> int:
        """Return how many messages this visit may send, retransmissions included."""
    def account_sent(self, fcc: int, sent: int) -> int:
        """Record the number of messages sent in this visit and return the token's new fcc."""
    def account_queued(self, backlog: int, queued: int) -> int:
        """Record the queue length, measured before sending, and return the token's new backlog."""
