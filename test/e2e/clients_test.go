//go:build e2e

package e2e

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/spexio/spex/client"
	"github.com/spexio/spex/internal/drill/drillkit"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

const clientSale = "{name: sale, model: specification, transitions: [[unpaid, pay, paid], [paid, pack, paid], [paid, ship, shipped]]}"

// TestClients runs the same scenarios against the clients of all languages.
func TestClients(t *testing.T) {
	t.Parallel()
	drivers := driverCommands(t)
	web := freePorts(t, 1)[0]
	s := startServers(t, 1, "--shards", "2", "--replicas", "1", "--http-listen", web)
	for language, command := range drivers {
		scenarios := map[string]func(*clientScene){
			"kills": (*clientScene).kills, "outage": (*clientScene).outage, "details": (*clientScene).details,
			"verdicts": (*clientScene).verdicts, "exit": (*clientScene).exit, "tls": (*clientScene).tls,
			"cut-off": (*clientScene).cutOff, "dead-shard": (*clientScene).deadShard,
		}
		if language != "go" { // it returns ErrFull, keeps refused steps, locks its directory, and has spextest
			scenarios["full"] = (*clientScene).full
			scenarios["refusal"] = (*clientScene).refusal
			scenarios["sibling"] = (*clientScene).sibling
			scenarios["helpers"] = (*clientScene).helpers
			scenarios["fields"] = (*clientScene).fields
			scenarios["body-limit"] = (*clientScene).bodyLimit
			scenarios["backlog"] = (*clientScene).backlog
			scenarios["disabled"] = (*clientScene).disabled
		}
		for name, scenario := range scenarios {
			t.Run(language+"/"+name, func(t *testing.T) {
				t.Parallel()
				scene := &clientScene{t: t, language: language, command: command, namespace: language + "-" + name}
				scene.proxy = startFaultyProxy(t, s.nodes[0].client, web)
				scene.grpcAddr, scene.httpAddr = s.nodes[0].client, web
				scene.connect(client.Options{Addresses: s.addresses()})
				scenario(scene)
			})
		}
	}
}

// clientScene is one scenario for one client, with its own namespace and proxy.
type clientScene struct {
	t                   *testing.T
	language, namespace string
	command             []string
	proxy               *faultyProxy
	// grpcAddr and httpAddr are those of the server.
	grpcAddr, httpAddr string
	// direct reads the results, without the proxy.
	direct *client.Client
}

func (s *clientScene) must(err error) {
	s.t.Helper()
	if err != nil {
		s.t.Fatal(err)
	}
}

func (s *clientScene) connect(options client.Options) {
	options.Namespace = s.namespace
	c, err := client.Dial(s.t.Context(), options)
	s.must(err)
	s.t.Cleanup(func() { _ = c.Close() })
	_, err = c.ApplyYAML(s.t.Context(), "sale.yaml", []byte(clientSale))
	s.must(err)
	s.direct = c
}

func (s *clientScene) start(dir string, env ...string) *clientDriver {
	usual := []string{"SPEX_ADDR=" + s.proxy.addr, "SPEX_URL=http://" + s.proxy.addr, "SPEX_NAMESPACE=" + s.namespace, "SPEX_QUEUE_DIR=" + dir}
	return startDriver(s.t, s.command, append(usual, env...))
}

// kill ends a driver at once. Only the Go client gets time before, since it writes its directory in the background.
func (s *clientScene) kill(d *clientDriver) {
	if s.language == "go" {
		wait(time.Second)
	}
	d.kill()
}

// wantSteps checks the actions after the beginning, in their true order, and returns these steps.
func (s *clientScene) wantSteps(id any, want ...string) (steps []*spexv1.Step) {
	s.t.Helper()
	for step, err := range s.direct.History(s.t.Context(), fmt.Sprint(id)) {
		s.must(err)
		steps = append(steps, step)
	}
	slices.SortStableFunc(steps, func(a, b *spexv1.Step) int { return int(a.GetPlace()) - int(b.GetPlace()) })
	if !slices.EqualFunc(steps[1:], want, func(step *spexv1.Step, action string) bool { return step.GetAction() == action }) {
		s.t.Fatalf("%v has %v, want %v", id, steps, want)
	}
	return steps[1:]
}

// wantInnocent checks that there is no deviation, and that so many steps are listed as not checked.
func (s *clientScene) wantInnocent(unchecked uint64) {
	s.t.Helper()
	list, err := s.direct.FindDeviations(s.t.Context(), &spexv1.ListDeviationsRequest{OnlyList: true})
	s.must(err)
	var listed uint64
	for _, b := range list.GetBlindSpots() {
		listed += b.GetCount()
	}
	if list.GetSummary().GetFailing() > 0 || listed != unchecked {
		s.t.Errorf("want no deviation and %d unchecked steps, got: %s", unchecked, list.GetSummary().GetHeadline())
	}
}

