"""A context: one Jupyter kernel, whose messages become events in the form of E2B's interpreter."""

from __future__ import annotations

import asyncio
import contextlib
import os
import queue
import re
import shutil
import tempfile
import time
from collections.abc import Awaitable, Callable
from typing import Any

import languages
import zmq  # type: ignore[import-not-found]
from jupyter_client.kernelspec import KernelSpecManager  # type: ignore[import-not-found]
from jupyter_client.manager import AsyncKernelManager  # type: ignore[import-not-found]

START_S = 120
POLL_S = 0.2
INTERRUPT_EVERY_S = 3
COLOR = re.compile(r"\x1b\[[0-9;]*m")
FORMATS = {
    "text/plain": "text",
    "text/html": "html",
    "text/markdown": "markdown",
    "text/latex": "latex",
    "image/svg+xml": "svg",
    "image/png": "png",
    "image/jpeg": "jpeg",
    "application/pdf": "pdf",
    "application/json": "json",
    "application/javascript": "javascript",
    "e2b/data": "data",
    "e2b/chart": "chart",
}


def output(stream: str, text: str) -> dict[str, Any]:
    return {"type": stream, "text": text, "timestamp": time.time_ns()}


def error(name: str, value: str, traceback: str = "") -> dict[str, Any]:
    return {"type": "error", "name": name, "value": COLOR.sub("", value), "traceback": COLOR.sub("", traceback)}


def event(kind: str, content: dict[str, Any]) -> dict[str, Any] | None:
    if kind == "execute_input":
        return {"type": "number_of_executions", "execution_count": content["execution_count"]}
    if kind == "stream" and content["text"]:
        return output(content["name"], content["text"])
    if kind == "error":
        return error(content["ename"], content["evalue"], "\n".join(content["traceback"]))
    if kind in ("execute_result", "display_data", "update_display_data") and content["data"]:
        data = content["data"]
        result = {FORMATS[mime]: value for mime, value in data.items() if mime in FORMATS}
        text = result.get("text")
        if isinstance(text, str) and len(text) > 1 and text[0] == text[-1] and text[0] in "'\"":
            result["text"] = text[1:-1]  # E2B's clients expect a string without its quotes
        extra = {mime: value for mime, value in data.items() if mime not in FORMATS}
        return {"type": "result", "is_main_result": kind == "execute_result", **result, "extra": extra or None}
    return None


class DiedError(Exception):
    """The kernel's process has ended."""


async def discard(_: dict[str, Any]) -> None:
    pass


class Kernel:
    """A kernel's process and the connection to it."""

    def __init__(self, language: str) -> None:
        spec, specs = languages.spec(language), KernelSpecManager()
        specs.get_kernel_spec = lambda _: spec
        self.directory = tempfile.mkdtemp(prefix="skerry-kernel-")
        self.manager = AsyncKernelManager(kernel_spec_manager=specs, connection_file=self.directory + "/connection.json")
        self.client: Any = None
        self.stopped = False

    async def start(self, cwd: str) -> None:
        with open(self.directory + "/log", "ab") as log:
            await self.manager.start_kernel(cwd=cwd, stdout=log, stderr=log)
        self.client = self.manager.client()
        self.client.context.setsockopt(zmq.RCVHWM, 0)  # a full queue would drop output
        self.client.start_channels(hb=False, stdin=False)
        await self.client.wait_for_ready(START_S)

    def log(self) -> str:
        with contextlib.suppress(OSError), open(self.directory + "/log", "rb") as log:
            log.seek(max(0, os.path.getsize(log.name) - 1000))
            return log.read().decode(errors="replace").strip()
        return ""

    async def alive(self) -> bool:
        return not self.stopped and bool(await self.manager.is_alive())

    async def kill(self) -> None:
        self.stopped = True
        if self.manager.has_kernel:
            await self.manager.shutdown_kernel(now=True)
        shutil.rmtree(self.directory, ignore_errors=True)

    def disconnect(self) -> None:
        if self.client:
            self.client.stop_channels()

    async def run(self, code: str, send: Callable[[dict[str, Any]], Awaitable[None]] = discard, left: Callable[[], bool] = bool) -> None:
        """Returns when the kernel is idle. It interrupts the code once the client has left."""
        quiet = send is discard
        request = self.client.execute(code, silent=quiet, store_history=not quiet, allow_stdin=False, stop_on_error=False)
        began, interrupted = False, 0.0
        while True:
            if self.stopped:
                raise DiedError
            if began and left() and time.monotonic() > interrupted + INTERRUPT_EVERY_S:
                interrupted = time.monotonic()
                await self.manager.interrupt_kernel()
            try:
                message = await self.client.get_iopub_msg(timeout=POLL_S)
            except queue.Empty:
                if not await self.alive():
                    raise DiedError from None
                continue
            if message["parent_header"].get("msg_id") != request:
                continue
            began = True
            if message["content"].get("execution_state") == "idle":
                break
            if found := event(message["msg_type"], message["content"]):
                await send(found)
            await asyncio.sleep(0)  # endless output must not starve other requests
        while await self.client.shell_channel.msg_ready():  # replies repeat what the events had
            await self.client.get_shell_msg()


class Context:
    """Runs code in order. Its kernel starts on first use, and again after it has ended."""

    def __init__(self, name: str, language: str, cwd: str) -> None:
        self.id, self.language, self.cwd = name, language, cwd
        self.removed = False
        self.kernel: Kernel | None = None
        self.changing, self.running = asyncio.Lock(), asyncio.Lock()
        self.lost = False

    async def start(self) -> Kernel:
        async with self.changing:
            if self.removed:
                raise languages.RefusedError("the context was removed", 404)
            if self.kernel and await self.kernel.alive():
                return self.kernel
            self.lost = self.kernel is not None
            await self.release()
            if not os.path.isdir(self.cwd) or not os.access(self.cwd, os.X_OK):
                raise languages.RefusedError(f"cwd: {self.cwd[:500]!r} is not a directory that the sandbox's user can enter; create it, or choose another")
            kernel = self.kernel = Kernel(self.language)
            try:
                await kernel.start(self.cwd)
                if code := languages.setup(self.language):
                    await kernel.run(code)
            except (OSError, RuntimeError, DiedError) as e:
                log = kernel.log()
                await self.release()
                raise languages.RefusedError(f"the {self.language} kernel did not start: {e}\n{log}") from e
            return kernel

    async def release(self) -> None:
        kernel, self.kernel = self.kernel, None
        if kernel:
            await kernel.kill()
            # An execution notices the end within POLL_S, and needs the channels until then.
            asyncio.get_running_loop().call_later(10 * POLL_S, kernel.disconnect)

    async def stop(self) -> None:
        async with self.changing:
            await self.release()

    async def execute(self, code: str, variables: tuple[str, str], send: Callable[[dict[str, Any]], Awaitable[None]], left: Callable[[], bool]) -> None:
        async with self.running:
            if left():
                return
            try:
                kernel = await self.start()
            except languages.RefusedError as e:
                await send(error("KernelError", str(e)))
                return
            if self.lost:
                self.lost = False
                await send(output("stderr", "the kernel had ended and was started again, so its variables are lost\n"))
            try:
                if variables[0]:
                    await kernel.run(variables[0])
                await kernel.run(code, send, left)
                if variables[1]:
                    await kernel.run(variables[1])
            except DiedError:
                why = "the context was restarted or removed" if kernel.stopped else "the kernel ended, for example because it ran out of memory"
                await send(error("KernelDied", why + "; its variables are lost", kernel.log()))
                if self.kernel is kernel:
                    await self.stop()
