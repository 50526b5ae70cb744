// Package origin carries the interface through which a call was made, for the audit
// log. Clients report it themselves, so it never grants anything.
package origin

import (
	"context"
	"net/http"
	"strings"

	"skerry.internal/internal/base/lazyre"
)

// Header has the interface, and for MCP a space and the tool's name. The console names its Step there.
const Header = "Skerry-Via"

// Interfaces that a client can report.
const (
	CLI     = "cli"
	MCP     = "mcp"
	Console = "console"
	E2B     = "e2b"
	Docker  = "docker"
)

// Steps of a console session. Each is the action of the audit record of its GetOwnToken call.
const (
	SignIn  = "SignIn"
	SignOut = "SignOut"
)

// Origin is where a call comes from. The zero value is a plain API call.
type Origin struct{ Via, Tool, Step string }

type (
	originKey  struct{}
	refusedKey struct{}
)

// With marks the calls that are made with the returned context.
func With(ctx context.Context, o Origin) context.Context {
	return context.WithValue(ctx, originKey{}, o)
}

// Of returns what With set.
func Of(ctx context.Context) Origin {
	o, _ := ctx.Value(originKey{}).(Origin)
	return o
}

// Write sets the header, unless o is zero.
func (o Origin) Write(h http.Header) {
	if o.Via != "" {
		h.Set(Header, strings.TrimSpace(o.Via+" "+toolName(o.Tool)+o.Step))
	}
}

// Read returns the origin in a header. It ignores unknown values.
func Read(h http.Header) Origin {
	switch via, tool, _ := strings.Cut(h.Get(Header), " "); via {
	case CLI, Console, E2B, Docker:
		if via == Console && (tool == SignIn || tool == SignOut) {
			return Origin{Via: via, Step: tool}
		}
		return Origin{Via: via}
	case MCP:
		return Origin{Via: via, Tool: toolName(tool)}
	}
	return Origin{}
}

var toolPattern = lazyre.New(`^[\w.-]{1,128}$`)

func toolName(name string) string {
	if toolPattern.MatchString(name) {
		return name
	}
	return ""
}

// OnRefusal makes Refused call report.
func OnRefusal(ctx context.Context, report func(context.Context, error)) context.Context {
	return context.WithValue(ctx, refusedKey{}, report)
}

// Refused reports that a tool policy stopped a call before it made an RPC. It returns err.
func Refused(ctx context.Context, err error) error {
	if report, ok := ctx.Value(refusedKey{}).(func(context.Context, error)); ok {
		report(ctx, err)
	}
	return err
}
