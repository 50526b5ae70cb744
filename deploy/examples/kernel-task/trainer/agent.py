"""Runs in a sandbox. It asks the model at the URL in its argument for a kernel, and tries that on a chip."""

import json
import subprocess
import sys
import urllib.request
from pathlib import Path

TURNS = 3


def ask(url: str, messages: list[dict[str, str]]) -> str:
    request = urllib.request.Request(url, json.dumps({"messages": messages}).encode(), {"Content-Type": "application/json"})
    with urllib.request.urlopen(request) as events:
        return "".join(json.loads(line.removeprefix(b"data: ")) for line in events if line.strip())


messages = [{"role": "user", "content": sys.stdin.read()}]
for _ in range(TURNS):
    kernel = ask(sys.argv[1], messages)
    Path("/app/kernel.py").write_text(kernel)
    tried = subprocess.run(["skerry-lease", "--", "python3", "/app/try_kernel.py"], capture_output=True, text=True, check=False)
    if tried.returncode == 0:
        break
    messages += [{"role": "assistant", "content": kernel}, {"role": "user", "content": tried.stderr}]
