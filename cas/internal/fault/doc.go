// Package fault turns faults of mapped files into errors, and lets tests inject
// failures at each step on disk.
package fault
