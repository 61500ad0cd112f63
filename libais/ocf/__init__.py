"""Replacements for the Pacemaker commands that OCF resource agents call.

The directory `bin` comes first on an agent's PATH.  Only the commands and options that agents use exist.
"""
