"""The facts about the local machine that validation needs, passed in as data so that tests can replace them.
"""

from __future__ import annotations

import os
import pwd
import socket
from collections.abc import Callable, Container, Iterable, Mapping, Sequence
from contextlib import closing, suppress
from dataclasses import dataclass
from functools import cache, partial
from importlib.util import find_spec
from typing import TYPE_CHECKING, Final, Protocol

from aisexec.config.certificates import read_expiries
from aisexec.config.file_systems import FileSystem
from aisexec.config.fstab import Fstab
from aisexec.config.keyfile import KeyFileError, exposure, read_key
from aisexec.config.limits import KEY_SIZE_MIN
from aisexec.config.resolver import IPAddress, Resolver
from aisexec.config.state_directory import obstacles
from aisexec.config.types.cluster import OCF_ROOT, Component
from aisexec.config.types.disk_identity import DiskIdentity
from aisexec.config.types.disks import Source
from aisexec.config.types.expiry import Expiry
from aisexec.config.types.mount_units import SHOW_MOUNT, MountKind, parse_mount_kinds
from aisexec.config.types.prerequisites import VALIDATE, Prerequisite, Unmet, fails_validation
from aisexec.config.types.unit_properties import SHOW_UNIT_TYPE, is_service, parse_unit_types
from aisexec.config.unit_directories import UnitDirectories
from aisexec.net import _libcrypto
from aisexec.net.knet.settings import COMPRESSIONS
from aisexec_guard.core.containers import Start
from aisexec_ipc.structure import NamedTuple

if TYPE_CHECKING:
    from aisexec.config.required_disks import RequiredDisk
    from aisexec.net.rdma.port import Port
    from aisexec_guard.kernel.netlink import Assigned

IFF_UP = 0x1

KEY_VARIABLES = ("COROSYNC_TOTEM_AUTHKEY_FILE", "OPENAIS_TOTEM_AUTHKEY_FILE")
"""Environment variables that name the key file if the configuration does not."""

CRYPTO_PACKAGES = {"openssl": ("cryptography", "cryptography"), "pycryptodome": ("pycryptodome", "Crypto")}
"""The Python package and its import name for each crypto_model."""


class LocalAddress(Protocol):
    """One address of a network interface. `aisexec.net.interfaces.InterfaceAddress` implements it."""

    @property
    def name(self) -> str:
        """Name of the interface."""

    @property
    def flags(self) -> int:
        """IFF_ flags of the interface."""

    @property
    def address(self) -> IPAddress:
        """The IP address."""

    @property
    def prefix(self) -> int:
        """The prefix length in bits."""


class OwnUnit(NamedTuple):
    """A systemd unit that starts a service's program at boot."""

    name: str
    """The unit to disable."""
    has_same_files: bool
    """False if the service's command names a file that the unit does not, as a second instance would."""


def _no_addresses(_name: str) -> list[IPAddress]:
    return []


def _no_prefetch(_names: Sequence[str]) -> None:
    pass


def _no_name(_address: IPAddress) -> str | None:
    return None


def _no_index(_name: str) -> int | None:
    return None


def _no_problem(_path: str) -> str:
    return ""


def _no_key(path: str) -> bytes:
    raise KeyFileError(f"could not open key file {path}: this machine is simulated", "")


def _no_exposure(_path: str) -> None:
    return None


class Installed(Container[str]):
    """A container of installed libraries. It checks a name only on request, because the check loads the
    library.
    """

    def __init__(self, is_installed: Callable[[str], bool]) -> None:
        self._is_installed = is_installed

    def __contains__(self, name: object) -> bool:
        return isinstance(name, str) and self._is_installed(name)


