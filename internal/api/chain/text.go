package chain

import (
	"cmp"
	"fmt"
	"strconv"
	"strings"
	"time"

	skerryv1 "skerry.internal/proto/skerry/v1"
)

// ParseSteps reads numbers and ranges of a chain's steps, such as "3" and "5-7". It returns each number once.
func ParseSteps(items []string, c *skerryv1.Chain) (numbers []uint32, _ error) {
	named := make([]bool, len(c.GetSteps())+1)
	for _, item := range items {
		first, last, isRange := strings.Cut(item, "-")
		if !isRange {
			last = first
		}
		from, errFrom := strconv.Atoi(strings.TrimSpace(first))
		to, errTo := strconv.Atoi(strings.TrimSpace(last))
		if cmp.Or(errFrom, errTo) != nil || from < 1 || from > to || to >= len(named) {
			return nil, fmt.Errorf("%.32q is not a step or a range of steps, such as 5-7; use numbers from 1 to %d", item, len(c.GetSteps()))
		}
		for n := from; n <= to; n++ {
			if !named[n] {
				named[n], numbers = true, append(numbers, uint32(n))
			}
		}
	}
	return numbers, nil
}

// Title names a step in at most about limit bytes.
func Title(step *skerryv1.ChainStep, limit int) string {
	c := step.GetRun().GetCommand()
	script := strings.TrimSpace(c.GetScriptPath() + " " + strings.Join(c.GetArguments(), " "))
	text := cmp.Or(c.GetShell(), strings.Join(c.GetArgv(), " "), script, step.GetDescription())
	if len(text) > limit {
		return strings.ToValidUTF8(text[:limit], "") + "..."
	}
	return text
}

// Files names up to limit files of a list, and counts the others.
func Files(list *skerryv1.FileList, limit int) string {
	named := list.GetPaths()[:min(len(list.GetPaths()), limit)]
	text, more := strings.Join(named, ", "), int(list.GetTotal())-len(named)
	switch {
	case more <= 0:
		return text
	case text == "":
		return fmt.Sprintf("%d files", more)
	}
	return fmt.Sprintf("%s and %d more", text, more)
}

// Took returns how long a step's command ran, or "".
func Took(step *skerryv1.ChainStep) string {
	took := time.Duration(step.GetDurationMs()) * time.Millisecond
	switch {
	case step.GetRun() == nil:
		return ""
	case took >= 10*time.Second:
		took = took.Round(time.Second)
	}
	return took.String()
}

// Chips returns how many devices a step's command had on all its runners.
func Chips(step *skerryv1.ChainStep) int {
	return len(step.GetRun().GetDevices()) * int(max(1, step.GetRun().GetCommand().GetNodes()))
}

// Note says what is unusual about a step, or returns "".
func Note(step *skerryv1.ChainStep) string {
	var notes []string
	if code := step.GetRun().GetVerdict().GetExitCode(); code != 0 {
		notes = append(notes, fmt.Sprintf("exited with %d", code))
	}
	if step.GetConcurrent() {
		notes = append(notes, "concurrent, so some files may be another step's")
	}
	if step.GetKind() == Delete && step.GetRun() != nil {
		notes = append(notes, "its deletions are repeated, without the command")
	}
	if why := step.GetUnrepeatable(); why != "" {
		notes = append(notes, "cannot be repeated: "+why)
	}
	return strings.Join(notes, "; ")
}

// shownFiles limits the files in one line of a report.
const shownFiles = 10

// Report lists what a rerun checked, how its result differs, and which steps differ or were not repeated.
func Report(r *skerryv1.Rerun) (lines []string) {
	if r.GetChecked() != "" {
		lines = append(lines, "checked: "+r.GetChecked())
	}
	lines = appendDifferences(lines, "", r.GetDifferences())
	untitled := 0
	for _, result := range r.GetStepResults() {
		if result.GetTitle() == "" {
			untitled++
			continue
		}
		step, files := fmt.Sprintf("step %d (%s)", result.GetStep(), result.GetTitle()), Files(result.GetFiles(), shownFiles)
		switch result.GetKind() {
		case Differs:
			lines = append(lines, fmt.Sprintf("%s differs: %s", step, files))
		case Skipped:
			lines = append(lines, fmt.Sprintf("%s was left out; reused: %s", step, files))
		default:
			lines = append(lines, fmt.Sprintf("%s was not repeated, because %s; reused: %s", step, result.GetReason(), files))
		}
		if result.GetStep() == r.GetFirstDifferingStep() {
			lines = appendDifferences(lines, "  ", r.GetStepDifferences())
		}
	}
	if untitled > 0 {
		lines = append(lines, fmt.Sprintf("%d more steps differ or were not repeated", untitled))
	}
	return lines
}

func appendDifferences(lines []string, indent string, list []*skerryv1.Difference) []string {
	for _, d := range list {
		lines = append(lines, indent+d.GetPath()+": "+d.GetSummary())
		for _, line := range d.GetLines() {
			lines = append(lines, indent+"  "+line)
		}
	}
	return lines
}
