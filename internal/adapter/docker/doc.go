// Package docker serves the part of Docker's Engine API that harnesses use, so that the real docker,
// Compose and SDKs run on a cluster. It is a client of the API, with its user's token.
//
// # Design
//
// A container is an instance with a main process, an exec is an execution, and a network is a group.
// A container gets its instance when it first needs one, because clients still change its networks
// after they create it.
//
// What only Docker has is kept in files beside the listener: names, labels, networks without a
// container, published ports, and what bind mounts have copied. The last two belong to that host
// anyway, and clients that poll docker ps then cost the cluster nothing. Instances carry the ids of
// their listener and container as labels, so one whose start was not recorded is found again.
//
// A container's instance holds its chips, because Ascend's driver gives a chip to one mount namespace.
// Device paths and the vendors' variables only set their number and kind.
//
// The listener renews its instances' timeouts. If it is killed and never returns, they end by themselves.
//
// Every start and exec has an idempotency key, and is repeated while a daemon is away. Execs are not
// stored, so a restarted listener cannot run one again.
//
// Calls wait through an outage for as long as the lease lasts. A result that is the cluster's becomes an
// error in the form that each client raises, and is reported to the history of instances.
//
// An instance also gets its container's own labels, shortest first, up to 64 labels and 8 KiB. Labels that
// start with "skerry." or "e2b." are left out.
//
// An option that is not applied causes a warning in the response, and once in the log. docker run prints
// every warning of a response, so the warnings for some options are only logged.
//
// For docker update, the runner changes the cgroups and then its journal, and the listener saves its record
// last. A client must therefore repeat an update that a crash has interrupted.
package docker
