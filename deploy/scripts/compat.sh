#!/usr/bin/env bash
# Fails if the protobuf or Go API is incompatible with the release named in
# e2e/compat/testdata/release. See docs/compatibility.md.
set -euo pipefail
cd "$(dirname "$0")/../.."
export CGO_ENABLED=0
release=$(<e2e/compat/testdata/release)
module=$(go list -m)
tools=$PWD/bin/tools
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT

if ! git cat-file -e "$release^{commit}"; then
	echo "compat: commit $release is not in this clone; run git fetch --unshallow" >&2
	exit 1
fi
mkdir -p "$work/release" "$tools"
git archive "$release" | tar -x -C "$work/release"

for tool in github.com/bufbuild/buf/cmd/buf golang.org/x/exp/cmd/apidiff; do
	if [ deploy/tools/go.mod -nt "$tools/${tool##*/}" ]; then
		echo "compat: building ${tool##*/}"
		go -C deploy/tools build -buildvcs=false -ldflags '-s -w' -o "$tools/" "$tool"
	fi
done

# Prints the incompatible changes of importable packages.
go_breaks() {
	local api
	api=$tools/$release-$(go env GOVERSION).api
	if [ "$tools/apidiff" -nt "$api" ]; then
		(cd "$work/release" && "$tools/apidiff" -m -w "$work/api" "$module")
		mv "$work/api" "$api"
	fi
	{
		# This constant names the newest Raft command version, so it must grow.
		echo "- ./coordinator/state.HighestCommand: value changed"
		# Commands and test-only packages cannot be imported.
		go -C "$work/release" list -find -f '{{if or (eq .Name "main") (not .GoFiles)}}{{.ImportPath}}{{end}}' ./... |
			while read -r package; do
				echo "- package $package: removed"
				echo "- .${package#"$module"}."
			done
	} >"$work/exempt"
	"$tools/apidiff" -m -incompatible "$api" "$module" 2>&1 >"$work/changes" | sed '/^Ignoring internal package/d' >&2
	grep -vFf "$work/exempt" "$work/changes" || [ $? -eq 1 ]
}

status=0
"$tools/buf" breaking --against "$work/release" || status=1
go_breaks >"$work/breaks"
if [ -s "$work/breaks" ]; then
	cat "$work/breaks"
	status=1
fi
if [ $status -ne 0 ]; then
	echo "compat: the changes above break programs written against ${release:0:7}; see docs/compatibility.md" >&2
	exit 1
fi
echo "compat: the protobuf and Go APIs are compatible with ${release:0:7}"
