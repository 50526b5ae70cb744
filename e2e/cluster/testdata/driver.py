"""Waits for a Ray cluster of SKERRY_NODES nodes, and runs a task on each."""

import os
import subprocess
import sys
import time

import ray
from ray.util.scheduling_strategies import NodeAffinitySchedulingStrategy


def node_rank() -> int:
    return int(os.environ["SKERRY_NODE_RANK"])


ray.init(address="auto")
while len(ray.nodes()) < int(os.environ["SKERRY_NODES"]):
    time.sleep(0.2)
task = ray.remote(node_rank)
places = [NodeAffinitySchedulingStrategy(node["NodeID"], soft=False) for node in ray.nodes()]
print("ranks", sorted(ray.get([task.options(scheduling_strategy=place).remote() for place in places])))

for name, token in {"own": os.environ["RAY_AUTH_TOKEN"], "other": "another gang's"}.items():
    status = [sys.exec_prefix + "/bin/ray", "health-check", "--address", ray.get_runtime_context().gcs_address]
    result = subprocess.run(status, env={**os.environ, "RAY_AUTH_TOKEN": token}, check=False)
    print(name, "token", "refused" if result.returncode else "accepted")
