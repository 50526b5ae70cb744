package client

import (
	"errors"
	"fmt"
	"net/url"
	"path/filepath"
	"slices"
	"strings"

	"skerry.internal/internal/base/endpoint"
	"skerry.internal/internal/format/textfile"
)

// splitEndpoints gives the endpoints of a list that is separated by commas.
func splitEndpoints(text string) []string {
	var out []string
	for _, part := range strings.Split(text, ",") {
		if part = strings.TrimRight(strings.TrimSpace(part), "/"); part != "" {
			out = append(out, part)
		}
	}
	return out
}

// checkEndpoints refuses what cannot be called, and lists whose members a call
// could not be moved between.
func checkEndpoints(text string) error {
	list := splitEndpoints(text)
	for _, endpoint := range list {
		u, err := url.Parse(endpoint)
		switch {
		case err == nil && u.User != nil:
			return errors.New("endpoint: must not contain a user name; the token identifies the caller")
		case err != nil || (u.Scheme != "http" && u.Scheme != "https") || u.Host == "":
			return fmt.Errorf("endpoint: %q is not a URL such as https://skerry.example:7420", endpoint)
		case len(list) > 1 && u.Path != "":
			return fmt.Errorf("endpoint: %q has a path; several endpoints must have none", endpoint)
		}
	}
	return nil
}

// within reports whether all endpoints of a list are in another.
func within(list, all string) bool {
	known := splitEndpoints(all)
	return !slices.ContainsFunc(splitEndpoints(list), func(endpoint string) bool { return !slices.Contains(known, endpoint) })
}

// endpoints returns the saved endpoints, and then the cluster's other members. The
// members come first if the cluster has left the saved addresses. A members file
// that cannot be read adds none: a single coordinator has no such file.
func (s savedContext) endpoints() string {
	file := s.MembersFile
	if dataDir, ok := strings.CutSuffix(s.CAFile, "/tls/identity.pem"); ok && file == "" {
		file = filepath.Join(dataDir, endpoint.MembersFile)
	}
	members := endpoint.Listed(file)
	if members == nil {
		return s.Endpoint
	}
	first, rest := splitEndpoints(s.Endpoint), members
	if !slices.ContainsFunc(first, func(saved string) bool { return slices.Contains(members, saved) || endpoint.OnLoopback(saved) }) {
		first, rest = rest, first
	}
	for _, other := range rest {
		if !slices.Contains(first, other) {
			first = append(first, other)
		}
	}
	return strings.Join(first, ",")
}

// completed gives endpoints a scheme, and trims the token.
func (c Config) completed() Config {
	c.Endpoint = strings.Join(endpoint.CompleteAll(strings.Split(c.Endpoint, ","), c.CAFile != ""), ",")
	c.Token = textfile.Trim(c.Token)
	return c
}
