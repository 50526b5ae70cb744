package cli

import (
	"context"
	"fmt"
	"time"

	"connectrpc.com/connect"
	"github.com/spf13/cobra"

	"skerry.internal/client"
	"skerry.internal/cmd/skerry/internal/display"
	"skerry.internal/internal/base/pause"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

const followWaitMS = 30_000

func inboxCommand(a *app) *cobra.Command {
	var follow, keep bool
	req := &skerryv1.ReadInboxRequest{}
	c := &cobra.Command{
		Use: "inbox", Short: "Read notifications of finished executions, transfers and timers", Args: cobra.NoArgs,
		Long: "Read notifications of finished executions, transfers and timers. Printed entries are acknowledged and do not appear again,\n" +
			"unless you use --keep. With --json, each page is one line.",
		Example: "  skerry inbox\n  skerry inbox --follow\n  skerry inbox --keep --json",
		RunE: a.connected(func(cmd *cobra.Command, c *client.Client, _ []string) error {
			return readInbox(cmd.Context(), a, c, req, follow, keep)
		}),
	}
	c.Flags().BoolVarP(&follow, "follow", "f", false, "wait for new entries until interrupted")
	c.Flags().BoolVar(&keep, "keep", false, "leave the entries in the inbox")
	return c
}

func readInbox(ctx context.Context, a *app, c *client.Client, req *skerryv1.ReadInboxRequest, follow, keep bool) error {
	if keep && follow {
		return watchInbox(ctx, a, c)
	}
	var wait patience
	for {
		res, err := c.Inbox.ReadInbox(ctx, connect.NewRequest(req))
		if follow && wait.again(ctx, err) {
			continue // what was not printed is not acknowledged
		}
		if err != nil {
			return stopped(ctx, err)
		}
		wait.heard()
		page := res.Msg
		if len(page.Entries) > 0 || !follow {
			if err := printInbox(a, page, page.Entries, page.Dropped); err != nil {
				return err
			}
		}
		if keep {
			return nil
		}
		req.After, req.WaitMs = page.NextCursor, 0
		if page.More {
			continue
		}
		if !follow {
			// Acknowledges the last page; what has come meanwhile stays.
			_, err := c.Inbox.ReadInbox(ctx, connect.NewRequest(&skerryv1.ReadInboxRequest{After: req.After, Limit: 1}))
			return err
		}
		req.WaitMs = followWaitMS
	}
}

func watchInbox(ctx context.Context, a *app, c *client.Client) error {
	var wait patience
	for req := (&skerryv1.WatchInboxRequest{}); ; {
		if err := watchOnce(ctx, a, c, req, &wait); !wait.again(ctx, err) {
			return stopped(ctx, err)
		}
	}
}

// watchOnce prints what comes over one connection. req says where to go on.
func watchOnce(ctx context.Context, a *app, c *client.Client, req *skerryv1.WatchInboxRequest, wait *patience) error {
	stream, err := c.Inbox.WatchInbox(ctx, connect.NewRequest(req))
	if err != nil {
		return err
	}
	defer func() { _ = stream.Close() }()
	for stream.Receive() {
		wait.heard()
		page := stream.Msg()
		if len(page.Entries) == 0 {
			continue
		}
		if err := printInbox(a, page, page.Entries, page.Dropped); err != nil {
			return err
		}
		req.After = page.NextCursor
	}
	return stream.Err()
}

// patience lets who follows something go on over a restart of the coordinator.
type patience struct {
	answered bool      // ever: who never was fails at once
	failing  time.Time // since when; zero: it isn't
}

func (p *patience) heard() { p.answered, p.failing = true, time.Time{} }

// again waits a moment after a failure that may pass, for resumeFor at most. False:
// err stands, or is none.
func (p *patience) again(ctx context.Context, err error) bool {
	if err == nil || !p.answered || !client.Temporary(err) {
		return false
	}
	if p.failing.IsZero() {
		p.failing = time.Now()
	}
	if time.Since(p.failing) > resumeFor {
		return false
	}
	return pause.For(ctx, resumePause)
}

// stopped is no error when the user ended what would go on for ever.
func stopped(ctx context.Context, err error) error {
	if ctx.Err() != nil {
		return nil //nolint:nilerr // stopped by a signal
	}
	return err
}

func printInbox(a *app, page any, entries []*skerryv1.InboxEntry, dropped uint64) error {
	if a.json {
		return a.printJSON(page)
	}
	if dropped > 0 {
		_, _ = fmt.Fprintf(a.stderr, "skerry: %d unread entries have been dropped so far; the inbox holds 1000\n", dropped)
	}
	for _, e := range entries {
		line := fmt.Sprintf("%s  %s  %s  %s", display.Stamp(e.Time), e.Kind, e.Id, e.Text)
		if _, err := fmt.Fprintln(a.stdout, display.OneLine(line)); err != nil {
			return err
		}
	}
	return nil
}
