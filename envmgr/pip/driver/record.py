"""Edits the files of an installed package and keeps its RECORD correct."""

import base64
import csv
import hashlib
from typing import Dict, Optional

from prefix import Distribution


def edit(d: Distribution, contents: Dict[str, Optional[str]]) -> None:
    """Replaces files, by their path in RECORD. None removes a file."""
    rows = []
    for row in csv.reader(d.lines("RECORD")):
        if row[0] in contents:
            file, text = d.path.parent / row[0], contents[row[0]]
            if text is None:
                file.unlink()
                continue
            data = text.encode()
            file.write_bytes(data)
            row[1:] = ["sha256=" + base64.urlsafe_b64encode(hashlib.sha256(data).digest()).decode().rstrip("="), str(len(data))]
        rows.append(row)
    if rows:
        with (d.path / "RECORD").open("w", encoding="utf-8", newline="") as f:
            csv.writer(f, lineterminator="\n").writerows(rows)


def remove(d: Distribution, *metadata_files: str) -> None:
    edit(d, {f"{d.path.name}/{name}": None for name in metadata_files})
