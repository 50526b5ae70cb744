package devtest

import (
	"io"
	"net/http"
	"net/http/cookiejar"
	"net/url"
	"strings"
	"testing"
)

// Visitor is a signed-in client of the console that follows no redirects.
type Visitor struct {
	T    testing.TB
	HTTP *http.Client
	Base string
}

func (d *Dev) Visitor(t testing.TB, token string) Visitor {
	t.Helper()
	jar, _ := cookiejar.New(nil)
	v := Visitor{t, &http.Client{Jar: jar, CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse }}, d.Ready.Endpoint + "/ui/"}
	res, _ := v.Send("login", url.Values{"token": {token}})
	if c := res.Cookies(); len(c) != 1 || !c[0].HttpOnly || strings.Contains(c[0].Value, token[len(token)-16:]) {
		t.Fatalf("sign in: status %d, cookies %v", res.StatusCode, c)
	}
	return v
}

// Send posts a form, or gets the page if form is nil. header has pairs of name and value.
func (v Visitor) Send(page string, form url.Values, header ...string) (*http.Response, string) {
	v.T.Helper()
	req, err := http.NewRequestWithContext(v.T.Context(), http.MethodGet, v.Base+page, strings.NewReader(form.Encode()))
	if err != nil {
		v.T.Fatal(err)
	}
	if form != nil {
		req.Method, header = http.MethodPost, append(header, "Content-Type", "application/x-www-form-urlencoded")
	}
	for i := 0; i < len(header); i += 2 {
		req.Header.Set(header[i], header[i+1])
	}
	res, err := v.HTTP.Do(req)
	if err != nil {
		v.T.Fatal(err)
	}
	defer res.Body.Close()
	body, err := io.ReadAll(res.Body)
	if err != nil {
		v.T.Fatal(err)
	}
	return res, string(body)
}

func (v Visitor) Want(page string, status int, texts ...string) string {
	v.T.Helper()
	res, body := v.Send(page, nil)
	for _, text := range texts {
		if !strings.Contains(body, text) {
			v.T.Errorf("%s lacks %q:\n%s", page, text, body)
		}
	}
	if res.StatusCode != status {
		v.T.Errorf("%s: status %d, want %d", page, res.StatusCode, status)
	}
	return body
}
