// Package jobs runs a pool's pilots as Kubernetes Jobs, for package provision.
//
// # Design
//
// The chart renders a Job for each pool, with its resources, queue and security settings. This
// package adds what belongs to one pilot. A Job runs at most one pod, because a join token works once.
//
// The token is in a Secret that the Job owns, and the release's ConfigMap owns the Job. Kubernetes
// therefore deletes both, and the provisioner needs no right to read Secrets.
//
// A pilot keeps its time limit itself, from the start of its container. The pod's deadline only ends a pilot that
// hangs. A deadline on the Job would also count the time for which its pod is pending.
package jobs
