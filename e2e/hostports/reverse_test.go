package hostports

import (
	"fmt"
	"io"
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"skerry.internal/e2e/internal/devtest"
	"skerry.internal/internal/api/ending"
	"skerry.internal/internal/testkit/imagetest"
	"skerry.internal/internal/testkit/suitetest"
	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
	"skerry.internal/proto/skerry/v1/skerryv1connect"
)

const gatewayURL = "http://host.docker.internal:8000"

// counter responds, after the end of its input, with the number of bytes.
func counter(t *testing.T) (port int) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { l.Close() })
	go func() {
		for conn, err := l.Accept(); err == nil; conn, err = l.Accept() {
			n, _ := io.Copy(io.Discard, conn)
			fmt.Fprintln(conn, n)
			conn.Close()
		}
	}()
	return l.Addr().(*net.TCPAddr).Port
}

//skerry:test quick
func TestReverseForward(t *testing.T) {
	t.Parallel()
	m, g := devtest.NewMachines(t, "{}"), devtest.StartGateway(t)
	x, other := m.Start(&skerryv1.InstanceSpec{Image: m.Load("box", imagetest.Busybox(t))}), m.Start(&skerryv1.InstanceSpec{})
	_, forward, said := m.D.ForwardTo(x.ID, fmt.Sprintf("%s:8000,%d:7", g.Port, counter(t)), "--reverse")
	x.Prints("wget -qO- "+gatewayURL+"; wget -qO- http://127.0.0.1:8000; head -c 3000000 /dev/zero | nc host.docker.internal 7", "hello\nhello\n3000000\n")
	x.Prints("wget http://host.docker.internal:"+g.Port+" 2>&1 | grep -c refused", "1\n")
	m.D.Eventually("the client names the port", func() bool { return strings.Contains(said.Text(), "--reverse "+x.ID+" "+g.Port) })

	other.Prints("curl -s "+gatewayURL+"; echo $?; curl -s 172.27.84.1:8000; echo $?", "6\n7\n")
	m.D.ForwardTo(other.ID, g.Port+":8000", "--reverse")
	other.Prints("curl -s "+gatewayURL, "hello\n")

	// BusyBox's wget ignores a reset that it reads together with data, so it must have the data first.
	streaming := m.Client().Start(t, "wget -qO /tmp/part "+gatewayURL+"/stream", x.Options())
	x.Prints("until grep -s hello /tmp/part; do sleep 0.02; done", "hello\n")
	forward.Process.Signal(os.Interrupt)
	if err := forward.Wait(); err != nil {
		t.Error(err)
	}
	if e := m.Client().Wait(t, streaming.Id); e.Verdict.GetExitCode() == 0 || !strings.Contains(e.Stderr.GetText(), "reset by peer") ||
		e.Verdict.Owner != ending.Task || x.Get().Fault != nil {
		t.Errorf("after the client has left: %v, %v", e, x.Get().Fault)
	}
	x.Prints("wget "+gatewayURL+" 2>&1 | grep -c refused", "1\n")
}

