"""All services, called on real daemons: a coordinator, and the runners one, which
has chips, and two."""

from __future__ import annotations

import asyncio
import os
import subprocess
import sys
import tempfile
import unittest
from pathlib import Path
from unittest import mock

import skerry
from skerry import ArtifactSelector, RunOptions, TransferMapping, WorkspaceSelector

ONE, TWO = WorkspaceSelector(runner="one"), WorkspaceSelector(runner="two")


class Calls(unittest.TestCase):
    def setUp(self) -> None:
        self.client = skerry.Client()
        self.addCleanup(self.client.close)
        folder = tempfile.TemporaryDirectory()
        self.addCleanup(folder.cleanup)
        self.folder = Path(folder.name)

    def refused(self, reason: str, field: str, call: object, **arguments: object) -> None:
        with self.assertRaises(skerry.SkerryError) as caught:
            call(**arguments)  # type: ignore[operator]
        self.assertEqual((caught.exception.reason, caught.exception.field), (reason, field))

    def test_a_command_that_outlasts_a_wait(self) -> None:
        with mock.patch("skerry._sync.client._WAIT_MS", 200):
            done = self.client.run("sleep 1; echo $1 $A; echo e >&2; exit 3", "you", options=RunOptions(env={"A": "b"}, runner="one"))
        self.assertEqual((done.state, done.verdict.exit_code, done.stdout.text, done.stderr.text), ("failed", 3, "you b\n", "e\n"))

    def test_cancel(self) -> None:
        started = self.client.executions.run_shell(command="sleep 300", options=RunOptions(background=True, runner="one")).execution
        self.client.executions.cancel_execution(execution_id=started.id, reason="tried")
        self.assertEqual(self.client.wait(started).verdict.kind, "cancelled")

    def test_work_beside_a_job(self) -> None:
        options = RunOptions(background=True, runner="one")
        job = self.client.executions.run_shell(command="echo step > beside.log; echo ready; sleep 300", options=options).execution
        self.addCleanup(self.client.executions.cancel_execution, execution_id=job.id)
        next(page for page in self.client.follow(job.id) if page.records)
        self.assertIn(job.id, self.client.files.list_files(workspace=ONE).running_executions)
        self.client.download("beside.log", self.folder / "log", workspace=ONE, live=True)
        self.client.upload(self.folder / "log", "beside.copy", workspace=ONE, concurrent=True)
        done = self.client.run("cat beside.copy; rm beside.*", options=RunOptions(concurrent=True, runner="one"))
        self.assertEqual((done.stdout.text, done.overlapping), ("step\n", (job.id,)))

    def test_files(self) -> None:
        files = self.client.files
        files.write_file(workspace=ONE, path="f/a.txt", text="one\ntwo\n")
        self.assertEqual(files.edit_file(workspace=ONE, path="f/a.txt", old_string="two", new_string="2").replacements, 1)
        self.assertEqual(files.read_file(workspace=ONE, path="f/a.txt", offset=2).text, "2\n")
        self.assertEqual([f.path for f in files.list_files(workspace=ONE, path="f").files], ["f/a.txt"])
        self.assertEqual([(m.path, m.line) for m in files.grep_files(workspace=ONE, pattern="ONE", path="f").matches], [("f/a.txt", 1)])
        self.assertEqual(files.glob_files(workspace=ONE, pattern="f/*.txt").total, 1)
        self.assertEqual(files.get_file_provenance(workspace=ONE, path="f/a.txt").source, "edit")
        self.refused("ALREADY_EXISTS", "path", files.write_file, workspace=ONE, path="f/a.txt", text="")
        self.refused("PATH_OUTSIDE_WORKSPACE", "path", files.read_file, path="../x")

    def test_upload_and_download(self) -> None:
        here, back = self.folder / "here", self.folder / "back"
        here.write_bytes(os.urandom(3_000_000))
        here.chmod(0o755)
        self.assertEqual(self.client.upload(here, "big", workspace=ONE).bytes_written, 3_000_000)
        self.refused("ALREADY_EXISTS", "path", self.client.upload, source=here, path="big", workspace=ONE)
        self.client.download("big", back, workspace=ONE)
        self.assertEqual((back.read_bytes(), back.stat().st_mode & 0o777), (here.read_bytes(), 0o755))
        self.refused("NOT_FOUND", "path", self.client.download, path="none", target=back, workspace=ONE)
        self.assertEqual(sorted(p.name for p in self.folder.iterdir()), ["back", "here"])

    def test_environment(self) -> None:
        wheel = Path(os.environ["SKERRY_TEST_WHEEL"])
        self.client.upload(wheel, wheel.name, workspace=ONE)
        made = self.client.environments.create_environment(runner="one", name="science", language="python")
        self.assertEqual(self.client.wait(made.revision).state, "ready")
        env = made.environment.id
        more = self.client.environments.install_packages(environment_id=env, packages=["./" + wheel.name])
        self.assertEqual([p.name for p in self.client.wait(more.revision).packages], ["alpha"])
        self.assertEqual(self.client.run("python -c 'import alpha; print(alpha.VALUE)'", options=RunOptions(environment_id=env)).stdout.text, "1.0\n")

    def test_npu_job(self) -> None:
        job = self.client.wait(self.client.npu.submit_job(runner="one", workload_id="npu.smoke_test").job)
        self.assertEqual((job.state, len(job.execution.devices)), ("succeeded", 1))
        self.assertFalse(self.client.npu.get_job_result(job_id=job.id).truncated)

    def test_transfer(self) -> None:
        self.client.files.write_file(workspace=ONE, path="t/a", text="moved")
        self.client.run("true", options=RunOptions(runner="two"))
        at = {w.runner: w.id for w in self.client.transfers.list_transfer_workspaces().workspaces}
        started = self.client.transfers.start_transfer(source=at["one"], target=at["two"], mappings=[TransferMapping(source="t", target="got")])
        self.assertEqual(self.client.wait(started.transfer).counts.completed, 2)
        self.assertEqual(self.client.files.read_file(workspace=TWO, path="got/a").text, "moved")

    def test_timers_and_inbox(self) -> None:
        later = self.client.timers.create_timer(after_ms=3_600_000, message="later").timer
        self.client.timers.create_timer(after_ms=1, message="now")
        for page in self.client.follow_inbox():
            if any(e.text == "now" for e in page.entries):
                break
        self.assertIn(later, self.client.timers.list_timers().timers)
        self.client.timers.cancel_timer(timer_id=later.id)

    def test_artifacts(self) -> None:
        self.client.files.write_file(workspace=ONE, path="shared.txt", text="one\ntwo\n", if_exists="overwrite")
        declared = self.client.artifacts.declare_artifacts(workspace=ONE, paths=["shared.txt", "none"]).results
        self.assertEqual([bool(d.problem) for d in declared], [False, True])
        named = ArtifactSelector(id=declared[0].artifact.id)
        self.assertIn("shared.txt", [a.name for a in self.client.artifacts.list_artifacts().artifacts])
        self.assertEqual(self.client.artifacts.read_artifact(artifact=named, offset=2).text, "two\n")
        self.client.artifacts.copy_artifact(artifact=named, workspace=TWO, path="copied.txt", if_exists="overwrite")
        self.assertEqual(self.client.files.read_file(workspace=TWO, path="copied.txt").text, "one\ntwo\n")

    def test_outputs(self) -> None:
        ref = self.client.outputs.save_output(workspace=ONE, text="hay needle hay").ref
        self.assertEqual(self.client.outputs.read_output(ref=ref, query="needle", context_chars=0).matches[0].text, "needle")

    def test_examples(self) -> None:
        examples = Path(__file__).parents[1] / "examples"
        sequences = self.folder / "sequences.fasta"
        sequences.write_text(">one\nMKV\nK\n")
        for example, argument, output in (("analysis.py", str(sequences), "3 kinds of residues\n"), ("many.py", "4", "4: 10\n")):
            done = subprocess.run([sys.executable, examples / example, argument], cwd=self.folder, capture_output=True, text=True, check=True)
            self.assertEqual(done.stdout, output)
        self.assertEqual((self.folder / "counts.txt").read_text(), "K 2\nM 1\nV 1\n")


class Awaited(unittest.IsolatedAsyncioTestCase):
    async def test_many_at_once(self) -> None:
        async with skerry.AsyncClient() as client:
            done = await asyncio.gather(*(client.run("echo $1", str(i), options=RunOptions(runner="one")) for i in range(5)))
            self.assertEqual([e.stdout.text for e in done], [f"{i}\n" for i in range(5)])
            pages = [page async for page in client.follow(done[0].id)]
            self.assertEqual(b"".join(r.data for page in pages for r in page.records), b"0\n")
            with tempfile.TemporaryDirectory() as folder:
                source = Path(folder, "x")
                source.write_text("awaited")
                await client.upload(source, "x", workspace=ONE)
                await client.download("x", source, workspace=ONE)
                self.assertEqual(source.read_text(), "awaited")


if __name__ == "__main__":
    unittest.main()
