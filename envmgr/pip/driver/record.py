"""Edits the files of an installed package and keeps its RECORD correct."""

import base64
import csv
import hashlib
from typing import Mapping, Optional, Union

from prefix import Distribution


def digest(data: bytes) -> str:
    return "sha256=" + base64.urlsafe_b64encode(hashlib.sha256(data).digest()).decode().rstrip("=")


def edit(d: Distribution, contents: Mapping[str, Optional[Union[str, bytes]]]) -> None:
    """Replaces or adds files, by their path in RECORD. None removes a file."""
    rows = {row[0]: row for row in csv.reader(d.lines("RECORD"))}
    has_record = bool(rows)
    for name, content in contents.items():
        file = d.path.parent / name
        if content is None:
            if rows.pop(name, None):
                file.unlink()
            continue
        data = content.encode() if isinstance(content, str) else content
        file.parent.mkdir(parents=True, exist_ok=True)
        file.write_bytes(data)
        rows[name] = [name, digest(data), str(len(data))]
    if has_record:
        with (d.path / "RECORD").open("w", encoding="utf-8", newline="") as f:
            csv.writer(f, lineterminator="\n").writerows(rows.values())


def remove(d: Distribution, *metadata_files: str) -> None:
    edit(d, {f"{d.path.name}/{name}": None for name in metadata_files})
