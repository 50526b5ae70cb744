"""Tells what in a prefix is conda's and what lies above it, by the records that
conda's tools keep in conda-meta. Drivers of other managers use it too.
"""

import csv
import functools
import json
import os
import pathlib
import re
import shlex
import shutil
import subprocess
from typing import Any, Dict, Iterable, List, Optional, Set

# Has a directory for each Python package of conda that pip has replaced, with its files.
REPLACED = ".skerry-replaced"


class Headers:
    """The fields of a package's metadata that the drivers use. The email package is slow to load."""

    def __init__(self, text: str) -> None:
        self.fields = re.findall(r"(?im)^(Name|Version|Requires-Dist):[ \t]*(.*(?:\n[ \t].*)*)", text.partition("\n\n")[0])

    def get_all(self, name: str) -> List[str]:
        return [value for key, value in self.fields if key.lower() == name.lower()]

    def __getitem__(self, name: str) -> Optional[str]:
        return next((value for key, value in self.fields if key.lower() == name.lower()), None)


class Distribution:
    """An installed Python package. importlib.metadata needs Python 3.8, and hides missing files since 3.12."""

    def __init__(self, path: pathlib.Path) -> None:
        self.path = path
        self.metadata_file = next((f for f in (path / "METADATA", path / "PKG-INFO") if f.is_file()), path)
        self.headers: Any = None

    @property
    def metadata(self) -> Any:
        if self.headers is None:
            self.headers = Headers(self.read_text(str(self.metadata_file)) or "")
        return self.headers

    @property
    def version(self) -> Any:
        return self.metadata["Version"]

    @property
    def options(self) -> List[str]:
        """pip's options that the package was installed with."""
        return shlex.split(self.read_text("skerry-options") or "")

    def read_text(self, name: str) -> Optional[str]:
        file = self.path / name
        return file.read_text(encoding="utf-8", errors="replace") if file.is_file() else None

    def lines(self, name: str) -> List[str]:
        return [line for line in (self.read_text(name) or "").splitlines() if line]

    @property
    def files(self) -> List[pathlib.Path]:
        """Paths relative to the site directory."""
        names = [row[0] for row in csv.reader(self.lines("RECORD"))]
        names += [os.path.normpath(os.path.join(self.path.name, line)) for line in self.lines("installed-files.txt")]
        return [pathlib.Path(name) for name in names]

    @property
    def requires(self) -> List[str]:
        found, extra, marker = self.metadata.get_all("Requires-Dist"), "", ""
        for line in [] if found else self.lines("requires.txt"):
            if line.startswith("["):
                extra, _, marker = line.strip("[]").partition(":")
            elif not extra:
                found.append(f"{line}; {marker}" if marker else line)
        return found


def installed(sites: Iterable[str]) -> List[Distribution]:
    """The packages in site directories. One may be a link to another, as lib64 is on RHEL."""
    real = sorted({os.path.realpath(site) for site in sites})
    return [Distribution(p) for site in real for p in sorted(pathlib.Path(site).glob("*-info")) if p.suffix in (".dist-info", ".egg-info")]


@functools.lru_cache(maxsize=None)
def read_record(file: pathlib.Path, identity: object) -> Any:
    """Parses each version of a record once; a large stack has tens of megabytes of them."""
    record = json.loads(file.read_bytes())
    record.pop("paths_data", None)
    return record


def records(prefix: pathlib.Path) -> Any:
    """The records of conda's packages, by name; none where conda made nothing."""
    found = {}
    for file in sorted((prefix / "conda-meta").glob("*.json")):
        stat = file.stat()
        record = read_record(file, (stat.st_ino, stat.st_ctime_ns, stat.st_size))
        found[record["name"]] = record
    return found


def package(record):
    """A record as results of steps have it."""
    return {"manager": "conda", "name": record["name"], "version": record["version"], "build": record["build"], "url": record.get("url") or "",
            "source": (record.get("channel") or "").rstrip("/"), "sha256": record.get("sha256") or ""}


def site(prefix, have):
    """Where Python's packages are; None without Python."""
    if "python" not in have:
        return None
    if have["python"].get("python_site_packages_path"):  # free-threaded builds
        return prefix / have["python"]["python_site_packages_path"]
    return prefix / "lib" / ("python" + ".".join(have["python"]["version"].split(".")[:2])) / "site-packages"


def distributions(prefix: pathlib.Path, have: Any) -> Any:
    """Python's packages: those that conda put there, and those of others, such as pip."""
    where = site(prefix, have)
    if where is None or not where.is_dir():
        return [], []
    files = {file for record in have.values() for file in record.get("files", ()) if "-info" in file} - replaced_files(prefix)
    own, others = [], []
    for d in installed([str(where)]):
        (own if os.path.relpath(d.metadata_file, prefix) in files else others).append(d)
    return own, others


def pip_package(name: str, d: Distribution) -> Dict[str, str]:
    """A package of pip as results of steps have it."""
    return {"manager": "pip", "name": name, "version": d.version, "options": d.read_text("skerry-options") or ""}


def files_below(root: pathlib.Path) -> Set[str]:
    return {os.path.relpath(file, root) for file in root.rglob("*") if file.is_symlink() or not file.is_dir()}


