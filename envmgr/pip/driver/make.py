"""The making step: creates the environment, and installs or removes packages."""

import importlib
import os
import pathlib
from typing import Any, Dict, List, Set, Tuple, Union

import archives
import bytecode
import command
import direct
import ownpip
import prefix
import record
import specs
from archives import Archive
from piptool import Pip
from prefix import BELOW, Distribution, name_of
from specs import Spec
from step import CERTIFICATES, PLAN, PREFIX, Refused
from uvtool import UV

Tool = Union[Pip, UV]


def run() -> Dict[str, Any]:
    if PLAN.get("fresh"):
        create()
    ownpip.provide()
    if not PLAN.get("packages") and not PLAN.get("wheels"):
        return {}
    archives.DOWNLOADS.mkdir(exist_ok=True)
    os.environ["GIT_TERMINAL_PROMPT"] = "0"
    if CERTIFICATES.exists():
        os.environ["GIT_SSL_CAINFO"] = str(CERTIFICATES)
    tool = UV() if PLAN.get("uv") else Pip()
    if PLAN["operation"] == "uninstall":
        uninstall(tool)
        return {}
    return {"fetched": Installation(tool).run()}


def create() -> None:
    try:
        command.run([PLAN["interpreter"], "-I", "-m", "venv", "--without-pip", "--symlinks", str(PREFIX)])
    except Refused as e:
        raise Refused(f"the environment could not be made: {e}", remedy="ask the runner's admin to install the venv module (python3-venv)") from None


def uninstall(tool: Tool) -> None:
    """The tools only warn about a package that is not installed."""
    present = set(map(name_of, prefix.installed()))
    for name in PLAN["packages"]:
        if prefix.normal(name) in BELOW:
            raise Refused("is conda's", package=name, remedy="uninstall it with manager conda")
        if prefix.normal(name) not in present:
            raise Refused("is not installed", package=name, remedy="see skerry env history")
    tool.uninstall(PLAN["packages"])
    ownpip.provide()
    bytecode.update([])


def stamp(d: Distribution) -> Tuple[pathlib.Path, int, int]:
    """Changes when a package is installed again."""
    info = d.metadata_file.stat()
    return d.path, info.st_ino, info.st_mtime_ns


def owned_by_conda(name: str) -> Refused:
    return Refused(f"is conda's ({name}=={BELOW[name].version}), and pip cannot replace it", name, "change or uninstall it with manager conda")


