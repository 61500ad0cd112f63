"""Run aisctl with `python -m`."""

import sys

from aisexec_tools.aisctl.main import main

sys.exit(main())
