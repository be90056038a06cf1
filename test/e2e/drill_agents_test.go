//go:build e2e && linux

package e2e

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/spexio/spex/internal/drill"
)

// TestDrillAgents: agents run the nodes of a cluster, and cause the faults that a drill asks for.
func TestDrillAgents(t *testing.T) {
	t.Parallel()
	skipIfShort(t)
	s := newServers(t, 3, "--shards", "4")
	jammed := filepath.Join(s.dir, "jammed")
	mark := func(nd *node) string { return filepath.Join(s.dir, nd.name+".cut") }
	args := s.startAgents(freePorts(t, len(s.nodes)), func(nd *node) (isolate, connect string) {
		return "test ! -e " + jammed + " && touch " + mark(nd), "rm -f " + mark(nd)
	})
	s.awaitLeading(4)
	args = append(args, "--groups", "4", "--settle", "500ms", "-o", "json")
	seen := watchNodes(s, func(nd *node) bool { _, err := os.Stat(mark(nd)); return err == nil })
	r := s.startSpex(append(args, "--hold", "1s", "--faults", "kill,pause,isolate", "--count", "3")...).wait()
	seen.end()
	if r.code != 0 {
		t.Fatalf("exit status %d\n%s%s", r.code, r.stdout, r.stderr)
	}
	report := decode[drillReport](t, r.stdout)
	report.checkHeld(t, drill.Kill, drill.Pause, drill.Isolate)
	seen.check(t, report.Faults)
	// The drill found nothing, so it has deleted its instances.
	if out := s.spex("instance", "list", "-o", "json"); strings.TrimSpace(out) != "[]" {
		t.Errorf("the drill has left %s", out)
	}
	if out := s.spex("spec", "list"); strings.Contains(out, drill.DefaultSpec) {
		t.Errorf("the drill has left its specification:\n%s", out)
	}
	// One fault cannot be caused, so the drill is incomplete.
	if err := os.WriteFile(jammed, nil, 0o600); err != nil {
		t.Fatal(err)
	}
	r = s.startSpex(append(args, "--faults", "pause,isolate", "--count", "2", "--hold", "200ms")...).wait()
	report = decode[drillReport](t, r.stdout)
	if r.code != 3 || report.OK || len(report.Violations) > 0 || report.Incomplete == nil || !strings.Contains(*report.Incomplete, "1 of 2 faults could not be made") {
		t.Errorf("half a drill: exit status %d\n%s%s", r.code, r.stdout, r.stderr)
	}
	// Nothing causes a fault, because the standard input has ended.
	r = s.startSpex("drill", "--ask", "--groups", "2", "--settle", "100ms", "-o", "json").wait()
	if report := decode[drillReport](t, r.stdout); r.code != 3 || report.OK || len(report.Violations) > 0 || !strings.Contains(r.stderr, "standard input has ended") {
		t.Errorf("a drill without faults: exit status %d\n%s%s", r.code, r.stdout, r.stderr)
	}
	// An agent that stops also stops its node.
	for _, nd := range s.nodes {
		if code := s.terminate(nd, 30*time.Second); code != 0 {
			t.Errorf("the agent of %s ended with status %d", nd.name, code)
		}
	}
}

