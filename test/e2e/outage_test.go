//go:build e2e

package e2e

import (
	"bufio"
	"context"
	"encoding/json"
	"flag"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"testing"
	"time"

	"github.com/spexio/spex/client"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

var (
	outageLength  = flag.Duration("outage.length", 4*time.Second, "how long the servers are down in TestOutageOfSpex")
	outageWorkers = flag.Int("outage.workers", 0, "client.Async.Workers of the program in TestOutageOfSpex")
	outageRate    = flag.Int("outage.rate", 1000, "steps a second of the program in TestOutageOfSpex")
	outageTimed   = flag.Bool("outage.timed", false, "TestOutageOfSpex also bounds the time of a call, for a machine that is not busy")
)

// TestOutageOfSpex kills all servers while a program reports its steps asynchronously. During the
// outage it also kills and restarts the program, and then it starts the servers again. The program
// never waits for a server, and every step is in the history of its instance once, in order. The
// full length is
//
//	go test -tags e2e ./test/e2e/ -run 'TestOutageOfSpex$' -v -outage.length 1m -outage.timed
func TestOutageOfSpex(t *testing.T) {
	t.Parallel()
	s := startServers(t, 3)
	cl := s.dial()
	ring := &typesv1.Specification{Name: "outage", FirstModel: typesv1.FirstModel_FIRST_MODEL_LEARNED, InitialState: outageState(0), HistoryLimit: 100_000}
	for i := range outageStates {
		ring.Transitions = append(ring.Transitions, &typesv1.Transition{From: outageState(i), Action: "next", To: outageState(i + 1)})
	}
	if _, err := cl.ApplySpecification(context.Background(), ring); err != nil {
		t.Fatal(err)
	}
	w := watched{Addresses: s.addresses(), Dir: filepath.Join(s.dir, "steps"), Instances: 100, Rate: *outageRate, Workers: *outageWorkers}
	p := startProgram(t, w)
	wait(2 * time.Second)
	before := p.requestAccount("keep")
	for _, nd := range s.nodes {
		s.kill(nd)
	}
	begun := time.Now()
	p.sendOrder("go")
	wait(*outageLength / 2)
	during := p.requestAccount("keep")
	if during.Stats.OnDisk == 0 {
		t.Fatalf("no step was waiting when the program was killed: %+v", during.Stats)
	}
	p.kill()
	w.Done = during.Done
	p = startProgram(t, w)
	wait(*outageLength - time.Since(begun))
	after := p.requestAccount("keep")
	// The program reports only when it has taken all steps that are due, and here no server has answered any of them.
	if first, second := during.Done-before.Done, after.Done-during.Done; first == 0 || second == 0 || int(after.Stats.Waiting) < first+second {
		t.Errorf("without servers the program took %d steps, and %d after its restart, of which %d wait", first, second, after.Stats.Waiting)
	}
	for _, nd := range s.nodes {
		s.start(nd)
	}
	away := time.Since(begun)
	p.sendOrder("go")
	for _, nd := range s.nodes {
		s.awaitReady(nd, time.Minute)
	}
	back := time.Now()
	wait(2 * time.Second)
	end := p.requestAccount("finish")
	t.Logf("%d steps, of which %d waited when the servers were started after %v; all were stored %v after the servers were ready",
		end.Done, after.Stats.Waiting, away.Round(time.Millisecond), time.Since(back).Round(time.Millisecond))
	for _, a := range []struct {
		when string
		account
	}{{"before the outage", before}, {"during it", during}, {"during it, after a restart", after}, {"afterwards", end}} {
		t.Logf("a call %s: median %v, 99%% %v, 99.9%% %v, worst %v, %d of more than 10 ms; %d bytes on disk", a.when, a.Median, a.P99, a.P999, a.Worst, a.Slow, a.Stats.DirBytes)
		if *outageTimed && (a.Worst > time.Second || a.P99 > 50*time.Millisecond) {
			t.Errorf("the program was held up %s", a.when)
		}
		if a.Stats.Full+a.Stats.Failed > 0 || len(a.Errors) > 0 {
			t.Errorf("%s: %+v, %q", a.when, a.Stats, a.Errors)
		}
	}
	late := time.Duration(0)
	for i := range w.Instances {
		late = max(late, checkWatched(t, cl, fmt.Sprint("watched-", i), (end.Done+w.Instances-1-i)/w.Instances))
	}
	if late < *outageLength/2 {
		t.Errorf("the largest delay until a step was stored is %v: no step has waited for the servers", late)
	}
}

// checkWatched checks that an instance has each of its steps once, in order, with the time at which
// it happened. It returns the largest delay until a step was stored.
func checkWatched(t *testing.T, cl *client.Client, id string, want int) (late time.Duration) {
	t.Helper()
	n, last := 0, time.Time{}
	for s, err := range cl.History(context.Background(), id) {
		if err != nil {
			t.Fatal(err)
		}
		happened := s.GetEventTime().AsTime()
		if s.GetSeq() != uint64(n+1) || s.GetState() != outageState(n) || s.GetEventTime() == nil || happened.Before(last) {
			t.Fatalf("%s: step %d is %v", id, n+1, s)
		}
		late, last = max(late, s.GetTime().AsTime().Sub(happened)), happened
		n++
	}
	if n != want {
		t.Errorf("%s has %d steps, want %d", id, n, want)
	}
	return late
}

// program is the watched program, in its own process.
type program struct {
	t   *testing.T
	cmd *exec.Cmd
	in  io.WriteCloser
	out *bufio.Reader
}

func startProgram(t *testing.T, w watched) *program { return startSelf(t, watchedProgram, w) }

// startSelf starts the test binary as the program that an environment variable selects, with settings as its value.
func startSelf(t *testing.T, variable string, settings any) *program {
	t.Helper()
	self, err := os.Executable()
	if err != nil {
		t.Fatal(err)
	}
	text, err := json.Marshal(settings)
	if err != nil {
		t.Fatal(err)
	}
	p := &program{t: t, cmd: exec.Command(self)}
	p.cmd.Env, p.cmd.Stderr = append(os.Environ(), variable+"="+string(text)), os.Stderr
	if p.in, err = p.cmd.StdinPipe(); err != nil {
		t.Fatal(err)
	}
	out, err := p.cmd.StdoutPipe()
	if err != nil {
		t.Fatal(err)
	}
	p.out = bufio.NewReader(out)
	if err := p.cmd.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(p.kill)
	return p
}

func (p *program) sendOrder(order string) {
	p.t.Helper()
	if _, err := fmt.Fprintln(p.in, order); err != nil {
		p.t.Fatal(err)
	}
}

// requestAccount sends an order after which the program stops taking steps, and returns its report.
func (p *program) requestAccount(order string) (a account) {
	p.t.Helper()
	p.sendOrder(order)
	line, err := p.out.ReadString('\n')
	if err == nil {
		err = json.Unmarshal([]byte(line), &a)
	}
	if err != nil {
		p.t.Fatalf("the program sent no report: %v %s", err, line)
	}
	return a
}

// kill kills the program if it runs.
func (p *program) kill() {
	if p.cmd.ProcessState == nil {
		_ = p.cmd.Process.Kill()
		_ = p.cmd.Wait()
	}
}
