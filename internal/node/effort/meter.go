package effort

import (
	"log/slog"
	"sync"
	"time"

	"github.com/spexio/spex/fsm/machine"
	"github.com/spexio/spex/internal/sys/failpoint"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
)

const (
	// slowEntry is the time from which an entry is slow. So is an entry whose costly instances have used up their time.
	slowEntry = 500 * time.Millisecond
	// logEvery is how often a shard logs a slow entry at most.
	logEvery = 10 * time.Second
)

// Meter measures how long a replica takes to apply entries, and which instances are costly. It is the observer of a fsm.Shard.
// Costly and the methods of its Budget may be called while an entry is applied.
type Meter struct {
	log     *slog.Logger
	onEntry func(time.Duration)

	// entry and logged belong to the goroutine that applies entries.
	entry  entry
	logged time.Time

	mu       sync.Mutex // guards the fields below
	profiles profiles
	latest   pace
}

// pace is how fast a replica has been of late.
type pace struct {
	lastEntry time.Duration
	// ordinary is the mean time for a command of an instance that is not costly, with its share of the entry's reads.
	ordinary time.Duration
}

// entry has the times of the entry that is being applied.
type entry struct {
	began time.Time
	// elapsed is the time from then until the last command ended.
	elapsed time.Duration
	// costly is the time for costly instances, and general the time for commands about no instance.
	costly, general time.Duration
	// commands counts all commands, and ordinary those of neither kind.
	commands, ordinary int
	slowest            slowest
}

// slowest is the command of an entry that took longest.
type slowest struct {
	took time.Duration
	key  machine.Key
	spec string
}

// NewMeter returns a meter that logs slow entries, and passes the time of each entry to onEntry.
func NewMeter(log *slog.Logger, onEntry func(time.Duration)) *Meter {
	return &Meter{log: log, onEntry: onEntry}
}

// BeginEntry is called before an entry is decoded.
func (m *Meter) BeginEntry() { m.entry = entry{began: time.Now()} }

// BeginCommands is called when the instances of the entry have been read.
func (m *Meter) BeginCommands() {
	failpoint.Hit("effort/applying")
	m.entry.elapsed = time.Since(m.entry.began)
}

// EndCommand is called after each command, with the specification and the number of steps of its instance.
func (m *Meter) EndCommand(cmd *statev1.Command, spec string, steps uint64) {
	e, subject := &m.entry, keyOf(cmd)
	key := machine.KeyOf(subject)
	took := time.Since(e.began) - e.elapsed
	e.elapsed += took
	e.commands++
	if took > e.slowest.took {
		e.slowest = slowest{took, key, spec}
	}
	if subject == nil {
		e.general += took
		return
	}
	wasCostly := m.remember(instanceOf(key), cmd, took, steps)
	if wasCostly {
		e.costly += took
	} else {
		e.ordinary++
	}
}

// remember adds a command to the profile of its instance. Most instances are short and cheap, and get no profile.
func (m *Meter) remember(in Instance, cmd *statev1.Command, took time.Duration, steps uint64) (wasCostly bool) {
	m.mu.Lock()
	defer m.mu.Unlock()
	p, known := m.profiles.get(in)
	wasCostly = p.isCostly()
	p.cost += (took - p.cost) / 4
	if known || p.isCostly() || steps >= shortLife {
		p.trail = p.then(orderOf(cmd))
		m.profiles.set(in, p)
	}
	return wasCostly
}

// EndEntry is called when the entry with an index has been applied.
func (m *Meter) EndEntry(index uint64) {
	e := m.entry
	took := time.Since(e.began)
	m.mu.Lock()
	m.latest.lastEntry = took
	if e.ordinary >= fewestCommands/4 { // the mean of fewer is chance
		m.latest.ordinary = (took - e.costly - e.general) / time.Duration(e.ordinary)
	}
	m.mu.Unlock()
	m.onEntry(took)
	slow := took >= slowEntry || e.costly >= entryTime
	if !slow || e.began.Sub(m.logged) < logEvery {
		return
	}
	m.logged = e.began
	attrs := []any{"index", index, "took", took, "commands", e.commands, "slowest_command", e.slowest.took}
	if key := e.slowest.key; key.ID != "" {
		attrs = append(attrs, "namespace", key.Namespace, "spec", e.slowest.spec, "instance", key.ID)
	}
	m.log.Warn("a log entry was slow to apply", attrs...)
}

// Costly reports whether the recent commands of an instance were costly. A nil Meter knows no such instance.
func (m *Meter) Costly(key machine.Key) bool {
	if m == nil {
		return false
	}
	p, _ := m.profileOf(instanceOf(key))
	return p.isCostly()
}

func (m *Meter) profileOf(in Instance) (profile, bool) {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.profiles.get(in)
}

func (m *Meter) pace() pace {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.latest
}
