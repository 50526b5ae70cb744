#!/usr/bin/env bash
# Measures the budgets side by side; see
# docs/develop/benchmarks.md for figures. The store's part needs some 6 GiB below
# BENCH_DIR (default /var/tmp), and 25 GiB for the large file, which is left out
# where there is less.
set -euo pipefail
bin=${SKERRY_BIN:-bin}
go run ./e2e/bench -bin "$bin" -idle 15s "$@"
go test ./npu ./cas/... ./runnerd/journal ./runnerd/workspace ./sandbox ./sandbox/supervisor -run '^$' -bench . -benchtime 1s

go test -tags bench -p 1 ./e2e/tools ./e2e/executions ./e2e/admin -run '^TestMeasure(MCPCalls|BesideAJob|SourceCall|MemorySearch|LiveLog)$' -count=1 -v | grep p50
SKERRY_BIN=$(realpath "$bin") go test -tags bench ./e2e/instances -run '^TestMeasureInstance(s|Workspace)$' -count=1 -timeout 30m -v | grep -E 'budget|FAIL'
SKERRY_BIN=$(realpath "$bin") go test -tags bench ./e2e/instances -run '^TestMeasureLease' -count=1 -v | grep -E 'p50|FAIL'
go test -tags bench ./coordinator -run '^TestMeasureConsole$' -count=1 -v | grep p50
go test -tags bench ./e2e/workspaces -run '^$' -bench 'Fork$' -benchtime 5x
go test -tags bench ./e2e/workspaces -run '^TestMeasureChangedFiles$' -count=1 -v | grep p50
# Checkpoints: some 7 GiB below TMPDIR.
go test -tags bench ./e2e/workspaces -run '^TestMeasureCheckpoint' -count=1 -v | grep -E 'budget|FAIL'
SKERRY_BIN=$(realpath "$bin") go test -tags bench ./e2e/slurm -run '^TestMeasure' -count=1 -v | grep -E 'p50|e2e/slurm:'
SKERRY_BIN=$(realpath "$bin") go test -tags bench ./e2e/cluster -run '^TestMeasureGangs$' -count=1 -v | grep -E 'budget|FAIL'

# Environments: some 8 GiB below TMPDIR.
go test -tags bench ./e2e/workspaces -run '^TestMeasureEnvironment' -count=1 -timeout 30m -v | grep -v '^ *time='
# The scientific stack is downloaded from the host's package sources.
SKERRY_BIN=$(realpath "$bin") go test -tags stack ./e2e/workspaces -run '^TestStackWith' -count=1 -timeout 30m -v | grep -E 'budget|MiB|FAIL'

dir=$(mktemp -d "${BENCH_DIR:-/var/tmp}/skerry-bench.XXXXXX")
trap 'rm -rf "$dir"' EXIT
large=0
if [ "$(df --output=avail -B1 "$dir" | tail -1)" -gt $((25 << 30)) ]; then
	large=$((4 << 30))
else
	echo "left out, the large file: less than 25 GiB free"
fi
mkdir "$dir/store" "$dir/transfer"
go run ./e2e/casbench --runnerd "$bin/runnerd" --dir "$dir/store" --large "$large"
go run ./e2e/casbench --runnerd "$bin/runnerd" --dir "$dir/transfer" --transfer --rounds 1
SKERRY_BIN=$bin e2e/bench/cluster.sh
ulimit -n "$(ulimit -Hn)"
go run ./e2e/sim -bin "$bin" -workspaces 100000 -idle 5s -until assignments
