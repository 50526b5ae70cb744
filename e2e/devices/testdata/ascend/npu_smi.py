#!/usr/bin/python3 -IS
"""Simulates npu-smi for two 300I Duo cards, outside the host's mount namespace.

The vendor's library opens every chip in /dev, and one failure fails them all. The
test plays the kernel driver, which assigns an opened chip to the caller's namespace.
"""

import glob
import os
import socket
import sys

# The driver knows a chip by its device number, whatever the name of its node.
MINORS = (3, 5, 7, 9)


def open_chip(root: str, number: int) -> bool:
    with socket.socket(socket.AF_UNIX) as kernel:
        kernel.connect(root + "/driver/kernel")
        kernel.sendall(bytes([number]))
        return kernel.recv(1) == b"y"


def main() -> int:
    root = os.path.dirname(os.path.abspath(__file__))
    dev = "/dev" if os.path.exists("/dev/davinci_manager") else root + "/dev"
    chips = sorted(MINORS.index(os.minor(os.stat(node).st_rdev)) for node in glob.glob(dev + "/davinci[0-9]"))
    if not chips or not all(open_chip(root, number) for number in chips):
        print("dcmi model initialized failed, because the device is used. ret is -8020")
        return 172
    print("| npu-smi 23.0.2.1   Version: 23.0.2.1 |")
    print("| NPU Name | Health | Power(W) Temp(C) Hugepages-Usage(page) |")
    print("| Chip Device | Bus-Id | AICore(%) Memory-Usage(MB) |")
    for logic, number in enumerate(chips):  # both ids count only the visible chips
        card, chip = number // 2 + 1, int(number % 2 == 1 and number - 1 in chips)
        print(f"| {card * 32} 310P3 | OK | NA 49 0 / 0 |\n| {chip} {logic} | 0000:0{card}:00.0 | 0 1910 / 21527 |\n+===+===+===+")
    return 0


if __name__ == "__main__":
    sys.exit(main())
