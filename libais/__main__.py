"""Entry point of `python -m libais`, which prints C compiler flags.  See `libais.linking`."""

import sys

from libais.linking import main

if __name__ == "__main__":
    sys.exit(main())
