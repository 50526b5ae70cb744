package tools

import (
	"fmt"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"connectrpc.com/connect"

	"skerry.internal/e2e/internal/devtest"
	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// skillSays runs skerry skill and requires parts of what it prints.
func skillSays(d *devtest.Dev, token, line string, want ...string) string {
	d.T.Helper()
	cmd := exec.Command(filepath.Join(devtest.BinDir, "skerry"), strings.Fields("skill "+line)...)
	cmd.Env = []string{"SKERRY_ENDPOINT=" + d.Ready.Endpoint, "SKERRY_TOKEN=" + token}
	out, _ := cmd.CombinedOutput()
	text := strings.Join(strings.Fields(string(out)), " ")
	for _, part := range want {
		if !strings.Contains(text, part) {
			d.T.Fatalf("skill %s: no %q in %s", line, part, out)
		}
	}
	return text
}

func labToken(t *testing.T, c *devtest.Client, agent string) string {
	t.Helper()
	res, err := c.Tokens.CreateToken(t.Context(), connect.NewRequest(&skerryv1.CreateTokenRequest{Subject: agent, Project: "lab"}))
	if err != nil {
		t.Fatal(err)
	}
	return res.Msg.Secret
}

func plotSkill(word string) devtest.ToolArgs {
	return devtest.ToolArgs{"name": "plot", "description": "Draws: 图", "instructions": "Run the script.\x1b[2K", "version": "1.0",
		"resources": []devtest.ToolArgs{{"path": "scripts/say.py", "content": "#!/usr/bin/env python3\nprint('" + word + "')\n"}}}
}

//skerry:test quick
func TestSkillIsDraftedReviewedAndMounted(t *testing.T) {
	t.Parallel()
	devtest.WithEachBackend(t, "", func(t *testing.T, d *devtest.Dev) {
		admin, token := d.Ready.Token, labToken(t, d.Admin(), "ann")
		ann, s := d.Client(token), d.MCPAt(t, token, "?toolsets=skills")
		s.Says("read_skill", devtest.ToolArgs{"skillId": "skill-creator"}, "create_skill")
		s.Says("create_skill", plotSkill("zero"), "inactive")
		reviewed := strings.Fields(skillSays(d, admin, "diff plot --project lab", "+print('zero')", "<U+001B>"))[1]
		s.Good("create_skill", plotSkill("one"))
		skillSays(d, admin, "publish plot --project lab --digest "+reviewed, "the draft has changed")
		skillSays(d, token, "publish plot", "admin")
		s.WantReason(problem.NotFound, "skillId", "read_skill", devtest.ToolArgs{"skillId": "plot"})
		ann.Prints(t, nil, "test ! -e /skills/plot; ls -A", "")
		skillSays(d, admin, "publish plot --project lab", "plot 1 ")

		s.Says("read_skill", devtest.ToolArgs{}, "plot: Draws: 图")
		s.Says("read_skill", devtest.ToolArgs{"skillId": "plot"}, "/skills/plot", "scripts/say.py", "Run the script.")
		s.Says("read_skill_resource", devtest.ToolArgs{"skillId": "plot", "path": "scripts/say.py"}, "print('one')")
		s.Says("read_file", devtest.ToolArgs{"path": "$SCIENCEDISCOVERY_SKILLS_DIR/plot/SKILL.md"}, `version: "1.0"`)
		s.Says("list_files", devtest.ToolArgs{"path": "/skills", "recursive": true}, "/skills/plot/scripts/say.py")
		s.Says("grep_files", devtest.ToolArgs{"path": "/skills", "pattern": "Run the script"}, "/skills/plot/SKILL.md")
		s.Says("glob_files", devtest.ToolArgs{"path": "/skills/plot", "pattern": "**/*.py"}, "/skills/plot/scripts/say.py")
		s.Says("list_directory", devtest.ToolArgs{"path": "/skills/plot"}, `"name":"SKILL.md"`)
		s.Says("run_shell", devtest.ToolArgs{"scriptPath": "/skills/plot/scripts/say.py", "wait_ms": 30000}, "one\n")
		s.WantReason(problem.PathOutside, "path", "read_file", devtest.ToolArgs{"path": "/skills/../x"})
		s.WantReason(problem.NotFound, "path", "read_skill_resource", devtest.ToolArgs{"skillId": "plot", "path": "../x"})
		s.WantReason(problem.NotFound, "artifact", "read_artifact", devtest.ToolArgs{"name": "/skills/plot"})

		running := ann.Start(t, "until [ -e go ]; do sleep 0.05; done; /skills/plot/scripts/say.py", &skerryv1.RunOptions{Background: true})
		s.Good("create_skill", plotSkill("two"))
		skillSays(d, admin, "publish plot --project lab", "plot 2 ")
		ann.Prints(t, devtest.Beside(), "touch go; /skills/plot/scripts/say.py; ! touch /skills/plot/SKILL.md", "two\n")
		if e := ann.Wait(t, running.Id); e.Stdout.GetText() != "one\n" {
			t.Errorf("a running command lost its revision: %v", e)
		}
		skillSays(d, token, "diff plot --from 1 --to 2", "-print('one') +print('two')")

		d.MCPAt(t, labToken(t, ann, "kid"), "").WantReason(problem.PermissionDenied, "", "create_skill", plotSkill("three"))
		limited, err := ann.Tokens.CreateToken(t.Context(), connect.NewRequest(&skerryv1.CreateTokenRequest{Subject: "ann", Policy: &skerryv1.ToolPolicy{AllowedCommands: []*skerryv1.AllowedCommand{{Argv: []string{"/skills/plot/scripts/say.py"}}}}}))
		if err != nil {
			t.Fatal(err)
		}
		for artifact, want := range map[string]string{"": "", "own.tar": problem.PermissionDenied} {
			req := &skerryv1.RunCommandRequest{Program: "/skills/plot/scripts/say.py", Options: &skerryv1.RunOptions{SkillsArtifact: artifact}}
			if err := devtest.CallErr(d.Client(limited.Msg.Secret).Executions.RunCommand, req); problem.Of(err).GetReason() != want {
				t.Errorf("allowed command with skills %q: %v", artifact, err)
			}
		}
		eve, foreign := d.Agent("eve")
		eve.Prints(t, nil, "test ! -e /skills/plot", "")
		skillSays(d, foreign, "list --project lab", "own project")
		skillSays(d, admin, "delete plot --project lab", "deleted plot")
		ann.Prints(t, nil, "test ! -e /skills/plot", "")
	})
}

func TestSkillReachesOtherRunners(t *testing.T) {
	t.Parallel()
	a := devtest.NewApart(t, "", "one", "two", "three")
	token, dir := labToken(t, a.CA, "ann"), t.TempDir()
	ann, s := a.Client(token), a.MCPAt(t, token, "")
	a.CA.Prints(t, &skerryv1.RunOptions{Runner: "one"}, "true", "")
	for name, text := range map[string]string{"SKILL.md": "---\nname: big\ndescription: d\n---\n", "edge": strings.Repeat("x", 1<<20-3) + "end", "over": strings.Repeat("x", 1<<20+1), "binary": "\x00"} {
		devtest.WriteFile(t, filepath.Join(dir, name), text)
	}
	skillSays(a.Dev, a.Ready.Token, "add "+dir+" --project typo", "has no agents")
	for range 2 {
		skillSays(a.Dev, a.Ready.Token, "add "+dir+" --project lab", "big 1 ")
	}
	ann.Prints(t, &skerryv1.RunOptions{Runner: "two"}, "tail -c3 /skills/big/edge", "end")
	skillSays(a.Dev, token, "add "+dir, "only an admin")
	ref := s.Says("read_skill_resource", devtest.ToolArgs{"skillId": "big", "path": "edge"}, "bytes omitted; read them with read_tool_output")["ref"]
	s.Says("read_tool_output", devtest.ToolArgs{"ref": ref, "charOffset": 1<<20 - 4}, "xend")
	s.WantReason(problem.LimitExceeded, "path", "read_skill_resource", devtest.ToolArgs{"skillId": "big", "path": "over"})
	s.WantReason(problem.InvalidArgument, "path", "read_skill_resource", devtest.ToolArgs{"skillId": "big", "path": "binary"})

	a.Nodes["one"].Kill()
	ann.Prints(t, &skerryv1.RunOptions{Runner: "two"}, "ls /skills", "big\n")
	ann.Prints(t, &skerryv1.RunOptions{Runner: "three"}, "test ! -e /skills/big", "")
}

func TestSkillLimits(t *testing.T) {
	t.Parallel()
	d := devtest.New(t)
	_, token := d.Agent("ann")
	s, args := d.MCPAt(t, token, ""), plotSkill("one")
	var resources []devtest.ToolArgs
	for i := range 51 {
		resources = append(resources, devtest.ToolArgs{"path": fmt.Sprint(i), "content": ""})
	}
	args["resources"] = resources
	s.WantReason(problem.LimitExceeded, "resources", "create_skill", args)
	args["resources"] = []devtest.ToolArgs{{"path": "../other/SKILL.md", "content": "x"}}
	s.WantReason(problem.InvalidArgument, "resources", "create_skill", args)
	args["resources"] = resources[:50]
	for i := range 200 {
		args["name"] = fmt.Sprint("s", i)
		s.Good("create_skill", args)
		delete(args, "resources")
	}
	s.WantReason(problem.LimitExceeded, "", "create_skill", plotSkill("one"))
	args["instructions"] = "Replaced."
	s.Good("create_skill", args)
}
