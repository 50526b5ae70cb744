package runnerd

import (
	"errors"
	"fmt"
	"testing"

	"go.yaml.in/yaml/v3"

	"skerry.internal/config"
)

func configWithTools(t *testing.T, text string) Config {
	t.Helper()
	c := DefaultConfig()
	if err := yaml.Unmarshal([]byte(text), &c.Tools); err != nil {
		t.Fatal(err)
	}
	return c
}

func TestWebToolsAreChecked(t *testing.T) {
	for field, text := range map[string]string{
		"ca_file":                         `ca_file: ca.pem`,
		"web_fetch.allow[1]":              `web_fetch: {allow: ["*", "https://a.example"]}`,
		"web_search[0].provider":          `web_search: [{provider: bing}]`,
		"web_search[0].url":               `web_search: [{provider: SearXNG}]`,
		"web_search[0].key_file":          `web_search: [{provider: brave}]`,
		"webhook.url":                     `webhook: {url: "https://user:password@a.example"}`,
		"sources.a__b":                    `sources: {a__b: {command: [x]}}`,
		"sources.a":                       `sources: {a: {command: [x], url: "https://a.example"}}`,
		"sources.a.key_file":              `sources: {a: {command: [x], key_file: /key}}`,
		"sources.a.env":                   `sources: {a: {command: [x], env: {"A=B": c}}}`,
		"sources.a.secrets[0].value_file": `sources: {a: {command: [x], secrets: [{env: KEY}]}}`,
		"sources.a.download_from[0]":      `sources: {a: {command: [x], download_from: ["*.org"]}}`,
	} {
		err := configWithTools(t, text).validateTools()
		if e, ok := errors.AsType[*config.FieldError](err); !ok || e.Field != "tools."+field {
			t.Errorf("%s: %v", text, err)
		}
	}
}

func TestWebWorkersGetOnlyTheirOwnHostsAndKeys(t *testing.T) {
	c := configWithTools(t, `
http_request: {allow: [api.example]}
web_fetch: {allow: ["*"]}
web_search: [{provider: brave, key_file: /brave}]
webhook: {url: "http://10.0.0.7/hook", key_file: /hook}
sources: {pub-med: {command: [x], allow: [db.example], download_from: [files.example], secrets: [{env: KEY, value_file: /own}]}}`)
	for worker, want := range map[string]string{
		"http":             "[api.example] any=false api=false",
		"fetch":            "[] any=true api=false",
		"search":           "[api.search.brave.com:443] any=false api=false /brave",
		"webhook":          "[10.0.0.7:80] any=false api=false /hook",
		"source-pub-med":   "[db.example] any=false api=false /own",
		"download-pub-med": "[files.example] any=false api=true",
	} {
		g, err := c.grant(worker)
		if err != nil {
			t.Fatal(err)
		}
		got := fmt.Sprintf("%v any=%t api=%t", g.Egress.Allow, g.Egress.AnyName, g.API)
		for _, s := range g.Secrets {
			got += " " + s.Path
		}
		if got != want {
			t.Errorf("%s gets %s, want %s", worker, got, want)
		}
	}
}
