package main

import (
	"cmp"
	"fmt"
	"os"
	"os/exec"
	"path"
	"slices"
	"strings"
)

// change is a set of added, modified and deleted files.
type change struct {
	title string
	files []string
}

// currentChange returns what differs from base. Without one, it returns what is
// uncommitted, or else the last commit.
func currentChange(base string) (change, error) {
	modified, err := gitFiles("diff", "--name-only", "--no-renames", "--merge-base", cmp.Or(base, "HEAD"), "--")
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
		return change{"changes since " + base, files}, nil
	case len(files) > 0:
		return change{"uncommitted changes", files}, nil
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
	return change{"commit " + commit, files}, nil
}

func gitFiles(command string, args ...string) ([]string, error) {
	cmd := exec.Command("git", append([]string{command, "-z"}, args...)...)
	cmd.Stderr = os.Stderr
	out, err := cmd.Output()
	if err != nil {
		return nil, fmt.Errorf("list the changed files: git %s: %w", command, err)
	}
	return strings.FieldsFunc(string(out), func(r rune) bool { return r == 0 }), nil
}
