#!/usr/bin/env bash
# Runs the sandbox conformance tests as other hosts would: with bubblewrap from
# Debian 11 and from conda-forge, and with only the system calls of Linux 4.19.
# make test and make test-all cover this host's bubblewrap. Needs root, Debian and micromamba.
# Usage: test-hosts.sh [DIR...]   tests DIR/bwrap instead
set -euo pipefail
cd "$(dirname "$0")/../.."
scripts=$PWD/deploy/scripts
debian=/opt/skerry-tools/bubblewrap-debian11
conda=/opt/skerry-tools/bubblewrap-conda
conformance='Conformance|I7(Sealed|EscapeSuite|HostMounts|GrantedDevices)|F21|GrantedPath|ProbeThisHost|InstanceRoot|I7Instance|ReadOnlyImage'

die() { echo "test-hosts: $*" >&2; exit 1; }
[ "$(id -u)" -eq 0 ] || die "run this as root"
umask 022
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
chmod 755 "$work"

# check NOTE DIR COMMAND... runs a test program with DIR/bwrap.
check() {
	local name began=$SECONDS
	name="$("$2/bwrap" --version), $1"
	if ! (cd "$work" && PATH=$2:$PATH "$scripts/isolate.sh" "${@:3}" -test.v -test.failfast -test.timeout 20m) >"$work/log" 2>&1; then
		grep -avE '^(=== | *--- PASS)' "$work/log"
		die "failed with $name"
	fi
	local passed
	passed=$(grep -c -e '--- PASS' "$work/log") || die "no test ran with $name"
	echo "ok  $name: $passed tests in $((SECONDS - began)) s"
}

check_bubblewrap() {
	check "as root" "$1" ./sandbox.test -test.run "$conformance" -test.skip /containerd
	check "as a user" "$1" setpriv --reuid 54377 --regid 54377 --clear-groups \
		./sandbox.test -test.run 'Conformance|I7Sealed|F21|InstanceRoot|I7Instance|ReadOnlyImage' -test.skip /containerd
}

export CGO_ENABLED=0 SKERRY_REQUIRE_PROBES=1 SKERRY_BIN=$work
flags=(-trimpath -buildvcs=false -tags=grpcnotrace '-ldflags=-s -w' -o "$work/")
go build "${flags[@]}" ./cmd/runnerd-shim ./sandbox/internal/oldkernel
go test -c -vet=off "${flags[@]}" ./sandbox ./sandbox/supervisor

if [ $# -gt 0 ]; then
	for dir; do check_bubblewrap "$(realpath "$dir")"; done
	exit
fi
"$scripts/setup.sh" hosts
check_bubblewrap $debian/usr/bin
check_bubblewrap $conda/bin
SKERRY_SAMPLE=${SAMPLE-1} check "as a user with subuid" $debian/usr/bin ./sandbox.test -test.run InstancesAsAnOrdinaryUser
check "instances with Linux 4.19's calls" $debian/usr/bin ./oldkernel ./sandbox.test -test.run 'InstanceRoot|I1Instance'
check "containerd and Linux 4.19's calls" $debian/usr/bin ./oldkernel ./sandbox.test -test.run 'Conformance|I7Sealed'
check "supervisor with Linux 4.19's calls" $conda/bin ./oldkernel ./supervisor.test -test.run 'Guest|ShimKilled|RecycledPid|F01|F08|F09'
