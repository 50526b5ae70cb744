// Package protocol has what the parts of the E2B listener share: the sandbox of a request,
// errors, and the JSON encoding. A request's context carries its caller's token, so an API call
// with that context, or one derived from it, acts as the caller.
package protocol

import (
	"context"
	"net/http"
	"path"
	"strings"
)

// DefaultUser is E2B's account, which has sudo.
const DefaultUser = "user"

// EnvdVersion tells the SDKs which features they may use.
const EnvdVersion = "0.6.4"

// Sandbox has the facts about a sandbox that never change. Its access token carries them, so a
// request needs no lookup.
type Sandbox struct {
	Instance string `json:"i"`
	// HostSystem means that it has no image, and therefore one user and no root.
	HostSystem bool `json:"h,omitempty"`
	AutoResume bool `json:"r,omitempty"`
	// NPU and NPUKind are what each command leases, unless its variables say otherwise.
	NPU     uint32 `json:"n,omitempty"`
	NPUKind string `json:"k,omitempty"`
	// Home means that its template has no working directory, so a command starts in its user's home.
	Home bool `json:"w,omitempty"`
	// MaskHost replaces the Host header of requests to its ports.
	MaskHost string `json:"m,omitempty"`
	// Pending is the execution of a ready command that had not ended when the token was issued.
	Pending string `json:"p,omitempty"`
}

type sandboxKey struct{}

// WithSandbox returns the context of a request that may use s.
func WithSandbox(ctx context.Context, s Sandbox) context.Context {
	return context.WithValue(ctx, sandboxKey{}, s)
}

// SandboxOf returns what WithSandbox set.
func SandboxOf(ctx context.Context) Sandbox {
	s, _ := ctx.Value(sandboxKey{}).(Sandbox)
	return s
}

const instancePrefix = "in_"

// SandboxID leaves out an instance's prefix, because the id becomes part of a host name.
func SandboxID(instance string) string { return strings.TrimPrefix(instance, instancePrefix) }

// InstanceID reverses SandboxID. It also accepts an instance's id.
func InstanceID(sandbox string) string { return instancePrefix + SandboxID(sandbox) }

// User returns the API's name for a requested user. Empty means the instance's default.
func (s Sandbox) User(requested string) string {
	if s.HostSystem && requested == DefaultUser {
		return ""
	}
	return requested
}

// Cwd returns the API's form of a command's directory. Empty means the instance's default.
func (s Sandbox) Cwd(requested string) string {
	if s.Home && requested == "" {
		return "~"
	}
	return Path(requested)
}

// RequestedUser returns the user that a Connect call names, or "".
func RequestedUser(h http.Header) string {
	user, _, _ := (&http.Request{Header: h}).BasicAuth()
	return user
}

// Path returns the API's form of a path. In E2B, a relative one starts at the user's home.
func Path(name string) string {
	if name == "" || path.IsAbs(name) || name == "~" || strings.HasPrefix(name, "~/") {
		return name
	}
	return "~/" + name
}
