package containers

import (
	"cmp"
	"errors"
	"fmt"
	"net/http"

	"github.com/moby/moby/api/types/container"

	"skerry.internal/internal/adapter/docker/internal/protocol"
)

// wait sends its headers first, because docker run starts the container only then. The Python SDK
// does not need that, and raises an error only for a status.
func wait(b *box, w http.ResponseWriter, r *http.Request) error {
	before := b.get()
	condition := container.WaitCondition(cmp.Or(r.URL.Query().Get("condition"), string(container.WaitConditionNotRunning)))
	done, known := map[container.WaitCondition]func(*record) bool{
		container.WaitConditionNotRunning: func(r *record) bool {
			return r.ends > before.ends || !r.live() && r.Status != container.StateRestarting
		},
		container.WaitConditionNextExit: func(r *record) bool { return r.ends > before.ends },
		container.WaitConditionRemoved: func(r *record) bool {
			return r.removed || r.HostConfig.AutoRemove && r.Uncopied != nil && r.ends > before.ends
		},
	}[condition]
	if !known {
		return invalid("invalid condition: %.64q; use not-running, next-exit or removed", condition)
	}
	if err := repeatCopyBack(b); err != nil && condition == container.WaitConditionNotRunning {
		return err // docker wait prints no error of a response
	}
	protocol.KeepAliveWhile(r, func() bool { return b.get().unreachable }) // its timeout limits the task
	early := !protocol.FromPython(r) && !done(b.get())
	if early {
		protocol.Lines(w)
	}
	end, err := b.await(r.Context(), done)
	b.gaveUp.Store(err != nil && end.unreachable)
	if err != nil {
		panic(http.ErrAbortHandler)
	}
	switch {
	case end.Fault != nil && !early:
		return errors.New(end.Error)
	case end.Fault != nil && condition == container.WaitConditionNotRunning:
		// docker wait ignores the response's Error. The Go client makes an error of a body that is not JSON.
		fmt.Fprintln(w, "skerry:", end.Error)
	default:
		_ = protocol.Lines(w)(waitResponse(end)) // the client has gone
	}
	return nil
}

func waitResponse(end *record) container.WaitResponse {
	if end.live() { // it has already restarted
		end.ExitCode = end.previousCode
	}
	response := container.WaitResponse{StatusCode: int64(end.ExitCode)}
	if end.Error != "" && !end.Started.IsZero() { // the start has reported its own failure
		response.Error = &container.WaitExitError{Message: end.Error}
	}
	return response
}
