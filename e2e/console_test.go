package e2e

import (
	"bufio"
	"io"
	"net/http"
	"net/http/cookiejar"
	"net/url"
	"strings"
	"testing"

	"connectrpc.com/connect"

	skerryv1 "skerry.internal/proto/skerry/v1"
	rpc "skerry.internal/proto/skerry/v1/skerryv1connect"
)

// visitor is a signed-in client of the console that follows no redirects.
type visitor struct {
	t    testing.TB
	http *http.Client
	base string
}

func (d *dev) visitor(t testing.TB, token string) visitor {
	t.Helper()
	jar, _ := cookiejar.New(nil)
	v := visitor{t, &http.Client{Jar: jar, CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse }}, d.ready.Endpoint + "/ui/"}
	res, _ := v.send("login", url.Values{"token": {token}})
	if c := res.Cookies(); len(c) != 1 || !c[0].HttpOnly || strings.Contains(c[0].Value, token[len(token)-16:]) {
		t.Fatalf("sign in: status %d, cookies %v", res.StatusCode, c)
	}
	return v
}

// send posts a form, or gets the page if form is nil. header has pairs of name and value.
func (v visitor) send(page string, form url.Values, header ...string) (*http.Response, string) {
	v.t.Helper()
	req, err := http.NewRequestWithContext(v.t.Context(), http.MethodGet, v.base+page, strings.NewReader(form.Encode()))
	if err != nil {
		v.t.Fatal(err)
	}
	if form != nil {
		req.Method, header = http.MethodPost, append(header, "Content-Type", "application/x-www-form-urlencoded")
	}
	for i := 0; i < len(header); i += 2 {
		req.Header.Set(header[i], header[i+1])
	}
	res, err := v.http.Do(req)
	if err != nil {
		v.t.Fatal(err)
	}
	defer res.Body.Close()
	body, err := io.ReadAll(res.Body)
	if err != nil {
		v.t.Fatal(err)
	}
	return res, string(body)
}

func (v visitor) want(page string, status int, texts ...string) string {
	v.t.Helper()
	res, body := v.send(page, nil)
	for _, text := range texts {
		if !strings.Contains(body, text) {
			v.t.Errorf("%s lacks %q:\n%s", page, text, body)
		}
	}
	if res.StatusCode != status {
		v.t.Errorf("%s: status %d, want %d", page, res.StatusCode, status)
	}
	return body
}

// events returns the lines of an execution's live log.
func (v visitor) events(execution string) *bufio.Scanner {
	v.t.Helper()
	res, err := v.http.Get(v.base + "executions/" + execution + "/log")
	if err != nil || res.StatusCode != http.StatusOK {
		v.t.Fatal(res, err)
	}
	v.t.Cleanup(func() { _ = res.Body.Close() })
	return bufio.NewScanner(res.Body)
}

