package dockerfile

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/moby/buildkit/frontend/dockerfile/instructions"
	"github.com/moby/buildkit/frontend/dockerfile/parser"
)

// runTriggers applies the ONBUILD instructions of the stage's base, which the stage does not inherit.
func (s *stage) runTriggers(ctx context.Context, from position) error {
	commands, err := parseTriggers(s.Config.OnBuild)
	if err != nil {
		return err
	}
	s.Config.OnBuild = nil
	s.build.expect(commands)
	for _, c := range commands {
		text := fmt.Sprint(c)
		s.build.announce(from, "ONBUILD "+text)
		if err := s.apply(ctx, c); err != nil {
			return triggerError(text, err)
		}
	}
	return nil
}

func triggerError(text string, err error) error {
	return fmt.Errorf("the base image's ONBUILD %.100q: %w", text, err)
}

// parseTriggers applies the limits of a Dockerfile.
func parseTriggers(triggers []string) (commands []instructions.Command, _ error) {
	if len(triggers) > maxInstructions || strings.Count(strings.Join(triggers, "\n"), "\n") > maxLines {
		return nil, fmt.Errorf("the base image's ONBUILD is over the limit of %d instructions or %d lines; use another image", maxInstructions, maxLines)
	}
	for _, text := range triggers {
		c, err := parseTrigger(text)
		if err != nil {
			return nil, triggerError(text, err)
		}
		commands = append(commands, c)
	}
	return commands, nil
}

func parseTrigger(text string) (instructions.Command, error) {
	tree, err := parser.Parse(strings.NewReader(text))
	if err != nil {
		return nil, err
	}
	if len(tree.AST.Children) != 1 {
		return nil, errors.New("it is not one instruction; correct that image")
	}
	node := tree.AST.Children[0]
	c, err := instructions.ParseCommand(node)
	if err != nil {
		return nil, err
	}
	return c, unsupported(node, c)
}
