"""Runs pip and keeps its downloads. Usage: runpip.py DIRECTORY FALLBACK-PIP PIP-ARGUMENTS...

pip has no option for this, and `pip download` ignores installed packages. If pip
renames its temporary directories, the downloads are only not cached.
"""

import os
import runpy
import shutil
import sys
from typing import Any

downloads, rmtree = sys.argv.pop(1), shutil.rmtree
sys.path.append(sys.argv.pop(1))


def keep_downloads(path: str, *args: Any, **options: Any) -> None:
    if os.path.basename(path).startswith("pip-unpack-") and os.path.isdir(path):
        for name in os.listdir(path):
            if not name.endswith(".metadata"):
                os.rename(os.path.join(path, name), os.path.join(downloads, name))
    rmtree(path, *args, **options)


shutil.rmtree = keep_downloads  # type: ignore[assignment]
runpy.run_module("pip", run_name="__main__", alter_sys=True)
