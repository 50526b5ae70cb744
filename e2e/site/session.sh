#!/usr/bin/env bash
# Starts skerry dev with two simulated chips and the image box, and runs the given journeys.
# Each is a script in an empty directory, and fails at its first failed command. run.sh starts this.
# shellcheck disable=SC2317 # the journeys and a trap call the functions
set -euo pipefail
here=$(dirname "$0")
umask 022
cd "$HOME"
unset SKERRY_ENDPOINT SKERRY_TOKEN XDG_CONFIG_HOME XDG_DATA_HOME XDG_STATE_HOME XDG_CACHE_HOME XDG_RUNTIME_DIR
export SKERRY_CONTEXT=$HOME/.config/skerry/context.json

# prints TEXT COMMAND... requires that the command succeeds with exactly this output.
prints() {
	local got
	got=$("${@:2}") || { echo "exit code $? after: $got" >&2; return 1; }
	[ "$got" = "$1" ] || { printf 'got:\n%s\nwant:\n%s\n' "$got" "$1" >&2; return 1; }
}

# exits CODE COMMAND... requires that exit code.
exits() {
	local code=0
	"${@:2}" || code=$?
	[ "$code" = "$1" ] || { echo "got the exit code $code, want $1" >&2; return 1; }
}

# has PATTERN shows its input, and requires a match.
has() {
	local text
	text=$(cat)
	grep -qE -- "$1" <<<"$text" || { printf 'no %s in:\n%s\n' "$1" "$text" >&2; return 1; }
}

# eventually COMMAND... repeats a command until it succeeds. The journey's time limit ends it.
eventually() { until "$@"; do sleep 1; done; }

# shell is skerry sh without its limit on the wait, which an emulated host can exceed.
shell() { skerry sh --wait 1h "$@"; }
export -f prints exits has eventually shell

# shellcheck disable=SC2086 # a command with its arguments, or nothing
${SITE_SCOPE:-} skerry dev --data "$HOME/data" --listen 127.0.0.1:0 --ready-file ready.json --fake-npus 2 2>dev.log &
export SITE_DAEMON=$!

finish() {
	local status=$?
	[ "$status" = 0 ] || grep -v level=INFO "$HOME/dev.log" | tail -n 40 || true
	# Commands and instances would outlive the daemon.
	for state in queued running; do
		skerry exec list --state "$state" | awk 'NR > 1 { print $1 }' | xargs -rn 1 skerry exec cancel --kill >/dev/null || status=1
	done
	skerry instance list | awk 'NR > 1 { print $1 }' | xargs -r skerry instance delete >/dev/null || status=1
	kill "$SITE_DAEMON" && wait "$SITE_DAEMON" || status=1
	exit "$status"
}
trap finish EXIT
until [ -s ready.json ]; do
	kill -0 "$SITE_DAEMON"
	sleep 1
done

mkdir box
cp "$(command -v busybox)" box/
printf '%s\n' root:x:0:0::/root:/bin/sh app:x:1000:1000::/:/bin/sh ann:x:54377:54377::/:/bin/sh >box/passwd
printf '%s\n' root:x:0: app:x:1000: ann:x:54377: >box/group
printf '%s\n' 'FROM scratch' 'COPY busybox /bin/' 'COPY passwd group /etc/' \
	'RUN ["/bin/busybox", "sh", "-ec", "/bin/busybox --install -s /bin; mkdir -p -m 1777 /tmp; uname -m >/built"]' >box/Dockerfile
skerry image build -t box box >build.log 2>&1 || { cat build.log; exit 1; }

failed=0
for journey; do
	mkdir "$journey"
	began=$SECONDS result='ok  '
	if ! env -C "$journey" timeout "${SITE_TIMEOUT:-1200}" bash -euxo pipefail "$here/journeys/$journey.sh" >"$journey.log" 2>&1 </dev/null; then
		tail -n 40 "$journey.log"
		failed=1 result=FAIL
	fi
	echo "$result $SITE_ACCOUNT/$journey ($((SECONDS - began)) s)"
done
exit $failed
