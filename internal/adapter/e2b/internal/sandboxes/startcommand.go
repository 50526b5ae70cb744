package sandboxes

import (
	"context"
	"fmt"
	"regexp"
	"strconv"
	"time"

	"skerry.internal/internal/adapter/e2b/internal/protocol"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// readySeconds limits a template's ready command.
const readySeconds = 600

// startScript leaves $1 in the background, where it holds no slot, and repeats $2. It gives up
// when $1 has failed or $2 lacks a program.
const startScript = `log=/tmp/e2b-start.$UID.log
bash -c "$1" >"$log" 2>&1 </dev/null &
pid=$!
until LC_ALL=C bash -c "$2" >"$log.ready" 2>&1; do
	said=$(<"$log.ready")
	if [[ $said == *"command not found"* ]]; then echo "the ready command lacks a program: $said"; exit 1; fi
	if [[ $pid ]] && ! kill -0 "$pid" 2>/dev/null; then
		wait "$pid" || { echo "the start command exited with code $?: $(tail -n 5 "$log")"; exit 1; }
		pid=
	fi
	sleep 0.1
done`

// waitForPort is the SDKs' command for a port. It needs ss, which few images have.
var waitForPort = regexp.MustCompile(`^\[ -n "\$\(ss -Htuln sport = :([0-9]{1,5})\)" \]$`)

func readyCommand(t protocol.Template) string {
	if m := waitForPort.FindStringSubmatch(t.Ready); m != nil {
		port, _ := strconv.Atoi(m[1]) // it has only digits
		return fmt.Sprintf(`grep -qsE ':%04X [0-9A-F]+:0000 ' /proc/net/{tcp,udp}{,6}`, port)
	}
	return t.Ready
}

// runStart stands in for the processes that E2B restores from a template's memory.
// It returns the execution's id if that is still running at the deadline.
func (s *Service) runStart(ctx context.Context, in *skerryv1.Instance, t protocol.Template, deadline time.Time) (pending string, _ error) {
	if t.Start == "" && t.Ready == "" {
		return "", nil
	}
	res, err := call(ctx, s.api.Executions.RunCommand, &skerryv1.RunCommandRequest{Program: "/bin/bash", Args: []string{"-l", "-c", startScript, "bash", t.Start, readyCommand(t)},
		Options: &skerryv1.RunOptions{Instance: in.Id, User: t.StartUser, Cwd: protocol.Sandbox{Home: t.Workdir == ""}.Cwd(t.StartDir), TimeoutS: readySeconds, WaitMs: new(uint32(0)),
			IdempotencyKey: fmt.Sprintf("e2b.start.%s.%d", in.Id, in.Started.AsTime().UnixMilli())}})
	if err != nil {
		return "", err
	}
	e, err := s.awaitExecution(ctx, res.Execution.GetId(), deadline)
	switch {
	case err != nil || e.State == skerryv1.StateCompleted:
		return "", err
	case !skerryv1.Terminal(e.State):
		return e.Id, nil
	}
	return "", notReady(fmt.Sprintf("template %.200q", t.ID), e)
}
