package main

import (
	"bytes"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/spexio/spex/cmd/spex/internal/cli"
)

// parseOnly runs a command line up to the body of its command, and returns the command.
func parseOnly(t *testing.T, path []string, options ...string) (cmd *cobra.Command, status int, stderr string) {
	var out bytes.Buffer
	a := &cli.App{Stdout: &out, Stderr: &out, Env: func(string) string { return "" }}
	root := newRootCommand(a)
	cmd, _, _ = root.Find(path)
	cmd.Args, cmd.PreRunE = cobra.ArbitraryArgs, nil
	cmd.RunE = func(*cobra.Command, []string) error { return nil }
	status = a.Execute(t.Context(), root, slices.Concat(path, options))
	return cmd, status, out.String()
}

// twoValues returns two values that an option takes. It changes the option.
func twoValues(f *pflag.Flag) []string {
	candidates := slices.Concat([]string{"11", "12", "true", "false", "1s", "2s", "table", "json", "written", "value", "strong", "weak"}, strings.Split(f.Value.Type(), "|"))
	candidates = slices.DeleteFunc(candidates, func(v string) bool { return f.Value.Set(v) != nil })
	if len(candidates) < 2 || candidates[0] == candidates[1] {
		return nil
	}
	return candidates[:2]
}

func TestNoOptionLosesItsFirstValue(t *testing.T) {
	var visit func(c *cobra.Command)
	visit = func(c *cobra.Command) {
		// One command line has all lists, and all other options twice with one value.
		path, harmless, lists := strings.Fields(c.CommandPath())[1:], []string(nil), map[string][]string{}
		flags := c.LocalFlags()
		if c.Name() == "apply" {
			flags.AddFlagSet(c.InheritedFlags())
		}
		flags.VisitAll(func(f *pflag.Flag) {
			values := twoValues(f)
			if values == nil {
				t.Fatalf("%s --%s: add two of its values to twoValues", c.CommandPath(), f.Name)
			}
			first, second := "--"+f.Name+"="+values[0], "--"+f.Name+"="+values[1]
			if kind := f.Value.Type(); strings.HasSuffix(kind, "Slice") || strings.HasSuffix(kind, "Array") {
				harmless, lists[f.Name] = append(harmless, first, second), values
				return
			}
			harmless = append(harmless, first, first)
			want := fmt.Sprintf("--%s is given twice, as %q and as %q", f.Name, values[0], values[1])
			if f.Name == "notify-url" || strings.HasSuffix(f.Name, "-command") {
				want = "--" + f.Name + " is given twice, with different values"
			}
			if _, status, said := parseOnly(t, path, first, second); status != cli.ExitUsage || !strings.Contains(said, want) {
				t.Errorf("%s %s %s: exit %d\n%s", c.CommandPath(), first, second, status, said)
			}
		})
		parsed, _, said := parseOnly(t, path, harmless...)
		if strings.Contains(said, "given twice") || strings.Contains(said, "invalid argument") {
			t.Errorf("%s: %s", c.CommandPath(), said)
		}
		for name, values := range lists {
			if got := parsed.Flag(name).Value.String(); got != "["+strings.Join(values, ",")+"]" {
				t.Errorf("%s --%s is %s after %s", c.CommandPath(), name, got, values)
			}
		}
		for _, sub := range c.Commands() {
			visit(sub)
		}
	}
	visit(newRootCommand(&cli.App{Env: func(string) string { return "" }}))
}

func TestWhatCountsAsARepetition(t *testing.T) {
	for line, want := range map[string]string{
		"-o json spec list --output table":                            `--output is given twice, as "json" and as "table"`,
		"spec apply --dry-run --dry-run=false":                        `--dry-run is given twice, as "true" and as "false"`,
		"spec apply --dry-run --dry-run=true":                         "",
		"dev --nodes 1 -- make --nodes 2 --nodes 3":                   "",
		"instance init --request-id --namespace=a --namespace=b":      "",
		"server --config a.yaml --config b.yaml":                      `--config is given twice, as "a.yaml" and as "b.yaml"`,
		"server --notify-url hooks/secret --notify-url hooks/secret2": "--notify-url is given twice",
		"restore --missing-from a --missing-from s3://key:secret@b/c": "--missing-from is given twice",
	} {
		_, status, said := parseOnly(t, strings.Fields(line))
		if (status == cli.ExitOK) != (want == "") || !strings.Contains(said, want) || strings.Contains(said, "secret") {
			t.Errorf("%s: exit %d\n%s", line, status, said)
		}
	}
}

func TestATableGetsOneValueOfAnOption(t *testing.T) {
	s := session{t, newShell(nil)}
	s.says("attach orders --status a --status b", cli.ExitUsage, `--status is given twice, as "a" and as "b"`)
	s.says("attach orders --counts lines=a --counts lines=b", cli.ExitUsage, `--counts is given twice, as "lines=a" and as "lines=b"`)
	s.says("attach orders --child lines --child lines=order_id", cli.ExitUsage, "--child is given twice")
	s.says("attach orders --status a --status a --status lines=b --child x --child y", cli.ExitUsage, "--out is missing")
}
