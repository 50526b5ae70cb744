"""Runs episodes until the file "enough" exists, while the test kills the listener and the daemons."""

import itertools
import sys
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import docker
import requests

BROKEN = (requests.ConnectionError, requests.exceptions.ChunkedEncodingError, ConnectionError)
breaks = []


def again(call, *args, done=None, **options):
    """Repeats a call whose connection broke. A repetition may get the status done."""
    for attempt in range(2000):
        try:
            return call(*args, **options)
        except BROKEN as error:
            breaks.append(error)
            time.sleep(0.1)
        except docker.errors.APIError as error:
            if attempt == 0 or error.status_code != done:
                raise
            return None
    raise TimeoutError(call)


def confirmed(api, name, step):
    """Runs a step at most once. Only the listener's end may keep its result from the client."""
    run = again(api.exec_create, name, ["sh", "-c", f"echo {step} >>/out/log; echo {step}"])
    try:
        output, state = api.exec_start(run), api.exec_inspect(run)
    except (*BROKEN, docker.errors.NotFound) as error:
        breaks.append(error)
        return False
    assert (output.decode(), state["ExitCode"]) == (f"{step}\n", 0), (output, state)
    return True


def episode(api, name):
    out = Path(name).absolute()
    host = api.create_host_config(binds=[f"{out}:/out"])
    main = ["sh", "-c", "echo main >>/out/log; echo up; exec sleep 1000"]
    again(api.create_container, "box:1", main, name=name, host_config=host, done=409)
    again(api.start, name)
    steps = {f"step{i}" for i in range(4) if confirmed(api, name, f"step{i}")}
    while again(api.logs, name) != b"up\n":
        time.sleep(0.1)
    again(api.stop, name)
    assert again(api.wait, name) == {"StatusCode": 137}
    lines = (out / "log").read_text().split()
    assert len(lines) == len(set(lines)) and steps | {"main"} <= set(lines), (name, lines, steps)
    again(api.remove_container, name, done=404)
    out.with_suffix(".done").touch()


def work(worker):
    api = docker.APIClient(**docker.utils.kwargs_from_env(), version="1.44", timeout=300)
    try:
        for number in itertools.takewhile(lambda _: not Path("enough").exists(), itertools.count()):
            episode(api, f"episode-{worker}-{number}")
    finally:
        Path("enough").touch()


workers = int(sys.argv[1])
with ThreadPoolExecutor(workers) as pool:
    list(pool.map(work, range(workers)))
assert breaks, "no kill met a call"
