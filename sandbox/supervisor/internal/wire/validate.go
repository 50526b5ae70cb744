package wire

import (
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"strings"
)

// ErrSpec marks a spec that cannot be run as it stands.
var ErrSpec = errors.New("invalid execution spec")

const maxSocketPath = 100 // the kernel takes 107

// FilterInstruction is the size of a struct sock_filter.
const FilterInstruction = 8

// maxCPUs is the kernel's size of an affinity mask as x/sys has it.
const maxCPUs = 1024

// Validate reports the first thing that makes the spec unusable.
func (s *Spec) Validate() error {
	if s.Version != SpecVersion {
		return fmt.Errorf("%w: version %d, this supervisor knows %d", ErrSpec, s.Version, SpecVersion)
	}
	if err := s.validateLaunch(); err != nil {
		return err
	}
	if s.Stdin != "" && filepath.Base(s.Stdin) != s.Stdin {
		return fmt.Errorf("%w: stdin %q must be a file name in the execution's directory", ErrSpec, s.Stdin)
	}
	if s.Timeout < 0 || s.Grace < 0 || s.Drain < 0 {
		return fmt.Errorf("%w: negative timeout, grace or drain", ErrSpec)
	}
	if c := s.Credential; c != nil && (c.UID == 0 || c.GID == 0 || slices.Contains(c.Groups, 0)) {
		return fmt.Errorf("%w: credential must not be uid or gid 0", ErrSpec)
	}
	if err := errors.Join(s.Forward.validate(), s.Quota.validate()); err != nil {
		return err
	}
	for _, cpu := range s.CPUs {
		if cpu < 0 || cpu >= maxCPUs {
			return fmt.Errorf("%w: no CPU has the number %d", ErrSpec, cpu)
		}
	}
	if err := s.validateInput(); err != nil {
		return err
	}
	if err := s.ValidateSecrets(); err != nil {
		return err
	}
	return s.validateFiles()
}

func (s *Spec) validateLaunch() error {
	switch {
	case s.Launch == "" && (len(s.Argv) == 0 || !filepath.IsAbs(s.Argv[0]) && !strings.HasPrefix(s.Argv[0], "{path:")):
		return fmt.Errorf("%w: argv must start with an absolute program path", ErrSpec)
	case s.Serve && s.Command == nil, s.Launch == LaunchInstance && (s.Command == nil || len(s.Command.Args) == 0):
		return fmt.Errorf("%w: no command", ErrSpec)
	case s.Launch == "", s.Launch == LaunchInstance:
		return nil
	case s.Launch != LaunchConnect:
		return fmt.Errorf("%w: unknown launch %q", ErrSpec, s.Launch)
	case len(s.Argv) > 0 || s.StageDir != "" || len(s.Env) > 0:
		return fmt.Errorf("%w: argv, env and stageDir belong to a host command, which launch %q has none of", ErrSpec, s.Launch)
	}
	for _, f := range s.Files {
		place := f.Name == PlaceFile && len(f.Args) > 0
		filter := f.Name == FilterFile && len(f.Data) > 0 && len(f.Data)%FilterInstruction == 0
		if !place && !filter {
			return fmt.Errorf("%w: file %q is not one that init takes", ErrSpec, f.Name)
		}
	}
	return nil
}

func (s *Spec) validateFiles() error {
	seen := map[string]bool{ControlName: true}
	for _, f := range s.Files {
		if f.Name == "" || strings.ContainsAny(f.Name, "{}:") || seen[f.Name] {
			return fmt.Errorf("%w: file name %q is empty, reserved or used twice", ErrSpec, f.Name)
		}
		seen[f.Name] = true
		if f.Path != "" && !filepath.IsAbs(f.Path) {
			return fmt.Errorf("%w: file %s: path %q is not absolute", ErrSpec, f.Name, f.Path)
		}
	}
	for _, c := range s.Cgroups {
		if !filepath.IsAbs(c.Path) {
			return fmt.Errorf("%w: cgroup path %q is not absolute", ErrSpec, c.Path)
		}
	}
	return nil
}

func (f *Forward) validate() error {
	if f == nil {
		return nil
	}
	if f.Port < 1 || f.Port > 65535 {
		return fmt.Errorf("%w: forward port %d is not in 1..65535", ErrSpec, f.Port)
	}
	if !filepath.IsAbs(f.Socket) || strings.ContainsAny(f.Socket, "\n\x00") || len(f.Socket) > maxSocketPath {
		return fmt.Errorf("%w: forward socket %q is not an absolute path of at most %d bytes", ErrSpec, f.Socket, maxSocketPath)
	}
	return nil
}

func (q *Quota) validate() error {
	if q != nil && !filepath.IsAbs(q.Dir) {
		return fmt.Errorf("%w: quota directory %q is not absolute", ErrSpec, q.Dir)
	}
	return nil
}

func (w WindowSize) validate() error {
	if w.Rows < 1 || w.Rows > MaxWindow || w.Cols < 1 || w.Cols > MaxWindow {
		return fmt.Errorf("%w: a terminal of %d rows and %d columns; both must be 1..%d", ErrSpec, w.Rows, w.Cols, MaxWindow)
	}
	return nil
}

func (s *Spec) validateInput() error {
	switch {
	case s.Input == nil:
		return nil
	case s.Stdin != "":
		return fmt.Errorf("%w: stdin and input exclude each other", ErrSpec)
	case s.Input.Terminal != nil:
		return s.Input.Terminal.validate()
	}
	return nil
}

func (s *Spec) ValidateSecrets() error {
	if len(s.Secrets) > MaxSecrets {
		return fmt.Errorf("%w: more than %d secrets", ErrSpec, MaxSecrets)
	}
	for _, secret := range s.Secrets {
		if err := secret.validate(); err != nil {
			return err
		}
	}
	return nil
}

func (s Secret) validate() error {
	switch {
	case !filepath.IsAbs(s.Path):
		return fmt.Errorf("%w: the path of secret %s is not absolute", ErrSpec, SecretName(s))
	case (s.Env == "") == (s.File == ""):
		return fmt.Errorf("%w: a secret needs either a variable or a file", ErrSpec)
	case strings.ContainsAny(s.Env, "=\x00") || strings.ContainsRune(s.File, 0):
		return fmt.Errorf("%w: secret %q has a name that can't be one", ErrSpec, SecretName(s))
	case s.File != "" && (!filepath.IsAbs(s.File) || filepath.Clean(s.File) != s.File):
		return fmt.Errorf("%w: secret file %q is not a clean absolute path", ErrSpec, s.File)
	}
	return nil
}
