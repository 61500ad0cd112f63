"""Parses and validates corosync.conf and amf.conf, and derives the effective configuration.

    loaded = load(path)
    config = effective(loaded, machine)     # None if there are errors
    print(check_report(loaded))             # all errors and warnings

The services import only `types`, which holds the results as plain values.
"""
