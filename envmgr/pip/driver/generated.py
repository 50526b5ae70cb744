"""Moves what an editable build generated from the project's copy into the environment."""

import hashlib
import os
import pathlib
import re
import tarfile
from typing import Dict, List, Optional, Union

import prefix
import record
from step import SCRATCH

TEMPORARY = re.compile(r"^/(build|target|dist|_skbuild)/|/(\.[^/]+|__pycache__|[^/]+\.(egg|dist)-info)/|\.(c|cc|cpp|o)$")
MODULE = re.compile(r"\.py$|\.(cpython-[^/]*|abi3)\.so$")


def keep(d: prefix.Distribution, copy: pathlib.Path, upload: pathlib.Path) -> None:
    """Leaves the copy as the workspace is, so that an import from it shows what commands will get."""
    name = "_skerry_editable_" + prefix.name_of(d).replace("-", "_")
    contents: Dict[str, Optional[Union[str, bytes]]] = {}
    overwritten: Dict[str, str] = {}
    with tarfile.open(upload) as archive:
        sources = {member.name[len("project") :]: member for member in archive if member.name.startswith("project/")}
        written = [f for f in files(copy) if f not in sources or sources[f].mtime != os.lstat(f"{copy}{f}").st_mtime]
        wanted = {f for f in written if not TEMPORARY.search(f) and (f.endswith((".py", ".so")) or in_package(copy, f))}
        for f in written:
            file = pathlib.Path(f"{copy}{f}")
            if f in wanted and file.is_file():
                contents[f"{name}.files{f}"] = file.read_bytes()
            if f not in sources:
                file.unlink()
            elif f in wanted and sources[f].isfile():
                original = archive.extractfile(sources[f])
                file.write_bytes(original.read() if original else b"")
                overwritten[f] = hashlib.sha256(file.read_bytes()).hexdigest()
    if contents:
        data = sorted(f for f in wanted if f not in sources and not MODULE.search(f))
        hook = (SCRATCH / "editablehook.py").read_text(encoding="utf-8") + f"\n\ninstall({str(copy)!r}, {overwritten!r}, {data!r})\n"
        record.edit(d, {**contents, f"{name}.py": hook, f"{name}.pth": f"import {name}\n"})


def files(copy: pathlib.Path) -> List[str]:
    """Paths in the project, each with a leading slash."""
    return [os.path.join(directory, name)[len(str(copy)) :] for directory, _, names in os.walk(copy) for name in names]


def in_package(copy: pathlib.Path, file: str) -> bool:
    return file.startswith("/src/") or any((copy / parent / "__init__.py").exists() for parent in pathlib.PurePath(file[1:]).parents if parent.name)
