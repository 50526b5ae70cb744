package containers

import (
	"cmp"
	"errors"
	"net/http"
	"path"
	"slices"
	"strconv"

	"connectrpc.com/connect"
	"github.com/moby/moby/api/types/container"
	"github.com/moby/moby/api/types/events"

	"skerry.internal/internal/adapter/docker/internal/protocol"
	"skerry.internal/internal/linux/linuxsignal"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// changed responds with 304 if the container was in that state already.
func changed(w http.ResponseWriter, did bool, err error) error {
	if did {
		return protocol.Done(w, http.StatusNoContent, err)
	}
	return protocol.Done(w, http.StatusNotModified, err)
}

func start(b *box, w http.ResponseWriter, req *http.Request) error {
	if r := b.get(); r.Status == container.StatePaused {
		return r.notRunning()
	}
	started, err := lifecycle{b}.start(forClient(b.ctx, req), container.StateCreated, container.StateExited)
	return changed(w, started, err)
}

// stopAsAsked continues if the client leaves, as Docker does.
func stopAsAsked(b *box, r *http.Request) (bool, error) {
	req := &skerryv1.StopInstanceRequest{Signal: r.URL.Query().Get("signal")}
	if req.Signal != "" && linuxsignal.Number(req.Signal) == 0 {
		return false, invalid("invalid signal: %.64s", req.Signal)
	}
	if text := r.URL.Query().Get("t"); text != "" {
		seconds, err := strconv.Atoi(text)
		if err != nil {
			return false, invalid("t: %.64q is not a number of seconds", text)
		}
		req.TimeoutS = stopTimeout(&seconds)
	}
	stopped, err := lifecycle{b}.stop(reportingTo(b.ctx, r), req)
	if stopped && err == nil {
		b.event(events.ActionStop)
	}
	return stopped, err
}

func stop(b *box, w http.ResponseWriter, r *http.Request) error {
	if err := repeatCopyBack(b); err != nil {
		return err
	}
	stopped, err := stopAsAsked(b, r)
	if failure := b.get().Error; stopped && err == nil && failure != "" {
		err = errors.New(failure)
	}
	return changed(w, stopped, err)
}

func restart(b *box, w http.ResponseWriter, r *http.Request) error {
	b.update(func(r *record) { r.restarting = true })
	_, err := stopAsAsked(b, r)
	b.busy.Lock() // the end of the run has seen the mark by then
	b.update(func(r *record) { r.restarting = false })
	b.busy.Unlock()
	if err != nil {
		return err
	}
	if _, err := (lifecycle{b}).start(forClient(b.ctx, r), container.StateCreated, container.StateExited); err != nil {
		return err
	}
	b.event(events.ActionRestart)
	return changed(w, true, nil)
}

// ignoredByDefault has the signals that end no process, and so no start. Some releases of
// docker run forward the SIGURG of their own Go runtime.
var ignoredByDefault = []int{linuxsignal.Number("CHLD"), linuxsignal.Number("CONT"), linuxsignal.Number("URG"), linuxsignal.Number("WINCH")}

func kill(b *box, w http.ResponseWriter, r *http.Request) (err error) {
	const sigkill = 9
	name, now := cmp.Or(r.URL.Query().Get("signal"), "SIGKILL"), b.get()
	switch number := linuxsignal.Number(name); {
	case number == 0:
		return invalid("invalid signal: %.64s", name)
	case !now.live() && slices.Contains(ignoredByDefault, number):
		return now.notRunning()
	case number == sigkill || !now.live(): // Ctrl-C also ends a docker run that waits for its start
		var stopped bool
		if stopped, err = (lifecycle{b}).kill(reportingTo(b.ctx, r)); !stopped && err == nil {
			return now.notRunning()
		}
	default: // a repetition would send it twice
		if number == linuxsignal.Number(now.stopSignal()) {
			b.note(func(r *record) { r.Signaled = true })
		}
		b.event(events.ActionKill, "signal", strconv.Itoa(number))
		_, err = b.t.cfg.API.Instances.StopInstance(r.Context(), connect.NewRequest(&skerryv1.StopInstanceRequest{InstanceId: now.Instance, Signal: name, OnlySignal: true}))
	}
	return changed(w, true, err)
}

func remove(b *box, w http.ResponseWriter, r *http.Request) error {
	if protocol.Bool(r, "link") {
		return protocol.Unsupported("links", "remove the container instead")
	}
	force, now := protocol.Bool(r, "force"), b.get()
	// Only a failure that the client can know about is discarded.
	q := removal{kill: force, discard: force && now.Uncopied != nil, volumes: protocol.Bool(r, "v") || now.HostConfig.AutoRemove}
	return changed(w, true, q.apply(reportingTo(b.ctx, r), b))
}

// setPaused serves pause and unpause.
func setPaused(b *box, w http.ResponseWriter, r *http.Request) (err error) {
	b.busy.Lock()
	defer b.busy.Unlock()
	now, api, action, state := b.get(), b.t.cfg.API.Instances, events.Action(path.Base(r.URL.Path)), container.StateRunning
	switch {
	case action == events.ActionPause && now.Status != container.StateRunning:
		return now.notRunning()
	case action == events.ActionPause:
		state = container.StatePaused
		_, err = protocol.Call(reportingTo(b.ctx, r), api.PauseInstance, &skerryv1.PauseInstanceRequest{InstanceId: now.Instance})
	case now.Status != container.StatePaused || now.Ending:
		return protocol.Errorf(http.StatusConflict, "Container %s is not paused", b.id)
	default: // the hold keeps one that has just stopped from running again
		_, err = protocol.Call(reportingTo(b.ctx, r), api.ResumeInstance, &skerryv1.ResumeInstanceRequest{InstanceId: now.Instance, HoldMain: true})
	}
	if err == nil {
		b.note(func(r *record) { r.Status = state })
		b.event(action)
	}
	return changed(w, true, err)
}

func rename(b *box, w http.ResponseWriter, r *http.Request) error {
	before := b.get()
	if err := b.t.claim(b, r.URL.Query().Get("name")); err != nil {
		return err
	}
	if before.Address.IsValid() {
		b.t.cfg.Warn("A container that is renamed after its first start keeps its old name on its network")
	}
	b.event(events.ActionRename, "oldName", "/"+before.Name)
	return changed(w, true, b.save())
}
