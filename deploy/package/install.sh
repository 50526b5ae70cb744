#!/usr/bin/env bash
# Installs the programs in BIN and their support files under DESTDIR/PREFIX.
# The programs in HOST_BIN (default: bin) generate the completions, so BIN may be for another architecture.
# Usage, from the top of the source tree: install.sh BIN PREFIX [DESTDIR]
set -euo pipefail
umask 022
bin=$1 prefix=$(realpath -ms "${2/#\~/${HOME:-}}")
to=${3:-}$prefix
[ -x "$bin/runnerd-shim" ] || { echo "install: $bin has no programs; run make build, which needs Go" >&2; exit 1; }

# put MODE DIRECTORY FILE... leaves the mode of an existing directory alone.
put() { mkdir -p "$to/$2" && install -m "$1" -t "$to/$2" "${@:3}"; }
write() { mkdir -p "$to/${1%/*}" && cat >"$to/$1"; }

put 755 bin "$bin"/{skerry,skerry-dev,coordinator,runnerd,runnerd-shim,runnerd-tools}
# service PROGRAM UNIT installs a unit with the program's path.
service() {
	local unit
	unit=$(<"deploy/systemd/${2#*/}.service")
	printf '%s\n' "${unit%%ExecStart=*}ExecStart=\"${prefix//%/%%}/bin/$1\"${unit#*"ExecStart=/usr/local/bin/$1"}" |
		write "lib/systemd/$2.service"
}
service coordinator system/coordinator
service runnerd system/runnerd
service skerry system/skerry-e2b
service skerry user/skerry-slurm
write lib/sysusers.d/skerry-coordinator.conf <deploy/systemd/skerry-coordinator.sysusers.conf

for program in skerry coordinator runnerd; do
	"${HOST_BIN:-bin}/$program" completion bash | write share/bash-completion/completions/$program
	"${HOST_BIN:-bin}/$program" completion zsh | write share/zsh/site-functions/_$program
	"${HOST_BIN:-bin}/$program" completion fish | write share/fish/vendor_completions.d/$program.fish
	awk -v program=$program -f deploy/package/man.awk docs/reference/cli.md | gzip -9n | write share/man/man1/$program.1.gz
done

put 644 share/skerry/examples deploy/examples/*.yaml deploy/nginx/*.conf
put 644 share/skerry/apparmor deploy/apparmor/skerry
# Earlier releases had skerry.yml only here, and users' rule_files may name it.
put 644 share/skerry/monitoring deploy/prometheus/prometheus.yml deploy/prometheus/rules/skerry.yml deploy/grafana/*.json
put 644 share/skerry/monitoring/rules deploy/prometheus/rules/*.yml
put 644 share/skerry/demo deploy/demo/{analyse.py,proteins.fasta}
put 755 share/skerry/demo deploy/demo/run.sh
put 644 share/doc/skerry README.md README.zh-CN.md LICENSE
[ ! -e "$bin/THIRD_PARTY_NOTICES.txt" ] || put 644 share/doc/skerry "$bin/THIRD_PARTY_NOTICES.txt"
for part in docs/ docs/*/; do
	put 644 "share/doc/skerry/${part%/}" "$part"*.*
done
# The manual links to these, and runs some of them by these paths.
find deploy/{examples,helm,nginx,systemd} deploy/python/{README.md,pyproject.toml,src,examples} -name __pycache__ -prune -o -type f -print | while read -r file; do
	mode=644
	[ ! -x "$file" ] || mode=755
	put $mode "share/doc/skerry/${file%/*}" "$file"
done
