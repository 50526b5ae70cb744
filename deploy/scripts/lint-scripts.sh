#!/usr/bin/env bash
# Lints the shell and Python files that were added after the baseline commit,
# committed or not: shellcheck and ruff on all of them, mypy on all but tests.
# The Python client is checked as a whole. Arguments limit the check to those files.
set -euo pipefail
cd "$(dirname "$0")/../.."
baseline=e9883f8
tools=/opt/skerry-tools/lint/bin
config=deploy/python/pyproject.toml
# Outside the checkout, so that a new clone need not analyze the libraries again.
cache=${XDG_CACHE_HOME:-$HOME/.cache}/skerry/mypy

git cat-file -e "$baseline^{commit}" || { echo "lint: commit $baseline is missing; run git fetch --unshallow" >&2; exit 1; }
added=$(git -c core.quotePath=off diff --name-only --find-renames -l0 --diff-filter=A "$baseline" -- ':!*.go' ':!*.md' && git -c core.quotePath=off ls-files --others --exclude-standard)
[ $# -eq 0 ] || added=$(grep -Fxf <(printf '%s\n' "$@") <<<"$added" || true)

shell=() python=() typed=()
while IFS= read -r file; do
	[ -f "$file" ] || continue
	IFS= read -r -n 100 first <"$file" || true
	case $file:$first in
	*.sh:* | deploy/vmtest/cases.d/* | *:'#!'*/sh* | *:'#!'*' sh'* | *:'#!'*bash*) shell+=("$file") ;;
	*.py:* | *:'#!'*python*)
		python+=("$file")
		[[ /$file =~ /(tests/|testdata/|test_)|^/e2e/ ]] || typed+=("$file")
		;;
	esac
done <<<"$added"

status=0
[ ${#shell[@]} -eq 0 ] || shellcheck "${shell[@]}" || status=1
if [ ${#python[@]} -gt 0 ]; then # the configuration's paths are relative to its directory
	env -C "${config%/*}" $tools/ruff check --quiet --no-cache --config "$PWD/$config" "${python[@]/#/$PWD/}" || status=1
fi
for file in "${typed[@]}"; do # one by one, because scripts in different directories may share a name
	MYPYPATH=deploy/python/src $tools/mypy --config-file $config --cache-dir "$cache/scripts" --follow-imports silent --no-error-summary "$file" || status=1
done

[[ $# -eq 0 || $* =~ deploy/python/|e2e/clients/ ]] || exit $status
cd deploy/python
$tools/python -B unasync.py --check || status=1
$tools/ruff check --quiet --no-cache --config pyproject.toml . ../../e2e/clients || status=1
$tools/ruff format --diff --quiet --no-cache --config pyproject.toml . ../../e2e/clients || status=1
$tools/mypy --cache-dir "$cache/client" --no-error-summary src tests unasync.py examples/analysis.py examples/many.py || status=1
echo "lint: checked the Python client, ${#shell[@]} shell and ${#python[@]} Python files"
exit $status
