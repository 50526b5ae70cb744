// Package buildrecord has the values that builders, coordinators and runners share for BuildService.
package buildrecord

import (
	"time"

	"skerry.internal/proto/ids"
	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// IDKind is that of a build's id, which carries the number of the runner that keeps the record.
const IDKind ids.Kind = "bd"

// Lease is how long a build stays running without an update.
const Lease = 30 * time.Second

// MaxPage is the most builds that one call lists.
const MaxPage = 100

// Limits in bytes.
const (
	MaxLog   = 256 << 10
	MaxLine  = 1000
	MaxError = 4 << 10
)

// Kinds of lines.
const (
	Output = "output"
	Info   = "info"
	Warn   = "warn"
	Error  = "error"
)

// Size is what a line counts towards MaxLog.
func Size(line *skerryv1.BuildLine) int { return len(line.GetText()) + 32 }

// NotFound is the error for an id that is malformed, unknown, foreign or outside the token's scope.
func NotFound() error {
	e := problem.Missing("buildId", "no such build, or its record is no longer kept")
	e.Remedy = "use an id from the list of your builds"
	return e
}
