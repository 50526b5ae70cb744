package templates

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"path"
	"slices"
	"strconv"
	"strings"

	"connectrpc.com/connect"
	"github.com/bmatcuk/doublestar/v4"
	"github.com/moby/buildkit/frontend/dockerfile/shell"

	"skerry.internal/internal/adapter/e2b/internal/protocol"
	"skerry.internal/internal/adapter/imagebuild"
	"skerry.internal/internal/base/lazyre"
	"skerry.internal/proto/problem"
)

// step is an instruction, which the SDK has parsed.
type step struct {
	Type      string   `json:"type"`
	Args      []string `json:"args"`
	FilesHash string   `json:"filesHash"`
	Force     bool     `json:"force"`
	// These are settings of the upload, which the SDK has made.
	ForceUpload     bool `json:"forceUpload"`
	ResolveSymlinks bool `json:"resolveSymlinks"`
	Gzip            bool `json:"gzip"`
}

func (t step) arg(i int) string {
	if i < len(t.Args) {
		return t.Args[i]
	}
	return ""
}

// check refuses a step before the build starts.
func (t step) check(field string) error {
	var usage string
	switch count := len(t.Args); strings.ToUpper(t.Type) {
	case "RUN":
		if count < 1 || count > 2 {
			usage = "a command, and optionally a user"
		}
	case "COPY":
		if _, err := t.mode(); count < 2 || count > 4 || err != nil || !hashSyntax.MatchString(t.FilesHash) {
			usage = "filesHash, a source, a destination, and optionally a user and an octal mode"
		}
	case "ENV", "ARG":
		if count == 0 || count%2 != 0 {
			usage = "pairs of a name and a value"
		}
		for i := 0; i < count; i += 2 {
			if t.Args[i] == "" || strings.Contains(t.Args[i], "=") {
				usage = "names that are not empty and have no ="
			}
		}
	case "WORKDIR", "USER":
		if count != 1 || t.Args[0] == "" {
			usage = "one argument"
		}
	default:
		return protocol.Unsupported(fmt.Sprintf("%s: the type %.100q", field, t.Type), "use RUN, COPY, ENV, WORKDIR or USER")
	}
	if usage != "" {
		return protocol.Errorf(http.StatusBadRequest, "%s: the arguments of %s are not valid; send %s", field, t.Type, usage)
	}
	return nil
}

func (t step) mode() (*uint32, error) {
	if t.arg(3) == "" {
		return nil, nil //nolint:nilnil // the files keep theirs
	}
	mode, err := strconv.ParseUint(t.arg(3), 8, 12)
	return new(uint32(mode)), err
}

// stage applies steps as E2B does.
type stage struct {
	*imagebuild.Stage
	builder *imagebuild.Builder
}

func (s stage) apply(ctx context.Context, t step) (err error) {
	kind := strings.ToUpper(t.Type)
	if kind == "RUN" {
		return s.run(ctx, t.Args[0], t.arg(1))
	}
	t.Args = slices.Clone(t.Args)
	for i := range t.Args {
		if kind == "COPY" && i == 0 { // the SDK has taken it literally
			continue
		}
		if t.Args[i], err = expand(t.Args[i], s.Config.Env); err != nil {
			return err
		}
	}
	switch kind {
	case "COPY":
		return s.copy(ctx, t)
	case "USER":
		return s.user(ctx, t.Args[0])
	case "WORKDIR":
		s.Workdir(t.Args[0])
	default:
		for pair := range slices.Chunk(t.Args, 2) {
			s.SetEnv(pair[0], pair[1])
		}
	}
	return nil
}

// rootVariables are set where E2B expands arguments, which is in a shell of root.
var rootVariables = []string{"HOME=/root", "USER=root", "LOGNAME=root", "SHELL=/bin/bash"}

// expand replaces variables. The SDK has removed quotes and escapes.
func expand(text string, env []string) (string, error) {
	if !strings.Contains(text, "$") {
		return text, nil
	}
	lex := shell.NewLex(0)
	lex.SkipProcessQuotes = true
	return imagebuild.Expand(lex, text, slices.Concat(rootVariables, env))
}

// loginShell passes its last argument to bash, or to sh in an image without it.
var loginShell = []string{"/bin/sh", "-c", `[ -x /bin/bash ] && exec /bin/bash -l -c "$0"; exec /bin/sh -l -c "$0"`}

// run adds the system's directories to a PATH that lacks one, as E2B does.
func (s stage) run(ctx context.Context, text, user string) error {
	search, _ := shell.EnvsFromSlice(s.Config.Env).Get("PATH")
	if slices.ContainsFunc(strings.Split(protocol.SystemPath, ":"), func(dir string) bool { return !strings.Contains(":"+search+":", ":"+dir+":") }) {
		text = "PATH=$PATH:" + protocol.SystemPath + "; " + text
	}
	c := imagebuild.ShellCommand(loginShell, text)
	if c.User = user; s.Config.Workdir == "" {
		c.Dir = "~"
	}
	return s.Run(ctx, c)
}

var userName = lazyre.New(`^[A-Za-z][\w.-]{0,31}$`)

// user changes the user, and creates an account that is missing.
func (s stage) user(ctx context.Context, spec string) error {
	s.Config.User = spec
	account, _, _ := strings.Cut(spec, ":")
	if account == "root" || account == s.SudoUser || !userName.MatchString(account) {
		return nil
	}
	// An instance creates its sudo user, even without useradd. The account stays in the snapshot, and sudo does not.
	defer func(old string) { s.SudoUser = old }(s.SudoUser)
	s.SudoUser = account
	return runSystem(ctx, s.Stage, "account", account)
}

// copy copies an upload. It has only the files that match the source, under their paths in the context.
func (s stage) copy(ctx context.Context, t step) error {
	upload, err := s.builder.Find(ctx, uploadName(t.FilesHash))
	if upload == nil {
		return cmp.Or(err, errors.New("the files were not uploaded, or were evicted; build the template again"))
	}
	from, err := s.builder.From(ctx, upload.Id)
	if err != nil {
		return err
	}
	to := imagebuild.Target{Path: t.Args[1], Owner: cmp.Or(t.arg(2), s.Config.User)}
	if to.Mode, err = t.mode(); err != nil {
		return err
	}
	if s.Config.Workdir == "" && !path.IsAbs(to.Path) {
		home, err := s.Home(ctx)
		if err != nil {
			return err
		}
		to.Path = home + "/" + to.Path
	}
	source, _ := doublestar.SplitPattern(path.Clean("/"+t.Args[0]) + "/")
	err = s.CopyFrom(ctx, from, []string{path.Join(uploadDir, source)}, to)
	if connect.CodeOf(err) == connect.CodeNotFound && problem.Of(err).GetField() == "path" {
		return errors.New("the upload has no such file or directory; if the source is a symlink, set resolve_symlinks or copy its target")
	}
	return err
}
