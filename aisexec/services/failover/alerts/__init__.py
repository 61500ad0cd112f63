"""Alerts and hooks: the commands and webhooks that follow events. They change neither AMF nor the ledger.

A node cannot deliver an alert and tell the others in one step, so the service prefers a repeat to a loss:

1. AMF's coordinator is the sender. It compares quorum, the nodes and the services with the history.
2. For a difference that has lasted, it multicasts `Pending` and `Reported`, and queues the event. The event's
   id is a hash of the subject, its last reported version and its new state, so another node that notices the
   same change computes the same id.
3. When a delivery has succeeded or failed, the node multicasts `Finished`. It repeats a failed delivery that
   has spanned a pause of the node, because the pause may have used up the timeout.
4. In a new ring, each member multicasts its history, claims the events in its own queues, and ends with
   `Complete`. If the sender has quorum, it then queues the pending events that no member has claimed.

For each subject the greatest version wins, so both sides of a partition keep what they have reported.
"""
