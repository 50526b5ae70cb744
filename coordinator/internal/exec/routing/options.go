package routing

import (
	"cmp"
	"context"
	"net/http"
	"slices"
	"strings"

	"connectrpc.com/connect"
	"google.golang.org/protobuf/proto"

	"skerry.internal/coordinator/internal/access/auth"
	"skerry.internal/coordinator/internal/exec/defaults"
	"skerry.internal/coordinator/internal/fleet/fit"
	"skerry.internal/coordinator/internal/fleet/links"
	declared "skerry.internal/internal/api/options"
	"skerry.internal/internal/api/resources"
	"skerry.internal/internal/api/toolpolicy"
	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// optionsOf returns the part of a request that has its options, and its path.
func optionsOf(req any) (options proto.Message, prefix string) {
	switch req := req.(type) {
	case *message:
		return optionsOf(req.Message)
	case *skerryv1.RunShellRequest:
		req.Options = cmp.Or(req.Options, &skerryv1.RunOptions{})
		return req.Options, "options."
	case *skerryv1.RunCommandRequest:
		req.Options = cmp.Or(req.Options, &skerryv1.RunOptions{})
		return req.Options, "options."
	case *skerryv1.UploadFileRequest:
		return req.GetHeader(), "header."
	}
	return req.(proto.Message), ""
}

// prepare sets the headers of a call and applies the caller's defaults to req.
func (t Target) prepare(ctx context.Context, h http.Header, req any) error {
	if why, ok := ctx.Value(onlyKnownKey{}).(string); ok {
		t.onlyKnown = why
	}
	t.address(ctx, h)
	if t.onlyKnown != "" { // the runner only looks up a key, which ignores defaults
		if len(t.defaulted) > 0 {
			h.Set(skerryv1.HeaderDefaulted, strings.Join(t.defaulted, ","))
		}
		return nil
	}
	if err := checkSpecLevel(t.Link, req); err != nil {
		return err
	}
	options, prefix := optionsOf(req)
	if run, ok := options.(*skerryv1.RunOptions); ok && run.GetInstance() != "" {
		return nil // defaults and skills do not apply in an instance
	}
	nameCaller(ctx, h, options)
	filled := defaults.Apply(auth.Caller(ctx).Agent, options)
	if len(filled) > 0 {
		h.Set(skerryv1.HeaderDefaulted, strings.Join(filled, ","))
	}
	if run, ok := req.(*skerryv1.RunCommandRequest); ok {
		run.Options.ShellMode = "" // it has no shell
	}
	if o, ok := options.(interface{ GetIncludeSensitive() bool }); ok && o.GetIncludeSensitive() && auth.Caller(ctx).RunsAnyCommand() {
		h.Set(toolpolicy.AnyCommandHeader, "1")
	}
	field := declared.Unsupported(options, t.Link.APILevel)
	if field == nil {
		if run, ok := options.(*skerryv1.RunOptions); ok && t.images != nil {
			if err := t.images(ctx, t, run.GetImage()); err != nil {
				return err
			}
		}
		return t.mountSkills(ctx, h, options)
	}
	e := TooOld(t.Link, prefix+field.JSONName(), "this option")
	if slices.Contains(filled, field.TextName()) {
		e.Message += ", which the agent's defaults set"
	}
	return e
}

// EnsureImage brings a command's image, which may be empty, to its runner.
type EnsureImage func(ctx context.Context, to Target, image string) error

// TooOld refuses a feature that a runner's version lacks.
func TooOld(l *links.Link, field, feature string) *problem.Error {
	e := problem.New(connect.CodeFailedPrecondition, problem.Unsupported, "use another runner, or ask an admin to upgrade this one", "runner %q is too old for %s", l.Name, feature)
	e.Field = field
	return e
}

// startOptions are the options of a command or a job.
type startOptions interface {
	proto.Message
	resources.Options
	GetVolumes() []string
}

// needsOf returns what placement must know of options and the caller's defaults.
func needsOf(ctx context.Context, prefix string, options startOptions) (fit.Needs, error) {
	if agent := auth.Caller(ctx).Agent; len(agent.GetDefaults()) > 0 {
		options = proto.CloneOf(options)
		defaults.Apply(agent, options)
	}
	r, err := resources.Parse(prefix, options)
	needs := fit.Needs{CPUs: r.CPUs, Memory: r.Memory, Shm: r.Shm, Volumes: options.GetVolumes()}
	if run, ok := options.(*skerryv1.RunOptions); ok && run.GetNodes() > 1 {
		needs.HostNetwork = run.GetNetwork()
	} else if ok {
		needs.Network = run.GetNetwork()
	}
	for declared.Unsupported(options, needs.APILevel) != nil {
		needs.APILevel++
	}
	return needs, err
}

// ownEnvironment maps the id of an environment that the caller was forked with to
// that of its copy. It returns other ids unchanged.
func ownEnvironment(ctx context.Context, id string) string {
	return cmp.Or(auth.Caller(ctx).Agent.GetEnvironmentCopies()[id], id)
}