@dataclass(frozen=True, slots=True)
class Machine:
    """The machine that a configuration is validated for. The defaults never access the real system."""

    hostname: str = ""
    addresses: Sequence[LocalAddress] = ()
    resolve: Callable[[str], list[IPAddress]] = _no_addresses
    """Resolves a host name or numeric address, in the resolver's order. Returns [] for an unknown name."""
    reverse: Callable[[IPAddress], str | None] = _no_name
    """Returns the host name of an address, or None."""
    interface_index: Callable[[str], int | None] = _no_index
    directory_problem: Callable[[str], str] = _no_problem
    """Returns why a directory cannot be entered, or ""."""
    state_obstacle: Callable[[str, str], str] = lambda state_dir, main_file: ""
    """Returns why the daemon must not create its default state directory, or ""."""
    command_problem: Callable[[str], str] = _no_problem
    """Returns why a program cannot be started, or ""."""
    describe_agent: Callable[[str], str] = _no_problem
    """Returns a fence agent's XML metadata, or "" if agents are not queried. Raises ValueError on failure."""
    describe_resource: Callable[[str], str] = _no_problem
    """Returns an OCF resource agent's XML metadata, or "" if agents are not queried. Raises ValueError on
    failure.
    """
    account_problem: Callable[[str], str] = _no_problem
    """Returns why no process can run as NAME or NAME:GROUP, or ""."""
    fstab: Fstab | None = None
    """The machine's /etc/fstab, or None if not searched."""
    started_at_boot: Callable[[str], str] = _no_problem
    """Returns the systemd unit to disable so that the given unit does not start at boot, or ""."""
    unit_problem: Callable[[str], str] = _no_problem
    """Returns why systemd cannot start a unit, or ""."""
    device_problem: Callable[[str], str] = _no_problem
    """Returns why a device cannot be mounted, or ""."""
    authkey_file: str | None = None
    """The key file named in the environment, if any."""
    read_key: Callable[[str], bytes | bytearray] = _no_key
    """Returns the content of a key file. Raises KeyFileError on failure."""
    key_exposure: Callable[[str], tuple[str, str] | None] = _no_exposure
    """Returns (problem, fix) if other users can read or change a key file."""
    crypto_models: Container[str] = frozenset(CRYPTO_PACKAGES)
    """The crypto_model values whose library is installed."""
    sealing_problem: Callable[[str, str], str] = lambda cipher, hashing: ""
    """Returns why knet's default library cannot provide a cipher and hash, or "". One may be "none"."""
    compressions: Container[str] = frozenset(COMPRESSIONS)
    """The knet compression models whose library is installed."""
    state_dir: str | None = None
    """The state directory named in the environment, if any."""
    resolve_soon: Callable[[Sequence[str]], None] = _no_prefetch
    """Announces the names that `resolve` will be asked for, so that they can be looked up in parallel."""
    drbd_handler: Callable[[str], str] = _no_problem
    """Returns a handler in DRBD's configuration file that needs Pacemaker, or "" if none or not searched."""
    is_public: Callable[[str], bool] = lambda path: False
    """Returns True if all users may read a file."""
    ordered_after_daemon: Callable[[str], str] = _no_problem
    """Returns the line that orders a systemd unit after the daemon's, or "" if none or not searched."""
    grouped_units: Callable[[str], Sequence[str]] = lambda unit: ()
    """Returns the parts of a systemd unit that only groups other units, or nothing if not searched."""
    unit_members: Callable[[str], Sequence[str]] = lambda unit: ()
    """Returns the units that belong to a systemd unit, or nothing if not searched."""
    login_command: Callable[[str], str] = _no_problem
    """Returns the command, such as su, with which a unit changes its user, or "" if none or not searched."""
    require_rdma_device: Callable[[], None] = lambda: None
    """Raises RdmaError if the RDMA libraries are missing or find no device."""
    rdma_port: Callable[[str, int], Port | None] = lambda address, interface_index: None
    """Returns the RDMA port of a local address, or None if not searched. Raises RdmaError if it has none."""
    own_unit: Callable[[Sequence[str]], OwnUnit | None] = lambda command: None
    """Returns the unit that starts a command's program at boot, or None if none does or not searched."""
    has_subnet: Callable[[str], bool] = lambda address: True
    """Returns True if a network device is in the subnet of ADDRESS/PREFIX, or if that is unknown."""
    has_network_device: Callable[[str], bool] = lambda name: True
    """Returns True if the network device exists, or if that is unknown."""
    resolve_peer: Callable[[str], list[IPAddress]] | None = None
    """Replaces `resolve` for the names of other nodes, for which the daemon waits only briefly."""
    user_ids: Callable[[str], tuple[int, int] | None] = lambda user: None
    """Returns the user id and the group id of a user, or None if it does not exist."""
    read_problem: Callable[[str, str], str] = lambda path, user: ""
    """Returns why a user cannot read a file, or "" if it can or if that is unknown."""
    expiries: Callable[[str, str], Sequence[Expiry]] = lambda certificate, client_ca: ()
    """Returns when the gateway's certificates and those of its clients expire."""
    show_units_soon: Callable[[Sequence[str]], None] = _no_prefetch
    """Announces the systemd units that will be asked about, so that one command can show many."""
    is_searched: bool = False
    """True if the slow checks are made, which a start and a reload leave out."""
    unit_findings: Callable[[str, Prerequisite, Callable[[str, Prerequisite], bool]], Iterable[Unmet]] = (
        lambda unit, wanted, appears_later: ()
    )
    """As `UnitInspection.findings`, or nothing if not searched."""
    unit_text: Callable[[str], str] = _no_problem
    """Returns the text of a systemd unit's file and drop-ins."""
    is_absent: Callable[[str], bool] = lambda path: False
    """Returns True if a path is known not to exist."""
    is_link: Callable[[str], bool] = lambda path: False
    real_path: Callable[[str], str] = os.path.normpath
    mount_points: Callable[[], Container[str]] = tuple
    validate_resource: Callable[[Component], str] = lambda step: ""
    """Returns why an OCF agent's validate-all fails, or "" if it passes or agents are not queried."""
    required_disks: Callable[[str], Sequence[RequiredDisk]] = lambda unit: ()
    """As `RequiredDisks.of_unit`, or nothing if not searched."""
    unstopped_container: Callable[[str], Start | None] = lambda unit: None
    """Returns the container that a systemd unit starts and never stops, or None if none or not searched."""
    restart_policy: Callable[[str], str] = lambda unit: ""
    """Describes the restart policy of a systemd unit's containers, or returns "" if none can be read."""
    source_of_mount: Callable[[str], Source] = lambda unit: Source("", "", "", "")
    """Returns what a mount unit mounts. The fields are empty if that is unknown."""
    probe_file_system: Callable[[str], FileSystem] = lambda device: FileSystem()
    identify_disk: Callable[[str], DiskIdentity] = lambda device: DiskIdentity()
    """Returns the identity of a device without its UUID. It is empty if not searched."""
    drbd_beneath: Callable[[str], Sequence[str]] = lambda device: ()
    """Returns the DRBD devices on which a volume lies, or nothing if not searched."""
    drbd_risk: Callable[[str, str], str] = lambda path, subject: ""
    """As `drbd.lost_commits_risk`, or "" if not searched."""


