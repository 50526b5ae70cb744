package e2e

import (
	"fmt"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"connectrpc.com/connect"

	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// skillSays runs skerry skill and requires parts of what it prints.
func (d *dev) skillSays(token, line string, want ...string) string {
	d.t.Helper()
	cmd := exec.Command(filepath.Join(binDir, "skerry"), strings.Fields("skill "+line)...)
	cmd.Env = []string{"SKERRY_ENDPOINT=" + d.ready.Endpoint, "SKERRY_TOKEN=" + token}
	out, _ := cmd.CombinedOutput()
	text := strings.Join(strings.Fields(string(out)), " ")
	for _, part := range want {
		if !strings.Contains(text, part) {
			d.t.Fatalf("skill %s: no %q in %s", line, part, out)
		}
	}
	return text
}

func (c *client) labToken(t *testing.T, agent string) string {
	t.Helper()
	res, err := c.tok.CreateToken(t.Context(), connect.NewRequest(&skerryv1.CreateTokenRequest{Subject: agent, Project: "lab"}))
	if err != nil {
		t.Fatal(err)
	}
	return res.Msg.Secret
}

func plotSkill(word string) toolArgs {
	return toolArgs{"name": "plot", "description": "Draws: 图", "instructions": "Run the script.\x1b[2K", "version": "1.0",
		"resources": []toolArgs{{"path": "scripts/say.py", "content": "#!/usr/bin/env python3\nprint('" + word + "')\n"}}}
}

func TestSkillIsDraftedReviewedAndMounted(t *testing.T) {
	t.Parallel()
	withEachBackend(t, "", func(t *testing.T, d *dev) {
		admin, token := d.ready.Token, d.admin().labToken(t, "ann")
		ann, s := d.client(token), d.mcpAt(t, token, "?toolsets=skills")
		s.says("read_skill", toolArgs{"skillId": "skill-creator"}, "create_skill")
		s.says("create_skill", plotSkill("zero"), "inactive")
		reviewed := strings.Fields(d.skillSays(admin, "diff plot --project lab", "+print('zero')", "<U+001B>"))[1]
		s.good("create_skill", plotSkill("one"))
		d.skillSays(admin, "publish plot --project lab --digest "+reviewed, "the draft has changed")
		d.skillSays(token, "publish plot", "admin")
		s.wantReason(problem.NotFound, "skillId", "read_skill", toolArgs{"skillId": "plot"})
		ann.prints(t, nil, "test ! -e /skills/plot; ls -A", "")
		d.skillSays(admin, "publish plot --project lab", "plot 1 ")

		s.says("read_skill", toolArgs{}, "plot: Draws: 图")
		s.says("read_skill", toolArgs{"skillId": "plot"}, "/skills/plot", "scripts/say.py", "Run the script.")
		s.says("read_skill_resource", toolArgs{"skillId": "plot", "path": "scripts/say.py"}, "print('one')")
		s.says("read_file", toolArgs{"path": "$SCIENCEDISCOVERY_SKILLS_DIR/plot/SKILL.md"}, `version: "1.0"`)
		s.says("list_files", toolArgs{"path": "/skills", "recursive": true}, "/skills/plot/scripts/say.py")
		s.says("grep_files", toolArgs{"path": "/skills", "pattern": "Run the script"}, "/skills/plot/SKILL.md")
		s.says("glob_files", toolArgs{"path": "/skills/plot", "pattern": "**/*.py"}, "/skills/plot/scripts/say.py")
		s.says("list_directory", toolArgs{"path": "/skills/plot"}, `"name":"SKILL.md"`)
		s.says("run_shell", toolArgs{"scriptPath": "/skills/plot/scripts/say.py", "wait_ms": 30000}, "one\n")
		s.wantReason(problem.PathOutside, "path", "read_file", toolArgs{"path": "/skills/../x"})
		s.wantReason(problem.NotFound, "path", "read_skill_resource", toolArgs{"skillId": "plot", "path": "../x"})
		s.wantReason(problem.NotFound, "artifact", "read_artifact", toolArgs{"name": "/skills/plot"})

		running := ann.start(t, "until [ -e go ]; do sleep 0.05; done; /skills/plot/scripts/say.py", &skerryv1.RunOptions{Background: true})
		s.good("create_skill", plotSkill("two"))
		d.skillSays(admin, "publish plot --project lab", "plot 2 ")
		ann.prints(t, beside(), "touch go; /skills/plot/scripts/say.py; ! touch /skills/plot/SKILL.md", "two\n")
		if e := ann.wait(t, running.Id); e.Stdout.GetText() != "one\n" {
			t.Errorf("a running command lost its revision: %v", e)
		}
		d.skillSays(token, "diff plot --from 1 --to 2", "-print('one') +print('two')")

		d.mcpAt(t, ann.labToken(t, "kid"), "").wantReason(problem.PermissionDenied, "", "create_skill", plotSkill("three"))
		limited, err := ann.tok.CreateToken(t.Context(), connect.NewRequest(&skerryv1.CreateTokenRequest{Subject: "ann", Policy: &skerryv1.ToolPolicy{AllowedCommands: []*skerryv1.AllowedCommand{{Argv: []string{"/skills/plot/scripts/say.py"}}}}}))
		if err != nil {
			t.Fatal(err)
		}
		for artifact, want := range map[string]string{"": "", "own.tar": problem.PermissionDenied} {
			req := &skerryv1.RunCommandRequest{Program: "/skills/plot/scripts/say.py", Options: &skerryv1.RunOptions{SkillsArtifact: artifact}}
			if err := callErr(d.client(limited.Msg.Secret).ex.RunCommand, req); problem.Of(err).GetReason() != want {
				t.Errorf("allowed command with skills %q: %v", artifact, err)
			}
		}
		eve, foreign := d.agent("eve")
		eve.prints(t, nil, "test ! -e /skills/plot", "")
		d.skillSays(foreign, "list --project lab", "own project")
		d.skillSays(admin, "delete plot --project lab", "deleted plot")
		ann.prints(t, nil, "test ! -e /skills/plot", "")
	})
}

func TestSkillReachesOtherRunners(t *testing.T) {
	t.Parallel()
	a := newApart(t, "", "one", "two", "three")
	token, dir := a.ca.labToken(t, "ann"), t.TempDir()
	ann, s := a.client(token), a.mcpAt(t, token, "")
	a.ca.prints(t, &skerryv1.RunOptions{Runner: "one"}, "true", "")
	for name, text := range map[string]string{"SKILL.md": "---\nname: big\ndescription: d\n---\n", "edge": strings.Repeat("x", 1<<20-3) + "end", "over": strings.Repeat("x", 1<<20+1), "binary": "\x00"} {
		writeFile(t, filepath.Join(dir, name), text)
	}
	a.skillSays(a.ready.Token, "add "+dir+" --project typo", "has no agents")
	for range 2 {
		a.skillSays(a.ready.Token, "add "+dir+" --project lab", "big 1 ")
	}
	ann.prints(t, &skerryv1.RunOptions{Runner: "two"}, "tail -c3 /skills/big/edge", "end")
	a.skillSays(token, "add "+dir, "only an admin")
	ref := s.says("read_skill_resource", toolArgs{"skillId": "big", "path": "edge"}, "bytes omitted; read them with read_tool_output")["ref"]
	s.says("read_tool_output", toolArgs{"ref": ref, "charOffset": 1<<20 - 4}, "xend")
	s.wantReason(problem.LimitExceeded, "path", "read_skill_resource", toolArgs{"skillId": "big", "path": "over"})
	s.wantReason(problem.InvalidArgument, "path", "read_skill_resource", toolArgs{"skillId": "big", "path": "binary"})

	a.nodes["one"].kill()
	ann.prints(t, &skerryv1.RunOptions{Runner: "two"}, "ls /skills", "big\n")
	ann.prints(t, &skerryv1.RunOptions{Runner: "three"}, "test ! -e /skills/big", "")
}

func TestSkillLimits(t *testing.T) {
	t.Parallel()
	d := newDev(t)
	_, token := d.agent("ann")
	s, args := d.mcpAt(t, token, ""), plotSkill("one")
	var resources []toolArgs
	for i := range 51 {
		resources = append(resources, toolArgs{"path": fmt.Sprint(i), "content": ""})
	}
	args["resources"] = resources
	s.wantReason(problem.LimitExceeded, "resources", "create_skill", args)
	args["resources"] = []toolArgs{{"path": "../other/SKILL.md", "content": "x"}}
	s.wantReason(problem.InvalidArgument, "resources", "create_skill", args)
	args["resources"] = resources[:50]
	for i := range 200 {
		args["name"] = fmt.Sprint("s", i)
		s.good("create_skill", args)
		delete(args, "resources")
	}
	s.wantReason(problem.LimitExceeded, "", "create_skill", plotSkill("one"))
	args["instructions"] = "Replaced."
	s.good("create_skill", args)
}
