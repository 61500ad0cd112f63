"""What a configuration is checked against besides itself: this machine, handed in as data."""

from __future__ import annotations

import os
import socket
from collections.abc import Callable, Container, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass
from importlib.util import find_spec
from typing import Final, Protocol

from aisexec.config.keyfile import KeyFileError, exposure, read_key
from aisexec.config.limits import KEY_SIZE_MIN
from aisexec.config.resolver import IPAddress, Resolver
from aisexec.net import _libcrypto
from aisexec.net.knet.settings import COMPRESSIONS
from aisexec.services.amf.model import OCF_ROOT

IFF_UP = 0x1

KEY_VARIABLES = ("COROSYNC_TOTEM_AUTHKEY_FILE", "OPENAIS_TOTEM_AUTHKEY_FILE")
"""Environment variables that name the key file where the configuration does not."""

CRYPTO_PACKAGES = {"openssl": ("cryptography", "cryptography"), "pycryptodome": ("pycryptodome", "Crypto")}
"""Python package of each crypto_model, and the name it is imported by."""


class LocalAddress(Protocol):
    """One address of one interface (`aisexec.net.interfaces.InterfaceAddress` is one)."""

    @property
    def name(self) -> str:
        """Name of the interface."""

    @property
    def flags(self) -> int:
        """IFF_ flags of the interface."""

    @property
    def address(self) -> IPAddress:
        """The address itself."""

    @property
    def prefix(self) -> int:
        """Length of its network part in bits."""


def _no_addresses(_name: str) -> list[IPAddress]:
    return []


def _nobody(_names: Sequence[str]) -> None:
    pass


def _no_name(_address: IPAddress) -> str | None:
    return None


def _no_index(_name: str) -> int | None:
    return None


def _no_problem(_path: str) -> str:
    return ""


def _no_key(path: str) -> bytes:
    raise KeyFileError(f"could not open key file {path}: this machine is imagined", "")


def _no_exposure(_path: str) -> None:
    return None


class Installed(Container[str]):
    """Names of what is there.  Libraries are loaded to see, so nobody looks before a name is asked for."""

    def __init__(self, look: Callable[[str], bool]) -> None:
        self._look = look

    def __contains__(self, name: object) -> bool:
        return isinstance(name, str) and self._look(name)


@dataclass(frozen=True, slots=True)
class Machine:
    """The machine a configuration is meant for.  The defaults know nothing beyond the arguments."""

    hostname: str = ""
    addresses: Sequence[LocalAddress] = ()
    resolve: Callable[[str], list[IPAddress]] = _no_addresses
    """Addresses of a host name or of a numeric text, in the resolver's order; empty when unknown."""
    reverse: Callable[[IPAddress], str | None] = _no_name
    """Host name of an address."""
    interface_index: Callable[[str], int | None] = _no_index
    directory_problem: Callable[[str], str] = _no_problem
    """Why a directory cannot be entered; empty when it can."""
    command_problem: Callable[[str], str] = _no_problem
    """Why a program cannot be started; empty when it can."""
    describe_agent: Callable[[str], str] = _no_problem
    """What a fence agent says of its options; empty where that is not asked.  Raises ValueError."""
    describe_resource: Callable[[str], str] = _no_problem
    """The same of an OCF resource agent."""
    account_problem: Callable[[str], str] = _no_problem
    """Why nothing can run as NAME or NAME:GROUP."""
    mounted_at_boot: Callable[[str, str], str] = lambda device, directory: ""
    """The line of fstab(5) that mounts a device, or something in a directory; empty without one."""
    started_at_boot: Callable[[str], str] = _no_problem
    """The unit of systemd that has to be disabled so that this one is not started then; mostly itself."""
    unit_problem: Callable[[str], str] = _no_problem
    """Why systemd cannot start a unit."""
    device_problem: Callable[[str], str] = _no_problem
    """Why nothing can be mounted from there."""
    authkey_file: str | None = None
    """The key file that the environment names."""
    read_key: Callable[[str], bytes | bytearray] = _no_key
    """The content of a key file; raises KeyFileError."""
    key_exposure: Callable[[str], tuple[str, str] | None] = _no_exposure
    """Who else can read or change a key file, and what to do about it."""
    crypto_models: Container[str] = frozenset(CRYPTO_PACKAGES)
    """Libraries for encryption that are installed."""
    sealing_problem: Callable[[str, str], str] = lambda cipher, hashing: ""
    """Why libcrypto cannot seal knet's packets with a cipher and a hash, of which one may be none."""
    compressions: Container[str] = frozenset(COMPRESSIONS)
    """Models of knet's compression for which there is a library."""
    state_dir: str | None = None
    """The state directory that the environment names."""
    resolve_soon: Callable[[Sequence[str]], None] = _nobody
    """All names that `resolve` will be asked for."""