def is_public(path: str) -> bool:
    """Return True if the mode of a file lets all users read it."""
    with suppress(OSError):
        return bool(os.stat(path).st_mode & 0o004)
    return False


def user_ids(user: str) -> tuple[int, int] | None:
    """Return the user id and the group id of a user, or None if it does not exist."""
    with suppress(KeyError):
        account = pwd.getpwnam(user)
        return account.pw_uid, account.pw_gid
    return None


def read_problem(path: str, user: str) -> str:
    """Return why the modes of a file and its directories keep a user from reading it, or "".

    A file with an access control list counts as readable.
    """
    if (ids := user_ids(user)) is None:
        return ""
    uid, gid = ids
    try:
        place, needed = os.path.realpath(path), os.R_OK
        while uid and place != "/":
            status = os.stat(place)
            for_owner, for_group, is_allowed = (status.st_mode >> shift & needed for shift in (6, 3, 0))
            if status.st_uid == uid:
                is_allowed = for_owner
            # The daemon's start comes here, so it asks for the groups only if they matter: LDAP may hang.
            elif for_group != is_allowed and _is_in_group(user, gid, status.st_gid):
                is_allowed = for_group
            if not is_allowed and not _has_acl(place):
                return f"{user} has no access to {place}"
            place, needed = os.path.dirname(place), os.X_OK
    except (FileNotFoundError, NotADirectoryError, ValueError):
        return f"there is no file {path} on this node"
    except OSError:
        pass
    return ""


