package cluster

import (
	"cmp"
	"fmt"
	"io"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/spexio/spex/client"
	"github.com/spexio/spex/cmd/spex/internal/cli"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// setting is one of the settings of the cluster.
type setting struct {
	name, meaning string
	// set adds a value to a change. An empty value stands for the default.
	set func(c *client.SettingsChange, value string) error
	// show returns the value as text.
	show func(s *spexv1.ClusterSettings) string
}

var clusterSettings = []setting{
	{"report_retention", "reports of each class that a shard keeps for watches",
		func(c *client.SettingsChange, v string) error { return parseCount(&c.ReportRetention, v) },
		func(s *spexv1.ClusterSettings) string { return fmt.Sprint(s.GetReportRetention()) }},
	{"request_window", "how long request ids and tombstones are remembered",
		func(c *client.SettingsChange, v string) error { return parseWindow(&c.RequestWindow, v) },
		func(s *spexv1.ClusterSettings) string { return s.GetRequestWindow().AsDuration().String() }},
	{"tombstones", "tombstones that a shard keeps; the youngest always stay",
		func(c *client.SettingsChange, v string) error { return parseCount(&c.Tombstones, v) },
		func(s *spexv1.ClusterSettings) string { return fmt.Sprint(s.GetTombstones()) }},
	{"spec_versions", "versions of a specification that are kept, the newest included",
		func(c *client.SettingsChange, v string) error { return parseCount(&c.SpecVersions, v) },
		func(s *spexv1.ClusterSettings) string { return fmt.Sprint(s.GetSpecVersions()) }},
	{"auto_split", "whether shards split by themselves as nodes join",
		func(c *client.SettingsChange, v string) error { return parseSwitch(&c.AutoSplit, v) },
		func(s *spexv1.ClusterSettings) string { return fmt.Sprint(s.GetAutoSplit()) }},
	{"trace_url", "the link to a trace, with {trace_id} for its id",
		func(c *client.SettingsChange, v string) error {
			c.TraceURL = &v
			return nil
		},
		func(s *spexv1.ClusterSettings) string { return cmp.Or(s.GetTraceUrl(), "none") }},
	{"settle_time", "how long notifications and gates wait for late steps",
		func(c *client.SettingsChange, v string) error { return parseWindow(&c.SettleTime, v) },
		showSettleTime},
}

func showSettleTime(s *spexv1.ClusterSettings) string {
	return s.GetSettleTime().AsDuration().String()
}

func parseSwitch(to **bool, v string) error {
	on := v == "true"
	if !on && v != "false" && v != "" {
		return fmt.Errorf("%q is neither true nor false", v)
	}
	*to = &on
	return nil
}

func parseCount(to **uint64, v string) error {
	n, err := uint64(0), error(nil)
	if v != "" {
		n, err = strconv.ParseUint(v, 10, 64)
	}
	if err != nil || v != "" && n == 0 {
		return fmt.Errorf("%q is not a whole number above 0, written in digits only", v)
	}
	*to = &n
	return nil
}

func parseWindow(to **time.Duration, v string) error {
	var d time.Duration
	if v != "" {
		var err error
		if d, err = cli.ParseDuration(v); err != nil {
			return fmt.Errorf("%q: %w", v, err)
		}
	}
	*to = &d
	return nil
}

func newClusterSettingsCommand(a *cli.App) *cobra.Command {
	var set, reset []string
	cmd := &cobra.Command{
		Use:   "settings",
		Short: "Show and change how much of the past the cluster keeps, and whether shards split by themselves",
		Long: `Show the settings of the running cluster, and change them with --set and --reset.
They are kept in the catalog; the shards follow a change within about a second.

With a shorter request_window, or fewer tombstones, the cluster forgets deletions and
request ids earlier. A later retry with a UUIDv7 is refused with OUTCOME_UNKNOWN, and
never applied twice. A longer window does not bring back what is forgotten. A version of a
specification beyond spec_versions stays as long as an instance, or the tombstone of one,
uses it. Then the version is deleted with its reviews, but its deviations stay.

With auto_split, the cluster runs the 'spex cluster shards' that its status advises, once
all its nodes have been well for ten minutes. Shards never merge again.`,
		Example: `  spex cluster settings
  spex cluster settings --set request_window=6h --set spec_versions=5
  spex cluster settings --set 'trace_url=https://jaeger.example.org/trace/{trace_id}'
  spex cluster settings --reset request_window`,
		Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			change, err := settingsChange(set, reset)
			if err != nil {
				return err
			}
			return a.WithClient(cmd.Context(), func(c *client.Client) error {
				changed := false
				if len(set)+len(reset) > 0 {
					resp, err := c.ChangeSettings(cmd.Context(), change)
					if err != nil {
						return err
					}
					changed = resp.GetChanged()
				}
				resp, err := c.Settings(cmd.Context())
				if err != nil {
					return err
				}
				out := SettingsJSON{Settings: settingsToJSON(resp.GetSettings()), Defaults: settingsToJSON(resp.GetDefaults()), Changed: changed}
				return a.Emit(out, func(w io.Writer, p cli.Painter) { drawSettings(w, p, resp) })
			})
		},
	}
	cmd.Flags().StringArrayVar(&set, "set", nil, "change a setting, `KEY=VALUE`; may be repeated")
	cmd.Flags().StringArrayVar(&reset, "reset", nil, "bring the setting `KEY` back to its default; may be repeated")
	return cmd
}

