package outbox

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"

	"github.com/spexio/spex/internal/ingest/source"
	"github.com/spexio/spex/internal/spec"
)

const (
	// memoKey names the memo. A relay of v0.6.0 has the key releasedKey, and its round as the revision.
	memoKey, releasedKey = "trail", "table"
	// maxActions bounds the actions of a memo. Beyond it, the empty action stands for any.
	maxActions = 128
	// fewRows is how many rows an outbox must have had before they tell its actions.
	fewRows = 100
)

// A memo is what Spex keeps about an outbox. Times are Unix nanoseconds, by the clock of the database.
type memo struct {
	Table identity `json:"table"`
	// Holder is the copy that has written the memo.
	Holder string `json:"holder"`
	// Server is the dialect.server that the holder has read from.
	Server string `json:"server"`
	// Round is the last round whose rows may have reached Spex, and Newest the latest time of such a row.
	Round  uint64 `json:"round"`
	Newest int64  `json:"newest"`
	// Stored is a time before all rows that Spex did not have by then.
	Stored int64 `json:"stored"`
	// Rows counts the rows that were sent, and Actions has their actions.
	Rows    int64    `json:"rows"`
	Actions []string `json:"actions"`
	// Last is the last loss, and Open has those whose unread rows are still to be inferred, the oldest first.
	Last loss   `json:"last,omitzero"`
	Open []loss `json:"open,omitempty"`

	revision uint64
	// found is set if any relay has left a memo.
	found bool
}

func recall(ctx context.Context, from source.Memory) (m memo, err error) {
	kept, err := from.Recall(ctx)
	var released uint64
	for _, one := range kept {
		switch one.Key {
		case releasedKey:
			released = one.Revision
		case memoKey:
			m.revision = one.Revision
			if err := json.Unmarshal(one.Content, &m); err != nil {
				return m, fmt.Errorf("another program has written the memo %q of this source: choose another --outbox-name: %w", memoKey, err)
			}
		}
	}
	m.Round, m.found = max(m.Round, released), len(kept) > 0
	return m, err
}

// isForeignTo reports whether the memo is that of an unrelated table. A copy of the relay that has written the memo itself still reads
// the same URL, so its table is related in any case.
func (m *memo) isForeignTo(table identity, holder string) bool {
	unrelated := m.Table.ID != "" && m.Table.ID != table.ID && m.Table.Place != table.Place
	return unrelated && m.Holder != holder
}

// keep fails with source.ErrSuperseded if another relay has written the memo since it was recalled.
func (m *memo) keep(ctx context.Context, in source.Memory) error {
	content, err := json.Marshal(m)
	if err != nil {
		return err
	}
	m.revision++
	return in.Keep(ctx, source.Memo{Key: memoKey, Revision: m.revision, Content: content})
}

// note takes rows that are about to be sent.
func (m *memo) note(page []row) {
	for i := range page {
		w := &page[i]
		if w.malformed != nil {
			continue
		}
		m.Rows++
		m.Newest = max(m.Newest, w.created.UnixNano())
		if w.Step.Begins {
			m.noteAction(spec.Initialisation)
		}
		onlyState := w.Step.ToState != "" && !w.begins()
		if w.Step.Action != "" || onlyState {
			m.noteAction(w.Step.Action)
		}
	}
}

func (m *memo) noteAction(action string) {
	if len(m.Actions) >= maxActions {
		action = ""
	}
	if at, known := slices.BinarySearch(m.Actions, action); !known {
		m.Actions = slices.Insert(m.Actions, at, action)
	}
}

// likelyActions returns typesv1.UnreadRows.Actions.
func (m *memo) likelyActions() []string {
	if m.Rows < fewRows {
		return []string{""}
	}
	return m.Actions
}
