"""Proves that each device that a job was given can compute.

The framework is that of the environment: torch_npu or mindspore for Ascend chips,
torch for GPUs. Without one, the devices are opened and the driver's tool is asked.
Each device is tried in a process of its own, all at once, so that one that hangs
or crashes is told and hides no other. The report is the only output on stdout.
"""

import argparse
import glob
import importlib.util
import json
import os
import platform
import re
import shutil
import subprocess
import sys
import time

SIZE = 256
# Device nodes in a sandbox, numbered from 0, and the tool that asks their driver.
KINDS = (
    ("ascend", "/dev/davinci", ["npu-smi", "info"]),
    ("nvidia", "/dev/nvidia", ["nvidia-smi", "-L"]),
    ("fake", "/dev/fakenpu", None),
)
FRAMEWORKS = (("torch_npu", ("ascend", "")), ("mindspore", ("ascend", "")), ("torch", ("nvidia", "")))


def nodes(prefix):
    found = [p for p in glob.glob(prefix + "*") if re.match(r"\d+$", p[len(prefix):])]
    return sorted(found, key=lambda p: int(p[len(prefix):]))


def kind_of_devices():
    """The kind whose nodes there are; None in each place: none that is known."""
    for kind in KINDS:
        if nodes(kind[1]):
            return kind
    return "", None, None


def choose(kind):
    for name, kinds in FRAMEWORKS:
        if kind in kinds and importlib.util.find_spec(name) is not None:
            return name
    return "driver"


def torch_device(device, module, name):
    """A product of small whole numbers, which every precision holds exactly."""
    import torch

    module.set_device(device)
    a = torch.arange(SIZE * SIZE).reshape(SIZE, SIZE) % 4
    b = torch.arange(SIZE * SIZE).reshape(SIZE, SIZE) % 3
    want = torch.matmul(a.float(), b.float())
    place = "%s:%d" % (name, device)
    got = torch.matmul(a.float().to(place), b.float().to(place)).cpu()
    if not torch.equal(got, want):
        raise RuntimeError("the device computes a wrong product")
    return {"name": module.get_device_name(device), "version": torch.__version__}


def with_torch_npu(device):
    import torch
    import torch_npu

    result = torch_device(device, torch.npu, "npu")
    result["version"] = torch_npu.__version__
    return result


def with_torch(device):
    import torch

    return torch_device(device, torch.cuda, "cuda")


def with_mindspore(device):
    import mindspore
    import numpy

    if hasattr(mindspore, "set_device"):
        mindspore.set_device("Ascend", device)
    else:
        mindspore.set_context(device_target="Ascend", device_id=device)
    a = (numpy.arange(SIZE * SIZE).reshape(SIZE, SIZE) % 4).astype(numpy.float32)
    b = (numpy.arange(SIZE * SIZE).reshape(SIZE, SIZE) % 3).astype(numpy.float32)
    got = mindspore.ops.matmul(mindspore.Tensor(a), mindspore.Tensor(b)).asnumpy()
    if not numpy.array_equal(got, a @ b):
        raise RuntimeError("the device computes a wrong product")
    return {"version": mindspore.__version__}


def with_driver(device):
    _, prefix, tool = kind_of_devices()
    found = nodes(prefix) if prefix else []
    if device >= len(found):
        raise RuntimeError("no framework is installed, and there is no device node that is known")
    os.close(os.open(found[device], os.O_RDWR))
    result = {"name": found[device]}
    if tool and shutil.which(tool[0]):
        run = subprocess.run(tool, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, stdin=subprocess.DEVNULL)
        text = run.stdout.decode("utf-8", "replace").strip()
        if run.returncode != 0:
            raise RuntimeError("%s ended with %d: %s" % (tool[0], run.returncode, text[:300]))
        result["driver"] = "answers"
    return result


def try_one(framework, device):
    """Runs in a process of its own, and leaves stdout to the result alone."""
    out = os.fdopen(os.dup(1), "w")
    os.dup2(2, 1)
    begin = time.monotonic()
    try:
        result = globals()["with_" + framework](device)
        result["ok"] = True
    except BaseException as error:  # also SystemExit, which some frameworks raise
        result = {"ok": False, "error": ("%s: %s" % (type(error).__name__, error))[:1000]}
    result["seconds"] = round(time.monotonic() - begin, 3)
    json.dump(result, out)
    out.close()
    os._exit(0)  # frameworks may hang when they shut down


def collect(child, deadline):
    try:  # one that has ended is read after the deadline, too
        out, _ = child.communicate(timeout=max(0.5, deadline - time.monotonic()))
    except subprocess.TimeoutExpired:
        child.kill()
        child.communicate()
        return {"ok": False, "error": "the device did not respond in time"}
    try:
        return json.loads(out.decode("utf-8"))
    except ValueError:
        return {"ok": False, "error": "the process that used the device ended with %d" % child.returncode}


def main():
    parser = argparse.ArgumentParser()
    parser.add_argument("--devices", required=True, help="numbers, as 0,1")
    parser.add_argument("--timeout", type=float, default=540, help="seconds")
    parser.add_argument("--one", help=argparse.SUPPRESS)
    args = parser.parse_args()
    devices = [int(d) for d in args.devices.split(",")]
    if args.one:
        try_one(args.one, devices[0])
    framework = choose(kind_of_devices()[0])
    deadline = time.monotonic() + args.timeout
    me = [sys.executable, os.path.abspath(__file__), "--one", framework, "--devices"]
    children = [subprocess.Popen(me + [str(d)], stdout=subprocess.PIPE, stdin=subprocess.DEVNULL) for d in devices]
    results = []
    for device, child in zip(devices, children):
        results.append(dict(collect(child, deadline), device=device))
    ok = all(r["ok"] for r in results)
    report = {"ok": ok, "framework": framework, "computed": framework != "driver", "python": platform.python_version(), "devices": results}
    print(json.dumps(report, indent=2, sort_keys=True))
    return 0 if ok else 1


if __name__ == "__main__":
    sys.exit(main())
