package slurm

import (
	"cmp"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"
	"unicode"

	"skerry.internal/config"
	"skerry.internal/internal/adapter/provision"
)

// Config is pools.yaml. deploy/examples/pools.yaml describes its keys.
type Config struct {
	Coordinators   []string         `yaml:"coordinators"`
	StateDir       string           `yaml:"state_dir"`
	Interval       config.Duration  `yaml:"interval"`
	CommandTimeout config.Duration  `yaml:"command_timeout"`
	Pools          map[string]*Pool `yaml:"pools"`

	// inJob makes pilots a step of the caller's job.
	inJob bool
	// programDirs are added to the PATH of jobs.
	programDirs []string
}

// Load reads a configuration and applies the defaults. Paths are relative to its file.
func Load(path string) (Config, error) {
	c := Config{Interval: config.Duration(15 * time.Second), CommandTimeout: config.Duration(30 * time.Second)}
	if err := config.Load(&c, config.Source{Path: path}); err != nil {
		return c, err
	}
	path, err := filepath.Abs(path)
	if err != nil {
		return c, err
	}
	c.programDirs = programDirs()
	dir := filepath.Dir(path)
	c.StateDir = resolve(dir, cmp.Or(c.StateDir, strings.TrimSuffix(path, filepath.Ext(path))+".state"))
	if strings.ContainsAny(filepath.ToSlash(c.StateDir), `%\`) || hasControl(c.StateDir) {
		return c, provision.Invalid("state_dir", "choose another directory", "%q has a character that Slurm interprets in file names", c.StateDir)
	}
	for _, p := range c.Pools {
		p.RunnerdConfig = resolve(dir, p.RunnerdConfig)
		if p.Runnerd = cmp.Or(p.Runnerd, installedRunnerd()); strings.Contains(p.Runnerd, "/") {
			p.Runnerd = resolve(dir, p.Runnerd)
		}
	}
	return c, nil
}

func resolve(dir, path string) string {
	if rest, ok := strings.CutPrefix(path, "~/"); ok {
		home, _ := os.UserHomeDir()
		return filepath.Join(home, rest)
	}
	if path == "" || filepath.IsAbs(path) {
		return path
	}
	return filepath.Join(dir, path)
}

// installedRunnerd prefers the runnerd beside this program to one in the job's PATH.
func installedRunnerd() string {
	self, _ := os.Executable()
	path := filepath.Join(filepath.Dir(self), "runnerd")
	if _, err := os.Stat(path); err != nil {
		return "runnerd"
	}
	return path
}

// Validate implements config.Validator. It also completes the pools.
func (c *Config) Validate() error {
	switch {
	case len(c.Pools) == 0:
		return provision.Invalid("pools", "add one, as in pools: {cpu: {time_limit: 4h, max: 2}}", "is empty")
	case c.Interval.D() < 100*time.Millisecond || c.Interval.D() > 2*time.Minute:
		return provision.Invalid("interval", "use the default, 15s", "is not from 100ms to 2m")
	case c.CommandTimeout.D() < time.Second:
		return provision.Invalid("command_timeout", "use the default, 30s", "is less than 1s")
	}
	if err := c.UseCoordinators(c.Coordinators); err != nil {
		return err
	}
	for _, name := range c.Names() {
		c.Pools[name] = cmp.Or(c.Pools[name], &Pool{})
		if err := c.Pools[name].complete(name); err != nil {
			err.Field = strings.TrimSuffix("pools."+name+"."+err.Field, ".")
			return err
		}
	}
	return nil
}

// UseCoordinators sets the endpoints that pilots join.
func (c *Config) UseCoordinators(endpoints []string) error {
	c.Coordinators = nil
	for _, text := range endpoints {
		url, err := config.Endpoint(strings.TrimSpace(text))
		if err != nil || !strings.HasPrefix(url, "https://") {
			return provision.Invalid("coordinators", "list the https addresses at which compute nodes reach a cluster made by coordinator init", "pilots cannot join %q", text)
		}
		c.Coordinators = append(c.Coordinators, url)
	}
	return nil
}

// Names returns the pools' names in order.
func (c *Config) Names() []string { return slices.Sorted(maps.Keys(c.Pools)) }

func hasControl(text string) bool { return strings.ContainsFunc(text, unicode.IsControl) }
