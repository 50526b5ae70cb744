# Written by `make gen` from skerry/_async; do not change it by hand.
"""Sends requests to whichever endpoint of a cluster responds."""

from __future__ import annotations

import re
import ssl
from collections.abc import Iterator, Callable
from typing import Any, cast

import httpx

from .. import _archive
from .._proof import UNPROVED, owner_problem
from .._proxy import direct_mounts
from .._refusals import read_while_writing
from .._watchdog import LONG_S, PROBE_S, Endpoint, Flight, Watchdog
from ..context import Context, _on_loopback
from ..errors import UNAVAILABLE, SkerryError, lost

# Methods that have the same effect when they are sent twice.
_REPEATABLE = re.compile(r"/((Get|List|Read|Follow|Watch|Download|Grep|Glob|Diff|Explain)\w*|History|FileHistory|WriteInput|ResizeTerminal)$")
# Methods that are silent for as long as an image takes.
_SLOW = re.compile(r"/(PullImage|UploadImage|(Snapshot|Fork|Resume|Delete)Instance)$")
_SLOW_S = 3600


class Failover:
    """Probes /readyz before a call, so that a hung endpoint never receives it."""

    def __init__(self, context: Context, timeout: float) -> None:
        self._endpoints = [Endpoint(url) for url in context.urls()]
        self._saved_by = context.saved_by
        self._pinned = context.urls() != context.endpoints
        self._first = 0
        options: dict[str, Any] = {"verify": context.tls(), "mounts": direct_mounts(context.urls())}
        self._watchdog = Watchdog(self._endpoints, lambda: httpx.Client(**options))
        self._http = httpx.Client(
            headers={"Authorization": f"Bearer {context.token}", "Connect-Protocol-Version": "1"},
            # Waiting calls hold a connection each; httpx would queue the 101st, and fail it after 5 s.
            limits=httpx.Limits(max_connections=None, max_keepalive_connections=20),
            timeout=httpx.Timeout(timeout, connect=10, pool=None),
            **options,
        )

    def close(self) -> None:
        self._watchdog.close()
        self._http.close()

    def send(self, path: str, kind: str, content: bytes | Iterator[bytes], keyed: bool) -> httpx.Response:
        """Returns a response whose body is unread. keyed: the caller repeats the call if it is lost."""
        safe, left = bool(_REPEATABLE.search(path)), len(self._endpoints)
        while True:
            endpoint, left = self._choose(safe), left - 1
            try:
                return self._send(Flight(endpoint, safe or keyed), path, kind, content)
            except httpx.TransportError as e:
                self._leave(endpoint)
                unsent = isinstance(e, httpx.ConnectError | httpx.ConnectTimeout)
                if self._pinned and unsent and _refused_tls(e):
                    raise SkerryError(f"{endpoint.url}: {UNPROVED}", reason=UNAVAILABLE, code="unavailable", retryable=False) from e
                if left and (safe or unsent):
                    continue
                raise (_unavailable({endpoint: e}) if unsent else lost(words(e))) from e

    def _send(self, flight: Flight, path: str, kind: str, content: bytes | Iterator[bytes]) -> httpx.Response:
        to = flight.endpoint
        request = self._http.build_request("POST", f"{to.url}/{path}", headers={"Content-Type": kind}, content=content, extensions=self._trace(to))
        if _SLOW.search(path):
            request.extensions["timeout"]["read"] = max(_SLOW_S, self._http.timeout.read or 0)
        self._watchdog.begin(flight)
        try:
            response = self._http.send(request, stream=True)
        except BaseException:
            self._watchdog.end(flight)
            raise
        flight.resumable = path.endswith("/FollowExecutionLogs")
        response.stream = _Body(cast(httpx.SyncByteStream, response.stream), flight, self._watchdog, self._leave)
        return response

    def _leave(self, endpoint: Endpoint) -> None:
        """Makes later calls try this endpoint last."""
        if self._endpoints[self._first] is endpoint:
            self._first = (self._first + 1) % len(self._endpoints)

    def _choose(self, safe: bool) -> Endpoint:
        first = self._first
        order = self._endpoints[first:] + self._endpoints[:first]
        if len(order) == 1 or (safe and order[0].silence() < PROBE_S):
            return order[0]
        failures: dict[Endpoint, Exception] = {}
        for timeout in (PROBE_S, LONG_S / len(order)):  # the second round is for a slow network
            if found := self._first_ready(order, timeout, failures):
                self._first = self._endpoints.index(found)
                return found
        raise _unavailable(failures)

    def _first_ready(self, order: list[Endpoint], timeout: float, failures: dict[Endpoint, Exception]) -> Endpoint | None:
        """If none is ready, one that responds is used: it waits for a leader or explains the failure."""
        unready = None
        for endpoint in order:
            try:
                response = self._http.get(f"{endpoint.url}/readyz", timeout=timeout, extensions=self._trace(endpoint))
            except (httpx.RequestError, ssl.SSLError) as e:
                failures[endpoint] = e
                continue
            endpoint.responded()
            if not response.is_server_error:  # a proxy may not route /readyz
                return endpoint
            unready = endpoint
        return unready

    def _trace(self, endpoint: Endpoint) -> dict[str, Any]:
        check_owner = self._saved_by if endpoint.url.startswith("http:") else None

        def trace(event: str, info: dict[str, Any]) -> None:
            if check_owner is not None and event.endswith(".connect_tcp.complete"):
                stream = info["return_value"]
                if problem := _archive.in_place(owner_problem, stream.get_extra_info("server_addr"), stream.get_extra_info("client_addr"), check_owner):
                    stream.close()
                    raise SkerryError(f"{endpoint.url}: {problem}", reason=UNAVAILABLE, code="unavailable", retryable=False)
            if event.endswith((".connect_tcp.complete", ".start_tls.complete")):
                self._watchdog.connected(endpoint, info["return_value"].get_extra_info("socket"))
                read_while_writing(info["return_value"])

        return {"trace": trace}


