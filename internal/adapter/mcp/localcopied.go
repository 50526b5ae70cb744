package mcp

import (
	"errors"
	"fmt"
	"strings"

	"connectrpc.com/connect"

	"skerry.internal/internal/adapter/filecopy"
	"skerry.internal/proto/problem"
)

// direction has the words of upload_files or download_files.
type direction struct{ verb, ignoredRemedy, editedLabel, conflictRemedy string }

var (
	uploading = direction{
		verb: "uploaded", ignoredRemedy: "set include_ignored to copy them",
		editedLabel:    "changed only in the workspace, and left as it is (discard_remote undoes that)",
		conflictRemedy: "choose another destination, or set if_exists to overwrite if these files may be replaced",
	}
	downloading = direction{
		verb: "downloaded", ignoredRemedy: "omit skip_ignored to copy them",
		editedLabel:    "changed only on the person's machine, and left as it is",
		conflictRemedy: "download each of these files to another local_path, merge the two and upload the result with if_exists set to overwrite; or download it by itself with overwrite if the person agrees",
	}
)

// copied is the outcome of a copy between the workspace and the person's machine.
type copied struct {
	direction
	local, remote string
	report        *filecopy.Report
	backups       []filecopy.Backup
}

// result describes the copy of a directory, which has ended with err. One that is incomplete is an error.
func (c copied) result(err error) (*result, error) {
	if err != nil {
		return nil, c.brokenOff(err)
	}
	r := c.report
	var files []string
	for _, change := range r.Changes {
		if change.Action != "delete" && change.Type != "dir" {
			files = append(files, change.Path)
		}
	}
	from, to := c.local, c.remote
	if c.direction == downloading {
		from, to = to, from
	}
	text := fmt.Sprintf("%s %d files (%d bytes) from %s to %s, and %d were already there", c.verb, len(files), r.Bytes, pathText(from), pathText(to), r.Unchanged)
	edited := labelled(c.editedLabel, r.Edited)
	if len(r.Failures) > 0 {
		return nil, c.incomplete(text, edited)
	}
	text += labelled("copied", files) + edited + labelled("ignored ("+c.ignoredRemedy+")", r.Ignored) +
		labelled("left out as sensitive", r.Sensitive) + labelled("left out as symlinks or special files", r.Special)
	return plain(object{"path": c.remote, "localPath": c.local, "copied": len(files), "bytes": r.Bytes, "unchanged": r.Unchanged, "runningExecutions": r.Running,
		"ignored": len(r.Ignored), "sensitive": len(r.Sensitive), "special": len(r.Special), "warnings": r.Warnings,
		"edited": first(r.Edited, namedLosses), "overwritten": first(r.Overwritten, namedLosses), "backups": first(c.backups, namedLosses)}, uncommittedText(r.Running)+text+c.notes())
}

func (c copied) incomplete(text, edited string) error {
	failures := c.report.Failures
	remedy := "correct what is listed and repeat the call, or choose another destination"
	if errors.Is(errors.Join(failures...), filecopy.ErrConflict) {
		remedy = c.conflictRemedy
	}
	listed := rows(first(failures, namedPaths), func(err error) string { return "\n" + pathText(err.Error()) })
	return problem.New(connect.CodeFailedPrecondition, problem.FileConflict, remedy, "the copy is incomplete: %s, but %d failed:%s%s%s", text, len(failures), listed, edited, c.notes())
}

// brokenOff adds to an error what the copy may have replaced before it.
func (c copied) brokenOff(err error) error {
	if c.report == nil || len(c.report.Overwritten)+len(c.backups) == 0 {
		return err
	}
	return problem.New(connect.CodeOf(err), problem.FileConflict, "repeat the call", "the copy is incomplete: %v; this much may have been done:%s", err, c.notes())
}

// unsentFile describes a single file that did not have to be copied.
func (c copied) unsentFile() (*result, error) {
	text := "the workspace already has this content"
	if len(c.report.Edited) > 0 {
		text = "it has " + c.editedLabel
	}
	return plain(object{"path": c.remote, "localPath": c.local, "copied": 0, "unchanged": c.report.Unchanged, "edited": c.report.Edited, "warnings": c.report.Warnings},
		uncommittedText(c.report.Running)+fmt.Sprintf("%s was not %s: %s", pathText(c.remote), c.verb, text)+c.notes())
}

// notes has a line for what was replaced on either side, and for each warning.
func (c copied) notes() string {
	overwritten := c.report.Overwritten
	text := rows(first(overwritten, namedLosses), func(o filecopy.Restoration) string {
		return "\nreplaced the workspace's own " + pathText(o.Path) + "; the person can restore it with: " + o.Command
	})
	if more := len(overwritten) - namedLosses; more > 0 {
		text += fmt.Sprintf("\nreplaced %d more of the workspace's own files; get_file_provenance names the snapshots that have each", more)
	}
	if len(c.backups) > 0 {
		text += "\nreplaced on the person's machine; tell them that " + pathText(filecopy.DescribeBackups(c.backups))
	}
	return text + rows(c.report.Warnings, func(w string) string { return "\nwarning: " + pathText(w) })
}

func uncommittedText(running []string) string {
	if len(running) == 0 {
		return ""
	}
	return "committed files only; repeat the call after these executions have finished: " + someOf(running) + "\n"
}

// namedPaths limits each list in the result of a copy, and namedLosses those of what it has replaced.
const namedPaths, namedLosses = 10, 50

func first[T any](all []T, n int) []T { return all[:min(len(all), n)] }

func labelled(label string, paths []string) string {
	if len(paths) == 0 {
		return ""
	}
	return "\n" + label + ": " + someOf(paths)
}

func someOf(paths []string) string {
	var shown []string
	for _, p := range paths[:min(len(paths), namedPaths)] {
		shown = append(shown, pathText(p))
	}
	if len(paths) > namedPaths {
		shown = append(shown, fmt.Sprintf("and %d more", len(paths)-namedPaths))
	}
	return strings.Join(shown, ", ")
}
