// Package object defines what all parts of the store share: digests, errors, the
// canonical encoding, and the record that holds an object in a pack.
package object
