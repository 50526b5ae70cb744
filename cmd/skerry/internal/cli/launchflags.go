package cli

import (
	"fmt"
	"reflect"
	"strconv"

	"github.com/spf13/cobra"
	"google.golang.org/protobuf/proto"

	"skerry.internal/internal/api/options"
)

// overrideFlag adds a boolean flag that leaves *value nil unless it is given, so
// that the agent's default applies.
func overrideFlag(c *cobra.Command, value **bool, name, usage string) {
	c.Flags().VarPF(override{value}, name, "", usage).NoOptDefVal = "true"
}

type override struct{ value **bool }

// Type implements pflag.Value.
func (override) Type() string { return "bool" }

// String implements pflag.Value.
func (o override) String() string { return strconv.FormatBool(*o.value != nil && **o.value) }

// Set implements pflag.Value.
func (o override) Set(text string) error {
	b, err := strconv.ParseBool(text)
	*o.value = &b
	return err
}

func liveFlag(c *cobra.Command, live **bool) {
	overrideFlag(c, live, "live", "read the files as they are now, including uncommitted changes")
}

func concurrentFlag(c *cobra.Command, concurrent **bool) {
	overrideFlag(c, concurrent, "concurrent", "do not wait for running executions, and do not block later calls")
}

// optionFlags adds a flag for each option of m that declares its usage.
func optionFlags(c *cobra.Command, m proto.Message) {
	fields := reflect.ValueOf(m).Elem()
	for _, o := range options.Of(m.ProtoReflect().Descriptor()) {
		if o.Usage == "" {
			continue
		}
		switch value := fields.FieldByIndex(o.GoField(fields.Type()).Index).Addr().Interface().(type) {
		case **bool:
			overrideFlag(c, value, o.FlagName(), o.Usage)
		case *bool:
			c.Flags().BoolVar(value, o.FlagName(), false, o.Usage)
		case *string:
			c.Flags().StringVar(value, o.FlagName(), "", o.Usage)
		case *[]string:
			c.Flags().StringSliceVar(value, o.FlagName(), nil, o.Usage)
		case *float64:
			c.Flags().Float64Var(value, o.FlagName(), 0, o.Usage)
		case *uint32:
			c.Flags().Uint32Var(value, o.FlagName(), 0, o.Usage)
		default:
			panic(fmt.Sprintf("%s needs a type that has a flag: bool, optional bool, string, repeated string, double or uint32", o.Field.FullName()))
		}
	}
}

func shellModeFlag(c *cobra.Command, mode *string) {
	c.Flags().StringVar(mode, "shell-mode", "", "strict (bash -euo pipefail) or plain (ordinary bash)")
}
