package tools

import (
	"bytes"
	"crypto/rand"
	"io"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"testing"

	"skerry.internal/e2e/internal/devtest"
)

// relay forwards connections to an endpoint, and calls midway once one of them has carried 2 MiB to it.
func relay(t *testing.T, endpoint string, midway func()) string {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { listener.Close() })
	midway = sync.OnceFunc(midway)
	forward := func(in net.Conn) {
		defer in.Close()
		out, err := net.Dial("tcp", strings.TrimPrefix(endpoint, "http://"))
		if err != nil {
			return
		}
		defer out.Close()
		go io.Copy(in, out)
		if _, err := io.CopyN(out, in, 2<<20); err == nil {
			midway()
			io.Copy(out, in)
		}
	}
	go func() {
		for in, err := listener.Accept(); err == nil; in, err = listener.Accept() {
			go forward(in)
		}
	}()
	return "http://" + listener.Addr().String()
}

func TestFileThatChangesIsNotUploaded(t *testing.T) {
	t.Parallel()
	d := devtest.Shared(t)
	c, token := d.Agent("ann")
	dir := t.TempDir()
	content := make([]byte, 64<<20) // more than the connection's buffers hold
	rand.Read(content)
	for name, data := range map[string][]byte{"big": content, "small": []byte("x")} {
		if err := os.WriteFile(filepath.Join(dir, name), data, 0o644); err != nil {
			t.Fatal(err)
		}
	}
	rewrite := func() {
		f, err := os.OpenFile(dir+"/big", os.O_WRONLY, 0)
		if err != nil {
			t.Error(err)
			return
		}
		defer f.Close()
		f.WriteAt([]byte(rand.Text()), 0)
		f.WriteAt([]byte(rand.Text()), int64(len(content)-100))
	}
	for command, want := range map[string]string{
		"file put --if-exists overwrite big p":  "old\nbig\n",
		"file put --if-exists append big p":     "old\nbig\n",
		"file put --if-exists overwrite -r . p": "old\nbig\nsmall\n",
		"file sync . :p":                        "old\nbig\nsmall\n",
		"file sync --concurrent . :p":           "old\nbig\nsmall\n",
		`mcp --local-dir . call upload_files {"local_path":"big","path":"p","if_exists":"overwrite"}`: "old\nbig\n",
		`mcp --local-dir . call upload_files {"local_path":".","path":"p","if_exists":"overwrite"}`:   "old\nbig\nsmall\n",
	} {
		c.Sh(t, "rm -rf p; mkdir p; echo old >p/big")
		cmd := exec.Command(filepath.Join(devtest.BinDir, "skerry"), strings.Fields(command)...)
		cmd.Dir, cmd.Env = dir, append(d.Env(), "SKERRY_TOKEN="+token, "SKERRY_ENDPOINT="+relay(t, d.Ready.Endpoint, rewrite),
			"XDG_CACHE_HOME="+t.TempDir(), "XDG_CONFIG_HOME="+t.TempDir(), "GIT_CONFIG_GLOBAL="+os.DevNull, "GIT_CONFIG_NOSYSTEM=1")
		if out, err := cmd.CombinedOutput(); err == nil || !bytes.Contains(out, []byte("big: changed while it was read")) {
			t.Errorf("%s: error %v: %s", command, err, out)
			continue
		}
		c.Prints(t, nil, "head -c 4 p/big; ls -A p", want)
	}
}
