"""Keeps byte code valid without time stamps, which a stored prefix does not preserve.

The driver calls refresh, which runs this file with the environment's Python.
"""

import contextlib
import importlib.util
import os
import py_compile
import struct
import subprocess
import sys
import tempfile
from typing import List

UNCHECKED_HASH = struct.pack("<I", 1)
FILES_PER_WORKER = 50
MAX_WORKERS = 8


def changed_sources(directory: str, since_ns: int) -> List[str]:
    """Lists the modules written since a time, and deletes the byte code of removed ones."""
    found = []
    entries = {entry.name: entry for entry in os.scandir(directory)}
    for name, entry in entries.items():
        if not entry.is_dir(follow_symlinks=False):
            if name.endswith(".py") and entry.stat(follow_symlinks=False).st_ctime_ns >= since_ns:
                found.append(entry.path)
        elif name != "__pycache__":
            found += changed_sources(entry.path, since_ns)
        else:
            for code in os.listdir(entry.path):
                if code.endswith(".pyc") and code.rsplit(".", 3 if ".opt-" in code else 2)[0] + ".py" not in entries:
                    os.unlink(os.path.join(entry.path, code))
            with contextlib.suppress(OSError):
                os.rmdir(entry.path)
    if all(entry.is_dir(follow_symlinks=False) for entry in entries.values()) and not directory.endswith("/site-packages"):
        with contextlib.suppress(OSError):  # Python would import an empty directory as a package
            os.rmdir(directory)
    return found


def reuse(source: str, cached: str) -> bool:
    """Reports whether cached matches source, and replaces its time stamp with a hash."""
    with open(source, "rb") as f:
        digest, stat = importlib.util.source_hash(f.read()), os.fstat(f.fileno())
    with open(cached, "rb") as f:
        header = f.read(16)
    magic = importlib.util.MAGIC_NUMBER
    if header == magic + struct.pack("<III", 0, int(stat.st_mtime) & 0xFFFFFFFF, stat.st_size):
        with open(cached, "r+b") as out:
            out.write(magic + UNCHECKED_HASH + digest)
        return True
    return header[:4] == magic and header[8:] == digest


def update(source: str) -> None:
    cached = importlib.util.cache_from_source(source)
    with contextlib.suppress(OSError):
        if reuse(source, cached):
            return
        os.unlink(cached)
    if "/tests/" in source:  # rarely imported
        return
    with contextlib.suppress(OSError, py_compile.PyCompileError):  # packages ship templates and Python 2 files
        py_compile.compile(source, cached, doraise=True, invalidation_mode=py_compile.PycInvalidationMode.UNCHECKED_HASH)


def refresh(python: str, sources: List[str]) -> None:
    cpus = int(os.environ.get("PYTHON_CPU_COUNT") or len(os.sched_getaffinity(0)))
    count = min(cpus, MAX_WORKERS, -(-len(sources) // FILES_PER_WORKER))
    workers = []
    for i in range(count):
        with tempfile.TemporaryFile() as names:
            names.write(os.fsencode("\0".join(sorted(sources)[i::count])))
            names.seek(0)
            # A fixed hash seed makes the output reproducible.
            workers.append(subprocess.Popen([python, "-BS", "-Wignore", __file__], stdin=names, env={"PYTHONHASHSEED": "0", "LC_ALL": "C.UTF-8"}))
    failed = [worker.returncode for worker in workers if worker.wait()]
    if failed:
        raise RuntimeError(f"compiling byte code failed with exit code {failed[0]}")


if __name__ == "__main__":
    for path in os.fsdecode(sys.stdin.buffer.read()).split("\0"):
        update(path)
