package toolspec

// CAFile is where a worker finds the certificates of tools.ca_file.
const CAFile = "/run/skerry-ca/ca.pem"

// HTTPRequest has the arguments of http_request.
type HTTPRequest struct {
	URL     string            `json:"url" bytes:"8192" jsonschema:"HTTPS URL on an allowed host."`
	Method  string            `json:"method,omitempty" enum:"GET,POST,PUT,DELETE" jsonschema:"Default: GET."`
	Headers map[string]string `json:"headers,omitempty" jsonschema:"Request headers by name."`
	Body    string            `json:"body,omitempty" bytes:"1048576" jsonschema:"Request body, at most 1 MiB."`
}

// WebFetch has the arguments of web_fetch.
type WebFetch struct {
	URL string `json:"url" bytes:"8192" jsonschema:"HTTP or HTTPS URL, without a user name or password."`
}

// WebSearch has the arguments of web_search.
type WebSearch struct {
	Query      string `json:"query" max:"2000" jsonschema:"Words to search for."`
	MaxResults uint32 `json:"maxResults,omitempty" max:"20" clamp:"1" jsonschema:"Maximum number of results. Default: 10."`
}

// WebhookNotice has the arguments of the webhook worker's notify call.
type WebhookNotice struct {
	Title string `json:"title"`
	Body  string `json:"body"`
}

// Service is an HTTP endpoint that the operator configured.
type Service struct {
	URL string
	// KeyVariable names the worker's environment variable with the key, if there is one.
	KeyVariable string
}

// SearchProvider is one entry of the search worker's settings.
type SearchProvider struct {
	Name string
	Service
}
