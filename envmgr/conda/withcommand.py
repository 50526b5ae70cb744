"""Solves and links with a command line: micromamba, mamba or conda."""

import json
import os
import re
import subprocess
import sys
import time

# What a name looks like that may be an argument: conda-meta is written by packages.
NAME = re.compile(r"[a-z0-9_][a-z0-9_.-]*")


class Command:
    def __init__(self, plan, scratch, explained):
        self.plan, self.scratch, self.explained = plan, scratch, explained

    def version(self):
        run = subprocess.run([self.plan["path"], "--version"], stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, stderr=subprocess.PIPE, universal_newlines=True, check=True)
        return run.stdout.split("\n")[0].split()[-1]

    def fits(self, spec, prefix, record):
        """The tool has decided that; that the package is there was seen."""
        return True

    def install(self, specs, names):
        if specs:
            self.run("install", [*self.sources(), "--file", self.file("specs.txt", specs)])

    def rebuild(self, locked):
        lines = ["@EXPLICIT", *(f"{p['url']}#sha256:{p['sha256']}" for p in locked)]
        self.run("install", ["--file", self.file("explicit.txt", lines)])
        self.ask(locked)

    def ask(self, locked):
        """A list of URLs does not say which packages were asked for by name."""
        requested = {p["name"] for p in locked if p.get("requested")}
        for file in self.meta().glob("*.json"):
            record = json.loads(file.read_text())
            record["requested_spec"] = record["name"] if record["name"] in requested else "None"
            record.pop("requested_specs", None)
            file.write_text(json.dumps(record, indent=2))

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
        argv = ["--override-channels", "--strict-channel-priority"]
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
            argv += ["--no-rc", "--no-env", "--root-prefix", str(self.scratch / "root")]
            argv += ["--lock-timeout", "60"] if verb == "install" else []
        return argv + (["--copy"] if verb == "install" else []) + (["--offline"] if self.plan.get("offline") else [])

    def run(self, verb, more):
        """Success is exit code 0 and success in the answer; the check sees the rest."""
        self.meta().mkdir(exist_ok=True)
        (self.meta() / "history").touch()  # else it is no environment, and create would empty a prefix that is one
        argv = [self.plan["path"], verb, *self.common(verb), *more]
        print("+", " ".join(argv), flush=True)
        environment = {**os.environ, "CONDA_PKGS_DIRS": str(self.scratch / "root" / "pkgs"), "CONDA_REPORT_ERRORS": "false"}
        began = time.time()
        run = subprocess.run(argv, stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, stderr=subprocess.PIPE, universal_newlines=True, errors="replace", env=environment, check=False)
        print(f"ended with {run.returncode} after {time.time() - began:.0f} s", flush=True)
        sys.stderr.write(run.stderr)
        said = answer(run.stdout)
        if run.returncode != 0 or said.get("success") is not True:
            raise self.explained(why(said, run))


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
    lines = list(said.get("solver_problems") or [])
    if said.get("message") and not said.get("success"):
        lines.append(str(said["message"]))
    lines += [line.strip() for line in run.stderr.splitlines() if re.match(r"\s*(error|critical|[├└│])", line, re.IGNORECASE)][-8:]
    return "; ".join(str(line)[:1000] for line in lines) or f"the tool exited with {run.returncode} and did not say why: see the log"
