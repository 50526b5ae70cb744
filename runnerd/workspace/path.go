package workspace

import "skerry.internal/internal/api/wspath"

// MaxPath is the longest path of a file call, in bytes.
const MaxPath = 4096

// CleanPath checks a path that an agent named and gives it without empty and
// "." components; the root is "". It decides by spelling alone: that no symlink
// leads out is the business of os.Root and of cas.Store.Resolve.
func CleanPath(field, p string) (string, error) { return wspath.Clean(field, p) }
