package cli

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"connectrpc.com/connect"
	"github.com/spf13/cobra"

	"skerry.internal/client"
	"skerry.internal/cmd/skerry/internal/display"
	"skerry.internal/internal/adapter/instanceio"
	"skerry.internal/internal/api/instancerecord"
	"skerry.internal/internal/api/outcome"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

func instanceCommand(a *app) *cobra.Command {
	c := &cobra.Command{Use: "instance", Short: "Manage long-lived sandboxes with their own root file system",
		Example: "  id=$(skerry instance start --image registry.example/debian:12 --timeout 2h)\n  skerry sh --instance $id 'cat /etc/os-release'\n  skerry instance delete $id"}
	group(c, instanceStart(a), instanceList(a), instanceHistory(a), instanceShow(a), instanceRenew(a), instanceNetwork(a), instancePause(a), instanceResume(a),
		instanceSnapshot(a), instanceFork(a), instanceStop(a), instanceDelete(a), instanceCopy(a), instanceLs(a), instanceLogs(a), instanceWait(a), instanceSignal(a))
	unknown := c.RunE
	c.RunE = func(cmd *cobra.Command, args []string) error {
		if slices.Contains([]string{"exec", "run", "sh", "shell"}, optional(args, 0)) {
			return fmt.Errorf("unknown command %q; to run a command in an instance, use: skerry sh --instance ID COMMAND", args[0])
		}
		return unknown(cmd, args)
	}
	return c
}

// pairsFlag adds a repeatable flag of KEY=VALUE pairs. Values may contain commas.
func pairsFlag(c *cobra.Command, into *map[string]string, name, usage string) {
	c.Flags().Var(pairs{into}, name, usage+", as KEY=VALUE (repeatable)")
}

type pairs struct{ into *map[string]string }

// Type implements pflag.Value.
func (pairs) Type() string { return "stringArray" }

// String implements pflag.Value.
func (p pairs) String() string { return pairsText(*p.into) }

// Set implements pflag.Value.
func (p pairs) Set(text string) error {
	key, value, ok := strings.Cut(text, "=")
	if !ok || key == "" {
		return errors.New("must be KEY=VALUE")
	}
	if *p.into == nil {
		*p.into = map[string]string{}
	}
	(*p.into)[key] = value
	return nil
}

func pairsText(m map[string]string) string {
	var all []string
	for _, key := range slices.Sorted(maps.Keys(m)) {
		all = append(all, key+"="+m[key])
	}
	return strings.Join(all, ",")
}

func instanceShow(a *app) *cobra.Command {
	return &cobra.Command{
		Use: "show ID", Short: "Show one instance", Example: "  skerry instance show in_01...", Args: cobra.ExactArgs(1),
		RunE: a.connected(func(cmd *cobra.Command, c *client.Client, args []string) error {
			return call(cmd, a, c.Instances.GetInstance, &skerryv1.GetInstanceRequest{InstanceId: args[0]}, func(res *skerryv1.GetInstanceResponse) error {
				return a.table(instanceRows(res.Instance, mainCommandText(cmd.Context(), c, res.Instance)))
			})
		}),
	}
}

// mainCommandText prefers the execution's command, which includes the image's part.
func mainCommandText(ctx context.Context, c *client.Client, in *skerryv1.Instance) string {
	argv := slices.Concat(in.GetSpec().GetMain().GetEntrypoint(), in.GetSpec().GetMain().GetCmd())
	if in.MainExecution != "" {
		res, err := c.Executions.GetExecution(ctx, connect.NewRequest(&skerryv1.GetExecutionRequest{ExecutionId: in.MainExecution}))
		if err == nil && len(res.Msg.Execution.GetCommand().GetArgv()) > 0 {
			argv = res.Msg.Execution.Command.Argv
		}
	}
	for i, arg := range argv {
		if arg == "" || strings.ContainsAny(arg, " \t\n\"'") {
			argv[i] = strconv.Quote(arg)
		}
	}
	return display.OneLine(strings.Join(argv, " "))
}

// instanceRows leaves out empty values, and the values of variables, which may be secret.
func instanceRows(in *skerryv1.Instance, command string) [][]string {
	s, cpus := in.GetSpec(), ""
	if s.GetCpus() > 0 {
		cpus = fmt.Sprint(s.GetCpus())
	}
	withInit := ""
	if s.GetInit() {
		withInit = "yes"
	}
	return slices.DeleteFunc([][]string{
		{"id", in.Id}, {"name", instancerecord.Name(in)}, {"state", in.State}, {"detail", in.Detail},
		{"ended by", endText(in.EndOwner, in.EndCause)}, {"fault", instancerecord.FaultText(in.Fault)}, {"agent", in.Agent}, {"runner", in.Runner},
		{"image", instancerecord.Image(in)}, {"image id", in.ImageId}, {"root mode", in.RootMode}, {"layer", in.Layer}, {"user", in.User}, {"workdir", in.Workdir},
		{"labels", pairsText(s.GetLabels())}, {"variables", strings.Join(slices.Sorted(maps.Keys(s.GetEnv())), ",")}, {"network", networkText(s)},
		{"network fallback", in.NetworkFallback}, {"proxy only", in.ProxyOnly}, {"group", s.GetGroup()}, {"aliases", strings.Join(s.GetAliases(), ",")}, {"host name", in.Hostname}, {"address", in.Address},
		{"hosts", strings.Join(s.GetHosts(), ",")}, {"joined", s.GetJoin()}, {"scratch", strings.Join(s.GetScratch(), ",")}, {"mounts", mountFlag{s}.String()},
		{"command", command}, {"init", withInit}, {"main process", in.MainExecution}, {"exit code", instanceio.ExitText(in)}, {"health", instanceio.Health(in)}, {"last check", lastCheckText(in.Health)},
		{"workspace", in.Workspace}, {"environment", s.GetEnvironmentId()}, {"volumes", strings.Join(s.GetVolumes(), ",")},
		{"cpus", cpus}, {"memory", s.GetMemory()}, {"shm", s.GetShm()}, {"disk limit", s.GetDisk()}, {"disk used", display.Size(in.DiskBytes)},
		{"suspected", outcome.Suspicions(in.Suspicions)}, {"emulated", instancerecord.EmulationText(in)},
		{"not enforced", strings.Join(instancerecord.Unenforced(in), "; ")},
		{"start took", instancerecord.StartText(in.StartTimes)}, {"image wait", imageWaitText(in.ImageWaitMs)},
		{"created", display.Stamp(in.Created)}, {"started", display.Stamp(in.Started)}, {"stopped", display.Stamp(in.Stopped)}, {instanceio.ExpiryLabel(in), display.Stamp(in.Expires)},
	}, func(row []string) bool { return row[1] == "" || row[1] == "-" })
}

