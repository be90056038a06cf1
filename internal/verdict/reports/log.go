// Package reports keeps the newest reports of a machine, numbered in one sequence, and
// finds them again by id, kind, and specification. The log is part of the replicated state.
package reports

import (
	"cmp"
	"slices"
	"time"

	"github.com/spexio/spex/internal/model"
	"github.com/spexio/spex/internal/sys/sorted"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

const (
	// DefaultRetention is how many reports of each class a log keeps by default.
	DefaultRetention = 10_000
	// maxExamined bounds the reports of each class that one call of Page examines, so that
	// the call delays Apply only briefly.
	maxExamined = 4096
)

// class separates reports by how much they matter. Each class has its own retention, so that busy instances do
// not push out deviations.
type class int

const (
	attention class = iota
	life
	timeouts
	classes
)

func (l *Log) classOf(kind typesv1.ReportKind) class {
	switch kind {
	case typesv1.ReportKind_REPORT_KIND_INITIALISED, typesv1.ReportKind_REPORT_KIND_DELETED,
		typesv1.ReportKind_REPORT_KIND_PRUNED, typesv1.ReportKind_REPORT_KIND_MODEL_MODE:
		return life
	case typesv1.ReportKind_REPORT_KIND_TIMEOUT, typesv1.ReportKind_REPORT_KIND_RULE_OVERDUE,
		typesv1.ReportKind_REPORT_KIND_RULE_UNCHECKED, typesv1.ReportKind_REPORT_KIND_WITHDRAWN, typesv1.ReportKind_REPORT_KIND_POSSIBLE_DEVIATION:
		if l.timeoutsApart {
			return timeouts
		}
	}
	return attention
}

// entry is a report in the log. The log keeps reports encoded: that takes a third of the memory.
type entry struct {
	id   uint64
	time int64
	kind typesv1.ReportKind
	raw  string
	// source, if set, stands for raw.
	source Source
}

// Source is a report in a form that is cheaper to keep than its encoding. It must be immutable.
type Source interface {
	// Record returns a new message with the report, without its id, time and kind.
	Record() *statev1.ReportRecord
}

// put adds a report to its class. Reports arrive in the order of their ids.
func (l *Log) put(r *statev1.ReportRecord) class {
	c := l.classOf(r.GetKind())
	l.kept[c].Load(encode(r))
	return c
}

func encode(r *statev1.ReportRecord) entry {
	var room [256]byte // enough for most reports, which then need one allocation
	size := r.SizeVT()
	raw := slices.Grow(room[:0], size)[:size]
	_, _ = r.MarshalToSizedBufferVT(raw) // never fails
	return entry{id: r.GetId(), time: r.GetTime(), kind: r.GetKind(), raw: string(raw)}
}

// report returns a new message with the report.
func (e entry) report() *statev1.ReportRecord {
	if e.source != nil {
		r := e.source.Record()
		r.Id, r.Time, r.Kind = e.id, e.time, e.kind
		return r
	}
	r := &statev1.ReportRecord{}
	_ = r.UnmarshalVT([]byte(e.raw)) // never fails: put has encoded it
	return r
}

// Log holds the reports of a machine, by class, numbered in one sequence.
type Log struct {
	kept [classes]sorted.Tree[entry]
	// lost has, for each class, the id of the newest report that was dropped, 0 if none was.
	lost [classes]uint64
	next uint64
	// skipped is the last id that SkipLost has left out, or 0.
	skipped uint64
	// retention is how many reports of each class are kept; 0 means the default.
	retention uint64
	// timeoutsApart is set once timeouts are a class of their own.
	timeoutsApart bool
}

// New returns an empty log. The caller must guard it with a lock.
func New() Log {
	l := Log{next: 1}
	for c := range l.kept {
		l.kept[c] = sorted.New(func(a, b entry) bool { return a.id < b.id })
	}
	return l
}

// Clone returns a copy of the log, which later changes of the log do not affect.
func (l *Log) Clone() Log {
	c := *l
	for i, tree := range l.kept {
		c.kept[i] = tree.Copy()
	}
	return c
}

// Add sets the id and the time of a report and adds it to the log. Then it drops the oldest
// reports of the class if there are too many.
func (l *Log) Add(r *statev1.ReportRecord, now int64) {
	r.Id, r.Time = l.next, now
	l.next++
	l.trim(l.put(r))
}

// AddSource is like Add, for a report that becomes a message only when it is read.
func (l *Log) AddSource(kind typesv1.ReportKind, source Source, now int64) {
	c := l.classOf(kind)
	l.kept[c].Load(entry{id: l.next, time: now, kind: kind, source: source})
	l.next++
	l.trim(c)
}

// SkipLost leaves out the ids that a lost end of the log may have used, and that readers may have passed. The ids go on from the time,
// since a fixed distance would repeat them if an earlier call is lost too.
func (l *Log) SkipLost(now int64) {
	l.skipped = max(l.next, idAt(now))
	l.next = l.skipped + 1
}

// idAt returns an id that no log has reached by a time, since a report takes more than a microsecond. JavaScript's numbers can hold it.
func idAt(unixNano int64) uint64 { return uint64(max(unixNano, 0) / int64(time.Microsecond)) }

// SeparateTimeouts makes timeouts a class of their own from now on, so that they push no deviation out of the log.
func (l *Log) SeparateTimeouts() {
	if l.timeoutsApart {
		return
	}
	l.timeoutsApart, l.lost[timeouts] = true, l.lost[attention]
	for _, e := range l.kept[attention].Items() {
		if l.classOf(e.kind) == timeouts {
			l.kept[attention].Delete(e)
			l.kept[timeouts].Set(e)
		}
	}
}

// trim drops the oldest reports of a class that are beyond the retention.
func (l *Log) trim(c class) {
	limit := l.limit()
	for l.kept[c].Len() > limit {
		old, _ := l.kept[c].PopMin()
		l.lost[c] = old.id
	}
}

// Retain changes how many reports of each class are kept; 0 is the default.
func (l *Log) Retain(n uint64) {
	l.retention = n
	for c := range classes {
		l.trim(c)
	}
}

func (l *Log) limit() int {
	if l.retention == 0 {
		return DefaultRetention
	}
	return int(l.retention)
}

// Numbers are what a snapshot holds besides the reports themselves.
type Numbers struct {
	// Next is the id that the next report gets.
	Next uint64
	// Retention is how many reports of each class are kept; 0 means the default.
	Retention uint64
	// Lost is the id of the newest dropped report of the class attention, and LostLife that of
	// the class life; 0 if none was dropped.
	Lost, LostLife uint64
	// TimeoutsApart is set after SeparateTimeouts. LostTimeouts is like Lost for that class.
	TimeoutsApart bool
	LostTimeouts  uint64
	// Skipped is the last id that SkipLost has left out, or 0.
	Skipped uint64
}

// Numbers returns what a snapshot holds besides the reports.
func (l *Log) Numbers() Numbers {
	return Numbers{
		Next: l.next, Retention: l.retention, Lost: l.lost[attention], LostLife: l.lost[life],
		TimeoutsApart: l.timeoutsApart, LostTimeouts: l.lost[timeouts], Skipped: l.skipped,
	}
}

// SetNumbers is the inverse of Numbers.
func (l *Log) SetNumbers(n Numbers) {
	l.next, l.retention, l.skipped = n.Next, n.Retention, n.Skipped
	l.lost[attention], l.lost[life] = n.Lost, n.LostLife
	l.timeoutsApart, l.lost[timeouts] = n.TimeoutsApart, n.LostTimeouts
}

// Restore adds a report of a snapshot.
func (l *Log) Restore(r *statev1.ReportRecord) {
	if r.GetKind() == typesv1.ReportKind_REPORT_KIND_UNSPECIFIED {
		r.Kind = typesv1.ReportKind_REPORT_KIND_DEVIATION
	}
	l.put(r)
}

// Ahead reports whether a report has an id that the log has not assigned yet.
func (l *Log) Ahead() bool {
	for _, tree := range l.kept {
		if last, ok := tree.Max(); ok && last.id >= l.next {
			return true
		}
	}
	return false
}

// Each visits all reports, class by class, in order.
func (l *Log) Each(f func(*statev1.ReportRecord) error) error {
	return l.scan(func(e entry) error { return f(e.report()) })
}

// EachEncoded is Each for a caller that only encodes each report, and keeps none. It does not decode them: the message may have
// its encoding as unknown fields.
func (l *Log) EachEncoded(f func(*statev1.ReportRecord) error) error {
	var raw []byte
	encoded := &statev1.ReportRecord{}
	return l.scan(func(e entry) error {
		if e.source != nil {
			return f(e.report())
		}
		raw = append(raw[:0], e.raw...)
		encoded.ProtoReflect().SetUnknown(raw)
		return f(encoded)
	})
}

func (l *Log) scan(f func(entry) error) (err error) {
	for _, tree := range l.kept {
		tree.Scan(func(e entry) bool {
			err = f(e)
			return err == nil
		})
		if err != nil {
			return err
		}
	}
	return nil
}

// Filter selects reports. The zero value selects all.
type Filter struct {
	// Namespace is empty for all namespaces.
	Namespace string
	// Specs and Kinds are empty for all.
	Specs []string
	Kinds []typesv1.ReportKind
	// Since leaves out reports from before this time, in Unix nanoseconds.
	Since int64
	// Step leaves out reports about other steps.
	Step *model.Transition
	// Backward lists the newest reports first, from before the id that the caller gives; 0 is the end of the log.
	Backward bool
}

func (f *Filter) matches(r *statev1.ReportRecord) bool {
	return (f.Namespace == "" || r.GetSpec().GetNamespace() == f.Namespace) &&
		(len(f.Specs) == 0 || slices.Contains(f.Specs, r.GetSpec().GetName())) &&
		(len(f.Kinds) == 0 || slices.Contains(f.Kinds, r.GetKind())) && f.matchesStep(r) &&
		r.GetTime() >= f.Since
}

// find returns the report of an entry, nil if the filter leaves it out. It decodes only what may match.
func (f *Filter) find(e entry) *statev1.ReportRecord {
	if e.time < f.Since || len(f.Kinds) > 0 && !slices.Contains(f.Kinds, e.kind) || !f.about(e) {
		return nil
	}
	if r := e.report(); f.matches(r) {
		return r
	}
	return nil
}

// wants reports whether the filter lets any kind of a class through.
func (l *Log) wants(f *Filter, c class) bool {
	return len(f.Kinds) == 0 || slices.ContainsFunc(f.Kinds, func(k typesv1.ReportKind) bool { return l.classOf(k) == c })
}

// Gap records that the reports of some kinds, with ids above After and up to Through, were dropped.
type Gap struct {
	After, Through uint64
	Kinds          []typesv1.ReportKind
}

// Page is a part of the log, as Log.Page returns it.
type Page struct {
	// Reports are in the order of their ids.
	Reports []*statev1.ReportRecord
	// Through is the id up to which the log was examined: the next page begins after it.
	Through uint64
	// More is set when the log has reports beyond Through.
	More bool
	// Gaps names the dropped reports with ids after the requested one.
	Gaps []Gap
}

// Page lists up to limit reports after an id. It examines a bounded number of reports: it may
// return fewer than limit, or none, with More set. If the id is ahead of the log, the page is
// empty: the id may come from a replica that has applied more entries.
func (l *Log) Page(after uint64, filter Filter, limit int) Page {
	if filter.Backward {
		return l.newest(after, filter, limit)
	}
	page := Page{Through: max(after, l.next-1)}
	if after >= page.Through {
		return page
	}
	for c, tree := range l.kept {
		if !l.wants(&filter, class(c)) {
			continue
		}
		found, looked := 0, 0
		tree.Ascend(entry{id: after + 1}, func(e entry) bool {
			if e.id > page.Through {
				return false
			}
			if found == limit || looked == maxExamined {
				// The page ends before this report, so it also leaves out later reports of the
				// other class.
				page.Through, page.More = e.id-1, true
				return false
			}
			looked++
			if r := filter.find(e); r != nil {
				found++
				page.Reports = append(page.Reports, r)
			}
			return true
		})
	}
	slices.SortFunc(page.Reports, func(a, b *statev1.ReportRecord) int { return cmp.Compare(a.GetId(), b.GetId()) })
	end := 0
	for end < len(page.Reports) && end < limit && page.Reports[end].GetId() <= page.Through {
		end++
	}
	if end == limit && end < len(page.Reports) {
		page.Through, page.More = page.Reports[end-1].GetId(), true
	}
	page.Reports = page.Reports[:end]
	page.Gaps = l.gaps(after, page.Through, &filter)
	return page
}

// gaps lists the dropped reports in a range of ids: each id is greater than the parameter after,
// and not greater than through.
func (l *Log) gaps(after, through uint64, f *Filter) []Gap {
	var list []Gap
	for c, tree := range l.kept {
		if l.lost[c] <= after || !l.wants(f, class(c)) {
			continue
		}
		if first, ok := tree.Min(); ok && first.time < f.Since {
			// All dropped reports are from before the requested time.
			continue
		}
		list = append(list, Gap{After: after, Through: min(l.lost[c], through), Kinds: l.kindsOf(f, class(c))})
	}
	passesSkipped := after < l.skipped && l.skipped <= through
	if passesSkipped && idAt(f.Since) <= l.skipped {
		kinds := slices.Concat(l.kindsOf(f, attention), l.kindsOf(f, life), l.kindsOf(f, timeouts))
		list = append(list, Gap{After: after, Through: l.skipped, Kinds: kinds})
	}
	return list
}

// kindsOf lists the kinds of a class that the filter lets through.
func (l *Log) kindsOf(f *Filter, c class) []typesv1.ReportKind {
	var list []typesv1.ReportKind
	for n := range int32(len(typesv1.ReportKind_name) + int(typesv1.ReportKind_REPORT_KIND_MODEL_MODE)) {
		k := typesv1.ReportKind(n)
		if _, known := typesv1.ReportKind_name[n]; known && n != 0 && l.classOf(k) == c && (len(f.Kinds) == 0 || slices.Contains(f.Kinds, k)) {
			list = append(list, k)
		}
	}
	return list
}

// Last returns the id of the newest report, 0 if there was none yet.
func (l *Log) Last() uint64 { return l.next - 1 }
