"""Run aisexec-gateway."""

import sys

from aisexec_tools.gateway.command import main

sys.exit(main())
