// Package typedflag lets the flags of a command line take the forms of package typed, such as 90min and yes.
package typedflag

import (
	"fmt"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"warren/internal/typed"
)

// value spells a text as pflag expects it, and passes it on.
type value struct {
	pflag.Value
	read func(string) (any, error)
}

func (v value) Set(text string) error {
	meant, err := v.read(text)
	if err != nil {
		return err
	}
	return v.Value.Set(fmt.Sprint(meant))
}

func adapt[T any](f *pflag.Flag, read func(string) (T, error)) {
	if _, isAdapted := f.Value.(value); !isAdapted {
		f.Value = value{f.Value, func(text string) (any, error) { return read(text) }}
	}
}

// SetUnit gives an integer flag a unit.
func SetUnit(f *pflag.Flag, unit typed.Unit) { adapt(f, unit.Parse) }

// Adapt changes each Boolean, integer and duration among the flags.
func Adapt(flags *pflag.FlagSet) {
	flags.VisitAll(func(f *pflag.Flag) {
		switch f.Value.Type() {
		case "bool":
			adapt(f, typed.Bool)
		case "int", "int64":
			adapt(f, typed.Integer)
		case "duration":
			adapt(f, typed.Duration)
			if f.DefValue == "0s" { // the help omits only this zero of a foreign type
				f.DefValue = "0"
			}
		}
	})
}

// AdaptAll adapts the flags of a command and of all below it.
func AdaptAll(c *cobra.Command) {
	Adapt(c.Flags())
	Adapt(c.PersistentFlags())
	for _, sub := range c.Commands() {
		AdaptAll(sub)
	}
}
