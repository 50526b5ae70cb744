// Package mcp serves Skerry's tools to agents over the Model Context Protocol.
// It exports the public names of internal/adapter/mcp, which documents them.
package mcp

import (
	"context"
	"io"
	"net/http"
	"net/url"

	sdk "github.com/modelcontextprotocol/go-sdk/mcp"

	"skerry.internal/internal/adapter/mcp"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// These are what a server needs: Config, Clients and their parts.
//
//nolint:revive // the adapter documents them
type (
	Config        = mcp.Config
	Selection     = mcp.Selection
	Subscriptions = mcp.Subscriptions
	Clients       = mcp.Clients
	Artifacts     = mcp.Artifacts
	Connector     = mcp.Connector
	Environments  = mcp.Environments
	Executions    = mcp.Executions
	Files         = mcp.Files
	Inbox         = mcp.Inbox
	NPU           = mcp.NPU
	Outputs       = mcp.Outputs
	Starter       = mcp.Starter
	Timers        = mcp.Timers
	Transfers     = mcp.Transfers
)

// The values of Subscriptions.
const (
	NoSubscriptions     = mcp.NoSubscriptions
	Subscribed          = mcp.Subscribed
	SubscribedElsewhere = mcp.SubscribedElsewhere
)

// NewServer returns a server with all tools. Serve it with Stdio or HTTP.
func NewServer(c Clients, cfg Config) *sdk.Server { return mcp.NewServer(c, cfg) }

// Stdio returns a transport with one JSON message per line.
func Stdio(in io.ReadCloser, out io.WriteCloser) sdk.Transport { return mcp.Stdio(in, out) }

// HTTP returns a stateless handler. Its caller authenticates the request and reads the body.
func HTTP(choose func(*http.Request) *sdk.Server) func(w http.ResponseWriter, r *http.Request, body []byte) {
	return mcp.HTTP(choose)
}

// ParseSelection reads the query of a request to /mcp.
func ParseSelection(query url.Values) (Selection, error) { return mcp.ParseSelection(query) }

// CheckPolicy refuses a policy with unknown tools or parameters.
func CheckPolicy(p *skerryv1.ToolPolicy) error { return mcp.CheckPolicy(p) }

// WithRequest gives a coordinator's server the caller's selection, policies and tool services.
func WithRequest(ctx context.Context, s Selection, policies []*skerryv1.ToolPolicy, serves func(service string) bool) context.Context {
	return mcp.WithRequest(ctx, s, policies, serves)
}

// WithSecret keeps the caller's secret out of responses.
func WithSecret(ctx context.Context, secret string) context.Context {
	return mcp.WithSecret(ctx, secret)
}
