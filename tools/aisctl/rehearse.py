"""`aisctl rehearse`. Its options and texts come from the parser of aisexec-rehearse, so they cannot differ.
"""

from __future__ import annotations

import argparse
from typing import Any, Final

import click

from aisexec_tools.aisctl import output
from aisexec_tools.sim.rehearsal import options

OLD_NAME: Final = "aisexec-rehearse"
SHARED: Final = ("help", "version", "json")
"""The parser's options that aisctl provides for all commands."""


def _option(action: argparse.Action) -> click.Option:
    names, text = [*action.option_strings, action.dest], str(action.help)
    text = f"{text if text.startswith(('corosync', 'amf')) else text[0].upper() + text[1:]}."
    if action.nargs == 0:
        return click.Option(names, is_flag=True, help=text)
    return click.Option(
        names,
        type=click.Path(readable=False) if action.metavar == "FILE" else action.type,
        default=action.default,
        multiple=isinstance(action.default, list),
        metavar=str(action.metavar),
        help=text,
    )


def _help() -> str:
    paragraphs = options.EPILOG.replace(OLD_NAME, "aisctl rehearse").split("\n\n")
    kept = [("\b\n" if "\n  " in one else "") + one[0].upper() + one[1:] for one in paragraphs]
    return "\n\n".join([options.DESCRIPTION, *kept])


@click.command(
    help=_help(), params=[_option(one) for one in options.build_parser()._actions if one.dest not in SHARED]
)
@output.json_option
def rehearse(**values: Any) -> int:
    from aisexec_tools.sim.rehearsal import main

    try:
        return main.rehearse(argparse.Namespace(**values, json=output.wants_json()))
    except main.UsageError as error:
        raise output.CommandError(
            str(error).removeprefix(f"{OLD_NAME}: ").rstrip("\n"), options.USAGE
        ) from None
