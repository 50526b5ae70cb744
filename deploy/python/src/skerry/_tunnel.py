"""One tunnel of HostPortService, with its connections."""

from __future__ import annotations

import asyncio
import contextlib
import socket
import struct
from collections.abc import AsyncIterator, Callable, Mapping
from typing import Any

from . import messages as m
from ._async.link import AsyncLink
from .errors import SkerryError

SERVICE = "skerry.v1.HostPortService/"
Target = tuple[str, int]

_WINDOW = 128 << 10
_READ = 32 << 10
_BATCH = 256 << 10
_MAX_CONNECTIONS = 16384
_HEARTBEAT_S, _READY_S, _DIAL_S, _LAST_WORDS_S = 15, 20, 30, 1
_ONE_WAY = "the tunnel for host ports works in one direction only; if a proxy is in front of the coordinator, turn its buffering of requests off"


class Tunnel:
    """announced gets each notice and each new connection, and returns what to dial for the latter."""

    def __init__(self, link: AsyncLink, announced: Callable[[m.TunnelFrame], Target | None], warn: Callable[[str], None]) -> None:
        self._link, self._announced, self.warn = link, announced, warn
        self._frames: list[dict[str, Any]] = []
        self._queued, self._leaves = asyncio.Event(), False
        self._id: asyncio.Future[str] = asyncio.get_running_loop().create_future()
        self.ready = asyncio.Event()
        self.connections: dict[int, _Connection] = {}

    def send(self, **frame: Any) -> None:
        """The connections' credit limits the queue."""
        self._frames.append(frame)
        self._queued.set()

    def leave(self) -> None:
        self._leaves = True
        self._queued.set()

    async def run(self, runner: str, client_id: str) -> None:
        """Returns or raises when the tunnel has ended."""
        tasks = [asyncio.create_task(part) for part in (self._read(runner, client_id), self._write(runner), self._watch())]
        try:
            done, _ = await asyncio.wait(tasks, return_when=asyncio.FIRST_COMPLETED)
            done.pop().result()
        finally:
            tasks += [connection.task for connection in self.connections.values()]
            for task in tasks:
                task.cancel()
            await asyncio.gather(*tasks, return_exceptions=True)

    async def _watch(self) -> None:
        await asyncio.sleep(_READY_S)
        if self.ready.is_set():
            await asyncio.Event().wait()
        if self._id.done():
            self.warn(_ONE_WAY)

    async def _read(self, runner: str, client_id: str) -> None:
        async for message in self._link.stream(SERVICE + "ReadHostTunnel", {"runner": runner, "clientId": client_id}, m.ReadHostTunnelResponse):
            if not self._id.done():
                self._id.set_result(message.tunnel_id)
            if message.ready:
                self.ready.set()
            for frame in message.frames:
                self._receive(frame)

    def _receive(self, frame: m.TunnelFrame) -> None:
        if connection := self.connections.get(frame.connection):
            connection.receive(frame)
        elif frame.instance_id:
            target = self._announced(frame)
            if target and len(self.connections) < _MAX_CONNECTIONS:
                self.connections[frame.connection] = _Connection(self, frame.connection, target)
            elif not frame.notice:
                self.send(connection=frame.connection, abort=True)

    async def _write(self, runner: str) -> None:
        first = {"runner": runner, "tunnelId": await self._id}
        with contextlib.suppress(SkerryError):  # a refusal also meets the next tunnel
            await self._link.upload(SERVICE + "WriteHostTunnel", self._messages(first), m.WriteHostTunnelResponse)

    async def _messages(self, first: Mapping[str, Any]) -> AsyncIterator[Mapping[str, Any]]:
        yield first
        while not self._leaves:
            beat = asyncio.get_running_loop().call_later(_HEARTBEAT_S, self._queued.set)
            await self._queued.wait()
            beat.cancel()
            self._queued.clear()
            frames, self._frames = self._frames, []
            start = size = 0
            for i, frame in enumerate(frames):
                size += 64 + len(frame.get("data", b""))
                if size > _BATCH:
                    yield {"frames": frames[start:i]}
                    start, size = i, 0
            yield {"frames": frames[start:]}
        yield {"leave": True}


class _Connection:
    """It ends in order only after both directions have. Any other end resets it."""

    def __init__(self, tunnel: Tunnel, number: int, target: Target) -> None:
        self._tunnel, self._number = tunnel, number
        self._inbox: asyncio.Queue[m.TunnelFrame] = asyncio.Queue()
        self._credit, self._owed, self._credited = _WINDOW, 0, asyncio.Event()
        self.task = asyncio.create_task(self._run(target))

    def receive(self, frame: m.TunnelFrame) -> None:
        self._credit += frame.credit
        self._owed += len(frame.data)
        if max(self._owed, self._credit) > _WINDOW:
            raise SkerryError("the runner has exceeded a connection's window", code="internal")
        self._credited.set()
        if frame.data or frame.end or frame.abort:
            self._inbox.put_nowait(frame)
        if frame.abort:
            asyncio.get_running_loop().call_later(_LAST_WORDS_S, self.task.cancel)

    async def _run(self, target: Target) -> None:
        whole = False
        try:
            whole = await self._carry(*await asyncio.wait_for(asyncio.open_connection(*target), _DIAL_S))
        except (OSError, asyncio.TimeoutError) as e:
            self._tunnel.warn(f"a connection to a host port was reset: {e!r}; start a server at {target[0]}:{target[1]}")
        finally:
            del self._tunnel.connections[self._number]
            if not whole:
                self._tunnel.send(connection=self._number, abort=True)

    async def _carry(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> bool:
        writer.transport.set_write_buffer_limits(0)  # drain returns when the kernel has all
        tasks = [asyncio.create_task(self._from_server(reader)), asyncio.create_task(self._to_server(writer))]
        try:
            _reset_on_close(writer, True)
            await asyncio.gather(*tasks)
            _reset_on_close(writer, False)
        except OSError:
            return False
        finally:
            for task in tasks:
                task.cancel()
            writer.transport.abort()
        return True

    async def _from_server(self, reader: asyncio.StreamReader) -> None:
        while data := await reader.read(_READ):
            while self._credit < len(data):
                self._credited.clear()
                await self._credited.wait()
            self._credit -= len(data)
            self._tunnel.send(connection=self._number, data=data)
        self._tunnel.send(connection=self._number, end=True)

    async def _to_server(self, writer: asyncio.StreamWriter) -> None:
        delivered = 0
        while not (frame := await self._inbox.get()).abort:
            writer.write(frame.data)
            await writer.drain()
            if frame.end:
                writer.write_eof()
                return
            delivered += len(frame.data)
            if delivered >= _WINDOW // 4:
                self._owed -= delivered
                self._tunnel.send(connection=self._number, credit=delivered)
                delivered = 0
        raise ConnectionResetError


def _reset_on_close(writer: asyncio.StreamWriter, reset: bool) -> None:
    writer.get_extra_info("socket").setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", reset, 0))
