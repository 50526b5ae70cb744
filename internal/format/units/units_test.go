package units

import (
	"strconv"
	"strings"
	"testing"
	"time"
)

func TestSizes(t *testing.T) {
	for text, want := range map[string]int64{"0": 0, "010": 10, "17B": 17, "32G": 32 << 30, "32g": 32 << 30, "32Gi": 32 << 30, "1.5GiB": 3 << 29,
		" 3 MiB ": 3 << 20, "1GB": 1e9, "1 KB": 1000, ".5T": 1 << 39, "0.0001k": 1, "9223372036854775807": 1<<63 - 1} {
		if got, err := ParseSize(text); got != want || err != nil {
			t.Errorf("%q: %d, %v; want %d", text, got, err, want)
		}
	}
	for text, want := range map[string]string{"": "not a size", "-1G": "not a size", "1,5G": "not a size", "1iB": "not a size", "1.5": "1.5GiB", "8192P": "too large"} {
		if _, err := ParseSize(text); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%q: %v; want %q", text, err, want)
		}
	}
}

func TestDurations(t *testing.T) {
	for text, want := range map[string]string{"0": "0s", "1h30m": "1h30m0s", "7d": "168h0m0s", "1.5d": "36h0m0s", "1w 1d12h": "204h0m0s", "90 min": "1h30m0s",
		"1-00:00:00": "24h0m0s", "2-12": "60h0m0s", "0-08:09": "8h9m0s", "48:10:08": "48h10m8s", "1d500ms": "24h0m0.5s"} {
		if got, err := ParseDuration(text); got.String() != want || err != nil {
			t.Errorf("%q: %v, %v; want %s", text, got, err, want)
		}
	}
	for text, want := range map[string]string{"": "not a duration", "-1s": "not a duration", "1M": "not a duration", "1:60:00": "not a duration",
		"2026-12-01": "not a duration", "30": "30s, 30m or 30h", "1:30": "1h30m or 1m30s", "999999d": "too large"} {
		if _, err := ParseDuration(text); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%q: %v; want %q", text, err, want)
		}
	}
}

func FuzzParse(f *testing.F) {
	for _, seed := range []string{"1.5GiB", "1-00:00:00", "7d 3h", "010", "1.d"} {
		f.Add(seed)
	}
	f.Fuzz(func(t *testing.T, text string) {
		if n, err := ParseSize(text); err == nil {
			if back, err := ParseSize(strconv.FormatInt(n, 10)); err != nil || back != n {
				t.Errorf("size %q = %d reads back as %d, %v", text, n, back, err)
			}
		}
		got, err := ParseDuration(text)
		if want, goErr := time.ParseDuration(text); got < 0 || goErr == nil && want >= 0 && (err != nil || got != want) {
			t.Errorf("duration %q = %v, %v; Go reads %v", text, got, err, want)
		}
		if want, err := strconv.ParseInt(text, 10, 64); err == nil {
			if got, err := strconv.ParseInt(Decimal(text), 0, 64); err != nil || got != want {
				t.Errorf("integer %q = %d, %v", text, got, err)
			}
		}
	})
}
