#!/usr/bin/env bash
# Installs the programs of bin/ in a temporary prefix, and runs the journeys of e2e/site with
# only the system calls of Linux 4.19, or of 5.10 with SITE_LINUX=5.10. Needs root.
# Usage: test-site-calls.sh [ACCOUNT [JOURNEY...]]
set -euo pipefail
cd "$(dirname "$0")/../.."
umask 022
prefix=$(mktemp -d /var/tmp/skerry-site.XXXXXX)
trap 'rm -rf "$prefix"' EXIT
chmod 755 "$prefix"
deploy/package/install.sh bin "$prefix"
export CGO_ENABLED=0
flags=(-trimpath -buildvcs=false -tags=grpcnotrace '-ldflags=-s -w' -o "$prefix/")
go build "${flags[@]}" ./sandbox/internal/oldkernel
[ $# -gt 0 ] || go test -c -vet=off "${flags[@]}" ./e2e/devices
# Debian's bubblewrap 0.12 needs newer calls.
export PATH=$prefix/bin:/opt/skerry-tools/bubblewrap-debian11/usr/bin:/opt/skerry-tools/docker/bin:/usr/sbin:/usr/bin:/sbin:/bin
export SITE_LINUX=${SITE_LINUX:-4.19}

on_old_kernel() { deploy/scripts/isolate.sh "$prefix/oldkernel" -linux "$SITE_LINUX" "$@"; }

if [ $# -gt 0 ]; then
	on_old_kernel e2e/site/run.sh "$@"
	exit
fi
status=0
for account in root user subuid; do
	on_old_kernel e2e/site/run.sh $account || status=1
done
SKERRY_BIN=$prefix/bin SKERRY_REQUIRE_PROBES=1 on_old_kernel "$prefix/devices.test" -test.v -test.run '^TestFrameworksStartOnLeasedChips$' >"$prefix/log" 2>&1 || status=1
grep -v '^=== ' "$prefix/log"
grep -qe '^--- PASS' "$prefix/log" || status=1
exit $status
