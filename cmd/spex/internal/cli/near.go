package cli

import (
	"cmp"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/spexio/spex/internal/text/wording"
)

// unknownCommand is the error for words that begin with none of the commands of group.
func unknownCommand(group *cobra.Command, words []string) error {
	hint := "one of " + strings.Join(visibleNames(group), ", ")
	if meant := meantCommands(group, words); len(meant) > 0 {
		paths := MapSlice(meant, func(c *cobra.Command) string { return "'" + c.CommandPath() + "'" })
		last := len(paths) - 1
		hint = "did you mean " + strings.TrimPrefix(strings.Join(paths[:last], ", ")+" or ", " or ") + paths[last] + "?"
	}
	return Usagef("unknown command %q for %q: %s", words[0], group.CommandPath(), hint)
}

// meantCommands returns the commands of the whole tree that are nearest to the words after group. A command in another
// group is as far away as one with a wrong letter. The second word counts if it names the command below the first, as in
// "instances list", or the one above it, as in "list instances".
func meantCommands(group *cobra.Command, words []string) []*cobra.Command {
	const secondWord = 10 // outweighs any misspelling
	var meant []*cobra.Command
	var least int
	offer := func(c *cobra.Command, cost int) {
		if len(meant) == 0 || cost < least {
			meant, least = nil, cost
		}
		if cost == least && !slices.Contains(meant, c) {
			meant = append(meant, c)
		}
	}
	second := func(c *cobra.Command) (cost int, near bool) {
		if len(words) < 2 || !c.HasParent() {
			return 0, false
		}
		cost, near = distanceTo(c, words[1])
		return cost - secondWord, near
	}
	for level := availableBelow(group.Root()); len(level) > 0; level = availableBelow(level...) {
		for _, c := range level {
			cost, near := distanceTo(c, words[0])
			if !near {
				continue
			}
			if c.Parent() != group {
				cost++
			}
			offer(c, cost)
			if more, near := second(c.Parent()); near {
				offer(c, cost+more)
			}
			for _, below := range availableBelow(c) {
				if more, near := second(below); near {
					offer(below, cost+more)
				}
			}
		}
	}
	elsewhere := func(c *cobra.Command) int {
		if c.Parent() == group {
			return 0
		}
		return 1
	}
	slices.SortStableFunc(meant, func(a, b *cobra.Command) int { return cmp.Compare(elsewhere(a), elsewhere(b)) })
	return meant
}

// distanceTo returns how far a word is from the name of c, and whether it is near enough to stand for it. The words of
// SuggestFor count as the name if they are spelled right.
func distanceTo(c *cobra.Command, word string) (distance int, near bool) {
	name, word := c.Name(), strings.ToLower(word)
	switch {
	case word == name || slices.Contains(c.SuggestFor, word):
		return 0, true
	case len(word) > 2 && strings.HasPrefix(name, word), len(name) > 3 && strings.HasPrefix(word, name):
		return 1, true
	case wording.Suggest(word, []string{name}) != "":
		return wording.Distance(word, name), true
	}
	return 0, false
}

func availableBelow(groups ...*cobra.Command) []*cobra.Command {
	var below []*cobra.Command
	for _, g := range groups {
		for _, c := range g.Commands() {
			if c.IsAvailableCommand() {
				below = append(below, c)
			}
		}
	}
	return below
}
