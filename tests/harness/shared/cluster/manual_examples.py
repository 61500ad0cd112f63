"""Turns a Python example of the manual into a program that can be run."""

from __future__ import annotations

import re
import sys
from pathlib import Path

from tests.harness.pages import Block

PRELUDE = """
import asyncio, time
from libais import cfg, ckpt, cmap, cpg, evs, evt, lck, msg, votequorum

def work(*arguments, **named):
    time.sleep(0.01)
    return b"done"

async def publish(*arguments, **named):
    pass

schedule = work_on = work
working = False
parts = range(3)
"""

PAGE_SETUP = {
    "cmap": "handle = cmap.Handle()",
    "cpg": "handle = cpg.Handle(); handle.join('letters')",
}
"""Setup code, by page, for snippets that continue an earlier example."""


def python(block: Block, directory: Path, prelude: str = PRELUDE) -> list[str | Path]:
    text = block.text
    if text.startswith("async def main():"):
        text += "\nasyncio.run(main())\n"
    elif "asyncio.run(" not in text and re.search(r"^(async|await|.*\bawait) ", text, re.M):
        text = "async def main():\n" + re.sub("^", "    ", text, flags=re.M) + "\nasyncio.run(main())\n"
    setup = "" if "from libais import" in text else PAGE_SETUP.get(block.page.stem, "")
    program = directory / f"{block.page.stem}{block.line}.py"
    program.write_text(f"{prelude}\nopen(__file__ + '.loaded', 'w').close()\n{setup}\n{text}")
    return [sys.executable, program]
