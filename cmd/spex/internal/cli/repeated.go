package cli

import (
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
)

// refuseRepetitions makes cmd and the commands below it refuse a command line that gives two values to an option that takes one. pflag
// would forget the first.
func refuseRepetitions(cmd *cobra.Command, line []string) {
	check := cmd.Args
	cmd.Args = func(c *cobra.Command, args []string) error {
		if err := findRepetition(c, line); err != nil || check == nil {
			return err
		}
		return check(c, args)
	}
	for _, sub := range cmd.Commands() {
		refuseRepetitions(sub, line)
	}
}

// findRepetition reads a command line that c has accepted once more, and sets nothing.
func findRepetition(c *cobra.Command, line []string) error {
	flags, given := pflag.NewFlagSet(c.Name(), pflag.ContinueOnError), map[string]string{}
	flags.AddFlagSet(c.Flags())
	return flags.ParseAll(line, func(f *pflag.Flag, value string) error {
		if first, twice := given[f.Name]; twice && first != value && !isList(f) {
			return GivenTwice(f.Name, first, value)
		}
		given[f.Name] = value
		return nil
	})
}

func isList(f *pflag.Flag) bool {
	return strings.HasSuffix(f.Value.Type(), "Slice") || strings.HasSuffix(f.Value.Type(), "Array")
}

// GivenTwice returns the error for two values of an option that exclude each other. It shows no URL and no shell command, which may have
// a secret anywhere.
func GivenTwice(name, first, second string) error {
	if strings.HasSuffix(name, "-url") || strings.HasSuffix(name, "-command") || strings.Contains(first+" "+second, "://") {
		return Usagef("--%s is given twice, with different values: give only one", name)
	}
	return Usagef("--%s is given twice, as %q and as %q: give only one", name, first, second)
}
