"""The directories in which a step keeps archives, extracted packages and indexes."""

import contextlib
import json
import os
import re
import shutil
from pathlib import Path
from typing import Any, Dict, Optional


def unlink_shared(directory: str) -> None:
    """Removes the links to the prefix's files. Doing that later would make those look changed."""
    fd = os.open(directory, os.O_RDONLY)
    try:
        for entry in list(os.scandir(directory)):
            if entry.is_dir(follow_symlinks=False):
                unlink_shared(entry.path)
            elif os.lstat(entry.name, dir_fd=fd).st_nlink > 1:
                os.unlink(entry.name, dir_fd=fd)
    finally:
        os.close(fd)


class Caches:
    def __init__(self, plan: Dict[str, Any], scratch: Path) -> None:
        self.prefix = Path(plan["prefix"])
        self.archives = Path(plan["archives"])
        self.downloads: Path = scratch / plan["downloads"]
        self.index: Path = scratch / plan["index"] / plan["tool"]
        # Inside the prefix, because hard links cannot cross mounts.
        self.root = self.prefix / ".skerry-cache"
        self.packages = self.root / "pkgs"

    def open(self) -> None:
        for directory in (self.downloads, self.index, self.packages):
            directory.mkdir(parents=True, exist_ok=True)
        (self.packages / "cache").symlink_to(self.index)

    def seed(self, url: str, sha256: Optional[str]) -> bool:
        """Links an archive from the runner's cache to where tools look before they download."""
        if not sha256 or not re.fullmatch("[0-9a-f]{64}", sha256) or not os.access(self.archives / sha256, os.R_OK):
            return False
        self.archive(url).symlink_to(self.archives / sha256)
        with (self.packages / "urls.txt").open("a") as urls:
            print(url, file=urls)
        return True

    def archive(self, url: str) -> Path:
        return self.packages / url.rsplit("/", 1)[1]

    def find(self, *suffixes: str) -> Dict[str, Path]:
        """Archives and extracted packages by name. micromamba nests them below the channel's URL."""
        found = {}
        for directory, children, files in os.walk(self.packages):
            extracted = [child for child in children if os.path.exists(f"{directory}/{child}/info/index.json")]
            children[:] = set(children) - set(extracted)
            found.update({name: Path(directory, name) for name in files + extracted if name.endswith(suffixes or "")})
        return found

    def drop_index(self) -> None:
        shutil.rmtree(self.index)
        self.index.mkdir()

    def close(self) -> None:
        """Hands downloaded archives to the runner and deletes the rest."""
        new = {name: path for name, path in self.find(".conda", ".tar.bz2").items() if path.is_file() and not path.is_symlink()}
        if os.environ.get("SKERRY_PREFIX_CACHE") == self.root.name:
            with contextlib.suppress(OSError):  # a package has read-only directories
                self.leave(new)
                return
        for name, path in new.items():
            if path.exists():
                shutil.copyfile(path, self.downloads / name)
        shutil.rmtree(self.root, ignore_errors=True)
        if self.root.exists():  # a package has read-only directories
            self.prefix.chmod(0o755)
            for directory, _, _ in os.walk(self.root):
                os.chmod(directory, 0o700)
            shutil.rmtree(self.root)

    def leave(self, archives: Dict[str, Path]) -> None:
        """Leaves the slow part of close to the runner: freeing blocks, and copying the archives."""
        unlink_shared(str(self.packages))
        (self.root / self.downloads.name).mkdir()  # also proves that the runner can move root
        for name, path in archives.items():
            path.rename(self.root / self.downloads.name / name)
        self.prefix.chmod(self.prefix.stat().st_mode | 0o700)

    def amend(self, stem: str, fields: Dict[str, Any]) -> None:
        """Changes fields in the record of an installed package. None deletes a field."""
        file = self.prefix / "conda-meta" / f"{stem}.json"
        record = {**json.loads(file.read_bytes()), **fields}
        file.write_text(json.dumps({key: value for key, value in record.items() if value is not None}))
