"""The site shows the parameters and exceptions of a docstring as lists."""

import inspect

import libais
from docs.extensions.docstring_lists import with_lists


def paragraphs(text):
    return [part.strip() for part in "\n".join(with_lists(text.splitlines())).split("\n\n") if part.strip()]


def test_connect_has_lists():
    _, timeout, on_lost, lazy, heading, exceptions, rest = paragraphs(inspect.getdoc(libais.connect))
    assert timeout.startswith("* **timeout**: ")
    assert timeout.endswith("None waits indefinitely.")
    assert on_lost.startswith("* **on_lost**: ")
    assert lazy.startswith("* **lazy**: ")
    assert heading == "Raises:"
    assert [line.split()[1] for line in exceptions.splitlines()] == ["ConnectionError", "PermissionError"]
    assert rest.startswith("It also closes")


def test_prose_and_examples_are_no_lists():
    text = "Summary.\n\nThese modules need\naisexec: all of them.\n\n    key: value\n\nRaises NotExistError."
    assert paragraphs(text) == [part.strip() for part in text.split("\n\n")]
