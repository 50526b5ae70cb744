"""Scores HumanEval's problems through Inspect's Docker provider. Usage: evaluate.py PROBLEMS.jsonl.gz

Each line of standard input is a JSON list of {"Number": N, "Solve": BOOL}, and is one evaluation.
Each line of output has its results, in the same order.
"""

import gzip
import json
import sys
from contextlib import redirect_stdout
from pathlib import Path
from typing import Any

import inspect_ai
from inspect_ai.dataset import Sample
from inspect_ai.log import EvalSample
from inspect_ai.scorer import Score, Scorer, Target, accuracy, scorer
from inspect_ai.solver import Generate, Solver, TaskState, solver
from inspect_ai.util import sandbox

COMPOSE = """services:
  default:
    image: humaneval:1
    x-local: true
    init: true
    command: tail -f /dev/null
    network_mode: none
    stop_grace_period: 1s
"""
# A failed test exits with 3, because 1 is also what a client reports for an error of its server.
TEST = """import sys
import numpy
try:
    from solution import *
{test}
    check({entry_point})
except Exception as e:
    print("failed:", type(e).__name__)
    sys.exit(3)
print("passed")
"""


async def run_test(state: TaskState) -> bool:
    problem = state.metadata["problem"]
    indented = f"    exec({problem['test']!r})"
    result = await sandbox().exec(["python", "-c", TEST.format(test=indented, entry_point=problem["entry_point"])], cwd="/tmp", timeout=600)
    state.store.set("tests", [*state.store.get("tests", []), f"exit {result.returncode}, {result.stdout.strip()}"])
    return result.success


@solver
def test_then_solve() -> Solver:
    async def solve(state: TaskState, _: Generate) -> TaskState:
        problem = state.metadata["problem"]
        await run_test(state)
        body = problem["canonical_solution"] if state.metadata["solve"] else "    raise NotImplementedError\n"
        await sandbox().write_file("/tmp/solution.py", problem["prompt"] + body)
        return state

    return solve


@scorer(metrics=[accuracy()])
def passes_test() -> Scorer:
    async def score(state: TaskState, _: Target) -> Score:
        return Score(value=int(await run_test(state)))

    return score


def result_of(sample: EvalSample) -> dict[str, Any]:
    scores = [score.value for score in (sample.scores or {}).values()]
    return {"Score": scores[0] if scores else -1, "Tests": "; ".join(sample.store.get("tests", [])), "Error": sample.error.message if sample.error else ""}


def evaluate(problems: list[dict[str, str]], batch: list[dict[str, Any]]) -> list[dict[str, Any]]:
    samples = [
        Sample(problems[b["Number"]]["prompt"], id=b["Number"] + 1, metadata={"problem": problems[b["Number"]], "solve": b["Solve"]}) for b in batch
    ]
    task = inspect_ai.Task(dataset=samples, solver=test_then_solve(), scorer=passes_test(), sandbox=("docker", "compose.yaml"), name="humaneval")
    (log,) = inspect_ai.eval(task, model="mockllm/model", display="none", fail_on_error=False, max_sandboxes=len(batch))
    if log.status != "success" or log.samples is None:
        raise RuntimeError(log.error)
    results = {sample.id: result_of(sample) for sample in log.samples}
    return [results[b["Number"] + 1] for b in batch]


def main() -> None:
    Path("compose.yaml").write_text(COMPOSE)
    with gzip.open(sys.argv[1], "rt") as lines:
        problems = [json.loads(line) for line in lines]
    for line in sys.stdin:
        with redirect_stdout(sys.stderr):
            results = evaluate(problems, json.loads(line))
        print(json.dumps(results), flush=True)


main()
