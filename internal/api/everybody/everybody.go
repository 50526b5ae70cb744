// Package everybody defines what an admin's list of all agents' executions contains.
package everybody

import skerryv1 "skerry.internal/proto/skerry/v1"

// HeaderEnded is set on a response that lists ended executions. An older coordinator
// returns an empty list without it.
const HeaderEnded = "Skerry-Lists-Ended"

// AsksForEnded reports whether a request is for all agents' ended executions.
func AsksForEnded(req *skerryv1.ListExecutionsRequest) bool {
	return req.GetEverybody() && skerryv1.Terminal(req.GetState())
}

// Ended returns the outline of an execution, and how it ended. The verdict's
// free text is left out, because it can quote the command or its output.
func Ended(e *skerryv1.Execution) *skerryv1.Execution {
	out := skerryv1.Outline(e)
	if v := e.GetVerdict(); v != nil {
		out.Verdict = &skerryv1.Verdict{Kind: v.Kind, ExitCode: v.ExitCode, Signal: v.Signal, Limit: v.Limit,
			Reason: v.Reason, PilotEnd: v.PilotEnd, Rank: v.Rank, Owner: v.Owner, Cause: v.Cause}
	}
	return out
}
