"""Trains until SIGTERM. It then waits for the file of its argument, takes more batches and saves."""

import os
import signal
import sys
import threading
import time

import torch
from torch.utils.data import DataLoader, TensorDataset

stop = threading.Event()
batches = iter(DataLoader(TensorDataset(torch.arange(100_000)), num_workers=2, multiprocessing_context="fork"))
next(batches)
next(batches)
signal.signal(signal.SIGTERM, lambda *_: stop.set())
os.write(1, b"training\n")
while not stop.is_set():
    time.sleep(0.05)
os.write(1, b"stopping\n")
while not os.path.exists(sys.argv[1]):
    time.sleep(0.05)
for _ in range(20):  # more than the workers have prefetched
    next(batches)
os.write(1, b"saved\n")
