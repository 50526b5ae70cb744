"""Keeps the pip packages of a conda environment consistent while conda changes it."""

import contextlib
import os
import re
import shutil
from pathlib import Path
from typing import Any, Dict, Iterator, List, Set

import layers

Records = Dict[str, Any]
Specs = List[Dict[str, str]]


def name_of(d: layers.Distribution) -> str:
    return layers.normal(d.metadata["Name"] or d.path.name.split("-")[0])


def needs(prefix: Path, have: Records, specs: Specs) -> Set[str]:
    """The conda packages that satisfy a pip spec or a pip package's requirement."""
    own, above = layers.distributions(prefix, have)
    wanted = {spec["name"] for spec in specs}
    wanted.update(layers.normal(re.split(r"[^\w.-]", text)[0]) for d in above for text in d.requires)
    files = {os.path.relpath(d.metadata_file, prefix) for d in own if wanted and name_of(d) in wanted}
    return {name for name, record in have.items() if not files.isdisjoint(record.get("files", ()))}


@contextlib.contextmanager
def hidden(prefix: Path, aside: Path) -> Iterator[None]:
    """Hides pip's packages while a tool installs, because mamba skips the dependencies that pip has.

    Afterwards, conda's packages replace pip's of the same name.
    """
    above = [(name_of(d), d.path, d.files) for d in layers.distributions(prefix, layers.records(prefix))[1]]
    for _, path, _ in above:
        shutil.move(str(path), str(aside / path.name))
    yield
    if not above:
        return
    have = layers.records(prefix)
    replaced = {name_of(d) for d in layers.distributions(prefix, have)[0]}
    for name, path, files in above:
        if name not in replaced:
            path.parent.mkdir(parents=True, exist_ok=True)
            shutil.move(str(aside / path.name), str(path))
            continue
        print(f"conda's {name} replaces pip's")
        owned = {file for record in have.values() for file in record.get("files", ())}
        for relative in {os.path.relpath(path.parent / file, prefix) for file in files} - owned:
            if not relative.startswith("..") and (prefix / relative).is_file():
                (prefix / relative).unlink()


@contextlib.contextmanager
def unreplaced(prefix: Path, aside: Path, named: List[str]) -> Iterator[None]:
    """Shows a tool conda's own files of the packages that pip has replaced.

    Afterwards, pip's packages are back, except where the change names conda's.
    """
    names = layers.replaced(prefix)
    for d in layers.distributions(prefix, layers.records(prefix))[1] if names else ():
        if name_of(d) in names:
            layers.move(prefix, aside / name_of(d), layers.paths(prefix, d))
    for name in names:
        layers.put_back(prefix, name)
    yield
    have = layers.records(prefix)
    own = {name_of(d): d for d in layers.distributions(prefix, have)[0]} if names else {}
    for name in names:
        if name in own and layers.owner(prefix, have, own[name])["name"] in named:
            print(f"conda's {name} replaces pip's")
            continue
        if name in own:
            layers.set_aside(prefix, have, own[name])
        layers.move(aside / name, prefix, layers.files_below(aside / name))


def problems(prefix: Path, have: Records, specs: Specs) -> List[Dict[str, str]]:
    """Lists the requirements and specs of the pip layer that are not satisfied."""
    own, above = layers.distributions(prefix, have)
    if not above and not specs:
        return []
    found, markers = {name_of(d): d for d in own + above}, layers.markers(str(prefix / "bin" / "python"))
    out = [problem for d in above for problem in layers.needs_missing(name_of(d), d, found, markers)]
    out += layers.unsatisfied("an earlier pip install", [spec["text"] for spec in specs if spec["name"] in found], found, markers)
    return [{**problem, "remedy": "uninstall the pip package or install another version of it with manager pip, then repeat this change"} for problem in out]
