package display

import (
	"crypto/x509"
	"errors"
	"fmt"
	"strings"

	"connectrpc.com/connect"

	"skerry.internal/internal/endpoint"
	"skerry.internal/internal/mask"
	"skerry.internal/internal/outcome"
	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// Message is an error's text without the codes that Connect puts into it. It may
// hold names that an agent chose, so that on a terminal it must pass OneLine.
func Message(err error) string {
	var wireError *connect.Error
	if !errors.As(err, &wireError) {
		return err.Error()
	}
	text := wireError.Message()
	if wireError.Code() == connect.CodeUnavailable && problem.Of(err) == nil {
		text = "the coordinator cannot be reached: " + text + "; " + unreachableRemedy(err)
	}
	if problem.Of(err) == nil && strings.HasPrefix(strings.TrimPrefix(text, "HTTP status "), "413 ") {
		text = "a proxy refused the size of the request; raise its limit, such as nginx's client_max_body_size (docs/proxy.md)"
	}
	return strings.Replace(err.Error(), wireError.Error(), text, 1)
}

// CommandStart returns the first characters of a command.
func CommandStart(c *skerryv1.Command, most int) string {
	return Clip(mask.Command(c), most)
}

// VerdictText summarizes how an execution ended.
func VerdictText(e *skerryv1.Execution) string {
	v := e.Verdict
	if v == nil {
		return "-"
	}
	return outcome.Verdict(v, v.Kind, v.Kind, v.Signal)
}

// RunnerWarning is what keeps work away from a runner, or may.
func RunnerWarning(r *skerryv1.Runner) string {
	var notes []string
	switch d := r.GetDrain(); {
	case d == nil:
	case d.GetEnded() != nil:
		notes = append(notes, d.GetDetail())
	case d.GetMigration() != nil:
		m := d.GetMigration()
		notes = append(notes, fmt.Sprintf("%d of %d workspaces and %d artifact versions left to move", m.GetWorkspacesLeft(), m.GetWorkspaces(), m.GetArtifactsLeft()))
	default:
		notes = append(notes, fmt.Sprintf("%d executions until %s", d.GetRemaining(), Stamp(d.GetDeadline())))
	}
	for _, text := range []string{r.GetLaunchProblem(), r.GetDamage(), r.GetScheduleReason(), r.GetVersionSkew()} {
		if text != "" {
			notes = append(notes, text)
		}
	}
	return strings.Join(notes, "; ")
}

// WithoutRunners names the runners that a partial list omits.
func WithoutRunners(runners []string) string {
	if len(runners) == 0 {
		return ""
	}
	return "partial list; unreachable runners: " + OneLine(strings.Join(runners, ", "))
}

// unreachableRemedy distinguishes a rejected certificate, a development endpoint
// and a cluster.
func unreachableRemedy(err error) string {
	switch {
	case errors.As(err, new(x509.UnknownAuthorityError)):
		return "pass its current CA certificate with --ca-file or SKERRY_CA_FILE"
	case errors.As(err, new(x509.HostnameError)):
		return "use a name that its certificate has, or add this one to the coordinator's tls.names"
	case errors.As(err, new(endpoint.LocalError)):
		return "check the endpoint and its coordinator, or start one here with: skerry dev"
	}
	return "check that a coordinator is running (systemctl status coordinator) and that its port is open, or name another member with --endpoint"
}
