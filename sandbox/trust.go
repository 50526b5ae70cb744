package sandbox

import (
	"fmt"
	"maps"
	"slices"
)

// trustDir is where Policy.Trust is mounted.
const trustDir = "/.skerry/trust"

// trustEnvironment makes programs trust the gateway's CA. It is all that does: no file of an
// instance has the CA, so a snapshot cannot carry it.
func (p Policy) trustEnvironment() map[string]string {
	if p.Trust == "" {
		return nil
	}
	const ca, bundle = trustDir + "/ca.pem", trustDir + "/bundle.pem"
	env := map[string]string{"NODE_EXTRA_CA_CERTS": ca, "DENO_CERT": ca, "NODE_USE_ENV_PROXY": "1"}
	for _, name := range []string{"SSL_CERT_FILE", "CURL_CA_BUNDLE", "REQUESTS_CA_BUNDLE", "PIP_CERT", "GIT_SSL_CAINFO", "CONDA_SSL_VERIFY", "MAMBA_SSL_VERIFY",
		"AWS_CA_BUNDLE", "CARGO_HTTP_CAINFO", "npm_config_cafile"} {
		env[name] = bundle
	}
	return env
}

// trustProfile is trustEnvironment for login shells. It does nothing in a read-only snapshot that has no CA.
func (p Policy) trustProfile() string {
	if p.Trust == "" {
		return ""
	}
	return fmt.Sprintf("if [ -r %s/ca.pem ]; then\n%sfi\n", trustDir, exports(p.trustEnvironment()))
}

// exports returns shell code that sets those variables that are not set.
func exports(env map[string]string) (code string) {
	for _, name := range slices.Sorted(maps.Keys(env)) {
		code += fmt.Sprintf("export %s=\"${%[1]s-%s}\"\n", name, env[name])
	}
	return code
}
