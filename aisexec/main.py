"""The entry point of the aisexec command.

Cluster management tools call -v and -t in loops, so each mode imports only what it needs.
"""

from __future__ import annotations

import getopt
import os
import sys
from collections.abc import Callable, Sequence

from aisexec.exit_codes import ExitCode
from aisexec.options import HELP, USAGE, Options
from aisexec.version import STOCK_VERSION, VERSION


def version_text(command: str) -> str:
    """Return the -v text. If the command is named `corosync`, tools parse the first line for its version."""
    own = f"aisexec, version '{VERSION}'. Speaks the protocols of corosync 3.1."
    if os.path.basename(command) != "corosync":
        return own
    return f"Corosync Cluster Engine, version '{STOCK_VERSION}'\nIn its place: {own}"


def main(argv: Sequence[str] | None = None) -> int:
    """Run the `aisexec` command and return its exit status."""
    try:
        options = Options(sys.argv[1:] if argv is None else argv)
    except getopt.GetoptError as error:
        print(f"{USAGE}aisexec: {error}", file=sys.stderr)
        return ExitCode.FAILURE
    if options.help:
        print(HELP, end="")
        return ExitCode.OK
    if options.version:
        print(version_text(sys.argv[0]))
        return ExitCode.OK
    from aisexec.host.early_priority import raise_priority, raise_weights, restore_weights

    starts = not (options.test or options.explain)
    original_nice = raise_priority() if starts and not options.dev else None
    from aisexec.host.early_signals import take_early_signals

    restore_signals = take_early_signals() if starts else (lambda: None)
    if options.dev:
        from aisexec.dev import run_dev

        return run_dev(options, lambda node_options: _check_and_start(node_options, restore_signals))
    try:
        if starts:
            raise_weights(os.environ.get("AISEXEC_UNIT", ""), keeps_session=options.foreground)
        return _check_and_start(options, restore_signals, original_nice)
    finally:
        restore_weights()  # a start that succeeds has already done so


def _check_and_start(
    options: Options, restore_signals: Callable[[], object], original_nice: int | None = None
) -> int:
    from aisexec.checking import configuration_to_start

    configuration = configuration_to_start(options)
    if isinstance(configuration, ExitCode):
        restore_signals()
        if original_nice is not None:
            os.setpriority(os.PRIO_PROCESS, 0, original_nice)
        return configuration
    from aisexec.start import start

    return start(options, *configuration, original_nice)


if __name__ == "__main__":
    sys.exit(main())
