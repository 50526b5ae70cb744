package cli

import (
	"fmt"
	"os"
	"path"
	"path/filepath"
	"strings"

	"github.com/spf13/cobra"

	"skerry.internal/client"
	"skerry.internal/cmd/skerry/internal/display"
	"skerry.internal/internal/adapter/credentialfiles"
	"skerry.internal/internal/adapter/filecopy"
	"skerry.internal/internal/base/clientfile"
	"skerry.internal/internal/base/trustdir"
	"skerry.internal/internal/linux/hostbind"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// copyOperands splits the arguments of file put and file get.
func copyOperands(args []string) (sources []string, dest string, err error) {
	for i := range args {
		args[i] = filepath.ToSlash(args[i])
	}
	if len(args) == 1 {
		return args, ".", nil
	}
	sources, dest = args[:len(args)-1], args[len(args)-1]
	if dest == "" {
		return nil, "", fmt.Errorf("the destination of %s is empty; use . for the top directory", sources[0])
	}
	seen := map[string]string{}
	for _, source := range sources {
		name := copyName(source)
		if other, taken := seen[name]; taken && name != "." && other != source {
			return nil, "", fmt.Errorf("%s and %s would have the same name in %s; copy them separately", other, source, dest)
		}
		seen[name] = source
	}
	return sources, dest, nil
}

// copyName is the name that a source gets in a destination directory. As with
// cp, it is "." for "dir/.", whose contents are copied.
func copyName(source string) string {
	if name := path.Base(source); name != ".." && name != "/" {
		return name
	}
	return "."
}

func notADirectory(dest string) error {
	return fmt.Errorf("%s is not a directory; for several sources name an existing one, or end the name with / to create it", dest)
}

func sensitiveFlag(c *cobra.Command, on *bool) {
	c.Flags().BoolVar(on, "include-sensitive", false, "also copy sensitive paths, such as .git and .env; the token must be able to run any command")
}

// skippedEntries turns what a runner left out into errors.
func skippedEntries(s *skerryv1.ArchiveSummary) (errs []error) {
	for _, x := range s.GetSkipped() {
		hint := ""
		if strings.Contains(x.Reason, "this name ") { // a skipped entry has no reason code
			hint = "; add --include-sensitive to copy it"
		}
		errs = append(errs, fmt.Errorf("%s was not copied: %s%s", x.Path, x.Reason, hint))
	}
	if listed := uint64(len(errs)); s.GetSkippedCount() > listed {
		errs = append(errs, fmt.Errorf("%d more entries were not copied", s.SkippedCount-listed))
	}
	return errs
}

// noteSkipped names the first few paths that a copy left out on purpose.
func (a *app) noteSkipped(paths []string, what, remedy string) {
	if len(paths) > 0 {
		_, _ = fmt.Fprintf(a.stderr, "skerry: skipped %s: %s; %s\n", what, firstFew(paths), remedy)
	}
}

// firstFew returns one line with the first names, and the number of the others.
func firstFew(names []string) string {
	const named = 5
	list := strings.Join(names[:min(len(names), named)], ", ")
	if len(names) > named {
		list += fmt.Sprintf(" and %d more", len(names)-named)
	}
	return display.OneLine(list)
}

func (a *app) warnAll(warnings []string) {
	for _, w := range warnings {
		_, _ = fmt.Fprintf(a.stderr, "skerry: warning: %s\n", display.OneLine(w))
	}
}

// privatePaths returns Skerry's own data and credentials on this machine.
func (a *app) privatePaths(cfg client.Config) (hostbind.Private, error) {
	home, _ := os.UserHomeDir()                                       // without one, it has no files there
	cfg.ContextFile, _ = clientfile.ContextPath(a.config.ContextFile) // likewise
	paths, err := hostbind.PrivateOf(os.Getuid(), home)
	if dir := a.backupDir(); dir != "" {
		paths = append(paths, hostbind.Absolute(dir)...)
	}
	return append(paths, hostbind.Absolute(credentialfiles.Of(cfg)...)...), err
}

// digestCacheDir returns where a sync remembers the digests of local files, or "".
func (a *app) digestCacheDir() string {
	dir, err := os.UserCacheDir()
	if err != nil {
		return ""
	}
	dir = filepath.Join(dir, "skerry", "sync")
	if err := trustdir.Check(dir); err != nil { // its records decide which local files a download replaces
		_, _ = fmt.Fprintf(a.stderr, "skerry: warning: syncs are not recorded: %v\n", err)
		return ""
	}
	return dir
}

// backupDir returns where downloads keep the local files that they replace, or "".
func (a *app) backupDir() string {
	dir := os.Getenv("XDG_STATE_HOME")
	if !filepath.IsAbs(dir) {
		home, err := os.UserHomeDir()
		if _, missing := os.Stat(home); err != nil || missing != nil {
			return ""
		}
		dir = filepath.Join(home, ".local", "state")
	}
	dir = filepath.Join(dir, "skerry", "replaced")
	if trustdir.Check(dir) != nil { // the files then stay beside their copies, and the message says so
		return ""
	}
	return dir
}

func (a *app) newBackups() *filecopy.Backups { return &filecopy.Backups{Dir: a.backupDir()} }

// noteBackups says where a download has kept what it replaced.
func (a *app) noteBackups(kept []filecopy.Backup) {
	if len(kept) > 0 {
		_, _ = fmt.Fprintf(a.stderr, "skerry: %s\n", display.OneLine(filecopy.DescribeBackups(kept)))
	}
}

// failAll prints every error of a copy that continued past them.
func (a *app) failAll(errs []error) error {
	if len(errs) == 0 {
		return nil
	}
	for _, err := range errs {
		a.fail(err)
	}
	return &exitError{code: exitOwnError}
}
