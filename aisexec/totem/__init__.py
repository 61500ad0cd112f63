"""The Totem single-ring protocol, in the variant that corosync 3.1 uses.

The source is Amir, Moser, Melliar-Smith, Agarwal and Ciarfella, "The Totem Single-Ring Ordering and
Membership Protocol" (1995). docs/protocol/totem.md describes the wire protocol and the differences from
corosync.

The core has no sockets, clock or threads. The caller passes in frames and the time, and collects effects:

    receive(frames, now)    processes frames from the network
    handle_timer(now)       runs the expired timers; call it at the time that `next_timer()` has returned
    submit(group, parts)    queues a message for sending
    take_effects()          returns the frames to send, the ring id to store and the lines to log

The caller must carry out the effects in the order in which it gets them. During these calls, the core
delivers messages and configuration changes to the layer above, in the ring's total order.

Begin reading at ring.py, whose state table dispatches frames and timers to one module for each state.
stack.py is the interface for the executive. The hot paths are compiled:

    _reception.pyx      takes the frames of the current ring, and bypasses the state table
    _visit.pyx          handles a visit of the token; its rare cases are in token_visit.py
    _flow_control.pyx   limits the frames of a visit
    _visit_budget.pyx   limits the bytes of a visit to what the network carries in time

tests/golden/README.md names the script that demonstrates each rule. Read that script before you change a
rule.
"""
