"""The main function of aisctl, and the table of its commands.

A command's module is imported only when the command runs, so that `aisctl status` starts quickly.
"""

from __future__ import annotations

import io
import os
import sys
from collections.abc import Callable, Mapping, Sequence
from importlib import import_module
from itertools import takewhile
from typing import TYPE_CHECKING, Final

import click

from aisexec.version import VERSION
from aisexec_tools.aisctl import output
from aisexec_tools.aisctl.output import CommandError

if TYPE_CHECKING:
    from click.shell_completion import CompletionItem

COMMANDS: Final[Mapping[str, tuple[str, str]]] = {
    "status": ("status:status", "Show the health of the cluster, its nodes and its services."),
    "init": ("init:init", "Write corosync.conf and a key for a new cluster."),
    "config": ("", "Show, check, apply, roll back and import the configuration."),
    "config show": ("config:show", "Print the configuration in force, without secrets."),
    "config check": ("config:check", "Check a configuration file."),
    "config diff": ("config:diff", "Show what a file would change."),
    "config apply": ("config:apply", "Install a file on all nodes."),
    "config rollback": ("config:rollback", "Bring the previous configuration back."),
    "config import": ("importing:import_", "Convert a Pacemaker or keepalived configuration."),
    "service": ("", "List, explain, start, stop and move services."),
    "service list": ("service:list_", "List the services and their health."),
    "service show": ("service:show", "Show a service on each of its nodes."),
    "service why": ("service:why", "Explain why a service runs where it does, or does not run."),
    "service history": ("service:history", "List recent events and their reasons."),
    "service start": ("service:start", "Start a service that was stopped."),
    "service stop": ("service:stop", "Stop a service until it is started again."),
    "service restart": ("service:restart", "Restart a service where it runs."),
    "service move": ("service:move", "Move a service to another node."),
    "service clear": ("service:clear", "Clear a service's failures, so that it is tried again."),
    "service promote": ("service:promote", "Promote a replica that may lack acknowledged writes."),
    "node": ("", "List, drain, fence, add and remove nodes."),
    "node list": ("node:list_", "List the nodes and their state."),
    "node standby": ("node:standby", "Move all services off a node, and keep them off."),
    "node unstandby": ("node:unstandby", "Let a node run services again."),
    "node clear": ("node:clear", "Clear a node's failures, so that it can run services again."),
    "node what-if": ("node:what_if", "Show what would happen if nodes failed."),
    "node fence": ("node:fence", "Switch a node off with its fence devices."),
    "node fence-test": ("node:fence_test", "Test the fence devices without switching anything."),
    "node confirm-off": ("node:confirm_off", "Confirm that a lost node is powered off."),
    "node add": ("membership:add", "Add a node to the running cluster."),
    "node remove": ("membership:remove", "Remove a node from the running cluster."),
    "maintenance": ("node:maintenance", "Suspend or resume all starting, stopping and moving."),
    "alert": ("", "Test the alerts that report failovers and failures."),
    "alert test": ("alert:test", "Send a test event to the alerts of amf.conf."),
    "lock": ("", "List cluster-wide locks, and run a command under one."),
    "lock list": ("lock:list_", "List the holders and waiters of all locks (default)."),
    "lock run": ("lock:run", "Run a command while holding a lock."),
    "lock release": ("lock:release", "Take a lock away from a hung process."),
    "lock purge": ("lock:purge", "Release orphan locks."),
    "queue": ("", "List, inspect and remove message queues."),
    "queue list": ("queue:list_", "List the queues and their groups (default)."),
    "queue show": ("queue:show", "List a queue's messages without removing them."),
    "queue requeue": ("queue:requeue", "Move the dead letters of a work queue back into it."),
    "queue purge": ("queue:purge", "Delete all messages in a queue."),
    "queue remove": ("queue:remove", "Remove a queue."),
    "kv": ("", "Read, write and watch the key-value store."),
    "kv status": ("kv:status", "Show the revision and the size of the store (default)."),
    "kv get": ("kv:get", "Print the value of a key."),
    "kv list": ("kv:list_", "List keys and their values."),
    "kv put": ("kv:put", "Write a key."),
    "kv del": ("kv:del_", "Delete a key, or all keys with a prefix."),
    "kv compare-and-swap": ("kv:compare_and_swap", "Write a key only if it is as expected."),
    "kv watch": ("kv:watch", "Print the changes of a key or a prefix."),
    "kv lease": ("", "List, create, renew and revoke leases."),
    "kv lease list": ("kv:lease_list", "List the leases (default)."),
    "kv lease grant": ("kv:lease_grant", "Create a lease."),
    "kv lease renew": ("kv:lease_renew", "Start a lease's time again."),
    "kv lease revoke": ("kv:lease_revoke", "End a lease and delete its keys."),
    "gateway": ("", "Create the certificates of the etcd gateway."),
    "gateway server-cert": ("gateway:server_cert", "Create the gateways' certificate, and an authority."),
    "gateway client-cert": ("gateway:client_cert", "Create a certificate for a client."),
    "state": ("", "Inspect, back up and recover the durable state."),
    "state status": ("state:status", "Show whether durable state is available (default)."),
    "state go-on": ("state:go_on", "Resume without nodes that will never return."),
    "state list": ("state:list_", "List the durable checkpoints, queues and the key-value store."),
    "state show": ("state:show", "Show one checkpoint or queue, or the stored keys."),
    "state backup": ("state:backup", "Write a backup."),
    "state restore": ("state:restore", "Restore a backup on a stopped node."),
    "rehearse": ("rehearse:rehearse", "Simulate failures of a configuration before it runs."),
    "report": ("report:report", "Collect logs, configuration and status, without secrets."),
    "completion": ("completion:completion", "Print the completion script for bash, zsh or fish."),
}
"""Each command's words, its click command as "module:name" ("" for a group), and its line in --help."""

