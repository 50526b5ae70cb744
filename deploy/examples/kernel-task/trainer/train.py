"""Trains the stand-in model on the kernel task. It uses only the docker command, and skerry-lease in the containers."""

import argparse
import subprocess
import sys
import threading
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from statistics import mean

from gateway import Gateway

TASK = Path(__file__).resolve().parent.parent
IMAGE = "kernel-task"
# A wrong kernel has the reward 0. Any other failure ends the command with an error.
VERIFY = "mkdir -p /logs/verifier && skerry-lease -- sh -c 'bash /tests/test.sh >&2; cat /logs/verifier/reward.txt'"


def docker(*arguments: str | Path, stdin: str = "") -> str:
    return subprocess.run(["docker", *arguments], input=stdin, capture_output=True, text=True, check=True).stdout.strip()


def roll_out(url: str) -> float:
    box = docker("run", "--detach", "--add-host", "host.docker.internal:host-gateway", IMAGE, "sleep", "86400")
    try:
        docker("cp", TASK / "trainer/agent.py", f"{box}:/agent.py")
        docker("exec", "--interactive", box, "python3", "/agent.py", url, stdin=(TASK / "instruction.md").read_text())
        docker("cp", TASK / "tests", f"{box}:/tests")
        return float(docker("exec", box, "sh", "-c", VERIFY))
    finally:
        docker("rm", "--force", box)


def rewards_of(rollouts: list[str], port: int) -> dict[str, float]:
    """Leaves out a rollout that did not finish. A reward of 0 would blame the model for it."""
    with ThreadPoolExecutor(len(rollouts)) as pool:
        results = {name: pool.submit(roll_out, f"http://host.docker.internal:{port}/{name}") for name in rollouts}
    rewards = {}
    for name, result in results.items():
        try:
            rewards[name] = result.result()
        except subprocess.CalledProcessError as e:
            print(f"rollout {name} is left out: {e.stderr.strip()}", file=sys.stderr)
    return rewards


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--port", type=int, default=8000)
    parser.add_argument("--steps", type=int, default=3)
    parser.add_argument("--rollouts", type=int, default=8)
    args = parser.parse_args()
    gateway = Gateway(args.port)
    threading.Thread(target=gateway.serve_forever, daemon=True).start()
    subprocess.run(["docker", "build", "--quiet", "--tag", IMAGE, TASK / "environment"], check=True)
    for step in range(1, args.steps + 1):
        rewards = rewards_of([f"{step}-{i}" for i in range(args.rollouts)], args.port)
        if not rewards:
            sys.exit("no rollout has finished")
        gateway.learn(rewards)
        print(f"step {step}: {len(rewards)} rollouts, mean reward {mean(rewards.values()):.2f}", flush=True)


if __name__ == "__main__":
    main()
