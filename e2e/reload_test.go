package e2e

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

	"skerry.internal/internal/suitetest"
	skerryv1 "skerry.internal/proto/skerry/v1"
	"skerry.internal/sandbox/sandboxtest"
)

func wantTexts(t *testing.T, got string, wants ...string) {
	t.Helper()
	for _, want := range wants {
		if !strings.Contains(got, want) {
			t.Errorf("%q is missing from:\n%s", want, got)
		}
	}
}

func TestReloadRunner(t *testing.T) {
	t.Parallel()
	address, volume := page(t), t.TempDir()
	if err := os.Chmod(volume, 0o755); err != nil {
		t.Fatal(err)
	}
	policy := func(name string) string {
		return fmt.Sprintf("network: {policies: {%s: {allow: [%q], public: true}}}\n", name, address)
	}
	file := writeFile(t, filepath.Join(t.TempDir(), "runnerd.yaml"), policy("old")+"limits: {open_files: 500, tmp_bytes: 8MiB, workspace_bytes: 1MiB}\n")
	d := newDevWith(t, []string{"--runner-config", file})
	c := d.admin()
	const limits = "echo $(ulimit -n) $(df -k --output=size /tmp | tail -1); "
	running := c.start(t, "echo started; until [ -e stop ]; do sleep 0.05; done; "+limits+fetch(address), &skerryv1.RunOptions{Network: "old", Concurrent: new(true)})
	d.eventually("the command runs", func() bool { return c.log(t, running.Id, "stdout") != "" })
	ann, token := d.agent("ann")
	asAnn := []string{"SKERRY_TOKEN=" + token}
	wantTexts(t, d.command(asAnn, "sh", "head -c 2M /dev/zero > big"), "quota")
	wantTexts(t, d.command(asAnn, "daemon", "reload", "--all"), "PERMISSION_DENIED")
	d.eventually("a sandbox is prepared", func() bool { return !strings.Contains(d.metrics(), "skerry_runner_prepared_sandboxes 0\n") })

	good := policy("new") + fmt.Sprintf("volumes: {sets: {path: %q, projects: ['*']}}\n", volume) + "max_timeout: 2h\nslots: 3\nlog: {level: warn}\n"
	writeFile(t, file, good+"limits: {open_files: 600, tmp_bytes: 16MiB}\n")
	if err := d.cmd.Process.Signal(syscall.SIGHUP); err != nil {
		t.Fatal(err)
	}
	d.said(`configuration reloaded.*restart_required=\[slots\]`)
	checkNew := func() {
		t.Helper()
		ann.write(t, "more", "x")
		wantTexts(t, d.command(asAnn, "sh", limits), "600 16384")
		wantTexts(t, d.command(asAnn, "sh", "--network", "new", "--volume", "sets", "ls /data; "+fetch(address)), "sets\nthe page")
		wantTexts(t, d.command(asAnn, "sh", "--network", "old", "true"), "use one of: none, new")
		wantTexts(t, d.command(asAnn, "sh", "--timeout", "3h", "true"), "--timeout: over the limit of 2h")
		wantTexts(t, d.metrics(), "skerry_config_restart_required_keys 1\n")
	}
	d.eventually("the coordinator knows the volume", func() bool { return strings.Contains(d.command(asAnn, "volume", "list"), "/data/sets") })
	checkNew()
	wantTexts(t, d.command(nil, "daemon", "list", "local"), "applied log.level, max_timeout, limits.open_files", "restart to apply slots")
	c.write(t, "stop", "")
	c.wait(t, running.Id)
	wantTexts(t, c.log(t, running.Id, "stdout"), "500 8192\nthe page")

	for text, why := range map[string]string{
		"limits: {open_files: 700}\nvolums: {}\n":                                        "volums",
		"limits: {open_files: 700}\nnetwork: {default: x}\n":                             "network.default",
		"limits: {open_files: 2}\n":                                                      "a sandbox does not start",
		"data_dir: /elsewhere\nvolumes: {all: {path: " + d.dir + ", projects: ['*']}}\n": "overlaps data_dir",
	} {
		writeFile(t, file, text)
		wantTexts(t, d.command(nil, "daemon", "reload", "--all"), "rejected: ", why)
	}
	wantTexts(t, d.metrics(), "skerry_config_last_reload_successful 0\n")
	checkNew()
	wantTexts(t, d.command(nil, "daemon", "reload", "absent"), "NOT_FOUND", "skerry daemon list")

	writeFile(t, file, "log: {level: warn}\n")
	wantTexts(t, d.command(nil, "daemon", "reload", "--json", "runner/"), `"applied":[`)
	wantTexts(t, d.metrics(), "skerry_config_last_reload_successful 1\n", "skerry_config_restart_required_keys 0\n")
	if strings.Contains(d.log.String(), `level=INFO msg="configuration reloaded"`) {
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
		writeFile(t, path, string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: cert}))+string(pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: secret})))
	}
}

