"""Installs with pip."""

import json
import os
import re
import urllib.parse
from typing import Any, Dict, Iterator, List, Set

import archives
import command
import options
import ownpip
import prefix
from archives import Archive
from specs import Spec
from step import CERTIFICATES, PLAN, PYTHON, SCRATCH, Refused, listed


class Pip:
    """Runs the environment's pip."""

    def __init__(self) -> None:
        self.reports = int(ownpip.version().partition(".")[0]) >= 23
        self.sources = ["--only-binary=:all:"] if PLAN.get("only_binary") else []
        self.sources += [o for o in options.ALL if o in ("--pre", "--prefer-binary", options.NO_ISOLATION)]
        # Build options of the package that is being installed.
        self.build: List[str] = []
        if PLAN.get("offline") or "--no-index" in options.ALL:
            self.sources += ["--no-index"]
        elif PLAN.get("index"):
            self.sources += ["--index-url", PLAN["index"], *(f"--extra-index-url={url}" for url in PLAN.get("extra_indexes", ()))]
        self.sources += archives.find_links()
        if CERTIFICATES.exists():
            self.sources += ["--cert", str(CERTIFICATES)]
            os.environ["PIP_CERT"] = str(CERTIFICATES)  # pip before 25 drops the option when it installs build dependencies

    def run(self, lines: List[str], *argv: str) -> None:
        pip = [PYTHON, "-I", "-B", str(SCRATCH / "runpip.py"), str(archives.DOWNLOADS), str(ownpip.entry()), "--isolated", "--no-input"]
        named = ["--requirement", listed("requirements.txt", lines)]
        if any(o.startswith("--config-settings") for o in argv) and not any(" --hash=" in line for line in lines):  # pip ignores them for a file
            named = [line.replace("--editable ", "--editable=", 1) for line in lines]
        command.run([*pip, "--disable-pip-version-check", "--no-cache-dir", *argv, *named])

    def install(self, lines: List[str], *more: str) -> List[Archive]:
        report = SCRATCH / "report"
        report.write_text("")
        # Older versions build a setup.py with the environment's setuptools, which may be missing.
        reporting = ["--report", str(report)] if self.reports else ["--log", str(report), "--use-pep517"]
        unisolated = ["--use-pep517"] if options.NO_ISOLATION in self.sources + self.build else []
        self.run(lines, "install", "--no-compile", "--no-warn-conflicts", "--progress-bar", "off", *reporting, *unisolated, *self.build, *more, *self.sources)
        found = (from_report if self.reports else from_log)(report.read_text(encoding="utf-8", errors="replace"))
        return [a._replace(sha256=archives.digest(a.path())) if not a.sha256 and a.path().is_file() else a for a in found]

    def uninstall(self, names: List[str]) -> None:
        self.run(names, "uninstall", "--yes")

    def add(self, lines: List[str]) -> None:
        """Installs paths and URLs without dependencies, even if the same version is installed."""
        legacy_editable = ["--use-pep517"] if any(line.startswith("--editable") for line in lines) else []
        self.install(lines, "--no-deps", "--force-reinstall", *legacy_editable)

    def add_pinned(self, pins: List[Spec]) -> List[Archive]:
        """Installs exact versions without dependencies. One call of pip takes hashes for all or none."""
        if any(s.hashes for s in pins) and any(o.startswith("--config-settings") for o in self.build):  # see run
            if not self.reports:
                raise Refused("pip 23 or newer is needed for --config-settings with hashes", remedy="remove the hashes, or use manager uv")
            verified = self.install([s.line() for s in pins], "--no-deps", "--force-reinstall", "--dry-run", *options.FORMATS)
            self.add([a.path().as_uri() for a in verified])
            return verified
        groups = [[s.line() for s in pins if bool(s.hashes) == hashed] for hashed in (True, False)]
        return [a for lines in groups if lines for a in self.install(lines, "--no-deps", "--force-reinstall", *options.FORMATS)]

    def solve(self, lines: List[str], constraints: List[str]) -> List[Archive]:
        """Installs what is needed to satisfy the requirements."""
        return self.install(lines, "--constraint", listed("constraints.txt", constraints), *options.FORMATS)

    def preview(self, lines: List[str], constraints: List[str]) -> Set[str]:
        """The packages that solve would install."""
        found = self.dry_run(lines, "--constraint", listed("constraints.txt", constraints), *options.FORMATS) if self.reports else []
        return {prefix.normal(metadata["name"]) for metadata in found}

    def requires(self, project: str) -> List[str]:
        """The dependencies that a project's backend lists."""
        if not self.reports:
            raise Refused("pip 23 or newer is needed to list dynamic dependencies", remedy='install the project itself, as the package "."')
        return list(self.dry_run([project], "--no-deps", "--ignore-installed", "--use-pep517")[0].get("requires_dist", ()))

    def dry_run(self, lines: List[str], *more: str) -> List[Dict[str, Any]]:
        self.install(lines, "--dry-run", *more)
        return [item["metadata"] for item in json.loads((SCRATCH / "report").read_text(encoding="utf-8"))["install"]]


def from_report(text: str) -> Iterator[Archive]:
    for item in json.loads(text)["install"]:
        info = item["download_info"]
        if "archive_info" in info:
            yield archives.at(item["metadata"]["name"], info["url"], info["archive_info"].get("hashes", {}).get("sha256", ""))


def from_log(text: str) -> Iterator[Archive]:
    """Stands in for --report, which has digests since pip 23. The log also names rejected candidates."""
    names = {prefix.normal(f"{prefix.name_of(d)}-{d.version}"): prefix.name_of(d) for d in prefix.installed()}
    for link in re.findall(r"Added (?:.*? from )??([a-z]+://\S+).* to build tracker", text):
        url, fragment = urllib.parse.urldefrag(link)
        file = archives.path_of(url).name
        stem = prefix.normal("-".join(file.split("-")[:2]) if file.endswith(".whl") else re.sub(r"(\.tar)?\.\w+$", "", file))
        if stem in names:
            yield archives.at(names[stem], url, dict(urllib.parse.parse_qsl(fragment)).get("sha256", ""))
