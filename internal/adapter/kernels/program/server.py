"""Holds an instance's Jupyter kernels, and serves one request per loopback connection.

A request is a line of JSON. The response is one too, and the events of an execution follow it.
An instance can outlive an upgrade of its clients, so fields are only ever added.
"""

from __future__ import annotations

import asyncio
import contextlib
import errno
import json
import os
import socket
import sys
import uuid
from typing import Any

import kernel
import languages

MAX_REQUEST = 32 << 20
MAX_EVENT = 32 << 20
KEEPALIVE_S = 5


class Connection:
    """Sends lines to a client, and drops them once it has left."""

    def __init__(self, writer: asyncio.StreamWriter) -> None:
        self.writer = writer
        self.draining = asyncio.Lock()

    async def send(self, message: dict[str, Any]) -> None:
        try:
            line = json.dumps(message, allow_nan=False)
        except ValueError:
            line = json.dumps(json.loads(json.dumps(message), parse_constant=lambda _: None))
        if len(line) > MAX_EVENT:
            line = json.dumps(kernel.output("stderr", "an output of over 32 MiB was left out; write it to a file\n"))
        if not self.writer.is_closing():
            self.writer.write(line.encode() + b"\n")
            with contextlib.suppress(OSError):
                async with self.draining:
                    await self.writer.drain()

    async def keep_alive(self) -> None:
        while True:
            await asyncio.sleep(KEEPALIVE_S)
            await self.send({"type": "keepalive"})


class Server:
    """Has the contexts by id. The id of a language's default context is that language."""

    def __init__(self, cwd: str) -> None:
        self.cwd = cwd
        self.contexts: dict[str, kernel.Context] = {}

    def find(self, name: str) -> kernel.Context:
        if name not in self.contexts and name in languages.installed():
            self.contexts[name] = kernel.Context(name, name, self.cwd)
        if name not in self.contexts:
            raise languages.RefusedError(f"context {name[:100]!r} not found; contexts end when their sandbox stops, so create it again", 404)
        return self.contexts[name]

    def select(self, request: dict[str, Any]) -> kernel.Context:
        if request.get("context"):
            return self.find(request["context"])
        language = languages.normalize(request.get("language"))
        if language not in self.contexts:
            languages.spec(language)
        return self.find(language)

    async def manage(self, request: dict[str, Any]) -> list[kernel.Context]:
        if request["action"] == "list":
            defaults = [self.find(language) for language in languages.installed()]
            return defaults + [c for c in self.contexts.values() if c not in defaults]
        if request["action"] == "create":
            cwd = os.path.normpath(os.path.join(self.cwd, os.path.expanduser(request.get("cwd") or ".")))
            context = kernel.Context(str(uuid.uuid4()), languages.normalize(request.get("language")), cwd)
            await context.start()
            self.contexts[context.id] = context
            return [context]
        context = self.select(request)
        if request["action"] == "remove":
            del self.contexts[context.id]
            context.removed = True
        await context.stop()
        return []

    async def execute(self, request: dict[str, Any], reader: asyncio.StreamReader, to: Connection) -> None:
        context = self.select(request)
        variables = languages.variables(context.language, request.get("env") or {})
        await context.start()
        await to.send({})
        left = asyncio.ensure_future(reader.read(1))
        alive = asyncio.ensure_future(to.keep_alive())
        try:
            await context.execute(request.get("code", ""), variables, to.send, left.done)
        finally:
            left.cancel()
            alive.cancel()
        await to.send({"type": "end_of_execution"})

    async def serve(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        to = Connection(writer)
        try:
            request = json.loads(await reader.readline())
            if peer_user(writer) not in (0, os.getuid()):
                raise languages.RefusedError("the kernels belong to another user of this instance", 403)
            if request["action"] == "execute":
                await self.execute(request, reader, to)
            else:
                await to.send({"contexts": [{"id": c.id, "language": c.language, "cwd": c.cwd} for c in await self.manage(request)]})
        except languages.RefusedError as e:
            await to.send({"status": e.status, "message": str(e)})
        except Exception as e:
            await to.send({"status": 500, "message": f"the kernel server failed: {e!r:.500}"})
        finally:
            writer.close()


def peer_user(writer: asyncio.StreamWriter) -> int | None:
    """Returns the owner of the client's socket, because all users of the instance can connect."""
    ends = [f"0100007F:{writer.get_extra_info(end)[1]:04X}" for end in ("peername", "sockname")]
    with open("/proc/net/tcp") as sockets:
        for row in map(str.split, sockets):
            if row[1:3] == ends and row[9] != "0":  # a closed socket has no inode, and shows root
                return int(row[7])
    return None


async def serve(listener: socket.socket, cwd: str) -> None:
    server = await asyncio.start_server(Server(cwd).serve, sock=listener, limit=MAX_REQUEST)
    await server.serve_forever()


def main(port: str, cwd: str) -> None:
    """Returns in the parent process once the port accepts connections."""
    try:
        listener = socket.create_server(("127.0.0.1", int(port)))
    except OSError as e:
        if e.errno == errno.EADDRINUSE:  # a concurrent call has started it
            return
        raise
    if os.fork() == 0:
        os.setsid()
        for stream in (sys.stdin, sys.stdout, sys.stderr):
            os.dup2(os.open(os.devnull, os.O_RDWR), stream.fileno())
        asyncio.run(serve(listener, cwd))
