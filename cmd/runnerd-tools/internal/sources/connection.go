package sources

import (
	"bytes"
	"context"
	"errors"
	"io"
	"net/http"
	"net/url"
	"os"
	"os/exec"
	"regexp"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/modelcontextprotocol/go-sdk/jsonrpc"
	sdk "github.com/modelcontextprotocol/go-sdk/mcp"

	"skerry.internal/cmd/runnerd-tools/internal/outbound"
	"skerry.internal/internal/api/toolspec"
)

const maxTools = 1000

var lostSession = regexp.MustCompile(`(?i)(no valid|invalid|unknown|missing|expired) session|session (id )?(not found|expired)|server not initialized`)

// connection keeps one session with an MCP server, and reconnects after it ends.
type connection struct {
	settings toolspec.Source
	client   outbound.Client
	stderr   tail
	tools    atomic.Pointer[[]*sdk.Tool] // nil until listed

	mu      sync.Mutex
	session *sdk.ClientSession
}

func (c *connection) open(ctx context.Context) (*sdk.ClientSession, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.session != nil {
		return c.session, nil
	}
	client := sdk.NewClient(&sdk.Implementation{Name: "skerry", Version: "1"}, &sdk.ClientOptions{
		Capabilities: &sdk.ClientCapabilities{},
	})
	session, err := client.Connect(ctx, c.transport(), nil)
	if err != nil {
		return nil, err
	}
	c.session = session
	go func() {
		_ = session.Wait()
		c.drop(session)
	}()
	return session, nil
}

// drop makes the next call start a new session.
func (c *connection) drop(session *sdk.ClientSession) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.session == session {
		c.session = nil
		c.tools.Store(nil)
		go func() { _ = session.Close() }() // waits for other calls in flight
	}
}

// use runs a request. It repeats it only if the server has forgotten the session, and so did nothing.
func (c *connection) use(ctx context.Context, request func(*sdk.ClientSession) error) error {
	for attempt := 0; ; attempt++ {
		session, err := c.open(ctx)
		if err != nil {
			return err
		}
		err = request(session)
		if err != nil && !errors.Is(err, context.Canceled) && !isResponse(err) {
			c.drop(session)
		}
		if attempt > 0 || !errors.Is(err, sdk.ErrSessionMissing) {
			return err
		}
	}
}

// isResponse reports whether a working server rejected the request. The SDK uses
// the codes -32003 to -32005 for failures of the connection itself.
func isResponse(err error) bool {
	e, ok := errors.AsType[*jsonrpc.Error](err)
	return ok && (e.Code > -32003 || e.Code < -32005)
}

// list fetches the server's tools and caches them.
func (c *connection) list(ctx context.Context) (tools []*sdk.Tool, err error) {
	err = c.use(ctx, func(s *sdk.ClientSession) error {
		tools = nil
		for t, err := range s.Tools(ctx, nil) {
			if err != nil {
				return err
			}
			if tools = append(tools, t); len(tools) == maxTools {
				break
			}
		}
		c.tools.Store(&tools)
		return nil
	})
	return tools, err
}

func (c *connection) transport() sdk.Transport {
	if c.settings.URL != "" {
		return &sdk.StreamableClientTransport{Endpoint: c.settings.URL, HTTPClient: &http.Client{Transport: c}, DisableStandaloneSSE: true}
	}
	cmd := exec.CommandContext(context.Background(), c.settings.Command[0], c.settings.Command[1:]...) // outlives the call
	cmd.Env, cmd.Stderr, cmd.WaitDelay = os.Environ(), &c.stderr, time.Second
	for name, value := range c.settings.Env {
		cmd.Env = append(cmd.Env, name+"="+value)
	}
	return &sdk.CommandTransport{Command: cmd}
}

// RoundTrip adds the key to requests for the server's own origin.
func (c *connection) RoundTrip(req *http.Request) (*http.Response, error) {
	if origin, err := url.Parse(c.settings.URL); err != nil || origin.Scheme != req.URL.Scheme || origin.Host != req.URL.Host {
		return nil, outbound.Failed("the server redirects to another origin")
	}
	if key := outbound.Key(c.settings.KeyVariable); key != "" {
		req = req.Clone(req.Context())
		req.Header.Set("Authorization", "Bearer "+key)
	}
	res, err := c.client.RoundTrip(req)
	if err == nil && req.Header.Get("Mcp-Session-Id") != "" {
		markLostSession(res)
	}
	return res, err
}

// markLostSession turns a response that denies the session into a bare 404, the only form
// that the SDK recognizes. Servers on the Python and TypeScript SDKs add a JSON-RPC error,
// and many of them use status 400.
func markLostSession(res *http.Response) {
	if res.StatusCode != http.StatusNotFound && res.StatusCode != http.StatusBadRequest {
		return
	}
	body, _ := io.ReadAll(io.LimitReader(res.Body, 64<<10)) // the status still says enough
	_ = res.Body.Close()
	if res.StatusCode == http.StatusNotFound || lostSession.Match(body) {
		res.StatusCode, body = http.StatusNotFound, nil
	}
	res.Body = io.NopCloser(bytes.NewReader(body))
}

// tail keeps the end of a server's standard error.
type tail struct {
	mu   sync.Mutex
	data []byte
}

// Write implements [io.Writer]. It keeps more than is shown, so that a secret is redacted before it is cut.
func (t *tail) Write(p []byte) (int, error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.data = append(t.data, p...)
	t.data = t.data[max(0, len(t.data)-64<<10):]
	return len(p), nil
}

func (t *tail) text(redact *strings.Replacer) string {
	t.mu.Lock()
	defer t.mu.Unlock()
	text := strings.TrimSpace(redact.Replace(string(t.data)))
	return strings.ToValidUTF8(text[max(0, len(text)-1000):], "")
}
