#!/usr/bin/env bash
# Fails if the protobuf or Go API is incompatible with a release named in
# e2e/compat/testdata/releases, and lists the exported names that the last one lacks.
# With --newest, it checks only the last one. See docs/develop/releases.md.
set -euo pipefail
cd "$(dirname "$0")/../.."
export CGO_ENABLED=0 GOFLAGS='-buildvcs=false -trimpath -tags=grpcnotrace'
tools=$PWD/bin/tools
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT

deploy/scripts/pinned-tool.sh deploy/tools github.com/bufbuild/buf/cmd/buf ./apibreaks
releases=$(<e2e/compat/testdata/releases)
[ "${1:-}" != --newest ] || releases=$(tail -n 1 <<<"$releases")

# Prints the incompatible changes of importable packages.
go_breaks() {
	"$tools/apibreaks" "$work/release" . >"$work/changes"
	# These constants name the newest versions, so they must grow.
	grep -v -e '^+' -e 'coordinator/state.HighestCommand: value changed' -e 'skerry/v1.APILevel: value changed' "$work/changes" || [ $? -eq 1 ]
}

status=0
for release in $releases; do
	if ! git cat-file -e "$release^{commit}"; then
		echo "compat: commit $release is not in this clone; run git fetch --unshallow" >&2
		exit 1
	fi
	rm -rf "$work/release"
	mkdir "$work/release"
	git archive "$release" | tar -x -C "$work/release"

	broken=0
	"$tools/buf" breaking --against "$work/release" || broken=1
	go_breaks >"$work/breaks"
	cat "$work/breaks"
	if [ $broken -ne 0 ] || [ -s "$work/breaks" ]; then
		echo "compat: the changes above break programs written against ${release:0:7}; see docs/develop/releases.md" >&2
		status=1
	else
		echo "compat: the protobuf and Go APIs are compatible with ${release:0:7}"
	fi
done
echo "compat: exported Go names that are new since ${release:0:7}; the next release must keep them:"
sed -n 's/^+/ /p' "$work/changes"
exit $status
