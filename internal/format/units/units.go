// Package units parses sizes, durations and counts as administrators type them.
package units

import (
	"fmt"
	"math/big"
	"regexp"
	"strings"
	"time"

	"skerry.internal/internal/base/lazyre"
)

const (
	number    = `(\d+\.?\d*|\.\d+)`
	maxLength = 100
)

var (
	sizePattern   = lazyre.New(`^` + number + `\s*(?:([kmgtp])(i?))?(b?)$`)
	termPattern   = lazyre.New(`^` + number + `\s*([a-zµμ]+)\s*`)
	slurmDays     = lazyre.New(`^(\d+)-(\d+)(?::([0-5]?\d))?(?::([0-5]?\d))?$`)
	slurmClock    = lazyre.New(`^()(\d+):([0-5]?\d):([0-5]?\d)$`)
	twoFields     = lazyre.New(`^(\d+):(\d+)$`)
	numberPattern = lazyre.New(`^` + number + `$`)
	leadingZeros  = lazyre.New(`^([-+]?)0[0_]*(\d[\d_]*)$`)
)

// ParseSize returns a number of bytes. Case does not matter. G, Gi and GiB are
// powers of 1024, as G is in Slurm and systemd; GB is a power of 1000.
func ParseSize(text string) (int64, error) {
	m := sizePattern.FindStringSubmatch(strings.ToLower(strings.TrimSpace(text)))
	if m == nil || len(text) > maxLength {
		return 0, fmt.Errorf("%.100q is not a size such as 512KiB, 1.5GiB or 32G", text)
	}
	size, _ := new(big.Rat).SetString(m[1])
	if m[2] == "" && !size.IsInt() {
		return 0, fmt.Errorf("%q is not a whole number of bytes; add a unit, as in %sGiB", text, m[1])
	}
	base := big.NewRat(1024, 1)
	if m[3] == "" && m[4] == "b" {
		base = big.NewRat(1000, 1)
	}
	for range strings.Index("_kmgtp", m[2]) {
		size.Mul(size, base)
	}
	return roundUp(text, size)
}

// ParseDuration accepts Go's syntax with days and weeks (7d, 1d12h, 90 min) and
// Slurm's (1-00:00:00, 2-12, 04:30:00). It refuses 30 and 1:30, which programs
// disagree about.
func ParseDuration(text string) (time.Duration, error) {
	rest := strings.TrimSpace(text)
	if d, err := time.ParseDuration(rest); err == nil && d >= 0 {
		return d, nil
	}
	invalid := fmt.Errorf("%.100q is not a duration such as 10s, 1h30m, 7d or 1-00:00:00", text)
	if rest == "" || len(rest) > maxLength {
		return 0, invalid
	}
	if m := twoFields.FindStringSubmatch(rest); m != nil {
		return 0, fmt.Errorf("%q is ambiguous; write %[2]sh%[3]sm or %[2]sm%[3]ss", text, m[1], m[2])
	}
	if numberPattern.MatchString(rest) {
		return 0, fmt.Errorf("%q has no unit; write %[2]ss, %[2]sm or %[2]sh", text, rest)
	}
	for _, slurm := range []*regexp.Regexp{slurmDays(), slurmClock()} {
		rest = slurm.ReplaceAllString(rest, "0${1}d0${2}h0${3}m0${4}s")
	}
	total := new(big.Rat)
	for rest != "" {
		m := termPattern.FindStringSubmatch(rest)
		if m == nil || unit(m[2]) == 0 {
			return 0, invalid
		}
		n, _ := new(big.Rat).SetString(m[1])
		total.Add(total, n.Mul(n, big.NewRat(int64(unit(m[2])), 1)))
		rest = rest[len(m[0]):]
	}
	n, err := roundUp(text, total)
	return time.Duration(n), err
}

// unit returns 0 for an unknown name. Case matters: M is a month in systemd.
func unit(name string) time.Duration {
	switch name {
	case "w", "week", "weeks":
		return 7 * 24 * time.Hour
	case "d", "day", "days":
		return 24 * time.Hour
	case "hr", "hrs", "hour", "hours":
		return time.Hour
	case "min", "mins", "minute", "minutes":
		return time.Minute
	case "sec", "secs", "second", "seconds":
		return time.Second
	}
	d, _ := time.ParseDuration("1" + name)
	return d
}

// roundUp never turns a small value into 0, which often means unlimited.
func roundUp(text string, r *big.Rat) (int64, error) {
	n := new(big.Int).Quo(r.Num(), r.Denom())
	if !r.IsInt() {
		n.Add(n, big.NewInt(1))
	}
	if !n.IsInt64() {
		return 0, fmt.Errorf("%q is too large", text)
	}
	return n.Int64(), nil
}

// Decimal removes the leading zeros for which YAML and Go would read an integer
// as octal. It returns any other text unchanged.
func Decimal(text string) string { return leadingZeros.ReplaceAllString(text, "$1$2") }

// FormatSize formats a number of bytes for people, such as "1.5 GiB".
func FormatSize(n uint64) string {
	names := []string{"B", "KiB", "MiB", "GiB", "TiB"}
	f, u := float64(n), 0
	for ; f >= 1024 && u < len(names)-1; u++ {
		f /= 1024
	}
	if u == 0 {
		return fmt.Sprintf("%d B", n)
	}
	return fmt.Sprintf("%.1f %s", f, names[u])
}
