//go:build bench

package workspaces

import (
	"crypto/tls"
	"encoding/pem"
	"fmt"
	"io"
	"net"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"skerry.internal/e2e/internal/devtest"
	"skerry.internal/internal/testkit/suitetest"
)

const (
	roundTrip = 20 * time.Millisecond
	// generateProject writes 20,000 files of 100 bytes to 8 KB in 2,000 directories.
	generateProject = `python3 -c 'import os, random
random.seed(1)
for d in range(2000):
    os.makedirs(path := f"p/{d // 20}/{d % 20}")
    for f in range(10):
        with open(f"{path}/f{f}.py", "wb") as out:
            out.write(random.randbytes(random.randrange(100, 8000)))'
printf '__pycache__/\n*.py[cod]\n/build/\n.venv\n*.log\n!keep.log\n' >p/.gitignore`
	// editProject changes 200 files, each in another directory.
	editProject = `for f in p/{0..99}/{0,1}/f%d.py; do echo edited >>$f; done`
)

// TestMeasureSync times skerry file sync and rsync over ssh, each through an encrypted link of 20 ms.
func TestMeasureSync(t *testing.T) {
	d := devtest.New(t)
	c, token := d.Agent("ann")
	dir := t.TempDir()
	endpoint := "https://" + delayed(t, withTLS(t, strings.TrimPrefix(d.Ready.Endpoint, "http://"), dir+"/ca.pem"))
	env := append(d.Env(), "PATH="+devtest.BinDir+":"+os.Getenv("PATH"), "SKERRY_ENDPOINT="+endpoint, "SKERRY_TOKEN="+token, "SKERRY_CA_FILE="+dir+"/ca.pem", "XDG_CACHE_HOME="+dir+"/cache",
		"XDG_CONFIG_HOME="+dir, "GIT_CONFIG_GLOBAL="+os.DevNull, "GIT_CONFIG_NOSYSTEM=1")
	run := func(script, want string) time.Duration {
		cmd := exec.CommandContext(t.Context(), "bash", "-ec", script)
		cmd.Dir, cmd.Env = dir, env
		syscall.Sync()
		start := time.Now()
		if out, err := cmd.CombinedOutput(); err != nil || !strings.Contains(string(out), want) {
			t.Fatalf("%s: %v\n%.2000s", script, err, out)
		}
		return time.Since(start)
	}
	run("mkdir -p /run/sshd near far; ssh-keygen -q -t ed25519 -N '' -f key; "+generateProject+"; cp -a p near; cp -a p far", "")
	rsync := `rsync -a --stats --filter ':- .gitignore' -e 'ssh -F ssh_config' `
	startSSHD(t, dir)
	t.Logf("first copy: %.2f s", run("skerry file sync p :p", "created").Seconds())
	time.Sleep(2 * time.Second) // digests of newer files are not cached
	t.Logf("no change, without cached digests: %.2f s", run("skerry file sync p :p", "20001 unchanged").Seconds())
	t.Logf("ssh alone: %.2f s", run("ssh -F ssh_config far true", "").Seconds())

	for _, way := range []struct{ name, sync, rsync, edited string }{
		{"upload", "p :p", "near/p/ far:" + dir + "/far/p/", "near"},
		{"download", ":p p", "far:" + dir + "/far/p/ near/p/", "far"},
	} {
		var ours, theirs []time.Duration
		for round := range 9 {
			edit := fmt.Sprintf(editProject, round)
			if run("cd "+way.edited+"; "+edit, ""); way.name == "upload" {
				run(edit, "")
			} else {
				c.Sh(t, edit)
			}
			ours = append(ours, run("skerry file sync "+way.sync, " 200 updated"))
			theirs = append(theirs, run(rsync+way.rsync, "regular files transferred: 200\n"))
		}
		slices.Sort(ours)
		slices.Sort(theirs)
		t.Logf("%s, p50 (range): skerry %.3f s (%.3f to %.3f), rsync %.3f s (%.3f to %.3f), ratio %.2f (budget 1.00)", way.name,
			ours[4].Seconds(), ours[0].Seconds(), ours[8].Seconds(), theirs[4].Seconds(), theirs[0].Seconds(), theirs[8].Seconds(), ours[4].Seconds()/theirs[4].Seconds())
	}
	run("diff -r p near/p; diff -r p far/p", "")
}

// startSSHD serves dir's key, and writes dir/ssh_config for the host far.
func startSSHD(t *testing.T, dir string) {
	address := suitetest.FreeAddress(t)
	sshd := exec.Command("/usr/sbin/sshd", "-D", "-f", "/dev/null", "-h", dir+"/key", "-o", "PidFile=none", "-o", "StrictModes=no", "-o", "DisableForwarding=yes",
		"-o", "PasswordAuthentication=no", "-o", "KbdInteractiveAuthentication=no", "-o", "SetEnv=HOME="+dir, "-o", "AuthorizedKeysFile="+dir+"/key.pub", "-o", "ListenAddress="+address)
	if err := sshd.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		sshd.Process.Kill()
		sshd.Wait()
	})
	_, port, _ := net.SplitHostPort(delayed(t, address))
	config := fmt.Sprintf("Host far\n HostName 127.0.0.1\n Port %s\n IdentityFile %s/key\n IdentityAgent none\n UserKnownHostsFile %[2]s/known\n StrictHostKeyChecking accept-new\n BatchMode yes\n", port, dir)
	if err := os.WriteFile(filepath.Join(dir, "ssh_config"), []byte(config), 0o600); err != nil {
		t.Fatal(err)
	}
}

// withTLS returns the address of a TLS proxy, and writes its certificate to caFile.
func withTLS(t *testing.T, to, caFile string) string {
	s := httptest.NewTLSServer(nil) // for its certificate
	s.Close()
	if err := os.WriteFile(caFile, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: s.Certificate().Raw}), 0o600); err != nil {
		t.Fatal(err)
	}
	return proxy(t, to, func(near, far net.Conn) {
		near = tls.Server(near, &tls.Config{Certificates: s.TLS.Certificates, NextProtos: []string{"h2"}})
		go func() {
			io.Copy(near, far)
			near.Close()
		}()
		io.Copy(far, near)
	})
}

// delayed returns the address of a proxy that adds roundTrip to every exchange, and to TCP's handshake.
func delayed(t *testing.T, to string) string {
	return proxy(t, to, func(near, far net.Conn) {
		time.Sleep(roundTrip) // the simulated handshake
		go delay(near, far)
		delay(far, near)
	})
}

func delay(to, from net.Conn) {
	type packet struct {
		data []byte
		due  time.Time
	}
	packets := make(chan packet, 4096)
	go func() {
		defer close(packets)
		for buffer := make([]byte, 256<<10); ; {
			n, err := from.Read(buffer)
			if packets <- (packet{slices.Clone(buffer[:n]), time.Now().Add(roundTrip / 2)}); err != nil {
				return
			}
		}
	}()
	for p := range packets {
		time.Sleep(time.Until(p.due)) // the simulated latency
		to.Write(p.data)
	}
	to.Close()
}

func proxy(t *testing.T, to string, serve func(near, far net.Conn)) string {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { l.Close() })
	go func() {
		for near, err := l.Accept(); err == nil; near, err = l.Accept() {
			go func() {
				defer near.Close()
				if far, err := net.Dial("tcp", to); err == nil {
					defer far.Close()
					serve(near, far)
				}
			}()
		}
	}()
	return l.Addr().String()
}
