// Package visit has the rule that a command must not notice a visit to another runner.
//
// The home runner resolves a command's settings when it accepts the command. Another runner is eligible only
// if it can give exactly those. Each key of a runner's configuration has a class (runnerd/config_visits.go):
//
//   - It travels with the command or with the workspace. The other runner applies it, unless that
//     would pass one of its own maximums.
//   - Its content must be equal on both runners, if the command can observe it. What Skerry cannot compare,
//     such as a volume or a server on the host, counts as equal only if an admin has declared that.
//   - Only the change of an environment observes it. If it differs, the change runs at home (ChangeObstacle).
//   - It is an amount that a runner's commands share. The other runner must have as much.
//   - Commands cannot observe it.
//
// The leader calls Obstacle with the runners' reports to choose a runner. That runner calls it again
// with its configuration when it accepts the command, because a report can be outdated. At the start, it compares the content once more.
package visit
