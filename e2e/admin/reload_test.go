package admin

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"skerry.internal/e2e/internal/devtest"
	"skerry.internal/internal/testkit/suitetest"
	skerryv1 "skerry.internal/proto/skerry/v1"
	"skerry.internal/sandbox/sandboxtest"
)

func TestReloadRunner(t *testing.T) {
	t.Parallel()
	address, volume := devtest.Page(t), t.TempDir()
	if err := os.Chmod(volume, 0o755); err != nil {
		t.Fatal(err)
	}
	policy := func(name string) string {
		return fmt.Sprintf("network: {policies: {%s: {allow: [%q], public: true}}}\n", name, address)
	}
	file := devtest.WriteFile(t, filepath.Join(t.TempDir(), "runnerd.yaml"), policy("old")+"limits: {open_files: 500, tmp_bytes: 8MiB, workspace_bytes: 1MiB}\n")
	d := devtest.NewWith(t, []string{"--runner-config", file})
	c := d.Admin()
	const limits = "echo $(ulimit -n) $(df -k --output=size /tmp | tail -1); "
	running := c.Start(t, "echo started; until [ -e stop ]; do sleep 0.05; done; "+limits+devtest.Fetch(address), &skerryv1.RunOptions{Network: "old", Concurrent: new(true)})
	d.Eventually("the command runs", func() bool { return c.Log(t, running.Id, "stdout") != "" })
	ann, token := d.Agent("ann")
	asAnn := []string{"SKERRY_TOKEN=" + token}
	devtest.WantTexts(t, d.Command(asAnn, "sh", "head -c 2M /dev/zero > big"), "quota")
	devtest.WantTexts(t, d.Command(asAnn, "daemon", "reload", "--all"), "PERMISSION_DENIED")
	d.Eventually("a sandbox is prepared", func() bool { return !strings.Contains(d.Metrics(), "skerry_runner_prepared_sandboxes 0\n") })

	good := policy("new") + fmt.Sprintf("volumes: {sets: {path: %q, projects: ['*']}}\n", volume) + "max_timeout: 2h\nslots: 3\nlog: {level: warn}\n"
	devtest.WriteFile(t, file, good+"limits: {open_files: 600, tmp_bytes: 16MiB}\n")
	if err := d.Cmd.Process.Signal(syscall.SIGHUP); err != nil {
		t.Fatal(err)
	}
	d.Said(`configuration reloaded.*restart_required=\[slots\]`)
	checkNew := func() {
		t.Helper()
		ann.Write(t, "more", "x")
		devtest.WantTexts(t, d.Command(asAnn, "sh", limits), "600 16384")
		devtest.WantTexts(t, d.Command(asAnn, "sh", "--network", "new", "--volume", "sets", "ls /data; "+devtest.Fetch(address)), "sets\nthe page")
		devtest.WantTexts(t, d.Command(asAnn, "sh", "--network", "old", "true"), "use one of: none, new")
		devtest.WantTexts(t, d.Command(asAnn, "sh", "--timeout", "3h", "true"), "--timeout: over the limit of 2h")
		devtest.WantTexts(t, d.Metrics(), "skerry_config_restart_required_keys 1\n")
	}
	d.Eventually("the coordinator knows the volume", func() bool { return strings.Contains(d.Command(asAnn, "volume", "list"), "/data/sets") })
	checkNew()
	devtest.WantTexts(t, d.Command(nil, "daemon", "list", "local"), "applied log.level, max_timeout, limits.open_files", "restart to apply slots")
	c.Write(t, "stop", "")
	c.Wait(t, running.Id)
	devtest.WantTexts(t, c.Log(t, running.Id, "stdout"), "500 8192\nthe page")

	for text, why := range map[string]string{
		"limits: {open_files: 700}\nvolums: {}\n":                                        "volums",
		"limits: {open_files: 700}\nnetwork: {default: x}\n":                             "network.default",
		"limits: {open_files: 2}\n":                                                      "a sandbox does not start",
		"data_dir: /elsewhere\nvolumes: {all: {path: " + d.Dir + ", projects: ['*']}}\n": "overlaps data_dir",
	} {
		devtest.WriteFile(t, file, text)
		devtest.WantTexts(t, d.Command(nil, "daemon", "reload", "--all"), "rejected: ", why)
	}
	devtest.WantTexts(t, d.Metrics(), "skerry_config_last_reload_successful 0\n")
	checkNew()
	devtest.WantTexts(t, d.Command(nil, "daemon", "reload", "absent"), "NOT_FOUND", "skerry daemon list")

	devtest.WriteFile(t, file, "log: {level: warn}\n")
	devtest.WantTexts(t, d.Command(nil, "daemon", "reload", "--json", "runner/"), `"applied":[`)
	devtest.WantTexts(t, d.Metrics(), "skerry_config_last_reload_successful 1\n", "skerry_config_restart_required_keys 0\n")
	if strings.Contains(d.Log.String(), `level=INFO msg="configuration reloaded"`) {
		t.Error("the new log level is not in effect")
	}
}

