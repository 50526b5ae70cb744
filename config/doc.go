// Package config reads a daemon's configuration: one YAML file, overridden by
// environment variables, overridden by flags. Unknown keys are refused, so that
// a typing error never leaves a default silently in force.
//
// A reload copies an allowlist of keys into the running configuration, validates the result
// and swaps it in. Any other key is reported as needing a restart, so a new key is never
// ignored silently.
package config
