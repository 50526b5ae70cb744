package manifest

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"

	"golang.org/x/sys/unix"
)

// MaxConfig is the most that a config may have, in bytes. Where the schema has large
// patterns, it is less.
const MaxConfig = 1 << 20

// Config is an agent's config that was checked.
type Config struct {
	Path string // clean and relative to the workspace; "": none
	Data []byte // as they were checked; the job gets these, not the file
	// Inputs are the paths of Workload.Inputs that are there, by their names:
	// relative to the workspace, and beneath it when they were looked at.
	Inputs map[string]string
}

// CheckConfig reads the file that an agent names, beneath its workspace only, and
// checks it and all inputs. path is relative to the workspace; "": the agent gives
// none. An error is a *ConfigError, unless the workspace itself can't be read.
func (w *Workload) CheckConfig(workspace *os.Root, path string) (*Config, error) {
	return w.checkConfig(workspace, path, func(most int) (string, []byte, error) { return readConfig(workspace, path, most) })
}

// ReadConfig reads the file that CheckConfig would check. A workload's schema may allow fewer bytes.
func ReadConfig(workspace *os.Root, path string) ([]byte, error) {
	_, data, err := readConfig(workspace, path, MaxConfig)
	return data, err
}

// CheckConfigData is CheckConfig for an earlier result of ReadConfig. The file need not exist any more.
func (w *Workload) CheckConfigData(workspace *os.Root, path string, data []byte) (*Config, error) {
	return w.checkConfig(workspace, path, func(most int) (string, []byte, error) {
		clean, wrong := beneath(configField, path)
		if wrong != nil {
			return "", nil, wrong
		}
		return clean, data, checkConfigSize(clean, data, most)
	})
}

func (w *Workload) checkConfig(workspace *os.Root, path string, read func(most int) (clean string, data []byte, err error)) (*Config, error) {
	c := &Config{Inputs: map[string]string{}}
	var value any
	switch {
	case path == "" && w.ConfigRequired:
		return nil, refuse(configField, ReasonMissing, "write one that fits the workload's schema, and name its path", "the workload needs a config")
	case path != "" && w.schema == nil:
		return nil, refuse(configField, ReasonNotTaken, "leave it out", "the workload takes no config")
	case path != "":
		var err error
		if c.Path, c.Data, err = read(w.schema.most); err != nil {
			return nil, err
		}
		var wrong *ConfigError
		if value, wrong = decode(c.Data); wrong == nil {
			wrong = w.schema.check(value)
		}
		if wrong != nil {
			return nil, wrong
		}
	}
	for _, in := range w.Inputs {
		found, err := in.find(workspace, value)
		if err != nil {
			return nil, err
		}
		if found != "" {
			c.Inputs[in.Name] = found
		}
	}
	return c, nil
}

// find gives the path of an input that is there; "": it is not, and may be.
func (in Input) find(workspace *os.Root, config any) (string, error) {
	field, name := "inputs/"+in.Name, in.Path
	if in.From != "" {
		field = configField + in.From
		value, there := lookUp(config, in.From)
		if !there && in.Optional {
			return "", nil
		}
		if !there {
			return "", refuse(field, ReasonMissing, "give the path of a "+in.Kind.String()+" in the workspace", "the config does not say where %s is", in.Name)
		}
		var text bool
		if name, text = value.(string); !text || name == "" {
			return "", refuse(field, ReasonSchema, "give the path of a "+in.Kind.String()+" in the workspace", "it is not a path")
		}
	}
	clean, wrong := beneath(field, name)
	if wrong != nil {
		return "", wrong
	}
	info, err := workspace.Stat(clean)
	switch {
	case errors.Is(err, fs.ErrNotExist) && in.Optional && in.From == "":
		return "", nil
	case err != nil:
		return "", fileError(field, clean, err)
	case in.Kind == KindFile && !info.Mode().IsRegular(), in.Kind == KindDir && !info.IsDir():
		return "", refuse(field, ReasonWrongKind, "name a "+in.Kind.String(), "%s is %s", clean, describe(info.Mode()))
	}
	return clean, nil
}

// String is the kind as people say it.
func (k Kind) String() string {
	if k == KindDir {
		return "directory"
	}
	return "file"
}

func describe(mode fs.FileMode) string {
	switch {
	case mode.IsRegular():
		return "a file"
	case mode.IsDir():
		return "a directory"
	}
	return "a FIFO, socket or device"
}

// beneath cleans a path that an agent names, which must not leave the workspace
// nor begin as options do.
func beneath(field, name string) (string, *ConfigError) {
	const remedy = "give a path relative to the workspace"
	clean := path.Clean(name)
	switch {
	case strings.ContainsRune(name, 0) || len(name) > unix.PathMax:
		return "", refuse(field, ReasonNotFound, remedy, "%q can be no file's path", clip(name))
	case path.IsAbs(name), slices.Contains(strings.Split(name, "/"), ".."), !filepath.IsLocal(clean):
		return "", refuse(field, ReasonOutside, remedy, "%q leads out of the workspace", clip(name))
	case strings.HasPrefix(clean, "-"):
		return "", refuse(field, ReasonOption, "rename it", "%q begins as an option does", clip(name))
	}
	return clean, nil
}

// readConfig reads the whole of a regular file. It neither waits for a FIFO nor
// looks twice at the path: what was opened is what is judged and read.
func readConfig(workspace *os.Root, name string, most int) (string, []byte, error) {
	clean, wrong := beneath(configField, name)
	if wrong != nil {
		return "", nil, wrong
	}
	f, err := workspace.OpenFile(clean, os.O_RDONLY|unix.O_NONBLOCK|unix.O_NOCTTY, 0)
	if err != nil {
		return "", nil, fileError(configField, clean, err)
	}
	defer f.Close()
	info, err := f.Stat()
	if err != nil {
		return "", nil, fmt.Errorf("look at config %s: %w", clean, err)
	}
	if !info.Mode().IsRegular() {
		return "", nil, refuse(configField, ReasonWrongKind, "name a file", "%s is %s", clean, describe(info.Mode()))
	}
	data, err := io.ReadAll(io.LimitReader(f, int64(most)+1))
	if err != nil {
		return "", nil, fileError(configField, clean, err)
	}
	return clean, data, checkConfigSize(clean, data, most)
}

func checkConfigSize(name string, data []byte, most int) error {
	if len(data) > most {
		return refuse(configField, ReasonTooLarge, "keep data in files of their own", "%s has more than %d bytes", name, most)
	}
	return nil
}

func fileError(field, name string, err error) error {
	switch {
	case errors.Is(err, fs.ErrNotExist), errors.Is(err, unix.ENOTDIR), errors.Is(err, unix.ENAMETOOLONG):
		return refuse(field, ReasonNotFound, "write it first, or correct the path", "the workspace has no %s", clip(name))
	case errors.Is(err, fs.ErrPermission), errors.Is(err, unix.EAGAIN):
		return refuse(field, ReasonNoAccess, "let its owner read it", "%s cannot be read: %v", clip(name), err)
	case errors.Is(err, unix.ENXIO), errors.Is(err, unix.ENODEV):
		return refuse(field, ReasonWrongKind, "name a file", "%s is a socket or device", clip(name))
	case errors.Is(err, unix.ELOOP), strings.Contains(err.Error(), "path escapes from parent"): // of os.Root, which has no sentinel for it
		return refuse(field, ReasonOutside, "name the file itself, or use a relative link within the workspace", "%s is a symbolic link that leads out of the workspace", clip(name))
	}
	return fmt.Errorf("read %s of the workspace: %w", clip(name), err)
}
