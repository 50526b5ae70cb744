#!/bin/bash
# A memory limit counts what a command's processes use together, and not what they reserve.
cat >memory.py <<'END'
import mmap, sys, threading, time

what, amount = sys.argv[1], int(sys.argv[2])
if what == "reserve":
    no_reserve = 0x4000
    kept = mmap.mmap(-1, amount << 20, flags=mmap.MAP_PRIVATE | no_reserve)
    kept[0] = 1
elif what == "threads":
    for _ in range(amount):
        threading.Thread(target=threading.Event().wait, daemon=True).start()
else:
    kept = b"x" * (amount << 20)
# Without a cgroup, the use is sampled. "hold" waits for the kill, and the others stay for several samples.
time.sleep(120 if what == "hold" else 2)
print(what, amount)
END
skerry file put memory.py memory.py
limited() { shell --memory 256M "$@"; }
verdict() { { "$@" --json || true; } | has "\"kind\": *\"$want\""; }

prints 'use 120' limited 'python3 memory.py use 120'
prints 'reserve 65536' limited 'python3 memory.py reserve 65536'
prints 'threads 200' limited 'python3 memory.py threads 200'
want=oom_killed
verdict limited 'python3 memory.py hold 400'
verdict limited 'for i in 1 2 3; do python3 memory.py hold 120 & done; wait -n'

want=timed_out
verdict shell --timeout 1s 'sleep 3600'
prints 1 shell --cpus 1 nproc
