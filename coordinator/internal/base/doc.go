// Package base is a group with no code of its own.
// Its packages are small helpers for all other groups.
package base
