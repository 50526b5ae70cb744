package decodelimit

import "fmt"

// Limits restricts the shape of one document.
type Limits struct {
	// Depth is the number of nested lists, maps and messages.
	Depth int
	// Items is the total number of list elements and map entries.
	Items int
}

// Default applies to requests and to JSON files.
var Default = Limits{Depth: 100, Items: 200_000}

// Error reports input that is over a limit.
type Error struct {
	// Limit is the limit with its unit, such as "100 levels of nesting".
	Limit  string
	Remedy string
	// Field is the place in a JSON text or a protobuf message, and may be empty.
	Field string
	// Offset is the byte at which the input passed the limit, if that is known.
	Offset int
}

// Error implements error.
func (e *Error) Error() string { return "is over the limit of " + e.Limit }

func (l Limits) check(depth, items, offset int) *Error {
	switch {
	case depth > l.Depth:
		return &Error{Limit: fmt.Sprintf("%d levels of nesting", l.Depth), Remedy: "nest the values less deeply", Offset: offset}
	case items > l.Items:
		return &Error{Limit: fmt.Sprintf("%d items", l.Items), Remedy: "remove items, or split them into several parts", Offset: offset}
	}
	return nil
}
