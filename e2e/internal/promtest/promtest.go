// Package promtest runs a real Prometheus with the shipped configuration and rules.
package promtest

import (
	"bytes"
	"context"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
	"testing"
	"time"

	"connectrpc.com/connect"

	"skerry.internal/e2e/internal/devtest"
	"skerry.internal/internal/api/tokenrole"
	"skerry.internal/internal/testkit/suitetest"
	"skerry.internal/internal/testkit/waittest"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// Shipped is the directory of prometheus.yml, from a package in e2e.
const Shipped = "../../deploy/prometheus"

// Server is a running Prometheus.
type Server struct {
	t   *testing.T
	URL string
}

// Cluster is what an admin fills in.
type Cluster struct {
	Endpoint, Token string
	// Second and Third are the endpoints of further coordinators, or empty.
	Second, Third string
	// CAFile may be empty for a plain endpoint.
	CAFile string
}

// Watch creates a token, and starts a Prometheus that discovers a's daemons.
func Watch(t *testing.T, a *devtest.Apart) *Server {
	t.Helper()
	res, err := a.CA.Tokens.CreateToken(t.Context(), connect.NewRequest(&skerryv1.CreateTokenRequest{Role: tokenrole.Metrics, Subject: "prometheus"}))
	if err != nil {
		t.Fatal(err)
	}
	return Start(t, Cluster{Endpoint: a.Ready.Endpoint, Token: res.Msg.GetSecret()})
}

// Start sets Prometheus up as the manual says, but with intervals of a second.
func Start(t *testing.T, c Cluster) *Server {
	t.Helper()
	dir := t.TempDir()
	if err := os.CopyFS(dir, os.DirFS(Shipped)); err != nil {
		t.Fatal(err)
	}
	file := filepath.Join(dir, "prometheus.yml")
	config := read(t, file)
	if c.Second == "" {
		config = regexp.MustCompile(`.*head[23]:7420.metrics.*\n`).ReplaceAllString(config, "")
	}
	config = strings.NewReplacer("https://head:7420", c.Endpoint, "https://head2:7420", c.Second, "https://head3:7420", c.Third, "15s", "1s").Replace(config)
	if c.CAFile == "" {
		config = strings.Replace(config, "ca_file: cluster-ca.crt", "", 1)
	} else {
		devtest.WriteFile(t, filepath.Join(dir, "cluster-ca.crt"), read(t, c.CAFile))
	}
	devtest.WriteFile(t, filepath.Join(dir, "skerry.token"), c.Token+"\n")
	return Run(t, devtest.WriteFile(t, file, config))
}

func read(t *testing.T, path string) string {
	t.Helper()
	text, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	return string(text)
}

// Run starts Prometheus with a configuration file, and waits until it is ready.
func Run(t *testing.T, file string) *Server {
	t.Helper()
	program, err := exec.LookPath("prometheus")
	suitetest.Require(t, "prometheus, which make setup installs", err)
	address := suitetest.FreeAddress(t)
	ctx, cancel := context.WithCancel(context.Background())
	cmd := exec.CommandContext(ctx, program, "--config.file="+file, "--storage.tsdb.path="+t.TempDir(), "--web.listen-address="+address, "--log.level=warn")
	cmd.Cancel = func() error { return cmd.Process.Signal(syscall.SIGTERM) }
	var log bytes.Buffer
	cmd.Stdout, cmd.Stderr, cmd.WaitDelay = &log, &log, 10*time.Second
	if err := cmd.Start(); err != nil {
		cancel()
		t.Fatal(err)
	}
	t.Cleanup(func() {
		cancel()
		_ = cmd.Wait() // ended by a signal
		if t.Failed() {
			t.Logf("--- prometheus\n%s", log.String())
		}
	})
	s := &Server{t, "http://" + address}
	waittest.Until(t, "prometheus", func() bool {
		res, err := http.Get(s.URL + "/-/ready")
		if err != nil {
			return false
		}
		defer func() { _ = res.Body.Close() }()
		return res.StatusCode == http.StatusOK
	})
	return s
}
