package machine

import (
	"bytes"
	"cmp"
	"crypto/sha256"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/spexio/spex/internal/wire/refusal"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

// This file collects the chunks of payloads that are too large for one log entry, and checks payloads before a
// machine uses them.

const (
	// MaxUploadBytes bounds one payload that is sent in chunks. The largest is a specification of 10,000
	// transitions with a model of 20,000, each with three names of 256 bytes: about 24 MB.
	MaxUploadBytes = 32 << 20
	// MaxChunkBytes bounds one chunk, so that the log entry with the chunk stays small.
	MaxChunkBytes = 128 << 10

	// MaxChunks bounds the chunks of one upload. It is four times what NewPayload needs for the largest payload, so
	// that a sender may use smaller chunks.
	MaxChunks = 4 * MaxUploadBytes / MaxChunkBytes
	// MaxUploads and maxStagedBytes bound all uploads together.
	MaxUploads     = 64
	maxStagedBytes = 4 * MaxUploadBytes
	UploadExpiry   = 10 * time.Minute
)

// Stage collects the chunks of payloads that are too large for one entry. An upload stays for UploadExpiry, by
// the time of the log entries. So if a command is proposed again because its answer was lost, it still finds the
// upload that it names. The stage drops complete uploads earlier if other uploads need the room.
type Stage struct {
	// uploads maps the SHA-256 of a payload to its chunks.
	uploads map[string]*upload
}

// upload is replaced, not changed, when a chunk arrives: snapshots share it.
type upload struct {
	at     int64
	chunks [][]byte
	size   int
}

// Add stores a chunk. now is the time of its log entry.
func (s *Stage) Add(c *statev1.StageChunk, now int64) *refusal.Error {
	id := string(c.GetUploadId())
	switch {
	case len(id) != sha256.Size:
		return refusal.Errorf(typesv1.Reason_REASON_INVALID_ARGUMENT, "the upload id has %d bytes: it must be the SHA-256 of the payload", len(id))
	case c.GetCount() == 0 || c.GetCount() > MaxChunks || c.GetIndex() >= c.GetCount():
		return refusal.Errorf(typesv1.Reason_REASON_INVALID_ARGUMENT, "chunk %d of %d is out of range", c.GetIndex(), c.GetCount())
	case len(c.GetData()) == 0:
		// A snapshot could not distinguish an empty chunk from a missing one.
		return refusal.Errorf(typesv1.Reason_REASON_INVALID_ARGUMENT, "chunk %d of %d is empty", c.GetIndex(), c.GetCount())
	case len(c.GetData()) > MaxChunkBytes:
		return refusal.Errorf(typesv1.Reason_REASON_LIMIT_EXCEEDED, "a chunk of %d bytes is above the limit of %d", len(c.GetData()), MaxChunkBytes)
	}
	old := s.uploads[id]
	next := &upload{at: now, chunks: make([][]byte, c.GetCount())}
	if old != nil && len(old.chunks) == len(next.chunks) {
		copy(next.chunks, old.chunks)
		next.size = old.size
	}
	if next.chunks[c.GetIndex()] == nil {
		next.chunks[c.GetIndex()] = c.GetData()
		next.size += len(c.GetData())
	}
	if next.size > MaxUploadBytes {
		return refusal.Errorf(typesv1.Reason_REASON_LIMIT_EXCEEDED, "the payload is above the limit of %d bytes", MaxUploadBytes)
	}
	if !s.makeRoom(id, next.size) {
		return refusal.Errorf(typesv1.Reason_REASON_QUEUE_FULL, "the uploads in progress would exceed the limit of %d uploads or %d bytes: try again later", MaxUploads, maxStagedBytes)
	}
	if s.uploads == nil {
		s.uploads = map[string]*upload{}
	}
	s.uploads[id] = next
	return nil
}

// makeRoom drops the oldest complete uploads until an upload with the given id and size fits. If dropping all
// of them is not enough, it drops none and returns false.
func (s *Stage) makeRoom(id string, size int) bool {
	var complete []string
	count := 1
	for other, u := range s.uploads {
		if other == id {
			continue
		}
		count++
		size += u.size
		if u.complete() {
			complete = append(complete, other)
		}
	}
	slices.SortFunc(complete, func(a, b string) int {
		return cmp.Or(cmp.Compare(s.uploads[a].at, s.uploads[b].at), strings.Compare(a, b))
	})
	drop := 0
	for ; count > MaxUploads || size > maxStagedBytes; drop++ {
		if drop == len(complete) {
			return false
		}
		count--
		size -= s.uploads[complete[drop]].size
	}
	for _, other := range complete[:drop] {
		delete(s.uploads, other)
	}
	return true
}

func (u *upload) complete() bool {
	return !slices.ContainsFunc(u.chunks, func(c []byte) bool { return c == nil })
}

// CheckPayloads checks the payloads that the commands of an entry will load, so that the machine can refuse the
// whole entry if a payload has something that this build does not know.
func (s *Stage) CheckPayloads(cmds []*statev1.Command, now int64) error {
	if !slices.ContainsFunc(cmds, func(c *statev1.Command) bool { _, m := payloadOf(c); return m != nil }) {
		return nil
	}
	trial := s.Clone()
	trial.Expire(now)
	for i, cmd := range cmds {
		if chunk := cmd.GetStageChunk(); chunk != nil {
			trial.Add(chunk, now)
		}
		p, m := payloadOf(cmd)
		if m == nil || trial.Load(p, m) != nil {
			continue
		}
		if what := unknownIn(m.ProtoReflect()); what != "" {
			return fmt.Errorf("the payload of command %d (%T) has %s that this build does not know: upgrade the node", i, cmd.GetKind(), what)
		}
	}
	return nil
}

// payloadOf returns the payload of a command and an empty message of its type. It returns nil for a command
// without a payload.
func payloadOf(cmd *statev1.Command) (*statev1.Payload, proto.Message) {
	switch kind := cmd.GetKind().(type) {
	case *statev1.Command_InstallSpecification:
		return kind.InstallSpecification.GetPayload(), &statev1.SpecificationContent{}
	case *statev1.Command_ExtendModel:
		return kind.ExtendModel.GetPayload(), &statev1.ModelContent{}
	case *statev1.Command_ApplySpecification:
		return kind.ApplySpecification.GetPayload(), &typesv1.Specification{}
	case *statev1.Command_ImportModel:
		return kind.ImportModel.GetPayload(), &statev1.ModelImport{}
	case *statev1.Command_IntroduceSpecification:
		return kind.IntroduceSpecification.GetPayload(), &statev1.Introduction{}
	case *statev1.Command_RestoreRecords:
		return kind.RestoreRecords.GetPayload(), &statev1.RestoredRecords{}
	case *statev1.Command_FinishSeal:
		return kind.FinishSeal.GetPayload(), &statev1.ModelImport{}
	}
	return nil, nil
}

// Load decodes a payload into m. It removes a damaged upload, so that the sender can begin again.
func (s *Stage) Load(p *statev1.Payload, m proto.Message) *refusal.Error {
	var data []byte
	switch source := p.GetSource().(type) {
	case *statev1.Payload_Inline:
		data = source.Inline
	case *statev1.Payload_UploadId:
		u := s.uploads[string(source.UploadId)]
		if u == nil || !u.complete() {
			return refusal.Errorf(typesv1.Reason_REASON_UPLOAD_INCOMPLETE, "the upload %x is not complete", source.UploadId)
		}
		data = bytes.Join(u.chunks, nil)
		if sum := sha256.Sum256(data); !bytes.Equal(sum[:], source.UploadId) {
			delete(s.uploads, string(source.UploadId))
			return refusal.Errorf(typesv1.Reason_REASON_UPLOAD_INCOMPLETE, "the upload %x is damaged: its bytes have the SHA-256 %x", source.UploadId, sum)
		}
	default:
		return refusal.Errorf(typesv1.Reason_REASON_INVALID_ARGUMENT, "the command has no payload")
	}
	if err := proto.Unmarshal(data, m); err != nil {
		return refusal.Errorf(typesv1.Reason_REASON_INVALID_ARGUMENT, "the payload is not a %s: %v", m.ProtoReflect().Descriptor().Name(), err)
	}
	return nil
}

// Expire drops the uploads that are too old.
func (s *Stage) Expire(now int64) {
	for id, u := range s.uploads {
		if now-u.at > int64(UploadExpiry) {
			delete(s.uploads, id)
		}
	}
}

// Len returns how many uploads the stage has.
func (s *Stage) Len() int { return len(s.uploads) }

// Size returns how many bytes of an upload the stage has; ok is false if there is no such upload.
func (s *Stage) Size(id []byte) (size int, ok bool) {
	u := s.uploads[string(id)]
	if u == nil {
		return 0, false
	}
	return u.size, true
}

// Clone returns a copy that later changes do not affect.
func (s *Stage) Clone() Stage { return Stage{uploads: maps.Clone(s.uploads)} }

// Records writes the chunks of all uploads in a fixed order.
func (s *Stage) Records(emit func(*statev1.Record) error) error {
	for _, id := range slices.Sorted(maps.Keys(s.uploads)) {
		u := s.uploads[id]
		for i, chunk := range u.chunks {
			if chunk == nil {
				continue
			}
			rec := &statev1.StageRecord{UploadId: []byte(id), TimeUnixNano: u.at, Count: uint32(len(u.chunks)), Index: uint32(i), Data: chunk}
			if err := emit(&statev1.Record{Kind: &statev1.Record_Stage{Stage: rec}}); err != nil {
				return err
			}
		}
	}
	return nil
}

// Restore stores a chunk of a snapshot.
func (s *Stage) Restore(r *statev1.StageRecord) error {
	chunk := &statev1.StageChunk{UploadId: r.GetUploadId(), Count: r.GetCount(), Index: r.GetIndex(), Data: r.GetData()}
	if err := s.Add(chunk, r.GetTimeUnixNano()); err != nil {
		return fmt.Errorf("stage record: %w", err)
	}
	return nil
}

// NewPayload wraps a message for a command. A small message is part of the payload. A larger one becomes an
// upload, whose chunks must be applied, in any order, before the command. NewPayload leaves out the parts of
// the message that this build does not know, because a machine refuses them.
func NewPayload(m proto.Message) (*statev1.Payload, []*statev1.StageChunk, error) {
	data, err := proto.MarshalOptions{Deterministic: true}.Marshal(m)
	if err != nil {
		return nil, nil, fmt.Errorf("encode payload: %w", err)
	}
	if unknownIn(m.ProtoReflect()) != "" {
		known := m.ProtoReflect().New().Interface()
		if err := (proto.UnmarshalOptions{DiscardUnknown: true}).Unmarshal(data, known); err != nil {
			return nil, nil, fmt.Errorf("encode payload: %w", err)
		}
		if what := unknownIn(known.ProtoReflect()); what != "" {
			return nil, nil, refusal.Errorf(typesv1.Reason_REASON_INVALID_ARGUMENT, "the payload has %s that this build does not know", what)
		}
		if data, err = (proto.MarshalOptions{Deterministic: true}).Marshal(known); err != nil {
			return nil, nil, fmt.Errorf("encode payload: %w", err)
		}
	}
	if len(data) > MaxUploadBytes {
		return nil, nil, refusal.Errorf(typesv1.Reason_REASON_LIMIT_EXCEEDED, "a payload of %d bytes is above the limit of %d", len(data), MaxUploadBytes)
	}
	if len(data) <= MaxChunkBytes/4 {
		return &statev1.Payload{Source: &statev1.Payload_Inline{Inline: data}}, nil, nil
	}
	id := sha256.Sum256(data)
	var chunks []*statev1.StageChunk
	pieces := slices.Collect(slices.Chunk(data, MaxChunkBytes))
	for i, piece := range pieces {
		chunks = append(chunks, &statev1.StageChunk{UploadId: id[:], Index: uint32(i), Count: uint32(len(pieces)), Data: piece})
	}
	return &statev1.Payload{Source: &statev1.Payload_UploadId{UploadId: id[:]}}, chunks, nil
}
