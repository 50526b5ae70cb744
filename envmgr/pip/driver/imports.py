"""Tests that a package's modules can be imported."""

import subprocess
from typing import Dict, Iterator, List

import prefix
from options import NO_DEPS
from specs import Spec
from step import PYTHON

SECONDS = 300
# Top-level modules that packages include by mistake.
BY_MISTAKE = {"benchmark", "benchmarks", "doc", "docs", "example", "examples", "script", "scripts", "test", "tests"}


def modules(d: prefix.Distribution) -> List[str]:
    """The module with the package's name, or else all public ones."""
    tops = set((d.read_text("top_level.txt") or "").split())
    tops.update(f.partition("/" if "/" in f else ".")[0] for f in prefix.files(d) if f.endswith((".py", ".so")))
    tops = {t for t in tops if t.isidentifier()}
    same = {t for t in tops if prefix.normal(t) == prefix.name_of(d)}
    return sorted(same or {t for t in tops if not t.startswith("_") and t not in BY_MISTAKE})


def failure(module: str) -> str:
    argv = [PYTHON, "-I", "-B", "-c", "import sys; __import__(sys.argv[1])", module]
    try:
        run = subprocess.run(argv, cwd="/tmp", stdin=subprocess.DEVNULL, stdout=subprocess.DEVNULL, stderr=subprocess.PIPE, check=False, timeout=SECONDS)
    except subprocess.TimeoutExpired:
        return f"took more than {SECONDS} seconds"
    if run.returncode == 0:
        return ""
    return run.stderr.decode(errors="replace").rstrip(" \n^~").rpartition("\n")[2][:500] or f"exit code {run.returncode}"


def may_lack_modules(d: prefix.Distribution) -> bool:
    """Whether d depends on an editable project, whose code a step cannot see, or on a package without its dependencies."""
    rest, pending = {prefix.name_of(other): other for other in prefix.installed() if other.path != d.path}, [d]
    while pending:
        pending += [rest.pop(need.name) for need in map(Spec, pending.pop().requires) if need.name in rest]
        if any(prefix.editable(other) or NO_DEPS in other.options for other in pending):
            return True
    return False


def problems(d: prefix.Distribution, names: List[str]) -> Iterator[Dict[str, str]]:
    remedy = "if it needs something that the check lacks, such as a device, repeat with skip_import"
    for module in [] if NO_DEPS in d.options else names:
        why = failure(module)
        if why and not (why.startswith("ModuleNotFoundError") and may_lack_modules(d)):
            yield {"package": prefix.name_of(d), "detail": f"module {module} can't be imported: {why}", "remedy": remedy}
