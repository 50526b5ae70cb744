package tools

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	sdk "github.com/modelcontextprotocol/go-sdk/mcp"

	"skerry.internal/e2e/internal/devtest"
	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// laptop is a stdio server that may use the directory allowed, beside which is the directory outside.
type laptop struct {
	devtest.MCPSession
	dir string
}

func newLaptop(t *testing.T, d *devtest.Dev, token string, flags ...string) laptop {
	l := laptop{devtest.MCPSession{T: t}, t.TempDir()}
	l.sh("mkdir allowed outside; echo secret >outside/f; echo {} >allowed/context.json")
	cmd := exec.Command(filepath.Join(devtest.BinDir, "skerry"), append([]string{"mcp", "--local-dir", l.dir + "/allowed"}, flags...)...)
	cmd.Env = append(d.Env(), "SKERRY_TOKEN="+token, "SKERRY_ENDPOINT="+d.Ready.Endpoint, "SKERRY_CONTEXT="+l.dir+"/allowed/context.json", "XDG_CACHE_HOME="+l.dir,
		"XDG_STATE_HOME="+l.dir+"/state", "XDG_CONFIG_HOME="+l.dir, "GIT_CONFIG_GLOBAL="+os.DevNull, "GIT_CONFIG_NOSYSTEM=1")
	var err error
	if l.ClientSession, err = sdk.NewClient(&sdk.Implementation{Name: "e2e", Version: "1"}, nil).Connect(t.Context(), &sdk.CommandTransport{Command: cmd}, nil); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { l.Close() })
	return l
}

func (l laptop) sh(script string) {
	l.T.Helper()
	cmd := exec.Command("sh", "-exc", script)
	cmd.Dir = l.dir
	if out, err := cmd.CombinedOutput(); err != nil {
		l.T.Fatalf("%v: %s", err, out)
	}
}

//skerry:test quick
func TestLocalFilesTravelByPath(t *testing.T) {
	t.Parallel()
	d := devtest.Shared(t)
	c, token := d.Agent("ann")
	l := newLaptop(t, d, token)
	l.sh("cd allowed; mkdir -p p/.git p/src; echo '*.png' >p/.gitignore; echo code >p/src/a.py; touch p/.env p/old.png; head -c 3000000 /dev/urandom >data.bin")
	l.Answers("upload_files", `{"local_path": "p"}`, "uploaded 2 files", "ignored", "old.png", "sensitive: .env, .git")
	l.Answers("upload_files", `{"local_path": "data.bin", "path": "p"}`, "p/data.bin has 3000000 bytes")
	l.Answers("upload_files", `{"local_path": "data.bin", "path": "p/data.bin"}`, "already has this content")
	l.Answers("upload_files", `{"local_path": "p/old.png", "path": "p/data.bin"}`, problem.AlreadyExists, "if_exists to overwrite\n")
	l.Answers("upload_files", `{"local_path": ""}`, problem.InvalidArgument)
	l.sh("echo edit >allowed/p/src/a.py")
	c.Write(t, "p/src/a.py", "fix\n")
	l.Answers("upload_files", `{"local_path": "p"}`, problem.FileConflict, "src/a.py", "if_exists")
	if got := c.Read(t, "p/src/a.py"); got != "fix\n" {
		t.Errorf("overwritten with %q", got)
	}
	l.Answers("upload_files", `{"local_path": "p", "if_exists": "overwrite"}`, "uploaded 1 files", "1 were already there", "own p/src/a.py", "skerry workspace restore")

	c.Sh(t, "cd p; mkdir -p out/.git; cp data.bin out/plot.png; echo new >out/t.csv; touch out/.git/HEAD out/.envrc; ln -s ../../outside/f out/link")
	l.Answers("read_file", `{"path": "p/data.bin"}`, "download_files")
	l.Answers("download_files", `{"path": "p/out/plot.png"}`, "downloaded", "allowed/plot.png")
	l.Answers("download_files", `{"path": "p/out/plot.png"}`, "downloaded")
	l.Answers("download_files", `{"path": "p/out"}`, "downloaded 2 files", "sensitive: .envrc, .git", "symlinks", "link")
	l.sh("cd allowed; cmp data.bin plot.png; cmp data.bin out/plot.png; test $(ls -A out | wc -l) = 2; echo mine >out/t.csv")
	l.Answers("download_files", `{"path": "p/out"}`, "downloaded 0 files", "changed only on the person's machine, and left as it is: t.csv")
	c.Write(t, "p/out/t.csv", "newer\n")
	l.Answers("download_files", `{"path": "p/out"}`, problem.FileConflict, "t.csv")
	l.Answers("download_files", `{"path": "p/out/t.csv", "local_path": "out"}`, problem.AlreadyExists, "if_exists")
	l.sh("grep mine allowed/out/t.csv")
	l.Answers("download_files", `{"path": "p/out/t.csv", "local_path": "out", "if_exists": "overwrite"}`, "downloaded", "the earlier t.csv is kept for 30 days")
	l.sh("grep -r mine state/skerry/replaced")

	c.Sh(t, "echo second >p/out/t.csv")
	l.Good("declare_artifact", devtest.ToolArgs{"path": "p/out/t.csv", "name": "local" + d.Suffix})
	_, id, _ := strings.Cut(l.Shows("list_artifacts", `{}`, `local`+d.Suffix+` \(\w+`), "(")
	l.Answers("download_files", `{"artifact_id": "`+id+`"}`, problem.InvalidArgument, "local_path")
	l.Answers("download_files", `{"artifact_id": "`+id+`", "local_path": "by-id.csv"}`, "version 1", "allowed/by-id.csv")
	l.Answers("download_files", `{"path": "p/out/t.csv", "name": "copy.csv"}`, problem.InvalidArgument, "local_path names the copy")
	l.Answers("download_files", `{"name": "local`+d.Suffix+`", "version": 1, "local_path": "a/b/t.csv"}`, "version 1")
	l.sh("cd allowed; grep new out/t.csv; grep second a/b/t.csv; test -z \"$(find . -name '.skerry-get-*')\"")
}