func TestConsoleAccess(t *testing.T) {
	t.Parallel()
	d := newDev(t)
	d.said(`web console.* url=` + d.ready.Endpoint + `/ui token_file=\S+/dev.token`)
	ann, token := d.agent("ann")
	e := ann.sh(t, "echo private > f; echo KEY=private > .env; echo '<svg/>' > a.svg; seq 5000 > long")
	ws := "ws=" + e.Workspace

	t.Run("OnlyWhatTheAPIAllows", func(t *testing.T) {
		_, other := d.agent("bob")
		own, bob, admin := d.visitor(t, token), d.visitor(t, other), d.visitor(t, d.ready.Token)
		for _, page := range []string{"executions/" + e.Id, "file?path=f&" + ws, "raw?path=f&" + ws, "diff?path=f&" + ws} {
			own.want(page, http.StatusOK, "private")
			if body := bob.want(page, http.StatusNotFound) + admin.want(page, http.StatusNotFound); strings.Contains(body, "private") {
				t.Errorf("%s shows ann's work to others", page)
			}
		}
		bob.want("executions/"+e.Id+"/log", http.StatusNotFound)
		for _, page := range []string{"fleet", "runners/local", "pools", "queue", "approvals", "audit"} {
			admin.want(page, http.StatusOK)
			bob.want(page, http.StatusForbidden)
		}
		if res, _ := bob.send("runners/local/cordon", url.Values{}); res.StatusCode != http.StatusForbidden {
			t.Errorf("an agent cordons: %d", res.StatusCode)
		}
		if _, body := own.send("file?path=.env&"+ws, nil); strings.Contains(body, "private") {
			t.Error("a sensitive file is shown")
		}
		d.visitor(t, d.policyToken("", "--tool=read_file")).want("executions", http.StatusForbidden, "policy does not allow")
		if err := callErr(rpc.NewTransferServiceClient(d.connection(other)).ListTransfers, &skerryv1.ListTransfersRequest{Everybody: true}); connect.CodeOf(err) != connect.CodePermissionDenied {
			t.Errorf("an agent lists everybody's transfers: %v", err)
		}
	})

	t.Run("CrossSiteFormsAreRefused", func(t *testing.T) {
		admin := d.visitor(t, d.ready.Token)
		form := url.Values{"token": {token}, "back": {"//example.invalid/ui/"}}
		for _, page := range []string{"runners/local/uncordon", "login", "logout"} {
			for _, header := range [][]string{{"Sec-Fetch-Site", "cross-site"}, {"Sec-Fetch-Site", "same-site"}, {"Origin", "http://127.0.0.1:1"}} {
				if res, _ := admin.send(page, form, header...); res.StatusCode != http.StatusForbidden {
					t.Errorf("%s with %v: status %d", page, header, res.StatusCode)
				}
			}
		}
		if res, _ := admin.send("runners/local/uncordon", form, "Sec-Fetch-Site", "same-origin"); res.Header.Get("Location") != "/ui/" {
			t.Errorf("status %d, redirect to %q", res.StatusCode, res.Header.Get("Location"))
		}
	})

	t.Run("RawBytesCannotBeAPage", func(t *testing.T) {
		for file, kind := range map[string]string{"a.svg": "image/svg+xml", "f": "application/octet-stream"} {
			res, _ := d.visitor(t, token).send("raw?path="+file+"&"+ws, nil)
			if h := res.Header; h.Get("Content-Type") != kind || h.Get("Content-Disposition") != "attachment; filename="+file || !strings.HasPrefix(h.Get("Content-Security-Policy"), "sandbox;") {
				t.Errorf("%s: %v", file, h)
			}
		}
	})

	t.Run("LongFilesHavePages", func(t *testing.T) {
		v := d.visitor(t, token)
		v.want("file?path=long&"+ws, http.StatusOK, "\n2000\n", "Continue at line 2001")
		v.want("file?path=long&line=4001&"+ws, http.StatusOK, "\n5000\n")
		v.want("file?path=long&line=x&"+ws, http.StatusBadRequest, "line: is not a valid number")
		v.want("diff?path=long&"+ws, http.StatusOK, "too long to show whole")
	})

	t.Run("WatchingChangesNothing", func(t *testing.T) {
		cy, token := d.agent("cy")
		v := d.visitor(t, token)
		for _, page := range []string{"files", "history", "environments", "executions", "devices"} {
			v.want(page, http.StatusOK)
		}
		if list, err := cy.ws.ListWorkspaces(t.Context(), connect.NewRequest(&skerryv1.ListWorkspacesRequest{})); err != nil || len(list.Msg.Workspaces) > 0 {
			t.Errorf("browsing created a workspace: %v, %v", list, err)
		}
		e := cy.start(t, "until [ -e go ]; do sleep 0.05; done", nil)
		events := v.events(e.Id)
		cy.start(t, "touch go", &skerryv1.RunOptions{Concurrent: new(true)})
		for events.Scan() && !strings.Contains(events.Text(), `"end":true`) {
		}
		v.want("executions/"+e.Id, http.StatusOK, "exit code 0")
		d.eventually("the agent is notified of the completion that a person saw", func() bool {
			res, err := rpc.NewInboxServiceClient(d.connection(token)).ReadInbox(t.Context(), connect.NewRequest(&skerryv1.ReadInboxRequest{}))
			return err == nil && strings.Contains(res.Msg.String(), e.Id)
		})
	})

	t.Run("SessionsEnd", func(t *testing.T) {
		_, token := d.agent("dee")
		signedOut, revoked := d.visitor(t, token), d.visitor(t, token)
		base, _ := url.Parse(signedOut.base)
		kept := signedOut.http.Jar.Cookies(base)[0]
		signedOut.send("logout", url.Values{})
		if res, _ := signedOut.send("executions", nil, "Cookie", kept.String()); res.StatusCode != http.StatusSeeOther {
			t.Errorf("the cookie works after signing out: %d", res.StatusCode)
		}
		revoked.want("executions", http.StatusOK)
		d.command(nil, "agent", "archive", "dee")
		revoked.want("executions", http.StatusSeeOther, "/ui/login")
	})
}
