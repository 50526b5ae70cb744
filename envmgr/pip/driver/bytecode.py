"""Compiles new modules, because commands cannot write to the prefix."""

import os
import pathlib
import subprocess
from typing import List

import prefix
from step import PYTHON, listed

FILES_PER_PROCESS = 12
# The byte code has no time stamp, since commands see other mtimes. Python 3.6 has no such format.
COMPILE = """
import importlib.util, os, py_compile, sys
for file in open(sys.argv[1], encoding="utf-8").read().splitlines():
    if os.path.exists(importlib.util.cache_from_source(file)):
        os.unlink(importlib.util.cache_from_source(file))
    if sys.version_info >= (3, 7) and "/tests/" not in file:
        try:
            py_compile.compile(file, doraise=True, invalidation_mode=py_compile.PycInvalidationMode.UNCHECKED_HASH)
        except (py_compile.PyCompileError, FileNotFoundError):
            pass
"""


def discard(d: prefix.Distribution) -> None:
    """Removes what an earlier version of the package left. Python would not notice that it is stale."""
    for module in (d.path.parent / f for f in prefix.files(d) if f.endswith(".py")):
        for cached in module.parent.glob(f"__pycache__/{module.stem}.*.pyc"):
            cached.unlink()


def update(changed: List[prefix.Distribution]) -> None:
    files = {os.path.join(d.path.parent, f) for d in changed for f in prefix.files(d) if f.endswith(".py") and not f.startswith("..")}
    # uv removes the shared __pycache__ along with any top-level module.
    site = pathlib.Path(prefix.sites()[0])
    compiled = {f.name.partition(".")[0] for f in site.glob("__pycache__/*")}
    files.update(str(f) for f in site.glob("*.py") if f.stem not in compiled)
    count = min(len(os.sched_getaffinity(0)), 8, -(-len(files) // FILES_PER_PROCESS))
    lists = [listed(f"modules{i}.txt", sorted(files)[i::count]) for i in range(count)]
    env = {**os.environ, "PYTHONHASHSEED": "0"}  # for identical files in every build
    processes = [subprocess.Popen([PYTHON, "-S", "-W", "ignore", "-c", COMPILE, file], cwd="/", env=env) for file in lists]
    if [p for p in processes if p.wait() != 0]:
        raise OSError("byte code could not be written")
