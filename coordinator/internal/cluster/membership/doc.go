// Package membership manages the set of coordinators and the cluster's certificates.
//
// # Design
//
// Addresses are in the log, which cannot change without a quorum. A member without a leader
// therefore exchanges addresses with the endpoints that it knows, and dials what each peer
// says of itself for the next 10 seconds. Only dialing changes; the voters stay the same.
//
// Raft accepts a certificate that has expired but can still be renewed, because renewal needs
// a leader.
//
// Join tokens are v1.<CA key hash>.<id>.<secret>. A multi-use token keeps only a counter, and
// never readmits a name that was denied after its creation. Expired certificates can be
// renewed for a week, so that a host can be off over a weekend.
package membership
