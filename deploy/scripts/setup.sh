#!/usr/bin/env bash
# Installs what building, testing and running Skerry need on Debian or Ubuntu.
# It does nothing when all is there, and says what it installs.
# Usage: setup.sh [NAME...]   (default: tools)
#
# Each NAME is a function for_NAME below: a make target's prerequisites, or a tool that tests declare.
set -euo pipefail

command -v go >/dev/null || { echo "setup: Go 1.27 or newer is needed; see https://go.dev/doc/install" >&2; exit 1; }
cd "$(dirname "$0")/../.."
[ $# -gt 0 ] || set -- tools
goals=$*
tools=/opt/skerry-tools
need=()
programs=() # packages of which the programs alone are wanted, and not the service
later=()    # functions that install other things, after the packages

for_demo() {
	command -v bwrap >/dev/null || need+=(bubblewrap)
	[ -x /usr/bin/python3 ] || need+=(python3)
}

for_test() {
	for_demo
	/usr/bin/python3 -m pip --version >/dev/null 2>&1 || need+=(python3-pip)
	command -v gcc >/dev/null && command -v make >/dev/null || need+=(gcc make libc6-dev)
	command -v strace >/dev/null || need+=(strace)
	command -v curl >/dev/null || need+=(curl)
	command -v git >/dev/null || need+=(git)
	command -v pdftotext >/dev/null && [ -d /usr/share/poppler/cMap ] || need+=(poppler-utils poppler-data)
	command -v qpdf >/dev/null || need+=(qpdf)
	command -v skopeo >/dev/null || need+=(skopeo)
	command -v rg >/dev/null || need+=(ripgrep)
	command -v rsync >/dev/null || need+=(rsync)
	command -v containerd >/dev/null || need+=(containerd)
	PATH=$PATH:/usr/sbin command -v runc >/dev/null || need+=(runc)
	command -v umoci >/dev/null || need+=(umoci)
	# Images and the writable layers of instances.
	command -v xz >/dev/null || need+=(xz-utils)
	command -v busybox >/dev/null || need+=(busybox-static)
	command -v fuse-overlayfs >/dev/null || need+=(fuse-overlayfs)
	command -v newuidmap >/dev/null || need+=(uidmap)
	command -v docker-registry >/dev/null || programs+=(docker-registry)
	# The test cluster: network namespaces, dropped packets, disks that stall.
	PATH=$PATH:/usr/sbin:/sbin command -v ip >/dev/null || need+=(iproute2)
	PATH=$PATH:/usr/sbin:/sbin command -v iptables >/dev/null || need+=(iptables)
	PATH=$PATH:/usr/sbin:/sbin command -v mkfs.ext4 >/dev/null || need+=(e2fsprogs)
	PATH=$PATH:/usr/sbin:/sbin command -v fsfreeze >/dev/null || need+=(util-linux)
	PATH=$PATH:/usr/sbin command -v mkfs.xfs >/dev/null || need+=(xfsprogs)
	PATH=$PATH:/usr/sbin:/sbin command -v mkfs.btrfs >/dev/null || need+=(btrfs-progs)
	[ -e /etc/ssl/certs/ca-certificates.crt ] || need+=(ca-certificates)
	[ -d /usr/share/zoneinfo ] || need+=(tzdata)
	command -v promtool >/dev/null && command -v prometheus >/dev/null || programs+=(prometheus)
}

# The tools that tests declare. internal/testkit/tooltest lists their files.
for_acl() { command -v setfacl >/dev/null || need+=(acl); }
for_apptainer() { later+=(apptainer); }
for_chromium() { command -v chromium >/dev/null || need+=(chromium); }
for_docker() { later+=(docker_clients); }
for_e2b() { later+=(e2b_sdk); }
for_helm() { later+=(helm); }
for_ipykernel() { /usr/bin/python3 -c 'import ipykernel' 2>/dev/null || need+=(python3-ipykernel); }
for_irkernel() { [ -e /usr/share/jupyter/kernels/ir ] || need+=(r-cran-irkernel); }
for_mcp1() { later+=(mcp1_sdk); }
for_micromamba() { later+=(micromamba_program); }
for_nginx() { [ -x /usr/sbin/nginx ] && [ -e /usr/lib/nginx/modules/ngx_stream_module.so ] || programs+=(nginx libnginx-mod-stream); }
for_old-bwrap() { for_bootstrap; later+=(old_bubblewrap); }
for_packages() { later+=(micromamba_program packages); }
for_python-dev() { [ -n "$(compgen -G "/usr/include/python3*/Python.h")" ] || need+=(python3-dev); }
for_python3.6() { later+=(oldest_python); }
for_python3.15() { later+=(newest_python); }
for_qemu() { for_bootstrap; later+=(emulation); }
for_r() { [ -x /usr/bin/R ] || need+=(r-base-core); }
for_rattler() { later+=(rattler); }
for_renv() { later+=(renv); }
for_snakemake() { [ -x /usr/bin/snakemake ] || need+=(snakemake); }
for_sshd() { [ -x /usr/sbin/sshd ] || programs+=(openssh-server); }
for_tcsh() { command -v tcsh >/dev/null || need+=(tcsh); }
for_torch() { later+=(torch); }
for_uv() { later+=(uv); }

for_clients() {
	command -v npm >/dev/null || need+=(nodejs npm)
	later+=(clients)
}

for_debian() {
	for_bootstrap
	later+=(debian)
}

for_mkdocs() {
	/usr/bin/python3 -m pip --version >/dev/null 2>&1 || need+=(python3-pip)
	command -v npm >/dev/null || need+=(nodejs npm)
	later+=(site_generator)
}

for_dockerd() {
	[ -n "$(compgen -G "/usr/lib/*/libdevmapper.so.1.02.1")" ] || need+=(libdevmapper1.02.1)
	later+=(docker_engine)
}

for_slurm() {
	[ -x /usr/sbin/slurmctld ] && [ -x /usr/sbin/slurmd ] && command -v sbatch >/dev/null || programs+=(slurmctld slurmd slurm-client)
	[ -x /usr/sbin/munged ] || programs+=(munge)
}

for_bootstrap() {
	command -v mmdebstrap >/dev/null || need+=(mmdebstrap)
	[ -e /usr/share/keyrings/debian-archive-keyring.gpg ] || need+=(debian-archive-keyring)
}

for_tools() {
	for tool in test acl apptainer chromium clients debian docker dockerd e2b helm ipykernel irkernel mcp1 micromamba mkdocs nginx old-bwrap \
		packages python-dev python3.6 python3.15 qemu r rattler renv slurm snakemake sshd tcsh torch uv; do
		for_$tool
	done
}

# The long suites and the benchmarks.
for_long() { for_tools; later+=(foreign_python conda_and_ray); }
for_newest() { for_tools; later+=(newest_engines); }
for_harness() { for_tools; later+=(harnesses codex); }
for_humaneval() { for_test; for_debian; for_docker; for_bootstrap; later+=(harnesses humaneval newer_docker_engine); }
for_docker-tools() { for_tools; later+=(docker_tools); }
for_services() { for_tools; later+=(services); }
for_emulation() { for_qemu; later+=(foreign_python); }
for_images() { for_podman; later+=(apptainer python312); }

for_podman() {
	for_tools
	command -v podman >/dev/null || need+=(podman)
}

for_bench() {
	for_podman
	command -v slirp4netns >/dev/null || need+=(slirp4netns)
	command -v redis-server >/dev/null || programs+=(redis-server)
	later+=(apptainer)
}

for_lint() {
	command -v git >/dev/null || need+=(git)
	command -v shellcheck >/dev/null || need+=(shellcheck)
	/usr/bin/python3 -m pip --version >/dev/null 2>&1 || need+=(python3-pip)
	later+=(linters)
}

for_fresh() {
	for_bootstrap
	command -v git >/dev/null || need+=(git)
}

for_vmtest() {
	command -v mmdebstrap >/dev/null || need+=(mmdebstrap)
	command -v busybox >/dev/null || need+=(busybox-static)
	command -v qemu-system-x86_64 >/dev/null || need+=(qemu-system-x86)
	PATH=$PATH:/usr/sbin command -v debugfs >/dev/null || need+=(e2fsprogs)
}

for_vmtest-arm64() {
	for_vmtest
	command -v qemu-system-aarch64 >/dev/null || need+=(qemu-system-arm)
	PATH=$PATH:/usr/sbin command -v depmod >/dev/null || need+=(kmod)
	command -v cpio >/dev/null || need+=(cpio)
	later+=(emulators)
}

for_hosts() { for_test; for_bootstrap; later+=(old_bubblewrap new_bubblewrap); }
for_site() {
	for_vmtest-arm64
	command -v xz >/dev/null || need+=(xz-utils)
	compgen -G '/usr/share/python-wheels/pip-*.whl' >/dev/null || need+=(python3-pip-whl)
	later+=(qemu docker_arm64)
}

for_site-calls() { for_test; for_bootstrap; later+=(old_bubblewrap docker_clients); }

for_image() {
	for_bootstrap
	command -v jq >/dev/null || need+=(jq)
	later+=(qemu)
}

for_pip() { python3 -m pip --version >/dev/null 2>&1 || need+=(python3-pip); }
for_release() { for_image; for_helm; for_pip; }
for_wheel() { for_fresh; for_packages; for_pip; for_python3.6; for_uv; }

for_kubernetes() {
	for_image
	command -v busybox >/dev/null || need+=(busybox-static)
	command -v openssl >/dev/null || need+=(openssl)
	command -v curl >/dev/null || need+=(curl)
	command -v gcc >/dev/null || need+=(gcc libc6-dev)
	PATH=$PATH:/usr/sbin:/sbin command -v ip >/dev/null || need+=(iproute2)
	PATH=$PATH:/usr/sbin:/sbin command -v iptables >/dev/null || need+=(iptables)
	later+=(helm kubernetes)
}

for goal; do
	if ! declare -F "for_$goal" >/dev/null; then
		echo "setup: unknown name $goal; use one of: $(compgen -A function for_ | sed 's/^for_//' | xargs)" >&2
		exit 2
	fi
	"for_$goal"
done

# All clones share the tools, so concurrent runs take turns.
if [[ -n ${need[*]}${programs[*]}${later[*]} && -r ${tools%/*} ]] && command -v flock >/dev/null; then
	exec 9<"${tools%/*}"
	flock --nonblock 9 || { echo "setup: waiting for another run of setup.sh" && flock 9; }
fi

# An ordinary user's tests skip what needs a missing tool. Everything else fails without it.
optional=
if [[ $1 = test || $1 = tools ]] && [ -z "${SKERRY_REQUIRE_PROBES:-}" ]; then
	optional=yes
fi

# need_root prepares sudo for installing its arguments, or ends the script.
sudo=()
need_root() {
	[ "$(id -u)" -ne 0 ] || return 0
	if command -v sudo >/dev/null && sudo true; then
		sudo=(sudo)
		return
	fi
	echo "setup: installing $* needs root; as root, run: deploy/scripts/setup.sh $goals" >&2
	[ -n "$optional" ] || exit 1
	echo "setup: tests that need a missing tool will be skipped" >&2
	exit 0
}

# quietly installs packages so that none of their services starts, now or later.
quietly() {
	local policy=/usr/sbin/policy-rc.d made=
	if [ ! -e $policy ]; then
		made=yes
		printf '#!/bin/sh\nexit 101\n' | "${sudo[@]}" tee $policy >/dev/null
		"${sudo[@]}" chmod 755 $policy
	fi
	local rc=0
	install "$@" || rc=$?
	[ -z "$made" ] || "${sudo[@]}" rm -f $policy
	! command -v systemctl >/dev/null || "${sudo[@]}" systemctl disable --quiet "${@/openssh-server/ssh}" 2>/dev/null || true
	return $rc
}

# A service that a package starts must not inherit the lock.
install() { "${sudo[@]}" env DEBIAN_FRONTEND=noninteractive apt-get install -y -qq --no-install-recommends "$@" >/dev/null 9<&-; }

all=("${need[@]}" "${programs[@]}")
if [ "${#all[@]}" -gt 0 ]; then
	if ! command -v apt-get >/dev/null; then
		echo "setup: install these with your package manager, then run again: ${all[*]}" >&2
		exit 1
	fi
	need_root "${all[@]}"
	echo "setup: installing ${all[*]}"
	"${sudo[@]}" apt-get update -qq
	[ "${#need[@]}" -eq 0 ] || install "${need[@]}"
	[ "${#programs[@]}" -eq 0 ] || quietly "${programs[@]}"
fi

# pip's flags for a lock, which already lists every dependency. Without --no-deps, Debian 12's pip ignores the
# pin of a package that another one needs with an extra, and fails once it has a newer release (pypa/pip#9644).
pip_locked=(--quiet --no-input --disable-pip-version-check --require-hashes --no-deps)

# ruff, mypy and the libraries that the checked code imports, at locked versions.
linters() { venv lint e2e/clients/requirements.txt --no-compile; }

conda_tool() { # directory, what it has when it is there, packages
	[ ! -e "$tools/$1/$2" ] || return 0
	need_root "${@:3}"
	echo "setup: installing ${*:3} in $tools/$1"
	if ! "${sudo[@]:-env}" "$(command -v micromamba || echo micromamba)" create --quiet --yes --copy --prefix "$tools/$1" --channel conda-forge "${@:3}"; then
		echo "setup: installing ${*:3} failed; it needs micromamba in PATH" >&2
		return 1
	fi
}

# unpack DIRECTORY PACKAGE [SUITE] extracts a package, so the host gets none of its services or binfmt_misc handlers.
unpack() {
	[ ! -e "$tools/$1" ] || return 0
	need_root "$2"
	echo "setup: unpacking $2 in $tools/$1"
	"${sudo[@]}" env DEBIAN_MIRROR="${DEBIAN_MIRROR:-}" deploy/package/debian.sh unpack "${3:-bookworm}" "$2" "$tools/$1"
}

helm() { conda_tool helm bin/helm kubernetes-helm=4.2.0; }

kubernetes() {
	conda_tool kubernetes bin/coredns kubernetes-{server,node,client}=1.34.3 etcd=3.4.16 runc=1.4.1 coredns=1.8.4
	unpack cni containernetworking-plugins
	# Pods with a user namespace need containerd 2, which no Debian release has.
	unpack containerd2 containerd unstable
}

# QEMU, and programs of the architecture that this host lacks.
foreign=arm64
[ "$(uname -m)" != aarch64 ] || foreign=amd64
qemu() { unpack qemu-user qemu-user-static; }
emulation() { qemu && unpack busybox-$foreign busybox-static:$foreign; }

emulators() {
	for arch in amd64 arm64; do
		unpack qemu-user-$arch qemu-user-static:$arch
		unpack busybox-$arch busybox-static:$arch
	done
}

old_bubblewrap() { unpack bubblewrap-debian11 bubblewrap bullseye; }
new_bubblewrap() { conda_tool bubblewrap-conda bin/bwrap bubblewrap=0.11; }
docker_arm64() { unpack docker-arm64 docker.io:arm64 bullseye; }

foreign_python() {
	local to=$tools/python-$foreign.tar
	[ ! -e $to ] || return 0
	need_root "Python for $foreign"
	echo "setup: extracting Python for $foreign to $to"
	"${sudo[@]}" mmdebstrap --quiet --variant=extract --format=tar --architectures=$foreign --include=python3,bash bookworm $to.new
	"${sudo[@]}" mv $to.new $to
}

# Programs of which environments are made, at the versions that the tests know.
tool() { # directory, what it has when it is there, package
	[ ! -e "$tools/$1/$2" ] || return 0
	need_root "$3"
	echo "setup: installing $3 in $tools/$1"
	"${sudo[@]}" /usr/bin/python3 -m pip install --quiet --no-input --disable-pip-version-check --root-user-action ignore --target "$tools/$1" "$3"
}
uv() { tool uv bin/uv uv==0.14.1; }
rattler() { tool rattler rattler/__init__.py py-rattler==0.30.2; }
oldest_python() { conda_tool python3.6 bin/pip python=3.6 pip=21.3; }
newest_python() { conda_tool python3.15 bin/pip python=3.15 pip; }
python312() { conda_tool python3.12 bin/pip python=3.12 pip; }
micromamba_program() { conda_tool micromamba bin/micromamba 'micromamba>=2'; }
apptainer() { conda_tool apptainer bin/apptainer apptainer; }
# renv is the reference for R's locks. It has no compiled code, so the host's R can load it.
renv() { conda_tool renv lib/R/library/renv/DESCRIPTION --no-deps 'r-renv=1.1.5=r43*'; }

conda_and_ray() {
	conda_tool conda bin/conda 'conda>=24'
	conda_tool ray bin/ray python=3.12 ray-core=2.54.0
}

torch() {
	# PyPI's wheels of PyTorch depend on gigabytes of CUDA libraries.
	conda_tool torch bin/torchrun python=3.12 'pytorch=2.13.0=cpu_generic*'
	# The bytecode of copied files is stale, and a sandbox cannot replace it. Each import would take twice as long.
	[ ! -e $tools/torch/compiled ] || return 0
	need_root "PyTorch's bytecode"
	"${sudo[@]}" $tools/torch/bin/python -E -c 'import torch.distributed.run, torch.utils.data'
	"${sudo[@]}" touch $tools/torch/compiled
}

# Docker's daemon is the reference of differential tests. It is only unpacked, so the host gets no service.
docker_engine() {
	local to=$tools/dockerd
	[ ! -e $to ] || return 0
	need_root "Docker's daemon"
	echo "setup: unpacking docker.io and tini in $to"
	# shellcheck disable=SC2016 # the inner shell expands these
	"${sudo[@]}" bash -ec '
		rm -rf "$0.new"
		mkdir -p "$0.new"
		cd "$0.new"
		apt-get download -qq docker.io tini 2>/dev/null || { apt-get update -qq && apt-get download -qq docker.io tini; }
		for package in *.deb; do dpkg-deb --extract "$package" .; done
		rm ./*.deb
		ln -sf tini-static usr/bin/docker-init
		mv "$0.new" "$0"' $to
}

# Real conda packages and wheels. The copy of the script marks a complete download.
packages() {
	local script=deploy/scripts/testpackages.py to=$tools/packages
	! cmp -s $script $to/testpackages.py || return 0
	need_root the test packages
	echo "setup: downloading test packages to $to"
	"${sudo[@]}" rm -rf $to &&
		"${sudo[@]}" /usr/bin/python3 $script $tools/micromamba/bin/micromamba $to &&
		"${sudo[@]}" cp $script $to
}

# The root file system of the tests' Debian image, and a mirror of the packages that they install in it.
debian() {
	local to=$tools/debian names='tmux git sudo cron nginx-light redis-server openssh-server openssh-client postgresql'
	[ ! -e $to/rootfs.tar.gz ] || [ ! -e $to/mirror/Packages ] || return 0
	need_root a Debian root file system
	echo "setup: building a Debian root file system in $to"
	# shellcheck disable=SC2016 # mmdebstrap's shell expands these
	local mirror='APT_CONFIG=$MMDEBSTRAP_APT_CONFIG apt-get -qq install --download-only '$names' && cd '$to'/mirror &&
		cp "$1"/var/cache/apt/archives/*.deb . && for deb in *.deb; do
			name=${deb%%_*}.deb && mv "$deb" "$name" && dpkg-deb -f "$name" &&
			printf "Filename: %s\nSize: %s\nSHA256: %s\n\n" "$name" "$(stat -c %s "$name")" "$(sha256sum "$name" | cut -c-64)"
		done >index'
	"${sudo[@]}" rm -rf $to/mirror && "${sudo[@]}" mkdir -p $to/mirror &&
		"${sudo[@]}" mmdebstrap --quiet --variant=minbase --include=ca-certificates --customize-hook="$mirror" bookworm $to/new.tar.gz &&
		"${sudo[@]}" mv $to/new.tar.gz $to/rootfs.tar.gz && "${sudo[@]}" mv $to/mirror/index $to/mirror/Packages
}

# A Debian root file system with servers, and with clients that ignore the proxy variables.
services() {
	local to=$tools/services
	local names=maven,default-jdk-headless,nodejs,python3-aiohttp,python3-psycopg2,python3-redis,git,openssh-client,openssh-server,postgresql,redis-server,gosu
	[ ! -e $to/rootfs.tar ] || return 0
	need_root a Debian root file system
	echo "setup: building a Debian root file system in $to"
	"${sudo[@]}" mkdir -p $to
	local options=(--dpkgopt=force-unsafe-io) unused
	for unused in '/usr/share/doc/*' '/usr/share/locale/*' '*.jmod' '*/libLLVM*' '*/libz3*' '*/bitcode/*'; do
		options+=("--dpkgopt=path-exclude=$unused")
	done
	"${sudo[@]}" mmdebstrap --quiet --variant=essential --include=$names "${options[@]}" bookworm $to/new.tar
	"${sudo[@]}" mv $to/new.tar $to/rootfs.tar
}

# python312_venv NAME LOCK installs programs that need a newer Python than Debian 12 has.
python312_venv() {
	local to=$tools/$1 lock=$2
	! cmp -s "$lock" "$to/requirements.txt" || return 0
	python312
	need_root "$lock"
	echo "setup: installing $lock in $to"
	"${sudo[@]}" $tools/python3.12/bin/python -m venv --clear "$to"
	"${sudo[@]}" "$to/bin/pip" install "${pip_locked[@]}" -r "$lock"
	"${sudo[@]}" cp "$lock" "$to"
}

# node_packages NAME DIRECTORY installs the directory's package-lock.json. A second copy of the lock marks a complete installation.
node_packages() {
	local to=$tools/$1 lock=$2/package-lock.json
	! cmp -s "$lock" "$to/node_modules/installed.json" || return 0
	need_root "$lock"
	echo "setup: installing $lock in $to"
	"${sudo[@]}" mkdir -p "$to"
	"${sudo[@]}" cp "$2/package.json" "$lock" "$to"
	"${sudo[@]}" npm ci --prefix "$to" --silent --ignore-scripts --no-audit --no-fund
	"${sudo[@]}" cp "$lock" "$to/node_modules/installed.json"
}

# cwltool, testcontainers, OpenHands and the devcontainer CLI, which needs a newer Node than Debian 12 has.
docker_tools() {
	local from=e2e/docker/testdata/tools
	python312_venv docker-tools $from/requirements.txt
	conda_tool node bin/node nodejs=22
	node_packages devcontainer $from
}

# Harbor, Inspect, SWE-bench, mini-swe-agent and SWE-ReX.
harnesses() {
	python312_venv harness e2e/internal/harnesstest/requirements.txt
	# conda-forge's builds of Compose 5 report the version "dev", which Inspect refuses.
	conda_tool compose2 bin/docker-compose docker-compose=2.40.1
}

# Inspect refuses a daemon before version 24, so this is Debian 13's, with the libraries that it needs.
newer_docker_engine() {
	local to=$tools/dockerd-debian13
	[ ! -e $to ] || return 0
	need_root "Debian 13's docker.io"
	echo "setup: unpacking Debian 13's docker.io in $to"
	"${sudo[@]}" rm -rf $to.new
	"${sudo[@]}" mmdebstrap --quiet --variant=extract --include=docker.io,tini trixie $to.new
	"${sudo[@]}" ln -sf tini-static $to.new/usr/bin/docker-init
	"${sudo[@]}" mv $to.new $to
}

# HumanEval's problems, which its package on PyPI contains.
humaneval() { venv humaneval e2e/humaneval/testdata/requirements.txt; }

# Its only dependency is the program for this platform, at the same version.
codex() {
	local version=0.169.1 to=$tools/codex
	! grep -qs "\"version\": \"$version\"" $to/lib/node_modules/@openai/codex/package.json || return 0
	need_root Codex
	echo "setup: installing Codex in $to"
	"${sudo[@]}" npm install --global --prefix $to --silent --ignore-scripts --no-audit --no-fund @openai/codex@$version
}

# Ray and PyTorch as users get them today, so without a lock. conda-forge's builds are some releases behind.
newest_engines() {
	local to=$tools/newest
	python312
	need_root the newest Ray and PyTorch
	echo "setup: installing the newest Ray and PyTorch in $to"
	[ -e $to/bin/pip ] || "${sudo[@]}" $tools/python3.12/bin/python -m venv $to
	"${sudo[@]}" $to/bin/pip install --quiet --no-input --disable-pip-version-check --no-cache-dir --only-binary :all: --upgrade ray torch numpy
	$to/bin/pip freeze | grep -E '^(ray|torch)=='
}

# What the tests of clients run: wheels and packages of Node, at locked versions.
clients() {
	local from=e2e/clients to=$tools/clients
	! cmp -s $from/requirements.txt "$to/requirements.txt" || ! cmp -s $from/package-lock.json "$to/package-lock.json" || return 0
	need_root the MCP clients
	echo "setup: installing clients of the Model Context Protocol in $to"
	"${sudo[@]}" rm -rf "$to" && "${sudo[@]}" mkdir -p "$to" &&
		"${sudo[@]}" cp $from/package.json $from/package-lock.json "$to" &&
		"${sudo[@]}" npm ci --prefix "$to" --silent --ignore-scripts --no-audit --no-fund &&
		"${sudo[@]}" /usr/bin/python3 -m pip download "${pip_locked[@]}" --only-binary :all: --dest "$to/wheels" -r $from/requirements.txt &&
		"${sudo[@]}" cp $from/requirements.txt "$to"
}

# venv NAME [LOCK [PIP FLAG...]] installs a lock into an environment of its own. The default lock is in e2e/clients/NAME.
venv() {
	local lock=${2:-e2e/clients/$1/requirements.txt} to=$tools/$1
	! cmp -s "$lock" "$to/requirements.txt" || return 0
	need_root "$lock"
	echo "setup: installing $lock in $to"
	"${sudo[@]}" /usr/bin/python3 -m venv --clear --without-pip "$to" &&
		"${sudo[@]}" /usr/bin/python3 -m pip --python "$to/bin/python" install "${pip_locked[@]}" --only-binary :all: "${@:3}" -r "$lock" &&
		"${sudo[@]}" cp "$lock" "$to"
}
mcp1_sdk() { venv mcp1; }
e2b_sdk() { venv e2b; }

# MkDocs with its Material theme, and the script that lets its search work without a server.
site_generator() {
	venv mkdocs deploy/site/requirements.txt
	node_packages mkdocs deploy/site
}

docker_clients() {
	conda_tool docker bin/docker-compose docker-cli=29.5.2 docker-compose=5.5.1
	venv docker-sdk
}

for step in "${later[@]}"; do
	# A condition would disable set -e inside the step.
	set +e
	(set -e; "$step")
	status=$?
	set -e
	[ $status -ne 0 ] || continue
	echo "setup: the step $step failed${optional:+; tests that need it will be skipped}" >&2
	[ -n "$optional" ] || exit 1
done
