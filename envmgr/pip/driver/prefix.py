"""Reads the environment's interpreter and installed packages."""

import csv
import functools
import json
import os
import pathlib
import subprocess
from typing import Any, Callable, Dict, List, Tuple

import layers  # type: ignore[import-not-found]
from step import PREFIX, PYTHON, Refused

Distribution = Any  # layers.Distribution, which is beside this file only in the sandbox
normal: Callable[[str], str] = layers.normal


def name_of(d: Distribution) -> str:
    return normal(d.metadata["Name"] or "")


CONDA = layers.records(PREFIX)
# The Python packages that conda installed, without those that pip has replaced.
BELOW = {name_of(d): d for d in layers.distributions(PREFIX, CONDA)[0] if name_of(d) and d.version}


def ask(code: str, *args: str) -> List[str]:
    """Returns the lines that the environment's interpreter prints."""
    argv = [PYTHON, "-I", "-B", "-c", code, *args]
    run = subprocess.run(argv, stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, stderr=subprocess.PIPE, errors="replace", check=False)
    if run.returncode != 0 or not run.stdout:
        raise Refused("the environment's interpreter does not run: " + run.stderr.strip().rpartition("\n")[2][:500], package="python")
    return run.stdout.splitlines()


@functools.lru_cache(maxsize=None)
def sites() -> List[str]:
    if not os.path.exists(PYTHON):
        raise Refused("the environment's interpreter does not run: it is missing", package="python")
    return ask("import sysconfig; print(sysconfig.get_path('purelib')); print(sysconfig.get_path('platlib'))")[-2:]


@functools.lru_cache(maxsize=None)
def markers() -> Dict[str, str]:
    try:
        return dict(layers.markers(PYTHON))
    except (ValueError, subprocess.CalledProcessError):
        raise Refused("the environment's interpreter gives an invalid response", package="python") from None


def installed() -> List[Distribution]:
    return list(layers.installed(sites()))


def stamp(d: Distribution) -> Tuple[pathlib.Path, int, int]:
    """Changes when a package is installed again."""
    info = d.metadata_file.stat()
    return d.path, info.st_ino, info.st_mtime_ns


def files(d: Distribution) -> List[str]:
    """Paths relative to the site directory. Strings are much faster than the paths of d.files."""
    return [row[0] for row in csv.reader(d.lines("RECORD"))] or [str(f) for f in d.files]


def direct_url(d: Distribution) -> Dict[str, Any]:
    """Where a package that did not come from an index came from (PEP 610)."""
    return dict(json.loads(d.read_text("direct_url.json") or "{}"))


def editable(d: Distribution) -> bool:
    return bool(direct_url(d).get("dir_info", {}).get("editable"))


def package(d: Distribution) -> Dict[str, Any]:
    """The package as a step's result lists it."""
    out, origin = layers.pip_package(name_of(d), d), direct_url(d)
    fragment = "#subdirectory=" + origin["subdirectory"] if origin.get("subdirectory") else ""
    if origin.get("vcs_info", {}).get("vcs") == "git":
        out.update(source="git", url=f"git+{origin['url']}@{origin['vcs_info']['commit_id']}{fragment}")
    elif origin.get("url", "").startswith("file:"):
        out["source"] = "workspace"
    elif "archive_info" in origin:
        out.update(source="url", url=origin["url"].partition("#")[0] + fragment, sha256=origin["archive_info"].get("hashes", {}).get("sha256", ""))
    return dict(out)
