"""Asks a sandbox what verl and vllm-ascend ask when they start, and prints what they would learn."""

import math
import os
import platform
import subprocess
from pathlib import Path


def npu_smi(*args: object) -> list[str]:
    """Returns no lines if the tool fails."""
    run = subprocess.run(["npu-smi", "info", *map(str, args)], capture_output=True, text=True, check=False)
    return run.stdout.splitlines() if run.returncode == 0 else []


def verl() -> str:
    """Follows get_npu_versions in verl/utils/device.py: card 1, then the first listed chip, then half of its number."""
    board = npu_smi("-t", "board", "-i", 1)
    if not board:
        first = int(os.environ["ASCEND_VISIBLE_DEVICES"].split(",")[0])
        board = npu_smi("-t", "board", "-i", first) or npu_smi("-t", "board", "-i", first // 2)
    driver = next(line.split(":")[1].strip() for line in board if "Software Version" in line)
    toolkit = Path(os.environ["ASCEND_HOME_PATH"], platform.machine() + "-linux", "ascend_toolkit_install.info")
    return f"driver {driver} toolkit {toolkit.read_text().removeprefix('version=').strip()}"


def cpu_list(text: str) -> set[int]:
    spans = [[int(n) for n in span.split("-")] for span in text.split(",")]
    return {cpu for span in spans for cpu in range(span[0], span[-1] + 1)}


def vllm_ascend() -> str:
    """Follows vllm_ascend/cpu_binding.py for the first chip, and pins this process.

    The original also needs its process in the table of `npu-smi info`, and five CPUs for each chip.
    On the 950, it pins nothing unless the tool reports an affinity.
    """
    header, *rows = npu_smi("-m")
    names = [name.strip() for name in header.split("  ") if name.strip()]
    column = names.index("Chip Logic ID" if "Chip Logic ID" in names else "NPU ID")
    chips = sorted(int(row.split()[column]) for row in rows if row.split()[column].isdecimal())
    own = min({int(n) for n in os.environ["ASCEND_RT_VISIBLE_DEVICES"].split(",")} & set(chips))
    status = dict(line.split(":", 1) for line in Path("/proc/self/status").read_text().splitlines())
    allowed = cpu_list(status["Cpus_allowed_list"].strip())
    near = {int(row.split()[0][3:]): cpu_list(row.split()[-1]) for row in npu_smi("-t", "topo") if row.startswith("NPU")}
    first_share = sorted(allowed)[: math.ceil(len(allowed) / len(chips))]
    pool = sorted(near.get(own, set()) & allowed) if near else first_share
    os.sched_setaffinity(0, pool)  # it fails for an empty pool
    return f"chips {len(chips)} cpu {pool[0]}"


print(os.environ["ASCEND_VISIBLE_DEVICES"], verl(), vllm_ascend())