DEFAULTS: Final[Mapping[str, str]] = {
    "lock": "list", "queue": "list", "kv": "status", "kv lease": "list", "state": "status",
}  # fmt: skip
"""The command that a group runs if none is named. The other groups show their help."""

DESCRIPTION: Final = """Set up, inspect and control an aisexec cluster.

\b
A new cluster:   aisctl init --help
Its services:    aisctl config apply --help
Every day:       aisctl status

Every command takes --json and --help.
"""

SETTINGS: Final = {"help_option_names": ["-h", "--help"], "max_content_width": 110}


class LazyGroup(click.Group):
    """The commands of COMMANDS that begin with the same words. `on_imported` follows a command's import."""

    def __init__(
        self, words: str, text: str, on_imported: Callable[[], None] | None, epilog: str | None = None
    ) -> None:
        name = words.rpartition(" ")[2] or "aisctl"
        super().__init__(name, help=text, epilog=epilog, context_settings=dict(SETTINGS))
        self._prefix = f"{words} " if words else ""
        self._default = DEFAULTS.get(words, "--help")
        self._on_imported = on_imported
        output.json_option(self)

    def list_commands(self, ctx: click.Context) -> list[str]:
        own = (words.removeprefix(self._prefix) for words in COMMANDS if words.startswith(self._prefix))
        return [name for name in own if " " not in name]

    def get_command(self, ctx: click.Context, cmd_name: str) -> click.Command | None:
        if cmd_name not in self.list_commands(ctx):
            return None
        place, text = COMMANDS[self._prefix + cmd_name]
        if not place:
            return LazyGroup(self._prefix + cmd_name, text, self._on_imported)
        module, _, name = place.partition(":")
        command: click.Command = getattr(import_module(f".{module}", __package__), name)
        command.name, command.short_help = cmd_name, text
        if self._on_imported:
            self._on_imported()
        return command

    def resolve_command(
        self, ctx: click.Context, args: list[str]
    ) -> tuple[str | None, click.Command | None, list[str]]:
        if args[0] not in self.list_commands(ctx) and not ctx.resilient_parsing:
            from aisexec_tools.aisctl.suggestions import for_command

            suggestion = for_command(self._prefix.strip(), args, COMMANDS)
            ctx.fail(f"No such command {args[0]!r}. {suggestion}".rstrip())
        return super().resolve_command(ctx, args)

    def format_commands(self, ctx: click.Context, formatter: click.HelpFormatter) -> None:
        with formatter.section("Commands"):
            formatter.write_dl([(name, COMMANDS[self._prefix + name][1]) for name in self.list_commands(ctx)])

    def parse_args(self, ctx: click.Context, args: list[str]) -> list[str]:
        # Versions of click disagree about the exit status of a group without a command.
        has_command = set(args) - {"--json"} or ctx.resilient_parsing
        return super().parse_args(ctx, args if has_command else [*args, self._default])

    def shell_complete(self, ctx: click.Context, incomplete: str) -> list[CompletionItem]:
        """Complete from the table. click's own method would import every command."""
        from click.shell_completion import CompletionItem

        names = (name for name in self.list_commands(ctx) if name.startswith(incomplete))
        items = [CompletionItem(name, help=COMMANDS[self._prefix + name][1]) for name in names]
        return items + click.Command.shell_complete(self, ctx, incomplete)


