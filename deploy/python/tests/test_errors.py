"""Whose fault an error is, and refusals that arrive during an upload."""

from __future__ import annotations

import asyncio
import contextlib
import copy
import inspect
import itertools
import os
import pickle
import re
import socket
import ssl
import struct
import tempfile
import unittest
from collections.abc import AsyncIterator, Callable
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any
from unittest import mock

import skerry
from between import Between
from skerry import _archive, result
from skerry import messages as m
from skerry.errors import from_connect


class Owners(unittest.TestCase):
    def raised(self, call: Callable[..., object], *args: Any, **kwargs: Any) -> tuple[type, str]:
        with self.assertRaises(skerry.SkerryError) as caught:
            call(*args, **kwargs)
        return type(caught.exception), caught.exception.cause

    def test_every_reason_that_a_daemon_causes_is_the_clusters(self) -> None:
        table = (Path(__file__).parents[3] / "docs/reference/errors.md").read_text()
        rows = re.findall(r"^\| `([A-Z_]+)` \| ([a-z_, ]+) \|", table, re.MULTILINE)
        self.assertGreater(len(rows), 50)
        for reason, codes in rows:
            for code in codes.split(", "):
                error = skerry.SkerryError("", reason=reason, code=code, retryable=True)
                if code in ("unavailable", "internal", "data_loss", "unknown") and reason not in ("PORT_CLOSED", "WORKSPACE_BUSY"):
                    self.assertIsInstance(error, skerry.ClusterError, reason)
                elif code == "resource_exhausted":
                    self.assertIsInstance(error, skerry.LimitError, reason)
                elif code == "invalid_argument":
                    self.assertIsInstance(error, skerry.CallerError, reason)

    def test_a_full_runner_is_not_the_callers_limit(self) -> None:
        self.assertIsInstance(skerry.SkerryError("the runner's disk is full", reason="LIMIT_EXCEEDED"), skerry.ClusterError)
        self.assertIsInstance(skerry.SkerryError("", reason="LIMIT_EXCEEDED", limit="1 bytes kept free on the runner's disk"), skerry.ClusterError)
        self.assertIsInstance(from_connect({"code": "unavailable"}), skerry.ClusterError)

    def test_pickling_keeps_the_class_and_the_fields(self) -> None:
        for error in (skerry.SkerryError("a"), result.cluster_fault("it", "drain", "b"), skerry.SkerryError("c", reason="NOT_FOUND", owner="task")):
            for again in (pickle.loads(pickle.dumps(error)), copy.copy(error)):
                self.assertEqual((type(again), vars(again), str(again)), (type(error), vars(error), str(error)))

    def test_verdicts(self) -> None:
        for verdict, want in (
            (m.Verdict(kind="start_failed", owner="cluster", cause="runner_error"), (skerry.ClusterError, "runner_error")),
            (m.Verdict(kind="exited", exit_code=0, owner="cluster", cause="host_disk"), (skerry.ClusterError, "host_disk")),
            (m.Verdict(kind="lost"), (skerry.ClusterError, "")),
            (m.Verdict(kind="start_failed"), (skerry.TaskError, "")),
        ):
            self.assertEqual(self.raised(result.exit_code, m.Execution(verdict=verdict)), want)

    def test_what_cannot_start_is_the_tasks(self) -> None:
        with skerry.Client() as client, client.start_instance() as box:
            for arguments in ({"cwd": "/missing"}, {"cwd": "/etc/passwd"}, {"user": "missing"}):
                self.assertEqual(self.raised(box.exec, "true", **arguments), (skerry.TaskError, "start_failed"))
            for program in ("missing", "/etc/passwd"):
                self.assertEqual(self.raised(client.start_instance, main=m.MainProcess(entrypoint=[program])), (skerry.TaskError, "start_failed"))
            self.assertEqual(self.raised(box.read, "/missing"), (skerry.CallerError, ""))

    def test_a_call_to_an_ended_instance_has_the_owner_of_its_end(self) -> None:
        with skerry.Client() as client, client.start_instance() as box:
            box.stop()
            self.assertEqual(self.raised(box.exec, "true"), (skerry.CallerError, "requested"))
            drained = m.GetInstanceResponse(instance=box.record.__replace__(end_owner="cluster", end_cause="drain"))
            with mock.patch.object(client.instances, "get_instance", return_value=drained):
                self.assertEqual(self.raised(box.exec, "true"), (skerry.ClusterError, "drain"))
                self.assertEqual(self.raised(box.write, "/tmp/a", ""), (skerry.ClusterError, "drain"))
            box.delete()
            history = m.ListInstanceHistoryResponse(records=[m.InstanceRecord(fault=m.InstanceFault(cause="pilot_ended"))])
            with mock.patch.object(client.instancehistorys, "list_instance_history", return_value=history):
                self.assertEqual(self.raised(box.read, "/tmp/a"), (skerry.ClusterError, "pilot_ended"))


