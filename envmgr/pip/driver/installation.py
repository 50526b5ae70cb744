"""Installs the packages of a change."""

import importlib
import re
from typing import Any, Dict, List, Set, Tuple, Union

import archives
import buildneeds
import direct
import options
import prefix
import record
import replacing
import specs
from archives import Archive
from options import NO_DEPS, NO_ISOLATION
from piptool import Pip
from prefix import BELOW, Distribution, name_of, stamp
from specs import Spec
from step import CONFLICT, PLAN, UNKNOWN, Refused
from uvtool import UV

Tool = Union[Pip, UV]


def new_tool() -> Tool:
    needs_pip = "--prefer-binary" in options.ALL or options.PRERELEASES
    return UV() if PLAN.get("uv") and not needs_pip else Pip()


class Installation:
    """Installs exact files first, then solves for all specs while those stay in place."""

    def __init__(self) -> None:
        self.tool = new_tool()
        self.found = prefix.installed()
        self.before = set(map(stamp, self.found))
        self.archives: List[Archive] = []
        self.projects: List[Tuple[Any, Distribution]] = []
        self.packages = specs.planned("packages")

    def run(self) -> List[Dict[str, Any]]:
        if NO_ISOLATION in options.ALL:
            self.provide_setuptools()
        self.add_backend_dependencies()
        self.make_room({s.name for s in self.packages if s.name in BELOW and not s.accepts(BELOW[s.name].version)})
        self.add([s for s in self.packages if not build_options(s)], [u for u in direct.uploads() if not build_options(u)], [])
        self.add_customized()
        self.mark_without_dependencies()
        if self.solves():
            self.solve()
        for project, d in self.projects:
            project.check(d)
        for project, d in self.projects:
            project.relocate(d)
        wanted = {s.name for s in direct.all_specs(self.changed())}
        return [self.finish(d, wanted) for d in self.changed()]

    def solves(self) -> bool:
        """As in pip, a list with hashes brings no unverified dependency."""
        indexed = [s for s in self.packages if not s.url]
        return not PLAN.get("locked") and (not indexed or "--no-require-hashes" in options.ALL or not all(s.hashes for s in indexed))

    def changed(self) -> List[Distribution]:
        return [d for d in self.found if stamp(d) not in self.before and name_of(d) and d.version]

    def reload(self, new: List[Archive]) -> None:
        """Reads the prefix after a tool ran. An index's archive that was installed by path must not look like a workspace file."""
        self.found = prefix.installed()
        self.archives += new
        for d in self.changed():
            if name_of(d) in BELOW:
                remedy = "write a URL as NAME @ URL; for a project, build a wheel in a command and install that"
                raise Refused("replaces a package of conda, but its name was not known before the build", name_of(d), remedy)
            if any(a.name == name_of(d) for a in new) and prefix.package(d).get("source") == "workspace":
                record.remove(d, "direct_url.json")

    def make_room(self, names: Set[str]) -> None:
        replaces_pip = "pip" in names and "pip" in BELOW
        replacing.make_room(names)
        if replaces_pip:
            self.tool = new_tool()
        self.found = [d for d in self.found if d.path.exists()]

    def provide_setuptools(self) -> None:
        """Unlike most environments of pip and conda, a new one here has no setuptools for a build without isolation."""
        have = {name_of(d): [int(n) for n in re.findall("[0-9]+", d.version or "")[:2]] for d in self.found}
        missing = "setuptools" if "setuptools" not in have else "wheel" if have["setuptools"] < [70, 1] and "wheel" not in have else ""
        try:
            if missing and not PLAN.get("locked"):
                self.reload(self.tool.solve([missing], self.constraints({}) + [s.name + s.versions for s in self.packages if s.name == missing]))
        except Refused as e:
            print(f"Continuing without {missing}:", e)

    def add_backend_dependencies(self) -> None:
        """From here on, the change names them."""
        for upload in direct.uploads(only_dependencies=True):
            lines = importlib.import_module("backend").dependencies(upload)
            names = {Spec(line).name for line in lines}
            PLAN["packages"] = PLAN.get("packages", []) + lines
            PLAN["specs"] = [text for text in PLAN.get("specs", ()) if Spec(text).name not in names] + lines
        self.packages = specs.planned("packages")

    def add(self, packages: List[Spec], uploads: List[direct.Upload], build: List[str]) -> None:
        """Installs what is not left to the solver, without dependencies."""
        installed = {name_of(d): d.version for d in self.found}

        def needed(s: Spec) -> bool:
            if s.hashes or PLAN.get("locked"):
                return s.name not in BELOW and PLAN.get("installed", {}).get(s.name) not in s.hashes
            return bool(build or NO_DEPS in s.options) and not (s.name in installed and s.accepts(installed[s.name]))

        self.tool.build = build
        self.add_pinned([s.constrained() for s in packages if not s.url and needed(s)])
        self.add_direct([s for s in packages if s.url], uploads)
        self.tool.build = []

    def add_customized(self) -> None:
        """Builds each package that has build options. Without isolation, its build may import the other packages."""
        late: List[Tuple[List[Spec], List[direct.Upload], List[str]]] = [([s], [], build_options(s)) for s in self.packages if build_options(s)]
        late += [([], [u], build_options(u)) for u in direct.uploads() if build_options(u)]
        if any(NO_ISOLATION in build for _, _, build in late):
            self.provide_setuptools()
            self.solve_others({name for packages, uploads, _ in late for name in direct.likely_names(packages, uploads)})
        for packages, uploads, build in late:
            earlier = set(map(stamp, self.found))
            self.add(packages, uploads, build)
            for d in self.changed():
                if stamp(d) not in earlier:
                    options.keep(d, build)

    def solve_others(self, late: Set[str]) -> None:
        """No index may provide a late package. If the others need one, the last solve installs them."""
        others = [s.text for s in self.packages if not s.url and not build_options(s) and NO_DEPS not in s.options]
        absent = late - set(map(name_of, self.found))
        try:
            if others and self.solves():
                with options.dependencies_hidden():
                    new = self.tool.solve(others, self.constraints({**BELOW, **self.located()}) + [f"{name}<0" for name in sorted(absent)])
                self.reload(new)
        except Refused as e:
            print("Building before the other packages are installed:", e)

    def add_pinned(self, pins: List[Spec]) -> None:
        if not pins:
            return
        hits = {s: archives.from_cache(s) for s in pins}
        cached = list({a.name: a for a in hits.values() if a}.values())
        if cached:
            self.tool.add([a.path().as_uri() for a in cached])
        self.reload(cached + self.tool.add_pinned([s for s in pins if not hits[s]]))

    def add_direct(self, located: List[Spec], uploads: List[direct.Upload]) -> None:
        """Installs URLs and uploads."""
        projects = [importlib.import_module("projects").Project(u, self.tool.build) for u in uploads if "project" in u]
        downloads = [importlib.import_module("urls").Download(s) for s in located if s.url.startswith("http")]
        lines = [p.line() for p in projects + downloads] + [str(direct.file_of(u)) for u in uploads if "project" not in u]
        lines += [s.text for s in located if not s.url.startswith("http")]
        if not lines:
            return
        if PLAN.get("only_binary") and not all(line.endswith(".whl") and "git+" not in line for line in lines):
            raise Refused("a project, sdist or git URL must be built from source", remedy="repeat without only_binary")
        guessed = direct.likely_names(located, uploads).intersection(BELOW) if BELOW else set()
        self.make_room(guessed)
        with buildneeds.explained([need for p in projects for need in p.lacking]):
            self.build(lines, ", ".join(name for p in projects for name in p.omitted))
        replacing.restore(guessed)
        self.reload([])
        for download in downloads:
            download.claim(self.changed())
        self.projects += [(p, p.claim(self.found)) for p in projects]
        for upload in uploads:
            if not any(direct.upload_of(d) is upload for d in self.changed()):
                raise Refused(f"{upload.get('project', upload['name'])} was not installed", remedy="name each package once")

    def build(self, lines: List[str], omitted: str) -> None:
        if omitted:
            print("Large data is not copied to the build:", omitted)
        try:
            self.tool.add(lines)
        except Refused as e:
            if omitted:
                remedy = f"if the build needs the large data that was not copied ({omitted}), build a wheel in a command and install that"
                e.problem["remedy"] = "; ".join(filter(None, [e.problem["remedy"], remedy]))
            raise

    def mark_without_dependencies(self) -> None:
        """Naming a package again without --no-deps brings its dependencies."""
        named = {s.name: s.options for s in self.packages + direct.requests(self.changed())}
        for d in self.found:
            if name_of(d) in named and name_of(d) not in BELOW:
                options.keep(d, options.of_build(d.options) + [NO_DEPS] * (NO_DEPS in named[name_of(d)]))

    def located(self) -> Dict[str, Distribution]:
        """The packages from the workspace, git or a URL."""
        return {name_of(d): d for d in self.found if name_of(d) not in BELOW and prefix.package(d).get("source")}

    def constraints(self, fixed: Dict[str, Distribution]) -> List[str]:
        given = [f"{s.name} @ {s.url}" if s.url else s.name + s.versions for s in specs.planned("constraints")]
        return [f"{name}=={d.version}" for name, d in fixed.items()] + given + options.PRERELEASES

    def solve(self) -> None:
        """Located packages stay unless this change names them, so that an index cannot replace them. conda's stay if they can."""
        own = self.located()
        named = {s.name for s in self.packages if not s.url} | {s.name for s in direct.url_dependencies(self.changed())}
        wanted = [s.pinned(own[s.name]) if s.url and s.name in own else s for s in direct.all_specs(self.changed())]
        lines = list(dict.fromkeys(s.text for s in wanted + [s for s in self.packages if not s.url]))
        customized = {name_of(d): d for d in self.changed() if d.options}
        fixed = {**customized, **{name: d for name, d in own.items() if name not in named}}
        if not lines:
            return
        # The parent was checked against all earlier specs. In a conda prefix, another step may have run since.
        checked = PLAN.get("installed") and not self.changed() and not prefix.CONDA
        if isinstance(self.tool, UV) and checked and not (own or PLAN.get("constraints") or any(s.url or s.options for s in self.packages)):
            self.tool.unmet = [s.text for s in self.packages]
        with options.dependencies_hidden():
            try:
                new = self.tool.solve(lines, self.constraints({**BELOW, **fixed}))
            except Refused as e:
                unsolvable = BELOW and e.problem["remedy"] in (CONFLICT, UNKNOWN)
                replaced = self.tool.preview(lines, self.constraints(fixed)) & set(BELOW) if unsolvable else set()
                if not replaced:
                    raise
                self.make_room(replaced)
                new = self.tool.solve(lines, self.constraints({**BELOW, **fixed}))
        replacing.restore()
        self.reload(new)

    def finish(self, d: Distribution, wanted: Set[str]) -> Dict[str, Any]:
        """Removes metadata that depends on how or when a package was installed, and returns its origin."""
        upload = direct.upload_of(d)
        out = {"sha256": upload.get("sha256", ""), **prefix.package(d), "requested": name_of(d) in wanted}
        if "project" in upload:
            out["project"] = ("-e " if upload.get("editable") else "") + ("." if upload["project"] == "." else "./" + upload["project"])
        archive = next((a for a in reversed(self.archives) if a.name == name_of(d) and not out.get("source")), None)
        if archive:
            out.update(archive.origin())
        if archive and NO_ISOLATION in options.ALL and not archive.file_name.endswith(".whl"):
            options.keep(d, [NO_ISOLATION, *d.options])
        for s in specs.planned("constraints"):
            if s.name == name_of(d) and s.hashes and out["sha256"] not in s.hashes and not (archive and archives.has_hash(archive.path(), s.hashes)):
                raise Refused("hash mismatch: its file has none of the constraint's hashes", s.name)
        record.remove(d, "uv_cache.json", "uv_build.json", *([] if out["requested"] else ["REQUESTED"]))
        return out


def build_options(request: Union[Spec, direct.Upload]) -> List[str]:
    """Those of a package that needs a call of the tool for itself."""
    if isinstance(request, Spec):
        own, location = request.options, request.url
    else:
        own, location = direct.options_of(request), request["name"]
    if location.partition("#")[0].endswith(".whl"):
        return []
    return options.of_build(own) + [NO_ISOLATION] * bool(location and NO_ISOLATION in options.ALL and NO_ISOLATION not in own)
