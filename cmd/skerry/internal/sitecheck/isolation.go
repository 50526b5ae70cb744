package sitecheck

import (
	"cmp"
	"context"
	"strings"

	"skerry.internal/internal/adapter/instanceio"
	"skerry.internal/internal/base/netfallback"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

const fixSandbox = "cordon the runner; set sandbox.bwrap to the distribution's bubblewrap without a wrapper, and keep data_dir outside /usr and sandbox.read_only"

// plantFiles prints its namespaces when its files exist.
const plantFiles = `
trap 'rm -f {/tmp,/dev/shm,"$HOME"}/$MARK' EXIT
touch {/tmp,/dev/shm,"$HOME"}/$MARK
spaces=$(readlink /proc/self/ns/{pid,mnt,ipc,user})
echo $spaces
sleep 3600 & wait`

// findFiles also looks for the workspace's canary in each mount that has a directory above the workspace.
const findFiles = `
for dir in /tmp /dev/shm "$HOME"; do
	if [ -e "$dir/$MARK" ]; then echo "it sees another sandbox's file in $dir"; fi
done
for kind in pid mnt ipc user; do
	own=$(readlink /proc/self/ns/$kind)
	if [[ $NEIGHBOR == *"$own"* ]]; then echo "it shares another sandbox's $kind namespace"; fi
done
status=$(</proc/self/status)
[[ $status == *CapEff:?0000000000000000* ]] || echo "it has capabilities"
[[ $status == *NoNewPrivs:?1* ]] || echo "it can gain privileges"
[[ $status == *Seccomp:?2* ]] || echo "it has no seccomp filter"
while read -r _ _ device root at options _; do
	if [ "$at" = /workspace ]; then disk=$device source=$root; fi
	if [[ $at == /usr && $options != ro* ]]; then echo "its /usr is mounted writable"; fi
done </proc/self/mountinfo
control=
while read -r _ _ device root at _; do
	[[ $device == "$disk" && $source/ == "${root%/}"/* ]] || continue
	printf -v path %b "$at${source#"${root%/}"}"
	[ -e "$path/canary" ] || continue
	if [ "$at" = /workspace ]; then control=found; else echo "it sees the runner's data_dir through $at"; fi
done </proc/self/mountinfo
: "${control:?the command does not find its own file}"`

// listen connects to itself first, to show that the address works.
const listen = `exec python3 -uc '
import os, socket, time
try:
    server = socket.socket(socket.AF_UNIX)
except OSError:
    print("denied")
else:
    server.bind("\0" + os.environ["MARK"])
    server.listen(8)
    socket.socket(socket.AF_UNIX).connect(server.getsockname())
    print("listening")
time.sleep(3600)'`

const findListener = `exec python3 -c '
import os, socket
if os.environ["NEIGHBOR"] == "denied":
    for family in socket.AF_INET, socket.AF_INET6:
        try:
            socket.socket(family)
            print("it can open an IP socket, although Unix sockets are denied")
        except OSError:
            pass
else:
    try:
        socket.socket(socket.AF_UNIX).connect("\0" + os.environ["MARK"])
        print("it reaches a listener in another sandbox")
    except ConnectionRefusedError:
        pass'`

func (t *trial) isolation(ctx context.Context) (string, error) {
	_, err := t.beside(ctx, plantFiles, findFiles, "")
	return "a command has no privileges, and sees neither another sandbox nor data_dir", err
}

func (t *trial) network(ctx context.Context) (string, error) {
	if _, fallback := netfallback.Split(t.host.Tier); fallback == netfallback.Host {
		return "", Skipped.because("allow network namespaces, or change network.without_namespaces", "sandboxes have the host's network, as configured")
	}
	state, err := t.beside(ctx, listen, findListener, skerryv1.NetworkNone)
	if state == "denied" {
		return "a command can open no socket", err
	}
	return "a command cannot reach another sandbox's listener", err
}

// beside runs plant until it prints a line, which it returns. Meanwhile, find runs in another
// sandbox of that host, and prints each breach.
func (t *trial) beside(ctx context.Context, plant, find, network string) (string, error) {
	mark := "skerry-check-" + nonce()
	o := &skerryv1.RunOptions{Concurrent: new(true), Network: network, Env: map[string]string{"MARK": mark}}
	if t.host.Slots < 2 { // an instance takes none
		in, err := t.startInstance(ctx, t.host.Name, nonce(), &skerryv1.InstanceSpec{Network: network})
		if err != nil {
			return "", NotRun.because("raise slots to 2", "it needs two slots or an instance: %s", findingOf(err).detail)
		}
		defer t.deleteInstance(ctx, in)
		o = &skerryv1.RunOptions{Instance: in.Id, Env: o.Env}
	}
	neighbor, err := t.start(ctx, plant, o)
	if err != nil {
		return "", err
	}
	defer t.cancel(ctx, neighbor)
	if neighbor, err = t.await(ctx, neighbor, func(e *skerryv1.Execution) bool { return strings.HasSuffix(e.Stdout.GetText(), "\n") }); err != nil {
		return "", err
	}
	apart := NotRun.because(runAgain, "the two sandboxes did not run on one host at the same time")
	if skerryv1.Terminal(neighbor.State) {
		return "", cmp.Or(succeeded(neighbor), apart)
	}
	e, err := t.try(ctx, find, &skerryv1.RunOptions{Concurrent: new(true), Network: network, Env: map[string]string{"MARK": mark, "NEIGHBOR": stdout(neighbor)}})
	if err != nil {
		return "", err
	}
	now, err := instanceio.Call(ctx, t.api.Executions.GetExecution, &skerryv1.GetExecutionRequest{ExecutionId: neighbor.Id, WaitMs: new(uint32(0))})
	switch {
	case err != nil:
		return "", err
	case now.Execution.State != skerryv1.StateRunning || e.Runner != neighbor.Runner:
		return "", apart
	case stdout(e) != "":
		return "", Failed.because("", "a command is not isolated: %s", strings.ReplaceAll(stdout(e), "\n", "; "))
	}
	return stdout(neighbor), succeeded(e)
}
