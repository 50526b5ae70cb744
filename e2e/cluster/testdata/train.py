"""Sums the workers' numbers, counted from 1, with an all-reduce."""

import os

import torch
import torch.distributed as dist

dist.init_process_group("gloo")
total = torch.tensor([dist.get_rank() + 1])
dist.all_reduce(total)
os.write(1, f"worker {dist.get_rank()} of {dist.get_world_size()}: sum {total.item()}\n".encode())
dist.destroy_process_group()
