"""`aisctl rehearse` simulates failures on a user's corosync.conf and amf.conf.

files, model         the two files as text, and the cluster that they describe
fixture, software    that cluster in the simulator, with programs that take time to start and stop
timeline             when each service was available
failures             the failures that can be injected
scenario             one run and its effects on the services
rehearsal, findings  all runs (single, double and random failures), and the problems that they show
remedies, edits      configuration changes that may help, and how they are applied
report, wording      the output
options, main        the command
"""