func TestOneCopiedOutputHidesNoEditFromMake(t *testing.T) {
	t.Parallel()
	d := devtest.Shared(t)
	c, token := d.Agent("ann")
	l := newLaptop(t, d, token)
	const project = "mkdir p; cd p; echo 'out: in; cp in out' >Makefile; touch in; "
	c.Sh(t, project+"echo theirs >out; touch -d 2020-01-01 out")
	l.sh("cd allowed; " + project)
	l.Answers("download_files", `{"path": "p/out", "local_path": "p/out"}`, "downloaded")
	l.sh("cd allowed/p; test in -nt out; echo mine >out; touch -d 2020-01-02 out")
	for _, prepare := range []string{"true", "rm p/out"} {
		c.Sh(t, prepare)
		l.Answers("upload_files", `{"local_path": "p/out", "path": "p/out"}`, "p/out has 5 bytes")
		c.Sh(t, "cd p; if test in -nt out; then echo outdated; else echo current; fi >state")
		if got := c.Read(t, "p/state"); got != "outdated\n" {
			t.Errorf("after %q, the uploaded output is %s", prepare, got)
		}
	}
}

func TestDownloadNamesFilesThatLoseProtection(t *testing.T) {
	t.Parallel()
	d := devtest.Shared(t)
	c, token := d.Agent("ann")
	l := newLaptop(t, d, token)
	l.sh("cd allowed; mkdir p; touch p/mine.csv; echo '*.csv' >p/.gitignore")
	c.Sh(t, "mkdir p; echo '*.o' >p/.gitignore")
	l.Answers("download_files", `{"path": "p", "if_exists": "overwrite"}`, problem.FileConflict, "mine.csv", "correct what is listed")
	l.sh("grep csv allowed/p/.gitignore")
	l.Answers("download_files", `{"path": "p/.gitignore", "local_path": "p", "if_exists": "overwrite"}`, "downloaded", "warning", "p/mine.csv")
}

func TestLocalFilesStayInTheirDirectory(t *testing.T) {
	t.Parallel()
	d := devtest.Shared(t)
	c, token := d.Agent("ann")
	l := newLaptop(t, d, token)
	l.sh("cd allowed; mkdir .ssh d; touch .ssh/id; ln -s ../outside out; ln -s ../outside/f f; ln -s .ssh keys; ln -s ../../outside d/sub")
	c.Sh(t, "mkdir -p d/sub; echo planted >d/sub/f; touch .env")
	for name, reason := range map[string]string{"../outside/f": problem.PermissionDenied, l.dir + "/outside": problem.PermissionDenied, "out": problem.PermissionDenied,
		"f": problem.PermissionDenied, "keys/id": problem.PathSensitive, ".git/hooks/x": problem.PathSensitive, "context.json": problem.PathSensitive} {
		l.WantReason(reason, "local_path", "upload_files", devtest.ToolArgs{"local_path": name, "path": "stolen"})
		for _, remote := range []string{"d", "d/sub/f"} {
			l.WantReason(reason, "local_path", "download_files", devtest.ToolArgs{"local_path": name, "path": remote, "if_exists": "overwrite"})
		}
	}
	l.WantReason(problem.PathSensitive, "path", "download_files", devtest.ToolArgs{"path": ".env", "local_path": "env.txt"})
	l.Answers("upload_files", `{"local_path": ".", "path": "all"}`, "sensitive: .ssh, context.json")
	c.Prints(t, nil, "find all -type f | wc -l", "0\n")
	l.Answers("download_files", `{"path": "d"}`, problem.FileConflict, "sub")
	l.Answers("download_files", `{"path": "d", "if_exists": "overwrite"}`, "downloaded 1 files")
	if entries, _ := os.ReadDir(l.dir + "/outside"); len(entries) != 1 {
		t.Error(entries)
	}
	l.sh("grep secret outside/f; grep planted allowed/d/sub/f")
}

func TestLocalFileToolsNeedTheFlag(t *testing.T) {
	t.Parallel()
	d := devtest.Shared(t)
	_, token := d.Agent("ann")
	for _, flag := range []string{"--compact", "--profile=lean", "--toolsets=all"} {
		if names := newLaptop(t, d, token, flag).ToolNames(); !strings.Contains(names, "upload_files") || !strings.Contains(names, "download_files") {
			t.Errorf("%s: %s", flag, names)
		}
	}
	limited := devtest.Succeed(t, d.Admin().Tokens.CreateToken, &skerryv1.CreateTokenRequest{Subject: "bob" + d.Suffix, Policy: &skerryv1.ToolPolicy{DeniedTools: []string{"write_file"}}})
	for name, s := range map[string]devtest.MCPSession{
		"without the flag": d.MCP(t, "SKERRY_TOKEN="+token, "SKERRY_ENDPOINT="+d.Ready.Endpoint),
		"over HTTP":        d.MCPAt(t, token, "?toolsets=all&local-dir=/"),
		"under a policy":   newLaptop(t, d, limited.Secret).MCPSession,
	} {
		_, err := s.CallTool(t.Context(), &sdk.CallToolParams{Name: "upload_files", Arguments: map[string]any{"local_path": "."}})
		if names := s.ToolNames(); err == nil || !strings.Contains(err.Error(), "unknown tool") || strings.Contains(names, "load_files") {
			t.Errorf("%s: %v, %s", name, err, names)
		}
		s.Answers("tool_call", `{"name": "upload_files"}`, "not a tool")
	}
}
