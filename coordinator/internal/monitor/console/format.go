package console

import (
	"fmt"
	"html/template"
	"net/url"
	"path"
	"strings"
	"time"

	"github.com/dustin/go-humanize"
	"google.golang.org/protobuf/types/known/timestamppb"

	"skerry.internal/internal/api/chain"
	"skerry.internal/internal/api/instancerecord"
	"skerry.internal/internal/api/outcome"
	"skerry.internal/internal/api/rootmode"
	"skerry.internal/internal/format/termtext"
	"skerry.internal/internal/telemetry/mask"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// functions return plain strings, never template.HTML, so that templates escape all of them.
var functions = template.FuncMap{
	"link": link, "text": visible, "clip": clip, "message": message, "tone": tone, "base": path.Base, "segment": url.PathEscape,
	"size": humanize.IBytes, "join": strings.Join, "ended": skerryv1.Terminal, "hasPrefix": strings.HasPrefix,
	"stamp": stamp, "timestamp": timestamppb.New, "ago": ago, "elapsed": elapsed, "verdict": verdict, "reading": reading, "hours": hours, "buildStep": isBuildStep,
	"agentState": agentState, "tokenState": tokenState, "cause": cause, "labels": labels, "imageName": imageName, "blocker": executionID.FindString,
	"recipe": outcome.Recipe, "recipeFacts": outcome.RecipeFacts, "variables": outcome.Variables,
	"stepTitle": chain.Title, "stepTook": chain.Took, "stepChips": chain.Chips, "stepNote": chain.Note, "fileList": chain.Files,
	"gang": outcome.Gang, "holder": outcome.Holder, "rankChanges": outcome.RankChanges, "rootModeNotice": rootmode.OfPool,
	"nameOf": instancerecord.Name, "imageOf": instancerecord.Image, "userLabels": instancerecord.UserLabels, "startText": instancerecord.StartText,
	"percent": func(part float64) string { return fmt.Sprintf("%.0f%%", 100*part) },
	"list":    func(items ...any) []any { return items },
	"command": func(c *skerryv1.Command) string { return mask.Command(c) },
	"words":   func(s string) string { return strings.ReplaceAll(s, "_", " ") },
	"seconds": func(n uint32) string { return (time.Duration(n) * time.Second).String() },
	"minus":   func(a, b uint64) uint64 { return a - min(a, b) },
}

// link returns the URL of a page. params are pairs of name and value; empty values are left out.
func link(page string, params ...any) string {
	q := url.Values{}
	for i := 0; i+1 < len(params); i += 2 {
		set(q, fmt.Sprint(params[i]), params[i+1])
	}
	return strings.TrimSuffix(Path+page+"?"+q.Encode(), "?")
}

func set(q url.Values, name string, value any) {
	if q.Set(name, fmt.Sprint(value)); q.Get(name) == "" {
		q.Del(name)
	}
}

// visible spells out the characters with which agents' text could hide or reorder itself.
func visible(text string) string {
	var out strings.Builder
	for _, r := range text {
		if r != '\n' && r != '\t' && termtext.IsControl(r) {
			fmt.Fprintf(&out, "<%U>", r)
		} else {
			out.WriteRune(r)
		}
	}
	return out.String()
}

// clip is visible for the first characters of text.
func clip(most int, text string) string {
	for i := range text {
		if most--; most < 0 {
			return visible(text[:i]) + "…"
		}
	}
	return visible(text)
}

// tone returns the CSS class of a state.
func tone(state string) string {
	switch state {
	case "up", "ok", "ready", "completed", "succeeded", "available", "approved", "free", "healthy", "created", "active", "valid", "reconnected", "launch_recovered":
		return "good"
	case "running", "starting", "building", "held", "in_progress", "restoring", "modified":
		return "busy"
	case "queued", "pending", "paused", "leaving", "cordoned", "draining", "drained", "reclaiming", "busy", "warning", "partial", "unreachable", "budget_exhausted", "disconnected":
		return "warn"
	case "down", "failed", "lost", "unknown", "withdrawn", "quarantined", "alarm", "critical", "denied", "refused", "unhealthy", "needs_repair", "deleted", "launch_failing":
		return "bad"
	}
	return "plain"
}

func stamp(t *timestamppb.Timestamp) string {
	if t == nil {
		return ""
	}
	return t.AsTime().Format(time.DateTime + " UTC")
}

func ago(t *timestamppb.Timestamp) string { return humanize.Time(t.AsTime()) }

// elapsed formats the time between two events, or until now.
func elapsed(from, to *timestamppb.Timestamp) string {
	if from == nil {
		return "–"
	}
	d := outcome.Span(from, to)
	if d < time.Second {
		return max(d, 0).Round(time.Millisecond).String()
	}
	return d.Round(time.Second).String()
}

func verdict(v *skerryv1.Verdict) string {
	return outcome.Verdict(v, "exit code", strings.ReplaceAll(v.GetKind(), "_", " "), v.GetSignal(), v.GetReason(), v.GetPilotEnd()) + outcome.OnRank(v)
}

// reading formats a measurement that may be missing.
func reading(format string, value *float64) string {
	if value == nil {
		return "–"
	}
	return fmt.Sprintf(format, *value)
}
