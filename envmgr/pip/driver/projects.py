"""Builds a workspace project from its archive."""

import json
import re
import subprocess
from typing import List

import archives
import buildneeds
import bytecode
import direct
import generated
import imports
import prefix
import record
from options import NO_ISOLATION
from step import PLAN, Refused


class Project:
    """An unpacked copy of the project. The workspace itself is not visible to a step."""

    def __init__(self, upload: direct.Upload, build: List[str]) -> None:
        self.upload, self.copy, self.home = upload, archives.unpack(upload), direct.WORKSPACE / upload["project"]
        self.editable = bool(upload.get("editable"))
        self.omitted = (self.copy.parent / "omitted").read_text(errors="replace").splitlines()
        top, repository = self.copy, self.copy.parent / "repository"
        if repository.exists():  # the project is in a subdirectory of it
            top, self.copy = repository, repository / (repository.parent / "subdirectory").read_text(encoding="utf-8")
            self.copy.parent.mkdir(parents=True, exist_ok=True)
            (repository.parent / "project").rename(self.copy)
        if (top / ".git" / "index").exists():  # files that were not copied must not mark the version as modified
            subprocess.run(["sh", "-c", "git ls-files -z --deleted | git update-index -z --assume-unchanged --stdin"], cwd=top, check=False)
        self.lacking = buildneeds.lacking(self.copy) if NO_ISOLATION in build else []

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
        for name in (f for f in prefix.files(d) if f.endswith((".pth", ".py")) and ".files/" not in f):
            home = re.sub(r"""(['"\\])""", r"\\\1", str(self.home)) if name.endswith(".py") else str(self.home)  # in a string literal
            record.edit(d, {name: (d.path.parent / name).read_text(encoding="utf-8").replace(str(self.copy), home)})

    def check(self, d: prefix.Distribution) -> None:
        """Imports an editable project as commands will, with the files that its build generated.

        The checking step imports other projects, but it does not know what their builds lacked.
        """
        if self.editable:
            generated.keep(d, self.copy, direct.file_of(self.upload))
        if PLAN.get("skip_import") or not (self.editable or self.lacking):
            return
        bytecode.discard(d)
        module = prefix.name_of(d).replace("-", "_")
        named = self.editable and any((self.copy / base / name).exists() for base in (".", "src") for name in (module, module + ".py"))
        remedy = "fix the project, repeat with skip_import, or install it without -e" if self.editable else ""
        with buildneeds.explained(self.lacking):
            for problem in imports.problems(d, [module] if named else imports.modules(d)):
                raise Refused(problem["detail"], problem["package"], remedy or problem["remedy"])
