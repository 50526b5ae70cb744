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
# The manual's files are installed: those that it links, those that it names by path, and the table in monitoring.md.
manual=share/doc/skerry
{
	grep -ohP '\]\(\.\./\.\./\Kdeploy/[^)#]+' $manual/docs/*/*.md | sed "s|^|$manual/|"
	grep -ohP '/usr/\Kshare/(doc/)?skerry[\w./-]*\w' $manual/docs/*/*.md
	grep -oP '^\| \x60\K[\w/-]+\.(yml|json)' $manual/docs/operate/monitoring.md | sed 's|^|share/skerry/monitoring/|'
} | sort -u | xargs ls -d >/dev/null
bash -ec '. share/bash-completion/completions/skerry; complete -p skerry'
share/skerry/demo/run.sh | tail -1
