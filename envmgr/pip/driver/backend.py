"""Asks a project's build backend for its dependencies, without installing the project."""

import pathlib
import re
from typing import List

import buildneeds
import direct
import options
from piptool import Pip
from projects import Project
from specs import Spec

POETRY = '\n[build-system]\nrequires = ["poetry-core"]\nbuild-backend = "poetry.core.masonry.api"\n'


def dependencies(upload: direct.Upload) -> List[str]:
    pip = Pip()
    pip.build = options.of_build(direct.options_of(upload))
    project = Project(upload, pip.build + options.ALL)
    complete_poetry(project.copy / "pyproject.toml")
    extras = ["", *filter(None, upload.get("extras", "").split(","))]
    with buildneeds.explained(project.lacking):
        needs = [s for s in map(Spec, pip.requires(str(project.copy))) if s.name and any(map(s.applies, extras))]
    return [re.sub(r"\s*;.*", "", s.text) for s in needs]


def complete_poetry(file: pathlib.Path) -> None:
    """Poetry installs the dependencies of an application whose file its backend would refuse."""
    text = file.read_text(encoding="utf-8-sig", errors="replace") if file.is_file() else ""
    if "[tool.poetry" not in text:
        return
    text = re.sub(r"""(?m)^[ \t]*(package-mode\s*=.*|readme\s*=\s*(["'].*|\[[^\]]*\].*))$""", "", text)
    if not re.search(r"(?m)^\s*\[tool\.poetry\]", text):
        text += "\n[tool.poetry]\n"
    own = "".join(re.findall(r"(?ms)^\s*\[(?:project|tool\.poetry)\](.*?)(?=^\s*\[[\w\[]|\Z)", text))
    missing = [line for line in ('name = "application"', 'version = "0"') if not re.search(rf"(?m)^\s*{line.split()[0]}\s*=", own)]
    text = re.sub(r"(?m)^\s*\[tool\.poetry\].*", "\n".join(["[tool.poetry]", *missing]), text)
    file.write_text(text + ("" if "[build-system]" in text else POETRY), encoding="utf-8")
