"""Installs with uv."""

import contextlib
import importlib
import os
import re
import sys
import threading
from typing import Any, Dict, List, Optional, Set, Tuple

import archives
import command
import direct
import options
import ownpip
import prefix
from archives import Archive
from specs import Spec
from step import CERTIFICATES, CONFLICT, PLAN, PYTHON, SCRATCH, UNKNOWN, Refused, listed

CACHE = SCRATCH / "cache"
# Passed on to the environment's next change.
KEPT = SCRATCH / str(PLAN["index_dir"]) / "uv"


def keep_interpreters() -> None:
    """Keeps the part of uv's cache that describes interpreters, which uv revalidates by itself."""
    with contextlib.suppress(OSError):
        for directory in (CACHE, KEPT):
            directory.mkdir(parents=True, exist_ok=True)
        for new in CACHE.glob("interpreter-*"):
            if not new.is_symlink():
                new.rename(KEPT / new.name)
        for kept in KEPT.glob("interpreter-*"):
            if not (CACHE / kept.name).exists():
                (CACHE / kept.name).symlink_to(kept)


class UV:
    """Has the same methods as piptool.Pip."""

    def __init__(self) -> None:
        self.sources = ["--only-binary", ":all:"] if PLAN.get("only_binary") else []
        self.sources += ["--prerelease=allow"] * ("--pre" in options.ALL)
        self.formats = [] if PLAN.get("only_binary") else options.FORMATS
        self.build: List[str] = []
        # The only requirements that the prefix may not satisfy, if that is known.
        self.unmet: List[str] = []
        if PLAN.get("offline"):
            os.environ["UV_OFFLINE"] = "1"
        if PLAN.get("offline") or "--no-index" in options.ALL:
            self.sources += ["--no-index"]
        elif PLAN.get("index"):
            self.sources += ["--default-index", PLAN["index"], *(f"--index={url}" for url in PLAN.get("extra_indexes", ()))]
        self.sources += archives.find_links()
        keep_interpreters()

    def run(self, *argv: str) -> List[str]:
        common = ["--python", PYTHON, "--no-config", "--no-progress", "--no-python-downloads", "--cache-dir", str(CACHE)]
        # Loading the certificates takes longer than most offline calls.
        trust = {"SSL_CERT_FILE": str(CERTIFICATES)} if CERTIFICATES.exists() and "--offline" not in argv else {}
        output = command.run([PLAN["uv"], "pip", *argv, *common], UV_NO_WRAP="1", **trust)
        keep_interpreters()
        return output

    def building(self) -> List[str]:
        return list(dict.fromkeys(self.build + [o for o in options.ALL if o == options.NO_ISOLATION]))

    def install(self, lines: List[str], *more: str) -> List[str]:
        return self.run("install", *self.sources, *self.building(), *more, "--requirement", listed("requirements.txt", lines))

    def uninstall(self, names: List[str]) -> None:
        self.run("uninstall", "--requirement", listed("requirements.txt", names))

    def add(self, lines: List[str], replaces: bool = True) -> None:
        local_wheels = all(line.startswith(("/", "file:")) and line.endswith(".whl") for line in lines)
        self.install(lines, *(["--offline"] if local_wheels else []), "--no-deps", *["--reinstall"] * replaces, "--no-sources", "--link-mode", "copy")

    def dry_run(self, lines: List[str], constraints: List[str]) -> Tuple[List[Spec], bool]:
        """Returns the packages to install, and whether they replace any."""
        # uv accepts an installed package's URL dependency only if the caller names it too.
        limits = constraints + [f"{s.name} @ {s.url}" for s in direct.url_dependencies(prefix.installed())]
        output = self.install(lines, "--dry-run", *self.formats, *(["--constraint", listed("constraints.txt", limits)] if limits else []))
        new = [Spec(re.sub(r"==\S+ \(from (.*)\)$", r" @ \1", line[3:])) for line in output if line.startswith(" + ")]
        return new, any(line.startswith((" - ", " ~ ")) for line in output)

    def additions(self, named: List[str], constraints: List[str]) -> Optional[List[Spec]]:
        """Solves without the earlier specs, which spares an index page for each installed package.

        The result holds for them too if it replaces nothing. Otherwise it is None.
        """
        try:
            new, replaces = self.dry_run(named, constraints)
        except Refused as e:
            if e.problem["remedy"] not in (CONFLICT, UNKNOWN):
                raise
            return None
        return None if replaces else new

    def preview(self, lines: List[str], constraints: List[str]) -> Set[str]:
        return {s.name for s in self.dry_run(lines, constraints)[0]}

    def solve(self, lines: List[str], constraints: List[str]) -> List[Archive]:
        preload = threading.Thread(target=preload_modules)  # while uv waits for the index
        preload.start()
        new, replaces = self.additions(self.unmet, constraints) if self.unmet else None, False
        if new is None:
            new, replaces = self.dry_run(lines, constraints)
        preload.join()
        if any(s.url for s in new):
            fixed = {prefix.name_of(d) for d in prefix.installed() if prefix.direct_url(d) and f"{prefix.name_of(d)}=={d.version}" in constraints}
            self.add([s.text for s in new if s.url and s.name not in fixed])
        return self.add_pinned([s for s in new if not s.url], resolved=True, replaces=replaces or any(s.url for s in new))

    def add_pinned(self, pins: List[Spec], resolved: bool = False, replaces: bool = True) -> List[Archive]:
        if not pins:
            return []
        try:
            files = self.locate(pins, resolved)
        except Refused:
            print("uv cannot list the files, so they are not cached and a lock will have no digests for them", file=sys.stderr)
            self.add([s.line() for s in pins])
            return []
        chosen = {s: choose(s, files.get(s.name, [])) for s in pins}
        remote = [a for a in chosen.values() if not a.cached() and not a.url.startswith("file:")]
        if remote:
            importlib.import_module("download").fetch_all(remote)
        out = [verified(a, s) for s, a in chosen.items()]
        self.add([a.path().as_uri() for a in out], replaces)
        return out

    def locate(self, pins: List[Spec], resolved: bool) -> Dict[str, List[Archive]]:
        """Lists the files of exact versions. After a solve, uv usually has the index pages cached."""
        lock = SCRATCH / "pylock.toml"
        if lock.exists():
            lock.unlink()
        argv = ["compile", *self.sources, *self.building(), *self.formats, "--no-deps", "--quiet", "--format", "pylock.toml", "--output-file", str(lock)]
        try:
            self.run(*argv, *(["--offline"] if resolved else []), listed("pins.txt", [s.text for s in pins]))
        except Refused:
            if resolved:
                return self.locate(pins, False)
            raise
        return {p["name"]: files_of(p) for p in toml().loads(lock.read_text(encoding="utf-8"))["packages"]}


