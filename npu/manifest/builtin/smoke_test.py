"""Proves that each device that a job was given can compute.

The framework is that of the environment: torch_npu or mindspore for Ascend chips,
torch for GPUs. Without one, the devices are opened, the driver's tool is asked, and
CANN or the CUDA driver copies data to each device, changes it with a task on a stream,
and copies it back.
Each device is tried in a process of its own, all at once, so that one that hangs
or crashes is told and hides no other. With a framework, several devices then run an
all-reduce. The report is the only output on stdout.
"""

import argparse
import ctypes
import glob
import importlib.util
import json
import os
import platform
import re
import shutil
import signal
import socket
import subprocess
import sys
import time
from typing import Any, Dict, List

SIZE = 256
# The task on a stream sets the first FILLED bytes to FILL.
FILLED, FILL = SIZE // 2, 0x5A
# Device nodes in a sandbox, and the tool that asks their driver.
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


def check_bytes(sent: bytes, received: bytes) -> None:
    if received != bytes([FILL]) * FILLED + sent[FILLED:]:
        raise RuntimeError("the device returned different bytes")


def check_toolkit(device: int) -> None:
    """Copies bytes to an Ascend chip, runs a task on a stream, and copies them back.

    A wedged chip can still allocate and copy, because those calls use no stream.
    """
    try:
        acl = ctypes.CDLL("libascendcl.so")
    except OSError as error:
        raise RuntimeError("cannot load the CANN toolkit (%s); check npu.ascend.set_env or the image" % error) from error
    operators = os.environ.get("ASCEND_OPP_PATH")
    if operators and not os.path.isdir(operators):
        raise RuntimeError("the CANN toolkit has no operators: ASCEND_OPP_PATH is not a directory")

    def call(name: str, *args: object) -> None:
        code = getattr(acl, name)(*args)
        if code != 0:
            raise RuntimeError("the CANN toolkit's %s returned %d" % (name, code))

    to_device, to_host = 1, 2  # aclrtMemcpyKind
    sent, received = os.urandom(SIZE), ctypes.create_string_buffer(SIZE)
    memory, stream, size = ctypes.c_void_p(), ctypes.c_void_p(), ctypes.c_size_t(SIZE)
    call("aclInit", None)
    call("aclrtSetDevice", device)
    call("aclrtMalloc", ctypes.byref(memory), size, 0)
    call("aclrtMemcpy", memory, size, sent, size, to_device)
    call("aclrtCreateStream", ctypes.byref(stream))
    call("aclrtMemsetAsync", memory, size, FILL, ctypes.c_size_t(FILLED), stream)
    call("aclrtSynchronizeStream", stream)
    call("aclrtMemcpy", received, size, memory, size, to_host)
    check_bytes(sent, received.raw)


def check_cuda(device: int) -> None:
    """Copies bytes to a GPU, runs a task on a stream, and copies them back."""
    try:
        cuda = ctypes.CDLL("libcuda.so.1")
    except OSError as error:
        raise RuntimeError("cannot load the CUDA driver (%s); check npu.nvidia.libraries or the CDI spec" % error) from error

    def call(name: str, *args: object) -> None:
        code = getattr(cuda, name)(*args)
        if code != 0:
            raise RuntimeError("the CUDA driver's %s returned %d" % (name, code))

    sent, received = os.urandom(SIZE), ctypes.create_string_buffer(SIZE)
    handle, context, memory, size = ctypes.c_int(), ctypes.c_void_p(), ctypes.c_uint64(), ctypes.c_size_t(SIZE)
    stream = ctypes.c_void_p()
    call("cuInit", 0)
    call("cuDeviceGet", ctypes.byref(handle), device)
    call("cuCtxCreate_v2", ctypes.byref(context), 0, handle)
    call("cuMemAlloc_v2", ctypes.byref(memory), size)
    call("cuMemcpyHtoD_v2", memory, sent, size)
    call("cuStreamCreate", ctypes.byref(stream), 0)  # CU_STREAM_DEFAULT waits for the copy
    call("cuMemsetD8Async", memory, ctypes.c_ubyte(FILL), ctypes.c_size_t(FILLED), stream)
    call("cuStreamSynchronize", stream)
    call("cuMemcpyDtoH_v2", received, memory, size)
    check_bytes(sent, received.raw)


