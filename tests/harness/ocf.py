"""Installs a test's own OCF agent."""

import os
import shutil
from contextlib import contextmanager
from pathlib import Path


@contextmanager
def installed_agent(name, script):
    """Install an agent under a provider of this process, and yield its name for amf.conf."""
    provider = Path("/usr/lib/ocf/resource.d") / f"aisexec-test-{os.getpid()}"
    provider.mkdir(parents=True)
    try:
        (provider / name).write_text(script)
        (provider / name).chmod(0o755)
        yield f"ocf:{provider.name}:{name}"
    finally:
        shutil.rmtree(provider)
