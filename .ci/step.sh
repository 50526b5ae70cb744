# shellcheck shell=bash
# Defines step for .ci/run. A step that fails ends the run with the names and last output of the failed tests.

ci_work=$(mktemp -d)
trap 'rm -rf "$ci_work"' EXIT

# The run ends itself before CI's limit of 90 minutes would cut its report off.
# Test binaries time out two minutes earlier, because they then name the tests that hang.
ci_deadline=$(($(date +%s) + ${CI_SECONDS:-87 * 60}))
export SKERRY_TEST_DEADLINE=$((ci_deadline - 120))
# deploy/testrun appends to this file as each package fails.
export SKERRY_TEST_FAILURES=$ci_work/failures

step() {
	local began=$SECONDS status=0 left=$((ci_deadline - $(date +%s))) pid
	# A file, unlike a pipe, is not kept open by a process that a test has left behind.
	: >"$ci_work/log"
	env --default-signal=INT,QUIT timeout --kill-after=30 $((left > 1 ? left : 1)) "$@" >>"$ci_work/log" 2>&1 &
	pid=$!
	trap 'kill "$pid" 2>/dev/null' INT TERM
	tail -n +1 -f -s 0.1 --pid="$pid" "$ci_work/log" &
	while kill -0 "$pid" 2>/dev/null; do wait "$pid" || true; done # a signal interrupts wait
	wait "$pid" || status=$?
	wait || true
	trap - INT TERM
	if [ "$status" -ne 0 ]; then
		report "$status" "$*"
		exit "$status"
	fi
	echo "ci: $* took $((SECONDS - began)) s"
}

# report STATUS STEP
report() {
	local log=$ci_work/log names='^ *--- FAIL|^FAIL |^panic: |^fatal error: '
	printf '\nci: ======== report ========\n'
	if [ -s "$SKERRY_TEST_FAILURES" ]; then
		log=$SKERRY_TEST_FAILURES
		names='^--- FAIL'
		head -n 400 "$log"
	else
		# Other steps print a test's output before its name. A panic names its tests in the lines after it.
		grep -aE -m 8 -B 20 -A 10 "$names" "$log" | cut -c 1-1000 || true
		echo "ci: the step's last output:"
		tail -n 40 "$log" | cut -c 1-1000
	fi
	if grep -aqE "$names" "$log"; then
		echo "ci: failed tests:"
		grep -aE -m 50 "$names" "$log" | cut -c 1-300
	fi
	if [ "$(date +%s)" -ge "$SKERRY_TEST_DEADLINE" ]; then
		echo "ci: the run has reached its time limit"
	fi
	echo "ci: $2 failed with status $1"
}
