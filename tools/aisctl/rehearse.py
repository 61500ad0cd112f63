"""`aisctl rehearse`."""

from __future__ import annotations

from typing import Any, Final

import click

from aisexec_tools.aisctl import output
from aisexec_tools.sim.rehearsal.options import RANDOM_RUNS, SECONDS, USAGE, WATCHDOG, Options

FILE: Final = click.Path(readable=False)


@click.command()
@click.option(
    "-c", "--config", type=FILE, metavar="FILE", help="corosync.conf to read (default: this node's)."
)
@click.option("--amf", type=FILE, metavar="FILE", help="amf.conf to read (default: next to corosync.conf).")
@click.option(
    "--together", multiple=True, metavar='"NODE NODE"',
    help="Nodes that share a switch, on ring0_addr unless a ring follows, as in ring1; repeatable.",
)  # fmt: skip
@click.option(
    "--takes", multiple=True, metavar='"SERVICE start=TIME stop=TIME"',
    help="Start and stop time of a service's programs (default: 1 s each); repeatable.",
)  # fmt: skip
@click.option(
    "--watchdog", type=float, default=WATCHDOG, metavar="S",
    help=f"Watchdog timeout: seconds without a ring until a node resets (default: {WATCHDOG:.0f}).",
)  # fmt: skip
@click.option(
    "--seeds", type=int, default=RANDOM_RUNS, metavar="N",
    help=f"Random scenarios to run (default: {RANDOM_RUNS}).",
)  # fmt: skip
@click.option(
    "--seconds", type=float, default=SECONDS, metavar="S",
    help=f"Time limit in seconds (default: {SECONDS:.0f}); 0 means no limit.",
)  # fmt: skip
@click.option("--jobs", type=int, default=0, metavar="J", help="Worker processes (default: one per CPU).")
@click.option("--all", is_flag=True, help="Show all findings and all suggested changes.")
@click.option("--picture", type=FILE, metavar="FILE", help="Draw the worst case, as FILE.html or FILE.svg.")
@click.option(
    "--trace", type=FILE, metavar="FILE", help="Write the worst case's timeline; - is standard output."
)
@output.json_option
def rehearse(**values: Any) -> int:
    """Simulate failures of the cluster that corosync.conf and amf.conf describe. No real node is touched.

    The report has each service's downtime, the failures that stop it permanently, and configuration changes
    that prevent them. Each suggested change is first tested in the simulator.

    \b
    Examples:
      aisctl rehearse                                    use this node's files
      aisctl rehearse -c corosync.conf --amf amf.conf    use other files
      aisctl rehearse --together "beta gamma"            these two nodes share a switch
      aisctl rehearse --takes "db start=40s stop=15s"    db is slow to start and stop
      aisctl rehearse --picture worst.html               draw the worst case

    Without an amf.conf (on a corosync cluster, for example), a dummy service is used. `aisctl config import`
    converts a Pacemaker configuration.

    \b
    Exit status:
      0  no single failure stops a service permanently or makes it run twice
      1  such a failure was found
      2  an option has an invalid value, or a file has errors
      3  none was found, but the time limit has cut the run short
    """
    from aisexec_tools.aisctl.dev_node import selected_configuration
    from aisexec_tools.sim.rehearsal import main

    if values["config"] is None:
        values["config"] = selected_configuration()
    try:
        return main.rehearse(Options(**values, json=output.wants_json()))
    except main.UsageError as error:
        raise output.CommandError(str(error).rstrip("\n"), USAGE) from None
