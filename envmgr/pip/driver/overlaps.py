"""Keeps a package whole when another one has files at the same paths, as opencv and its headless build do.

The tools overwrite such files, and delete them with either package. A change
therefore saves each overwritten file, and restores it when its path is free again.
"""

import csv
import os
import pathlib
import shutil
from typing import Dict, Iterator, List, Optional, Set, Tuple

import archives
import prefix
import record
from prefix import Distribution, name_of
from step import PLAN, PREFIX, SCRATCH, Refused

SAVED = PREFIX / ".skerry-overlaps"
PARENT = pathlib.Path(PLAN["parent"])
# The owners of each path in the prefix, with the digest that each expects.
Claims = Dict[str, List[Tuple[Distribution, str]]]
# Packages with the text of their RECORD.
Records = List[Tuple[Distribution, str]]


def read_records(found: List[Distribution]) -> Records:
    return [(d, d.read_text("RECORD") or "") for d in found]


def claims(records: Records, near: Optional[Set[str]] = None) -> Claims:
    """With near, skips the packages whose RECORD has none of those texts."""
    out: Claims = {}
    for d, text in (r for r in records if near is None or any(part in r[1] for part in near)):
        site = os.path.relpath(d.path.parent, PREFIX)
        for name, digest, *_ in ([*row, ""] for row in csv.reader(filter(None, text.splitlines()))):
            path = os.path.normpath(f"{site}/{name}") if ".." in name else f"{site}/{name}"
            if not name.endswith(".pyc") and not name.startswith("/") and not path.startswith(".."):
                out.setdefault(path, []).append((d, digest))
    return out


def mention(path: str) -> str:
    """Returns text that is in every RECORD with this path: its top-level module, or else its file name."""
    _, site, below = path.partition("/site-packages/")
    return (below.partition("/")[0] if site else os.path.basename(path)).partition('"')[0]


class Overlaps:
    """Compares the prefix with its state when the object was made."""

    def __init__(self) -> None:
        found = prefix.installed()
        self.stamps = {d.path: prefix.stamp(d) for d in found}
        self.records = read_records(found)
        self.before: Claims = {}

    def settle(self) -> List[Distribution]:
        """Returns the packages whose files were restored."""
        found = prefix.installed()
        same = {d.path for d in found if self.stamps.get(d.path) == prefix.stamp(d)}
        for directory in SAVED.glob("*"):
            if directory.name not in {path.name for path in same}:
                shutil.rmtree(directory)
        restored: Set[Distribution] = set()
        records = read_records(found)
        near = set(map(mention, claims([r for r in self.records + records if r[0].path not in same])))
        self.before = claims(self.records, near)
        for path, owners in claims(records, near).items():
            others = [d for d, _ in owners + self.before.get(path, []) if d.path not in same]
            if not others or (len(owners) == 1 and owners[0][0].path not in same):
                continue
            if not os.path.lexists(PREFIX / path):
                restored.add(self.restore(path, owners))
            if len({digest for _, digest in owners}) > 1:
                self.save(path, owners)
        return list(restored)

    def restore(self, path: str, owners: List[Tuple[Distribution, str]]) -> Distribution:
        for d, digest in owners:
            content = self.original(d, path, digest)
            if content is not None:
                write(PREFIX / path, content)
                return d
        name = name_of(owners[0][0])
        raise Refused(f"would lose {path}, which another package has too", name, f"uninstall both packages, then install {name} again")

    def save(self, path: str, owners: List[Tuple[Distribution, str]]) -> None:
        current = record.digest((PREFIX / path).read_bytes())
        for d, digest in owners:
            content = None if digest == current or (SAVED / d.path.name / path).exists() else self.original(d, path, digest)
            if content is not None:
                write(SAVED / d.path.name / path, content)

    def original(self, d: Distribution, path: str, digest: str) -> Optional[bytes]:
        """The file as d installed it. conda edits files without updating their digests."""
        saved, earlier = SAVED / str(d.path.name) / path, PARENT / path
        if saved.is_file():
            return saved.read_bytes()
        if os.path.isfile(earlier):
            content = earlier.read_bytes()
            if record.digest(content) == digest or [owner.path for owner, _ in self.before.get(path, ())] == [d.path]:
                return content
        return next((content for content in in_wheels(d, path) if record.digest(content) == digest), None)


def in_wheels(d: Distribution, path: str) -> Iterator[bytes]:
    """Reads a file from the package's wheels in this step and in the runner's cache."""
    import zipfile  # noqa: PLC0415 (slow to load, and seldom needed)

    member = os.path.relpath(PREFIX / path, d.path.parent)
    directories = [SCRATCH / "wheels", SCRATCH / "cached", archives.DOWNLOADS, *archives.link_directories()]
    wheels = [w for directory in directories for w in directory.glob("*.whl") if prefix.normal(w.name.partition("-")[0]) == name_of(d)]
    for file in [*wheels, archives.CACHE / PLAN.get("installed", {}).get(name_of(d), "")]:
        if zipfile.is_zipfile(str(file)):
            with zipfile.ZipFile(str(file)) as wheel:
                if member in wheel.NameToInfo:
                    yield wheel.read(member)


def write(file: pathlib.Path, content: bytes) -> None:
    file.parent.mkdir(parents=True, exist_ok=True)
    file.write_bytes(content)
    file.chmod(0o755 if content.startswith((b"#!", b"\x7fELF")) else 0o644)
