package flags

import (
	"fmt"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/raftlock/raftlock/internal/base/parse"
)

// UseParsers has package parse read all durations and booleans of cmd and its subcommands.
func UseParsers(cmd *cobra.Command) {
	// cobra would add these later, and the help would list "[=true|false]" for them alone.
	cmd.InitDefaultHelpFlag()
	cmd.InitDefaultVersionFlag()
	cmd.Flags().VisitAll(func(f *pflag.Flag) {
		switch f.Value.Type() {
		case "bool":
			f.Value = parsed[bool]{f.Value, parse.Bool}
		case "duration":
			f.Value = parsed[time.Duration]{f.Value, parse.Duration}
			if f.DefValue == "0s" {
				f.DefValue = "0" // the help hides "0s" only for pflag's own type
			}
		}
	})
	for _, sub := range cmd.Commands() {
		UseParsers(sub)
	}
}

// parsed is a flag's value with another parser in front.
type parsed[T any] struct {
	pflag.Value
	parse func(string) (T, error)
}

func (p parsed[T]) Set(text string) error {
	value, err := p.parse(text)
	if err != nil {
		return err
	}
	return p.Value.Set(fmt.Sprint(value))
}
