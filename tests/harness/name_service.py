"""A name service that can hang, as LDAP does. Only the programs that are run through `enter` see it."""

from __future__ import annotations

import subprocess
from pathlib import Path

SOURCE = Path(__file__).parents[1] / "c" / "nss_ldap.c"

GROUP = 4242
"""The supplementary group that only the name service knows."""

ENTER = """
mount -t overlay -o "lowerdir=$0/lib:$1" none "$1"
mount --bind "$0/nsswitch.conf" /etc/nsswitch.conf
shift
exec "$@"
"""


class NameService:
    """Builds the module of tests/c/nss_ldap.c in a new directory."""

    def __init__(self, directory: Path) -> None:
        self._directory = directory
        (directory / "lib").mkdir(parents=True)
        module = directory / "lib" / "libnss_ldap.so.2"
        compiler = ["gcc", "-shared", "-fPIC", f'-DDIRECTORY="{directory}"']
        subprocess.run([*compiler, "-o", module, SOURCE], check=True)
        (directory / "nsswitch.conf").write_text("passwd: files ldap\ngroup: files ldap\nhosts: files\n")
        self.set_group(GROUP)
        mapped = (Path(line.split()[-1]) for line in Path("/proc/self/maps").read_text().splitlines())
        libraries = next(path.parent for path in mapped if path.name.startswith("libc.so"))
        self.enter = [
            "unshare", "--mount", "--propagation", "slave", "sh", "-ec", ENTER, str(directory), str(libraries)
        ]  # fmt: skip
        """The prefix that runs a command in a mount namespace with this name service."""

    def set_group(self, gid: int) -> None:
        (self._directory / "group").write_text(str(gid))

    def hang(self) -> None:
        (self._directory / "hangs").touch()

    def refuse(self) -> None:
        (self._directory / "refuses").touch()

    def recover(self) -> None:
        for name in ("hangs", "refuses"):
            (self._directory / name).unlink(missing_ok=True)
