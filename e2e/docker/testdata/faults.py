"""Usage: faults.py docker|e2b CASE, under that wrapper. See faults_test.go."""

import io
import json
import os
import subprocess
import sys
import tarfile
import time
from concurrent.futures import ThreadPoolExecutor

DATA = os.urandom(3 << 20)
UNTIL_GO = "touch /tmp/up; until [ -e /tmp/go ]; do sleep 0.1; done; echo result; exit 3"


class Container:
    """It keeps the SDK's default timeout."""

    def __init__(self, task="7", **options):
        import docker  # noqa: PLC0415 (each SDK has its own environment)

        self.error = docker.errors.APIError
        self.box = docker.from_env(**options).containers.run("own", "sleep 1000", detach=True, labels={"task": task})

    def labels(self):
        return self.box.labels

    def run(self, script):
        code, output = self.box.exec_run(["sh", "-c", script])
        return code, output.decode()

    def put(self, name):
        archive, entry = io.BytesIO(), tarfile.TarInfo(name)
        entry.size = len(DATA)
        with tarfile.open(fileobj=archive, mode="w") as tar:
            tar.addfile(entry, io.BytesIO(DATA))
        self.box.put_archive("/tmp", archive.getvalue())

    def get(self, name):
        parts, _ = self.box.get_archive("/tmp/" + name)
        with tarfile.open(fileobj=io.BytesIO(b"".join(parts))) as tar:
            return tar.extractfile(name).read()

    def remove(self):
        self.box.logs()
        self.box.remove(force=True)

    def result(self):
        return self.box.wait()


class Sandbox:
    """This SDK's timeouts limit a whole call, so they must cover an outage."""

    def __init__(self, timeout=600, task="7"):
        import e2b  # noqa: PLC0415 (each SDK has its own environment)

        self.error, self.exited = e2b.SandboxException, e2b.CommandExitException
        self.box = e2b.Sandbox.create("own", timeout=900, request_timeout=timeout, metadata={"task": task})

    def labels(self):
        return self.box.get_info().metadata

    def run(self, script):
        try:
            return 0, self.box.commands.run(script, timeout=600).stdout
        except self.exited as e:
            return e.exit_code, e.stdout

    def put(self, name):
        self.box.files.write("/tmp/" + name, DATA)

    def get(self, name):
        return self.box.files.read("/tmp/" + name, format="bytes")

    def remove(self):
        assert self.box.kill()

    def result(self):
        assert not self.box.is_running()
        return self.get("reward")


def begin(box, script):
    running = pool.submit(box.run, script)
    box.run("until [ -e /tmp/up ]; do sleep 0.1; done")
    print("ready")
    return running


def labels():
    assert Box().labels() == {"task": "7"}
    command = ["skerry", "instance", "list", "--json", "--label", "skerry.run=" + os.environ["SKERRY_RUN"]]
    (instance,) = json.loads(subprocess.check_output(command))["instances"]
    assert instance["spec"]["labels"].items() >= {"task": "7", "skerry.image": "own"}.items(), instance


def abandon():
    assert pool.submit(Box, timeout=15, task="other").exception()
    print("gave up")
    while not os.path.exists("free"):
        time.sleep(0.05)
    Box().remove()  # an abandoned one would have taken the only place


def drain():
    box = Box()
    running = begin(box, "trap 'echo reward=0; exit 0' TERM; touch /tmp/up; sleep 1000 & wait")
    running.exception()
    while '"running"' in subprocess.check_output(["skerry", "instance", "list", "--json"], text=True):
        time.sleep(0.1)
    for call in running.result, box.result, lambda: box.run("true"):
        error = pool.submit(call).exception()
        assert type(error) is box.error, repr(error)
        assert "fault of the cluster (drain)" in str(error), error
        print(error)


def outage():
    box, spare = Box(), Box()
    box.put("before")
    running = begin(box, UNTIL_GO)
    while not os.path.exists("away"):
        time.sleep(0.05)
    created, read, removed = pool.submit(Box), pool.submit(box.get, "before"), pool.submit(spare.remove)
    once = pool.submit(box.run, "echo once >>/tmp/log; cat /tmp/log")
    box.put("go")
    assert running.result() == (3, "result\n")
    assert once.result() == (0, "once\n")
    assert read.result() == box.get("go") == DATA
    assert created.result().run("echo new") == (0, "new\n")
    removed.result()


print("began")
Box = {"docker": Container, "e2b": Sandbox}[sys.argv[1]]
pool = ThreadPoolExecutor(8)
globals()[sys.argv[2]]()
print("passed")
