package protocol

import (
	"bytes"
	"context"
	"encoding/json"
	"net/http"
	"strconv"
	"strings"
)

type minorKey struct{}

// WithVersion records the API version in a request's path, such as "1.44".
func WithVersion(r *http.Request, version string) *http.Request {
	minor, err := strconv.Atoi(strings.TrimPrefix(version, "1."))
	if err != nil {
		return r
	}
	return r.WithContext(context.WithValue(r.Context(), minorKey{}, minor))
}

// Before reports whether a request's API version is older than 1.minor.
func Before(r *http.Request, minor int) bool {
	own, ok := r.Context().Value(minorKey{}).(int)
	return ok && own < minor
}

// Fields are those of a JSON object.
type Fields = map[string]any

// Extended encodes an object with fields that the types of the newest API have lost or omit.
// The object's own values win.
type Extended struct {
	Object any
	Fields Fields
}

// MarshalJSON implements json.Marshaler.
func (e Extended) MarshalJSON() ([]byte, error) {
	text, err := json.Marshal(e.Object)
	if err != nil || len(e.Fields) == 0 {
		return text, err
	}
	var object Fields
	decoder := json.NewDecoder(bytes.NewReader(text))
	decoder.UseNumber() // a float would round times in nanoseconds
	if err := decoder.Decode(&object); err != nil {
		return nil, err
	}
	addMissing(object, e.Fields)
	return json.Marshal(object)
}

func addMissing(object, fields Fields) {
	for name, value := range fields {
		switch own := object[name].(type) {
		case nil:
			object[name] = value
		case Fields:
			inner, _ := value.(Fields)
			addMissing(own, inner)
		}
	}
}
