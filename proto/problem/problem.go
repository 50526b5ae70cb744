// Package problem is the error of the API: a code, a stable reason, the field
// or limit at fault and what to do. Domain code returns *Error; the one place
// that maps it to the wire is Connect.
package problem

import (
	"context"
	"errors"
	"fmt"

	"connectrpc.com/connect"

	skerryv1 "skerry.internal/proto/skerry/v1"
)

// Reasons. Clients switch on them, so they never change. docs/reference/errors.md is
// generated from their comments, which have the form "Name (code): Meaning. Remedy: Action."
const (
	// InvalidArgument (invalid_argument): A request field has an invalid value. Remedy: Correct the value that `field` names.
	InvalidArgument = "INVALID_ARGUMENT"
	// LimitExceeded (resource_exhausted): A size, count or quota limit was exceeded; `limit` names it. Remedy: Ask for less, delete
	// files or raise the limit. The store.* limits mean that the runner is low on space. It collects garbage automatically, which
	// frees bytes and objects but few inodes; free disk space or keep fewer snapshots.
	LimitExceeded = "LIMIT_EXCEEDED"
	// Unauthenticated (unauthenticated): The token is missing, wrong, expired or revoked, possibly during the call. Remedy: Use a
	// valid token. If no admin token works, run `coordinator admin-token`.
	Unauthenticated = "UNAUTHENTICATED"
	// PermissionDenied (permission_denied): The token's role, permissions or runner scope do not allow the call. Remedy: Check
	// `skerry token show` and ask an admin for a suitable token.
	PermissionDenied = "PERMISSION_DENIED"
	// NotFound (not_found): The object does not exist or belongs to someone else. Remedy: Check the name or ID.
	NotFound = "NOT_FOUND"
	// AlreadyExists (already_exists): The file or name already exists. Remedy: Choose another name, or ask to overwrite the file.
	AlreadyExists = "ALREADY_EXISTS"
	// NotAFile (failed_precondition): The path has the wrong type, such as a directory where a file is needed, or the reverse.
	// Remedy: Use another path, or a recursive operation.
	NotAFile = "NOT_A_FILE"
	// PathOutside (invalid_argument): The path leads outside the workspace, possibly through a symlink. Remedy: Use a relative path
	// inside the workspace.
	PathOutside = "PATH_OUTSIDE_WORKSPACE"
	// PathSensitive (permission_denied): The path has a protected name, such as .ssh or .env. Remedy: Use another name, or see
	// allow_secret_paths in the runner's configuration.
	PathSensitive = "PATH_SENSITIVE"
	// DigestMismatch (invalid_argument): The content does not have the expected digest. Remedy: Check the digest and send the
	// content again.
	DigestMismatch = "DIGEST_MISMATCH"
	// IdempotencyMismatch (already_exists): The idempotency key was used for a different request. Remedy: Use a new key.
	IdempotencyMismatch = "IDEMPOTENCY_KEY_REUSED"
	// WorkspaceBusy (unavailable): An execution holds the workspace. Remedy: Set concurrent, retry after it ends, or cancel it.
	WorkspaceBusy = "WORKSPACE_BUSY"
	// WorkspaceNeedsRepair (failed_precondition): A commit failed because of a full disk or a damaged store. The files are intact,
	// but writes and commands are refused. Remedy: Fix the cause (`skerry file rm` and `skerry workspace prune` still work). The runner
	// retries by itself, and `skerry workspace repair` does so immediately.
	WorkspaceNeedsRepair = "WORKSPACE_NEEDS_REPAIR"
	// WorkspaceQueueFull (resource_exhausted): Too many requests are waiting for the workspace. Remedy: Retry later, or raise
	// limits.workspace_queue.
	WorkspaceQueueFull = "WORKSPACE_QUEUE_FULL"
	// Fenced (aborted): The workspace was reassigned to another runner. The old copy is a read-only branch. Remedy: Write to the
	// workspace on its new runner.
	Fenced = "WORKSPACE_FENCED"
	// NoRunner (not_found, unavailable, failed_precondition): The runner does not exist, or no suitable runner is available. Remedy: Check `skerry
	// runner list` and `skerry runner explain`.
	NoRunner = "NO_RUNNER"
	// RunnerUnreachable (unavailable): The runner is not connected. Remedy: Retry; it reconnects automatically. Otherwise check the
	// runnerd log.
	RunnerUnreachable = "RUNNER_UNREACHABLE"
	// OutcomeUnknown (unknown, unavailable): The connection broke during a change, which may have been applied. Remedy: Retry with
	// the same idempotency key.
	OutcomeUnknown = "OUTCOME_UNKNOWN"
	// NotLeader (unavailable): No coordinator is the leader. Nothing was changed. Remedy: Retry. If it lasts more than a few
	// seconds, quorum is lost: start the coordinators that are down.
	NotLeader = "NOT_LEADER"
	// AuthorityChanged (aborted, permission_denied): The cluster CA was rotated during the call. Remedy: Retry.
	AuthorityChanged = "AUTHORITY_CHANGED"
	// TierUnavailable (failed_precondition): The runner's sandbox is weaker than requested. Remedy: Use another runner, or run
	// `runnerd doctor` to see what the host lacks.
	TierUnavailable = "TIER_UNAVAILABLE"
	// Unsupported (failed_precondition, unimplemented): The feature is not available, or the token has no such network policy.
	// Remedy: Check the runner's version and configuration, and the token's network policies.
	Unsupported = "UNSUPPORTED"
	// ShuttingDown (unavailable): The daemon is stopping. Remedy: Retry.
	ShuttingDown = "SHUTTING_DOWN"
	// StoreFailed (data_loss, internal, unavailable): A store has a damaged object or cannot access its disk. Remedy: Repeat the
	// call: a runner repairs damage if a good copy exists. Otherwise check the daemon's log and disk. On a stopped runner, `runnerd cas verify` lists what is affected.
	StoreFailed = "STORE_FAILED"
	// NotInteractive (failed_precondition): The execution accepts no input or has no terminal. Remedy: Start it with --interactive
	// or --tty.
	NotInteractive = "NOT_INTERACTIVE"
	// InputConflict (aborted): Another client wrote input first. Remedy: Continue at the offset in `expected`.
	InputConflict = "INPUT_CONFLICT"
	// NotRunning (failed_precondition): The execution has ended or is still queued. Remedy: Retry if it is queued.
	NotRunning = "EXECUTION_NOT_RUNNING"
	// InstanceNotRunning (failed_precondition): The instance is starting, paused, stopped or has failed. Remedy: Wait for it, resume it, or start another.
	InstanceNotRunning = "INSTANCE_NOT_RUNNING"
	// NotEnded (failed_precondition): The job has no result yet. Remedy: Retry after it ends.
	NotEnded = "JOB_NOT_ENDED"
	// ConfigInvalid (invalid_argument): The file at configPath is not JSON or does not match the workload's schema. Remedy: Correct
	// the value at the JSON pointer that follows configPath in `field`.
	ConfigInvalid = "JOB_CONFIG_INVALID"
	// NotUnique (failed_precondition): The text to replace occurs several times; the message has the count. Remedy: Include more
	// surrounding text, or replace all occurrences.
	NotUnique = "TEXT_NOT_UNIQUE"
	// PortClosed (unavailable): Nothing listens on that sandbox port, or the server broke the connection. Remedy: Check the port
	// and the server.
	PortClosed = "PORT_CLOSED"
	// UpgradePending (failed_precondition): A coordinator is too old for this change. Remedy: Find it with `skerry cluster
	// members`, upgrade or remove it, and retry.
	UpgradePending = "UPGRADE_PENDING"
	// MemberRemoved (failed_precondition): The coordinator was removed from the cluster. Remedy: To rejoin, empty its data_dir and
	// give it a new join token.
	MemberRemoved = "MEMBER_REMOVED"
	// QuorumAtRisk (failed_precondition): Too few healthy coordinators would remain. Remedy: Start or add coordinators first.
	QuorumAtRisk = "QUORUM_AT_RISK"
	// SnapshotDamaged (invalid_argument): The cluster snapshot is unreadable or has the wrong size or checksum. Remedy: Use another
	// backup.
	SnapshotDamaged = "SNAPSHOT_DAMAGED"
	// AgentArchived (failed_precondition): The agent is archived and cannot get tokens. Remedy: Use a new agent name.
	AgentArchived = "AGENT_ARCHIVED"
	// LastAdminToken (failed_precondition): Revoking the token or archiving the agent would leave no valid admin token. Remedy:
	// Create another admin token first, or set force.
	LastAdminToken = "LAST_ADMIN_TOKEN"
	// RunnerCordoned (failed_precondition): The runner accepts no new workspaces; `skerry runner list` shows why. Remedy: Use
	// another runner, or run `skerry runner uncordon`.
	RunnerCordoned = "RUNNER_CORDONED"
	// RunnerDraining (unavailable): The runner accepts no new workspaces or executions. Remedy: Retry after `skerry runner uncordon`,
	// or after `skerry runner drain --migrate` has moved the workspace.
	RunnerDraining = "RUNNER_DRAINING"
	// RunnerInUse (failed_precondition): The runner is up and not drained, or has the only copy of the data that the message names.
	// Remedy: Drain it and reassign its workspaces before you remove it.
	RunnerInUse = "RUNNER_IN_USE"
	// WorkspaceLost (failed_precondition): The workspace's runner was removed or lost its data. Remedy: Recover it with `skerry
	// workspace reassign`; see docs/operate/recovery.md.
	WorkspaceLost = "WORKSPACE_LOST"
	// VersionSkew (failed_precondition): The runner has a different major version. Remedy: Install matching versions.
	VersionSkew = "VERSION_SKEW"
	// FileConflict (already_exists): A different file exists at the destination of a transfer or artifact copy. Transfers report
	// this per file. Remedy: Overwrite it or choose another destination.
	FileConflict = "FILE_CONFLICT"
	// DeletionPending (failed_precondition): The workspace or agent is being deleted, or a runner has not yet erased it. Remedy: See
	// `skerry deletion list`; undo the deletion or wait for it.
	DeletionPending = "DELETION_PENDING"
	// WorkspaceMoving (unavailable): The workspace is being restored on its new runner. Remedy: Retry.
	WorkspaceMoving = "WORKSPACE_MOVING"
	// ReplicaBehind (failed_precondition): Some commits exist only on the old runner. Remedy: Bring that runner back, or reassign
	// with --accept-loss.
	ReplicaBehind = "REPLICA_BEHIND"
	// SnapshotIncomplete (failed_precondition): A move would leave behind files that the runner cannot store, such as directories
	// nested too deep. Remedy: Remove the files or make them readable, or reassign with --accept-loss.
	SnapshotIncomplete = "SNAPSHOT_INCOMPLETE"
	// SourceNotAllowed (permission_denied): The runner does not allow this package source. Remedy: Use another, or extend
	// environments.allow_indexes or environments.allow_channels.
	SourceNotAllowed = "SOURCE_NOT_ALLOWED"
	// EnvironmentNotReady (failed_precondition): The environment or revision is not ready for use. Remedy: Check `skerry env
	// history`; wait for the build or use a ready revision.
	EnvironmentNotReady = "ENVIRONMENT_NOT_READY"
	// VersionConflict (aborted, failed_precondition): baseVersionId is not the artifact's latest version. Remedy: Base the change
	// on the version in `expected`.
	VersionConflict = "VERSION_CONFLICT"
	// ArtifactLost (data_loss): No runner has the artifact's content any more. Remedy: Recreate the file and declare it again.
	ArtifactLost = "ARTIFACT_LOST"
	// NoRecipe (failed_precondition): The artifact version has no recipe, and the message says why. Remedy: Write the file with a
	// command, and declare it before the history expires.
	NoRecipe = "NO_RECIPE"
	// InstanceOutdated (failed_precondition): The instance runs with an earlier revision of its environment. Remedy: Stop it, and
	// resume it with `latestEnvironment`.
	InstanceOutdated = "INSTANCE_OUTDATED"
	// ToolUnavailable (failed_precondition, unavailable): The tool's service is not configured, or its worker failed. Remedy: Set the
	// key that the message names in the runner's configuration, or see the runner's log.
	ToolUnavailable = "TOOL_UNAVAILABLE"
	// ApprovalPending (failed_precondition): A person must approve the call. Remedy: Repeat it unchanged after `skerry approval approve`.
	ApprovalPending = "APPROVAL_PENDING"
	// UpstreamFailed (unavailable): A web site, search provider, webhook or MCP server failed or rejected the request. Remedy: Check
	// the request, or retry if the error is retryable.
	UpstreamFailed = "UPSTREAM_FAILED"
	// QuotaExceeded (resource_exhausted): The hours or storage of a project or agent are used up; `limit` names the quota. Remedy:
	// Wait for the next period, delete files or artifacts, or raise the quota with `skerry quota set`.
	QuotaExceeded = "QUOTA_EXCEEDED"
	// WaitingForPilot (unavailable): The call needs a pilot, and one was requested; the message says what it waits for. Remedy:
	// Retry later.
	WaitingForPilot = "WAITING_FOR_PILOT"
	// AllocationEnded (unavailable): A pilot's allocation ends before the work could finish. As a verdict's reason, it cut the
	// execution off. Remedy: Repeat the call, with a time limit to get a pilot that has enough time.
	AllocationEnded = "ALLOCATION_ENDED"
	// PilotLost (not_found): A pilot vanished before it reported the execution. Remedy: Check the workspace, then repeat the command
	// with a new idempotency key.
	PilotLost = "PILOT_LOST"
	// Internal (internal): A daemon failed unexpectedly. Remedy: Find the cause in its log.
	Internal = "INTERNAL"
)

