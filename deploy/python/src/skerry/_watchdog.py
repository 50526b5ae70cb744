"""Ends calls whose endpoint has stopped responding.

A call may legitimately stay silent for a long time, so a thread probes the endpoint
separately. Shutting a socket down wakes a blocking and an awaiting caller alike.
"""

from __future__ import annotations

import contextlib
import socket
import threading
from collections.abc import Callable
from dataclasses import dataclass, field
from time import monotonic
from typing import Any

import httpx

PROBE_S = 0.5
"""Silence after which an endpoint is probed, or the next one is tried."""

SHORT_S = 1.0
"""How long a probe may take while every call in flight can continue elsewhere."""

LONG_S = 10.0
"""How long a probe may take when giving up would fail a call."""


@dataclass(eq=False)
class Endpoint:
    """One coordinator, and the connections to it."""

    url: str
    heard: float = float("-inf")
    sockets: list[Any] = field(default_factory=list)

    def responded(self) -> None:
        self.heard = monotonic()

    def silence(self) -> float:
        return monotonic() - self.heard


@dataclass(eq=False)
class Flight:
    """A call in flight. It is resumable if it is sent again after a break."""

    endpoint: Endpoint
    resumable: bool


class Watchdog:
    """Has a thread for as long as calls are in flight."""

    def __init__(self, endpoints: list[Endpoint], client: Callable[[], httpx.Client]) -> None:
        self._endpoints = endpoints
        self._client = client
        self._closed = threading.Event()
        self._lock = threading.Lock()
        self._flights: set[Flight] = set()
        self._thread: threading.Thread | None = None

    def close(self) -> None:
        self._closed.set()

    def connected(self, endpoint: Endpoint, sock: Any) -> None:
        with self._lock:
            endpoint.sockets = [s for s in (*endpoint.sockets, sock) if s is not None and s.fileno() >= 0]

    def begin(self, flight: Flight) -> None:
        with self._lock:
            self._flights.add(flight)
            if len(self._endpoints) > 1 and not (self._thread and self._thread.is_alive()):
                self._thread = threading.Thread(target=self._run, name="skerry-watchdog", daemon=True)
                self._thread.start()

    def end(self, flight: Flight) -> None:
        self._flights.discard(flight)  # no lock: the garbage collector may call this, by closing a stream

    def _run(self) -> None:
        with contextlib.ExitStack() as opened:
            http: httpx.Client | None = None  # loading certificates is slow, and most calls end before a probe is due
            while busy := self._await_round():
                for endpoint in (e for e in busy if e.silence() >= PROBE_S):
                    http = http or opened.enter_context(self._client())
                    if self._hung(http, endpoint):
                        for sock in endpoint.sockets:
                            _shut_down(sock)

    def _await_round(self) -> set[Endpoint]:
        """The endpoints with calls in flight. If there are none, the thread must end."""
        closed = self._closed.wait(PROBE_S / 5)
        with self._lock:
            busy = set() if closed else {f.endpoint for f in self._flights.copy()}
            if not busy:
                self._thread = None
            return busy

    def _limit(self, endpoint: Endpoint) -> float:
        return SHORT_S if all(f.resumable for f in self._flights.copy() if f.endpoint is endpoint) else LONG_S

    def _hung(self, http: httpx.Client, endpoint: Endpoint) -> bool:
        """Whether the endpoint is silent while another one responds."""
        # A refusal does not count: a coordinator that is shutting down finishes its calls.
        if not isinstance(_probe(http, endpoint, self._limit(endpoint)), httpx.TimeoutException):
            return False
        others = (e for e in self._endpoints if e is not endpoint)
        return any(_probe(http, e, SHORT_S) is None for e in others) and endpoint.silence() >= self._limit(endpoint)


def _probe(http: httpx.Client, endpoint: Endpoint, timeout: float) -> httpx.RequestError | None:
    try:
        http.get(f"{endpoint.url}/readyz", timeout=timeout)
    except httpx.RequestError as e:
        return e
    endpoint.responded()
    return None


def _shut_down(sock: Any) -> None:
    """Works on a duplicate, because TLS and event loops wrap sockets in their own types."""
    fd = sock.fileno()
    with contextlib.suppress(OSError, ValueError), socket.fromfd(fd, sock.family, socket.SOCK_STREAM) as duplicate:
        if sock.fileno() == fd:  # it was not closed in between
            duplicate.shutdown(socket.SHUT_RDWR)
