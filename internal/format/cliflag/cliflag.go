// Package cliflag makes command-line flags accept the spellings of package units.
package cliflag

import (
	"errors"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"skerry.internal/internal/format/units"
)

// Adapt changes the duration and integer flags of c and its subcommands, and
// returns c. An integer flag is a size if its usage mentions bytes.
func Adapt(c *cobra.Command) *cobra.Command {
	adaptAll(c)
	usage := c.UsageFunc()
	c.SetUsageFunc(func(shown *cobra.Command) error {
		shown.LocalFlags().VisitAll(showAsSwitch)
		shown.InheritedFlags().VisitAll(showAsSwitch)
		return usage(shown)
	})
	return c
}

// showAsSwitch keeps pflag from printing "[=true|false]" after a boolean flag in the help.
func showAsSwitch(f *pflag.Flag) {
	if f.Value.Type() == "bool" {
		f.Value = struct{ pflag.Value }{f.Value}
	}
}

func adaptAll(c *cobra.Command) {
	c.Flags().VisitAll(adapt)
	c.PersistentFlags().VisitAll(adapt)
	for _, sub := range c.Commands() {
		adaptAll(sub)
	}
}

func adapt(f *pflag.Flag) {
	switch f.Value.Type() {
	case "duration":
		f.Value = rewritten{f.Value, duration}
		if f.DefValue == "0s" {
			f.DefValue = "0" // pflag omits only this from the help of a custom value
		}
	case "int", "int32", "int64", "uint", "uint32", "uint64":
		if strings.Contains(f.Usage, "bytes") {
			f.Value = rewritten{f.Value, size}
		} else {
			f.Value = rewritten{f.Value, func(text string) (string, error) { return units.Decimal(text), nil }}
		}
	}
}

type rewritten struct {
	pflag.Value
	rewrite func(string) (string, error)
}

// Set implements pflag.Value.
func (r rewritten) Set(text string) error {
	text, err := r.rewrite(text)
	if err != nil {
		return err
	}
	if r.Value.Set(text) != nil {
		return errors.New("must be a whole number within the flag's range")
	}
	return nil
}

// duration leaves negative values to the command, which knows the valid range.
func duration(text string) (string, error) {
	if _, err := time.ParseDuration(text); err == nil {
		return text, nil
	}
	d, err := units.ParseDuration(text)
	return d.String(), err
}

func size(text string) (string, error) {
	n, err := strconv.ParseInt(units.Decimal(text), 0, 64)
	if err != nil {
		n, err = units.ParseSize(text)
	}
	return strconv.FormatInt(n, 10), err
}
