#!/bin/bash
echo 0 >/logs/verifier/reward.txt
python3 /tests/score.py
