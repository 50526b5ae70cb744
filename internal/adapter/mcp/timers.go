package mcp

import (
	"context"
	"fmt"

	skerryv1 "skerry.internal/proto/skerry/v1"
)

const (
	// listedTimers and listedMessage bound a list, which may have 1000 long ones.
	listedTimers  = 100
	listedMessage = 200
)

var timerTools = []tool{{
	name: "timer_create", title: "Set a reminder", toolset: "timers", permission: skerryv1.PermissionFiles, effect: destructive,
	description: "Schedule a one-time message to your inbox. Set exactly one of after_ms and at.",
	handler: typed(func(ctx context.Context, c Clients, a struct {
		After     uint64 `json:"after_ms,omitempty" min:"1" max:"31622400000" jsonschema:"Delay in milliseconds."`
		At        string `json:"at,omitempty" jsonschema:"Time with zone, such as 2030-01-31T08:00:00+01:00, at most 366 days ahead."`
		Message   string `json:"message" max:"4000" jsonschema:"Reminder text, at most 4000 characters."`
		Execution string `json:"execution_id,omitempty" jsonschema:"One of your unfinished executions. The timer is cancelled when it finishes."`
	}) (*result, error) {
		res, err := invoke(ctx, c.Timers.CreateTimer, &skerryv1.CreateTimerRequest{AfterMs: a.After, At: a.At, Message: a.Message, ExecutionId: a.Execution})
		if err != nil {
			return nil, err
		}
		return message(res.Timer, "set: "+timerText(res.Timer))
	}),
}, {
	name: "timer_list", title: "List reminders", toolset: "timers", permission: skerryv1.PermissionFiles, effect: readOnly,
	description: "List your pending timers, earliest first.",
	handler: typed(func(ctx context.Context, c Clients, _ struct{}) (*result, error) {
		return forward(ctx, c.Timers.ListTimers, &skerryv1.ListTimersRequest{}, func(r *skerryv1.ListTimersResponse) string {
			head := truncate(&r.Timers, listedTimers, "pending timers")
			return head + rows(r.Timers, func(t *skerryv1.Timer) string {
				t.Message = clipText(t.Message, listedMessage)
				return timerText(t) + "\n"
			})
		})
	}),
}, {
	name: "timer_cancel", title: "Cancel a reminder", toolset: "timers", permission: skerryv1.PermissionFiles, effect: idempotent,
	description: "Cancel a pending timer. Returns NOT_FOUND if it has already fired or been cancelled.",
	handler: typed(func(ctx context.Context, c Clients, a struct {
		ID string `json:"timer_id" jsonschema:"Timer to cancel."`
	}) (*result, error) {
		res, err := invoke(ctx, c.Timers.CancelTimer, &skerryv1.CancelTimerRequest{TimerId: a.ID})
		if err != nil {
			return nil, err
		}
		return message(res.Timer, "cancelled: "+timerText(res.Timer))
	}),
}}

// timerText is a timer on one line.
func timerText(t *skerryv1.Timer) string {
	out := fmt.Sprintf("%s  due %s", t.Id, stamp(t.Due))
	if t.ExecutionId != "" {
		out += "  until " + t.ExecutionId + " ends"
	}
	return out + "  " + pathText(clipText(t.Message, listedMessage))
}
