//go:build e2e && linux

package e2e

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/spexio/spex/client"
	"github.com/spexio/spex/internal/sys/failpoint"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

const (
	// clockLimit is how far a clock may be off before its node raises an alarm.
	clockLimit = 5 * time.Second
	// clockError is the largest error with which a node measures the offset of its clock: half of the
	// time that an answer may take, and the drift since then.
	clockError = 700 * time.Millisecond
	// clockHold is how long the test observes a wrong clock after the alarm. The timers of a leader
	// run every second.
	clockHold = 4 * time.Second
	// clockNotice is how long the test waits for anything that the cluster must do without help.
	clockNotice = 20 * time.Second
)

// hourly is a specification whose instances time out and are pruned after an hour.
const hourly = `name: hourly
model: learned
transitions:
  - {from: left, action: ping, to: right}
  - {from: right, action: pong, to: left}
transition_timeout: 1h
timeout_in_terminal_states: true
prune_timeout: 1h
prunable_states: all
`

// wrongClock is a fault of one clock or of all clocks.
type wrongClock struct {
	name, what string
	// setting is the setting of the clock, and off the offset that it causes at first.
	setting string
	off     time.Duration
	short   bool
	run     func(r *clockRound)
}

// wrongClocks are the faults of TestWrongClocks.
var wrongClocks = []wrongClock{
	{"clock-of-leader-forward", "the clock of the leading node is set forward by two hours", "+2h", 2 * time.Hour, true, (*clockRound).ofLeader},
	{"clock-of-leader-back", "the clock of the leading node is set back by 30 s", "-30s", -30 * time.Second, false, (*clockRound).ofLeader},
	{"clock-of-follower-forward", "the clock of a follower is set forward by two hours", "+2h", 2 * time.Hour, false, (*clockRound).ofFollower},
	{"clock-drifts", "the clock of the leading node is 4.7 s ahead and gains 1 %", "+4.7s drift 1.01", 4700 * time.Millisecond, false, (*clockRound).drifts},
	{"clocks-together-back", "all clocks are set back by 15 s", "-15s", -15 * time.Second, false, (*clockRound).togetherBack},
	{"clocks-together-forward", "all clocks are set forward by two hours", "+2h", 2 * time.Hour, false, (*clockRound).togetherForward},
}

// TestWrongClocks sets the clocks of real processes under load. It checks what the documentation
// promises for each fault, and measures the longest time without a write.
func TestWrongClocks(t *testing.T) {
	t.Parallel()
	n := roundsOr(t, 1)
	for _, f := range wrongClocks {
		t.Run(f.name, func(t *testing.T) {
			t.Parallel()
			if !f.short {
				skipIfShort(t)
			}
			for i := range n {
				newClockRound(t, f, uint64(i+1)).runFault()
			}
		})
	}
}

// TestOrdinaryBuildHasNoClockToSet: a build without the tag has no code to set its clock or to
// crash at a failpoint.
func TestOrdinaryBuildHasNoClockToSet(t *testing.T) {
	t.Parallel()
	path, err := failpointBinary()
	if err != nil {
		t.Fatal(err)
	}
	wantOnlyIn(t, path, failpoint.EnvClock, failpoint.EnvPoints, "newWallClock", "withDate")
}

// clockRound is a cluster of one shard whose clocks the test sets.
type clockRound struct {
	*arena
	fault wrongClock
	// victim is the node whose clock is wrong; nil if all clocks are.
	victim *node
	files  map[*node]string
	probe  *probes
	load   *chaosLoad
	// timed has instances whose deadlines pass soon, and hours has those whose deadlines pass after an
	// hour.
	timed *timers
	hours []string
	begin time.Time
	// set is when the test set the clocks.
	set time.Time
}

