package cli

import (
	"context"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"skerry.internal/client"
	"skerry.internal/cmd/skerry/internal/display"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// completing is a command line of which a word is being completed.
type completing struct {
	cmd  *cobra.Command
	args []string // the words before
	word string
}

// source finds words for a shell to offer, with one call of the API.
type source func(context.Context, *client.Client, completing) ([]cobra.Completion, error)

// argumentSources has what the words after a command are; local files stand as nil.
var argumentSources = map[string][]source{
	"exec status": {executionIDs("")}, "exec logs": {executionIDs("")}, "exec attach": {executionIDs(skerryv1.StateRunning)}, "exec cancel": {executionIDs(skerryv1.StateRunning)},
	"port-forward": {executionIDs(skerryv1.StateRunning)},
	"file ls":      {workspacePaths}, "file cat": {workspacePaths}, "file get": {workspacePaths, nil}, "file put": {nil, workspacePaths}, "file rm": {workspacePaths},
	"file history": {workspacePaths}, "file edit": {workspacePaths}, "file append": {workspacePaths, nothing}, "file provenance": {workspacePaths}, "file grep": {nothing, workspacePaths}, "file glob": {nothing, workspacePaths},
	"workspace replicate": {workspaceIDs}, "workspace reassign": {workspaceIDs}, "workspace branches": {workspaceIDs},
	"workspace restore": {snapshotIDs}, "workspace diff": {snapshotIDs, snapshotIDs},
	"transfer start": {transferPaths, transferPaths}, "transfer status": {transferIDs(false)}, "transfer cancel": {transferIDs(true)},
	"runner cordon": {runnerNames}, "runner uncordon": {runnerNames}, "runner drain": {runnerNames}, "runner remove": {runnerNames},
	"env install": {environmentIDs}, "env uninstall": {environmentIDs}, "env rebuild": {environmentIDs}, "env history": {environmentIDs}, "env export": {environmentIDs},
	"env delete": {environmentIDs}, "env ship": {environmentIDs}, "env rollback": {environmentIDs, revisionIDs},
	"env show": {headIDs}, "env diff": {headIDs, headIDs}, "env pin": {headIDs}, "env unpin": {headIDs},
	"npu drain": {chipIDs}, "npu undrain": {chipIDs}, "npu submit": {workloadIDs}, "npu status": {jobIDs}, "npu logs": {jobIDs}, "npu result": {jobIDs}, "npu cancel": {jobIDs},
	"artifact declare": {workspacePaths}, "artifact show": {artifactNames}, "artifact read": {artifactNames}, "artifact get": {artifactNames}, "artifact copy": {artifactNames}, "artifact delete": {artifactNames},
	"artifact recipe": {artifactNames}, "artifact rerun": {artifactNames},
	"daemon list": {runnerNames}, "daemon reload": {runnerNames}, "debug bundle": {runnerNames},
	"approval approve": {approvalIDs}, "approval deny": {approvalIDs},
	"workspace delete": {workspaceIDs}, "workspace delete-branch": {nothing}, "deletion undo": {deletionIDs}, "agent purge": {agentNames}, "agent cancel": {agentNames},
	"instance show": {instanceIDs}, "instance renew": {instanceIDs}, "instance network": {instanceIDs}, "instance pause": {instanceIDs}, "instance resume": {instanceIDs},
	"instance snapshot": {instanceIDs}, "instance fork": {instanceIDs}, "instance stop": {instanceIDs}, "instance delete": {instanceIDs}, "instance ls": {instanceIDs},
	"instance logs": {instanceIDs}, "instance wait": {instanceIDs}, "instance signal": {instanceIDs}, "instance history": {instanceIDs},
	"image list": {imageNames}, "image tag": {imageNames}, "image delete": {imageNames}, "image builds logs": {buildIDs}, "image builds delete": {buildIDs},
	"timer cancel": {timerIDs}, "volume delete": {nothing},
	"agent archive": {agentNames}, "agent defaults": {agentNames}, "agent fork": {nothing},
}

// flagSources has what the values of flags are, wherever these stand.
var flagSources = map[string]source{"runner": runnerNames, "to": runnerNames, "runner-scope": runnerNames, "workspace": workspaceIDs, "snapshot": snapshotIDs, "env": environmentIDs, "base": environmentIDs,
	"instance": instanceIDs, "image": imageNames, "join": executionIDs(skerryv1.StateRunning), "execution": executionIDs(skerryv1.StateRunning)}

// completeFrom lets shells complete names, ids and paths of the cluster.
func completeFrom(a *app, c *cobra.Command) {
	for _, below := range c.Commands() {
		completeFrom(a, below)
	}
	_, name, _ := strings.Cut(c.CommandPath(), " ")
	if sources, ok := argumentSources[name]; ok {
		c.ValidArgsFunction = func(cmd *cobra.Command, args []string, word string) ([]cobra.Completion, cobra.ShellCompDirective) {
			if len(args) >= len(sources) {
				return nil, cobra.ShellCompDirectiveNoFileComp
			}
			return offer(a, sources[len(args)], completing{cmd, args, word})
		}
	}
	c.Flags().VisitAll(func(f *pflag.Flag) { completeFlag(a, c, f) })
	c.PersistentFlags().VisitAll(func(f *pflag.Flag) { completeFlag(a, c, f) })
}

func completeFlag(a *app, c *cobra.Command, f *pflag.Flag) {
	from, ok := flagSources[f.Name]
	if !ok || f.Value.Type() == "bool" {
		return
	}
	if f.Name == "join" && c.Parent().Name() == "instance" {
		from = instanceIDs
	}
	_ = c.RegisterFlagCompletionFunc(f.Name, func(cmd *cobra.Command, args []string, word string) ([]cobra.Completion, cobra.ShellCompDirective) {
		return offer(a, from, completing{cmd, args, word})
	})
}

// completionLimit is how long somebody who pressed a key is kept waiting.
const completionLimit = 2 * time.Second

// offer asks a source. What goes wrong offers nothing, since there is no place to tell it.
func offer(a *app, from source, at completing) ([]cobra.Completion, cobra.ShellCompDirective) {
	if from == nil {
		return nil, cobra.ShellCompDirectiveDefault
	}
	c, err := a.connect()
	if err != nil {
		return nil, cobra.ShellCompDirectiveNoFileComp
	}
	ctx, cancel := context.WithTimeout(at.cmd.Context(), completionLimit)
	defer cancel()
	all, err := from(ctx, c, at)
	if err != nil {
		return nil, cobra.ShellCompDirectiveNoFileComp
	}
	directive := cobra.ShellCompDirectiveNoFileComp | cobra.ShellCompDirectiveKeepOrder
	var fit []cobra.Completion
	for _, one := range all {
		if !strings.HasPrefix(one, at.word) {
			continue
		}
		if value, _, _ := strings.Cut(one, "\t"); strings.HasSuffix(value, "/") || strings.HasSuffix(value, ":") {
			directive |= cobra.ShellCompDirectiveNoSpace
		}
		fit = append(fit, one)
	}
	return fit, directive
}

// word is one thing to offer. Names that a terminal or shell could take for
// something else are not.
func word(value string, about ...string) []cobra.Completion {
	if value == "" || display.OneLine(value) != value {
		return nil
	}
	return []cobra.Completion{cobra.CompletionWithDesc(value, display.OneLine(strings.Join(about, " ")))}
}

func nothing(context.Context, *client.Client, completing) ([]cobra.Completion, error) {
	return nil, nil
}
