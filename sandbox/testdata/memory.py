"""Uses memory as its arguments say, one step each. It fails if it loses a child."""

import ctypes
import mmap
import os
import signal
import subprocess
import sys
import tempfile
import threading
import time
from collections.abc import Callable

UNIT = 32 << 20
MAP_NORESERVE = 0x4000
private: list[mmap.mmap] = []
mapped: list[mmap.mmap] = []
reserved: list[mmap.mmap] = []


def write(memory: mmap.mmap) -> mmap.mmap:
    for offset in range(0, len(memory), mmap.PAGESIZE):
        memory[offset] = 1
    return memory


def read(memory: mmap.mmap) -> int:
    return sum(memory[offset] for offset in range(0, len(memory), mmap.PAGESIZE))


def fill(fd: int) -> int:
    for _ in range(UNIT >> 20):
        os.write(fd, bytes(1 << 20))
    return fd


def map_file(fd: int) -> None:
    mapped.append(mmap.mmap(fd, 0))
    read(mapped[-1])


def map_large_file() -> None:
    fd, name = tempfile.mkstemp(dir=".")
    os.unlink(name)
    os.ftruncate(fd, 5 * UNIT)
    map_file(fd)


def fork(rewrite: bool) -> None:
    ready, report = os.pipe()
    if os.fork() == 0:
        for memory in mapped:
            read(memory)
        for memory in private if rewrite else []:
            write(memory)
        os.write(report, b"x")
        time.sleep(3600)
    os.read(ready, 1)


def fork_and_remap() -> None:
    """The child keeps dropping and mapping the shared pages, so each process's share keeps changing."""
    if os.fork() == 0:
        while True:
            for memory in mapped:
                memory.madvise(mmap.MADV_DONTNEED)
            for memory in mapped:
                read(memory)


def start_threads() -> None:
    for _ in range(200):
        threading.Thread(target=time.sleep, args=(3600,), daemon=True).start()


def linger_in_vfork() -> None:
    """The child waits for a FIFO before its exec."""
    fifo = tempfile.mkdtemp() + "/fifo"
    os.mkfifo(fifo)
    signal.signal(signal.SIGCHLD, signal.SIG_DFL)
    opener = subprocess.Popen(["sh", "-c", "sleep 0.3; : >$0", fifo])
    wait = [(os.POSIX_SPAWN_OPEN, 0, fifo, os.O_RDONLY, 0)]
    os.waitpid(os.posix_spawnp("true", ["true"], os.environ, file_actions=wait), 0)
    opener.wait()
    signal.signal(signal.SIGCHLD, lambda *_: os._exit(1))


def leave_main_thread(rest: list[str]) -> None:
    threading.Thread(target=run, args=(rest,)).start()
    ctypes.CDLL(None).pthread_exit(0)


STEPS: dict[str, Callable[[], object]] = {
    "private": lambda: private.append(write(mmap.mmap(-1, UNIT, mmap.MAP_PRIVATE))),
    "shared": lambda: mapped.append(write(mmap.mmap(-1, UNIT))),
    "tmp": lambda: os.close(fill(tempfile.mkstemp(dir="/tmp")[0])),
    "mapped-shm": lambda: map_file(fill(tempfile.mkstemp(dir="/dev/shm")[0])),
    "memfd": lambda: fill(os.memfd_create("test")),
    "mapped-memfd": lambda: map_file(fill(os.memfd_create("test"))),
    "reserve": lambda: reserved.append(mmap.mmap(-1, 8 << 30, mmap.MAP_PRIVATE | MAP_NORESERVE)),
    "threads": start_threads,
    "file": map_large_file,
    "fork": lambda: fork(rewrite=False),
    "fork-and-write": lambda: fork(rewrite=True),
    "fork-and-remap": fork_and_remap,
    "vfork": linger_in_vfork,
    "pause": lambda: time.sleep(0.3),
    "stay": lambda: time.sleep(3600),
}


def run(steps: list[str]) -> None:
    for i, step in enumerate(steps):
        if step == "no-main-thread":
            leave_main_thread(steps[i + 1 :])
        STEPS[step]()
    os._exit(0)


signal.signal(signal.SIGCHLD, lambda *_: os._exit(1))
run(sys.argv[1:])
