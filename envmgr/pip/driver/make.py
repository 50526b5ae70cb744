"""The making step: creates the environment, and installs or removes packages."""

import os
from typing import Any, Dict, List

import archives
import bytecode
import command
import ownpip
import prefix
import replacing
from installation import Installation, new_tool
from overlaps import Overlaps
from prefix import BELOW, Distribution, name_of
from step import CERTIFICATES, PLAN, PREFIX, Refused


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
    if PLAN["operation"] == "uninstall":
        fetched, changed = [], uninstall()
    else:
        installation = Installation()
        fetched, changed = installation.run(), installation.changed()
    bytecode.update(changed + overlaps.settle())
    return {"fetched": fetched}


def create() -> None:
    try:
        command.run([PLAN["interpreter"], "-I", "-m", "venv", "--without-pip", "--symlinks", str(PREFIX)])
    except Refused as e:
        raise Refused(f"the environment could not be made: {e}", remedy="ask the runner's admin to install the venv module (python3-venv)") from None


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
