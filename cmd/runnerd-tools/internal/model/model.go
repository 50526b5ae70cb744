// Package model calls the operator's OpenAI-compatible chat endpoint.
package model

import (
	"cmp"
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
	"time"

	"github.com/openai/openai-go/v3"
	"github.com/openai/openai-go/v3/option"

	"skerry.internal/cmd/runnerd-tools/internal/outbound"
	"skerry.internal/internal/pause"
	"skerry.internal/internal/textfile"
	"skerry.internal/internal/toolspec"
	"skerry.internal/proto/problem"
)

const (
	maxAttempts = 6
	// The gateway is down while runnerd restarts. These attempts take about five minutes.
	maxConnectAttempts = 24
	firstDelay         = 250 * time.Millisecond
	maxDelay           = 16 * time.Second
	maxRetryAfter      = 2 * time.Minute
	bytesPerToken      = 4 // for servers that report no usage
)

// Message is one message of a conversation.
type Message struct {
	Role, Content string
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

// Reply is a model's response, without its reasoning.
type Reply struct {
	Content   string
	ToolCalls []ToolCall
	Truncated bool // by the output limit
	Usage     Usage
}

// Completer produces replies.
type Completer interface {
	Complete(context.Context, Request) (Reply, error)
}

// Client is the Completer for one endpoint. It is safe for concurrent use.
type Client struct {
	chat     openai.ChatCompletionService
	settings toolspec.ModelSettings
	key      string
}

// New returns a client that uses a worker's gateway, CAs and key.
func New(settings toolspec.ModelSettings, gateway *http.Client) *Client {
	return newClient(settings, os.Getenv(settings.KeyVariable), &http.Client{Transport: outbound.New(gateway).Transport})
}

func newClient(settings toolspec.ModelSettings, key string, httpClient *http.Client) *Client {
	// The SDK's retries do not cover a stream that breaks, so Complete has its own.
	options := []option.RequestOption{option.WithBaseURL(settings.URL), option.WithHTTPClient(httpClient), option.WithMaxRetries(0)}
	if key = textfile.Trim(key); key != "" {
		options = append(options, option.WithAPIKey(key))
	}
	return &Client{openai.NewChatCompletionService(options...), settings, key}
}

// Check refuses a model that the operator has not listed.
func (c *Client) Check(field, name string) error {
	if name != "" && !slices.Contains(c.settings.Names, name) {
		return problem.Invalid(field, "use one of "+strings.Join(c.settings.Names, ", "), "model %.80q is not configured", name)
	}
	return nil
}

// Complete returns a whole reply. It retries rate limits, server errors, timeouts
// and broken streams. When ctx ends, it returns the cause.
func (c *Client) Complete(ctx context.Context, req Request) (Reply, error) {
	for attempt := 1; ; attempt++ {
		reply, err := c.stream(ctx, req)
		if err == nil {
			return reply, nil
		}
		delay, retry := retryDelay(err, attempt)
		if !retry && ctx.Err() == nil {
			return Reply{}, fmt.Errorf("the model endpoint failed on attempt %d: %.500s", attempt, c.describe(err))
		}
		if !pause.For(ctx, delay) {
			return Reply{}, context.Cause(ctx)
		}
	}
}

func retryDelay(err error, attempt int) (time.Duration, bool) {
	delay := min(firstDelay<<(attempt-1), maxDelay)
	if refusal, ok := errors.AsType[*openai.Error](err); ok {
		if seconds, err := strconv.ParseUint(refusal.Response.Header.Get("Retry-After"), 10, 32); err == nil {
			delay = min(time.Duration(seconds)*time.Second, maxRetryAfter)
		}
		code := refusal.StatusCode
		return delay, attempt < maxAttempts && (code == http.StatusTooManyRequests || code == http.StatusRequestTimeout || code >= 500)
	}
	if errors.As(err, new(*tls.CertificateVerificationError)) {
		return 0, false
	}
	if failure, ok := errors.AsType[*url.Error](err); ok && !failure.Timeout() && problem.Of(err) == nil {
		return delay, attempt < maxConnectAttempts
	}
	return delay, attempt < maxAttempts
}

// describe returns text for an agent. Some servers quote the key in their errors.
func (c *Client) describe(err error) string {
	text := err.Error()
	if refusal, ok := errors.AsType[*openai.Error](err); ok {
		_, body, _ := strings.Cut(string(refusal.DumpResponse(true)), "\r\n\r\n")
		text = fmt.Sprintf("HTTP %d: %s", refusal.StatusCode, cmp.Or(refusal.Message, body))
	}
	if c.key != "" {
		text = strings.ReplaceAll(text, c.key, "[redacted]")
	}
	return text
}

func estimate(v any) int64 {
	data, _ := json.Marshal(v)
	return int64(len(data))/bytesPerToken + 1
}
