package imagebuild

import (
	"errors"

	"github.com/moby/buildkit/frontend/dockerfile/shell"
)

// maxExpansion limits what variables add to a word, because one can double with each step.
const maxExpansion = 1 << 20

// Expand substitutes the variables of env, which has NAME=VALUE pairs.
func Expand(lex *shell.Lex, word string, env []string) (string, error) {
	variables := &limitedEnv{EnvGetter: shell.EnvsFromSlice(env)}
	word, _, err := lex.ProcessWord(word, variables)
	if variables.used > maxExpansion {
		return "", errors.New("its variables expand to more than the limit of 1 MiB; put long values in files")
	}
	return word, err
}

// limitedEnv supplies no values after maxExpansion.
type limitedEnv struct {
	shell.EnvGetter
	used int
}

// Get implements shell.EnvGetter.
func (e *limitedEnv) Get(name string) (string, bool) {
	value, ok := e.EnvGetter.Get(name)
	e.used += len(value)
	if e.used > maxExpansion {
		return "", ok
	}
	return value, ok
}