class StoppedCluster(unittest.TestCase):
    def test_a_closed_port_on_this_host_names_the_remedy(self) -> None:
        async def awaited(endpoint: str) -> None:
            async with skerry.AsyncClient(endpoint=endpoint, token="t") as client:
                await client.files.read_file(path="a")

        remedy = "start it with: skerry up"
        with socket.socket() as one, socket.socket() as two:
            for closed in (one, two):
                closed.bind(("127.0.0.1", 0))  # without listen, so that it refuses
            urls = [f"https://127.0.0.1:{closed.getsockname()[1]}" for closed in (one, two)]
            for endpoint in (urls[0], ",".join(urls)):
                with self.subTest(endpoint):
                    with skerry.Client(endpoint=endpoint, token="t") as client, self.assertRaisesRegex(skerry.ClusterError, remedy):
                        client.files.read_file(path="a")
                    with self.assertRaisesRegex(skerry.ClusterError, remedy):
                        asyncio.run(awaited(endpoint))


class Arguments(unittest.TestCase):
    def test_typed_and_other_fields_reach_the_instance(self) -> None:
        self.assertLessEqual({"memory", "cpus", "user", "workdir"}, inspect.signature(skerry.Client.start_instance).parameters.keys())
        with skerry.Client() as client, client.start_instance(workdir="/tmp", on_timeout="delete", hostname="h", ephemeral=True) as box:
            spec = box.record.spec
            self.assertEqual((spec.workdir, spec.on_timeout, spec.hostname, spec.ephemeral), ("/tmp", "delete", "h", True))

    def test_image_names(self) -> None:
        for file, name in {"a/My_App-1.2.SIF": "my_app-1.2", "nvidia+cuda+12.sqsh": "nvidia-cuda-12", "_a__b.simg": "a-b", "a.tar": "", ".sif": ""}.items():
            self.assertEqual(_archive.image_name(file), name)


class RefusedUploads(unittest.TestCase):
    """The file is larger than the buffers of a connection, so each refusal arrives while it is being sent."""

    def setUp(self) -> None:
        self.stack = contextlib.ExitStack()
        self.addCleanup(self.stack.close)
        self.file = Path(self.stack.enter_context(tempfile.TemporaryDirectory())) / "junk"
        self.file.write_bytes(b"junk" * (8 << 20))
        self.box = self.stack.enter_context(self.stack.enter_context(skerry.Client()).start_instance())

    async def reasons(self, client: Any) -> list[str]:
        async def result_of(value: Any) -> Any:
            return await value if inspect.isawaitable(value) else value

        box, found = await result_of(client.instance(self.box.id)), []
        calls: list[Callable[[], object]] = [
            lambda: client.load_image(self.file),
            lambda: client.upload(self.file, "../outside"),
            lambda: box.upload(self.file, "/etc/passwd/a"),
            lambda: client.files.write_file(path="a", data=self.file.read_bytes()),
        ]
        for call in calls:
            with self.assertRaises(skerry.SkerryError) as caught:
                await result_of(call())
            found.append(caught.exception.reason)
        await result_of(box.write("/tmp/good", b"a" * 3_000_000))
        self.assertEqual((await result_of(box.stat("/tmp/good"))).size, 3_000_000)
        return found

    def check(self, **where: Any) -> None:
        async def both() -> None:
            want = ["INVALID_ARGUMENT", "PATH_OUTSIDE_WORKSPACE", "NOT_A_FILE", "LIMIT_EXCEEDED"]
            with skerry.Client(**where) as blocking:
                self.assertEqual(await self.reasons(blocking), want)
            async with skerry.AsyncClient(**where) as client:
                self.assertEqual(await self.reasons(client), want)

        asyncio.run(both())

    def test_plain(self) -> None:
        self.check()

    def test_tls(self) -> None:
        certificate = os.environ["SKERRY_TEST_CERTIFICATE"], os.environ["SKERRY_TEST_KEY"]
        relay = self.stack.enter_context(Between(os.environ["SKERRY_ENDPOINT"], certificate))
        self.check(endpoint=relay.endpoint, token=os.environ["SKERRY_TOKEN"], ca_file=certificate[0])


