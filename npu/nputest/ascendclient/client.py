#!/usr/bin/python3 -IS
"""npu-smi of the simulated Ascend driver, as in client.c. It cannot confirm a reset."""

import errno
import os
import socket
import sys

ROOT = "@ROOT@"


def may_open(path: str) -> bool:
    try:
        os.close(os.open(path, os.O_RDONLY))
    except OSError as error:
        return error.errno == errno.ENXIO  # most of the simulated minor numbers have no driver
    return True


def main() -> int:
    dev = "/dev" if os.path.exists("/dev/hisi_hdc") else ROOT + "/dev"
    chips = [e for e in os.scandir(dev) if e.name.startswith("davinci") and e.name[-1].isdigit()]
    nodes = [f"{e.name}:{os.minor(e.stat().st_rdev)}" for e in chips if may_open(e.path)]
    with socket.socket(socket.AF_UNIX) as kernel:
        kernel.connect(ROOT + "/driver/kernel")
        kernel.sendall(f"npu-smi {' '.join(sys.argv[1:])}\n{' '.join(nodes)}\n".encode())
        kernel.shutdown(socket.SHUT_WR)
        output, _, code = kernel.makefile().read().partition("\x02")
    print(output, end="")
    return int(code)


sys.exit(main())
