package config

import (
	"strconv"
	"time"

	"skerry.internal/internal/format/units"
)

// Duration is a time.Duration written as text such as "1h30m", "7d" or "1-00:00:00".
// Duration flags get the same spellings from internal/format/cliflag.
type Duration time.Duration

// D gives the standard type.
func (d Duration) D() time.Duration { return time.Duration(d) }

// String implements fmt.Stringer.
func (d Duration) String() string { return time.Duration(d).String() }

// MarshalText implements encoding.TextMarshaler.
func (d Duration) MarshalText() ([]byte, error) { return []byte(d.String()), nil }

// UnmarshalText implements encoding.TextUnmarshaler; it refuses negative values.
func (d *Duration) UnmarshalText(text []byte) error {
	v, err := units.ParseDuration(string(text))
	if err != nil {
		return err
	}
	*d = Duration(v)
	return nil
}

// Bytes is a size written as text such as "64MiB" or "1.5G". G, Gi and GiB are
// powers of 1024; GB is a power of 1000.
type Bytes uint64

var binaryUnits = []struct {
	suffix string
	size   uint64
}{
	{"TiB", 1 << 40}, {"GiB", 1 << 30}, {"MiB", 1 << 20}, {"KiB", 1 << 10},
}

// String gives the largest binary unit that divides b.
func (b Bytes) String() string {
	for _, u := range binaryUnits {
		if b != 0 && uint64(b)%u.size == 0 {
			return strconv.FormatUint(uint64(b)/u.size, 10) + u.suffix
		}
	}
	return strconv.FormatUint(uint64(b), 10) + "B"
}

// MarshalText implements encoding.TextMarshaler.
func (b Bytes) MarshalText() ([]byte, error) { return []byte(b.String()), nil }

// UnmarshalText implements encoding.TextUnmarshaler.
func (b *Bytes) UnmarshalText(text []byte) error {
	n, err := units.ParseSize(string(text))
	if err != nil {
		return err
	}
	*b = Bytes(n)
	return nil
}