def root(on_imported: Callable[[], None] | None = None) -> click.Group:
    """Return the top-level command."""
    statuses = "\n".join(f"  {status:<4}{text}" for status, text in output.EXIT_STATUSES.items())
    epilog = f"\b\nExit status, unless a command's help says more:\n{statuses}"
    group = LazyGroup("", DESCRIPTION, on_imported, epilog)
    click.version_option(VERSION, message="aisctl %(version)s")(group)
    return group


def main(arguments: Sequence[str] | None = None, on_imported: Callable[[], None] | None = None) -> int:
    """Run aisctl and return its exit status. `on_imported` is called before the command itself runs."""
    words = list(sys.argv[1:] if arguments is None else arguments)
    if isinstance(sys.stdout, io.TextIOWrapper):
        sys.stdout.reconfigure(errors="backslashreplace")
    try:
        status = root(on_imported).main(words, "aisctl", output.COMPLETE_VARIABLE, standalone_mode=False)
    except click.Abort:
        return output.INTERRUPTED
    except Exception as error:
        known = _as_command_error(error)
        if known is None:
            raise
        if known.status in (output.FAILED, output.TEMPORARY):
            from aisexec_tools.common.health import with_stall

            known.message = with_stall(known.message)
        output.print_error(known, "--json" in takewhile("--".__ne__, words))
        return known.status
    return int(status or output.OK)


def _as_command_error(error: Exception) -> CommandError | None:
    """Return the message and exit status for an error that commands need not catch, or None for a bug."""
    from aisexec_tools.common.health import HealthUnavailable
    from aisexec_tools.common.running import advice
    from libais import errors

    match error:
        case CommandError():
            return error
        case click.ClickException():
            context = getattr(error, "ctx", None)
            path, text = context.command_path if context else "aisctl", error.format_message()
            if isinstance(error, click.NoSuchOption):
                from aisexec_tools.aisctl.suggestions import for_option

                if suggestion := for_option(path.removeprefix("aisctl"), error.option_name):
                    text = f"No such option {error.option_name!r}. {suggestion}"
            return CommandError(f"{text}\nSee `{path} --help`.", output.USAGE)
        case HealthUnavailable():
            statuses = {errors.TryAgainError: output.TEMPORARY, errors.AccessError: output.FORBIDDEN}
            found = (status for cause, status in statuses.items() if isinstance(error.__context__, cause))
            return CommandError(str(error), next(found, output.UNAVAILABLE))
        case errors.NoQuorumError():
            return CommandError(error.advice, output.TEMPORARY)
        case errors.TryAgainError():
            text = "another operation is in progress, or the nodes are still synchronising; try again"
            return CommandError(text, output.TEMPORARY)
        case errors.AccessError():
            return CommandError(f"{error}\nRun the command as root.", output.FORBIDDEN)
        case errors.VersionError():
            return CommandError(error.advice, output.UNAVAILABLE)
        case errors.LibraryError():
            text = f"{error}\nCheck the daemon with `systemctl status corosync`."
            return CommandError(text + advice(VERSION), output.UNAVAILABLE)
        case errors.CsException():
            return CommandError(f"{error}{advice(VERSION)}")
        case OSError():
            text = f"{os.fsdecode(error.filename)}: {error.strerror}" if error.filename else str(error)
            return CommandError(
                text, output.FORBIDDEN if isinstance(error, PermissionError) else output.FAILED
            )
    return None
