"""Gives an editable project the files that its build generated. They are in the environment, not in the workspace.

A copy of this module is installed with the project, and runs when Python starts.
"""

import os
import sys
from importlib.machinery import ModuleSpec, PathFinder

TYPE_CHECKING = False  # importing typing would slow down every start
if TYPE_CHECKING:
    from typing import Dict, List, Optional, Sequence

STORE = os.path.splitext(__file__)[0] + ".files"


class Finder:
    """Finds a generated module, unless the workspace has got its own since the build."""

    def __init__(self, home: str, overwritten: "Dict[str, str]") -> None:
        self.home, self.overwritten = home, overwritten

    def find_spec(self, name: str, path: "Optional[Sequence[str]]" = None, _target: object = None) -> "Optional[ModuleSpec]":
        for directory in path if path is not None else [self.home, self.home + "/src", *sys.path]:
            if not f"{directory}/".startswith(self.home + "/"):
                continue
            spec = PathFinder.find_spec(name, [STORE + str(directory)[len(self.home) :]])
            if spec and self.relocate(spec, os.path.join(directory, name.rpartition(".")[2])):
                return spec
        return None

    def relocate(self, spec: ModuleSpec, package: str) -> bool:
        """Makes the module appear to be in the workspace. It returns False if the workspace's own has precedence."""
        if spec.submodule_search_locations is not None:
            spec.submodule_search_locations = [package]
        if not spec.has_location or not spec.origin:
            return not os.path.exists(package)
        file = spec.origin[len(STORE) :]
        if os.path.exists(self.home + file) and digest(self.home + file) != self.overwritten.get(file):
            return False
        if file.endswith(".py"):
            spec.origin = self.home + file
        return True


def digest(file: str) -> str:
    import hashlib  # noqa: PLC0415 (slow to load, and seldom needed)

    with open(file, "rb") as f:
        return hashlib.sha256(f.read()).hexdigest()


def link(home: str, file: str) -> None:
    """Code opens data by its path, so the workspace needs a link to it."""
    if os.path.exists(home + file) or not os.path.isdir(home):
        return
    try:
        if os.path.islink(home + file) and ".files/" in os.readlink(home + file):  # of another environment
            os.unlink(home + file)
        os.makedirs(os.path.dirname(home + file), exist_ok=True)
        os.symlink(STORE + file, home + file)
    except OSError:  # a read-only command, or another process was first
        return


def install(home: str, overwritten: "Dict[str, str]", data: "List[str]") -> None:
    sys.meta_path.insert(0, Finder(home, overwritten))
    for file in data:
        link(home, file)
