"""Prints and compares verdicts. They are given by scenario, and then by program."""

from tests.ordinary.runner import RIGHT, WRONG


def table(verdicts):
    """Return a row for each program, and below the rows the reason for each fault."""
    names = next(iter(verdicts.values()))
    rows = [["program", *verdicts]]
    rows += [[name, *(each[name].word for each in verdicts.values())] for name in names]
    lines = [f"{row[0]:<22}" + "".join(f"{cell:<15}" for cell in row[1:]).rstrip() for row in rows]
    reasons = [
        f"{name}, {scenario}: {fault}"
        for name in names
        for scenario, each in verdicts.items()
        for fault in each[name].faults
    ]
    return "\n".join([*lines, "", *reasons])


def wrong(verdicts):
    """Return the pairs of scenario and program that are wrong."""
    return [
        (scenario, name)
        for scenario, each in verdicts.items()
        for name, verdict in each.items()
        if verdict.word == WRONG
    ]


def regressions(before, now):
    """Return the pairs of scenario and program that were right, and no longer are."""
    return [
        (scenario, name)
        for scenario, each in now.items()
        for name, verdict in each.items()
        if verdict.word != RIGHT and before[scenario][name].word == RIGHT
    ]
