"""Runs one step of an evolve run in a candidate's sandbox and writes to $RESULT."""

import ast
import importlib
import json
import os
import sys
import types
from pathlib import Path


def predict(result: Path) -> None:
    """Write the candidate's predictions as a list of strings."""
    values = importlib.import_module("candidate").train_and_predict("train.csv", "test.csv")
    if hasattr(values, "to_numpy"):
        values = values.to_numpy()
    if hasattr(values, "ravel"):
        values = values.ravel()
    result.write_text(json.dumps([str(value) for value in values]), encoding="utf-8")


def evaluate(result: Path) -> None:
    """Run the evaluator after deleting its file, which may contain the expected answers."""
    path = Path("evaluator.py").absolute()
    code = compile(path.read_bytes(), str(path), "exec")
    path.unlink()
    os.environ.update(SCIENCE_AGENT_RESULT=str(result), SCIENCE_AGENT_CANDIDATE="candidate.py")
    module = types.ModuleType("__main__")
    module.__file__ = str(path)
    sys.argv = [str(path)]
    sys.modules["__main__"] = module
    exec(code, vars(module))


def damage(result: Path) -> None:
    """Write the candidate with empty functions, or nothing if it has none."""
    tree = ast.parse(Path("candidate.py").read_bytes())
    functions = [node for node in ast.walk(tree) if isinstance(node, (ast.FunctionDef, ast.AsyncFunctionDef))]
    for function in functions:
        function.body = [ast.Pass()]
    if functions:
        result.write_text(ast.unparse(tree), encoding="utf-8")


if __name__ == "__main__":
    {"predict": predict, "evaluate": evaluate, "damage": damage}[sys.argv[1]](Path(os.environ["RESULT"]))
