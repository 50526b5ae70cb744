// Package redact prepares a report for people outside a site.
package redact

import (
	"cmp"
	"net/netip"
	"os"
	"os/user"
	"regexp"
	"slices"
	"strings"

	"skerry.internal/internal/base/lazyre"
	"skerry.internal/internal/telemetry/mask"
)

// Redactor removes what identifies a site from a report. The zero value is ready.
type Redactor struct {
	// names and secrets are known strings. A name is removed only as a whole word.
	names, secrets, domains []string
}

const hidden = "[hidden]"

var (
	secretName = lazyre.New(`(?i)pass|secret|token|key|credential|auth|licen[sc]e`)
	// Each hides its second group.
	identifiers = []lazyre.Regexp{
		lazyre.New(`(://)([^\s"'<>]+)`),
		lazyre.New(`(/(?:home|[uU]sers?)/)([^/\s"':]+)`),
		lazyre.New(`(?i)()([0-9a-f]{8}(?:-[0-9a-f]{4}){3}-[0-9a-f]{12})`),
		lazyre.New(`(?i)()(\b[0-9a-f]{2}(?::[0-9a-f]{2}){5}\b)`),
		lazyre.New(`(?i)(serial(?:[ _]number)?["']?\s*[:=>]\s*["']?)([\w-]+)`),
		lazyre.New(`(?i)()([\w.+-]+@[a-z0-9-]+(?:\.[a-z0-9-]+)+)`),
		lazyre.New(`(?i)()((?:[a-z0-9-]+\.)+(?:com|org|net|edu|gov|cn|lan|local|internal|cluster))($|[\s"',):])`),
	}
	// The vendors' versions, such as 23.0.2.1, look like addresses.
	address = lazyre.New(`(?i)((?:version\W{0,4}|npu-smi |\.so\.)?)(\b[0-9a-f]{1,4}(?::[0-9a-f]{0,4}){1,6}:[0-9a-f]{1,4}\b|[0-9]+(?:\.[0-9]+){3,})`)
)

// ForProcess returns a Redactor that knows this process's host, user, Slurm job and secret variables.
func ForProcess() *Redactor {
	r := &Redactor{}
	host, _ := os.Hostname()
	r.Name(host)
	for _, variable := range []string{"USER", "SUDO_USER", "SLURM_CLUSTER_NAME", "SLURM_SUBMIT_HOST", "SLURMD_NODENAME", "SLURM_JOB_ACCOUNT"} {
		r.Name(os.Getenv(variable))
	}
	if me, err := user.Current(); err == nil {
		r.Name(me.Username)
	}
	for _, pair := range os.Environ() {
		name, value, _ := strings.Cut(pair, "=")
		r.Variable(name, value)
	}
	return r
}

// Name hides the name of a host, user or cluster. For a host it also hides the short
// name and the other hosts of its domain. A port is ignored.
func (r *Redactor) Name(name string) {
	if _, rest, ok := strings.Cut(name, "://"); ok {
		name = rest
	}
	name, _, _ = strings.Cut(name, "/")
	name, _, _ = strings.Cut(name, ":")
	if _, err := netip.ParseAddr(name); err == nil || slices.Contains([]string{"", "localhost", "root"}, name) || name[0] == '[' {
		return
	}
	short, domain, _ := strings.Cut(name, ".")
	r.names = append(r.names, name, short)
	if strings.Contains(domain, ".") {
		r.domains = append(r.domains, domain)
	}
}

// Variable hides the value if the name suggests a secret.
func (r *Redactor) Variable(name, value string) {
	const shortest = 6 // below that it is a switch or a number
	if secretName.MatchString(name) && len(value) >= shortest {
		r.secrets = append(r.secrets, value)
	}
}

// Text returns s without credentials, names, addresses, URLs and hardware identifiers.
func (r *Redactor) Text(s string) string {
	s = strings.ToValidUTF8(s, "?")
	for _, secret := range longestFirst(r.secrets) {
		s = strings.ReplaceAll(s, secret, hidden)
	}
	s = mask.Text(s)
	for _, domain := range r.domains {
		s = regexp.MustCompile(`(?i)(?:[\w-]+\.)*`+quote(domain)).ReplaceAllString(s, hidden)
	}
	for _, pattern := range identifiers {
		s = pattern.ReplaceAllString(s, "${1}"+hidden+"${3}")
	}
	s = address().ReplaceAllStringFunc(s, func(text string) string {
		if addr, err := netip.ParseAddr(text); err != nil || addr.IsLoopback() || addr.IsUnspecified() {
			return text
		}
		return hidden
	})
	for _, name := range longestFirst(r.names) {
		word := regexp.MustCompile(`(?i)(^|[^a-z0-9])` + quote(name) + `($|[^a-z0-9])`)
		for range 2 { // neighbors share their separator
			s = word.ReplaceAllString(s, "${1}"+hidden+"${2}")
		}
	}
	return s
}

func quote(s string) string { return regexp.QuoteMeta(strings.ToValidUTF8(s, "?")) }

func longestFirst(list []string) []string {
	list = slices.DeleteFunc(slices.Clone(list), func(s string) bool { return s == "" })
	slices.SortFunc(list, func(a, b string) int { return cmp.Compare(len(b), len(a)) })
	return list
}
