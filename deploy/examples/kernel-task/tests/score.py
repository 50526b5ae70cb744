"""Scores the kernel on a simulated chip. On real hardware, compile and time it here."""

import math
import os
import runpy
import sys

TILE, SIZE = 64, 1000
CHIP = "/dev/fakenpu0"


class Device:
    """Holds the vectors and counts the transfers."""

    def __init__(self, values: list[float]) -> None:
        self._input, self.output, self.transfers = values, [0.0] * len(values), 0

    def _transfer(self, offset: int, count: int) -> slice:
        if not (0 < count <= TILE and 0 <= offset <= SIZE - count):
            raise ValueError(f"a transfer of {count} numbers at {offset} is out of range")
        self.transfers += 1
        return slice(offset, offset + count)

    def load(self, offset: int, count: int) -> list[float]:
        return self._input[self._transfer(offset, count)]

    def store(self, offset: int, values: list[float]) -> None:
        self.output[self._transfer(offset, len(values))] = values


if not os.path.exists(CHIP):
    sys.exit("the verifier has no chip")
values = [995 + 5 * math.sin(i) for i in range(SIZE)]
weights = [math.exp(x - 1000) for x in values]
device = Device(values)
runpy.run_path("/app/kernel.py")["softmax"](device, SIZE)
if not all(math.isclose(got, weight / sum(weights), rel_tol=1e-6) for got, weight in zip(device.output, weights, strict=True)):
    sys.exit("the result is wrong")
print(f"correct on {CHIP} with {device.transfers} transfers")
with open("/logs/verifier/reward.txt", "w") as reward:
    print(2 * math.ceil(SIZE / TILE) / device.transfers, file=reward)
