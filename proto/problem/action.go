package problem

import (
	"fmt"
	"strings"

	skerryv1 "skerry.internal/proto/skerry/v1"
)

// Action is an operation that a remedy recommends. Keep each field below 128 bytes:
// released Python clients decode the encoded action as UTF-8, including its lengths.
type Action struct {
	// Name identifies the operation to clients, and never changes.
	Name string
	// Text refers to the operation in the remedy, for clients that do not know Name.
	Text string
}

// String returns the action's text.
func (a Action) String() string { return a.Text }

// Suggest formats e's remedy and returns e. Arguments of type Action are also sent as
// data, so that each client can name its own command or tool.
func (e *Error) Suggest(format string, args ...any) *Error {
	var actions []Action
	for _, arg := range args {
		if a, ok := arg.(Action); ok {
			actions = append(actions, a)
		}
	}
	e.Remedy = fmt.Sprintf(format, args...)
	e.actions = &actions
	return e
}

// WithRemedyOf copies the remedy and actions of a received problem, and returns e.
func (e *Error) WithRemedyOf(p *skerryv1.Problem) *Error {
	var actions []Action
	for _, a := range p.GetActions() {
		actions = append(actions, Action{Name: a.GetName(), Text: a.GetText()})
	}
	e.Remedy = p.GetRemedy()
	e.actions = &actions
	return e
}

// currentActions omits the actions of a remedy that has since been replaced.
func (e *Error) currentActions() []*skerryv1.RemedyAction {
	if e.actions == nil {
		return nil
	}
	var current []*skerryv1.RemedyAction
	for _, a := range *e.actions {
		if strings.Contains(e.Remedy, a.Text) {
			current = append(current, &skerryv1.RemedyAction{Name: a.Name, Text: a.Text})
		}
	}
	return current
}
