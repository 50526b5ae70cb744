"""The calls of SWE-bench's harness, through Docker's SDK."""

import io
import os
import tarfile

import docker


def status(call):
    try:
        call()
    except docker.errors.APIError as error:
        return error.status_code
    return None


client = docker.from_env(timeout=300)
image = os.environ["IMAGE"]
assert status(lambda: client.images.get(image)) == 404
assert client.containers.run(image, "echo pulled", remove=True) == b"pulled\n"

box = client.containers.create(image, "tail -f /dev/null", name="task", cap_add=["SYS_ADMIN"], detach=True)
assert status(lambda: client.containers.create(image, "true", name="task")) == 409
assert status(lambda: box.exec_run("true")) == 409
archive = io.BytesIO()
with tarfile.open(fileobj=archive, mode="w") as tar:
    tar.addfile(tarfile.TarInfo("patch"))
assert box.put_archive("/etc", archive.getvalue())
box.start()
assert box.exec_run("sh -c 'ls patch; echo e >&2; exit 2'", workdir="/etc", demux=True) == (2, (b"patch\n", b"e\n"))

slow = client.api.exec_create(box.id, "sh -c 'echo up; exec sleep 1000'")["Id"]
output = client.api.exec_start(slow, stream=True)
assert next(output) == b"up\n"
box.exec_run(f"kill -TERM {client.api.exec_inspect(slow)['Pid']}", detach=True)
assert list(output) == []
assert client.api.exec_inspect(slow)["ExitCode"] == 143
assert status(lambda: client.api.exec_start(slow)) == 409

assert [c.name for c in client.containers.list(all=True)] == ["task"]
box.remove(force=True)
assert status(lambda: client.containers.get("task")) == 404
