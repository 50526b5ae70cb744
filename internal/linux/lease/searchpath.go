package lease

import (
	"path/filepath"
	"slices"
	"strings"
)

// ExtendPath adds a driver's directories to a variable. They come first, so that no stub of a library hides
// the driver's. In PATH they come last, so that they hide none of the user's programs. It adds none of them twice.
func ExtendPath(name, value string, dirs []string) string {
	have := filepath.SplitList(value)
	if name == "PATH" {
		return strings.Join(slices.Concat(have, without(dirs, have)), ":")
	}
	return strings.Join(slices.Concat(dirs, without(have, dirs)), ":")
}

func without(list, others []string) []string {
	return slices.DeleteFunc(slices.Clone(list), func(dir string) bool { return slices.Contains(others, dir) })
}
