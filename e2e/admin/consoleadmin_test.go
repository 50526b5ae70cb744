package admin

import (
	"net/http"
	"net/url"
	"regexp"
	"slices"
	"strings"
	"testing"

	"connectrpc.com/connect"

	"skerry.internal/e2e/internal/devtest"
	skerryv1 "skerry.internal/proto/skerry/v1"
	rpc "skerry.internal/proto/skerry/v1/skerryv1connect"
)

func TestConsoleAdministration(t *testing.T) {
	t.Parallel()
	d := devtest.New(t, "SKERRY_COORDINATOR_RUNNER_GRACE=1h") // a runner that restarts slowly is not down
	admin := d.Visitor(t, d.Ready.Token)
	ann, annToken := d.Agent("ann")
	bob, bobToken := d.Agent("bob")
	small, large := ann.Sh(t, "head -c 2048 /dev/zero > f").Workspace, bob.Sh(t, "head -c 3145728 /dev/zero > f").Workspace
	created, err := d.Admin().Tokens.CreateToken(t.Context(), connect.NewRequest(&skerryv1.CreateTokenRequest{
		Subject: "cy", Project: "vision", Description: "<b>laptop</b>", Permissions: []string{"shell"}}))
	if err != nil {
		t.Fatal(err)
	}
	cy := created.Msg
	lacks := func(t *testing.T, body string, texts ...string) {
		t.Helper()
		for _, text := range texts {
			if strings.Contains(body, text) {
				t.Errorf("the page has %q:\n%s", text, body)
			}
		}
	}

	t.Run("Workspaces", func(t *testing.T) {
		d.Eventually("the coordinator knows both sizes", func() bool {
			_, body := admin.Send("workspaces", nil)
			return strings.Contains(body, "2.0 KiB") && strings.Contains(body, "<dd>3.0 MiB</dd>")
		})
		if body := admin.Want("workspaces", http.StatusOK, small, large); strings.Index(body, large) > strings.Index(body, small) {
			t.Error("the larger workspace is not first")
		}
		lacks(t, admin.Want("workspaces?agent=ann", http.StatusOK, small, "<dd>2.0 KiB</dd>"), large)
		lacks(t, admin.Want("workspaces?runner=other", http.StatusOK, "No workspace matches"), small)
		admin.Want("workspaces?page=x", http.StatusBadRequest, "pageToken")
		d.Visitor(t, annToken).Want("workspaces", http.StatusForbidden)
		var order []string
		for req := (&skerryv1.ListWorkspacesRequest{All: true, LargestFirst: true, Limit: 1}); len(order) == 0 || req.PageToken != ""; {
			res, err := d.Admin().Workspaces.ListWorkspaces(t.Context(), connect.NewRequest(req))
			if err != nil || res.Msg.Total != 2 || res.Msg.TotalBytes != 3<<20+2048 {
				t.Fatal(res, err)
			}
			order, req.PageToken = append(order, res.Msg.Workspaces[0].Id), res.Msg.NextPageToken
		}
		if !slices.Equal(order, []string{large, small}) {
			t.Errorf("pages of one: %v", order)
		}
		if res, err := ann.Workspaces.ListWorkspaces(t.Context(), connect.NewRequest(&skerryv1.ListWorkspacesRequest{Agent: "bob"})); err != nil || len(res.Msg.Workspaces) > 0 {
			t.Errorf("ann lists bob's workspaces: %v, %v", res, err)
		}
	})

	t.Run("AgentsAndTokens", func(t *testing.T) {
		lacks(t, admin.Want("agents?q=VISION", http.StatusOK, "/ui/agents/cy"), "/ui/agents/ann")
		lacks(t, admin.Want("agents/ann", http.StatusOK, small, "valid"), large, cy.Token.Id)
		lacks(t, admin.Want("tokens?q=laptop", http.StatusOK, cy.Token.Id, "&lt;b&gt;laptop", "shell"), cy.Secret, "/ui/agents/ann")
		other := d.Visitor(t, annToken)
		lacks(t, other.Want("agents", http.StatusOK, "/ui/agents/ann")+other.Want("tokens", http.StatusOK), "bob", cy.Token.Id)
		other.Want("agents/ann", http.StatusOK, small)
		other.Want("agents/bob", http.StatusNotFound)

		revoke, session := "tokens/"+cy.Token.Id+"/revoke", d.Visitor(t, cy.Secret)
		if res, _ := other.Send(revoke, url.Values{}); res.StatusCode != http.StatusNotFound {
			t.Errorf("ann revokes cy's token: %d", res.StatusCode)
		}
		session.Want("executions", http.StatusOK)
		admin.Send(revoke, url.Values{})
		session.Want("executions", http.StatusSeeOther)
		admin.Want("tokens?state=revoked", http.StatusOK, cy.Token.Id)
		lacks(t, admin.Want("tokens?state=valid", http.StatusOK), cy.Token.Id)
	})

	t.Run("QueueDetails", func(t *testing.T) {
		first, second := bob.Start(t, "sleep 600 # private", nil), bob.Start(t, "true", nil)
		row := regexp.MustCompile(`/ui/(queue/` + second.Id + `[^"]*)`).FindStringSubmatch(admin.Want("queue", http.StatusOK))
		if row == nil {
			t.Fatal("the queue's row has no link")
		}
		admin.Want(row[1], http.StatusOK, "queued", large, "/ui/agents/bob", "/ui/queue/"+first.Id)
		lacks(t, admin.Want("queue/"+first.Id+"?runner=gone", http.StatusOK, first.Id, "Submitted"), "private")
		d.Visitor(t, bobToken).Want(row[1], http.StatusForbidden)
		admin.Send("executions/"+first.Id+"/cancel", url.Values{})
		bob.Wait(t, second.Id)
		admin.Want("queue/"+first.Id, http.StatusOK, "is not queued or running")
	})

	t.Run("UsageDownload", func(t *testing.T) {
		var res *http.Response
		d.Eventually("the download has ann's command, as the CLI prints it", func() bool {
			var csv string
			res, csv = admin.Send("usage.csv?daily=1&agent=ann", nil)
			return regexp.MustCompile(`(?m)\Afirst_day,(.*\n)+.*,ann,.*,2048,1$`).MatchString(csv) && csv == d.Command(nil, "usage", "--csv", "--daily", "--agent", "ann")+"\n"
		})
		if name := res.Header.Get("Content-Disposition"); !regexp.MustCompile(`^attachment; filename=usage-[\d-]+-to-[\d-]+-daily.csv$`).MatchString(name) {
			t.Error(name)
		}
		lacks(t, d.Visitor(t, annToken).Want("usage.csv", http.StatusOK, ",ann,"), "bob")
		admin.Want("usage.csv?from=yesterday", http.StatusBadRequest)
	})

	t.Run("SignInsAreAudited", func(t *testing.T) {
		_, token := d.Agent("dee")
		v := d.Visitor(t, token)
		v.Want("executions", http.StatusOK)
		v.Send("logout", url.Values{})
		v.Send("login", url.Values{"token": {cy.Secret}})
		records := func(filter *skerryv1.ListAuditRecordsRequest) (out []string) {
			res, err := rpc.NewAuditServiceClient(d.Connection(d.Ready.Token)).ListAuditRecords(t.Context(), connect.NewRequest(filter))
			if err != nil {
				t.Fatal(err)
			}
			for _, r := range res.Msg.Records {
				out = append(out, strings.Join([]string{r.Action, r.Result, r.Via, r.Address}, " "))
			}
			return out
		}
		if got := records(&skerryv1.ListAuditRecordsRequest{Agent: "dee"}); !slices.Equal(got, []string{"SignOut ok console 127.0.0.1", "SignIn ok console 127.0.0.1"}) {
			t.Errorf("a session: %q", got)
		}
		if got := records(&skerryv1.ListAuditRecordsRequest{Action: "signin", Result: "refused"}); !slices.Equal(got, []string{"SignIn refused console 127.0.0.1"}) {
			t.Errorf("a revoked token: %q", got)
		}
	})

	t.Run("RunnerLoadAndEvents", func(t *testing.T) {
		admin.Send("runners/local/cordon", url.Values{"reason": {"<i>fan</i>"}})
		admin.Send("runners/local/uncordon", url.Values{})
		admin.Want("runners/local", http.StatusOK, "CPUs, averaged over a minute", "uncordoned", "&lt;i&gt;fan")
		admin.Want("runners/other", http.StatusNotFound)
		if res, err := ann.Runners.ListRunners(t.Context(), connect.NewRequest(&skerryv1.ListRunnersRequest{Runner: "local"})); err != nil || len(res.Msg.Runners[0].Events) > 0 {
			t.Errorf("an agent gets events: %v, %v", res, err)
		}
		d.Kill()
		d.Start()
		if events := d.Command(nil, "runner", "events", "local"); !regexp.MustCompile(`(?s) reconnected .* uncordoned .* cordoned +<i>fan</i>.* up .* joined `).MatchString(events) {
			t.Errorf("after a restart:\n%s", events)
		}
	})
}
