"""One step of a change to a Python environment: reads plan.json, applies it to the
prefix and writes result.json. It runs in the step's sandbox under Python 3.6 or
newer, isolated (-I), and needs only the standard library and pip.
"""

import importlib
import json
import os
import sys
from typing import Any, Dict

sys.path.insert(0, os.path.dirname(os.path.abspath(__file__)))

from step import PLAN, SCRATCH, Refused


def main() -> None:
    os.umask(0o022)
    for variable in ("TMPDIR", "HOME"):
        directory = SCRATCH / variable.lower()
        directory.mkdir(exist_ok=True)
        os.environ[variable] = str(directory)
    try:
        result: Dict[str, Any] = importlib.import_module(PLAN["step"]).run()  # make.py or check.py
    except Refused as e:
        result = {"problems": [e.problem]}
    except OSError as e:
        result = {"problems": [Refused(str(e)).problem]}
    (SCRATCH / "result.json").write_text(json.dumps(result))
    for p in result.get("problems", ()):
        print("problem:", p.get("package", ""), p["detail"], file=sys.stderr)


main()
