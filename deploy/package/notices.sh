#!/usr/bin/env bash
# Prints the licences and notices of everything that Go programs link, for the GOOS and GOARCH in the environment.
# It fails if go-licenses does not recognize a licence, or finds one that forbids distribution.
# Usage, from the top of the source tree: notices.sh PACKAGE...
set -euo pipefail
export LC_ALL=C CGO_ENABLED=0
GOFLAGS="$(go env GOFLAGS) -tags=grpcnotrace -buildvcs=false"
export GOFLAGS
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT

section() { printf '\n%s\n%s\n%s\n\n' "$rule" "$1" "$rule" && cat "$2"; }
rule=$(printf '=%.0s' {1..80})

# "save" reads only local files, unlike "report", which looks up each module's web page.
collect() {
	GOOS='' GOARCH='' deploy/scripts/pinned-tool.sh deploy/tools/licenses github.com/google/go-licenses/v2 >&2
	go list -deps -f '{{with .Module}}{{if not .Main}}{{.Path}} {{.Dir}}{{end}}{{end}}' "$@" | sort -u >"$work/modules"
	local module dir ignored=skerry.internal
	# The tool does not know MIT-0, which is the MIT licence without its condition.
	while read -r module dir; do
		if [ "$(head -n 1 "$dir/LICENSE" 2>/dev/null)" = "MIT No Attribution" ]; then
			ignored+=,$module
			install -D -t "$work/mit-0/$module" "$dir/LICENSE"
		fi
	done <"$work/modules"
	# Without GOROOT, a build of the tool with -trimpath takes every package for the standard library.
	if ! GOROOT=$(go env GOROOT) bin/tools/go-licenses save --save_path "$work/saved" --ignore "$ignored" "$@" 2>"$work/log"; then
		tail -n 5 "$work/log" >&2
		return 1
	fi
	[ ! -d "$work/mit-0" ] || cp -r "$work/mit-0/." "$work/saved"
	# The tool saves one licence of each library. Some have more for the code that they took over, such as LICENSE-3RD-PARTY.md.
	while read -r module dir; do
		find "$dir" -maxdepth 1 -type f -iname '*licen[sc]e*' ! -iregex '.*/licen[sc]e\(.txt\|.md\)?' -exec install -D -t "$work/saved/$module" {} +
	done <"$work/modules"
	echo "Skerry's programs contain Go's standard library and these Go modules, all unchanged."
	echo "The source of each is available with: go mod download MODULE@VERSION"
	echo
	awk '{ print $2 }' "$work/packages" | sort -u
	# conda's Go keeps the file beside GOROOT.
	section "Go's standard library" "$(find "$(go env GOROOT)"/{.,..}/LICENSE /usr/share/doc/golang-*-go/copyright -print -quit 2>/dev/null)"
	find "$work/saved" -type f -regextype egrep -iregex '.*/([^/]*licen[sc]e|copying|notice)[^/]*' ! -name '*.go' -printf '%P\n' | sort | while read -r file; do
		section "$file" "$work/saved/$file"
	done
}

go list -deps -f '{{with .Module}}{{if not .Main}}{{$.ImportPath}} {{.Path}}@{{.Version}}{{end}}{{end}}' "$@" | sort >"$work/packages"
key=$({ go version && cat "$0" deploy/tools/licenses/go.sum "$work/packages"; } | sha256sum | cut -c1-16)
kept=${XDG_CACHE_HOME:-$HOME/.cache}/skerry/notices/$key
if [ ! -s "$kept" ]; then
	collect "$@" >"$work/notices"
	mkdir -p "${kept%/*}"
	cp "$work/notices" "$kept.$$"
	mv "$kept.$$" "$kept"
fi
cat "$kept"
