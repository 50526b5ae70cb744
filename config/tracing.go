package config

import "net/url"

// Tracing says where a daemon sends OpenTelemetry traces.
type Tracing struct {
	// URL of an OTLP/HTTP collector, such as http://127.0.0.1:4318. Empty turns tracing off.
	Endpoint string `yaml:"endpoint"`
}

// Validate checks the endpoint; prefix is the YAML path of t.
func (t Tracing) Validate(prefix string) error {
	if u, err := url.Parse(t.Endpoint); t.Endpoint != "" && (err != nil || u.Scheme != "http" && u.Scheme != "https" || u.Host == "" || u.User != nil) {
		return &FieldError{Field: prefix + ".endpoint", Problem: "is not an http or https URL without credentials", Remedy: "use a URL such as http://127.0.0.1:4318"}
	}
	return nil
}
