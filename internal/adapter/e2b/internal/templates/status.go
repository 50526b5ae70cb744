package templates

import (
	"cmp"
	"net/http"
	"slices"
	"strings"
	"time"

	"skerry.internal/internal/adapter/e2b/internal/protocol"
	"skerry.internal/internal/api/buildrecord"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

var levels = []string{"debug", buildrecord.Info, buildrecord.Warn, buildrecord.Error}

type reason struct {
	Message string `json:"message"`
	// Step is "base", a number from 1, or "finalize".
	Step string `json:"step,omitempty"`
}

type entry struct {
	Timestamp time.Time `json:"timestamp"`
	Level     string    `json:"level"`
	Message   string    `json:"message"`
}

func (s *server) status(w http.ResponseWriter, r *http.Request, n name, _ string) error {
	least := slices.Index(levels, cmp.Or(r.URL.Query().Get("level"), "debug"))
	if least < 0 {
		return protocol.Errorf(http.StatusBadRequest, "level: use one of %s", strings.Join(levels, ", "))
	}
	offset, limit, err := bounds(r, "logsOffset")
	if err != nil {
		return err
	}
	// The offset counts the lines that pass the filter. If all do, it is a position in the log.
	position := 0
	if least <= slices.Index(levels, buildrecord.Info) {
		position = offset
	}
	res, err := s.readRecord(r.Context(), n, r.PathValue("build"), new(uint32(position)))
	if err != nil {
		return err
	}
	entries, _ := window(entriesOf(res.Lines, least), offset-position, limit)
	var why *reason
	if result := res.Build.GetResult(); result.GetError() != "" {
		why = &reason{result.Error, result.Step}
		if why.Step == "" { // the recipe is not at fault
			why.Message += "; build the template again"
		}
	}
	protocol.Respond(w, http.StatusOK, struct {
		Template name     `json:"templateID"`
		Build    string   `json:"buildID"`
		Status   string   `json:"status"`
		Logs     []string `json:"logs"`
		Entries  []entry  `json:"logEntries"`
		Reason   *reason  `json:"reason,omitempty"`
	}{n, buildID(res.Build.Id), statuses[res.Build.State], []string{}, entries, why})
	return nil
}

// entriesOf returns the lines that have at least levels[least].
func entriesOf(lines []*skerryv1.BuildLine, least int) (entries []entry) {
	for _, line := range lines {
		level := line.Kind
		if level == buildrecord.Output {
			level = buildrecord.Info
		}
		if slices.Index(levels, level) >= least {
			entries = append(entries, entry{line.Time.AsTime().Truncate(time.Millisecond), level, line.Text})
		}
	}
	return entries
}
