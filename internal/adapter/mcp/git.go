package mcp

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"

	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

const gitIdentity = `git config user.name >/dev/null || set -- -c user.name=Agent "$@"
git config user.email >/dev/null || set -- -c user.email=agent@skerry.invalid "$@"
`

// restrictedGit cannot start another process, whatever the repository's configuration
// says. Its options only keep ordinary repositories working under that limit.
const restrictedGit = `ulimit -u 0 && exec git --git-dir=.git --work-tree=. -c core.hooksPath=/dev/null -c core.fsmonitor= -c core.preloadIndex=false \
-c index.threads=1 -c gc.auto=0 -c maintenance.auto=false -c commit.gpgSign=false -c log.showSignature=false -c diff.ignoreSubmodules=dirty "$@"`

type repositoryArgs struct {
	Cwd string `json:"cwd,omitempty" jsonschema:"Top directory of the repository. Default: the workspace root."`
}

var gitTools = []tool{{
	name: "git_status", title: "Inspect a repository", toolset: "git", permission: skerryv1.PermissionShell, effect: readOnly,
	description: "Run git status, git log or git diff.",
	handler: typed(func(ctx context.Context, c Clients, a struct {
		Command string   `json:"command,omitempty" enum:"status,log,diff" jsonschema:"Default: status."`
		Args    []string `json:"args,omitempty" config:"1" jsonschema:"Further arguments for git."`
		repositoryArgs
	}) (*result, error) {
		args := []string{"--no-optional-locks", cmp.Or(a.Command, "status")}
		if args[1] != "status" {
			args = append(args, "--no-ext-diff", "--no-textconv")
		}
		return a.git(ctx, c, append(args, a.Args...))
	}),
}, {
	name: "git_commit", title: "Commit to a repository", toolset: "git", permission: skerryv1.PermissionShell, effect: destructive,
	description: "Commit the staged changes, or the named tracked files, with git. Stages nothing.",
	handler: typed(func(ctx context.Context, c Clients, a struct {
		Message string   `json:"message" bytes:"16384" jsonschema:"Commit message."`
		Files   []string `json:"files,omitempty" max:"200" jsonschema:"Commit only these tracked paths."`
		repositoryArgs
	}) (*result, error) {
		if strings.TrimSpace(a.Message) == "" {
			return nil, problem.Invalid("message", "describe the change", "is empty")
		}
		if i := slices.IndexFunc(a.Files, func(f string) bool { return f == "" || f[0] == '-' }); i >= 0 {
			return nil, problem.Invalid(fmt.Sprintf("files[%d]", i), "put ./ before such a name", "is empty or starts with -")
		}
		return a.git(ctx, c, append([]string{"commit", "-m", a.Message, "--"}, a.Files...))
	}),
}}

func (a repositoryArgs) git(ctx context.Context, c Clients, args []string) (*result, error) {
	script := `exec git "$@"`
	if len(ctx.Value(finderKey{}).(finder).policy()) > 0 {
		script = restrictedGit
	}
	// The script is passed as input, so that lists of executions show git's arguments.
	o := &skerryv1.RunOptions{Cwd: a.Cwd, TimeoutS: 120, Stdin: []byte(gitIdentity + script + "\n")}
	e, err := c.runOwn(ctx, o, "/bin/bash", append([]string{"--norc", "-s", "--", "-c", "core.quotePath=false"}, args...))
	if v := e.GetVerdict(); v != nil && strings.Contains(e.GetStderr().GetText(), "did not match any file(s) known to git") {
		v.Hint = "this tool stages nothing; run git add on a new file first"
	}
	return processResult(ctx, e, err, false)
}
