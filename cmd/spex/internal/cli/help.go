package cli

import (
	"fmt"
	"io"
	"slices"
	"strings"
	"text/tabwriter"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
)

// CommandGroup is a part of the list of commands in the help.
type CommandGroup struct {
	Title string
	// Names has the commands, in their order, with blanks between them. One below another is written as spec/apply.
	Names string
}

// connecting are the flags of AddFlags that only say how to reach a server, and what to ask it.
var connecting = strings.Fields("addr ca cert key server-name namespace timeout")

// SetHelp arranges the help of root. offline has the paths of commands that ask no server, without the name of root: their
// help omits the flags for connections. The help of root describes the commands of the first group, and only names the others.
// "help --all" describes all commands and the flags of root.
func SetHelp(root *cobra.Command, offline []string, groups ...CommandGroup) {
	// The first line of the usage has the form of the command already.
	root.SetUsageTemplate(strings.NewReplacer(
		"{{if .HasAvailableSubCommands}}\n  {{.CommandPath}} [command]{{end}}", "", "[command] --help", "COMMAND --help").Replace(root.UsageTemplate()))
	all := false
	root.InitDefaultHelpCmd()
	if c, _, _ := root.Find([]string{"help"}); c != root {
		c.Flags().BoolVar(&all, "all", false, "list all commands, the global flags and the exit statuses")
	}
	help := root.HelpFunc()
	root.SetHelpFunc(func(c *cobra.Command, args []string) {
		defer HideConnecting(c, offline)()
		switch {
		case c != root:
			help(c, args)
		case all:
			writeFullHelp(root, helpSections(root, groups))
		default:
			writeShortHelp(root, helpSections(root, groups))
		}
	})
}

// helpSection is a CommandGroup with its commands.
type helpSection struct {
	title    string
	commands []*cobra.Command
}

// helpSections returns a section for each group, and a last section with the top-level commands that no group mentions.
func helpSections(root *cobra.Command, groups []CommandGroup) []helpSection {
	var sections []helpSection
	others := availableBelow(root)
	for _, g := range groups {
		section := helpSection{title: g.Title}
		for name := range strings.FieldsSeq(g.Names) {
			if c, unknown, _ := root.Find(strings.Split(name, "/")); len(unknown) == 0 {
				section.commands = append(section.commands, c)
				others = slices.DeleteFunc(others, func(other *cobra.Command) bool { return other == topLevel(c) })
			}
		}
		sections = append(sections, section)
	}
	return append(sections, helpSection{"Other", others})
}

// writeShortHelp writes the help that fits one screen.
func writeShortHelp(root *cobra.Command, sections []helpSection) {
	w := tabwriter.NewWriter(root.OutOrStdout(), 0, 0, 2, ' ', 0)
	fmt.Fprintf(w, "%s.\n\n%s:\n", root.Short, sections[0].title)
	for _, c := range sections[0].commands {
		writeCommand(w, c)
	}
	fmt.Fprintf(w, "\nExample:\n%s\n\nMore commands:\n", root.Example)
	for _, section := range sections[1:] {
		names := MapSlice(section.commands, pathBelowRoot)
		fmt.Fprintf(w, "  %s:\t%s\n", section.title, strings.Join(names, " "))
	}
	fmt.Fprintf(w, "\nSee '%s --help'. All commands and global flags: '%s help --all'.\n", root.UseLine(), root.Name())
	_ = w.Flush() // a help function cannot return an error
}

// writeFullHelp writes the first paragraph of the description, all commands, the flags, and the rest of the description.
func writeFullHelp(root *cobra.Command, sections []helpSection) {
	w := tabwriter.NewWriter(root.OutOrStdout(), 0, 0, 2, ' ', 0)
	purpose, rest, _ := strings.Cut(root.Long, "\n\n")
	fmt.Fprintln(w, purpose)
	for _, section := range sections {
		fmt.Fprintf(w, "\n%s:\n", section.title)
		for _, c := range section.commands {
			writeCommandTree(w, topLevel(c))
		}
	}
	fmt.Fprintf(w, "\nGlobal flags:\n%s\n%s\n", root.LocalFlags().FlagUsages(), rest)
	fmt.Fprintf(w, "\nSee '%s --help' for the arguments and flags of a command.\n", root.UseLine())
	_ = w.Flush() // a help function cannot return an error
}

func writeCommandTree(w io.Writer, c *cobra.Command) {
	writeCommand(w, c)
	for _, below := range availableBelow(c) {
		writeCommandTree(w, below)
	}
}

func writeCommand(w io.Writer, c *cobra.Command) {
	fmt.Fprintf(w, "  %s\t%s\n", pathBelowRoot(c), c.Short)
}

func pathBelowRoot(c *cobra.Command) string {
	return strings.TrimPrefix(c.CommandPath(), c.Root().Name()+" ")
}

// topLevel returns the command right below the root that c belongs to.
func topLevel(c *cobra.Command) *cobra.Command {
	for c.HasParent() && c.Parent().HasParent() {
		c = c.Parent()
	}
	return c
}

// plainSwitch hides from pflag that a value is a switch, for which it would print "[=true|false]" after the name.
type plainSwitch struct{ pflag.Value }

// shortenSwitches lets the help of a command list each switch by its name alone.
func shortenSwitches(c *cobra.Command) {
	c.InitDefaultHelpFlag() // this also merges the inherited flags
	c.Flags().VisitAll(func(f *pflag.Flag) {
		if f.Value.Type() == "bool" {
			f.Value = plainSwitch{f.Value}
		}
	})
}

// HideConnecting prepares the flags of c for its help. It hides those for connections if c, or a command above it, asks no server.
// The caller calls show after it has printed what it wanted.
func HideConnecting(c *cobra.Command, offline []string) (show func()) {
	shortenSwitches(c)
	path := c.CommandPath()
	isOffline := slices.ContainsFunc(offline, func(below string) bool { return strings.HasPrefix(path+" ", c.Root().Name()+" "+below+" ") })
	set := func(hidden bool) {
		for _, name := range connecting {
			if f := c.Root().PersistentFlags().Lookup(name); f != nil {
				f.Hidden = hidden
			}
		}
	}
	set(isOffline)
	return func() { set(false) }
}

// WarnOfClientTLS warns who starts a server with the flags by which clients use TLS: the server would be open. own names
// the flags of the server.
func (a *App) WarnOfClientTLS(c *cobra.Command, own string) {
	for _, name := range []string{"ca", "cert", "key"} {
		if c.Flags().Changed(name) {
			a.Warnf("--%s is for clients and does not protect a server: use %s", name, own)
		}
	}
}
