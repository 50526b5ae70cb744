"""Serves ports of this host to instances. It has a thread of its own, so a caller may block."""

from __future__ import annotations

import asyncio
import dataclasses
import logging
import secrets
import threading
from collections.abc import Mapping, Sequence

from . import messages as m
from ._async.link import AsyncLink
from ._tunnel import SERVICE, Target, Tunnel
from .context import Context
from .errors import SkerryError
from .patience import PAUSE_S, Patience

Ports = Sequence[int] | Mapping[int, int | Target]

_SILENCE_S, _WAIT_S = 60, 5
_MAX_WARNINGS = 1000
_REFUSALS = ("not_found", "permission_denied", "unauthenticated", "failed_precondition", "already_exists", "invalid_argument", "data_loss")


def targets_of(ports: Ports) -> dict[int, Target]:
    """What to dial for each port that an instance connects to."""
    remedy = 'use integers in 1..65535, as in [8000], {8000: 9000} or {8000: ("gateway.example", 9000)}'
    if isinstance(ports, str | bytes) or not isinstance(ports, Mapping | Sequence):
        raise ValueError(f"host_ports: {ports!r} is no list or mapping; {remedy}")
    targets = {}
    for port, target in (ports if isinstance(ports, Mapping) else {port: port for port in ports}).items():
        match port, ("localhost", target) if isinstance(target, int) else target:
            case int(), (str(host), int(local)) if host and 0 < port < 65536 and 0 < local < 65536:
                targets[port] = (host, local)
            case _:
                raise ValueError(f"host_ports: cannot forward {port!r} to {target!r}; {remedy}")
    return targets


@dataclasses.dataclass
class _Member:
    targets: dict[int, Target] = dataclasses.field(default_factory=dict)
    runner: str = ""
    claiming: asyncio.Lock = dataclasses.field(default_factory=asyncio.Lock)


class HostPorts:
    """The thread starts with the first instance. All methods block."""

    def __init__(self, context: Context) -> None:
        self._context, self._lock = context, threading.Lock()
        self._running: tuple[asyncio.AbstractEventLoop, threading.Thread, _Server] | None = None

    def serve(self, instance: str, targets: dict[int, Target]) -> None:
        with self._lock:
            if not self._running:
                loop = asyncio.new_event_loop()
                thread = threading.Thread(target=loop.run_forever, name="skerry-host-ports", daemon=True)
                self._running = loop, thread, _Server(AsyncLink(self._context, _SILENCE_S))
                thread.start()
            loop, _, server = self._running
            served = asyncio.run_coroutine_threadsafe(server.serve(instance, targets), loop)
        served.result()

    def used(self) -> bool:
        return self._running is not None

    def close(self) -> None:
        with self._lock:
            running, self._running = self._running, None
        if running:
            loop, thread, server = running
            asyncio.run_coroutine_threadsafe(server.close(), loop).result()
            loop.call_soon_threadsafe(loop.stop)
            thread.join()
            loop.close()


class _Server:
    """It dials only the targets that it was given for an instance, whatever a runner sends."""

    def __init__(self, link: AsyncLink) -> None:
        self._link, self._id, self._closing = link, secrets.token_hex(16), False
        self._members: dict[str, _Member] = {}
        self._keepers: dict[str, asyncio.Task[None]] = {}
        self._tunnels: dict[str, Tunnel] = {}
        self._warned: set[str] = set()

    async def serve(self, instance: str, targets: dict[int, Target]) -> None:
        member, patience = self._members.setdefault(instance, _Member()), Patience()
        before, member.targets = member.targets, targets
        while True:
            try:
                return await self._claim(instance, member)
            except SkerryError as e:
                if not patience.bears(e):
                    member.targets = before if targets else targets
                    raise
            await asyncio.sleep(PAUSE_S)

    async def _claim(self, instance: str, member: _Member) -> None:
        async with member.claiming:
            request = {"instanceId": instance, "clientId": self._id, "hostPorts": list(member.targets)}
            runner = member.runner = (await self._link.call(SERVICE + "ClaimHostPorts", request, m.ClaimHostPortsResponse)).runner
        if member.targets and (runner not in self._keepers or self._keepers[runner].done()):
            self._keepers[runner] = asyncio.create_task(self._keep(runner))

    def _members_on(self, runner: str) -> dict[str, _Member]:
        return {instance: member for instance, member in self._members.items() if member.runner == runner and member.targets}

    async def _keep(self, runner: str) -> None:
        while self._members_on(runner) and not self._closing:
            tunnel = self._tunnels[runner] = Tunnel(self._link, lambda frame: self._announced(runner, frame), self._warn)
            claims = asyncio.create_task(self._claim_again(runner, tunnel))
            try:
                await tunnel.run(runner, self._id)
            except SkerryError as e:
                if self._refused(e):
                    return
            finally:
                claims.cancel()
                del self._tunnels[runner]
            await asyncio.sleep(0 if self._closing else PAUSE_S)

    async def _claim_again(self, runner: str, tunnel: Tunnel) -> None:
        """The runner's daemon may have restarted."""
        await tunnel.ready.wait()
        for instance, member in self._members_on(runner).items():
            while instance in self._members and not self._closing:
                try:
                    await self._claim(instance, member)
                    break
                except SkerryError as e:
                    if self._refused(e):
                        self._members.pop(instance, None)
                    else:
                        await asyncio.sleep(PAUSE_S)

    def _refused(self, error: SkerryError) -> bool:
        """Whether a repetition would fail too. It warns, unless the instance or its runner is gone."""
        refused = error.code in _REFUSALS and not error.retryable
        if refused and error.code != "not_found":
            self._warn(f"host ports are not served: {error}")
        return refused

    def _announced(self, runner: str, frame: m.TunnelFrame) -> Target | None:
        member = self._members.get(frame.instance_id)
        if not member:
            return None
        if frame.notice == "gone" and member.runner == runner:
            del self._members[frame.instance_id]
        elif frame.notice == "closed_port" and frame.port not in member.targets:
            self._warn(f"a connection to host port {frame.port} was refused, because that port is not forwarded; add it to host_ports")
        elif frame.notice == "too_many":
            self._warn(f"instance {frame.instance_id} has reached its limit of connections to host ports, so further ones were reset; reuse or close them")
        return None if frame.notice else member.targets.get(frame.port)

    def _warn(self, text: str) -> None:
        if text not in self._warned and len(self._warned) < _MAX_WARNINGS:
            self._warned.add(text)
            logging.getLogger("skerry").warning("%s", text)

    async def close(self) -> None:
        self._closing = True
        for tunnel in self._tunnels.values():
            tunnel.leave()
        if self._keepers:
            await asyncio.wait(self._keepers.values(), timeout=_WAIT_S)
        others = asyncio.all_tasks() - {asyncio.current_task()}
        for task in others:
            task.cancel()
        await asyncio.gather(*others, return_exceptions=True)
        await self._link.aclose()
        await asyncio.get_running_loop().shutdown_asyncgens()
