"""pip's options for the whole change, and those that stay with an installed package."""

import contextlib
import os
import re
import shlex
from typing import Iterator, List

import prefix
import record
from prefix import Distribution
from step import PLAN

NO_DEPS, NO_ISOLATION, ONLY_DEPS = "--no-deps", "--no-build-isolation", "--only-deps"
ALL: List[str] = [word for option in PLAN.get("options", ()) for word in shlex.split(option)]
# Apply to each package that the change names.
NAMED = [o for o in ALL if o.startswith((NO_DEPS, "--config-settings="))]
# pip lets :all: override the names before it.
FORMATS = sorted((o for o in ALL if o.startswith(("--no-binary=", "--only-binary="))), key=lambda o: not o.endswith(":all:"))
# Unlike --all-releases, a constraint that names a pre-release works with every pip.
PRERELEASES = [o.partition("=")[2] + ">=0.dev0" for o in ALL if o.startswith("--all-releases=")]


def demands(option: str, name: str) -> bool:
    """Whether --no-binary or --only-binary applies to a package."""
    own = [o for o in FORMATS if o.endswith("=" + name)]
    return f"{option}={name}" in own if own else f"{option}=:all:" in FORMATS


def of_build(options: List[str]) -> List[str]:
    return [o for o in options if o not in (NO_DEPS, ONLY_DEPS)]


def keep(d: Distribution, options: List[str]) -> None:
    """Records how a package was installed, for later changes and for locks."""
    if options != d.options:
        record.edit(d, {f"{d.path.name}/skerry-options": " ".join(map(quoted, dict.fromkeys(options))) or None})


def quoted(option: str) -> str:
    """The form of depfile.Option.String."""
    name, equals, value = option.partition("=")
    return option if re.fullmatch(r"[A-Za-z0-9_:=,./+-]*", value) else name + equals + "'" + value.replace("'", "'\"'\"'") + "'"


@contextlib.contextmanager
def dependencies_hidden() -> Iterator[None]:
    """Hides the dependencies of packages that were installed with --no-deps from a solver."""
    files = [(d.metadata_file, d.metadata_file.read_bytes(), d.metadata_file.stat()) for d in prefix.installed() if NO_DEPS in d.options]
    edited = {file: re.sub(rb"(?im)^Requires-Dist:", b"X-Skipped-Dist:", text) for file, text, _ in files}
    for file, text in edited.items():
        file.write_bytes(text)
    try:
        yield
    finally:
        for file, text, stat in files:
            if file.exists() and file.read_bytes() == edited[file]:  # else the solver replaced the package
                file.write_bytes(text)
                os.utime(file, ns=(stat.st_atime_ns, stat.st_mtime_ns))
