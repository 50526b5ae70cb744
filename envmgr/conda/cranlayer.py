"""Keeps the CRAN packages of a conda environment consistent while conda changes it."""

import operator
import re
import shutil
from pathlib import Path
from typing import Any, Dict, List, Set, Tuple

Records = Dict[str, Any]

# R searches cran's library first.
LAYER, CONDA = "lib/R/site-library", "lib/R/library"
DESCRIPTION = re.compile(CONDA + r"/([A-Za-z0-9.]+)/DESCRIPTION$")
NEED = re.compile(r"([A-Za-z][A-Za-z0-9.]*)\s*(?:\(\s*([<>=!]+)\s*([^\s)]*)\s*\))?")
SONAME = re.compile(rb"\0(lib[\w.+-]+\.so[0-9.]*)(?=\0)")
COMPARISONS = {">=": operator.ge, ">": operator.gt, "==": operator.eq, "<=": operator.le, "<": operator.lt, "!=": operator.ne}


class Package:
    """An installed R package. Each of its needs is a name, an operator and a version."""

    def __init__(self, description: Path) -> None:
        fields = dict(re.findall(r"(?m)^(\w+):[ \t]*(.*(?:\n[ \t].*)*)", description.read_text(encoding="utf-8", errors="replace")))
        self.version: str = fields.get("Version", "").strip()
        text = ",".join(fields.get(name, "") for name in ("Depends", "Imports", "LinkingTo"))
        self.needs: List[Tuple[str, str, str]] = [need for need in NEED.findall(text) if need[0] != "R"]


def installed(prefix: Path, library: str = LAYER) -> Dict[str, Package]:
    return {file.parent.name: Package(file) for file in sorted((prefix / library).glob("*/DESCRIPTION"))}


def numbers(version: str) -> List[int]:
    return [int(n) for n in re.findall("[0-9]+", version)]


def minor(have: Records) -> str:
    """The version of R that packages are built for, such as 4.4."""
    return ".".join(have.get("r-base", {}).get("version", "").split(".")[:2])


def provided(record: Any) -> Set[str]:
    """The R packages in a conda package."""
    return {found[1] for found in map(DESCRIPTION.match, record.get("files", ())) if found}


def linked(prefix: Path) -> Dict[str, str]:
    """The shared libraries that cran's compiled code names, as paths in the prefix, each with one of its users."""
    files = sorted((prefix / LAYER).glob("*/libs/*.so"))
    return {"lib/" + name.decode(): file.parent.parent.name for file in files for name in SONAME.findall(file.read_bytes())}


def lost_libraries(prefix: Path, before: Records) -> List[Tuple[str, str]]:
    """The packages whose shared library conda has removed, each with its name."""
    used = linked(prefix)
    return [(used[file], Path(file).name) for record in before.values() for file in record.get("files", ()) if file in used and not (prefix / file).exists()]


def needs(prefix: Path, have: Records) -> Set[str]:
    """The conda packages that cran's packages need."""
    above = installed(prefix)
    if not above:
        return set()
    wanted = {name for p in above.values() for name, _, _ in p.needs} - set(above)
    libraries = set(linked(prefix))
    return {name for name, record in have.items() if name == "r-base" or wanted & provided(record) or not libraries.isdisjoint(record.get("files", ()))}


def replace(prefix: Path, records: List[Any]) -> None:
    """Removes cran's copies of the R packages in these conda packages."""
    for name in set(installed(prefix)).intersection(name for record in records for name in provided(record)):
        print(f"conda's {name} replaces cran's")
        shutil.rmtree(prefix / LAYER / name)


def problems(prefix: Path, specs: List[Dict[str, str]]) -> List[Dict[str, str]]:
    """Lists the pins that are not satisfied, and the needs in which cran's packages have a part."""
    above = installed(prefix)
    if not above and not specs:
        return []
    found, out = {**installed(prefix, CONDA), **above}, []
    for package, p in found.items():
        for name, comparison, version in p.needs:
            if package not in above and name not in above:
                continue
            if name not in found:
                out.append({"package": package, "detail": f"needs {name}, which is not installed"})
            elif comparison in COMPARISONS and not COMPARISONS[comparison](numbers(found[name].version), numbers(version)):
                out.append({"package": package, "detail": f"needs {name} ({comparison} {version}), but {found[name].version} is installed"})
    for spec in specs:
        name, _, version = spec["text"].partition("==")
        if version and name in found and found[name].version != version:
            out.append({"package": name, "detail": f"was pinned to {version} with manager cran, but {found[name].version} is installed"})
    return [{**problem, "remedy": "uninstall the CRAN package or install another version of it with manager cran, then repeat this change"} for problem in out]
