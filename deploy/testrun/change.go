package main

import (
	"bytes"
	"cmp"
	"fmt"
	"os"
	"os/exec"
	"path"
	"slices"
	"strconv"
	"strings"
)

// change is a set of added, modified and deleted files.
type change struct {
	title string
	files []string
	// before is the revision that has the files' earlier content.
	before string
}

// landedFile has the hash of the last commit that passed CI and landed.
const landedFile = ".ci/landed"

func (o options) change() (change, error) {
	if o.commit != "" {
		return commitChange(o.commit)
	}
	if o.plan != "ci" || o.base != "" {
		return currentChange(o.base)
	}
	landed, err := os.ReadFile(landedFile)
	if err != nil {
		return change{}, err
	}
	base := strings.TrimSpace(string(landed))
	if _, err := git("merge-base", "--is-ancestor", "--end-of-options", base, "HEAD"); err != nil {
		return change{}, fmt.Errorf("%s: %q is no commit in the history of HEAD; run git fetch --unshallow, or write the hash of the last landed commit to that file", landedFile, base)
	}
	return currentChange(base)
}

// round counts the earlier commits that changed landedFile, so it grows by one with each submission.
func (c change) round() (int, error) {
	count, err := git("rev-list", "--count", c.before, "--", landedFile)
	if err != nil {
		return 0, err
	}
	return strconv.Atoi(strings.TrimSpace(string(count)))
}

// currentChange returns what differs from base. Without one, it returns what is
// uncommitted, or else the last commit.
func currentChange(base string) (change, error) {
	fork, err := git("merge-base", cmp.Or(base, "HEAD"), "HEAD")
	if err != nil {
		return change{}, err
	}
	before := strings.TrimSpace(string(fork))
	modified, err := gitFiles("diff", "--name-only", "--no-renames", before, "--")
	if err != nil {
		return change{}, err
	}
	untracked, err := gitFiles("ls-files", "--others", "--exclude-standard")
	if err != nil {
		return change{}, err
	}
	files := slices.Concat(modified, untracked)
	switch {
	case base != "":
		return change{"changes since " + base, files, before}, nil
	case len(files) > 0:
		return change{"uncommitted changes", files, before}, nil
	}
	return commitChange("HEAD")
}

// commitChange returns the files of a commit. It follows a file that has since moved to a subdirectory.
func commitChange(commit string) (change, error) {
	files, err := gitFiles("show", "--name-only", "--no-renames", "--first-parent", "--format=", commit, "--")
	if err != nil {
		return change{}, err
	}
	for i, file := range files {
		if _, err := os.Lstat(file); err == nil {
			continue
		}
		moved, err := gitFiles("diff", "--name-only", "--no-renames", "--diff-filter=A", commit, "HEAD", "--", path.Dir(file)+"/*/"+path.Base(file))
		if err != nil {
			return change{}, err
		}
		if len(moved) == 1 {
			files[i] = moved[0]
		}
	}
	return change{"commit " + commit, files, commit + "^"}, nil
}

func gitFiles(command string, args ...string) ([]string, error) {
	out, err := git(append([]string{command, "-z"}, args...)...)
	return strings.FieldsFunc(string(out), func(r rune) bool { return r == 0 }), err
}

func git(args ...string) ([]byte, error) {
	var stderr bytes.Buffer
	cmd := exec.Command("git", args...)
	cmd.Stderr = &stderr
	out, err := cmd.Output()
	if err != nil {
		return nil, fmt.Errorf("git %s: %w: %s", args[0], err, bytes.TrimSpace(stderr.Bytes()))
	}
	return out, nil
}
