// Package e2b serves E2B's API over instances, so that programs that use its SDKs run on a
// cluster. It is only a client of the API, makes each call with its caller's token, and stores nothing.
//
// # Design
//
// The listener is a client of the API and stores nothing. What it needs of a sandbox is in the
// instance, so the API has pids, watches and timeout actions.
//
// E2B's SDKs send the API key only to the control plane. The access and traffic tokens are
// therefore the caller's token and the sandbox's fixed facts, sealed with AES-GCM. The nonce
// derives from the content, so every listener issues the same token, and a repeated creation
// has the same labels.
//
// A signed URL is a hash that names no sandbox, so the listener tries the access tokens that
// it knows. The label e2b.owner has the creator's token, sealed for a purpose that no request
// accepts, from which a listener derives the others.
//
// An E2B ready command can outlast the SDKs' request timeout. The sandbox's token then names
// its execution, and requests wait for it.
//
// A command is one RunCommand with a key of its own, which the listener repeats while a daemon
// is away. If it ends within 40 ms and its record has the exact output, its log is not read.
// One more call then asks whether the cluster has hit the sandbox.
//
// A fault of the cluster is an internal error. The SDKs take a sandbox that does not run for one
// that has reached its own timeout.
//
// Each preview request is a PortForward of its own, so that a revoked token or a deleted
// sandbox takes effect at once.
//
// Builds of one template never conflict, because Inspect starts one per sample and does not
// handle a 409.
package e2b
