// Package setup has the steps that coordinator init, coordinator join and runnerd
// join share: editing the configuration, enrolling and starting the service.
package setup

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"syscall"

	"github.com/google/renameio/v2"

	"skerry.internal/cmd/internal/yamlkeys"
	"skerry.internal/config"
	"skerry.internal/internal/format/textfile"
)

// Keys maps dotted configuration keys to their new values.
type Keys map[string]any

// Read fills cfg from the file at path, if it exists. It skips validation, because
// the file may be incomplete until it is edited.
func Read[T any](path string, cfg *T) error {
	unchecked := struct {
		Config T `yaml:",inline"`
	}{*cfg}
	err := config.Load(&unchecked, config.Source{Path: path, Optional: true})
	*cfg = unchecked.Config
	return err
}

// Edit sets keys in the YAML file at path, keeping its other keys, comments, mode
// and owner. It loads the result into cfg and calls apply. The file changes only
// if both succeed.
func Edit(path string, keys Keys, cfg any, apply func() error) error {
	// The service user and the sandbox users must be able to enter new directories.
	defer syscall.Umask(syscall.Umask(0o022))
	if target, err := filepath.EvalSymlinks(path); err == nil {
		path = target
	}
	text, err := textfile.Read(path)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	if text, err = yamlkeys.Set(text, keys); err != nil {
		return fmt.Errorf("configuration %s: %w", path, err)
	}
	draft, err := newDraft(path)
	if err != nil {
		return fmt.Errorf("cannot write %s: %w; run as root, or set --config and --data-dir", path, err)
	}
	defer func() { _ = draft.Cleanup() }()
	if _, err := draft.Write(text); err != nil {
		return err
	}
	if err := config.Load(cfg, config.Source{Path: draft.Name()}); err != nil {
		if field, ok := errors.AsType[*config.FieldError](err); ok {
			return field // without the name of the draft
		}
		return err
	}
	if err := apply(); err != nil {
		return err
	}
	return draft.CloseAtomicallyReplace()
}

func newDraft(path string) (*renameio.PendingFile, error) {
	if err := os.MkdirAll(filepath.Dir(path), 0o755); err != nil {
		return nil, err
	}
	draft, err := renameio.NewPendingFile(path, renameio.WithTempDir(filepath.Dir(path)), renameio.WithPermissions(0o644), renameio.WithExistingPermissions())
	if err != nil {
		return nil, err
	}
	var old syscall.Stat_t
	if syscall.Stat(path, &old) == nil {
		if err := draft.Chown(int(old.Uid), int(old.Gid)); err != nil {
			return nil, errors.Join(err, draft.Cleanup())
		}
	}
	return draft, nil
}