func newClockRound(t *testing.T, f wrongClock, seed uint64) *clockRound {
	t.Helper()
	path, err := failpointBinary()
	if err != nil {
		t.Fatal(err)
	}
	s := newServers(t, 3, "--shards", "1")
	r := &clockRound{arena: &arena{servers: s}, fault: f, files: map[*node]string{}, begin: time.Now()}
	for _, nd := range s.nodes {
		r.files[nd] = filepath.Join(s.dir, nd.name+".clock")
		r.setClocks("0s", nd)
		nd.binary, nd.env = path, []string{failpoint.EnvClock + "=" + r.files[nd]}
		s.start(nd)
	}
	for _, nd := range s.nodes {
		s.awaitReady(nd, 60*time.Second)
	}
	r.admin = r.connect(s.nodes...)
	applyText(t, s, chaosSpec)
	applyText(t, s, hourly)
	r.probe = startProbes(r.arena, "probe", 1)
	r.load = startChaosLoad(r.arena, seed)
	r.timed = startTimers(r.arena)
	ctx, cancel := context.WithTimeout(context.Background(), recovery)
	defer cancel()
	for i := range 3 {
		r.hours = append(r.hours, fmt.Sprintf("hourly-%d", i))
		if _, err := r.admin.Init(ctx, "hourly", r.hours[i]); err != nil {
			t.Fatal(err)
		}
	}
	r.probe.await(t, time.Now(), recovery, "before any fault")
	return r
}

func (r *clockRound) note(format string, args ...any) {
	r.t.Helper()
	r.t.Logf("%6.2fs "+format, append([]any{time.Since(r.begin).Seconds()}, args...)...)
}

// setClocks sets the clocks of nodes.
func (r *clockRound) setClocks(setting string, nodes ...*node) {
	r.t.Helper()
	for _, nd := range nodes {
		next := r.files[nd] + ".next"
		if err := errors.Join(os.WriteFile(next, []byte(setting), 0o644), os.Rename(next, r.files[nd])); err != nil {
			r.t.Fatal(err)
		}
	}
}

// runFault runs the fault, ends it, and checks the cluster.
func (r *clockRound) runFault() {
	t := r.t
	t.Helper()
	r.fault.run(r)
	if r.victim != nil {
		r.setClocks("0s", r.victim)
	}
	r.probe.recordFault(t, fault{name: r.fault.name, what: r.fault.what}, r.set)
	r.eventually("no alarm is left", func() (bool, string) { return r.noOtherAlarm(nil) })
	// The deadlines that waited for the clock take effect, and so do new ones.
	r.timed.add(t, 3)
	r.timed.check(t)
	r.check()
}

// check checks everything that must hold whatever the clocks show.
func (r *clockRound) check() {
	t := r.t
	t.Helper()
	r.load.end()
	r.probe.end()
	r.awaitAgreement(60 * time.Second)
	ctx, cancel := context.WithTimeout(context.Background(), 60*time.Second)
	defer cancel()
	acked := r.probe.check(ctx, t)
	v := r.load.check(t, 60*time.Second)
	r.note("%d writes of the probe, and %+v", acked, v.Counts)
	if v.Counts.Operations < 100 || acked < 50 {
		t.Errorf("%d operations and %d writes are too few for the test to prove anything", v.Counts.Operations, acked)
	}
	r.checkAlive()
	for _, nd := range r.nodes {
		text, err := os.ReadFile(filepath.Join(r.dir, nd.name+".log"))
		if err != nil {
			t.Fatal(err)
		}
		for _, bad := range []string{"panic:", "fatal error:", "halted", "the clock goes on as it is"} {
			if i := bytes.Index(text, []byte(bad)); i >= 0 {
				t.Errorf("%s: %q", nd.name, text[i:min(len(text), i+400)])
			}
		}
	}
	r.timed.end()
	if !t.Failed() {
		r.cleanup()
	}
}

// ofLeader: the clock of the leader is wrong. The node raises an alarm, stamps steps with the right
// time, and reports no timeout by its wrong clock.
func (r *clockRound) ofLeader() {
	r.victim = r.leading()[0]
	r.makeClocksWrong()
	r.awaitAlarm()
	r.leaderWaits()
}

// ofFollower: the clock of a follower is wrong. The node raises an alarm, and nothing else changes.
func (r *clockRound) ofFollower() {
	r.victim = r.leading()[2]
	r.makeClocksWrong()
	r.awaitAlarm()
	r.timed.add(r.t, 3)
	r.eventually("the leader, whose clock is right, reports all timeouts and prunes", func() (bool, string) {
		return r.reported() == len(r.timed.want), fmt.Sprint(r.reported(), " reports")
	})
	r.checkTimestamps()
	r.checkHourlyInstances()
}

