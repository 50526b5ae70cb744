package cluster

import (
	"archive/zip"
	"bytes"
	"fmt"
	"io"
	"net/http"
	"net/http/cookiejar"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/proto"

	"skerry.internal/internal/testkit/tooltest"
	"skerry.internal/internal/testkit/waittest"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

const (
	testTools   = "/opt/skerry-tools"
	torchPrefix = testTools + "/torch"
	// fakeChips is how many chips each runner has.
	fakeChips = 2
)

const gangConfig = `network: {policies: {fabric: {host: true}}}
npu: {fake: %d, workloads: %[2]s/workloads}
volumes: {shared: {path: %[2]s/volume, projects: ["*"], writable: true}}
sandbox: {read_only: [%[3]s, %[2]s/wheels]}
environments: {python: %[4]s/bin/python, offline: true, find_links: [%[2]s/wheels]}
`

const gangManifest = `id: test.gang
label: Gang
description: Prints the rank.
argv: [/bin/sh, -c, 'echo "node $$SKERRY_NODE_RANK of $$SKERRY_NODES"']
chips: {count: 1}
nodes: {min: 2, max: 3, network: fabric}
time_limit: 10m
`

// gangbed is a cluster of three runners with simulated chips and a host network.
type gangbed struct {
	*testbed
	// volume is the host's directory behind /data/shared.
	volume string
}

func upForGangs(t *testing.T, coordinators int) *gangbed {
	t.Helper()
	tooltest.Require(t, "torch")
	dir, err := os.MkdirTemp("/var/tmp", "skerry-gangs-")
	noError(t, err)
	t.Cleanup(func() { noError(t, os.RemoveAll(dir)) })
	noError(t, os.Chmod(dir, 0o755))
	for name, mode := range map[string]os.FileMode{"workloads": 0o755, "wheels": 0o755, "volume": 0o777} {
		noError(t, os.Mkdir(filepath.Join(dir, name), mode))
		noError(t, os.Chmod(filepath.Join(dir, name), mode))
	}
	noError(t, os.WriteFile(dir+"/workloads/gang.yaml", []byte(gangManifest), 0o644))
	noError(t, os.WriteFile(dir+"/wheels/torchlink-1-py3-none-any.whl", torchLink(t), 0o644))
	config := fmt.Sprintf(gangConfig, fakeChips, dir, testTools, torchPrefix)
	return &gangbed{up(t, "--coordinators", fmt.Sprint(coordinators), "--runners", "3", "--runner-yaml", config), dir + "/volume"}
}

func noError(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// torchLink is a wheel that gives an environment torchrun and the host's PyTorch.
// An environment with its own PyTorch would take a gigabyte on each runner.
func torchLink(t *testing.T) []byte {
	t.Helper()
	const info = "torchlink-1.dist-info/"
	var out bytes.Buffer
	wheel := zip.NewWriter(&out)
	for name, text := range map[string]string{
		"torchlink.pth":           torchPrefix + "/lib/python3.12/site-packages\n",
		info + "METADATA":         "Metadata-Version: 2.1\nName: torchlink\nVersion: 1\n",
		info + "WHEEL":            "Wheel-Version: 1.0\nRoot-Is-Purelib: true\nTag: py3-none-any\n",
		info + "entry_points.txt": "[console_scripts]\ntorchrun = torch.distributed.run:main\n",
		info + "RECORD":           "",
	} {
		file, err := wheel.Create(name)
		noError(t, err)
		_, err = file.Write([]byte(text))
		noError(t, err)
	}
	noError(t, wheel.Close())
	return out.Bytes()
}

// user runs the CLI as one agent, for one test.
type user struct {
	*testbed
	command
	name, volume string
}

// asAdmin returns the admin, whose failures belong to t.
func (g *gangbed) asAdmin(t *testing.T) user {
	b := &testbed{t: t, dir: g.dir, agents: g.agents}
	b.run("status")
	return user{b, command{strings.Join(b.Endpoints, ","), b.AdminToken, b.CAFile}, "admin", g.volume}
}

// newUser creates an agent that may use the host's network.
func (g *gangbed) newUser(t *testing.T, name string) user {
	return g.asAdmin(t).create(name, "--network", "fabric")
}

func (u user) create(name string, flags ...string) user {
	u.t.Helper()
	var made skerryv1.CreateTokenResponse
	u.into(&made, append([]string{"token", "create", "--agent", name}, flags...)...)
	u.name, u.token = name, made.Secret
	return u
}

func (u user) skerry(args ...string) string {
	u.t.Helper()
	return u.must(u.command, args...)
}

func (u user) into(out proto.Message, args ...string) {
	u.t.Helper()
	noError(u.t, protojson.Unmarshal([]byte(u.skerry(append([]string{"--json"}, args...)...)), out))
}

// refused runs a command that must fail, and returns its standard error.
func (u user) refused(args ...string) string {
	u.t.Helper()
	out, err := u.command.run(args...)
	if err == nil {
		u.t.Fatalf("skerry %s succeeded: %s", strings.Join(args, " "), out)
	}
	return out
}

// put copies a file of testdata to the workspace on r1.
func (u user) put(name string) {
	u.t.Helper()
	u.skerry("file", "put", "--runner", "r1", "testdata/"+name, name)
}

// gangArgs run a line with rank 0 on r1, unless the flags name another runner.
func gangArgs(nodes int, line string, flags ...string) []string {
	return slices.Concat([]string{"sh", "--runner", "r1", "--nodes", fmt.Sprint(nodes), "--network", "fabric", "--volume", "shared", "--wait", "5m"}, flags, []string{line})
}

func (u user) startGang(nodes int, line string, flags ...string) string {
	u.t.Helper()
	return strings.TrimSpace(u.skerry(gangArgs(nodes, line, append(flags, "--background")...)...))
}

func (u user) status(id string, flags ...string) *skerryv1.Execution {
	u.t.Helper()
	e := &skerryv1.Execution{}
	u.into(e, append([]string{"exec", "status", id}, flags...)...)
	return e
}

func (u user) await(id, state string) *skerryv1.Execution {
	u.t.Helper()
	e := u.status(id, "--wait", "5m")
	if e.State != state {
		u.t.Fatalf("want the state %s: %v", state, e)
	}
	return e
}

func (u user) log(id string) string {
	u.t.Helper()
	return u.skerry("exec", "logs", "--stream", "stdout", id)
}

// awaitLine waits until the first ranks have printed a line. They must keep running.
func (u user) awaitLine(id string, nodes int, line string) {
	u.t.Helper()
	ended := func(r *skerryv1.Rank) bool { return int(r.Rank) < nodes && skerryv1.Terminal(r.State) }
	waittest.Until(u.t, fmt.Sprintf("%q from %d ranks of %s", line, nodes, id), func() bool {
		if e := u.status(id); skerryv1.Terminal(e.State) || slices.ContainsFunc(e.Ranks, ended) {
			u.t.Fatalf("a rank has ended: %v\n%s", e, u.log(id))
		}
		return strings.Count(u.log(id), "] "+line+"\n") == nodes
	})
}

// waitFor is a shell command that ends when release is called with the same name.
func waitFor(name string) string { return "until [ -e /data/shared/" + name + " ]; do sleep 0.1; done" }

func (u user) release(name string) {
	u.t.Helper()
	noError(u.t, os.WriteFile(filepath.Join(u.volume, name), nil, 0o644))
}

func (u user) leases(runners ...string) (all []*skerryv1.DeviceLease) {
	u.t.Helper()
	for _, runner := range runners {
		var list skerryv1.ListDevicesResponse
		u.into(&list, "npu", "leases", "--runner", runner)
		for _, d := range list.Devices {
			all = append(all, d.Lease)
		}
	}
	return all
}

func (u user) awaitFreeChips(runners ...string) {
	u.t.Helper()
	waittest.Until(u.t, "free chips", func() bool { return len(u.leases(runners...)) == 0 })
}

// console signs in and returns a page.
func (u user) console(page string) string {
	u.t.Helper()
	jar, err := cookiejar.New(nil)
	noError(u.t, err)
	browser := http.Client{Transport: u.agents.client.Transport, Jar: jar}
	res, err := browser.PostForm(u.Endpoint+"/ui/login", url.Values{"token": {u.token}, "next": {"/ui/" + page}})
	noError(u.t, err)
	defer func() { _ = res.Body.Close() }()
	html, err := io.ReadAll(res.Body)
	noError(u.t, err)
	return string(html)
}

func (u user) wantAll(text string, parts ...string) {
	u.t.Helper()
	for _, part := range parts {
		if !strings.Contains(text, part) {
			u.t.Errorf("no %q in:\n%s", part, text)
		}
	}
}