class AwaitedUploads(unittest.IsolatedAsyncioTestCase):
    """The server is a socket, so that the test decides when it responds."""

    @contextlib.asynccontextmanager
    async def connected(self, scheme: str) -> AsyncIterator[tuple[skerry.AsyncClient, Callable[[], socket.socket]]]:
        """Gives a client, and a function that blocks until the server has its first request's headers."""
        certificate = os.environ["SKERRY_TEST_CERTIFICATE"]

        def accept() -> socket.socket:
            peer = listener.accept()[0]
            peer.settimeout(60)
            peer.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            if scheme == "https":
                tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
                tls.load_cert_chain(certificate, os.environ["SKERRY_TEST_KEY"])
                peer = tls.wrap_socket(peer, server_side=True)
            self.addCleanup(peer.close)
            peer.recv(1 << 10)
            return peer

        with socket.create_server(("127.0.0.1", 0)) as listener, ThreadPoolExecutor() as pool:
            listener.settimeout(60)
            async with skerry.AsyncClient(f"{scheme}://127.0.0.1:{listener.getsockname()[1]}", token="any", ca_file=certificate) as client:
                yield client, pool.submit(accept).result

    async def refusal(self, scheme: str, size: int) -> str:
        """The server responds and resets the connection between two writes, while the event loop cannot run."""
        body = b'{"code": "unauthenticated"}'

        async def messages(*_: Any) -> AsyncIterator[dict[str, bytes]]:
            yield {"data": b"first"}
            with server() as peer:
                peer.sendall(b"HTTP/1.1 401 Unauthorized\r\nContent-Length: %d\r\n\r\n" % len(body))
                peer.sendall(body)
                peer.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))
            for _count in range(100):
                yield {"data": bytes(size)}
            self.assertLess(size, 1 << 10, "a large upload was read to its end")

        async with self.connected(scheme) as (client, server):
            with mock.patch("skerry._async.client.messages_of", messages), self.assertRaises(skerry.SkerryError) as caught:
                await client.load_image(__file__)
        return caught.exception.reason

    async def test_a_reset_does_not_discard_the_response(self) -> None:
        for scheme, size in itertools.product(("http", "https"), (10, 512 << 10)):
            with self.subTest(scheme=scheme, size=size):
                self.assertEqual(await self.refusal(scheme, size), "UNAUTHENTICATED")

    async def test_a_cancelled_upload_leaves_nothing_running(self) -> None:
        async def messages(*_: Any) -> AsyncIterator[dict[str, bytes]]:
            yield {"data": bytes(32 << 20)}  # more than a connection buffers

        for scheme in ("http", "https"):
            async with self.connected(scheme) as (client, server):
                with self.subTest(scheme=scheme), mock.patch("skerry._async.client.messages_of", messages):
                    upload = asyncio.create_task(client.load_image(__file__))
                    peer = await asyncio.to_thread(server)
                    await asyncio.to_thread(peer.recv, 1)
                    upload.cancel()
                    await asyncio.wait(asyncio.all_tasks() - {asyncio.current_task()}, timeout=20)
                    self.assertEqual(asyncio.all_tasks(), {asyncio.current_task()})
