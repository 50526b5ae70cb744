"""Explains a failure by the build requirements that a build without isolation did not have."""

import contextlib
import pathlib
import sys
from typing import Iterator, List

import ownpip
import prefix
from specs import Spec
from step import Refused


def lacking(project: pathlib.Path) -> List[str]:
    """The entries of build-system.requires that the environment does not satisfy."""
    toml = ownpip.module("tomllib" if sys.version_info >= (3, 11) else "pip._vendor.tomli")
    have = {prefix.name_of(d): d.version for d in prefix.installed()}
    try:
        needs = map(Spec, toml.loads((project / "pyproject.toml").read_text(encoding="utf-8-sig"))["build-system"]["requires"])
        return [s.name + s.versions for s in needs if s.name and s.applies() and not (s.name in have and s.accepts(have[s.name]))]
    except (OSError, ValueError, LookupError, TypeError, AttributeError):  # no list, or an invalid one that the tool reports
        return []


@contextlib.contextmanager
def explained(missing: List[str]) -> Iterator[None]:
    """Keeps the earlier remedy too, because a build may not use all that it lists."""
    try:
        yield
    except Refused as e:
        if missing:
            names = " ".join(f"'{need}'" for need in dict.fromkeys(missing))
            remedy = f"install {names} and repeat this change: a build without isolation takes its requirements from the environment"
            e.problem["remedy"] = ". If it still fails, ".join(filter(None, [remedy, e.problem["remedy"]]))
        raise
