package devtest

import (
	"bytes"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"math/big"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"skerry.internal/internal/testkit/suitetest"
	"skerry.internal/internal/testkit/waittest"
	"skerry.internal/sandbox/sandboxtest"
)

// Certificate writes a self-signed certificate for 127.0.0.1.
func Certificate(t *testing.T, dir string) (certFile, keyFile string) {
	t.Helper()
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		t.Fatal(err)
	}
	template := &x509.Certificate{SerialNumber: big.NewInt(1), Subject: pkix.Name{CommonName: "test"}, NotBefore: time.Now().Add(-time.Hour),
		NotAfter: time.Now().Add(time.Hour), IsCA: true, BasicConstraintsValid: true, IPAddresses: []net.IP{net.IPv4(127, 0, 0, 1)}}
	der, err := x509.CreateCertificate(rand.Reader, template, template, &key.PublicKey, key)
	if err != nil {
		t.Fatal(err)
	}
	keyDER, err := x509.MarshalPKCS8PrivateKey(key)
	if err != nil {
		t.Fatal(err)
	}
	certFile, keyFile = filepath.Join(dir, "tls.crt"), filepath.Join(dir, "tls.key")
	for file, block := range map[string]*pem.Block{certFile: {Type: "CERTIFICATE", Bytes: der}, keyFile: {Type: "PRIVATE KEY", Bytes: keyDER}} {
		if err := os.WriteFile(file, pem.EncodeToMemory(block), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	return certFile, keyFile
}

// FreePort gives an address that stays free while its server is away: it is
// below the ports that the kernel gives to connections, which other tests make.
func FreePort(t *testing.T) string { return suitetest.FreeAddress(t) }

// toleratesSlowDisk keeps a cluster's leader in office while the writes of other tests stall its log.
const toleratesSlowDisk = "SKERRY_COORDINATOR_RAFT_STALL_TIMEOUT=1h"

// Process is a daemon under test.
type Process struct {
	T    *testing.T
	Name string
	Args []string
	Log  Output
	Cmd  *exec.Cmd
	// Wrapper is a command that executes the daemon.
	Wrapper []string

	// gated and env are set under a condition.
	gated *gatedApart
	env   []string
}

func (p *Process) Start() {
	p.T.Helper()
	sandboxtest.RequireBwrap(p.T)
	defer p.gated.holdGate()()
	argv := slices.Concat(p.Wrapper, []string{filepath.Join(BinDir, p.Name)}, p.Args)
	p.Cmd = exec.Command(argv[0], argv[1:]...)
	p.Cmd.Env = slices.Concat(os.Environ(), []string{toleratesSlowDisk}, p.env)
	p.Cmd.Stderr = &p.Log
	if err := p.Cmd.Start(); err != nil {
		p.T.Fatal(err)
	}
	p.gated.started(p)
}

// relaunch repeats the last start, which the test may have made itself.
func (p *Process) relaunch() error {
	last := p.Cmd
	p.Cmd = &exec.Cmd{Path: last.Path, Args: last.Args, Env: last.Env, Dir: last.Dir, SysProcAttr: last.SysProcAttr, Stderr: last.Stderr}
	return p.Cmd.Start()
}

func (p *Process) Kill() { p.End(syscall.SIGKILL) }

// End sends a signal, and waits until the daemon has exited.
func (p *Process) End(signal syscall.Signal) {
	defer p.gated.holdGate()()
	_ = p.Cmd.Process.Signal(signal)
	_ = p.Cmd.Wait()
	p.gated.ended(p)
}

// running is false for a daemon that has exited, or that SIGSTOP has suspended.
func running(cmd *exec.Cmd) bool {
	return cmd != nil && !waittest.Exited(cmd.Process) && !waittest.Suspended(cmd.Process)
}

// removeData removes the directory of killed daemons, and ends the supervisors in it.
func removeData(dir string) error {
	killSupervisors(dir)
	err := os.RemoveAll(dir)
	killSupervisors(dir) // one that was still starting may have entered the directory meanwhile
	return err
}

// killSupervisors kills the supervisors whose working directory is below a test's data directory.
// They outlive their daemon by design. The signal goes to each one's process group, because
// bubblewrap's child waits for ever if its parent dies early in the set-up.
func killSupervisors(dir string) {
	processes, _ := filepath.Glob("/proc/[0-9]*") // the pattern is valid
	for _, process := range processes {
		if cwd, err := os.Readlink(process + "/cwd"); err != nil || !strings.HasPrefix(cwd, dir+"/") {
			continue
		}
		argv, _ := os.ReadFile(process + "/cmdline")
		if pid, err := strconv.Atoi(filepath.Base(process)); err == nil && bytes.Contains(argv, []byte("\x00supervise\x00")) {
			_ = syscall.Kill(-pid, syscall.SIGKILL)
		}
	}
}

func WriteFile(t *testing.T, path, text string) string {
	t.Helper()
	if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	return path
}

// Output is what a daemon has said so far; it is read while more comes.
type Output struct {
	mu sync.Mutex
	b  bytes.Buffer
}

func (o *Output) Write(b []byte) (int, error) {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.b.Write(b)
}

func (o *Output) String() string {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.b.String()
}
