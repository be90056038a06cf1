package cli

import (
	"strings"

	"github.com/spf13/cobra"
)

// GroupCommand makes cmd a command that only has subcommands. Without it, cobra would answer a
// mistyped subcommand below the root with the help text and success.
func GroupCommand(cmd *cobra.Command, subs ...*cobra.Command) *cobra.Command {
	cmd.AddCommand(subs...)
	cmd.Args = cobra.ArbitraryArgs
	cmd.DisableFlagsInUseLine = true
	cmd.RunE = func(c *cobra.Command, args []string) error {
		if len(args) == 0 {
			if !c.HasParent() {
				return c.Help()
			}
			return Usagef("%s needs a command: one of %s", c.CommandPath(), strings.Join(visibleNames(c), ", "))
		}
		return unknownCommand(c, args)
	}
	// In "spex status --wait" the command is wrong, not the flag. The commands below inherit this function.
	cmd.SetFlagErrorFunc(func(c *cobra.Command, err error) error {
		if words := c.Flags().Args(); c == cmd && len(words) > 0 {
			return unknownCommand(c, words)
		}
		return err
	})
	return cmd
}

func visibleNames(c *cobra.Command) []string {
	var names []string
	for _, sub := range c.Commands() {
		if sub.IsAvailableCommand() {
			names = append(names, sub.Name())
		}
	}
	return names
}

// ExactArgs requires the named arguments. The error names the missing one.
func ExactArgs(names ...string) cobra.PositionalArgs { return RangeArgs(len(names), names...) }

// RangeArgs allows one argument for each of the names, in this order. The parameter least is the number of
// required arguments; the arguments after these are optional.
func RangeArgs(least int, names ...string) cobra.PositionalArgs {
	return func(_ *cobra.Command, args []string) error {
		if len(args) < least {
			return Usagef("%s is missing", names[len(args)])
		}
		if len(args) > len(names) {
			return Usagef("too many arguments: %q", args[len(names)])
		}
		return nil
	}
}

// SomeArgs requires at least one argument, which name describes.
func SomeArgs(name string) cobra.PositionalArgs {
	return func(_ *cobra.Command, args []string) error {
		if len(args) == 0 {
			return Usagef("%s is missing: give one or more", name)
		}
		return nil
	}
}
