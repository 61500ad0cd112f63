"""The commands of a failover script. README.md describes them."""

from aisexec.config.types.options import AMF_CONF
from tests.golden.environment import ScriptError
from tests.golden.failover.transcript import Phase
from tests.golden.failover.world import WAIT_MAX

RESTART_TIME = 1.0


def service(world, name, *words):
    world.services[name.rstrip(":")] = [line.strip() for line in " ".join(words).split(";")]


def nodes(world, count, *options):
    world.boot(int(count), is_fenced="unfenced" not in options)


def ready(world):
    world.settle()
    world.entries.clear()


def settle(world):
    world.settle()


def run(world, seconds):
    world.site.wait(float(seconds))


def until(world, name, action):
    agent = world.agents[world.node(name)]
    if not world.site.wait(WAIT_MAX, lambda: action in agent.running):
        raise ScriptError(f"{action} does not begin")


def aisctl(world, *words):
    node = next(node for node in reversed(world.site.machines.values()) if node.serving)
    world.note(Phase.COMMAND, f"$ aisctl {' '.join(words)}")
    command = world.terminal.run(node, "aisctl", *words, given={AMF_CONF: world.amf_conf})
    if command.status:
        world.note(Phase.ANSWER, f"aisctl exits with {command.status}: {' '.join(command.errors.split())}")
    elif "--no-wait" not in words:
        for line in command.errors.splitlines():
            if line.startswith("Warning"):
                world.note(Phase.ANSWER, line)
        world.note(Phase.ANSWER, "aisctl exits with 0")


def score(world, name, value):
    world.agents[world.node(name)].set_score(None if value == "none" else int(value))


def slow(world, name, action, seconds):
    if name in world.services:
        world.stop_times[name] = float(seconds)
        world.apply_stop_times()
    else:
        world.agents[world.node(name)].seconds[action] = float(seconds)


def needs(world, name, unit):
    world.needed_units[name] = unit


def fail(world, name, action, status="1", calls="1"):
    world.agents[world.node(name)].failures[action] = [int(status)] * int(calls)


def crash(world, name, label):
    node = world.node(name)
    _happen(world, f"{label} crashes on {name}", lambda: node.guard.software.kill(label))


def power_off(world, name):
    _happen(world, f"{name} loses power", world.node(name).power_off)


def power_on(world, name):
    _happen(world, f"{name} boots", world.node(name).power_on)


def isolate(world, name):
    _happen(world, f"{name} is isolated", lambda: setattr(world.node(name), "is_isolated", True))


def reconnect(world, name):
    _happen(world, f"{name} is reconnected", lambda: setattr(world.node(name), "is_isolated", False))


def force_quorum(world, name):
    world.note(Phase.COMMAND, f"$ corosync-quorumtool -e 1 on {name}")
    if (command := world.terminal.run(world.node(name), "corosync-quorumtool", "-e", "1")).status:
        raise ScriptError(command.errors)


def shut_down(world, name):
    node = world.node(name)
    _happen(world, f"{name} shuts down", node.leave)
    if not world.site.wait(WAIT_MAX, lambda: not node.up):
        raise ScriptError("the daemon does not exit")
    world.site.do(node.power_off)
    world.note(Phase.ANSWER, f"{name} is off")


def restart_daemon(world, name, seconds=RESTART_TIME):
    node = world.node(name)
    _happen(world, f"the daemon of {name} restarts", lambda: node.restart(float(seconds)))


def kill_daemon(world, name, seconds=RESTART_TIME):
    node = world.node(name)
    _happen(world, f"the daemon of {name} is killed", lambda: node.end("crash"))
    world.site.later(float(seconds), node.start)


def _happen(world, text, action):
    world.note(Phase.COMMAND, text)
    world.site.do(action)


VERBS = {
    verb.__name__.replace("_", "-"): verb
    for verb in (
        service, nodes, ready, settle, run, until, aisctl, score, slow, needs, fail, crash, power_off,
        power_on, isolate, reconnect, force_quorum, shut_down, restart_daemon, kill_daemon,
    )
}  # fmt: skip
