package runnerd

import (
	"cmp"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"
	"time"

	"skerry.internal/config"
	"skerry.internal/internal/api/toolspec"
	"skerry.internal/proto/problem"
	"skerry.internal/runnerd/internal/tools/toolhost"
	"skerry.internal/sandbox"
)

// Source is an MCP server that agents can call; see docs/guides/sources.md#register-an-mcp-source-admins.
type Source struct {
	// Program and arguments of a stdio server. It must be under /usr or sandbox.read_only. Set either command or url.
	Command []string `yaml:"command"`
	// Environment variables of a stdio server.
	Env map[string]string `yaml:"env"`
	// Secrets of a stdio server, at most 16.
	Secrets []GivenSecret `yaml:"secrets"`
	// Targets that a stdio server can reach, as in a network policy. "*" allows every public name.
	Allow []string `yaml:"allow"`
	// Endpoint of a Streamable HTTP server.
	URL string `yaml:"url"`
	// File with a bearer token for url.
	KeyFile string `yaml:"key_file"`
	// Targets from which artifact_download can fetch this source's files, in the syntax of allow.
	DownloadFrom []string `yaml:"download_from"`
	// Time limit of a call, including the server's start. 0 means 1m.
	Timeout config.Duration `yaml:"timeout"`
	// Credit to show with results. Empty means the server's own, or the source's name.
	Attribution string `yaml:"attribution"`
	// License to show with results. Empty means the server's own.
	License string `yaml:"license"`
}

// A double or trailing underscore would make mcp__SOURCE__TOOL ambiguous.
var sourcePattern = regexp.MustCompile(`^[A-Za-z0-9]+([_-][A-Za-z0-9]+)*$`)

func (t Tools) validateSources() error {
	for _, name := range slices.Sorted(maps.Keys(t.Sources)) {
		if len(name) > 32 || !sourcePattern.MatchString(name) {
			return &config.FieldError{Field: "tools.sources." + name, Problem: "is not a valid name", Remedy: "use up to 32 letters and digits, with single - or _ between them"}
		}
		for _, kind := range []string{"source-", "download-"} {
			if _, err := t.sourceGrant(kind + name); err != nil {
				return err
			}
		}
	}
	return nil
}

// sourceGrant keeps the API away from the worker that runs a third party's server.
func (t Tools) sourceGrant(worker string) (toolhost.Grant, error) {
	kind, name, _ := strings.Cut(worker, "-")
	names := slices.Sorted(maps.Keys(t.Sources))
	s, known := t.Sources[name]
	g, field := t.newGrant(worker), "tools.sources."+name
	switch {
	case kind == "sources":
		return toolhost.Grant{Settings: toolspec.SourceNames{Names: names}}, nil
	case !known:
		missing := problem.Missing("server", "the runner has no source %.64q", name)
		missing.Remedy = "use one of: " + strings.Join(names, ", ")
		return toolhost.Grant{}, missing
	case kind == "download":
		g.allow(field+".download_from", s.DownloadFrom)
		g.Settings, g.API = name, true
	default:
		s.check(g, field)
		g.Settings = s.grant(g, field, name)
	}
	return g.Grant, g.err
}

func (s Source) check(g *grantBuilder, field string) {
	switch {
	case (len(s.Command) == 0) == (s.URL == ""):
		g.refuse(field, "needs either command or url", "set command for a stdio server, or url for an HTTP server")
	case s.URL == "" && s.KeyFile != "":
		g.refuse(field+".key_file", "applies only to url", "pass a stdio server's key in secrets")
	case s.URL != "" && len(s.Env)+len(s.Secrets)+len(s.Allow) > 0:
		g.refuse(field, "has env, secrets or allow, which apply only to command", "remove them, and pass an HTTP server's key in key_file")
	case s.Timeout < 0:
		g.refuse(field+".timeout", "is negative", "use 0 for the default, 1m")
	}
	for name := range s.Env {
		if !variablePattern.MatchString(name) {
			g.refuse(field+".env", fmt.Sprintf("%q is not the name of a variable", name), "use letters, digits and _")
		}
	}
	g.err = cmp.Or(g.err, NetworkPolicy{Secrets: s.Secrets}.validateCredentials(field))
}

func (s Source) grant(g *grantBuilder, field, name string) toolspec.Source {
	settings := toolspec.Source{Name: name, Command: s.Command, Env: s.Env, Timeout: cmp.Or(s.Timeout.D(), time.Minute), Attribution: s.Attribution, License: s.License}
	if s.URL != "" {
		settings.Service = g.service(field, s.URL, s.KeyFile)
	}
	g.allow(field+".allow", s.Allow)
	for _, secret := range s.Secrets {
		g.Secrets = append(g.Secrets, sandbox.Secret{Path: secret.ValueFile, Env: secret.Env, File: secret.File})
		if secret.Env != "" {
			settings.SecretVariables = append(settings.SecretVariables, secret.Env)
		} else {
			settings.SecretFiles = append(settings.SecretFiles, "/run/secrets/"+secret.File)
		}
	}
	return settings
}
