package cli

import (
	"strings"
	"testing"

	"github.com/spf13/cobra"
)

func parsed(t testing.TB, line string) *cobra.Command {
	t.Helper()
	cmd, args, err := (&app{}).command().Find(strings.Fields(line))
	if err == nil {
		err = cmd.ParseFlags(args)
	}
	if err != nil {
		t.Fatal(err)
	}
	return cmd
}

func TestErrorsNameWhatWasTyped(t *testing.T) {
	for _, c := range [][3]string{
		{"token create --agent A", "subject: is not a valid name", "--agent: is not a valid name"},
		{"token create --runner A", "subject: is not a valid name", "--runner: is not a valid name"},
		{"token create --agent a --allow-command-glob x", "policy.allowedCommands[0].argv: is empty", "--allow-command-glob #1: is empty"},
		{"token create --agent a --runner-scope !", "runners[0]: is not a pattern", "--runner-scope #1: is not a pattern"},
		{"token create --agent a --tool x --deny-tool y", "policy: no tool matches", "--tool or --deny-tool: no tool matches"},
		{"workspace reassign w", "no runner is up; name one with to (--to)", "no runner is up; name one with --to"},
		{"sh --timeout 200h true", "options.timeoutS: over the limit of 604800 seconds", "--timeout: over the limit of 7d"},
		{"sh --env x true", "options.environmentId: no such environment", "--env: no such environment"},
		{"sh --env x true", "options.env: over the limit of 65536 bytes together", "--env: over the limit of 64 KiB together"},
		{"sh --npu-kind gpu true", "options.npuKind: is set; set options.npu too", "--npu-kind: is set; set --npu too"},
		{"sh true", "an execution holds the workspace; set concurrent, or retry", "an execution holds the workspace; set --concurrent, or retry"},
		{"env delete x", "environmentId: no such environment", `ENV "x": no such environment`},
		{"env create --name a b", "packages[1]: is empty", "PACKAGE #2: is empty"},
		{"env create -r requirements.txt", "requirements.txt:3: is wrong", "requirements.txt:3: is wrong"},
		{"npu submit w --config c", "configPath/steps/0: is wrong", "--config at /steps/0: is wrong"},
		{"exec cancel x", "executionId: no such execution", `ID "x": no such execution`},
		{"runner cordon x", `runner: no runner "x"`, `NAME: no runner "x"`},
		{"file get a b c", "path: no such file", "REMOTE: no such file"},
		{"env diff a b", "after: no such revision", "REVISION: no such revision"},
		{"runner drain x --to y", "migrateTo: needs it; set migrate (--migrate)", "--to: needs it; set --migrate"},
		{"file ls --workspace x", "workspace.id: no such workspace", "--workspace: no such workspace"},
		{"file edit f --old a --new a", "newString: is the same as oldString; or set replaceAll", "--new: is the same as --old; or set --all"},
		{"file put a", "path: a exists; set ifExists to overwrite", "REMOTE: a exists; set --if-exists to overwrite"},
		{"file put big", "content: over the limit of 10737418240 bytes a file", `LOCAL "big": over the limit of 10 GiB a file`},
		{"quota set --storage 1", "quota.storageBytes: 1073741825 of 1073741824 bytes", "--storage: 1.0 GiB (1073741825 bytes) of 1 GiB"},
		{"workspace replicate w --every 1s", "intervalS: is 1500 ms; use 10 to 604800 seconds", "--every: is 1500ms; use 10s to 7d"},
		{"exec list --limit 999", "limit: too many; request fewer and use nextPageToken", "--limit: too many; request fewer and use the printed page token"},
		{"instance signal in_1 HUP", "instanceId: instance in_1 is stopped", "instance in_1 is stopped"},
		{"instance signal in_1 HUP", "onlySignal: the instance has no main process", "the instance has no main process"},
		{"instance cp a in_1:/", "instanceId: instance in_1 is paused", "instance in_1 is paused"},
		{"instance cp a in_1:/", "path: permission denied; name another user, or change the mode", "path: permission denied; name another user, such as with --user root, or change the mode"},
		{"image load a.tar", "data: is not a usable image", `ARCHIVE "a.tar": is not a usable image`},
		{"image build .", "spec.image: is not a reference", "image: is not a reference"},
		// Users' text stays as it is.
		{"file put pageToken.ifExists", `path: ifExists exists; "set ifExists" has 255 bytes, "2048 bytes"`, `REMOTE: ifExists exists; "set ifExists" has 255 bytes, "2048 bytes"`},
		{"file cat f", "unheardOf: is wrong; see limits.upload_bytes", "unheardOf: is wrong; see limits.upload_bytes"},
	} {
		field, _, named := strings.Cut(c[1], ": ")
		if !named {
			field = ""
		}
		if got := inTypedTerms(parsed(t, c[0]), c[1], field); got != c[2] {
			t.Errorf("%s:\n got %s\nwant %s", c[0], got, c[2])
		}
	}
}

// A renamed flag must not leave a stale entry behind.
func TestSpellingsExist(t *testing.T) {
	var help strings.Builder
	var collect func(*cobra.Command)
	collect = func(c *cobra.Command) {
		help.WriteString(strings.Join(useWord.FindAllString(c.Use, -1), " ") + " " + strings.NewReplacer("\n", " ", "[=true|false]", "").Replace(c.LocalFlags().FlagUsages()))
		for _, child := range c.Commands() {
			collect(child)
		}
	}
	collect((&app{}).command())
	for field, all := range spellings {
		for spelling := range strings.FieldsSeq(all) {
			if spelling == strings.ToLower(spelling) {
				spelling = "--" + spelling
			}
			if !strings.Contains(help.String(), spelling+" ") {
				t.Errorf("%s: no command has %s", field, spelling)
			}
		}
	}
}

func FuzzTypedTerms(f *testing.F) {
	cmd := parsed(f, "sh --timeout 1s true")
	f.Add("options.timeoutS: 9999999999999999999 to 1 ms; set npu (--npu) \"a\\", "options.timeoutS")
	f.Fuzz(func(t *testing.T, text, field string) {
		if quoted := `"` + strings.NewReplacer(`"`, "", `\`, "").Replace(text) + `"`; inTypedTerms(cmd, quoted, "") != phrases.Replace(quoted) {
			t.Errorf("quoted text changed: %s", quoted)
		}
		inTypedTerms(cmd, text, field)
	})
}