def toml() -> Any:
    return ownpip.module("tomllib" if sys.version_info >= (3, 11) else "pip._vendor.tomli")


def preload_modules() -> None:
    importlib.import_module("download").client()
    toml()


def files_of(package: Dict[str, Any]) -> List[Archive]:
    files = filter(None, [*package.get("wheels", ()), package.get("sdist")])
    return [archives.at(package["name"], f.get("url") or (SCRATCH / f["path"]).as_uri(), f.get("hashes", {}).get("sha256", "")) for f in files]


def choose(spec: Spec, files: List[Archive]) -> Archive:
    found = archives.best([a for a in files if not spec.hashes or a.sha256 in ("", *spec.hashes) or max(map(len, spec.hashes)) > len(a.sha256)])
    if not found:
        detail = f"no file of {spec.text} suits this Python" + (" and has one of the given hashes" if spec.hashes else "")
        raise Refused(detail, spec.name, "check the version and hashes, or lock it again for this platform")
    return found


def verified(archive: Archive, spec: Spec) -> Archive:
    actual = archive.sha256 if archive.cached() else archives.digest(archive.path())
    if archive.sha256 not in ("", actual) or (actual not in spec.hashes and not archives.has_hash(archive.path(), spec.hashes)):
        raise Refused(f"hash mismatch: {archive.file_name} has sha256:{actual}", archive.name)
    return archive._replace(sha256=actual)
