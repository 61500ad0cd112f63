"""Handles the calls of libcmap (cmap_overview(3), docs/protocol/ipc.md 5.3). All are answered at once."""

from __future__ import annotations

import re
from collections.abc import Callable, Mapping
from functools import partial

from aisexec.icmap import Change, Icmap, MapError, Value
from aisexec.limits import CMAP_ITERATIONS_PER_CLIENT_MAX, CMAP_TRACKS_MAX, CMAP_TRACKS_PER_CLIENT_MAX
from aisexec.services.base.calls import request_table
from aisexec.services.base.service import Client, Context, Request
from aisexec.services.corosync.cmap.client import (
    CmapClient,
    ConfigurationView,
    Iteration,
    MapView,
    StatisticsView,
)
from aisexec.services.corosync.cmap.stats_map import StatsMap
from aisexec_ipc.errors import CsError
from aisexec_ipc.layouts.calls import BadMessageError, pack_response, payload
from aisexec_ipc.layouts.cmap import (
    ADJUST_INT_REQUEST,
    CALLS,
    GET_REQUEST,
    GET_RESPONSE,
    HANDLE,
    HANDLE_REQUEST,
    HANDLE_RESPONSE,
    ITER_NEXT_RESPONSE,
    KEY_REQUEST,
    SET_CURRENT_MAP_REQUEST,
    SET_REQUEST,
    TRACK_ADD_REQUEST,
    VALUE_MAX,
    CmapRequest,
    CmapResponse,
    HandleResponse,
    Map,
    Notification,
    StoredValue,
    key_name,
    split_notification,
)

Handler = Callable[[Client, CmapClient, bytes], None]

# The frequent calls use these globals and pack no named tuple, because both are faster.
_OK, _SET, _GET, _ITER_NEXT = CsError.OK, CmapResponse.SET, CmapResponse.GET, CmapResponse.ITER_NEXT

NOTHING = StoredValue(0, b"")
FOR_ROOT = re.compile(
    r"logging\.(?:.*\.)?logfile|uidgid\..*|(?:amf|nodelist\.node\.[^.]*)\.fence.*"
    r"|kv\.(?:listen|tls_.*)|rights\.store"
)
"""Keys that only root may change: they name files that the daemon writes or commands that it runs, or grant
access to users.
"""
SECRET = re.compile(r"totem\.key|(?:amf|nodelist\.node\.[^.]*)\.fence|amf\.fence_device\..*")
"""Keys that only root can see: the cluster's secret, and the settings that may contain fence passwords."""


