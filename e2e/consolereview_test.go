package e2e

import (
	"html"
	"net/http"
	"regexp"
	"strings"
	"testing"

	"connectrpc.com/connect"

	skerryv1 "skerry.internal/proto/skerry/v1"
	rpc "skerry.internal/proto/skerry/v1/skerryv1connect"
)

// follow opens the link of a page whose text starts with label, and checks the page that it leads to.
func (v visitor) follow(page, label string, texts ...string) string {
	v.t.Helper()
	m := regexp.MustCompile(`<a href="/ui/([^"]*)">` + regexp.QuoteMeta(label)).FindStringSubmatch(page)
	if m == nil {
		v.t.Fatalf("no link %q in:\n%s", label, page)
	}
	return v.want(html.UnescapeString(m[1]), http.StatusOK, texts...)
}

func TestConsoleReview(t *testing.T) {
	t.Parallel()
	d := newDev(t)
	ann, token := d.agent("ann")

	t.Run("EveryKindOfPathHasADiff", func(t *testing.T) {
		v := d.visitor(t, token)
		ann.sh(t, "mkdir old; echo 1 > old/inside; echo text > swapped")
		e := ann.sh(t, "mv old new; rm swapped; mkdir swapped; ln -s new shortcut; ln -s nowhere dangling; touch blank")
		changes := v.follow(v.want("executions/"+e.Id, http.StatusOK), "5 created")
		for _, dir := range []string{"old<", "new<", "shortcut<"} {
			v.follow(v.follow(changes, dir, "is a directory"), "List its files", ">inside<")
		}
		v.follow(changes, "old/inside", `"del">-1`)
		v.follow(changes, "swapped", "is a directory", `"del">-text`)
		v.follow(changes, "dangling", "target is missing")
		v.follow(changes, "blank", "file is empty")
		v.want("file?path=never&ws="+e.Workspace, http.StatusNotFound)
	})

	t.Run("ChangesSpanSeveralCommits", func(t *testing.T) {
		v := d.visitor(t, token)
		ann.sh(t, "echo 1 > gone")
		job := ann.start(t, "rm gone; mkdir out; echo early > out/model; until [ -e stop ]; do sleep 0.05; done", nil)
		concurrent := &skerryv1.RunOptions{Concurrent: new(true)}
		ann.wait(t, ann.start(t, "until [ -s out/model ]; do sleep 0.05; done", concurrent).Id)
		ann.wait(t, ann.start(t, "touch stop", concurrent).Id)
		ann.wait(t, job.Id)
		changes := v.follow(v.want("executions/"+job.Id, http.StatusOK), "3 created")
		v.follow(changes, "out<", "is a directory")
		v.follow(changes, "out/model", "early")
		v.follow(v.follow(changes, "gone", "does not have the file"), "diff", `"del">-1`)
	})

	t.Run("BuildStepsLeadToTheirRevision", func(t *testing.T) {
		v := d.visitor(t, token)
		envs := &keeper{ann, t, rpc.NewEnvironmentServiceClient(d.connection(token))}
		made, err := envs.env.CreateEnvironment(t.Context(), connect.NewRequest(&skerryv1.CreateEnvironmentRequest{Name: "science", Language: "python"}))
		if err != nil {
			t.Fatal(err)
		}
		envs.ended(made.Msg.Revision)
		step := v.follow(v.want("executions", http.StatusOK), "Environment build step", ">ready<")
		if strings.Contains(step, "<dt>Files") || strings.Contains(step, "exit code") {
			t.Errorf("a build step is shown as a command in a workspace:\n%s", step)
		}
		v.follow(step, "revision 1", "science")
	})
}
