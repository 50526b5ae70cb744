package e2b

import (
	"cmp"
	"crypto/rand"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"net/url"
	"os"
	"path"
	"path/filepath"
	"regexp"
	"strings"

	"skerry.internal/config"
	"skerry.internal/internal/adapter/e2b/internal/protocol"
	"skerry.internal/internal/adapter/reverse"
	"skerry.internal/internal/base/trustdir"
	"skerry.internal/internal/format/textfile"
	"skerry.internal/internal/format/units"
)

// EnvPrefix begins the variables that override the configuration file.
const EnvPrefix = "SKERRY_E2B_"

// Config is e2b.yaml. deploy/examples/e2b.yaml describes its keys.
type Config struct {
	Listen          string `yaml:"listen"`
	CertFile        string `yaml:"cert_file"`
	KeyFile         string `yaml:"key_file"`
	SecretFile      string `yaml:"secret_file"`
	protocol.Config `yaml:",inline"`
	// HostPorts are served to the sandboxes of the listener's own token.
	HostPorts reverse.Ports `yaml:"-"`
}

// Load reads a configuration, or with an empty name the variables alone. Paths are relative to the file.
func Load(name string) (Config, error) {
	c := Config{Listen: "127.0.0.1:7430"}
	if err := config.Load(&c, config.Source{Path: name, EnvPrefix: EnvPrefix, Environ: os.Environ()}); err != nil {
		return c, errors.New(strings.ReplaceAll(err.Error(), "the configuration reference", "share/skerry/examples/e2b.yaml"))
	}
	for _, file := range []*string{&c.CertFile, &c.KeyFile, &c.SecretFile} {
		if *file != "" && !filepath.IsAbs(*file) {
			*file = filepath.Join(filepath.Dir(name), *file)
		}
	}
	c.Domain = strings.ToLower(c.Domain)
	return c, nil
}

var domainPattern = regexp.MustCompile(`^(?i)([a-z0-9-]+\.)*[a-z][a-z0-9-]*(:[0-9]{1,5})?$`)

// Validate implements config.Validator.
func (c *Config) Validate() error {
	switch _, _, err := net.SplitHostPort(c.Listen); {
	case err != nil:
		return &config.FieldError{Field: "listen", Problem: "is not HOST:PORT", Remedy: "use an address such as 127.0.0.1:7430"}
	case (c.CertFile == "") != (c.KeyFile == ""):
		return &config.FieldError{Field: "cert_file", Problem: "needs key_file, and the reverse", Remedy: "set both or neither"}
	case c.Domain != "" && !domainPattern.MatchString(c.Domain):
		return &config.FieldError{Field: "domain", Problem: "is not a host name", Remedy: "use the parent of the wildcard DNS record, such as sandboxes.example or sandboxes.example:7430"}
	}
	for name, t := range c.Templates {
		field := "templates." + name + "."
		switch _, err := units.ParseSize(cmp.Or(t.Memory, "1G")); {
		case err != nil:
			return &config.FieldError{Field: field + "memory", Problem: "is not a size", Remedy: "use a size such as 4G"}
		case t.CPUs < 0:
			return &config.FieldError{Field: field + "cpus", Problem: "is negative", Remedy: "use a number such as 2"}
		case t.Workdir != "" && !path.IsAbs(t.Workdir):
			return &config.FieldError{Field: field + "workdir", Problem: "is relative", Remedy: "use a path such as /app"}
		case t.User != "" && t.Image == "":
			return &config.FieldError{Field: field + "user", Problem: "needs an image", Remedy: "set image, or remove user"}
		}
	}
	return nil
}

// checkDomain keeps a sandbox's pages from setting cookies for the console.
func (c *Config) checkDomain(endpoints string) error {
	domain, _, _ := strings.Cut(c.Domain, ":")
	for endpoint := range strings.SplitSeq(endpoints, ",") {
		endpoint = strings.TrimPrefix(strings.TrimPrefix(strings.TrimSpace(endpoint), "http://"), "https://")
		if u, err := url.Parse("//" + endpoint); err == nil && domain != "" && strings.HasSuffix("."+strings.ToLower(u.Hostname()), "."+domain) {
			return &config.FieldError{Field: "domain", Problem: "contains the console's host " + u.Hostname(), Remedy: "give previews a domain of their own"}
		}
	}
	return nil
}

// secret needs no file for a wrapped command, whose sandboxes end with the listener.
func (c *Config) secret() (string, error) {
	if c.Run != "" && c.SecretFile == "" {
		return rand.Text() + rand.Text(), nil
	}
	if err := trustdir.Check(c.SecretFile); err != nil {
		return "", fmt.Errorf("secret_file: %w", err)
	}
	return readSecret(c.SecretFile)
}

// readSecret creates the file if it is missing. Of several listeners, one wins.
func readSecret(name string) (string, error) {
	secret, err := textfile.Token(name)
	if errors.Is(err, fs.ErrNotExist) {
		if err = createSecret(name); err == nil || errors.Is(err, fs.ErrExist) {
			secret, err = textfile.Token(name)
		}
	}
	if err != nil {
		return "", fmt.Errorf("secret_file: %w", err)
	}
	if len(secret) < 26 {
		return "", &config.FieldError{Field: "secret_file", Problem: name + " has fewer than 26 characters", Remedy: "delete it to get a new one, or fill it with: openssl rand -hex 32"}
	}
	return secret, nil
}

func createSecret(name string) error {
	if err := os.MkdirAll(filepath.Dir(name), 0o700); err != nil {
		return err
	}
	f, err := os.CreateTemp(filepath.Dir(name), ".secret-*")
	if err != nil {
		return err
	}
	defer func() { _ = os.Remove(f.Name()) }()
	_, err = f.WriteString(rand.Text() + rand.Text() + "\n")
	if err := errors.Join(err, f.Sync(), f.Close()); err != nil {
		return err
	}
	return os.Link(f.Name(), name)
}
