"""Packages that a change names by location: workspace files, projects and git URLs."""

import pathlib
import urllib.parse
from typing import Any, Dict, List

import prefix
import specs
from step import PLAN, SCRATCH

# Where commands see the workspace.
WORKSPACE = pathlib.Path("/workspace")
Upload = Dict[str, Any]  # envmgr.Wheel


def file_of(upload: Upload) -> pathlib.Path:
    return SCRATCH / "wheels" / str(upload["name"])


def comes_from(d: prefix.Distribution, path: pathlib.Path) -> bool:
    return urllib.parse.unquote(prefix.direct_url(d).get("url", "")).rstrip("/") == f"file://{path}"


def upload_of(d: prefix.Distribution) -> Upload:
    """The upload of this change that provides d, or an empty one."""
    return next((u for u in PLAN.get("wheels", ()) if comes_from(d, WORKSPACE / u["project"] if "project" in u else file_of(u))), {})


def repository(url: str) -> List[str]:
    parts = urllib.parse.urlsplit(url)
    return [parts.hostname or "", parts.path.partition("@")[0].rstrip("/"), parts.fragment.rstrip("/")]


def requests(found: List[prefix.Distribution]) -> List[specs.Spec]:
    """Pins the packages that this change installed by location."""
    out, urls = [], [s for s in specs.planned("packages") if s.url]
    for d in found:
        upload, url = upload_of(d), prefix.package(d).get("url")
        if upload:
            out.append(specs.Spec(f"{prefix.name_of(d)}[{upload.get('extras', '')}]").pinned(d))
        out += [s.pinned(d) for s in urls if url and repository(s.url) == repository(url)]
    return out


def url_dependencies(found: List[prefix.Distribution]) -> List[specs.Spec]:
    """The URLs that projects and repositories depend on, with any extras."""
    needs = (specs.Spec(text) for d in found if prefix.direct_url(d) for text in d.requires)
    return [s for s in needs if s.url and ("extra" in s.marker or s.applies())]


def all_specs(found: List[prefix.Distribution]) -> List[specs.Spec]:
    """All specs so far. The daemon does not know a project's name yet, so its earlier spec is replaced here."""
    new = requests(found)
    replaced = {s.name for s in new} - {s.name for s in specs.planned("packages")}
    return new + [s for s in specs.planned("specs") if s.name not in replaced]
