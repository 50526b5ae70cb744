package instances

import (
	"errors"
	"strings"

	"connectrpc.com/connect"

	"skerry.internal/coordinator/internal/instance/turns"
	"skerry.internal/proto/problem"
)

// nameRunner puts a runner's name into its refusal for lack of capacity, because the list of waits shows only that text.
// It returns any other error unchanged. An error that came from the runner remains a wire error.
func nameRunner(err error, runner string) error {
	if !turns.IsFull(err) {
		return err
	}
	name := func(text string) string {
		text = strings.ReplaceAll(text, "this runner", "runner "+runner)
		return strings.ReplaceAll(text, "wait for the runner", "wait for runner "+runner)
	}
	if own, ok := errors.AsType[*problem.Error](err); ok {
		named := *own
		named.Message = name(own.Message)
		return &named
	}
	wire, ok := errors.AsType[*connect.Error](err)
	if !ok || !connect.IsWireError(wire) {
		return err
	}
	named := connect.NewWireError(wire.Code(), errors.New(name(wire.Message())))
	for _, detail := range wire.Details() {
		named.AddDetail(detail)
	}
	return named
}
