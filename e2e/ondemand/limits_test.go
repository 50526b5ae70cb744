package ondemand

import (
	"bytes"
	"compress/gzip"
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"

	"skerry.internal/e2e/internal/coldtest"
	"skerry.internal/e2e/internal/devtest"
	"skerry.internal/e2e/internal/dockertest"
	"skerry.internal/internal/api/ending"
	"skerry.internal/internal/testkit/waittest"
	skerryv1 "skerry.internal/proto/skerry/v1"
	rpc "skerry.internal/proto/skerry/v1/skerryv1connect"
)

// The borrower's daemon may have so many descriptors, and bytes of memory.
const maxDescriptors, maxMemory = 512, 512 << 20

// crowdedSite has a second agent, whose work must continue whatever ann does.
type crowdedSite struct {
	*site

	bob devtest.Machines
}

//skerry:test needs=docker
func TestI10NoAgentUsesUpTheDaemon(t *testing.T) {
	t.Parallel()
	const smallImages = "images: {max_bytes: 64M}"
	confine := limitMemory(t, maxMemory)
	s := crowdedSite{site: siteOf(coldtest.Start(t, coldtest.Root, smallImages, smallImages).Apart)}
	s.Nodes[borrower].Wrapper = []string{"prlimit", fmt.Sprint("--nofile=", maxDescriptors)}
	s.RestartAfter(borrower, "")
	confine(s.Nodes[borrower].Cmd.Process.Pid)
	s.owner.Upload(lender, s.image, dataImage(t))
	s.bob = s.MachinesOf(t, "bob")
	s.hangReads(t)
	s.parseLongConstraints(t)
	s.importLargeArchive(t)
	s.fillTunnels(t)
}

func (s crowdedSite) wantBobServed(t *testing.T) {
	t.Helper()
	s.bob.Client().Prints(t, nil, "echo alive", "alive\n")
}

func (s crowdedSite) descriptors(t *testing.T) int {
	open, err := os.ReadDir(fmt.Sprintf("/proc/%d/fd", s.Nodes[borrower].Cmd.Process.Pid))
	if err != nil {
		t.Fatal(err)
	}
	return len(open)
}

// startReaders starts readers whose requests the kernel does not merge, and returns when each waits or has ended.
const startReaders = `readers() {
	for i in $(seq $1); do dd if=/data/$((i % 10)) iflag=direct bs=4k count=1 >/dev/null 2>&1 & done
	for pid in $(jobs -p); do until grep -qs /data/ <(ls -l /proc/$pid/fd 2>&1) || ! kill -0 $pid; do :; done; done
}; `

func (s crowdedSite) hangReads(t *testing.T) {
	x, second := s.startCold(borrower), s.startCold(borrower)
	s.wantBobServed(t)
	before, source := s.descriptors(t), s.Nodes[lender].Cmd.Process
	waittest.Freeze(t, source.Pid)
	x.Prints(startReaders+"for round in $(seq 10); do readers 60; kill -9 $(jobs -p); wait; done 2>/dev/null; echo killed", "killed\n")
	s.wantBobServed(t)
	s.Eventually("the killed readers hold nothing", func() bool { return s.descriptors(t) < before+25 })

	var waiting []string
	for _, in := range []devtest.Machine{x, second} {
		id := s.owner.Start(t, startReaders+`readers 80; echo waiting >&2; for pid in $(jobs -p); do wait $pid || exit; done; `+read(0), in.Options()).Id
		s.Eventually("the readers wait", func() bool { return s.owner.Log(t, id, "stderr") != "" })
		waiting = append(waiting, id)
	}
	s.wantBobServed(t)
	s.Eventually("the family holds only its part", func() bool { return s.descriptors(t) < before+25+maxDescriptors/8 })
	if err := source.Signal(syscall.SIGCONT); err != nil {
		t.Fatal(err)
	}
	for _, id := range waiting {
		s.wantOutput(id, sum(0))
	}
	s.Up(lender)
}

