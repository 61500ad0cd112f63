"""The replicated table: which unit has which role, and the rules that change it.

Every participating node applies the same messages in the same order, so all hold the same table. Nothing in
this package sends a message, reads a clock or starts a process.
"""
