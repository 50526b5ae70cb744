package auth

import (
	"crypto/rand"
	"errors"
	"fmt"
	"strings"

	"skerry.internal/proto/problem"
)

const (
	maxAgentName = 63
	suffixLength = 4
)

// freeName returns a name like the given one that no agent has. Its suffix is random,
// because the first free number would show how many such names other projects have.
func (i *Issuer) freeName(taken string) string {
	stem := taken[:min(len(taken), maxAgentName-suffixLength-1)]
	for {
		name := stem + "-" + strings.ToLower(rand.Text()[:suffixLength])
		if i.Store.Read().Agent(name) == nil {
			return name
		}
	}
}

// offerName adds a free name to a refusal of the name of a new agent. It returns other errors unchanged.
func (i *Issuer) offerName(err error, name string) error {
	refusal, ok := errors.AsType[*problem.Error](err)
	if !ok || !refusesName(refusal) {
		return err
	}
	offer := *refusal
	offer.Remedy = fmt.Sprintf("all projects share the names of agents; use a free one, such as %q", i.freeName(name))
	return &offer
}

// refusesName recognizes the state's refusals of a fork, and of a child's token, whose name is taken.
func refusesName(e *problem.Error) bool {
	return e.Reason == problem.AlreadyExists && e.Field == "name" || e.Reason == problem.PermissionDenied && e.Field == "subject"
}
