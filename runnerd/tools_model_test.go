package runnerd

import (
	"strings"
	"testing"
)

func TestModelConfig(t *testing.T) {
	for _, m := range []ModelTools{{}, {URL: "https://llm.example.org/v1", Name: "m"}, {URL: "http://[::1]:8000/v1/", Name: "m"}, {URL: "http://gpu1:8000/v1", Name: "m"}} {
		if err := (Tools{Model: m}).validateModel(); err != nil {
			t.Errorf("%s: %v", m.URL, err)
		}
	}
	const url = "http://127.0.0.1:8000/v1"
	for key, bad := range map[string][]ModelTools{
		"url":      {{Name: "m"}, {URL: url + "/chat/completions", Name: "m"}, {URL: "llm.example.org:8000"}, {URL: "http://user:password@llm.example.org"}},
		"name":     {{URL: url}},
		"key_file": {{URL: url, Name: "m", KeyFile: "key"}},
	} {
		for _, m := range bad {
			if err := (Tools{Model: m}).validateModel(); err == nil || !strings.HasPrefix(err.Error(), "tools.model."+key) {
				t.Errorf("%+v: %v", m, err)
			}
		}
	}
}