class _Body(httpx.SyncByteStream):
    """A response body, which is watched until it is closed."""

    def __init__(self, stream: httpx.SyncByteStream, flight: Flight, watchdog: Watchdog, broken: Callable[[Endpoint], None]) -> None:
        self._stream, self._flight, self._watchdog, self._broken = stream, flight, watchdog, broken

    def __iter__(self) -> Iterator[bytes]:
        try:
            for chunk in self._stream:
                self._flight.endpoint.responded()
                yield chunk
        except httpx.TransportError:
            self._broken(self._flight.endpoint)
            raise

    def close(self) -> None:
        self._watchdog.end(self._flight)
        self._stream.close()


def words(e: Exception) -> str:
    return str(e) or type(e).__name__


def _unavailable(failures: dict[Endpoint, Exception]) -> SkerryError:
    text = "; ".join(f"{endpoint.url}: {words(e)}" for endpoint, e in failures.items())
    if all(_caused_by(e, ConnectionRefusedError) and _on_loopback(endpoint.url) for endpoint, e in failures.items()):
        text += "; if this is a cluster of your own, start it with: skerry up, or skerry dev"
    return SkerryError(text, reason=UNAVAILABLE, code="unavailable", retryable=not all(map(_untrusted, failures.values())))


def _refused_tls(e: BaseException | None) -> bool:
    """Whether a server responded to a handshake, but not as the one that was expected."""
    while e is not None and not isinstance(e, ssl.SSLError):
        e = e.__cause__ or e.__context__
    return e is not None and not isinstance(e, ssl.SSLEOFError | ssl.SSLWantReadError)


def _untrusted(e: BaseException | None) -> bool:
    """Whether a certificate is at fault, which a retry does not fix."""
    return _caused_by(e, ssl.SSLCertVerificationError)


def _caused_by(e: BaseException | None, kind: type[BaseException]) -> bool:
    while e is not None and not isinstance(e, kind):
        e = e.__cause__ or e.__context__
    return e is not None
