package config

import (
	"bytes"
	"os"
	"reflect"
	"slices"
	"strings"

	"skerry.internal/internal/format/textfile"
)

// Changes lists the keys in which a new configuration differs from the running one.
type Changes struct {
	// Applied keys take effect immediately.
	Applied []string
	// Restart keys keep their running values.
	Restart []string
}

// Again returns the source for later reloads. An optional file that exists now becomes
// required, so that its removal is an error and not a return to the defaults. The same
// holds for a file that has content now and is empty later, as after a failed write.
func (src Source) Again() Source {
	if _, err := os.Stat(src.Path); err == nil {
		src.Optional = false
	}
	data, err := textfile.Read(src.Path)
	src.hadContent = err == nil && !blank(data)
	return src
}

func blank(data []byte) bool { return len(bytes.TrimSpace(data)) == 0 }

// Merge returns running with next's values for the reloadable keys. An entry that
// ends in a dot covers every key below it. Any other key needs a restart, so a new
// key is reported until somebody makes it reloadable. T must be a struct.
func Merge[T any](running, next T, reloadable []string) (T, Changes) {
	var changes Changes
	wanted := appendLeaves(nil, "", reflect.ValueOf(&next).Elem())
	for i, f := range appendLeaves(nil, "", reflect.ValueOf(&running).Elem()) {
		covers := func(key string) bool {
			return key == f.path || strings.HasSuffix(key, ".") && strings.HasPrefix(f.path, key)
		}
		switch {
		case same(f.value, wanted[i].value):
		case slices.ContainsFunc(reloadable, covers):
			f.value.Set(wanted[i].value)
			changes.Applied = append(changes.Applied, f.path)
		default:
			changes.Restart = append(changes.Restart, f.path)
		}
	}
	return running, changes
}

// same treats an absent list or map like an empty one.
func same(a, b reflect.Value) bool {
	if kind := a.Kind(); (kind == reflect.Slice || kind == reflect.Map) && a.Len() == 0 {
		return b.Len() == 0
	}
	return reflect.DeepEqual(a.Interface(), b.Interface())
}
