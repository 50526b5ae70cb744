package dockerfile

import (
	"errors"
	"fmt"
	"strings"

	"github.com/moby/buildkit/frontend/dockerfile/parser"
)

// position is an instruction's place in its file.
type position interface{ Location() []parser.Range }

type located []parser.Range

// Location implements position.
func (l located) Location() []parser.Range { return l }

// stepError is an error that already names its line.
type stepError struct{ error }

// Unwrap returns the cause.
func (e stepError) Unwrap() error { return e.error }

// at adds the line to an error, unless it comes from another stage.
func (b *build) at(p position, err error) error {
	if errors.As(err, new(stepError)) {
		return err
	}
	return stepError{lineError(b.name, p.Location(), err)}
}

func (b *build) announce(p position, source string) {
	text := fmt.Sprintf("%.200s", strings.Join(strings.Fields(source), " "))
	if b.Step != nil {
		b.Step(text)
		return
	}
	b.builder.Report(fmt.Sprintf("%s:%d: %s", b.name, p.Location()[0].Start.Line, text))
}
