// Package scrape lets Prometheus discover all daemons, and read their metrics on the API port.
//
// # Design
//
// Each runner is a target of its own, which the leader reads through the link. A slow
// runner therefore delays no other. Coordinators respond for themselves, also without a leader.
//
// A pilot's name never returns, so its series would grow without limit. Its target is a
// seat instead: the lowest number that is free in its pool. These rules hold for a seat:
//
//   - Its gauges are those of its pilot, and end with it.
//   - Its counters and histograms are the sums over all of its pilots, so they never fall.
//     The leader reads a pilot for the last time before it dismisses it.
//   - increase() ignores the first sample of a series. Each reader therefore gets a new
//     series as 0 first, and its value with the next scrape.
//   - It stays a target for an hour after its last pilot, so that the last sums are read.
//
// Seats are not replicated. A new leader starts its sums at 0, which Prometheus takes for
// a reset, and counts each pilot from the reading that the pilot last sent.
package scrape