func TestHostPortsNeedThePermissionAndAreAudited(t *testing.T) {
	t.Parallel()
	d := devtest.New(t)
	plain := d.MachinesOf(t, "ann")
	allowed := func(agent string) devtest.Machines {
		return d.Machines(t, d.Command(nil, "token", "create", "--agent", agent, "--permission", "host-ports"))
	}
	ann, bob := allowed("ann"), allowed("bob")
	ports := func(m devtest.Machines) skerryv1connect.HostPortServiceClient {
		return skerryv1connect.NewHostPortServiceClient(m.HTTP())
	}
	spec := &skerryv1.InstanceSpec{HostPorts: []uint32{8000}}
	devtest.Refuse(t, plain.API().StartInstance, &skerryv1.StartInstanceRequest{Spec: spec}, problem.PermissionDenied, "--permission host-ports")
	x := ann.Start(spec)
	claim := &skerryv1.ClaimHostPortsRequest{InstanceId: x.ID, ClientId: "c", HostPorts: []uint32{8000, 8001}}
	devtest.Refuse(t, ports(plain).ClaimHostPorts, claim, problem.PermissionDenied, "--permission host-ports")
	devtest.Refuse(t, ports(bob).ClaimHostPorts, claim, problem.NotFound, "")
	devtest.Refuse(t, skerryv1connect.NewTokenServiceClient(plain.HTTP()).CreateToken,
		&skerryv1.CreateTokenRequest{Subject: "ann", Permissions: []string{"host-ports"}}, problem.PermissionDenied, "host-ports")
	devtest.Succeed(t, ports(ann).ClaimHostPorts, claim)
	audit := skerryv1connect.NewAuditServiceClient(d.Connection(d.Ready.Token))
	d.Eventually("the claim has a record", func() bool {
		found := devtest.Succeed(t, audit.ListAuditRecords, &skerryv1.ListAuditRecordsRequest{Action: "ClaimHostPorts", Result: "ok"}).Records
		return len(found) == 1 && found[0].Agent == "ann" && found[0].Details["instanceId"] == x.ID && found[0].Details["hostPorts"] == "8000 8001"
	})

	claim.HostPorts = []uint32{65536}
	devtest.Refuse(t, ports(ann).ClaimHostPorts, claim, problem.InvalidArgument, "hostPorts")
	devtest.Refuse(t, ann.API().StartInstance, &skerryv1.StartInstanceRequest{Spec: &skerryv1.InstanceSpec{Join: x.ID, HostPorts: spec.HostPorts}}, problem.InvalidArgument, x.ID)
}

func TestI12HostPortsOutliveTheDaemon(t *testing.T) {
	t.Parallel()
	m := devtest.NewMachines(t, "slots: 8\nnetwork: {policies: {web: {allow: [site.example]}}}", "--listen", suitetest.FreeAddress(t))
	g := devtest.StartGateway(t)
	m.Client().Sh(t, "true") // it makes the workspace
	const down = "touch $RANDOM$RANDOM.ready; until [ -e down ]; do sleep 0.2; done; "
	type outcome struct{ output, cause string }
	started := map[*skerryv1.Execution]outcome{}
	for command, want := range map[string]outcome{
		down + "curl -s $URL & touch waits.asked; wait":                             {"hello\n", ending.Exited},
		down + "curl -s --noproxy '*' 172.27.83.1:8000 & touch gateway.asked; wait": {"hello\n", ending.Exited},
		down + "curl -s -m 1 $URL; echo $?; touch gives-up.asked":                   {"28\n", ending.DaemonDown},
		"curl -sN $URL/stream >/dev/null; echo $?":                                  {"56\n", ending.DaemonDown},
		"curl -sN --noproxy '*' $URL/stream >/dev/null; echo $?":                    {"56\n", ending.DaemonDown},
	} {
		x := m.Start(&skerryv1.InstanceSpec{Network: "web", Workspace: true, Env: map[string]string{"URL": gatewayURL}})
		m.D.ForwardTo(x.ID, g.Port+":8000", "--reverse")
		started[m.Client().Start(t, command, x.Options())] = want
	}
	await := func(step string) {
		m.D.Eventually("three commands are "+step, func() bool {
			found, _ := filepath.Glob(filepath.Join(m.D.Dir, "data/runner/workspaces/*/tree/*."+step))
			return len(found) == 3
		})
	}
	await("ready")
	g.AwaitStreams(t, 2)
	m.D.Kill()
	g.AwaitStreams(t, 0)
	m.D.Signal("down")
	await("asked")
	m.D.Start()
	for e, want := range started {
		e, x := m.Client().Wait(t, e.Id), devtest.Machine{Machines: m, ID: e.Command.Instance}
		if got := (outcome{e.Stdout.GetText(), e.Verdict.Cause}); got != want || (x.Get().Fault != nil) != ending.IsFault(want.cause) {
			t.Errorf("%s: got %q and %v, want %q", e.Command.Shell, got, x.Get().Fault, want)
		}
		x.Prints("curl -s $URL", "hello\n")
	}
}