// writeSelfSigned writes a new certificate for 127.0.0.1 with its key.
func writeSelfSigned(t *testing.T, paths ...string) {
	t.Helper()
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		t.Fatal(err)
	}
	template := &x509.Certificate{NotAfter: time.Now().Add(time.Hour), IPAddresses: []net.IP{net.IPv4(127, 0, 0, 1)}}
	cert, err := x509.CreateCertificate(rand.Reader, template, template, key.Public(), key)
	if err != nil {
		t.Fatal(err)
	}
	secret, err := x509.MarshalPKCS8PrivateKey(key)
	if err != nil {
		t.Fatal(err)
	}
	for _, path := range paths {
		devtest.WriteFile(t, path, string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: cert}))+string(pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: secret})))
	}
}

// The runner can connect only after both daemons have read the new certificate.
func TestReloadCertificates(t *testing.T) {
	t.Parallel()
	sandboxtest.RequireBwrap(t)
	dir, address, cache := t.TempDir(), suitetest.FreeAddress(t), suitetest.FreeAddress(t)
	in := func(name string) string { return filepath.Join(dir, name) }
	start := func(program, yaml string) *devtest.Dev {
		file := devtest.WriteFile(t, in(program+".yaml"), fmt.Sprintf("metrics_listen: ''\ndata_dir: %q\n%s", in(program), yaml))
		d := &devtest.Dev{T: t, Dir: dir, Cmd: exec.Command(filepath.Join(devtest.BinDir, program), "--config", file)}
		d.Cmd.Stderr = &d.Log
		if err := d.Cmd.Start(); err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { d.Kill(); d.RemoveData(in(program)) })
		return d
	}
	hangUp := func(d *devtest.Dev, want string) {
		t.Helper()
		if err := d.Cmd.Process.Signal(syscall.SIGHUP); err != nil {
			t.Fatal(err)
		}
		d.Said(want)
	}
	writeSelfSigned(t, in("server.pem"), in("client.pem"))
	writeSelfSigned(t, in("runner.pem"))
	head := start("coordinator", fmt.Sprintf("listen: %s\ntls: {cert_file: %[2]q, key_file: %[2]q}\n", address, in("server.pem")))
	head.Said("msg=serving")
	token, err := os.ReadFile(in("coordinator/admin.token"))
	if err != nil {
		t.Fatal(err)
	}
	admin := []string{"SKERRY_ENDPOINT=https://" + address, "SKERRY_TOKEN=" + strings.TrimSpace(string(token)), "SKERRY_CA_FILE=" + in("client.pem")}
	devtest.WriteFile(t, in("token"), head.Command(admin, "token", "create", "--runner", "r1"))
	if err := os.Chmod(in("token"), 0o600); err != nil {
		t.Fatal(err)
	}
	runner := start("runnerd", fmt.Sprintf("name: r1\ncoordinators: [https://%s]\ntoken_file: %q\ntls: {ca_file: %q}\n", address, in("token"), in("runner.pem"))+
		fmt.Sprintf("reapi: {listen: %q, token_file: %q, cert_file: %[3]q, key_file: %[3]q}\n", cache, in("token"), in("runner.pem")))
	runner.Said("x509")

	devtest.WriteFile(t, in("server.pem"), "half written")
	hangUp(head, "reload rejected.*tls.cert_file")
	devtest.WantTexts(t, head.Command(admin, "daemon", "list"), "rejected: tls.cert_file") // over the old certificate

	writeSelfSigned(t, in("server.pem"), in("client.pem"), in("runner.pem"))
	hangUp(head, "configuration reloaded")
	hangUp(runner, "configuration reloaded")
	runner.Eventually("the runner connects", func() bool { return head.Command(admin, "sh", "echo hello") == "hello" })
	roots := x509.NewCertPool()
	if text, err := os.ReadFile(in("client.pem")); err != nil || !roots.AppendCertsFromPEM(text) {
		t.Fatal(err)
	}
	conn, err := tls.Dial("tcp", cache, &tls.Config{RootCAs: roots, NextProtos: []string{"h2"}})
	if err != nil {
		t.Fatalf("the remote cache: %v", err)
	}
	conn.Close()
}