// TestDrillIsolates: with the commands from docs/drill.md#network-partitions, a drill cuts off a node that has its own
// network, and measures the effect.
func TestDrillIsolates(t *testing.T) {
	t.Parallel()
	skipIfShort(t)
	if !inNetwork(t) {
		return
	}
	if !inNamespaces() {
		t.Log("NOT TESTED: that a drill isolates a node, which needs a network namespace for each node")
		return
	}
	const shards, hold = 6, 10 * time.Second
	a := prepareArena(t, 3, "--shards", fmt.Sprint(shards))
	var listen []string
	for _, nd := range a.nodes {
		h := a.hosts[nd]
		h.gossip, h.peer = 7400, 7500 // the ports in the commands of the page
		listen = append(listen, h.at(7390))
	}
	for _, nd := range a.nodes {
		a.address(nd)
	}
	isolate, connect := pageCommand(t, "isolate"), pageCommand(t, "connect")
	args := a.startAgents(listen, func(*node) (string, string) { return isolate, connect })
	a.awaitLeading(shards)
	seen := watchNodes(a.servers, func(nd *node) bool { return a.hosts[nd].run("", "nft", "list", "table", "inet", "drill") == nil })
	history := filepath.Join(a.dir, "history.json")
	r := a.startSpex(append(args, "--faults", "isolate", "--count", "1", "--hold", hold.String(), "--settle", "1s", "--groups", "4", "--history", history, "-o", "json")...).wait()
	seen.end()
	if r.code != 0 {
		t.Fatalf("exit status %d\n%s%s", r.code, r.stdout, r.stderr)
	}
	report := decode[drillReport](t, r.stdout)
	t.Logf("%+v", report)
	report.checkHeld(t, drill.Isolate)
	seen.check(t, report.Faults)
	// The outage lasts at least as long as an election. It must end while the node is still away,
	// since the others elect leaders.
	if f := report.Faults[0]; f.Leaderships == 0 || f.Outage < 1000 || f.Outage >= float64(hold.Milliseconds()) || f.End-f.Begin < float64(hold.Milliseconds()) {
		t.Errorf("%+v: want an outage of more than 1 s and less than %s", f, hold)
	}
	text, err := os.ReadFile(history)
	if err != nil {
		t.Fatal(err)
	}
	report.checkHistory(t, decode[drill.History](t, string(text)))
}

// checkHistory checks that the numbers in a report with one fault match the history that the
// clients recorded.
func (r *drillReport) checkHistory(t *testing.T, h drill.History) {
	t.Helper()
	inMillis := func(d time.Duration) float64 { return float64(d.Microseconds()) / 1000 }
	unknown, outage := 0, time.Duration(0)
	var took []time.Duration
	last := map[uint32]time.Duration{} // acknowledgement of each shard
	ops := append(h.Operations, h.Probes...)
	slices.SortFunc(ops, func(a, b drill.Operation) int { return cmp.Compare(a.Return, b.Return) })
	for _, o := range ops {
		if o.Outcome == drill.Unknown {
			unknown++
		}
		if o.Outcome != drill.OK || !slices.Contains([]drill.Kind{drill.Init, drill.Step, drill.Delete}, o.Kind) {
			continue
		}
		took = append(took, o.Return-o.Call)
		if shard := o.Answer.Shard; shard != 0 {
			if before, ok := last[shard]; ok && inMillis(o.Return) > r.Faults[0].Begin {
				outage = max(outage, o.Return-before)
			}
			last[shard] = o.Return
		}
	}
	slices.Sort(took)
	median, most := took[(len(took)-1)/2], took[(len(took)*99+99)/100-1]
	if r.Counts.Unknown != unknown || r.Counts.Acknowledged != len(took) {
		t.Errorf("%+v, and the clients saw %d acknowledged writes and %d of unknown outcome", r.Counts, len(took), unknown)
	}
	if r.P50 != inMillis(median) || r.P99 != inMillis(most) || r.Max != inMillis(took[len(took)-1]) || r.Faults[0].Outage != inMillis(outage) {
		t.Errorf("answers after %v, %v, %v ms and an outage of %v ms; the clients saw %s, %s, %s and %s",
			r.P50, r.P99, r.Max, r.Faults[0].Outage, median, most, took[len(took)-1], outage)
	}
}

// pageCommand returns the command that docs/drill.md#network-partitions recommends for an agent.
func pageCommand(t *testing.T, verb string) string {
	t.Helper()
	page, err := os.ReadFile("../../docs/drill.md")
	if err != nil {
		t.Fatal(err)
	}
	m := regexp.MustCompile("(?m)^--" + verb + `-command "(.+)"$`).FindStringSubmatch(string(page))
	if m == nil {
		t.Fatalf("docs/drill.md#network-partitions has no line with --%s-command", verb)
	}
	return m[1]
}

// startAgents starts an agent for each node, at these addresses, and returns the arguments for a
// drill with these agents.
func (s *servers) startAgents(listen []string, commands func(*node) (isolate, connect string)) []string {
	s.t.Helper()
	token := filepath.Join(s.dir, "token")
	if err := os.WriteFile(token, []byte("a token of thirty-two characters\n"), 0o600); err != nil {
		s.t.Fatal(err)
	}
	args := []string{"drill", "--token-file", token}
	for i, nd := range s.nodes {
		isolate, connect := commands(nd)
		nd.args = append([]string{
			"drill", "agent", "--listen", listen[i], "--token-file", token, "--isolate-command", isolate, "--connect-command", connect, "--", binary,
		}, nd.args...)
		s.start(nd)
		args = append(args, "--agent", fmt.Sprintf("%s=http://%s", nd.name, listen[i]))
	}
	return args
}

