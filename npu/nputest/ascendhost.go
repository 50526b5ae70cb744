package nputest

import (
	"bufio"
	_ "embed"
	"fmt"
	"io"
	"net"
	"os"
	"os/exec"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"

	"golang.org/x/sys/unix"
)

//go:embed ascendclient/client.c
var clientSource string

//go:embed ascendclient/client.py
var clientScript string

// compileClient and copyClient install their standard input in the working directory.
const (
	compileClient = `cat >client.c
gcc -DROOT="\"$PWD\"" -DTOOL -o npu-smi client.c
gcc -DROOT="\"$PWD\"" -shared -fPIC -o ascend-toolkit/8.2/lib64/libascendcl.so client.c`
	copyClient = `sed "s|@ROOT@|$PWD|" >npu-smi; chmod +x npu-smi`
)

// installAscend creates, in the working directory, the driver, and CANN 8.2 and ATB outside /usr.
// Its arguments are nodes as NAME:MINOR.
const installAscend = `umask 022; chmod 755 .
mkdir -p dev driver/{lib64,tools} ascend-toolkit/{latest,8.2/lib64,8.2/opp} nnal/atb/8.2/lib
for node; do mknod -m 660 dev/${node%:*} c 1 ${node#*:}; done; chgrp 1000 dev/*
echo Version=24.1 >driver/version.info
printf '#!/bin/sh\necho ipaddr:192.0.2.1$2\n' >driver/tools/hccn_tool; chmod +x driver/tools/hccn_tool
mkdir ascend-toolkit/8.2/$(uname -m)-linux; echo version=8.2.RC1 >ascend-toolkit/8.2/$(uname -m)-linux/ascend_toolkit_install.info
ln -s ../8.2/{lib64,opp,$(uname -m)-linux} ascend-toolkit/latest/
ln -s 8.2 nnal/atb/latest
touch nnal/atb/8.2/lib/libatb.so
cat >ascend-toolkit/set_env.sh <<END
export ASCEND_HOME_PATH=$PWD/ascend-toolkit/latest
export LD_LIBRARY_PATH=\$ASCEND_HOME_PATH/lib64:\$LD_LIBRARY_PATH ASCEND_OPP_PATH=\$ASCEND_HOME_PATH/opp
END
echo "export ATB_HOME_PATH=$PWD/nnal/atb/latest ATB_TUNING=site" >nnal/atb/set_env.sh`

// minorOf returns the minor number of the host's nth chip, by which the driver knows it under any name.
// The first five are harmless devices that any program can open.
func minorOf(n int) int {
	if harmless := []int{5, 3, 7, 8, 9}; n < len(harmless) {
		return harmless[n]
	}
	return 100 + n
}

// NewAscend installs a simulated host that has the chips with these physical ids, or else all. It needs root and gcc.
// The mount namespace of the test stands for the host's.
func NewAscend(t testing.TB, kind ServerType, physical ...int) *Ascend {
	t.Helper()
	return newAscend(t, kind, physical, compileClient, clientSource)
}

// NewScriptedAscend is NewAscend for a host without gcc. Its npu-smi needs /usr/bin/python3, and its toolkit has no runtime.
func NewScriptedAscend(t testing.TB, kind ServerType, physical ...int) *Ascend {
	t.Helper()
	return newAscend(t, kind, physical, copyClient, clientScript)
}

func newAscend(t testing.TB, kind ServerType, physical []int, installClient, client string) *Ascend {
	t.Helper()
	if os.Getuid() != 0 {
		t.Skip("creating device nodes needs root")
	}
	root, err := os.MkdirTemp("", "site") //nolint:usetesting // sandbox users cannot enter t.TempDir
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = os.RemoveAll(root) })
	a := &Ascend{Root: root, kind: kind, product: products[kind], hostNamespace: mountNamespace(os.Getpid())}
	nodes := []string{"davinci_manager:5", "hisi_hdc:5"}
	for id := range a.count {
		if len(physical) > 0 && !slices.Contains(physical, id) {
			continue
		}
		c := &Chip{physical: id, node: id}
		if kind == Ascend950 { // uda_create_cdev in uda_access.c
			c.node = len(a.chips)
		}
		nodes = append(nodes, fmt.Sprintf("davinci%d:%d", c.node, minorOf(len(a.chips))))
		a.chips = append(a.chips, c)
	}
	install := exec.CommandContext(t.Context(), "bash", append([]string{"-ec", installAscend + "\n" + installClient, "bash"}, nodes...)...)
	install.Dir, install.Stdin = root, strings.NewReader(client)
	if out, err := install.CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	a.listen(t)
	return a
}

