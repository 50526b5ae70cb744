"""Writes an image layer with this Python, its standard library and NumPy."""

import importlib
import os
import sys
import sysconfig
import tarfile
from pathlib import Path

for module in ("hashlib", "numpy"):  # loading them shows which shared libraries they need
    importlib.import_module(module)
base, packages = Path(sys.base_prefix), Path(sysconfig.get_path("purelib"))
files = {Path(sys.prefix, "pyvenv.cfg"), Path(sys.prefix, "bin"), *base.glob("bin/python*"), packages / "numpy", packages / "numpy.libs"}
files |= {path for path in Path(os.__file__).parent.iterdir() if path.name != "site-packages" and not path.name.startswith("config-")}
mapped = Path("/proc/self/maps").read_text()
files |= {path for path in base.glob("lib/*.so*") if str(path.resolve()) in mapped}
with tarfile.open(fileobj=sys.stdout.buffer, mode="w|") as layer:
    for path in sorted(files):
        layer.add(path)
