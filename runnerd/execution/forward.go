package execution

import (
	"context"
	"iter"
	"time"

	"google.golang.org/protobuf/proto"

	"skerry.internal/proto/ids"
	skerryv1 "skerry.internal/proto/skerry/v1"
	"skerry.internal/sandbox/supervisor"
)

// SetNumber sets the runner's number, which goes into every new id.
func (e *Engine) SetNumber(n uint32) { e.Runtime.IDs.SetNumber(n) }

// NewID makes an id that carries the runner's number and sorts behind all earlier ones.
func (e *Engine) NewID(kind ids.Kind) string { return e.Runtime.IDs.Next(kind) }

// Get calls [Queries.Get].
func (e *Engine) Get(ctx context.Context, agent, id string) (*skerryv1.Execution, error) {
	return e.Queries.Get(ctx, agent, id)
}

// Await calls [Queries.Await].
func (e *Engine) Await(ctx context.Context, agent, id string, d time.Duration) (*skerryv1.Execution, error) {
	return e.Queries.Await(ctx, agent, id, d)
}

// AwaitEnd calls [Queries.AwaitEnd].
func (e *Engine) AwaitEnd(ctx context.Context, agent, id string) (*skerryv1.Execution, error) {
	return e.Queries.AwaitEnd(ctx, agent, id)
}

// List calls [Queries.List].
func (e *Engine) List(ctx context.Context, agent, state, before string, limit int) ([]*skerryv1.Execution, error) {
	return e.Queries.List(ctx, agent, state, before, limit)
}

// Everybody calls [Queries.Everybody].
func (e *Engine) Everybody(state, before string, limit int) []*skerryv1.Execution {
	return e.Queries.Everybody(state, before, limit)
}

// Jobs calls [Queries.Jobs].
func (e *Engine) Jobs(ctx context.Context, agent, before string, limit int) ([]*skerryv1.Execution, error) {
	return e.Queries.Jobs(ctx, agent, before, limit)
}

// Owner calls [Queries.Owner].
func (e *Engine) Owner(ctx context.Context, id string) (agent, workspace string, err error) {
	return e.Queries.Owner(ctx, id)
}

// Oldest calls [Queries.Oldest].
func (e *Engine) Oldest(agent string) (age time.Duration, busy bool) { return e.Queries.Oldest(agent) }

// Recorded calls [Queries.Recorded].
func (e *Engine) Recorded(ctx context.Context, agent string, match func(*skerryv1.Execution) bool) (ids []string, err error) {
	return e.Queries.Recorded(ctx, agent, match)
}

// Known calls [Queries.Known].
func (e *Engine) Known(ctx context.Context, record *skerryv1.Execution, req proto.Message) (string, error) {
	return e.Queries.Known(ctx, record, req)
}

// Live calls [Queries.Live].
func (e *Engine) Live(id string) bool { return e.Queries.Live(id) }

// Uses calls [Queries.Uses].
func (e *Engine) Uses(revision string) bool { return e.Queries.Uses(revision) }

// Load calls [Queries.Load].
func (e *Engine) Load() (running, queued int) { return e.Queries.Load() }

// WatchEnds calls [Queries.WatchEnds].
func (e *Engine) WatchEnds(ctx context.Context, log string, after uint64, send func(log string, ends []*skerryv1.ExecutionEnd) error) error {
	return e.Queries.WatchEnds(ctx, log, after, send)
}

// ReportUsage calls [Queries.ReportUsage].
func (e *Engine) ReportUsage(ctx context.Context, from *skerryv1.UsageCursor) (*skerryv1.ReportUsageResponse, error) {
	return e.Queries.ReportUsage(ctx, from)
}

// ReadLog calls [Logs.Read].
func (e *Engine) ReadLog(r *skerryv1.Execution, cursor uint64, size int) (supervisor.LogPage, error) {
	return e.Logs.Read(r, cursor, size)
}

// LogBytes calls [Logs.Bytes].
func (e *Engine) LogBytes(ctx context.Context, r *skerryv1.Execution) (uint64, error) {
	return e.Logs.Bytes(ctx, r)
}

// FollowLog calls [Logs.Follow].
func (e *Engine) FollowLog(ctx context.Context, id string, cursor uint64) iter.Seq2[supervisor.LogPage, error] {
	return e.Logs.Follow(ctx, id, cursor)
}

// WriteInput calls [Interaction.WriteInput].
func (e *Engine) WriteInput(ctx context.Context, agent, id string, c supervisor.InputChunk) (supervisor.InputState, error) {
	return e.Interaction.WriteInput(ctx, agent, id, c)
}

// ResizeTerminal calls [Interaction.ResizeTerminal].
func (e *Engine) ResizeTerminal(ctx context.Context, agent, id string, w supervisor.WindowSize) error {
	return e.Interaction.ResizeTerminal(ctx, agent, id, w)
}

// Connect calls [Interaction.Connect].
func (e *Engine) Connect(ctx context.Context, agent, id string, port uint16) (*Forward, error) {
	return e.Interaction.Connect(ctx, agent, id, port)
}

// Hold calls [HeldRecords.Hold].
func (e *Engine) Hold(ctx context.Context, record *skerryv1.Execution, req *skerryv1.HoldExecutionRequest, identity proto.Message) (id string, known bool, err error) {
	return e.Held.Hold(ctx, record, req, identity)
}

// EndHeld calls [HeldRecords.End].
func (e *Engine) EndHeld(ctx context.Context, id, state string, verdict *skerryv1.Verdict) error {
	return e.Held.End(ctx, id, state, verdict)
}

// Export calls [HeldRecords.Export].
func (e *Engine) Export(ctx context.Context, agent, id string, send func(*skerryv1.ExecutionPart) error) error {
	return e.Held.Export(ctx, agent, id, send)
}

// Import calls [HeldRecords.Import].
func (e *Engine) Import(ctx context.Context, r *skerryv1.Execution, parts iter.Seq2[*skerryv1.ExecutionPart, error]) error {
	return e.Held.Import(ctx, r, parts)
}

// Files calls [Retention.Files].
func (e *Engine) Files(ids []string) (paths []string, err error) { return e.Retention.Files(ids) }

// Erase calls [Retention.Erase].
func (e *Engine) Erase(ctx context.Context, agent string, ids []string) error {
	return e.Retention.Erase(ctx, agent, ids)
}
