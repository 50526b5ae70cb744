"""Runs pip or uv, and finds the reason for a failure in its output."""

import linecache
import os
import re
import subprocess
from typing import List

from step import SCRATCH, UNVERSIONED, Refused

# Both tools indent the output of a build. Its last lines have the reason.
BUILD_INDENT = "      "
BUILD_LINES = 5
MOST_LINES = 10
ERROR = r"\s*(ERROR|error|fatal|cause|×|╰|├|Caused by|The user requested|\S+ \S+ depends on |[\w.]+(Error|Exception): )"
NOISE = r"^[\s^~]*$|\[(end of output|stderr|stdout)\]|lines of output\]|See above for output|Encountered error while generating"


def run(argv: List[str], **variables: str) -> List[str]:
    """Logs and returns the command's output lines."""
    print("+", " ".join(argv), flush=True)
    lines, env = [], {**os.environ, **variables}
    with subprocess.Popen(argv, env=env, stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, errors="replace") as process:
        for line in process.stdout or ():
            print(line, end="", flush=True)
            lines.append(line.rstrip())
    if process.returncode != 0:
        raise Refused(reason(lines) or f"the tool exited with {process.returncode}")
    return lines


def reason(output: List[str]) -> str:
    # pip names a requirement by its line in the driver's file, which looks like one of the workspace.
    output = [re.sub(rf"-r ({SCRATCH}/requirements\.txt) \(line (\d+)\)", lambda m: linecache.getline(m[1], int(m[2])).strip(), line) for line in output]
    lines = [line for line in output if not re.search(NOISE, line)]
    denials = re.findall(r"Denied by Skerry[^')\n]*\)?|certificate verify failed", "\n".join(lines))
    unversioned = [line.strip()[:300] for line in lines if any(text in line for text in UNVERSIONED)]
    if unversioned and not denials:  # the lines after it are advice that does not apply here
        return unversioned[-1]
    errors: List[str] = []
    build: List[str] = []
    for line in lines:
        if line.startswith(BUILD_INDENT):
            build = [*build[1 - BUILD_LINES :], line.strip()[:300]]
            continue
        errors, build = errors + build, []
        if re.match(ERROR, line):
            errors.append(line.strip()[:1000])
    return "; ".join(denials[:1] + ((errors + build)[-MOST_LINES:] or lines[-1:]))
