"""Run aisctl with `python -m`."""

import sys

from .main import main

sys.exit(main())
