from tests.unit.guard.client import TIMEOUT as PATIENCE, alive, processes_with  # noqa: F401, I001  # HANDOFF
