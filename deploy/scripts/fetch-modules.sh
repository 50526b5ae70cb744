#!/usr/bin/env bash
# Downloads the Go modules of this tree and of each release. Tests list and build
# these, and have no network when they run.
set -euo pipefail
cd "$(dirname "$0")/../.."
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT

go mod download
for release in $(<e2e/compat/testdata/releases); do
	# The test that needs a missing commit reports it.
	git cat-file -e "$release^{commit}" 2>/dev/null || continue
	git archive "$release" go.mod go.sum | tar -x -C "$work"
	go -C "$work" mod download
done
