"""The making step: creates the environment, and installs or removes packages."""

import os
import shlex
from typing import Any, Dict, List, Tuple

import archives
import bytecode
import command
import ownpip
import prefix
import replacing
from installation import Installation, new_tool
from overlaps import Overlaps
from prefix import BELOW, Distribution, name_of
from step import CERTIFICATES, PLAN, PREFIX, UNKNOWN, Refused


def run() -> Dict[str, Any]:
    if PLAN.get("fresh"):
        create()
    ownpip.provide()
    if not PLAN.get("packages") and not PLAN.get("wheels"):
        return {}
    archives.DOWNLOADS.mkdir(exist_ok=True)
    os.environ["GIT_TERMINAL_PROMPT"] = "0"
    if CERTIFICATES.exists():
        os.environ["GIT_SSL_CAINFO"] = str(CERTIFICATES)
    overlaps = Overlaps()
    fetched, changed = ([], uninstall()) if PLAN["operation"] == "uninstall" else install()
    bytecode.update(changed + overlaps.settle())
    return {"fetched": fetched}


def create() -> None:
    try:
        command.run([PLAN["interpreter"], "-I", "-m", "venv", "--without-pip", "--symlinks", str(PREFIX)])
    except Refused as e:
        raise Refused(f"the environment could not be made: {e}", remedy="ask the runner's admin to install the venv module (python3-venv)") from None


def install() -> Tuple[List[Dict[str, Any]], List[Distribution]]:
    installation = Installation()
    try:
        return installation.run(), installation.changed()
    except Refused as e:
        if e.problem["remedy"] == UNKNOWN and archives.missing_links():
            uploads = " and ".join(f"skerry file put -r DIRECTORY/. {shlex.quote(name)}" for name in archives.missing_links())
            e.problem["remedy"] = f"upload the directory of --find-links to the workspace ({uploads}), or {UNKNOWN}"
        raise


def uninstall() -> List[Distribution]:
    """Returns conda's packages that are back. The tools only warn about a package that is not installed."""
    present = set(map(name_of, prefix.installed()))
    for name in PLAN["packages"]:
        if prefix.normal(name) in BELOW:
            raise Refused("is conda's", package=name, remedy="uninstall it with manager conda")
        if prefix.normal(name) not in present:
            raise Refused("is not installed", package=name, remedy="see skerry env history")
    new_tool().uninstall(PLAN["packages"])
    restored = replacing.restore()
    ownpip.provide()
    return restored
