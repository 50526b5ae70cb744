#!/usr/bin/env bash
# Runs the checks of make lint on some files, and on the Go packages that contain them.
set -euo pipefail
cd "$(dirname "$0")/../.."

sources=() packages=() others=()
for file; do
	case $file in
	*.md) ;;
	*.go)
		[ ! -f "$file" ] || sources+=("$file")
		dir=./$(dirname "$file")
		[[ $file =~ ^deploy/tools/|/testdata/ ]] || ! compgen -G "$dir/*.go" >/dev/null || packages+=("$dir")
		;;
	*) others+=("$file") ;;
	esac
done

status=0
[ ${#sources[@]} -eq 0 ] || gofmt -d "${sources[@]}" || status=1
[ ${#packages[@]} -eq 0 ] || bin/tools/golangci-lint run --allow-parallel-runners "${packages[@]}" || status=1
[ ${#others[@]} -eq 0 ] || deploy/scripts/lint-scripts.sh "${others[@]}" || status=1
exit $status
