#!/usr/bin/env bash
# Starts "skerry dev" on a free port, does real work through it and stops it.
# Usage: deploy/demo/run.sh [DATA_DIR]; without DATA_DIR everything is removed at the end.
# With --cluster instead, it works in your workspace on the cluster at SKERRY_ENDPOINT.
set -euo pipefail
here=$(cd "$(dirname "$0")" && pwd)
skerry=$here/../../bin/skerry
[ -x "$skerry" ] || skerry=$here/../../../bin/skerry # installed in PREFIX/share/skerry/demo
work=$(mktemp -d)
canary=$(mktemp) && chmod 644 "$canary" # a host file that every user can read
dev=
trap '"$skerry" instance delete --label demo=1 &>/dev/null || true; [ -z "$dev" ] || { kill "$dev" && wait "$dev"; } 2>/dev/null || true; rm -rf "$work" "$canary"' EXIT

start_dev() {
	unset SKERRY_ENDPOINT SKERRY_TOKEN
	export SKERRY_CONTEXT=$work/context.json
	"$skerry" dev --data "$1" --listen 127.0.0.1:0 --ready-file "$work/ready.json" 2>"$work/dev.log" &
	dev=$!
	for _ in $(seq 600); do
		[ -s "$work/ready.json" ] && break
		kill -0 $dev 2>/dev/null || { echo "skerry dev ended early:" >&2; cat "$work/dev.log" >&2; exit 1; }
		sleep 0.1
	done
	[ -s "$work/ready.json" ] || { echo "skerry dev did not become ready in 60 s:" >&2; cat "$work/dev.log" >&2; exit 1; }
	address=127.0.0.1:$(sed -n 's/.*"endpoint": *"[^"]*:\([0-9]*\)".*/\1/p' "$work/ready.json")
}
if [ "${1:-}" = --cluster ]; then
	[[ ${SKERRY_ENDPOINT:-} =~ ^https?://([A-Za-z0-9.-]+:[0-9]+) ]] || { echo "--cluster: set SKERRY_ENDPOINT to https://HOST:PORT" >&2; exit 2; }
	address=${BASH_REMATCH[1]}
else
	start_dev "${1:-$work/data}"
fi

bold='' plain=''
[ -t 1 ] && bold=$'\033[1m' plain=$'\033[0m'
say() { printf '\n%s%s%s\n' "$bold" "$*" "$plain"; }

say "1. Put the data and the program into the agent's workspace"
"$skerry" file put "$here/proteins.fasta" input/proteins.fasta --if-exists overwrite
"$skerry" file put "$here/analyse.py" analyse.py --if-exists overwrite

say "2. Run the analysis in a sandbox (no network, no host files) and see its output as it comes"
"$skerry" sh 'mkdir -p results; /usr/bin/python3 analyse.py input/proteins.fasta results/proteins.csv results/hydropathy.svg; sha256sum results/* > results/SHA256SUMS'

say "3. Its durable record: what it changed, and the snapshot that was committed"
id=$("$skerry" exec list --limit 1 --json | sed -n 's/.*"executions":\[{"id":"\([^"]*\)".*/\1/p')
"$skerry" exec status "$id"

say "4. Its log, read again later"
"$skerry" exec logs "$id"

say "5. The history of the workspace"
"$skerry" workspace history

say "6. Read a result back and compare its SHA-256 with what the sandbox computed"
"$skerry" file get results/proteins.csv "$work/proteins.csv"
inside=$("$skerry" file cat results/SHA256SUMS | sed -n 's/  results\/proteins.csv$//p')
outside=$(sha256sum "$work/proteins.csv" | cut -d' ' -f1)
echo "in the sandbox: $inside"
echo "read back:      $outside"
[ "$inside" = "$outside" ] || { echo "they differ" >&2; exit 1; }
cat "$work/proteins.csv"

say "7. Probe a host file and Skerry's own port, first from the host and then from the sandbox"
probe="test -r $(printf %q "$canary") && echo -n 'file visible, ' || echo -n 'file hidden, '
(: <>/dev/tcp/${address/://}) 2>/dev/null && echo 'port reachable' || echo 'port unreachable'"
expect() { # label, actual, expected
	printf '%-16s%s\n' "$1:" "$2"
	[ "$2" = "$3" ] || { echo "expected: $3" >&2; exit 1; }
}
expect "on the host" "$(bash -c "$probe")" "file visible, port reachable"
expect "in the sandbox" "$("$skerry" sh "$probe")" "file hidden, port unreachable"
expect "sandbox user" "$("$skerry" sh 'id -un')" agent

say "8. Start an instance, whose files and processes outlast a command, and fork it"
instance=$("$skerry" instance start --timeout 10m --label demo=1)
"$skerry" instance cp "$work/proteins.csv" "$instance:/tmp/"
"$skerry" sh --instance "$instance" 'python3 -m http.server -b 127.0.0.1 -d /tmp 8000 >~/server.log 2>&1 &
until (: <>/dev/tcp/127.0.0.1/8000) 2>/dev/null; do sleep 0.1; done'
get='python3 -c "from urllib.request import urlopen; print(urlopen(\"http://127.0.0.1:8000/proteins.csv\").status)"'
expect "its server" "$("$skerry" sh --instance "$instance" "$get")" 200
fork=$("$skerry" instance fork "$instance")
expect "in the fork" "$("$skerry" sh --instance "$fork" 'sha256sum </tmp/proteins.csv' | cut -d' ' -f1)" "$outside"
"$skerry" instance list
"$skerry" instance delete "$instance" "$fork"
echo "demo: ok"
