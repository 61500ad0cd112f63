"""A file system on a loop device that loses its unsynced data in a simulated power cut."""

from __future__ import annotations

import shutil
import subprocess
from pathlib import Path

SIZE = 96 << 20
OPTIONS = "loop,commit=300"
"""Mount options. The long commit interval stops ext4 from writing anything unasked."""


class VolatileDisk:
    """An ext4 image mounted at `place`. It needs root and a free loop device."""

    def __init__(self, directory: Path, place: Path) -> None:
        self._image = directory / "image"
        self.place = place
        with self._image.open("wb") as file:
            file.truncate(SIZE)
        subprocess.run(["mkfs.ext4", "-q", self._image], check=True)
        self._mount()

    def _mount(self) -> None:
        subprocess.run(["mount", "-o", OPTIONS, self._image, self.place], check=True)
        self._marker.write_text("never synced")

    @property
    def _marker(self) -> Path:
        return self.place / "marker"

    def snapshot(self) -> None:
        """Save the image as a power cut would leave it. Call this as soon as all writers are dead."""
        subprocess.run(["cp", "--sparse=always", self._image, self._snapshot], check=True)

    @property
    def _snapshot(self) -> Path:
        return self._image.with_name("kept")

    def restore(self) -> None:
        """Remount the saved image, as after the power returns."""
        subprocess.run(["umount", self.place], check=True)
        shutil.move(self._snapshot, self._image)
        subprocess.run(["mount", "-o", OPTIONS, self._image, self.place], check=True)
        # The marker's directory entry may exist if another file was synced since.
        found = self._marker.exists() and self._marker.read_bytes()
        assert not found, "unsynced data survived, so this disk does not simulate a power cut"
        self._marker.unlink(missing_ok=True)
        self._marker.write_text("never synced")

    def close(self) -> None:
        """Unmount the disk, which must no longer be in use."""
        subprocess.run(["umount", self.place], check=True)
