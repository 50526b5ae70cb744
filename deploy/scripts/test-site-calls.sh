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
CGO_ENABLED=0 go build -trimpath -buildvcs=false -tags grpcnotrace -o "$prefix/" ./sandbox/internal/oldkernel
# Debian's bubblewrap 0.12 needs newer calls.
export PATH=$prefix/bin:/opt/skerry-tools/bubblewrap-debian11/usr/bin:/opt/skerry-tools/docker/bin:/usr/sbin:/usr/bin:/sbin:/bin
export SITE_LINUX=${SITE_LINUX:-4.19}

accounts=(root user subuid)
[ $# -eq 0 ] || accounts=("$1")
status=0
for account in "${accounts[@]}"; do
	deploy/scripts/isolate.sh "$prefix/oldkernel" -linux "$SITE_LINUX" e2e/site/run.sh "$account" "${@:2}" || status=1
done
exit $status