def _is_in_group(user: str, primary: int, gid: int) -> bool:
    return gid == primary or gid in os.getgrouplist(user, primary)


def _has_acl(path: str) -> bool:
    with suppress(OSError):
        return bool(os.getxattr(path, "system.posix_acl_access"))
    return False


NAME_VARIABLE = "AISEXEC_HOSTNAME"
"""Replaces the host name in the search for the local node, so that one machine can run several nodes."""

AGENT_TIMEOUT = 10.0
"""Seconds that an agent gets to print its metadata."""


def this_machine(addresses: Sequence[LocalAddress], environ: Mapping[str, str] = os.environ) -> Machine:
    """Return a Machine that queries the real system and has the given interface addresses.

    It remembers the answers, so each check of the configuration needs a new one.
    """
    resolver = Resolver()
    units = UnitDirectories(UNIT_FILES)
    return Machine(
        hostname=environ.get(NAME_VARIABLE) or os.uname().nodename,
        addresses=addresses,
        resolve=resolver,
        reverse=reverse,
        interface_index=interface_index,
        directory_problem=directory_problem,
        state_obstacle=state_obstacle,
        command_problem=cache(command_problem),
        account_problem=cache(account_problem),
        fstab=Fstab(),
        started_at_boot=partial(started_at_boot, directories=UnitDirectories(UNIT_DIRECTORIES)),
        unit_problem=partial(unit_problem, directories=units),
        device_problem=device_problem,
        authkey_file=next((environ[name] for name in KEY_VARIABLES if environ.get(name)), None),
        read_key=read_key,
        key_exposure=exposure,
        crypto_models=Installed(_has_model),
        sealing_problem=sealing_problem,
        compressions=Installed(_has_compression),
        # systemd passes a list; use its first entry
        state_dir=environ.get("STATE_DIRECTORY", "").partition(":")[0] or None,
        resolve_soon=resolver.ahead,
        is_public=is_public,
        resolve_peer=resolver.briefly,
        require_rdma_device=_require_rdma_device,
        rdma_port=_rdma_port,
        has_subnet=partial(has_subnet, subnets=cache(_subnets)),
        has_network_device=lambda name: interface_index(name) is not None,
        user_ids=user_ids,
        read_problem=read_problem,
        expiries=read_expiries,
        unit_text=units.text,
        is_absent=is_absent,
        is_link=cache(os.path.islink),
        real_path=cache(_real_path),
        mount_points=cache(_mount_points),
    )


def is_absent(path: str) -> bool:
    """Return True if a path certainly does not exist."""
    try:
        os.stat(path)
    except (OSError, ValueError) as error:
        return isinstance(error, FileNotFoundError | NotADirectoryError)
    return False


def _real_path(path: str) -> str:
    with suppress(OSError, ValueError):
        return os.path.realpath(path)
    return path


def _mount_points() -> set[str]:
    with suppress(OSError), open("/proc/self/mounts", "rb") as file:
        return {os.fsdecode(line.split(b" ")[1]) for line in file}
    return set()


def _has_model(model: str) -> bool:
    """Return True if a crypto_model is available. For openssl, libcrypto can replace the Python package."""
    if model == "openssl":
        with suppress(_libcrypto.LibcryptoError):
            return bool(_libcrypto.library())
    return find_spec(CRYPTO_PACKAGES[model][1]) is not None


def sealing_problem(cipher: str, hashing: str) -> str:
    """Return why knet's default library cannot provide the algorithms, or "".

    pycryptodome replaces a missing libcrypto, but not one that refuses an algorithm, as in FIPS mode.
    """
    try:
        _libcrypto.library()
    except _libcrypto.LibcryptoError as error:
        return "" if _has_model("pycryptodome") else f"{error}, and pycryptodome is not installed"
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


def _require_rdma_device() -> None:
    from aisexec.net.rdma.port import require_device

    require_device()


