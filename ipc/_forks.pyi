"""Notices every fork, also one that runs none of Python's hooks, as those of uWSGI do."""

from collections.abc import Callable

def after_fork(hook: Callable[[], object]) -> None:
    """Run `hook` in each forked child.  It must not block, and runs again if the hooks are interrupted."""

def notice_fork() -> int:
    """Run the hooks if this process is a child that has not run them.  Otherwise this only reads one word.

    Call it before using or creating state that a hook resets.  Other threads wait until the hooks have run.
    Returns the fork generation, which is higher in a child than in its parent.
    """
