package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"connectrpc.com/connect"
	"github.com/spf13/cobra"
	"google.golang.org/protobuf/types/known/timestamppb"

	"skerry.internal/client"
	"skerry.internal/cmd/skerry/internal/display"
	"skerry.internal/internal/format/units"
	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
	"skerry.internal/proto/skerry/v1/skerryv1connect"
)

func audits(c *client.Client) skerryv1connect.AuditServiceClient {
	return skerryv1connect.NewAuditServiceClient(c.Connection())
}

func auditCommand(a *app) *cobra.Command {
	req := &skerryv1.ListAuditRecordsRequest{}
	c := &cobra.Command{
		Use: "audit", Short: "Show who did what, newest first", Args: cobra.NoArgs,
		Example: "  skerry audit --since 24h --result refused\n  skerry audit --agent alice --action RunShell",
	}
	parseTimes := auditFilters(c, req)
	c.Flags().Uint32Var(&req.Limit, "limit", 0, "number of records, at most 1000 (default 50)")
	pageFlag(c, &req.PageToken)
	c.RunE = a.connected(func(cmd *cobra.Command, c *client.Client, _ []string) error {
		if err := parseTimes(); err != nil {
			return err
		}
		return call(cmd, a, audits(c).ListAuditRecords, req, func(res *skerryv1.ListAuditRecordsResponse) error {
			if err := withoutCoordinators(res.UnreachableCoordinators); err != nil {
				a.fail(err)
			}
			return a.page(auditRows(res.Records), res.NextPageToken)
		})
	})
	c.AddCommand(auditExport(a), auditVerify(a))
	return c
}

// auditFilters adds the flags. Its result puts the times into req.
func auditFilters(c *cobra.Command, req *skerryv1.ListAuditRecordsRequest) func() error {
	flags := c.Flags()
	since := flags.String("since", "", "earliest time: an age such as 24h, a local date or time, or RFC 3339")
	until := flags.String("until", "", "only records before this time, written like --since")
	flags.StringVar(&req.Agent, "agent", "", "only this caller")
	flags.StringVar(&req.Action, "action", "", "only this RPC, such as CreateToken")
	flags.StringVar(&req.Result, "result", "", "only ok, refused, failed or started")
	choices(c, "result", "ok", "refused", "failed", "started")
	return func() (err error) {
		if req.Since, err = pastTime("since", *since); err == nil {
			req.Until, err = pastTime("until", *until)
		}
		return err
	}
}

func pastTime(field, text string) (*timestamppb.Timestamp, error) {
	if text == "" {
		return nil, nil
	}
	for _, layout := range []string{time.RFC3339, time.DateTime, "2006-01-02 15:04", time.DateOnly} {
		if t, err := time.ParseInLocation(layout, text, time.Local); err == nil {
			return timestamppb.New(t), nil
		}
	}
	age, err := units.ParseDuration(text)
	if err != nil {
		return nil, problem.Invalid(field, "use an age such as 24h, or a date such as 2026-03-01", "%.64q is not a time", text)
	}
	return timestamppb.New(time.Now().Add(-age)), nil
}

func auditRows(records []*skerryv1.AuditRecord) [][]string {
	rows := [][]string{{"TIME", "AGENT", "FROM", "VIA", "ACTION", "RESULT", "DETAILS"}}
	for _, r := range records {
		var details []string
		for _, key := range slices.Sorted(maps.Keys(r.Details)) {
			details = append(details, fmt.Sprintf("%s=%s", key, quoteIfNeeded(r.Details[key])))
		}
		if r.Command != "" {
			details = append(details, "command="+quoteIfNeeded(clip(r.Command)))
		}
		if why := cmp.Or(r.Message, r.Reason); why != "" {
			details = append(details, "("+why+")")
		}
		rows = append(rows, []string{display.Stamp(r.Time), display.OrDash(r.Agent), display.OrDash(r.Address),
			display.OrDash(strings.TrimSuffix(r.Via+":"+r.Tool, ":")), r.Action, r.Result, strings.Join(details, " ")})
	}
	return rows
}