// drifts: the cluster trusts a clock that gains a little all the time, until it is too far off.
func (r *clockRound) drifts() {
	r.victim = r.leading()[0]
	r.makeClocksWrong()
	truth := func() time.Duration { return r.fault.off + time.Since(r.set)/100 }
	r.eventually("the node knows how far its clock is off", func() (bool, string) {
		offset, _ := r.clockOf(r.victim)
		return (offset - truth()).Abs() < clockError, offset.String()
	})
	for quiet := 0; ; wait(100 * time.Millisecond) {
		offset, alarm := r.clockOf(r.victim)
		if is := truth(); (offset - is).Abs() > clockError {
			r.t.Fatalf("the clock is %s ahead, but the node reports %s", is, offset)
		} else if alarm == "" && is > clockLimit+clockError {
			r.t.Fatalf("the clock is %s ahead and there is no alarm", is)
		}
		if alarm != "" {
			if quiet == 0 {
				r.t.Fatalf("there was an alarm from the beginning: %s", alarm)
			}
			r.note("alarm %s after a drift of 1 %% began, at %s", time.Since(r.set).Round(time.Millisecond), offset)
			break
		}
		quiet++
	}
	r.leaderWaits()
}

// togetherBack: all clocks are set back. The time of the log stands still until the clocks reach it
// again. Then the deadlines that waited take effect.
func (r *clockRound) togetherBack() {
	r.makeClocksWrong()
	r.timed.add(r.t, 3)
	before := r.reported()
	for back := -r.fault.off; time.Since(r.set) < back-time.Second; wait(50 * time.Millisecond) {
		if n := r.reported(); n != before {
			r.t.Fatalf("%d reports %s after the clocks were set back by %s", n-before, time.Since(r.set), back)
		}
	}
	r.eventually("the timeouts and prunes that waited are reported", func() (bool, string) {
		return r.reported() == len(r.timed.want), fmt.Sprint(r.reported(), " reports")
	})
	r.checkHourlyInstances()
}

// togetherForward: all clocks are set forward by two hours, and the time of the cluster follows.
func (r *clockRound) togetherForward() {
	r.makeClocksWrong()
	r.timed.add(r.t, 3)
	ctx, cancel := context.WithTimeout(context.Background(), recovery)
	defer cancel()
	r.eventually("the instances with an hour are pruned", func() (bool, string) {
		for _, id := range r.hours {
			if _, err := r.admin.Get(ctx, id); !errors.Is(err, client.ErrInstanceNotFound) {
				return false, fmt.Sprintf("%s: %v", id, err)
			}
		}
		return true, ""
	})
	r.hours = []string{"hourly-new"}
	if _, err := r.admin.Init(ctx, "hourly", r.hours[0]); err != nil {
		r.t.Fatal(err)
	}
	r.checkTimestamps()
	r.checkHourlyInstances()
}

// makeClocksWrong sets the clock of the victim, or all clocks, as the fault says.
func (r *clockRound) makeClocksWrong() {
	nodes := r.nodes
	if r.victim != nil {
		nodes = []*node{r.victim}
	}
	r.set = time.Now()
	r.setClocks(r.fault.setting, nodes...)
}

// clockOf returns the offset and the alarm that the cluster's status has for a node's clock.
func (r *clockRound) clockOf(nd *node) (offset time.Duration, alarm string) {
	for _, n := range r.clusterStatus().GetNodes() {
		if r.byID(n.GetId()) == nd {
			return n.GetClockOffset().AsDuration(), clockAlarm(n)
		}
	}
	r.t.Fatalf("the status does not have %s", nd.name)
	return 0, ""
}

func clockAlarm(n *spexv1.NodeStatus) string {
	for _, alarm := range n.GetAlarms() {
		if strings.Contains(alarm, "clock") {
			return alarm
		}
	}
	return ""
}

// noOtherAlarm reports whether no node except one has an alarm about its clock, and describes an
// alarm that it finds.
func (r *clockRound) noOtherAlarm(but *node) (bool, string) {
	for _, n := range r.clusterStatus().GetNodes() {
		if alarm := clockAlarm(n); alarm != "" && r.byID(n.GetId()) != but {
			return false, n.GetName() + ": " + alarm
		}
	}
	return true, ""
}

