"""The disk monitor, which watches the writes to the state directory.

It checks all writers every second, and starts a test write at every tenth check. A directory is faulty while
a failed write awaits its repetition, or once a single write has outlasted ten checks. A member multicasts its
fault when that changes, and in each new ring while it has one.
"""
