"""Prints the medians of a run and an exec in milliseconds, and the episodes per minute, through Docker's SDK."""

import io
import statistics
import sys
import tarfile
import time
from concurrent.futures import ThreadPoolExecutor

import docker

image, episodes, *steps = sys.argv[1:]
client = docker.from_env(timeout=600, max_pool_size=32)
archive = io.BytesIO()
with tarfile.open(fileobj=archive, mode="w") as tar:
    tar.add("verify.sh")


def seconds(call):
    time.sleep(0.05)
    began = time.perf_counter()
    call()
    return time.perf_counter() - began


def episode(_):
    box = client.containers.run(image, "sleep 1000", detach=True, network_mode="none")
    box.put_archive("/", archive.getvalue())
    for step in [*steps, "bash /verify.sh"]:
        result = box.exec_run(["bash", "-l", "-c", step])
        assert result.exit_code == 0, result
    box.kill()
    box.remove(force=True)


idle = client.containers.get("idle")
for call in lambda: client.containers.run(image, "true", remove=True, network_mode="none"), lambda: idle.exec_run("true"):
    print(1000 * statistics.median(seconds(call) for _ in range(15)))
with ThreadPoolExecutor(16) as pool:
    print(60 * int(episodes) / seconds(lambda: list(pool.map(episode, range(int(episodes))))))
