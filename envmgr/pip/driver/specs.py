"""Requirement lines. pip's parser is slow to load and run, so it gets only unusual markers and versions."""

import functools
import re
import shlex
from typing import List

import options
import ownpip
import prefix
from step import PLAN

# The length of a digest identifies its algorithm.
ALGORITHMS = {64: "sha256", 96: "sha384", 128: "sha512"}
PARTS = re.compile(r"(?:(?!git\+|https?://)([\w.-]+)\s*(?:\[([^\]]*)\])?\s*)?(?:(?:@\s*|(?=git\+|https?://))(\S+?)(?:\s+|(?=;\s)|$)|([^;]*))(?:;(.*))?")


class Spec:
    """A requirement with optional hashes and options. A URL may have no name."""

    def __init__(self, line: str) -> None:
        self.text, dashes, rest = line.strip().partition(" --")
        words = (shlex.split if "'" in rest else str.split)(dashes + rest)
        self.hashes = [w.partition(":")[2] for w in words if w.startswith("--hash=")]
        self.options = [w for w in words if not w.startswith("--hash=")]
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
        if self.versions in ("", "==" + version) or all(plainly_within(version, limit) for limit in self.versions.split(",")):
            return True
        return bool(ownpip.module("pip._vendor.packaging.specifiers").SpecifierSet(self.versions).contains(version, prereleases=True))

    def pinned(self, d: prefix.Distribution) -> "Spec":
        """Requests the installed package with this spec's extras."""
        extras = f"[{','.join(self.extras)}]" if self.extras else ""
        out = Spec(f"{prefix.name_of(d)}{extras}=={d.version}")
        out.options = self.options
        return out

    def constrained(self) -> "Spec":
        """Adds the constraints, for an install without the solver."""
        limits = [] if self.hashes else [s.versions for s in planned("constraints") if s.name == self.name]
        return Spec(self.name + ",".join(filter(None, [self.versions, *limits]))) if limits else self

    def line(self) -> str:
        return " ".join([self.text, *(f"--hash={ALGORITHMS[len(h)]}:{h}" for h in self.hashes)])


def plainly_within(version: str, limit: str) -> bool:
    """Confirms the most common limits on a final release. False leaves the decision to pip."""
    have = re.fullmatch(r"([0-9]+(?:\.[0-9]+)*)(\.post[0-9]+)?", version)
    want = re.fullmatch(r"(>=|<|!=)([0-9]+(?:\.[0-9]+)*)", limit)
    if not have or not want:
        return False
    a, b = ([int(n) for n in re.sub(r"(\.0+)+$", "", text).split(".")] for text in (have[1], want[2]))
    return {">=": a >= b, "<": a < b, "!=": a != b}[want[1]]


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
    out = [s for s in map(Spec, PLAN.get(key, ())) if s.applies()]
    for s in out if key == "packages" else ():
        s.options += options.NAMED
    return out
