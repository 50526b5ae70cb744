package display

import (
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"strings"
	"syscall"

	"connectrpc.com/connect"

	"skerry.internal/internal/api/outcome"
	"skerry.internal/internal/base/endpoint"
	"skerry.internal/internal/base/rendezvous"
	"skerry.internal/internal/base/serverproof"
	"skerry.internal/internal/telemetry/mask"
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
	if unreachable, ok := errors.AsType[*rendezvous.Error](err); ok {
		text = unreachable.Error()
	} else if unproved, ok := errors.AsType[*serverproof.Error](err); ok {
		text = unproved.Error()
	} else if wireError.Code() == connect.CodeUnavailable && problem.Of(err) == nil {
		text = "the coordinator cannot be reached: " + text + "; " + unreachableRemedy(err)
	} else if problem.Of(err) == nil && ConnectionLost(wireError) {
		text += "; " + lostRemedy
	}
	if problem.Of(err) == nil && strings.HasPrefix(strings.TrimPrefix(text, "HTTP status "), "413 ") {
		text = "a proxy refused the size of the request; raise its limit, such as nginx's client_max_body_size (docs/operate/certificates.md#reverse-proxies)"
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
	return outcome.Verdict(v, v.Kind, v.Kind, v.Signal) + outcome.OnRank(v)
}

// RunnerWarning is what keeps work away from a runner, or may.
func RunnerWarning(r *skerryv1.Runner) string {
	var notes []string
	switch d := r.GetDrain(); {
	case d == nil:
	case d.GetEnded() != nil, strings.HasPrefix(d.GetDetail(), "waiting for "):
		notes = append(notes, d.GetDetail())
	case d.GetMigration() != nil:
		m := d.GetMigration()
		notes = append(notes, fmt.Sprintf("%d of %d workspaces and %d artifact versions left to move", m.GetWorkspacesLeft(), m.GetWorkspaces(), m.GetArtifactsLeft()))
		if m.GetInstancesLeft()+m.GetImagesLeft() > 0 {
			notes = append(notes, fmt.Sprintf("also %d instances and %d named images", m.GetInstancesLeft(), m.GetImagesLeft()))
		}
	case d.GetInstances() > 0:
		notes = append(notes, fmt.Sprintf("%d executions and %d instances until %s", d.GetRemaining(), d.GetInstances(), Stamp(d.GetDeadline())))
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
		return "if the coordinator has moved, it gets a new certificate once the cluster has a leader (docs/operate/cluster.md#change-addresses); " +
			"otherwise use a name that its certificate has, or add this one to its tls.names"
	case errors.As(err, new(endpoint.LocalError)):
		return "check the endpoint and its coordinator, or start one here with: skerry dev"
	case ConnectionLost(err):
		return lostRemedy
	}
	return "check that the coordinator (systemctl status coordinator) and any proxy in front of it are running and that the port is open, " +
		"or add another member where this endpoint is set: in the context file, SKERRY_ENDPOINT or --endpoint"
}

const lostRemedy = "the connection was lost, as when a coordinator or proxy restarts; repeat the command unless it has taken effect"

// ConnectionLost reports whether an open connection broke. net/http does not export its GOAWAY error.
func ConnectionLost(err error) bool {
	return errors.Is(err, io.ErrUnexpectedEOF) || errors.Is(err, syscall.ECONNRESET) || errors.Is(err, syscall.EPIPE) ||
		strings.Contains(err.Error(), "server sent GOAWAY")
}
