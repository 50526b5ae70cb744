id: npu.smoke_test
label: Smoke test
description: >-
  Checks the driver and toolkit on each leased device. With a framework, it also
  computes on each and runs an all-reduce across them. Prints a JSON report.
argv: ["${python}", "${file:smoke_test.py}", "--devices", "${npu:ids}"]
files: [smoke_test.py]
chips: {min: 1, max: 1024, default: 1}
environment: {language: python}
time_limit: 10m
