#!/usr/bin/env bash
# A one-node Kubernetes 1.34 for tests. It needs root, micromamba, and Debian 12 on amd64 with cgroup v1.
# "make test-long SUITE=kubernetes" runs the tests on it, and leaves the logs in /var/tmp/skerry-kubernetes/log.
# To use a node by hand:
#
#   deploy/scripts/setup.sh kubernetes
#   make build build-kube image ARCHES=amd64 PROGRAMS=bin VERSION=dev
#   e2e/kubernetes/node.sh start /var/tmp/node
#   e2e/kubernetes/node.sh import /var/tmp/node dist/skerry-dev.oci.tar
#   e2e/kubernetes/node.sh exec /var/tmp/node kubectl get nodes
#   e2e/kubernetes/node.sh stop /var/tmp/node
#
# Every start gives an empty cluster, and nodes in different directories can run concurrently.
# The node cannot pull images, so a pod must not use the tag latest or imagePullPolicy: Always.
#
# The node has containerd 2, RBAC, ClusterIP and NodePort Services, CoreDNS, and 30 volumes in the default class "local".
# Its address is 10.244.0.1. deploy/tools/deviceplugin offers eight simulated chips as huawei.com/Ascend910, without CANN.
# It has no load balancer, Volcano, Kueue or AppArmor, and does not enforce network policies.
#
# The node has its own namespaces, private system directories and no route out. The kubelet and kube-proxy would change
# sysctls of the whole host, so files are mounted over those sysctls, and start and stop fail if one has changed.
# This prevents accidents. It is no security boundary, because a privileged pod is root on the host's kernel.
set -euo pipefail
umask 022
top=$(realpath "$(dirname "$0")/../..")
tools=/opt/skerry-tools
tool_path=$tools/containerd2/usr/bin:$tools/kubernetes/bin:$tools/helm/bin

usage() {
	cat >&2 <<-END
		usage: node.sh start DIR            start an empty node, wait until it is ready, and import NODE_ARCHIVE if that is set
		       node.sh exec DIR COMMAND...  run a command in the node, with kubectl, helm and ctr
		       node.sh import DIR ARCHIVE   import an OCI archive
		       node.sh stop DIR             remove everything except DIR/log
		       node.sh run DIR COMMAND...   start, exec and stop
	END
	exit 2
}

die() { echo "node: $*" >&2; exit 1; }

# host_settings prints the settings without a namespace that the kubelet and kube-proxy change by default.
host_settings() {
	grep -s '' /proc/sys/{vm/{overcommit_memory,panic_on_oom},kernel/{panic,panic_on_oops,keys/root_max{keys,bytes}},net/netfilter/nf_conntrack_{max,buckets}} || true
}

check_host_settings() {
	host_settings | diff "$dir/log/host-settings" - >&2 || die "these settings of the host changed while the node ran"
}

# init_pid prints the host's PID of the node's process 1, and fails if that has ended.
init_pid() {
	local pid
	[ -s "$state/pid" ] || return 1
	pid=$(<"$state/pid")
	grep -sx "$pid" "$(head -1 "$state/cgroups")/cgroup.procs"
}

build_programs() (
	export CGO_ENABLED=0
	flags=(-trimpath -buildvcs=false -ldflags '-s -w')
	go -C "$top/deploy/tools/deviceplugin" build "${flags[@]}" -tags grpcnotrace -o "$top/bin/tools/deviceplugin"
	go -C "$top" test -c -vet=off "${flags[@]}" -tags grpcnotrace,ascendhost -o bin/tools/ascendhost ./e2e/kubernetes/node/ascendhost
)

