package config

import (
	"fmt"
	"net/url"
	"strings"

	"skerry.internal/internal/base/endpoint"
)

// Endpoint returns a coordinator's URL. Text without a scheme gets https, and
// port 7420 if it has none.
func Endpoint(text string) (string, error) {
	u, err := url.Parse(strings.TrimRight(endpoint.Complete(text, true), "/"))
	if err != nil || (u.Scheme != "http" && u.Scheme != "https") || u.Hostname() == "" || u.Path != "" {
		return "", fmt.Errorf("%q is not an endpoint such as head, head:7420 or https://head:7420", text)
	}
	return u.String(), nil
}
