package buildx

import (
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"strings"

	"skerry.internal/internal/adapter/imagebuild/dockerfile"
)

func (t *target) addContext(pair string) error {
	name, source, _ := strings.Cut(pair, "=")
	if name == "" || source == "" {
		return errors.New("write NAME=DIRECTORY")
	}
	if t.Contexts == nil {
		t.Contexts = map[string]string{}
	}
	t.Contexts[name] = source
	return nil
}

// absoluteContexts prepares named contexts for the listener, which has another working directory.
func absoluteContexts(given map[string]string) (_ map[string]string, err error) {
	all := maps.Clone(given)
	for name, source := range given {
		if image, ok := strings.CutPrefix(source, dockerfile.ImageScheme); ok && image != "" {
			continue
		}
		if info, err := os.Stat(source); err != nil || !info.IsDir() {
			return nil, fmt.Errorf("the build context %s: %q is not a local directory; name one, or an image as %sIMAGE", name, source, dockerfile.ImageScheme)
		}
		if all[name], err = filepath.Abs(source); err != nil {
			return nil, err
		}
	}
	return all, nil
}
