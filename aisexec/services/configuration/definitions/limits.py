"""The limits of the definitions service."""

from typing import Final

DEFINITIONS_BYTES_MAX: Final = 32 * 1024 * 1024
"""The maximum size of encoded definitions, whether compressed or not."""

PART_BYTES: Final = 32 * 1024
"""The number of bytes of compressed definitions in one message."""

SUMMARY_BYTES_MAX: Final = 512 * 1024
"""The maximum size of a configuration summary. A larger one is sent without the lines of amf.conf."""

DIFFERENCES_MAX: Final = 10
"""The maximum number of differences that a refused reload reports for each node."""

TEXT_MAX: Final = 200
"""The maximum number of characters of each name, value and position in a summary."""
