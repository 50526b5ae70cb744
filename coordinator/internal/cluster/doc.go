// Package cluster is a group with no code of its own.
// Its packages run Raft, and manage the coordinators, their certificates and their backups.
package cluster
