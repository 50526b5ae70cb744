package rpc

import (
	"cmp"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"time"
	"unicode/utf8"

	"connectrpc.com/connect"

	"skerry.internal/internal/api/action"
	"skerry.internal/internal/api/resources"
	"skerry.internal/internal/base/lazyre"
	"skerry.internal/internal/base/netfallback"
	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
	"skerry.internal/runnerd/execution"
	"skerry.internal/runnerd/internal/exec/shell"
	"skerry.internal/runnerd/workspace"
	"skerry.internal/sandbox"
)

// Limits of a request to run something.
const (
	maxCommandChars = 20000
	maxShellArgs    = 32
	maxShellArg     = 512
	maxArgs         = 256
	maxArg          = 16 << 10
	maxArgsTotal    = 64 << 10
	maxProgram      = 4096
	maxStdin        = 1 << 20
	maxEnvVars      = 100
	maxEnvBytes     = 64 << 10
	maxReason       = 1000
	// maxInstanceArg is Linux's limit, because harnesses pass whole scripts.
	maxInstanceArg = 128<<10 - 1
	// maxInstanceArgs allows for a list of tests or files.
	maxInstanceArgs = 16384
	// maxInstanceArgsTotal is Linux's usual limit. A record keeps less, because lists return whole records.
	maxInstanceArgsTotal = 2 << 20
	maxRecordedArgs      = 256 << 10
	// MaxWait bounds how long an answer is held back.
	MaxWait     = 30 * time.Second
	defaultWait = 10 * time.Second
)

var keyPattern = lazyre.New(`^[A-Za-z0-9._:-]{1,128}$`)

func checkKey(field, key string) error {
	if key != "" && !keyPattern.MatchString(key) {
		return problem.Invalid(field, "use 1 to 128 of A-Z a-z 0-9 . _ : -", "is not a valid key")
	}
	return nil
}

func noNUL(field, s string) error {
	if strings.ContainsRune(s, 0) {
		return problem.Invalid(field, "remove the NUL byte", "has a NUL byte")
	}
	return nil
}

// shellLaunch checks a RunShellRequest and says how to start it.
func (s *submitter) shellLaunch(h http.Header, req *skerryv1.RunShellRequest) (execution.Launch, *skerryv1.Command, error) {
	var none execution.Launch
	if (req.Command == "") == (req.ScriptPath == "") {
		return none, nil, problem.Invalid("command", "give exactly one of command and scriptPath", "command and scriptPath are both set or both empty")
	}
	if n := utf8.RuneCountInString(req.Command); n > maxCommandChars {
		return none, nil, problem.Limit("command", fmt.Sprintf("%d characters", maxCommandChars), "write a script file and run it by scriptPath")
	}
	if err := noNUL("command", req.Command); err != nil {
		return none, nil, err
	}
	if err := checkArgs("arguments", req.Arguments, maxShellArgs, maxShellArg, maxShellArgs*maxShellArg); err != nil {
		return none, nil, err
	}
	if err := checkInstanceOptions(req.Options, req.ScriptPath); err != nil {
		return none, nil, err
	}
	script, err := s.scriptPath(h, req.ScriptPath)
	if err != nil {
		return none, nil, err
	}
	mode := req.Options.GetShellMode()
	if err := resources.CheckShellMode("options.", mode); err != nil {
		return none, nil, err
	}
	if req.Options.GetInstance() != "" {
		mode = cmp.Or(mode, skerryv1.ShellPlain)
	}
	argv := shell.Bash(mode != skerryv1.ShellPlain)
	if req.Options.GetInstance() != "" && mode == skerryv1.ShellPlain {
		argv = []string{"bash"} // wherever the image has it; sh may stand in
	}
	if req.Command != "" {
		argv = append(argv, "-c", shell.Clean(req.Command), "bash")
	} else {
		argv = append(argv, "--", "/workspace/"+script)
	}
	command := &skerryv1.Command{Shell: req.Command, ScriptPath: script, Arguments: req.Arguments, ShellMode: mode}
	l, err := s.launch(h, append(argv, req.Arguments...), req.Options, command)
	return l, command, err
}