def replaced(prefix: pathlib.Path) -> List[str]:
    return sorted(directory.name for directory in (prefix / REPLACED).glob("*"))


def replaced_files(prefix: pathlib.Path) -> Set[str]:
    return {file for name in replaced(prefix) for file in files_below(prefix / REPLACED / name)}


def paths(prefix: pathlib.Path, d: Distribution) -> Set[str]:
    """The files of a package, relative to the prefix."""
    listed = {os.path.relpath(d.path.parent / file, prefix) for file in d.files}
    metadata = os.path.relpath(d.path, prefix)
    return listed | ({f"{metadata}/{file}" for file in files_below(d.path)} if d.path.is_dir() else {metadata})


def owner(prefix: pathlib.Path, have: Any, d: Distribution) -> Any:
    """The conda record that has a Python package."""
    file = os.path.relpath(d.metadata_file, prefix)
    return next(record for record in have.values() if file in record.get("files", ()))


def set_aside(prefix: pathlib.Path, have: Any, d: Distribution) -> None:
    """Moves a Python package of conda out of the way. The libraries of its conda package stay."""
    name, files, where = normal(d.metadata["Name"]), owner(prefix, have, d)["files"], os.path.relpath(d.path.parent, prefix) + "/"
    modules = [file for file in files if file.startswith(where)]
    packages = {file[len(where):].partition("/")[0] for file in modules}
    scripts = {"bin/" + line.partition("=")[0].strip() for line in d.lines("entry_points.txt")}
    own = paths(prefix, d) | scripts.intersection(files)
    if sum(top.endswith("-info") for top in packages) == 1:
        own.update(modules)
    move(prefix, prefix / REPLACED / name, own)


def put_back(prefix: pathlib.Path, name: str) -> None:
    move(prefix / REPLACED / name, prefix, files_below(prefix / REPLACED / name))
    shutil.rmtree(prefix / REPLACED / name, ignore_errors=True)


def move(source: pathlib.Path, target: pathlib.Path, files: Set[str]) -> None:
    """Moves files with their byte code, and removes the directories that become empty."""
    modules = {file[:-3] for file in files if file.endswith(".py")}
    for directory in {os.path.dirname(module) for module in modules}:
        cached = (source / directory / "__pycache__").glob("*.pyc")
        files = files | {os.path.relpath(c, source) for c in cached if os.path.join(directory, c.name.partition(".")[0]) in modules}
    files = {file for file in files if not file.startswith("..") and os.path.lexists(source / file)}
    for file in files:
        (target / file).parent.mkdir(parents=True, exist_ok=True)
        shutil.move(str(source / file), str(target / file))
    for parent in sorted({parent for file in files for parent in pathlib.PurePath(file).parents if parent.name}, reverse=True):
        if not (source / parent).is_symlink() and parent.name != "site-packages" and not os.listdir(source / parent):
            (source / parent).rmdir()


def libc() -> str:
    """The host's glibc version. platform.libc_ver guesses before Python 3.8."""
    try:
        return os.confstr("CS_GNU_LIBC_VERSION") or ""
    except (ValueError, OSError):
        return ""


def dependencies(record: Any) -> List[str]:
    """The names of the packages that a conda record needs."""
    return [re.split(r"[ <>=!~\[]", need)[0].lower() for need in record.get("depends") or ()]


def normal(name: str) -> str:
    return re.sub(r"[-_.]+", "-", name).lower()


def markers(python: str) -> Any:
    """What an interpreter's markers of requirements are compared with."""
    code = """if True:
        import json, os, platform, sys
        version, name = platform.python_version(), sys.implementation.name
        print(json.dumps({"implementation_name": name, "implementation_version": version, "os_name": os.name, "sys_platform": sys.platform,
            "platform_machine": platform.machine(), "platform_release": platform.release(), "platform_system": platform.system(),
            "platform_version": platform.version(), "platform_python_implementation": platform.python_implementation(),
            "python_full_version": version, "python_version": ".".join(version.split(".")[:2]), "extra": ""}))"""
    return json.loads(subprocess.run([python, "-I", "-c", code], stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, stderr=subprocess.PIPE, universal_newlines=True, check=True).stdout)


def needs_missing(name: str, d: Distribution, found: Any, markers: Any) -> Any:
    """What a Python package needs and is not among those found, by name."""
    return unsatisfied(name, [] if "--no-deps" in d.options else d.requires, found, markers)


def unsatisfied(name: str, requirements: Iterable[str], found: Any, markers: Any) -> Any:
    from pip._vendor.packaging.requirements import Requirement

    out = []
    for text in requirements:
        try:
            need = Requirement(text)
        except ValueError:
            continue  # of old packages, whose installers ignore it too
        if need.marker and not need.marker.evaluate(markers):
            continue
        other = found.get(normal(need.name))
        if other is None:
            out.append({"package": name, "detail": f"needs {need.name}, which is not installed"})
        elif not need.specifier.contains(other.version, prereleases=True):
            out.append({"package": name, "detail": f"needs {need.name}{need.specifier}, but {other.version} is installed"})
    return out
