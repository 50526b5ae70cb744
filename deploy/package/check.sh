#!/usr/bin/env bash
# Runs make install into a temporary prefix and uses the result outside the source tree.
set -euo pipefail
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
chmod 755 "$work"
prefix="$work/my prefix"
make -s install PREFIX="$prefix"
cd "$prefix"
for daemon in coordinator runnerd; do
	grep -xF "ExecStart=\"$prefix/bin/$daemon\"" lib/systemd/system/$daemon.service
	bin/$daemon --config share/skerry/examples/$daemon.yaml --print-config >/dev/null
	zgrep -x ".SS $daemon join" share/man/man1/$daemon.1.gz
done
bash -ec '. share/bash-completion/completions/skerry; complete -p skerry'
share/skerry/demo/run.sh | tail -1
