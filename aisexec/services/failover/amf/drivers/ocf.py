"""The OCF resource agent interface: environment variables, metadata and exit statuses.

See resource-agent-api.md of the Open Cluster Framework, and Pacemaker's additions to it.
"""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import replace
from typing import Final

from aisexec.config.types.agent_metadata import STOP_TIMEOUT as STOP_TIMEOUT
from aisexec.config.types.agent_metadata import action_seconds, advised_stop_timeout
from aisexec.config.types.agent_metadata import parse_actions as parse_actions
from aisexec.config.types.cluster import META, OCF_ROOT, Check, Component
from aisexec.config.types.wrappers import STOP_REPLICA
from aisexec.services.base.programs import Command, Ran, describe_failure
from aisexec.services.failover.amf.drivers.secrets import secrets_of
from aisexec.services.failover.amf.names import resource_name
from aisexec_guard.protocol import AGENT_SECRETS
from aisexec_ipc.structure import NamedTuple

RUNNING: Final = (0, 190)
"""The exit statuses of a monitor for a running resource. 190 means that it is degraded."""
GENERIC_ERROR: Final = 1
UNIMPLEMENTED: Final = 3
NOT_RUNNING: Final = 7
PROMOTED: Final = (8, 191)
"""The exit statuses of a monitor for a promoted resource. 191 means that it is degraded."""
CANNOT_RUN: Final = (2, 5, 126, 127)
"""The exit statuses of a probe which mean that the resource does not run and cannot be started on this node.

Pacemaker masks only 2 and 5 (lib/common/probes.c). With 126 and 127, the agent itself cannot be executed.
"""

MEANINGS: Final[Mapping[int, str]] = {
    0: "it runs", 1: "failed", 2: "invalid parameter", 3: "unimplemented action",
    4: "insufficient permissions", 5: "not installed", 6: "not configured", 7: "it does not run",
    8: "it runs as promoted", 9: "it failed as promoted", 190: "it runs", 191: "it runs as promoted",
}  # fmt: skip
EXIT_REASON: Final = "ocf-exit-reason:"
"""The prefix of the output line in which an agent explains a failure."""

FEATURE_SET: Final = "3.16.2"
"""The feature set of Pacemaker 2.1.5, from which agents infer what the crm_* commands support."""

REDIS_PASSWORD_READER: Final = "$HA_SBIN_DIR/redis-password.bash"
"""The file that lets Redis's agent read a password in quotes. Bash expands the variable."""
MARIADB_PASSWORD_HIDER: Final = "$HA_SBIN_DIR/mariadb-password.bash"
"""The file that keeps the password of MariaDB's agent out of its client's arguments."""

METADATA_TIMEOUT: Final = 10.0
START_TIMEOUT, MONITOR_TIMEOUT, NOTIFY_TIMEOUT, MONITOR_INTERVAL = 60.0, 30.0, 20.0, 10.0
"""The default timeouts and monitor interval in seconds, used if neither amf.conf nor the agent sets them."""


def action_timeout(component: Component, metadata: str, action: str, default: float) -> float:
    """Return the timeout of an action from `timeouts` in amf.conf, or else from the agent's metadata."""
    advised = action_seconds(parse_actions(metadata).get(action, {}), "timeout")
    return dict(component.timeouts).get(action) or advised or default


def with_agent_timeouts(component: Component, metadata: str, *, promoted: bool = False) -> Component:
    """Return the component with the agent's suggested timeouts and interval in place of any that are 0.

    A value is 0 if amf.conf does not set it. The suggested values are not part of the configuration digest,
    because nodes might have different versions of an agent.
    """
    actions = parse_actions(metadata)

    def found(action: str, key: str) -> float:
        return action_seconds(actions.get(action, {}), key)

    monitor = "monitor promoted" if promoted and "monitor promoted" in actions else "monitor"
    times = component.times
    check = component.check or Check("monitor")
    return replace(
        component,
        times=times._replace(
            instantiate=times.instantiate or found("start", "timeout") or START_TIMEOUT,
            terminate=times.terminate or advised_stop_timeout(metadata),
        ),
        check=check._replace(
            period=check.period or found(monitor, "interval") or MONITOR_INTERVAL,
            duration=check.duration or found(monitor, "timeout") or MONITOR_TIMEOUT,
        ),
    )


