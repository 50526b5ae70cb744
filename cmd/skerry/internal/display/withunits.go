package display

import (
	"fmt"
	"strconv"

	"skerry.internal/internal/base/lazyre"
)

// amount matches quoted text, which is left alone, and amounts such as "5 bytes" and "10 to 604800 seconds".
var amount = lazyre.New(`"(?:[^"\\]|\\.)*"|(^|[ (])(?:(\d{1,19}) (to|of) )?(\d{1,19}) (bytes|seconds|ms)\b`)

// WithUnits rewrites the counts of bytes and seconds in a message as people type them, such as 8 GiB and 7d.
func WithUnits(text string) string {
	return amount().ReplaceAllStringFunc(text, func(match string) string {
		m := amount.FindStringSubmatch(match)
		switch {
		case m[4] == "":
			return match
		case m[2] != "":
			return m[1] + withUnit(m[2], m[5]) + " " + m[3] + " " + withUnit(m[4], m[5])
		}
		return m[1] + withUnit(m[4], m[5])
	})
}

// withUnit never rounds without giving the exact count too, because a size and its limit can be close.
func withUnit(digits, unit string) string {
	n, _ := strconv.ParseUint(digits, 10, 64) // 19 digits fit
	if unit == "bytes" {
		for i, name := range []string{"TiB", "GiB", "MiB", "KiB"} {
			switch size := uint64(1) << (40 - 10*i); {
			case n >= size && n%size == 0:
				return fmt.Sprintf("%d %s", n/size, name)
			case n >= size:
				return fmt.Sprintf("%s (%d bytes)", Size(n), n)
			}
		}
		return digits + " bytes"
	}
	if unit == "ms" {
		if n%1000 != 0 {
			return digits + "ms"
		}
		n /= 1000
	}
	for i, size := range []uint64{24 * 3600, 3600, 60} {
		if n >= size && n%size == 0 {
			return fmt.Sprintf("%d%c", n/size, "dhm"[i])
		}
	}
	return fmt.Sprintf("%ds", n)
}
