"""Wheels and source archives that a change names by URL."""

import hashlib
import importlib
import json
import os
import re
import urllib.parse
from typing import List

import archives
import prefix
import record
from specs import Spec
from step import Refused


class Download:
    """The driver fetches the file, so that both tools verify and record it alike."""

    def __init__(self, spec: Spec) -> None:
        self.url, fragment = urllib.parse.urldefrag(spec.url)
        parameters = dict(urllib.parse.parse_qsl(fragment))
        self.subdirectory, self.name = parameters.pop("subdirectory", ""), spec.name
        parameters.pop("egg", "")
        known = (archives.Archive(spec.name, self.file_name(), self.url, h) for h in [parameters.get("sha256", ""), *spec.hashes])
        archive = next(filter(archives.Archive.cached, known), archives.Archive(spec.name, self.file_name(), self.url, ""))
        if not archive.cached():
            importlib.import_module("download").fetch_all([archive])
        self.file, self.sha256 = archive.path(), archives.digest(archive.path())
        if not archives.has_hash(self.file, spec.hashes) or any(archives.digest(self.file, kind) != value for kind, value in parameters.items()):
            raise Refused(f"hash mismatch: {self.url} has sha256:{self.sha256}", spec.name)

    def file_name(self) -> str:
        """Source archives of different projects can have one name, such as main.zip."""
        name = archives.path_of(self.url).name
        if name.endswith(".whl"):
            return name
        suffix = re.search(r"\.(tar(\.\w+)?|tgz|zip)$", name)
        return hashlib.sha256(self.url.encode()).hexdigest()[:16] + (suffix[0] if suffix else ".zip" if "zip" in self.url else ".tar.gz")

    def line(self) -> str:
        return (f"{self.name} @ " if self.name else "") + self.file.as_uri() + (f"#subdirectory={self.subdirectory}" if self.subdirectory else "")

    def claim(self, found: List[prefix.Distribution]) -> None:
        """Records the URL as the origin of the package."""
        for d in found:
            origin = prefix.direct_url(d)
            if os.path.realpath(archives.path_of(origin.get("url", "/"))) == os.path.realpath(self.file):
                origin.update(url=self.url, archive_info={"hash": "sha256=" + self.sha256, "hashes": {"sha256": self.sha256}})
                record.edit(d, {f"{d.path.name}/direct_url.json": json.dumps(origin)})