def with_driver(device):
    kind, prefix, tool = kind_of_devices()
    found = nodes(prefix) if prefix else []
    found = [p for p in found if os.access(p, os.W_OK)] or found  # a host also lists other jobs' nodes
    if device >= len(found):
        raise RuntimeError("no framework is installed, and there is no device node that is known")
    os.close(os.open(found[device], os.O_RDWR))
    result = {"name": found[device]}
    if tool and shutil.which(tool[0]):
        run = subprocess.run(tool, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, stdin=subprocess.DEVNULL)
        text = run.stdout.decode("utf-8", "replace").strip()
        if kind == "ascend" and len(found) == 1 and "ret is -9005" in text:  # the toolkit's check decides
            result["driver"] = "opens the chip, but npu-smi cannot read it; on A3, that needs both dies of a card"
        elif run.returncode != 0:
            raise RuntimeError("%s ended with %d: %s" % (tool[0], run.returncode, text[:300]))
        else:
            result["driver"] = "answers"
    if kind == "ascend":
        check_toolkit(device)
        result["toolkit"] = "works"
    if kind == "nvidia":
        check_cuda(device)
        result["cuda"] = "works"
    return result


def check_sum(values: List[float]) -> Dict[str, Any]:
    """Each rank contributed its number plus one."""
    ranks = int(os.environ["WORLD_SIZE"])
    if values != [ranks * (ranks + 1) / 2] * SIZE:
        raise RuntimeError("the all-reduce returned a wrong sum")
    return {}


def with_torch_all_reduce(device: int, name: str = "cuda", backend: str = "nccl") -> Dict[str, Any]:
    import torch

    getattr(torch, name).set_device(device)
    torch.distributed.init_process_group(backend)
    values = torch.full((SIZE,), int(os.environ["RANK"]) + 1.0, device="%s:%d" % (name, device))
    torch.distributed.all_reduce(values)
    result = check_sum(values.tolist())
    torch.distributed.barrier()  # rank 0 must not exit while others use its store
    return result


def with_torch_npu_all_reduce(device: int) -> Dict[str, Any]:
    importlib.import_module("torch_npu")
    return with_torch_all_reduce(device, "npu", "hccl")


def with_mindspore_all_reduce(device: int) -> Dict[str, Any]:
    import mindspore

    mindspore.set_context(device_target="Ascend", device_id=device)
    importlib.import_module("mindspore.communication").init("hccl")
    if os.environ["MS_ROLE"] == "MS_SCHED":
        signal.pause()  # serves the ranks until it is killed
    values = mindspore.Tensor([int(os.environ["RANK"]) + 1.0] * SIZE, mindspore.float32)
    return check_sum(mindspore.ops.AllReduce()(values).asnumpy().tolist())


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


def start(check: str, device: int, **env: str) -> "subprocess.Popen[bytes]":
    argv = [sys.executable, os.path.abspath(__file__), "--one", check, "--devices", str(device)]
    return subprocess.Popen(argv, stdout=subprocess.PIPE, stdin=subprocess.DEVNULL, env=dict(os.environ, **env))


def all_reduce(framework: str, devices: List[int], deadline: float) -> Dict[str, Any]:
    """Runs one rank per device. They meet on the loopback interface."""
    host, size, check = "127.0.0.1", str(len(devices)), framework + "_all_reduce"
    with socket.socket() as unused:
        unused.bind((host, 0))
        port = str(unused.getsockname()[1])
    env = dict(MASTER_ADDR=host, MASTER_PORT=port, WORLD_SIZE=size, MS_SCHED_HOST=host, MS_SCHED_PORT=port, MS_WORKER_NUM=size)
    scheduler = start(check, devices[0], MS_ROLE="MS_SCHED", **env) if framework == "mindspore" else None
    ranks = [start(check, d, RANK=str(i), MS_NODE_ID=str(i), MS_ROLE="MS_WORKER", **env) for i, d in enumerate(devices)]
    results = [dict(collect(rank, deadline), device=d) for d, rank in zip(devices, ranks)]
    if scheduler:
        scheduler.kill()
        scheduler.wait()
    return {"ok": all(r["ok"] for r in results), "ranks": results}


def main():
    parser = argparse.ArgumentParser()
    parser.add_argument("--devices", required=True, help="numbers, as 0,1")
    parser.add_argument("--timeout", type=float, default=540, help="seconds")
    parser.add_argument("--framework", choices=[name for name, _ in FRAMEWORKS], help="default: the first that is installed")
    parser.add_argument("--one", help=argparse.SUPPRESS)
    args = parser.parse_args()
    devices = [int(d) for d in args.devices.split(",")]
    if args.one:
        try_one(args.one, devices[0])
    framework = args.framework or choose(kind_of_devices()[0])
    deadline = time.monotonic() + args.timeout
    children = [start(framework, d) for d in devices]
    results = []
    for device, child in zip(devices, children):
        results.append(dict(collect(child, deadline), device=device))
    ok = all(r["ok"] for r in results)
    report = {"ok": ok, "framework": framework, "computed": framework != "driver", "python": platform.python_version(), "devices": results}
    if ok and framework != "driver" and len(devices) > 1:
        report["all_reduce"] = all_reduce(framework, devices, deadline)
        ok = report["ok"] = report["all_reduce"]["ok"]
    print(json.dumps(report, indent=2, sort_keys=True))
    return 0 if ok else 1


if __name__ == "__main__":
    sys.exit(main())
