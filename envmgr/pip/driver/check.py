"""The checking step: verifies the read-only prefix against all specs."""

import os
import subprocess
import sys
from typing import Any, Dict, Iterator, List, Set, Tuple

import direct
import imports
import layers  # type: ignore[import-not-found]
import ownpip
import prefix
import specs
from options import NO_DEPS
from step import CONFLICT, PLAN, PREFIX, PYTHON

Found = Dict[str, prefix.Distribution]
Problems = Iterator[Dict[str, str]]


def run() -> Dict[str, Any]:
    own: Found = {}
    problems = []
    lower = {d.path for d in layers.distributions(PREFIX, prefix.CONDA)[0]}
    for d in (d for d in prefix.installed() if d.path not in lower):
        name = prefix.name_of(d)
        if not name or not d.version:
            problems.append({"package": d.path.name, "detail": "its metadata is incomplete"})
            continue
        if name in own or name in prefix.BELOW:
            problems.append({"package": name, "detail": "is installed twice"})
        own[name] = d
        problems += missing_files(d)
    found, wanted = {**prefix.BELOW, **own}, direct.all_specs(list(own.values()))
    problems += missing_dependencies([(name, "") for name in own] + [(s.name, extra) for s in wanted for extra in s.extras], found)
    if PLAN["operation"] == "uninstall":
        problems += [{"package": s.name, "detail": "is still installed"} for s in specs.planned("packages") if s.name in own]
    else:
        wanted += [s for s in specs.planned("packages") if s.name] + [s for s in specs.planned("constraints") if s.name in found]
        problems += import_failures(found)
    problems += unsatisfied(wanted, found)
    packages = [layers.package(r) for r in prefix.CONDA.values()] + [prefix.package(d) for d in own.values()]
    return {"problems": problems, "packages": packages, "platform": platform(), "tools": tools(found)}


def missing_files(d: prefix.Distribution) -> Problems:
    files, site = prefix.files(d), str(d.path.parent)
    if not files and (d.read_text("direct_url.json") or d.read_text("WHEEL")):
        yield {"package": prefix.name_of(d), "detail": "has no list of its files (RECORD)"}
    paths = ((f, f if f.startswith("/") else f"{site}/{f}") for f in files if not f.endswith(".pyc"))
    lost = [f for f, path in paths if not os.access(path, os.F_OK) and not os.path.islink(path)]
    if lost:
        yield {"package": prefix.name_of(d), "detail": f"{len(lost)} of its files are missing, such as {lost[0]}"}


def missing_dependencies(pending: List[Tuple[str, str]], found: Found) -> Problems:
    """Checks the dependencies of each package and extra."""
    seen: Set[Tuple[str, str]] = set()
    while pending:
        name, extra = pending.pop()
        if (name, extra) in seen or name not in found or NO_DEPS in found[name].options:
            continue
        seen.add((name, extra))
        for need in map(specs.Spec, found[name].requires):
            try:
                satisfied = need.name in found and need.accepts(found[need.name].version)
                if not need.name or (satisfied and not extra) or not need.applies(extra) or (extra and need.applies()):
                    continue
            except ValueError:  # invalid metadata of an old package, which installers ignore too
                continue
            if satisfied:
                pending += [(need.name, e) for e in need.extras]
            elif need.name in found:
                yield {"package": name, "detail": f"needs {need.name}{need.versions}, but {found[need.name].version} is installed", "remedy": CONFLICT}
            else:
                add = f"add {need.name}, or --no-deps; a list with hashes must name every dependency"
                remedy = f"uninstall {name} too" if PLAN["operation"] == "uninstall" else add
                yield {"package": name, "detail": f"needs {need.name}, which is not installed", "remedy": remedy}


def unsatisfied(wanted: List[specs.Spec], found: Found) -> Problems:
    for s in {s.text: s for s in wanted}.values():
        if s.name not in found:
            yield {"package": s.name, "detail": "was requested, but is not installed"}
        elif not s.accepts(found[s.name].version):
            yield {"package": s.name, "detail": f"is version {found[s.name].version}, not {s.versions}", "remedy": CONFLICT}


def import_failures(found: Found) -> Problems:
    """Imports what this change named. The making step has imported editable projects."""
    if PLAN.get("skip_import"):
        return
    for name in sorted({s.name for s in specs.planned("packages") + direct.requests(list(found.values()))}.intersection(found)):
        if not prefix.editable(found[name]):
            yield from imports.problems(found[name], imports.modules(found[name]))


def platform() -> Dict[str, str]:
    out = {"os": os.uname().sysname.lower(), "arch": os.uname().machine, "libc": layers.libc(), "version": prefix.markers()["python_full_version"]}
    if (PREFIX / "pyvenv.cfg").exists():
        out["interpreter"] = os.path.realpath(PYTHON)
    return out


def tools(found: Found) -> Dict[str, str]:
    wheel, out = ownpip.bundled(), {"python": sys.version.split()[0]}
    if "pip" in found:
        out["pip"] = found["pip"].version
    else:
        out["pip"] = wheel.name.split("-")[1] if wheel else ownpip.module("pip").__version__
    if PLAN.get("uv"):
        out["uv"] = subprocess.check_output([PLAN["uv"], "--version"], encoding="utf-8").split()[1]
    return out
