// Package pod runs a runner as the main process of a container, whose end kills all sandboxes.
//
// # Design
//
// A runner has no credential for Kubernetes, and gets only SIGTERM when its pod ends. A permanent
// runner then drains itself. A pilot waits a few seconds for its provisioner, which can see whether the pod
// was deleted, evicted or out of time. It hands its data over also without that report.
//
// Process 1 is the supervisor of package pilot, so executions outlive a daemon that crashes.
package pod
