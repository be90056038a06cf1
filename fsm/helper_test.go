package fsm

import (
	"crypto/sha256"
	"testing"

	"github.com/spexio/spex/fsm/catalog"
	"github.com/spexio/spex/fsm/internal/machinetest"
	"github.com/spexio/spex/fsm/internal/recordstore"
	"github.com/spexio/spex/fsm/machine"
	"github.com/spexio/spex/internal/model"
	"github.com/spexio/spex/internal/verdict/ledger"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

const (
	ok      = typesv1.Verdict_VERDICT_OK
	still   = typesv1.Verdict_VERDICT_DEVIATION_STILL_EQUIVALENT
	not     = typesv1.Verdict_VERDICT_DEVIATION_NOT_EQUIVALENT
	waiting = typesv1.Verdict_VERDICT_PENDING

	absent   = typesv1.ModelMode_MODEL_MODE_ABSENT
	learning = typesv1.ModelMode_MODEL_MODE_LEARNING
	sealing  = typesv1.ModelMode_MODEL_MODE_SEALING
	sealed   = typesv1.ModelMode_MODEL_MODE_SEALED
)

var (
	base     = machinetest.Base
	orderKey = machinetest.OrderKey
	payStep  = machinetest.PayStep
	key1     = machinetest.Key1
	key2     = machine.Key{Namespace: "default", ID: "k2"}
)

// log feeds a machine with entries. The tests of this package add methods for the commands of a shard.
type log struct{ *machinetest.EntryLog }

func newLog(t testing.TB, m machinetest.Machine) *log { return &log{machinetest.NewEntryLog(t, m)} }

func newShardLog(t testing.TB) (*log, *Shard) {
	s := NewShard()
	return newLog(t, s), s
}

// newFormed returns the catalog of a cluster with one node and the order specification.
func newFormed(t testing.TB, shards uint32) (*log, *catalog.Catalog) {
	t.Helper()
	c := catalog.New()
	l := newLog(t, c)
	machinetest.FormCluster(l.EntryLog, shards)
	return l, c
}

func initCommand(key machine.Key, c *statev1.InitInstance) *statev1.Command {
	c.Key = key.Proto()
	return &statev1.Command{Kind: &statev1.Command_InitInstance{InitInstance: c}}
}

func stepCommand(key machine.Key, action, to string, c *statev1.Step) *statev1.Command {
	c.Key, c.Action, c.ToState = key.Proto(), action, to
	return &statev1.Command{Kind: &statev1.Command_Step{Step: c}}
}

func deleteCommand(key machine.Key, c *statev1.DeleteInstance) *statev1.Command {
	c.Key = key.Proto()
	return &statev1.Command{Kind: &statev1.Command_DeleteInstance{DeleteInstance: c}}
}

func verdictCommand(ref machine.StepRef, judgement *typesv1.Judgement) *statev1.Command {
	return &statev1.Command{Kind: &statev1.Command_RecordVerdict{RecordVerdict: &statev1.RecordVerdict{Step: ref.Proto(), Judgement: judgement}}}
}

func installCommand(key machine.SpecKey, p *statev1.Payload, mode typesv1.ModelMode, revision uint64) *statev1.Command {
	return &statev1.Command{Kind: &statev1.Command_InstallSpecification{InstallSpecification: &statev1.InstallSpecification{
		Spec: key.Proto(), Payload: p, Mode: mode, ModeRevision: revision,
	}}}
}

func extendCommand(key machine.SpecKey, p *statev1.Payload) *statev1.Command {
	return &statev1.Command{Kind: &statev1.Command_ExtendModel{ExtendModel: &statev1.ExtendModel{Spec: key.Proto(), Payload: p}}}
}

func modeCommand(key machine.SpecKey, mode typesv1.ModelMode, revision, modelVersion uint64) *statev1.Command {
	return &statev1.Command{Kind: &statev1.Command_SetModelMode{SetModelMode: &statev1.SetModelMode{
		Spec: key.Proto(), Mode: mode, ModeRevision: revision, ModelVersion: modelVersion,
	}}}
}

func ackCommand(through uint64) *statev1.Command {
	return &statev1.Command{Kind: &statev1.Command_AcknowledgeOutbox{AcknowledgeOutbox: &statev1.AcknowledgeOutbox{Through: through}}}
}

func mockCommand(key machine.Key, c *statev1.MockInstance) *statev1.Command {
	c.Key = key.Proto()
	return &statev1.Command{Kind: &statev1.Command_MockInstance{MockInstance: c}}
}

// content returns the payload of an installation with a model of version 1.
func content(def *typesv1.Specification, transitions ...model.Transition) *statev1.SpecificationContent {
	c := &statev1.SpecificationContent{Specification: def, Model: &statev1.ModelContent{}}
	for _, t := range transitions {
		c.Model.Version = 1
		c.Model.Transitions = append(c.Model.Transitions, &statev1.VersionedTransition{Transition: machine.TransitionProto(t), Version: 1})
	}
	return c
}

// newOrders returns a shard with the order specification in a mode.
func newOrders(t testing.TB, mode typesv1.ModelMode, transitions ...model.Transition) (*log, *Shard) {
	t.Helper()
	l, s := newShardLog(t)
	l.Do(installCommand(orderKey, machinetest.Inline(t, content(machinetest.Order(), transitions...)), mode, 1))
	return l, s
}

// newOldOrders is newOrders for a shard that has seen only entries of the first feature level.
func newOldOrders(t testing.TB, mode typesv1.ModelMode, transitions ...model.Transition) (*log, *Shard) {
	t.Helper()
	l, s := newShardLog(t)
	l.Level = 1
	l.Do(installCommand(orderKey, machinetest.Inline(t, content(machinetest.Order(), transitions...)), mode, 1))
	return l, s
}

func sha(data []byte) []byte {
	sum := sha256.Sum256(data)
	return sum[:]
}

// checkCacheBounds fails if a list of the cache keeps much more alive than the cache counts towards its limit.
func checkCacheBounds(t testing.TB, s *Shard) {
	t.Helper()
	s.machine.Mu.RLock()
	defer s.machine.Mu.RUnlock()
	rs := s.records
	for name, list := range map[string][]*recordstore.CacheEntry{"touched": rs.Touched, "changed": rs.Changed, "opened": rs.Opened, "queued": rs.Queued} {
		if len(list) > len(rs.Entries)*3/2 {
			t.Fatalf("after entry %d, the list %s has %d identifiers, and the cache has %d", s.machine.Index, name, len(list), len(rs.Entries))
		}
	}
}

// The helpers of machinetest find the following two methods by these interfaces.
var (
	_ machinetest.SelfChecker    = (*Shard)(nil)
	_ machinetest.RefusalCounter = (*Shard)(nil)
)

// CheckAfterEntry checks the bounds of the cache.
func (s *Shard) CheckAfterEntry(t testing.TB) {
	t.Helper()
	checkCacheBounds(t, s)
}

// HideRefusalCounts replaces the ledger by a copy without the counts of refusals and repetitions, until restore is called.
func (s *Shard) HideRefusalCounts() (restore func()) {
	whole := s.judge.Ledger
	s.judge.Ledger = ledger.New()
	for e := range whole.All() {
		o, isOutcome := e.Outcome()
		ofRefusal := o.IsRefusal() || o == ledger.Repeated || o == ledger.AlreadyBegun
		if !isOutcome || !ofRefusal {
			s.judge.Ledger.Set(*e)
		}
	}
	return func() { s.judge.Ledger = whole }
}
