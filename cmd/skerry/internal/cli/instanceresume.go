package cli

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"connectrpc.com/connect"
	"github.com/spf13/cobra"

	"skerry.internal/client"
	"skerry.internal/cmd/skerry/internal/display"
	"skerry.internal/internal/adapter/instanceio"
	"skerry.internal/internal/base/pause"
	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

func instanceResume(a *app) *cobra.Command {
	req, w := &skerryv1.ResumeInstanceRequest{}, &startWait{app: a}
	var name string
	c := &cobra.Command{
		Use: "resume [ID]", SuggestFor: []string{"unpause"}, Short: "Continue a paused instance, or start a stopped one with its files",
		Example: "  skerry instance resume in_01... --timeout 1h\n  skerry instance resume --group run42 --wait-healthy",
		Args: func(_ *cobra.Command, args []string) error {
			if len(args) > 1 || (len(args) == 0) == (name == "") {
				return errors.New("give either one ID or --group")
			}
			return nil
		},
		RunE: a.connected(func(cmd *cobra.Command, c *client.Client, args []string) error {
			if name != "" {
				a.ifInterrupted("members of %s may still be starting; see: skerry instance list --group %[1]s", name)
				return resumeGroup(cmd.Context(), w, c, name, req.TimeoutS)
			}
			req.InstanceId = args[0]
			a.ifInterrupted("instance %s may still be starting; see: skerry instance show %[1]s", args[0])
			res, err := instanceio.StopIfOutdated(cmd.Context(), c.Instances, req.InstanceId, func() (*connect.Response[skerryv1.ResumeInstanceResponse], error) {
				res, err := w.resume(cmd.Context(), c, req)
				if problem.Of(err).GetReason() == problem.InstanceOutdated {
					_, _ = fmt.Fprintln(a.stderr, "skerry: restarting the instance with the current revision of its environment")
				}
				return res, err
			})
			if err != nil {
				return err
			}
			if res.Msg.Instance, err = w.await(cmd.Context(), c, res.Msg.Instance); err != nil {
				return err
			}
			return a.print(res.Msg, func() error { return a.printExpiry(res.Msg.Instance) })
		}),
	}
	c.Flags().Var(nonEmpty{&name}, "group", "resume the members of this group, oldest first")
	c.Flags().BoolVar(&req.LatestEnvironment, "latest-environment", false, "switch to the current revision of its environment; a running instance restarts, which ends its processes")
	c.MarkFlagsMutuallyExclusive("group", "latest-environment")
	w.healthyFlag(c)
	secondsFlag(c, &req.TimeoutS, "stop after this time (default: unchanged if paused, else the instance's timeout)")
	return c
}

// resume repeats the call while the instance's pool has no pilot.
func (w *startWait) resume(ctx context.Context, c *client.Client, req *skerryv1.ResumeInstanceRequest) (*connect.Response[skerryv1.ResumeInstanceResponse], error) {
	for {
		res, err := c.Instances.ResumeInstance(ctx, connect.NewRequest(req))
		if problem.Of(err).GetReason() != problem.WaitingForPilot {
			return res, err
		}
		if w.report(strings.TrimSuffix(display.Message(err), "; "+problem.Of(err).GetRemedy())); !pause.For(ctx, time.Second) {
			return nil, err
		}
	}
}

// resumeGroup begins with the oldest member, so an instance runs before those that join it. It waits
// for health last, because a check may need a later member. It continues after a failure.
func resumeGroup(ctx context.Context, w *startWait, c *client.Client, name string, timeoutS uint32) error {
	var failures []error
	ids, err := instanceio.Matching(ctx, c.Instances, &skerryv1.ListInstancesRequest{Group: name})
	if err != nil {
		failures = append(failures, err)
	} else if len(ids) == 0 {
		return fmt.Errorf("--group: %q has no members; see: skerry instance list", name)
	}
	var begun []*skerryv1.Instance
	for _, id := range slices.Backward(ids) {
		res, err := w.resume(ctx, c, &skerryv1.ResumeInstanceRequest{InstanceId: id, TimeoutS: timeoutS})
		if err != nil {
			failures = append(failures, fmt.Errorf("%s: %w", id, err))
			continue
		}
		_, _ = instanceio.Await(ctx, c.Instances, res.Msg.Instance, w.report) // the second wait reports a failure
		begun = append(begun, res.Msg.Instance)
	}
	done, text := []string{}, ""
	for _, in := range begun {
		if _, err := w.await(ctx, c, in); err != nil {
			failures = append(failures, err)
		} else {
			done, text = append(done, in.Id), text+"resumed "+in.Id+"\n"
		}
	}
	return errors.Join(w.app.report(map[string][]string{"resumed": done}, "%s", text), w.app.failAll(failures))
}
