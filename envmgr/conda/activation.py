"""Captures the variables that `conda activate` would set."""

import json
import os
import shutil
import subprocess
import tempfile
from pathlib import Path
from typing import Dict

TIMEOUT_SECONDS = 120
# Read before the driver replaces them with the step's own directories.
INHERITED = {name: os.environ[name] for name in ("HOME", "USER", "TMPDIR", "LC_ALL") if name in os.environ}
SHELL_VARIABLES = {"_", "PWD", "OLDPWD", "SHLVL"}
# The trap also covers a script that calls exit.
SCRIPT = """
skerry_output=$1
shift
trap '/usr/bin/env -0 >"$skerry_output"' EXIT
for skerry_script in "$CONDA_PREFIX"/etc/conda/activate.d/*.sh; do . "$skerry_script"; done
"""


def capture(prefix: Path) -> Dict[str, str]:
    base = {**INHERITED, "CONDA_PREFIX": str(prefix), "PATH": f"{prefix}/bin:/usr/local/bin:/usr/bin:/bin"}
    active = dict(base)
    for file in sorted(prefix.glob("etc/conda/env_vars.d/*.json")):
        active.update({name: str(value) for name, value in json.loads(file.read_text(encoding="utf-8")).items()})
    if any(prefix.glob("etc/conda/activate.d/*.sh")):
        with tempfile.NamedTemporaryFile() as output:
            argv = [shutil.which("bash") or "/bin/sh", "-c", SCRIPT, "activate", output.name]
            subprocess.run(argv, env=active, stdin=subprocess.DEVNULL, timeout=TIMEOUT_SECONDS, check=False)
            pairs = [entry.partition("=") for entry in output.read().decode(errors="replace").split("\0") if entry]
        if not pairs:
            raise ValueError("a script ended the shell")
        active = {name: value for name, _, value in pairs}
    return {name: value for name, value in active.items() if base.get(name) != value and name not in SHELL_VARIABLES}
