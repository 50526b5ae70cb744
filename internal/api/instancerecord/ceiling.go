package instancerecord

// maxLoan is the most instances by which groups can exceed a limit.
const maxLoan = 16

// GroupCeiling returns how many instances may be live under a limit, so that a group that has begun can finish.
func GroupCeiling(limit int) int { return max(limit+min(limit-1, maxLoan), limit) }