func (a *Ascend) listen(t testing.TB) {
	t.Helper()
	l, err := net.ListenUnix("unix", &net.UnixAddr{Name: a.Root + "/driver/kernel"})
	if err == nil {
		err = os.Chmod(a.Root+"/driver/kernel", 0o777) //nolint:gosec // the nodes decide who has access
	}
	if err != nil {
		t.Fatal(err)
	}
	var serving sync.WaitGroup
	serving.Go(func() {
		for conn, err := l.AcceptUnix(); err == nil; conn, err = l.AcceptUnix() {
			serving.Go(func() { a.serve(conn) })
		}
	})
	t.Cleanup(func() { _ = l.Close(); serving.Wait() })
}

// serve is the other end of call in client.c.
func (a *Ascend) serve(conn *net.UnixConn) {
	defer func() { _ = conn.Close() }()
	var peer *unix.Ucred
	if raw, err := conn.SyscallConn(); err == nil {
		_ = raw.Control(func(fd uintptr) { peer, _ = unix.GetsockoptUcred(int(fd), unix.SOL_SOCKET, unix.SO_PEERCRED) })
	}
	lines := bufio.NewScanner(conn)
	next := func() string {
		lines.Scan()
		return lines.Text()
	}
	argv, nodes := strings.Fields(next()), strings.Fields(next())
	if peer == nil || len(argv) == 0 {
		return
	}
	var caller *namespaceRecord
	if mountNamespace(int(peer.Pid)) != a.hostNamespace && !privileged(int(peer.Pid)) {
		if caller = recordOf(int(peer.Pid)); caller == nil {
			return
		}
	}
	code := a.call(caller, argv, nodes, conn, func() string {
		_, _ = conn.Write([]byte{1})
		return next()
	})
	_, _ = fmt.Fprintf(conn, "\x02%d\n", code)
}

// call runs the tool or a function of the runtime. caller is nil on the host, and for a privileged process.
func (a *Ascend) call(caller *namespaceRecord, argv, nodes []string, out io.Writer, ask func() string) int {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.recycle()
	visible, named := a.view(caller, nodes)
	code := 0
	switch {
	case len(visible) == 0:
		code = libraryFailed
	case caller != nil && !a.settings.Shared && !a.open(caller, visible):
		code = deviceUsed
	}
	if argv[0] != "npu-smi" {
		return runtimeCall(argv, visible, code == 0)
	}
	run := &smi{Ascend: a, out: out, ask: ask, onHost: caller == nil, visible: visible, listed: a.cards(visible, named)}
	if caller != nil {
		run.root = fmt.Sprintf("/proc/%d/root", caller.root.pid)
	}
	if code == 0 {
		code = a.settings.InitError
	}
	switch code { // npu_smi.c
	case 0:
		return run.run(argv[1:])
	case deviceUsed:
		run.printf("dcmi model initialized failed, because the device is used. ret is %d", code)
	default:
		run.printf("dcmi module initialize failed. ret is %d", code)
	}
	return code
}

// view returns a caller's chips, whose logic ids count from 0 (uda_init_ns_node_dev in uda_access.c). mu is held.
func (a *Ascend) view(caller *namespaceRecord, nodes []string) (visible []*Chip, named func(*Chip) bool) {
	for n, c := range a.chips {
		hasNode := slices.ContainsFunc(nodes, func(node string) bool { return strings.HasSuffix(node, fmt.Sprint(":", minorOf(n))) })
		inCgroup := a.settings.Cgroup == nil || slices.Contains(a.settings.Cgroup, c.physical)
		if inCgroup && (caller == nil || hasNode) {
			visible = append(visible, c)
		}
	}
	return visible, func(c *Chip) bool {
		return caller == nil || !a.settings.NeedsNodeNames || slices.ContainsFunc(nodes, func(node string) bool { return strings.HasPrefix(node, fmt.Sprintf("davinci%d:", c.node)) })
	}
}

// runtimeCall returns CANN's code. The runtime does not use the management library, so it works on one die.
func runtimeCall(argv []string, visible []*Chip, opened bool) int {
	const invalidDevice, driverError, aicpuException = 107001, 507899, 507018
	if !opened {
		return driverError
	}
	if len(argv) == 1 {
		return 0
	}
	switch n, _ := strconv.Atoi(argv[1]); {
	case n >= len(visible) || visible[n].Lost:
		return invalidDevice
	case argv[0] == "aclrtSynchronizeStream" && visible[n].Wedged:
		return aicpuException
	}
	return 0
}