// commandLaunch checks a RunCommandRequest and says how to start it.
func (s *submitter) commandLaunch(h http.Header, req *skerryv1.RunCommandRequest) (execution.Launch, *skerryv1.Command, error) {
	switch {
	case req.Program == "":
		return execution.Launch{}, nil, problem.Invalid("program", "name a program", "is empty")
	case len(req.Program) > maxProgram:
		return execution.Launch{}, nil, problem.Limit("program", fmt.Sprintf("%d bytes", maxProgram), "use a shorter path")
	}
	if err := noNUL("program", req.Program); err != nil {
		return execution.Launch{}, nil, err
	}
	most, each, total := maxArgs, maxArg, maxArgsTotal
	if req.Options.GetInstance() != "" {
		most, each, total = maxInstanceArgs, maxInstanceArg, maxInstanceArgsTotal
	}
	if err := checkArgs("args", req.Args, most, each, total); err != nil {
		return execution.Launch{}, nil, err
	}
	if err := checkInstanceOptions(req.Options, ""); err != nil {
		return execution.Launch{}, nil, err
	}
	argv := append([]string{req.Program}, req.Args...)
	command := &skerryv1.Command{Argv: recordedArgv(argv)}
	l, err := s.launch(h, argv, req.Options, command)
	return l, command, err
}

// recordedArgv replaces the arguments beyond maxRecordedArgs with their number.
func recordedArgv(argv []string) []string {
	for i, size := 1, 0; i < len(argv); i++ {
		size += len(argv[i])
		if size > maxRecordedArgs {
			return append(slices.Clone(argv[:i]), fmt.Sprintf("[%d more arguments]", len(argv)-i))
		}
	}
	return argv
}

func checkArgs(field string, args []string, most, each, total int) error {
	if len(args) > most {
		return problem.Limit(field, fmt.Sprintf("%d arguments", most), "pass a file instead")
	}
	sum := 0
	for i, a := range args {
		at := fmt.Sprintf("%s[%d]", field, i)
		if len(a) > each {
			return problem.Limit(at, fmt.Sprintf("%d bytes an argument", each), "pass a file instead")
		}
		if err := noNUL(at, a); err != nil {
			return err
		}
		sum += len(a)
	}
	if sum > total {
		return problem.Limit(field, fmt.Sprintf("%d bytes together", total), "pass a file instead")
	}
	return nil
}

// launch checks the options that both calls share.
func (s *submitter) launch(h http.Header, argv []string, o *skerryv1.RunOptions, command *skerryv1.Command) (execution.Launch, error) {
	l := execution.Launch{Argv: argv, Env: o.GetEnv(), Stdin: o.GetStdin(), KillOnExit: o.GetKillOnExit()}
	l.WaitForReader = o.GetWaitForReader() && o.GetNodes() == 0 // nobody follows the log of a rank
	l.Detached = o.GetDetached()
	cwd, err := workspace.CleanPath("options.cwd", o.GetCwd())
	home := homeDefaults(h)
	network := cmp.Or(o.GetNetwork(), home.GetDefaultNetwork())
	if o.GetInstance() != "" { // it has its own paths and network
		cwd, network, err = o.Cwd, skerryv1.NetworkNone, nil
	}
	if err != nil {
		return l, err
	}
	l.Cwd, command.Cwd = cwd, cwd
	if err := checkKey("options.idempotencyKey", o.GetIdempotencyKey()); err != nil {
		return l, err
	}
	if err := checkNodes(o); err != nil {
		return l, err
	}
	if err := s.applyNetwork(h, network, o, &l, command); err != nil {
		return l, err
	}
	if err := s.applyNodes(h, o, &l, command); err != nil {
		return l, err
	}
	l.MayStartInstance = s.mayStartInstance(h)
	if len(l.Stdin) > maxStdin {
		return l, problem.Limit("options.stdin", fmt.Sprintf("%d bytes", maxStdin), "upload a file and read it")
	}
	if err := envRulesOf(o).check(l.Env); err != nil {
		return l, err
	}
	if err := recordVariables(o, command); err != nil {
		return l, err
	}
	command.StdinBytes, command.RequireTier, command.SkillsArtifact, command.Complete = uint32(len(l.Stdin)), o.GetRequireTier(), o.GetSkillsArtifact(), true
	if err := setInteractive(&l, o.GetInteractive()); err != nil {
		return l, err
	}
	if err := s.checkTier(o.GetRequireTier(), l.HostNetwork); err != nil {
		return l, err
	}
	if l.Image, err = s.image(h.Get(skerryv1.HeaderAgent), o.GetImage()); err != nil {
		return l, err
	}
	seconds := o.GetTimeoutS()
	if o.GetInstance() != "" {
		seconds = uint32(min(time.Duration(seconds), s.current().MaxTimeout/time.Second))
	}
	l.Timeout, err = s.timeout(seconds)
	if seconds == 0 && home != nil {
		l.Timeout = home.GetDefaultTimeout().AsDuration()
	}
	command.TimeoutS, command.Network, command.Image = uint32(l.Timeout/time.Second), l.Network, l.Image
	return l, err
}

