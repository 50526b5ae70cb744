"""Packages that a change names by location: workspace files, projects and URLs."""

import pathlib
import re
import shlex
import urllib.parse
from typing import Any, Dict, List, Set

import options
import prefix
import specs
from step import PLAN, SCRATCH

# Where commands see the workspace.
WORKSPACE = pathlib.Path("/workspace")
Upload = Dict[str, Any]  # envmgr.Wheel


def uploads(only_dependencies: bool = False) -> List[Upload]:
    """The workspace packages that apply to this Python: those to install, or those that only list dependencies."""
    packages = (u for u in PLAN.get("wheels", ()) if not u.get("links") and (not u.get("marker") or specs.holds(u["marker"], "")))
    return [u for u in packages if (options.ONLY_DEPS in options_of(u)) == only_dependencies]


def options_of(upload: Upload) -> List[str]:
    return shlex.split(upload.get("options", "")) + options.NAMED


def likely_names(packages: List[specs.Spec], files: List[Upload]) -> Set[str]:
    """Guesses the names that only a build can confirm."""
    names = {s.name or re.sub(r"\.git$|-[0-9].*", "", repository(s.url)[1].rpartition("/")[2]) for s in packages}
    for upload in files:
        names.update(project_names(upload) if "project" in upload else [re.sub(r"-[0-9].*", "", upload["name"])])
    return {prefix.normal(name) for name in names if re.fullmatch(r"[A-Za-z0-9]([\w.-]*[A-Za-z0-9])?", name)}


def project_names(upload: Upload) -> List[str]:
    import tarfile  # noqa: PLC0415 (slow to load, and seldom needed)

    with tarfile.open(file_of(upload)) as archive:
        manifests = [archive.extractfile(m) for m in archive if m.isfile() and re.fullmatch(r"project/(pyproject\.toml|setup\.(py|cfg))", m.name)]
        found = (re.search(rb"""(?im)(?:^|[(,])\s*name\s*=\s*["']?([\w.-]+)""", f.read()) for f in manifests if f)
        return [m[1].decode() for m in found if m]


def file_of(upload: Upload) -> pathlib.Path:
    return SCRATCH / "wheels" / str(upload["name"])


def comes_from(d: prefix.Distribution, path: pathlib.Path) -> bool:
    return urllib.parse.unquote(prefix.direct_url(d).get("url", "")).rstrip("/") == f"file://{path}"


def upload_of(d: prefix.Distribution) -> Upload:
    """The upload of this change that provides d, or an empty one."""
    return next((u for u in uploads() if comes_from(d, WORKSPACE / u["project"] if "project" in u else file_of(u))), {})


def repository(url: str) -> List[str]:
    parts = urllib.parse.urlsplit(url)
    return [parts.hostname or "", parts.path.partition("@")[0].rstrip("/"), dict(urllib.parse.parse_qsl(parts.fragment)).get("subdirectory", "").rstrip("/")]


def requests(found: List[prefix.Distribution]) -> List[specs.Spec]:
    """Pins the packages that this change installed by location."""
    out, urls = [], [s for s in specs.planned("packages") if s.url]
    for d in found:
        upload, url = upload_of(d), prefix.package(d).get("url")
        if upload:
            out.append(specs.Spec(f"{prefix.name_of(d)}[{upload.get('extras', '')}]").pinned(d))
            out[-1].options = options_of(upload)
        out += [s.pinned(d) for s in urls if url and repository(s.url) == repository(url)]
    return out


def url_dependencies(found: List[prefix.Distribution]) -> List[specs.Spec]:
    """The URLs that projects and repositories depend on, with any extras."""
    needs = (specs.Spec(text) for d in found if prefix.direct_url(d) and options.NO_DEPS not in d.options for text in d.requires)
    return [s for s in needs if s.url and ("extra" in s.marker or s.applies())]


def all_specs(found: List[prefix.Distribution]) -> List[specs.Spec]:
    """All specs so far. The daemon does not know a project's name yet, so its earlier spec is replaced here."""
    new = requests(found)
    replaced = {s.name for s in new} - {s.name for s in specs.planned("packages")}
    return new + [s for s in specs.planned("specs") if s.name not in replaced]
