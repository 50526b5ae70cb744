package templates

import (
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"net/http"
	"strconv"

	"connectrpc.com/connect"

	"skerry.internal/internal/adapter/e2b/internal/protocol"
	"skerry.internal/internal/adapter/imagebuild"
	"skerry.internal/internal/base/lazyre"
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
	build, err := s.createRecord(r.Context(), n, tags, settings{CPUs: float64(max(req.CPUs, req.MaxCPUs)), MemoryMB: uint64(max(req.MemoryMB, req.MaxMemoryMB))})
	if err != nil {
		return err
	}
	protocol.Respond(w, http.StatusAccepted, map[string]any{"templateID": n, "buildID": build, "public": false, "names": []name{n}, "aliases": []name{n}, "tags": tags})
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
	if err := s.launch(context.WithoutCancel(r.Context()), n, r.PathValue("build"), c); err != nil {
		return err
	}
	protocol.Respond(w, http.StatusAccepted, nil)
	return nil
}

// launch runs a build, unless some listener has started it with the same recipe.
func (s *server) launch(ctx context.Context, n name, build string, c recipe) error {
	text, _ := json.Marshal(c) // it was decoded from JSON
	request := fmt.Sprintf("%x", sha256.Sum256(text))
	res, err := s.readRecord(ctx, n, build, nil)
	if err != nil {
		return err
	}
	if b := res.Build; b.State == skerryv1.StateQueued {
		j := &job{server: s, name: n, agent: b.Agent, tags: suffixes(b, n.tagged()), recipe: c, record: imagebuild.NewRecord(imagebuild.Records(s.api))}
		err = retry(ctx, func() error { return j.record.Claim(ctx, b.Id, map[string]string{requestLabel: request}) })
		if err == nil {
			go j.run(ctx, settingsOf(b))
			return nil
		}
		if connect.CodeOf(err) != connect.CodeAlreadyExists {
			return err
		}
		if res, err = s.readRecord(ctx, n, build, nil); err != nil {
			return err
		}
	}
	switch res.Build.Labels[requestLabel] {
	case request:
		return nil
	case "":
		return protocol.Errorf(http.StatusBadRequest, "the build has ended; request a new build")
	}
	return protocol.Errorf(http.StatusBadRequest, "the build has started with other steps; request a new build")
}

// bounds returns the values of a parameter and of limit, which default to 0.
func bounds(r *http.Request, parameter string) (offset, limit int, _ error) {
	var numbers [2]int
	for i, key := range []string{parameter, "limit"} {
		value, err := strconv.ParseUint(cmp.Or(r.URL.Query().Get(key), "0"), 10, 30)
		if err != nil {
			return 0, 0, protocol.Errorf(http.StatusBadRequest, "%s: %.100q is not valid; send a whole number", key, r.URL.Query().Get(key))
		}
		numbers[i] = int(value)
	}
	return numbers[0], numbers[1], nil
}

// window returns a part of a list, and the position of the next part or "". With limit 0, it returns all the rest.
func window[T any](all []T, offset, limit int) (part []T, next string) {
	from := min(offset, len(all))
	to := min(from+cmp.Or(limit, len(all)), len(all))
	if to < len(all) {
		next = strconv.Itoa(to)
	}
	return append([]T{}, all[from:to]...), next
}

func respondPage[T any](w http.ResponseWriter, r *http.Request, all []T) error {
	offset, limit, err := bounds(r, "nextToken")
	if err != nil {
		return err
	}
	part, next := window(all, offset, limit)
	if next != "" {
		w.Header().Set("X-Next-Token", next)
	}
	protocol.Respond(w, http.StatusOK, part)
	return nil
}
