// Package model calls the operator's OpenAI-compatible chat endpoint.
//
// The client adapts to the server without settings. It sends reasoning_content back with the
// conversation, as DeepSeek requires, until a server refuses that field. It switches to
// max_completion_tokens if a model refuses max_tokens. It fills empty messages and replaces unusual
// tool names, which MindIE refuses. A reply that was cut off in transit is requested again, and never
// used in part.
package model

import (
	"context"
	"crypto/tls"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"os"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"skerry.internal/cmd/runnerd-tools/internal/outbound"
	"skerry.internal/internal/api/toolspec"
	"skerry.internal/internal/base/pause"
	"skerry.internal/internal/base/retry"
	"skerry.internal/internal/format/textfile"
	"skerry.internal/proto/problem"
)

const (
	maxAttempts = 6
	// The gateway is down while runnerd restarts. These attempts take about five minutes.
	maxConnectAttempts = 24
	firstDelay         = 250 * time.Millisecond
	maxDelay           = 16 * time.Second
	maxRetryAfter      = 2 * time.Minute
	bytesPerToken      = 4   // for servers that report no usage
	minOutputTokens    = 512 // after the limit was lowered to fit the context window
)

// Message is one message of a conversation.
type Message struct {
	Role, Content string
	Reasoning     string     // role "assistant"
	ToolCalls     []ToolCall // role "assistant"
	ToolCallID    string     // role "tool"
}

// ToolCall is a model's request. Any field can be malformed.
type ToolCall struct{ ID, Name, Arguments string }

// Tool is a function that the model may call.
type Tool struct {
	Name, Description string
	Schema            map[string]any
}

// Request asks for one reply.
type Request struct {
	Model     string // empty: the default
	Messages  []Message
	Tools     []Tool
	MaxTokens int64 // lowers the operator's limit
	Thinking  bool
	// Shorten, if set, returns fewer or shorter messages after they exceeded the context
	// window. It returns nil if it cannot remove more.
	Shorten func() []Message `json:"-"`
}

// Usage counts tokens.
type Usage struct {
	Input  int64 `json:"inputTokens"`
	Output int64 `json:"outputTokens"`
	Total  int64 `json:"totalTokens"`
}

// Add adds other to u.
func (u *Usage) Add(other Usage) {
	*u = Usage{u.Input + other.Input, u.Output + other.Output, u.Total + other.Total}
}

// Reply is a model's response.
type Reply struct {
	Content   string
	Reasoning string // belongs in the message that repeats this reply
	ToolCalls []ToolCall
	Truncated bool // by a token limit or a filter
	Filtered  bool
	Usage     Usage

	windowFull bool // truncated below the output limit
}

// Completer produces replies.
type Completer interface {
	Complete(context.Context, Request) (Reply, error)
}

// Client is the Completer for one endpoint. It is safe for concurrent use.
type Client struct {
	http     *http.Client
	settings toolspec.ModelSettings
	key      string
	dialects sync.Map // by model
}

// New returns a client that uses a worker's gateway, CAs and key.
func New(settings toolspec.ModelSettings, gateway *http.Client) *Client {
	return newClient(settings, os.Getenv(settings.KeyVariable), &http.Client{Transport: outbound.New(gateway).Transport})
}

func newClient(settings toolspec.ModelSettings, key string, httpClient *http.Client) *Client {
	guarded := *httpClient
	guarded.CheckRedirect = checkRedirect
	return &Client{http: &guarded, settings: settings, key: textfile.Trim(key)}
}

// Check refuses a model that the operator has not listed.
func (c *Client) Check(field, name string) error {
	if name != "" && !slices.Contains(c.settings.Names, name) {
		return problem.Invalid(field, "use one of "+strings.Join(c.settings.Names, ", "), "model %.80q is not configured", name)
	}
	return nil
}

// Complete returns a whole reply. A request that exceeds the context window is repeated
// with shorter messages, and then with a lower output limit. When ctx ends, it returns the cause.
func (c *Client) Complete(ctx context.Context, req Request) (Reply, error) {
	req = c.withDefaults(req)
	var discarded Usage
	for {
		reply, err := c.retrying(ctx, req)
		switch failed, _ := errors.AsType[failure](err); {
		// Only once, because a server's own output limit looks the same.
		case reply.windowFull && discarded == Usage{} && req.shorten():
			discarded = reply.Usage
		case !failed.overflow:
			reply.Usage.Add(discarded)
			return reply, err
		case req.shorten():
		case req.MaxTokens > minOutputTokens:
			req.MaxTokens = max(req.MaxTokens/2, minOutputTokens)
		default:
			return Reply{}, fmt.Errorf("the request exceeds the model's context window; use a shorter prompt or fewer tools: %w", err)
		}
	}
}

func (r *Request) shorten() bool {
	if r.Shorten == nil {
		return false
	}
	messages := r.Shorten()
	if messages != nil {
		r.Messages = messages
	}
	return messages != nil
}

// retrying repeats a request after a rate limit, a server error, a timeout or a broken
// stream, and after a refusal that asks for another dialect.
func (c *Client) retrying(ctx context.Context, req Request) (Reply, error) {
	known, _ := c.dialects.Load(req.Model)
	d, _ := known.(dialect)
	for attempt := 1; ; attempt++ {
		reply, err := c.stream(ctx, req, d)
		if err == nil {
			c.dialects.Store(req.Model, d)
			return reply, nil
		}
		delay, retry := retryDelay(err, attempt)
		if wanted := d.adapt(req, err); wanted != d && attempt < maxAttempts {
			d, delay, retry = wanted, 0, true
		}
		if !retry && ctx.Err() == nil {
			return Reply{}, c.describe(err, attempt)
		}
		if !pause.For(ctx, delay) {
			return Reply{}, context.Cause(ctx)
		}
	}
}

func retryDelay(err error, attempt int) (time.Duration, bool) {
	delay := retry.Backoff{First: firstDelay, Max: maxDelay}.Delay(attempt)
	if isOverflow(err) {
		return 0, false
	}
	if r, ok := errors.AsType[*refusal](err); ok {
		if seconds, err := strconv.ParseUint(r.retryAfter, 10, 32); err == nil {
			delay = min(time.Duration(seconds)*time.Second, maxRetryAfter)
		}
		return delay, attempt < maxAttempts && (slices.Contains([]int{http.StatusOK, http.StatusRequestTimeout, http.StatusTooManyRequests}, r.status) || r.status >= 500)
	}
	if errors.As(err, new(*tls.CertificateVerificationError)) {
		return 0, false
	}
	if unsent, ok := errors.AsType[*url.Error](err); ok && !unsent.Timeout() && problem.Of(err) == nil {
		return delay, attempt < maxConnectAttempts
	}
	return delay, attempt < maxAttempts
}

// failure is an error as an agent may see it.
type failure struct {
	text     string
	overflow bool
}

func (f failure) Error() string { return f.text }

// describe removes the key, which some servers quote in their errors.
func (c *Client) describe(err error, attempt int) failure {
	text := err.Error()
	if c.key != "" {
		text = strings.ReplaceAll(text, c.key, "[redacted]")
	}
	return failure{fmt.Sprintf("the model endpoint failed on attempt %d: %.500s", attempt, text), isOverflow(err)}
}

func estimate(v any) int64 {
	data, _ := json.Marshal(v)
	return int64(len(data))/bytesPerToken + 1
}