class CmapRequests:
    """The request handlers and the state of all cmap clients."""

    def __init__(self, context: Context, map: Icmap, stats: StatsMap) -> None:
        self._context = context
        self._views: Mapping[int, MapView] = {
            Map.ICMAP: ConfigurationView(map),
            Map.STATS: StatisticsView(stats),
        }
        self._clients: dict[int, CmapClient] = {}
        self._handle = 0
        self._tracks = 0
        self._last_change: Change | None = None
        """The last change notified. Its encoding is cached, because one change often goes to many tracks."""
        self._packed = b"", b""

    def handlers(self) -> Mapping[int, Request]:
        """Return the request handlers by request id. None of them multicasts."""
        handlers: dict[CmapRequest, Handler] = {
            CmapRequest.SET: self._set,
            CmapRequest.DELETE: self._delete,
            CmapRequest.GET: self._get,
            CmapRequest.ADJUST_INT: self._adjust,
            CmapRequest.ITER_INIT: self._iter_init,
            CmapRequest.ITER_NEXT: self._iter_next,
            CmapRequest.ITER_FINALIZE: self._iter_finalize,
            CmapRequest.TRACK_ADD: self._track_add,
            CmapRequest.TRACK_DELETE: self._track_delete,
            CmapRequest.SET_CURRENT_MAP: self._set_current_map,
        }
        served = {number: partial(self._handle_request, handler) for number, handler in handlers.items()}
        return request_table(served, CALLS)

    def connected(self, client: Client) -> None:
        """Register a client, with the configuration map selected."""
        self._clients[client.id] = CmapClient(self._views[Map.ICMAP])

    def has_tracks(self, client: Client) -> bool:
        """Return True if a client tracks any key."""
        return bool(self._clients[client.id].tracks)

    def disconnected(self, client: Client) -> None:
        """Forget a client and remove its tracks."""
        state = self._clients.pop(client.id)
        self._tracks -= len(state.tracks)
        state.close()

    def _handle_request(self, handler: Handler, client: Client, message: bytes) -> None:
        try:
            handler(client, self._clients[client.id], message)
        except BadMessageError as error:
            self._context.close(client.id, f"bad request: {error}")

    def _new_handle(self) -> int:
        self._handle += 1
        return self._handle

    # ------------------------------------------------------------- values

    def _set(self, client: Client, state: CmapClient, message: bytes) -> None:
        request = SET_REQUEST.unpack(message)
        value = payload(message, SET_REQUEST.size, request.value_len)
        self._change(client, _SET, name(key_name(request)), state.view.set, request.type, value)

    def _delete(self, client: Client, state: CmapClient, message: bytes) -> None:
        key = name(key_name(KEY_REQUEST.unpack(message)))
        self._change(client, CmapResponse.DELETE, key, state.view.delete)

    def _adjust(self, client: Client, state: CmapClient, message: bytes) -> None:
        request = ADJUST_INT_REQUEST.unpack(message)
        key = name(key_name(request))
        self._change(client, CmapResponse.ADJUST_INT, key, state.view.adjust, request.step)

    def _change(self, client: Client, ident: int, key: str, what: Callable[..., None], *how: object) -> None:
        try:
            if client.uid and FOR_ROOT.fullmatch(key):
                raise MapError(CsError.ACCESS, f"only root may change {key}")
            what(key, *how)
            error = _OK
        except MapError as refused:
            error = refused.error
        self._context.respond(client.id, pack_response(ident, error))

    def _get(self, client: Client, state: CmapClient, message: bytes) -> None:
        """Respond with a value, padded to the caller's buffer size. A size of 0 asks only for the length."""
        request = GET_REQUEST.unpack(message)
        key, room = name(key_name(request)), request.value_len
        value = None if client.uid and SECRET.fullmatch(key) else state.view.get(key)
        if value is None or 0 < room < len(value.data):
            error = CsError.NOT_EXIST if value is None else CsError.INVALID_PARAM
            self._context.respond(client.id, GET_RESPONSE.struct.pack(_GET, GET_RESPONSE.size, error, 0, 0))
            return
        room = min(room, VALUE_MAX + 1)  # no value is longer, and clients accept a shorter response
        head = GET_RESPONSE.struct.pack(_GET, GET_RESPONSE.size + room, _OK, len(value.data), value.type)
        content = value.data.ljust(room, b"\0") if room else b""
        self._context.respond(client.id, head + content)

    # ------------------------------------------------------------- iterations

    def _iter_init(self, client: Client, state: CmapClient, message: bytes) -> None:
        handle, error = 0, CsError.OK
        if len(state.iterations) >= CMAP_ITERATIONS_PER_CLIENT_MAX:
            error = CsError.NO_RESOURCES
        else:
            handle = self._new_handle()
            state.iterations[handle] = Iteration(name(key_name(KEY_REQUEST.unpack(message))))
        self._respond_handle(client, CmapResponse.ITER_INIT, error, handle)

    def _iter_next(self, client: Client, state: CmapClient, message: bytes) -> None:
        iteration = state.iterations.get(HANDLE_REQUEST.unpack(message).handle)
        key, size, kind = None, 0, 0
        if iteration is not None:
            key = state.view.next_key(iteration.last, iteration.prefix)
            while client.uid and key is not None and SECRET.fullmatch(key):
                key = state.view.next_key(key, iteration.prefix)
            if key is not None:
                iteration.last = key
                size, kind = state.view.listed(key)
        raw = (key or "").encode()
        error = _OK if key is not None else CsError.BAD_HANDLE if iteration is None else CsError.NO_SECTIONS
        answer = _ITER_NEXT, ITER_NEXT_RESPONSE.size, error, len(raw), raw, size, kind
        self._context.respond(client.id, ITER_NEXT_RESPONSE.struct.pack(*answer))

    def _iter_finalize(self, client: Client, state: CmapClient, message: bytes) -> None:
        known = state.iterations.pop(HANDLE_REQUEST.unpack(message).handle, None)
        error = CsError.BAD_HANDLE if known is None else CsError.OK
        self._context.respond(client.id, pack_response(CmapResponse.ITER_FINALIZE, error))

    def _respond_handle(self, client: Client, response: CmapResponse, error: CsError, handle: int) -> None:
        answer = HandleResponse(response, HANDLE_RESPONSE.size, error, handle)
        self._context.respond(client.id, HANDLE_RESPONSE.pack(answer))

    # ------------------------------------------------------------- tracks

    def _track_add(self, client: Client, state: CmapClient, message: bytes) -> None:
        request = TRACK_ADD_REQUEST.unpack(message)
        key = name(key_name(request)) or None
        handle, error = 0, CsError.OK
        if len(state.tracks) >= CMAP_TRACKS_PER_CLIENT_MAX or self._tracks >= CMAP_TRACKS_MAX:
            error = CsError.NO_RESOURCES
        else:
            inst = request.track_inst_handle
            try:
                untrack = state.view.track(key, request.track_type, partial(self._notify, client, inst))
            except MapError as refused:
                error = refused.error
            else:
                handle = self._new_handle()
                state.tracks[handle] = inst, untrack
                self._tracks += 1
        self._respond_handle(client, CmapResponse.TRACK_ADD, error, handle)

    def _notify(self, client: Client, inst: int, change: Change) -> None:
        if client.uid and SECRET.fullmatch(change.key):
            return
        if change is not self._last_change:
            self._last_change = change
            self._packed = split_notification(
                Notification(0, change.key.encode(), change.event, stored(change.new), stored(change.old))
            )
        front, back = self._packed
        self._context.event(client.id, front, HANDLE.pack(inst), back)

    def _track_delete(self, client: Client, state: CmapClient, message: bytes) -> None:
        known = state.tracks.pop(HANDLE_REQUEST.unpack(message).handle, None)
        inst, error = 0, CsError.BAD_HANDLE
        if known is not None:
            inst, untrack = known
            untrack()
            self._tracks -= 1
            error = CsError.OK
        self._respond_handle(client, CmapResponse.TRACK_DELETE, error, inst)

    # ------------------------------------------------------------- which map

    def _set_current_map(self, client: Client, state: CmapClient, message: bytes) -> None:
        wanted = SET_CURRENT_MAP_REQUEST.unpack(message).map
        error = CsError.OK
        if state.iterations or state.tracks:
            error = CsError.BUSY
        elif wanted not in self._views:
            error = CsError.NOT_EXIST
        else:
            state.view = self._views[wanted]
        self._context.respond(client.id, pack_response(CmapResponse.SET_CURRENT_MAP, error))


def name(raw: bytes) -> str:
    """Decode a key up to its first NUL. Latin-1 keeps invalid bytes from matching any valid key."""
    return raw.partition(b"\0")[0].decode("latin-1")


def stored(value: Value | None) -> StoredValue:
    """Convert a value, or its absence, to the form used in notifications."""
    return NOTHING if value is None else StoredValue(value.type, value.data)