// awaitAlarm waits until the victim reports the offset of its clock with an alarm, and checks that
// no other node has one.
func (r *clockRound) awaitAlarm() {
	r.t.Helper()
	want := "ahead of the median"
	if r.fault.off < 0 {
		want = "behind the median"
	}
	r.eventually("the alarm", func() (bool, string) {
		offset, alarm := r.clockOf(r.victim)
		return strings.Contains(alarm, want) && (offset-r.fault.off).Abs() < clockError, fmt.Sprintf("%s, %q", offset, alarm)
	})
	r.note("alarm %s after the clock was set", time.Since(r.set).Round(time.Millisecond))
	if ok, alarm := r.noOtherAlarm(r.victim); !ok {
		r.t.Errorf("only the clock of %s is wrong, but there is an alarm of %s", r.victim.name, alarm)
	}
}

// leaderWaits checks that the victim reports no timeout or prune by its wrong clock while it leads,
// and stamps steps with the right time. On a slow machine the victim may lose the leadership. Then
// the test gives it back, and repeats the check.
func (r *clockRound) leaderWaits() {
	t := r.t
	t.Helper()
	for turn := 0; ; turn++ {
		if turn == 10 {
			t.Fatalf("%s never led long enough: the test has checked nothing", r.victim.name)
		}
		term := r.leadAgain()
		before := r.reported()
		r.timed.add(t, 3)
		r.checkTimestamps()
		wait(clockHold)
		reports := r.reported() - before
		sh := r.clusterStatus().GetShards()[0]
		if sh.GetTerm() != term || r.byID(sh.GetLeader()) != r.victim {
			continue
		}
		if reports != 0 {
			t.Errorf("%s reported %d timeouts and prunes by a clock that is wrong", r.victim.name, reports)
		}
		break
	}
	r.checkHourlyInstances()
	r.probe.await(t, time.Now(), recovery, r.fault.name+" lasts")
}

// leadAgain makes the victim lead the shard, and returns the term.
func (r *clockRound) leadAgain() (term uint64) {
	r.t.Helper()
	r.eventually(r.victim.name+" to lead", func() (bool, string) {
		sh := r.clusterStatus().GetShards()[0]
		if term = sh.GetTerm(); sh.GetLeader() != "" && r.byID(sh.GetLeader()) == r.victim {
			return true, ""
		}
		res := r.servers.startSpex("cluster", "transfer", "1", r.victim.name).wait()
		return false, res.stderr
	})
	return term
}

// reported returns how many timeouts and prunes the watch has received.
func (r *clockRound) reported() int {
	r.timed.mu.Lock()
	defer r.timed.mu.Unlock()
	return len(r.timed.seen)
}

// checkTimestamps checks that a new step gets the time of the clocks that are right. The difference
// may be as large as the limit, because the cluster trusts such a clock.
func (r *clockRound) checkTimestamps() {
	t := r.t
	t.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), recovery)
	defer cancel()
	id := r.hours[0]
	got, err := r.admin.Get(ctx, id)
	if err != nil {
		t.Fatal(err)
	}
	action, to := "ping", "right"
	if got.GetInstance().GetState() == "right" {
		action, to = "pong", "left"
	}
	if _, err := r.admin.Transition(ctx, id, action, to); err != nil {
		t.Fatal(err)
	}
	if got, err = r.admin.Get(ctx, id); err != nil {
		t.Fatal(err)
	}
	right := time.Now()
	if r.victim == nil {
		right = right.Add(r.fault.off)
	}
	if d := got.GetInstance().GetUpdatedAt().AsTime().Sub(right); d.Abs() > clockLimit+clockError {
		t.Errorf("the timestamp of a step is wrong by %s", d)
	}
}

// checkHourlyInstances checks that the instances with an hour still exist and have not timed out.
func (r *clockRound) checkHourlyInstances() {
	t := r.t
	t.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), recovery)
	defer cancel()
	for _, id := range r.hours {
		if got, err := r.admin.Get(ctx, id); err != nil || got.GetInstance().GetTimedOut() {
			t.Errorf("%s ended long before its hour was over: %v, %v", id, got, err)
		}
	}
}

// eventually waits until a condition holds. The condition also returns a description of what it
// found instead.
func (r *clockRound) eventually(what string, is func() (bool, string)) {
	r.t.Helper()
	for deadline := time.Now().Add(clockNotice); ; wait(50 * time.Millisecond) {
		ok, found := is()
		if ok {
			return
		}
		if time.Now().After(deadline) {
			r.t.Fatalf("%s: waited in vain for: %s: after %s: %s", r.fault.name, what, clockNotice, found)
		}
	}
}
