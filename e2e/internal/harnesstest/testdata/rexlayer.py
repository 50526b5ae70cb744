"""Writes an image layer with SWE-ReX's server and the parts of this Python that it loads."""

import asyncio
import os
import sys
import sysconfig
import tarfile
from pathlib import Path

import anyio.to_thread
import swerex.server
import uvicorn

uvicorn.Config(swerex.server.app).load()
asyncio.run(anyio.to_thread.run_sync(int))
base, packages = Path(sys.base_prefix), Path(sysconfig.get_path("purelib"))
files = {Path(sys.prefix, "pyvenv.cfg"), Path(sys.prefix, "bin"), *base.glob("bin/python*"), *packages.glob("*.dist-info/METADATA")}
files |= {path for path in Path(os.__file__).parent.iterdir() if path.name != "site-packages" and not path.name.startswith("config-")}
for name in list(sys.modules):
    files |= {path for path in (packages / name, packages / f"{name}.py") if path.exists()}
mapped = Path("/proc/self/maps").read_text()
files |= {path for path in base.glob("lib/*.so*") if str(path.resolve()) in mapped}
with tarfile.open(fileobj=sys.stdout.buffer, mode="w|") as layer:
    for path in sorted(files):
        layer.add(path)
