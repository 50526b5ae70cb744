package cli

import (
	"fmt"

	"skerry.internal/cmd/skerry/internal/display"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// migrationReport prints each new obstacle of a drain once, and progress on a terminal.
type migrationReport struct {
	a     *app
	shown map[string]bool
}

func (r *migrationReport) update(runner *skerryv1.Runner) {
	m := runner.GetDrain().GetMigration()
	if m == nil || r.a.json {
		return
	}
	if isTerminal(r.a.stderr) && runner.GetSchedule() == skerryv1.RunnerDraining {
		r.once(display.RunnerWarning(runner))
	}
	for _, o := range m.Obstacles {
		r.once(fmt.Sprintf("%s has not moved: %s; %s (%s)", o.Id, o.Message, o.Remedy, o.Reason))
	}
}

func (r *migrationReport) once(line string) {
	if !r.shown[line] {
		r.shown[line] = true
		_, _ = fmt.Fprintln(r.a.stderr, display.OneLine(line))
	}
}

// unmoved fails a drain that left data behind, so that a script does not go on to stop the host.
func unmoved(runner *skerryv1.Runner) error {
	if m := runner.GetDrain().GetMigration(); m.GetWorkspacesLeft()+m.GetArtifactsLeft() > 0 || len(m.GetObstacles()) > 0 {
		return fmt.Errorf("runner %q still has data; remove the obstacles and drain it again, or uncordon it so that agents can use it", runner.GetName())
	}
	return nil
}
