package decodelimit

import (
	"fmt"
	"slices"
	"strings"
)

// JSON checks a JSON text. An empty array or object counts as having one item.
func (l Limits) JSON(data []byte) *Error {
	var last []byte    // the latest string
	var keys [4][]byte // by depth, the keys of the outer objects
	depth, items := 0, 0
	for i := 0; i < len(data); i++ {
		switch data[i] {
		case '"':
			last = jsonString(data[i+1:])
			i += len(last) + 1
		case ':':
			if depth < len(keys) {
				keys[depth] = last
			}
		case ']', '}':
			if depth < len(keys) {
				keys[depth] = nil
			}
			depth = max(depth-1, 0)
		case '[', '{':
			depth++
			fallthrough
		case ',':
			items++
			if over := l.check(depth, items, i); over != nil {
				over.Field = jsonPath(keys[:min(depth, len(keys))])
				return over
			}
		}
	}
	return nil
}

// jsonString returns what precedes the closing quote.
func jsonString(data []byte) []byte {
	for i := 0; i < len(data); i++ {
		switch data[i] {
		case '"':
			return data[:i]
		case '\\':
			i++
		}
	}
	return data
}

func jsonPath(keys [][]byte) string {
	var names []string
	for _, key := range keys {
		if len(key) > 0 {
			names = append(names, fmt.Sprintf("%.64s", key))
		}
	}
	return strings.ToValidUTF8(strings.Join(slices.Compact(names), "."), "")
}
