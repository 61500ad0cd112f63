"""The limits of the distribution service."""

from typing import Final

PACKED_FILES_BYTES_MAX: Final = 512 * 1024
"""The maximum compressed size of both files and their previous versions, which travel in one message."""

ANSWER_BYTES_MAX: Final = 960 * 1024
"""The maximum compressed size of an answer, which has to fit into the client's ring."""

UNPACKED_FILES_BYTES_MAX: Final = 16 * 1024 * 1024
"""The maximum size of a message after decompression."""

APPLY_TIMEOUT: Final = 15.0
"""The seconds that the members get to check a change, and again to write it."""

INSTALL_RETRY: Final = 5.0
"""The seconds after which a node tries again to install files that it could not install."""

REPORT_LINES_MAX: Final = 50
"""The maximum number of errors, of warnings and of changed keys that one node reports."""

REPORT_LINE_MAX: Final = 1000
"""The maximum number of characters of a reported line."""

UNSENT_MAX: Final = 1024
"""The number of queued messages at which a node refuses changes and checks none for other nodes."""
