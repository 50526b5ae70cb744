package launch

import (
	"errors"
	"fmt"
	"testing"

	"skerry.internal/runnerd/execution"
	"skerry.internal/sandbox"
	"skerry.internal/sandbox/supervisor"
)

func TestAgentSeesOnlyRefusals(t *testing.T) {
	for cause, want := range map[error]string{
		fmt.Errorf("/host/path: %w", supervisor.ErrJoinEnded):      supervisor.ErrJoinEnded.Error(),
		&sandbox.PolicyError{Field: "Volumes", Problem: "overlap"}: "overlap",
		&sandbox.PolicyError{Field: "ReadOnly", Problem: "/host"}:  "",
	} {
		p := plan{hooks: []*hook{
			{apply: func(*request, *sandbox.Policy) error { return cause }},
			{apply: func(*request, *sandbox.Policy) error { return errors.New("a hook ran after a failure") }},
		}}
		_, err := new(Launcher).command(t.Context(), &request{plan: p})
		refused, ok := errors.AsType[*execution.RefusedError](err)
		if ok && refused.Detail != want || !ok && (want != "" || !errors.Is(err, cause)) {
			t.Errorf("%v: got %v, want the refusal %q", cause, err, want)
		}
	}
}