func (s crowdedSite) parseLongConstraints(t *testing.T) {
	const entry = "[[package]]\nname = '%s'\nversion = '%d'\n"
	lock := fmt.Sprintf(entry, "a", 1) + "dependencies.b = ["
	for minor := range 10 {
		lock += fmt.Sprintf("{version = '%s0', python = '3.%d'},", strings.Repeat("0|", 990), minor)
	}
	lock += "]\n"
	for version := range 800 {
		lock += fmt.Sprintf(entry, "b", 1+version)
	}
	ann := s.ann.Client()
	ann.Write(t, "poetry.lock", lock+"[metadata]\nlock-version = '2.0'\npython-versions = '*'\ncontent-hash = 'a'\n")
	ann.Write(t, "pyproject.toml", "[tool.poetry.dependencies]\na = '*'\n")
	s.bob.Client().Write(t, "poetry.lock", "[[package]]\nname = 'a'\nversion = '1'\n[metadata]\nlock-version = '9'\npython-versions = '*'\ncontent-hash = 'a'\n")
	var calls sync.WaitGroup
	for token, want := range map[string]string{s.ann.Token: "million steps", s.bob.Token: "is not supported"} {
		calls.Go(func() {
			if _, text := s.Post(rpc.EnvironmentServiceCreateEnvironmentProcedure, token, `{"name":"e","file":"poetry.lock"}`); !strings.Contains(text, want) {
				t.Errorf("want %q: %.300s", want, text)
			}
		})
	}
	s.wantBobServed(t)
	calls.Wait()
}

// importLargeArchive gives the listener less space than the archive has, but more than images.max_bytes.
func (s crowdedSite) importLargeArchive(t *testing.T) {
	var member bytes.Buffer
	z := gzip.NewWriter(&member)
	if _, err := z.Write(make([]byte, 1<<20)); err != nil || z.Close() != nil {
		t.Fatal(err)
	}
	temp := t.TempDir()
	devtest.MountTmpfs(t, temp, "80m")
	env := dockertest.Listen(t, []string{"SKERRY_ENDPOINT=" + s.Ready.Endpoint, "SKERRY_TOKEN=" + s.ann.Token, "TMPDIR=" + temp}).Env
	host := env[slices.IndexFunc(env, func(v string) bool { return strings.HasPrefix(v, "DOCKER_HOST=") })]
	client := http.Client{Transport: &http.Transport{DisableKeepAlives: true, DialContext: func(context.Context, string, string) (net.Conn, error) {
		return net.Dial("unix", strings.TrimPrefix(host, "DOCKER_HOST=unix://"))
	}}}
	res, err := client.Post("http://docker/images/create?fromSrc=-", "application/x-tar", bytes.NewReader(bytes.Repeat(member.Bytes(), 512)))
	if err != nil {
		t.Fatal(err)
	}
	defer res.Body.Close()
	if text, _ := io.ReadAll(res.Body); res.StatusCode == http.StatusOK || !strings.Contains(string(text), "images.max_bytes") {
		t.Errorf("%s: %.300s", res.Status, text)
	}
	s.wantBobServed(t)
}

func (s crowdedSite) fillTunnels(t *testing.T) {
	// stream opens connections that stay, and prints how many got a response.
	stream := func(agent string, connections int) (devtest.Machine, string) {
		token := devtest.OperateJSON[skerryv1.CreateTokenResponse](s.Apart, "token", "create", "--agent", agent, "--permission", "host-ports").Secret
		m := s.Machines(t, token)
		x := m.Start(&skerryv1.InstanceSpec{})
		client := &devtest.Process{T: t, Name: "skerry", Args: []string{"port-forward", x.ID, devtest.StartGateway(t).Port + ":8000", "--reverse"},
			Wrapper: []string{"env", "HOME=" + s.Dir, "SKERRY_ENDPOINT=" + s.Ready.Endpoint, "SKERRY_TOKEN=" + token}}
		client.Start()
		t.Cleanup(client.Kill)
		s.UntilStarted(client.Cmd, "the port is open", func() bool { return strings.Contains(client.Log.String(), "forwarding ") })
		return x, m.Client().Wait(t, m.Client().Start(t, fmt.Sprintf(`trap '' PIPE; served=0; for i in $(seq %d); do
			exec {fd}<>/dev/tcp/127.0.0.1/8000 && printf 'GET /stream HTTP/1.0\r\n\r\n' >&$fd && read -r -u $fd && served=$((served + 1))
		done 2>/dev/null; tail -f /dev/null >/dev/null 2>&1 & echo $served`, connections), x.Options()).Id).Stdout.GetText()
	}
	// The first instance gets its own 4 connections, and seven eighths of the runner's 128.
	for _, want := range []string{"116\n", "4\n", "4\n"} {
		x, served := stream("ann", 250)
		if served != want {
			t.Errorf("%q of ann's connections were served, want %q", served, want)
		}
		wantFault(x, ending.NoCapacity)
	}
	s.wantBobServed(t)
	x, served := stream("bob", 10)
	if served != "10\n" {
		t.Errorf("%q of bob's connections were served", served)
	}
	wantFault(x, "")
}
