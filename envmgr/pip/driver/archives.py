"""Wheels and sdists, and the runner's cache of them."""

import functools
import hashlib
import itertools
import pathlib
import re
import urllib.parse
from typing import Any, Dict, List, NamedTuple, Optional

import options
import ownpip
import prefix
from specs import ALGORITHMS, Spec
from step import PLAN, PREFIX, SCRATCH

CACHE = pathlib.Path(PLAN["archives"])
DOWNLOADS = SCRATCH / str(PLAN["downloads"])


class Archive(NamedTuple):
    """A package's file. The URL is empty if only the cache is known to have it."""

    name: str
    file_name: str
    url: str
    sha256: str

    def origin(self) -> Dict[str, str]:
        if self.url.startswith("file:") or PLAN.get("offline"):
            return {"source": "directory", "sha256": self.sha256}
        pages = [re.sub(r"/([^/]*\.html)?$", "", link) + "/" for link in PLAN.get("find_links", ())]
        if self.url.startswith(tuple(pages)):
            return {"source": "url", "url": self.url, "sha256": self.sha256}
        return {"source": PLAN.get("index") or "index", "url": self.url, "sha256": self.sha256}

    def cached(self) -> bool:
        return bool(re.fullmatch("[0-9a-f]{64}", self.sha256)) and (CACHE / self.sha256).is_file()

    def path(self) -> pathlib.Path:
        """Where a tool can read the archive under its proper name."""
        if not self.cached():
            return path_of(self.url) if self.url.startswith("file:") else DOWNLOADS / self.file_name
        link = SCRATCH / "cached" / self.file_name
        link.parent.mkdir(exist_ok=True)
        if not link.is_symlink():
            link.symlink_to(CACHE / self.sha256)
        return link


def path_of(url: str) -> pathlib.Path:
    return pathlib.Path(urllib.parse.unquote(urllib.parse.urlsplit(url).path))


def at(name: str, url: str, sha256: str) -> Archive:
    return Archive(prefix.normal(name), path_of(url).name, url, sha256)


@functools.lru_cache(maxsize=None)
def link_directories() -> List[pathlib.Path]:
    """Unpacks the workspace directories of --find-links."""
    out = []
    for upload in (u for u in PLAN.get("wheels", ()) if u.get("links")):
        out.append(unpack(upload))
        out[-1].mkdir(exist_ok=True)
    return out


def missing_links() -> List[str]:
    """The paths of --find-links that the workspace does not have."""
    return [name for directory in link_directories() for name in (directory.parent / "omitted").read_text(encoding="utf-8").splitlines()]


def unpack(upload: Dict[str, Any]) -> pathlib.Path:
    """Returns the copy of a workspace directory."""
    import tarfile  # noqa: PLC0415 (slow to load, and seldom needed)

    root = SCRATCH / "sources" / str(upload["name"]).partition(".")[0]
    with tarfile.open(SCRATCH / "wheels" / upload["name"]) as archive:
        archive.extraction_filter = lambda member, _: member  # the runner wrote it
        # A link into the environment is editablehook's, and the build must not write through it.
        archive.extractall(root, [m for m in archive if not (m.issym() and m.linkname.startswith(f"{PREFIX}/"))])
    return root / "project"


def find_links() -> List[str]:
    return [f"--find-links={link}" for link in [*PLAN.get("find_links", ()), *link_directories()]]


def has_hash(path: pathlib.Path, hashes: List[str]) -> bool:
    return not hashes or (path.is_file() and any(digest(path, ALGORITHMS[n]) in hashes for n in set(map(len, hashes))))


def digest(path: pathlib.Path, algorithm: str = "sha256") -> str:
    h = hashlib.new(algorithm)
    with path.open("rb") as f:
        for block in iter(lambda: f.read(1 << 20), b""):
            h.update(block)
    return h.hexdigest()


@functools.lru_cache(maxsize=None)
def supported_tags() -> List[str]:
    return ownpip.ask("from pip._vendor.packaging import tags; print(*tags.sys_tags())").split()


def best(candidates: List[Archive]) -> Optional[Archive]:
    """The most specific wheel that suits the environment's Python, or else an sdist."""
    candidates = [a for a in candidates if not options.demands("--no-binary" if a.file_name.endswith(".whl") else "--only-binary", a.name)]
    wheels = sorted((a for a in candidates if a.file_name.endswith(".whl")), key=lambda a: build_number(a.file_name))
    by_tag = {"-".join(tag): a for a in wheels for tag in itertools.product(*(part.split(".") for part in a.file_name[:-4].split("-")[-3:]))}
    if len(wheels) == 1 and "py3-none-any" in by_tag:
        return wheels[0]
    usable = [by_tag[tag] for tag in supported_tags() if tag in by_tag] if wheels else []
    usable += [a for a in candidates if a not in wheels and not PLAN.get("only_binary")]
    return usable[0] if usable else None


def build_number(wheel: str) -> int:
    found = re.match(r"[^-]+-[^-]+-([0-9]+)", wheel)
    return int(found[1]) if found else -1


def wheel_name(path: pathlib.Path) -> str:
    """Derives a wheel's file name from its content. It is empty for other files."""
    import zipfile  # noqa: PLC0415 (slow to load, and seldom needed)

    if not zipfile.is_zipfile(str(path)):
        return ""
    with zipfile.ZipFile(str(path)) as wheel:
        for member in filter(re.compile(r"[^/-]+-[^/-]+\.dist-info/WHEEL").fullmatch, wheel.namelist()):
            tags = re.findall(r"^Tag: ([\w.]+)-([\w.]+)-([\w.]+)", wheel.read(member).decode(errors="replace"), re.MULTILINE)
            return "-".join([member.rpartition(".")[0], *(".".join(sorted({tag[i] for tag in tags})) for i in range(3))]) + ".whl"
    return ""


def from_cache(spec: Spec) -> Optional[Archive]:
    """A cached archive with one of the spec's hashes. An sdist counts only if the lock names it."""
    cached = filter(Archive.cached, (at(spec.name, PLAN.get("urls", {}).get(h, ""), h) for h in spec.hashes))
    named = (a._replace(file_name=a.file_name or wheel_name(CACHE / a.sha256)) for a in cached)
    return best([a for a in named if prefix.normal(a.file_name).startswith(spec.name + "-")])
