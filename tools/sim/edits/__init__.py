"""Random edits of amf.conf during maintenance, slow and failed stops, daemon restarts and node losses.

resources, editions   what services consist of, and the edits of a file
observations          what a run records for the checkers
one_holder, unrelated, undisturbed, newest_data   the checkers, which know nothing of the daemon's keys
kernels               installs the resources on a fake kernel, and watches them
replicas              watches the replicas and their data
mutations             the planted faults

plans/edits.py draws the plans, and operations/editing.py runs them.
"""
