"""Usage: episodes.py docker|e2b LANE, under that wrapper. See campaign_test.go.

Each line of standard input has an episode's number and image. Each line of output has its result.
"""

import io
import json
import os
import sys
import tarfile
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

PATIENCE = 900
# Like a benchmark's script, this turns any failure of its test into a reward of 0.
SCRIPT = """cd $DIR; echo ran >>out
if dd if=/dev/zero bs=16M count=1 2>/dev/null | (sleep 1; wc -c) | grep -qx 16777216 && sleep 0.3 && grep -q expected /data/answer &&
  { [ ! -e /data/check ] || bash /data/check; } && cat in >>out
then echo reward=1; else echo reward=0; fi; exit $CODE"""


def by_exec(name, image, code):
    import docker  # noqa: PLC0415 (each SDK has its own environment)

    client = docker.from_env(timeout=PATIENCE)
    try:
        box = client.containers.run(image, "sleep 3000", name=name, detach=True)
        archive, entry = io.BytesIO(), tarfile.TarInfo("in")
        entry.size = len(name)
        with tarfile.open(fileobj=archive, mode="w") as tar:
            tar.addfile(entry, io.BytesIO(name.encode()))
        box.put_archive("/tmp", archive.getvalue())
        status, output = box.exec_run(["sh", "-c", SCRIPT], environment={"DIR": "/tmp", "CODE": code})
        with tarfile.open(fileobj=io.BytesIO(b"".join(box.get_archive("/tmp/out")[0]))) as tar:
            return status, output.decode(), tar.extractfile("out").read().decode()
    finally:
        client.api.remove_container(name, force=True)


def by_main_process(name, image, code):
    import docker  # noqa: PLC0415 (each SDK has its own environment)

    client, files = docker.from_env(timeout=PATIENCE), Path("binds", name).absolute()
    files.mkdir(parents=True)
    (files / "in").write_text(name)
    try:
        variables = {"DIR": "/work", "CODE": code}
        box = client.containers.run(image, ["sh", "-c", SCRIPT], name=name, detach=True, volumes=[f"{files}:/work"], environment=variables)
        return box.wait()["StatusCode"], box.logs().decode(), (files / "out").read_text()
    finally:
        client.api.remove_container(name, force=True)


def in_sandbox(name, image, code):
    import e2b  # noqa: PLC0415 (each SDK has its own environment)

    with e2b.Sandbox.create(image, timeout=PATIENCE, request_timeout=PATIENCE, metadata={"episode": name}) as box:
        box.files.write("/tmp/in", name)
        try:
            done = box.commands.run(SCRIPT, envs={"DIR": "/tmp", "CODE": str(code)}, timeout=PATIENCE)
        except e2b.CommandExitException as failed:
            done = failed
        return done.exit_code, done.stdout, box.files.read("/tmp/out")


def episode(line):
    number, image = line.split()
    name, code = f"{sys.argv[2]}-{number}", int(number) % 3
    run = in_sandbox if sys.argv[1] == "e2b" else (by_exec, by_main_process)[int(number) % 2]
    result = {"Name": name, "Code": code}
    try:
        got = run(name, image, code)
        if got != (code, "reward=1\n", "ran\n" + name):
            result["Wrong"] = repr(got)
    except Exception as e:
        result["Error"] = f"{type(e).__name__}: {e} {e.__context__ or ''}"[:2000]
    result["Ended"] = time.time_ns()
    os.write(1, json.dumps(result).encode() + b"\n")


with ThreadPoolExecutor(5) as pool:
    for request in sys.stdin:
        pool.submit(episode, request)
