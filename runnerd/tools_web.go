package runnerd

import (
	"cmp"
	"fmt"
	"net"
	"net/url"
	"path/filepath"
	"slices"
	"strings"

	"skerry.internal/config"
	"skerry.internal/internal/api/toolspec"
	"skerry.internal/runnerd/internal/tools/toolhost"
	"skerry.internal/sandbox"
	"skerry.internal/sandbox/egress"
)

// WebAccess lists the hosts that agents can name in a web tool.
type WebAccess struct {
	// Allowed targets, as in a network policy. "*" allows every public name. Empty disables the tool.
	Allow []string `yaml:"allow,omitempty"`
}

// SearchProvider is a service behind web_search.
type SearchProvider struct {
	// "searxng", "brave" or "tavily".
	Provider string `yaml:"provider"`
	// Base URL. Required for searxng; the others default to their public API.
	URL string `yaml:"url"`
	// File with the API key. Optional for searxng.
	KeyFile string `yaml:"key_file"`
}

// Webhook receives the notices of the notify tool.
type Webhook struct {
	// URL to which notify posts JSON. Empty means none.
	URL string `yaml:"url"`
	// File with a bearer token for the webhook.
	KeyFile string `yaml:"key_file"`
}

var searchURLs = map[string]string{"searxng": "", "brave": "https://api.search.brave.com", "tavily": "https://api.tavily.com"}

// webServices returns the configured keys of the web and sources toolsets.
func (t Tools) webServices() (keys []string) {
	for key, size := range map[string]int{"http_request": len(t.HTTPRequest.Allow), "web_fetch": len(t.WebFetch.Allow),
		"web_search": len(t.WebSearch), "webhook": len(t.Webhook.URL), "sources": len(t.Sources)} {
		if size > 0 {
			keys = append(keys, key)
		}
	}
	slices.Sort(keys)
	return keys
}

func (t Tools) validateWeb() error {
	for _, worker := range []string{"http", "fetch", "search", "webhook"} {
		if _, err := t.webGrant(worker); err != nil {
			return err
		}
	}
	return nil
}

// webGrant gives each web worker only its own hosts and keys.
func (t Tools) webGrant(worker string) (toolhost.Grant, error) {
	g := t.newGrant(worker)
	switch worker {
	case "http":
		g.allow("tools.http_request.allow", t.HTTPRequest.Allow)
	case "fetch":
		g.allow("tools.web_fetch.allow", t.WebFetch.Allow)
	case "search":
		var providers []toolspec.SearchProvider
		for i, p := range t.WebSearch {
			providers = append(providers, p.grant(g, fmt.Sprintf("tools.web_search[%d]", i)))
		}
		g.Settings = providers
	case "webhook":
		if t.Webhook != (Webhook{}) {
			g.Settings = g.service("tools.webhook", t.Webhook.URL, t.Webhook.KeyFile)
		}
	}
	return g.Grant, g.err
}

func (p SearchProvider) grant(g *grantBuilder, field string) toolspec.SearchProvider {
	name := strings.ToLower(p.Provider)
	public, known := searchURLs[name]
	switch {
	case !known:
		g.refuse(field+".provider", fmt.Sprintf("%q is not a search provider", p.Provider), "use searxng, brave or tavily")
	case public != "" && p.KeyFile == "":
		g.refuse(field+".key_file", "is required for "+name, "name a file with the API key")
	case strings.ContainsAny(p.URL, "?#"):
		g.refuse(field+".url", "has a query or fragment", "give only the base URL")
	}
	return toolspec.SearchProvider{Name: name, Service: g.service(field, cmp.Or(p.URL, public), p.KeyFile)}
}

// grantBuilder validates configuration while it builds a grant. It keeps the first error.
type grantBuilder struct {
	toolhost.Grant
	err error
}

func (t Tools) newGrant(worker string) *grantBuilder {
	g := &grantBuilder{}
	g.Egress = &egress.Policy{Name: "tools-" + worker}
	if t.CAFile != "" {
		g.requireAbsolute("tools.ca_file", t.CAFile)
		g.ReadOnly = []sandbox.Bind{{Source: t.CAFile, Target: toolspec.CAFile}}
	}
	return g
}

func (g *grantBuilder) refuse(field, problem, remedy string) {
	g.err = cmp.Or[error](g.err, &config.FieldError{Field: field, Problem: problem, Remedy: remedy})
}

func (g *grantBuilder) requireAbsolute(field, path string) {
	if !filepath.IsAbs(path) {
		g.refuse(field, "is not an absolute path", "name a file, starting with /")
	}
}

func (g *grantBuilder) allow(field string, rules []string) {
	for i, text := range rules {
		switch rule, err := egress.ParseRule(text); {
		case text == "*":
			g.Egress.AnyName = true
		case err != nil:
			g.refuse(fmt.Sprintf("%s[%d]", field, i), err.Error(), `use a form such as example.org, *.example.org, 10.0.0.7:8443 or "*"`)
		default:
			g.Egress.Allow = append(g.Egress.Allow, rule)
		}
	}
}

// service allows an endpoint, which may have a private address, and passes its key.
func (g *grantBuilder) service(field, address, keyFile string) toolspec.Service {
	s, ports := toolspec.Service{URL: address}, map[string]string{"http": "80", "https": "443"}
	u, err := url.Parse(address)
	if err != nil || ports[u.Scheme] == "" || u.User != nil || strings.Contains(u.Host, "*") {
		g.refuse(field+".url", "is not an HTTP or HTTPS URL without a user name", "use a form such as https://host.example/path, and put the key in key_file")
		return s
	}
	rule, err := egress.ParseRule(net.JoinHostPort(u.Hostname(), cmp.Or(u.Port(), ports[u.Scheme])))
	if err != nil {
		g.refuse(field+".url", err.Error(), "correct the host and port")
	}
	g.Egress.Allow, g.Egress.Site = append(g.Egress.Allow, rule), append(g.Egress.Site, rule)
	if keyFile != "" {
		g.requireAbsolute(field+".key_file", keyFile)
		s.KeyVariable = fmt.Sprint("SERVICE_KEY_", len(g.Secrets))
		g.Secrets = append(g.Secrets, sandbox.Secret{Path: keyFile, Env: s.KeyVariable})
	}
	return s
}
