package coordinator

import (
	"io"
	"net/http"
	"net/http/cookiejar"
	"net/url"
	"strings"
	"testing"

	"skerry.internal/internal/testkit/waittest"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// signIn returns a function that gets a page of the console.
func signIn(t testing.TB, client *http.Client, endpoint, token string) func(page string) (int, string) {
	t.Helper()
	client.Jar, _ = cookiejar.New(nil)
	read := func(res *http.Response, err error) (int, string) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
		defer res.Body.Close()
		body, _ := io.ReadAll(res.Body)
		return res.StatusCode, string(body)
	}
	if status, body := read(client.PostForm(endpoint+"/ui/login", url.Values{"token": {token}})); status != http.StatusOK {
		t.Fatalf("sign in: %d %s", status, body)
	}
	return func(page string) (int, string) { return read(client.Get(endpoint + "/ui/" + page)) }
}

//skerry:test slow
func TestConsoleOnAFollower(t *testing.T) {
	virtual(t, func(t *testing.T) {
		f := startFleet(t, 3)
		follower, other := f.followers()[0], f.followers()[1]
		f.runner("r1", follower.cfg.Advertise)
		secret := f.mustToken("agent", "ann")
		e := must[skerryv1.RunShellResponse](t)(follower.at(secret).executions.RunShell(t.Context(), shellOn("r1", ""))).GetExecution()
		get := signIn(t, follower.client(true), follower.cfg.Advertise, secret)
		if _, events := get("executions/" + e.GetId() + "/log"); !strings.HasSuffix(events, `"pending":"abc","end":true}`+"\n\n") {
			t.Errorf("live log: %s", events)
		}
		for _, n := range f.running() {
			if n != follower {
				n.kill()
			}
		}
		waittest.Until(f.t, "the page reports that there is no leader", func() bool {
			status, body := get("executions")
			return status == http.StatusServiceUnavailable && strings.Contains(body, "This page cannot be shown") && strings.Contains(body, "leader")
		})
		other.start()
		waittest.Until(f.t, "the session continues", func() bool {
			_, body := get("executions")
			return strings.Contains(body, "<h1>Executions</h1>")
		})
	})
}

func TestConsoleCanBeDisabled(t *testing.T) {
	virtual(t, func(t *testing.T) {
		for disable, want := range map[bool]int{false: http.StatusOK, true: http.StatusUnauthorized} {
			cfg := testConfig(t.TempDir())
			cfg.DisableConsole = disable
			k := startWith(t, cfg)
			res, err := k.http1.Get(k.url + "/ui")
			if err != nil || res.StatusCode != want {
				t.Fatalf("disable_console %t: %v, %v", disable, res, err)
			}
			res.Body.Close()
		}
	})
}
