"""corosync-objctl: the object database command of corosync 1, as a front for cmap.

cmap has keys but no objects, so an object is the set of keys whose names begin with its name and a dot.
"""

from __future__ import annotations

import sys
from collections.abc import Callable

from aisexec_tools.corosync import cmapctl, console
from aisexec_tools.corosync.console import EXIT_SUCCESS, Failure
from aisexec_tools.corosync.stock_options import Options, UsageError
from libais import cmap
from libais.errors import CsException, NotExistError, strerror

HELP = """\
usage: corosync-objctl [-a | -c | -w | -d | -t] [ARGUMENT ...]

Without an option: print the named objects or keys as KEY=VALUE, or all keys if none is named.

  -a                  print all keys
  -c OBJECT ...       do nothing, because an object exists as soon as it has a key
  -w KEY=VALUE ...    set keys; a new key is a string, and an existing key keeps its type
  -d NAME ...         delete keys, or objects with all their keys
  -t NAME ...         print changes of keys or objects, until q is entered
  -h, --help          print this help

corosync-cmapctl has more options, and also shows statistics.
"""


def belongs_to(key: str, name: str) -> bool:
    """Return true if `name` is the key or one of its objects. The empty name matches every key."""
    return not name or key == name or key.startswith(name.removesuffix(".") + ".")


def keys_of(handle: cmap.Handle, name: str) -> list[str]:
    """Return the keys of an object, or the key of that name."""
    return [entry.key for entry in cmapctl.entries(handle, name) if belongs_to(entry.key, name)]


def assignment(key: str, value: cmap.Value) -> str:
    """Format a key as KEY=VALUE, with binary data escaped."""
    is_binary = value.type == cmap.ValueType.BINARY
    return f"{key}={console.escaped(value.raw) if is_binary else cmapctl.plain_text(value)}"


def current_value(handle: cmap.Handle, key: str) -> cmap.Value | None:
    """Return a key's value, or None if the key does not exist."""
    try:
        return console.with_retries(lambda: handle.get(key), cmapctl.TRY_AGAIN_MAX)
    except NotExistError:
        return None
    except CsException as error:
        raise Failure(f"Can't get key {key}. Error {strerror(error.code)}") from None


def print_objects(handle: cmap.Handle, names: list[str]) -> None:
    """Print the named objects, or all keys. As in corosync 1, a missing object prints nothing."""
    for name in names or [""]:
        for key in keys_of(handle, name):
            if (value := current_value(handle, key)) is not None:
                print(assignment(key, value))


def write(handle: cmap.Handle, assignments: list[str]) -> None:
    """Set keys from KEY=VALUE (-w). A number keeps its type, because the daemon ignores other types."""
    for text in assignments:
        if "=" not in text:
            raise Failure(f"'{text}' has no value. Write KEY=VALUE.")
    for text in assignments:
        key, _, value = text.partition("=")
        old = current_value(handle, key)
        if old is not None and old.type == cmap.ValueType.BINARY:
            raise Failure(f"{key} holds binary data. Set it with: corosync-cmapctl -s {key} bin FILE")
        cmapctl.set_key(handle, key, "str" if old is None else cmapctl.NAMES[old.type], value)


def delete(handle: cmap.Handle, names: list[str]) -> None:
    """Delete keys and objects (-d). corosync 1 names a key as KEY=VALUE, so a value is ignored."""
    for text in names:
        name = text.partition("=")[0]
        # An empty name, as from an unset shell variable, must not match every key.
        keys = keys_of(handle, name) if name else []
        if not keys:
            raise Failure(f"Can't delete '{name}': no such key or object. List them with corosync-objctl -a.")
        for key in keys:
            try:
                handle.delete(key)
            except CsException as error:
                raise Failure(f"Can't delete key {key}. Error {strerror(error.code)}") from None


def track(handle: cmap.Handle, names: list[str]) -> None:
    """Print changes of keys and objects (-t) until the user enters q or standard input ends."""

    def add(name: str) -> None:
        def on_change(_: cmap.Handle, change: cmap.Notification) -> None:
            value = change.old if change.event == cmap.TrackEvent.DELETE else change.new
            if value is not None and belongs_to(change.key, name):
                print(f"{cmapctl.EVENTS[change.event]}> {assignment(change.key, value)}")

        try:
            handle.track_add(name, callback=on_change, prefix=True)
        except CsException as error:
            raise Failure(f"Can't track {name}. Error {strerror(error.code)}") from None

    for name in names:
        add(name)
    print('Type "q" to finish')
    cmapctl.watch(handle)


ACTIONS: dict[str, Callable[[cmap.Handle, list[str]], None]] = {
    "": print_objects,
    "a": lambda handle, _: print_objects(handle, []),
    "c": lambda _handle, _names: None,
    "w": write,
    "d": delete,
    "t": track,
}


def command(arguments: list[str]) -> int:
    """Parse the arguments, run the selected action and return the exit status."""
    options = Options("corosync-objctl", arguments, "acwdth", {"--help": False})
    try:
        chosen = {option.name for option in options}
    except UsageError as error:
        raise Failure(f"{error}\nRun corosync-objctl -h for the options.") from None
    if chosen & {"h", "--help"}:
        print(HELP, end="")
        return EXIT_SUCCESS
    if len(chosen) > 1:
        raise Failure("Give only one of -a, -c, -w, -d and -t.")
    action = chosen.pop() if chosen else ""
    if action not in ("", "a") and not options.operands:
        raise Failure(f"-{action} needs at least one key or object. Run corosync-objctl -h for the syntax.")
    with cmapctl.connect(cmap.Map.ICMAP) as handle:
        ACTIONS[action](handle, options.operands)
    return EXIT_SUCCESS


def main(arguments: list[str] | None = None) -> int:
    """Run corosync-objctl and return its exit status."""
    return console.run(command, arguments)


if __name__ == "__main__":
    sys.exit(main())
