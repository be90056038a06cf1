package backup

import (
	"cmp"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/spexio/spex/fsm/machine"
	"github.com/spexio/spex/internal/feature"
	"github.com/spexio/spex/internal/model"
	"github.com/spexio/spex/internal/node/shardparts"
	"github.com/spexio/spex/internal/report/settle"
	"github.com/spexio/spex/internal/storage/settings"
	"github.com/spexio/spex/internal/storage/snapshot"
	"github.com/spexio/spex/internal/verdict/conformance"
	"github.com/spexio/spex/internal/verdict/deviationsum"
	"github.com/spexio/spex/internal/verdict/impact"
	"github.com/spexio/spex/internal/verdict/ledger"
	"github.com/spexio/spex/internal/verdict/rules"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

// content is what a backup has beside its identifiers: little enough for the memory.
type content struct {
	// restore has the place of the backup in time.
	restore  *statev1.Restore
	versions map[machine.SpecKey]*version
	tallies  map[specName]*statev1.TallyRecord
	tokens   []*statev1.Record
	// predateOrder has the versions that a shard has marked so, even one that knew only their mode.
	predateOrder map[machine.SpecKey]bool
	// ledger adds up those of the shards, and decisions has the states of deviations, and the watermarks and memos of sources.
	ledger    ledger.Ledger
	decisions []*statev1.Record
	// impact adds up the books of the shards.
	impact impact.Counters
	// oldLedger has the reports of the shards that had no ledger yet.
	oldLedger ledger.Ledger
	// unsettled has the only reports that are restored.
	unsettled unsettled
	// erased has the hashes of the requests that began erased instances, each with the time of its erasure. Every shard must get them.
	erased map[uint64]int64
	// reset is nil unless the restore sets the time back.
	reset *timeReset
	// loose has the records that one shard must get, whichever: what the catalog had perhaps not received.
	loose []*statev1.Record
	// sources has the marks of all shards. Every shard must get them, since identifiers move to other shards.
	sources map[sourceName]*statev1.SourceRecord
	// strayLosses has those of all shards, which mostly have the same. Every shard must get them.
	strayLosses []*statev1.Record
	// founding says which slots the shards of the backup have, unless their headers do.
	founding shardparts.Founding
	// bytes is the size of the backup without the reports of the shards, of which few are restored.
	bytes int64
}

func newContent() *content {
	return &content{
		restore: &statev1.Restore{}, versions: map[machine.SpecKey]*version{}, tallies: map[specName]*statev1.TallyRecord{},
		sources: map[sourceName]*statev1.SourceRecord{}, erased: map[uint64]int64{}, ledger: ledger.New(), oldLedger: ledger.New(), impact: impact.NewCounters(),
		predateOrder: map[machine.SpecKey]bool{},
	}
}

// errUnknownRecord stops a restore that would leave out a kind of record without a word.
var errUnknownRecord = errors.New("this release cannot restore such a record: upgrade spex")

type specName struct{ namespace, name string }

type sourceName struct {
	namespace, source, spec string
	group                   uint32
}

// mark keeps the highest of the marks that several shards have for a source.
func (c *content) mark(r *statev1.SourceRecord) {
	name := sourceName{r.GetNamespace(), r.GetPassed().GetPosition().GetSource(), r.GetPassed().GetSpec(), r.GetGroup()}
	at, old := r.GetPassed().GetPosition(), c.sources[name].GetPassed().GetPosition()
	latest := max(r.GetPassed().GetTime(), c.sources[name].GetPassed().GetTime())
	if cmp.Or(cmp.Compare(at.GetMajor(), old.GetMajor()), cmp.Compare(at.GetMinor(), old.GetMinor())) >= 0 {
		c.sources[name] = r
	}
	// The mark of an erasure hides the records up to its time.
	if kept := c.sources[name].GetPassed(); kept != nil && !kept.GetPosition().GetGlobal() {
		kept.Time = latest
	}
}

// version is a version of a specification, as the catalog and the shards of the backup have it.
type version struct {
	key machine.SpecKey
	// lost is set for a version that only shards have.
	lost bool
	// predatesOrder is set if a shard says so, or if the restore skips the level feature.Order.
	predatesOrder bool
	// spec and model are those of the catalog.
	spec  *statev1.SpecVersionRecord
	model *statev1.CatalogModelRecord
	// transitions has the model, and pending what the catalog has judged together.
	transitions, pending []*statev1.VersionedTransition
	// catalog has the deviations, the reviews and the history of the model in the catalog.
	catalog []*statev1.Record
	// shard is the newest state of the version on a shard, with the transitions there, and table the hash of its frontier
	// table.
	shard      *statev1.SpecRecord
	onShard    []*statev1.VersionedTransition
	onPending  []*statev1.VersionedTransition
	accepted   []*statev1.VersionedTransition
	cleared    []*statev1.VersionedTransition
	table      [sha256.Size]byte
	deviations map[model.Transition]*statev1.DeviationRecord
	overflow   *statev1.OverflowRecord
	// rollout is the last ended rollout that a shard has with the version, or nil.
	rollout *statev1.EndedRollout
	// heir is the last heir that a shard has for the version, or nil.
	heir *statev1.Heir
	// rules is nil unless the restore sets the time back.
	rules *rules.Set
	// ruleCounts adds up all shards, and oldRuleCounts those that had no ledger yet.
	ruleCounts, oldRuleCounts []*typesv1.RuleCounts
}

func (c *content) version(key *statev1.SpecKey) *version {
	k := machine.SpecKeyOf(key)
	v := c.versions[k]
	if v == nil {
		v = &version{key: k, deviations: map[model.Transition]*statev1.DeviationRecord{}}
		c.versions[k] = v
	}
	return v
}

func transition(t *typesv1.Transition) model.Transition {
	return model.Transition{From: t.GetFrom(), Action: t.GetAction(), To: t.GetTo()}
}

func tableHash(t *statev1.FrontierTable) [sha256.Size]byte {
	data, _ := proto.MarshalOptions{Deterministic: true}.Marshal(t) // never fails
	return sha256.Sum256(data)
}

// readContent reads all files of a backup once, and checks that they have each slot exactly once. reset may be nil.
func readContent(ctx context.Context, s Store, name string, m *Manifest, standIns []*standIn, reset *timeReset, progress Progress) (*content, error) {
	c := newContent()
	c.bytes, c.reset = m.Bytes(), reset
	c.unsettled.since = m.BeganAt.Add(-settle.Longest).UnixNano()
	if reset != nil { // the backup may have begun by a clock that was ahead
		c.unsettled.since = min(c.unsettled.since, reset.now)
	}
	slots, err := m.newCover(ctx, s, name)
	if err != nil {
		return nil, err
	}
	c.founding = slots.founding
	for _, f := range m.Files {
		use := func(r io.Reader) error {
			return slots.scanFile(r, f, visitor{other: (&shardReader{content: c, shard: f.Shard}).read})
		}
		if f.Shard == 0 {
			use = func(r io.Reader) error {
				b := &catalogReader{content: c}
				return snapshot.Read(r, func(raw []byte) error { return snapshot.Decode(raw, b.read) })
			}
		}
		if err := openFile(ctx, s, name, f, progress, use); err != nil {
			return nil, err
		}
	}
	if err := slots.checkBackup(s, name); err != nil {
		return nil, err
	}
	for _, in := range standIns { // last, so that newer data decides what all shards get
		if err := in.addTo(ctx, c, progress); err != nil {
			return nil, err
		}
	}
	for _, v := range c.versions {
		v.lost = v.spec == nil || v.model == nil
	}
	for _, v := range c.versions {
		c.complete(v)
		if reset != nil {
			v.rules = rules.New(v.spec.GetSpecification())
		}
		c.oldLedger.Complete(v.key.Proto(), v.spec.GetSpecification().GetRules(), v.oldRuleCounts)
	}
	for e := range c.oldLedger.All() {
		c.ledger.Add(*e)
	}
	return c, nil
}

// far is how far the incarnations of new instances begin above those that the backup may have: the old cluster went on
// after the backup.
const far = 10_000_000_000

// seen takes the header of a shard into account.
func (c *content) seen(h *statev1.ShardHeader) {
	r := c.restore
	r.TimeUnixNano = max(r.TimeUnixNano, h.GetTimeUnixNano())
	r.ForgottenThrough = max(r.ForgottenThrough, h.GetForgottenThrough())
	r.SetBackFrom = max(r.SetBackFrom, h.GetRestore().GetSetBackFrom())
	if h.GetFeatureLevel() < feature.ResetTime { // the shard has not noted which requests it forgot
		window := cmp.Or(h.GetRequestWindowNanos(), int64(settings.DedupeWindow))
		r.ForgottenThrough = max(r.ForgottenThrough, h.GetTimeUnixNano()-window)
	}
	last := h.GetRestore().GetIncarnationsFrom() + h.GetAppliedIndex()
	r.IncarnationsFrom = max(r.IncarnationsFrom, (last/far+2)*far)
}

// shardReader reads the records of one shard.
type shardReader struct {
	*content
	shard   uint32
	current *version
	newest  bool // the shard has the newest state of the current version so far
	// old is set for a shard that had no ledger yet.
	old bool
	// foreign is set if the file has the catalog. The check of its slots refuses it.
	foreign bool
}

func (b *shardReader) read(rec *statev1.Record) error {
	b.reset.record(rec)
	switch kind := rec.GetKind().(type) {
	case *statev1.Record_ShardHeader:
		b.seen(kind.ShardHeader)
		b.old = kind.ShardHeader.GetFeatureLevel() < feature.Ledger
	case *statev1.Record_Spec:
		b.current, b.newest = nil, false
		if kind.Spec.GetPredatesOrder() {
			b.predateOrder[machine.SpecKeyOf(kind.Spec.GetSpec())] = true
		}
		if kind.Spec.GetSpecification() == nil {
			return nil // a note that the version was dropped, or its mode alone
		}
		v := b.version(kind.Spec.GetSpec())
		b.current, v.overflow = v, deviationsum.Overflow(v.overflow, kind.Spec.GetOverflow())
		v.ruleCounts = rules.SumAll(v.ruleCounts, kind.Spec.GetRuleCounts())
		if b.old {
			v.oldRuleCounts = rules.SumAll(v.oldRuleCounts, kind.Spec.GetRuleCounts())
		}
		if table := kind.Spec.GetFrontierTable(); v.shard.GetFrontierTable() == nil && table != nil {
			v.table = tableHash(table)
		} else if v.shard.GetFrontierTable() != nil {
			kind.Spec.FrontierTable = v.shard.GetFrontierTable()
		}
		if r := kind.Spec.GetEndedRollout(); r.GetBegan() > v.rollout.GetBegan() {
			v.rollout = r
		}
		if h := kind.Spec.GetHeir(); h.GetSince() > v.heir.GetSince() {
			v.heir = h
		}
		b.newest = v.shard == nil || v.shard.GetModelVersion() < kind.Spec.GetModelVersion()
		if b.newest {
			v.shard, v.onShard, v.onPending, v.accepted, v.cleared = kind.Spec, nil, nil, nil, nil
		} else {
			v.shard.FrontierTable = kind.Spec.GetFrontierTable()
		}
	case *statev1.Record_Model:
		if b.current == nil || !b.newest {
			return nil
		}
		for _, t := range kind.Model.GetTransitions() {
			switch {
			case t.GetRemovedVersion() != 0:
			case kind.Model.GetSet() == statev1.ModelRecord_SET_MODEL:
				b.current.onShard = append(b.current.onShard, t)
			case kind.Model.GetSet() == statev1.ModelRecord_SET_PENDING:
				b.current.onPending = append(b.current.onPending, t)
			case kind.Model.GetSet() == statev1.ModelRecord_SET_ACCEPTED:
				b.current.accepted = append(b.current.accepted, t)
			case kind.Model.GetSet() == statev1.ModelRecord_SET_CLEARED:
				b.current.cleared = append(b.current.cleared, t)
			}
		}
	case *statev1.Record_Deviation:
		if b.current != nil {
			b.current.deviate(kind.Deviation)
		}
	case *statev1.Record_Tally:
		b.count(kind.Tally)
	case *statev1.Record_Source:
		b.mark(kind.Source)
	case *statev1.Record_StrayLosses:
		if !slices.ContainsFunc(b.strayLosses, func(other *statev1.Record) bool { return proto.Equal(other, rec) }) {
			b.strayLosses = append(b.strayLosses, rec)
		}
	case *statev1.Record_Outbox:
		b.loose = append(b.loose, rec)
	case *statev1.Record_Report:
		b.bytes -= int64(proto.Size(rec))
		b.unsettled.take(b.shard, kind.Report)
		if b.old {
			b.oldLedger.TakeOld(kind.Report)
		}
	case *statev1.Record_Impact:
		b.impact.Add(kind.Impact)
	case *statev1.Record_Ledger:
		b.ledger.Add(ledger.EntryOf(kind.Ledger))
	case *statev1.Record_ErasedRequests:
		for _, hash := range kind.ErasedRequests.GetHashes() {
			b.erased[hash] = max(b.erased[hash], kind.ErasedRequests.GetTime())
		}
	case *statev1.Record_Instance, *statev1.Record_History, *statev1.Record_Window, *statev1.Record_Awaiting, *statev1.Record_Held:
		// restorer.distributeFile hands these out.
	case *statev1.Record_Stage:
		// The caller of an unfinished upload sends it again.
	case *statev1.Record_CatalogHeader:
		b.foreign = true
	default:
		if !b.foreign {
			return fmt.Errorf("a shard has a %T: %w", kind, errUnknownRecord)
		}
	}
	return nil
}

// deviate adds up the deviations of several shards.
func (v *version) deviate(d *statev1.DeviationRecord) {
	t := transition(d.GetTransition())
	old := v.deviations[t]
	if old == nil {
		v.deviations[t] = d
		return
	}
	sum := proto.CloneOf(old)
	if worse(d, old) {
		sum.Verdict, sum.Reason, sum.Explanation, sum.Grade = d.GetVerdict(), d.GetReason(), d.GetExplanation(), d.GetGrade()
	}
	sum.Count, sum.Withdrawn = deviationsum.Net(old.GetCount()+d.GetCount(), old.GetWithdrawn()+d.GetWithdrawn())
	sum.Consequences, sum.RunViolation = deviationsum.Consequences(old.GetConsequences(), d.GetConsequences()), cmp.Or(old.GetRunViolation(), d.GetRunViolation())
	sum.Consequences, sum.WithdrawnConsequences = deviationsum.Less(sum.Consequences, old.GetWithdrawnConsequences()+d.GetWithdrawnConsequences())
	sum.Course = ledger.CourseOf(old.GetCourse()).Plus(ledger.CourseOf(d.GetCourse())).Flat()
	if old.GetConsequenceHappened() != 0 || d.GetConsequenceHappened() != 0 {
		sum.ConsequenceHappened = max(lastConsequence(old), lastConsequence(d))
	}
	sum.LastStoredTime = max(old.GetLastStoredTime(), d.GetLastStoredTime())
	if at := cmp.Or(d.GetFirstEventTime(), d.GetFirstTime()); old.GetFirstTime() == 0 || at != 0 && at < cmp.Or(old.GetFirstEventTime(), old.GetFirstTime()) {
		sum.First, sum.FirstTime, sum.FirstEventTime = d.GetFirst(), d.GetFirstTime(), d.GetFirstEventTime()
	}
	if cmp.Or(d.GetLastEventTime(), d.GetLastTime()) > cmp.Or(old.GetLastEventTime(), old.GetLastTime()) {
		sum.Last, sum.LastTime, sum.LastEventTime, sum.Earlier = d.GetLast(), d.GetLastTime(), d.GetLastEventTime(), d.GetEarlier()
	}
	v.deviations[t] = sum
}

func worse(a, b *statev1.DeviationRecord) bool {
	severity := func(d *statev1.DeviationRecord) int {
		return conformance.Severity(conformance.Of(conformance.Facts{Verdict: d.GetVerdict(), Reason: d.GetReason(), Grade: d.GetGrade()}))
	}
	return cmp.Or(cmp.Compare(severity(a), severity(b)), cmp.Compare(a.GetVerdict(), b.GetVerdict())) > 0
}

// catalogReader reads the records of the catalog.
type catalogReader struct {
	*content
	current *version
}

func (b *catalogReader) read(rec *statev1.Record) error {
	b.reset.record(rec)
	switch rec.GetKind().(type) {
	case *statev1.Record_Model, *statev1.Record_Deviation, *statev1.Record_Review, *statev1.Record_ModelEvent:
		if b.current == nil {
			return errors.New("a part of a model comes before the model")
		}
	}
	switch kind := rec.GetKind().(type) {
	case *statev1.Record_CatalogHeader:
		b.restore.TimeUnixNano = max(b.restore.TimeUnixNano, kind.CatalogHeader.GetTimeUnixNano())
		b.restore.Settings = kind.CatalogHeader.GetSettings()
	case *statev1.Record_SpecVersion:
		b.version(kind.SpecVersion.GetSpec()).spec = kind.SpecVersion
	case *statev1.Record_CatalogModel:
		b.current = b.version(kind.CatalogModel.GetSpec())
		b.current.model = kind.CatalogModel
	case *statev1.Record_Model:
		if kind.Model.GetSet() == statev1.ModelRecord_SET_PENDING {
			b.current.pending = append(b.current.pending, kind.Model.GetTransitions()...)
		} else {
			b.current.transitions = append(b.current.transitions, kind.Model.GetTransitions()...)
		}
	case *statev1.Record_Deviation, *statev1.Record_Review, *statev1.Record_ModelEvent:
		b.current.catalog = append(b.current.catalog, rec)
	case *statev1.Record_Watermark:
		kind.Watermark.CatchingUp = true // its source has to bring what came since
		b.decisions = append(b.decisions, rec)
	case *statev1.Record_Decision, *statev1.Record_Memo:
		b.decisions = append(b.decisions, rec)
	case *statev1.Record_Token:
		b.tokens = append(b.tokens, rec)
	case *statev1.Record_Node, *statev1.Record_NodeState, *statev1.Record_Placement, *statev1.Record_Stage, *statev1.Record_Report,
		*statev1.Record_Change, *statev1.Record_Note, *statev1.Record_Erasure:
		// These describe the old cluster, its logs and its unfinished work.
	default:
		return fmt.Errorf("the catalog has a %T: %w", kind, errUnknownRecord)
	}
	return nil
}

// complete makes a version fit for another cluster. A version that only shards have goes back into the catalog, behind all
// others. A seal that was under way is aborted.
func (c *content) complete(v *version) {
	if v.lost {
		v.spec = &statev1.SpecVersionRecord{Spec: v.key.Proto(), Specification: v.shard.GetSpecification(), AppliedAt: c.restore.GetTimeUnixNano(), Deleted: c.deleted(v.key)}
		v.model = &statev1.CatalogModelRecord{Spec: v.key.Proto(), Mode: v.shard.GetMode(), ModeRevision: v.shard.GetModeRevision(), Version: v.shard.GetModelVersion()}
		v.transitions = v.onShard
	}
	m := proto.CloneOf(v.model)
	m.Acknowledged, m.DroppedBy, m.SealDeadline, m.Held = nil, nil, 0, false
	if m.GetMode() == typesv1.ModelMode_MODEL_MODE_SEALING {
		m.Mode, m.ModeRevision = typesv1.ModelMode_MODEL_MODE_LEARNING, m.GetModeRevision()+1
	}
	v.model = m
}

// deleted reports whether the specification of a version was deleted.
func (c *content) deleted(key machine.SpecKey) bool {
	for _, rec := range c.decisions {
		note := rec.GetDecision()
		if note.GetNamespace() == key.Namespace && note.GetSpec() == key.Name && note.GetLastVersion() >= key.Version {
			return true // the catalog has forgotten the version since a shard was read
		}
	}
	var newest *statev1.SpecVersionRecord
	for k, v := range c.versions {
		if k.Namespace == key.Namespace && k.Name == key.Name && !v.lost && v.spec.GetIntroduced() >= newest.GetIntroduced() {
			newest = v.spec
		}
	}
	return newest.GetDeleted()
}

// sorted lists the versions in the order of their keys.
func (c *content) sorted() []*version {
	list := make([]*version, 0, len(c.versions))
	for _, v := range c.versions {
		list = append(list, v)
	}
	slices.SortFunc(list, func(a, b *version) int { return a.key.Compare(b.key) })
	return list
}

// count adds up the transitions that several shards have counted.
func (c *content) count(r *statev1.TallyRecord) {
	name := specName{r.GetNamespace(), r.GetSpec()}
	sum := c.tallies[name]
	if sum == nil || sum.GetFirstVersion() < r.GetFirstVersion() { // older counts are of a specification that was deleted
		sum = &statev1.TallyRecord{Namespace: r.GetNamespace(), Spec: r.GetSpec(), FirstVersion: r.GetFirstVersion()}
		c.tallies[name] = sum
	}
	if r.GetFirstVersion() < sum.GetFirstVersion() {
		return
	}
	for _, t := range r.GetTallies() {
		at, found := slices.BinarySearchFunc(sum.Tallies, t, func(a, b *statev1.Tally) int {
			return model.Compare(transition(a.GetTransition()), transition(b.GetTransition()))
		})
		if !found {
			sum.Tallies = slices.Insert(sum.Tallies, at, t)
			continue
		}
		old := sum.Tallies[at]
		count, withdrawn := deviationsum.Net(old.GetCount()+t.GetCount(), old.GetWithdrawn()+t.GetWithdrawn())
		sum.Tallies[at] = &statev1.Tally{
			Transition: t.GetTransition(), Count: count, Withdrawn: withdrawn, FirstTime: min(old.GetFirstTime(), t.GetFirstTime()), LastTime: max(old.GetLastTime(), t.GetLastTime()),
			Minutes: merge(old.GetMinutes(), t.GetMinutes()), Hours: merge(old.GetHours(), t.GetHours()), Incomplete: old.GetIncomplete() || t.GetIncomplete(),
		}
	}
}

// merge adds up two series of pairs, a time and a count, that are ordered by time.
func merge(a, b []uint32) []uint32 {
	var out []uint32
	for len(a) > 1 || len(b) > 1 {
		next := &a
		if len(a) < 2 || len(b) > 1 && b[0] < a[0] {
			next = &b
		}
		at, n := (*next)[0], (*next)[1]
		*next = (*next)[2:]
		if k := len(out); k > 0 && out[k-2] == at {
			out[k-1] += n
		} else {
			out = append(out, at, n)
		}
	}
	return out
}

// lastConsequence returns a time after which no consequence of a deviation happened, or 0 if it has none.
func lastConsequence(d *statev1.DeviationRecord) int64 {
	if d.GetConsequences().GetCount() == 0 {
		return 0
	}
	return cmp.Or(d.GetConsequenceHappened(), d.GetLastStoredTime())
}
