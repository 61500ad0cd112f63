"""`aisctl completion`."""

from __future__ import annotations

import click
from click.shell_completion import get_completion_class

from aisexec_tools.aisctl import output


@click.command()
@click.argument("shell", metavar="bash|zsh|fish", type=click.Choice(["bash", "zsh", "fish"]))
@output.json_option
@click.pass_context
def completion(context: click.Context, shell: str) -> None:
    """Print the script that completes commands, options and the names of services and nodes.

    \b
    The packages and `make install` install these scripts. After pip, add a line to your shell's start file:
      eval "$(aisctl completion bash)"
      eval "$(aisctl completion zsh)"
      aisctl completion fish | source
    """
    completer = get_completion_class(shell)
    assert completer is not None
    script = completer(context.find_root().command, {}, "aisctl", output.COMPLETE_VARIABLE).source()
    output.result({"shell": shell, "script": script}, script)
