package rpc

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"skerry.internal/internal/base/lazyre"
	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// envRules limit the variables of a request.
type envRules struct {
	count, bytes int
	isName       func(string) bool
	remedy       string
}

var (
	commandEnv = envRules{maxEnvVars, maxEnvBytes, lazyre.New(`^[A-Za-z_][A-Za-z0-9_]{0,127}$`).MatchString, "use letters, digits and _, not starting with a digit"}
	// Images take settings such as discovery.type from their variables.
	instanceEnv = envRules{4096, maxInstanceArg - len("="), lazyre.New(`^[^=\x00-\x20\x7f]{1,256}$`).MatchString, "use 1 to 256 characters, without = and white space"}
)

func envRulesOf(o *skerryv1.RunOptions) envRules {
	if o.GetInstance() != "" {
		return instanceEnv
	}
	return commandEnv
}

func (r envRules) check(env map[string]string) error {
	if len(env) > r.count {
		return problem.Limit("options.env", fmt.Sprintf("%d variables", r.count), "write a file instead")
	}
	sum := 0
	for name, value := range env {
		if !r.isName(name) {
			return problem.Invalid("options.env", r.remedy, "%.64q is not a variable name", name)
		}
		if err := noNUL("options.env."+name, value); err != nil {
			return err
		}
		sum += len(name) + len(value)
	}
	if sum > r.bytes {
		return problem.Limit("options.env", fmt.Sprintf("%d bytes together", r.bytes), "write a file instead")
	}
	return nil
}

// recordVariables gives the record the names of the variables, and the values that are not secret.
func recordVariables(o *skerryv1.RunOptions, command *skerryv1.Command) error {
	names := slices.Sorted(maps.Keys(o.GetEnv()))
	command.EnvNames = names[:min(len(names), maxEnvVars)]
	for _, name := range o.GetRecordEnv() {
		value, ok := o.GetEnv()[name]
		if !ok {
			return problem.Invalid("options.recordEnv", "give only the name of a variable that the call sets", "%.64q is not a variable of this command", strings.SplitN(name, "=", 2)[0])
		}
		if command.Env == nil {
			command.Env = map[string]string{}
		}
		command.Env[name] = value
	}
	return nil
}
