//go:build e2e

package e2e

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/spexio/spex/internal/drill/drillkit"
)

// buildElixirShop makes repositories of the package and of a library, and a release of the project that takes both. The library is
// compiled first, which is the harder order.
const buildElixirShop = `
cp -R testdata/elixir/. "$1"
mkdir -p "$1/clone/sdk/elixir"
cp -R ../../sdk/elixir/lib ../../sdk/elixir/mix.exs "$1/clone/sdk/elixir"
for name in library clone; do
  cd "$1/$name"
  git init -q
  git add .
  git -c user.name=test -c user.email=test@localhost commit -qm first
done
cd "$1/shop"
mix do deps.get + deps.compile spex + release
`

// An elixirShop is the release of a Mix project, and three nodes with TLS and tokens.
type elixirShop struct {
	*servers
	project   string
	variables []string
}

// TestElixirRelease: a release trusts only its cluster, and each of its steps is stored once while the leader is killed.
func TestElixirRelease(t *testing.T) {
	t.Parallel()
	skipIfShort(t)
	s := openElixirShop(t)
	other, err := drillkit.NewSecrets(t.TempDir(), "spex", "localhost")
	if err != nil {
		t.Fatal(err)
	}
	for variable, want := range map[string]string{"SPEX_CA=" + other.CA: "tls_alert", "SPEX_TOKEN=": "unauthenticated"} {
		r := s.eval("Shop.fail()", variable).wait()
		if !strings.Contains(r.stdout, want) {
			t.Errorf("with %s, the error is not %s: %+v", variable, want, r)
		}
	}

	stopFile := filepath.Join(s.project, "stop")
	trade := s.eval(fmt.Sprintf("Shop.trade(%q)", stopFile))
	t.Cleanup(func() { _ = trade.cmd.Process.Kill() })
	s.awaitSteps()
	// Each node dies once, so the one that the release talks to is among them.
	for _, nd := range append([]*node{s.busiest()}, s.nodes...) {
		s.kill(nd)
		s.awaitSteps()
		s.start(nd)
		s.awaitReady(nd, time.Minute)
	}
	if err := os.WriteFile(stopFile, nil, 0o600); err != nil {
		t.Fatal(err)
	}
	if r := trade.wait(); r.code != 0 {
		t.Fatalf("the release has failed: %+v", r)
	}
	s.checkTills(stopFile + ".json")
}

func openElixirShop(t *testing.T) *elixirShop {
	if _, err := exec.LookPath("mix"); err != nil {
		t.Skip("there is no mix in the path")
	}
	s := &elixirShop{servers: newServers(t, 3, "--shards", "1"), project: t.TempDir()}
	built := startCommand(t, "sh", elixirEnv("MIX_ENV=prod"), "-ec", buildElixirShop, "sh", s.project).wait()
	if built.code != 0 {
		t.Fatalf("the build has failed: %+v", built)
	}

	web := freePorts(t, len(s.nodes))
	clientHost, _, _ := strings.Cut(s.nodes[0].client, ":")
	webHost, _, _ := strings.Cut(web[0], ":")
	secrets, err := drillkit.NewSecrets(t.TempDir(), "spex", clientHost, webHost)
	if err != nil {
		t.Fatal(err)
	}
	s.secrets, s.token = secrets, secrets.Admin
	for i, nd := range s.nodes {
		nd.args = slices.Concat(nd.args, secrets.Flags(), []string{"--http-listen", web[i]})
		s.start(nd)
	}
	for _, nd := range s.nodes {
		s.awaitReady(nd, time.Minute)
	}
	token := s.spex("token", "create", "shop", "--grant", "owner:shop")
	s.env = []string{"SPEX_NAMESPACE=shop"}
	s.variables = elixirEnv("SPEX_URL=https://"+strings.Join(web, ",https://"), "SPEX_CA="+secrets.CA, "SPEX_TOKEN="+token)
	return s
}

func (s *elixirShop) eval(code string, variables ...string) *command {
	program := filepath.Join(s.project, "shop/_build/prod/rel/shop/bin/shop")
	return startCommand(s.t, program, slices.Concat(s.variables, s.env, variables), "eval", code)
}

// steps returns how many steps of a till are stored, and 0 before it has begun.
func (s *elixirShop) steps(id string) int {
	r := s.startSpex("instance", "get", id, "-o", "json").wait()
	if r.code != 0 {
		return 0
	}
	return decode[struct{ Seq int }](s.t, r.stdout).Seq
}

// awaitSteps returns when a synchronous till has gone on.
func (s *elixirShop) awaitSteps() {
	before := s.steps("2")
	awaitCount(s.t, "steps", int64(before+10), time.Minute, func() int64 { return int64(s.steps("2")) })
}

func (s *elixirShop) checkTills(file string) {
	text, err := os.ReadFile(file)
	if err != nil {
		s.t.Fatal(err)
	}
	reported := decode[map[string]int](s.t, string(text))
	if len(reported) != 6 {
		s.t.Errorf("the tills are %v", reported)
	}
	for id, want := range reported {
		got := s.steps(id)
		if got != want {
			s.t.Errorf("till %s has reported %d steps, and %d are stored", id, want, got)
		}
	}
	s.t.Logf("steps of the tills: %v", reported)
	s.spex("model", "seal", "Elixir.Till") // it refuses a model that has learned steps in the wrong order
	s.spex("deviations", "--fail-on-deviation", "--fail-on-unchecked")
}
