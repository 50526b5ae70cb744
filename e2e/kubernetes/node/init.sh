#!/usr/bin/env bash
# Process 1 of the node. node.sh starts it in new namespaces.
set -euo pipefail
[[ $$ -eq 1 && $# -eq 2 ]] || { echo "init.sh: use node.sh start" >&2; exit 2; }
top=$1 dir=$2
state=$dir/state
address=10.244.0.1
export KUBECONFIG=/run/node/kubeconfig.yaml HOME=/run/node
declare -A daemons

mount_kernel_files() {
	local pid hierarchies target type options
	read -r pid _ </proc/self/stat # still the host's procfs
	echo "$pid" >"$state/pid"
	mount -t proc proc /proc
	hierarchies=$(grep -E '^\S+ /sys/fs/cgroup/\S+ cgroup' /proc/mounts | sed 's/,release_agent=[^, ]*//')
	umount --lazy /sys
	mount -t sysfs sysfs /sys
	mount -t tmpfs -o mode=755 tmpfs /sys/fs/cgroup
	while read -r _ target type options _; do
		mkdir "$target"
		mount -t "$type" -o "$options" cgroup "$target"
	done <<<"$hierarchies"
}

bind() {
	mkdir -p "$1" "$2"
	mount --no-canonicalize --bind "$1" "$2"
}

# hide_host_files covers the directories that Kubernetes writes to, and restores those below them that the node needs.
hide_host_files() {
	local path fd
	local -A kept
	for path in /opt/skerry-tools /usr/libexec/gcc "$top" "$dir"; do
		[ -d "$path" ] || continue
		exec {fd}<"$path"
		kept[$path]=$fd
	done
	for path in /run /var/lib /var/log /tmp /opt /usr/libexec; do
		mount -t tmpfs -o "mode=$(stat -c %a $path)" tmpfs $path
	done
	for path in "${!kept[@]}"; do
		fd=${kept[$path]}
		[ "$path" -ef "/proc/1/fd/$fd" ] || bind "/proc/1/fd/$fd" "$path"
		exec {fd}<&-
	done
	for path in kubelet containerd volumes; do
		bind "$state/$path" /var/lib/$path
	done
	mkdir -p /run/etc/{upper,work}
	mount -t overlay -o lowerdir=/etc,upperdir=/run/etc/upper,workdir=/run/etc/work overlay /etc
	rm -rf /etc/{resolv.conf,hosts,containerd}
	echo "nameserver $address" >/etc/resolv.conf
	printf '127.0.0.1 localhost\n%s node\n' $address >/etc/hosts
}

# make_devices gives the node its own /dev, without disks, to which the chips are added.
make_devices() {
	mkdir /run/dev
	mount -t tmpfs -o mode=755 tmpfs /run/dev
	cp -a /dev/{null,zero,full,random,urandom,tty,fd,stdin,stdout,stderr} /run/dev
	cp -a /dev/null /run/dev/kmsg
	mount --move /run/dev /dev
	mkdir -m 1777 /dev/{pts,shm}
	mount -t devpts -o newinstance,ptmxmode=666 devpts /dev/pts
	ln -s pts/ptmx /dev/ptmx
}

# mask_sysctls shows the kubelet the values that it would otherwise set for the whole host.
mask_sysctls() {
	local setting file
	for setting in vm/overcommit_memory=1 vm/panic_on_oom=0 kernel/panic=10 kernel/panic_on_oops=1 \
		kernel/keys/root_maxkeys=1000000 kernel/keys/root_maxbytes=25000000; do
		file=$(mktemp -p /run)
		echo "${setting#*=}" >"$file"
		mount --bind "$file" "/proc/sys/${setting%=*}"
	done
	# A user namespace can mount procfs only if an unmasked one exists.
	mkdir /run/proc
	mount -t proc proc /run/proc
}

make_network() {
	hostname node
	ip link set lo up
	ip link add cni0 address 02:00:00:00:00:01 type bridge
	ip address add $address/24 dev cni0
	ip link set cni0 up
	# kube-proxy translates a Service's address only after the packet has a route.
	ip route add 10.96.0.0/24 dev cni0
}

# make_credentials writes one certificate, which is the CA, the API server's and its client's for the kubelet.
make_credentials() (
	umask 077
	openssl req -x509 -newkey rsa:2048 -nodes -keyout key.pem -out cert.pem -days 365 -subj /O=system:masters/CN=kubernetes \
		-addext "subjectAltName=IP:$address,IP:10.96.0.1$(printf ,DNS:%s kubernetes{,.default{,.svc{,.cluster.local}}})"
	openssl rand -hex 16 >token
	echo "$(<token),admin,admin,system:masters" >tokens.csv
	chmod 600 kubeconfig.yaml
)

daemon() {
	"$@" &>"$dir/log/${1##*/}" &
	daemons[$!]=${1##*/}
}

# await repeats a command until it succeeds, or a daemon has ended.
await() {
	local pid
	echo "$SECONDS s: waiting for $*"
	until "$@" &>"$dir/log/await"; do
		for pid in "${!daemons[@]}"; do
			kill -0 "$pid" 2>/dev/null || { echo "${daemons[$pid]} has ended"; exit 1; }
		done
		sleep 0.5
	done
}

import_pause_image() {
	local layer manifest
	# shellcheck source=/dev/null
	. "$top/deploy/package/oci.sh"
	install -D "$(command -v busybox)" pause/root/sleep
	layer=$(oci_layer pause/layout pause/root)
	manifest=$(oci_manifest pause/layout "$(dpkg --print-architecture)" '{"Entrypoint": ["/sleep", "3650d"]}' "$layer")
	oci_archive pause/layout pause node "$manifest" >pause/archive.tar
	await ctr -n k8s.io images import --local pause/archive.tar
}

# simulate_chips compiles npu-smi again, because pods have the driver at the vendor's path.
simulate_chips() {
	daemon "$top/bin/tools/ascendhost" /run/ascend
	await test -e /run/ascend
	gcc -static -DTOOL -DROOT='"/usr/local/Ascend"' -o /run/ascend/npu-smi "$top/npu/nputest/ascendclient/client.c"
	chmod 666 /run/ascend/dev/*
	cp -a /run/ascend/dev/* /dev
	mkdir -p /run/local/{upper,work}
	mount -t overlay -o lowerdir=/usr/local,upperdir=/run/local/upper,workdir=/run/local/work overlay /usr/local
	mkdir -p /usr/local/Ascend/driver
	mount --bind /run/ascend/driver /usr/local/Ascend/driver
	echo address_0=192.0.2.100 >/etc/hccn.conf
}

start_kubernetes() {
	daemon etcd --data-dir /var/lib/etcd --heartbeat-interval 200
	daemon containerd --config containerd.toml
	daemon kube-apiserver --etcd-servers http://127.0.0.1:2379 --advertise-address $address --service-cluster-ip-range 10.96.0.0/24 \
		--tls-cert-file cert.pem --tls-private-key-file key.pem --token-auth-file tokens.csv --authorization-mode RBAC --allow-privileged \
		--service-account-key-file key.pem --service-account-signing-key-file key.pem --service-account-issuer https://kubernetes.default.svc \
		--kubelet-client-certificate cert.pem --kubelet-client-key key.pem --kubelet-preferred-address-types InternalIP --enable-priority-and-fairness=false
	import_pause_image
	simulate_chips
	await kubectl get --raw /readyz
	local controller=(--kubeconfig "$KUBECONFIG" --leader-elect=false --secure-port 0)
	daemon kube-controller-manager "${controller[@]}" --root-ca-file cert.pem --service-account-private-key-file key.pem --node-monitor-grace-period 10m
	daemon kube-scheduler "${controller[@]}"
	daemon kubelet --kubeconfig $KUBECONFIG --config kubelet.yaml --node-ip $address
	daemon coredns -conf Corefile
	await test -S /var/lib/kubelet/device-plugins/kubelet.sock
	daemon "$top/bin/tools/deviceplugin" /run/ascend
	daemon kube-proxy --config kube-proxy.yaml
}

make_volumes() {
	local name
	for name in volume-{01..30}; do
		mkdir "/var/lib/volumes/$name"
		sed "s/NAME/$name/" volume.yaml
	done | kubectl create --validate=false -f storage-class.yaml -f -
}

# recycle_volumes empties each volume whose claim was deleted, and offers it again.
recycle_volumes() {
	local name phase
	while sleep 1; do # the API server ends each watch after a while
		while read -r name phase; do
			[ "$phase" = Released ] || continue
			# The event may be out of date.
			[[ $(kubectl get pv "$name" -o 'jsonpath={.status.phase} {.spec.claimRef.uid}') = 'Released '?* ]] || continue
			rm -rf "/var/lib/volumes/${name:?}"
			mkdir "/var/lib/volumes/$name"
			kubectl patch pv "$name" -p '{"spec": {"claimRef": null}}' || true
		done < <(kubectl get pv --selector recycled --watch -o 'jsonpath={.metadata.name} {.status.phase}{"\n"}')
	done
}

untainted() { [ "$(kubectl get node node -o 'jsonpath={.metadata.name}{.spec.taints}')" = node ]; }

await_readiness() {
	await kubectl wait node node --for 'jsonpath={.status.allocatable.huawei\.com/Ascend910}=8'
	await kubectl wait node node --for condition=Ready
	await untainted
	await kubectl get serviceaccount/default configmap/kube-root-ca.crt
	await kubectl --server https://kubernetes.default.svc.cluster.local --request-timeout 5s get --raw /readyz
}

mount_kernel_files
hide_host_files
make_devices
mask_sysctls
mount --make-rshared /
make_network
cp -r "$top/e2e/kubernetes/node" /run/node
cd /run/node
make_credentials
start_kubernetes
make_volumes
daemon recycle_volumes
await_readiness
touch "$state/ready"
wait
