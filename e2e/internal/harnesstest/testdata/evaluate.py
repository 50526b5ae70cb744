"""Inspect runs an evaluation with its Docker provider."""

import inspect_ai

(log,) = inspect_ai.eval("evaluation/product.py", task_args={"provider": "docker"}, display="plain")
assert log.status == "success", log.error
assert log.results.scores[0].metrics["accuracy"].value == 0.75, log.results
