package cli

import (
	"errors"
	"time"

	"github.com/spf13/cobra"

	"skerry.internal/client"
	"skerry.internal/cmd/skerry/internal/display"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

func timerCommand(a *app) *cobra.Command {
	c := &cobra.Command{Use: "timer", Short: "Manage reminders, which are delivered to the inbox", Example: "  skerry timer create --after 20m 'look at the training'"}
	return group(c, timerCreate(a), timerList(a), timerCancel(a))
}

func timerCreate(a *app) *cobra.Command {
	req := &skerryv1.CreateTimerRequest{}
	var after time.Duration
	c := &cobra.Command{
		Use: "create MESSAGE", Short: "Set a reminder", Args: cobra.ExactArgs(1),
		Example: "  skerry timer create --after 20m 'look at the training'\n  skerry timer create --at 2030-01-31T08:00:00+01:00 --execution ex_01... 'still running?'",
		RunE: a.connected(func(cmd *cobra.Command, c *client.Client, args []string) error {
			if after < 0 || (after > 0 && after < time.Millisecond) {
				return errors.New("after: must be at least 1ms")
			}
			req.Message, req.AfterMs = args[0], uint64(after/time.Millisecond)
			return call(cmd, a, c.Timers.CreateTimer, req, func(res *skerryv1.CreateTimerResponse) error {
				return a.printf("%s due %s\n", res.Timer.Id, display.Stamp(res.Timer.Due))
			})
		}),
	}
	c.Flags().DurationVar(&after, "after", 0, "delay until the reminder is due")
	c.Flags().StringVar(&req.At, "at", "", "due time in RFC 3339 format, such as 2030-01-31T08:00:00+01:00")
	c.Flags().StringVar(&req.ExecutionId, "execution", "", "cancel the reminder when this execution ends")
	return c
}

func timerList(a *app) *cobra.Command {
	return &cobra.Command{
		Use: "list", Short: "List pending reminders, earliest first", Example: "  skerry timer list", Args: cobra.NoArgs,
		RunE: a.connected(func(cmd *cobra.Command, c *client.Client, _ []string) error {
			return call(cmd, a, c.Timers.ListTimers, &skerryv1.ListTimersRequest{}, func(res *skerryv1.ListTimersResponse) error {
				rows := [][]string{{"ID", "DUE", "EXECUTION", "MESSAGE"}}
				for _, t := range res.Timers {
					rows = append(rows, []string{t.Id, display.Stamp(t.Due), display.OrDash(t.ExecutionId), t.Message})
				}
				return a.table(rows)
			})
		}),
	}
}

func timerCancel(a *app) *cobra.Command {
	return &cobra.Command{
		Use: "cancel ID", Short: "Cancel a pending reminder", Example: "  skerry timer cancel tm_01...", Args: cobra.ExactArgs(1),
		RunE: a.connected(func(cmd *cobra.Command, c *client.Client, args []string) error {
			return call(cmd, a, c.Timers.CancelTimer, &skerryv1.CancelTimerRequest{TimerId: args[0]}, func(res *skerryv1.CancelTimerResponse) error {
				return a.printf("%s cancelled\n", res.Timer.Id)
			})
		}),
	}
}
