package mcp

import (
	"cmp"
	"context"
	"fmt"

	skerryv1 "skerry.internal/proto/skerry/v1"
)

var inboxTools = []tool{{
	name: "read_inbox", title: "Read the inbox", toolset: "inbox", permission: skerryv1.PermissionFiles, effect: idempotent,
	description: "Read due timers and finished executions, environment changes and transfers, oldest first. " +
		"Entries stay until you pass the result's cursor as after.",
	handler: typed(func(ctx context.Context, c Clients, a struct {
		After uint64 `json:"after,omitempty" jsonschema:"Cursor of the previous result. Deletes the entries up to it."`
		Wait  uint32 `json:"wait_ms,omitempty" max:"3600000" jsonschema:"Milliseconds to wait for an entry, within your client's timeout. Default: 0."`
		Limit uint32 `json:"limit,omitempty" min:"1" max:"200" jsonschema:"Maximum number of entries. Default: 50."`
	}) (*result, error) {
		read := func(_ *skerryv1.ReadInboxResponse, ms uint32) (*skerryv1.ReadInboxResponse, error) {
			return invoke(ctx, c.Inbox.ReadInbox, &skerryv1.ReadInboxRequest{After: a.After, WaitMs: ms, Limit: a.Limit})
		}
		page, err := waiting[*skerryv1.ReadInboxResponse]{given: &a.Wait, again: read, say: emptyInboxText}.run(ctx)
		if err != nil {
			return nil, err
		}
		text := inboxText(page)
		return message(page, text)
	}),
}}

// emptyInboxText is a progress message, or "" once there is something to read.
func emptyInboxText(r *skerryv1.ReadInboxResponse) string {
	if len(r.GetEntries()) > 0 || r.GetDropped() > 0 {
		return ""
	}
	return "the inbox is empty"
}

// inboxText ends a long page early, so that the cursor covers only what is shown.
func inboxText(r *skerryv1.ReadInboxResponse) string {
	var text string
	for i, e := range r.Entries {
		row := fmt.Sprintf("%s  %s  %s  %s\n", stamp(e.Time), e.Kind, cmp.Or(e.Id, "-"), pathText(e.Text))
		if i > 0 && len(text)+len(row) > maxText/2 {
			r.Entries, r.NextCursor, r.More = r.Entries[:i], r.Entries[i-1].Seq, true
			break
		}
		text += row
	}
	head := fmt.Sprintf("%d entries; continue with after %d", len(r.Entries), r.NextCursor)
	if r.More {
		head += "; more are waiting"
	}
	if r.Dropped > 0 {
		head += fmt.Sprintf("; %d were dropped unread because the inbox was full", r.Dropped)
	}
	return head + "\n" + text
}
