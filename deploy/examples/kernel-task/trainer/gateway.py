"""Stands in for a model. Its policy is a choice of tile size, and its first kernel always overflows."""

import json
import math
import random
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from statistics import mean

KERNEL = """import math


def softmax(device, size):
    tiles = {{offset: device.load(offset, min({tile}, size - offset)) for offset in range(0, size, {tile})}}
    peak = {peak}
    total = sum(math.exp(x - peak) for tile in tiles.values() for x in tile)
    for offset, tile in tiles.items():
        device.store(offset, [math.exp(x - peak) / total for x in tile])
"""
LEARNING_RATE = 3


class Gateway(ThreadingHTTPServer):
    """Serves POST /ROLLOUT, and remembers what it chose for each rollout."""

    request_queue_size = 1024

    def __init__(self, port: int) -> None:
        super().__init__(("127.0.0.1", port), Handler)
        self.logits = {16: 0.0, 32: 0.0, 64: 0.0}
        self.choices: dict[str, int] = {}

    def complete(self, rollout: str, last_message: str) -> str:
        weights = [math.exp(logit) for logit in self.logits.values()]
        tile = self.choices[rollout] = random.Random(rollout).choices(list(self.logits), weights)[0]
        return KERNEL.format(tile=tile, peak="max(map(max, tiles.values()))" if "OverflowError" in last_message else "0")

    def learn(self, rewards: dict[str, float]) -> None:
        for rollout, reward in rewards.items():
            self.logits[self.choices[rollout]] += LEARNING_RATE * (reward - mean(rewards.values()))


class Handler(BaseHTTPRequestHandler):
    server: Gateway

    def do_POST(self) -> None:
        messages = json.loads(self.rfile.read(int(self.headers["Content-Length"])))["messages"]
        self.send_response_only(200)
        self.send_header("Content-Type", "text/event-stream")
        self.end_headers()
        for line in self.server.complete(self.path[1:], messages[-1]["content"]).splitlines(keepends=True):
            self.wfile.write(f"data: {json.dumps(line)}\n\n".encode())
