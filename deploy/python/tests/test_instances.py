"""Instances on real daemons, and archives from a hostile one."""

from __future__ import annotations

import asyncio
import contextlib
import io
import os
import tarfile
import tempfile
import unittest
import warnings
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from unittest import mock

import skerry
from skerry import _archive


class Instances(unittest.TestCase):
    def setUp(self) -> None:
        stack = contextlib.ExitStack()
        self.addCleanup(stack.close)
        self.client = stack.enter_context(skerry.Client())
        self.folder = Path(stack.enter_context(tempfile.TemporaryDirectory()))
        self.box = stack.enter_context(self.client.start_instance(timeout=600, env={"A": "a"}, labels={"test": self.id()}))

    def test_exec(self) -> None:
        done = self.box.exec("echo $A $B $PWD; printf 'x\\ry\\377' >&2; exit 3", "/tmp", {"B": "b"})
        self.assertEqual((done.exit_code, done.stdout, done.stderr_bytes), (3, "a b /tmp\n", b"x\ry\xff"))
        self.assertEqual(self.box.exec("seq 100000").stdout, "".join(f"{n}\n" for n in range(1, 100001)))
        self.assertEqual(self.box.exec("wc -c <<'END'\n" + "x" * 30000 + "\nEND").stdout, "30001\n")
        self.assertEqual(self.box.exec("kill -TERM $$").exit_code, 143)
        self.assertEqual(self.box.exec(["printf", "%s|", "a b", "$A"]).stdout, "a b|$A|")
        with self.assertRaisesRegex(TypeError, "non-empty list"):
            self.box.exec([])
        with self.assertRaisesRegex(skerry.SkerryError, "npu"):
            self.box.run("true", npu=100_000)
        late = self.box.exec("echo begun; sleep 300", timeout=0.5)
        self.assertEqual((late.timed_out, late.exit_code, late.stdout), (True, 137, "begun\n"))

    def test_exec_returns_more_than_the_log_keeps(self) -> None:
        done = self.box.exec("head -c 50000000 /dev/zero")
        self.assertEqual((done.exit_code, len(done.stdout_bytes), done.dropped_bytes), (0, 50_000_000, 0))

    def test_exec_takes_the_tail_after_its_limit(self) -> None:
        with mock.patch("skerry._sync.instance._MAX_OUTPUT", 1000):
            self.assertEqual(self.box.exec("seq 200000").stdout, "".join(f"{n}\n" for n in range(1, 200001)))

    def test_exec_that_is_cut_off(self) -> None:
        with ThreadPoolExecutor() as pool:
            running = pool.submit(self.box.exec, "trap 'exit 0' TERM; sleep 600 & touch /tmp/up; wait")
            self.box.run("until [ -e /tmp/up ]; do sleep 0.02; done")
            self.box.stop()
        done = running.result()
        self.assertEqual((done.exit_code, done.execution.verdict.reason), (137, "INSTANCE_NOT_RUNNING"))

    def test_files(self) -> None:
        big, source = os.urandom(1_200_000), self.folder / "source"
        (source / "empty").mkdir(parents=True)
        (source / "big").write_bytes(big)
        (source / "big").chmod(0o755)
        (source / "link").symlink_to("big")
        self.box.upload(source, "/tmp/a/b")
        self.box.write("/tmp/a/b/text", "é")
        self.assertEqual([f.name for f in self.box.list_files("/tmp/a/b")], ["big", "empty", "link", "text"])
        self.box.download("/tmp/a/b", copy := self.folder / "new" / "copy")
        self.assertEqual(((copy / "link").read_bytes(), (copy / "text").read_bytes(), (copy / "empty").is_dir()), (big, "é".encode(), True))
        self.box.upload(copy / "big", "/tmp/one")
        self.box.download("/tmp/one", self.folder / "one")
        self.assertEqual((self.box.read("/tmp/one"), (self.folder / "one").stat().st_mode & 0o100), (big, 0o100))
        with self.assertRaises(skerry.SkerryError) as caught:
            self.box.download("/tmp/missing", self.folder / "one")
        self.assertEqual((caught.exception.reason, (self.folder / "one").read_bytes()), ("NOT_FOUND", big))

    def test_lifecycle(self) -> None:
        box, before = self.box, self.box.record.expires
        box.write("/tmp/kept", "1")
        box.renew(1200)
        self.assertNotEqual(box.record.expires, before)
        for change, state in ((box.pause, "paused"), (box.resume, "running"), (box.stop, "stopped"), (box.resume, "running")):
            change()
            self.assertEqual(box.record.state, state)
        with box.fork()[0] as fork, self.client.start_instance(box.snapshot().id) as copy:
            self.assertEqual((fork.read("/tmp/kept"), copy.read("/tmp/kept")), (b"1", b"1"))
            self.assertEqual({found.id for found in self.client.list_instances({"test": self.id()})}, {box.id, fork.id})
        self.assertEqual([found.id for found in self.client.list_instances({"test": self.id()})], [box.id])

    def test_cancelling_exec_cancels_the_command(self) -> None:
        async def cancelled() -> str:
            async with skerry.AsyncClient() as client:
                box = await client.instance(self.box.id)
                follow, waiting = client.follow, asyncio.Queue[skerry.messages.Execution]()

                def observed(execution_id: str) -> object:
                    waiting.put_nowait(skerry.messages.Execution(id=execution_id, state="running"))
                    return follow(execution_id)

                client.follow = observed  # type: ignore[assignment]
                task = asyncio.create_task(box.exec("sleep 300"))
                started = await waiting.get()
                task.cancel()
                await asyncio.wait([task])
                return (await client.wait(started)).verdict.kind

        self.assertEqual(asyncio.run(cancelled()), "cancelled")


class Archives(unittest.TestCase):
    def test_nothing_is_written_outside(self) -> None:
        link, folder, file, hard = tarfile.SYMTYPE, tarfile.DIRTYPE, tarfile.REGTYPE, tarfile.LNKTYPE
        for entries in (
            [("../victim", file, "")],
            [("{root}/victim", file, "")],
            [("l", link, ".."), ("l/victim", file, "")],
            [("l", link, ".."), ("l", folder, ""), ("l/victim", file, "")],
            [("d", folder, ""), ("d", link, ".."), ("d/victim", file, "")],
            [("l", link, "../victim"), ("l", file, "")],
            [("h", hard, "../victim")],
            [("f", file, ""), ("f", link, "../victim"), ("h", hard, "f")],
        ):
            with self.subTest(entries), tempfile.TemporaryDirectory() as root, warnings.catch_warnings():
                warnings.simplefilter("ignore")
                (victim := Path(root, "victim")).write_text("mine")
                with tarfile.open(fileobj=(data := io.BytesIO()), mode="w") as archive:
                    for name, kind, target in entries:
                        entry = tarfile.TarInfo(name.format(root=root))
                        entry.type, entry.linkname = kind, target
                        archive.addfile(entry)
                data.seek(0)
                with contextlib.suppress(OSError, skerry.SkerryError):
                    _archive.unpack(data, root + "/out")
                self.assertEqual((victim.read_text(), victim.stat().st_nlink, sorted(os.listdir(root))), ("mine", 1, ["out", "victim"]))