AGENT_TIMEOUT = 10.0
"""Seconds for an agent to say what options it has."""


def this_machine(addresses: Sequence[LocalAddress], environ: Mapping[str, str] = os.environ) -> Machine:
    """The machine we run on, with its interface addresses."""
    resolver = Resolver()
    return Machine(
        os.uname().nodename,
        addresses,
        resolver,
        reverse,
        interface_index,
        directory_problem,
        command_problem,
        _no_problem,
        _no_problem,
        account_problem,
        mounted_at_boot,
        started_at_boot,
        unit_problem,
        device_problem,
        next((environ[name] for name in KEY_VARIABLES if environ.get(name)), None),
        read_key,
        exposure,
        Installed(_has_model),
        sealing_problem,
        Installed(_has_compression),
        environ.get("STATE_DIRECTORY", "").partition(":")[0] or None,  # systemd's list, the first is ours
        resolver.ahead,
    )


def _has_model(model: str) -> bool:
    """OpenSSL's own library serves as well as the package."""
    if model == "openssl":
        with suppress(_libcrypto.LibcryptoError):
            return bool(_libcrypto.library())
    return find_spec(CRYPTO_PACKAGES[model][1]) is not None


def sealing_problem(cipher: str, hashing: str) -> str:
    """There may be no libcrypto, or one that refuses some algorithms, as in FIPS mode."""
    try:
        if hashing != "none":
            _libcrypto.Hmac(hashing, bytes(KEY_SIZE_MIN))
        if cipher != "none":
            bits = int(cipher.removeprefix("aes"))
            _libcrypto.Cbc(f"aes-{bits}-cbc", bytes(bits // 8))
    except _libcrypto.LibcryptoError as error:
        return str(error)
    return ""


def _has_compression(model: str) -> bool:
    from aisexec.net.knet.system_compression import library

    name = COMPRESSIONS[model]
    return not name or library(name) is not None


def reverse(address: IPAddress) -> str | None:
    """getnameinfo(3) with a name required."""
    try:
        return socket.getnameinfo((str(address), 0), socket.NI_NAMEREQD)[0]
    except (OSError, UnicodeError):
        return None


def interface_index(name: str) -> int | None:
    """if_nametoindex(3)."""
    try:
        return socket.if_nametoindex(name)
    except OSError:
        return None


def directory_problem(path: str) -> str:
    """Why corosync's chdir() into it would fail."""
    try:
        descriptor = os.open(path, os.O_PATH | os.O_DIRECTORY | os.O_CLOEXEC)
    except (OSError, ValueError) as error:
        return getattr(error, "strerror", None) or str(error)
    os.close(descriptor)
    return "" if os.access(path, os.X_OK) else "Permission denied"


def describe_agent(program: str) -> str:
    """It is only asked when somebody wants to know whether the configuration is right: it takes its time."""
    return _describe([program, "-o", "metadata"], os.environ)


def describe_resource(program: str) -> str:
    """In the way of OCF."""
    environ = {**os.environ, "OCF_ROOT": OCF_ROOT, "OCF_RESOURCE_INSTANCE": "aisexec"}
    return _describe([program, "meta-data"], environ)


def _describe(command: Sequence[str], environ: Mapping[str, str]) -> str:
    import subprocess  # only for fence agents

    try:
        answer = subprocess.run(
            command, stdin=subprocess.DEVNULL, capture_output=True, timeout=AGENT_TIMEOUT, env=environ
        )
    except (OSError, subprocess.TimeoutExpired) as error:
        raise ValueError(str(error)) from None
    if answer.returncode or b"<parameters" not in answer.stdout:
        said = answer.stderr.decode("utf-8", "replace").strip().rpartition("\n")[2]
        raise ValueError(said or f"exit status {answer.returncode}")
    return answer.stdout.decode("utf-8", "replace")


def mounted_at_boot(device: str, directory: str, table: str = "/etc/fstab") -> str:
    """As systemd and mount -a do it."""
    with suppress(OSError), open(table, encoding="utf-8", errors="replace") as lines:
        for line in lines:
            fields = line.split()
            concerns = fields[:1] == [device] or fields[1:2] == [directory]
            if concerns and "noauto" not in "".join(fields[3:4]).split(","):
                return " ".join(fields)
    return ""


UNIT_DIRECTORIES: Final = (
    "/etc/systemd/system", "/run/systemd/system", "/run/systemd/generator", "/run/systemd/generator.late",
    "/usr/lib/systemd/system", "/lib/systemd/system",
)  # fmt: skip
"""Where systemd.unit(5) looks for the links that `systemctl enable` and generators make."""

UNIT_FILES: Final = (
    "/etc/systemd/system",
    "/run/systemd/*",
    "/usr/local/lib/systemd/system",
    "/usr/lib/systemd/system",
    "/lib/systemd/system",
)
"""And for units."""

UNIT_KINDS: Final = (
    ".service", ".socket", ".timer", ".target", ".mount", ".automount", ".path", ".swap", ".slice",
)  # fmt: skip


def started_at_boot(unit: str, directories: Sequence[str] = UNIT_DIRECTORIES) -> str:
    """By a target, or by another unit that is."""
    from glob import escape, glob  # only for amf.conf

    seen: set[str] = set()
    left = [unit]
    while left:
        if (name := left.pop()) in seen:
            continue
        seen.add(name)
        links = [link for place in directories for link in glob(f"{place}/*.[wr]*s/{escape(name)}")]
        wanting = [os.path.basename(os.path.dirname(link)).rpartition(".")[0] for link in links]
        if any(one.endswith(".target") for one in wanting):
            return name
        left += wanting
    return ""


def unit_problem(unit: str, directories: Sequence[str] = UNIT_FILES) -> str:
    """It has a file of its own, or one for all instances; some are made of /etc/init.d."""
    from glob import escape, glob  # only for amf.conf

    name = unit if unit.endswith(UNIT_KINDS) else f"{unit}.service"
    instance, _, kind = name.rpartition(".")
    names = {name, f"{instance.partition('@')[0]}@.{kind}" if "@" in instance else name}
    if not any(map(os.path.isdir, directories)):
        return ""  # nothing is known of units here
    if any(glob(f"{place}/{escape(one)}") for place in directories for one in names):
        return ""
    return "" if os.path.exists(f"/etc/init.d/{instance}") else f"there is no unit {name} on this node"


def device_problem(device: str) -> str:
    """Those in folders of /dev may come when something before them has started."""
    there = os.path.dirname(device) != "/dev" or os.path.exists(device)
    return "" if there else f"there is no device {device} on this node"


def command_problem(program: str) -> str:
    """As execvp(3) would find it."""
    import shutil  # only for amf.conf, and it brings much along

    return "" if shutil.which(program) else f"there is no program {program} on this node"


def account_problem(user: str) -> str:
    """As the guard finds it."""
    from aisexec_guard.identity import NotPreparedError, find_account  # most nodes have no amf.conf

    try:
        find_account(user)
    except NotPreparedError as error:
        return str(error)
    return ""
