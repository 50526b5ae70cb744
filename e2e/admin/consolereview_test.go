package admin

import (
	"html"
	"net/http"
	"regexp"
	"strings"
	"testing"

	"connectrpc.com/connect"

	"skerry.internal/e2e/internal/devtest"
	skerryv1 "skerry.internal/proto/skerry/v1"
	rpc "skerry.internal/proto/skerry/v1/skerryv1connect"
)

// follow opens the link of a page whose text starts with label, and checks the page that it leads to.
func follow(v devtest.Visitor, page, label string, texts ...string) string {
	v.T.Helper()
	m := regexp.MustCompile(`<a href="/ui/([^"]*)">` + regexp.QuoteMeta(label)).FindStringSubmatch(page)
	if m == nil {
		v.T.Fatalf("no link %q in:\n%s", label, page)
	}
	return v.Want(html.UnescapeString(m[1]), http.StatusOK, texts...)
}

func TestConsoleReview(t *testing.T) {
	t.Parallel()
	d := devtest.New(t)
	ann, token := d.Agent("ann")

	t.Run("EveryKindOfPathHasADiff", func(t *testing.T) {
		v := d.Visitor(t, token)
		ann.Sh(t, "mkdir old; echo 1 > old/inside; echo text > swapped")
		e := ann.Sh(t, "mv old new; rm swapped; mkdir swapped; ln -s new shortcut; ln -s nowhere dangling; touch blank")
		changes := follow(v, v.Want("executions/"+e.Id, http.StatusOK), "5 created")
		for _, dir := range []string{"old<", "new<", "shortcut<"} {
			follow(v, follow(v, changes, dir, "is a directory"), "List its files", ">inside<")
		}
		follow(v, changes, "old/inside", `"del">-1`)
		follow(v, changes, "swapped", "is a directory", `"del">-text`)
		follow(v, changes, "dangling", "target is missing")
		follow(v, changes, "blank", "file is empty")
		v.Want("file?path=never&ws="+e.Workspace, http.StatusNotFound)
	})

	t.Run("ChangesSpanSeveralCommits", func(t *testing.T) {
		v := d.Visitor(t, token)
		ann.Sh(t, "echo 1 > gone")
		job := ann.Start(t, "rm gone; mkdir out; echo early > out/model; until [ -e stop ]; do sleep 0.05; done", nil)
		concurrent := &skerryv1.RunOptions{Concurrent: new(true)}
		ann.Wait(t, ann.Start(t, "until [ -s out/model ]; do sleep 0.05; done", concurrent).Id)
		ann.Wait(t, ann.Start(t, "touch stop", concurrent).Id)
		ann.Wait(t, job.Id)
		changes := follow(v, v.Want("executions/"+job.Id, http.StatusOK), "3 created")
		follow(v, changes, "out<", "is a directory")
		follow(v, changes, "out/model", "early")
		follow(v, follow(v, changes, "gone", "does not have the file"), "diff", `"del">-1`)
	})

	t.Run("BuildStepsLeadToTheirRevision", func(t *testing.T) {
		v := d.Visitor(t, token)
		envs := &devtest.Keeper{Client: ann, T: t, Env: rpc.NewEnvironmentServiceClient(d.Connection(token))}
		made, err := envs.Env.CreateEnvironment(t.Context(), connect.NewRequest(&skerryv1.CreateEnvironmentRequest{Name: "science", Language: "python"}))
		if err != nil {
			t.Fatal(err)
		}
		envs.Ended(made.Msg.Revision)
		step := follow(v, v.Want("executions", http.StatusOK), "Environment build step", ">ready<")
		if strings.Contains(step, "<dt>Files") || strings.Contains(step, "exit code") {
			t.Errorf("a build step is shown as a command in a workspace:\n%s", step)
		}
		follow(v, step, "revision 1", "science")
	})
}
