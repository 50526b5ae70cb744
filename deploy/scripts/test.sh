#!/usr/bin/env bash
# Runs go test with the given arguments and prints the packages' results, what
# was skipped and why, and, when something failed, the output of the packages
# that failed and, last, what each failed test itself said: each line that it
# logged or failed with, and the last ones of what came with it.
# As root, each package runs in its own namespaces (see isolate.sh).
set -uo pipefail
log=$(mktemp)
trap 'rm -f "$log"' EXIT
apart=()
isolate=$(cd "$(dirname "$0")" && pwd)/isolate.sh
! "$isolate" true 2>/dev/null || apart=(-exec "'$isolate'")
go test -v "${apart[@]}" "$@" >"$log" 2>&1
status=$?
if [ $status -ne 0 ]; then
	grep -avE '^(=== |[[:space:]]*--- PASS|[[:space:]]*--- SKIP)' "$log" | grep -av 'no test files' | tail -n 600 | cut -c1-1000
fi
skipped=$(awk -f "${isolate%/*}/skips.awk" "$log")
[ -z "$skipped" ] || printf 'skipped, and why:\n%s\n' "$skipped"
if [ $status -eq 0 ]; then
	grep -aE '^ok[[:space:]]' "$log"
else
	echo 'what failed, and the last that it said:'
	awk -v keep=12 '
		/^=== (RUN|CONT|NAME|PAUSE)/ { test = $3; next }
		/^[[:space:]]*--- (PASS|SKIP|FAIL): / {
			if ($2 == "FAIL:") {
				print "  " $0
				from = count[$3] > keep ? count[$3] - keep : 0
				for (i = 0; i < from; i++) if (said[$3, i] ~ /_test\.go:[0-9]+: /) print "    " said[$3, i]
				for (i = from; i < count[$3]; i++) print "    " said[$3, i]
			}
			test = $3
			next
		}
		/^(FAIL|panic:|fatal error:|SIG|WARNING: DATA RACE)/ || /^# / || /: build failed/ { print "  " $0 }
		{ said[test, count[test]++] = substr($0, 1, 300) }' "$log" | tail -n 120
fi
exit $status
