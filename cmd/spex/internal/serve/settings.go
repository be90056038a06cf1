package serve

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
	"go.yaml.in/yaml/v3"

	"github.com/spexio/spex/cmd/spex/internal/cli"
	"github.com/spexio/spex/internal/storage/settings"
)

const maxSettingsBytes = 1 << 20

// loadSettings sets the flags of cmd that were not given, first from the environment and then from the
// YAML file. Flags, environment and file have the same names and rules for settings.
func loadSettings(a *cli.App, cmd *cobra.Command, file string) error {
	if file == "" {
		file = a.Env(settingName("config"))
	}
	given := map[string]bool{}
	var err error
	cmd.LocalNonPersistentFlags().VisitAll(func(f *pflag.Flag) {
		given[f.Name] = f.Changed
		if f.Changed || f.Name == "config" || f.Name == "help" {
			return
		}
		name := settingName(f.Name)
		value := a.Env(name)
		if value == "" {
			return
		}
		if e := setSetting(cmd, f, value); e != nil {
			err = errors.Join(err, cli.Usagef("%s=%q: %v", name, value, e))
		}
		given[f.Name] = true
	})
	if err != nil || file == "" {
		return err
	}
	return settingsFromFile(cmd, file, given)
}

// fallBack reads --fallback-config, unless the other settings describe a node. So the image starts a single node by default, and
// variables that describe a member of a cluster get none of that node's settings.
func (o *serverOptions) fallBack(a *cli.App, cmd *cobra.Command) error {
	given := map[string]bool{}
	cmd.Flags().Visit(func(f *pflag.Flag) { given[f.Name] = true })
	hasFile := given["config"] || a.Env(settingName("config")) != ""
	isMember := given["name"] || given["join"] || given["expect"]
	if o.fallback == "" || hasFile || isMember {
		return nil
	}
	if err := settingsFromFile(cmd, o.fallback, given); err != nil {
		return cli.Usagef("--fallback-config takes the place of %v", err)
	}
	return nil
}

// readSettings returns the mapping in a file, or nil if the file has none. It reads the file to its end.
func readSettings(file string) (top *yaml.Node, err error) {
	r, err := os.Open(file)
	if err != nil {
		return nil, cli.Usagef("--config: %v", err)
	}
	defer r.Close()
	data, err := io.ReadAll(io.LimitReader(r, maxSettingsBytes+1))
	if err != nil {
		return nil, cli.Usagef("--config %s: %v", file, err)
	}
	if len(data) > maxSettingsBytes {
		return nil, cli.Usagef("--config %s: larger than %d bytes", file, maxSettingsBytes)
	}
	for decoder := yaml.NewDecoder(bytes.NewReader(data)); ; {
		var doc yaml.Node
		switch err := decoder.Decode(&doc); {
		case errors.Is(err, io.EOF):
			return top, nil
		case err != nil:
			return nil, cli.Usagef("--config %s: %v", file, err)
		case len(doc.Content) == 0 || doc.Content[0].Kind == yaml.ScalarNode && doc.Content[0].Value == "":
			// Templates leave empty documents.
		case top != nil:
			return nil, cli.Usagef("--config %s:%d: a second document begins here: remove the line ---, so that all settings are in one", file, doc.Line)
		case doc.Content[0].Kind != yaml.MappingNode:
			return nil, cli.Usagef("--config %s:%d: want a mapping of settings, for example `name: n1`", file, doc.Content[0].Line)
		default:
			top = doc.Content[0]
		}
	}
}

func settingsFromFile(cmd *cobra.Command, file string, given map[string]bool) error {
	top, err := readSettings(file)
	if top == nil {
		return err
	}
	seen := map[string]bool{}
	for i := 0; i+1 < len(top.Content); i += 2 {
		key, value := unalias(top.Content[i]), unalias(top.Content[i+1])
		at := fmt.Sprintf("--config %s:%d", file, key.Line)
		name := strings.ReplaceAll(key.Value, "_", "-")
		f := cmd.LocalNonPersistentFlags().Lookup(name)
		switch {
		case f == nil || name == "config" || name == "help":
			return cli.Usagef("%s: there is no setting %q: see '%s --help'", at, key.Value, cmd.CommandPath())
		case seen[name]:
			return cli.Usagef("%s: %q is set twice", at, key.Value)
		}
		seen[name] = true
		if value.Tag == "!!null" {
			continue // a null value counts as a missing line
		}
		text, err := settingText(f, value)
		if err != nil {
			return cli.Usagef("%s: %s: %v", at, key.Value, err)
		}
		if given[name] {
			continue
		}
		if err := setSetting(cmd, f, text); err != nil {
			return cli.Usagef("%s: %s: %v", at, key.Value, err)
		}
	}
	return nil
}

// settingsFlags are the flags for the settings that a new cluster begins with.
func settingsFlags(f *pflag.FlagSet, s *settings.Settings) {
	def := settings.Settings{}.WithDefaults()
	f.Uint64Var(&s.ReportRetention, "report-retention", def.ReportRetention,
		"`number` of reports of each class that a shard of a new cluster keeps for watches")
	cli.DurationVar(f, &s.RequestWindow, "request-window", def.RequestWindow,
		"`time` for which a new cluster remembers request ids and what was deleted")
	f.Uint64Var(&s.Tombstones, "tombstones", def.Tombstones,
		"`number` of tombstones that a shard of a new cluster keeps; those of the last five minutes always stay")
	f.Uint64Var(&s.SpecVersions, "spec-versions", def.SpecVersions,
		"`number` of versions of a specification that a new cluster keeps, the newest included; older ones stay while they are in use; 0 means the default")
	f.BoolVar(&s.AutoSplit, "auto-split", false, "let a new cluster split its shards by itself as nodes join")
}
