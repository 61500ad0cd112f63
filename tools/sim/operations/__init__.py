"""Clusters that `aisctl init` has set up, and the operator who looks after them.

files, machines   the configuration texts, and the machines that run with them
terminal          runs the real `aisctl` and `corosync-quorumtool` against a simulated node
chores            the plan's verbs for what operators do
probes            finds out whether the cluster serves
operator, trial   follow the status after the plan's faults, and put "healthy" to the test
editing           the verbs and phases of a run that edits amf.conf
logbook           what the operator has seen and done, for the checkers
run, mutations    the phases of a run, and the planted faults
"""
