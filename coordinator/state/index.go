package state

import (
	"encoding/binary"
	"fmt"

	"github.com/hashicorp/go-memdb"
)

// by indexes records by one or more texts.
func by[T any](name string, texts ...func(*T) string) *memdb.IndexSchema {
	return &memdb.IndexSchema{Name: name, Indexer: textIndex[T](texts)}
}

// unique is by for texts that no two records share.
func unique[T any](name string, texts ...func(*T) string) *memdb.IndexSchema {
	return &memdb.IndexSchema{Name: name, Unique: true, Indexer: textIndex[T](texts)}
}

// byID is the primary index.
func byID[T any](texts ...func(*T) string) *memdb.IndexSchema { return unique(indexID, texts...) }

// byEach indexes a record under each text of a list.
func byEach[T any](name string, list func(*T) []string) *memdb.IndexSchema {
	return some(&memdb.IndexSchema{Name: name, Indexer: listIndex[T](list)})
}

// some lets records with an empty text stay out of an index.
func some(index *memdb.IndexSchema) *memdb.IndexSchema {
	index.AllowMissing = true
	return index
}

// only returns text if a record belongs in an index, and otherwise "".
func only(belongs bool, text string) string {
	if belongs {
		return text
	}
	return ""
}

// primaryIndexer returns the arguments that find a record.
type primaryIndexer interface{ argsOf(record any) []any }

// textIndex indexes records by one or more texts that they hold. memdb's own
// indexers find fields by name through reflection on each change, which showed
// in the rate of changes.
type textIndex[T any] []func(*T) string

var (
	_ memdb.SingleIndexer = textIndex[int]{}
	_ memdb.SingleIndexer = numberIndex[int]{}
	_ memdb.MultiIndexer  = listIndex[int](nil)
)

// FromObject implements memdb.SingleIndexer; an empty text has no place in an index.
func (i textIndex[T]) FromObject(raw any) (bool, []byte, error) {
	record, ok := raw.(*T)
	if !ok {
		return false, nil, fmt.Errorf("%T in a table of another type", raw)
	}
	parts := make([]string, 0, 3) // on the stack
	for _, get := range i {
		part := get(record)
		if part == "" {
			return false, nil, nil
		}
		parts = append(parts, part)
	}
	return true, joined(parts), nil
}

// FromArgs implements memdb.Indexer.
func (i textIndex[T]) FromArgs(args ...any) ([]byte, error) { return textKey(len(i), args) }

func (i textIndex[T]) argsOf(record any) (args []any) {
	for _, get := range i {
		args = append(args, get(record.(*T)))
	}
	return args
}

// listIndex has a record under each text of a list.
type listIndex[T any] func(*T) []string

// FromObject implements memdb.MultiIndexer.
func (i listIndex[T]) FromObject(raw any) (bool, [][]byte, error) {
	var keys [][]byte
	for _, text := range i(raw.(*T)) {
		keys = append(keys, joined([]string{text}))
	}
	return len(keys) > 0, keys, nil
}

// FromArgs implements memdb.Indexer.
func (listIndex[T]) FromArgs(args ...any) ([]byte, error) { return textKey(1, args) }

func textKey(want int, args []any) ([]byte, error) {
	if len(args) != want {
		return nil, fmt.Errorf("%d arguments, want %d", len(args), want)
	}
	parts := make([]string, len(args))
	for n, arg := range args {
		text, ok := arg.(string)
		if !ok {
			return nil, fmt.Errorf("argument %d is a %T", n, arg)
		}
		parts[n] = text
	}
	return joined(parts), nil
}

// joined ends each part with a zero byte, so that "a" does not match "ab".
func joined(parts []string) []byte {
	size := len(parts)
	for _, part := range parts {
		size += len(part)
	}
	key := make([]byte, 0, size)
	for _, part := range parts {
		key = append(append(key, part...), 0)
	}
	return key
}

// numberIndex indexes records by a number, in its order.
type numberIndex[T any] struct{ get func(*T) uint32 }

// FromObject implements memdb.SingleIndexer.
func (i numberIndex[T]) FromObject(raw any) (bool, []byte, error) {
	record, ok := raw.(*T)
	if !ok {
		return false, nil, fmt.Errorf("%T in a table of another type", raw)
	}
	return true, binary.BigEndian.AppendUint32(nil, i.get(record)), nil
}

// FromArgs implements memdb.Indexer.
func (i numberIndex[T]) FromArgs(args ...any) ([]byte, error) {
	if len(args) != 1 {
		return nil, fmt.Errorf("%d arguments, want 1", len(args))
	}
	number, ok := args[0].(uint32)
	if !ok {
		return nil, fmt.Errorf("argument is a %T", args[0])
	}
	return binary.BigEndian.AppendUint32(nil, number), nil
}

func (i numberIndex[T]) argsOf(record any) []any { return []any{i.get(record.(*T))} }
