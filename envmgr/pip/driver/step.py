"""The step's plan, its paths and its failures."""

import json
import pathlib
from typing import Any, Dict, Iterable

SCRATCH = pathlib.Path(__file__).resolve().parent
PLAN: Dict[str, Any] = json.loads((SCRATCH / "plan.json").read_text(encoding="utf-8"))
PREFIX = pathlib.Path(PLAN["prefix"])
PYTHON = str(PREFIX / "bin" / "python")
CERTIFICATES = SCRATCH / "ca.pem"

UNREACHABLE = "ask the runner's admin: the source is not among the hosts that installs may reach (environments.extra_hosts)"
UNKNOWN = "check the name and version, or use another index"
if PLAN.get("offline"):
    UNKNOWN = "check the name and version; this runner is offline (environments.offline), so upload a wheel to the workspace and give its path"
MISMATCH = "repeat the call: the download was cut, or the file is not the one that was locked"
CONFLICT = "loosen the versions; to replace an earlier request, name that package too; to ignore a package's requirements, install it with --no-deps"
UNBUILT = "choose a version with a wheel, or see the log; if the build imports an installed package, add --no-build-isolation to the packages"
UNISOLATED = "the build imports a package that it does not declare: install that package, and add --no-build-isolation to the packages"
OTHER_PYTHON = "choose another version, or create an environment with manager conda and a matching python"
NO_REPOSITORY = (
    "the build takes its version from git: upload the project with its .git (skerry file put -r --include-sensitive), "
    "or create a repository, a commit and a tag in the workspace; in place of a source archive, use an sdist or a git URL"
)
# How setuptools-scm, dunamai and pbr report that there is no repository.
UNVERSIONED = ("unable to detect version", "Unable to detect version control system", "Versioning for this project requires")
# The first text that a failure contains selects its remedy.
REMEDIES = {
    "special_address": "ask the runner's admin: the source has an address that is not public, which environments.extra_hosts must name with its port",
    "Denied by Skerry": UNREACHABLE,
    "tunnel error": UNREACHABLE,
    "certificate verify failed": "ask the runner's admin to set cert in the host's pip configuration",
    **dict.fromkeys(UNVERSIONED, NO_REPOSITORY),
    "ModuleNotFoundError": UNISOLATED,
    "requires a different Python": OTHER_PYTHON,
    "No matching distribution found": UNKNOWN,
    "was not found in the": UNKNOWN,
    "there is no version of": UNKNOWN,
    "No space left on device": "free space, or ask the runner's admin",
    "DO NOT MATCH THE HASHES": MISMATCH,
    "hash mismatch": MISMATCH,
    "ResolutionImpossible": CONFLICT,
    "conflicting dependencies": CONFLICT,
    "No solution found": CONFLICT,
    "git+": "check the repository's URL and ref; the runner needs git, and the repository must not require credentials",
    "subprocess-exited-with-error": UNBUILT,
    "metadata-generation-failed": UNBUILT,
    "Failed to build": UNBUILT,
}


class Refused(Exception):
    """Ends the step with a problem."""

    def __init__(self, detail: str, package: str = "", remedy: str = "") -> None:
        super().__init__(detail)
        remedy = remedy or next((r for text, r in REMEDIES.items() if text in detail), "")
        if "--no-build-isolation" in PLAN.get("options", ()):
            remedy = {UNISOLATED: "install what the build imports, then repeat this change", UNBUILT: UNBUILT.partition(";")[0]}.get(remedy, remedy)
        self.problem = {"package": package, "detail": detail, "remedy": remedy}


def listed(name: str, lines: Iterable[str]) -> str:
    """Writes lines to a file and returns its path, so that no text of the caller becomes an argument."""
    file = SCRATCH / name
    file.write_text("".join(line + "\n" for line in lines), encoding="utf-8")
    return str(file)
