package protocol

import (
	"cmp"
	"encoding/json"
	"maps"
	"net/http"
	"regexp"
	"slices"
	"strings"
	"time"
)

// Filters are the values of the query parameter "filters", by key.
type Filters map[string][]string

// ParseFilters refuses keys that are not accepted.
func ParseFilters(r *http.Request, accepted ...string) (Filters, error) {
	text := []byte(cmp.Or(r.URL.Query().Get("filters"), "{}"))
	filters := Filters{}
	var sets map[string]map[string]bool
	if json.Unmarshal(text, &sets) == nil {
		for key, set := range sets {
			filters[key] = slices.Collect(maps.Keys(set))
		}
	} else if err := json.Unmarshal(text, &filters); err != nil {
		return nil, Errorf(http.StatusBadRequest, "invalid filter: %v", err)
	}
	for key := range filters {
		if !slices.Contains(accepted, key) {
			return nil, Errorf(http.StatusBadRequest, "invalid filter '%.64s'; use %s", key, strings.Join(accepted, ", "))
		}
	}
	for _, until := range filters["until"] {
		if _, err := Time("until", until); err != nil {
			return nil, err
		}
	}
	return filters, nil
}

// Any reports whether a key is absent, or one of its values matches.
func (f Filters) Any(key string, match func(value string) bool) bool {
	return len(f[key]) == 0 || slices.ContainsFunc(f[key], match)
}

// Is is Any for values that must equal one of have.
func (f Filters) Is(key string, have ...string) bool {
	return f.Any(key, func(value string) bool { return slices.Contains(have, value) })
}

// IsBool is Is for a boolean.
func (f Filters) IsBool(key string, have bool) bool {
	return f.Any(key, func(value string) bool { return have == (value == "1" || strings.EqualFold(value, "true")) })
}

// Matches is Any for values that are regular expressions.
func (f Filters) Matches(key string, have ...string) bool {
	return f.Any(key, func(value string) bool {
		pattern, err := regexp.Compile(value)
		return err == nil && slices.ContainsFunc(have, pattern.MatchString)
	})
}

// Labels applies the keys "label" and "label!", whose values are KEY or KEY=VALUE.
func (f Filters) Labels(have map[string]string) bool {
	lacks := func(label string) bool {
		key, want, hasValue := strings.Cut(label, "=")
		value, found := have[key]
		return !found || hasValue && value != want
	}
	return !slices.ContainsFunc(f["label"], lacks) && f.Any("label!", lacks)
}

// Until applies the key "until" to a time of creation.
func (f Filters) Until(created time.Time) bool {
	return f.Any("until", func(value string) bool {
		until, _ := Time("until", value) // ParseFilters has checked it
		return created.Before(until)
	})
}
