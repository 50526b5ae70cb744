"""Downloads the real packages that tests install, since tests have no network.

Usage: testpackages.py MICROMAMBA DIRECTORY
Writes a conda channel to DIRECTORY/conda-forge and wheels to DIRECTORY/wheels.
"""

import json
import os
import shutil
import subprocess
import sys
import tempfile
from pathlib import Path

# Each list is solved separately, and the channel gets all dependencies.
CONDA = [
    ["python=3.11", "pip", "setuptools>=80", "python-dateutil=2.9", "six=1.17", "tqdm=4"],
    ["python=3.12", "pip"],
]
WHEELS = ["six==1.16.0", "six==1.17.0", "python-dateutil==2.9.0.post0", "idna==3.10", "setuptools==79.0.1", "flit-core==3.12.0"]
WHEELS += ["setuptools-scm==8.3.1", "packaging==25.0", "poetry-core==2.1.3", "wheel==0.45.1"]


def download_channel(micromamba: str, root: Path, channel: Path) -> None:
    indexes: dict[str, dict[str, dict[str, object]]] = {}
    for specs in CONDA:
        argv = [micromamba, "create", "--yes", "--quiet", "--download-only", "--root-prefix", str(root), "--name", "unused", "--override-channels"]
        subprocess.run([*argv, "--channel", "conda-forge", *specs], env={**os.environ, "CONDA_PKGS_DIRS": str(root / "pkgs")}, check=True)
    for file in root.rglob("info/repodata_record.json"):
        record = json.loads(file.read_text(encoding="utf-8"))
        subdir, name = record["subdir"], record["fn"]
        (channel / subdir).mkdir(parents=True, exist_ok=True)
        shutil.copyfile(file.parents[2] / name, channel / subdir / name)
        index = indexes.setdefault(subdir, {"info": {"subdir": subdir}, "packages": {}, "packages.conda": {}})
        section = "packages.conda" if name.endswith(".conda") else "packages"
        index[section][name] = {key: value for key, value in record.items() if key not in ("url", "channel", "fn")}
    if not indexes:
        sys.exit("micromamba downloaded no packages")
    for subdir, index in indexes.items():
        (channel / subdir / "repodata.json").write_text(json.dumps(index))


def main(micromamba: str, target: Path) -> None:
    os.umask(0o022)
    with tempfile.TemporaryDirectory() as root:
        download_channel(micromamba, Path(root), target / "conda-forge")
    pip = [sys.executable, "-m", "pip", "download", "--quiet", "--no-input", "--disable-pip-version-check", "--no-deps", "--only-binary", ":all:"]
    for wheel in WHEELS:
        subprocess.run([*pip, "--dest", str(target / "wheels"), wheel], check=True)


if __name__ == "__main__":
    main(sys.argv[1], Path(sys.argv[2]))