// awaitLeading waits until there are this many shards, and every node leads at least one.
func (s *servers) awaitLeading(shards int) {
	s.t.Helper()
	c := s.dial()
	for range 300 {
		if st, err := c.Status(s.t.Context(), false); err == nil && len(st.GetShards()) == shards {
			leaders := map[string]bool{}
			for _, shard := range st.GetShards() {
				leaders[shard.GetLeaderName()] = true
			}
			if len(leaders) == len(s.nodes) && !leaders[""] {
				return
			}
		}
		wait(200 * time.Millisecond)
	}
	s.t.Fatal("the nodes do not lead a shard each after a minute")
}

// witness observes the faults of nodes without asking their agents.
type witness struct {
	s    *servers
	cut  func(*node) bool
	stop context.CancelFunc
	work sync.WaitGroup
	// Only the goroutine uses the fields below, until end.
	pids map[*node]int // of the nodes
	seen map[drill.FaultKind]map[string]bool
}

// watchNodes starts to observe the nodes. cut reports whether a node is cut off.
func watchNodes(s *servers, cut func(*node) bool) *witness {
	w := &witness{s: s, cut: cut, pids: map[*node]int{}, seen: map[drill.FaultKind]map[string]bool{drill.Kill: {}, drill.Pause: {}, drill.Isolate: {}}}
	ctx, stop := context.WithCancel(s.t.Context())
	w.stop = stop
	w.noteFaults()
	w.work.Go(func() {
		for ctx.Err() == nil {
			wait(50 * time.Millisecond)
			w.noteFaults()
		}
	})
	return w
}

// noteFaults records the faults that the nodes have now, and returns them.
func (w *witness) noteFaults() (wrong []string) {
	for _, nd := range w.s.nodes {
		note := func(kind drill.FaultKind, is bool) {
			if is {
				w.seen[kind][nd.name] = true
				wrong = append(wrong, fmt.Sprintf("%s: %s", nd.name, kind))
			}
		}
		pid, state := agentChild(nd.Pid())
		note(drill.Kill, pid != 0 && w.pids[nd] != 0 && w.pids[nd] != pid)
		note(drill.Pause, state == "T")
		note(drill.Isolate, w.cut(nd))
		if pid != 0 {
			w.pids[nd] = pid
		}
	}
	return wrong
}

// end stops the observation.
func (w *witness) end() {
	w.stop()
	w.work.Wait()
}

// check checks that exactly these faults happened, and that all of them have ended.
func (w *witness) check(t *testing.T, faults []drillFault) {
	t.Helper()
	told := map[drill.FaultKind]map[string]bool{drill.Kill: {}, drill.Pause: {}, drill.Isolate: {}}
	for _, f := range faults {
		told[drill.FaultKind(f.Kind)][f.Node] = true
	}
	for kind := range told {
		if !maps.Equal(told[kind], w.seen[kind]) {
			t.Errorf("%s: the drill reports the nodes %v, but the fault hit %v", kind, told[kind], w.seen[kind])
		}
	}
	if wrong := w.noteFaults(); len(wrong) > 0 {
		t.Errorf("after the drill: %v", wrong)
	}
}

// agentChild returns the process of the node that an agent runs, and the state of that process in
// /proc. It returns 0 if there is no such process.
func agentChild(agent int) (pid int, state string) {
	threads, _ := filepath.Glob(fmt.Sprintf("/proc/%d/task/*/children", agent))
	for _, file := range threads {
		text, _ := os.ReadFile(file) // the thread may be gone
		for _, child := range strings.Fields(string(text)) {
			args, _ := os.ReadFile("/proc/" + child + "/cmdline")
			stat, _ := os.ReadFile("/proc/" + child + "/stat")
			// Other children are shells for the commands of the agent, or have just been forked.
			if _, rest, ok := strings.Cut(string(stat), ") "); ok && strings.HasPrefix(string(args), binary+"\x00server\x00") {
				pid, _ = strconv.Atoi(child)
				return pid, rest[:1]
			}
		}
	}
	return 0, ""
}
