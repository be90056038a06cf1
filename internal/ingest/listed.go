package ingest

import (
	"bytes"
	"context"
	"crypto/sha256"
	"encoding/binary"
	"fmt"
	"slices"

	"github.com/cespare/xxhash/v2"

	"github.com/spexio/spex/internal/ingest/source"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// An unchecked record leaves no position in Spex, so a later run would count it again. A memo therefore has the fingerprints of the
// records that the list has counted. It is written after their counts: whatever fails, a record counts twice rather than never.

const (
	// maxListed is how many fingerprints fit into a memo.
	maxListed        = 8000
	fingerprintBytes = 8
	// listedSuffix keeps the memo apart from those of the source. No mapping has a dot in its name.
	listedSuffix, listedKey = ".listed", "fingerprints"
)

// A fingerprint stands for the content and the position of a record or a step. It is 0 if one of them is not known.
type fingerprint uint64

// with returns the fingerprint of something about the same record.
func (f fingerprint) with(parts ...any) fingerprint {
	if f == 0 {
		return 0
	}
	return fingerprint(xxhash.Sum64(fmt.Appendln(nil, f, parts)))
}

func fingerprintOf(r *source.Record) fingerprint {
	if r.JSON == "" || r.Position.Stream == "" {
		return fingerprint(r.Unreadable)
	}
	return fingerprint(xxhash.Sum64String(r.JSON)).with(r.Position.Stream, r.Position.Offset, r.Position.Index)
}

func (it *item) fingerprint() fingerprint {
	return fingerprintOf(&source.Record{JSON: it.json, Position: it.at}).with(it.step.Id, it.step.Position.GetMinor())
}

// listedMemo is the memo of one run. Its content is the scope, and then the fingerprints, the oldest first.
type listedMemo struct {
	*Pipeline
	// scope changes whenever the list may have lost counts: by a restore, a recovery, or the deletion of a specification.
	scope    []byte
	revision uint64
	earlier  []fingerprint
}

// recallListed tells the books what earlier runs have counted. It returns nil if the run must do without a memo.
func (p *Pipeline) recallListed(ctx context.Context) *listedMemo {
	possible := p.Memos != nil && p.SetWatermark != nil && p.Look == nil
	knowsVersions := len(p.specs.versions) == len(p.Mapping.Specs())
	if !possible || !knowsVersions || !p.Mapping.Source.Abilities().ReadsAgain {
		return nil
	}
	var memos []*spexv1.Memo
	err := memory{p}.persist(ctx, func(ctx context.Context) (err error) {
		memos, err = p.Memos.ListMemos(ctx, p.Mapping.Name+listedSuffix)
		return err
	})
	if err != nil {
		return nil
	}
	scope := sha256.Sum256(fmt.Appendln(nil, p.destination.cluster, p.destination.restoredTo, p.destination.recovered, p.specs.versions))
	m := &listedMemo{Pipeline: p, scope: scope[:]}
	for _, memo := range memos {
		if memo.GetKey() == listedKey {
			m.decode(memo)
		}
	}
	if p.ReadAgain && len(m.earlier) > 0 { // this run withdraws their counts
		m.earlier = nil
		err = memory{p}.persist(ctx, func(ctx context.Context) error { return m.write(ctx, nil) })
		if err != nil && ctx.Err() == nil {
			p.fail(err)
		}
	}
	p.books.recall(m.earlier)
	return m
}

func (m *listedMemo) decode(memo *spexv1.Memo) {
	m.revision = memo.GetRevision()
	rest, sameScope := bytes.CutPrefix(memo.GetContent(), m.scope)
	for sameScope && len(rest) >= fingerprintBytes {
		m.earlier = append(m.earlier, fingerprint(binary.LittleEndian.Uint64(rest)))
		rest = rest[fingerprintBytes:]
	}
}

// keep adds the fingerprints of a run that has ended, if Spex has all its counts.
func (m *listedMemo) keep(ctx context.Context) {
	fresh := m.books.listedBy(m.mark.accepted())
	if len(fresh) == 0 {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, stopPatience)
	defer cancel()
	if err := m.write(ctx, slices.Concat(m.earlier, fresh)); err != nil {
		m.Log.Warn("Spex does not remember which records were not checked: a run that reads them again counts them again", "error", m.Describe(err))
	}
}

// write stores the newest fingerprints. Of copies that run at the same time, the first one wins.
func (m *listedMemo) write(ctx context.Context, all []fingerprint) error {
	content := slices.Clone(m.scope)
	for _, f := range all[max(len(all)-maxListed, 0):] {
		content = binary.LittleEndian.AppendUint64(content, uint64(f))
	}
	m.revision++
	memo := &spexv1.Memo{Key: listedKey, Revision: m.revision, Content: content}
	_, err := m.Memos.SetMemo(ctx, &spexv1.SetMemoRequest{Source: m.Mapping.Name + listedSuffix, Specs: m.Mapping.Specs(), Memo: memo})
	return err
}