// The runner can connect only after both daemons have read the new certificate.
func TestReloadCertificates(t *testing.T) {
	t.Parallel()
	sandboxtest.RequireBwrap(t)
	dir, address, cache := t.TempDir(), suitetest.FreeAddress(t), suitetest.FreeAddress(t)
	in := func(name string) string { return filepath.Join(dir, name) }
	start := func(program, yaml string) *dev {
		file := writeFile(t, in(program+".yaml"), fmt.Sprintf("metrics_listen: ''\ndata_dir: %q\n%s", in(program), yaml))
		d := &dev{t: t, dir: dir, cmd: exec.Command(filepath.Join(binDir, program), "--config", file)}
		d.cmd.Stderr = &d.log
		if err := d.cmd.Start(); err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { d.kill(); d.removeData(in(program)) })
		return d
	}
	hangUp := func(d *dev, want string) {
		t.Helper()
		if err := d.cmd.Process.Signal(syscall.SIGHUP); err != nil {
			t.Fatal(err)
		}
		d.said(want)
	}
	writeSelfSigned(t, in("server.pem"), in("client.pem"))
	writeSelfSigned(t, in("runner.pem"))
	head := start("coordinator", fmt.Sprintf("listen: %s\ntls: {cert_file: %[2]q, key_file: %[2]q}\n", address, in("server.pem")))
	head.said("msg=serving")
	token, err := os.ReadFile(in("coordinator/admin.token"))
	if err != nil {
		t.Fatal(err)
	}
	admin := []string{"SKERRY_ENDPOINT=https://" + address, "SKERRY_TOKEN=" + strings.TrimSpace(string(token)), "SKERRY_CA_FILE=" + in("client.pem")}
	writeFile(t, in("token"), head.command(admin, "token", "create", "--runner", "r1"))
	if err := os.Chmod(in("token"), 0o600); err != nil {
		t.Fatal(err)
	}
	runner := start("runnerd", fmt.Sprintf("name: r1\ncoordinators: [https://%s]\ntoken_file: %q\ntls: {ca_file: %q}\n", address, in("token"), in("runner.pem"))+
		fmt.Sprintf("reapi: {listen: %q, token_file: %q, cert_file: %[3]q, key_file: %[3]q}\n", cache, in("token"), in("runner.pem")))
	runner.said("x509")

	writeFile(t, in("server.pem"), "half written")
	hangUp(head, "reload rejected.*tls.cert_file")
	wantTexts(t, head.command(admin, "daemon", "list"), "rejected: tls.cert_file") // over the old certificate

	writeSelfSigned(t, in("server.pem"), in("client.pem"), in("runner.pem"))
	hangUp(head, "configuration reloaded")
	hangUp(runner, "configuration reloaded")
	runner.eventually("the runner connects", func() bool { return head.command(admin, "sh", "echo hello") == "hello" })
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