// settingsChange reads --set and --reset.
func settingsChange(set, reset []string) (client.SettingsChange, error) {
	var change client.SettingsChange
	seen := map[string]bool{}
	take := func(flag, key, value string) error {
		for _, s := range clusterSettings {
			if s.name != key {
				continue
			}
			if seen[key] {
				return cli.Usagef("%s %s: the setting is given twice", flag, key)
			}
			seen[key] = true
			if err := s.set(&change, value); err != nil {
				return cli.Usagef("%s %s: %v", flag, key, err)
			}
			return nil
		}
		names := make([]string, len(clusterSettings))
		for i, s := range clusterSettings {
			names[i] = s.name
		}
		return cli.Usagef("%s %q: there is no such setting: use %s", flag, key, strings.Join(names, ", "))
	}
	for _, kv := range set {
		key, value, ok := strings.Cut(kv, "=")
		if !ok || value == "" {
			return change, cli.Usagef("--set %q: give KEY=VALUE, for example request_window=6h", kv)
		}
		if err := take("--set", key, value); err != nil {
			return change, err
		}
	}
	for _, key := range reset {
		if err := take("--reset", key, ""); err != nil {
			return change, err
		}
	}
	return change, nil
}

func drawSettings(w io.Writer, p cli.Painter, s *spexv1.GetSettingsResponse) {
	t := cli.NewTable("SETTING", "VALUE", "DEFAULT", "MEANING")
	for _, f := range clusterSettings {
		t.Row(f.name, f.show(s.GetSettings()), f.show(s.GetDefaults()), f.meaning)
	}
	t.Write(w, p)
}

// SettingsJSON is the document of `spex cluster settings`.
type SettingsJSON struct {
	Settings settingsValuesJSON `json:"settings"` // the values in force, after `--set` and `--reset`
	Defaults settingsValuesJSON `json:"defaults"` // the values that `--reset` restores
	Changed  bool               `json:"changed"`
}

type settingsValuesJSON struct {
	ReportRetention uint64 `json:"report_retention"` // reports of each class that a shard keeps
	RequestWindow   string `json:"request_window"`   // the duration for which request ids are remembered
	Tombstones      uint64 `json:"tombstones"`       // tombstones that a shard keeps
	SpecVersions    uint64 `json:"spec_versions"`    // versions of a specification that are kept
	AutoSplit       bool   `json:"auto_split"`       // whether shards split by themselves as nodes join
	TraceURL        string `json:"trace_url"`        // the link to a trace, with {trace_id} for its id
	SettleTime      string `json:"settle_time"`      // the duration for which notifications and gates wait for late steps
}

func settingsToJSON(s *spexv1.ClusterSettings) settingsValuesJSON {
	return settingsValuesJSON{
		ReportRetention: s.GetReportRetention(), RequestWindow: s.GetRequestWindow().AsDuration().String(),
		Tombstones: s.GetTombstones(), SpecVersions: s.GetSpecVersions(), AutoSplit: s.GetAutoSplit(), TraceURL: s.GetTraceUrl(),
		SettleTime: showSettleTime(s),
	}
}
