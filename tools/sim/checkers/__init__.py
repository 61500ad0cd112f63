"""Checkers verify the guarantees of Totem and the services against a run's history, one property per file.

The properties come from Moser, Amir, Melliar-Smith and Agarwal, "Extended Virtual Synchrony" (EVS, ICDCS
1994), and from cpg_overview(3). A checker reads only history records, never the state of the code under test.
"""
