// Package records keeps small named values in the replicated state.
//
// Plans, approvals and similar records share one table, whose values the state machine does
// not interpret.
package records
