package main

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/spexio/spex/client"
	"github.com/spexio/spex/cmd/spex/internal/cli"
	"github.com/spexio/spex/cmd/spex/internal/cluster"
	"github.com/spexio/spex/cmd/spex/internal/view"
	"github.com/spexio/spex/cmd/spex/internal/watch"
	"github.com/spexio/spex/internal/report/triage"
	"github.com/spexio/spex/internal/text/safetext"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

const (
	// completeWithin is how long a shell waits for an answer. After that it offers nothing.
	completeWithin = time.Second
	// maxCompletions is the largest number of instances or steps that the shell offers.
	maxCompletions = 50
)

// completer returns the completions of a word, each optionally with a tab and a description. args are
// the arguments before that word.
type completer func(ctx context.Context, c *client.Client, args []string, word string) ([]cobra.Completion, error)

// argumentCompleters has a completer for each name of an argument in the usage of commands.
var argumentCompleters = map[string]completer{
	"SPEC": completeSpecs, "NAME": completeSpecs, "ID": completeInstances, "NODE": cluster.CompleteNodes, "TRANSITION": completeDeviations,
	"DEVIATION": completeDeviationIDs,
}

// fileArguments has the names of the arguments for which the shell offers files.
var fileArguments = map[string]bool{"FILE": true, "LOG": true, "LOG|MAPPING": true, "SPEC.yaml": true, "DIR": true, "PATH": true, "A": true, "B": true, "IN": true, "OUT": true}

// flagWords are the values of flags that mean the same in every command.
var flagWords = map[string][]cobra.Completion{
	"output":     {string(cli.OutputTable), string(cli.OutputJSON)},
	"log-level":  {"debug", "info", "warn", "error"},
	"log-format": {"text", "json"},
	"timing":     {"lan", "wan", "test"},
	"sort":       {"id", "updated", "created"},
}

// asksForCompletions reports whether a shell may have made this call. Other calls do without completions, which are half the work of
// building the commands, and which cobra never frees.
func asksForCompletions(args []string) bool {
	return slices.Contains(args, cobra.ShellCompRequestCmd) || slices.Contains(args, cobra.ShellCompNoDescRequestCmd)
}

// addCompletions lets shells complete the arguments and flags of a command and of its subcommands.
func addCompletions(a *cli.App, cmd *cobra.Command) {
	if cmd.ValidArgsFunction == nil && (!cmd.HasSubCommands() || strings.Contains(cmd.Use, "DEVIATION")) {
		cmd.ValidArgsFunction = func(cmd *cobra.Command, args []string, word string) ([]cobra.Completion, cobra.ShellCompDirective) {
			return completeArgument(a, cmd, args, word)
		}
	}
	visit := func(f *pflag.Flag) {
		switch {
		case flagWords[f.Name] != nil:
			_ = cmd.RegisterFlagCompletionFunc(f.Name, cobra.FixedCompletions(flagWords[f.Name], cobra.ShellCompDirectiveNoFileComp))
		case f.Name == "kind":
			_ = cmd.RegisterFlagCompletionFunc(f.Name, cobra.FixedCompletions(watch.KindNames(), cobra.ShellCompDirectiveNoFileComp))
		case f.Name == "spec":
			_ = cmd.RegisterFlagCompletionFunc(f.Name, func(cmd *cobra.Command, args []string, word string) ([]cobra.Completion, cobra.ShellCompDirective) {
				return complete(cmd.Context(), a, completeSpecs, args, word)
			})
		}
	}
	cmd.LocalFlags().VisitAll(visit)
	for _, sub := range cmd.Commands() {
		addCompletions(a, sub)
	}
}

// completeArgument reads from the usage of the command which argument the word is, and completes it.
func completeArgument(a *cli.App, cmd *cobra.Command, args []string, word string) ([]cobra.Completion, cobra.ShellCompDirective) {
	names := strings.Fields(cmd.Use)[1:]
	if len(names) == 0 {
		return nil, cobra.ShellCompDirectiveNoFileComp
	}
	last := names[len(names)-1]
	switch {
	case len(args) < len(names):
		last = names[len(args)]
	case !strings.HasSuffix(last, "..."):
		return nil, cobra.ShellCompDirectiveNoFileComp
	}
	name := strings.TrimSuffix(strings.Trim(last, "[]"), "...")
	if fileArguments[name] {
		return nil, cobra.ShellCompDirectiveDefault
	}
	return complete(cmd.Context(), a, argumentCompleters[name], args, word)
}

