"""Requirement lines. pip's parser is slow to load and run, so it gets only markers and versions."""

import functools
import re
from typing import List

import ownpip
import prefix
from step import PLAN

HASH = " --hash=sha256:"
PARTS = re.compile(r"(?:(?!git\+)([\w.-]+)\s*(?:\[([^\]]*)\])?\s*)?(?:(?:@\s*|(?=git\+))(\S+?)(?:\s+|(?=;\s)|$)|([^;]*))(?:;(.*))?")


class Spec:
    """A requirement with optional hashes. A git URL may have no name."""

    def __init__(self, line: str) -> None:
        self.text, *self.hashes = line.strip().split(HASH)
        parts = PARTS.fullmatch(self.text)
        name, extras, self.url, versions, self.marker = parts.groups("") if parts else [""] * 5
        self.name = prefix.normal(name)
        self.extras: List[str] = re.findall(r"[\w.-]+", extras)
        self.versions = re.sub(r"[()\s]", "", versions)

    def applies(self, extra: str = "") -> bool:
        if not self.marker:
            return True
        last = re.search(r"""(?:^|\band)\s*extra\s*==\s*['"]([^'"]+)['"]\s*$""", self.marker)
        if last and " or " not in re.sub(r"\([^()]*\)", "", self.marker):
            return prefix.normal(last[1]) == prefix.normal(extra) and holds(self.marker, last[1])
        return holds(self.marker, extra)

    def accepts(self, version: str) -> bool:
        if self.versions in ("", "==" + version):
            return True
        return bool(ownpip.module("pip._vendor.packaging.specifiers").SpecifierSet(self.versions).contains(version, prereleases=True))

    def pinned(self, d: prefix.Distribution) -> "Spec":
        """Requests the installed package with this spec's extras."""
        extras = f"[{','.join(self.extras)}]" if self.extras else ""
        return Spec(f"{prefix.name_of(d)}{extras}=={d.version}")

    def line(self) -> str:
        return HASH.join([self.text, *self.hashes])


@functools.lru_cache(maxsize=None)
def holds(marker: str, extra: str) -> bool:
    """Evaluates a marker. The two most common forms do not need pip's parser."""
    platform = re.fullmatch(r"""\s*(sys_platform|platform_system|os_name) *== *['"]([A-Za-z]\w+)['"]\s*""", marker)
    if platform:
        return prefix.markers()[platform[1]] == platform[2]
    older = re.fullmatch(r"""\s*python_version *< *['"]3\.(\d+)['"]\s*""", marker)
    if older:
        return int(prefix.markers()["python_version"].split(".")[1]) < int(older[1])
    return bool(ownpip.module("pip._vendor.packaging.markers").Marker(marker.strip()).evaluate({**prefix.markers(), "extra": extra}))


def planned(key: str) -> List[Spec]:
    """The plan's packages, specs or constraints that apply to this Python."""
    return [s for s in map(Spec, PLAN.get(key, ())) if s.applies()]
