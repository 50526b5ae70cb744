// Package mountns keeps a process from locking Ascend chips.
//
// Outside the host's mount namespace, the vendor's library opens every /dev/davinciN
// when it is loaded. The driver assigns each to the caller's mount namespace until
// the oldest process there exits, and refuses it to all others with -8020.
package mountns