// complete asks the cluster for completions. It returns none if no server answers in time.
func complete(ctx context.Context, a *cli.App, ask completer, args []string, word string) ([]cobra.Completion, cobra.ShellCompDirective) {
	if ask == nil {
		return nil, cobra.ShellCompDirectiveNoFileComp
	}
	if ctx == nil {
		ctx = context.Background()
	}
	ctx, cancel := context.WithTimeout(ctx, completeWithin)
	defer cancel()
	a.Options.Timeout = completeWithin
	var found []cobra.Completion
	// A list that the time limit cut short is useful too.
	_ = a.WithQuietClient(ctx, completeWithin, func(c *client.Client) (err error) {
		found, err = ask(ctx, c, args, word)
		return err
	})
	return typeable(found), cobra.ShellCompDirectiveNoFileComp
}

// typeable drops completions that a shell would not show as they are, and escapes the descriptions of the
// others.
func typeable(found []cobra.Completion) []cobra.Completion {
	out := found[:0]
	for _, c := range found {
		word, about, described := strings.Cut(c, "\t")
		if word != safetext.Visible(word) {
			continue
		}
		if described {
			c = cobra.CompletionWithDesc(word, safetext.Visible(about))
		}
		out = append(out, c)
	}
	return out
}

func completeSpecs(ctx context.Context, c *client.Client, _ []string, word string) (found []cobra.Completion, err error) {
	resp, err := c.FindSpecifications(ctx, &spexv1.ListSpecificationsRequest{WithoutDeviations: true})
	for _, s := range resp.GetSpecifications() {
		if strings.HasPrefix(s.GetName(), word) {
			found = append(found, cobra.CompletionWithDesc(s.GetName(), fmt.Sprintf("version %d, model %s", s.GetVersion(), view.ModeName(s.GetModel().GetMode()))))
		}
	}
	return found, err
}

// completeInstances offers the first instances, in the order of their shards and ids.
func completeInstances(ctx context.Context, c *client.Client, args []string, word string) (found []cobra.Completion, err error) {
	if len(args) > 0 {
		return nil, nil // the user chooses the id of a new instance
	}
	filter := client.ListFilter{Limit: maxCompletions, Stale: true}
	if word != "" {
		filter.Where = fmt.Sprintf("id.startsWith(%q)", word)
	}
	for i, err := range c.List(ctx, filter) {
		if err != nil {
			return found, err
		}
		found = append(found, cobra.CompletionWithDesc(i.GetId(), i.GetSpec()+" in "+i.GetState()))
	}
	return found, nil
}

// completeDeviations offers the transitions that can be accepted or rejected.
func completeDeviations(ctx context.Context, c *client.Client, args []string, word string) (found []cobra.Completion, err error) {
	resp, err := c.Deviations(ctx, args[0], maxCompletions)
	for _, d := range resp.GetDeviations() {
		t := d.GetTransition()
		if text := view.ShowTransition(t.GetFrom(), t.GetAction(), t.GetTo()); strings.HasPrefix(text, word) && d.GetRejection() == nil {
			found = append(found, text)
		}
	}
	return found, err
}

// completeDeviationIDs offers the ids of the worst deviations.
func completeDeviationIDs(ctx context.Context, c *client.Client, _ []string, word string) (found []cobra.Completion, err error) {
	resp, err := c.FindDeviations(ctx, &spexv1.ListDeviationsRequest{OnlyList: true, Limit: maxCompletions, Order: spexv1.DeviationOrder_DEVIATION_ORDER_WORST})
	for _, d := range resp.GetList() {
		if strings.HasPrefix(d.GetId(), word) {
			about := cli.Sprintf("%s: %s", d.GetState(), triage.Caption(d))
			found = append(found, cobra.CompletionWithDesc(d.GetId(), string(about)))
		}
	}
	return found, err
}
