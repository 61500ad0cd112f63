"""Judges durable state by what the simulated disks hold, for the store, checkpoints and queues alike.

    samples, sampler                    what a node would recover from each disk
    acknowledged                        what clients were promised
    complete_state, go_on, two_disks    the checkers
"""
