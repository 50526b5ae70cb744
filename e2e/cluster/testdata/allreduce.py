"""Prints the bandwidth of all-reduces of 64 MiB, from their median time."""

import statistics
import time

import torch
import torch.distributed as dist

dist.init_process_group("gloo")
data = torch.zeros(16 << 20)
times = []
for _ in range(23):
    began = time.perf_counter()
    dist.all_reduce(data)
    times.append(time.perf_counter() - began)
if dist.get_rank() == 0:
    print(f"MiB/s {64 / statistics.median(times[3:]):.1f}")
dist.destroy_process_group()
