package postgres

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"

	"github.com/spexio/spex/internal/ingest/source"
)

// remembers reports whether Spex keeps a memo for the source.
func (s *reader) remembers() bool { return !s.ReadOnly && s.Memory != nil }

// recall returns the keeper of the database's memo. Several databases may be read under one name, and each has its own.
func (s *session) recall(ctx context.Context, now outline) (*keeper, error) {
	stored, err := s.Memory.Recall(ctx)
	if err != nil {
		return nil, ofSink(ctx, err)
	}
	var earlier []*keeper
	for _, one := range stored {
		k := &keeper{store: s.Memory, key: one.Key, revision: (one.Revision>>32 + 1) << 32}
		if err := json.Unmarshal(one.Content, &k.memo); err != nil {
			return nil, fatal{fmt.Errorf("another program has written the memo %s of this source: give the mapping another name (%w)", one.Key, err)}
		}
		switch m := &k.memo; {
		case m.Database != s.DatabaseOID:
		case m.System == s.system || slices.Contains(m.Former, s.system):
			if own := s.lastKeeper; own != nil && own.key == k.key && own.get().Run == m.Run {
				k.memo = own.get() // Spex may have been down at the end of the last session
			}
			return k, nil
		case m.Version/10000 < s.Version/10000 && m.Read <= s.walEnd && m.upgradedTo(now):
			earlier = append(earlier, k)
		}
	}
	k := &keeper{store: s.Memory, key: s.origin}
	if k.memo, err = s.reconstruct(ctx, now); err != nil || k.memo.Read != 0 || len(earlier) != 1 {
		return k, err
	}
	s.Log.Info("the database was upgraded by pg_upgrade: its instances stay with their rows")
	earlier[0].memo.upgrade(s.history, now)
	return earlier[0], nil
}

// upgradedTo reports whether pg_upgrade has made a table of the memo anew: it keeps the OID, and goes on with the transaction ids.
func (m *memo) upgradedTo(now outline) bool {
	return slices.ContainsFunc(now.Tables, func(t tableOutline) bool {
		old := m.table(t)
		return old != nil && old.OID == t.OID && int32(t.born-m.Xid) >= 0
	})
}

// upgrade moves a memo to the system that pg_upgrade has made. That goes on with the LSNs, on timeline 1 and with a new publication.
func (m *memo) upgrade(h history, now outline) {
	m.Former, m.System = append(m.Former, m.System), h.system
	m.Lift, m.Timeline, m.Last = m.Lift+m.Timeline-1, 1, witness{}
	m.Publication = now.Publication
	for i := range m.Tables {
		if t := now.table(m.Tables[i]); t != nil {
			m.Tables[i].Routes, m.Tables[i].Layout = t.Routes, t.Layout
		}
	}
}

// reconstruct makes the first memo, from the positions that an earlier release may have stored. A table without any counts as not read.
func (s *session) reconstruct(ctx context.Context, now outline) (memo, error) {
	m := memo{System: s.system, Timeline: s.timeline, Open: true, Guarded: true, NarrowKeys: true, outline: outline{Publication: now.Publication}}
	var (
		last    map[string]source.Position
		sampled bool
		top     uint64
		err     error
	)
	if sampler, ok := s.sink.(source.Sampler); ok {
		if last, sampled, err = sampler.Sample(ctx); err != nil {
			return m, ofSink(ctx, err)
		}
	}
	for _, t := range now.Tables {
		t.Stream = streamName(s.origin, t.OID)
		at, has := last[t.Stream]
		if has || !sampled {
			m.Tables = append(m.Tables, t)
		}
		if timeline, lsn := placeOfPosition(at); has && (timeline > top || timeline == top && lsn > m.Read) {
			top, m.Timeline, m.Read = timeline, timeline, lsn
		}
	}
	return m, nil
}