// Error is a typed error of the API.
type Error struct {
	Code    connect.Code
	Reason  string
	Message string
	// Field is the request field at fault, in lowerCamelCase.
	Field string
	// Limit is the limit that was passed, with its value and unit.
	Limit  string
	Remedy string
	// Retryable: the same request may succeed later without change.
	Retryable bool
	// Expected is the value that Field should have had, where one is right.
	Expected string
	// Cause is for logs only; it is never sent.
	Cause error
	// Wait is set if an instance has to wait.
	Wait *skerryv1.CapacityWait

	// actions is a pointer so that Error stays comparable.
	actions *[]Action
}

// Error implements error. The cause is not part of the text, which goes to agents.
func (e *Error) Error() string {
	text := e.Message
	if e.Field != "" {
		text = e.Field + ": " + text
	}
	if e.Remedy != "" {
		text += "; " + e.Remedy
	}
	return text
}

// Unwrap gives the cause.
func (e *Error) Unwrap() error { return e.Cause }

// Invalid is a bad value of a field.
func Invalid(field, remedy, format string, args ...any) *Error {
	return &Error{Code: connect.CodeInvalidArgument, Reason: InvalidArgument, Field: field, Remedy: remedy,
		Message: fmt.Sprintf(format, args...)}
}

// Limit is a value over a limit; most is the limit with its unit.
func Limit(field, most, remedy string) *Error {
	return &Error{Code: connect.CodeResourceExhausted, Reason: LimitExceeded, Field: field, Remedy: remedy,
		Limit: most, Message: "over the limit of " + most}
}

