"""Replacements for the Pacemaker commands that OCF resource agents call.

The directory `bin` comes first on an agent's PATH.  Only the commands and options that agents use exist.
It also has aisexec's own resource agent for DLM, the fence agent that dlm_controld calls, and the two scripts
of docs/operating/postgresql.md.
"""


def main(name: str, arguments: list[str]) -> int:
    """Run a command of the directory `bin`, and return its exit status.  Only its own module is imported."""
    if name == "aisexec-dlm":
        from libais.ocf import dlm

        return dlm.main(arguments)
    if name == "dlm_stonith":
        from libais.ocf import dlm_stonith

        return dlm_stonith.main()
    from libais.ocf import command

    return command.main(name, arguments)
