package console

import (
	"crypto/rand"
	"errors"
	"maps"
	"net/http"
	"net/url"
	"strings"
	"sync"
	"time"

	"connectrpc.com/connect"

	"skerry.internal/internal/api/origin"
)

const (
	sessionLife = 12 * time.Hour
	// sessionsPerGroup keeps one project's tokens from filling the coordinator's memory.
	sessionsPerGroup = 256
)

// sessions keeps the visitors' tokens in memory. The cookie has only a random id,
// because browsers also send it to other ports of the host, such as a forwarded one.
type sessions struct {
	mu   sync.Mutex
	byID map[string]session
}

type session struct {
	secret, group string
	expires       time.Time
}

func newSessions() *sessions { return &sessions{byID: map[string]session{}} }

// begin starts a session. If the group has too many, its oldest one ends.
func (s *sessions) begin(secret, group string) (id string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	now := time.Now()
	maps.DeleteFunc(s.byID, func(_ string, old session) bool { return now.After(old.expires) })
	oldest, count := "", 0
	for id, other := range s.byID {
		if other.group != group {
			continue
		}
		if count++; oldest == "" || other.expires.Before(s.byID[oldest].expires) {
			oldest = id
		}
	}
	if count >= sessionsPerGroup {
		delete(s.byID, oldest)
	}
	id = rand.Text()
	s.byID[id] = session{secret, group, now.Add(sessionLife)}
	return id
}

func (s *sessions) find(id string) (secret string, ok bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	found := s.byID[id]
	return found.secret, time.Now().Before(found.expires)
}

func (s *sessions) end(id string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.byID, id)
}

// cookie is named after the port, so that two consoles on one host keep separate sessions.
func cookie(r *http.Request, id string) *http.Cookie {
	return &http.Cookie{Name: "skerry-session" + (&url.URL{Host: r.Host}).Port(), Value: id, Path: Path,
		HttpOnly: true, Secure: r.TLS != nil, SameSite: http.SameSiteLaxMode}
}

func sessionID(r *http.Request) string {
	sent, err := r.Cookie(cookie(r, "").Name)
	if err != nil {
		return ""
	}
	return sent.Value
}

func toLogin(w http.ResponseWriter, r *http.Request) {
	next := r.PostFormValue("back")
	if r.Method == http.MethodGet {
		next = r.URL.RequestURI()
	}
	http.Redirect(w, r, link("login", "next", next), http.StatusSeeOther)
}

type loginData struct {
	Next string
	Err  error
}

func (c *console) loginForm(w http.ResponseWriter, r *http.Request) {
	c.render(w, &visit{Request: r}, http.StatusOK, "login", loginData{Next: r.URL.Query().Get("next")})
}

func (c *console) login(w http.ResponseWriter, r *http.Request) {
	secret, next := strings.Trim(r.PostFormValue("token"), " \t\r\n\ufeff"), r.PostFormValue("next")
	v, err := c.signIn(r, secret, origin.SignIn)
	if connect.CodeOf(err) == connect.CodeUnauthenticated {
		why, _, _ := strings.Cut(message(err), ";") // the API's remedy is about headers
		err = connect.NewError(connect.CodeUnauthenticated, errors.New(why))
	}
	if err != nil {
		c.render(w, v, statusOf(err), "login", loginData{next, err})
		return
	}
	c.sessions.end(sessionID(r))
	http.SetCookie(w, cookie(r, c.sessions.begin(secret, v.Token.GetRole()+" "+v.Token.GetProject())))
	redirect(w, r, next)
}

func (c *console) logout(w http.ResponseWriter, r *http.Request) {
	secret, ok := c.sessions.find(sessionID(r))
	c.sessions.end(sessionID(r))
	if ok {
		_, _ = c.signIn(r, secret, origin.SignOut) // only for the record
	}
	gone := cookie(r, "")
	gone.MaxAge = -1
	http.SetCookie(w, gone)
	http.Redirect(w, r, Path+"login", http.StatusSeeOther)
}
