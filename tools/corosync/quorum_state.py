"""Read the quorum state from the daemon for corosync-quorumtool."""

from __future__ import annotations

import socket
from collections.abc import Callable, Sequence
from contextlib import ExitStack, suppress

from aisexec_tools.corosync.connections import Connections
from libais import cfg, cmap, quorum, votequorum
from libais.errors import BadHandleError, CsException, NotExistError, strerror

NODE_NAME_MAX = 254
"""Node names are truncated to this many bytes for display."""
PROVIDER = "corosync_votequorum"


class ToolError(Exception):
    """A failure with the message that corosync's tool prints. `cause` is the library error, if any."""

    def __init__(self, text: str, cause: CsException | None = None) -> None:
        super().__init__(text)
        self.cause = cause


def failed(what: str, error: CsException) -> ToolError:
    """Return a ToolError in corosync's format: what failed, then the name of the error."""
    return ToolError(f"{what}: {strerror(error.code)}", error)


class Member:
    """A member of the ring.

    `info` is None without votequorum, or if the daemon does not know the node. `name` is the text to display:
    one or several names or addresses.
    """

    def __init__(self, nodeid: int, info: votequorum.Info | None = None, name: str = "") -> None:
        self.nodeid = nodeid
        self.info = info
        self.name = name
        self.extra_info = b""
        """Extra information from the node's quorum device, if the daemon supports it."""

    @property
    def qdevice(self) -> votequorum.InfoFlag:
        """The node's flags that concern its quorum device."""
        mask = (
            votequorum.InfoFlag.QDEVICE_REGISTERED
            | votequorum.InfoFlag.QDEVICE_ALIVE
            | votequorum.InfoFlag.QDEVICE_CAST_VOTE
            | votequorum.InfoFlag.QDEVICE_MASTER_WINS
        )
        return self.info.flags & mask if self.info else votequorum.InfoFlag(0)


class Status:
    """A snapshot of quorum and membership. Without votequorum, ring_id.nodeid is 0."""

    def __init__(
        self,
        quorate: bool,
        ring_id: quorum.RingId,
        members: list[int],
        local: votequorum.Info | None = None,
        nodes: Sequence[Member] = (),
    ) -> None:
        self.quorate = quorate
        self.ring_id = ring_id
        self.members = members
        self.local = local
        self.nodes = list(nodes)


