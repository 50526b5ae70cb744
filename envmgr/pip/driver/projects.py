"""Builds a workspace project from its archive."""

import json
import os
import re
import tarfile
from typing import List, Set

import direct
import imports
import prefix
import record
from step import PLAN, SCRATCH, Refused


class Project:
    """An unpacked copy of the project. The workspace itself is not visible to a step."""

    def __init__(self, upload: direct.Upload) -> None:
        root = SCRATCH / "sources" / upload["name"].partition(".")[0]
        with tarfile.open(direct.file_of(upload)) as archive:
            archive.extraction_filter = lambda member, _: member  # the runner wrote it
            archive.extractall(root)
        self.copy, self.home = root / "project", direct.WORKSPACE / upload["project"]
        self.editable = bool(upload.get("editable"))
        self.omitted = (root / "omitted").read_text(errors="replace").splitlines()
        self.sources = self.files()

    def files(self) -> Set[str]:
        return {os.path.join(directory, name) for directory, _, names in os.walk(self.copy) for name in names}

    def line(self) -> str:
        return f"--editable {self.copy}" if self.editable else str(self.copy)

    def claim(self, found: List[prefix.Distribution]) -> prefix.Distribution:
        """Returns the project's package, and records the workspace directory as its origin."""
        d = next((d for d in found if direct.comes_from(d, self.copy)), None)
        if d is None:
            raise Refused(f"the build backend of {self.home} does not support editable wheels", remedy="require setuptools>=64, or install it without -e")
        for name in sorted({f.partition("/")[0] for f in prefix.files(d)}.intersection(self.omitted)):
            raise Refused(f"the large data in {name} was not copied", prefix.name_of(d), f"add {name}/__init__.py, or install with -e")
        record.edit(d, {f"{d.path.name}/direct_url.json": json.dumps({**prefix.direct_url(d), "url": self.home.as_uri()})})
        return d

    def relocate(self, d: prefix.Distribution) -> None:
        """Makes an editable package refer to the workspace instead of the copy."""
        if not self.editable:
            return
        for name in (f for f in prefix.files(d) if f.endswith((".pth", ".py"))):
            home = re.sub(r"""(['"\\])""", r"\\\1", str(self.home)) if name.endswith(".py") else str(self.home)  # in a string literal
            record.edit(d, {name: (d.path.parent / name).read_text(encoding="utf-8").replace(str(self.copy), home)})

    def check(self, d: prefix.Distribution) -> None:
        """Imports an editable project without the files that the build generated, which the workspace will not have."""
        if not self.editable:
            return
        remedy = "install it without -e"
        for file in sorted(self.files() - self.sources):
            if file.endswith(".so"):
                raise Refused(f"an editable install cannot add {os.path.basename(file)} to the workspace", prefix.name_of(d), remedy)
            os.unlink(file)
        if PLAN.get("skip_import"):
            return
        module = prefix.name_of(d).replace("-", "_")
        named = any((self.copy / base / name).exists() for base in (".", "src") for name in (module, module + ".py"))
        for problem in imports.problems(d, [module] if named else imports.modules(d)):
            raise Refused(problem["detail"], problem["package"], f"fix the project, or repeat with skip_import; if its build generates files, {remedy}")
