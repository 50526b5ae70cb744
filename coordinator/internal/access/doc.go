// Package access is a group with no code of its own.
// Its packages decide who may make a call, limit it, and record it.
package access
