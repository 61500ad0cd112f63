"""Builds the guests' disk image: the host's Debian release with its kernel, systemd and aisexec's package.

`python -m tests.vm.image` builds it ahead of the tests.
"""

from __future__ import annotations

import platform
import shutil
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import NamedTuple

from tests.drop_in.package_root import clean_environment
from tests.vm.cache import cached, call, digest
from tests.vm.package import package

GUEST_FILES = Path(__file__).with_name("guest")
SIZE = "4G"
PACKAGES = (
    "linux-image-amd64", "busybox-static", "kmod", "udev", "systemd-sysv", "dbus", "iproute2", "iputils-ping",
    "iputils-arping", "nftables", "procps", "psmisc", "e2fsprogs", "python3", "strace",
    "drbd-utils", "postgresql", "resource-agents", "corosync-qdevice",
    "dlm-controld", "gfs2-utils", "lvm2", "lvm2-lockd", "sbd",
    "rdma-core", "librdmacm1", "ibverbs-providers", "ibverbs-utils", "rdmacm-utils", "python3-pytest",
    "python3-hypothesis", "podman", "crun", "nfs-kernel-server", "fdisk",
)  # fmt: skip
UNUSED = (
    "/usr/share/doc/*",
    "/usr/share/locale/*",
    *(
        f"/lib/modules/*/kernel/{part}/*"
        for part in ("sound", "drivers/gpu", "drivers/media", "drivers/net/wireless")
    ),
)


class Image(NamedTuple):
    """The files from which a guest boots, and the package that is installed in them."""

    kernel: Path
    initramfs: Path
    disk: Path
    package: Path


def image() -> Image:
    """Return the image for this checkout. It is built on first use."""
    release = platform.freedesktop_os_release()["VERSION_CODENAME"]
    with ThreadPoolExecutor() as pool:
        building = pool.submit(package)
        tree = cached("debian", digest([release, *PACKAGES, *UNUSED]), lambda place: _debian(release, place))
    built = building.result()
    own = sorted(path for path in GUEST_FILES.iterdir() if path.is_file())
    key = digest([tree.name, built.parent.name, SIZE, *own])
    place = cached("image", key, lambda place: _assemble(tree / "root", built, place))
    return Image(place / "kernel", place / "initramfs", place / "disk", built)


def _environment() -> dict[str, str]:
    # INITRD=No keeps the kernel's package from building Debian's initramfs, which boots slowly.
    return {**clean_environment(), "DEBIAN_FRONTEND": "noninteractive", "INITRD": "No"}


def _debian(release: str, place: Path) -> None:
    call(
        "mmdebstrap",
        "--variant=apt",
        f"--include={','.join(PACKAGES)}",
        "--dpkgopt=force-unsafe-io",
        *(f"--dpkgopt=path-exclude={pattern}" for pattern in UNUSED),
        release,
        place / "root",
        environment=_environment(),
    )


def _assemble(tree: Path, built: Path, place: Path) -> None:
    root = place / "root"
    call("cp", "--archive", "--reflink=auto", tree, root)
    shutil.copytree(GUEST_FILES, root / "run/lab")
    shutil.copy(built, root / "run/lab")
    inside = ("unshare", "--mount", "--net", "--pid", "--fork", f"--mount-proc={root}/proc", "chroot", root)
    call(*inside, "sh", "/run/lab/prepare", environment=_environment())
    for name in ("kernel", "initramfs"):
        shutil.move(root / "run/lab" / name, place)
    shutil.rmtree(root / "run/lab")
    call("mke2fs", "-q", "-t", "ext4", "-E", "lazy_itable_init=0", "-d", root, place / "disk", SIZE)
    shutil.rmtree(root)


if __name__ == "__main__":
    print(f"The guests' image is in {image().disk.parent}")