func (s *clientScene) wantIn(answer, want string) {
	s.t.Helper()
	if !strings.Contains(answer, want) {
		s.t.Errorf("the answer %q lacks %q", answer, want)
	}
}

// kills has two replicas take turns with the steps of each sale.
func (s *clientScene) kills() {
	const sales = 120
	actions := []string{"pay", "pack", "pack", "ship"}
	dirs := []string{s.t.TempDir(), s.t.TempDir()}
	replicas := []*clientDriver{s.start(dirs[0]), s.start(dirs[1])}
	for id := range sales {
		turn := id % 2
		replicas[turn].do("begin", id, "sale")
		for i, action := range actions {
			replicas[(id+i+1)%2].do("step", id, action)
		}
		if id%19 == 18 {
			s.kill(replicas[turn])
			replicas[turn] = s.start(dirs[turn])
		}
	}
	replicas[0].flush()
	replicas[1].flush()
	for id := range sales {
		s.wantSteps(id, actions...)
	}
	s.wantInnocent(0)
}

// outage leaves more steps than fit into a file or a batch. They are of many sales, since each step of one sale waits for the disk.
func (s *clientScene) outage() {
	const sales = 100
	actions := []string{"pay", "pack", "pack", "pack", "pack", "ship"}
	dir := s.t.TempDir()
	s.proxy.down.Store(true)
	d := s.start(dir)
	for id := range sales {
		d.do("begin", id, "sale")
	}
	for _, action := range actions {
		for id := range sales {
			d.do("step", id, action)
		}
	}
	reported := time.Now()
	s.kill(d)
	s.proxy.down.Store(false)
	s.start(dir).flush()
	for id := range sales {
		if at := s.wantSteps(id, actions...)[0].GetEventTime(); at == nil || at.AsTime().After(reported) {
			s.t.Errorf("the event time is %v, want one before %v", at, reported)
		}
	}
	s.wantInnocent(0)
}

func (s *clientScene) details() {
	const trace = "0123456789abcdef0123456789abcdef"
	d := s.start("", "OTEL_SERVICE_NAME=till", "OTEL_RESOURCE_ATTRIBUTES=service.version=2%2C4,k8s.pod.name=till-1")
	d.do("begin", "ä/1", "sale")
	d.flush()
	paid := time.Now().UTC().Add(time.Second).Truncate(time.Second)
	headers := map[string]string{"traceparent": "00-" + trace + "-0123456789abcdef-01", "baggage": "a=b,spex=" + s.namespace + "%2F%25C3%25A4%252F1%3Dp1"}
	s.wantIn(d.send(clientCall{Call: "check", ID: "ä/1", Name: "ship", Time: paid, Headers: headers}), "pending")
	d.send(clientCall{Call: "step", ID: "ä/1", Name: "pay", RequestID: "p1", Time: paid, Data: map[string]any{"amount": 12.5, "gift": true}})
	d.send(clientCall{Call: "step", ID: "old", Name: "pack", Adopt: "sale"})
	d.do("step", "old", "ship")
	d.flush()
	steps := s.wantSteps("ä/1", "pay", "ship")
	sender := steps[0].GetSender()
	got := fmt.Sprintln(sender.GetService(), sender.GetRelease(), sender.GetReplica(), steps[0].GetData(), steps[0].GetEventTime().AsTime(), steps[1].GetTraceId())
	s.wantIn(got, fmt.Sprintln("till 2,4 till-1 map[amount:12.5 gift:true]", paid, trace))
	s.wantSteps("old", "pack", "ship")
	s.wantInnocent(0)
}

func (s *clientScene) verdicts() {
	d := s.start("")
	d.do("begin", "a", "sale")
	d.flush()
	s.wantIn(d.do("check", "a", "pay"), "ok")
	s.wantIn(d.do("check", "a", "pay"), "forbidden")
	s.wantIn(d.do("check", "a", "__initialisation__"), "error")
	s.wantSteps("a", "pay", "pay")
}

func (s *clientScene) exit() {
	d := s.start("")
	d.do("begin", "a", "sale")
	d.do("step", "a", "pay")
	d.exit()
	s.wantSteps("a", "pay")
}

