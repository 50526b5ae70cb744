#!/bin/bash
cat >/app/kernel.py <<'KERNEL'
import math


def softmax(device, size):
    tiles = {offset: device.load(offset, min(64, size - offset)) for offset in range(0, size, 64)}
    peak = max(map(max, tiles.values()))
    total = sum(math.exp(x - peak) for tile in tiles.values() for x in tile)
    for offset, tile in tiles.items():
        device.store(offset, [math.exp(x - peak) / total for x in tile])
KERNEL
if command -v skerry-lease >/dev/null; then
	skerry-lease --wait 10m -- python3 /app/try_kernel.py
fi
