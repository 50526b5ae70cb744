"""Installs with pip."""

import json
import os
import re
import urllib.parse
from typing import Iterator, List

import archives
import command
import ownpip
import prefix
from archives import Archive
from specs import Spec
from step import CERTIFICATES, PLAN, PYTHON, SCRATCH, listed


class Pip:
    """Runs the environment's pip."""

    def __init__(self) -> None:
        self.reports = int(ownpip.version().partition(".")[0]) >= 23
        self.sources = ["--only-binary=:all:"] if PLAN.get("only_binary") else []
        if PLAN.get("offline"):
            self.sources += ["--no-index"]
        elif PLAN.get("index"):
            self.sources += ["--index-url", PLAN["index"], *(f"--extra-index-url={url}" for url in PLAN.get("extra_indexes", ()))]
        self.sources += [f"--find-links={directory}" for directory in PLAN.get("find_links", ())]
        if CERTIFICATES.exists():
            self.sources += ["--cert", str(CERTIFICATES)]
            os.environ["PIP_CERT"] = str(CERTIFICATES)  # pip before 25 drops the option when it installs build dependencies

    def run(self, lines: List[str], *argv: str) -> None:
        pip = [PYTHON, "-I", "-B", str(SCRATCH / "runpip.py"), str(archives.DOWNLOADS), str(ownpip.entry()), "--isolated", "--no-input"]
        command.run([*pip, "--disable-pip-version-check", "--no-cache-dir", *argv, "--requirement", listed("requirements.txt", lines)])

    def install(self, lines: List[str], *options: str) -> List[Archive]:
        report = SCRATCH / "report"
        report.write_text("")
        # Older versions build a setup.py with the environment's setuptools, which may be missing.
        reporting = ["--report", str(report)] if self.reports else ["--log", str(report), "--use-pep517"]
        self.run(lines, "install", "--no-compile", "--no-warn-conflicts", "--progress-bar", "off", *reporting, *self.sources, *options)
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
        groups = [[s.line() for s in pins if bool(s.hashes) == hashed] for hashed in (True, False)]
        return [a for lines in groups if lines for a in self.install(lines, "--no-deps", "--force-reinstall")]

    def solve(self, lines: List[str], constraints: List[str]) -> List[Archive]:
        """Installs what is needed to satisfy the requirements."""
        return self.install(lines, "--constraint", listed("constraints.txt", constraints))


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