// Missing is a thing that does not exist, or that the caller must not know of.
func Missing(field, format string, args ...any) *Error {
	return &Error{Code: connect.CodeNotFound, Reason: NotFound, Field: field, Message: fmt.Sprintf(format, args...)}
}

// Draining refuses to start something on a runner that is draining or drained.
func Draining(runner, schedule string) *Error {
	return New(connect.CodeUnavailable, RunnerDraining, "use another runner, or retry after this one is uncordoned or its pod is replaced",
		"runner %q is %s and starts nothing new", runner, schedule).Retry()
}

// New is any other error.
func New(code connect.Code, reason, remedy, format string, args ...any) *Error {
	return &Error{Code: code, Reason: reason, Remedy: remedy, Message: fmt.Sprintf(format, args...)}
}

// Retry marks e as retryable and returns it.
func (e *Error) Retry() *Error { e.Retryable = true; return e }

// Because keeps the cause for logs and returns e.
func (e *Error) Because(cause error) *Error { e.Cause = cause; return e }

// Connect maps any error to the wire. Errors that are no *Error become
// Internal without their text, since it may hold paths of the host.
func Connect(err error) error {
	if err == nil {
		return nil
	}
	// *Error first: its cause may hold a wire error, which is not for the caller.
	var e *Error
	var wire *connect.Error
	switch {
	case errors.As(err, &e):
	case errors.As(err, &wire):
		return err
	case errors.Is(err, context.Canceled):
		return connect.NewError(connect.CodeCanceled, errors.New("the caller went away"))
	case errors.Is(err, context.DeadlineExceeded):
		return connect.NewError(connect.CodeDeadlineExceeded, errors.New("the deadline of the call passed"))
	default:
		e = &Error{Code: connect.CodeInternal, Reason: Internal, Message: "internal error",
			Remedy: "an admin can find the cause in the daemon's log"}
	}
	out := connect.NewError(e.Code, errors.New(e.Error()))
	if detail, derr := connect.NewErrorDetail(e.Proto()); derr == nil {
		out.AddDetail(detail)
	}
	return out
}

// Proto is the detail that goes with the error.
func (e *Error) Proto() *skerryv1.Problem {
	return &skerryv1.Problem{Reason: e.Reason, Field: e.Field, Limit: e.Limit, Remedy: e.Remedy, Retryable: e.Retryable, Expected: e.Expected,
		Actions: e.currentActions(), Wait: e.Wait}
}

// Of finds the Problem in an error that came over the wire; nil when it has none.
func Of(err error) *skerryv1.Problem {
	var e *Error
	if errors.As(err, &e) {
		return e.Proto()
	}
	var wire *connect.Error
	if !errors.As(err, &wire) {
		return nil
	}
	for _, d := range wire.Details() {
		if v, err := d.Value(); err == nil {
			if p, ok := v.(*skerryv1.Problem); ok {
				return p
			}
		}
	}
	return nil
}