func (s *clientScene) tls() {
	web := freePorts(s.t, 1)[0]
	host, _, _ := strings.Cut(web, ":")
	secrets, err := drillkit.NewSecrets(s.t.TempDir(), "spex", host)
	s.must(err)
	secure := startServers(s.t, 1, append(secrets.Flags(), "--shards", "1", "--replicas", "1", "--http-listen", web)...)
	s.connect(secrets.Options(client.Options{Addresses: secure.addresses()}, secrets.Admin))
	s.proxy.down.Store(true) // so only the second URL works
	d := s.start("", "SPEX_ADDR="+secure.nodes[0].client, "SPEX_URL=http://"+s.proxy.addr+",https://"+web, "SPEX_CA="+secrets.CA, "SPEX_TOKEN="+secrets.Admin)
	d.do("begin", "a", "sale")
	d.flush()
	s.wantSteps("a")
}

// full drops a payment, which leaves the shipment unchecked. The count of another drop outlasts a kill.
func (s *clientScene) full() {
	dir := s.t.TempDir()
	tooMuch := map[string]any{"note": strings.Repeat("x", 900)}
	d := s.start(dir, "MAX_BYTES=1000")
	d.do("begin", "whole", "sale") // a gate fails if no transition at all was checked
	d.do("step", "whole", "pay")
	d.flush()
	d.do("begin", "a", "sale")
	d.send(clientCall{Call: "step", ID: "a", Name: "pay", Data: tooMuch})
	d.do("step", "a", "ship")
	d.flush()
	s.wantSteps("a", "ship")
	s.wantInnocent(2)
	s.proxy.down.Store(true)
	d.send(clientCall{Call: "step", ID: "b", Name: "pay", Data: tooMuch})
	d.kill()
	s.proxy.down.Store(false)
	s.start(dir).flush()
	s.wantInnocent(3)
}

func (s *clientScene) refusal() {
	d := s.start("")
	d.do("begin", "bad", "sale")
	d.do("begin", "good", "sale")
	d.do("step", "bad", "pay\x00")
	d.do("step", "good", "pay")
	d.flush()
	d.do("step", "bad", "ship")
	s.wantIn(d.do("verify", "bad", ""), "It lacks ")
	s.wantSteps("bad", "ship")
	s.wantSteps("good", "pay")
}

// sibling has a running process send and delete what a killed one has left, with a damaged line and half a line.
func (s *clientScene) sibling() {
	dir := s.t.TempDir()
	s.start(dir).flush()
	s.proxy.down.Store(true)
	d := s.start(dir)
	d.do("begin", "a", "sale")
	d.do("step", "a", "pay")
	d.kill()
	s.must(os.WriteFile(filepath.Join(dir, "damaged.steps"), []byte("\x00\x00\n{\"id\":"), 0o600))
	s.proxy.down.Store(false)
	for end := time.Now().Add(time.Minute); ; wait(100 * time.Millisecond) {
		files, err := os.ReadDir(dir)
		s.must(err)
		if len(files) == 0 {
			break
		}
		if time.Now().After(end) {
			s.t.Fatalf("the directory still has %v", files)
		}
	}
	s.wantSteps("a", "pay")
	s.wantInnocent(1)
}

func (s *clientScene) helpers() {
	d := s.start("")
	begun := d.do("begin", "good/1", "sale")
	d.do("begin", "bad", "sale")
	d.do("step", "bad", "ship")
	after := func(request string) map[string]string {
		return map[string]string{"baggage": d.do("baggage", "good/1", request)}
	}
	d.send(clientCall{Call: "step", ID: "good/1", Name: "ship", Headers: after("p=1")})
	s.wantIn(d.do("verify", "good/1", ""), "held")
	d.send(clientCall{Call: "step", ID: "good/1", Name: "pay", RequestID: "p=1", Headers: after(begun)})
	if answer := d.do("verify", "good/1", ""); answer != "ok" {
		s.t.Error(answer)
	}
	s.wantIn(d.do("verify", "bad", ""), `Action "ship"`)
	s.wantIn(d.do("verify", "unknown", ""), "error")
	_, err := s.direct.Init(s.t.Context(), "sale", "gap")
	s.must(err)
	_, err = s.direct.Transition(s.t.Context(), "gap", "", "paid", client.WithResync("sale"))
	s.must(err)
	s.wantIn(d.do("verify", "gap", ""), "had a gap")
}

func (s *clientScene) disabled() {
	d := s.start("", "SPEX_DISABLED=1")
	d.do("begin", "a", "sale")
	s.wantIn(d.do("check", "a", "ship"), "unchecked")
	s.wantIn(d.do("verify", "a", ""), "SPEX_DISABLED")
	d.flush()
	d.exit()
	wantInstances(s.t, s.direct, nil)
}
