package console

import (
	"cmp"
	"context"
	"net/http"
	"net/url"
	"strconv"

	"connectrpc.com/connect"

	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// visit is one request of a browser. Its context carries the token for API calls.
type visit struct {
	*http.Request
	api *api
	// Token is nil before the visitor has signed in.
	Token *skerryv1.Token
}

// call makes a unary API call as the visitor.
func call[Req, Res any](v *visit, method func(context.Context, *connect.Request[Req]) (*connect.Response[Res], error), req *Req) (*Res, error) {
	res, err := method(v.Context(), connect.NewRequest(req))
	if err != nil {
		return nil, err
	}
	return res.Msg, nil
}

// signIn returns a visit with the token's identity. The audit log records a step, if there is one.
func (c *console) signIn(r *http.Request, secret, step string) (*visit, error) {
	v := &visit{Request: r.WithContext(withCaller(r, secret, step)), api: c.api}
	own, err := call(v, c.api.tokens.GetOwnToken, &skerryv1.GetOwnTokenRequest{})
	v.Token = own.GetToken()
	return v, err
}

// signedIn runs handle for a visitor with a valid token, and shows its error as a page.
func (c *console) signedIn(handle func(http.ResponseWriter, *visit) error) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		secret, ok := c.sessions.find(sessionID(r))
		if !ok {
			toLogin(w, r)
			return
		}
		v, err := c.signIn(r, secret, "")
		if err == nil {
			err = handle(w, v)
		}
		switch {
		case connect.CodeOf(err) == connect.CodeUnauthenticated:
			c.sessions.end(sessionID(r))
			toLogin(w, r)
		case err != nil:
			c.render(w, v, statusOf(err), "error", err)
		}
	})
}

func noSuchPage(http.ResponseWriter, *visit) error { return problem.Missing("", "no such page") }

// Admin reports whether the visitor has an admin token.
func (v *visit) Admin() bool { return v.Token.GetRole() == skerryv1.RoleAdmin }

// Query returns a parameter of the URL.
func (v *visit) Query(name string) string { return v.URL.Query().Get(name) }

// number returns a parameter of the URL, or 0 if it is absent.
func (v *visit) number(name string) (uint32, error) {
	n, err := strconv.ParseUint(cmp.Or(v.Query(name), "0"), 10, 32)
	if err != nil {
		return 0, problem.Invalid(name, "use a whole number", "is not a valid number")
	}
	return uint32(n), nil
}

// With returns the page's URL with one parameter changed. Changing a filter returns to the first page.
func (v *visit) With(name string, value any) string {
	q := v.URL.Query()
	q.Del("page")
	set(q, name, value)
	return (&url.URL{Path: v.URL.Path, RawQuery: q.Encode()}).String()
}

// pageOf returns the part of a complete list that the URL asks for, and the next page's token.
func pageOf[T any](v *visit, all []T, size int) (part []T, next string, err error) {
	n, err := v.number("page")
	start := min(int(n)*size, len(all))
	end := min(start+size, len(all))
	if end < len(all) {
		next = strconv.Itoa(int(n) + 1)
	}
	return all[start:end], next, err
}