class Session(Connections):
    """A context manager with connections to the cmap, quorum, cfg and votequorum services.

    `print_error` receives the messages of non-fatal errors. The constructor raises ToolError if a service is
    unavailable.
    """

    def __init__(self, print_error: Callable[[str], object], *, retry_for: float = 0.0) -> None:
        self.print_error = print_error
        self.votequorum: votequorum.Handle | None = None
        self.local_nodeid = 0
        self._ring_nodeid = 0
        self._views: list[quorum.QuorumChange] = []
        with ExitStack() as stack:
            try:
                what = "Cannot initialize CMAP service"
                self.cmap = stack.enter_context(cmap.Handle(retry_for=retry_for))
                what = "Cannot initialize QUORUM service"
                self.quorum = stack.enter_context(
                    quorum.Handle(self._on_quorum, model=quorum.QuorumModel.V0, retry_for=retry_for)
                )
                what = "Cannot initialise CFG service"
                self.cfg = stack.enter_context(cfg.Handle(retry_for=retry_for))
                self.provider = self._read_provider()
                if self.uses_votequorum:
                    what = "Cannot initialise VOTEQUORUM service"
                    self.votequorum = stack.enter_context(
                        votequorum.Handle(nodelist=self._on_nodelist, retry_for=retry_for)
                    )
                    what = "Unable to retrieve this_node_id"
                    self.local_nodeid = self.cmap.get_uint32("runtime.votequorum.this_node_id")
            except CsException as error:
                raise ToolError(what, error) from None
            self._stack = stack.pop_all()

    @property
    def configured(self) -> bool:
        """True if a quorum provider is configured."""
        return self.quorum.quorum_type != quorum.QuorumType.FREE

    @property
    def uses_votequorum(self) -> bool:
        return self.provider == PROVIDER

    def _read_provider(self) -> str | None:
        if not self.configured:
            return None
        try:
            return self.cmap.get_string("quorum.provider")
        except CsException:
            return None

    # Tracking.

    def _on_quorum(self, _: quorum.Handle, change: quorum.QuorumChange) -> None:
        self._views.append(change)

    def _on_nodelist(self, _: votequorum.Handle, change: votequorum.NodeListChange) -> None:
        self._ring_nodeid = change.ring_id.nodeid

    def view(self) -> quorum.QuorumChange:
        """Return the current membership. Raise ToolError on failure."""
        try:
            self.quorum.trackstart(quorum.Track.CURRENT)
        except CsException as error:
            raise failed("Unable to start quorum status tracking", error) from None
        return self.next_view()

    def next_view(self) -> quorum.QuorumChange:
        """Wait for the next membership notification and return it. Raise ToolError on failure."""
        try:
            while not self._views:
                self.quorum.dispatch(quorum.Dispatch.ONE)
        except CsException as error:
            raise failed("Unable to dispatch quorum status", error) from None
        return self._views.pop(0)

    def track(self, flags: quorum.Track) -> None:
        """Start tracking quorum and votequorum changes. Raise ToolError on failure."""
        try:
            self.quorum.trackstart(flags)
        except CsException as error:
            raise failed("Unable to start quorum status tracking", error) from None
        self.track_votes(flags)

    def track_votes(self, flags: quorum.Track) -> None:
        """Start tracking votequorum, the only source of the ring's representative. Raises ToolError."""
        try:
            if self.votequorum is None:
                # Without a provider, corosync's tool calls votequorum unconnected and fails like this.
                if self.provider is None:
                    raise BadHandleError("votequorum_trackstart")
                return
            self.votequorum.trackstart(flags)
        except CsException as error:
            raise failed("Unable to start votequorum status tracking", error) from None
        self.follow_ring()

    def follow_ring(self) -> None:
        """Process the pending votequorum notifications. Raise ToolError on failure."""
        # A ring is announced before its quorum is known, so this never has to wait.
        try:
            if self.votequorum is not None:
                self.votequorum.dispatch()
        except CsException as error:
            raise failed("Unable to dispatch votequorum status", error) from None

    # Queries.

    def status(self, view: quorum.QuorumChange, quorate: bool | None = None) -> Status:
        """Return the status for the membership `view`, with its nodes unnamed and in their original order."""
        ring_id = quorum.RingId(self._ring_nodeid, view.ring_id.seq)
        status = Status(view.quorate if quorate is None else quorate, ring_id, list(view.members))
        if self.votequorum is not None:
            status.local = self.info(self.votequorum)
        status.nodes = self.members(view)
        return status

    def info(self, handle: votequorum.Handle) -> votequorum.Info | None:
        """Return this node's votequorum information, or print an error and return None."""
        try:
            return handle.getinfo(self.local_nodeid)
        except CsException as error:
            self.print_error(f"Unable to get node info: {strerror(error.code)}")
            return None

    def members(self, view: quorum.QuorumChange) -> list[Member]:
        """Return the members of a view with their votequorum information."""
        found = [Member(nodeid, self._member_info(nodeid)) for nodeid in view.members]
        for node in found:
            flags = node.info.flags if node.info is not None else 0
            if self.votequorum is not None and flags & votequorum.InfoFlag.QDEVICE_HAS_EXTRA_INFO:
                with suppress(CsException):
                    node.extra_info = self.votequorum.qdevice_extra_info(node.nodeid)
        return found

    def _member_info(self, nodeid: int) -> votequorum.Info | None:
        if self.votequorum is None:
            return None
        try:
            return self.votequorum.getinfo(nodeid)
        except CsException:
            return None

    def names(self) -> dict[int, str]:
        """Return the node names in the nodelist by node id, with "" for a node that has no name."""
        found: dict[int, str] = {}
        nodes = self.cmap.mapping("nodelist.node.")
        for key in list(nodes):
            position, _, last = key.partition(".")
            nodeid = nodes.get(key) if last == "nodeid" else None
            if isinstance(nodeid, int):
                found[nodeid] = str(nodes.get(f"{position}.name", ""))
        return found

    def addresses(self, nodeid: int) -> list[str]:
        """Return a node's address on each link, or print an error and return []."""
        try:
            return list(self.cfg.get_node_addrs_text(nodeid))
        except CsException as error:
            self.print_error(f"Unable to get node address for nodeid {nodeid}: {strerror(error.code)}")
            return []

    def label(self, nodeid: int, names: dict[int, str], *, numeric: bool, every: bool) -> str:
        """Return a node's display name. `numeric` selects addresses, and `every` gives one entry per link."""
        addresses = self.addresses(nodeid)
        if not addresses:
            return ""
        shown = addresses if every else addresses[:1]
        name = "" if numeric else names.get(nodeid, "")
        if name:
            return ", ".join([shorten(name), *(host_name(address, numeric) for address in shown[1:])])
        return ", ".join(host_name(address, numeric) for address in shown)

    def number(self, key: str, default: int = 0) -> int:
        """Return an integer from cmap, or `default` if the key is missing."""
        try:
            value = self.cmap.get(key).plain
        except NotExistError:
            return default
        return value if isinstance(value, int) else default

    def text(self, key: str, default: str = "") -> str:
        """Return a string from cmap, or `default` if the key is missing."""
        try:
            return self.cmap.get_string(key)
        except CsException:
            return default


def shorten(name: str) -> str:
    """Truncate a name to NODE_NAME_MAX bytes, as corosync's tool does."""
    encoded = name.encode("utf-8", "surrogateescape")
    return encoded[:NODE_NAME_MAX].decode("utf-8", "surrogateescape")


def host_name(address: str, numeric: bool) -> str:
    """Return the host name of an address, or the address itself if it has none or `numeric` is set."""
    try:
        return socket.getnameinfo((address, 0), socket.NI_NUMERICHOST if numeric else 0)[0]
    except OSError:
        return ""
