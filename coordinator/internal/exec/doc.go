// Package exec is a group with no code of its own.
// Its packages route calls to runners, direct gangs, and deliver results to inboxes.
package exec
