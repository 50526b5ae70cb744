//go:build bench

package instances

import (
	"cmp"
	"fmt"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"skerry.internal/client"
	"skerry.internal/e2e/internal/devtest"
	"skerry.internal/e2e/internal/imagefamily"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// The addresses are in the test's own network namespace. They are fixed, because kept data contains them.
const (
	sourceAddress   = "10.213.78.1"
	coldAPI         = sourceAddress + ":7420"
	sourcePeer      = sourceAddress + ":7430"
	sourceMetrics   = "127.0.0.1:7431"
	coldRegistry    = "127.0.0.1:5000"
	firstReaderPort = 7500
	sourceRunner    = "source"
)

// coldSite is a coordinator and a storage runner that has the images. Both run as root.
type coldSite struct {
	programs string // a directory that every user can reach
	admin    client.Config
	api      *client.Client
}

func newColdSite(b imageBench) *coldSite {
	scratch, err := os.MkdirTemp(*imageWorkDir, "skerry-")
	b.check(err)
	b.t.Cleanup(func() { os.RemoveAll(scratch) })
	v := benchVolume{b, cmp.Or(*keepSource, scratch)}
	b.asRoot(`cd "$0"; chmod 755 "$1"; install -t "$1" skerry coordinator runnerd runnerd-shim runnerd-tools
		mkdir -p "$2"; ip address add "$3" dev lo`, devtest.BinDir, scratch, v.dir, sourceAddress)
	s := &coldSite{programs: scratch, admin: client.Config{Endpoint: "https://" + coldAPI, CAFile: v.path("head/tls/identity.pem")}}
	head := s.daemon(v, nil, "coordinator", "head", fmt.Sprintf("metrics_listen: \"\"\ntls: {cluster: true, names: [%s]}\nlisten: %s", sourceAddress, coldAPI))
	head.UntilStarted(head.Cmd, "the coordinator responds", func() bool {
		token, _ := os.ReadFile(v.path("head/admin.token"))
		s.admin.Token = strings.TrimSpace(string(token))
		_, err := s.skerry(s.admin.Token, "runner", "list")
		return err == nil
	})
	s.api, err = client.New(s.admin)
	b.check(err)
	b.t.Cleanup(s.api.Close)
	s.removeReaders(b.t)
	s.startSource(v)
	return s
}

func (s *coldSite) startSource(v benchVolume) {
	listener, err := net.Listen("tcp", coldRegistry)
	v.check(err)
	registry := &http.Server{Handler: v.family.Registry(v.served)}
	go registry.Serve(listener)
	v.t.Cleanup(func() { registry.Close() })
	source := s.join(v, nil, sourceRunner, fmt.Sprintf("storage_only: true\nmetrics_listen: %s\npeer: {listen: %q}\nimages: {allow: [%q], registries: {%q: {plain_http: true}}}",
		sourceMetrics, sourcePeer, coldRegistry+"/*", coldRegistry))
	source.Ready.MetricsURL = "http://" + sourceMetrics + "/metrics"
	last := 0
	if coldWanted("extra") {
		last = *extraGiB
	}
	// A pull keeps its downloads until it ends. One new layer at a time needs half the disk space.
	for extra := range last + 1 {
		_, err := s.skerry(s.admin.Token, "image", "pull", "--runner", sourceRunner, v.reference(imagefamily.Torch(extra)))
		v.check(err)
		v.t.Log("the source has", imagefamily.Torch(extra))
	}
	source.Eventually("background compression ends", func() bool { return !uncompressedBytes.MatchString(source.Metrics()) })
	// This fills the page cache. The store may remove a file meanwhile.
	v.asRoot(`cd "$0"; find . -type f -exec cat {} + >/dev/null || true`, v.path(sourceRunner+"/"+storeDir))
}

func rootCommand(home string, argv []string) *exec.Cmd {
	return benchVolume{dir: home}.command(argv[0], argv[1:]...)
}

func (s *coldSite) skerry(token string, args ...string) (string, error) {
	cmd := rootCommand(s.programs, append([]string{filepath.Join(s.programs, "skerry")}, args...))
	cmd.Env = append(cmd.Env, "SKERRY_ENDPOINT="+s.admin.Endpoint, "SKERRY_TOKEN="+token, "SKERRY_CA_FILE="+s.admin.CAFile)
	return commandOutput(cmd)
}

func (s *coldSite) daemon(v benchVolume, wrapper []string, program, name, config string) *devtest.Dev {
	level := "info"
	if *daemonLogs {
		level = "debug"
	}
	file := v.write(name+".yaml", fmt.Sprintf("data_dir: %s\nlog: {level: %s}\n%s\n", v.path(name), level, config))
	d := &devtest.Dev{T: v.t, Dir: v.path(name), Cmd: rootCommand(v.dir, slices.Concat(wrapper, []string{filepath.Join(s.programs, program), "--config", file}))}
	d.Cmd.Stderr = &d.Log
	v.check(d.Cmd.Start())
	v.t.Cleanup(func() {
		d.Kill()
		if v.t.Failed() || *daemonLogs {
			v.t.Logf("%s said:\n%s", name, d.Log.String())
		}
	})
	return d
}

func (s *coldSite) join(v benchVolume, wrapper []string, name, config string) *devtest.Dev {
	if !slices.ContainsFunc(s.runners(v.t), func(r *skerryv1.Runner) bool { return r.Name == name }) {
		v.write(name+".token", devtest.Succeed(v.t, s.api.Joins.CreateJoinToken, &skerryv1.CreateJoinTokenRequest{Role: "runner", Name: name}).Secret)
	}
	d := s.daemon(v, wrapper, "runnerd", name, fmt.Sprintf("name: %s\ncoordinators: [%s]\njoin_token_file: %s\n%s", name, s.admin.Endpoint, v.path(name+".token"), config))
	d.UntilStarted(d.Cmd, name+" is up", func() bool {
		return slices.ContainsFunc(s.runners(v.t), func(r *skerryv1.Runner) bool { return r.Name == name && r.State == "up" })
	})
	return d
}

func (s *coldSite) runners(t *testing.T) []*skerryv1.Runner {
	return devtest.Succeed(t, s.api.Runners.ListRunners, &skerryv1.ListRunnersRequest{}).Runners
}

// removeReaders leaves the source as the only runner with an image.
func (s *coldSite) removeReaders(t *testing.T) {
	for _, r := range s.runners(t) {
		if r.Name == sourceRunner {
			continue
		}
		if _, err := s.skerry(s.admin.Token, "runner", "remove", "--force", r.Name); err != nil {
			t.Fatal(err)
		}
	}
}

// newAgent returns the token of an agent that has no remembered reads.
func (s *coldSite) newAgent(t *testing.T) string {
	return devtest.Succeed(t, s.api.Tokens.CreateToken, &skerryv1.CreateTokenRequest{Subject: uniqueColdName("agent")}).Secret
}

// uniqueColdName also differs from the names of earlier runs.
func uniqueColdName(kind string) string { return fmt.Sprintf("%s-%x", kind, time.Now().UnixMicro()) }
