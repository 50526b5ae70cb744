package admin

import (
	"bufio"
	"net/http"
	"net/url"
	"strings"
	"testing"

	"connectrpc.com/connect"

	"skerry.internal/e2e/internal/devtest"
	skerryv1 "skerry.internal/proto/skerry/v1"
	rpc "skerry.internal/proto/skerry/v1/skerryv1connect"
)

// events returns the lines of an execution's live log.
func events(v devtest.Visitor, execution string) *bufio.Scanner {
	v.T.Helper()
	res, err := v.HTTP.Get(v.Base + "executions/" + execution + "/log")
	if err != nil || res.StatusCode != http.StatusOK {
		v.T.Fatal(res, err)
	}
	v.T.Cleanup(func() { _ = res.Body.Close() })
	return bufio.NewScanner(res.Body)
}

//skerry:test quick exempt=cold,restarted: it compares its endpoint with the address in the daemon's log
func TestConsoleAccess(t *testing.T) {
	t.Parallel()
	d := devtest.New(t)
	d.Said(`web console.* url=` + d.Ready.Endpoint + `/ui token_file=\S+/dev.token`)
	ann, token := d.Agent("ann")
	e := ann.Sh(t, "echo private > f; echo KEY=private > .env; echo '<svg/>' > a.svg; seq 5000 > long")
	ws := "ws=" + e.Workspace

	t.Run("OnlyWhatTheAPIAllows", func(t *testing.T) {
		_, other := d.Agent("bob")
		own, bob, admin := d.Visitor(t, token), d.Visitor(t, other), d.Visitor(t, d.Ready.Token)
		for _, page := range []string{"executions/" + e.Id, "file?path=f&" + ws, "raw?path=f&" + ws, "diff?path=f&" + ws} {
			own.Want(page, http.StatusOK, "private")
			if body := bob.Want(page, http.StatusNotFound) + admin.Want(page, http.StatusNotFound); strings.Contains(body, "private") {
				t.Errorf("%s shows ann's work to others", page)
			}
		}
		bob.Want("executions/"+e.Id+"/log", http.StatusNotFound)
		for _, page := range []string{"fleet", "runners/local", "pools", "queue", "approvals", "audit"} {
			admin.Want(page, http.StatusOK)
			bob.Want(page, http.StatusForbidden)
		}
		if res, _ := bob.Send("runners/local/cordon", url.Values{}); res.StatusCode != http.StatusForbidden {
			t.Errorf("an agent cordons: %d", res.StatusCode)
		}
		if _, body := own.Send("file?path=.env&"+ws, nil); strings.Contains(body, "private") {
			t.Error("a sensitive file is shown")
		}
		d.Visitor(t, d.PolicyToken("", "--tool=read_file")).Want("executions", http.StatusForbidden, "policy does not allow")
		if err := devtest.CallErr(rpc.NewTransferServiceClient(d.Connection(other)).ListTransfers, &skerryv1.ListTransfersRequest{Everybody: true}); connect.CodeOf(err) != connect.CodePermissionDenied {
			t.Errorf("an agent lists everybody's transfers: %v", err)
		}
	})

	t.Run("CrossSiteFormsAreRefused", func(t *testing.T) {
		admin := d.Visitor(t, d.Ready.Token)
		form := url.Values{"token": {token}, "back": {"//example.invalid/ui/"}}
		for _, page := range []string{"runners/local/uncordon", "login", "logout"} {
			for _, header := range [][]string{{"Sec-Fetch-Site", "cross-site"}, {"Sec-Fetch-Site", "same-site"}, {"Origin", "http://127.0.0.1:1"}} {
				if res, _ := admin.Send(page, form, header...); res.StatusCode != http.StatusForbidden {
					t.Errorf("%s with %v: status %d", page, header, res.StatusCode)
				}
			}
		}
		if res, _ := admin.Send("runners/local/uncordon", form, "Sec-Fetch-Site", "same-origin"); res.Header.Get("Location") != "/ui/" {
			t.Errorf("status %d, redirect to %q", res.StatusCode, res.Header.Get("Location"))
		}
	})

	t.Run("RawBytesCannotBeAPage", func(t *testing.T) {
		for file, kind := range map[string]string{"a.svg": "image/svg+xml", "f": "application/octet-stream"} {
			res, _ := d.Visitor(t, token).Send("raw?path="+file+"&"+ws, nil)
			if h := res.Header; h.Get("Content-Type") != kind || h.Get("Content-Disposition") != "attachment; filename="+file || !strings.HasPrefix(h.Get("Content-Security-Policy"), "sandbox;") {
				t.Errorf("%s: %v", file, h)
			}
		}
	})

	t.Run("LongFilesHavePages", func(t *testing.T) {
		v := d.Visitor(t, token)
		v.Want("file?path=long&"+ws, http.StatusOK, "\n2000\n", "Continue at line 2001")
		v.Want("file?path=long&line=4001&"+ws, http.StatusOK, "\n5000\n")
		v.Want("file?path=long&line=x&"+ws, http.StatusBadRequest, "line: is not a valid number")
		v.Want("diff?path=long&"+ws, http.StatusOK, "too long to show whole")
	})

	t.Run("WatchingChangesNothing", func(t *testing.T) {
		cy, token := d.Agent("cy")
		v := d.Visitor(t, token)
		for _, page := range []string{"files", "history", "environments", "executions", "devices"} {
			v.Want(page, http.StatusOK)
		}
		if list, err := cy.Workspaces.ListWorkspaces(t.Context(), connect.NewRequest(&skerryv1.ListWorkspacesRequest{})); err != nil || len(list.Msg.Workspaces) > 0 {
			t.Errorf("browsing created a workspace: %v, %v", list, err)
		}
		e := cy.Start(t, "until [ -e go ]; do sleep 0.05; done", nil)
		events := events(v, e.Id)
		cy.Start(t, "touch go", &skerryv1.RunOptions{Concurrent: new(true)})
		for events.Scan() && !strings.Contains(events.Text(), `"end":true`) {
		}
		v.Want("executions/"+e.Id, http.StatusOK, "exit code 0")
		d.Eventually("the agent is notified of the completion that a person saw", func() bool {
			res, err := rpc.NewInboxServiceClient(d.Connection(token)).ReadInbox(t.Context(), connect.NewRequest(&skerryv1.ReadInboxRequest{}))
			return err == nil && strings.Contains(res.Msg.String(), e.Id)
		})
	})

	t.Run("SessionsEnd", func(t *testing.T) {
		_, token := d.Agent("dee")
		signedOut, revoked := d.Visitor(t, token), d.Visitor(t, token)
		base, _ := url.Parse(signedOut.Base)
		kept := signedOut.HTTP.Jar.Cookies(base)[0]
		signedOut.Send("logout", url.Values{})
		if res, _ := signedOut.Send("executions", nil, "Cookie", kept.String()); res.StatusCode != http.StatusSeeOther {
			t.Errorf("the cookie works after signing out: %d", res.StatusCode)
		}
		revoked.Want("executions", http.StatusOK)
		d.Command(nil, "agent", "archive", "dee")
		revoked.Want("executions", http.StatusSeeOther, "/ui/login")
	})
}
