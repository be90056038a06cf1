package serve

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/spexio/spex/cmd/spex/internal/cli"
)

// TestNullIsNoSetting: a setting without a value in the file keeps its default, as if the line were missing.
func TestNullIsNoSetting(t *testing.T) {
	file := filepath.Join(t.TempDir(), "spex.yaml")
	if err := os.WriteFile(file, []byte("name: n1\ncluster: ~\nlisten: null\njoin:\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	a := &cli.App{Env: func(string) string { return "" }}
	cmd := NewServerCommand(a, "")
	if err := loadSettings(a, cmd, file); err != nil {
		t.Fatal(err)
	}
	for name, want := range map[string]string{"name": "n1", "cluster": "spex", "listen": "127.0.0.1:7300", "join": "[]"} {
		if got := cmd.Flags().Lookup(name).Value.String(); got != want {
			t.Errorf("%s is %q, want %q", name, got, want)
		}
	}
}

func TestSettingsAreReadWholeOrRefused(t *testing.T) {
	for _, c := range []struct{ text, flag, want string }{ // without a flag, want is a part of the error
		{"name: n1\n---\nauth: on", "", "spex.yaml:2: a second document"},
		{"name: n1\n---\n---\nauth: on", "", "spex.yaml:3: a second document"},
		{"name: n1\n...\nauth: on", "", "document start"},
		{"{name: n1}\nauth: on", "", "spex.yaml: yaml:"},
		{"  name: n1\nauth: on", "", "document start"},
		{"---\n# nothing\n---\nauth: on\n---\n", "auth", "on"},
		{"spec_versions: 010", "spec-versions", "10"},
		{"shards: 08", "shards", "8"},
		{"shards: 00", "shards", "0"},
		{"shards: 0x10", "shards", "16"},
		{"shards: 1.5", "", "shards: want a whole number"},
		{"shards: 99999999999999999999", "", "too large"},
		{"hold_upgrades: no", "hold-upgrades", "false"},
		{"hold_upgrades: Yes", "hold-upgrades", "true"},
		{"hold_upgrades: later", "", `want true or false, not "later"`},
		{"join: |\n  a:1\n  b:1,\n  c:1\n", "join", "[a:1,b:1,c:1]"},
		{`notify_specs: a, b c, "d, e"`, "notify-specs", `[a,b c,"d, e"]`},
		{"gossip: &self a:1\njoin: [*self, b:1]", "join", "[a:1,b:1]"},
		{"data_dir: [a, b]", "", "want one value"},
		{"data_dir: !env DIR", "", "the tag !env"},
	} {
		file := filepath.Join(t.TempDir(), "spex.yaml")
		if err := os.WriteFile(file, []byte(c.text), 0o600); err != nil {
			t.Fatal(err)
		}
		a := &cli.App{Env: func(string) string { return "" }}
		cmd := NewServerCommand(a, "")
		err := loadSettings(a, cmd, file)
		if c.flag == "" {
			if err == nil || !strings.Contains(err.Error(), c.want) {
				t.Errorf("%q: %v, want the error %s", c.text, err, c.want)
			}
		} else if got := cmd.Flag(c.flag).Value.String(); got != c.want || err != nil {
			t.Errorf("%q: %s, %v, want %s", c.text, got, err, c.want)
		}
	}
}

func TestFallbackIsOnlyForAServerThatNobodyDescribes(t *testing.T) {
	for variable, want := range map[string]string{
		"":                          "n1 /data 1",
		"SPEX_DATA_DIR=/mnt":        "n1 /mnt 1",
		"SPEX_NAME=west":            "west  3",
		"SPEX_JOIN=127.0.0.1:7400":  "  3",
		"SPEX_EXPECT=3":             "  3",
		"SPEX_CONFIG=" + os.DevNull: "  3",
	} {
		name, value, _ := strings.Cut(variable, "=")
		env := map[string]string{name: value}
		a := &cli.App{Env: func(name string) string { return env[name] }}
		cmd := NewServerCommand(a, "")
		if err := loadSettings(a, cmd, ""); err != nil {
			t.Fatal(err)
		}
		o := serverOptions{fallback: "../../../../deploy/docker/single.yaml"}
		if err := o.fallBack(a, cmd); err != nil {
			t.Fatal(err)
		}
		var values []string
		for _, flag := range []string{"name", "data-dir", "replicas"} {
			values = append(values, cmd.Flag(flag).Value.String())
		}
		if got := strings.Join(values, " "); got != want {
			t.Errorf("with %q, the name, directory and replicas are %q, want %q", variable, got, want)
		}
	}
}
