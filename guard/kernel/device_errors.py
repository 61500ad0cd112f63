"""Tells the errors of a block device from those of the process that opens it.

The probe and the release of a disk share this list. Otherwise an error could stop a service, and then keep
its disk from counting as released.
"""

from __future__ import annotations

import errno
from typing import Final

NOT_FROM_DEVICE: Final = (
    errno.EBUSY,
    errno.EACCES, errno.EPERM, errno.ENOSYS,
    errno.ENOMEM, errno.ENOBUFS, errno.EMFILE, errno.ENFILE,
    errno.ENOTDIR, errno.EISDIR, errno.ELOOP, errno.ENAMETOOLONG, errno.ESTALE, errno.ENOTCONN,
    errno.EINVAL, errno.EOPNOTSUPP, errno.EOVERFLOW, errno.EFAULT, errno.EINTR,
)  # fmt: skip
"""The errors of another holder, of permissions, of resources, of the path, and of the call itself.

A driver's errors cannot be listed. DRBD 9, for example, has ENODATA for a lost quorum, and ENOTRECOVERABLE
for a forced demotion.
"""


def is_device_error(error: OSError) -> bool:
    """Return True if the device is gone, or its driver has refused or failed the call."""
    return error.errno not in NOT_FROM_DEVICE