class Action(NamedTuple):
    """One invocation of an agent."""

    name: str
    timeout: float
    interval: float = 0.0
    """The interval of a recurring monitor. A monitor with interval 0 is a probe."""


def build_command(
    component: Component, node: str, action: Action, more: Mapping[str, str], *, keeps: bool
) -> Command:
    """Return the command for an agent's action, with `more` as additional environment variables.

    `keeps` marks an action that changes the resource. The guard then records the stop action and its
    environment, so that it can stop the resource without the daemon.
    """
    program, _ = component.instantiate
    env = {**base_variables(component, node), **dict(component.env)}
    if not keeps:
        return Command((program, action.name), {**env, **more, **_action_variables(action)}, keeps=False)
    stop = _action_variables(Action("stop", component.times.terminate))
    variables = (f"{name}={value}" for name, value in {**more, **_action_variables(action)}.items())
    argv = "env", *variables, program, action.name
    ending = STOP_REPLICA if component.promotes else ()
    return Command(argv, {**env, **stop}, (*ending, *component.terminate), last=component.carries)


def with_notification(stop: Command, variables: Mapping[str, str]) -> Command:
    """Return a command that runs the notify action with these variables, and then the stop action.

    The notify action may start a process that has to survive until the stop action ends it. If notify were a
    command of its own, the guard could kill that process as soon as the command exits.
    """
    program, action = stop.argv[-2:]
    script = f'{META}name=notify "$0" notify; exec "$0" "$1"'
    assigned = (f"{name}={value}" for name, value in variables.items())
    return stop._replace(argv=("env", *assigned, "/bin/sh", "-c", script, program, action))


def component_of(command: Command) -> str:
    """Return the name of the component if the command is an action of its agent, and otherwise "".

    A `prepare` command has the agent's variables, but names no action.
    """
    return command.env.get("SA_AMF_COMPONENT_NAME", "") if f"{META}name" in command.env else ""


def base_variables(component: Component, node: str) -> dict[str, str]:
    """Return the environment variables that are the same for all actions of a component's agent."""
    provider, kind = component.instantiate[0].split("/")[-2:]
    secrets = secrets_of([component])
    return {
        **({AGENT_SECRETS: "\n".join(secrets)} if secrets else {}),
        **({"BASH_ENV": REDIS_PASSWORD_READER} if kind in ("redis", "valkey") else {}),
        **({"BASH_ENV": MARIADB_PASSWORD_HIDER} if kind == "mariadb" else {}),
        "OCF_ROOT": OCF_ROOT,
        "OCF_RA_VERSION_MAJOR": "1",
        "OCF_RA_VERSION_MINOR": "1",
        "OCF_RESOURCE_PROVIDER": provider,
        "OCF_RESOURCE_TYPE": kind,
        "OCF_RESOURCE_INSTANCE": resource_name(component.name),
        "OCF_RESKEY_CRM_meta_on_node": node,
        "SA_AMF_COMPONENT_NAME": component.name,
        "OCF_RESKEY_crm_feature_set": FEATURE_SET,
        "HA_LOGFACILITY": "daemon",
        "HA_debug": "0",
    }


def _action_variables(action: Action) -> dict[str, str]:
    """Return the environment variables that describe the action itself."""
    return {
        "OCF_RESKEY_CRM_meta_name": action.name,
        "OCF_RESKEY_CRM_meta_timeout": f"{1000 * action.timeout:.0f}",
        "OCF_RESKEY_CRM_meta_interval": f"{1000 * action.interval:.0f}",
    }


def describe_result(event: Ran) -> str:
    """Return the meaning of an action's exit status, with the reason that the agent printed."""
    if event.timed_out:
        return describe_failure(event)
    lines = event.output.strip().splitlines()
    reasons = [line.removeprefix(EXIT_REASON) for line in lines if line.startswith(EXIT_REASON)]
    last = (reasons or lines or [""])[-1].strip()
    killed = f"was killed by signal {-event.status}"
    what = killed if event.status < 0 else MEANINGS.get(event.status, f"exited with status {event.status}")
    return f"{what}: {last}" if last else what