class Installation:
    """Installs exact files first, then solves for all specs while those stay in place."""

    def __init__(self, tool: Tool) -> None:
        self.tool = tool
        self.packages = specs.planned("packages")
        self.found = prefix.installed()
        self.before = set(map(stamp, self.found))
        self.archives: List[Archive] = []

    def run(self) -> List[Dict[str, Any]]:
        for s in self.packages:
            if s.name in BELOW and (s.url or not s.accepts(BELOW[s.name].version)):
                raise owned_by_conda(s.name)
        pins = [s for s in self.packages if not s.url and (s.hashes or PLAN.get("locked"))]
        self.add_pinned([s for s in pins if s.name not in BELOW and PLAN.get("installed", {}).get(s.name) not in s.hashes])
        projects = self.add_direct()
        # As in pip, a list with hashes brings no unverified dependency.
        if not PLAN.get("locked") and (not pins or any(not s.hashes and not s.url for s in self.packages)):
            self.solve()
        for project, d in projects:
            project.check(d)
        for project, d in projects:
            project.relocate(d)
        changed = self.changed()
        wanted = {s.name for s in direct.all_specs(changed)}
        fetched = [self.finish(d, wanted) for d in changed]
        bytecode.update(changed)
        return fetched

    def changed(self) -> List[Distribution]:
        return [d for d in self.found if stamp(d) not in self.before and name_of(d) and d.version]

    def reload(self, new: List[Archive]) -> None:
        """Reads the prefix after a tool ran. An index's archive that was installed by path must not look like a workspace file."""
        self.found = prefix.installed()
        self.archives += new
        for d in self.changed():
            if name_of(d) in BELOW:
                raise owned_by_conda(name_of(d))
            if any(a.name == name_of(d) for a in new) and prefix.package(d).get("source") == "workspace":
                record.remove(d, "direct_url.json")

    def add_pinned(self, pins: List[Spec]) -> None:
        if not pins:
            return
        hits = {s: archives.from_cache(s) for s in pins}
        cached = list({a.name: a for a in hits.values() if a}.values())
        if cached:
            self.tool.add([a.path().as_uri() for a in cached])
        self.reload(cached + self.tool.add_pinned([s for s in pins if not hits[s]]))

    def add_direct(self) -> List[Tuple[Any, Distribution]]:
        """Installs uploads and git URLs, and returns each project with its package."""
        uploads = PLAN.get("wheels", ())
        projects = [importlib.import_module("projects").Project(u) for u in uploads if "project" in u]
        lines = [p.line() for p in projects] + [str(direct.file_of(u)) for u in uploads if "project" not in u] + [s.text for s in self.packages if s.url]
        if not lines:
            return []
        if PLAN.get("only_binary") and not all(line.startswith("/") and line.endswith(".whl") for line in lines):
            raise Refused("a project, sdist or git URL must be built from source", remedy="repeat without only_binary")
        omitted = ", ".join(name for p in projects for name in p.omitted)
        if omitted:
            print("Large data is not copied to the build:", omitted)
        try:
            self.tool.add(lines)
        except Refused as e:
            if omitted:
                e.problem["remedy"] = f"if the build needs the large data that was not copied ({omitted}), build a wheel in a command and install that"
            raise
        self.reload([])
        built = [(p, p.claim(self.found)) for p in projects]
        for upload in uploads:
            if not any(direct.upload_of(d) is upload for d in self.changed()):
                raise Refused(f"{upload.get('project', upload['name'])} was not installed", remedy="name each package once")
        return built

    def solve(self) -> None:
        """Packages from the workspace or git stay unless this change names them, so that an index cannot replace them."""
        own = {name_of(d): d for d in self.found if name_of(d) not in BELOW and prefix.package(d).get("source")}
        named = {s.name for s in self.packages if not s.url} | {s.name for s in direct.url_dependencies(self.changed())}
        wanted = [s.pinned(own[s.name]) if s.url and s.name in own else s for s in direct.all_specs(self.changed())]
        wanted += [s for s in self.packages if not s.url]
        fixed = {**BELOW, **{name: d for name, d in own.items() if name not in named}}
        constraints = [f"{name}=={d.version}" for name, d in fixed.items()] + [s.name + s.versions for s in specs.planned("constraints")]
        if wanted:
            self.reload(self.tool.solve(list(dict.fromkeys(s.text for s in wanted)), constraints))

    def finish(self, d: Distribution, wanted: Set[str]) -> Dict[str, Any]:
        """Removes metadata that depends on how or when a package was installed, and returns its origin."""
        out = {**prefix.package(d), "requested": name_of(d) in wanted, "sha256": direct.upload_of(d).get("sha256", "")}
        upload = direct.upload_of(d)
        if "project" in upload:
            out["project"] = ("-e " if upload.get("editable") else "") + ("." if upload["project"] == "." else "./" + upload["project"])
        for archive in self.archives:
            if archive.name == name_of(d) and not prefix.package(d).get("source"):
                out.update(archive.origin())
        for s in specs.planned("constraints"):
            if s.name == name_of(d) and s.hashes and out["sha256"] not in s.hashes:
                raise Refused("hash mismatch: its file has none of the constraint's hashes", s.name)
        record.remove(d, "uv_cache.json", *([] if out["requested"] else ["REQUESTED"]))
        return out
