package clients

import (
	"encoding/json"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"

	"skerry.internal/e2e/internal/devtest"
	sd "skerry.internal/e2e/internal/sciencetest"
	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
	rpc "skerry.internal/proto/skerry/v1/skerryv1connect"
)

const (
	makeRepository = `git init -q --template= repo; cd repo; git remote add origin https://example.org/r; echo KEY=1 >.env; echo true >run; chmod +x run; touch .bashrc
		git add .; git -c user.name=a -c user.email=a@example.org commit -qm first; `
	// checkRepository prints wholeRepository in an intact copy.
	checkRepository = `git fsck --no-progress; git status --short; git remote get-url origin; git log --format=%s; cat .env`
	wholeRepository = "https://example.org/r\nfirst\nKEY=1\n"
)

func TestRepositoryThroughTheListener(t *testing.T) {
	t.Parallel()
	l := scienceListener(t, devtest.Shared(t))
	l.Shell(makeRepository+"ln -s run link; mkdir empty", nil).Want(200, `"exitCode":0`, `"repo/.env"`, `"repo/.git/config"`)
	l.Call("GET /remote-workspace/file?workspace=p/s&path=repo/.env", nil).Want(200, "KEY=1")
	l.Call("POST /remote-workspace/files", sd.Object{"workspace": "p/s", "paths": []string{"repo/.git/config"}}).Want(200, `"repo/.git/config"`)
	var snapshot struct {
		ID    string
		Files []struct {
			Path, SHA256     string
			Size, Executable int
		}
	}
	res := l.Call("POST /remote-workspace/snapshots", sd.Object{"workspace": "p/s", "paths": []string{"repo"}}).
		Want(201, `{"path":"repo/link","type":"symlink"}`, `{"path":"repo/empty","type":"dir"}`)
	if err := json.Unmarshal([]byte(res.Body), &snapshot); err != nil {
		t.Fatal(err)
	}
	for _, f := range snapshot.Files {
		content := l.Call("GET /remote-workspace/snapshots/"+snapshot.ID+"/file?workspace=p/s&path="+f.Path, nil).Want(200).Body
		l.Call("PUT /remote-workspace/transfer-file?workspace=p/copy&path="+f.Path, content,
			"x-workspace-size", strconv.Itoa(f.Size), "x-workspace-sha256", f.SHA256, "x-workspace-executable", strconv.Itoa(f.Executable)).Want(201)
	}
	l.Shell(checkRepository, sd.Object{"runnerWorkspaceKey": "p/copy", "cwd": "repo"}).Want(200, `"stdout":`+strconv.Quote(wholeRepository))
	l.Shell(`touch $'caf\351'`, nil).Want(200)
	l.Call("POST /remote-workspace/snapshots", sd.Object{"workspace": "p/s"}).Want(400, "not UTF-8")
}

