package files

import (
	"context"
	"strings"
	"time"

	"connectrpc.com/connect"

	skerryv1 "skerry.internal/proto/skerry/v1"
)

const (
	// keepaliveMS is how long a stream stays silent.
	keepaliveMS = 25_000
	// endPatience limits the call that ends a stream's watch. One that remains ends by itself later.
	endPatience = 10 * time.Second
)

type watchRequest struct {
	Path         string `json:"path"`
	Recursive    bool   `json:"recursive"`
	IncludeEntry bool   `json:"includeEntry"`
	// AllowNetworkMounts lifts a restriction that Skerry does not have.
	AllowNetworkMounts bool `json:"allowNetworkMounts"`
}

type watcher struct {
	ID string `json:"watcherId"`
}

type event struct {
	Name  string `json:"name"`
	Type  string `json:"type"`
	Entry *entry `json:"entry,omitempty"`
}

type eventList struct {
	Events []event `json:"events,omitempty"`
}

type watchMessage struct {
	Start      *struct{} `json:"start,omitempty"`
	Filesystem *event    `json:"filesystem,omitempty"`
	Keepalive  *struct{} `json:"keepalive,omitempty"`
}

func (s service) watch(ctx context.Context, user string, req *skerryv1.WatchInstanceFilesRequest) (id string, events []event, err error) {
	f := s.files(ctx, user)
	req.InstanceId, req.User, req.AsRoot = f.Instance, f.User, f.AsRoot
	res, err := s.api.WatchInstanceFiles(ctx, connect.NewRequest(req))
	if err != nil {
		return "", nil, explain(err)
	}
	for _, e := range res.Msg.Events {
		events = append(events, event{e.Name, "EVENT_TYPE_" + strings.ToUpper(e.Type), newEntry("", e.File)})
	}
	return res.Msg.WatchId, events, nil
}

func (s service) createWatcher(ctx context.Context, user string, req *watchRequest) (*watcher, error) {
	id, _, err := s.watch(ctx, user, &skerryv1.WatchInstanceFilesRequest{Path: readPath(ctx, req.Path), Recursive: req.Recursive, Describe: req.IncludeEntry})
	return &watcher{id}, err
}

func (s service) watcherEvents(ctx context.Context, _ string, w *watcher) (*eventList, error) {
	_, events, err := s.watch(ctx, "", &skerryv1.WatchInstanceFilesRequest{WatchId: w.ID})
	return &eventList{events}, err
}

func (s service) removeWatcher(ctx context.Context, _ string, w *watcher) (*struct{}, error) {
	_, _, err := s.watch(ctx, "", &skerryv1.WatchInstanceFilesRequest{WatchId: w.ID, End: true})
	return &struct{}{}, err
}

func (s service) watchDir(ctx context.Context, user string, req *watchRequest, send func(*watchMessage) error) error {
	w, err := s.createWatcher(ctx, user, req)
	if err != nil {
		return err
	}
	defer func() {
		ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), endPatience)
		defer cancel()
		_, _ = s.removeWatcher(ctx, "", w)
	}()
	for err = send(&watchMessage{Start: &struct{}{}}); err == nil; {
		var events []event
		if _, events, err = s.watch(ctx, "", &skerryv1.WatchInstanceFilesRequest{WatchId: w.ID, WaitMs: keepaliveMS}); err == nil && len(events) == 0 {
			err = send(&watchMessage{Keepalive: &struct{}{}})
		}
		for i := 0; err == nil && i < len(events); i++ {
			err = send(&watchMessage{Filesystem: &events[i]})
		}
	}
	return err
}
