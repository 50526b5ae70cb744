"""SWE-bench builds two tasks, and grades a right and a wrong patch. The argument is the registry that it tries if a build fails."""

import json
import shutil
import subprocess
import sys
from pathlib import Path

gold = Path("swe-task/gold.patch").read_text()
patches = {"area-1": gold, "area-2": gold.replace("* $2", "* $1")}
for name in patches:
    task = {"instance_id": name, "image": f"{sys.argv[1]}/sweb.eval.x86_64.{name}:latest", "repo": "test/area", "version": "1", "split": "test"}
    shutil.copytree("swe-task", f"repo/tasks/{name}")
    Path(f"repo/tasks/{name}/task.yaml").write_text(json.dumps(task | {"log_parser": "parse_log_pytest", "eval_type": "pass_and_fail"}))
Path("patches.json").write_text(json.dumps([{"instance_id": name, "model_name_or_path": "script", "model_patch": patch} for name, patch in patches.items()]))

subprocess.run(["swebench", "eval", "./repo", "--task-repo", "./repo", "--predictions", "patches.json"], check=True)

logs = "".join(log.read_text()[-1000:] for log in Path("logs").glob("**/*.log"))
report = json.loads(Path("script.run.json").read_text())
assert [report[key] for key in ("resolved_ids", "unresolved_ids", "error_ids", "unstopped_containers")] == [["area-1"], ["area-2"], [], []], f"{report}\n{logs}"
tests = json.loads(next(Path("logs").glob("**/area-2/report.json")).read_text())["area-2"]["tests_status"]
assert (tests["FAIL_TO_PASS"]["failure"], tests["PASS_TO_PASS"]["success"]) == (["oblong"], ["square"]), tests
