package envmgr

import "fmt"

// Reason is the kind of an Error or a Failure.
type Reason string

// Reasons.
const (
	Invalid      Reason = "INVALID_ARGUMENT"
	NotFound     Reason = "NOT_FOUND"
	NameTaken    Reason = "NAME_TAKEN"
	Protected    Reason = "PROTECTED"
	KeyReused    Reason = "IDEMPOTENCY_MISMATCH"
	NotAllowed   Reason = "SOURCE_NOT_ALLOWED"
	NoManager    Reason = "MANAGER_UNAVAILABLE"
	OverLimit    Reason = "LIMIT_EXCEEDED"
	NotReady     Reason = "ENVIRONMENT_NOT_READY"
	StepFailed   Reason = "STEP_FAILED"
	CheckFailed  Reason = "CHECK_FAILED"
	WasCancelled Reason = "CANCELLED"
	Incompatible Reason = "INCOMPATIBLE"
	Lost         Reason = "LOST"
)

// Error is a refusal that the caller can act on.
type Error struct {
	Reason Reason
	// Field of the request that it is about; "" for none.
	Field   string
	Message string
	Remedy  string
}

// Error implements error.
func (e *Error) Error() string {
	if e.Field == "" {
		return e.Message
	}
	return e.Field + ": " + e.Message
}

// Refuse makes an Error.
func Refuse(reason Reason, field, remedy, format string, args ...any) *Error {
	return &Error{Reason: reason, Field: field, Message: fmt.Sprintf(format, args...), Remedy: remedy}
}

func limit(field, bound, remedy string) *Error {
	return Refuse(OverLimit, field, remedy, "is over the limit of %s", bound)
}

func noEnvironment() *Error {
	return Refuse(NotFound, "environmentId", "choose a name or ID from skerry env list; other agents' environments are private unless they are shared bases", "no such environment")
}

func noRevision() *Error {
	return Refuse(NotFound, "revisionId", "use an ID (rev_...) from skerry env history", "no such revision")
}