// quoteIfNeeded keeps a value from looking like further details.
func quoteIfNeeded(value string) string {
	if strings.ContainsAny(value, ` "=(`) {
		return fmt.Sprintf("%q", value)
	}
	return value
}

func withoutCoordinators(names []string) error {
	if len(names) == 0 {
		return nil
	}
	return fmt.Errorf("the logs of these coordinators are missing because they did not respond: %s", strings.Join(names, ", "))
}

func auditExport(a *app) *cobra.Command {
	req := &skerryv1.ListAuditRecordsRequest{Limit: 1000}
	c := &cobra.Command{
		Use: "export", Short: "Print all matching records as JSON Lines", Args: cobra.NoArgs,
		Long:    "Print all matching records as JSON Lines, newest first. The command fails if a coordinator does not respond, after it has printed the others' records.",
		Example: "  skerry audit export --since 2026-03-01 --until 2026-04-01 > march.jsonl",
	}
	parseTimes := auditFilters(c, req)
	c.RunE = a.connected(func(cmd *cobra.Command, c *client.Client, _ []string) error {
		if err := parseTimes(); err != nil {
			return err
		}
		return exportAudit(cmd.Context(), a, c, req)
	})
	return c
}

func exportAudit(ctx context.Context, a *app, c *client.Client, req *skerryv1.ListAuditRecordsRequest) error {
	var missing []string
	for {
		res, err := audits(c).ListAuditRecords(ctx, connect.NewRequest(req))
		if err != nil {
			return err
		}
		for _, r := range res.Msg.Records {
			if err := a.printJSON(r); err != nil {
				return err
			}
		}
		missing = append(missing, res.Msg.UnreachableCoordinators...)
		if req.PageToken = res.Msg.NextPageToken; req.PageToken == "" {
			slices.Sort(missing)
			return withoutCoordinators(slices.Compact(missing))
		}
	}
}

func auditVerify(a *app) *cobra.Command {
	req := &skerryv1.VerifyAuditRequest{}
	c := &cobra.Command{
		Use: "verify", Short: "Check the hash chains of the audit logs", Args: cobra.NoArgs,
		Long: "Check the hash chains of the audit logs, and exit with 1 unless all are intact.\n" +
			"Somebody who can write a coordinator's files can rebuild its chain. To detect that, keep the anchors on another host and pass them later.",
		Example: "  skerry audit verify\n  skerry audit verify --anchor coordinator-1/calls:1042:9f2c...",
		RunE: a.connected(func(cmd *cobra.Command, c *client.Client, _ []string) error {
			res, err := audits(c).VerifyAudit(cmd.Context(), connect.NewRequest(req))
			if err != nil {
				return err
			}
			err = a.print(res.Msg, func() error { return showVerification(a, res.Msg) })
			if err != nil || res.Msg.Intact {
				return err
			}
			return &exitError{1, cmp.Or(withoutCoordinators(res.Msg.UnreachableCoordinators), errors.New("an audit log was changed or damaged"))}
		}),
	}
	c.Flags().StringArrayVar(&req.Anchors, "anchor", nil, "anchor from an earlier verification that the log must still contain (repeatable)")
	return c
}

func showVerification(a *app, res *skerryv1.VerifyAuditResponse) error {
	rows, problems := [][]string{{"COORDINATOR", "LOG", "RECORDS", "STATE", "ANCHOR"}}, ""
	for _, log := range res.Logs {
		state := "intact"
		for _, p := range log.Problems {
			state, problems = "damaged", problems+display.OneLine(log.Coordinator+"/"+log.Log+": "+p)+"\n"
		}
		rows = append(rows, []string{log.Coordinator, log.Log, fmt.Sprint(log.Records), state, display.OrDash(log.Anchor)})
	}
	return errors.Join(a.table(rows), a.printf("%s", problems))
}
