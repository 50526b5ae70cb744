package cli

import (
	"fmt"
	"path"
	"path/filepath"
	"strings"

	"github.com/spf13/cobra"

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
