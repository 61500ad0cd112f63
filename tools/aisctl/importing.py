"""`aisctl config import`."""

from __future__ import annotations

import os

import click

from aisexec_tools.aisctl import output
from aisexec_tools.importing.command import ConversionError, convert, print_amf, report


@click.command()
@click.argument("file", type=click.Path(allow_dash=True, readable=False))
@click.option("--corosync", metavar="FILE", help="Write the sections for corosync.conf to this new file.")
@click.option("--all", "is_complete", is_flag=True, help="Also report what is converted or irrelevant.")
@output.json_option
def import_(file: str, corosync: str | None, *, is_complete: bool) -> int:
    """Convert a Pacemaker or keepalived configuration, and print it as an amf.conf. Nothing is installed.

    FILE is a CIB (cibadmin -Q), the output of `pcs config` or `crm configure show`, or a keepalived.conf. The
    name - reads standard input. The report on standard error gives the line of everything that is not
    converted or has another meaning. A service that would be unsafe without it is commented out. The exit
    status is 3 if anything is not converted, and 1 if the file cannot be read or exceeds a limit.

    Comments show the fence settings for corosync.conf without passwords. --corosync and --json include them.

    \b
    Example:
      cibadmin -Q | aisctl config import - --corosync fence.conf > amf.conf
    """
    try:
        result = convert(file)
    except ConversionError as error:
        raise output.CommandError(str(error)) from None
    if corosync is not None:
        _create(corosync, result.corosync)
    if output.wants_json():
        output.result(result.as_json())
    else:
        print_amf(result)
        output.note("\n".join(report(result, is_complete=is_complete)))
    return result.exit_status


def _create(path: str, text: str) -> None:
    """Write a file that only its owner can read. It must be new, so that corosync.conf is never replaced."""
    try:
        with open(
            path, "x", encoding="utf-8", opener=lambda name, flags: os.open(name, flags, 0o600)
        ) as file:
            file.write(text)
    except OSError as error:
        raise output.CommandError(f"{path}: {error.strerror}; name a new file") from None
