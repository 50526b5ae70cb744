#!/usr/bin/env bash
# Runs make targets for the checked-out commit, records each result, and prints them as a table.
# It leaves out the steps that already have a result, so an interrupted run continues.
# Usage: test-release.sh "ALL STEPS" ["CHOSEN STEPS"]   (chosen steps run even if they have a result)
set -euo pipefail
read -ra steps <<<"$1"
read -ra chosen <<<"${2:-}"
commit=$(git rev-parse HEAD)
records=${XDG_CACHE_HOME:-$HOME/.cache}/skerry/release/$commit
# A variable such as RUN would narrow a step, which would then count as passed.
unset MAKEFLAGS MFLAGS MAKELEVEL
export SKERRY_REQUIRE_PROBES=1

die() { echo "test-release: $*" >&2; exit 2; }

require_commit() {
	[[ $(git rev-parse HEAD) = "$commit" && -z $(git status --porcelain) ]] ||
		die "the files differ from commit ${commit:0:8}, so no result can be recorded; commit them, or run git stash -u:
$(git status --short | head)"
}

# A step's file has one line for each run: passed or failed, and the seconds.
latest() { tail -n 1 "$records/$1.result" 2>/dev/null || echo "not-run 0"; }

run() {
	local began=$SECONDS result=passed
	echo "test-release: make $1 >$records/$1.log"
	make --no-print-directory "$1" >"$records/$1.log" 2>&1 || result=failed
	[ $result = passed ] || tail -n 40 "$records/$1.log"
	require_commit
	echo "$result $((SECONDS - began))" >>"$records/$1.result"
}

# shellcheck disable=SC2317 # the trap calls it
table() {
	local step result seconds failures passed=0 failed=0
	printf '\n%-20s %-8s %8s  %s\n' STEP RESULT SECONDS 'EARLIER FAILURES'
	for step in "${steps[@]}"; do
		read -r result seconds <<<"$(latest "$step")"
		failures=$(head -n -1 "$records/$step.result" 2>/dev/null | grep -c failed || true)
		printf '%-20s %-8s %8s  %s\n' "$step" "$result" "$seconds" "$failures"
		[ "$result" != passed ] || passed=$((passed + 1))
		[ "$result" != failed ] || failed=$((failed + 1))
	done
	echo "commit ${commit:0:8}: $passed passed, $failed failed, $((${#steps[@]} - passed - failed)) not run yet; the logs are in $records"
}

for step in "${chosen[@]}"; do
	[[ " ${steps[*]} " = *" $step "* ]] || die "STEPS: unknown step $step; use some of: ${steps[*]}"
done
require_commit
mkdir -p "$records"
trap table EXIT
# An interrupted step gets no result.
trap 'exit 130' INT TERM HUP

status=0
for step in "${steps[@]}"; do
	if [ ${#chosen[@]} -gt 0 ]; then
		[[ " ${chosen[*]} " = *" $step "* ]] || continue
		run "$step"
	elif [ ! -s "$records/$step.result" ]; then
		run "$step"
	fi
	[[ $(latest "$step") = passed* ]] || status=1
done
exit $status
