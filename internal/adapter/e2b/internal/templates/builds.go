package templates

import (
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/google/uuid"

	"skerry.internal/internal/adapter/e2b/internal/protocol"
	"skerry.internal/internal/lazyre"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// register creates a build that waits for its steps. Builds of one template never conflict:
// each has its own id, and a tag moves when a build is ready.
func (s *server) register(w http.ResponseWriter, r *http.Request) error {
	var req struct {
		Name          string   `json:"name"`
		Alias         string   `json:"alias"`
		Tags          []string `json:"tags"`
		CPUs          uint32   `json:"cpuCount"`
		MaxCPUs       uint32   `json:"maxCpuCount"`
		MemoryMB      uint32   `json:"memoryMB"`
		MaxMemoryMB   uint32   `json:"maxMemoryMB"`
		MinFreeDiskMB uint32   `json:"minFreeDiskMb"`
	}
	if err := protocol.Decode(r, &req); err != nil {
		return err
	}
	if req.MinFreeDiskMB > 0 {
		return protocol.Unsupported("minFreeDiskMb", "leave it out; a sandbox may write up to the runner's instances.disk")
	}
	n, tags, err := parseTarget(cmp.Or(req.Name, req.Alias), req.Tags)
	if err != nil {
		return err
	}
	rec := record{Status: waiting, Tags: tags,
		settings: settings{Build: uuid.NewString(), Created: time.Now().UTC(), CPUs: float64(max(req.CPUs, req.MaxCPUs)), MemoryMB: uint64(max(req.MemoryMB, req.MaxMemoryMB))}}
	if _, err := protocol.Retry(r.Context(), func(bool) (*skerryv1.Image, error) { return s.writeRecord(r.Context(), n, rec, "") }); err != nil {
		return err
	}
	protocol.Respond(w, http.StatusAccepted, map[string]any{"templateID": n, "buildID": rec.Build, "public": false, "names": []name{n}, "aliases": []name{n}, "tags": tags})
	return nil
}

// recipe is what a build runs.
type recipe struct {
	FromImage    string         `json:"fromImage"`
	FromTemplate string         `json:"fromTemplate"`
	Registry     map[string]any `json:"fromImageRegistry"`
	Force        bool           `json:"force"`
	Steps        []step         `json:"steps"`
	Start        string         `json:"startCmd"`
	Ready        string         `json:"readyCmd"`
}

const maxCommands = 16 << 10

func (c recipe) check() error {
	switch {
	case c.Registry != nil:
		return protocol.Unsupported("fromImageRegistry", "leave out the credentials, and ask the operator to add them to the runners' images.credentials_file")
	case (c.FromImage == "") == (c.FromTemplate == ""):
		return protocol.Errorf(http.StatusBadRequest, "fromImage: send either it or fromTemplate")
	case len(c.Start)+len(c.Ready) > maxCommands:
		return protocol.Errorf(http.StatusBadRequest, "startCmd: with readyCmd, it is longer than 16 KiB; copy a script into the template, and run that")
	}
	for i, t := range c.Steps {
		if err := t.check(fmt.Sprintf("steps[%d]", i)); err != nil {
			return err
		}
	}
	return nil
}

// idle matches the commands that only keep a container from exiting.
var idle = lazyre.New(`^((/bin/)?(ba)?sh -c )?'?(/bin/|/usr/bin/)?(bash|sh|sleep \w+|tail -f /dev/null)'?$`)

// commands returns the start and ready commands. The SDKs turn a Dockerfile's CMD into a start
// command that is ready after 20 seconds, which every sandbox would wait.
func (c recipe) commands() (start, ready string) {
	if c.Ready == "sleep 20" && idle.MatchString(c.Start) {
		return "", ""
	}
	return c.Start, c.Ready
}

func (s *server) start(w http.ResponseWriter, r *http.Request, n name, _ string) error {
	var c recipe
	err := protocol.Decode(r, &c)
	if err = cmp.Or(err, c.check()); err != nil {
		return err
	}
	rec, old, err := s.readRecord(r.Context(), n, r.PathValue("build"))
	if err != nil {
		return err
	}
	text, _ := json.Marshal(c) // it was decoded from JSON
	switch request := fmt.Sprintf("%x", sha256.Sum256(text)); {
	case rec.Status == waiting:
		ctx := context.WithoutCancel(r.Context())
		rec.Status, rec.Request = building, request
		image, err := protocol.Retry(ctx, func(bool) (*skerryv1.Image, error) { return s.writeRecord(ctx, n, rec, old) })
		if err != nil {
			return err
		}
		go (&job{server: s, name: n, recipe: c, record: rec, recordImage: image.Id, agent: image.Agent}).run(ctx)
	case rec.Request != request:
		return protocol.Errorf(http.StatusBadRequest, "the build has started with other steps; request a new build")
	}
	protocol.Respond(w, http.StatusAccepted, nil)
	return nil
}

var levels = []string{"debug", "info", "warn", "error"}

func (s *server) status(w http.ResponseWriter, r *http.Request, n name, _ string) error {
	rec, _, err := s.readRecord(r.Context(), n, r.PathValue("build"))
	if err != nil {
		return err
	}
	least := slices.Index(levels, cmp.Or(r.URL.Query().Get("level"), "debug"))
	if least < 0 {
		return protocol.Errorf(http.StatusBadRequest, "level: use one of %s", strings.Join(levels, ", "))
	}
	entries, _, err := window(r, "logsOffset", slices.DeleteFunc(rec.Log, func(e entry) bool { return slices.Index(levels, e.Level) < least }))
	if err != nil {
		return err
	}
	protocol.Respond(w, http.StatusOK, struct {
		Template name     `json:"templateID"`
		Build    string   `json:"buildID"`
		Status   string   `json:"status"`
		Logs     []string `json:"logs"`
		Entries  []entry  `json:"logEntries"`
		Reason   *reason  `json:"reason,omitempty"`
	}{n, rec.Build, rec.Status, []string{}, entries, rec.Reason})
	return nil
}

// window returns the part of a list that starts at a parameter's value, and the position of the next part or "".
// Without the parameter limit, it returns all the rest.
func window[T any](r *http.Request, parameter string, all []T) (part []T, next string, _ error) {
	var numbers [2]int
	for i, key := range []string{parameter, "limit"} {
		value, err := strconv.ParseUint(cmp.Or(r.URL.Query().Get(key), "0"), 10, 30)
		if err != nil {
			return nil, "", protocol.Errorf(http.StatusBadRequest, "%s: %.100q is not valid; send a whole number", key, r.URL.Query().Get(key))
		}
		numbers[i] = int(value)
	}
	from := min(numbers[0], len(all))
	to := min(from+cmp.Or(numbers[1], len(all)), len(all))
	if to < len(all) {
		next = strconv.Itoa(to)
	}
	return append([]T{}, all[from:to]...), next, nil
}

func respondPage[T any](w http.ResponseWriter, r *http.Request, all []T) error {
	part, next, err := window(r, "nextToken", all)
	if err != nil {
		return err
	}
	if next != "" {
		w.Header().Set("X-Next-Token", next)
	}
	protocol.Respond(w, http.StatusOK, part)
	return nil
}
