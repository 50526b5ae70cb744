"""Solves and links with a command line: micromamba, mamba or conda."""

import json
import os
import re
import subprocess
import sys
import time
from typing import Any, Dict, List

import layers

# What a name looks like that may be an argument: conda-meta is written by packages.
NAME = re.compile(r"[a-z0-9_][a-z0-9_.-]*")


class Command:
    def __init__(self, plan, scratch, caches, explained):
        self.plan, self.scratch, self.caches, self.explained = plan, scratch, caches, explained

    def version(self):
        run = subprocess.run([self.plan["path"], "--version"], stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, stderr=subprocess.PIPE, universal_newlines=True, check=True)
        return run.stdout.split("\n")[0].split()[-1]

    def fits(self, spec, prefix, record):
        """The tool has decided that; that the package is there was seen."""
        return True

    def install(self, specs, kept):
        if self.plan["tool"] == "conda":  # it would upgrade every package that is named
            self.run("install", [*self.sources(), "--file", self.file("specs.txt", specs)], kept)
            return
        solve = [*self.sources(), "--file", self.file("specs.txt", specs + kept)]
        if self.plan.get("moves_python") and "python" in layers.records(self.caches.prefix):
            # micromamba 2.9 cannot relink a noarch package that it downloaded in the same run.
            self.run("install", [*solve, "--download-only"])
        if self.plan["operation"] != "create" or kept:
            self.run("install", solve)
            return
        # In an empty prefix the solution can be installed like a lock, from cached archives.
        solution = self.run("install", [*solve, "--dry-run"])["actions"]["LINK"]
        self.seed(solution)
        if any(p["name"] == "python" and p["build"].endswith("t") for p in solution):
            self.run("install", solve)  # only the index says where free-threaded Python has its packages
            return
        self.explicit(solution)
        have = layers.records(self.caches.prefix)
        for p in solution:
            patched = {key: p[key] for key in ("depends", "constrains") if key in p and p[key] != have[p["name"]].get(key)}
            if patched:
                self.caches.amend(stem(p["url"]), patched)

    def rebuild(self, locked):
        self.seed(locked)
        if self.plan["tool"] != "conda":  # mamba links in the listed order, and scripts need their dependencies
            self.explicit(locked, "--download-only")
            locked = self.dependencies_first(locked)
        self.explicit(locked)

    def seed(self, packages: List[Dict[str, Any]]) -> None:
        for p in packages:
            self.caches.seed(p["url"], p.get("sha256"))

    def explicit(self, packages: List[Dict[str, Any]], *options: str) -> None:
        self.run("install", [*options, "--file", self.file("explicit.txt", ["@EXPLICIT", *map(explicit_line, packages)])])

    def dependencies_first(self, packages: List[Dict[str, Any]]) -> List[Dict[str, Any]]:
        extracted, todo, ordered = self.caches.find(), {p["name"]: p for p in packages}, []

        def visit(name: str) -> None:
            p = todo.pop(name, None)
            if p:
                info = extracted[stem(p["url"])] / "info"
                record = json.loads((info / "repodata_record.json").read_bytes())
                for other in layers.dependencies(json.loads((info / "index.json").read_bytes())):
                    visit(other)
                ordered.append({**p, "sha256": p["sha256"] or record.get("sha256")})  # without a digest it is downloaded again

        for name in list(todo):
            visit(name)
        return ordered

    def remove(self, names, keep):
        """What depends on what was looked at: the tool need not solve, which takes the network."""
        for name in names:
            if not NAME.fullmatch(name):
                raise self.explained(f"the record of {name!r} was changed: it is no package's name")
        if names:
            self.run("remove", ["--force", *names])

    def file(self, name, lines):
        """What to install, in a file: no text of the caller's is an argument."""
        path = self.scratch / name
        path.write_text("".join(line + "\n" for line in lines))
        return str(path)

    def sources(self):
        flexible = [] if self.plan["tool"] == "conda" else ["--channel-priority", "flexible"]  # conda's default
        argv = ["--override-channels", *(flexible if self.plan.get("flexible") else ["--strict-channel-priority"])]
        for channel in self.plan.get("channels") or ():
            argv += ["--channel", channel]
        return argv

    def meta(self):
        from pathlib import Path

        return Path(self.plan["prefix"]) / "conda-meta"

    def common(self, verb):
        """Options that keep the host's configuration and its cache out."""
        argv = ["--yes", "--json", "--prefix", self.plan["prefix"]]
        if self.plan["tool"] != "conda":
            argv += ["--no-rc", "--no-env", "--root-prefix", str(self.caches.root)]
            argv += ["--lock-timeout", "60", "--no-pyc"] if verb == "install" else []
        return argv + (["--offline"] if self.plan.get("offline") else [])

    def run(self, verb, more, kept=()):
        """Success is exit code 0 and success in the answer; the check sees the rest."""
        self.meta().mkdir(exist_ok=True)
        history = self.meta() / "history"  # marks the prefix as an environment; Skerry's specs replace the tool's
        history.write_text(f"==> 2000-01-01 00:00:00 <==\n# update specs: {json.dumps(kept)}\n" if kept else "")
        argv = [self.plan["path"], verb, *self.common(verb), *more]
        print("+", " ".join(argv), flush=True)
        environment = {**os.environ, "CONDA_PKGS_DIRS": str(self.caches.packages), "CONDA_REPORT_ERRORS": "false",
                       "CONDA_PINNED_PACKAGES": "&".join(spec for spec in kept if not NAME.fullmatch(spec))}
        began = time.time()
        run = subprocess.run(argv, stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, stderr=subprocess.PIPE, universal_newlines=True, errors="replace", env=environment, check=False)
        print(f"ended with {run.returncode} after {time.time() - began:.1f} s", flush=True)
        sys.stderr.write(run.stderr)
        said = answer(run.stdout)
        silent = self.plan["tool"] == "conda" and self.plan["operation"] == "rebuild"  # it prints no result for a list of URLs
        if run.returncode != 0 or said.get("success", silent) is not True:
            raise self.explained(why(said, run))
        history.write_text("")
        return said


def stem(url: str) -> str:
    return re.sub(r"\.(conda|tar\.bz2)$", "", url.rsplit("/", 1)[1])


def explicit_line(package: Dict[str, Any]) -> str:
    if package.get("sha256"):
        return f"{package['url']}#sha256:{package['sha256']}"
    return f"{package['url']}#{package['md5']}" if package.get("md5") else package["url"]


def answer(text):
    """The document that the tool ends with; scripts of packages may have written before it."""
    for at in [m.start() for m in re.finditer(r"^\{", text, re.MULTILINE)]:
        try:
            said = json.loads(text[at:])
        except ValueError:
            continue
        if isinstance(said, dict):
            return said
    return {}


def why(said, run):
    logged = [entry.get("message", "") for entry in said.get("log_history") or () if entry.get("level") in ("error", "critical")]
    for message in logged:
        print(message, file=sys.stderr)
    lines = [line for i, line in enumerate(logged) if not any(line in earlier for earlier in logged[:i])] or list(said.get("solver_problems") or [])
    lines += sorted({str(error.get("message")) for error in said.get("errors") or ()})
    if said.get("message") and not said.get("success"):
        lines.append(str(said["message"]))
    lines += [line.strip() for line in run.stderr.splitlines() if re.match(r"\s*(error|critical|[├└│])", line, re.IGNORECASE)][-8:]
    return "; ".join(str(line).strip()[:2000] for line in lines) or f"the tool exited with {run.returncode} and did not say why: see the log"
