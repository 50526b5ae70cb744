package fake

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"

	"skerry.internal/npu"
)

const scriptPrefix = "chip"

// script is what a file says of one chip.
type script struct {
	health     npu.Health
	fault      *npu.Fault
	probeFails bool
	unreadable bool
	gone       bool
	wedged     bool
	code       string
	percent    uint64
	processes  []npu.Process
}

var reason = regexp.MustCompile(`^[A-Z][A-Z_]*$`)

// script reads a chip's; without one the chip is well.
func (d *Driver) script(chip int) (script, error) {
	s := script{health: npu.HealthOK}
	if d.cfg.Dir == "" {
		return s, nil
	}
	path := filepath.Join(d.cfg.Dir, scriptPrefix+strconv.Itoa(chip))
	text, err := os.ReadFile(path)
	if errors.Is(err, fs.ErrNotExist) {
		return s, nil
	}
	if err != nil {
		return s, fmt.Errorf("read script: %w", err)
	}
	for i, line := range strings.Split(string(text), "\n") {
		if err := s.line(strings.TrimSpace(line)); err != nil {
			return s, fmt.Errorf("%s:%d: %w", path, i+1, err)
		}
	}
	return s, nil
}

func (s *script) line(line string) error {
	word, rest, _ := strings.Cut(line, " ")
	if word == "code" || word == "process" || word == "memory" {
		return s.setValue(word, strings.TrimSpace(rest))
	}
	if word != "fault" && rest != "" && !strings.HasPrefix(word, "#") {
		return fmt.Errorf("%q takes nothing after its first word", line)
	}
	switch {
	case word == "", strings.HasPrefix(word, "#"):
	case word == "fault":
		why, detail, _ := strings.Cut(strings.TrimSpace(rest), " ")
		if !reason.MatchString(why) {
			return fmt.Errorf("%q has no reason such as DEVICE_USED", line)
		}
		s.fault = npu.Faultf(npu.Reason(why), "%s", strings.TrimSpace(detail))
	case word == "probe-fails":
		s.probeFails = true
	case word == "unreadable":
		s.unreadable = true
	case word == "wedged":
		s.wedged = true
	case word == "gone":
		s.gone = true
	default:
		return s.setHealth(word)
	}
	return nil
}

func (s *script) setValue(word, value string) error {
	number, name, _ := strings.Cut(value, " ")
	switch n, err := strconv.ParseUint(number, 10, 31); {
	case word == "code" && value != "":
		s.code = value
	case word == "process" && err == nil:
		s.processes = append(s.processes, npu.Process{PID: int(n), Name: name})
	case word == "memory" && err == nil && n <= 100:
		s.percent = n
	default:
		return fmt.Errorf("%s %q is none of code CODE, process PID [name], memory PERCENT", word, value)
	}
	return nil
}

func (s *script) setHealth(word string) error {
	switch h := npu.Health(word); h {
	case npu.HealthOK, npu.HealthWarning, npu.HealthAlarm, npu.HealthCritical, npu.HealthUnknown:
		s.health = h
		return nil
	}
	return fmt.Errorf("%q is none of ok, warning, alarm, critical, unknown, fault REASON, probe-fails, unreadable, gone, wedged, code, process, memory", word)
}