func instanceStop(a *app) *cobra.Command {
	var reason, signal string
	var timeout *uint32
	c := &cobra.Command{Use: "stop [ID...]", Short: "End the processes of instances and keep their files", Example: "  skerry instance stop in_01...\n  skerry instance stop --label run=7"}
	c.Flags().StringVar(&reason, "reason", "", "reason to record")
	c.Flags().StringVar(&signal, "signal", "", "signal to send to the main process first (default: its stop signal)")
	c.Flags().Var(wholeUnits{time.Second, func(n uint32) { timeout = &n }}, "timeout", "time from that signal to SIGKILL (default: its stop timeout)")
	return forInstances(a, c, "stopped", func(ctx context.Context, c *client.Client, id string) error {
		_, err := c.Instances.StopInstance(ctx, connect.NewRequest(&skerryv1.StopInstanceRequest{InstanceId: id, Reason: reason, Signal: signal, TimeoutS: timeout}))
		return err
	})
}

func instanceDelete(a *app) *cobra.Command {
	c := &cobra.Command{Use: "delete [ID...]", SuggestFor: []string{"rm"}, Short: "Stop instances and remove their files", Example: "  skerry instance delete in_01...\n  skerry instance delete --label run=7\n  skerry instance delete --group run42"}
	return forInstances(a, c, "deleted", func(ctx context.Context, c *client.Client, id string) error {
		_, err := c.Instances.DeleteInstance(ctx, connect.NewRequest(&skerryv1.DeleteInstanceRequest{InstanceId: id}))
		return err
	})
}

// forInstances makes c act on the instances that its arguments, or --label and --group, select. It
// continues after a failure.
func forInstances(a *app, c *cobra.Command, verb string, act func(context.Context, *client.Client, string) error) *cobra.Command {
	filter := &skerryv1.ListInstancesRequest{}
	c.Flags().Var(nonEmpty{&filter.Group}, "group", "select the members of this group")
	pairsFlag(c, &filter.Labels, "label", "select the instances that have this label")
	c.Args = func(_ *cobra.Command, args []string) error {
		if (len(args) == 0) == (selectionText(filter) == "") {
			return errors.New("give either IDs or --label or --group")
		}
		return nil
	}
	c.RunE = a.connected(func(cmd *cobra.Command, c *client.Client, ids []string) error {
		var failures []error
		if len(ids) == 0 {
			var err error
			if ids, err = instanceio.Matching(cmd.Context(), c.Instances, filter); err != nil {
				failures = append(failures, err)
			} else if len(ids) == 0 {
				_, _ = fmt.Fprintf(a.stderr, "skerry: no instance matches %s\n", display.OneLine(selectionText(filter)))
			}
		}
		done, text := []string{}, ""
		for i, err := range concurrently(ids, func(id string) error { return act(cmd.Context(), c, id) }) {
			if err != nil {
				a.ifInterrupted("the request for instance %s may still take effect; see: skerry instance show %[1]s", ids[i])
				failures = append(failures, a.explainInterrupt(cmd.Context(), fmt.Errorf("%s: %w", ids[i], err)))
			} else {
				done, text = append(done, ids[i]), text+verb+" "+ids[i]+"\n"
			}
		}
		return errors.Join(a.report(map[string][]string{verb: done}, "%s", text), a.failAll(failures))
	})
	return c
}

func selectionText(filter *skerryv1.ListInstancesRequest) string {
	var flags []string
	if len(filter.Labels) > 0 {
		flags = append(flags, "--label", pairsText(filter.Labels))
	}
	if filter.Group != "" {
		flags = append(flags, "--group", filter.Group)
	}
	return strings.Join(flags, " ")
}

// concurrently returns each item's result, in order.
func concurrently(items []string, act func(string) error) []error {
	errs, slots := make([]error, len(items)), make(chan struct{}, 8)
	var all sync.WaitGroup
	for i, item := range items {
		slots <- struct{}{}
		all.Go(func() {
			errs[i] = act(item)
			<-slots
		})
	}
	all.Wait()
	return errs
}
