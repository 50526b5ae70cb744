// Package sitecheck is skerry check: it tries an installed cluster through the API.
//
// # Design
//
// Each target, which is a runner or a pool, gets a temporary agent. All work is that agent's,
// so it takes an agent's path, and one purge removes it. The token of a pool's agent allows
// only that pool's pilots, because not every call can name a pool.
//
// A check passes only on evidence. Whatever expects a refusal first shows that the same step
// can succeed. A check that the configuration rules out is skipped, and one that was prevented
// or cut off has not run.
//
// Nothing is downloaded. The wheel is generated, and the image is the runner's own bash with
// its libraries, so it has the right architecture.
//
// The isolation checks look only for files and a listener that another of their sandboxes has
// made. The listener has a random abstract address, because a port could be somebody else's.
package sitecheck
