package cli

import (
	"fmt"
	"io"
	"slices"
	"strings"
	"text/tabwriter"

	"github.com/spf13/cobra"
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
// help omits the flags for connections.
func SetHelp(root *cobra.Command, offline []string, groups ...CommandGroup) {
	// The first line of the usage has the form of the command already.
	root.SetUsageTemplate(strings.NewReplacer(
		"{{if .HasAvailableSubCommands}}\n  {{.CommandPath}} [command]{{end}}", "", "[command] --help", "COMMAND --help").Replace(root.UsageTemplate()))
	help := root.HelpFunc()
	root.SetHelpFunc(func(c *cobra.Command, args []string) {
		defer HideConnecting(c, offline)()
		if c == root {
			writeRootHelp(root, groups)
		} else {
			help(c, args)
		}
	})
}

// writeRootHelp writes first what a new user needs: the first paragraph of the description, the example, and the groups.
// The rest of the description follows the flags.
func writeRootHelp(root *cobra.Command, groups []CommandGroup) {
	var b strings.Builder
	purpose, rest, _ := strings.Cut(root.Long, "\n\n")
	fmt.Fprintf(&b, "%s\n\nExample:\n%s\n", purpose, root.Example)
	others := availableBelow(root)
	list := func(title string, commands []*cobra.Command) {
		fmt.Fprintf(&b, "\n%s:\n", title)
		columns := tabwriter.NewWriter(&b, len("  completion  "), 0, 2, ' ', 0)
		for _, c := range commands {
			fmt.Fprintf(columns, "  %s\t%s\n", strings.TrimPrefix(c.CommandPath(), root.Name()+" "), c.Short)
		}
		_ = columns.Flush() // into memory
	}
	for _, g := range groups {
		var commands []*cobra.Command
		for name := range strings.FieldsSeq(g.Names) {
			if c, unknown, _ := root.Find(strings.Split(name, "/")); len(unknown) == 0 {
				commands = append(commands, c)
			}
		}
		list(g.Title, commands)
		others = slices.DeleteFunc(others, func(c *cobra.Command) bool { return slices.Contains(commands, c) })
	}
	list("Other commands", others)
	fmt.Fprintf(&b, "\nFlags:\n%s\n%s\n\nUse \"%s --help\" for more information about a command.\n", root.LocalFlags().FlagUsages(), rest, root.UseLine())
	_, _ = io.WriteString(root.OutOrStdout(), b.String())
}

// HideConnecting hides the flags for connections if c, or a command above it, asks no server. The caller calls show
// after it has printed what it wanted.
func HideConnecting(c *cobra.Command, offline []string) (show func()) {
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
