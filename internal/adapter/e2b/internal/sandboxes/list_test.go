package sandboxes

import (
	"net/url"
	"testing"
	"unicode/utf8"
)

// The SDKs escape a pair, and then the query string that holds it.
func FuzzMetadataQuery(f *testing.F) {
	f.Add("a b", "c&d=%20+é")
	f.Add("k", "")
	f.Fuzz(func(t *testing.T, name, value string) {
		q, err := parseListQuery(url.Values{"metadata": {url.Values{url.PathEscape(name): {url.PathEscape(value)}}.Encode()}})
		if got, ok := q.labels[name]; err != nil || utf8.ValidString(name) && utf8.ValidString(value) && !ownLabel(name) && (!ok || got != value) {
			t.Errorf("%q=%q: %q, %v", name, value, q.labels, err)
		}
	})
}