# make_cgroups creates a child of this process's cgroup in each hierarchy, and lists them.
make_cgroups() {
	local controllers path parent child
	while IFS=: read -r _ controllers path; do
		controllers=${controllers#name=}
		parent=/sys/fs/cgroup/${controllers:-unified}${path%/}
		[ -d "$parent" ] || continue
		child=$parent/skerry-node-$$
		mkdir "$child"
		echo "$child"
		# By default, the whole node would get the CPU time of one busy process beside it.
		[ ! -e "$child/cpu.shares" ] || echo 4096 >"$child/cpu.shares"
		[ "$controllers" = cpuset ] || continue
		cat "$parent/cpuset.cpus" >"$child/cpuset.cpus"
		cat "$parent/cpuset.mems" >"$child/cpuset.mems"
	done </proc/self/cgroup
}

enter_cgroups() {
	local cgroup
	while read -r cgroup; do
		echo 0 >"$cgroup/cgroup.procs"
	done <"$state/cgroups"
}

# remove_cgroups fails while one has a process. It thaws them, because a frozen process does not die.
remove_cgroups() {
	local cgroup status=0
	while read -r cgroup; do
		[ -d "$cgroup" ] || continue
		find "$cgroup" -name freezer.state -exec sh -c 'for file; do echo THAWED >"$file"; done' sh {} +
		find "$cgroup" -depth -type d -delete || status=1
	done <"$state/cgroups"
	return $status
}

# start leaves a trap that stops the node when this script exits.
start() {
	[ -x $tools/containerd2/usr/bin/containerd ] || die "Kubernetes is not installed; run deploy/scripts/setup.sh kubernetes"
	[ -e /sys/fs/cgroup/memory/tasks ] || die "the node needs cgroup v1; boot with systemd.unified_cgroup_hierarchy=0"
	! init_pid >/dev/null || die "a node is running in $dir; stop it with: $0 stop $dir"
	remove_node
	build_programs
	mkdir -p "$dir/log"
	mkdir "$state"
	host_settings >"$dir/log/host-settings"
	trap stop EXIT
	make_cgroups >"$state/cgroups"
	(
		enter_cgroups
		exec env -i PATH="$tool_path:/usr/sbin:/usr/bin:/sbin:/bin" setsid \
			unshare --net --mount --pid --uts --ipc --cgroup --fork --kill-child "$top/e2e/kubernetes/node/init.sh" "$top" "$dir"
	) </dev/null &>"$dir/log/init" &
	local node=$! deadline=$((SECONDS + 480))
	disown
	until [ -e "$state/ready" ]; do
		if ! kill -0 $node 2>/dev/null || ((SECONDS > deadline)); then
			tail "$dir/log/init" >&2
			die "it did not become ready; see $dir/log"
		fi
		sleep 0.2
	done
	check_host_settings
	[ -z "${NODE_ARCHIVE:-}" ] || import "$NODE_ARCHIVE"
}

# enter replaces this process with a command in the node.
enter() {
	local pid
	pid=$(init_pid) || die "no node is running in $dir; start one with: $0 start $dir"
	[ "/proc/$pid/root$(pwd -P)" -ef . ] || die "the node does not see $PWD; run this in $top"
	enter_cgroups
	unset {http,https,all}_proxy {HTTP,HTTPS,ALL}_PROXY TMPDIR CONTAINERD_ADDRESS "${!HELM_KUBE@}"
	export PATH=$tool_path:$PATH KUBECONFIG=/run/node/kubeconfig.yaml KUBECACHEDIR=/run/node/cache CONTAINERD_NAMESPACE=k8s.io
	exec nsenter --target "$pid" --net --mount --pid --uts --ipc --cgroup env -C "$(pwd -P)" "$@"
}

import() (
	exec <"$1"
	cd /
	enter ctr images import --local -
)

remove_node() {
	[ -e "$state/cgroups" ] || return 0
	local pid deadline=$((SECONDS + 120))
	until remove_cgroups 2>/dev/null; do
		if pid=$(init_pid); then
			kill -KILL "$pid" 2>/dev/null || true
		fi
		((SECONDS < deadline)) || die "the cgroups in $state/cgroups still have processes; stop it again when they have ended"
		sleep 0.2
	done
	rm -rf --one-file-system "$state"
}

stop() {
	[ -e "$state/cgroups" ] || return 0
	remove_node
	check_host_settings
}

[ $# -ge 2 ] || usage
[ "$(id -u)" -eq 0 ] || die "run this as root"
action=$1 dir=$(realpath -m "$2")
state=$dir/state
shift 2
case $action:$# in
start:0)
	start
	trap - EXIT
	;;
exec:[1-9]*) enter "$@" ;;
import:1) import "$1" ;;
stop:0) stop ;;
run:[1-9]*)
	start
	program=$1
	# go test keeps its program in the host's /tmp, which the node does not see.
	if [[ $program = /* && -e $program && ! /proc/$(init_pid)/root$program -ef $program ]]; then
		install -D -t "$state/command" "$program"
		program=$state/command/${program##*/}
	fi
	(enter "$program" "${@:2}")
	;;
*) usage ;;
esac