func (s *submitter) image(agent, name string) (string, error) {
	if name != "" && s.images != nil && s.backend == sandbox.Bubblewrap {
		return name, s.images.Check(agent, name, "options.image")
	}
	if name == "" {
		return "", nil
	}
	if s.resolveImage == nil {
		return "", unsupported("options.image", "this runner has no images", "use another runner")
	}
	return s.resolveImage(name)
}

// checkTier treats the host's network, and denied sockets, as weaker than every tier that does not name them.
func (s *submitter) checkTier(want string, hostNetwork bool) error {
	base, accepted := netfallback.Split(want)
	have := netfallback.Of(s.tier, hostNetwork)
	met := want != "" && s.tierAtLeast(base)
	if want == "" || met && (netfallback.Accepts(accepted, have) || want == string(sandbox.TierNone)) {
		return nil
	}
	e := problem.New(connect.CodeFailedPrecondition, problem.TierUnavailable, "ask for less, or for another runner; skerry doctor shows how to raise the tier",
		"this runner's sandbox tier is %s, not at least %.64q", s.tier, want)
	if e.Field = "options.requireTier"; met && !hostNetwork {
		e.Message = fmt.Sprintf("the tier %s includes a network namespace, and %s", want, netfallback.Cause)
		e.Remedy = "require " + base + "+" + have + ", or use another runner"
	} else if met {
		e.Message = fmt.Sprintf("the tier %s includes a network namespace, and the policy gives the host's network", want)
		e.Remedy = "require " + base + execution.HostNetworkTier + ", or use another network policy"
	}
	return e
}

func (s *submitter) timeout(seconds uint32) (time.Duration, error) {
	if seconds == 0 {
		return s.current().DefaultTimeout, nil
	}
	d := time.Duration(seconds) * time.Second
	if d > s.current().MaxTimeout {
		return 0, problem.Limit("options.timeoutS", fmt.Sprintf("%d seconds", s.current().MaxTimeout/time.Second), "use a shorter time-out or split the work")
	}
	return d, nil
}

// wait reads a wait_ms field.
func wait(field string, ms *uint32, unset time.Duration) (time.Duration, error) {
	if ms == nil {
		return unset, nil
	}
	d := time.Duration(*ms) * time.Millisecond
	if d > MaxWait {
		return 0, problem.Limit(field, fmt.Sprintf("%d milliseconds", MaxWait.Milliseconds()), "").Suggest("wait again with %s", action.GetExecution)
	}
	return d, nil
}

// limited reads a limit field: 0 is the default.
func limited(field string, value uint32, unset, most int) (int, error) {
	switch {
	case value == 0:
		return unset, nil
	case int64(value) > int64(most):
		return 0, problem.Limit(field, fmt.Sprint(most), "ask for less and page")
	}
	return int(value), nil
}
