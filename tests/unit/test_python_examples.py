"""The manual's Python blocks can be pasted.

A block with the tag `python` is whole. A block with the tag `py` is a fragment, and its page says so.
"""

from __future__ import annotations

import builtins
import symtable
import textwrap
from collections.abc import Iterator

import pytest

from tests.harness.pages import Block, blocks

WHOLE = [block for block in blocks() if block.language == "python"]
FRAGMENTS = [block for block in blocks() if block.language == "py"]


def symbols(scope: symtable.SymbolTable) -> Iterator[symtable.Symbol]:
    yield from scope.get_symbols()
    for child in scope.get_children():
        yield from symbols(child)


def undefined_names(text: str) -> set[str]:
    """Return the global names that a program uses but never binds. Raises SyntaxError."""
    compile(text, "example", "exec", dont_inherit=True)  # symtable accepts a misplaced `await` or `return`
    module = symtable.symtable(text, "example", "exec")
    bound = {one.get_name() for one in module.get_symbols() if one.is_assigned() or one.is_imported()}
    used = {one.get_name() for one in symbols(module) if one.is_global() and one.is_referenced()}
    return used - bound - set(dir(builtins))


@pytest.mark.parametrize("block", WHOLE, ids=str)
def test_whole_block_compiles_and_defines_its_names(block: Block) -> None:
    assert not undefined_names(block.text)


@pytest.mark.parametrize("block", FRAGMENTS, ids=str)
def test_fragment_compiles_inside_a_coroutine(block: Block) -> None:
    assert compile("async def fragment():\n" + textwrap.indent(block.text, "    "), str(block), "exec")


def test_the_check_finds_planted_mistakes() -> None:
    assert WHOLE
    assert undefined_names("import os\ndef f(a):\n    return work(a, os, len)\nf(parts)") == {"work", "parts"}
    with pytest.raises(SyntaxError):
        undefined_names("import libais\nasync with libais.aconnect():\n    pass")