def _rdma_port(address: str, interface_index: int) -> Port:
    from aisexec.net.rdma.port import find_port

    return find_port(address, interface_index)


def reverse(address: IPAddress) -> str | None:
    """Return the host name of an address, or None if it has none."""
    try:
        return socket.getnameinfo((str(address), 0), socket.NI_NAMEREQD)[0]
    except (OSError, UnicodeError):
        return None


def interface_index(name: str) -> int | None:
    """Return the index of a network interface, or None if it does not exist."""
    try:
        return socket.if_nametoindex(name)
    except (OSError, ValueError):
        return None


def _subnets() -> list[Assigned]:
    from aisexec_guard.kernel.addresses import NetworkState  # most nodes have no amf.conf
    from aisexec_guard.kernel.netlink import Netlink

    with closing(Netlink()) as netlink:
        return NetworkState(netlink).subnets


def has_subnet(address: str, subnets: Callable[[], list[Assigned]] = _subnets) -> bool:
    """Return True if the guard would find a device for a virtual IP by its subnet, or if that is unknown."""
    from aisexec_guard.kernel.addresses import subnet_device  # most nodes have no amf.conf

    with suppress(OSError, ValueError):
        return subnet_device(address, subnets()) is not None
    return True


def directory_problem(path: str) -> str:
    """Return why chdir() to the path would fail, or ""."""
    try:
        descriptor = os.open(path, os.O_PATH | os.O_DIRECTORY | os.O_CLOEXEC)
    except (OSError, ValueError) as error:
        return getattr(error, "strerror", None) or str(error)
    os.close(descriptor)
    return "" if os.access(path, os.X_OK) else "Permission denied"


def state_obstacle(state_dir: str, main_file: str) -> str:
    """Return why the daemon must not create its default state directory if that is missing, or ""."""
    return next(obstacles(state_dir, main_file, UnitDirectories(UNIT_FILES), _mount_points()), "")


def describe_agent(program: str) -> str:
    """Return a fence agent's metadata. Running the agent is slow, so only an explicit configuration check
    does it.
    """
    return _describe([program, "-o", "metadata"], os.environ)


def describe_resource(program: str) -> str:
    """Return the output of an OCF resource agent's meta-data action."""
    environ = {**os.environ, "OCF_ROOT": OCF_ROOT, "OCF_RESOURCE_INSTANCE": "aisexec"}
    return _describe([program, "meta-data"], environ)


def validate_resource(step: Component) -> str:
    """Return why an OCF agent's validate-all action fails, or "". Agents assume that they run as root."""
    import subprocess  # imported late because only agent checks need it

    if os.geteuid():
        return ""
    environ = {**os.environ, "OCF_ROOT": OCF_ROOT, "OCF_RESOURCE_INSTANCE": "aisexec", **dict(step.env)}
    command = [step.instantiate[0], VALIDATE]
    try:
        answer = subprocess.run(
            command, stdin=subprocess.DEVNULL, capture_output=True, timeout=AGENT_TIMEOUT, env=environ
        )
    except subprocess.TimeoutExpired:
        return "timed out"
    except (OSError, ValueError):
        return ""  # another check reports a missing agent
    if not fails_validation(answer.returncode):
        return ""
    last_line = answer.stderr.decode("utf-8", "replace").strip().rpartition("\n")[2]
    return last_line.removeprefix("ocf-exit-reason:") or f"exit status {answer.returncode}"


def services_without_processes(units: Sequence[str]) -> set[str]:
    """Return the service units among these systemd units that do not end with their processes."""
    services = list(filter(is_service, units))
    types = parse_unit_types(services, _show_units(SHOW_UNIT_TYPE, services))
    return {name for name, lacks_processes in types.items() if lacks_processes}


def harmless_mount_units(units: Sequence[str]) -> set[str]:
    """Return those of these mount units that mount no exclusive disk on this machine."""
    kinds = parse_mount_kinds(units, _show_units(SHOW_MOUNT, units), {})
    return {name for name, kind in kinds.items() if kind is not MountKind.DISK}


