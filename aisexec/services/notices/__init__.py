"""The notice service, which warns of conditions that will cause an outage if nobody acts.

It measures every second, but leaves out the store and the queues while the ring is changing or the node is
catching up. A member multicasts its notices when they change, and in each new ring while it has any. The
message is a JSON array of notices, each an array of the kind, the subject and the figures as text. A receiver
ignores the kinds that it does not know.
"""
