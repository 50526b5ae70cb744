package protocol

import (
	"net/http"
	"net/url"
	"testing"
	"time"
)

// selects applies filters to one object.
func selects(text string) (bool, error) {
	f, err := ParseFilters(&http.Request{URL: &url.URL{RawQuery: "filters=" + url.QueryEscape(text)}}, "name", "status", "dangling", "label", "label!", "until")
	return f.Matches("name", "web") && f.Is("status", "exited") && f.IsBool("dangling", true) &&
		f.Labels(map[string]string{"a": "1", "b": ""}) && f.Until(time.Unix(100, 0)), err
}

func TestFilters(t *testing.T) {
	for text, want := range map[string]bool{
		``: true, `{"name":["db","^w"]}`: true, `{"name":{"db":true}}`: false, `{"name":["("]}`: false,
		`{"status":{"exited":true}}`: true, `{"status":["exit"]}`: false, `{"dangling":["True"]}`: true, `{"dangling":["0"]}`: false,
		`{"label":["a=1","b"]}`: true, `{"label":["a","c"]}`: false, `{"label":["a="]}`: false, `{"label!":["a"]}`: false, `{"label!":["a=2"]}`: true,
		`{"until":["101"]}`: true, `{"until":["99"]}`: false,
	} {
		if got, err := selects(text); got != want || err != nil {
			t.Errorf("%s: got %v, %v", text, got, err)
		}
	}
	for _, text := range []string{`[`, `{"name":"web"}`, `{"size":["1"]}`, `{"until":["soon"]}`} {
		if _, err := selects(text); err == nil {
			t.Errorf("%s was accepted", text)
		}
	}
}

func TestTime(t *testing.T) {
	day := time.Date(2024, 1, 2, 0, 0, 0, 0, time.Local)
	for text, want := range map[string]time.Time{
		"": {}, "0": {}, "1700000000.000000001": time.Unix(1700000000, 1), "1970-01-01T01:00:05.5+01:00": time.Unix(5, 5e8),
		"2024-01-02": day, "2024-01-02T00:01:00": day.Add(time.Minute),
	} {
		if got, err := Time("since", text); err != nil || !got.Equal(want) {
			t.Errorf("%q: got %v, %v", text, got, err)
		}
	}
	before := time.Now()
	if got, _ := Time("since", "10m"); before.Sub(got) > 10*time.Minute || time.Since(got) < 10*time.Minute {
		t.Errorf("10m: got %v", got)
	}
}

func FuzzFiltersAndTime(f *testing.F) {
	f.Add(`{"label":{"a=1":true},"until":{"1h":true}}`)
	f.Add("1700000000.5")
	f.Fuzz(func(t *testing.T, text string) {
		_, filterErr := selects(text)
		_, timeErr := Time("since", text)
		for _, err := range []error{filterErr, timeErr} {
			if err == nil {
				continue
			}
			if status, message := Describe(err); status != http.StatusBadRequest {
				t.Errorf("status %d: %s", status, message)
			}
		}
	})
}