def _show_units(command: Sequence[str], units: Sequence[str]) -> str:
    if not units:
        return ""
    import subprocess  # imported late because only the reports on a configuration need it

    try:
        answer = subprocess.run(
            [*command, *units], stdin=subprocess.DEVNULL, capture_output=True, timeout=AGENT_TIMEOUT
        )
    except (OSError, subprocess.TimeoutExpired):
        return ""
    return answer.stdout.decode("utf-8", "replace")


def _describe(command: Sequence[str], environ: Mapping[str, str]) -> str:
    import subprocess  # imported late because only agent checks need it

    try:
        answer = subprocess.run(
            command, stdin=subprocess.DEVNULL, capture_output=True, timeout=AGENT_TIMEOUT, env=environ
        )
    except (OSError, subprocess.TimeoutExpired) as error:
        raise ValueError(str(error)) from None
    if answer.returncode or b"<parameters" not in answer.stdout:
        last_line = answer.stderr.decode("utf-8", "replace").strip().rpartition("\n")[2]
        raise ValueError(last_line or f"exit status {answer.returncode}")
    return answer.stdout.decode("utf-8", "replace")


UNIT_DIRECTORIES: Final = (
    "/etc/systemd/system", "/run/systemd/system", "/run/systemd/generator", "/run/systemd/generator.late",
    "/usr/lib/systemd/system", "/lib/systemd/system",
)  # fmt: skip
"""The directories in which `systemctl enable` and generators create dependency links (systemd.unit(5))."""

UNIT_FILES: Final = (
    "/etc/systemd/system",
    "/run/systemd/*",
    "/usr/local/lib/systemd/system",
    "/usr/lib/systemd/system",
    "/lib/systemd/system",
)
"""The directories in which systemd looks for unit files."""

UNIT_KINDS: Final = (
    ".service", ".socket", ".timer", ".target", ".mount", ".automount", ".path", ".swap", ".slice",
)  # fmt: skip


def started_at_boot(
    unit: str, directories: UnitDirectories, is_boot_target: Callable[[str], bool] = lambda target: True
) -> str:
    """Return the unit through which a target starts `unit` at boot, usually `unit` itself, or "" if none
    does.
    """
    seen: set[str] = set()
    left = [unit]
    while left:
        if (name := left.pop()) in seen:
            continue
        seen.add(name)
        wanting = directories.wanted_by.get(name, [])
        if any(dependent.endswith(".target") and is_boot_target(dependent) for dependent in wanting):
            return name
        left += wanting
    return ""


def unit_problem(unit: str, directories: UnitDirectories) -> str:
    """Return an error text if the unit has no unit file, template or /etc/init.d script, otherwise ""."""
    name = unit if unit.endswith(UNIT_KINDS) else f"{unit}.service"
    if directories.has_file(name):
        return ""
    if not any(map(os.path.isdir, directories.patterns)):
        return ""  # no systemd on this machine, so nothing to check
    instance = name.rpartition(".")[0]
    return "" if os.path.exists(f"/etc/init.d/{instance}") else f"there is no unit {name} on this node"


HARDWARE_DIRECTORIES: Final = ("/dev", "/dev/disk/by-id", "/dev/disk/by-path")
"""Unlike a link for a label or a UUID, their entries exist even if another node has formatted the disk."""


def device_problem(device: str) -> str:
    """Return an error text if a device is missing. One outside HARDWARE_DIRECTORIES may appear later."""
    there = os.path.dirname(device) not in HARDWARE_DIRECTORIES or os.path.exists(device)
    return "" if there else f"there is no device {device} on this node"


def command_problem(program: str) -> str:
    """Return an error text if execvp(3) would not find the program, otherwise ""."""
    import shutil  # imported late because it is heavy and only amf.conf needs it

    return "" if shutil.which(program) else f"there is no program {program} on this node"


def account_problem(user: str) -> str:
    """Return why the guard could not run a process as this user, or ""."""
    from aisexec_guard.kernel.accounts import UnknownAccountError, find_account  # most nodes have no amf.conf

    try:
        find_account(user)
    except UnknownAccountError as error:
        return str(error)
    return ""