func TestRepositoryThroughTransferAndFork(t *testing.T) {
	t.Parallel()
	d := devtest.Shared(t)
	c, token := d.Agent("ann")
	c.Sh(t, makeRepository+"ln -s .git alias; echo /alias >>.git/excluded; git config core.excludesFile .git/excluded; cd ..; mkdir hooks; touch hooks/pre-commit")
	child, childToken := d.Fork(token, &skerryv1.ForkAgentRequest{Name: "kid" + d.Suffix})
	child.Prints(t, &skerryv1.RunOptions{Cwd: "repo"}, checkRepository, wholeRepository)

	m := &devtest.Mover{Client: c, Tr: rpc.NewTransferServiceClient(d.Connection(token))}
	runner := c.Sh(t, "true").Runner
	to := (&devtest.Mover{Client: child}).Workspace(t, runner)
	from := c.Sh(t, "true").Workspace
	parent := d.MCPAt(t, token, "?profile=sciencediscovery")
	id := parent.Shows("workspace_transfer", `{"operation":"start","source_workspace_id":"`+from+`","target_workspace_id":"`+to+`",
		"files":[{"source_path":"repo","target_path":"in/copy"}]}`, `tr_\w+`)
	if done, files := m.Ended(t, id); done.State != skerryv1.StateCompleted {
		t.Fatal(done, files)
	}
	child.Prints(t, &skerryv1.RunOptions{Cwd: "in/copy"}, checkRepository, wholeRepository)
	s := d.MCPOverHTTP(t, childToken)
	s.Shows("read_file", `{"path":"in/copy/.git/config"}`, "^PATH_SENSITIVE")
	s.Shows("read_file", `{"path":"in/copy/.env","include_sensitive":true}`, "^INVALID_ARGUMENT")

	_, files := m.Ended(t, m.Transfer(t, &skerryv1.StartTransferRequest{Source: from, Target: to},
		"repo/.env:plain.txt", "repo/.git:renamed", "hooks:repo/.git/hooks", "repo/alias/refs:aliased", "repo/.git/HEAD:other/.git/config", "repo/.env:kept/.env").Id)
	for _, path := range []string{"plain.txt", "renamed/config", "repo/.git/hooks/pre-commit", "aliased", "other/.git/config"} {
		if files[path].GetProblem().GetReason() != problem.PathSensitive {
			t.Errorf("%s: %v", path, files[path])
		}
	}
	child.Prints(t, nil, "cat kept/.env; ls renamed/config plain.txt 2>/dev/null || true", "KEY=1\n")
}

func TestRepositoryThroughTheCLI(t *testing.T) {
	t.Parallel()
	d := devtest.Shared(t)
	c, token := d.Agent("ann")
	c.Sh(t, makeRepository)
	file := func(token string, args ...string) string {
		return d.CommandAs(token, append([]string{"file"}, args...)...)
	}
	local := filepath.Join(t.TempDir(), "repo")
	if got := file(token, "get", "-r", "repo", t.TempDir()); !strings.Contains(got, "repo/.git/config was not copied") || !strings.Contains(got, "--include-sensitive") {
		t.Error(got)
	}
	file(token, "get", "-r", "--include-sensitive", "repo", local)
	if got := file(token, "put", "-r", local, "partial"); !strings.Contains(got, "skipped git's own files: "+local+"/.git") || !strings.Contains(got, "--include-sensitive") {
		t.Error(got)
	}
	file(token, "put", "-r", "--include-sensitive", local, "copy")
	c.Prints(t, &skerryv1.RunOptions{Cwd: "copy"}, checkRepository, wholeRepository)

	for _, flag := range []string{"--permission=files", "--allow-command=true"} {
		limited := d.CommandAs(d.Ready.Token, "token", "create", "--agent", "ann"+d.Suffix, flag)
		secret := filepath.Join(t.TempDir(), "secret")
		for _, got := range []string{file(limited, "get", "--include-sensitive", "repo/.env", secret), file(limited, "put", "--include-sensitive", local+"/run", "repo/.git/hooks/x")} {
			if !strings.Contains(got, "can run any command") {
				t.Errorf("%s: %s", flag, got)
			}
		}
		if _, err := os.Stat(secret); err == nil {
			t.Errorf("%s: the file was read", flag)
		}
	}
}

func TestRepositoryAsInputOfATask(t *testing.T) {
	t.Parallel()
	d := devtest.NewModelDev(t, devtest.ModelConfig(t, "", devtest.Obey))
	c, token := d.Agent("ann")
	c.Sh(t, makeRepository)
	s := d.MCPAt(t, token, "?toolsets=all")
	s.WantTask("completed", "task", devtest.ToolArgs{"description": "check", "prompt": devtest.ShellStep("cd repo; " + checkRepository), "inputPaths": []string{"repo"}}, "example.org/r", "KEY=1")
	// This subagent cannot run commands, so it gets only the ordinary files.
	s.WantTask("completed", "task", devtest.ToolArgs{"description": "read", "prompt": `call read_file {"path":"repo/run"}`, "inputPaths": []string{"repo"}, "tools": []string{"read_file"}}, "true")
}
